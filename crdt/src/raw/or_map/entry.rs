//! An entry is one stored value of a map, or one creation of an object.

use std::cmp::Reverse;

use super::{
    Content, Deadline, Generation, Path,
    keys::{content, split_key},
    part::ValueId,
};
use crate::raw::{Cell, Dot, FieldKey, Rank};

/// A write at one path.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The name of its field.
    pub name: &'a str,
    /// The value, as its collection has encoded it. A creation has no bytes.
    pub bytes: &'a [u8],
    /// The cell, with the dot and the time of the write.
    pub cell: &'a Cell,
    /// The encoded members of its path.
    pub(super) members: &'a str,
    pub(crate) key: &'a FieldKey,
    pub(crate) generation: Generation,
    pub(super) creates_map: bool,
}

impl<'a> Entry<'a> {
    /// Returns `None` if the cell is neither a value nor a creation.
    pub(super) fn new(key: &'a FieldKey, cell: &'a Cell) -> Option<Self> {
        let (generation, bytes, creates_map): (_, &[u8], _) = match content(cell)? {
            Content::Value(generation, bytes) => (*generation, bytes, true),
            Content::TaggedValue(value) => (value.generation, &value.bytes, value.creates_map),
            Content::Creation(generation) => (*generation, &[], false),
            Content::Slot(_)
            | Content::EditSlot(_)
            | Content::Lifetimes(_)
            | Content::Cancellation(_)
            | Content::Corrections(_)
            | Content::LastDeadline(_)
            | Content::HidingMask(_)
            | Content::Mask(_) => return None,
        };
        let (name, members) = split_key(key);
        Some(Self {
            name,
            bytes,
            cell,
            members,
            key,
            generation,
            creates_map,
        })
    }

    /// Returns the path that it has written.
    #[must_use]
    pub const fn path(&self) -> Path<'a> {
        Path::new(self.name, self.members)
    }

    /// Returns true if a patch has created an object here. The members are other entries.
    #[must_use]
    pub const fn is_creation(&self) -> bool {
        matches!(content(self.cell), Some(Content::Creation(_)))
    }

    /// Returns the current deadline of its generation.
    #[must_use]
    pub const fn deadline(&self) -> Deadline {
        self.generation.deadline
    }

    /// Returns a key by which the latest write sorts first.
    #[must_use]
    pub const fn latest_first(&self) -> Reverse<(Rank, Dot)> {
        Reverse((self.cell.rank, self.cell.dot))
    }

    pub(super) fn is_live(&self, now_ms: u64) -> bool {
        self.generation.is_live(now_ms)
    }

    pub(super) fn id(&self) -> ValueId {
        match content(self.cell) {
            Some(Content::TaggedValue(value)) => value.id,
            Some(_) | None => None,
        }
        .unwrap_or_else(|| self.cell.dot.into())
    }
}

/// Entries are equal if they are the same cell.
impl PartialEq for Entry<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cell.dot == other.cell.dot && self.key == other.key
    }
}
