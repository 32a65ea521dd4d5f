//! The index of a field: its definition, and the terms and folders under which it has a map.
//!
//! Invariant: the entries of a map depend only on its key and its cells, never on the time.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Entity, LazyOrMap};
use serde::{Deserialize, Serialize};

use super::{term::index_term, view::Map};
use crate::{Collection, EntityId, KeyPattern, RecordSchema};

/// Maximum number of folders in which one map has entries. Each adds rows to a write.
const MAX_FOLDERS: usize = 4;

/// An index that a schema names in `x-indexes`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FieldIndex {
    /// The prefix of the schema.
    pub pattern: KeyPattern,
    /// A path such as `site.floor`.
    pub field: String,
}

impl FieldIndex {
    /// The collection whose fields can have an index.
    pub const COLLECTION: Collection = Collection::Maps;
    /// The collection and the key prefix of the entities that define indexes.
    pub const DEFINITIONS: (Collection, &'static str) =
        (Collection::Tokens, RecordSchema::KEY_PREFIX);
    /// The first byte of the rows that list the indexes of a store.
    pub const CATALOG_TAG: u8 = 33;
    /// The first byte of the entries of these indexes.
    pub const ENTRY_TAG: u8 = 34;
    /// Maximum [`Self::deadline_count`] to which a local write can raise a map with an index. Each
    /// deadline can add entries, and each offline edit can bring a deadline.
    pub const MAX_DEADLINES: usize = 8;

    /// Returns the number of different times at which parts of a map expire.
    #[must_use]
    pub fn deadline_count(entity: &Entity) -> usize {
        let times = clean_up_times(entity);
        // One time without bytes may be that of a clean-up, and no deadline.
        times.len() - usize::from(times.values().any(|bytes| *bytes == 0))
    }

    /// Returns the indexes that an entity defines.
    #[must_use]
    pub fn defined_by(id: &EntityId, entity: &Entity) -> Vec<Self> {
        let Some(schema) = RecordSchema::read(id, entity) else {
            return Vec::new();
        };
        let index = |field| Self {
            pattern: schema.prefix.clone(),
            field,
        };
        schema.indexes.iter().cloned().map(index).collect()
    }

    /// Returns the beginning of `key` that the pattern matches, and then the folders below it. For
    /// `users/` and `users/ann/7`, these are `users/` and `users/ann/`. A map has entries in each
    /// of them, so a query for one user reads no entry of another.
    #[must_use]
    pub fn folders<'k>(&self, key: &'k str) -> Vec<&'k str> {
        let Some(top) = self.pattern.prefix_of(key) else {
            return Vec::new();
        };
        let slashes = key[top.len()..].match_indices('/');
        let below = slashes.map(|(offset, _)| &key[..=top.len() + offset]);
        [top].into_iter().chain(below).take(MAX_FOLDERS).collect()
    }

    /// Calls `visit` with the term of each value that the fields of `indexes` have at any time,
    /// and with the position of the index.
    ///
    /// The expiry of a value can reveal a concurrent one, or lower a sum. No write happens then, so
    /// the later values need their entries in advance.
    pub fn visit_terms<'a>(
        indexes: &(impl Iterator<Item = &'a Self> + Clone),
        entity: &Entity,
        mut visit: impl FnMut(usize, &[u8]),
    ) {
        let Some(mut map) = Map::read(entity, 0) else {
            return;
        };
        let end_ms = map.expires_ms.unwrap_or(u64::MAX);
        let times = [0].into_iter().chain(clean_up_times(entity).into_keys());
        for time_ms in times.take_while(|time_ms| *time_ms < end_ms) {
            map.expire_values(time_ms);
            for (position, index) in indexes.clone().enumerate() {
                visit(position, &index_term(&map.value_at(&index.field)));
            }
        }
    }
}

fn clean_up_times(entity: &Entity) -> BTreeMap<u64, usize> {
    if entity.may_need_clean_up() {
        LazyOrMap::clean_up_times(entity)
    } else {
        BTreeMap::new()
    }
}
