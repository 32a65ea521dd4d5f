//! The state of garbage collection: the member list, and the progress of the current cycle.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{PartitionId, PartitionSet, PartitionState};

use super::leaves::{Hub, Stability};
use crate::engine::{BlockCause, Ticket, View};

/// A reachable member is reported as behind if it lacks writes that this node has had for this
/// long. A metered link keeps reports back for a minute. It can take twice as long to notice.
pub(crate) const BEHIND_AFTER_MS: u64 = 90_000;

/// All partitions at one moment.
type Partitions = Vec<Arc<PartitionState>>;

/// The state of garbage collection.
#[derive(Debug, Default)]
pub(crate) struct GcState {
    /// The version vector of the member list's partition when the list was last read.
    pub(crate) read: VersionVector,
    /// The version vector of that partition when the newest eviction took effect.
    pub(crate) evictions: VersionVector,
    /// The first operation after that. Earlier ones may have data from an evicted store.
    pub(crate) after_evictions: Ticket,
    /// The members on the member list. `None` until it is read for the first time.
    pub(crate) members: Option<Arc<BTreeSet<ReplicaId>>>,
    /// True if this node has no seeds, so it need not meet a member before it collects.
    pub(crate) alone: bool,
    /// True if this node has met a member since its start. See `Engine::has_met_member`.
    pub(crate) met: bool,
    /// The partition that is being collected.
    pub(crate) in_flight: Option<PartitionId>,
    /// The partitions at the beginning of the current cycle, which may still wait for the member
    /// list. The cycle collects nothing newer: newer data may come from a member whose entry is not
    /// read yet.
    pub(crate) snapshot: Option<Partitions>,
    /// Two older copies of the partitions, to find members that are behind. The second is the older
    /// one.
    pub(crate) past_snapshots: [Option<Partitions>; 2],
    /// The time of the first copy.
    past_snapshot_ms: u64,
    /// The index of the partition at which the cycle continues.
    pub(crate) next: usize,
    /// When the next cycle begins.
    pub(crate) due_ms: u64,
    /// For each partition, what was stable at its last collection, and its `steps` after that. If
    /// both are unchanged, there is nothing new to collect.
    pub(crate) done: BTreeMap<PartitionId, (VersionVector, u64)>,
    /// For each partition, the writes that every member has received.
    pub(crate) stable: BTreeMap<PartitionId, VersionVector>,
    pub(crate) has_new_stable: bool,
    /// The members that blocked the last complete cycle, with the reason and the time when they
    /// began to block.
    pub(crate) blocked: BTreeMap<ReplicaId, (BlockCause, u64)>,
    /// The members that block the current cycle.
    pub(crate) found: BTreeMap<ReplicaId, BlockCause>,
    /// The partitions in which the current cycle may collect nothing.
    pub(crate) blocked_partitions: PartitionSet,
    /// At a hub with leaves, the result of the last complete cycle.
    pub(crate) stability: Option<Arc<Stability>>,
    /// At a leaf, the hub that it heard last.
    pub(crate) hub: Option<Hub>,
}

impl GcState {
    /// Records the result for a partition; `None` if it is blocked.
    pub(crate) fn record_stable(&mut self, partition: PartitionId, stable: Option<&VersionVector>) {
        let Some(stable) = stable else {
            self.blocked_partitions = self.blocked_partitions.union(partition.into());
            return;
        };
        let before = self.stable.insert(partition, stable.clone());
        self.has_new_stable |= before.as_ref() != Some(stable);
    }

    /// Searches all partitions again, because more deletions can be collected than before.
    pub(crate) fn rescan(&mut self) {
        self.done.clear();
    }

    /// Returns the members on the member list, as far as they are known.
    pub(crate) fn members(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.members
            .iter()
            .flat_map(|members| members.iter().copied())
    }

    /// From now on, a report counts only if its origin has settled with all that this node has of the
    /// member list.
    pub(crate) fn require_member_list(&mut self, view: &dyn View) {
        self.evictions = view.partition(PartitionId::member_list()).vector.clone();
    }

    pub(crate) const fn has_member_list(&self) -> bool {
        self.members.is_some()
    }

    pub(crate) fn is_collecting(&self, partition: PartitionId) -> bool {
        self.in_flight == Some(partition)
    }

    pub(crate) fn is_member(&self, replica: ReplicaId) -> bool {
        (self.members.as_ref()).is_some_and(|members| members.contains(&replica))
    }

    /// Keeps a copy of the partitions from time to time.
    pub(crate) fn remember(&mut self, snapshot: &Partitions, now_ms: u64) {
        if self.past_snapshots[0].is_none() || now_ms >= self.past_snapshot_ms + BEHIND_AFTER_MS {
            self.past_snapshots[1] = self.past_snapshots[0].replace(snapshot.clone());
            self.past_snapshot_ms = now_ms;
        }
    }
}
