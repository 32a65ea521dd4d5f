//! The version vectors of all partitions at one moment.

use std::sync::Arc;

use grapevine_model::PartitionId;

use crate::engine::{KnownVector, View};

/// One vector for each partition. Clones share their memory.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) vectors: Arc<[KnownVector]>,
    /// The number of writes that the vectors cover. It wraps around at 2^64.
    pub(crate) writes: u64,
}

impl Snapshot {
    pub(crate) fn new(vectors: Arc<[KnownVector]>) -> Self {
        let writes = vectors.iter().map(|known| known.vector().writes());
        Self {
            writes: writes.fold(0, u64::wrapping_add),
            vectors,
        }
    }

    /// Returns the present vectors of the local store.
    pub(crate) fn from_view(view: &dyn View) -> Self {
        let states = PartitionId::all().map(|id| view.partition(id));
        Self::new(states.map(KnownVector::Ours).collect())
    }
}
