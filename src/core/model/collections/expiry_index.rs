//! The index of the key-values, maps, sets and counters that need a clean-up. Its rows are sorted
//! by time, so the clean-up reads no others.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LazyOrMap, PnCounterView, SharedLifetimes};

use crate::{Collection, EntityId, IndexRules, MessageDraft, offline_edit::has_stale_duplicates};

/// The first byte of the rows.
pub(super) const TAG: u8 = 7;
/// The first byte of the rows that are due only when deletions of their time are forgotten.
pub(super) const DELAYED_TAG: u8 = 15;

/// The first byte of the rows of transient messages. They have the time of the post.
pub(super) const TRANSIENT_TAG: u8 = 16;
/// The first byte of the rows of entities with stale duplicates of offline edits.
pub(super) const DUPLICATES_TAG: u8 = 21;

/// The time in the row of an absent map that has conflicts or creations, or of a deleted counter
/// that has external counts. A count of the keys finds it there.
const NEVER_DUE_MS: u64 = u64::MAX - 1;

/// Returns the rules of the index for the collection with this number.
pub(crate) const fn rules<const COLLECTION: u8>() -> IndexRules {
    IndexRules {
        version: || vec![6],
        rows: |key, entity| {
            let mut rows = BTreeSet::new();
            if entity.may_need_clean_up() {
                let times = LazyOrMap::clean_up_times(entity).into_iter();
                rows.extend(
                    times.map(|(due_ms, bytes)| encode(TAG, due_ms, bytes, COLLECTION, key)),
                );
            }
            let has_hidden_edits =
                || entity.may_hide_edits() && LazyOrMap::new(entity, 0).deadline().is_none();
            if entity.is_emptied_map() || has_hidden_edits() {
                rows.insert(encode(DELAYED_TAG, NEVER_DUE_MS, 0, COLLECTION, key));
            }
            rows
        },
        key: |row| {
            decode(row)
                .and_then(|(_, _, collection, key)| (collection == COLLECTION).then_some(key))
        },
    }
}

/// The rules of the index for sets. Only the entities with the deadlines have rows.
pub(crate) const SET_RULES: IndexRules = IndexRules {
    rows: |key, entity| {
        if key
            .split_once('\0')
            .is_none_or(|(_, member)| !member.is_empty())
        {
            return BTreeSet::new();
        }
        let times = SharedLifetimes::new(entity.clone()).clean_up_times();
        let row = |due_ms| encode(TAG, due_ms, 0, Collection::Sets.into(), key);
        times.into_iter().map(row).collect()
    },
    ..rules::<{ Collection::Sets as u8 }>()
};

/// The rules of the index for counters.
pub(crate) const COUNTER_RULES: IndexRules = IndexRules {
    version: || vec![6],
    rows: |key, entity| {
        if !entity.may_need_clean_up() {
            return BTreeSet::new();
        }
        let counter = PnCounterView::new(entity, 0);
        let row = |tag, due_ms| encode(tag, due_ms, 0, Collection::Counters.into(), key);
        let delayed = counter
            .tallies_deadline()
            .map(|deadline| row(DELAYED_TAG, deadline.unix_ms().unwrap_or(NEVER_DUE_MS)));
        let times = counter.clean_up_times().into_keys();
        times
            .map(|due_ms| row(TAG, due_ms))
            .chain(delayed)
            .collect()
    },
    ..rules::<{ Collection::Counters as u8 }>()
};

/// The rules of the index for messages.
pub(crate) const MESSAGE_RULES: IndexRules = IndexRules {
    rows: |key, entity| {
        let row = |at_ms| encode(TRANSIENT_TAG, at_ms, 0, Collection::Topics.into(), key);
        let times = MessageDraft::transient_since_ms(entity).into_iter();
        times.map(row).collect()
    },
    ..rules::<{ Collection::Topics as u8 }>()
};

/// Returns the row of an entity with stale duplicates of offline edits. It is due at once.
pub(crate) fn duplicates_row(id: &EntityId, entity: &Entity) -> Option<Bytes> {
    let has_stale = has_stale_duplicates(id.collection(), entity);
    has_stale.then(|| encode(DUPLICATES_TAG, 0, 0, id.collection().into(), id.key()))
}

/// A time from which an entity has something to clean up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryRow {
    /// Milliseconds since 1970-01-01T00:00:00Z.
    pub due_ms: u64,
    /// The size of the values that expire then.
    pub bytes: u64,
    /// A key-value, a map, a counter, or the deadlines of a set.
    pub id: EntityId,
}

impl ExpiryRow {
    /// Reads a row. Returns `None` if it is not a row of this index.
    #[must_use]
    pub fn read(row: &[u8]) -> Option<Self> {
        let (due_ms, bytes, collection, key) = decode(row)?;
        let id = EntityId::new(Collection::try_from(collection).ok()?, key).ok()?;
        Some(Self {
            due_ms,
            bytes: bytes.into(),
            id,
        })
    }

    /// Returns the range of the rows of the transient messages from before `before_ms`.
    #[must_use]
    pub fn transient(before_ms: u64) -> Range<Vec<u8>> {
        range(TRANSIENT_TAG, before_ms)
    }

    /// Returns the range of the rows of the entities with stale duplicates of offline edits.
    #[must_use]
    pub fn duplicates() -> Range<Vec<u8>> {
        range(DUPLICATES_TAG, 1)
    }

    /// Returns the ranges of the rows that are due before `before_ms`, if the deletions before
    /// `forgotten_ms` are forgotten.
    #[must_use]
    pub fn due(before_ms: u64, forgotten_ms: u64) -> [Range<Vec<u8>>; 2] {
        [range(TAG, before_ms), range(DELAYED_TAG, forgotten_ms)]
    }
}

fn range(tag: u8, before_ms: u64) -> Range<Vec<u8>> {
    vec![tag]..[&[tag], &before_ms.to_be_bytes()[..]].concat()
}

fn encode(tag: u8, due_ms: u64, bytes: usize, collection: u8, key: &str) -> Bytes {
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).to_be_bytes();
    let due_ms = due_ms.to_be_bytes();
    Bytes::from([&[tag], &due_ms[..], &bytes, &[collection], key.as_bytes()].concat())
}

fn decode(row: &[u8]) -> Option<(u64, u32, u8, &str)> {
    let [
        TAG | DELAYED_TAG | TRANSIENT_TAG | DUPLICATES_TAG,
        rest @ ..,
    ] = row
    else {
        return None;
    };
    let (due_ms, rest) = rest.split_first_chunk()?;
    let (bytes, rest) = rest.split_first_chunk()?;
    let (collection, key) = rest.split_first()?;
    Some((
        u64::from_be_bytes(*due_ms),
        u32::from_be_bytes(*bytes),
        *collection,
        str::from_utf8(key).ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_sorted_by_time() {
        let sorted = [(0, "z"), (1, "y"), (256, "b"), (256, "c")];
        let rows = sorted.map(|(due_ms, key)| encode(TAG, due_ms, 5, 3, key));
        assert!(rows.is_sorted());
        for ((due_ms, key), row) in sorted.into_iter().zip(rows) {
            assert_eq!(decode(&row), Some((due_ms, 5, 3, key)));
            assert_eq!(
                ExpiryRow::due(256, 0)[0].contains(&row.to_vec()),
                due_ms < 256
            );
        }
    }

    #[test]
    fn damaged_rows_are_refused() {
        let row = encode(TAG, 1, 1, 3, "k");
        for length in 0..row.len() {
            assert_eq!(ExpiryRow::read(&row[..length]), None);
        }
        for index in [0, 13, 14] {
            let mut row = row.to_vec();
            row[index] = 0xff;
            assert_eq!(ExpiryRow::read(&row), None);
        }
    }

    #[test]
    fn the_encoding_of_a_row_does_not_change() {
        assert_eq!(
            encode(TAG, 258, 9, 3, "a/b").as_ref(),
            b"\x07\0\0\0\0\0\0\x01\x02\0\0\0\x09\x03a/b"
        );
    }
}
