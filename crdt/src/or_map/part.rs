//! The values in the cells of an observed-remove map, and the names of their fields.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Generation, lifetimes::Lifetimes, slot::Slot};
use crate::{Cell, Dot, FieldKey, Observation, Origin, Value, raw_bytes};

/// The approximate size of an entry of a slot, a lifetime or a cancellation.
const ENTRY_BYTES: usize = 48;
/// The length of an [`Origin`] as text.
const ORIGIN_CHARS: usize = 12;

/// The value of a cell of an [`OrMap`](super::OrMap).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Part(Content);

/// The order of the variants is part of the stored encoding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum Content {
    Value(Generation, #[serde(with = "raw_bytes")] Vec<u8>),
    Slot(Box<Slot>),
    Lifetimes(Box<Lifetimes>),
    Cancellation(Box<Cancellation>),
}

/// The writes that an offline edit cancels, but that the causal contexts of its cells cannot name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Cancellation {
    /// Values that come after a value of the same replica and field that must stay.
    pub(super) values: Vec<(String, Dot)>,
    /// What the client had read, if the replica has not received all of it.
    pub(super) observation: Option<Observation>,
    /// The fields in which `observation` is cancelled. `None` stands for all fields.
    pub(super) fields: BTreeSet<Option<String>>,
}

impl Cancellation {
    /// Returns the observation that is cancelled in the field `name`.
    pub(super) fn of_field(&self, name: &str) -> Option<&Observation> {
        let applies = self.fields.contains(&None) || self.fields.contains(&Some(name.to_owned()));
        self.observation.as_ref().filter(|_| applies)
    }
}

impl Part {
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match &self.0 {
            Content::Value(_, bytes) => Some(bytes),
            Content::Slot(_) | Content::Lifetimes(_) | Content::Cancellation(_) => None,
        }
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.0 {
            Content::Value(_, bytes) => bytes.len(),
            Content::Slot(slot) => ENTRY_BYTES * slot.runs.len(),
            Content::Lifetimes(lifetimes) => ENTRY_BYTES * lifetimes.len(),
            Content::Cancellation(it) => {
                let observed = it.observation.as_ref().map_or(0, Observation::len);
                ENTRY_BYTES * (it.values.len() + it.fields.len() + observed)
            }
        }
    }
}

impl From<Content> for Value {
    fn from(content: Content) -> Self {
        Self::Part(Part(content))
    }
}

pub(super) const fn content(cell: &Cell) -> Option<&Content> {
    if let Value::Part(Part(content)) = &cell.value {
        Some(content)
    } else {
        None
    }
}

pub(super) fn register_key() -> FieldKey {
    FieldKey::Register("value".to_owned())
}

pub(super) fn value_key(name: &str) -> FieldKey {
    FieldKey::Attribute(["=", name].concat())
}

pub(super) fn value_name(key: &FieldKey) -> &str {
    key.attribute()
        .and_then(|key| key.get(1..))
        .unwrap_or_default()
}

pub(super) fn slot_key(name: &str, owner: Origin) -> FieldKey {
    FieldKey::Attribute(format!("+{name}{owner}"))
}

pub(super) fn slot_name(key: &FieldKey) -> &str {
    let name = value_name(key);
    name.get(..name.len().saturating_sub(ORIGIN_CHARS))
        .unwrap_or_default()
}

pub(super) fn lifetimes_key() -> FieldKey {
    FieldKey::Attribute("lifetimes".to_owned())
}

pub(super) fn cancellation_key(dot: Dot) -> FieldKey {
    FieldKey::Attribute(format!("-{}{}", Origin::from(dot.replica), dot.seq.get()))
}
