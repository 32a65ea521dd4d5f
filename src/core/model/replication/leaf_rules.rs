//! The writes that a hub takes from a leaf with a key (invariant 42).
//!
//! In a partition of the system, a hub takes all new writes of a leaf or none. If it dropped some
//! cells, it could not claim the vector (invariant 1).

use grapevine_crdt::raw::{Cell, FieldKey, Origin, ReplicaId, Value, VersionVector};
use uuid::Uuid;

use crate::{
    Checkpoint, ClusterMark, Collection, EntityCells, EntityId, LeafId, PartitionId, PartitionSet,
};

/// Prefix of the register that records an eviction. The evicted store, the evicting store and the
/// mark (16 hexadecimal digits) follow, separated by `/`. Each eviction has its own register, so a
/// node can only clear an eviction that it has seen.
pub const EVICTION_PREFIX: &str = "evicted/";

/// Maximum size of a leaf's entry in the member list, which every node has in memory.
const MAX_ENTRY_BYTES: usize = 4_096;

impl LeafId {
    /// Returns true if a hub with the vector `hub` may merge `entities` from this leaf, and claim
    /// the leaf's `vector`. In a partition of the system, it claims neither the [`ClusterMark`] nor
    /// the GC frontier.
    #[must_use]
    pub fn may_send(
        self,
        partition: PartitionId,
        hub: &VersionVector,
        vector: &VersionVector,
        entities: &[EntityCells],
    ) -> bool {
        if PartitionSet::USER.contains(partition) {
            return true;
        }
        let is_allowed = |entity: &EntityCells| {
            entity.cells.iter().all(|change| {
                hub.covers(change.cell.dot)
                    || (entity.fence.is_none()
                        && self.may_write(&entity.id, &change.field, &change.cell, [vector, hub]))
            })
        };
        let mut raised = vector.raised_above(hub);
        raised.all(|(replica, _)| self.may_be_ahead(partition, replica))
            && entities.iter().all(is_allowed)
    }

    /// Returns true if this leaf may have more writes of `replica` than its hub, in a partition of
    /// the system.
    #[must_use]
    pub fn may_be_ahead(self, partition: PartitionId, replica: ReplicaId) -> bool {
        replica == ClusterMark::REPLICA
            || (partition != PartitionId::tokens() && self.owns(replica))
    }

    /// Returns true if a cell in a partition of the system is a write of this leaf to one of its
    /// own entries. `vectors` have its incarnations, because a checkpoint names only a part of one.
    #[must_use]
    pub fn may_write(
        self,
        id: &EntityId,
        field: &FieldKey,
        cell: &Cell,
        vectors: [&VersionVector; 2],
    ) -> bool {
        let FieldKey::Register(register) = field else {
            return false;
        };
        let is_plain = matches!(cell.value, Value::Bytes(_) | Value::Tombstone);
        if !is_plain || !cell.seen.is_empty() || !self.owns(cell.dot.replica) {
            return false;
        }
        if id.collection() == Collection::Members {
            return self.owns_text(id.key()) && self.may_write_entry(register, cell);
        }
        let Some(origin) = checkpoint_origin(id) else {
            return false;
        };
        let known = vectors.into_iter().flat_map(VersionVector::iter);
        std::iter::once(cell.dot.replica)
            .chain(known.map(|(replica, _)| replica))
            .any(|replica| self.owns(replica) && Origin::from(replica).to_string() == origin)
    }

    /// A leaf evicts nobody. It clears the evictions of its own store when it has rejoined.
    fn may_write_entry(self, register: &str, cell: &Cell) -> bool {
        let Some(eviction) = register.strip_prefix(EVICTION_PREFIX) else {
            return cell.bytes().map_or(0, <[u8]>::len) <= MAX_ENTRY_BYTES;
        };
        let store = eviction.split('/').next().unwrap_or_default();
        cell.value == Value::Tombstone && self.owns_text(store)
    }

    /// Accepts only the usual spelling, so that an id has one entry.
    fn owns_text(self, text: &str) -> bool {
        Uuid::parse_str(text).is_ok_and(|id| self.owns_store(id) && id.to_string() == text)
    }
}

/// Returns the writer in the key of a checkpoint or a preimage. The horizon has none.
fn checkpoint_origin(id: &EntityId) -> Option<&str> {
    let key = id.key();
    if id.collection() != Collection::Checkpoints {
        None
    } else if Checkpoint::read_preimage_key(key).is_some() {
        key.split_once('+').map(|(_, writer)| writer)
    } else {
        Checkpoint::read_key(key).map(|(origin, _)| origin)
    }
}
