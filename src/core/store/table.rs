//! The tables of the store, and ranges of their rows.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

/// The tables whose rows go through the memtable. `docs/design/storage.md` describes the key and
/// the value of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Table {
    /// (partition, collection, key) -> entity.
    Entities = 0,
    /// (partition, replica, seq) -> entity id. Deltas are read from this index, in order.
    Log = 1,
    /// (partition, collection, key): the entities with deleted data that can be garbage-collected
    /// as soon as every node knows of the deletion.
    Garbage = 2,
    /// (partition, collection, key) -> number of bytes: the entities with a deletion that must be
    /// remembered ([`GarbageKind`](grapevine_model::GarbageKind)).
    Remembered = 3,
    /// (partition, collection, key): the entities with an attribute that stores a conflict.
    Conflicts = 4,
    /// The search index: for each entity the rows that [`index_rows`] returns. The indexes of
    /// fields and their catalog are here too.
    ///
    /// [`index_rows`]: grapevine_model::StoreHooks::index_rows
    Search = 5,
    /// (partition, collection, key, 0, number) -> what a change of the entity replaced.
    History = 6,
    /// (time, key in [`Table::History`]): the versions of all entities, the oldest first.
    HistoryTimes = 7,
    /// (partition, collection, family) -> number of visible entities, for the collections that
    /// count them.
    Sizes = 8,
}

impl Table {
    /// Every table.
    pub(crate) const ALL: [Self; 9] = [
        Self::Entities,
        Self::Log,
        Self::Garbage,
        Self::Remembered,
        Self::Conflicts,
        Self::Search,
        Self::History,
        Self::HistoryTimes,
        Self::Sizes,
    ];

    /// Returns the index of the table in an array with one entry for each table. It is also in the
    /// keys of `long_values_v1`.
    pub(super) const fn index(self) -> usize {
        self as usize
    }

    /// Returns the range of the rows with `from <= key < to`.
    #[must_use]
    pub const fn range<'a>(self, from: &'a [u8], to: &'a [u8]) -> RowRange<'a> {
        RowRange::new(self, from, false, to)
    }

    /// Returns the range of the rows with `after < key < to`.
    #[must_use]
    pub const fn range_after<'a>(self, after: &'a [u8], to: &'a [u8]) -> RowRange<'a> {
        RowRange::new(self, after, true, to)
    }

    /// Returns the range of all rows.
    #[must_use]
    pub const fn full_range(self) -> RowRange<'static> {
        self.range(&[], &[])
    }

    /// Returns the name of the table in `data.redb`. It includes the version of the row format.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Entities => "entities_v1",
            Self::Log => "log_v1",
            Self::Garbage => "garbage_v1",
            Self::Remembered => "remembered_v1",
            Self::Conflicts => "conflicts_v1",
            Self::Search => "search_v1",
            Self::History => "history_v1",
            Self::HistoryTimes => "history_times_v1",
            Self::Sizes => "sizes_v1",
        }
    }
}

/// The rows of one table between two keys.
#[derive(Clone, Copy, Debug)]
pub struct RowRange<'a> {
    /// The table to read.
    pub table: Table,
    /// The lower bound.
    pub from: &'a [u8],
    /// True if the row with the key `from` is left out.
    pub exclusive: bool,
    /// The upper bound, which is left out. If it is empty, there is no upper bound.
    pub to: &'a [u8],
}

impl<'a> RowRange<'a> {
    /// Returns [`Table::range_after`] if `exclusive`, otherwise [`Table::range`].
    #[must_use]
    pub const fn new(table: Table, from: &'a [u8], exclusive: bool, to: &'a [u8]) -> Self {
        Self {
            table,
            from,
            exclusive,
            to,
        }
    }

    pub(crate) const fn start(&self) -> Bound<&'a [u8]> {
        if self.exclusive {
            Bound::Excluded(self.from)
        } else {
            Bound::Included(self.from)
        }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        (key > self.from || (key == self.from && !self.exclusive)) && !self.ends_before(key)
    }

    /// Returns true if `key` is at or above the upper bound.
    pub(crate) fn ends_before(&self, key: &[u8]) -> bool {
        !self.to.is_empty() && key >= self.to
    }
}
