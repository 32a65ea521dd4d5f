//! A read-only view of `data.redb`: its rows at one mark, unaffected by later writes.

use std::{
    borrow::Cow,
    ops::{Bound, Range},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use redb::{AccessGuard, ReadOnlyTable, ReadableTable};

use super::{
    entity_cache::EntityCache,
    log_deletions::MarkReader,
    long_values,
    pack_key::PackKey,
    packs::{self, PackIndex, Value, has_collection},
};
use crate::{
    StoreError, StoredEntity, Table, layout,
    maintenance::alarm::{Alarm, FileNumber},
    rows::Order,
};

type OpenTable = ReadOnlyTable<PackKey, &'static [u8]>;

/// The rows of `data.redb` at one mark: the open tables of one read transaction.
pub(crate) struct DataView {
    /// In the order of [`Table::ALL`].
    pub(super) tables: Vec<OpenTable>,
    pub(super) long_values: OpenTable,
    pub(super) log_deletions: OpenTable,
    pub(super) alarm: Arc<Alarm>,
    pub(super) number: FileNumber,
    pub(super) entity_cache: EntityCache,
    /// For each partition and each of the first collections: whether it has entities. So a
    /// look-up skips the empty ones.
    pub(super) has_entities: Vec<[OnceLock<bool>; 8]>,
}

impl core::fmt::Debug for DataView {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("DataView").finish_non_exhaustive()
    }
}

impl DataView {
    fn table(&self, table: Table) -> &OpenTable {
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
                || layout::decode_entity(&self.value(Table::Entities, key, value, pack)?);
            if value.is_long() {
                self.entity_cache.get_or_read(key, value.length, decode)
            } else {
                decode()
            }
        })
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
        let pack = packs::pack_of(self.table(table), key);
        let Some((first, pack)) = pack.map_err(|error| self.failed(error))? else {
            return Ok(None);
        };
        let Some(value) = packs::find(first.value(), pack.value(), key) else {
            return Ok(None);
        };
        if self.is_deleted(table, key, &mut MarkReader::default())? {
            return Ok(None);
        }
        decode(&value, pack.value()).map(Some)
    }

    /// Brings the pack with the entity `key` into the caches. The next reader reports errors.
    pub(crate) fn load_pack(&self, key: &[u8]) {
        if self.may_have_entity(key).unwrap_or(false) {
            let _pack = packs::pack_of(self.table(Table::Entities), key);
        }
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
        let is_marked = marks.is_marked(&self.log_deletions, key);
        is_marked.map_err(|error| self.failed(error))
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
        let pack = packs::pack_of(
            self.table(Table::Entities),
            &[partition, collection, u8::MAX],
        );
        let has_any = (pack.map_err(|error| self.failed(error))?)
            .is_some_and(|(first, pack)| has_collection(first.value(), pack.value(), collection));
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
        if !value.is_long() {
            return Ok(Cow::Borrowed(&pack[value.range.clone()]));
        }
        let read = long_values::read(&self.long_values, table, key, value.length);
        read.map(Cow::Owned).map_err(|error| self.failed(error))
    }

    pub(crate) fn range(
        &self,
        table: Table,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        order: Order,
    ) -> Result<StoredRange<'_>, StoreError> {
        let rows = self.table(table);
        let first = match from {
            Bound::Included(from) | Bound::Excluded(from) => packs::pack_of(rows, from),
            Bound::Unbounded => Ok(None),
        };
        let packs = first.and_then(|first| {
            let start = first
                .as_ref()
                .map_or(from, |(first, _)| Bound::Included(first.value()));
            ReadableTable::range::<&[u8]>(rows, (start, to))
        });
        Ok(StoredRange {
            packs: packs.map_err(|error| self.failed(error))?,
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

    fn failed(&self, error: redb::StorageError) -> StoreError {
        // A closed file raises the alarm too: perhaps it could not be reopened yet.
        self.alarm.raise_for(self.number);
        StoreError::storage(error)
    }
}

/// Rows of `data.redb` in ascending or descending order.
pub(crate) struct StoredRange<'a> {
    packs: redb::Range<'a, PackKey, &'static [u8]>,
    table: Table,
    order: Order,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    /// The open pack, and its rows that are not read yet.
    pack: Option<AccessGuard<'a, &'static [u8]>>,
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
            let pack = self.order.next_of(&mut self.packs).transpose();
            let Some((first, pack)) = pack.map_err(|error| self.view.failed(error))? else {
                return Ok(None);
            };
            self.pack_index.read(first.value(), pack.value());
            self.left = self.pack_index.between(&self.from, &self.to);
            self.pack = Some(pack);
        }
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
