//! Reads one table of a damaged file, and skips the rows that fail their checks.
//!
//! It reads the table from the beginning to the end, because damaged keys would mislead a search.

use std::{borrow::Cow, collections::VecDeque, ops::Bound};

use grapevine_model::{PartitionId, PartitionSet};
use redb::{ReadTransaction, ReadableTable, StorageError};

use crate::{
    StoreError, Table,
    files::data::{
        checked_table::{Cursor, ReadOnlyTable},
        definition,
        log_deletions::{LOG_DELETIONS, MarkReader},
        long_values::{self, LONG_VALUES},
        packs::{PackIndex, Value, checked_row},
    },
    integrity::{catch_corruption, checked},
    row_format,
};

/// A key and its value.
pub(super) type Row = (Vec<u8>, Vec<u8>);

/// A table of the old file, with the tables that have parts of its rows.
pub(super) struct SourceTable {
    table: Table,
    packs: ReadOnlyTable,
    long_values: ReadOnlyTable,
    log_deletions: ReadOnlyTable,
}

impl SourceTable {
    pub(super) fn open(transaction: &ReadTransaction, table: Table) -> Result<Self, StoreError> {
        Ok(Self {
            table,
            packs: transaction.open_table(definition(table))?,
            long_values: transaction.open_table(LONG_VALUES)?,
            log_deletions: transaction.open_table(LOG_DELETIONS)?,
        })
    }

    /// Returns the checked value of a row; `None` if the row is marked as deleted.
    fn value(
        &self,
        key: &[u8],
        value: &Value,
        pack: &[u8],
    ) -> Result<Option<Vec<u8>>, StorageError> {
        if self.table == Table::Log && MarkReader::default().is_marked(&self.log_deletions, key)? {
            return Ok(None);
        }
        let stored = if value.is_long() {
            long_values::read(&self.long_values, self.table, key, value.length)?
        } else {
            pack[value.range.clone()].to_vec()
        };
        Ok(Some(
            checked_row(self.table, key, Cow::Owned(stored))?.into_owned(),
        ))
    }
}

/// Returns the intact rows of a table, one partition after the other.
pub(super) struct TableReader<'a> {
    source: &'a SourceTable,
    /// `None` at the end of the table.
    cursor: Option<Cursor<'a>>,
    pack: Vec<u8>,
    /// The rows of `pack` that are not read yet.
    unread: VecDeque<(Vec<u8>, Value)>,
    /// The next intact row, which may be in a later partition.
    next: Option<Row>,
    /// The key of the last intact row.
    last_key: Vec<u8>,
    /// The key at which the reader last went on after an unreadable page.
    resumed_at: Vec<u8>,
    /// True if something was skipped after `last_key`.
    has_skipped: bool,
    incomplete: PartitionSet,
}

impl<'a> TableReader<'a> {
    pub(super) fn new(source: &'a SourceTable) -> Result<Self, StoreError> {
        let mut reader = Self {
            source,
            cursor: unless_corrupted(|| source.packs.lower_bound(Bound::<&[u8]>::Unbounded))?,
            pack: Vec::new(),
            unread: VecDeque::new(),
            next: None,
            last_key: vec![0],
            resumed_at: vec![0],
            has_skipped: false,
            incomplete: PartitionSet::EMPTY,
        };
        if reader.cursor.is_none() {
            reader.skip_page()?;
        }
        reader.next = reader.read_row()?;
        Ok(reader)
    }

    /// Returns the next row of `partition`. All rows of the partitions before must be read.
    pub(super) fn next_in(&mut self, partition: PartitionId) -> Result<Option<Row>, StoreError> {
        let row = self.next.take_if(|(key, _)| key[0] == partition.get());
        if row.is_some() {
            self.next = self.read_row()?;
        }
        Ok(row)
    }

    /// Returns true if nothing was skipped in a partition that is read to its end.
    pub(super) fn is_complete(&self, partition: PartitionId) -> bool {
        !self.incomplete.contains(partition)
    }

    fn read_row(&mut self) -> Result<Option<Row>, StoreError> {
        loop {
            while let Some((key, value)) = self.unread.pop_front() {
                match unless_corrupted(|| self.source.value(&key, &value, &self.pack))? {
                    Some(Some(value)) if key > self.last_key => {
                        self.end_gap(key[0]);
                        self.last_key.clone_from(&key);
                        return Ok(Some((key, value)));
                    }
                    Some(None) => {}
                    Some(Some(_)) | None => self.has_skipped = true,
                }
            }
            let Some(cursor) = &mut self.cursor else {
                self.end_gap(u8::MAX);
                return Ok(None);
            };
            let entry = unless_corrupted(|| {
                Ok(cursor
                    .next()?
                    .map(|(key, pack)| (key.value().to_vec(), pack.value().to_vec())))
            })?;
            match entry {
                Some(Some((key, stored))) => self.open_pack(&key, &stored),
                Some(None) => self.cursor = None,
                None => self.skip_page()?,
            }
        }
    }

    /// Records the partitions to which skipped rows can belong. The next intact row is in `last`.
    fn end_gap(&mut self, last: u8) {
        if std::mem::take(&mut self.has_skipped) {
            for partition in self.last_key[0]..=last {
                self.incomplete.insert(PartitionId::new(partition));
            }
        }
    }

    fn open_pack(&mut self, key: &[u8], stored: &[u8]) {
        let table = self.source.table;
        let pack = if let Ok(pack) = checked(table.name(), key, stored) {
            pack
        } else {
            self.has_skipped = true;
            // Only entities have checksums of their own.
            if table == Table::Entities {
                stored
            } else {
                &[]
            }
        };
        let mut index = PackIndex::default();
        index.read(key, pack);
        let rows = (0..index.len()).map(|number| index.row(number));
        self.unread = rows
            .map(|(key, value)| (key.to_vec(), value.clone()))
            .collect();
        self.pack = pack.to_vec();
    }

    /// Moves the cursor past a page that cannot be read: it jumps to the end of a partition, and
    /// walks back from there as far as it can.
    fn skip_page(&mut self) -> Result<(), StoreError> {
        self.has_skipped = true;
        self.cursor = None;
        let packs = &self.source.packs;
        let after = self.last_key.clone().max(self.resumed_at.clone());
        for partition in after[0]..=u8::MAX {
            let end = row_format::partition_end(PartitionId::new(partition));
            let end = if end.is_empty() {
                Bound::Unbounded
            } else {
                Bound::Excluded(end.as_slice())
            };
            let mut first = None;
            unless_corrupted(|| {
                let mut cursor = packs.upper_bound(end)?;
                while let Some((key, _)) = cursor.prev()?
                    && key.value() > after.as_slice()
                {
                    first = Some(key.value().to_vec());
                }
                Ok(())
            })?;
            if let Some(first) = first {
                self.cursor = unless_corrupted(|| packs.lower_bound(Bound::Included(&*first)))?;
                self.resumed_at = first;
            }
            if self.cursor.is_some() {
                break;
            }
        }
        Ok(())
    }
}

/// Returns `None` if `read` meets damage. An error of the disk ends the rebuild instead, because
/// the next attempt may read these rows.
fn unless_corrupted<T>(
    read: impl FnOnce() -> Result<T, StorageError>,
) -> Result<Option<T>, StoreError> {
    match catch_corruption(read) {
        Ok(value) => Ok(Some(value)),
        Err(StorageError::Corrupted(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
