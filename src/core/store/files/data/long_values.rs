//! Long values: those that do not fit into a pack. `data.redb` stores them in pieces, in a table of
//! their own.
//!
//! redb gives a long value a power of two of pages, so a value of 8 MiB would take 16 MiB. A piece
//! takes one page. And a scan that needs no long values does not read them.
//!
//! The longest values are compressed, because the slots of a number repeat most of their bytes.

use std::borrow::Cow;

use redb::{StorageError, TableDefinition};

use super::{
    checked_table::{self, CheckedTable, ReadOnlyTable},
    pack_key::PackKey,
};
use crate::{
    MAX_MERGED_BYTES, Table,
    integrity::{CHECKSUM_BYTES, corrupted},
};

/// The table of the pieces.
pub(crate) const LONG_VALUES: TableDefinition<'static, PackKey, &'static [u8]> =
    TableDefinition::new("long_values_v1");

/// The maximum length of a value that a pack holds.
pub(crate) const MAX_SHORT_BYTES: usize = 3 * 1_024;

/// A longer value is compressed with zstd. Its pack has the length before compression.
const MAX_PLAIN_BYTES: usize = 256 * 1_024;

const COMPRESSION_LEVEL: i32 = 1;

/// Returns the key of a piece: the number of the table, the key of the row, and the number of the
/// piece.
fn piece_key(table: Table, row: &[u8], piece: usize) -> Vec<u8> {
    let table = u8::try_from(table.index()).expect("there are few tables");
    let piece = u32::try_from(piece).expect("a value has at most 96 MiB");
    [&[table], row, &piece.to_be_bytes()].concat()
}

/// Returns the length of the pieces of a row. Each fills a page of redb.
fn piece_bytes(row: &[u8]) -> usize {
    MAX_PACK_BYTES - row.len() - 5
}

/// Reads the long value of a row.
pub(crate) fn read(
    pieces: &ReadOnlyTable,
    table: Table,
    row: &[u8],
    length: usize,
) -> Result<Vec<u8>, StorageError> {
    let is_compressed = length > MAX_PLAIN_BYTES;
    let mut value = Vec::with_capacity(length.min(MAX_PLAIN_BYTES));
    let mut number = 0;
    while (is_compressed || value.len() < length)
        && let Some(piece) = pieces.find(&piece_key(table, row, number))?
    {
        value.extend_from_slice(piece.value());
        number += 1;
    }
    if is_compressed {
        // A rebuild may have read the length from a damaged pack.
        value = zstd::bulk::decompress(&value, length.min(4 * MAX_MERGED_BYTES))
            .map_err(|_| corrupted(table.name(), "an unreadable value"))?;
    }
    if value.len() < length {
        return Err(corrupted(table.name(), "an incomplete value"));
    }
    Ok(value)
}

/// Writes the long values of a table.
pub(crate) struct LongValues<'t, 'txn> {
    pub(crate) pieces: &'t mut redb::Table<'txn, PackKey, &'static [u8]>,
    pub(crate) table: Table,
}

impl LongValues<'_, '_> {
    /// Replaces the long value of a row, which had `before` bytes. 0 and an empty value mean that
    /// there is none.
    pub(crate) fn replace(
        &mut self,
        row: &[u8],
        before: usize,
        value: &[u8],
    ) -> Result<(), StorageError> {
        let value = if value.len() > MAX_PLAIN_BYTES {
            Cow::Owned(zstd::bulk::compress(value, COMPRESSION_LEVEL)?)
        } else {
            Cow::Borrowed(value)
        };
        let length = piece_bytes(row);
        for (number, piece) in value.chunks(length).enumerate() {
            let key = piece_key(self.table, row, number);
            checked_table::insert(self.pieces, &key, piece)?;
        }
        let mut number = value.len().div_ceil(length);
        while before > 0
            && self
                .pieces
                .remove(piece_key(self.table, row, number).as_slice())?
                .is_some()
        {
            number += 1;
        }
        Ok(())
    }
}

/// The maximum length of a pack and its key, unless a single row is longer. It fills a page of
/// redb, which needs 12 bytes for itself.
pub(crate) const MAX_PACK_BYTES: usize = 4_096 - 12 - CHECKSUM_BYTES;
