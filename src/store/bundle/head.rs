//! The head of a partition in a bundle. It decides whether the partition's pages may be imported.

use grapevine_crdt::{Timestamp, VersionVector};
use grapevine_model::{Frontier, PartitionId, PartitionState};
use serde::{Deserialize, Serialize};

use super::BundleError;
use crate::State;

/// Describes the pages that follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionHead {
    /// The partition.
    pub partition: PartitionId,
    /// The writes that the importing node must already have.
    pub base: VersionVector,
    /// The writes that it has after the import.
    pub vector: VersionVector,
    /// The GC frontier of the node that wrote the bundle.
    pub frontier: Frontier,
    /// The clock of that node. No time in the pages is later.
    pub clock: Timestamp,
}

impl PartitionHead {
    /// Returns the head of a partition for a node that already has `known`. `None` if that node has
    /// everything in `state`.
    pub fn new(
        state: &State,
        partition: PartitionId,
        known: &VersionVector,
    ) -> Result<Option<Self>, BundleError> {
        let ours = state.partition(partition);
        // A node without data cannot have anything that was garbage-collected here.
        if !known.is_empty() && !known.includes(&ours.frontier.vector) {
            return Err(BundleError::Gone);
        }
        // The importing node needs only the writes that both vectors cover.
        let base = known.meet(&ours.vector);
        Ok((base != ours.vector || ours.unclaimed > 0).then(|| Self {
            partition,
            base,
            vector: ours.vector.clone(),
            frontier: ours.frontier.as_ref().clone(),
            clock: state.clock(),
        }))
    }

    /// Returns how many of the required writes are missing in `ours`, the same partition of this
    /// node. Returns an error if one side has garbage-collected deletions that the other does not
    /// have.
    pub fn missing(&self, ours: &PartitionState) -> Result<u64, BundleError> {
        // A node without data cannot have anything that was garbage-collected on the other side.
        let empty = ours.vector.is_empty() && ours.unclaimed == 0;
        let fits = (empty || ours.vector.includes(&self.frontier.vector))
            && self.vector.includes(&ours.frontier.vector);
        if !fits {
            let partition = self.partition;
            return Err(BundleError::Frontier { partition });
        }
        Ok(ours.vector.lag_behind(&self.base))
    }
}
