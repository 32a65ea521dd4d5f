//! Reads and writes the tables of `data.redb`, with a checksum on each value.

use std::ops::Bound;

use redb::{AccessGuard, ReadableTable, StorageError, TableDefinition, TableHandle};

use super::pack_key::PackKey;
use crate::integrity::{CHECKSUM_BYTES, checked, corrupted, with_checksum};

pub(crate) type Definition = TableDefinition<'static, PackKey, &'static [u8]>;
pub(crate) type ReadOnlyTable = redb::ReadOnlyTable<PackKey, &'static [u8]>;
pub(crate) type WritableTable<'txn> = redb::Table<'txn, PackKey, &'static [u8]>;
pub(crate) type Cursor<'a> = redb::Cursor<'a, PackKey, &'static [u8]>;
pub(crate) type UncheckedEntry<'a> = (AccessGuard<'a, PackKey>, AccessGuard<'a, &'static [u8]>);

/// A key and a value that match their checksum.
pub(crate) struct CheckedEntry<'a>(UncheckedEntry<'a>);

impl CheckedEntry<'_> {
    pub(crate) fn key(&self) -> &[u8] {
        self.0.0.value()
    }

    pub(crate) fn value(&self) -> &[u8] {
        let stored = self.0.1.value();
        &stored[..stored.len() - CHECKSUM_BYTES]
    }
}

/// Reads that return [`StorageError::Corrupted`] instead of changed bytes.
///
/// A damaged key can lead a search to the wrong position. So a key counts as missing only after
/// [`Self::floor`] and [`Self::higher`] have checked the entries on both of its sides.
pub(crate) trait CheckedTable: ReadableTable<PackKey, &'static [u8]> + TableHandle {
    /// Checks an entry that a cursor has returned.
    fn check<'a>(
        &self,
        entry: Option<UncheckedEntry<'a>>,
    ) -> Result<Option<CheckedEntry<'a>>, StorageError> {
        if let Some((key, stored)) = &entry {
            checked(self.name(), key.value(), stored.value())?;
        }
        Ok(entry.map(CheckedEntry))
    }

    /// Returns the last entry whose key is not above `key`.
    fn floor(&self, key: &[u8]) -> Result<Option<CheckedEntry<'_>>, StorageError> {
        let entry = self.check(self.upper_bound(Bound::Included(key))?.peek_prev()?)?;
        self.check_order(entry.as_ref().is_none_or(|entry| entry.key() <= key))?;
        Ok(entry)
    }

    /// Returns the first entry whose key is above `key`.
    fn higher(&self, key: &[u8]) -> Result<Option<CheckedEntry<'_>>, StorageError> {
        let entry = self.check(self.upper_bound(Bound::Included(key))?.peek_next()?)?;
        self.check_order(entry.as_ref().is_none_or(|entry| entry.key() > key))?;
        Ok(entry)
    }

    /// Returns the entry with this key.
    fn find(&self, key: &[u8]) -> Result<Option<CheckedEntry<'_>>, StorageError> {
        let entry = self.floor(key)?.filter(|entry| entry.key() == key);
        if entry.is_none() {
            self.higher(key)?;
        }
        Ok(entry)
    }

    fn check_order(&self, is_in_order: bool) -> Result<(), StorageError> {
        if is_in_order {
            Ok(())
        } else {
            Err(corrupted(self.name(), "keys in the wrong order"))
        }
    }
}

impl CheckedTable for ReadOnlyTable {}
impl CheckedTable for WritableTable<'_> {}

/// Stores `value` with its checksum.
pub(crate) fn insert(
    table: &mut WritableTable<'_>,
    key: &[u8],
    value: &[u8],
) -> Result<(), StorageError> {
    let stored = with_checksum(table.name(), key, value);
    table.insert(key, stored.as_slice()).map(drop)
}
