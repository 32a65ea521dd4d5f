//! A cache of the decoded large entities of one view of `data.redb`.
//!
//! Decoding such an entity costs far more than reading one field. A view never changes, so an
//! entry is never stale.

use std::{collections::VecDeque, sync::Mutex};

use grapevine_util::mutex::lock;

use crate::{StoreError, StoredEntity};

/// Maximum size of the rows of the cached entities, which take up to six times as much memory.
const MAX_ROW_BYTES: usize = 16 * 1024 * 1024;

/// The key of a row, its length and its entity. The most recently used is the first.
#[derive(Default)]
pub(super) struct EntityCache(Mutex<VecDeque<(Vec<u8>, usize, StoredEntity)>>);

impl EntityCache {
    /// Returns the entity in the row `key`, which has `length` bytes.
    pub(super) fn get_or_read(
        &self,
        key: &[u8],
        length: usize,
        read: impl FnOnce() -> Result<StoredEntity, StoreError>,
    ) -> Result<StoredEntity, StoreError> {
        let cached = lock(&self.0)
            .iter()
            .find(|(cached, ..)| cached == key)
            .map(|(.., stored)| stored.clone());
        let stored = cached.map_or_else(read, Ok)?;
        if stored.entity.is_large() && length <= MAX_ROW_BYTES {
            let mut entries = lock(&self.0);
            let mut bytes = 0;
            entries.retain(|(other, ..)| other != key);
            entries.push_front((key.to_vec(), length, stored.clone()));
            let fitting = entries
                .iter()
                .take_while(|(_, length, _)| {
                    bytes += length;
                    bytes <= MAX_ROW_BYTES
                })
                .count();
            let evicted = entries.split_off(fitting);
            // Freeing takes milliseconds.
            drop(entries);
            drop(evicted);
        }
        Ok(stored)
    }
}
