//! One index of this store, and the format of its rows in [`Table::Search`](crate::Table::Search).
//!
//! The key of an entry is the tag, the number of the index, a folder, the byte 255, the term, and
//! the key of the entity. UTF-8 has no byte 255.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::FieldIndex;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::StoreError;

const FORMAT: u8 = 1;

/// The progress of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Writes update the index, but entities from this entity key on may lack their entries.
    Building(Vec<u8>),
    Ready,
    /// No schema names the index. Its entries before this row are deleted.
    Dropping(Vec<u8>),
}

impl Phase {
    pub(crate) const NAMES: [&'static str; 3] = ["building", "ready", "dropping"];

    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Building(_) => "building",
            Self::Ready => "ready",
            Self::Dropping(_) => "dropping",
        }
    }
}

/// A row of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    /// It is unique in the catalog. Other nodes have other numbers.
    pub(crate) number: u32,
    pub(crate) definition: FieldIndex,
    pub(crate) phase: Phase,
}

impl StoredIndex {
    pub(crate) fn decode(row: &[u8]) -> Result<Self, StoreError> {
        Ok(codec::decode_versioned(FORMAT, row)?)
    }

    pub(crate) fn encode(&self) -> Result<Bytes, StoreError> {
        Ok(codec::encode_versioned(FORMAT, self)?.into())
    }

    pub(crate) fn catalog_key(&self) -> Vec<u8> {
        [&[FieldIndex::CATALOG_TAG][..], &self.number.to_be_bytes()].concat()
    }

    pub(crate) fn with_phase(&self, phase: Phase) -> Self {
        Self {
            phase,
            ..self.clone()
        }
    }

    pub(crate) fn build_cursor(&self) -> Option<&[u8]> {
        match &self.phase {
            Phase::Building(cursor) => Some(cursor),
            Phase::Ready | Phase::Dropping(_) => None,
        }
    }

    pub(crate) fn drop_cursor(&self) -> Option<&[u8]> {
        match &self.phase {
            Phase::Dropping(cursor) => Some(cursor),
            Phase::Building(_) | Phase::Ready => None,
        }
    }

    /// Returns the bounds of all entries.
    pub(crate) fn bounds(&self) -> [Vec<u8>; 2] {
        [self.number, self.number + 1]
            .map(|number| [&[FieldIndex::ENTRY_TAG][..], &number.to_be_bytes()].concat())
    }

    /// Returns the key of an entry.
    pub(crate) fn entry(&self, folder: &str, term: &[u8], key: &str) -> Vec<u8> {
        let parts: [&[u8]; 6] = [
            &[FieldIndex::ENTRY_TAG],
            &self.number.to_be_bytes(),
            folder.as_bytes(),
            &[u8::MAX],
            term,
            key.as_bytes(),
        ];
        parts.concat()
    }
}

/// Adds the entries that the entity with `key` has in `indexes`.
pub(crate) fn add_entries(
    indexes: &[&StoredIndex],
    key: &str,
    entity: &Entity,
    entries: &mut BTreeSet<Bytes>,
) {
    if indexes.is_empty() {
        return;
    }
    let definitions = indexes.iter().map(|index| &index.definition);
    FieldIndex::visit_terms(&definitions, entity, |position, term| {
        let index = indexes[position];
        for folder in index.definition.folders(key) {
            entries.insert(index.entry(folder, term, key).into());
        }
    });
}
