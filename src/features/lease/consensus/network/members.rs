//! Decides which members this node talks to about leases, and calls them.
//!
//! A member whose program lacks the feature `lease` is not called and counts in no majority, unless
//! it was a voter before. Then it counts like a voter that is down. `proposers` says why that is
//! safe.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use grapevine_cluster::{Member, calls::CallError};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::FeatureName;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::messages::{LeaseCall, QUERY_TIMEOUT, Report, Response};
use crate::{
    LeaseError, Leasing,
    membership::{
        bootstrap::Survey,
        ensemble::{Ensemble, Voter, Voters},
    },
};

const METERED_QUERY_TIMEOUT: Duration = Duration::from_secs(6);
/// How long after its start a node may still lack connections to members that it can reach.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How often a member is asked whether a removal has reached it.
const REMOVAL_POLL_PERIOD: Duration = Duration::from_millis(100);

impl Leasing {
    /// Returns the hubs to which this node has a direct connection for sync.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn connected(&self) -> BoxFuture<'_, BTreeMap<ReplicaId, Voter>> {
        Box::pin(async move {
            let peers = self.0.driver.peers.reachable().await;
            let up = peers.into_iter().filter_map(|peer| peer.info);
            up.filter(|info| !info.is_leaf)
                .map(|info| {
                    let member = Voter {
                        name: info.name,
                        store: info.store,
                        peer: info.peer,
                    };
                    (info.replica, member)
                })
                .collect()
        })
    }

    /// Returns the stores of the [connected](Self::connected) members. A large cluster is no full
    /// mesh, so there the hubs count too to which links lead through others.
    pub(crate) async fn callable(&self) -> BTreeMap<ReplicaId, Uuid> {
        let mut stores = BTreeMap::clone(&self.0.driver.topology.overlay_hubs());
        if !stores.is_empty() {
            // The overlay can be a moment old.
            let reachable = self.0.driver.peers.reachable_ids().await;
            stores.retain(|replica, _| reachable.contains(replica));
        }
        let connected = self.connected().await.into_iter();
        stores.extend(connected.map(|(replica, peer)| (replica, peer.store)));
        stores
    }

    /// Reads the entries of the member list. `None` while one of them has not arrived in full.
    pub(crate) async fn read_member_list(&self) -> Option<Vec<Member>> {
        let members = self.0.members.clone();
        let listed = spawn_blocking(move || members.read()).await;
        let listed = listed
            .ok()?
            .ok()
            .filter(|list| list.unreadable.is_empty())?;
        Some(listed.members.into_values().collect())
    }

    /// Returns the members of the cluster by their stores, this node included. Nobody dials a
    /// leaf, so it only counts if it was named as a voter.
    pub(crate) async fn members(&self, listed: Vec<Member>) -> BTreeMap<Uuid, Voter> {
        let listed = listed.into_iter();
        let listed = listed.filter(|member| !member.is_leaf || self.is_voter(member.store_id));
        // A later incarnation of a store replaces an earlier one.
        let listed = listed.map(|member| Voter {
            name: member.name,
            store: member.store_id,
            peer: member.peer,
        });
        // The member list of a peer arrives a moment after its connection.
        let connected = self.connected().await.into_values();
        let ours = (!self.0.peers.is_leaf()).then(|| self.0.ours.clone());
        let all = listed.chain(connected).chain(ours);
        all.map(|member| (member.store, member)).collect()
    }

    /// Returns the names of the members on which a voter could run. A disconnected member counts
    /// even if it is not in `with_leases`, because it may have restarted with the feature `lease`.
    pub(crate) async fn possible_voters(
        &self,
        all_members: &BTreeMap<Uuid, Voter>,
        with_leases: &BTreeMap<Uuid, Voter>,
    ) -> BTreeMap<Uuid, String> {
        let connected = self.callable().await;
        let possible = all_members.values().filter(|member| {
            with_leases.contains_key(&member.store)
                || connected.values().all(|store| *store != member.store)
        });
        possible
            .map(|member| (member.store, member.name.clone()))
            .collect()
    }

    /// Returns the names of the voting hubs on the list of this node, by their stores.
    pub(crate) async fn listed_names(&self) -> Result<BTreeMap<Uuid, String>, String> {
        let listed = self
            .read_member_list()
            .await
            .ok_or("the member list cannot be read")?;
        let hubs = listed.into_iter().filter(Member::is_voting_hub);
        Ok(hubs.map(|member| (member.store_id, member.name)).collect())
    }

    /// Returns the [`Self::listed_names`] of a member.
    async fn fetch_member_names(&self, member: &Voter) -> Option<BTreeMap<Uuid, String>> {
        match self
            .call(member, LeaseCall::Members, self.query_timeout())
            .await
        {
            Ok(Response::Members(names)) => Some(names),
            Ok(_) | Err(_) => None,
        }
    }

    /// Fails if a member does not respond, and most of `voters` may be unknown to it.
    ///
    /// For example, Ann is disconnected while Joe and Kim join and become two of three voters. If
    /// the members that Ann knows are then lost, `--anew` on Ann would not wait for Joe and Kim.
    /// Two ensembles would give out leases.
    ///
    /// If all members respond, this records the members that all of them list, for later commands.
    pub(crate) async fn check_known_voters(
        &self,
        voters: &Voters,
        survey: &Survey,
        all_members: &BTreeMap<Uuid, Voter>,
        responders: &[&Voter],
    ) -> Result<(), String> {
        let data = self.0.data.get().ok_or("the node is starting")?;
        let mut members = survey.possible_voters.iter();
        let Some((_, silent)) = members.find(|(store, _)| !survey.states.contains_key(store))
        else {
            let mut known = survey.members.clone();
            for responder in responders {
                let list = self.fetch_member_names(responder).await.unwrap_or_default();
                // A responder may list a member that this node does not know. That member was not
                // asked for its list, so nothing is recorded.
                let is_complete = list.keys().all(|store| all_members.contains_key(store));
                known.retain(|store| is_complete && list.contains_key(store));
            }
            return data.record_known_members(known).await;
        };
        let known = data.known_members().await?;
        // The record may not have reached this node yet. Until then, the voters count as known.
        let is_known = |store| known.contains(&store) || (known.is_empty() && self.is_voter(store));
        let unknown = voters.values().filter(|voter| !is_known(voter.store));
        let unknown: Vec<&str> = unknown.map(|voter| voter.name.as_str()).collect();
        if unknown.len() * 2 <= voters.len() {
            return Ok(());
        }
        Err(format!(
            "{silent} does not respond, and may not know the new members {}, which would be most \
             of the voters. Connect it, or if it has stopped for good, forget it with \
             `grapevine cluster forget`",
            unknown.join(", ")
        ))
    }

    /// Fails if a responder lists a member that this node does not. That member could be a voter
    /// that joined during a network partition, and this node would mistake it for a removed one.
    pub(crate) async fn check_member_lists(
        &self,
        all_members: &BTreeMap<Uuid, Voter>,
        responders: &[&Voter],
    ) -> Result<(), LeaseError> {
        let deadline = Instant::now() + self.query_timeout();
        let mut checks = Vec::new();
        for responder in responders {
            checks.push(async move {
                loop {
                    let is_other = |(store, _): &(Uuid, String)| !all_members.contains_key(store);
                    let list = self.fetch_member_names(responder).await;
                    let reason = match list.map(|list| list.into_iter().find(is_other)) {
                        Some(None) => return Ok(()),
                        Some(Some((_, name))) => format!(
                            "lists the member {name}, but this node does not; try again when \
                             `grapevine cluster wait --live` succeeds"
                        ),
                        None => "does not report its members".to_owned(),
                    };
                    if Instant::now() >= deadline {
                        return Err(LeaseError::Refused(format!("{} {reason}", responder.name)));
                    }
                    sleep(REMOVAL_POLL_PERIOD).await;
                }
            });
        }
        join_all(checks).await.into_iter().collect()
    }

    /// Returns true if the current ensemble or a former one names the node with this store.
    pub(crate) fn is_voter(&self, store: Uuid) -> bool {
        let ensembles = self.0.participant.ensembles();
        let all = ensembles.current().into_iter().chain(ensembles.former());
        let mut voters = all.flat_map(Ensemble::all_voters);
        voters.any(|(_, voter)| voter.store == store)
    }

    /// Returns the neighbours: the other members that this node can call, now or
    /// soon. Members without the feature `lease` are left out, because they take no calls.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn neighbours(&self) -> BoxFuture<'_, Vec<Voter>> {
        Box::pin(async move {
            let listed = self.read_member_list().await.unwrap_or_default();
            let without_leases = stores_without_leases(&listed);
            let mut connected = self.callable().await;
            connected.retain(|_, store| !without_leases.contains(store));
            let is_new = self.0.started.elapsed() < STARTUP_GRACE_PERIOD;
            // A leaf keeps only one connection.
            let is_connecting = connected.is_empty() || (is_new && !self.0.peers.is_leaf());
            let refused = self.0.driver.refused();
            let mut members = self.members(listed).await;
            members.retain(|store, _| !without_leases.contains(store));
            members.remove(&self.0.ours.store);
            members.retain(|store, member| {
                let may_connect = (is_connecting || self.0.peers.is_open(*store))
                    && !refused.iter().any(|refused| refused.name == member.name);
                may_connect || connected.values().any(|peer| peer == store)
            });
            members.into_values().collect()
        })
    }

    /// Sends a query to the [`LocalData`](crate::LocalData) of a member. Returns `None` if it does
    /// not respond in time.
    #[must_use = "futures do nothing unless they are awaited"]
    pub fn ask<'a>(&'a self, member: &'a Voter, query: Vec<u8>) -> BoxFuture<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            match self
                .call(member, LeaseCall::Data(query), self.query_timeout())
                .await
            {
                Ok(Response::Data(response)) => Some(response),
                Ok(_) | Err(_) => None,
            }
        })
    }

    /// Tells a node the ensembles that this one knows, and learns those that it knows.
    pub(crate) async fn exchange(&self, node: &Voter) -> Option<Report> {
        let record = self.0.participant.record();
        let call = LeaseCall::Exchange(record.state.ensembles.clone(), record.pending_migrations());
        let Ok(Response::Report(report)) = self.call(node, call, self.query_timeout()).await else {
            return None;
        };
        self.0.participant.expect(&report.migrations);
        self.0.participant.learn(&report.state.ensembles).await;
        // Hubs learn no ensembles from a leaf with a key. If a restore has made them forget one,
        // the leaf must forget it too, or the voters would refuse all its commands.
        if self.0.peers.is_leaf()
            && report.state.ensembles.current().is_some()
            && !record
                .state
                .ensembles
                .ids()
                .is_subset(&report.state.ensembles.ids())
        {
            let ensembles = report.state.ensembles.clone();
            let update = self
                .0
                .participant
                .update(|record| record.state.ensembles = ensembles);
            update.await.ok()?;
        }
        Some(*report)
    }

    /// Exchanges the ensembles with several nodes at once. Returns the reports by their stores.
    pub(crate) async fn exchange_all<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a Voter>,
    ) -> BTreeMap<Uuid, Report> {
        let mut exchanges = Vec::new();
        for node in nodes {
            exchanges.push(async { Some((node.store, self.exchange(node).await?)) });
        }
        join_all(exchanges).await.into_iter().flatten().collect()
    }

    fn query_timeout(&self) -> Duration {
        if self.0.peers.is_leaf() {
            METERED_QUERY_TIMEOUT
        } else {
            QUERY_TIMEOUT
        }
    }

    /// Asks a node, which may be this one.
    pub(crate) async fn call(
        &self,
        node: &Voter,
        call: LeaseCall,
        timeout: Duration,
    ) -> Result<Response, CallError<String>> {
        if node.store == self.0.ours.store {
            return self.call_locally(call).await.map_err(CallError::Failed);
        }
        self.0.peers.call(node.callee(), &call, timeout).await
    }
}

/// Fails if `names` has a leaf or an ephemeral node.
pub(crate) fn check_voting_hubs(listed: &[Member], names: &[String]) -> Result<(), LeaseError> {
    let is_refused = |member: &&Member| !member.is_voting_hub() && names.contains(&member.name);
    let Some(Member { name, is_leaf, .. }) = listed.iter().find(is_refused) else {
        return Ok(());
    };
    let reason = if *is_leaf {
        "has a metered link and cannot vote, because voters need direct links to each other"
    } else {
        "is ephemeral and cannot vote, because it leaves the cluster when it stops"
    };
    Err(LeaseError::Refused(format!(
        "{name:?} {reason}; name another member"
    )))
}

/// Returns the stores that only ephemeral members have.
pub(crate) fn ephemeral_stores(listed: &[Member]) -> BTreeSet<Uuid> {
    let stores = |ephemeral: bool| -> BTreeSet<Uuid> {
        let members = listed.iter().filter(|member| member.ephemeral == ephemeral);
        members.map(|member| member.store_id).collect()
    };
    &stores(true) - &stores(false)
}

/// Returns the stores of the members that lack the feature `lease`.
pub(crate) fn stores_without_leases(listed: &[Member]) -> BTreeSet<Uuid> {
    // A later incarnation of a store replaces an earlier one.
    let newest: BTreeMap<Uuid, &Member> = listed
        .iter()
        .map(|member| (member.store_id, member))
        .collect();
    let members = newest.into_values();
    let without_leases = members.filter(|member| !member.features.contains(FeatureName::Lease));
    without_leases.map(|member| member.store_id).collect()
}
