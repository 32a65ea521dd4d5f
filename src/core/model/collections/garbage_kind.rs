//! Decides which deletions are remembered, so that clients that were offline still receive them,
//! and their offline edits are compared with them.
//!
//! A deletion by a user is *remembered* for as long as positions are valid, even if every node has
//! received it much earlier. So is the removal of an expired value: a client may have an older or
//! concurrent value with a longer TTL. Two kinds of deletions are not remembered: messages, because
//! clients are told only of new ones, and the deletions of the system itself.

use grapevine_crdt::raw::Entity;

use crate::{Deletions, EntityId};

/// The approximate size of a deletion on disk, without its key. It was measured in files without
/// free space.
const RECORD_BYTES: usize = 200;
/// The approximate size on disk of each byte of the key, which is in several tables.
const BYTES_PER_KEY_BYTE: usize = 7;

/// The kind of garbage that an entity holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GarbageKind {
    /// It can be deleted as soon as every node has received it.
    Passing,
    /// It is remembered, and takes about this many bytes.
    Remembered(u64),
}

impl GarbageKind {
    /// Returns the kind of garbage that `entity` holds; `None` if it holds nothing that is ever
    /// garbage-collected.
    #[must_use]
    pub fn new(id: &EntityId, entity: &Entity) -> Option<Self> {
        let deletions = id.collection().rules().deletions;
        if !entity.is_garbage() {
            return None;
        }
        match deletions {
            Deletions::RetainedForever | Deletions::Local => None,
            Deletions::Passing => Some(Self::Passing),
            Deletions::Remembered => Some(Self::Remembered(bytes_remembered(id, entity))),
        }
    }

    /// Returns the approximate size of what is remembered, in bytes.
    #[must_use]
    pub const fn bytes(self) -> u64 {
        match self {
            Self::Passing => 0,
            Self::Remembered(bytes) => bytes,
        }
    }
}

/// Returns the approximate size of a remembered deletion. Values of a visible entity do not count,
/// because they would be stored anyway.
fn bytes_remembered(id: &EntityId, entity: &Entity) -> u64 {
    let values = if entity.is_visible() {
        0
    } else {
        entity.value_bytes()
    };
    (overhead_bytes(id) + entity.tombstone_bytes() + values) as u64
}

/// Returns the approximate size on disk of an entity without its cells.
pub(super) fn overhead_bytes(id: &EntityId) -> usize {
    RECORD_BYTES + BYTES_PER_KEY_BYTE * id.key().len()
}
