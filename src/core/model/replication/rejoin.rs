//! The operation that finishes a rejoin.
//!
//! A member was away for long, and the others have garbage-collected writes that it never received.
//! No delta has these writes any more, so the member copies the whole partition from a peer.

use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{CellName, Collection, EntityId, Frontier, LeafId, TopicEntity, read_topic_key};

/// The state of one partition of a peer. It only names the cells, because earlier operations have
/// already stored them.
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
    /// True if cells are rewritten for the edits of other nodes too, not only for ours.
    ///
    /// A rejoin does that if our side may have garbage-collected deletions without waiting for the
    /// peer, whose edits may conflict with them. A reset does it if the edits are lost.
    pub rewrites_others: bool,
    /// True if this member was evicted and comes back. It may have collected cells that the peer
    /// still has, also if the peer's vector includes our GC frontier.
    pub returning: bool,
    /// The rule for the cells that the peer has never seen.
    pub kind: RejoinKind,
    /// The dots and times for rewritten cells. The writer thread sets this before the operation
    /// goes to the write-ahead log, so that a replay writes the same cells.
    pub rewrite: Option<CellRewrite>,
}

/// The kinds of a [`Rejoin`]. The order of the variants is part of the stored encoding.
///
/// In a *reset*, a leaf rejoins a partition of which the hub takes only the leaf's own writes. Of
/// the cells that the hub has never seen, these stay. A leaf with a scope also keeps those of other
/// nodes in its write prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejoinKind {
    /// All cells stay that the peer has never seen.
    #[default]
    Merge,
    /// A reset in one operation.
    Reset(LeafId),
    /// A reset of some user data, which claims nothing. The operation has all cells of the hub in
    /// the range. It can end with [`Outcome::Partial`](crate::Outcome::Partial).
    ResetPage(LeafId, EntityRange),
    /// The end of a reset by pages: it only takes the vector and the GC frontier.
    ResetEnd(LeafId),
    /// This hub takes some writes of an evicted leaf that cannot rejoin, and adds the writes of
    /// that rejoin. It claims nothing, and ignores the vector and the GC frontier of the operation.
    OnBehalf,
}

/// Consecutive entities of a partition. `None` stands for the respective end of the partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityRange {
    /// The entity before the range.
    pub after: Option<EntityId>,
    /// The last entity of the range.
    pub upto: Option<EntityId>,
}

/// The source of new dots and times for the cells that a rejoin or a clock repair writes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellRewrite {
    /// The replica that writes them, beginning with its next write to the partition.
    pub replica: ReplicaId,
    /// In a rejoin, a time after both GC frontiers. In the repair of a clock, the first new time.
    pub time: Timestamp,
    /// The reason why cells are written again.
    pub kind: RewriteKind,
}

/// The reason why cells are written again. The order of the variants is part of the stored
/// encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RewriteKind {
    /// A rejoin that only drops the cells that the peer has collected, and rewrites none. The
    /// replay of a rejoin uses it if an entity was damaged since, because the same dots would then
    /// go to different cells.
    DropOnly,
    /// The repair of a clock, with the earliest and the latest valid time. Cells with a time
    /// outside this range get a new one.
    ClockRepair(Timestamp, Timestamp),
    /// A rejoin in a log of directory format 20 or earlier, in which no late edit keeps its time.
    RaisingRejoin {
        /// As in [`Self::Rejoin`].
        now: Timestamp,
    },
    /// The normal rejoin drops collected cells, and can also rewrite cells with new dots.
    Rejoin {
        /// A time after all writes that the two nodes know.
        now: Timestamp,
    },
}

impl RewriteKind {
    /// Returns true if an edit of `id` keeps its time, although it is older than a GC frontier.
    ///
    /// The others get a later time, which takes less space. That decides nothing for a user: only
    /// one node writes a message, and the system's entries are meant to win over their removal.
    #[must_use]
    pub fn keeps_time_of(self, id: &EntityId) -> bool {
        let is_edited_by_users = if id.collection() == Collection::Topics {
            matches!(read_topic_key(id.key()), Some((_, TopicEntity::Settings)))
        } else {
            id.collection().is_of_users()
        };
        is_edited_by_users && matches!(self, Self::Rejoin { .. })
    }
}
