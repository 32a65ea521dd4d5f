//! Where cells come from. It decides how large their entity may become.

use grapevine_crdt::raw::Entity;

/// The maximum size of an entity's row that a local write may create, in bytes. An entity is never
/// split, and it must fit into a frame between peers together with the vector of its partition.
pub(crate) const MAX_ENTITY_BYTES: usize = 12 * 1024 * 1024;

/// The maximum size of an entity's row that cells of a peer may create, in bytes. Eight nodes can
/// edit an entity at the same time, each up to the limit for a write, and the edits still merge.
/// The result fits into a frame between peers, so every merged entity can be sent.
pub(crate) const MAX_MERGED_BYTES: usize = 8 * MAX_ENTITY_BYTES;

/// This many bytes of tombstones do not count towards [`MAX_ENTITY_BYTES`], so that deleted fields
/// do not block new ones.
const MAX_TOMBSTONE_BYTES: usize = 2 * MAX_ENTITY_BYTES;

/// Each replica that counts adds a slot to a number. Such slots do not count either. This is the
/// limit for both together. The rest up to [`MAX_MERGED_BYTES`] is for concurrent edits.
const MAX_UNCOUNTED_BYTES: usize = 5 * MAX_ENTITY_BYTES;

/// The origin of the cells, which determines the checks on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellOrigin {
    /// A local write.
    Local,
    /// A peer.
    Peer,
    /// The write-ahead log. Its cells were checked before.
    Wal,
}

impl CellOrigin {
    /// Returns the limit for the row of `entity`, if `row_bytes` is above it.
    pub(super) fn exceeded_limit(self, entity: &Entity, row_bytes: usize) -> Option<usize> {
        if row_bytes <= MAX_ENTITY_BYTES {
            return None;
        }
        let limit = match self {
            Self::Local => {
                let tombstones = entity.tombstone_bytes().min(MAX_TOMBSTONE_BYTES);
                MAX_ENTITY_BYTES
                    + (entity.further_slots_bytes() + tombstones).min(MAX_UNCOUNTED_BYTES)
            }
            Self::Peer => MAX_MERGED_BYTES,
            Self::Wal => usize::MAX,
        };
        (row_bytes > limit).then_some(limit)
    }

    /// Like [`Self::exceeded_limit`], for cells that add no data, such as masks. They must not make
    /// the row too large for peers.
    pub(super) fn exceeded_bookkeeping_limit(self, row_bytes: usize) -> Option<usize> {
        let limit = MAX_MERGED_BYTES - MAX_ENTITY_BYTES;
        (self == Self::Local && row_bytes > limit).then_some(limit)
    }
}
