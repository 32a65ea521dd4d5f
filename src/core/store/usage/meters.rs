//! The current usage of the prefixes that were used last.

use std::sync::{Arc, Mutex};

use grapevine_model::{PrefixIndex, Usage};
use grapevine_util::mutex::lock;
use lru::LruCache;

use super::changes::UsageChange;

/// The maximum number of meters. A prefix that has lost its meter needs another scan.
const MAX_METERS: usize = 100_000;

/// The usage of one prefix. Keep it only for one request, because the store may stop updating it.
#[derive(Debug, Default)]
pub struct UsageMeter {
    prefix: String,
    pub(crate) usage: Mutex<Usage>,
    /// True if `usage` includes the scan. It is locked during the scan.
    pub(crate) is_complete: Arc<tokio::sync::Mutex<bool>>,
}

impl UsageMeter {
    /// Returns the prefix, as [`grapevine_model::counts_for`] reads it.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the usage after the last commit.
    #[must_use]
    pub fn usage(&self) -> Usage {
        *lock(&self.usage)
    }
}

/// All meters of a store.
#[derive(Debug)]
pub(crate) struct UsageMeters {
    meters: LruCache<String, Arc<UsageMeter>>,
    index: PrefixIndex,
}

impl Default for UsageMeters {
    fn default() -> Self {
        Self {
            // A cache with a capacity would allocate all of it at once.
            meters: LruCache::unbounded(),
            index: PrefixIndex::default(),
        }
    }
}

impl UsageMeters {
    pub(crate) fn is_empty(&self) -> bool {
        self.meters.is_empty()
    }

    pub(crate) fn get_or_insert(&mut self, prefix: &str) -> Arc<UsageMeter> {
        if let Some(meter) = self.meters.get(prefix) {
            return Arc::clone(meter);
        }
        if self.meters.len() == MAX_METERS {
            self.meters.pop_lru();
        }
        let meter = Arc::new(UsageMeter {
            prefix: prefix.to_owned(),
            ..UsageMeter::default()
        });
        self.index.insert(prefix);
        self.meters.put(prefix.to_owned(), Arc::clone(&meter));
        meter
    }

    pub(crate) fn apply(&self, changes: &[UsageChange]) {
        for change in changes {
            for prefix in self.index.candidates(change.collection, &change.key) {
                if let Some(meter) = self.meters.peek(&*prefix) {
                    *lock(&meter.usage) += change.difference;
                }
            }
        }
    }
}
