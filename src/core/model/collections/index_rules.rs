//! The rules by which the store keeps the index of one collection.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::Entity;

/// The rules for the index rows of a collection.
///
/// A row has a key and no value. Its first byte names the index. A feature must not use one of
/// [`StoreHooks::CORE_INDEX_TAGS`](crate::StoreHooks::CORE_INDEX_TAGS).
#[derive(Debug)]
pub struct IndexRules {
    /// Returns the version of these rules. After a change, the index is built again.
    pub version: fn() -> Vec<u8>,
    /// Returns the rows of the entity with this key. They depend only on the cells of the entity.
    pub rows: fn(&str, &Entity) -> BTreeSet<Bytes>,
    /// Returns the key of the entity that a row belongs to, or `None` for a row of another
    /// collection.
    pub key: fn(&[u8]) -> Option<&str>,
}
