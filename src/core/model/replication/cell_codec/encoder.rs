//! Writes the encoding of cells.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Fence, FieldKey, Generation, ReplicaId, ValueForm,
};
use grapevine_util::codec::{self, CodecError};
use serde::Serialize;

use super::{DOT_BYTES, MAX_EXPANSION, Stamp, field_kind, flags, generation_flags};
use crate::{EntityCells, EntityId};

/// Appends to a buffer. One [`Decoder`](super::Decoder) must read all of it, in the same order.
#[derive(Debug)]
pub struct Encoder<'o, 'a> {
    out: &'o mut Vec<u8>,
    /// The length of `out` before this encoder.
    start: usize,
    /// The bytes that a reader has to copy from earlier cells and keys.
    shared_bytes: usize,
    replicas: BTreeMap<ReplicaId, usize>,
    names: BTreeMap<&'a FieldKey, usize>,
    /// A name that is written again gets another number, so this can exceed the length of `names`.
    name_count: usize,
    key: &'a str,
    stamp: Stamp,
    seen: Option<&'a CausalContext>,
}

impl<'o, 'a> Encoder<'o, 'a> {
    /// Begins an encoding at the end of `out`.
    pub const fn new(out: &'o mut Vec<u8>) -> Self {
        Self {
            start: out.len(),
            out,
            shared_bytes: 0,
            replicas: BTreeMap::new(),
            names: BTreeMap::new(),
            name_count: 0,
            key: "",
            stamp: Stamp::INITIAL,
            seen: None,
        }
    }

    /// Writes a list of entities.
    pub fn entities(&mut self, entities: &'a [EntityCells]) -> Result<(), CodecError> {
        self.length(entities.len());
        for EntityCells { id, fence, cells } in entities {
            self.id(id);
            self.head(cells.len(), fence.as_ref())?;
            for change in cells {
                self.numbered_field(&change.field);
                self.cell(&change.cell)?;
            }
        }
        Ok(())
    }

    /// Writes one whole entity. Its names rarely repeat, so they get no numbers.
    pub fn entity(&mut self, entity: &'a Entity) -> Result<(), CodecError> {
        let conflicts = entity.fields().map(|(_, field)| field.conflicts().len());
        self.head(
            entity.field_count() + conflicts.sum::<usize>(),
            entity.fence(),
        )?;
        for (key, field) in entity.fields() {
            for cell in field.cells() {
                self.field(key);
                self.cell(cell)?;
            }
        }
        Ok(())
    }

    /// Writes a value that shares nothing with others.
    pub fn plain(&mut self, value: &impl Serialize) -> Result<(), CodecError> {
        codec::encode_into(value, self.out)
    }

    /// Writes a number.
    #[inline]
    pub fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.out.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.out.push(number.to_le_bytes()[0]);
    }

    /// Writes a length or a count.
    #[inline]
    pub fn length(&mut self, length: usize) {
        self.number(length as u64);
    }

    pub(super) fn dot(&mut self, dot: Dot) {
        self.replica(dot.replica);
        self.number(dot.seq.get());
    }

    pub(super) fn context(&mut self, context: &CausalContext) {
        self.length(context.len());
        context.iter().for_each(|dot| self.dot(dot));
    }

    fn id(&mut self, id: &'a EntityId) {
        let key = id.key();
        // The member of a set is a value, also if it has a slash.
        let name = id.collection().rules().partitioning.family_of(key);
        let pairs = name.unwrap_or(key).bytes().zip(self.key.bytes());
        let common = pairs.take_while(|(one, other)| one == other).count();
        let last_slash = key.as_bytes()[..common].iter().rposition(|c| *c == b'/');
        let folders = last_slash.map_or(0, |slash| slash + 1);
        let shared = if self.share(folders) { folders } else { 0 };
        self.out.push(id.collection().into());
        self.length(shared);
        self.bytes(&key.as_bytes()[shared..]);
        self.key = key;
    }

    fn head(&mut self, cells: usize, fence: Option<&Fence>) -> Result<(), CodecError> {
        self.length(cells << 1 | usize::from(fence.is_some()));
        fence.map_or(Ok(()), |fence| self.plain(fence))
    }

    fn numbered_field(&mut self, key: &'a FieldKey) {
        if let FieldKey::Attribute(name) | FieldKey::Register(name) = key {
            if let Some(&number) = self.names.get(key)
                && self.share(name.len())
            {
                return self.tag(number, field_kind::EARLIER);
            }
            self.names.insert(key, self.name_count);
            self.name_count += 1;
        }
        self.field(key);
    }

    fn field(&mut self, key: &FieldKey) {
        let (kind, name) = match key {
            FieldKey::Attribute(name) => (field_kind::ATTRIBUTE, name),
            FieldKey::Register(name) => (field_kind::REGISTER, name),
            FieldKey::Removal(replica) | FieldKey::Clearing(replica) => {
                let is_clearing = matches!(key, FieldKey::Clearing(_));
                self.tag(is_clearing.into(), field_kind::SLOT);
                return self.replica(*replica);
            }
        };
        self.tag(name.len(), kind);
        self.out.extend_from_slice(name.as_bytes());
    }

    fn cell(&mut self, cell: &'a Cell) -> Result<(), CodecError> {
        let mut generation = self.stamp.generation;
        let mut value_id = self.stamp.value_id;
        let (mut bits, bytes) = match cell.value.split() {
            None => (flags::RARE, None),
            Some((ValueForm::Tombstone, _)) => (flags::TOMBSTONE, None),
            Some((ValueForm::Bytes, bytes)) => (flags::BYTES, Some(bytes)),
            Some((ValueForm::Creation(own), _)) => {
                generation = own;
                (flags::CREATION, None)
            }
            Some((ValueForm::Value(own), bytes)) => {
                generation = own;
                (flags::VALUE, Some(bytes))
            }
            Some((
                ValueForm::Tagged {
                    generation: own,
                    creates_map,
                    id,
                },
                bytes,
            )) => {
                generation = own;
                value_id = id;
                (flags::TAGGED_EDIT + u8::from(creates_map), Some(bytes))
            }
        };
        let has_same_context = match self.seen {
            Some(seen) => *seen == cell.seen && self.share(seen.len() * DOT_BYTES),
            None => cell.seen.is_empty(),
        };
        let flags_position = self.out.len();
        self.out.push(0);
        if cell.dot != self.stamp.dot {
            bits |= flags::DOT;
            self.dot(cell.dot);
            self.stamp.dot = cell.dot;
        }
        if cell.rank != self.stamp.rank {
            bits |= flags::RANK;
            self.difference(cell.rank.get(), self.stamp.rank.get());
            self.stamp.rank = cell.rank;
        }
        if !has_same_context {
            bits |= flags::SEEN;
            self.context(&cell.seen);
            self.seen = Some(&cell.seen);
        }
        if generation != self.stamp.generation {
            bits |= flags::GENERATION;
            self.generation(generation);
        }
        if value_id != self.stamp.value_id {
            bits |= flags::VALUE_ID;
            self.plain(&value_id)?;
            self.stamp.value_id = value_id;
        }
        self.out[flags_position] = bits;
        match bytes {
            Some(bytes) => self.bytes(bytes),
            None if bits & flags::FORM == flags::RARE => self.plain(&cell.value)?,
            None => {}
        }
        Ok(())
    }

    fn generation(&mut self, generation: Generation) {
        let Generation { deadline, id } = generation;
        let has_new_origin = id.origin != self.stamp.generation.id.origin;
        self.out.push(
            u8::from(deadline.unix_ms().is_some()) * generation_flags::DEADLINE
                + u8::from(has_new_origin) * generation_flags::NEW_ORIGIN,
        );
        self.difference(id.time.as_u64(), self.stamp.rank.get());
        if let Some(unix_ms) = deadline.unix_ms() {
            self.number(unix_ms);
        }
        if has_new_origin {
            self.out.extend_from_slice(id.origin.as_bytes());
        }
        self.stamp.generation = generation;
    }

    fn replica(&mut self, replica: ReplicaId) {
        let next = self.replicas.len();
        let number = *self.replicas.entry(replica).or_insert(next);
        self.length(number);
        if number == next {
            self.out.extend_from_slice(replica.as_bytes());
        }
    }

    /// Returns true if the next part may refer to an earlier one of this size, and counts it then.
    fn share(&mut self, bytes: usize) -> bool {
        let fits = self.shared_bytes + bytes <= MAX_EXPANSION * (self.out.len() - self.start);
        if fits {
            self.shared_bytes += bytes;
        }
        fits
    }

    fn difference(&mut self, number: u64, base: u64) {
        let difference = number.wrapping_sub(base).cast_signed();
        self.number((difference << 1 ^ difference >> 63).cast_unsigned());
    }

    fn tag(&mut self, number: usize, kind: u64) {
        self.number((number as u64) << 2 | kind);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.length(bytes.len());
        self.out.extend_from_slice(bytes);
    }
}
