//! The cycle of garbage collection: visits each partition, and tells the store what it may collect.
//!
//! Invariants: only one partition is collected at a time. Nothing is collected before this node has
//! agreed with a peer since its start, or has received the whole member list from one. A node
//! without seeds need not wait for that.

use std::collections::BTreeMap;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{PARTITIONS, PartitionId, PartitionState};

use super::stability::{Partitions, StabilityTracker};
use crate::engine::{
    EngineCommand, cluster_state::ClusterState, step::Step, transfer::transfers::Transfers,
};

const MEMBER_LIST: PartitionId = PartitionId::member_list();

/// A cycle pauses until the next tick after it has compared this many vectors with ours.
const MAX_COMPARISONS_PER_STEP: usize = 4_096;

/// The time between two cycles is one period for each so many reports.
const REPORTS_PER_PERIOD: usize = 50;

/// The progress of the current cycle.
#[derive(Debug, Default)]
pub(crate) struct Gc {
    pub(crate) stability: StabilityTracker,
    /// The partition that is being collected.
    in_flight: Option<PartitionId>,
    /// The partitions at the beginning of the current cycle, which may still wait for the member
    /// list. The cycle collects nothing newer: newer data may come from a member whose entry is not
    /// read yet.
    snapshot: Option<Partitions>,
    /// The index of the partition at which the cycle continues.
    next: usize,
    /// When the next cycle begins.
    due_ms: u64,
    /// For each partition, what was stable at its last collection, and its change count before
    /// that. If both are unchanged, there is nothing new to collect. The count after a collection
    /// would not do, because it can include a later write that the collection has not seen.
    done: BTreeMap<PartitionId, (VersionVector, u64)>,
    /// True if a cycle has been due since this node first met a member.
    has_had_contact: bool,
}

impl Gc {
    /// Searches all partitions again, because more deletions can be collected than before.
    pub(crate) fn rescan(&mut self) {
        self.done.clear();
    }

    pub(crate) fn is_collecting(&self, partition: PartitionId) -> bool {
        self.in_flight == Some(partition)
    }

    /// Continues the current cycle, or begins the next one when it is due.
    pub(crate) fn collect(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
    ) {
        let now_ms = step.now.monotonic_ms;
        if cluster.members.has_had_contact() && !self.has_had_contact {
            // Earlier cycles could collect nothing, so the next one begins at once.
            self.has_had_contact = true;
            self.due_ms = 0;
        }
        // A damaged member list may lack a member, an eviction or the layout.
        if self.in_flight.is_some() || step.view.damaged().contains(MEMBER_LIST) {
            return;
        }
        if self.next == 0 && now_ms < self.due_ms {
            return;
        }
        if !cluster.members.is_known() {
            return;
        }
        // Until this node knows its cluster, an unknown member may still need the deletions.
        let may_collect =
            cluster.members.knows_cluster(step.view) || !cluster.config.rules.waits_for_absent;
        let snapshot = self.snapshot.take();
        let snapshot = snapshot.unwrap_or_else(|| {
            let partitions = PartitionId::all().map(|partition| step.view.partition(partition));
            partitions.collect()
        });
        let member_list = &snapshot[MEMBER_LIST.index()];
        let is_read = cluster.members.has_read(&member_list.vector);
        // The snapshot may have data of a member that this node has not read from the list yet.
        // The cycle waits with the same snapshot, so that this member is not overlooked.
        if !is_read && cluster.config.rules.reads_the_member_list {
            self.snapshot = Some(snapshot);
            return;
        }
        if self.next == 0 {
            let periods = (cluster.reports.iter().len() / REPORTS_PER_PERIOD).max(1);
            self.due_ms = now_ms + cluster.config.collect_period_ms * periods as u64;
            self.stability.remember(&snapshot, now_ms);
            cluster.reports.maintain(
                step,
                &mut cluster.peers,
                &cluster.members,
                &cluster.projections,
            );
        }
        let mut comparisons = 0;
        while self.next < PARTITIONS {
            if comparisons >= MAX_COMPARISONS_PER_STEP {
                self.snapshot = Some(snapshot);
                return;
            }
            let number = u8::try_from(self.next).expect("there are 256 partitions");
            self.next += 1;
            let partition = PartitionId::new(number);
            let state = step.view.partition(partition);
            let has_garbage = state.garbage > 0 || state.remembered > 0;
            let is_stable =
                state.vector.is_empty() || self.stability.is_stable(partition, &state.vector);
            if (is_stable && !has_garbage) || !collects(cluster, &state, partition) {
                continue;
            }
            let at_start = &snapshot[usize::from(number)];
            // A node that follows its hub takes the stable writes from the hub, and does not
            // compare the vector of each member.
            if !self.stability.follows_hub(cluster) {
                comparisons += cluster.members.count();
            }
            let Some(stable) = self.stability.collectable(
                cluster,
                step.view,
                partition,
                at_start,
                has_garbage,
                may_collect,
            ) else {
                continue;
            };
            // A collection could overtake older cells that are still on their way to the store.
            if transfers.is_busy(step, partition) {
                continue;
            }
            let done = self.done.get(&partition);
            let is_unchanged = done.is_some_and(|(at, change_count)| {
                *at == stable && *change_count == state.change_count
            });
            if is_unchanged {
                continue;
            }
            let before = (stable.clone(), state.change_count);
            self.done.insert(partition, before);
            self.in_flight = Some(partition);
            transfers.forget_interrupted(partition);
            step.commands
                .push(EngineCommand::Collect { partition, stable });
            self.snapshot = Some(snapshot);
            return;
        }
        self.next = 0;
        self.stability.end_cycle(cluster, now_ms);
        self.stability.publish(cluster, &snapshot);
    }

    /// Handles the end of a [`EngineCommand::Collect`]. If it failed, the next cycle
    /// tries the partition again.
    pub(crate) fn on_collected(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
        partition: PartitionId,
        succeeded: bool,
    ) {
        if self.in_flight == Some(partition) {
            self.in_flight = None;
            if !succeeded {
                self.done.remove(&partition);
            }
            self.collect(step, cluster, transfers);
        }
    }
}

/// Returns true if this node collects the partition. A former owner does not: a member that
/// reports the partition as absent has passed its writes only to the owners.
fn collects(cluster: &ClusterState, state: &PartitionState, partition: PartitionId) -> bool {
    let is_owner = cluster.owned_partitions().contains(partition);
    state.presence.is_present() && (is_owner || !cluster.shards.is_sharded(partition))
}
