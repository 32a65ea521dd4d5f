//! The ways in which a peer can break the protocol.

use grapevine_model::{EntityId, Invalid, PARTITIONS, PartitionId};

use crate::engine::MAX_CLOCK_AHEAD_MS;

pub(crate) use grapevine_model::MAX_VECTOR_ENTRIES;

/// Why a message is invalid. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Violation {
    /// A `Hello` that is not the first message.
    #[error("it sent a second hello")]
    Hello,
    /// The announced clock is further ahead than the handshake allows.
    #[error(
        "its clock is {ahead_ms} ms ahead of ours; at most {MAX_CLOCK_AHEAD_MS} ms are allowed"
    )]
    Clock {
        /// How far it is ahead.
        ahead_ms: u64,
    },
    /// The number of summaries is not the number of partitions.
    #[error("it sent {0} summaries instead of {PARTITIONS}")]
    SummaryCount(usize),
    /// The summaries do not add up to their root digest.
    #[error("its summaries do not add up to its root digest")]
    Root,
    /// A vector has more replicas than fit into a frame together with an entity.
    #[error("a vector of partition {0} has more than {MAX_VECTOR_ENTRIES} replicas")]
    LongVector(PartitionId),
    /// The peer has writes of our current incarnation that this node never made. Another process
    /// writes under the same replica id, or our data was restored from an earlier state.
    #[error("it has writes of this node in partition {0} that this node never made")]
    OurWrites(PartitionId),
    /// A compact vector, or a table for one, that is invalid.
    #[error("its compact vector of partition {0} is invalid")]
    CompactVector(PartitionId),
    /// The peer could not decode a vector in the full encoding, or sent one that cannot be decoded.
    #[error("a vector of partition {0} could not be decoded")]
    Misunderstood(PartitionId),
    /// The peer's vector lacks writes that an earlier one covered.
    #[error("its vector of partition {0} lacks writes that it covered before")]
    VectorWentBack(PartitionId),
    /// A page that does not continue after the last one.
    #[error("a page of partition {0} does not continue after the last one")]
    Cursor(PartitionId),
    /// An entity without cells.
    #[error("it sent {0} without cells")]
    NoCells(EntityId),
    /// The page has a cell or an entity that was not requested.
    #[error("it sent data of {0} that was not requested")]
    NotRequested(EntityId),
    /// A GC frontier that is missing, not covered by the peer's vector, or later than its clock.
    #[error("its GC frontier of partition {0} is missing or invalid")]
    Frontier(PartitionId),
    /// The entities are not in order, or one is repeated.
    #[error("{0} is out of order")]
    Order(EntityId),
    /// A list of entities is empty or too long.
    #[error("a list of entities of partition {0} is empty or too long")]
    LongListing(PartitionId),
    /// The dots are not in order, or the dot of a cell is not among them.
    #[error("the dots of {0} do not match its cells")]
    Dots(EntityId),
    /// A report whose lists are too long or not in order.
    #[error("it sent an invalid report")]
    Report,
    /// Invalid cells.
    #[error("{0}")]
    Cells(#[from] Invalid),
}
