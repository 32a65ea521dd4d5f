//! The ids of a leaf with a key, and the writes that a hub takes from it (invariant 42).
//!
//! The replica ids and the store id of such a leaf are UUIDs of version 8. Their last 48 bits are a
//! hash of the other bits and of the leaf's name, which its key proves. So a hub needs no state to
//! check an id, even one that it has never seen. The ids of other nodes have version 7.
//!
//! In a partition of the system, a hub takes all new writes of a leaf or none. If it dropped some
//! cells, it could not claim the vector (invariant 1).

use grapevine_crdt::raw::{Cell, FieldKey, Origin, ReplicaId, Value, VersionVector};
use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid, Variant, Version};

use crate::{
    Checkpoint, ClusterMark, Collection, EntityCells, EntityId, PartitionId, PartitionSet,
};

/// Prefix of the register that records an eviction. The evicted store, the evicting store and the
/// mark (16 hexadecimal digits) follow, separated by `/`. Each eviction has its own register, so a
/// node can only clear an eviction that it has seen.
pub const EVICTION_PREFIX: &str = "evicted/";

/// Maximum size of a leaf's entry in the member list, which every node has in memory.
const MAX_ENTRY_BYTES: usize = 4_096;

/// The number of bytes at the end of an id that prove its leaf.
const TAG_BYTES: usize = 6;

/// Identifies a leaf with a key: a hash of the name under which the hubs have admitted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafId([u8; 32]);

impl LeafId {
    /// The caller must have checked that `name` belongs to the key of the leaf.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(blake3::derive_key("grapevine leaf id", name.as_bytes()))
    }

    /// Returns true if `replica` has the form of a leaf's id.
    #[must_use]
    pub fn is_leaf(replica: ReplicaId) -> bool {
        Self::is_leaf_store(Uuid::from_bytes(*replica.as_bytes()))
    }

    /// Like [`Self::is_leaf`], for a store id.
    #[must_use]
    pub fn is_leaf_store(store: Uuid) -> bool {
        store.get_version() == Some(Version::Custom) && store.get_variant() == Variant::RFC4122
    }

    /// Turns a new UUID of version 7 into an id of this leaf, with the same time.
    #[must_use]
    pub fn mint(self, id: Uuid) -> Uuid {
        let mut bytes = id.into_bytes();
        // Only the end of such a UUID is random for sure.
        bytes.copy_within(12.., 6);
        self.tagged(bytes)
    }

    /// Returns true if `replica` is an incarnation of this leaf.
    #[must_use]
    pub fn owns(self, replica: ReplicaId) -> bool {
        self.owns_store(Uuid::from_bytes(*replica.as_bytes()))
    }

    /// Returns true if `store` is a store of this leaf.
    #[must_use]
    pub fn owns_store(self, store: Uuid) -> bool {
        Self::is_leaf_store(store) && self.tagged(store.into_bytes()) == store
    }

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

    fn tagged(self, bytes: [u8; 16]) -> Uuid {
        let mut bytes = Builder::from_custom_bytes(bytes).into_uuid().into_bytes();
        let (head, tag) = bytes.split_at_mut(size_of::<Uuid>() - TAG_BYTES);
        tag.copy_from_slice(&blake3::keyed_hash(&self.0, head).as_bytes()[..TAG_BYTES]);
        Uuid::from_bytes(bytes)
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
