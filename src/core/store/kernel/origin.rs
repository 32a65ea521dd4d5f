//! Where cells come from. It decides how large their entity may become.

/// The maximum size of an entity's row that a local write may create, in bytes. An entity is never
/// split, and it must fit into a frame between peers together with the vector of its partition.
pub(crate) const MAX_ENTITY_BYTES: usize = 12 * 1024 * 1024;

/// The maximum size of an entity's row that cells of a peer may create, in bytes. Eight nodes can
/// edit an entity at the same time, each up to the limit for a write, and the edits still merge.
/// The result fits into a frame between peers, so every merged entity can be sent.
pub(crate) const MAX_MERGED_BYTES: usize = 8 * MAX_ENTITY_BYTES;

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
    pub(super) const fn max_bytes(self) -> usize {
        match self {
            Self::Local => MAX_ENTITY_BYTES,
            Self::Peer => MAX_MERGED_BYTES,
            Self::Wal => usize::MAX,
        }
    }
}
