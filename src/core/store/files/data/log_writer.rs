//! Writes the changes of the log during a flush, and marks deleted rows (`log_deletions`).

use std::ops::Bound;

use redb::StorageError;

use super::{
    checked_table,
    log_deletions::{Bitmap, Chunk},
    pack_key::PackKey,
    packs::Merger,
    view::DataView,
};
use crate::{StoreError, Table, rows::Order};

/// Writes sorted changes of the log, chunk by chunk.
pub(crate) struct LogWriter<'a, 't, 'txn> {
    packs: &'a mut Merger<'t, 'txn>,
    chunks: redb::Table<'txn, PackKey, &'static [u8]>,
    /// The file before the transaction.
    before: &'a DataView,
    /// The chunk of `changes`.
    chunk_key: Vec<u8>,
    changes: Vec<(u8, Option<Vec<u8>>)>,
}

impl<'a, 't, 'txn> LogWriter<'a, 't, 'txn> {
    pub(crate) const fn new(
        packs: &'a mut Merger<'t, 'txn>,
        chunks: redb::Table<'txn, PackKey, &'static [u8]>,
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
    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        let (row, chunk_key) = key.split_last().ok_or(StoreError::Key(Table::Log.name()))?;
        if chunk_key != self.chunk_key {
            self.write_chunk()?;
            chunk_key.clone_into(&mut self.chunk_key);
        }
        self.changes.push((*row, value.map(<[u8]>::to_vec)));
        Ok(())
    }

    /// Writes the last chunk.
    pub(crate) fn finish(mut self) -> Result<(), StoreError> {
        self.write_chunk()
    }

    fn write_chunk(&mut self) -> Result<(), StoreError> {
        let changes = core::mem::take(&mut self.changes);
        if changes.is_empty() {
            return Ok(());
        }
        let old = Chunk::read(&self.chunks, &self.chunk_key)?;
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
                return Ok(checked_table::insert(
                    &mut self.chunks,
                    key,
                    &chunk.encode(),
                )?);
            }
        }
        if old.is_some() {
            self.chunks.remove(self.chunk_key.as_slice())?;
        }
        Ok(self.rewrite(chunk.marked, &changes)?)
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

/// A chunk is rewritten when one of this many rows is marked.
const ROWS_PER_MARK: u32 = 4;
