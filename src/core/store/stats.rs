//! Counters and histograms of the store's threads since the store was opened.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::{files::disk_reads::DiskReads, kernel::GcStats};

/// Counters since the store was opened. They are not read as one consistent set.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) steps: AtomicU64,
    pub(super) commits: AtomicU64,
    pub(super) failed_commits: AtomicU64,
    pub(super) applied_batches: AtomicU64,
    pub(super) applied_rows: AtomicU64,
    pub(super) waits_for_space: AtomicU64,
    pub(super) recoveries: AtomicU64,
    pub(super) clashes: AtomicU64,
    pub(super) tombstones_collected: AtomicU64,
    pub(super) removals_collected: AtomicU64,
    pub(super) values_collected: AtomicU64,
    pub(super) requests_collected: AtomicU64,
    pub(super) histograms: StoreHistograms,
}

impl Counters {
    pub(super) fn add(counter: &AtomicU64, by: u64) {
        counter.fetch_add(by, Ordering::Relaxed);
    }

    pub(super) fn collected(&self, more: GcStats) {
        Self::add(&self.tombstones_collected, more.tombstones);
        Self::add(&self.removals_collected, more.removals);
        Self::add(&self.values_collected, more.values);
        Self::add(&self.requests_collected, more.requests);
    }

    pub(super) fn read(&self, reads: &DiskReads) -> StoreStats {
        let (disk_reads, disk_read_time) = reads.totals();
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        StoreStats {
            steps: read(&self.steps),
            commits: read(&self.commits),
            failed_commits: read(&self.failed_commits),
            applied_batches: read(&self.applied_batches),
            applied_rows: read(&self.applied_rows),
            waits_for_space: read(&self.waits_for_space),
            disk_reads,
            disk_read_time,
            recoveries: read(&self.recoveries),
            clashes: read(&self.clashes),
            collected: GcStats {
                tombstones: read(&self.tombstones_collected),
                removals: read(&self.removals_collected),
                values: read(&self.values_collected),
                requests: read(&self.requests_collected),
            },
        }
    }
}

/// The counters of the store since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Local writes and operations of peers that were decided, with any result.
    pub steps: u64,
    /// Durable group commits, which are records in the write-ahead log.
    pub commits: u64,
    /// Group commits that failed.
    pub failed_commits: u64,
    /// Transactions that wrote a batch to `data.redb`.
    pub applied_batches: u64,
    /// Rows in those transactions.
    pub applied_rows: u64,
    /// The number of times that the writer waited for space in the memtable.
    pub waits_for_space: u64,
    /// Reads of `data.redb` that missed the page cache of the operating system.
    pub disk_reads: u64,
    /// The sum of the durations of those reads.
    pub disk_read_time: Duration,
    /// The number of times that the files were reopened after an error.
    pub recoveries: u64,
    /// Cells of peers that differ from a stored cell with the same dot. More than 0 is an alarm:
    /// there is a bug, a damaged file, or two processes that wrote under one replica id.
    pub clashes: u64,
    /// The deleted data that was garbage-collected.
    pub collected: GcStats,
}

/// Histograms since the store was opened. Cheap to clone; all clones share their data.
#[derive(Clone, Debug)]
pub struct StoreHistograms {
    /// The time to append a group to the write-ahead log, durably (seconds).
    pub commit_seconds: Histogram,
    /// The number of operations in a committed group.
    pub commit_steps: Histogram,
    /// The time to write a batch to `data.redb`, durably (seconds).
    pub batch_seconds: Histogram,
}

impl Default for StoreHistograms {
    fn default() -> Self {
        Self {
            // 0.1 ms to 3.3 s.
            commit_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 16)),
            commit_steps: Histogram::new(exponential_buckets(1.0, 2.0, 13)),
            // 1 ms to 33 s.
            batch_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
        }
    }
}
