//! The ids of a leaf with a key.
//!
//! The replica ids and the store id of such a leaf are UUIDs of version 8. Their last 48 bits are a
//! hash of the other bits and of the leaf's name, which its key proves. So a hub needs no state to
//! check an id, even one that it has never seen. The ids of other nodes have version 7.

use grapevine_crdt::raw::ReplicaId;
use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid, Variant, Version};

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

    fn tagged(self, bytes: [u8; 16]) -> Uuid {
        let mut bytes = Builder::from_custom_bytes(bytes).into_uuid().into_bytes();
        let (head, tag) = bytes.split_at_mut(size_of::<Uuid>() - TAG_BYTES);
        tag.copy_from_slice(&blake3::keyed_hash(&self.0, head).as_bytes()[..TAG_BYTES]);
        Uuid::from_bytes(bytes)
    }
}
