//! The cluster as this node sees it, and the node's own health, log level and metrics.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use grapevine_api::{
    Alarms, Blocker, ClusterStatus, Divergence, GarbageCollection, LogLevel, Member, Namesakes,
    NodeStatus, RefusedPeer, Route,
};
use grapevine_cluster as cluster;
use grapevine_cluster::{ForgetError, GcProgress, LeaveError, MemberStatus};
use grapevine_config::logging::{self, LogLevelError};
use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    Collection, EntityId, FeatureName, PartitionSet, Role, WriteConcern, rfc3339,
};
use grapevine_store::StoreError;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use crate::{
    Caller, Service, ServiceError, WriteTracker,
    sharding::{count_partitions, measure_sharding, missing_copies},
};

/// The key that is read to test the store. It need not exist.
const PROBE_KEY: &str = "readiness";

/// How often a request that waits for convergence looks whether absent members are back.
const ABSENCE_PERIOD: Duration = Duration::from_millis(100);
/// The same at a leaf, which has to ask its hub.
const LEAF_ABSENCE_PERIOD: Duration = Duration::from_secs(2);

/// The members that are not known to hold the same data as this node.
#[derive(Clone, Debug)]
pub struct Convergence {
    /// Live members that hold other data.
    pub disagreeing: Vec<Member>,
    /// Members that are not alive.
    pub uncompared: Vec<Member>,
}

/// The result of a check: its name, and what is wrong, if something is.
pub type HealthCheck = (&'static str, Option<String>);

/// Maximum number of damaged entities that the status names.
const MAX_DAMAGED_LISTED: usize = 1_000;

impl Service {
    /// Returns the state of the cluster. A user gets only the addresses for failover.
    pub async fn cluster_status(&self, caller: &Caller) -> Result<ClusterStatus, ServiceError> {
        caller.check_not_public()?;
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
        let snapshot = self.store.snapshot();
        let damaged = snapshot.state().damaged().iter();
        let mut warnings = Vec::from_iter(damage_warning(&members));
        warnings.extend(self.cluster.membership_warnings());
        if let Ok(registry) = self.local.registry().read().await {
            warnings.extend(registry.warnings());
        }
        Ok(ClusterStatus {
            damaged: damaged
                .take(MAX_DAMAGED_LISTED)
                .map(EntityId::to_string)
                .collect(),
            node: self.node_status(),
            sharding: self.router.map().as_deref().map(count_partitions),
            refused: self.cluster.refused().into_iter().map(refused).collect(),
            warnings,
            namesakes: namesakes.collect(),
            collection: garbage_collection(&health.collection, &members),
            divergences: divergences.collect(),
            members: members.into_iter().map(member).collect(),
            alarms: Alarms {
                damaged: health.alarms.damaged,
                divergences: health.alarms.divergences,
                clashes: health.alarms.clashes,
            },
            hints: self.hints.summary(self.now_ms()),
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
        caller.check_sees_cluster()?;
        let until = Instant::now() + wait;
        let absence_period = if self.local.is_leaf() {
            LEAF_ABSENCE_PERIOD
        } else {
            ABSENCE_PERIOD
        };
        self.local
            .unless_closing(async {
                loop {
                    let mut maps = self.router.changes();
                    let has_copies =
                        maps.wait_for(|map| map.as_deref().and_then(missing_copies).is_none());
                    drop(timeout_at(until, has_copies).await);
                    let convergence = self.compare(until).await?;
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
                        if self.absent_members().await.is_empty() {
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
            let mut absent = self.absent_members().await;
            let corrections = self.idempotency.corrections();
            let mut converged = self.cluster.converged(until - Instant::now()).await;
            // The nodes may have agreed on a sum that still has a request twice.
            let round = self.idempotency.round(&self.store, BTreeMap::new(), 0);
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
            absent.extend(self.absent_members().await);
            let disagreeing = converged.err().unwrap_or_default();
            let mut uncompared: Vec<Member> = absent.into_values().map(member).collect();
            uncompared.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(Convergence {
                disagreeing: disagreeing.into_iter().map(member).collect(),
                uncompared,
            })
        })
    }

    async fn absent_members(&self) -> BTreeMap<ReplicaId, MemberStatus> {
        let members = self.cluster.members().await.into_iter();
        let absent = members.filter(|member| !member.alive);
        absent.map(|member| (member.replica, member)).collect()
    }

    /// Removes a member that will not come back.
    pub async fn forget_member(
        &self,
        caller: &Caller,
        replica: ReplicaId,
    ) -> Result<(), ServiceError> {
        caller.require(Role::Admin)?;
        let _writing = self.local.begin_writing()?;
        let id = EntityId::new(Collection::Members, replica.to_string());
        let id = id.map_err(ServiceError::internal)?;
        let audited = caller.begin(Role::Admin, "members forget").with_entity(&id);
        let mut members = self.cluster.known_members().await.into_iter();
        let hub = members.find(|member| member.replica == replica && !member.leaf);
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

    /// Returns true if the loss of this node would lose none of its present writes. Asks the live
    /// members, for at most `within`.
    pub async fn is_replicated(&self, within: Duration) -> bool {
        let mut others = self.cluster.known_members().await;
        others.retain(|member| member.alive && member.route != cluster::Route::Local);
        if others.is_empty() || self.cluster.unmet().is_some() || !self.hints.is_empty() {
            return false;
        }
        // A metered member cannot be asked, but it reports.
        if !self.is_sharded() && others.iter().any(|member| member.lag == Some(0)) {
            return true;
        }
        let stored = PartitionSet::USER.intersection(self.store.snapshot().state().present());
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
        self.wait_for_hints(until).await?;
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
        self.wait_for_hints(until).await?;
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

    /// Refuses a request that the owners of partitions must help with, unless all of them have
    /// `feature`. They may lack it if this node has joined since the last rebalance.
    pub fn require_on_owners(&self, feature: FeatureName) -> Result<(), ServiceError> {
        if self
            .router
            .map()
            .is_some_and(|map| !map.replica_features.contains(feature))
        {
            return Err(ServiceError::Unavailable(format!(
                "some owners of partitions lack the feature `{}`; start them with a build that has it",
                feature.as_str()
            )));
        }
        Ok(())
    }

    /// Returns a channel with the shard map, which is `None` without a layout.
    #[must_use]
    pub fn shard_maps(&self) -> watch::Receiver<Option<Arc<cluster::ShardMap>>> {
        self.router.changes()
    }

    /// Returns the log level.
    pub fn log_level(&self, caller: &Caller) -> Result<LogLevel, ServiceError> {
        caller.require(Role::Admin)?;
        let level = Some(logging::level()?);
        Ok(LogLevel { level })
    }

    /// Sets the log level until the next restart.
    pub fn set_log_level(&self, caller: &Caller, set: &LogLevel) -> Result<LogLevel, ServiceError> {
        caller.require(Role::Admin)?;
        let audited = caller.begin(Role::Admin, "log-level put");
        let changed = logging::set_level(set.level.as_deref()).map_err(ServiceError::from);
        audited.record(changed)?;
        self.log_level(caller)
    }

    /// Adds the metrics of the store, sync, gossip and the members.
    pub async fn measure(&self, caller: &Caller, out: &mut Exposition) -> Result<(), ServiceError> {
        caller.check_sees_cluster()?;
        self.cluster.measure(out).await;
        self.invitations.measure(out).await;
        self.backups.measure(out);
        measure_sharding(self.router.map().as_deref(), out);
        self.confirmations.measure(out);
        self.hints.measure(out, self.now_ms());
        self.idempotency.measure(out);
        self.query_stats.measure(out);
        self.router.counts.measure(out);
        let help = "Writes of this node's clients that a schema has refused";
        out.count(
            "grapevine_schema_refusals",
            help,
            self.schema_refusals.get(),
        );
        if let Some(leases) = &self.lease_hook {
            leases.measure(out);
        }
        Ok(())
    }

    /// Checks whether the process should be restarted. This needs no access token.
    #[must_use]
    pub fn liveness(&self) -> [HealthCheck; 1] {
        let has_ended = self.store.has_ended();
        [("store", has_ended.then(|| StoreError::Closed.to_string()))]
    }

    /// Checks whether this node should get requests. This needs no access token.
    #[must_use]
    pub fn readiness(&self) -> [HealthCheck; 9] {
        let probe = EntityId::new(Collection::Members, PROBE_KEY).expect("the key is short");
        let read = self.store.snapshot().entity(&probe);
        // A leaving node refuses writes, and its data gets old.
        let leaving = "this node is leaving its cluster, or has left it; it takes no writes";
        let is_leaving = self.cluster.is_leaving();
        let clock = self.cluster.clock_fault();
        let clock = clock.or_else(|| self.cluster.future_timestamps_error());
        let disk = self
            .store
            .disk_fault()
            .map(|condition| format!("the condition of this node is {}", condition.name()));
        let lacks_keys = self.issuer().is_some_and(|issuer| issuer.keys().is_none());
        let no_keys = "this node has never loaded `jwt_keys`, so it refuses all JWTs; see its log";
        [
            ("leaving", is_leaving.then(|| leaving.to_owned())),
            ("reads", read.err().map(|error| error.to_string())),
            ("writes", self.store.write_fault().or(disk)),
            ("cluster", self.cluster.unmet()),
            ("caught_up", self.cluster.catching_up()),
            ("partitions", self.cluster.missing_partitions()),
            ("link", self.router.link_fault()),
            ("clock", clock),
            ("jwt_keys", lacks_keys.then(|| no_keys.to_owned())),
        ]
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

fn member(member: MemberStatus) -> Member {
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

impl From<LogLevelError> for ServiceError {
    fn from(error: LogLevelError) -> Self {
        let detail = error.to_string();
        match error {
            LogLevelError::NotAllowed(_) => Self::invalid("level", detail),
            LogLevelError::NotOurs => Self::conflict(None, detail),
        }
    }
}
