//! Decides from the head of a partition in a bundle how the partition's pages are imported.

use grapevine_crdt::raw::{Timestamp, VersionVector};
use grapevine_model::{LeafId, PartitionId, PartitionState, RejoinCause};

use super::{BundleError, format::PartitionHead};
use crate::State;

/// How this store takes the data of a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Both stores are members.
    Merge,
    /// This store is new, and is made from the bundle.
    Restore,
    /// This store was evicted, and rejoins from the bundle.
    Rejoin,
    /// This store has rejoined. The writer of the bundle does not know that yet, so it collects
    /// garbage without waiting for this store.
    Returned,
    /// The bundle may be forged or foreign. The partitions of the system are left out, and none
    /// is rejoined or repaired.
    DataOnly,
    /// The writer is a leaf with a key, and no member: it was evicted, replaced or locked out. This
    /// hub takes only the leaf's own writes of user data.
    OwnWrites,
}

/// The action of an import on a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// It merges the pages like a delta.
    Merge,
    /// It merges a leaf's own entries, and takes neither its cluster mark nor its GC frontier. Of a
    /// scoped leaf, it takes only the cells that the leaf may write.
    OwnEntries,
    /// It stores the cells that a scoped leaf may write, and claims none of them: this node lacks
    /// writes that the leaf has.
    Unclaimed,
    /// It takes the own writes of a leaf that is no member, and adds the writes of its rejoin.
    OnBehalf {
        /// The writer of the bundle.
        leaf: LeafId,
        /// False if this node lacks writes that the leaf has. It then claims nothing.
        is_clean: bool,
    },
    /// It merges the pages, and repairs the entities that differ nevertheless. The bundle has the
    /// whole partition, and each node has all deletions that the other has collected.
    Repair,
    /// It takes over the whole state.
    Rejoin(RejoinCause),
    /// Nothing: the file is old, and this node has all its writes. Or the file may not change this
    /// partition.
    Skip,
    /// Nothing yet: the writer lacks deletions that were garbage-collected here. It rejoins the
    /// partition from the next bundle of this node, and sends its own edits again after that.
    /// Or the writer has to learn first that this node has returned, or it is a leaf with system
    /// data that the hubs lack.
    Defer,
    /// Nothing: this node does not have the partition.
    Absent,
}

impl Plan {
    /// Returns true if the pages are stored, but the vector does not advance.
    pub(super) const fn is_unclaimed(self) -> bool {
        matches!(
            self,
            Self::Unclaimed
                | Self::OnBehalf {
                    is_clean: false,
                    ..
                }
        )
    }
}

impl PartitionHead {
    /// Returns the head of a partition for a node that already has `known`. `None` if that node has
    /// everything in `state`.
    #[must_use]
    pub fn new(state: &State, partition: PartitionId, known: &VersionVector) -> Option<Self> {
        Self::from_partition(partition, state.partition(partition), known, state.clock())
    }

    pub(super) fn from_partition(
        partition: PartitionId,
        ours: &PartitionState,
        known: &VersionVector,
        clock: Timestamp,
    ) -> Option<Self> {
        // The importing node needs only the writes that both vectors cover.
        let mut base = known.meet(&ours.vector);
        if base == ours.vector && ours.unclaimed == 0 {
            return None;
        }
        // It may have to rejoin these partitions, and needs all of them for that.
        if partition == PartitionId::member_list() || !known.includes(&ours.frontier.vector) {
            base = VersionVector::default();
        }
        Some(Self::with_base(partition, ours, base, clock))
    }

    pub(super) fn with_base(
        partition: PartitionId,
        ours: &PartitionState,
        base: VersionVector,
        clock: Timestamp,
    ) -> Self {
        Self {
            partition,
            base,
            vector: ours.vector.clone(),
            frontier: ours.frontier.as_ref().clone(),
            clock,
        }
    }

    /// Decides how the partition is imported into `ours`, the same partition of this node.
    pub fn plan(&self, ours: &PartitionState, admission: Admission) -> Result<Plan, BundleError> {
        let is_member_list = self.partition == PartitionId::member_list();
        // A node without data cannot have anything that was garbage-collected on the other side.
        let is_empty = ours.vector.is_empty() && ours.unclaimed == 0;
        let cause = if is_empty {
            return Ok(Plan::Merge);
        } else if admission == Admission::Rejoin && !is_member_list {
            RejoinCause::EvictedByBundle
        } else if admission != Admission::DataOnly && self.is_comparable_with(ours) {
            return Ok(Plan::Repair);
        } else if !ours.vector.includes(&self.frontier.vector) {
            RejoinCause::Frontier
        } else if self.vector.includes(&ours.frontier.vector) {
            return Ok(if admission == Admission::Returned && !is_member_list {
                self.plan_after_return(ours)
            } else if admission == Admission::Merge && !is_member_list && self.base.is_empty() {
                Plan::Repair
            } else {
                Plan::Merge
            });
        } else if ours.vector.includes(&self.vector) {
            return Ok(Plan::Skip);
        } else if is_member_list {
            // It cannot wait: until this node knows the writer as a member, it goes on collecting.
            RejoinCause::Frontier
        } else {
            return Ok(Plan::Defer);
        };
        if self.base.is_empty() {
            Ok(Plan::Rejoin(cause))
        } else {
            let partition = self.partition;
            Err(BundleError::Frontier { partition })
        }
    }

    /// Returns true if the bundle has the whole partition, and `ours` has exactly the same writes.
    fn is_comparable_with(&self, ours: &PartitionState) -> bool {
        let is_complete = ours.unclaimed == 0 && ours.damaged.is_empty();
        is_complete && self.base.is_empty() && self.vector == ours.vector
    }

    /// The bundle may bring a deletion that its writer collects before our concurrent edit arrives
    /// there. After a merge, only we would have the fields that the edit revives. A rejoin writes
    /// them again for the other side, but it needs the whole partition.
    fn plan_after_return(&self, ours: &PartitionState) -> Plan {
        if ours.vector.includes(&self.vector) || self.vector.includes(&ours.vector) {
            Plan::Merge
        } else if self.base.is_empty() {
            Plan::Rejoin(RejoinCause::Frontier)
        } else {
            Plan::Defer
        }
    }
}
