//! The values in the cells of an observed-remove map.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    Corrections, Deadline, Generation, lifetimes::Lifetimes, slot::Slot, value_bytes::ValueBytes,
};
use crate::raw::{Dot, Observation, Origin, Seq, raw_bytes};

/// The approximate size of an entry of a slot or a cancellation.
const ENTRY_BYTES: usize = 48;

/// The value of a cell of an [`OrMapView`](super::OrMapView).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Part(pub(crate) Content);

/// The order of the variants is part of the stored encoding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Content {
    Value(Generation, #[serde(with = "raw_bytes")] ValueBytes),
    Slot(Box<Slot>),
    Lifetimes(Box<Lifetimes>),
    Cancellation(Box<Cancellation>),
    Corrections(Box<Corrections>),
    TaggedValue(Box<TaggedValue>),
    /// A slot whose increments do not create the map.
    EditSlot(Box<Slot>),
    /// The creation of the map or of an object.
    Creation(Generation),
    /// A mask of directory format 19 or earlier. It erases nothing, so stored digests stay valid.
    /// The clean-up replaces it by a [`Self::Mask`].
    HidingMask(BTreeSet<ValueId>),
    /// The values in which one path is cancelled.
    Mask(BTreeSet<ValueId>),
    /// The deadline that a counter had when it was deleted, or when it expired.
    LastDeadline(Deadline),
}

/// A value with more to say than [`Content::Value`], which creates its map and is named by its dot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct TaggedValue {
    pub(super) generation: Generation,
    pub(super) creates_map: bool,
    /// The name by which masks know it, if that is not the dot of its cell.
    pub(super) id: Option<ValueId>,
    #[serde(with = "raw_bytes")]
    pub(super) bytes: ValueBytes,
}

/// The name by which a mask knows a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ValueId {
    /// The dot under which it was first written.
    Write(Origin, Seq),
    /// The id of an offline edit, which two nodes may have written under different dots.
    Edit([u8; 16]),
}

impl From<Dot> for ValueId {
    fn from(dot: Dot) -> Self {
        Self::Write(dot.replica.into(), dot.seq)
    }
}

impl Content {
    /// Returns false for values and increments without a deadline: only users remove them.
    pub(crate) fn is_temporary(&self) -> bool {
        let expires = |generation: Generation| generation.deadline.unix_ms().is_some();
        match self {
            Self::Value(generation, _) | Self::Creation(generation) => expires(*generation),
            Self::TaggedValue(value) => expires(value.generation),
            Self::Slot(slot) | Self::EditSlot(slot) => {
                slot.runs.is_empty() || slot.runs.iter().any(|run| expires(run.generation))
            }
            Self::Lifetimes(_)
            | Self::Cancellation(_)
            | Self::Corrections(_)
            | Self::LastDeadline(_)
            | Self::HidingMask(_)
            | Self::Mask(_) => true,
        }
    }

    /// Returns false for the bookkeeping that a deletion or a change of a lifetime can add.
    pub(crate) fn is_data(&self) -> bool {
        match self {
            Self::Value(..) | Self::TaggedValue(_) | Self::Creation(_) => true,
            Self::Slot(slot) | Self::EditSlot(slot) => !slot.runs.is_empty(),
            Self::Lifetimes(_)
            | Self::Cancellation(_)
            | Self::Corrections(_)
            | Self::LastDeadline(_)
            | Self::HidingMask(_)
            | Self::Mask(_) => false,
        }
    }

    /// Returns true for values and increments that need another write to create their map.
    pub(crate) fn is_edit(&self) -> bool {
        matches!(self, Self::TaggedValue(value) if !value.creates_map)
            || matches!(self, Self::EditSlot(_))
    }
}

/// An offline edit that cancels writes which its replica had not received yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Cancellation {
    pub(crate) observation: Observation,
    /// The fields in which `observation` is cancelled. `None` stands for all fields.
    pub(crate) fields: BTreeSet<Option<String>>,
}

impl Part {
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match &self.0 {
            Content::Value(_, bytes) => Some(bytes),
            Content::TaggedValue(value) => Some(&value.bytes),
            Content::Slot(_)
            | Content::EditSlot(_)
            | Content::Creation(_)
            | Content::HidingMask(_)
            | Content::Mask(_)
            | Content::Lifetimes(_)
            | Content::Cancellation(_)
            | Content::Corrections(_)
            | Content::LastDeadline(_) => None,
        }
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.0 {
            Content::Value(_, bytes) => bytes.len(),
            Content::TaggedValue(value) => value.bytes.len(),
            Content::Slot(slot) | Content::EditSlot(slot) => ENTRY_BYTES * slot.runs.len(),
            Content::Lifetimes(_)
            | Content::Corrections(_)
            | Content::LastDeadline(_)
            | Content::Creation(_)
            | Content::HidingMask(_)
            | Content::Mask(_) => 0,
            Content::Cancellation(cancellation) => {
                ENTRY_BYTES * (cancellation.fields.len() + cancellation.observation.len())
            }
        }
    }
}
