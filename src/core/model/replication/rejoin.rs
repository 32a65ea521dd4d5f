//! Rejoining: how a member takes over the whole state of a partition after it was away for so long
//! that others collected writes that it never received.

use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{CellName, EntityId, Frontier};

/// The state of one partition of a peer. Its cells were merged before.
///
/// The member deletes every cell that the peer's vector covers and the peer does not hold, because
/// the peer has replaced or collected it. Cells that the peer has never seen stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejoin {
    /// The peer's vector on the first page of its state.
    pub vector: VersionVector,
    /// The peer's GC frontier, as far as `vector` covers it.
    pub frontier: Frontier,
    /// The names of all cells that the peer holds, by entity, in the order of the ids.
    pub stored: Vec<(EntityId, Vec<CellName>)>,
    /// True if the peer's vector did not include our GC frontier. Then the edits that only the peer
    /// has may meet deletions that our side has collected.
    pub refresh_theirs: bool,
    /// True if this member was evicted and comes back. It may have collected cells that the peer
    /// still has, also if the peer's vector includes our GC frontier.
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
    /// In a rejoin, a time after both GC frontiers. In the repair of a clock, the first new time.
    pub time: Timestamp,
    /// The reason why cells are written again.
    pub kind: IssueKind,
}

/// The reason why cells are written again. The order of the variants is part of the stored encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IssueKind {
    /// A rejoin in the write-ahead log of version 0.2.0, which wrote other cells again. Peers may
    /// have these. So the replay writes none, and no dot gets a second meaning.
    Legacy,
    /// The repair of a clock: of the cells with a time before the first or after the second.
    ClockRepair(Timestamp, Timestamp),
    /// A rejoin.
    Rejoin {
        /// A time after all writes that the two nodes know.
        now: Timestamp,
    },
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

#[cfg(test)]
mod tests {
    use grapevine_util::codec;

    use super::*;

    #[test]
    fn the_rejoins_in_a_log_of_the_first_release_can_be_read() -> Result<(), codec::CodecError> {
        let read =
            |old: Option<(Timestamp, Timestamp)>| codec::decode::<IssueKind>(&codec::encode(&old)?);
        let earliest = Timestamp::ZERO;
        let latest = Timestamp::MAX;
        assert_eq!(read(None)?, IssueKind::Legacy);
        assert_eq!(
            read(Some((earliest, latest)))?,
            IssueKind::ClockRepair(earliest, latest)
        );
        Ok(())
    }
}
