//! A version vector of another node, as this node remembers it.

use std::sync::{Arc, LazyLock};

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use grapevine_model::{HashedVector, PartitionId, PartitionState};

use crate::engine::View;

/// The writes of a partition that another node had at one moment.
#[derive(Clone, Debug)]
pub(crate) enum KnownVector {
    /// The same writes as this node had in this state. It shares the memory of the state.
    Ours(Arc<PartitionState>),
    /// The writes that this vector covers.
    Other(HashedVector),
    /// One of the two nodes does not have the partition.
    Unshared,
}

static EMPTY: LazyLock<VersionVector> = LazyLock::new(VersionVector::default);

impl KnownVector {
    pub(crate) fn new(mut vector: HashedVector, ours: Arc<PartitionState>) -> Self {
        if ours.vector_hash == vector.hash() {
            return Self::Ours(ours);
        }
        // A vector is kept for each peer and partition and compared often, so it shares memory with
        // ours.
        vector.share_settled(&ours.vector);
        Self::Other(vector)
    }

    pub(crate) fn vector(&self) -> &VersionVector {
        match self {
            Self::Ours(state) => &state.vector,
            Self::Other(vector) => vector.vector(),
            Self::Unshared => &EMPTY,
        }
    }

    pub(crate) fn hashed(&self) -> HashedVector {
        match self {
            Self::Ours(state) => state.hashed(),
            Self::Other(vector) => vector.clone(),
            Self::Unshared => HashedVector::default(),
        }
    }

    pub(crate) fn hash(&self) -> u128 {
        match self {
            Self::Ours(state) => state.vector_hash,
            Self::Other(vector) => vector.hash(),
            Self::Unshared => 0,
        }
    }

    /// Returns the entries of `target` that differ here. [`Seq::ZERO`] stands for a missing one.
    pub(crate) fn changes_to(&self, target: &VersionVector) -> Vec<(ReplicaId, Seq)> {
        let lowered = self.vector().raised_above(target);
        let lowered = lowered.map(|(replica, _)| (replica, target.get(replica)));
        target.raised_above(self.vector()).chain(lowered).collect()
    }

    /// Returns a copy in which these entries replace those of their replicas.
    pub(crate) fn with(&self, entries: &[(ReplicaId, Seq)]) -> Self {
        let mut changes = entries.to_vec();
        changes.retain(|(replica, seq)| self.vector().get(*replica) != *seq);
        if changes.is_empty() {
            return self.clone();
        }
        Self::Other(self.hashed().with(&changes))
    }

    /// Returns `target`, and hashes only its entries that differ here.
    pub(crate) fn with_vector(&self, target: &VersionVector) -> Self {
        let mut hashed = self.hashed().with(&self.changes_to(target));
        hashed.share_settled(target);
        Self::Other(hashed)
    }

    /// Compares it with our state of the partition.
    pub(crate) fn backlog(&self, ours: &PartitionState) -> Backlog {
        let is_shared = !matches!(self, Self::Unshared) && ours.presence.is_present();
        if !is_shared || self.hash() == ours.vector_hash {
            return Backlog::default();
        }
        Backlog {
            outgoing: self.vector().lag_behind(&ours.vector),
            incoming: ours.vector.lag_behind(self.vector()),
        }
    }
}

/// The writes that only one of two nodes has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of writes that this node has and the other lacks.
    pub outgoing: u64,
    /// The number of writes that the other node has and this one lacks.
    pub incoming: u64,
}

impl Backlog {
    /// Compares the vectors of all partitions with ours.
    pub(crate) fn new(vectors: &[KnownVector], view: &dyn View) -> Self {
        let partitions = PartitionId::all().zip(vectors);
        let backlogs = partitions.map(|(id, theirs)| theirs.backlog(&view.partition(id)));
        backlogs.fold(Self::default(), Self::plus)
    }

    /// Compares two numbers of writes.
    pub(crate) const fn between(ours: u64, theirs: u64) -> Self {
        Self {
            outgoing: ours.saturating_sub(theirs),
            incoming: theirs.saturating_sub(ours),
        }
    }

    pub(crate) const fn plus(self, more: Self) -> Self {
        Self {
            outgoing: self.outgoing.saturating_add(more.outgoing),
            incoming: self.incoming.saturating_add(more.incoming),
        }
    }

    pub(crate) const fn total(self) -> u64 {
        self.outgoing.saturating_add(self.incoming)
    }
}
