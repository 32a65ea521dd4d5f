//! Carries the writes of one holder of a lease to the next.
//!
//! A new holder must observe the writes of the last one. This node finds them in two sources: the
//! session token that the last release recorded, and its neighbours (the hubs with a
//! direct connection). It asks the neighbours for the version vectors that differ from its own.
//! With a layout, it asks the replicas: see `sharded_succession`.
//!
//! Invariant: nothing waits for a write that exists only on dead members. So a lost member
//! blocks no lease, and its last writes may be lost to the next holder.

use std::{collections::BTreeSet, sync::Weak};

use futures_util::future::{BoxFuture, join_all};
use grapevine_cluster::Route;
use grapevine_crdt::raw::{Fence, ReplicaId};
use grapevine_lease_consensus::{Leasing, Voter};
use grapevine_model::{Origin, PartitionId, PartitionSet, SessionToken};
use grapevine_service::{Caller, LeaseHook, Service, ServiceError, Session, behind};
use grapevine_store::Snapshot;
use grapevine_telemetry::metrics::Exposition;
use tokio::time::timeout;

use crate::{
    last_release::{self, ARRIVAL_WAIT, no_majority},
    neighbour_query::{NeighbourQuery, Vectors, ask, hash, session_token_from},
    sharded_succession::{unreported_writes, writes_of_earlier_holders},
};

/// The possible writes of earlier holders.
#[derive(Default)]
struct EarlierWrites {
    /// The writes that the last release has recorded, without those of lost members.
    released: SessionToken,
    /// The writes of the neighbours that responded.
    neighbours: Vec<(Voter, SessionToken)>,
    /// The connected neighbours that did not respond. They count as lost.
    silent: BTreeSet<ReplicaId>,
}

impl EarlierWrites {
    fn responders(&self) -> BTreeSet<String> {
        let neighbours = self.neighbours.iter();
        neighbours.map(|(member, _)| member.name.clone()).collect()
    }

    fn all(&self) -> SessionToken {
        let mut all = self.released.clone();
        self.neighbours
            .iter()
            .for_each(|(_, token)| all.join(token));
        all
    }
}

/// Lets the service verify fencing tokens, and wait for the writes of earlier holders.
pub(super) struct ServiceHook {
    pub(super) leasing: Leasing,
    /// The service owns this hook.
    pub(super) service: Weak<Service>,
}

impl LeaseHook for ServiceHook {
    fn is_holder<'a>(&'a self, holder: &'a Fence) -> BoxFuture<'a, Result<bool, ServiceError>> {
        Box::pin(async move {
            let active = self.leasing.get(holder.lease.clone()).await;
            let active = active.map_err(|error| no_majority("verify the fencing token", error))?;
            Ok(active.is_some_and(|active| active.lease.token.get() == holder.token))
        })
    }

    fn wait_for_earlier_holders<'a>(
        &'a self,
        caller: &'a Caller,
        lease: Option<String>,
        partitions: PartitionSet,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let leasing = &self.leasing;
            let service = &*self.service.upgrade().ok_or_else(ServiceError::closing)?;
            if service.router.is_sharded() {
                let earlier =
                    writes_of_earlier_holders(service, caller, leasing, lease, partitions);
                let earlier = Box::pin(earlier).await?;
                return service
                    .sessions
                    .wait_until(caller, |snapshot| earlier.lacking(snapshot))
                    .await;
            }
            let succession = Succession { service, leasing };
            let mut earlier = succession.ask_neighbours(partitions).await;
            if succession.has_other_members(&earlier).await {
                let released = last_release::fetch(leasing, lease).await?;
                earlier.released = succession
                    .without_lost_writes(released, &earlier.silent)
                    .await;
            }
            let earlier = earlier.all();
            service
                .sessions
                .wait_until(caller, |snapshot| {
                    service.sessions.lacking_in(&earlier, partitions, snapshot)
                })
                .await
        })
    }

    fn measure(&self, out: &mut Exposition) {
        self.leasing.measure(out);
    }
}

/// Finds the writes of earlier holders.
pub(super) struct Succession<'a> {
    pub(super) service: &'a Service,
    pub(super) leasing: &'a Leasing,
}

impl Succession<'_> {
    /// Returns the session token for a new holder. It covers `session`, and what the last holder
    /// wrote.
    pub(super) async fn session_of_new_holder(
        &self,
        caller: &Caller,
        Session { token: session, .. }: Session,
        released: &SessionToken,
    ) -> Result<String, ServiceError> {
        let session = session.unwrap_or_default();
        let (token, _) = self.gather(caller, session, released).await;
        short_text(&token)
    }

    /// Returns a token that covers `session`, `released` and the writes of the members that
    /// respond, and the names of these members.
    fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        session: SessionToken,
        released: &'a SessionToken,
    ) -> BoxFuture<'a, (SessionToken, BTreeSet<String>)> {
        Box::pin(async move {
            if self.service.router.is_sharded() {
                let coordinator = &self.service.coordinator;
                let responders = Box::pin(coordinator.raise_known_cut()).await;
                let writes = unreported_writes(self.service, caller, released, &responders);
                let mut token = Box::pin(writes).await;
                token.join(&session);
                return (self.with_local_writes(token).await, responders);
            }

            let mut earlier = self.ask_neighbours(PartitionSet::USER).await;
            earlier.released = self
                .without_lost_writes(released.clone(), &earlier.silent)
                .await;
            let mut token = earlier.all();
            let arrival = self.service.sessions.wait_until(caller, |snapshot| {
                self.service.sessions.lacking(&token, snapshot)
            });
            // After a timeout, the token still names the missing writes.
            let _timed_out = timeout(ARRIVAL_WAIT, arrival).await;
            let responders = earlier.responders();
            token.join(&session);
            let token = self.with_local_writes(token).await;
            if token.to_short_text().is_some() {
                return (token, responders);
            }
            // This node lacks so many writes that a token which lists them is too long. So each
            // neighbour that is ahead is asked for a short token that covers all its writes.
            let mut token = earlier.released;
            token.join(&session);
            for (member, writes) in &earlier.neighbours {
                if self.lacks(writes) {
                    let text =
                        ask::<String>(self.leasing, member, &NeighbourQuery::Everything).await;
                    let theirs = text.and_then(|text| SessionToken::from_text(&text).ok());
                    token.join(theirs.as_ref().unwrap_or(writes));
                }
            }
            (self.with_local_writes(token).await, responders)
        })
    }

    /// Returns the session token that a release records. It covers `session` and all writes that
    /// this node has. So a client that writes and releases through this node needs no session.
    ///
    /// A client can send a session token with writes that do not exist, and all later holders would
    /// wait for them. So if the writes do not arrive in time, `session` is not recorded. The result
    /// then covers the writes of the neighbours and of the last release.
    pub(super) async fn session_of_release(
        &self,
        caller: &Caller,
        lease: &str,
        session: &SessionToken,
    ) -> Result<String, ServiceError> {
        let session = &self.without_future_moment(session.clone());
        if !self.has_arrived(caller, session).await {
            let released = last_release::fetch(self.leasing, Some(lease.to_owned())).await?;
            // `verified` may not cover the writes that arrive after this snapshot.
            let snapshot = self.service.local.store.snapshot();
            let gathering = self.gather(caller, SessionToken::default(), &released);
            let (verified, responders) = Box::pin(gathering).await;
            self.refuse_unverifiable_writes(session.clone(), &released, &responders, &snapshot)
                .await?;
            return short_text(&verified);
        }
        let covering = self.with_local_writes(session.clone()).await;
        // `covering` replaces single writes by one moment (a commit) of this node. If this node is
        // lost, the next holder ignores that moment. It must still wait for the writes that other
        // members took, so `session` is added again if it fits.
        let mut both = covering.clone();
        both.join(session);
        let text = both.to_short_text().or_else(|| covering.to_short_text());
        Ok(text.unwrap_or_else(|| session.to_text()))
    }

    /// Removes a moment that this node has not reached. Only an invented session has one. This node
    /// accepts all its own moments, but other nodes would wait for the checkpoint.
    fn without_future_moment(&self, mut session: SessionToken) -> SessionToken {
        let positions = self.service.local.checkpoints.positions();
        let current = positions.view().number;
        if let Some(ours) = positions.incarnation().map(Origin::from)
            && session
                .moments()
                .any(|moment| moment.origin == ours && moment.commit > current)
        {
            session.forget_moment(ours);
        }
        session
    }

    /// `session` may name missing writes of a live member that is not among the `responders`. This
    /// node cannot check that they exist. So it fails with `behind`, and the client must release
    /// through a node that has them. Writes that the last release recorded cause no error.
    async fn refuse_unverifiable_writes(
        &self,
        mut session: SessionToken,
        released: &SessionToken,
        responders: &BTreeSet<String>,
        snapshot: &Snapshot,
    ) -> Result<(), ServiceError> {
        // A leaf would have to ask its hub for the members.
        if self.service.sessions.lacking(&session, snapshot) == 0 {
            return Ok(());
        }
        let ours = self.service.local.store.replica();
        let mut silent = self.service.control.possibly_live_members().await;
        silent.retain(|member| !responders.contains(&member.name) && Some(member.replica) != ours);
        session.retain(|origin| silent.iter().any(|member| origin == member.replica.into()));
        session.forget(|partition| &snapshot.state().partition(partition).vector);
        let is_missing = self.service.sessions.lacking(&session, snapshot) > 0;
        session.join(released);
        if is_missing && session != *released {
            let detail = "writes of this session have not reached this node yet; release the \
                          lease through the node that took them";
            return Err(behind(detail.to_owned()));
        }
        Ok(())
    }

    /// Waits, for a limited time, until this node or some replicas have the writes of `session`.
    async fn has_arrived(&self, caller: &Caller, session: &SessionToken) -> bool {
        let session = Session::from(session.clone());
        let needs = self
            .service
            .reads
            .begin_reading(caller, &session, PartitionSet::USER);
        let Ok(Ok(needs)) = timeout(ARRIVAL_WAIT, needs).await else {
            return false;
        };
        let positions = self.service.local.checkpoints.positions();
        needs.lacking_in(&positions.view().state) == 0
    }

    /// Returns true if this node lacks a write of `token`.
    fn lacks(&self, token: &SessionToken) -> bool {
        let snapshot = self.service.local.store.snapshot();
        self.service.sessions.lacking(token, &snapshot) > 0
    }

    /// Adds all that this node holds to `token`.
    async fn with_local_writes(&self, token: SessionToken) -> SessionToken {
        let mut covering = token.clone();
        match self
            .service
            .local
            .checkpoints
            .cover_current_cut(&mut covering)
            .await
        {
            Ok(()) => covering,
            // A full disk must not stop the leases.
            Err(error) => {
                tracing::debug!(%error, "cannot write a checkpoint for a lease");
                token
            }
        }
    }

    /// Asks the neighbours what they have in `partitions`.
    fn ask_neighbours(&self, partitions: PartitionSet) -> BoxFuture<'_, EarlierWrites> {
        Box::pin(async move {
            let leasing = self.leasing;
            let (neighbours, connected) = tokio::join!(leasing.neighbours(), leasing.connected());
            let snapshot = self.service.local.store.snapshot();
            let partition_hash = |partition: PartitionId| {
                (
                    partition,
                    hash(&snapshot.state().partition(partition).vector),
                )
            };
            let query = NeighbourQuery::Vectors(partitions.iter().map(partition_hash).collect());
            drop(snapshot);
            let mut queries = Vec::new();
            for member in &neighbours {
                queries.push(ask::<Vectors>(leasing, member, &query));
            }
            let responses = join_all(queries).await;
            let mut earlier = EarlierWrites::default();
            for (member, vectors) in neighbours.into_iter().zip(responses) {
                if let Some(vectors) = vectors {
                    earlier
                        .neighbours
                        .push((member, session_token_from(vectors)));
                } else {
                    let own = connected
                        .iter()
                        .filter(|(_, peer)| peer.name == member.name);
                    earlier.silent.extend(own.map(|(replica, _)| *replica));
                }
            }
            earlier
        })
    }

    /// Returns true if a live member may not be among the neighbours in `earlier`. Only the last
    /// release can name its writes.
    async fn has_other_members(&self, earlier: &EarlierWrites) -> bool {
        let members = self.service.control.known_members().await;
        let responders = earlier.responders();
        members.iter().any(|member| {
            if member.route == Route::Local {
                // A leaf does not know which members its hub reaches.
                return member.leaf && !earlier.neighbours.is_empty();
            }
            member.alive
                && !earlier.silent.contains(&member.replica)
                && !responders.contains(&member.name)
        })
    }

    /// If this node lacks a write of `token`, removes the entries of all dead or `silent` members.
    /// Otherwise the new holder could wait for writes that never arrive.
    async fn without_lost_writes(
        &self,
        mut token: SessionToken,
        silent: &BTreeSet<ReplicaId>,
    ) -> SessionToken {
        if self.lacks(&token) {
            let members = self.service.control.possibly_live_members().await;
            let alive = members
                .iter()
                .filter(|member| !silent.contains(&member.replica));
            let alive: BTreeSet<Origin> = alive.map(|member| member.replica.into()).collect();
            let before = token.clone();
            token.retain(|origin| alive.contains(&origin));
            if token != before {
                tracing::info!("a holder of a lease does not wait for a member that is not alive");
            }
        }
        token
    }
}

fn short_text(token: &SessionToken) -> Result<String, ServiceError> {
    let detail = "this node is far behind the other members; try again, or ask another node";
    token
        .to_short_text()
        .ok_or_else(|| behind(detail.to_owned()))
}
