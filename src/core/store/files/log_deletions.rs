//! Deleted rows of the log that are still in their packs: a deletion vector.
//!
//! An overwrite deletes the log row of an old write, which is in a random pack. So a flush only
//! marks such rows, in a small table. It rewrites the packs of a *chunk* once a quarter of its rows
//! are marked. A chunk has the rows whose keys differ only in the last byte: 256 consecutive writes
//! of one replica.
//!
//! Invariants: readers never see a marked row. Less than a quarter of a chunk's rows are marked.

use std::ops::Bound;

use redb::{ReadableTable, StorageError, TableDefinition};

use super::{data_view::DataView, packs::Merger};
use crate::{StoreError, Table, rows::Order};

type Key = &'static [u8];

/// The chunks with marked rows, by the common part of their keys.
pub(super) const LOG_DELETIONS: TableDefinition<'static, Key, Key> =
    TableDefinition::new("log_deletions_v1");

/// A chunk is rewritten when one of this many rows is marked.
const ROWS_PER_MARK: u32 = 4;

const FORMAT: u8 = 1;

/// A set of rows of one chunk, by the last bytes of their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Bitmap([u8; 32]);

impl Bitmap {
    const fn contains(self, row: u8) -> bool {
        self.0[row as usize / 8] & (1 << (row % 8)) != 0
    }

    const fn insert(&mut self, row: u8) {
        self.0[row as usize / 8] |= 1 << (row % 8);
    }

    fn len(self) -> u32 {
        self.0.iter().map(|byte| byte.count_ones()).sum()
    }
}

/// The rows of a chunk.
#[derive(Clone, Copy, Debug, Default)]
struct Chunk {
    /// The rows in the packs, marked or not.
    stored: Bitmap,
    marked: Bitmap,
}

impl Chunk {
    /// Reads a chunk; `None` if it has no marked rows. A damaged one has none: readers of the log
    /// check each entity, and `verify` reports the extra rows.
    fn read(
        table: &impl ReadableTable<Key, Key>,
        key: &[u8],
    ) -> Result<Option<Self>, StorageError> {
        Ok(table.get(key)?.and_then(|row| {
            let (stored, marked) = row.value().strip_prefix(&[FORMAT])?.split_first_chunk()?;
            Some(Self {
                stored: Bitmap(*stored),
                marked: Bitmap(marked.try_into().ok()?),
            })
        }))
    }

    fn encode(&self) -> Vec<u8> {
        [&[FORMAT][..], &self.stored.0, &self.marked.0].concat()
    }
}

/// Finds the marked rows for a reader. It remembers the last chunk.
#[derive(Debug, Default)]
pub(super) struct MarkReader(Option<(Vec<u8>, Bitmap)>);

impl MarkReader {
    pub(super) fn is_marked(
        &mut self,
        table: &impl ReadableTable<Key, Key>,
        key: &[u8],
    ) -> Result<bool, StorageError> {
        let Some((row, chunk_key)) = key.split_last() else {
            return Ok(false);
        };
        let marked = match &self.0 {
            Some((last_key, marked)) if last_key == chunk_key => *marked,
            Some(_) | None => {
                let marked = Chunk::read(table, chunk_key)?.unwrap_or_default().marked;
                self.0 = Some((chunk_key.to_vec(), marked));
                marked
            }
        };
        Ok(marked.contains(*row))
    }
}

/// Writes sorted changes of the log, chunk by chunk.
pub(super) struct LogWriter<'a, 't, 'txn> {
    packs: &'a mut Merger<'t, 'txn>,
    chunks: redb::Table<'txn, Key, Key>,
    /// The file before the transaction.
    before: &'a DataView,
    /// The chunk of `changes`.
    chunk_key: Vec<u8>,
    changes: Vec<(u8, Option<Vec<u8>>)>,
}

impl<'a, 't, 'txn> LogWriter<'a, 't, 'txn> {
    pub(super) const fn new(
        packs: &'a mut Merger<'t, 'txn>,
        chunks: redb::Table<'txn, Key, Key>,
        before: &'a DataView,
    ) -> Self {
        Self {
            packs,
            chunks,
            before,
            chunk_key: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Changes a row, or deletes it if there is no value. The keys must have one length, and come
    /// in ascending order.
    pub(super) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        let (row, chunk_key) = key.split_last().ok_or(StoreError::Key(Table::Log.name()))?;
        if chunk_key != self.chunk_key {
            self.write_chunk()?;
            chunk_key.clone_into(&mut self.chunk_key);
        }
        self.changes.push((*row, value.map(<[u8]>::to_vec)));
        Ok(())
    }

    /// Writes the last chunk.
    pub(super) fn finish(mut self) -> Result<(), StoreError> {
        self.write_chunk()
    }

    fn write_chunk(&mut self) -> Result<(), StoreError> {
        let changes = core::mem::take(&mut self.changes);
        if changes.is_empty() {
            return Ok(());
        }
        let old = Chunk::read(&self.chunks, &self.chunk_key).map_err(StoreError::storage)?;
        let mut chunk = old.unwrap_or_default();
        if changes.iter().all(|(_, value)| value.is_none()) {
            if old.is_none() {
                chunk.stored = self.stored_rows()?;
            }
            for (row, _) in changes
                .iter()
                .filter(|(row, _)| chunk.stored.contains(*row))
            {
                chunk.marked.insert(*row);
            }
            if chunk.marked.len() == 0 {
                return Ok(());
            }
            if chunk.marked.len() * ROWS_PER_MARK < chunk.stored.len() {
                let key = self.chunk_key.as_slice();
                let inserted = self.chunks.insert(key, chunk.encode().as_slice());
                return inserted.map(drop).map_err(StoreError::storage);
            }
        }
        if old.is_some() {
            let removed = self.chunks.remove(self.chunk_key.as_slice());
            removed.map_err(StoreError::storage)?;
        }
        self.rewrite(chunk.marked, &changes)
            .map_err(StoreError::storage)
    }

    /// Writes the changes into the packs, and deletes the marked rows.
    fn rewrite(
        &mut self,
        marked: Bitmap,
        changes: &[(u8, Option<Vec<u8>>)],
    ) -> Result<(), StorageError> {
        let mut key = self.chunk_key.clone();
        let mut changes = changes.iter().peekable();
        for row in 0..=u8::MAX {
            let change = changes.next_if(|(changed, _)| *changed == row);
            if change.is_some() || marked.contains(row) {
                key.push(row);
                self.packs
                    .put(&key, change.and_then(|(_, value)| value.as_deref()))?;
                key.pop();
            }
        }
        Ok(())
    }

    /// Returns the rows of the chunk, which has no marked ones.
    fn stored_rows(&self) -> Result<Bitmap, StoreError> {
        let [first, last] = [0, u8::MAX].map(|row| [&self.chunk_key[..], &[row]].concat());
        let bounds = (Bound::Included(&first[..]), Bound::Included(&last[..]));
        let mut rows = self.before.range(Table::Log, bounds, Order::Ascending)?;
        let mut stored = Bitmap::default();
        while let Some(row) = rows.next()? {
            stored.insert(row.key.last().copied().unwrap_or_default());
        }
        Ok(stored)
    }
}
