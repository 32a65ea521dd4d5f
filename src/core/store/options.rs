//! The options of a store, and its identity.

use std::{path::PathBuf, time::Duration};

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{LeafId, PartitionId, PartitionSet, StoreHooks};
use uuid::Uuid;

/// The options of a store. All of them have a default, except the directory and the hooks.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The data directory. It is created if it does not exist.
    pub directory: PathBuf,
    /// The hooks of the collections.
    pub hooks: &'static StoreHooks,
    /// The cache of `data.redb` in bytes. Default 64 MiB.
    pub cache_bytes: usize,
    /// The number of rows that one transaction writes to `data.redb`. The memtable holds about
    /// twice as many. At least 1. Default 192,000.
    pub batch_rows: usize,
    /// The number of bytes that one transaction writes to `data.redb`, if they are reached before
    /// `batch_rows`. Default 64 MiB.
    pub batch_bytes: usize,
    /// The length of the writer's queue. At least 1. Default 4,096.
    pub queue_length: usize,
    /// How long a local write waits for a slot in the writer's queue before it is refused, in
    /// milliseconds. Writes of peers wait without a limit, which slows the peers down. Default
    /// 1,000.
    pub queue_wait_ms: u64,
    /// The time without a commit after which a smaller batch is written to `data.redb`, in
    /// milliseconds. Default 500.
    pub idle_apply_after_ms: u64,
    /// The least size of such a batch, in bytes. Less stays in the memtable and in the write-ahead
    /// log. A flush writes each page of `data.redb` in which a row changes, so a small one writes
    /// many times its size, which wears out an SD card. Default 8 MiB.
    pub idle_apply_bytes: usize,
    /// How long writes are refused before failed files are opened again, in milliseconds. Default
    /// 1,000.
    pub reopen_period_ms: u64,
    /// Gives the store a new id for good, because a copy of it has the same. Default false.
    pub renew_id: bool,
    /// Set on a leaf with a key. Its store id and its replica ids then prove its name.
    pub leaf: Option<LeafId>,
    /// True if that leaf has a scope. Its ids then show that too.
    pub is_scoped: bool,
    /// The limits of the history of contacts. Default 20 versions of each contact, 30 days.
    pub history: HistoryLimits,
}

impl StoreOptions {
    /// Returns the default options for a store in `directory`.
    #[must_use]
    pub fn new(directory: impl Into<PathBuf>, hooks: &'static StoreHooks) -> Self {
        Self {
            directory: directory.into(),
            hooks,
            cache_bytes: 64 * 1024 * 1024,
            batch_rows: 192_000,
            batch_bytes: 64 * 1024 * 1024,
            queue_length: 4_096,
            queue_wait_ms: 1_000,
            idle_apply_after_ms: 500,
            idle_apply_bytes: 8 * 1024 * 1024,
            reopen_period_ms: 1_000,
            renew_id: false,
            leaf: None,
            is_scoped: false,
            history: HistoryLimits::default(),
        }
    }

    /// Sets the size of the cache in bytes, and limits each of the two memtables to a quarter of
    /// it. So all memory of the store follows this one size.
    #[must_use]
    pub fn with_cache(self, cache_bytes: usize) -> Self {
        let divisor = (4 * self.batch_bytes).div_ceil(cache_bytes.max(1)).max(1);
        Self {
            cache_bytes,
            batch_rows: self.batch_rows / divisor,
            batch_bytes: self.batch_bytes / divisor,
            ..self
        }
    }

    /// Returns the limits of one batch.
    pub(super) fn batch(&self) -> BatchLimits {
        BatchLimits {
            rows: self.batch_rows.max(1),
            bytes: self.batch_bytes.max(1),
            idle_apply_after: Duration::from_millis(self.idle_apply_after_ms),
            idle_apply_bytes: self.idle_apply_bytes,
        }
    }
}

/// The limits at which a memtable is written to `data.redb`.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimits {
    pub(super) rows: usize,
    pub(super) bytes: usize,
    pub(super) idle_apply_after: Duration,
    pub(super) idle_apply_bytes: usize,
}

/// The identity of a store. It does not change while the store is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Created with the directory, or by [`StoreOptions::renew_id`].
    pub store_id: Uuid,
    /// The number of times that the store was opened, including this one.
    pub boots: u64,
    /// See [`StoreOptions::leaf`].
    pub leaf: Option<LeafId>,
}

impl Identity {
    /// Returns true if the store is that of a leaf with a scope.
    #[must_use]
    pub fn is_scoped(&self) -> bool {
        LeafId::is_scoped_store(self.store_id)
    }

    /// Returns the id of this leaf, if hubs take only its own writes to `partition`.
    pub(crate) fn resetting_leaf(&self, partition: PartitionId) -> Option<LeafId> {
        self.leaf
            .filter(|_| self.is_scoped() || PartitionSet::SYSTEM.contains(partition))
    }
}

/// The limits of the history of entities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// The maximum number of versions of an entity; 0 turns the history off.
    pub versions: usize,
    /// How long a version is kept, in milliseconds.
    pub age_ms: u64,
}

impl Default for HistoryLimits {
    /// 20 versions, 30 days.
    fn default() -> Self {
        Self {
            versions: 20,
            age_ms: 30 * 24 * 60 * 60 * 1_000,
        }
    }
}

impl HistoryLimits {
    /// Returns the time before which a version is too old at `now`.
    #[must_use]
    pub fn forgotten_before(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_unix_ms(now.unix_ms().saturating_sub(self.age_ms))
    }
}
