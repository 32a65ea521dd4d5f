//! The index of the entities that need a clean-up. It has one [`Queue`] for each kind of clean-up.
//! The rows of a queue are sorted by time, so the clean-up reads only those that are due.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LazyOrMap, PnCounterView, SharedLifetimes};

use crate::{Collection, EntityId, IndexRules, MessageDraft, offline_edit::has_stale_duplicates};

/// The version of the rules. After a change, each store builds its index again.
const VERSION: u8 = 6;

/// The time at which the rules read an entity, because its rows must not depend on the clock.
const EPOCH_MS: u64 = 0;
/// The time in a row that is due at once.
const ALWAYS_DUE_MS: u64 = 0;
/// The time in the row of an absent map that has conflicts or creations, or of a deleted counter
/// that has external counts. A count of the keys finds it there.
const NEVER_DUE_MS: u64 = u64::MAX - 1;

/// A kind of clean-up. Its number is the first byte of its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Queue {
    /// Key-values, maps, sets and counters, by the time from which they need a clean-up.
    Expiry = 7,
    /// Maps and counters that are due only when the deletions of their time are forgotten.
    Delayed = 15,
    /// Transient messages, by the time of the post.
    Transient = 16,
    /// Entities with stale duplicates of offline edits.
    Duplicates = 21,
}

impl Queue {
    const ALL: [Self; 4] = [
        Self::Expiry,
        Self::Delayed,
        Self::Transient,
        Self::Duplicates,
    ];

    pub(super) const fn tag(self) -> u8 {
        self as u8
    }

    /// Returns the range of the rows with a time before `before_ms`.
    fn before(self, before_ms: u64) -> Range<Vec<u8>> {
        vec![self.tag()]..[&[self.tag()], &before_ms.to_be_bytes()[..]].concat()
    }
}

/// A row of any queue. Its fields are stored in this order, with big-endian numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row<'a> {
    queue: Queue,
    due_ms: u64,
    /// The size of the values that expire. Only key-values and maps count it.
    bytes: u32,
    collection: u8,
    key: &'a str,
}

impl<'a> Row<'a> {
    fn new(queue: Queue, due_ms: u64, collection: impl Into<u8>, key: &'a str) -> Self {
        Self {
            queue,
            due_ms,
            bytes: 0,
            collection: collection.into(),
            key,
        }
    }

    fn with_bytes(self, bytes: usize) -> Self {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Self { bytes, ..self }
    }

    fn encode(self) -> Bytes {
        let parts = [
            &[self.queue.tag()][..],
            &self.due_ms.to_be_bytes(),
            &self.bytes.to_be_bytes(),
            &[self.collection],
            self.key.as_bytes(),
        ];
        parts.concat().into()
    }

    fn decode(row: &'a [u8]) -> Option<Self> {
        let (tag, rest) = row.split_first()?;
        let (due_ms, rest) = rest.split_first_chunk()?;
        let (bytes, rest) = rest.split_first_chunk()?;
        let (collection, key) = rest.split_first()?;
        Some(Self {
            queue: Queue::ALL.into_iter().find(|queue| queue.tag() == *tag)?,
            due_ms: u64::from_be_bytes(*due_ms),
            bytes: u32::from_be_bytes(*bytes),
            collection: *collection,
            key: str::from_utf8(key).ok()?,
        })
    }
}

/// Returns the rules of the index for the collection with this number.
pub(crate) const fn rules<const COLLECTION: u8>() -> IndexRules {
    IndexRules {
        version: || vec![VERSION],
        rows: |key, entity| {
            let row = |queue, due_ms| Row::new(queue, due_ms, COLLECTION, key);
            let mut rows = BTreeSet::new();
            if entity.may_need_clean_up() {
                for (due_ms, bytes) in LazyOrMap::clean_up_times(entity) {
                    rows.insert(row(Queue::Expiry, due_ms).with_bytes(bytes).encode());
                }
            }
            let has_hidden_edits =
                || entity.may_hide_edits() && LazyOrMap::new(entity, EPOCH_MS).deadline().is_none();
            if entity.is_emptied_map() || has_hidden_edits() {
                rows.insert(row(Queue::Delayed, NEVER_DUE_MS).encode());
            }
            rows
        },
        key: |row| {
            let row = Row::decode(row)?;
            (row.collection == COLLECTION).then_some(row.key)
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
        let row = |due_ms| Row::new(Queue::Expiry, due_ms, Collection::Sets, key).encode();
        times.into_iter().map(row).collect()
    },
    ..rules::<{ Collection::Sets as u8 }>()
};

/// The rules of the index for counters.
pub(crate) const COUNTER_RULES: IndexRules = IndexRules {
    rows: |key, entity| {
        if !entity.may_need_clean_up() {
            return BTreeSet::new();
        }
        let counter = PnCounterView::new(entity, EPOCH_MS);
        let row = |queue, due_ms| Row::new(queue, due_ms, Collection::Counters, key).encode();
        let delayed = counter
            .tallies_deadline()
            .map(|deadline| row(Queue::Delayed, deadline.unix_ms().unwrap_or(NEVER_DUE_MS)));
        let times = counter.clean_up_times().into_keys();
        times
            .map(|due_ms| row(Queue::Expiry, due_ms))
            .chain(delayed)
            .collect()
    },
    ..rules::<{ Collection::Counters as u8 }>()
};

/// The rules of the index for messages.
pub(crate) const MESSAGE_RULES: IndexRules = IndexRules {
    rows: |key, entity| {
        let row = |at_ms| Row::new(Queue::Transient, at_ms, Collection::Topics, key).encode();
        let times = MessageDraft::transient_since_ms(entity).into_iter();
        times.map(row).collect()
    },
    ..rules::<{ Collection::Topics as u8 }>()
};

/// Returns the row of an entity with stale duplicates of offline edits.
pub(crate) fn duplicates_row(id: &EntityId, entity: &Entity) -> Option<Bytes> {
    let row = || Row::new(Queue::Duplicates, ALWAYS_DUE_MS, id.collection(), id.key()).encode();
    has_stale_duplicates(id.collection(), entity).then(row)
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
        let row = Row::decode(row)?;
        Some(Self {
            due_ms: row.due_ms,
            bytes: row.bytes.into(),
            id: EntityId::new(Collection::try_from(row.collection).ok()?, row.key).ok()?,
        })
    }

    /// Returns the range of the rows of the transient messages from before `before_ms`.
    #[must_use]
    pub fn transient(before_ms: u64) -> Range<Vec<u8>> {
        Queue::Transient.before(before_ms)
    }

    /// Returns the range of the rows of the entities with stale duplicates of offline edits.
    #[must_use]
    pub fn duplicates() -> Range<Vec<u8>> {
        Queue::Duplicates.before(ALWAYS_DUE_MS + 1)
    }

    /// Returns the ranges of the rows that are due before `before_ms`, if the deletions before
    /// `forgotten_ms` are forgotten.
    #[must_use]
    pub fn due(before_ms: u64, forgotten_ms: u64) -> [Range<Vec<u8>>; 2] {
        [
            Queue::Expiry.before(before_ms),
            Queue::Delayed.before(forgotten_ms),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(due_ms: u64, key: &str) -> Row<'_> {
        Row::new(Queue::Expiry, due_ms, 3_u8, key).with_bytes(9)
    }

    #[test]
    fn rows_are_sorted_by_time() {
        let sorted = [(0, "z"), (1, "y"), (256, "b"), (256, "c")];
        let rows = sorted.map(|(due_ms, key)| row(due_ms, key).encode());
        assert!(rows.is_sorted());
        for ((due_ms, key), encoded) in sorted.into_iter().zip(rows) {
            assert_eq!(Row::decode(&encoded), Some(row(due_ms, key)));
            assert_eq!(
                ExpiryRow::due(256, 0)[0].contains(&encoded.to_vec()),
                due_ms < 256
            );
        }
    }

    #[test]
    fn damaged_rows_are_refused() {
        let row = row(1, "k").encode();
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
            row(258, "a/b").encode().as_ref(),
            b"\x07\0\0\0\0\0\0\x01\x02\0\0\0\x09\x03a/b"
        );
        assert_eq!(Queue::ALL.map(Queue::tag), [7, 15, 16, 21]);
    }
}
