//! The ids of a leaf with a key.
//!
//! The replica ids and the store id of such a leaf are UUIDs of version 8. Their last 48 bits are a
//! hash of the other bits and of the leaf's name, which its key proves. So a hub needs no state to
//! check an id, even one that it has never seen. The ids of other nodes have version 7.
//!
//! The ids of a leaf with a scope have 9 in place of the version. So a node knows that these writes
//! belong to a scope, even before it has received that scope.

use grapevine_crdt::raw::ReplicaId;
use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid, Variant};

/// The number of bytes at the end of an id that prove its leaf.
const TAG_BYTES: usize = 6;
/// The byte of a UUID whose upper half is the version.
const VERSION_BYTE: usize = 6;
const VERSION: u8 = 8;
const SCOPED_VERSION: u8 = 9;

/// Identifies a leaf with a key: a hash of the name under which the hubs have admitted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
        matches!(version(store), Some(VERSION | SCOPED_VERSION))
    }

    /// Returns true if `replica` has the form of the id of a leaf with a scope.
    #[must_use]
    pub fn is_scoped(replica: ReplicaId) -> bool {
        Self::is_scoped_store(Uuid::from_bytes(*replica.as_bytes()))
    }

    /// Like [`Self::is_scoped`], for a store id.
    #[must_use]
    pub fn is_scoped_store(store: Uuid) -> bool {
        version(store) == Some(SCOPED_VERSION)
    }

    /// Turns a new UUID of version 7 into an id of this leaf, with the same time.
    #[must_use]
    pub fn mint(self, id: Uuid, is_scoped: bool) -> Uuid {
        let version = if is_scoped { SCOPED_VERSION } else { VERSION };
        let mut bytes = id.into_bytes();
        // Only the end of such a UUID is random for sure.
        bytes.copy_within(12.., 6);
        let mut bytes = Builder::from_custom_bytes(bytes).into_uuid().into_bytes();
        bytes[VERSION_BYTE] = (version << 4) | (bytes[VERSION_BYTE] & 0xf);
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

    fn tagged(self, mut bytes: [u8; 16]) -> Uuid {
        let (head, tag) = bytes.split_at_mut(size_of::<Uuid>() - TAG_BYTES);
        tag.copy_from_slice(&blake3::keyed_hash(&self.0, head).as_bytes()[..TAG_BYTES]);
        Uuid::from_bytes(bytes)
    }
}

fn version(id: Uuid) -> Option<u8> {
    (id.get_variant() == Variant::RFC4122).then_some(id.as_bytes()[VERSION_BYTE] >> 4)
}
