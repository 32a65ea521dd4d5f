//! A large entity in the memtable, such as a long map, or a counter with the slots of many starts.
//!
//! A write usually changes one [`Chunk`] of its fields. So the memtable keeps the entity decoded,
//! with the encoding of each chunk, and a new version shares all others with the version before.
//! The row is put together only for `data.redb` and for scans.
//!
//! BLAKE3 hashes its input as a tree. A version keeps the hashes of the subtrees, so the next one
//! hashes only the part of the input that has changed or moved.
//!
//! Law: the row and the hash are those of `entity_row::encode_entity` and `entity_row::entity_hash`.

use std::sync::Arc;

use blake3::hazmat::{self, ChainingValue, HasherExt as _, Mode};
use bytes::Bytes;
use grapevine_crdt::raw::{Chunk, Entity};
use grapevine_model::{EntityId, short_hash, shorten};

use crate::{
    StoreError,
    entity_row::{self, Encoding},
};

/// The length of the input of a subtree. It must be a power of two, and at least 1 KiB.
const SUBTREE_BYTES: usize = 8 * 1024;

/// The approximate memory of a decoded field, besides its value.
const FIELD_BYTES: usize = 256;

/// A version counts for at most this much memory, or for its row if that is longer. Otherwise the
/// largest maps would fill the memtable with each write.
const MAX_COUNTED_BYTES: usize = 24 * 1024 * 1024;

/// One version of an entity with many fields.
#[derive(Debug, Default)]
pub struct LargeEntity {
    pub(crate) hash: u128,
    pub(crate) entity: Entity,
    /// The head of the row, and then one for each chunk.
    segments: Vec<Segment>,
    subtrees: Vec<ChainingValue>,
    /// The bytes of the row that this version does not share with the one before.
    new_bytes: usize,
    /// The bytes that were encoded or hashed for this version, whichever are more.
    pub(crate) work_bytes: usize,
    /// The sum of `new_bytes` over this version and those that it was made from.
    encoded_bytes: usize,
    pub(crate) row_bytes: usize,
}

#[derive(Debug)]
struct Segment {
    encoding: Arc<Encoding>,
    /// The position of the segment in the input of the hash.
    offset: usize,
    end: usize,
}

impl LargeEntity {
    /// Encodes and hashes the chunks of `entity` that an `earlier` version does not have.
    pub(crate) fn new(
        id: &EntityId,
        entity: &Entity,
        earlier: Option<&Self>,
    ) -> Result<Self, StoreError> {
        let encoded_before = earlier.map_or(0, |earlier| earlier.encoded_bytes);
        // A hidden entity has no digested cells, and those of a legacy counter depend on other
        // chunks. So neither can share encodings with another version.
        let is_plain = |entity: &Entity| entity.is_visible() && !entity.is_legacy_counter();
        let nothing = Self::default();
        let earlier = earlier
            .filter(|earlier| is_plain(&earlier.entity) && is_plain(entity))
            .unwrap_or(&nothing);
        let mut known = earlier
            .entity
            .chunks()
            .iter()
            .zip(earlier.segments.iter().skip(1))
            .peekable();
        let is_digested = entity_row::digest_filter(id, entity);
        let head = Encoding::head(id, entity, 0)?;
        let head_bytes = head.digested.len();
        let mut new = Self {
            entity: entity.clone(),
            ..Self::default()
        };
        new.push(Arc::new(head));
        for chunk in entity.chunks() {
            let is_replaced =
                |old: &Chunk| !old.ptr_eq(chunk) && old.first_key() <= chunk.first_key();
            while known.next_if(|(old, _)| is_replaced(old)).is_some() {}
            if let Some((_, segment)) = known.next_if(|(old, _)| old.ptr_eq(chunk)) {
                new.push(Arc::clone(&segment.encoding));
            } else {
                let mut encoding = Encoding::with_capacity(chunk.fields().len() * FIELD_BYTES / 2);
                encoding.append(chunk, &is_digested)?;
                new.new_bytes += encoding.row.len();
                new.push(Arc::new(encoding));
            }
        }
        new.encoded_bytes = encoded_before + new.new_bytes;
        if new.input_bytes() > head_bytes {
            new.hash = new.compute_hash(earlier);
        }
        new.work_bytes = new.work_bytes.max(new.new_bytes);
        Ok(new)
    }

    /// Returns the row, as `data.redb` stores it.
    pub(crate) fn to_row(&self) -> Bytes {
        let parts: Vec<&[u8]> = self
            .segments
            .iter()
            .map(|segment| &*segment.encoding.row)
            .collect();
        entity_row::with_hash(parts.concat(), self.hash)
    }

    /// Returns the approximate memory of this version. It leaves out the chunks that it shares
    /// with an `earlier` one.
    pub(crate) fn memory_bytes(&self, earlier: Option<&Self>) -> usize {
        // Each byte is in the entity, in the row, and in the input of the hash.
        let factor = 3 + FIELD_BYTES * self.entity.field_count() / self.row_bytes;
        let since =
            earlier.and_then(|earlier| self.encoded_bytes.checked_sub(earlier.encoded_bytes));
        let bytes = since
            .unwrap_or(usize::MAX)
            .clamp(self.new_bytes, self.row_bytes);
        (factor * bytes).min(MAX_COUNTED_BYTES).max(bytes)
            + 2 * size_of_val(&*self.segments)
            + size_of_val(&*self.subtrees)
    }

    fn push(&mut self, encoding: Arc<Encoding>) {
        let offset = self.input_bytes();
        self.row_bytes += encoding.row.len();
        let end = offset + encoding.digested.len();
        self.segments.push(Segment {
            encoding,
            offset,
            end,
        });
    }

    fn input_bytes(&self) -> usize {
        self.segments.last().map_or(0, |segment| segment.end)
    }

    /// Returns the parts of the input of the subtree that begins at the position `start`.
    fn input(&self, start: usize) -> impl Iterator<Item = &[u8]> {
        let first = self
            .segments
            .partition_point(|segment| segment.end <= start);
        let end = start + SUBTREE_BYTES;
        self.segments[first..]
            .iter()
            .take_while(move |segment| segment.offset < end)
            .map(move |segment| {
                let bytes = &segment.encoding.digested;
                &bytes[start.saturating_sub(segment.offset)..bytes.len().min(end - segment.offset)]
            })
    }

    fn compute_hash(&mut self, earlier: &Self) -> u128 {
        let joined = |start| self.input(start).collect::<Vec<_>>().concat();
        if self.input_bytes() <= SUBTREE_BYTES {
            return short_hash(&joined(0));
        }
        let subtrees = (0..self.input_bytes()).step_by(SUBTREE_BYTES).map(|start| {
            // Encodings never change, so the same memory has the same bytes.
            let [new, old] =
                [&*self, earlier].map(|version| version.input(start).map(<[u8]>::as_ptr_range));
            match earlier.subtrees.get(start / SUBTREE_BYTES) {
                Some(known) if new.eq(old) => *known,
                Some(_) | None => blake3::Hasher::new()
                    .set_input_offset(start as u64)
                    .update(&joined(start))
                    .finalize_non_root(),
            }
        });
        self.subtrees = subtrees.collect();
        let known = self
            .subtrees
            .iter()
            .zip(&earlier.subtrees)
            .filter(|(new, old)| new == old);
        self.work_bytes = (self.subtrees.len() - known.count()) * SUBTREE_BYTES;
        let [left, right] = children(&self.subtrees);
        shorten(&hazmat::merge_subtrees_root(&left, &right, Mode::Hash))
    }
}

/// Returns the two children of the node above several subtrees (section 2.1 of the BLAKE3
/// specification).
fn children(subtrees: &[ChainingValue]) -> [ChainingValue; 2] {
    let (left, right) = subtrees.split_at(subtrees.len().next_power_of_two() / 2);
    [left, right].map(|subtrees| {
        if let [only] = subtrees {
            return *only;
        }
        let [left, right] = children(subtrees);
        hazmat::merge_subtrees_non_root(&left, &right, Mode::Hash)
    })
}
