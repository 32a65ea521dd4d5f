//! Finds the *causally stable* writes, which every member has, and the members that block them.
//!
//! The page of [`super`] has the rules and their reasons.
//!
//! The rules have a price: if each new report arrives before its writes, the partition is not
//! collected until that pauses. This can happen to a node whose neighbour imports bundles faster
//! than the node pulls.
//!
//! Cells stay unclaimed for ever if their writer loses its disk in the middle of their transfer.
//! All members exchange them, so collection continues after `cluster forget`, except for the
//! entities with such cells.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{PartitionId, PartitionSet, PartitionState};

use super::leaves::Stability;
use crate::{
    Message, Report, ReportKind, ShardStatus, StableCut,
    engine::{
        BlockCause, BlockedBy, GcProgress, KnownVector, Now, Rules, Snapshot, View,
        cluster_state::ClusterState, reports::stored::StoredReport, step::Step,
    },
    report::MAX_BLOCKERS,
};

/// A reachable member is reported as behind if it lacks writes that this node has had for this
/// long. A metered link keeps reports back for a minute. It can take twice as long to notice.
pub(crate) const BEHIND_AFTER_MS: u64 = 90_000;

/// All partitions at one moment.
pub(super) type Partitions = Vec<Arc<PartitionState>>;

/// The hub from which a leaf had its last report.
#[derive(Debug)]
struct Hub {
    replica: ReplicaId,
    /// `None` if that report had none, or if it could not be decoded.
    stability: Option<Stability>,
}

/// The stable writes of each partition, and the members that keep others from becoming stable.
#[derive(Debug, Default)]
pub(crate) struct StabilityTracker {
    /// For each partition, the writes that every member has received.
    stable: BTreeMap<PartitionId, VersionVector>,
    has_new_stable: bool,
    /// The members that blocked the last complete cycle, with the reason and the time when they
    /// began to block.
    blocked: BTreeMap<ReplicaId, (BlockCause, u64)>,
    /// The members that block the current cycle.
    found: BTreeMap<ReplicaId, BlockCause>,
    /// The members and serials of the reports that name no unread member, as far as the current
    /// cycle has checked that. It takes a time that grows with the fleet, so it is done only once.
    read_reports: BTreeSet<(ReplicaId, u64)>,
    /// The partitions in which the current cycle may collect nothing.
    blocked_partitions: PartitionSet,
    /// Two older copies of the partitions, to find members that are behind. The second is the older
    /// one.
    past_snapshots: [Option<Partitions>; 2],
    /// The time of the first copy.
    past_snapshot_ms: u64,
    /// At a hub with leaves, the result of the last complete cycle.
    published: Option<Arc<Stability>>,
    /// At a leaf, the hub that it heard last.
    hub: Option<Hub>,
}

impl StabilityTracker {
    /// Records the result for a partition; `None` if it is blocked.
    fn record_stable(&mut self, partition: PartitionId, stable: Option<&VersionVector>) {
        let Some(stable) = stable else {
            self.blocked_partitions = self.blocked_partitions.union(partition.into());
            return;
        };
        let before = self.stable.insert(partition, stable.clone());
        self.has_new_stable |= before.as_ref() != Some(stable);
    }

    /// Keeps a copy of the partitions from time to time.
    pub(crate) fn remember(&mut self, snapshot: &Partitions, now_ms: u64) {
        if self.past_snapshots[0].is_none() || now_ms >= self.past_snapshot_ms + BEHIND_AFTER_MS {
            self.past_snapshots[1] = self.past_snapshots[0].replace(snapshot.clone());
            self.past_snapshot_ms = now_ms;
        }
    }

    pub(crate) const fn published(&self) -> Option<&Arc<Stability>> {
        self.published.as_ref()
    }

    /// Returns true if the last cycle found exactly these writes stable.
    pub(super) fn is_stable(&self, partition: PartitionId, vector: &VersionVector) -> bool {
        self.stable.get(&partition) == Some(vector)
    }

    /// Finds and records the stable writes of a partition. Returns them if it can be collected now.
    /// `at_start` is the partition when the cycle began. `may_collect` is false until this node
    /// knows its cluster.
    pub(super) fn collectable(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        partition: PartitionId,
        at_start: &Arc<PartitionState>,
        has_garbage: bool,
        may_collect: bool,
    ) -> Option<VersionVector> {
        // Without garbage, no member blocks anything.
        let found_before = (!has_garbage).then(|| self.found.clone());
        let stable = if cluster.config.is_scoped && partition == PartitionId::checkpoints() {
            // No other node has these.
            Some(at_start.vector.clone())
        } else if self.follows_hub(cluster) {
            self.stable_by_hub(cluster, view, partition)
        } else if cluster.config.is_scoped {
            // Its bundles have no reports. The writes in the GC frontier of a hub are stable.
            Some(at_start.frontier.vector.clone())
        } else {
            self.stable_by_reports(cluster, view, partition, at_start, has_garbage)
        };
        self.record_stable(partition, stable.as_ref().filter(|_| may_collect));
        if let Some(found) = found_before {
            self.found = found;
            return None;
        }
        if stable.is_some() && !may_collect {
            self.found
                .extend(view.replica().map(|us| (us, BlockCause::Unmet)));
            return None;
        }
        stable
    }

    /// Returns the writes that every member has received and that this node had when the cycle
    /// began. Returns `None` if a member blocks the partition. With `lists_blockers`, it goes on to
    /// find all such members.
    fn stable_by_reports(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        partition: PartitionId,
        at_start: &Arc<PartitionState>,
        lists_blockers: bool,
    ) -> Option<VersionVector> {
        let rules = cluster.config.rules;
        let mut stable = at_start.vector.clone();
        // The lowest entries of scoped leaves. Each of them lowers only a few of many entries.
        let mut lowered = BTreeMap::new();
        let mut clear = true;
        // Reachable nodes that are not on the member list yet count too.
        let others: BTreeSet<ReplicaId> = cluster.nodes().collect();
        for member in &others {
            if Some(*member) == view.replica() {
                continue;
            }
            let link = cluster.link(view, *member);
            let is_scoped = link.filter(partition).is_some();
            let is_excused =
                partition == PartitionId::checkpoints() || !rules.waits_for_scoped_leaves;
            if is_scoped && is_excused {
                continue;
            }
            let state = link.partition(partition);
            let stored = cluster.reports.stored(*member);
            let report = stored.and_then(|stored| Some((stored, stored.current_vectors()?)));
            // It may know members that we do not know.
            let is_read = report.is_some_and(|(stored, vectors)| {
                self.has_read_members(cluster, &stored.report, vectors)
            });
            let is_ahead = |vectors: &[KnownVector]| {
                !is_read || !state.vector.includes(vectors[partition.index()].vector())
            };
            let has_partition = |stored: &StoredReport| {
                let status = stored.report.shards.as_ref().map(|shards| shards.status);
                let present = status.map_or(PartitionSet::ALL, |status| status.present);
                present.union(PartitionSet::SYSTEM).contains(partition)
            };
            let is_reachable = cluster.reports.topology().is_reachable(*member);
            let lagging = if is_reachable {
                BlockCause::Behind
            } else {
                BlockCause::Silent
            };
            let why = match report {
                None if !rules.waits_for_absent => continue,
                None if is_reachable => Some(undecoded_cause(stored)),
                None => Some(BlockCause::Silent),
                Some((stored, _)) if is_moving(cluster, &stored.report, partition) => Some(lagging),
                // A hub takes none of the unclaimed cells of a scoped leaf.
                Some((stored, _))
                    if has_partition(stored)
                        && !is_scoped
                        && lacks_unclaimed(rules, &stored.report, partition, &state) =>
                {
                    Some(BlockCause::Open)
                }
                Some((_, vectors)) if rules.covers_reports && is_ahead(vectors) => {
                    Some(BlockCause::Ahead)
                }
                Some((stored, vectors))
                    if !cluster
                        .members
                        .excludes_evicted(rules, &stored.report, vectors) =>
                {
                    Some(BlockCause::UnawareOfEviction)
                }
                Some((stored, _)) if !has_partition(stored) => None,
                Some((_, vectors)) => {
                    let vector = vectors[partition.index()].vector();
                    if is_scoped {
                        for (writer, _) in state.vector.raised_above(vector) {
                            let seq = lowered.entry(writer).or_insert(vector.get(writer));
                            *seq = vector.get(writer).min(*seq);
                        }
                    } else {
                        stable = stable.meet(vector);
                    }
                    let lacks = |past: &Arc<PartitionState>| {
                        let mut missing = state.vector.raised_above(vector);
                        missing.any(|(writer, _)| past.vector.get(writer) > vector.get(writer))
                    };
                    let past_snapshots = self.past_snapshots[1].as_ref();
                    let lacks = if is_reachable {
                        past_snapshots.is_some_and(|all| lacks(&all[partition.index()]))
                    } else {
                        lacks(at_start)
                    };
                    // This does not block the partition: deletions that the report covers can still
                    // be collected.
                    if lacks {
                        self.found.entry(*member).or_insert(lagging);
                    }
                    None
                }
            };
            if let Some(why) = why {
                if !lists_blockers {
                    return None;
                }
                clear = false;
                let found = self.found.entry(*member).or_insert(why);
                *found = (*found).min(why);
            }
        }
        let lowered = lowered
            .into_iter()
            .map(|(writer, seq)| (writer, stable.get(writer).min(seq)));
        clear.then(|| stable.with(lowered))
    }

    /// Returns true if this node has read all entries of the member list that a report covers.
    fn has_read_members(
        &mut self,
        cluster: &ClusterState,
        report: &Report,
        vectors: &[KnownVector],
    ) -> bool {
        let key = (report.origin, report.serial);
        let member_list = vectors[PartitionId::member_list().index()].vector();
        let is_read = self.read_reports.contains(&key) || cluster.members.has_read(member_list);
        self.read_reports.extend(is_read.then_some(key));
        is_read
    }

    /// Returns the writes of a partition that our hub has found stable, if this node may rely on
    /// it.
    fn stable_by_hub(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        partition: PartitionId,
    ) -> Option<VersionVector> {
        let rules = cluster.config.rules;
        let hub = self.hub.as_ref()?;
        if !cluster.peers.is_up(hub.replica) {
            self.found.insert(hub.replica, BlockCause::Silent);
        }
        let stability = hub.stability.as_ref()?;
        self.found.extend(stability.blockers.iter().copied());
        let stored = cluster.reports.stored(hub.replica)?;
        let reported = stored.current_vectors()?;
        let ours = view.partition(partition);
        if rules.covers_hub && !ours.vector.includes(reported[partition.index()].vector()) {
            self.found.entry(hub.replica).or_insert(BlockCause::Ahead);
            return None;
        }
        let has_pulled_unclaimed = stored.report.unclaimed.iter().any(|(id, hash)| {
            let peer = cluster.peers.get(hub.replica).filter(|_| *id == partition);
            peer.is_some_and(|peer| peer.has_pulled_unclaimed(partition, *hash))
        });
        if lacks_unclaimed(rules, &stored.report, partition, &ours) && !has_pulled_unclaimed {
            self.found.entry(hub.replica).or_insert(BlockCause::Open);
            return None;
        }
        let member_list = view.summary(PartitionId::member_list()).vector_hash;
        let has_same_members = member_list == stability.member_list || !rules.compares_members;
        (has_same_members && !stability.blocked.contains(partition))
            .then(|| stability.stable.vectors[partition.index()].vector().clone())
    }

    /// Returns true if a hub decides what this node collects. A leaf that has never had a link, or
    /// has had a bundle since, uses the reports in its bundles.
    pub(super) fn follows_hub(&self, cluster: &ClusterState) -> bool {
        let report = self
            .hub
            .as_ref()
            .and_then(|hub| cluster.reports.get(hub.replica));
        report.is_some_and(|report| report.kind == ReportKind::ForLeaf)
    }

    pub(super) fn end_cycle(&mut self, cluster: &ClusterState, now_ms: u64) {
        self.read_reports.clear();
        let found = std::mem::take(&mut self.found);
        let since = |replica: &ReplicaId| {
            let before = self.blocked.get(replica);
            let away_ms = cluster
                .reports
                .away_since(&cluster.peers, *replica)
                .unwrap_or(now_ms);
            before.map_or(away_ms, |(_, since_ms)| *since_ms)
        };
        let blocked = found
            .into_iter()
            .map(|(replica, why)| (replica, (why, since(&replica))))
            .collect();
        self.blocked = blocked;
    }

    /// Keeps the result of a cycle for our leaves. `at_start` are the partitions when it began.
    pub(super) fn publish(&mut self, cluster: &ClusterState, at_start: &[Arc<PartitionState>]) {
        let blocked = std::mem::take(&mut self.blocked_partitions);
        let before = self.published.take();
        if cluster.peers.leaves().next().is_none() {
            return;
        }
        let nothing = VersionVector::default();
        let vectors = PartitionId::all().zip(at_start).map(|(id, state)| {
            let ours = KnownVector::Ours(Arc::clone(state));
            let base = before
                .as_ref()
                .map_or(&ours, |old| &old.stable.vectors[id.index()]);
            let stable = self.stable.get(&id).unwrap_or(&nothing);
            base.with_vector(stable)
        });
        let mut blockers: Vec<_> = self.blocked.iter().collect();
        blockers.sort_by_key(|(_, (_, since_ms))| *since_ms);
        let blockers = blockers
            .into_iter()
            .map(|(member, (why, _))| (*member, *why));
        let new = Stability {
            stable: Snapshot::new(vectors.collect()),
            blocked,
            member_list: at_start[PartitionId::member_list().index()].vector_hash,
            blockers: blockers.take(MAX_BLOCKERS).collect(),
        };
        let unchanged = before.filter(|before| before.is_same(&new));
        self.published = Some(unchanged.unwrap_or_else(|| Arc::new(new)));
    }

    /// Takes the stable vectors that came with the newest report of our hub.
    pub(crate) fn receive(
        &mut self,
        step: &mut Step<'_>,
        cluster: &ClusterState,
        replica: ReplicaId,
        encoded: Option<StableCut>,
    ) {
        let before = self.hub.take().and_then(|hub| hub.stability);
        let stability = encoded.and_then(|encoded| {
            let difference = encoded.cut.as_difference(&[]);
            let stable = before.and_then(|before| difference.apply(&before.stable));
            let stable = stable.or_else(|| {
                let reported = cluster.reports.stored(replica)?.vectors.clone()?;
                difference.apply(&Snapshot::new(reported))
            });
            if stable.is_none() {
                step.send(replica, Message::StableUnknown);
            }
            Some(Stability {
                stable: stable?,
                blocked: encoded.cut.open().iter().copied().collect(),
                member_list: encoded.member_list,
                blockers: encoded.blockers,
            })
        });
        self.hub = Some(Hub { replica, stability });
    }

    /// Returns the causally stable writes of each partition, if they have changed since the last
    /// call.
    pub(crate) fn take_stable(&mut self) -> Option<BTreeMap<PartitionId, VersionVector>> {
        std::mem::take(&mut self.has_new_stable).then(|| self.stable.clone())
    }

    /// Returns the progress of garbage collection, and the members that block it.
    pub(crate) fn progress(&self, view: &dyn View, now: Now) -> GcProgress {
        let mut status = GcProgress::default();
        for partition in PartitionId::all() {
            let state = view.partition(partition);
            status.partitions_collected += u64::from(!state.frontier.is_empty());
            status.garbage += state.garbage;
            status.remembered += state.remembered;
            status.remembered_bytes += state.remembered_bytes;
        }
        if status.garbage > 0 || status.remembered > 0 {
            let by = |(replica, (why, since_ms)): (&ReplicaId, &(BlockCause, u64))| BlockedBy {
                replica: *replica,
                why: *why,
                blocked_ms: now.monotonic_ms.saturating_sub(*since_ms),
            };
            status.blocked_by = self.blocked.iter().map(by).collect();
        }
        status
    }
}

/// Returns true if the origin of a report had damage, or unclaimed cells that this node may lack.
fn lacks_unclaimed(
    rules: Rules,
    report: &Report,
    partition: PartitionId,
    ours: &PartitionState,
) -> bool {
    let has_same =
        ours.unclaimed > 0 && report.unclaimed.contains(&(partition, ours.unclaimed_hash));
    rules.compares_unclaimed && report.cut.open().contains(&partition) && !has_same
}

/// Returns why a reachable member blocks if this node does not know its vectors.
fn undecoded_cause(stored: Option<&StoredReport>) -> BlockCause {
    match stored.filter(|stored| !stored.is_outdated) {
        None => BlockCause::Silent,
        Some(stored) if stored.report.cut.open().is_empty() => BlockCause::Behind,
        Some(_) => BlockCause::Open,
    }
}

/// Returns true if the origin of a report may get a copy of the partition that the report does
/// not show (invariant 19).
fn is_moving(cluster: &ClusterState, report: &Report, partition: PartitionId) -> bool {
    if !PartitionSet::USER.contains(partition) || !cluster.config.rules.waits_for_owners {
        return false;
    }
    let status = report.shards.as_ref().map(|shards| shards.status);
    let lacking = |status: ShardStatus| {
        let owned = cluster.shards.owned_by(report.store);
        owned.difference(status.present).union(status.bootstrapping)
    };
    status.map(|status| status.layout) != cluster.shards.layout_id()
        || status.is_some_and(|status| lacking(status).contains(partition))
}
