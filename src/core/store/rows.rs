//! Rows: sorted keys and values in a few tables. The layers above see only rows, wherever they are
//! stored.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    ops::{Bound, ControlFlow, Range},
};

use bytes::Bytes;
use grapevine_model::{PartitionId, PartitionSet};
use serde::{Deserialize, Serialize};

use super::{EntityCache, StoreError};

/// The tables whose rows go through the memtable. `docs/storage.md` describes the key and the value
/// of each.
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
    /// The search index: for each entity the rows that [`index_rows`] returns.
    ///
    /// [`index_rows`]: grapevine_model::Schema::index_rows
    Search = 5,
    /// (partition, collection, key, 0, number) -> what a change of the entity replaced.
    History = 6,
    /// (time, key in [`Table::History`]): the versions of all entities, the oldest first.
    HistoryTimes = 7,
    /// (partition, collection, group) -> number of visible entities, for the collections that count
    /// them.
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

    /// Returns the name of the table in `data.redb`. It includes the version of the layout.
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

    /// Returns true if `key` is at or above the upper bound.
    pub(crate) fn ends_before(&self, key: &[u8]) -> bool {
        !self.to.is_empty() && key >= self.to
    }
}

/// A change of a row: the new value, or `None` to delete the row.
pub type RowChange = ((Table, Bytes), Option<Bytes>);

/// Called with the key and the value of a row. Breaks to end the scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The order of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// In the order of the keys.
    Ascending,
    /// In the reverse order.
    Descending,
}

impl Order {
    /// Compares two keys in this order.
    pub(super) fn compare<T: Ord + ?Sized>(self, left: &T, right: &T) -> Ordering {
        match self {
            Self::Ascending => left.cmp(right),
            Self::Descending => right.cmp(left),
        }
    }

    /// Takes the next of `rows`, which are sorted in ascending order.
    pub(super) fn next_of<I: DoubleEndedIterator>(self, rows: &mut I) -> Option<I::Item> {
        match self {
            Self::Ascending => rows.next(),
            Self::Descending => rows.next_back(),
        }
    }
}

/// Returns the positions of the sorted `rows` whose keys are between two bounds.
pub(super) fn between<'k, R>(
    rows: &[R],
    key: impl Fn(&R) -> &'k [u8],
    (from, to): (Bound<&[u8]>, Bound<&[u8]>),
) -> Range<usize> {
    let start = match from {
        Bound::Included(from) => rows.partition_point(|row| key(row) < from),
        Bound::Excluded(from) => rows.partition_point(|row| key(row) <= from),
        Bound::Unbounded => 0,
    };
    let end = match to {
        Bound::Included(to) => rows.partition_point(|row| key(row) <= to),
        Bound::Excluded(to) => rows.partition_point(|row| key(row) < to),
        Bound::Unbounded => rows.len(),
    };
    start..end.max(start)
}

/// A consistent view of all rows.
pub trait Rows {
    /// Returns the partitions whose rows are complete. Reads of entities refuse the others, and
    /// listings skip them. [`Self::get`] and [`Self::scan`] do neither, so a reader of the search
    /// index must check the partition of each entity.
    fn present(&self) -> PartitionSet {
        PartitionSet::ALL
    }

    /// Returns the cache of decoded entities, if there is one.
    fn entity_cache(&self) -> Option<&EntityCache> {
        None
    }

    /// Returns the value of one row.
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Calls `visit` for the rows of `range` in the order of their keys, until it breaks.
    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError>;

    /// Like [`Self::scan`], but may pass an empty value instead of a long one, which it need not
    /// read then.
    fn scan_short(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.scan(range, visit)
    }

    /// Like [`Self::scan`], in descending order. By default, it reads the whole range into memory.
    fn scan_reversed(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let mut rows = Vec::new();
        self.scan(range, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        })?;
        let _ended = rows
            .iter()
            .rev()
            .try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }
}

/// Returns [`StoreError::NotReplica`] unless the rows of `partition` are complete (invariant 13).
pub(crate) fn require(rows: &dyn Rows, partition: PartitionId) -> Result<(), StoreError> {
    if rows.present().contains(partition) {
        Ok(())
    } else {
        Err(StoreError::NotReplica(partition))
    }
}

/// Ends a scan if `is_done`.
pub const fn break_if(is_done: bool) -> ControlFlow<()> {
    if is_done {
        ControlFlow::Break(())
    } else {
        ControlFlow::Continue(())
    }
}

/// Ends a scan if its visitor has failed, and moves the error to `result`.
pub fn break_on_error<E>(
    flow: Result<ControlFlow<()>, E>,
    result: &mut Result<(), E>,
) -> ControlFlow<()> {
    flow.unwrap_or_else(|error| {
        *result = Err(error);
        ControlFlow::Break(())
    })
}

/// Like [`Visit`], but an error ends the scan too.
pub(crate) type TryVisit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StoreError> + 'a;

/// Like [`Rows::scan`], with a visitor that can fail.
pub(crate) fn try_scan(
    rows: &dyn Rows,
    range: RowRange<'_>,
    visit: &mut TryVisit<'_>,
) -> Result<(), StoreError> {
    let mut result = Ok(());
    rows.scan(range, &mut |key, row| {
        break_on_error(visit(key, row), &mut result)
    })?;
    result
}

/// Rows in memory, for the simulation and for tests of the kernel.
#[derive(Clone, Debug, Default)]
pub struct MemoryRows(BTreeMap<(Table, Bytes), Bytes>);

impl MemoryRows {
    /// Applies changes.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = RowChange>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
    }

    /// Returns every row, in order.
    #[cfg(test)]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Table, &Bytes, &Bytes)> {
        self.0
            .iter()
            .map(|((table, key), value)| (*table, key, value))
    }
}

impl Rows for MemoryRows {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.get(&(table, Bytes::copy_from_slice(key))).cloned())
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let start = range
            .start()
            .map(|key| (range.table, Bytes::copy_from_slice(key)));
        for ((table, key), value) in self.0.range((start, Bound::Unbounded)) {
            if *table != range.table || range.ends_before(key) || visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}
