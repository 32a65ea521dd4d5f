//! A cache of decoded entities with many fields, such as large maps.
//!
//! Decoding such an entity costs far more than reading or changing one field. The key of an entry
//! is the whole encoded row, so an entry is never stale and nothing must invalidate it.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LARGE_ENTITY_FIELDS};

/// The row of a large entity is longer than this.
const MIN_ROW_BYTES: usize = 16 * LARGE_ENTITY_FIELDS;

/// Maximum size of the cached rows, if they are more than two. Their entities take up to six times as much memory.
const MAX_ROW_BYTES: usize = 16 * 1024 * 1024;

type Entries = VecDeque<(Bytes, StoredEntity)>;

/// Rows with their entities, the most recently used first.
#[derive(Default)]
pub struct EntityCache(Mutex<Entries>);

impl core::fmt::Debug for EntityCache {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("EntityCache").finish_non_exhaustive()
    }
}

impl EntityCache {
    /// Returns the entity that `row` encodes, if the cache has it.
    pub(crate) fn get(&self, row: &Bytes) -> Option<StoredEntity> {
        if row.len() < MIN_ROW_BYTES {
            return None;
        }
        let mut entries = self.entries();
        let is_row = |other: &Bytes| other.as_ptr_range() == row.as_ptr_range() || other == row;
        let index = entries.iter().position(|(other, _)| is_row(other))?;
        let entry = entries.remove(index)?;
        let stored = entry.1.clone();
        entries.push_front(entry);
        Some(stored)
    }

    /// Adds the entity that `row` encodes, if it has many fields.
    pub(crate) fn insert(&self, row: &Bytes, stored: &StoredEntity) {
        if stored.entity.fields().len() < LARGE_ENTITY_FIELDS || row.len() > MAX_ROW_BYTES {
            return;
        }
        let mut entries = self.entries();
        entries.retain(|(other, _)| other != row);
        entries.push_front((row.clone(), stored.clone()));
        let mut bytes = 0;
        let fitting = entries.iter().take_while(|(row, _)| {
            bytes += row.len();
            bytes <= MAX_ROW_BYTES
        });
        // A reader of the version before must not evict the current one.
        let fitting = fitting.count().max(2).min(entries.len());
        let evicted = entries.split_off(fitting);
        // Freeing takes milliseconds.
        drop(entries);
        drop(evicted);
    }

    /// Removes an entity that is about to change, so that the change needs no copy of it.
    pub(crate) fn remove(&self, stored: &StoredEntity) {
        if stored.entity.fields().len() >= LARGE_ENTITY_FIELDS {
            let is_other = |other: &StoredEntity| !other.entity.shares_fields(&stored.entity);
            self.entries().retain(|(_, other)| is_other(other));
        }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A stored entity: its share of the digest, and its cells.
#[derive(Clone, Default)]
pub(crate) struct StoredEntity {
    pub(crate) hash: u128,
    pub(crate) entity: Entity,
}
