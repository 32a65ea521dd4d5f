//! A large entity in the memtable, such as a long map, or a counter with the slots of many starts.
//!
//! A write usually changes few fields. So the memtable keeps the entity decoded, and a new version
//! shares the other fields with the version before. Only a flush encodes the whole row.
//!
//! A decoded entity takes about five times the size of its plain row. A flush moves it to a cache,
//! which lasts until the next flush. After that, the first request decodes the row again.

use bytes::Bytes;

use crate::{StoredEntity, entity_row::FieldChange};

/// The approximate memory of a decoded field, besides its value.
const FIELD_BYTES: usize = 320;

/// The approximate memory of the branches and the dots that a change of one field copies.
const PATH_BYTES: usize = 3 * 1024;

/// A version counts for at most this much memory, or for the bytes that it has encoded. Otherwise
/// the largest maps would fill the memtable with each write.
const MAX_COUNTED_BYTES: usize = 24 * 1024 * 1024;

/// One version of an entity with many fields.
#[derive(Debug)]
pub struct LargeEntity {
    pub(crate) stored: StoredEntity,
    /// The bytes that were encoded and hashed for this version.
    pub(crate) work_bytes: usize,
}

impl LargeEntity {
    /// Takes the result of [`StoredEntity::new`]. `copied_bytes` is that of the version before.
    pub(crate) fn new(
        mut stored: StoredEntity,
        work_bytes: usize,
        copied_bytes: usize,
        change: Option<&FieldChange>,
    ) -> Self {
        let copied_now = change.map_or_else(
            || decoded_bytes(&stored),
            |change| {
                let copied = change
                    .fields()
                    .flat_map(|key| change.before.entity.copied_with(key))
                    .flat_map(|(_, field)| field.cells())
                    .map(|cell| FIELD_BYTES + cell.value.size());
                copied.sum::<usize>() + work_bytes + PATH_BYTES * change.keys.len()
            },
        );
        stored.copied_bytes = copied_bytes + copied_now;
        Self { stored, work_bytes }
    }

    /// Returns the row, as `data.redb` stores it.
    pub(crate) fn to_row(&self) -> Bytes {
        self.stored.encode().expect("each field was encoded before")
    }

    /// Returns the approximate memory of this version. It leaves out the fields that it shares
    /// with an `earlier` one.
    pub(crate) fn memory_bytes(&self, earlier: Option<&Self>) -> usize {
        earlier
            .and_then(|earlier| {
                self.stored
                    .copied_bytes
                    .checked_sub(earlier.stored.copied_bytes)
            })
            .filter(|bytes| *bytes > 0)
            .unwrap_or(usize::MAX)
            .min(decoded_bytes(&self.stored))
            .min(MAX_COUNTED_BYTES)
            .max(self.work_bytes)
    }
}

fn decoded_bytes(stored: &StoredEntity) -> usize {
    stored.row_bytes + FIELD_BYTES * stored.entity.field_count()
}
