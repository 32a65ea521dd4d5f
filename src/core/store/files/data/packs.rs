//! Packs: consecutive rows of a table that `data.redb` stores as one row of redb.
//!
//! redb splits a full page into two halves, and most rows come in the order of their keys. So
//! single rows would leave its pages half empty, and each would need 16 more bytes. A pack fills a
//! page, and omits from each key what it has in common with the key before. A [long
//! value](super::long_values) is not in the pack.
//!
//! A pack has a checksum. The row of an entity has one of its own too, so that the other entities
//! of a damaged pack are not lost.
//!
//! Invariants: the key of a pack is its first row's key. The packs of a table do not overlap. All
//! keys of a pack begin with the same byte, which is mostly the partition: so each partition can
//! grow at its end.

use std::{
    borrow::Cow,
    cmp::Ordering,
    iter,
    ops::{Bound, Range},
};

use redb::StorageError;

use super::{
    checked_table::{self, CheckedEntry, CheckedTable},
    long_values::{LongValues, MAX_PACK_BYTES, MAX_SHORT_BYTES},
    pack_key::{PackKey, common_length},
};
use crate::{
    Table,
    integrity::{checked, with_checksum},
    rows::between,
};

/// The merged rows that wait to be written, in bytes. The more there are, the fewer packs are not
/// full.
const MAX_RUN_BYTES: usize = 64 * 1_024;

/// A smaller pack is joined with the next one. This is less than the halves of a split.
const MIN_PACK_BYTES: usize = MAX_PACK_BYTES * 2 / 5;

/// A value in a pack.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    /// Its position in the pack. A long value has none.
    pub(crate) range: Range<usize>,
    pub(crate) length: usize,
}

impl Value {
    pub(crate) const fn is_long(&self) -> bool {
        self.length > MAX_SHORT_BYTES
    }
}

/// A row: the position of its key in [`PackIndex::keys`], and its value.
#[derive(Clone, Debug)]
struct Row {
    key: Range<usize>,
    value: Value,
}

/// The positions of the rows of one pack.
#[derive(Debug, Default)]
pub(crate) struct PackIndex {
    keys: Vec<u8>,
    rows: Vec<Row>,
}

impl PackIndex {
    /// Finds the rows of a pack. It accepts any bytes, because a rebuild reads damaged packs.
    pub(crate) fn read(&mut self, first: &[u8], pack: &[u8]) {
        self.keys.clear();
        self.rows.clear();
        self.keys.extend_from_slice(first);
        let mut before = 0..first.len();
        let mut at = 0;
        while let Some(entry) = Entry::read(pack, &mut at) {
            let start = self.keys.len();
            let shared = before.start..before.end.min(before.start + entry.shared);
            self.keys.extend_from_within(shared);
            self.keys.extend_from_slice(&pack[entry.suffix]);
            before = start..self.keys.len();
            self.rows.push(Row {
                key: before.clone(),
                value: entry.value,
            });
        }
    }

    /// Returns the number of rows.
    pub(crate) const fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the key and the value of a row.
    pub(crate) fn row(&self, number: usize) -> (&[u8], &Value) {
        let row = &self.rows[number];
        (&self.keys[row.key.clone()], &row.value)
    }

    /// Returns the rows between two bounds.
    pub(crate) fn between(&self, from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> Range<usize> {
        let bounds = [from, to].map(|bound| bound.as_ref().map(Vec::as_slice));
        between(&self.rows, |row| &self.keys[row.key.clone()], bounds.into())
    }
}

/// A row in a pack: the number of bytes that its key shares with the key before, the rest of the
/// key, and the value. Their lengths come before them, in chunks of 7 bits. The first row shares
/// its key with the pack.
struct Entry {
    shared: usize,
    suffix: Range<usize>,
    value: Value,
}

impl Entry {
    #[inline]
    fn read(pack: &[u8], at: &mut usize) -> Option<Self> {
        let shared = read_number(pack, at)?;
        let suffix = read_number(pack, at)?;
        let length = read_number(pack, at)?;
        let suffix = *at..at.checked_add(suffix)?;
        let inline_length = if length > MAX_SHORT_BYTES { 0 } else { length };
        let range = suffix.end..suffix.end.checked_add(inline_length)?;
        *at = range.end;
        (range.end <= pack.len()).then_some(Self {
            shared,
            suffix,
            value: Value { range, length },
        })
    }
}

fn read_number(pack: &[u8], at: &mut usize) -> Option<usize> {
    let mut number = 0;
    for shift in (0..u32::BITS).step_by(7) {
        let byte = *pack.get(*at)?;
        *at += 1;
        number |= usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn write_number(pack: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        pack.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    pack.push(number.to_le_bytes()[0]);
}

/// The result of a search in a pack.
enum Search {
    Found(Value),
    /// The key is between two rows.
    Missing,
    /// The key is after the last row.
    AfterEnd,
}

/// Searches the pack that begins with the row `first`, which is not after `key`.
fn search(first: &[u8], pack: &[u8], key: &[u8]) -> Search {
    let mut at = 0;
    let Some(entry) = Entry::read(pack, &mut at) else {
        return Search::AfterEnd;
    };
    // The length of what the last row has in common with `key`. All rows so far are before `key`.
    let mut common = common_length(first, key);
    if first == key {
        return Search::Found(entry.value);
    }
    while let Some(entry) = Entry::read(pack, &mut at) {
        match entry.shared.cmp(&common) {
            // The row differs from `key` where the row before did.
            Ordering::Greater => {}
            Ordering::Less => return Search::Missing,
            Ordering::Equal => {
                let suffix = &pack[entry.suffix];
                let rest = &key[common..];
                let length = common_length(suffix, rest);
                match suffix.get(length).cmp(&rest.get(length)) {
                    Ordering::Less => common += length,
                    Ordering::Equal => return Search::Found(entry.value),
                    Ordering::Greater => return Search::Missing,
                }
            }
        }
    }
    Search::AfterEnd
}

/// Returns true if `collection` is the second byte of a key in the pack that begins with the row
/// `first`.
pub(crate) fn has_collection(first: &[u8], pack: &[u8], collection: u8) -> bool {
    let mut at = 0;
    let mut entries = iter::from_fn(|| Entry::read(pack, &mut at));
    first.get(1) == Some(&collection)
        || entries.any(|entry| entry.shared == 1 && pack[entry.suffix].first() == Some(&collection))
}

/// Returns the pack that has the row `key`, and the value in it.
pub(crate) fn find<'a>(
    table: &'a impl CheckedTable,
    key: &[u8],
) -> Result<Option<(CheckedEntry<'a>, Value)>, StorageError> {
    if let Some(pack) = table.floor(key)? {
        match search(pack.key(), pack.value(), key) {
            Search::Found(value) => return Ok(Some((pack, value))),
            Search::Missing => return Ok(None),
            Search::AfterEnd => {}
        }
    }
    // The row could be in the next pack, if the key of that pack is damaged.
    table.higher(key)?;
    Ok(None)
}

/// Checks and removes the checksum of a row, if the rows of its table have one.
pub(crate) fn checked_row<'a>(
    table: Table,
    key: &[u8],
    stored: Cow<'a, [u8]>,
) -> Result<Cow<'a, [u8]>, StorageError> {
    if table != Table::Entities {
        return Ok(stored);
    }
    let length = checked(table.name(), key, &stored)?.len();
    Ok(match stored {
        Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[..length]),
        Cow::Owned(mut bytes) => {
            bytes.truncate(length);
            Cow::Owned(bytes)
        }
    })
}

/// Writes sorted changes into the packs of a table.
pub(crate) struct Merger<'t, 'txn> {
    table: &'t mut redb::Table<'txn, PackKey, &'static [u8]>,
    long_values: LongValues<'t, 'txn>,
    /// The pack into which the changes go, and its rows that are not merged yet.
    pack: Vec<u8>,
    pack_index: PackIndex,
    left: Range<usize>,
    /// The first key that does not belong to the open pack. `None` if there is no open pack.
    end: Option<Bound<Vec<u8>>>,
    /// The keys of the packs that the merged rows replace.
    replaced: Vec<Vec<u8>>,
    run: Run,
}

/// Merged rows that are not written yet.
#[derive(Default)]
struct Run {
    bytes: Vec<u8>,
    rows: Vec<Row>,
    /// For each row, the number of bytes that its key shares with the key before.
    shared: Vec<usize>,
    /// Whether the last row is a change, so that the next ones may come after it too.
    grows_at_end: bool,
}

impl<'t, 'txn> Merger<'t, 'txn> {
    pub(crate) fn new(
        table: &'t mut redb::Table<'txn, PackKey, &'static [u8]>,
        long_values: LongValues<'t, 'txn>,
    ) -> Self {
        Self {
            table,
            long_values,
            pack: Vec::new(),
            pack_index: PackIndex::default(),
            left: 0..0,
            end: None,
            replaced: Vec::new(),
            run: Run::default(),
        }
    }

    /// Changes a row, or deletes it if there is no value. The keys must come in ascending order.
    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StorageError> {
        let table = self.long_values.table;
        let entity = value.filter(|_| table == Table::Entities);
        let entity = entity.map(|row| with_checksum(table.name(), key, row));
        let value = entity.as_deref().or(value);
        if !self.is_open(key) {
            self.join_next_if_small()?;
        }
        if !self.is_open(key) {
            self.open(key)?;
        }
        let before = self.merge_until(Some(key));
        let long = value.filter(|value| value.len() > MAX_SHORT_BYTES);
        let long = long.unwrap_or_default();
        self.long_values.replace(key, before, long)?;
        if let Some(value) = value {
            let inline = if long.is_empty() { value } else { &[] };
            self.run.push(key, inline, value.len());
            self.run.grows_at_end = true;
        }
        if self.run.bytes.len() >= MAX_RUN_BYTES {
            self.write(false)?;
        }
        Ok(())
    }

    /// Writes everything that is left.
    pub(crate) fn finish(mut self) -> Result<(), StorageError> {
        self.join_next_if_small()?;
        self.merge_until(None);
        self.write(true)
    }

    /// Returns true if `key` belongs to the open pack.
    fn is_open(&self, key: &[u8]) -> bool {
        match &self.end {
            Some(Bound::Excluded(end)) => key < end.as_slice(),
            Some(Bound::Included(_) | Bound::Unbounded) => true,
            None => false,
        }
    }

    /// Opens the next pack too, if the open one has become small. Otherwise deletions of scattered
    /// keys would only leave gaps in the pages, and free none of them.
    fn join_next_if_small(&mut self) -> Result<(), StorageError> {
        self.merge_until(None);
        let rows = self.run.rows.len();
        if let Some(Bound::Excluded(next)) = &self.end
            && rows > 0
            && self.run.length(0..rows) < MIN_PACK_BYTES
            && self.run.key(rows - 1).first() == next.first()
        {
            self.open(&next.clone())?;
        }
        Ok(())
    }

    /// Opens the pack for `key`.
    fn open(&mut self, key: &[u8]) -> Result<(), StorageError> {
        self.merge_until(None);
        let start = key.first().copied().unwrap_or_default();
        let next_start = match start.checked_add(1) {
            Some(next) => Bound::Excluded(vec![next]),
            None => Bound::Unbounded,
        };
        let has_start = |pack: &CheckedEntry<'_>| pack.key().first() == Some(&start);
        let pack = match self.table.floor(key)?.filter(has_start) {
            Some(pack) => Some(pack),
            None => self.table.higher(key)?.filter(has_start),
        };
        let first = pack.map(|pack| {
            pack.value().clone_into(&mut self.pack);
            pack.key().to_vec()
        });
        let after = key.max(first.as_deref().unwrap_or_default());
        let next = self.table.higher(after)?.filter(has_start);
        let end = next.map_or(next_start, |next| Bound::Excluded(next.key().to_vec()));
        let is_next = matches!((&first, &self.end), (Some(first), Some(Bound::Excluded(end))) if first == end);
        if !is_next {
            self.write(true)?;
        }
        self.end = Some(end);
        if let Some(first) = first {
            self.pack_index.read(&first, &self.pack);
            self.left = 0..self.pack_index.len();
            self.replaced.push(first);
        }
        Ok(())
    }

    /// Merges the rows of the open pack up to `key`, and leaves out the one with this key. If that
    /// has a long value, it returns the length.
    fn merge_until(&mut self, key: Option<&[u8]>) -> usize {
        while !self.left.is_empty() {
            let (stored_key, value) = self.pack_index.row(self.left.start);
            if key.is_some_and(|key| stored_key > key) {
                break;
            }
            self.left.start += 1;
            if key == Some(stored_key) {
                return if value.is_long() { value.length } else { 0 };
            }
            let bytes = &self.pack[value.range.clone()];
            self.run.push(stored_key, bytes, value.length);
            self.run.grows_at_end = false;
        }
        0
    }

    /// Writes the merged rows in new packs. If more rows follow, it keeps enough of them to fill
    /// the last pack.
    fn write(&mut self, is_end: bool) -> Result<(), StorageError> {
        let mut packs = Vec::new();
        let mut first = 0;
        let mut left = self.run.length(0..self.run.rows.len());
        while first < self.run.rows.len() && (is_end || left >= 2 * MAX_PACK_BYTES) {
            // Rows that come in random order need space in both packs.
            let is_last_but_one = left > MAX_PACK_BYTES && left < 2 * MAX_PACK_BYTES;
            let enough = if is_last_but_one && !self.run.grows_at_end {
                left / 2
            } else {
                MAX_PACK_BYTES
            };
            let (pack, next) = self.run.encode(first, enough);
            left -= self.run.length(first..next);
            packs.push((first, pack));
            first = next;
        }
        for replaced in self.replaced.drain(..) {
            let exists = |(row, _): &(usize, _)| self.run.key(*row) == replaced;
            if !packs.iter().any(exists) {
                self.table.remove(replaced.as_slice())?;
            }
        }
        for (row, pack) in packs {
            checked_table::insert(self.table, self.run.key(row), &pack)?;
        }
        self.run.forget(first);
        Ok(())
    }
}

impl Run {
    /// Adds a row. `value` is what the pack holds of a value of `length` bytes.
    fn push(&mut self, key: &[u8], value: &[u8], length: usize) {
        let before = self
            .rows
            .last()
            .map_or(key, |row| &self.bytes[row.key.clone()]);
        self.shared.push(common_length(before, key));
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        let middle = self.bytes.len();
        self.bytes.extend_from_slice(value);
        let range = middle..self.bytes.len();
        self.rows.push(Row {
            key: start..middle,
            value: Value { range, length },
        });
    }

    fn key(&self, row: usize) -> &[u8] {
        &self.bytes[self.rows[row].key.clone()]
    }

    /// Returns about the number of bytes that the rows take in a pack.
    fn length(&self, rows: Range<usize>) -> usize {
        let length = |row: usize| {
            let Row { key, value } = &self.rows[row];
            3 + key.len() - self.shared[row] + value.range.len()
        };
        rows.map(length).sum()
    }

    /// Encodes a pack that begins with the row `first` and has at least `enough` bytes, if they
    /// fit. Returns it and the number of the next row.
    fn encode(&self, first: usize, enough: usize) -> (Vec<u8>, usize) {
        let limit = MAX_PACK_BYTES.saturating_sub(self.key(first).len());
        let mut pack = Vec::with_capacity(MAX_PACK_BYTES);
        for (number, row) in self.rows.iter().enumerate().skip(first) {
            let key = self.key(number);
            let length = pack.len();
            let shared = if number == first {
                key.len()
            } else {
                self.shared[number]
            };
            write_number(&mut pack, shared);
            write_number(&mut pack, key.len() - shared);
            write_number(&mut pack, row.value.length);
            pack.extend_from_slice(&key[shared..]);
            pack.extend_from_slice(&self.bytes[row.value.range.clone()]);
            if number > first && pack.len() > limit {
                pack.truncate(length);
                return (pack, number);
            }
            if pack.len() >= enough {
                return (pack, number + 1);
            }
        }
        (pack, self.rows.len())
    }

    /// Drops the rows before `first`.
    fn forget(&mut self, first: usize) {
        let start = self
            .rows
            .get(first)
            .map_or(self.bytes.len(), |row| row.key.start);
        self.bytes.drain(..start);
        self.rows.drain(..first);
        self.shared.drain(..first);
        for Row { key, value } in &mut self.rows {
            for range in [key, &mut value.range] {
                *range = range.start - start..range.end - start;
            }
        }
    }
}
