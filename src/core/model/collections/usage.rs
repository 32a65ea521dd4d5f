//! The space that entities use, as quotas count it.

use core::ops::{Add, AddAssign, Sub};

use grapevine_crdt::raw::Entity;

use super::garbage_kind::overhead_bytes;
use crate::{Collection, EntityId, GarbageKind};

/// A deletion leaves at most this many bytes for each stored byte, and none for the values.
pub const MAX_TOMBSTONE_RATIO: i64 = 3;

/// The space of some entities, or the difference that a write makes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The keys, values and conflicts, with a fixed cost for each entity.
    pub stored_bytes: i64,
    /// The values and their names among `stored_bytes`. No deletion adds to them.
    pub data_bytes: i64,
    /// Deleted data, the markers of offline edits, and the history.
    pub remembered_bytes: i64,
    /// The most that a deletion of the stored data would add to `remembered_bytes`.
    pub deletable_bytes: i64,
    /// Idempotency records.
    pub record_bytes: i64,
    /// The number of entities that are not deleted.
    pub entities: i64,
}

impl Usage {
    /// Returns the usage of an entity whose encoded size is `row_bytes`.
    #[must_use]
    pub fn new(id: &EntityId, entity: &Entity, row_bytes: usize) -> Self {
        if !id.collection().is_of_users() || entity.is_empty() {
            return Self::default();
        }
        let total = overhead_bytes(id) + row_bytes;
        let garbage = GarbageKind::new(id, entity);
        let remembered_bytes = signed(garbage.map_or(0, GarbageKind::bytes));
        if garbage.is_some() && (!entity.is_visible() || entity.is_emptied_map()) {
            return Self {
                remembered_bytes: remembered_bytes.max(signed(total)),
                ..Self::default()
            };
        }
        let value_bytes = signed(entity.value_bytes().min(entity.data_bytes()));
        let overhead = signed(overhead_bytes(id));
        let stored_bytes =
            signed(total.saturating_sub(entity.tombstone_bytes())).max(overhead + value_bytes);
        Self {
            stored_bytes,
            data_bytes: signed(entity.data_bytes()),
            remembered_bytes,
            deletable_bytes: overhead
                + MAX_TOMBSTONE_RATIO * (stored_bytes - overhead - value_bytes),
            record_bytes: 0,
            entities: 1,
        }
    }

    /// Returns the usage of an earlier version of an entity, in its history.
    #[must_use]
    pub fn from_version(id: &EntityId, row_bytes: usize) -> Self {
        Self {
            remembered_bytes: signed(overhead_bytes(id) + row_bytes),
            ..Self::default()
        }
    }

    /// Returns the size of the stored and the deleted data together.
    #[must_use]
    pub const fn total_bytes(self) -> i64 {
        self.stored_bytes + self.remembered_bytes
    }

    fn combine(self, other: Self, operation: impl Fn(i64, i64) -> i64) -> Self {
        Self {
            stored_bytes: operation(self.stored_bytes, other.stored_bytes),
            data_bytes: operation(self.data_bytes, other.data_bytes),
            remembered_bytes: operation(self.remembered_bytes, other.remembered_bytes),
            deletable_bytes: operation(self.deletable_bytes, other.deletable_bytes),
            record_bytes: operation(self.record_bytes, other.record_bytes),
            entities: operation(self.entities, other.entities),
        }
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, i64::saturating_add)
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, i64::saturating_sub)
    }
}

/// Returns the prefix that stands for a whole collection in a quota, such as `contacts:`.
#[must_use]
pub fn collection_prefix(collection: Collection) -> String {
    [collection.name(), ":"].concat()
}

/// Returns true if a key counts for the quota of `prefix`.
#[must_use]
pub fn counts_for(prefix: &str, collection: Collection, key: &str) -> bool {
    key.starts_with(prefix) || prefix.strip_suffix(':') == Some(collection.name())
}

fn signed(bytes: impl TryInto<i64>) -> i64 {
    bytes.try_into().unwrap_or(i64::MAX)
}
