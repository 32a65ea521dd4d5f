//! A cache of the decoded large entities of one view of `data.redb`.
//!
//! Decoding such an entity costs far more than reading one field. A view never changes, so an
//! entry is never stale.

use std::sync::Mutex;

use grapevine_util::mutex::lock;
use lru::LruCache;

use crate::{StoreError, StoredEntity};

/// Maximum size of the rows of the cached entities, which take up to six times as much memory. A
/// longer row is cached alone.
const MAX_ROW_BYTES: usize = 16 * 1024 * 1024;

#[derive(Default)]
pub(crate) struct EntityCache(Mutex<Entries>);

impl EntityCache {
    /// Returns the entity in the row `key`.
    pub(crate) fn get_or_read(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<StoredEntity, StoreError>,
    ) -> Result<StoredEntity, StoreError> {
        if let Some(entry) = lock(&self.0).by_key.get(key) {
            return Ok(entry.clone());
        }
        let stored = read()?;
        if stored.entity.is_large() {
            self.insert(key, stored.clone());
        }
        Ok(stored)
    }

    /// Adds the entity that the view has in the row `key`.
    pub(crate) fn insert(&self, key: &[u8], stored: StoredEntity) {
        let evicted = lock(&self.0).insert(key, stored);
        // Freeing takes milliseconds, so it happens without the lock.
        drop(evicted);
    }
}

struct Entries {
    by_key: LruCache<Vec<u8>, StoredEntity>,
    /// The sum over all entries.
    row_bytes: usize,
}

impl Default for Entries {
    fn default() -> Self {
        Self {
            by_key: LruCache::unbounded(),
            row_bytes: 0,
        }
    }
}

impl Entries {
    /// Adds an entry, and returns those that it has evicted.
    fn insert(&mut self, key: &[u8], entry: StoredEntity) -> Vec<StoredEntity> {
        // Two threads can read the same row at the same time.
        if !self.by_key.contains(key) {
            self.row_bytes += entry.row_bytes;
            self.by_key.put(key.to_vec(), entry);
        }
        let mut evicted = Vec::new();
        while self.row_bytes > MAX_ROW_BYTES
            && self.by_key.len() > 1
            && let Some((_, oldest)) = self.by_key.pop_lru()
        {
            self.row_bytes -= oldest.row_bytes;
            evicted.push(oldest);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_evicts_the_least_recently_used_entity() {
        let half = || StoredEntity {
            row_bytes: MAX_ROW_BYTES / 2,
            ..StoredEntity::default()
        };
        let cache = EntityCache::default();
        let is_cached = |key| cache.get_or_read(key, || Err(StoreError::Closed)).is_ok();
        for key in [b"a", b"b", b"b"] {
            lock(&cache.0).insert(key, half());
        }
        assert!(is_cached(b"a"));
        lock(&cache.0).insert(b"c", half());
        assert!(is_cached(b"a") && !is_cached(b"b") && is_cached(b"c"));
    }
}
