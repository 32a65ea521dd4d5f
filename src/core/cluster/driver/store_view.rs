//! The sync engine's view of the store.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{
    EntityId, Inventory, PartitionId, PartitionSet, PartitionState, PartitionSummary, Root,
    StoredLayout,
};
use grapevine_store::{Snapshot, Store};
use grapevine_sync::engine::View;

use super::{guards::Guards, shared::Shared};

/// The view of the local store that the engine gets.
pub(super) struct StoreView<'a> {
    store: &'a Store,
    is_importing: bool,
    pub(super) snapshot: Arc<Snapshot>,
    replica: Option<ReplicaId>,
}

impl<'a> StoreView<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        Self::from_store(&shared.store, &shared.imports)
    }

    pub(super) fn from_store(store: &'a Store, imports: &Guards) -> Self {
        Self {
            store,
            // An import that ends before the snapshot is in it.
            is_importing: imports.any(),
            snapshot: store.snapshot(),
            replica: store.replica(),
        }
    }
}

impl View for StoreView<'_> {
    fn root(&self) -> Root {
        self.snapshot.state().root()
    }

    fn summary(&self, partition: PartitionId) -> PartitionSummary {
        self.snapshot.state().partition(partition).summary()
    }

    fn partition(&self, partition: PartitionId) -> Arc<PartitionState> {
        Arc::clone(self.snapshot.state().partition(partition))
    }

    fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    fn is_importing(&self) -> bool {
        self.is_importing
    }

    fn layout(&self) -> Option<&Arc<StoredLayout>> {
        self.snapshot.state().layout()
    }

    fn inventory(&self) -> Inventory {
        self.snapshot.state().inventory()
    }

    fn damaged(&self) -> PartitionSet {
        self.snapshot
            .state()
            .damaged()
            .iter()
            .map(EntityId::partition)
            .collect()
    }

    fn has_space(&self) -> bool {
        self.store.write_fault().is_none()
    }
}
