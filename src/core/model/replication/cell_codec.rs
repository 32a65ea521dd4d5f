//! The encoding of cells in rows, in the write-ahead log, in messages and in bundles.
//!
//! Beside its value, a cell has a *stamp*: dot, rank, causal context and generation. That is longer
//! than most values, but the cells of one write share it. So a cell has only the parts of its stamp
//! that differ from the cell before.
//!
//! ```text
//! entities:  count, and for each: collection (1 byte), key, cells
//! key:       length of the folders that it shares with the key before, text
//! cells:     count * 2 + has a fence, fence, and for each: field, flags (1 byte), stamp, value
//! field:     number * 4 + kind; see `field_kind`
//! dot:       replica, sequence number
//! replica:   its number; a new one is followed by its 16 bytes
//! rank:      its difference from the rank before
//! ```
//!
//! Numbers are LEB128, differences are zigzag-encoded first, and bytes follow their length. Rare
//! values, such as slots and removals, use [`codec`](grapevine_util::codec).
//!
//! The size of an encoding can be seen on the network. So values share no bytes, and keys share only
//! whole folders: otherwise a writer could guess a secret next to its own data, letter by letter.

mod decoder;
mod encoder;
pub mod messages;
#[cfg(test)]
mod tests;

pub use decoder::Decoder;
pub use encoder::Encoder;
use grapevine_crdt::raw::{
    Deadline, Dot, Generation, GenerationId, Origin, Rank, ReplicaId, Seq, Timestamp, ValueId,
};

/// The shared keys, names and contexts may take this many times the bytes that precede them. Beyond
/// that, the encoder writes them again. So a short input cannot fill the memory of its reader.
const MAX_EXPANSION: usize = 16;

/// The size of a dot in a decoded context.
const DOT_BYTES: usize = size_of::<Dot>();

/// The two low bits of the number that begins a field.
mod field_kind {
    /// The rest is the number of an earlier field of the list.
    pub(super) const EARLIER: u64 = 0;
    /// The rest is the length of the name, which follows.
    pub(super) const ATTRIBUTE: u64 = 1;
    /// Like [`ATTRIBUTE`].
    pub(super) const REGISTER: u64 = 2;
    /// The rest is 0 for a removal, and 1 for a clearing. The replica follows.
    pub(super) const SLOT: u64 = 3;
}

/// The flags of a cell: the form of its value in three bits, and the parts of its stamp that follow.
mod flags {
    pub(super) const FORM: u8 = 0b111;
    pub(super) const TOMBSTONE: u8 = 0;
    pub(super) const BYTES: u8 = 1;
    pub(super) const CREATION: u8 = 2;
    pub(super) const VALUE: u8 = 3;
    pub(super) const TAGGED_EDIT: u8 = 4;
    pub(super) const TAGGED_CREATION: u8 = 5;
    pub(super) const RARE: u8 = 6;

    pub(super) const DOT: u8 = 1 << 3;
    pub(super) const RANK: u8 = 1 << 4;
    pub(super) const SEEN: u8 = 1 << 5;
    pub(super) const GENERATION: u8 = 1 << 6;
    pub(super) const VALUE_ID: u8 = 1 << 7;
}

/// The first byte of a generation. The difference of its time from the rank follows, and then these.
mod generation_flags {
    pub(super) const DEADLINE: u8 = 1;
    pub(super) const NEW_ORIGIN: u8 = 2;
}

/// The stamp of the cell before, without its context.
#[derive(Debug)]
struct Stamp {
    dot: Dot,
    rank: Rank,
    generation: Generation,
    value_id: Option<ValueId>,
}

impl Stamp {
    /// The stamp before the first cell.
    const INITIAL: Self = Self {
        dot: Dot::new(ReplicaId::from_bytes([0; 16]), Seq::ZERO),
        rank: Rank::new(0),
        generation: Generation {
            deadline: Deadline::Never,
            id: GenerationId {
                time: Timestamp::ZERO,
                origin: Origin::from_bytes([0; 6]),
            },
        },
        value_id: None,
    };
}
