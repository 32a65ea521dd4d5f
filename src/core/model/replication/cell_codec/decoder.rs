//! Reads the encoding of cells. It accepts any bytes, because they may come from a stolen leaf.

use grapevine_crdt::raw::{
    CausalContext, Cell, Deadline, Dot, Entity, Fence, Field, FieldCell, FieldKey, Generation,
    GenerationId, Origin, Rank, ReplicaId, Seq, Timestamp, Value, ValueForm,
};
use grapevine_util::codec::{self, CodecError};
use serde::de::DeserializeOwned;

use super::{DOT_BYTES, MAX_EXPANSION, Stamp, field_kind, flags, generation_flags};
use crate::{Collection, EntityCells, EntityId};

/// Maximum number of items to reserve memory for, whatever count the input claims.
const MAX_RESERVED: usize = 1_024;

/// A cell and each dot of its context take at least this much in the plain encoding.
const MIN_PLAIN_BYTES: usize = 18;

/// Reads what one [`Encoder`](super::Encoder) has written.
#[derive(Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
    /// The length of the whole input.
    length: usize,
    /// The bytes that were copied from earlier cells and keys.
    shared_bytes: usize,
    /// The plain size that further keys, names and dots may have.
    budget: usize,
    replicas: Vec<ReplicaId>,
    /// Each with the length of its name.
    names: Vec<(usize, FieldKey)>,
    key: String,
    stamp: Stamp,
    seen: CausalContext,
}

#[cold]
fn invalid(what: &str) -> CodecError {
    CodecError::Decode(what.to_owned())
}

impl<'a> Decoder<'a> {
    /// Begins to read `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            length: bytes.len(),
            shared_bytes: 0,
            budget: usize::MAX,
            replicas: Vec::new(),
            names: Vec::new(),
            key: String::new(),
            stamp: Stamp::INITIAL,
            seen: CausalContext::default(),
        }
    }

    /// Refuses cells that would take more than `plain_bytes` if they shared nothing.
    #[must_use]
    pub const fn limited_to(mut self, plain_bytes: usize) -> Self {
        self.budget = plain_bytes;
        self
    }

    /// Returns an error unless all bytes were read.
    pub fn finish(self) -> Result<(), CodecError> {
        match self.rest.len() {
            0 => Ok(()),
            trailing => Err(CodecError::Trailing(trailing)),
        }
    }

    /// Reads a list of entities.
    pub fn entities(&mut self) -> Result<Vec<EntityCells>, CodecError> {
        self.list(|decoder| {
            let id = decoder.id()?;
            let (count, fence) = decoder.head()?;
            let mut cells = Vec::with_capacity(count.min(MAX_RESERVED));
            for _ in 0..count {
                let field = decoder.field(true)?;
                let cell = decoder.cell()?;
                cells.push(FieldCell { field, cell });
            }
            Ok(EntityCells { id, fence, cells })
        })
    }

    /// Reads one whole entity.
    pub fn entity(&mut self) -> Result<Entity, CodecError> {
        let (count, fence) = self.head()?;
        let mut fields: Vec<(FieldKey, Field)> = Vec::with_capacity(count.min(MAX_RESERVED));
        for _ in 0..count {
            let key = self.field(false)?;
            let cell = self.cell()?;
            match fields.last_mut() {
                Some((last, field)) if *last == key => field
                    .push_conflict(cell)
                    .map_err(|error| invalid(&error.to_string()))?,
                _ => fields.push((key, Field::new(cell))),
            }
        }
        Ok(Entity::from_fields(fence, fields))
    }

    /// Reads a count, and that many items. Each item must read at least one byte.
    pub fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        let count = self.length()?;
        let mut items = Vec::with_capacity(count.min(MAX_RESERVED));
        for _ in 0..count {
            self.spend(MIN_PLAIN_BYTES)?;
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a value that shares nothing with others.
    pub fn plain<T: DeserializeOwned>(&mut self) -> Result<T, CodecError> {
        codec::decode_front(&mut self.rest)
    }

    /// Reads a number.
    #[inline]
    pub fn number(&mut self) -> Result<u64, CodecError> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let [byte] = *self.array()?;
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(invalid("a number is too long"))
    }

    /// Reads a length or a count.
    #[inline]
    pub fn length(&mut self) -> Result<usize, CodecError> {
        usize::try_from(self.number()?).map_err(|_| invalid("a length is too large"))
    }

    pub(super) fn dot(&mut self) -> Result<Dot, CodecError> {
        Ok(Dot::new(self.replica()?, Seq::new(self.number()?)))
    }

    pub(super) fn context(&mut self) -> Result<CausalContext, CodecError> {
        let dots = (0..self.length()?).map(|_| {
            self.spend(MIN_PLAIN_BYTES)?;
            let dot = Some(self.dot()?).filter(|dot| dot.seq > Seq::ZERO);
            dot.ok_or_else(|| invalid("a write has the sequence number 0"))
        });
        dots.collect()
    }

    fn id(&mut self) -> Result<EntityId, CodecError> {
        let [collection] = *self.array()?;
        let collection =
            Collection::try_from(collection).map_err(|_| invalid("a collection is unknown"))?;
        let shared = self.length()?;
        if !self.key.is_char_boundary(shared) {
            return Err(invalid("a key shares more than the key before has"));
        }
        self.share(shared)?;
        self.spend(shared)?;
        let length = self.length()?;
        let rest = self.text(length)?;
        self.key.truncate(shared);
        self.key.push_str(rest);
        Ok(EntityId::unchecked(collection, self.key.clone()))
    }

    fn head(&mut self) -> Result<(usize, Option<Fence>), CodecError> {
        let head = self.length()?;
        let fence = (head & 1 == 1).then(|| self.plain()).transpose()?;
        Ok((head >> 1, fence))
    }

    #[inline]
    fn field(&mut self, numbers_names: bool) -> Result<FieldKey, CodecError> {
        let tag = self.number()?;
        let number = usize::try_from(tag >> 2).unwrap_or(usize::MAX);
        let key = match (tag & 3, number) {
            (field_kind::ATTRIBUTE, length) => FieldKey::Attribute(self.text(length)?.into()),
            (field_kind::REGISTER, length) => FieldKey::Register(self.text(length)?.into()),
            (field_kind::SLOT, 0) => return self.replica().map(FieldKey::Removal),
            (field_kind::SLOT, 1) => return self.replica().map(FieldKey::Clearing),
            (field_kind::EARLIER, number) if number < self.names.len() => {
                let (length, _) = self.names[number];
                self.share(length)?;
                self.spend(length)?;
                return Ok(self.names[number].1.clone());
            }
            _ => return Err(invalid("a field is unknown")),
        };
        if numbers_names {
            self.spend(number)?;
            self.names.push((number, key.clone()));
        }
        Ok(key)
    }

    #[inline]
    fn cell(&mut self) -> Result<Cell, CodecError> {
        let [bits] = *self.array()?;
        if bits & flags::DOT != 0 {
            self.stamp.dot = self.dot()?;
        }
        if bits & flags::RANK != 0 {
            self.stamp.rank = Rank::new(self.near_rank()?);
        }
        if bits & flags::SEEN == 0 {
            self.share(self.seen.len() * DOT_BYTES)?;
            self.spend(self.seen.len() * MIN_PLAIN_BYTES)?;
        } else {
            self.seen = self.context()?;
        }
        if bits & flags::GENERATION != 0 {
            self.stamp.generation = self.generation()?;
        }
        if bits & flags::VALUE_ID != 0 {
            self.stamp.value_id = self.plain()?;
        }
        self.spend(MIN_PLAIN_BYTES)?;
        Ok(Cell {
            rank: self.stamp.rank,
            dot: self.stamp.dot,
            seen: self.seen.clone(),
            value: self.value(bits & flags::FORM)?,
        })
    }

    #[inline]
    fn value(&mut self, form: u8) -> Result<Value, CodecError> {
        let generation = self.stamp.generation;
        let form = match form {
            flags::TOMBSTONE => return Ok(Value::Tombstone),
            flags::CREATION => return Ok(ValueForm::Creation(generation).join(&[])),
            flags::RARE => return self.plain(),
            flags::BYTES => ValueForm::Bytes,
            flags::VALUE => ValueForm::Value(generation),
            flags::TAGGED_EDIT | flags::TAGGED_CREATION => ValueForm::Tagged {
                generation,
                creates_map: form == flags::TAGGED_CREATION,
                id: self.stamp.value_id,
            },
            _ => return Err(invalid("a value has an unknown form")),
        };
        let length = self.length()?;
        Ok(form.join(self.bytes(length)?))
    }

    fn generation(&mut self) -> Result<Generation, CodecError> {
        let [bits] = *self.array()?;
        let time = Timestamp::from_u64(self.near_rank()?);
        let deadline = if bits & generation_flags::DEADLINE == 0 {
            Deadline::Never
        } else {
            Deadline::At(self.number()?)
        };
        let origin = if bits & generation_flags::NEW_ORIGIN == 0 {
            self.stamp.generation.id.origin
        } else {
            Origin::from_bytes(*self.array()?)
        };
        let id = GenerationId { time, origin };
        Ok(Generation { deadline, id })
    }

    fn replica(&mut self) -> Result<ReplicaId, CodecError> {
        let number = self.length()?;
        if number == self.replicas.len() {
            let replica = ReplicaId::from_bytes(*self.array()?);
            self.replicas.push(replica);
        }
        let replica = self.replicas.get(number).copied();
        replica.ok_or_else(|| invalid("a replica is unknown"))
    }

    /// Reads a number from its difference from the rank of the stamp.
    fn near_rank(&mut self) -> Result<u64, CodecError> {
        let zigzag = self.number()?;
        let difference = zigzag >> 1 ^ (zigzag & 1).wrapping_neg();
        Ok(self.stamp.rank.get().wrapping_add(difference))
    }

    /// Counts bytes that are copied from an earlier part.
    #[inline]
    fn share(&mut self, bytes: usize) -> Result<(), CodecError> {
        self.shared_bytes = self.shared_bytes.saturating_add(bytes);
        if self.shared_bytes > MAX_EXPANSION.saturating_mul(self.length - self.rest.len()) {
            return Err(invalid("the cells share too much"));
        }
        Ok(())
    }

    #[inline]
    fn spend(&mut self, plain_bytes: usize) -> Result<(), CodecError> {
        let left = self.budget.checked_sub(plain_bytes);
        self.budget = left.ok_or_else(|| invalid("the cells are too large together"))?;
        Ok(())
    }

    #[inline]
    fn text(&mut self, length: usize) -> Result<&'a str, CodecError> {
        str::from_utf8(self.bytes(length)?).map_err(|_| invalid("a text is not UTF-8"))
    }

    #[inline]
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], CodecError> {
        let bytes = self.rest.split_off(..length);
        bytes.ok_or_else(|| invalid("the cells end too early"))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<&'a [u8; N], CodecError> {
        let split = self.rest.split_first_chunk();
        let (array, rest) = split.ok_or_else(|| invalid("the cells end too early"))?;
        self.rest = rest;
        Ok(array)
    }
}
