//! Measures the slots that a number has besides its first one. Their tombstones count too.

use std::collections::BTreeSet;

use super::{
    keys::{KeyRange, field_name, key_length},
    summary::Chunk,
};
use crate::raw::FieldKey;

/// The approximate encoded size of a slot, without its key.
const SLOT_BYTES: usize = 96;

/// Returns the approximate encoded size of the further slots of all numbers.
pub(crate) fn further_slots_bytes(fields: &Chunk) -> usize {
    let mut names = BTreeSet::new();
    fields
        .iter()
        .filter(|(key, _)| is_slot_key(key) && !names.insert(field_name(key)))
        .map(|(key, _)| SLOT_BYTES + key_length(key))
        .sum()
}

/// Returns the amount by which a write to `key` raises [`further_slots_bytes`].
pub(crate) fn further_slot_bytes(fields: &Chunk, key: &FieldKey) -> usize {
    if !is_slot_key(key) || fields.get(key).is_some() {
        return 0;
    }
    let range = KeyRange::slots(field_name(key));
    let has_slot = fields
        .iter_from(&range.first)
        .take_while(|(other, _)| **other <= range.last)
        .any(|(other, _)| range.contains(other));
    if has_slot {
        SLOT_BYTES + key_length(key)
    } else {
        0
    }
}

fn is_slot_key(key: &FieldKey) -> bool {
    key.attribute().is_some_and(|key| key.starts_with('+'))
}
