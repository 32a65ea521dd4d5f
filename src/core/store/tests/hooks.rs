//! Hooks for the tests of the store, with a simple index and history for contacts.

use std::collections::BTreeSet;

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LwwMapView};
use grapevine_model::{Attributes, Hooks, IndexRules, StoreHooks};
use grapevine_util::codec::{self, CodecError};

pub(crate) const STORE_HOOKS: &StoreHooks = &StoreHooks {
    contacts: Hooks {
        index: Some(IndexRules {
            version: || vec![1],
            rows: index_rows,
            key: indexed_key,
        }),
        history: Some(replaced),
        ..Hooks::NONE
    },
};

/// The first byte of an index row.
const TAG: u8 = 1;

/// Returns a row for each visible attribute: the tag, its value, its name and the key, with zeros
/// between the last three. A hidden entity has one row with an empty name and value.
fn index_rows(key: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let row = |name: &str, value: &[u8]| {
        let parts = [value, name.as_bytes(), key.as_bytes()].join(&0);
        Bytes::from([&[TAG], &parts[..]].concat())
    };
    if entity.is_empty() {
        return BTreeSet::new();
    }
    if !entity.is_visible() {
        return [row("", b"")].into();
    }
    let attributes = visible_attributes(entity);
    attributes
        .iter()
        .map(|(name, value)| row(name, value))
        .collect()
}

fn indexed_key(row: &[u8]) -> Option<&str> {
    let key = row.strip_prefix(&[TAG])?.rsplit(|byte| *byte == 0).next()?;
    str::from_utf8(key).ok()
}

/// Encodes the earlier attributes, unless the entity is new or they have not changed.
fn replaced(before: &Entity, after: &Entity) -> Result<Option<Vec<u8>>, CodecError> {
    let earlier: Attributes = visible_attributes(before);
    let is_version = !before.is_empty() && earlier != visible_attributes(after);
    is_version.then(|| codec::encode(&earlier)).transpose()
}

fn visible_attributes(entity: &Entity) -> Attributes {
    LwwMapView::new(entity)
        .iter()
        .map(|(name, bytes)| (name.to_owned(), bytes.to_vec()))
        .collect()
}
