//! A memtable: rows that are in the write-ahead log and not yet in `data.redb`.
//!
//! A snapshot sees two memtables. New commits go into the *active* one. The *frozen* one, below
//! it, is being written to `data.redb`. Every row keeps its versions, each with the number of the
//! commit that wrote it, and a reader names the last commit that it may see. So a snapshot is a
//! pointer and a number: neither a new snapshot nor a new commit copies anything. A persistent
//! map would copy the path to each changed row.
//!
//! Invariants: a memtable holds whole commits, and all commits between two commit numbers. The
//! versions of a row are in the order of their commits. The rows of a commit go in before its
//! number is published, so a reader of a published number sees all of them. A lock is held for one
//! row, one page of a scan or the sort of one shard, never for a commit.
//!
//! With two memtables, a flush ends by swapping a pointer. Removing the flushed rows from a single
//! one would block readers.

mod shard;

use std::{
    collections::VecDeque,
    ops::Bound,
    sync::{
        RwLock, RwLockReadGuard,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use grapevine_model::PARTITIONS;

use super::memtable::shard::Shard;
use super::space::{Backlog, Space};
use crate::{
    RowChange, RowValue, StoreError, StoredEntity, Table, options::BatchLimits,
    row_format::plain_value_length, rows::Order,
};

/// The memory that a row takes besides its key and its value.
const ENTRY_BYTES: usize = 64;

/// An idle store lets large entities take this many times as much memory as other rows.
const IDLE_LARGE_DIVISOR: usize = 2;

/// The maximum number of rows that a scan copies at once. It begins with one.
const MAX_SCAN_PAGE_ROWS: usize = 64;

const NOT_POISONED: &str = "no thread panics while it holds the lock";

/// The result of a look-up in a memtable.
#[derive(Debug)]
pub(crate) enum Lookup {
    /// The memtable does not have the row. The layer below may have it.
    Absent,
    /// The row was deleted.
    Deleted,
    /// The value of the row.
    Row(RowValue),
}

/// A row of a scan; `None` if it was deleted.
pub(crate) type ScannedRow = (Bytes, Option<RowValue>);

/// Versioned rows by table and key.
#[derive(Debug)]
pub(crate) struct Memtable {
    tables: [Vec<RwLock<Shard>>; Table::ALL.len()],
    versions: AtomicUsize,
    bytes: AtomicUsize,
    /// The part of `bytes` that large entities take.
    large_bytes: AtomicUsize,
}

impl Default for Memtable {
    fn default() -> Self {
        let shards = |_| (0..PARTITIONS).map(|_| RwLock::default()).collect();
        Self {
            tables: Table::ALL.map(shards),
            versions: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            large_bytes: AtomicUsize::new(0),
        }
    }
}

impl Memtable {
    /// Looks up a row as a reader up to `commit` sees it.
    pub(crate) fn get(&self, table: Table, key: &[u8], commit: u64) -> Lookup {
        let shard = self.shard(table, shard_of(key));
        let rows = shard.read().expect(NOT_POISONED);
        match rows
            .get(key, commit)
            .map(|version| rows.owned_value(version))
        {
            None => Lookup::Absent,
            Some(None) => Lookup::Deleted,
            Some(Some(value)) => Lookup::Row(value),
        }
    }

    /// Returns the last commit that has written or deleted a row.
    pub(crate) fn last_commit(&self, table: Table, key: &[u8]) -> Option<u64> {
        let shard = self.shard(table, shard_of(key));
        let rows = shard.read().expect(NOT_POISONED);
        rows.get(key, u64::MAX).map(|version| version.commit)
    }

    /// Returns the rows between the bounds in `order`, including deleted ones, as a reader up to
    /// `commit` sees them. Rows are read only when the iterator needs them.
    pub(crate) fn range(
        &self,
        table: Table,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        order: Order,
        commit: u64,
    ) -> RangeScan<'_> {
        RangeScan {
            memtable: self,
            table,
            commit,
            order,
            from: from.map(Bytes::copy_from_slice),
            to: to.map(Bytes::copy_from_slice),
            page_rows: 1,
            page: VecDeque::new(),
            ended: false,
        }
    }

    /// Returns true if the key of any row begins with `prefix`. Unlike a scan, it needs no sort.
    pub(crate) fn has_prefix(&self, table: Table, prefix: &[u8]) -> bool {
        let rows = self
            .shard(table, shard_of(prefix))
            .read()
            .expect(NOT_POISONED);
        rows.keys().any(|key| key.starts_with(prefix))
    }

    /// Like [`Self::has_prefix`], for frequent calls: it sorts the shard, and then searches it.
    pub(crate) fn has_prefix_sorted(&self, table: Table, prefix: &[u8]) -> bool {
        let rows = sorted(self.shard(table, shard_of(prefix)));
        let bounds = (Bound::Included(prefix), Bound::Unbounded);
        let first = rows.range(bounds, u64::MAX).next();
        first.is_some_and(|(key, _)| key.starts_with(prefix))
    }

    /// Adds the rows of `commit`, which must be newer than all commits before.
    pub(crate) fn put(&self, rows: Vec<RowChange>, commit: u64) {
        self.versions.fetch_add(rows.len(), Ordering::Relaxed);
        let mut bytes = 0;
        let mut large_bytes = 0;
        for ((table, key), value) in rows {
            let mut shard = self
                .shard(table, shard_of(&key))
                .write()
                .expect(NOT_POISONED);
            bytes += ENTRY_BYTES + key.len();
            match &value {
                Some(RowValue::Bytes(row)) => bytes += plain_value_length(table, row),
                Some(RowValue::Large(large)) => {
                    let earlier = shard
                        .get(&key, commit)
                        .and_then(|value| shard.owned_value(value));
                    large_bytes +=
                        large.memory_bytes(earlier.as_ref().and_then(RowValue::as_large));
                }
                None => {}
            }
            shard.put(&key, value, commit);
        }
        self.bytes.fetch_add(bytes + large_bytes, Ordering::Relaxed);
        self.large_bytes.fetch_add(large_bytes, Ordering::Relaxed);
    }

    /// Calls `visit` with the newest version of every row of a table, in order. Only for a
    /// memtable that gets no more commits.
    pub(crate) fn newest(
        &self,
        table: Table,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for shard in &self.tables[table.index()] {
            let rows = sorted(shard);
            for (key, version) in rows.range((Bound::Unbounded, Bound::Unbounded), u64::MAX) {
                visit(key, rows.value(version).as_deref())?;
            }
        }
        Ok(())
    }

    /// Like [`Self::newest`], for the large entities, which are decoded.
    pub(crate) fn visit_large_entities(&self, mut visit: impl FnMut(&[u8], &StoredEntity)) {
        for shard in &self.tables[Table::Entities.index()] {
            for (key, stored) in shard.read().expect(NOT_POISONED).large_entities() {
                visit(key, stored);
            }
        }
    }

    /// Returns the number of row versions.
    pub(crate) fn len(&self) -> usize {
        self.versions.load(Ordering::Relaxed)
    }

    /// Returns true if the memtable is large enough to be written to `data.redb`.
    pub(crate) fn is_full(&self, limits: &BatchLimits) -> bool {
        self.percent(limits) >= 100
    }

    /// Returns true if its flush may need all the space that the disk has for one.
    pub(crate) fn needs_all_of(&self, space: Space) -> bool {
        self.len() > 0 && self.backlog().flush_bytes() >= space.max_flush_bytes
    }

    /// Returns its size, for the rules of a full disk.
    pub(crate) fn backlog(&self) -> Backlog {
        Backlog {
            rows: self.len(),
            bytes: self.bytes(),
        }
    }

    /// Returns how full the memtable is.
    pub(crate) fn percent(&self, limits: &BatchLimits) -> usize {
        self.fill_level(limits, 100) as usize
    }

    /// Like [`Self::percent`], on a scale on which a full memtable has the level `full`.
    pub(crate) fn fill_level(&self, limits: &BatchLimits, full: u32) -> u32 {
        let scale = |used: usize, limit: usize| used as u64 * u64::from(full) / limit as u64;
        let level = scale(self.len(), limits.rows).max(scale(self.bytes(), limits.bytes));
        u32::try_from(level).unwrap_or(u32::MAX)
    }

    /// Returns the size by which an idle store decides on a flush. Large entities count less,
    /// because their next write after a flush must decode and encode all their fields.
    pub(crate) fn idle_bytes(&self) -> usize {
        let large_bytes = self.large_bytes.load(Ordering::Relaxed);
        self.bytes() - large_bytes + large_bytes / IDLE_LARGE_DIVISOR
    }

    /// Returns the memory that the rows would take without compression, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn shard(&self, table: Table, number: usize) -> &RwLock<Shard> {
        &self.tables[table.index()][number]
    }
}

/// Locks a shard for a scan. Rows that arrive after the sort belong to later commits than the scan
/// reads.
fn sorted(shard: &RwLock<Shard>) -> RwLockReadGuard<'_, Shard> {
    let rows = shard.read().expect(NOT_POISONED);
    if rows.is_sorted() {
        return rows;
    }
    drop(rows);
    shard.write().expect(NOT_POISONED).sort();
    shard.read().expect(NOT_POISONED)
}

/// The first byte of a key is its partition.
fn shard_of(key: &[u8]) -> usize {
    key.first().copied().map_or(0, usize::from)
}

fn shard_at(bound: &Bound<Bytes>) -> Option<usize> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(shard_of(key)),
        Bound::Unbounded => None,
    }
}

/// An ordered scan of a memtable that copies its rows page by page.
#[derive(Debug)]
pub(crate) struct RangeScan<'a> {
    memtable: &'a Memtable,
    table: Table,
    commit: u64,
    order: Order,
    from: Bound<Bytes>,
    to: Bound<Bytes>,
    page_rows: usize,
    page: VecDeque<ScannedRow>,
    ended: bool,
}

impl RangeScan<'_> {
    /// Copies the next page, from the first shard that still has rows for the scan.
    fn read_page(&mut self) {
        let first = shard_at(&self.from).unwrap_or(0);
        let last = shard_at(&self.to).unwrap_or(PARTITIONS - 1);
        for step in 0..=last.saturating_sub(first) {
            let number = match self.order {
                Order::Ascending => first + step,
                Order::Descending => last - step,
            };
            let rows = sorted(self.memtable.shard(self.table, number));
            let bounds = [&self.from, &self.to].map(|bound| bound.as_ref().map(|key| &key[..]));
            let mut left = rows.range(bounds.into(), self.commit);
            while self.page.len() < self.page_rows
                && let Some((key, version)) = self.order.next_of(&mut left)
            {
                self.page
                    .push_back((Bytes::copy_from_slice(key), rows.owned_value(version)));
            }
            if !self.page.is_empty() {
                break;
            }
        }
        match (self.page.back(), self.order) {
            (Some((key, _)), Order::Ascending) => self.from = Bound::Excluded(key.clone()),
            (Some((key, _)), Order::Descending) => self.to = Bound::Excluded(key.clone()),
            (None, Order::Ascending | Order::Descending) => self.ended = true,
        }
        self.page_rows = (self.page_rows * 2).min(MAX_SCAN_PAGE_ROWS);
    }
}

impl Iterator for RangeScan<'_> {
    type Item = ScannedRow;

    fn next(&mut self) -> Option<ScannedRow> {
        if self.page.is_empty() && !self.ended {
            self.read_page();
        }
        self.page.pop_front()
    }
}
