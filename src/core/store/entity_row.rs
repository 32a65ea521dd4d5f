//! Encodes and hashes the row of an entity:
//!
//! ```text
//! short:       3, hash (16 bytes), plain length, cells
//! compressed:  4, hash, plain length, length of the cells (4 bytes), cells as one block of LZ4
//! ```
//!
//! The cells are in the [shared encoding](grapevine_model::cell_codec). Hashes, limits, quotas and
//! budgets count the [plain one](crate::old_formats), in which each cell stands alone. So they do
//! not depend on the format of a row, and a write can update them from the fields that it changes.

use std::{collections::BTreeSet, ops::RangeInclusive};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, Field, FieldKey};
use grapevine_model::{
    Deletions, EntityId,
    cell_codec::{Decoder, Encoder},
    short_hash,
};
use grapevine_util::codec::{self, CodecError};
use lz4_flex::block;

use crate::{StoreError, Table, old_formats};

const FORMAT: u8 = 3;
const COMPRESSED_FORMAT: u8 = 4;
pub(crate) const HASH_BYTES: usize = 16;
/// The length of the format byte and the hash.
pub(crate) const HEADER_BYTES: usize = 1 + HASH_BYTES;

/// The lengths of the rows that are compressed. A shorter one has little text, and LZ4 would cost
/// more than all its encoding. The file compresses a longer one with zstd.
const COMPRESSED_BYTES: RangeInclusive<usize> = 512..=256 * 1_024;

/// An entity with fewer fields, such as a key-value, is not compressed: it may be a part of a photo.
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

/// A version of an entity, and the only fields in which the next one differs.
#[derive(Debug)]
pub(crate) struct FieldChange {
    pub(crate) before: StoredEntity,
    /// The fields of the merged cells.
    pub(crate) keys: BTreeSet<FieldKey>,
    /// The fields in whose values masks have erased members.
    pub(crate) erased: BTreeSet<FieldKey>,
}

impl FieldChange {
    /// Returns the fields that differ.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &FieldKey> {
        self.keys.union(&self.erased)
    }

    /// Returns false if the change to `after` alters the hashes of the other fields too: a removal
    /// that hides an entity takes all its fields out of the digest.
    pub(crate) fn keeps_other_hashes(&self, after: &Entity) -> bool {
        let is_removed = |entity: &Entity| !entity.is_visible() && !entity.removed().is_empty();
        !is_removed(&self.before.entity) && !is_removed(after)
    }
}

impl StoredEntity {
    /// Hashes and measures the fields of `change`, or all. Also returns their plain length.
    pub(crate) fn new(
        id: &EntityId,
        entity: &Entity,
        change: Option<&FieldChange>,
    ) -> Result<(Self, usize), StoreError> {
        let mut stored = Self {
            entity: entity.clone(),
            ..Self::default()
        };
        let Some(change) = change else {
            (stored.hash, stored.row_bytes) = measure(id, entity, entity.fields())?;
            let bytes = stored.row_bytes;
            return Ok((stored, bytes));
        };
        let changed = |entity: &Entity| {
            let fields = change.fields();
            measure(
                id,
                entity,
                fields.filter_map(|key| Some((key, entity.field(key)?))),
            )
        };
        let (old_hash, old_bytes) = changed(&change.before.entity)?;
        let (hash, bytes) = changed(entity)?;
        stored.hash = change.before.hash.wrapping_sub(old_hash).wrapping_add(hash);
        stored.row_bytes = (change.before.row_bytes + bytes).saturating_sub(old_bytes);
        Ok((stored, bytes))
    }

    /// Returns its row.
    pub(crate) fn encode(&self) -> Result<Bytes, StoreError> {
        /// Enough for most names, with their flags and lengths.
        const FIELD_BYTES: usize = 24;
        let entity = &self.entity;
        let capacity = 96 + FIELD_BYTES * entity.field_count() + entity.value_bytes();
        let mut row = Vec::with_capacity(capacity);
        row.push(FORMAT);
        row.extend_from_slice(&self.hash.to_be_bytes());
        codec::encode_into(&self.row_bytes, &mut row)?;
        let cells_start = row.len();
        Encoder::new(&mut row).entity(entity)?;
        if entity.field_count() >= MIN_COMPRESSED_FIELDS && COMPRESSED_BYTES.contains(&row.len()) {
            let block = block::compress_prepend_size(&row[cells_start..]);
            if cells_start + block.len() < row.len() {
                row[0] = COMPRESSED_FORMAT;
                row.truncate(cells_start);
                row.extend(block);
            }
        }
        Ok(row.into())
    }
}

/// Decodes a row of this release or of an earlier one.
pub(super) fn decode_entity(row: &[u8]) -> Result<StoredEntity, StoreError> {
    let decode = |cells: &[u8]| {
        let mut decoder = Decoder::new(cells);
        let entity = decoder.entity()?;
        decoder.finish().map(|()| entity)
    };
    let entity = match split(row) {
        Some((FORMAT, _, cells)) => decode(cells),
        Some((_, _, block)) => decompress(block).and_then(|cells| decode(&cells)),
        None => old_formats::decode_entity(row),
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

/// Returns the length that the row of an entity has in the plain encoding.
pub(super) fn plain_length(row: &[u8]) -> usize {
    split(row).map_or_else(|| old_formats::plain_length(row), |(_, length, _)| length)
}

/// Returns the format, the plain length and the cells. `None` for a row of an earlier release.
fn split(row: &[u8]) -> Option<(u8, usize, &[u8])> {
    let (&[format @ (FORMAT | COMPRESSED_FORMAT), ..], mut rest) =
        row.split_first_chunk::<HEADER_BYTES>()?
    else {
        return None;
    };
    Some((format, codec::decode_front(&mut rest).ok()?, rest))
}

/// Decompresses a block of LZ4 that begins with the length of its content.
pub(crate) fn decompress(block: &[u8]) -> Result<Vec<u8>, CodecError> {
    // A damaged length must not decide how much memory is allocated.
    if let Ok((length, block)) = block::uncompressed_size(block)
        && length <= *COMPRESSED_BYTES.end()
        && let Ok(bytes) = block::decompress(block, length)
        && bytes.len() == length
    {
        return Ok(bytes);
    }
    Err(CodecError::Decode("invalid block of LZ4".to_owned()))
}

/// Returns the share of an entity in the digest of its partition: the sum of a hash for each cell
/// of [`Entity::digested`]. That hash is the first 16 bytes of BLAKE3 over the id, the fence, the
/// key of the field and the cell, in the plain encoding. So a hidden entity has the hash 0.
pub fn entity_hash(id: &EntityId, entity: &Entity) -> Result<u128, StoreError> {
    measure(id, entity, entity.fields()).map(|(hash, _)| hash)
}

/// Returns the hash and the length of a plain row of `entity` that has only these `fields`.
fn measure<'a>(
    id: &EntityId,
    entity: &Entity,
    fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>,
) -> Result<(u128, usize), StoreError> {
    let mut input = Vec::with_capacity(256);
    codec::encode_into(id, &mut input)?;
    let id_end = input.len();
    codec::encode_into(&entity.fence(), &mut input)?;
    let fence_end = input.len();
    let mut length = HEADER_BYTES + fence_end - id_end + codec::encoded_len(&entity.field_count())?;
    let is_compared = is_compared(id);
    let is_digested = entity.digest_filter();
    let mut hash = 0_u128;
    for (key, field) in fields {
        input.truncate(fence_end);
        codec::encode_into(key, &mut input)?;
        let key_end = input.len();
        length += key_end - fence_end + codec::encoded_len(&field.conflicts().len())?;
        for cell in field.cells() {
            input.truncate(key_end);
            codec::encode_into(cell, &mut input)?;
            length += input.len() - key_end;
            if is_compared && is_digested(key, field, cell) {
                hash = hash.wrapping_add(short_hash(&input));
            }
        }
    }
    Ok((hash, length))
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
