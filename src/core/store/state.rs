//! The state that is kept in memory: one state for each partition, the root digest, and the
//! high-water mark of the clock.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    array,
    sync::{Arc, OnceLock},
};

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    ClusterMark, Collection, Cut, EntityId, Inventory, KEY_COLLECTIONS, LeafId, LeafScope,
    LeafScopes, PARTITIONS, PartitionId, PartitionSet, PartitionState, Root, StoredLayout,
    root_term,
};
use uuid::Uuid;

use crate::{IndexCatalog, StoreError};

/// The number of partitions in a block. A change of one partition copies only its block and the
/// list of blocks.
const BLOCK: usize = 16;

type Block = [Arc<PartitionState>; BLOCK];

/// All partitions, the root digest, and the high-water mark of the clock. Cheap to clone.
#[derive(Clone, Debug)]
pub struct State {
    blocks: Arc<[Arc<Block>; PARTITIONS / BLOCK]>,
    /// It is computed when somebody asks, which is far rarer than a write.
    root: OnceLock<Root>,
    clock: Timestamp,
    /// It follows from the partitions, and every read asks for it.
    inventory: Inventory,
    /// The damaged entities of all partitions. Every read asks for them too.
    damaged: Arc<[EntityId]>,
    indexes: Arc<IndexCatalog>,
}

impl Default for State {
    fn default() -> Self {
        let empty = Arc::new(PartitionState::default());
        let block = Arc::new(array::from_fn(|_| Arc::clone(&empty)));
        Self {
            blocks: Arc::new(array::from_fn(|_| Arc::clone(&block))),
            root: OnceLock::new(),
            clock: Timestamp::ZERO,
            inventory: Inventory::FULL,
            damaged: Arc::default(),
            indexes: Arc::default(),
        }
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.clock == other.clock && self.blocks == other.blocks && self.indexes == other.indexes
    }
}

impl Eq for State {}

impl State {
    /// Returns one partition.
    #[must_use]
    pub fn partition(&self, partition: PartitionId) -> &Arc<PartitionState> {
        &self.blocks[partition.index() / BLOCK][partition.index() % BLOCK]
    }

    /// Returns all partitions, in order.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Arc<PartitionState>)> {
        PartitionId::all().map(|id| (id, self.partition(id)))
    }

    /// Returns the approximate size of the remembered deletions of all partitions.
    #[must_use]
    pub fn remembered_bytes(&self) -> u64 {
        self.partitions()
            .map(|(_, partition)| partition.remembered_bytes)
            .fold(0, u64::saturating_add)
    }

    /// Returns the partitions that may differ in `other`. It compares only pointers: the two states
    /// share the memory of all other partitions.
    pub fn unshared_partitions(&self, other: &Self) -> impl Iterator<Item = PartitionId> {
        let blocks = self.blocks.iter().zip(other.blocks.iter()).enumerate();
        blocks
            .filter(|(_, (ours, theirs))| !Arc::ptr_eq(ours, theirs))
            .flat_map(|(index, _)| index * BLOCK..(index + 1) * BLOCK)
            .map(|index| PartitionId::new(u8::try_from(index).expect("there are 256 partitions")))
            .filter(move |id| !Arc::ptr_eq(self.partition(*id), other.partition(*id)))
    }

    /// Returns the partitions that take part in sync, those of the system included.
    #[must_use]
    pub const fn present(&self) -> PartitionSet {
        self.inventory.present
    }

    /// Returns the partitions that this node has in full, and from which it may serve requests.
    #[must_use]
    pub fn whole(&self) -> PartitionSet {
        self.inventory.present.difference(self.inventory.partial)
    }

    /// Returns false if `partition` is present, and `collection` has no visible key in it.
    pub(crate) fn may_have_keys(&self, partition: PartitionId, collection: Collection) -> bool {
        let index = KEY_COLLECTIONS
            .iter()
            .position(|other| *other == collection);
        let counts = &self.partition(partition).keys.by_collection;
        index.is_none_or(|index| counts[index] > 0)
            || !self.present().contains(partition)
            || !self.damaged.is_empty()
    }

    /// Returns the entities that wait for a copy from a peer.
    #[must_use]
    pub fn damaged(&self) -> &[EntityId] {
        &self.damaged
    }

    /// Returns the indexes of fields on this node.
    #[must_use]
    pub const fn indexes(&self) -> &Arc<IndexCatalog> {
        &self.indexes
    }

    pub(crate) fn set_indexes(&mut self, catalog: IndexCatalog) {
        self.indexes = Arc::new(catalog);
    }

    /// Returns the cluster mark of the member list.
    #[must_use]
    pub fn cluster_mark(&self) -> ClusterMark {
        ClusterMark::read(&self.partition(PartitionId::member_list()).vector)
    }

    /// Returns true if the node has only run without seeds, and has never met another node.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        let tokens = ClusterMark::read(&self.partition(PartitionId::tokens()).vector);
        self.cluster_mark() == ClusterMark::Missing && tokens == ClusterMark::New
    }

    /// Returns true if this node knows the members and the access tokens of its cluster
    /// (invariant 31). On a running node, that never becomes false again.
    #[must_use]
    pub fn has_met_cluster(&self) -> bool {
        let tokens = ClusterMark::read(&self.partition(PartitionId::tokens()).vector);
        match self.cluster_mark() {
            ClusterMark::Missing => true,
            ClusterMark::New => false,
            ClusterMark::Founded => tokens == ClusterMark::Founded,
        }
    }

    /// Returns the partitions by their presence.
    #[must_use]
    pub const fn inventory(&self) -> Inventory {
        self.inventory
    }

    /// Returns the layout; `None` if the cluster is not sharded.
    #[must_use]
    pub fn layout(&self) -> Option<&Arc<StoredLayout>> {
        self.partition(PartitionId::member_list()).layout.as_ref()
    }

    /// Returns the scopes of the leaves, if there are any.
    #[must_use]
    pub fn scopes(&self) -> Option<&Arc<LeafScopes>> {
        self.partition(PartitionId::tokens()).scopes.as_ref()
    }

    /// Returns the scope of the leaf with this name.
    #[must_use]
    pub fn scope(&self, name: &str) -> Option<&Arc<LeafScope>> {
        self.scopes()?.get(name)
    }

    /// Returns true if the ids of a store and its incarnation are those of the leaf `name`. They
    /// must show whether it has a scope.
    #[must_use]
    pub fn is_leaf(&self, name: &str, store: Uuid, replica: ReplicaId) -> bool {
        let leaf = LeafId::new(name);
        let is_scoped = self.scope(name).is_some();
        leaf.owns(replica)
            && leaf.owns_store(store)
            && LeafId::is_scoped(replica) == is_scoped
            && LeafId::is_scoped_store(store) == is_scoped
    }

    /// Returns the scope of the leaf with this incarnation.
    #[must_use]
    pub fn scope_of(&self, replica: ReplicaId) -> Option<&Arc<LeafScope>> {
        self.scopes()?.find(replica)
    }

    /// Refuses a write of a scoped leaf that no hub would take (invariant 44).
    pub fn require_writable(&self, replica: ReplicaId, id: &EntityId) -> Result<(), StoreError> {
        if !LeafId::is_scoped(replica) || !id.collection().is_of_users() {
            return Ok(());
        }
        match self.scope_of(replica) {
            Some(scope) if scope.may_write(id) => Ok(()),
            Some(_) | None => Err(StoreError::OutOfScope(Box::new(id.clone()))),
        }
    }

    /// Returns the version vectors of all partitions.
    #[must_use]
    pub fn cut(&self) -> Cut {
        Cut::from_vectors(self.partitions().map(|(id, state)| (id, &state.vector)))
    }

    /// Returns the hash over the summaries of all partitions.
    #[must_use]
    pub fn root(&self) -> Root {
        *self.root.get_or_init(|| {
            let terms = self
                .partitions()
                .map(|(id, state)| root_term(id, state.summary()));
            Root(terms.fold(0, u128::wrapping_add))
        })
    }

    /// Returns the greatest time that this node has issued or received.
    #[must_use]
    pub const fn clock(&self) -> Timestamp {
        self.clock
    }

    /// Replaces a partition.
    pub fn set(&mut self, partition: PartitionId, state: PartitionState) {
        self.inventory.set(partition, state.presence);
        if state.damaged != self.partition(partition).damaged {
            let others = self.damaged.iter().filter(|id| id.partition() != partition);
            self.damaged = others.chain(state.damaged.keys()).cloned().collect();
        }
        let block = &mut Arc::make_mut(&mut self.blocks)[partition.index() / BLOCK];
        Arc::make_mut(block)[partition.index() % BLOCK] = Arc::new(state);
        self.root.take();
    }

    /// Sets the clock's high-water mark back. Only for a closed store that was written under a
    /// wrong clock.
    pub(super) const fn rewind_clock(&mut self, time: Timestamp) {
        self.clock = time;
    }

    /// Raises the clock's high-water mark.
    pub fn observe(&mut self, time: Timestamp) {
        self.clock = self.clock.max(time);
    }
}
