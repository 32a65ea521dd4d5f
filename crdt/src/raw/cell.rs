//! The smallest thing that merges: one write to one field of one entity.

use serde::{Deserialize, Serialize};

use crate::{
    primitives::RegisterWrite,
    raw::{CausalContext, Dot, Part, Timestamp, raw_bytes},
};

/// The rank of a cell in its field. The field decides what it measures: a hybrid logical time
/// (registers and attributes) or a `seq` (removals and clearings).
///
/// ```
/// use grapevine_crdt::raw::{Rank, Timestamp};
///
/// let time = Timestamp::from_unix_ms(1_000);
/// assert_eq!(Rank::at(time).time(), time);
/// assert!(Rank::new(2) > Rank::new(1));
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Rank(u64);

impl Rank {
    /// Creates a rank from its number.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the rank of an edit made at `time`.
    #[must_use]
    pub const fn at(time: Timestamp) -> Self {
        Self(time.as_u64())
    }

    /// Returns the rank as a number: a hybrid logical time or a `seq`, depending on the field.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the rank as a hybrid logical time. Only the ranks of registers and attributes are
    /// times.
    #[must_use]
    pub const fn time(self) -> Timestamp {
        Timestamp::from_u64(self.0)
    }
}

/// The value of a cell. The order of the variants is part of the stored encoding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Value {
    /// The field was deleted.
    Tombstone,
    /// Opaque bytes. The collection defines their meaning.
    Bytes(#[serde(with = "raw_bytes")] Vec<u8>),
    /// The dots that a removal or a clearing covers. No other field has this value.
    Dots(CausalContext),
    /// A value, a slot or other state of an [`OrMapView`](crate::raw::OrMapView).
    Part(Part),
}

impl Value {
    /// Returns the approximate size of the data in it, in bytes. It is 0 for all kinds of
    /// deletions.
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Part(part) => part.size(),
            Self::Tombstone | Self::Dots(_) => 0,
        }
    }
}

/// One write to one field. It merges as a whole or not at all.
///
/// ```
/// use grapevine_crdt::raw::{CausalContext, Cell, Dot, Rank, ReplicaId, Seq, Value};
///
/// let first = Cell {
///     rank: Rank::new(1),
///     dot: Dot::new(ReplicaId::from_bytes([7; 16]), Seq::new(1)),
///     seen: CausalContext::default(),
///     value: Value::Bytes(b"Captain".to_vec()),
/// };
/// let second = Cell { rank: Rank::new(2), value: Value::Tombstone, ..first.clone() };
/// assert!(second.beats(&first));
/// assert!(!second.is_marker());
/// assert_eq!((first.bytes(), second.bytes()), (Some(&b"Captain"[..]), None));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Cell {
    /// The rank. Together with the dot it decides which cell of a field is shown.
    pub rank: Rank,
    /// The write that the cell belongs to.
    pub dot: Dot,
    /// The writes to this field that the writer had seen, everything that those had seen, and the
    /// removals of the entity that the writer knew. Only attributes have it, and a tombstone that
    /// cancels one value of a register.
    pub seen: CausalContext,
    /// The written value.
    pub value: Value,
}

impl RegisterWrite for Cell {
    fn dot(&self) -> Dot {
        self.dot
    }

    fn rank(&self) -> u64 {
        self.rank.get()
    }

    fn replaces(&self, dot: Dot) -> bool {
        self.seen.covers(dot)
    }
}

impl Cell {
    /// Returns true if this cell wins over `other` where only one can be shown: the greater
    /// `(rank, dot)` wins.
    #[must_use]
    pub fn beats(&self, other: &Self) -> bool {
        RegisterWrite::beats(self, other)
    }

    /// Returns the position of the cell in the order of a register. A tombstone that cancels one
    /// value comes right after that value, so it wins and loses against the same other cells.
    pub(crate) fn register_order(&self) -> (Rank, Dot, bool, Dot) {
        let cancelled = self.seen.iter().next();
        (
            self.rank,
            cancelled.unwrap_or(self.dot),
            cancelled.is_some(),
            self.dot,
        )
    }

    /// Returns true for a marker: a tombstone of rank 0, below every edit, that only remembers
    /// which cells of an attribute were removed. Code that writes cells again under other dots must
    /// leave markers out or keep them at rank 0. With a real time, a marker would delete the
    /// visible value.
    #[must_use]
    pub fn is_marker(&self) -> bool {
        self.rank == Rank::default() && self.value == Value::Tombstone
    }

    /// Returns the bytes, if the value is bytes.
    #[must_use]
    pub fn bytes(&self) -> Option<&[u8]> {
        match &self.value {
            Value::Bytes(bytes) => Some(bytes),
            Value::Part(part) => part.bytes(),
            Value::Tombstone | Value::Dots(_) => None,
        }
    }

    /// Returns the writes that the cell has seen, those that it removes, and its own.
    pub fn named_dots(&self) -> impl Iterator<Item = Dot> {
        let removed = match &self.value {
            Value::Dots(dots) => Some(dots),
            Value::Bytes(_) | Value::Tombstone | Value::Part(_) => None,
        };
        let removed = removed.into_iter().flat_map(CausalContext::iter);
        self.seen.iter().chain(removed).chain([self.dot])
    }
}
