//! Encodes and hashes the row of an entity. A row is plain or compressed:
//!
//! ```text
//! plain:       1, hash, entity
//! compressed:  2, hash, length of the entity (4 bytes), entity as one block of LZ4
//! ```
//!
//! All cells of one write have the same time, replica, sequence number and context. Together these
//! are longer than most values, and LZ4 stores them once.
//!
//! Hashes, limits, quotas and budgets count the plain row. So compression changes no result.
//!
//! The rows of 0.5.0 are all plain. They stay so until their entity changes, or `compact` runs.

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, Field, FieldKey};
use grapevine_model::{Deletions, EntityId, short_hash};
use grapevine_util::codec::{self, CodecError};
use lz4_flex::block;

use crate::{StoreError, Table, files::data::long_values::MAX_PLAIN_BYTES};

const PLAIN_FORMAT: u8 = 1;
const COMPRESSED_FORMAT: u8 = 2;
const HASH_BYTES: usize = 16;
/// The length of the format byte and the hash.
const HEADER_BYTES: usize = 1 + HASH_BYTES;

/// An entity with fewer fields, such as a key-value, repeats too little to be compressed.
const MIN_COMPRESSED_FIELDS: usize = 3;

/// A stored entity: its share of the digest, and its cells.
#[derive(Clone, Debug, Default)]
pub struct StoredEntity {
    pub(crate) hash: u128,
    pub(crate) entity: Entity,
    /// The length of its plain row.
    pub(crate) row_bytes: usize,
    /// The memory that the changes of a large entity have taken since its row was decoded.
    pub(crate) copied_bytes: usize,
}

pub(super) fn encode_entity(hash: u128, entity: &Entity) -> Result<Bytes, StoreError> {
    let mut row = Vec::with_capacity(256);
    row.push(PLAIN_FORMAT);
    row.extend_from_slice(&hash.to_be_bytes());
    codec::encode_into(entity, &mut row)?;
    Ok(compress(row, entity))
}

pub(super) fn decode_entity(row: &[u8]) -> Result<StoredEntity, StoreError> {
    let entity = match compressed_block(row) {
        Some((length, block)) => decompress(length, block).and_then(|bytes| codec::decode(&bytes)),
        None => codec::decode_versioned(PLAIN_FORMAT, row)
            .map(|(_hash, entity): ([u8; HASH_BYTES], _)| entity),
    };
    let entity = entity.map_err(|source| StoreError::Row {
        table: Table::Entities.name(),
        source,
    })?;
    Ok(StoredEntity {
        hash: stored_hash(row),
        entity,
        row_bytes: plain_length(row),
        copied_bytes: 0,
    })
}

/// Returns the length that the row of an entity has without compression.
pub(super) fn plain_length(row: &[u8]) -> usize {
    compressed_block(row).map_or(row.len(), |(length, _)| length.saturating_add(HEADER_BYTES))
}

/// Returns the shorter form of `row`, which is the plain row of `entity`.
fn compress(row: Vec<u8>, entity: &Entity) -> Bytes {
    // The file compresses a longer row with zstd.
    if entity.field_count() >= MIN_COMPRESSED_FIELDS && row.len() <= MAX_PLAIN_BYTES {
        let block = block::compress_prepend_size(&row[HEADER_BYTES..]);
        if HEADER_BYTES + block.len() < row.len() {
            let hash = &row[1..HEADER_BYTES];
            return [&[COMPRESSED_FORMAT], hash, &block].concat().into();
        }
    }
    row.into_boxed_slice().into()
}

/// Returns the length of the entity in a compressed row, and its block. `None` for other rows.
fn compressed_block(row: &[u8]) -> Option<(usize, &[u8])> {
    let rest = row.strip_prefix(&[COMPRESSED_FORMAT])?.get(HASH_BYTES..)?;
    block::uncompressed_size(rest).ok()
}

fn decompress(length: usize, block: &[u8]) -> Result<Vec<u8>, CodecError> {
    // A damaged length must not decide how much memory is allocated.
    if length <= MAX_PLAIN_BYTES
        && let Ok(bytes) = block::decompress(block, length)
        && bytes.len() == length
    {
        return Ok(bytes);
    }
    Err(CodecError::Decode("invalid block of LZ4".to_owned()))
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
    Ok((hash, compress(row, entity)))
}

/// Appends the head of the plain row of `entity`, with the hash 0, and some of its `fields`.
/// Returns their share of the hash.
pub(super) fn encode_fields<'a>(
    id: &EntityId,
    entity: &Entity,
    fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>,
    row: &mut Vec<u8>,
) -> Result<u128, StoreError> {
    row.push(PLAIN_FORMAT);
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

/// Returns true if the entity of a row is hidden or in no digest, without decoding the cells.
pub(super) fn is_hidden(row: &[u8]) -> bool {
    stored_hash(row) == 0
}

/// Returns false if the entity is in no digest, because each node deletes it on its own.
fn is_compared(id: &EntityId) -> bool {
    id.collection().rules().deletions != Deletions::Local
}
