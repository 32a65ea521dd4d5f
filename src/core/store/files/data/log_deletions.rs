//! Deleted rows of the log that are still in their packs: a deletion vector.
//!
//! An overwrite deletes the log row of an old write, which is in a random pack. So a flush only
//! marks such rows, in a small table. It rewrites the packs of a *chunk* once a quarter of its rows
//! are marked. A chunk has the rows whose keys differ only in the last byte: 256 consecutive writes
//! of one replica.
//!
//! Invariants: readers never see a marked row. Less than a quarter of a chunk's rows are marked.

use super::{checked_table::CheckedTable, pack_key::PackKey};

use redb::{StorageError, TableDefinition};

/// The chunks with marked rows, by the common part of their keys.
pub(crate) const LOG_DELETIONS: TableDefinition<'static, PackKey, &'static [u8]> =
    TableDefinition::new("log_deletions_v1");

const FORMAT: u8 = 1;

/// A set of rows of one chunk, by the last bytes of their keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bitmap([u8; 32]);

impl Bitmap {
    pub(crate) const fn contains(self, row: u8) -> bool {
        self.0[row as usize / 8] & (1 << (row % 8)) != 0
    }

    pub(crate) const fn insert(&mut self, row: u8) {
        self.0[row as usize / 8] |= 1 << (row % 8);
    }

    pub(crate) fn len(self) -> u32 {
        self.0.iter().map(|byte| byte.count_ones()).sum()
    }
}

/// The rows of a chunk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Chunk {
    /// The rows in the packs, marked or not.
    pub(crate) stored: Bitmap,
    pub(crate) marked: Bitmap,
}

impl Chunk {
    /// Reads a chunk; `None` if it has no marked rows.
    pub(crate) fn read(
        table: &impl CheckedTable,
        key: &[u8],
    ) -> Result<Option<Self>, StorageError> {
        Ok(table
            .find(key)?
            .and_then(|entry| Self::decode(entry.value())))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (stored, marked) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        Some(Self {
            stored: Bitmap(*stored),
            marked: Bitmap(marked.try_into().ok()?),
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[FORMAT][..], &self.stored.0, &self.marked.0].concat()
    }
}

/// Finds the marked rows for a reader. It remembers the last chunk.
#[derive(Debug, Default)]
pub(crate) struct MarkReader(Option<(Vec<u8>, Bitmap)>);

impl MarkReader {
    pub(crate) fn is_marked(
        &mut self,
        table: &impl CheckedTable,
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
