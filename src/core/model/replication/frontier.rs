//! The GC frontier of a partition: the writes that were garbage-collected there.
//!
//! Law: a node that holds no cell of a write must not accept this write from anybody if the GC
//! frontier covers it. GC frontiers only grow. A version vector always includes its GC frontier.

use grapevine_crdt::raw::{Rank, VersionVector};
use serde::{Deserialize, Serialize};

/// The garbage-collected writes of a partition. The default means that nothing was collected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frontier {
    /// Covers the writes whose cells were collected, and all writes before them. It may also cover
    /// cells that are still held.
    pub vector: VersionVector,
    /// The greatest time of the collected cells, except those of topics. An older edit is late:
    /// it can meet a tombstone that only some nodes still have.
    pub rank: Rank,
}

impl Frontier {
    /// Raises the GC frontier to the least one that includes both.
    pub fn join(&mut self, other: &Self) {
        self.vector.join(&other.vector);
        self.rank = self.rank.max(other.rank);
    }

    /// Returns true if joining `other` would change nothing.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.rank >= other.rank && self.vector.includes(&other.vector)
    }

    /// Returns true if nothing was collected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.vector.is_empty()
    }
}
