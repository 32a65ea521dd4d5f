//! The cluster as this node sees it, and the changes of its members.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_api::{
    Absence, Alarms, Blocker, ClusterStatus, Divergence, GarbageCollection, LeafScope, Member,
    Namesakes, NodeStatus, RefusedPeer, Route,
};
use grapevine_cluster as cluster;
use grapevine_cluster::{ClusterControl, ForgetError, GcProgress, LeaveError, MemberStatus};
use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp};
use grapevine_data::{Caller, ServiceError, WriteTracker};
use grapevine_model::{
    Collection, EntityId, LeafId, PartitionId, PartitionSet, Role, WriteConcern, rfc3339,
};
use grapevine_requests::{Confirmations, IdempotencyKeys, LocalNode};
use grapevine_sharding::{Handoff, Router, count_partitions, missing_copies};
use grapevine_util::future::BoxFuture;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::invitation_terms::scope_info;

const REUSED_DOTS: &str = "dots were used twice, for example by a machine that went back to a \
    snapshot of its memory; check the counters and keys that may have lost writes, and then \
    restart this node to clear the warning";

/// How often a request that waits for convergence looks whether silent members are back.
const ABSENCE_PERIOD: Duration = Duration::from_millis(100);
/// The same at a leaf, which has to ask its hub.
const LEAF_ABSENCE_PERIOD: Duration = Duration::from_secs(2);
/// A leaf asks its hub several times in one comparison. If the hub is silent, the leaf gives up this
/// long after the end of the wait, so that it responds before its client's timeout.
const LEAF_OVERTIME: Duration = Duration::from_secs(8);

/// The time for one attempt of a leaf to leave at the request of a hub.
const CLOSING_WAIT: Duration = Duration::from_secs(60);

/// The members that are not known to hold the same data as this node.
#[derive(Clone, Debug)]
pub struct Convergence {
    /// Live members that hold other data.
    pub disagreeing: Vec<Member>,
    /// Members that are not alive.
    pub uncompared: Vec<Member>,
    /// Members that the timer has evicted. Nobody waits for them.
    pub absent: Vec<Member>,
}

/// Maximum number of damaged entities that the status names.
const MAX_DAMAGED_LISTED: usize = 1_000;

/// Shows the members, waits for them, and removes them.
#[derive(Constructor)]
pub struct ClusterAdmin {
    local: Arc<LocalNode>,
    cluster: Arc<dyn ClusterControl>,
    router: Arc<Router>,
    handoff: Arc<Handoff>,
    confirmations: Arc<Confirmations>,
    idempotency: Arc<IdempotencyKeys>,
    /// The other nodes to which clients may send their access tokens.
    failover_urls: Vec<String>,
}

impl ClusterAdmin {
    /// Returns true if a node has ever written to this cluster as `replica`.
    pub fn has_writer(&self, caller: &Caller, replica: ReplicaId) -> Result<bool, ServiceError> {
        caller.rights().check_sees_cluster()?;
        self.local.require_cluster()?;
        // Each incarnation begins with its entry in the member list.
        let snapshot = self.local.store.snapshot();
        let members = snapshot.state().partition(PartitionId::member_list());
        Ok(members.vector.get(replica) > Seq::ZERO)
    }

    /// Returns the state of the cluster. A user gets only the addresses for failover.
    pub async fn status(&self, caller: &Caller) -> Result<ClusterStatus, ServiceError> {
        caller.rights().check_not_public()?;
        if caller.is_user() {
            return Ok(self.failover_status().await);
        }
        let members = self.cluster.members().await;
        let health = self.cluster.health().await;
        let namesakes = self.cluster.namesakes().await;
        let namesakes = namesakes.into_iter().map(|(name, replicas)| Namesakes {
            name,
            replicas: replicas.iter().map(ReplicaId::to_string).collect(),
        });
        let divergences = health.divergences.iter().map(|divergence| Divergence {
            name: MemberStatus::name_of(&members, divergence.peer),
            replica: divergence.peer.to_string(),
            partition: divergence.partition.get(),
            lasted_ms: divergence.lasted_ms,
        });
        let snapshot = self.local.store.snapshot();
        let damaged = snapshot.state().damaged().iter();
        let mut warnings = Vec::from_iter(damage_warning(&members));
        let reused_dots = self.local.store.reused_dots().entities();
        warnings.extend((!reused_dots.is_empty()).then(|| REUSED_DOTS.to_owned()));
        warnings.extend(self.cluster.membership_warnings());
        if let Ok(registry) = self.local.registry().read().await {
            warnings.extend(registry.warnings());
        }
        Ok(ClusterStatus {
            damaged: damaged
                .take(MAX_DAMAGED_LISTED)
                .map(EntityId::to_string)
                .collect(),
            reused_dots: reused_dots.iter().map(EntityId::to_string).collect(),
            node: self.node_status(),
            sharding: self.router.map().as_deref().map(count_partitions),
            refused: self.cluster.refused().into_iter().map(refused).collect(),
            warnings,
            namesakes: namesakes.collect(),
            collection: garbage_collection(&health.collection, &members),
            divergences: divergences.collect(),
            members: [self.to_members(members), self.absent_members().await].concat(),
            alarms: Alarms {
                damaged: health.alarms.damaged,
                divergences: health.alarms.divergences,
                clashes: health.alarms.clashes,
            },
            hints: self.handoff.hints.summary(self.local.now_ms()),
            failover_urls: self.failover_urls.clone(),
        })
    }

    async fn failover_status(&self) -> ClusterStatus {
        let mut status = ClusterStatus {
            failover_urls: self.failover_urls.clone(),
            warnings: vec!["a limited token does not show the state of the cluster".to_owned()],
            ..ClusterStatus::default()
        };
        if status.failover_urls.iter().any(|url| url == "*") {
            let members = self.cluster.known_members().await.into_iter();
            let hubs = members.filter(|member| !member.leaf);
            status.members.extend(hubs.map(|hub| Member {
                http: hub.http,
                ..Member::default()
            }));
        }
        status
    }

    /// Waits until all members have the writes that any of them has now, at most for `wait`. With
    /// `only_live`, it does not wait for members that are not alive. Fails if a partition still has
    /// too few copies then.
    pub async fn convergence(
        &self,
        caller: &Caller,
        wait: Duration,
        only_live: bool,
    ) -> Result<Convergence, ServiceError> {
        caller.rights().check_sees_cluster()?;
        let until = Instant::now() + wait;
        let absence_period = if self.local.is_leaf() {
            LEAF_ABSENCE_PERIOD
        } else {
            ABSENCE_PERIOD
        };
        self.local
            .unless_closing(async {
                loop {
                    let mut maps = self.router.shard_maps();
                    let has_copies =
                        maps.wait_for(|map| map.as_deref().and_then(missing_copies).is_none());
                    drop(timeout_at(until, has_copies).await);
                    let convergence = if self.local.is_leaf() {
                        let compared = timeout_at(until + LEAF_OVERTIME, self.compare(until)).await;
                        compared.map_err(|_elapsed| {
                            let detail = "the hub of this leaf does not respond";
                            ServiceError::NotConverged(detail.to_owned())
                        })??
                    } else {
                        self.compare(until).await?
                    };
                    match self.router.map().as_deref().and_then(missing_copies) {
                        Some(_) if Instant::now() < until && maps.has_changed().is_ok() => continue,
                        Some(detail) => return Err(ServiceError::NotConverged(detail)),
                        None => {}
                    }
                    if only_live || convergence.uncompared.is_empty() {
                        return Ok(convergence);
                    }
                    // A comparison costs bytes on every link, so the next waits for all members.
                    loop {
                        sleep_until(until.min(Instant::now() + absence_period)).await;
                        if Instant::now() >= until {
                            return Ok(convergence);
                        }
                        if self.silent_members().await.is_empty() {
                            break;
                        }
                    }
                }
            })
            .await?
    }

    fn compare(&self, until: Instant) -> BoxFuture<'_, Result<Convergence, ServiceError>> {
        Box::pin(async move {
            // A member that comes or goes during the comparison may have had no part in it.
            let mut silent = self.silent_members().await;
            let corrections = self.idempotency.corrections();
            let mut converged = self.cluster.converged(until - Instant::now()).await;
            // The nodes may have agreed on a sum that still has a request twice.
            let round = self
                .idempotency
                .round(&self.local.store, BTreeMap::new(), 0);
            if converged.is_ok()
                && round.await.is_ok()
                && self.idempotency.corrections() > corrections
            {
                converged = self.cluster.converged(until - Instant::now()).await;
            }
            if converged.as_ref().is_err_and(Vec::is_empty) {
                let just_met = || "this node has only just met its cluster".to_owned();
                return Err(ServiceError::NotConverged(
                    self.cluster.unmet().unwrap_or_else(just_met),
                ));
            }
            silent.extend(self.silent_members().await);
            let disagreeing = converged.err().unwrap_or_default();
            let mut uncompared = self.to_members(silent.into_values());
            uncompared.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(Convergence {
                disagreeing: self.to_members(disagreeing),
                uncompared,
                absent: self.absent_members().await,
            })
        })
    }

    fn to_members(&self, members: impl IntoIterator<Item = MemberStatus>) -> Vec<Member> {
        let snapshot = self.local.store.snapshot();
        let with_scope = |status: MemberStatus| {
            let scope = snapshot.state().scope(&status.name).filter(|_| status.leaf);
            member(status, scope.map(|scope| scope_info(scope.prefixes())))
        };
        members.into_iter().map(with_scope).collect()
    }

    async fn silent_members(&self) -> BTreeMap<ReplicaId, MemberStatus> {
        let members = self.cluster.members().await.into_iter();
        let silent = members.filter(|member| !member.alive);
        silent.map(|member| (member.replica, member)).collect()
    }

    async fn absent_members(&self) -> Vec<Member> {
        let (statuses, absences): (Vec<_>, Vec<_>) =
            self.cluster.absent_members().await.into_iter().unzip();
        let mut members = self.to_members(statuses);
        for (member, absence) in members.iter_mut().zip(absences) {
            member.absence = Some(Absence {
                last_contact: rfc3339(Timestamp::from_unix_ms(absence.last_contact_ms)),
                held: absence.is_held,
            });
        }
        members.sort_by(|one, other| one.name.cmp(&other.name));
        members
    }

    /// Removes a member that will not come back.
    pub async fn forget_member(
        &self,
        caller: &Caller,
        replica: ReplicaId,
    ) -> Result<(), ServiceError> {
        caller.rights().require(Role::Admin)?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, replica.to_string());
        let id = id.map_err(ServiceError::internal)?;
        let audited = caller.audit().begin(Role::Admin, "members forget");
        let audited = audited.with_entity(&id);
        let entries = self.local.members_and_absent().await?;
        let hub = entries.get(&replica).filter(|member| !member.is_leaf);
        let forgotten = self.cluster.forget(replica).await;
        audited.record(forgotten.map_err(|error| match error {
            ForgetError::Unknown => ServiceError::NotFound(error.to_string()),
            ForgetError::Alive | ForgetError::Leaf => {
                ServiceError::conflict(None, error.to_string())
            }
            ForgetError::MemberList(_) => ServiceError::Unavailable(error.to_string()),
        }))?;
        if let Some(hub) = hub {
            self.local.registry().end_hub_join(&hub.name).await?;
        }
        Ok(())
    }

    /// Returns a number that rises with each write of this node's store or of its clients. While it
    /// stays the same, [`Self::is_replicated`] stays true. Returns `None` while hints are waiting.
    #[must_use]
    pub fn write_count(&self) -> Option<u64> {
        let view = self.local.checkpoints.positions().view();
        self.handoff
            .hints
            .is_empty()
            .then(|| view.snapshot.changed() + view.number)
    }

    /// Returns true if the loss of this node would lose none of its present writes. Asks the live
    /// members, for at most `within`.
    pub async fn is_replicated(&self, within: Duration) -> bool {
        let mut others = self.cluster.known_members().await;
        others.retain(|member| member.alive && member.route != cluster::Route::Local);
        if others.is_empty() || self.cluster.unmet().is_some() || !self.handoff.hints.is_empty() {
            return false;
        }
        // A leaf or an ephemeral member cannot be asked, but it reports. A leaf with a scope has
        // only a part of the data, even without lag.
        let has_all_writes =
            |member: &MemberStatus| member.lag == Some(0) && !LeafId::is_scoped(member.replica);
        if self.confirmations.trusts_reports() && others.iter().any(has_all_writes) {
            return true;
        }
        let stored = PartitionSet::USER.intersection(self.local.store.snapshot().state().present());
        let tracker = WriteTracker::new(WriteConcern::ONE);
        tracker.add_partitions(stored);
        stored.is_empty()
            || matches!(
                self.confirmations
                    .wait_for_stores(&tracker, 2, within)
                    .await,
                Ok(2..)
            )
    }

    /// Leaves the cluster, if the live members have all data of this node before `until`.
    pub(crate) async fn leave(&self, until: Instant) -> Result<(), ServiceError> {
        self.handoff.wait_for_hints(until).await?;
        // If another request already makes this node leave, `cluster.leave` returns an error that
        // says so.
        let _no_writes = if self.cluster.is_leaving() {
            None
        } else {
            let written = timeout_at(until, self.local.refuse_writes()).await;
            Some(written.map_err(|_elapsed| {
                let detail = "writes are still in progress on this node; try again later";
                ServiceError::NotConverged(detail.to_owned())
            })?)
        };
        // A write that was in progress may have become a hint.
        self.handoff.wait_for_hints(until).await?;
        self.local
            .registry()
            .end_hub_join(&self.cluster.node().name)
            .await?;
        let left = self.cluster.leave(until - Instant::now()).await;
        left.map_err(|error| match error {
            LeaveError::Alone | LeaveError::Leaving | LeaveError::HasPartitions => {
                ServiceError::conflict(None, error.to_string())
            }
            LeaveError::Behind(_) => ServiceError::NotConverged(error.to_string()),
            LeaveError::MemberList(_) => ServiceError::Unavailable(error.to_string()),
        })
    }

    /// At a leaf: leaves the cluster when an admin closes this leaf on a hub.
    ///
    /// It refuses writes until the hub withdraws the request, also if leaving seems to fail. The
    /// hub may have got the confirmation all the same, and then takes no later write.
    pub async fn leave_on_request(self: Arc<Self>) {
        let registry = self.local.registry();
        let name = self.cluster.node().name;
        loop {
            registry.wait_for_closing(&name, true).await;
            tracing::warn!(
                "an admin closes this leaf, so it refuses writes and leaves its cluster"
            );
            let leave = async {
                let _no_writes = self.local.refuse_writes().await;
                while let Err(error) = self.cluster.leave(CLOSING_WAIT).await {
                    tracing::debug!(%error, "this leaf cannot leave yet");
                    sleep(LEAF_ABSENCE_PERIOD).await;
                }
            };
            tokio::select! {
                () = leave => return,
                () = registry.wait_for_closing(&name, false) => {}
            }
            tracing::warn!("the closing was withdrawn, so this leaf accepts writes again");
        }
    }

    fn node_status(&self) -> NodeStatus {
        let node = self.cluster.node();
        NodeStatus {
            name: node.name,
            cluster: node.cluster,
            replica: node.replica.map(|replica| replica.to_string()),
            http: node.http,
            peer: node.peer,
            root: node.root.to_string(),
            unmet: self.cluster.unmet(),
            clock_fault: self.cluster.clock_fault(),
            uptime_ms: milliseconds(node.uptime),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

/// Returns a warning if members have damaged data that no live member can replace.
fn damage_warning(members: &[MemberStatus]) -> Option<String> {
    let names = |selects: fn(&&MemberStatus) -> bool| {
        let selected = members.iter().filter(selects);
        let names: Vec<&str> = selected.map(|member| member.name.as_str()).collect();
        (!names.is_empty()).then(|| cluster::name_list(&names))
    };
    let damaged = names(|member| member.transfer.lacks_copy)?;
    let advice = format!("stop {damaged}, and run `grapevine salvage` there to give that data up");
    Some(match names(|member| !member.alive) {
        None => format!("no member has a copy of the damaged data of {damaged}; {advice}"),
        Some(absent) => format!(
            "no live member has a copy of the damaged data of {damaged}; \
             connect {absent}, which may have one, or {advice}"
        ),
    })
}

fn member(member: MemberStatus, scope: Option<LeafScope>) -> Member {
    let (route, via) = match member.route {
        cluster::Route::Local => (Route::Local, Vec::new()),
        cluster::Route::Direct => (Route::Direct, Vec::new()),
        cluster::Route::Relayed(via) => (Route::Relayed, via),
        cluster::Route::Bundle => (Route::Bundle, Vec::new()),
        cluster::Route::Unreachable => (Route::Unreachable, Vec::new()),
    };
    Member {
        name: member.name,
        replica: member.replica.to_string(),
        http: member.http,
        peer: member.peer,
        version: member.version,
        missing_features: member.features.missing().names(),
        secret_fingerprints: member.secret_fingerprints,
        leaf: member.leaf,
        scope,
        ephemeral: member.ephemeral,
        alive: member.alive,
        condition: member
            .condition
            .map(|condition| condition.name().to_owned()),
        agrees: member.agrees,
        lag: member.lag,
        last_heard_ms: member.last_heard.map(milliseconds),
        clock_offset_ms: member.clock_offset_ms,
        route,
        via,
        received_bytes: member.transfer.bytes_in,
        sent_bytes: member.transfer.bytes_out,
        missing: member.transfer.missing,
        remaining_ms: member.transfer.remaining.map(milliseconds),
        stalled: member.transfer.stalled,
        behind_ms: member.transfer.behind.map(milliseconds),
        absence: None,
    }
}

fn refused(peer: cluster::RefusedStatus) -> RefusedPeer {
    RefusedPeer {
        name: peer.name,
        replica: peer.replica.map(|replica| replica.to_string()),
        address: peer.address,
        reason: peer.reason,
        offset_ms: peer.offset_ms,
        since: rfc3339(Timestamp::from_unix_ms(peer.since_unix_ms)),
    }
}

fn garbage_collection(collection: &GcProgress, members: &[MemberStatus]) -> GarbageCollection {
    let blocked_by = collection.blocked_by.iter().map(|blocker| Blocker {
        name: MemberStatus::name_of(members, blocker.replica),
        replica: blocker.replica.to_string(),
        why: blocker.why.name().to_owned(),
        blocked_ms: blocker.blocked_ms,
    });
    GarbageCollection {
        partitions_collected: collection.partitions_collected,
        garbage: collection.garbage,
        remembered: collection.remembered,
        remembered_bytes: collection.remembered_bytes,
        blocked_by: blocked_by.collect(),
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
