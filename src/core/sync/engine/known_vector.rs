//! A version vector of another node, as this node remembers it.

use std::sync::{Arc, LazyLock};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{HashedVector, PartitionId, PartitionState};

use super::View;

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
    pub(super) fn new(mut vector: HashedVector, ours: Arc<PartitionState>) -> Self {
        if ours.vector_hash == vector.hash() {
            return Self::Ours(ours);
        }
        // A vector is kept for each peer and partition and compared often, so it shares memory with
        // ours.
        vector.share_settled(&ours.vector);
        Self::Other(vector)
    }

    pub(super) fn vector(&self) -> &VersionVector {
        match self {
            Self::Ours(state) => &state.vector,
            Self::Other(vector) => vector.vector(),
            Self::Unshared => &EMPTY,
        }
    }

    pub(super) fn hashed(&self) -> HashedVector {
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

    /// Compares it with our state of the partition.
    pub(super) fn backlog(&self, ours: &PartitionState) -> Backlog {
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
    pub(super) fn new(vectors: &[KnownVector], view: &dyn View) -> Self {
        let partitions = PartitionId::all().zip(vectors);
        let backlogs = partitions.map(|(id, theirs)| theirs.backlog(&view.partition(id)));
        backlogs.fold(Self::default(), |sum, more| Self {
            outgoing: sum.outgoing.saturating_add(more.outgoing),
            incoming: sum.incoming.saturating_add(more.incoming),
        })
    }

    pub(super) const fn total(self) -> u64 {
        self.outgoing.saturating_add(self.incoming)
    }
}
