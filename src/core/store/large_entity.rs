//! A large entity in the memtable, such as a long map, or a counter with the slots of many starts.
//!
//! A write usually changes few fields. So the memtable keeps the entity decoded, and a new version
//! shares the other fields with the version before. The hash and the length of the row are sums
//! over the fields, so a write encodes only those that it changes.
//!
//! A decoded entity takes about five times the size of its plain row. A flush moves it to a cache,
//! which lasts until the next flush. After that, the first request decodes the row again.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, FieldKey};
use grapevine_model::EntityId;

use crate::{StoreError, StoredEntity, entity_row};

/// The approximate memory of a decoded field, besides its value.
const FIELD_BYTES: usize = 320;

/// The approximate memory of the branches and the dots that a change of one field copies.
const PATH_BYTES: usize = 3 * 1024;

/// A version counts for at most this much memory, or for the bytes that it has encoded. Otherwise
/// the largest maps would fill the memtable with each write.
const MAX_COUNTED_BYTES: usize = 24 * 1024 * 1024;

/// A version of an entity, and the only fields in which the next one differs.
#[derive(Debug)]
pub(crate) struct FieldChange {
    pub(crate) before: StoredEntity,
    /// The fields of the merged cells.
    pub(crate) keys: BTreeSet<FieldKey>,
    /// The fields in whose values masks have erased members.
    pub(crate) erased: BTreeSet<FieldKey>,
}

/// One version of an entity with many fields.
#[derive(Debug)]
pub struct LargeEntity {
    pub(crate) stored: StoredEntity,
    /// The bytes that were encoded and hashed for this version.
    pub(crate) work_bytes: usize,
}

impl LargeEntity {
    /// Hashes the fields of `change`, or all. `copied_bytes` is that of the version before.
    pub(crate) fn new(
        id: &EntityId,
        entity: &Entity,
        copied_bytes: usize,
        change: Option<&FieldChange>,
    ) -> Result<Self, StoreError> {
        let mut stored = StoredEntity {
            entity: entity.clone(),
            copied_bytes,
            ..StoredEntity::default()
        };
        let mut encoded = Vec::new();
        // A removal that hides an entity takes all its fields out of the digest.
        let is_removed = |entity: &Entity| !entity.is_visible() && !entity.removed().is_empty();
        if let Some(FieldChange {
            before,
            keys,
            erased,
        }) = change
            && !is_removed(&before.entity)
            && !is_removed(entity)
        {
            let encode = |entity: &Entity, bytes: &mut Vec<u8>| {
                let fields = keys
                    .union(erased)
                    .filter_map(|key| Some((key, entity.field(key)?)));
                entity_row::encode_fields(id, entity, fields, bytes)
            };
            let mut replaced = Vec::new();
            stored.hash = before
                .hash
                .wrapping_sub(encode(&before.entity, &mut replaced)?)
                .wrapping_add(encode(entity, &mut encoded)?);
            stored.row_bytes = (before.row_bytes + encoded.len()).saturating_sub(replaced.len());
            let copied: usize = keys
                .union(erased)
                .flat_map(|key| before.entity.copied_with(key))
                .flat_map(|(_, field)| field.cells())
                .map(|cell| FIELD_BYTES + cell.value.size())
                .sum();
            stored.copied_bytes += copied + encoded.len() + PATH_BYTES * keys.len();
        } else {
            stored.hash = entity_row::encode_fields(id, entity, entity.fields(), &mut encoded)?;
            stored.row_bytes = encoded.len();
            stored.copied_bytes += decoded_bytes(&stored);
        }
        let work_bytes = encoded.len();
        Ok(Self { stored, work_bytes })
    }

    /// Returns the row, as `data.redb` stores it.
    pub(crate) fn to_row(&self) -> Bytes {
        entity_row::encode_entity(self.stored.hash, &self.stored.entity)
            .expect("each field was encoded before")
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
