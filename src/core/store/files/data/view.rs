//! A read-only view of `data.redb`: its rows at one mark, unaffected by later writes.

use std::{
    borrow::Cow,
    ops::{Bound, Range},
    sync::{Arc, OnceLock, Weak},
};

use bytes::Bytes;
use redb::{ReadableTable, ReadableTableMetadata as _, StorageError};

use super::{
    checked_table::{CheckedEntry, CheckedTable, Cursor, ReadOnlyTable},
    entity_cache::EntityCache,
    folder_filter::FolderFilter,
    log_deletions::MarkReader,
    long_values,
    packs::{self, PackIndex, Value, has_collection},
    page_checksums::{PAGE_BYTES, PageChecksums},
    state_table::StateRows,
};
use crate::{
    StoreError, StoredEntity, Table, integrity::catch_corruption, maintenance::alarm::FileAlarm,
    row_format, rows::Order,
};

/// The rows of `data.redb` at one mark: the open tables of one read transaction.
pub(crate) struct DataView {
    /// In the order of [`Table::ALL`].
    pub(crate) tables: Vec<ReadOnlyTable>,
    pub(crate) long_values: ReadOnlyTable,
    pub(crate) log_deletions: ReadOnlyTable,
    pub(crate) state_copies: Vec<ReadOnlyTable>,
    pub(crate) alarm: Arc<FileAlarm>,
    pub(crate) entity_cache: EntityCache,
    /// All views of the open file share it.
    pub(crate) folders: Arc<FolderFilter>,
    pub(crate) pages: Weak<PageChecksums>,
    /// For each partition and each of the first collections: whether it has entities. So a
    /// look-up skips the empty ones.
    pub(crate) has_entities: Vec<[OnceLock<bool>; 8]>,
}

impl core::fmt::Debug for DataView {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DataView").finish_non_exhaustive()
    }
}

impl DataView {
    /// Estimates the bytes of the file that are in use, without reading it. A row of redb takes at
    /// most one page, and the inner pages of its trees add about one in 32.
    pub(crate) fn used_bytes(&self) -> Result<u64, StorageError> {
        let tables = self
            .tables
            .iter()
            .chain([&self.long_values, &self.log_deletions]);
        let rows: u64 = tables.map(ReadOnlyTable::len).sum::<Result<_, _>>()?;
        Ok((rows + rows / 32) * PAGE_BYTES as u64)
    }

    fn table(&self, table: Table) -> &ReadOnlyTable {
        &self.tables[table.index()]
    }

    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.read(table, key, |value, pack| {
            Ok(self.value(table, key, value, pack)?.into_owned().into())
        })
    }

    pub(crate) fn entity(&self, key: &[u8]) -> Result<Option<StoredEntity>, StoreError> {
        self.read(Table::Entities, key, |value, pack| {
            let decode =
                || row_format::decode_entity(&self.value(Table::Entities, key, value, pack)?);
            if value.is_long() {
                self.entity_cache.get_or_read(key, decode)
            } else {
                decode()
            }
        })
    }

    /// Like [`Self::entity`], but `None` for a long row.
    pub(crate) fn short_entity(&self, key: &[u8]) -> Result<Option<StoredEntity>, StoreError> {
        let found = self.read(Table::Entities, key, |value, pack| {
            if value.is_long() {
                return Ok(None);
            }
            row_format::decode_entity(&self.value(Table::Entities, key, value, pack)?).map(Some)
        });
        found.map(Option::flatten)
    }

    /// Returns false if the filter of folders shows that no entity key begins with `prefix`.
    pub(crate) fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        self.folders
            .may_have(prefix, |cursor| self.scan_folders(cursor))
    }

    /// Adds some keys from `cursor` on to the filter. Returns the next key of the same partition.
    fn scan_folders(&self, cursor: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        const SCAN_KEYS: usize = 64;
        let bounds = (Bound::Included(cursor), Bound::Unbounded);
        let mut rows = self.range(Table::Entities, bounds, Order::Ascending)?;
        let mut count = 0;
        while let Some(row) = rows.next()?
            && row.key.first() == cursor.first()
        {
            if count == SCAN_KEYS {
                return Ok(Some(row.key.to_vec()));
            }
            self.folders.insert(row.key);
            count += 1;
        }
        Ok(None)
    }

    /// Finds a row, and calls `decode` with its value and its pack.
    fn read<T>(
        &self,
        table: Table,
        key: &[u8],
        decode: impl FnOnce(&Value, &[u8]) -> Result<T, StoreError>,
    ) -> Result<Option<T>, StoreError> {
        if table == Table::Entities && !self.may_have_entity(key)? {
            return Ok(None);
        }
        let Some((pack, value)) = self.guard(|| packs::find(self.table(table), key))? else {
            return Ok(None);
        };
        if self.is_deleted(table, key, &mut MarkReader::default())? {
            return Ok(None);
        }
        decode(&value, pack.value()).map(Some)
    }

    /// Returns true for a row that is deleted, but still in its pack.
    fn is_deleted(
        &self,
        table: Table,
        key: &[u8],
        marks: &mut MarkReader,
    ) -> Result<bool, StoreError> {
        if table != Table::Log {
            return Ok(false);
        }
        self.guard(|| marks.is_marked(&self.log_deletions, key))
    }

    /// Returns false if the collection of the entity `key` is empty in its partition.
    pub(crate) fn may_have_entity(&self, key: &[u8]) -> Result<bool, StoreError> {
        let [partition, collection, ..] = *key else {
            return Ok(true);
        };
        let Some(known) = self.has_entities[usize::from(partition)].get(usize::from(collection))
        else {
            return Ok(true);
        };
        if let Some(has_any) = known.get() {
            return Ok(*has_any);
        }
        // UTF-8 has no such byte. So if the collection has rows, its last one is in this pack.
        let end = [partition, collection, u8::MAX];
        let entities = self.table(Table::Entities);
        let pack = self.guard(|| entities.floor(&end))?;
        let has_any = pack.is_some_and(|pack| {
            pack.key().first() == Some(&partition)
                && has_collection(pack.key(), pack.value(), collection)
        });
        if !has_any {
            self.guard(|| entities.higher(&end))?;
        }
        Ok(*known.get_or_init(|| has_any))
    }

    /// Returns the value of a row in `pack`.
    fn value<'a>(
        &self,
        table: Table,
        key: &[u8],
        value: &Value,
        pack: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, StoreError> {
        self.guard(|| {
            let stored = if value.is_long() {
                Cow::Owned(long_values::read(
                    &self.long_values,
                    table,
                    key,
                    value.length,
                )?)
            } else {
                Cow::Borrowed(&pack[value.range.clone()])
            };
            packs::checked_row(table, key, stored)
        })
    }

    pub(crate) fn range(
        &self,
        table: Table,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        order: Order,
    ) -> Result<StoredRange<'_>, StoreError> {
        let start = match order {
            Order::Ascending => from,
            Order::Descending => to,
        };
        Ok(StoredRange {
            packs: self.guard(|| seek(self.table(table), start, order))?,
            is_last_pack: false,
            table,
            order,
            from: from.map(<[u8]>::to_vec),
            to: to.map(<[u8]>::to_vec),
            pack: None,
            pack_index: PackIndex::default(),
            left: 0..0,
            marks: MarkReader::default(),
            view: self,
        })
    }

    /// Checks the tables that only a start reads.
    pub(crate) fn check_state(&self) -> Result<(), StoreError> {
        let mut copies = self.state_copies.iter();
        copies.try_for_each(|table| self.guard(|| StateRows::read(table, &[])).map(drop))
    }

    /// Checks the next part of the file on the disk itself.
    pub(crate) fn check_pages(&self) -> Result<(), StoreError> {
        let pages = self.pages.upgrade();
        pages.map_or(Ok(()), |pages| self.guard(|| pages.check_step()))
    }

    /// Runs `read`, and raises the alarm if it fails.
    fn guard<T>(&self, read: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StoreError> {
        let result = catch_corruption(read).map_err(StoreError::from);
        result.inspect_err(|error| self.alarm.report(error))
    }
}

/// Returns a cursor whose next pack in `order` is the one that can have the row `start`.
fn seek<'a>(
    table: &'a ReadOnlyTable,
    start: Bound<&[u8]>,
    order: Order,
) -> Result<Cursor<'a>, StorageError> {
    let (Bound::Included(key) | Bound::Excluded(key)) = start else {
        return match order {
            Order::Ascending => table.lower_bound(start),
            Order::Descending => table.upper_bound(start),
        };
    };
    let mut cursor = table.upper_bound(Bound::Included(key))?;
    match order {
        Order::Ascending => {
            let pack = cursor.prev()?;
            table.check_order(pack.is_none_or(|(first, _)| first.value() <= key))?;
        }
        Order::Descending => drop(table.higher(key)?),
    }
    Ok(cursor)
}

/// Rows of `data.redb` in ascending or descending order.
pub(crate) struct StoredRange<'a> {
    packs: Cursor<'a>,
    /// True if the range ends in the open pack.
    is_last_pack: bool,
    table: Table,
    order: Order,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    /// The open pack, and its rows that are not read yet.
    pack: Option<CheckedEntry<'a>>,
    pack_index: PackIndex,
    left: Range<usize>,
    marks: MarkReader,
    view: &'a DataView,
}

impl StoredRange<'_> {
    /// Returns the number of the next row in the open pack. Opens the next pack if necessary.
    fn advance(&mut self) -> Result<Option<usize>, StoreError> {
        loop {
            while let Some(row) = self.order.next_of(&mut self.left) {
                let (key, _) = self.pack_index.row(row);
                if !self.view.is_deleted(self.table, key, &mut self.marks)? {
                    return Ok(Some(row));
                }
            }
            if self.is_last_pack {
                return Ok(None);
            }
            self.view.guard(|| self.open_next_pack())?;
        }
    }

    /// Opens the next pack. Only a checked pack ends the range, because a damaged key could seem
    /// to be outside of it.
    fn open_next_pack(&mut self) -> Result<(), StorageError> {
        let table = self.view.table(self.table);
        let next = match self.order {
            Order::Ascending => self.packs.next()?,
            Order::Descending => self.packs.prev()?,
        };
        let Some(pack) = table.check(next)? else {
            self.is_last_pack = true;
            return Ok(());
        };
        if let Some(previous) = &self.pack {
            table.check_order(self.order.compare(previous.key(), pack.key()).is_lt())?;
        }
        self.pack_index.read(pack.key(), pack.value());
        self.left = self.pack_index.between(&self.from, &self.to);
        self.is_last_pack = match self.order {
            Order::Ascending => self.left.end < self.pack_index.len(),
            Order::Descending => self.left.start > 0,
        };
        self.pack = Some(pack);
        Ok(())
    }

    pub(crate) fn next(&mut self) -> Result<Option<StoredRow<'_>>, StoreError> {
        let row = self.advance()?;
        Ok(row.zip(self.pack.as_ref()).map(|(row, pack)| {
            let (key, value) = self.pack_index.row(row);
            StoredRow {
                key,
                value,
                pack: pack.value(),
                table: self.table,
                view: self.view,
            }
        }))
    }
}

/// One row of `data.redb`.
pub(crate) struct StoredRow<'a> {
    pub(crate) key: &'a [u8],
    value: &'a Value,
    pack: &'a [u8],
    table: Table,
    view: &'a DataView,
}

impl<'a> StoredRow<'a> {
    /// Returns true if the value is long, and therefore not read yet.
    pub(crate) const fn is_long(&self) -> bool {
        self.value.is_long()
    }

    pub(crate) fn value(&self) -> Result<Cow<'a, [u8]>, StoreError> {
        self.view.value(self.table, self.key, self.value, self.pack)
    }
}
