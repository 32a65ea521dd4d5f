//! Rows: sorted keys and values in a few tables. The layers above see only rows, wherever they are
//! stored.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    ops::{Bound, ControlFlow, Range},
};

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet};

use super::{PrefetchedEntity, RowRange, RowValue, StoreError, StoredEntity, Table, row_format};

/// A change of a row: the new value, or `None` to delete the row.
pub type RowChange = ((Table, Vec<u8>), Option<RowValue>);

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

    /// Returns the entities that a disk has damaged. They lack cells and index rows, so a reader
    /// of rows must call [`require_intact`]. The functions of this crate that read entities do.
    fn damaged(&self) -> &[EntityId] {
        &[]
    }

    /// Returns false if `collection` has no visible key in `partition`. It reads no row.
    fn may_have_keys(&self, _partition: PartitionId, _collection: Collection) -> bool {
        true
    }

    /// Returns false if no key of [`Table::Entities`] begins with `prefix`. Hidden entities count
    /// too. It is usually much faster than a scan.
    fn may_have_prefix(&self, _prefix: &[u8]) -> bool {
        true
    }

    /// Returns true if these rows certainly have `entity` unchanged. It reads no file.
    fn is_current(&self, _entity: &PrefetchedEntity) -> bool {
        false
    }

    /// Returns the entity in a row of [`Table::Entities`].
    fn stored_entity(&self, key: &[u8]) -> Result<Option<StoredEntity>, StoreError> {
        let row = self.get(Table::Entities, key)?;
        row.map(|row| row_format::decode_entity(&row)).transpose()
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

/// Returns [`StoreError::Damaged`] if a read needs damaged entities (invariant 35).
pub fn require_intact(
    rows: &dyn Rows,
    is_needed: impl Fn(&EntityId) -> bool,
) -> Result<(), StoreError> {
    let damaged = rows.damaged().iter().filter(|id| is_needed(id));
    let damaged: Vec<EntityId> = damaged.cloned().collect();
    if damaged.is_empty() {
        Ok(())
    } else {
        Err(StoreError::Damaged(damaged))
    }
}

/// Like [`require_intact`], for a read of the row of one entity, or of the size of one family.
pub fn require_intact_row(rows: &dyn Rows, key: &[u8]) -> Result<(), StoreError> {
    require_intact(rows, |id| {
        row_format::entity_key(id.partition(), id) == key
            || row_format::size_key(id.partition(), id).is_some_and(|family| family == key)
    })
}

/// Like [`require_intact`], for a range of entity keys.
pub fn require_intact_range(rows: &dyn Rows, range: RowRange<'_>) -> Result<(), StoreError> {
    require_intact(rows, |id| {
        range.contains(&row_format::entity_key(id.partition(), id))
    })
}

/// Returns the stored cells of an entity, which may be hidden; `None` if there are none.
pub fn read_entity(rows: &dyn Rows, id: &EntityId) -> Result<Option<Entity>, StoreError> {
    let partition = id.partition();
    require(rows, partition)?;
    require_intact(rows, |damaged| damaged == id)?;
    let stored = rows.stored_entity(&row_format::entity_key(partition, id))?;
    Ok(stored.map(|stored| stored.entity))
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
pub struct MemoryRows(BTreeMap<(Table, Vec<u8>), Bytes>);

impl MemoryRows {
    /// Applies changes.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = RowChange>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key, value.into_bytes()),
                None => self.0.remove(&key),
            };
        }
    }
}

impl Rows for MemoryRows {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.0.get(&(table, key.to_vec())).cloned())
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let start = range.start().map(|key| (range.table, key.to_vec()));
        for ((table, key), value) in self.0.range((start, Bound::Unbounded)) {
            if *table != range.table || range.ends_before(key) || visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}
