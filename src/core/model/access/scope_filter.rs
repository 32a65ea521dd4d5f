//! The vectors and GC frontiers that a leaf with a scope sees, on a link and in a bundle.
//!
//! They name only the *visible* writers: the nodes without a scope, the leaf itself, and the leaves
//! that may write what it reads. They also have the scope mark.
//!
//! The record of an idempotency key has a hash as its key, and belongs to the scope of the counter
//! that it names. The record of a batch names no key, and stays on the leaf.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};

use crate::{Frontier, LeafId, LeafScope, LeafScopes, PartitionId, PartitionSet, PartitionState};

/// The part of a hub's data that one scoped leaf gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopeFilter {
    /// The keys that the leaf reads and writes.
    pub scope: Arc<LeafScope>,
    /// The incarnations of scoped leaves that are visible to it, including its own.
    pub writers: BTreeSet<ReplicaId>,
}

impl ScopeFilter {
    /// Returns the filter of the leaf with `scope`, for the writers in `vector`.
    #[must_use]
    pub fn new(scope: &Arc<LeafScope>, all: &LeafScopes, vector: &VersionVector) -> Self {
        let visible: Vec<_> = all.iter().filter(|other| scope.sees(other)).collect();
        let writers = vector.iter().map(|(writer, _)| writer);
        Self {
            scope: Arc::clone(scope),
            writers: writers
                .filter(|writer| visible.iter().any(|other| other.owns(*writer)))
                .collect(),
        }
    }

    /// Returns the partitions that pass between a hub and such a leaf. Each has its own
    /// checkpoints.
    #[must_use]
    pub fn partitions() -> PartitionSet {
        PartitionSet::ALL.difference(PartitionId::checkpoints().into())
    }

    /// Returns true if the vectors of the leaf may name `replica`.
    #[must_use]
    pub fn is_visible(&self, replica: ReplicaId) -> bool {
        !LeafId::is_scoped(replica) || self.writers.contains(&replica)
    }

    /// Returns a partition of the hub with the vector and the GC frontier that the leaf sees.
    #[must_use]
    pub fn project(&self, whole: &Arc<PartitionState>) -> Arc<PartitionState> {
        self.project_split(&SplitPartition::new(Arc::clone(whole)))
    }

    /// Like [`Self::project`], at a cost that does not depend on the number of hidden leaves.
    #[must_use]
    pub fn project_split(&self, split: &SplitPartition) -> Arc<PartitionState> {
        let entries = |vector: &VersionVector| -> VersionVector {
            let writers = self
                .writers
                .iter()
                .map(|writer| (*writer, vector.get(*writer)));
            let mark = (LeafScope::MARK, self.scope.version());
            writers
                .chain([mark])
                .filter(|(_, seq)| *seq > Seq::ZERO)
                .collect()
        };
        let vector = entries(&split.whole.vector);
        if vector.is_empty() {
            return Arc::clone(&split.unscoped);
        }
        let mut state = PartitionState::clone(&split.unscoped);
        state.join(&vector);
        let frontier = Frontier {
            vector: entries(&split.whole.frontier.vector),
            ..Frontier::default()
        };
        if !frontier.is_empty() {
            state.raise_frontier(&frontier);
        }
        Arc::new(state)
    }
}

/// A partition, and the same partition without the entries of scoped leaves.
#[derive(Clone, Debug, Default)]
pub struct SplitPartition {
    whole: Arc<PartitionState>,
    unscoped: Arc<PartitionState>,
}

impl SplitPartition {
    /// Splits a partition of a hub.
    #[must_use]
    pub fn new(whole: Arc<PartitionState>) -> Self {
        let mut split = Self::default();
        split.update(whole);
        split
    }

    /// Returns the partition with all its entries.
    #[must_use]
    pub const fn whole(&self) -> &Arc<PartitionState> {
        &self.whole
    }

    /// Follows a change of the partition. The cost depends on the entries that have changed.
    pub fn update(&mut self, whole: Arc<PartitionState>) {
        if !whole.vector.includes(&self.whole.vector) {
            *self = Self::default();
        }
        let raised = |new: &VersionVector, old: &VersionVector| -> VersionVector {
            let entries = new.raised_above(old);
            entries
                .filter(|(replica, _)| !LeafId::is_scoped(*replica))
                .collect()
        };
        let mut unscoped = PartitionState::clone(&self.unscoped);
        unscoped.join(&raised(&whole.vector, &self.whole.vector));
        if !Arc::ptr_eq(&whole.frontier, &self.whole.frontier) {
            unscoped.raise_frontier(&Frontier {
                vector: raised(&whole.frontier.vector, &self.whole.frontier.vector),
                rank: whole.frontier.rank,
            });
        }
        unscoped.unclaimed = whole.unclaimed;
        unscoped.unclaimed_hash = whole.unclaimed_hash;
        unscoped.damaged = Arc::clone(&whole.damaged);
        if unscoped != *self.unscoped {
            self.unscoped = Arc::new(unscoped);
        }
        self.whole = whole;
    }
}
