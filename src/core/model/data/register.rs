//! Registers of the system and of key-values: one field that shows its latest write.

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, FieldCell, FieldKey, Rank, Timestamp, Value,
};
use grapevine_util::codec;
use serde::{Serialize, de::DeserializeOwned};

const FORMAT: u8 = 1;

/// A register with values of one type. They are stored after a format byte.
pub(crate) struct Register {
    /// The name of the field.
    name: &'static str,
}

impl Register {
    pub(crate) const fn new(name: &'static str) -> Self {
        Self { name }
    }

    /// Returns the bytes that the register of `entity` holds, even if the entity is hidden.
    pub(crate) fn bytes<'a>(&self, entity: &'a Entity) -> Option<&'a [u8]> {
        entity.field(&self.key())?.winner().bytes()
    }

    /// Reads the value that the register of `entity` holds, even if the entity is hidden.
    pub(crate) fn read<T: DeserializeOwned>(&self, entity: &Entity) -> Option<T> {
        codec::decode_versioned(FORMAT, self.bytes(entity)?).ok()
    }

    /// Returns the cell of the write `dot` at `time` that stores `value`.
    pub(crate) fn put<T: Serialize>(&self, value: &T, dot: Dot, time: Timestamp) -> FieldCell {
        let bytes = codec::encode_versioned(FORMAT, value)
            .expect("the values of registers are checked, and are far smaller than the limit");
        register_cell(self.key(), Value::Bytes(bytes), dot, time)
    }

    /// Returns the cell of the write `dot` at `time` that deletes the value of `entity`, or none if
    /// it has no value.
    pub(crate) fn remove(&self, entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let tombstone = |_| register_cell(self.key(), Value::Tombstone, dot, time);
        self.bytes(entity).map(tombstone).into_iter().collect()
    }

    pub(crate) fn key(&self) -> FieldKey {
        FieldKey::Register(self.name.into())
    }
}

/// Returns the cell of the write `dot` at `time` that sets the register `field` to `value`.
#[must_use]
pub fn register_cell(field: FieldKey, value: Value, dot: Dot, time: Timestamp) -> FieldCell {
    FieldCell::new(field, Rank::at(time), dot, CausalContext::default(), value)
}

/// Returns a cell of the write `dot` that has no value, and only replaces the cells in `seen`.
pub(crate) fn marker(field: FieldKey, dot: Dot, seen: CausalContext) -> FieldCell {
    FieldCell::new(field, Rank::default(), dot, seen, Value::Tombstone)
}
