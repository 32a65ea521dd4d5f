//! Garbage collection: decides when deleted data can go for good, and which members block that.
//!
//! A removal, a tombstone or a hidden entity is collected once no edit can arrive any more whose
//! writer had not seen it. Each member's newest [`Report`](crate::Report) says what it had, whether it
//! came directly, through other members or in a bundle. Its age does not matter. Two conditions must hold:
//!
//! - The report of *every* member covers the deletion. So whatever a member writes after its report
//!   has seen it.
//! - Our vector includes *every one of these reports in full*. So whatever a member wrote before
//!   its report is here.
//!
//! "Every member has it" is not enough: a member may have an older edit of a third node that we
//! lack.
//!
//! Three more rules make this safe:
//!
//! - **The member list must be complete.** Our vector must also include what every member reported
//!   of the member list's partition. Otherwise a member may receive data from a node that we do not
//!   know. The engine reads the member list some time after it arrives. So a cycle collects only
//!   what this node had when the cycle began, and waits until the member list of that moment is
//!   read.
//! - **Evicted members must be kept out.** Collection does not wait for them, so the other members
//!   must refuse their old data. After an eviction, a report counts only if its origin had the
//!   eviction and was *settled*: it had read its member list, and all data that it had accepted
//!   before was stored. So the report covers all that the origin will ever get from the evicted
//!   store. No timeout is involved.
//! - **Reports must be complete.** A report does not count if its sender had cells that its vector
//!   did not cover.
//!
//! With a layout, only owners collect user data, and "every member" means every replica. Each
//! report must be under our layout, and no owner may lack the partition (invariant 19).
//!
//! A leaf has no reports of other members. Its hub applies these rules for it (`stability`).
//!
//! The last report of an absent member stays valid, but newer deletions wait for the member. So the
//! status shows it as blocking. It also shows a reachable member that has lacked our writes for a
//! while.
//!
//! Invariants: only one partition is collected at a time. Nothing is collected before this node has
//! agreed with a peer since its start, or has received the whole member list from one. A node
//! without seeds need not wait for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{ClusterMark, PARTITIONS, PartitionId, PartitionSet, PartitionState};

use crate::{
    Report, ShardStatus,
    engine::{
        BlockCause, BlockedBy, Engine, EngineCommand, GcProgress, KnownVector, MemberListRead, Now,
        View,
        state::{evictions::Relation, relay::Urgency, reports::StoredReport},
        step::Step,
    },
};

const MEMBER_LIST: PartitionId = PartitionId::member_list();

/// A cycle pauses until the next tick after it has compared this many vectors with ours.
const MAX_COMPARISONS_PER_STEP: usize = 4_096;

/// The time between two cycles is one period for each so many reports.
const REPORTS_PER_PERIOD: usize = 50;

impl Engine {
    /// Takes the content of the member list.
    pub(crate) fn on_member_list(&mut self, view: &dyn View, list: MemberListRead) {
        let has_new = !self.evictions.knows_all(&list.evicted);
        self.update_evictions(view, &list);
        if has_new {
            self.exclude_evicted();
        }
        // An eviction can be listed before the vector covers it. Its member leaves the list only
        // after that.
        let has_left = |member| !list.members.contains(&member);
        if has_new || (!list.evicted.is_empty() && self.gc.members().any(has_left)) {
            self.gc.require_member_list(view);
        }
        if self.gc.read != list.read {
            self.schedule_relay(Urgency::Routine);
            for peer in self.peers.iter_up() {
                peer.reconciliation.retry_soon();
            }
        }
        self.gc.members = Some(list.members);
        self.gc.read = list.read;
        self.gc.alone = list.alone;
    }

    /// Handles a new eviction: ends the transfers that it forbids.
    fn exclude_evicted(&mut self) {
        self.gc.after_evictions = self.tickets.next();
        self.interrupted_rejoin = None;
        for replica in self.peers.all_up() {
            if self.relation(replica) != Relation::Normal {
                self.abandon_transfers(replica);
            }
        }
    }

    /// Returns true if this node refuses data from every store that its member list shows as
    /// evicted, and has stored all that it accepted from them before.
    pub(crate) fn is_settled(&self, view: &dyn View) -> bool {
        let stored = view.partition(MEMBER_LIST);
        self.gc.read.includes(&stored.vector)
            && self.tickets.have_ended_before(self.gc.after_evictions)
            && !view.is_importing()
    }

    /// Returns true if a report covers all that its origin will get from the evicted stores.
    fn excludes_evicted(&self, stored: &StoredReport, vectors: &[KnownVector]) -> bool {
        let rules = self.config.rules;
        let member_list = vectors[MEMBER_LIST.index()].vector();
        let is_settled = stored.report.settled || !rules.waits_for_settled;
        self.gc.evictions.is_empty()
            || !rules.rejoins_evicted
            || (is_settled && member_list.includes(&self.gc.evictions))
    }

    /// Records that this node has met a member: it has agreed with a peer, or received the whole
    /// member list. Only then may it collect.
    pub(crate) const fn record_member_contact(&mut self) {
        if !self.gc.met {
            self.gc.met = true;
            // Earlier cycles could collect nothing, so the next one begins at once.
            self.gc.due_ms = 0;
        }
    }

    /// Returns true if this node has met a member since its start. New nodes that know only each
    /// other do not count.
    pub(crate) fn has_met_member(&self, view: &dyn View) -> bool {
        let member_list = view.partition(MEMBER_LIST);
        self.gc.met && ClusterMark::read(&member_list.vector) != ClusterMark::New
    }

    /// Handles the end of a [`EngineCommand::Collect`]. If it failed (`whole` is false), the next cycle
    /// tries the partition again.
    pub(crate) fn on_collected(
        &mut self,
        step: &mut Step<'_>,
        partition: PartitionId,
        whole: bool,
    ) {
        if self.gc.in_flight == Some(partition) {
            self.gc.in_flight = None;
            if !whole {
                self.gc.done.remove(&partition);
            } else if let Some((_, steps)) = self.gc.done.get_mut(&partition) {
                *steps = step.view.partition(partition).steps;
            }
            self.collect(step);
        }
    }

    /// Continues the current cycle, or begins the next one when it is due.
    pub(crate) fn collect(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        // A damaged member list may lack a member, an eviction or the layout.
        if self.gc.in_flight.is_some() || step.view.damaged().contains(MEMBER_LIST) {
            return;
        }
        if self.gc.next == 0 && now_ms < self.gc.due_ms {
            return;
        }
        let Some(members) = self.gc.members.clone() else {
            return;
        };
        let may =
            self.has_met_member(step.view) || self.gc.alone || !self.config.rules.waits_for_absent;
        let snapshot = self.gc.snapshot.take();
        let snapshot = snapshot.unwrap_or_else(|| {
            let partitions = PartitionId::all().map(|partition| step.view.partition(partition));
            partitions.collect()
        });
        let member_list = &snapshot[MEMBER_LIST.index()];
        let is_read = self.gc.read.includes(&member_list.vector);
        if !is_read && self.config.rules.reads_the_member_list {
            self.gc.snapshot = Some(snapshot);
            return;
        }
        if self.gc.next == 0 {
            let periods = (self.reports.stored.len() / REPORTS_PER_PERIOD).max(1);
            self.gc.due_ms = now_ms + self.config.collect_period_ms * periods as u64;
            self.gc.remember(&snapshot, now_ms);
            self.maintain_reports(step);
        }
        let mut comparisons = 0;
        while self.gc.next < PARTITIONS {
            if comparisons >= MAX_COMPARISONS_PER_STEP {
                self.gc.snapshot = Some(snapshot);
                return;
            }
            let number = u8::try_from(self.gc.next).expect("there are 256 partitions");
            self.gc.next += 1;
            let partition = PartitionId::new(number);
            let state = step.view.partition(partition);
            let has_garbage = state.garbage > 0 || state.remembered > 0;
            let reported = self.gc.stable.get(&partition);
            let is_stable = state.vector.is_empty() || reported == Some(&state.vector);
            if (is_stable && !has_garbage) || !self.collects(&state, partition) {
                continue;
            }
            let at_start = &snapshot[usize::from(number)];
            // Without garbage, no member blocks anything.
            let found = (!has_garbage).then(|| self.gc.found.clone());
            let stable = if self.follows_hub() {
                self.stable_by_hub(step.view, partition)
            } else {
                comparisons += members.len();
                self.stable(step.view, &members, partition, &state, at_start)
            };
            self.gc
                .record_stable(partition, stable.as_ref().filter(|_| may));
            if let Some(found) = found {
                self.gc.found = found;
            }
            let Some(stable) = stable.filter(|_| has_garbage) else {
                continue;
            };
            if !may {
                let ourselves = step.view.replica();
                let found = &mut self.gc.found;
                found.extend(ourselves.map(|replica| (replica, BlockCause::Unmet)));
                continue;
            }
            if self.is_busy(partition) {
                continue;
            }
            let done = self.gc.done.get(&partition);
            if done.is_some_and(|(at, steps)| *at == stable && *steps == state.steps) {
                continue;
            }
            let before = (stable.clone(), state.steps);
            self.gc.done.insert(partition, before);
            self.gc.in_flight = Some(partition);
            self.pulls.forget_interrupted(partition);
            self.forget_interrupted_rejoin(partition);
            step.commands
                .push(EngineCommand::Collect { partition, stable });
            self.gc.snapshot = Some(snapshot);
            return;
        }
        self.gc.next = 0;
        self.end_cycle(now_ms);
        self.publish_stability(&snapshot);
    }

    /// Returns the causally stable writes of each partition, if they have changed since the last call.
    pub fn take_stable(&mut self) -> Option<BTreeMap<PartitionId, VersionVector>> {
        std::mem::take(&mut self.gc.has_new_stable).then(|| self.gc.stable.clone())
    }

    fn end_cycle(&mut self, now_ms: u64) {
        let found = std::mem::take(&mut self.gc.found);
        let since = |replica: &ReplicaId| {
            let before = self.gc.blocked.get(replica);
            let away_ms = self.away_since(*replica).unwrap_or(now_ms);
            before.map_or(away_ms, |(_, since_ms)| *since_ms)
        };
        let blocked = found
            .into_iter()
            .map(|(replica, why)| (replica, (why, since(&replica))))
            .collect();
        self.gc.blocked = blocked;
    }

    /// Returns true if older cells from peers may still be on their way to the writer thread. The
    /// driver sends a collection to the writer on another path, so the collection could overtake
    /// these cells.
    fn is_busy(&self, partition: PartitionId) -> bool {
        self.pulls.is_pulling(partition)
            || self.is_rejoining(partition)
            || self.is_repairing(partition)
            || self.is_bringing_older(partition)
    }

    /// Returns true if this node collects the partition. A former owner does not: a member that
    /// reports the partition as absent has passed its writes only to the owners.
    fn collects(&self, state: &PartitionState, partition: PartitionId) -> bool {
        let is_owner = self.shards.owned_by(self.config.store).contains(partition);
        state.presence.is_present() && (is_owner || !self.shards.is_sharded(partition))
    }

    /// Returns true if the origin of a report may get a copy of the partition that the report does
    /// not show (invariant 19).
    fn is_moving(&self, report: &Report, partition: PartitionId) -> bool {
        if !PartitionSet::USER.contains(partition) || !self.config.rules.waits_for_owners {
            return false;
        }
        let status = report.shards.as_ref().map(|shards| shards.status);
        let lacking = |status: ShardStatus| {
            let owned = self.shards.owned_by(report.store);
            owned.difference(status.present).union(status.bootstrapping)
        };
        status.map(|status| status.layout) != self.shards.layout_id()
            || status.is_some_and(|status| lacking(status).contains(partition))
    }

    /// Returns the writes that every member has received and that this node had when the cycle
    /// began. Returns `None` if a member blocks the partition.
    fn stable(
        &mut self,
        view: &dyn View,
        members: &BTreeSet<ReplicaId>,
        partition: PartitionId,
        state: &Arc<PartitionState>,
        at_start: &Arc<PartitionState>,
    ) -> Option<VersionVector> {
        let rules = self.config.rules;
        let mut stable = at_start.vector.clone();
        let mut clear = true;
        // Reachable nodes that are not on the member list yet count too.
        let reachable = self.topology.reachable();
        let others: BTreeSet<ReplicaId> = members.iter().copied().chain(reachable).collect();
        for member in &others {
            if Some(*member) == view.replica() {
                continue;
            }
            let stored = self.reports.stored.get(member);
            let report = stored.and_then(|stored| Some((stored, stored.current_vectors()?)));
            // It may know members that we do not know.
            let is_ahead = |vectors: &[KnownVector]| {
                !(self.gc.read).includes(vectors[MEMBER_LIST.index()].vector())
                    || !state.vector.includes(vectors[partition.index()].vector())
            };
            let has_partition = |stored: &StoredReport| {
                let status = stored.report.shards.as_ref().map(|shards| shards.status);
                let present = status.map_or(PartitionSet::ALL, |status| status.present);
                present.union(PartitionSet::SYSTEM).contains(partition)
            };
            let is_reachable = self.topology.is_reachable(*member);
            let lagging = if is_reachable {
                BlockCause::Behind
            } else {
                BlockCause::Silent
            };
            let why = match report {
                None if !rules.waits_for_absent => continue,
                None => Some(BlockCause::Silent),
                Some((stored, _)) if self.is_moving(&stored.report, partition) => Some(lagging),
                Some((stored, _))
                    if has_partition(stored) && stored.report.cut.open().contains(&partition) =>
                {
                    Some(BlockCause::Open)
                }
                Some((_, vectors)) if rules.covers_reports && is_ahead(vectors) => {
                    Some(BlockCause::Ahead)
                }
                Some((stored, vectors)) if !self.excludes_evicted(stored, vectors) => {
                    Some(BlockCause::UnawareOfEviction)
                }
                Some((stored, _)) if !has_partition(stored) => None,
                Some((_, vectors)) => {
                    let vector = vectors[partition.index()].vector();
                    stable = stable.meet(vector);
                    let lacks = |state: &Arc<PartitionState>| !vector.includes(&state.vector);
                    let past_snapshots = self.gc.past_snapshots[1].as_ref();
                    let lacks = if is_reachable {
                        past_snapshots.is_some_and(|all| lacks(&all[partition.index()]))
                    } else {
                        lacks(at_start)
                    };
                    // This does not block the partition: deletions that the report covers can still
                    // be collected.
                    if lacks {
                        self.gc.found.entry(*member).or_insert(lagging);
                    }
                    None
                }
            };
            if let Some(why) = why {
                clear = false;
                let found = self.gc.found.entry(*member).or_insert(why);
                *found = (*found).min(why);
            }
        }
        clear.then_some(stable)
    }

    /// Returns the progress of garbage collection, and the members that block it.
    #[must_use]
    pub fn gc_status(&self, view: &dyn View, now: Now) -> GcProgress {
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
            status.blocked_by = self.gc.blocked.iter().map(by).collect();
        }
        status
    }
}
