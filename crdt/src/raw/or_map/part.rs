//! The values in the cells of an observed-remove map.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Corrections, Generation, lifetimes::Lifetimes, slot::Slot};
use crate::raw::{Observation, raw_bytes};

/// The approximate size of an entry of a slot or a cancellation.
const ENTRY_BYTES: usize = 48;

/// The value of a cell of an [`OrMap`](super::OrMap).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Part(pub(crate) Content);

/// The order of the variants is part of the stored encoding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Content {
    Value(Generation, #[serde(with = "raw_bytes")] Vec<u8>),
    Slot(Box<Slot>),
    Lifetimes(Box<Lifetimes>),
    Cancellation(Box<Cancellation>),
    Corrections(Box<Corrections>),
}

impl Content {
    /// Returns false for values and increments without a deadline: only users remove them.
    pub(crate) fn is_temporary(&self) -> bool {
        let expires = |generation: Generation| generation.deadline.unix_ms().is_some();
        match self {
            Self::Value(generation, _) => expires(*generation),
            Self::Slot(slot) => {
                slot.runs.is_empty() || slot.runs.iter().any(|run| expires(run.generation))
            }
            Self::Lifetimes(_) | Self::Cancellation(_) | Self::Corrections(_) => true,
        }
    }
}

/// An offline edit that cancels writes which its replica had not received yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Cancellation {
    pub(crate) observation: Observation,
    /// The fields in which `observation` is cancelled. `None` stands for all fields.
    pub(crate) fields: BTreeSet<Option<String>>,
}

impl Cancellation {
    /// Returns the observation that is cancelled in the field `name`.
    pub(crate) fn for_field(&self, name: &str) -> Option<&Observation> {
        let applies = self.fields.contains(&None) || self.fields.contains(&Some(name.to_owned()));
        applies.then_some(&self.observation)
    }
}

impl Part {
    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match &self.0 {
            Content::Value(_, bytes) => Some(bytes),
            Content::Slot(_)
            | Content::Lifetimes(_)
            | Content::Cancellation(_)
            | Content::Corrections(_) => None,
        }
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn size(&self) -> usize {
        match &self.0 {
            Content::Value(_, bytes) => bytes.len(),
            Content::Slot(slot) => ENTRY_BYTES * slot.runs.len(),
            // A node with a full disk must accept a shorter lifetime, and a correction.
            Content::Lifetimes(_) | Content::Corrections(_) => 0,
            Content::Cancellation(cancellation) => {
                ENTRY_BYTES * (cancellation.fields.len() + cancellation.observation.len())
            }
        }
    }
}
