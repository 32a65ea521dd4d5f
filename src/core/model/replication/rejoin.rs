//! Rejoining: how a member takes over the whole state of a partition after it was away for so long
//! that others collected writes that it never received.

use grapevine_crdt::{ReplicaId, Timestamp, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{CellName, EntityId, Frontier};

/// The state of one partition of a peer. Its cells were merged before.
///
/// The member deletes every cell that the peer's vector covers and the peer does not hold, because
/// the peer has replaced or collected it. Cells that the peer has never seen stay. They get new
/// dots and new times, so that no tombstone of a third member can win over them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejoin {
    /// The peer's vector on the first page of its state.
    pub vector: VersionVector,
    /// The peer's GC frontier, as far as `vector` covers it.
    pub frontier: Frontier,
    /// The names of all cells that the peer holds, by entity, in the order of the ids.
    pub stored: Vec<(EntityId, Vec<CellName>)>,
    /// True if the peer's vector did not include our GC frontier. Then the cells that only the peer
    /// has are written again too.
    pub refresh_theirs: bool,
    /// True if this member was evicted and comes back. Other members may already have
    /// garbage-collected the data that the peer hides, so this data counts as collected. The step
    /// then also has the deletions of keys that the peer holds.
    pub returning: bool,
    /// The new names of the cells that are written again. The writer thread sets it before the step
    /// goes to the write-ahead log.
    pub issue: Option<Issue>,
}

/// The new names of cells that are written again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issue {
    /// The replica that writes them, beginning with its next write to the partition.
    pub replica: ReplicaId,
    /// The time of the first cell. Each following cell is one tick later.
    pub time: Timestamp,
    /// If set, this is not a rejoin but the repair of a clock: only the cells with a time before
    /// the first or after the second of these are written again.
    pub outside: Option<(Timestamp, Timestamp)>,
}

impl Rejoin {
    /// Creates a step without a peer's state, which only writes again what `issue` names.
    #[must_use]
    pub fn alone(issue: Issue) -> Self {
        Self {
            issue: Some(issue),
            ..Self::default()
        }
    }
}
