//! Encodes and hashes the row of an entity: a format byte, the hash, the fence and the fields.

use std::ops::Range;

use bytes::Bytes;
use grapevine_crdt::raw::{Cell, Chunk, Entity, Field, FieldKey};
use grapevine_model::{Deletions, EntityId, short_hash};
use grapevine_util::codec;
use serde::Serialize;

use crate::StoreError;

pub(super) const ENTITY_FORMAT: u8 = 1;
pub(super) const HASH_BYTES: usize = 16;

pub(super) fn encode_entity(hash: u128, entity: &Entity) -> Result<Bytes, StoreError> {
    let mut bytes = Vec::with_capacity(256);
    bytes.push(ENTITY_FORMAT);
    bytes.extend_from_slice(&hash.to_be_bytes());
    codec::encode_into(entity, &mut bytes)?;
    Ok(bytes.into_boxed_slice().into())
}

/// Returns the results of [`entity_hash`] and [`encode_entity`], and encodes each cell only once.
pub(super) fn hash_and_encode(id: &EntityId, entity: &Entity) -> Result<(u128, Bytes), StoreError> {
    let capacity = 128 + 96 * entity.field_count() + entity.value_bytes();
    let mut encoding = Encoding::head(id, entity, capacity)?;
    let head_bytes = encoding.digested.len();
    let is_digested = digest_filter(id, entity);
    for chunk in entity.chunks() {
        encoding.append(chunk, &is_digested)?;
    }
    let hash = if encoding.digested.len() > head_bytes {
        short_hash(&encoding.digested)
    } else {
        0
    };
    Ok((hash, with_hash(encoding.row, hash)))
}

/// A part of the row of an entity, and the same part of the input of its hash.
#[derive(Debug)]
pub(super) struct Encoding {
    pub(super) row: Vec<u8>,
    pub(super) digested: Vec<u8>,
}

impl Encoding {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        let [row, digested] = [capacity; 2].map(Vec::with_capacity);
        Self { row, digested }
    }

    /// Encodes everything before the fields, with the hash 0.
    pub(super) fn head(
        id: &EntityId,
        entity: &Entity,
        capacity: usize,
    ) -> Result<Self, StoreError> {
        let Self {
            mut row,
            mut digested,
        } = Self::with_capacity(capacity);
        row.push(ENTITY_FORMAT);
        row.extend_from_slice(&[0; HASH_BYTES]);
        codec::encode_into(&(entity.fence(), entity.field_count()), &mut row)?;
        codec::encode_into(&(id, entity.fence()), &mut digested)?;
        Ok(Self { row, digested })
    }

    pub(super) fn append(
        &mut self,
        chunk: &Chunk,
        is_digested: &impl Fn(&FieldKey, &Field, &Cell) -> bool,
    ) -> Result<(), StoreError> {
        for (key, field) in chunk.fields() {
            let encoded_key = self.encode(key)?;
            for (index, cell) in field.cells().enumerate() {
                let encoded = self.encode(cell)?;
                if is_digested(key, field, cell) {
                    self.digested
                        .extend_from_slice(&self.row[encoded_key.clone()]);
                    self.digested.extend_from_slice(&self.row[encoded]);
                }
                if index == 0 {
                    self.encode(&field.conflicts().len())?;
                }
            }
        }
        Ok(())
    }

    fn encode(&mut self, value: &impl Serialize) -> Result<Range<usize>, StoreError> {
        let start = self.row.len();
        codec::encode_into(value, &mut self.row)?;
        Ok(start..self.row.len())
    }
}

/// Returns the hash in the row of an entity, without decoding the cells; 0 if the row is too short.
pub(super) fn stored_hash(row: &[u8]) -> u128 {
    row.get(1..=HASH_BYTES)
        .and_then(|hash| <[u8; HASH_BYTES]>::try_from(hash).ok())
        .map_or(0, u128::from_be_bytes)
}

/// Returns the row with another hash; unchanged if the row is too short.
pub(super) fn with_hash(mut row: Vec<u8>, hash: u128) -> Bytes {
    if let Some(slot) = row.get_mut(1..=HASH_BYTES) {
        slot.copy_from_slice(&hash.to_be_bytes());
    }
    row.into()
}

/// Returns the share of an entity in the digest of its partition: 0 if it is hidden, otherwise the
/// first 16 bytes of BLAKE3 over its id, its fence and the cells of [`Entity::digested`].
pub fn entity_hash(id: &EntityId, entity: &Entity) -> Result<u128, StoreError> {
    let mut bytes = Vec::with_capacity(256);
    let mut any = false;
    codec::encode_into(id, &mut bytes)?;
    codec::encode_into(&entity.fence(), &mut bytes)?;
    for (key, cell) in entity.digested().filter(|_| is_compared(id)) {
        any = true;
        codec::encode_into(&(key, cell), &mut bytes)?;
    }
    Ok(if any { short_hash(&bytes) } else { 0 })
}

/// Returns [`Entity::digest_filter`], or a filter that takes nothing if peers do not compare `id`.
pub(super) fn digest_filter(
    id: &EntityId,
    entity: &Entity,
) -> impl Fn(&FieldKey, &Field, &Cell) -> bool {
    let is_compared = is_compared(id);
    let filter = entity.digest_filter();
    move |key, field, cell| is_compared && filter(key, field, cell)
}

fn is_compared(id: &EntityId) -> bool {
    id.collection().rules().deletions != Deletions::Local
}
