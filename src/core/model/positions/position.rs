//! Positions: they name how far a client has read the changes, in at most 100 characters. The
//! length does not grow with the number of nodes and restarts.
//!
//! A position names a *moment*: an incarnation, and the number of one of its commits. The
//! incarnation itself knows what it held then. Every other node finds that with the checkpoints
//! that all nodes store ([`Checkpoint`](crate::Checkpoint)).
//!
//! Invariant: a client with a position has received everything that the incarnation held at that
//! moment.

use grapevine_consistency::session::{
    Moment, six_bytes,
    token_text::{self, InvalidOpaqueToken},
};
use grapevine_crdt::raw::{Dot, Origin, ReplicaId, Seq};
use serde::{Deserialize, Serialize};

use crate::PartitionId;

const FORMAT: u8 = 3;
/// The maximum length of a position, in bytes before base64: 100 characters.
const MAX_POSITION_BYTES: usize = 75;

/// The point up to which a client has received everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The client has received everything that was held at this moment.
    pub moment: Moment,
    /// The number of writes that the incarnation had made. It shows another node whether it lacks
    /// some of them.
    #[serde(with = "six_bytes")]
    pub own_writes: u64,
    /// The number of those writes that are in the partition of the checkpoints.
    #[serde(with = "six_bytes")]
    pub own_checkpoints: u64,
}

impl Position {
    /// Returns the text that [`Since::from_text`] reads.
    #[must_use]
    pub fn to_text(self) -> String {
        Since::Position(self).to_text()
    }
}

/// A cursor in the log of a partition: directly after one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCursor {
    /// The incarnation that made the write.
    pub origin: Origin,
    /// The sequence number of the write in the partition.
    #[serde(with = "six_bytes")]
    pub seq: u64,
}

impl LogCursor {
    /// Returns the cursor after this write.
    #[must_use]
    pub fn behind(dot: Dot) -> Self {
        Self {
            origin: Origin::from(dot.replica),
            seq: dot.seq.get(),
        }
    }

    /// Returns the write, if one of `replicas` made it.
    pub fn dot(self, replicas: impl IntoIterator<Item = ReplicaId>) -> Option<Dot> {
        let mut replicas = replicas.into_iter();
        let replica = replicas.find(|replica| Origin::from(*replica) == self.origin)?;
        Some(Dot::new(replica, Seq::new(self.seq)))
    }
}

/// The point between two pages of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageCursor {
    /// The moment that the client had reached before the first page; `None` for nothing.
    pub since: Option<Moment>,
    /// The moment that the client reaches with the last page. Every node that sent a page had all
    /// writes of this moment.
    pub upto: Moment,
    /// The position of the node that sent the previous page.
    pub newest: Position,
    /// The partition in which the next page begins.
    pub partition: PartitionId,
    /// The write after which the next page begins, or `None` for the beginning of the partition.
    /// The order of the log is the same on every node.
    pub after: Option<LogCursor>,
    /// A hash of the vector to which `since` resolved for the earlier pages of this partition.
    /// `None` if they did not all use the same vector.
    pub base_hash: Option<[u8; 8]>,
}

/// The point from which a client continues to read changes.
///
/// ```
/// use grapevine_model::{Moment, Origin, Position, Since};
/// use grapevine_crdt::raw::ReplicaId;
///
/// let origin = Origin::from(ReplicaId::from_bytes([1; 16]));
/// let moment = Moment { origin, commit: 70_000 };
/// let since = Since::Position(Position { moment, own_writes: 3, own_checkpoints: 1 });
/// assert!(since.to_text().len() <= 100);
/// assert_eq!(Since::from_text(&since.to_text()), Ok(since));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Since {
    /// The client has received everything up to here.
    Position(Position),
    /// The client has received some of the pages.
    Page(PageCursor),
    /// The client has received all pages, but from different moments.
    Completed {
        /// The client has received everything up to here.
        upto: Moment,
        /// The position of the node that sent the last page. The client may have any of its writes.
        newest: Position,
    },
}

impl Since {
    /// Reads the text that [`Self::to_text`] writes.
    pub fn from_text(text: &str) -> Result<Self, InvalidOpaqueToken> {
        token_text::read(FORMAT, text, MAX_POSITION_BYTES)
    }

    /// Writes a text of at most 100 characters that need no escaping in a URL or a header.
    #[must_use]
    pub fn to_text(&self) -> String {
        token_text::write(FORMAT, self)
    }

    /// Returns the moment up to which the client has everything; `None` during its first reading.
    #[must_use]
    pub const fn base(&self) -> Option<Moment> {
        match self {
            Self::Position(_) | Self::Completed { .. } => Some(self.upto()),
            Self::Page(reading) => reading.since,
        }
    }

    /// Returns the moment up to which the client has everything after the last page.
    #[must_use]
    pub const fn upto(&self) -> Moment {
        match self {
            Self::Position(position) => position.moment,
            Self::Page(PageCursor { upto, .. }) | Self::Completed { upto, .. } => *upto,
        }
    }

    /// Returns the newest position.
    #[must_use]
    pub const fn newest(&self) -> &Position {
        match self {
            Self::Position(newest) | Self::Completed { newest, .. } => newest,
            Self::Page(reading) => &reading.newest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_position_has_more_than_100_characters() {
        let origin = Origin::from(ReplicaId::from_bytes([0xFF; 16]));
        let commit = (1 << 48) - 1;
        let moment = Moment { origin, commit };
        let since = Since::Page(PageCursor {
            since: Some(moment),
            base_hash: Some([0xFF; 8]),
            upto: moment,
            newest: Position {
                moment,
                own_writes: commit,
                own_checkpoints: commit,
            },
            partition: PartitionId::new(255),
            after: Some(LogCursor {
                origin,
                seq: commit,
            }),
        });
        assert!(since.to_text().len() <= 100, "{}", since.to_text().len());
        assert_eq!(Since::from_text(&since.to_text()), Ok(since));
    }

    #[test]
    fn the_text_format_of_a_position_does_not_change() {
        let since = Since::Position(Position {
            moment: Moment {
                origin: Origin::from(ReplicaId::from_bytes([1; 16])),
                commit: 300,
            },
            own_writes: 2,
            own_checkpoints: 1,
        });
        assert_eq!(since.to_text(), "AwABAQEBAQEAAAAAASwAAAAAAAIAAAAAAAE");
        let cut = crate::Cut::default().to_text();
        for text in ["", "AwAB", &cut, &"A".repeat(101)] {
            assert!(Since::from_text(text).is_err(), "{text}");
        }
    }
}
