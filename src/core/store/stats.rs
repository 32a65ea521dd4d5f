//! Counters and histograms of the store's threads since the store was opened.

use std::time::Duration;

use grapevine_telemetry::{counters, metrics::Exposition};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::kernel::GcStats;

counters! {
    /// The counters of the store since it was opened.
    pub struct StoreStats {
        /// Local writes and writes from peers that the writer has processed.
        pub steps: u64 => "grapevine_store_steps",
        /// Commits appended to the write-ahead log.
        pub commits: u64 => "grapevine_store_commits",
        /// Commits that failed.
        pub failed_commits: u64 => "grapevine_store_failed_commits",
        /// Batches written to data.redb.
        pub applied_batches: u64 => "grapevine_store_batches",
        /// Rows written to data.redb.
        pub applied_rows: u64 => "grapevine_store_batch_rows",
        /// Times that the writer thread waited for a flush.
        pub waits_for_space: u64 => "grapevine_store_waits_for_space",
        /// Reads of data.redb that missed the page cache.
        pub disk_reads: u64 => "grapevine_store_disk_reads",
        /// The sum of the durations of those reads.
        pub disk_read_time: Duration,
        /// Times that the files were opened again after an error.
        pub reopens: u64 => "grapevine_store_reopens",
        /// Times that `data.redb` was damaged, and was rebuilt. More than 0 is an alarm.
        pub corruptions: u64,
        /// Times that an entity had a write whose dot names another write too. More than 0 is an
        /// alarm: there is a bug, a damaged file, or two processes that wrote under one replica id.
        pub clashes: u64,
        /// The deleted data that was garbage-collected.
        pub collected: GcStats,
    }
}

impl StoreStats {
    /// Adds the metrics that are not plain counts.
    pub(super) fn measure_others(&self, out: &mut Exposition) {
        let help = "Time that those reads took";
        out.count_seconds(
            "grapevine_store_disk_read_seconds",
            help,
            self.disk_read_time,
        );
        let kind = |kind: &str, number| (vec![("kind", kind.to_owned())], number);
        out.counts(
            "grapevine_collection_cells",
            "Garbage-collected cells: tombstones of fields, removals of entities, values of deleted entities, and requests that counters have forgotten",
            [
                kind("tombstones", self.collected.tombstones),
                kind("removals", self.collected.removals),
                kind("values", self.collected.values),
                kind("requests", self.collected.requests),
            ],
        );
    }
}

/// Histograms since the store was opened.
#[derive(Debug)]
pub(crate) struct StoreHistograms {
    /// The time to append a commit to the write-ahead log, durably (seconds).
    pub(crate) commit_seconds: Histogram,
    /// The number of operations in a commit.
    pub(crate) commit_steps: Histogram,
    /// The time to write a batch to `data.redb`, durably (seconds).
    pub(crate) batch_seconds: Histogram,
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

impl StoreHistograms {
    pub(super) fn measure(&self, out: &mut Exposition) {
        let name = "grapevine_store_commit_duration_seconds";
        let help = "Duration of a commit to the write-ahead log, including fsync";
        out.histogram(name, help, &self.commit_seconds);
        let help = "Writes per commit";
        out.histogram("grapevine_store_commit_steps", help, &self.commit_steps);
        let name = "grapevine_store_batch_duration_seconds";
        let help = "Duration of a batch written to data.redb, including fsync";
        out.histogram(name, help, &self.batch_seconds);
    }
}
