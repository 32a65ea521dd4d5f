//! Encodes and hashes the row of an entity: a format byte, the hash, the fence and the fields.

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, Field, FieldKey};
use grapevine_model::{Deletions, EntityId, short_hash};
use grapevine_util::codec;

use crate::StoreError;

pub(super) const ENTITY_FORMAT: u8 = 1;
const HASH_BYTES: usize = 16;

pub(super) fn encode_entity(hash: u128, entity: &Entity) -> Result<Bytes, StoreError> {
    let mut bytes = Vec::with_capacity(256);
    bytes.push(ENTITY_FORMAT);
    bytes.extend_from_slice(&hash.to_be_bytes());
    codec::encode_into(entity, &mut bytes)?;
    Ok(bytes.into_boxed_slice().into())
}

/// Returns the share of an entity in the digest of its partition: the sum of a hash for each cell
/// of [`Entity::digested`]. That hash is the first 16 bytes of BLAKE3 over the id, the fence, the
/// key of the field and the cell. So a hidden entity has the hash 0.
pub fn entity_hash(id: &EntityId, entity: &Entity) -> Result<u128, StoreError> {
    encode_fields(id, entity, entity.fields(), &mut Vec::new())
}

/// Returns the results of [`entity_hash`] and [`encode_entity`], and encodes each cell only once.
pub(super) fn hash_and_encode(id: &EntityId, entity: &Entity) -> Result<(u128, Bytes), StoreError> {
    let mut row = Vec::with_capacity(128 + 96 * entity.field_count() + entity.value_bytes());
    let hash = encode_fields(id, entity, entity.fields(), &mut row)?;
    row[1..=HASH_BYTES].copy_from_slice(&hash.to_be_bytes());
    Ok((hash, row.into()))
}

/// Appends the head of the row of `entity`, with the hash 0, and some of its `fields`. Returns
/// their share of the hash.
pub(super) fn encode_fields<'a>(
    id: &EntityId,
    entity: &Entity,
    fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>,
    row: &mut Vec<u8>,
) -> Result<u128, StoreError> {
    row.push(ENTITY_FORMAT);
    row.extend_from_slice(&[0; HASH_BYTES]);
    codec::encode_into(&(entity.fence(), entity.field_count()), row)?;
    let mut input = Vec::with_capacity(256);
    codec::encode_into(&(id, entity.fence()), &mut input)?;
    let head_bytes = input.len();
    let is_compared = is_compared(id);
    let is_digested = entity.digest_filter();
    let mut hash = 0_u128;
    for (key, field) in fields {
        let key_start = row.len();
        codec::encode_into(key, row)?;
        let key_end = row.len();
        for (index, cell) in field.cells().enumerate() {
            let cell_start = row.len();
            codec::encode_into(cell, row)?;
            if is_compared && is_digested(key, field, cell) {
                input.truncate(head_bytes);
                input.extend_from_slice(&row[key_start..key_end]);
                input.extend_from_slice(&row[cell_start..]);
                hash = hash.wrapping_add(short_hash(&input));
            }
            if index == 0 {
                codec::encode_into(&field.conflicts().len(), row)?;
            }
        }
    }
    Ok(hash)
}

/// Returns the hash in the row of an entity, without decoding the cells; 0 if the row is too short.
pub(super) fn stored_hash(row: &[u8]) -> u128 {
    row.get(1..=HASH_BYTES)
        .and_then(|hash| <[u8; HASH_BYTES]>::try_from(hash).ok())
        .map_or(0, u128::from_be_bytes)
}

/// Returns false if the entity is in no digest, because each node deletes it on its own.
fn is_compared(id: &EntityId) -> bool {
    id.collection().rules().deletions != Deletions::Local
}
