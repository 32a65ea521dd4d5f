//! The engine's read-only view of the local store.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    Inventory, PartitionId, PartitionSet, PartitionState, PartitionSummary, Root, StoredLayout,
    root_term,
};

/// The engine's view of the local store: the latest committed state.
pub trait View {
    /// Returns the root digest.
    fn root(&self) -> Root;
    /// Returns the summary of a partition.
    fn summary(&self, partition: PartitionId) -> PartitionSummary;
    /// Returns the state of a partition. Cheap to clone.
    fn partition(&self, partition: PartitionId) -> Arc<PartitionState>;
    /// Returns the replica id of the current incarnation; `None` before its first write. The engine
    /// disconnects a peer that has more of our writes than this view shows. So a commit must be
    /// visible here before it is pushed.
    fn replica(&self) -> Option<ReplicaId>;
    /// Returns true if the import of a bundle was running just before this view was taken.
    fn is_importing(&self) -> bool {
        false
    }
    /// Returns the layout; `None` if the cluster is not sharded.
    fn layout(&self) -> Option<&Arc<StoredLayout>> {
        None
    }
    /// Returns the partitions by their presence.
    fn inventory(&self) -> Inventory {
        Inventory::FULL
    }
    /// Returns the partitions that have damaged entities.
    fn damaged(&self) -> PartitionSet {
        PartitionSet::EMPTY
    }
    /// Returns false if the store takes no new data, for example because its disk is full.
    fn has_space(&self) -> bool {
        true
    }
}

/// Returns the root digest over some partitions.
pub(super) fn root_digest(view: &dyn View, partitions: PartitionSet) -> Root {
    if partitions == PartitionSet::ALL {
        return view.root();
    }
    let terms = partitions.iter().map(|id| root_term(id, view.summary(id)));
    Root(terms.fold(0, u128::wrapping_add))
}

/// Returns true if the store has no data of a partition.
pub(super) fn is_blank(view: &dyn View, partition: PartitionId) -> bool {
    let state = view.partition(partition);
    state.vector.is_empty() && state.unclaimed == 0
}
