//! Errors in bytes or cells that come from peers and disks.
//!
//! Malformed input must not cause a panic. The decoders of
//! [`VersionVector`](crate::raw::VersionVector), [`CausalContext`](crate::raw::CausalContext) and
//! [`Field`](crate::raw::Field) refuse what would break an invariant of the type.
//! [`FieldCell::check`](crate::raw::FieldCell::check) finds cells that no honest writer makes. This
//! module knows no encoding.

use core::fmt;

/// The reason why input is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Malformed {
    /// A `seq` of 0, which no write has.
    ZeroSeq,
    /// A vector whose entries are not sorted by replica, or name a replica twice.
    UnorderedVector,
    /// A field whose cells are not in strictly descending order of `(rank, dot)`.
    UnorderedField,
    /// A single-writer slot that another replica than its owner wrote.
    ForeignSlot,
    /// A value of a kind that the field never holds.
    ForeignValue,
    /// A causal context in a field that keeps none.
    UnwantedMemory,
    /// A cell that claims to have seen, removed or cleared its own write.
    OwnWriteSeen,
    /// A removal or a clearing whose rank is not its `seq`.
    ForeignRank,
    /// The name of a lease that is longer than the limit.
    LongLease,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ZeroSeq => "a write has the sequence number 0",
            Self::UnorderedVector => "the entries of a version vector are not sorted by replica",
            Self::UnorderedField => {
                "the cells of a field are not in descending order of (rank, dot)"
            }
            Self::ForeignSlot => "a replica wrote to a slot that belongs to another replica",
            Self::ForeignValue => "a field holds a value of the wrong kind",
            Self::UnwantedMemory => "a cell has a causal context, but its field keeps none",
            Self::OwnWriteSeen => "a cell claims to have seen its own write",
            Self::ForeignRank => "the rank of a removal or a clearing is not its sequence number",
            Self::LongLease => "the name of a lease is too long",
        })
    }
}

impl core::error::Error for Malformed {}
