//! Creates replica ids. They are UUIDs of version 7 (RFC 9562), with a mark of their store.
//!
//! The member list forgets an incarnation when the next one begins. The mark still tells which
//! member made an old write. It has 26 bits, so it is only good for display. The time and the last
//! 48 bits, which are random, keep the ids apart. The ids of a leaf with a key have another form
//! ([`LeafId`]).

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::LeafId;
use uuid::{Builder, Uuid, Variant, Version};

/// Returns a replica id for a new incarnation of the store `store_id`.
pub(crate) fn new_replica_id(store_id: Uuid, leaf: Option<LeafId>) -> ReplicaId {
    let id = Uuid::now_v7();
    match leaf {
        Some(leaf) => {
            let id = leaf.mint(id, LeafId::is_scoped_store(store_id));
            ReplicaId::from_bytes(id.into_bytes())
        }
        None => marked(id.into_bytes(), store_id),
    }
}

/// Returns true if `replica` has the mark of the store `store_id`.
#[must_use]
pub fn has_store_mark(replica: ReplicaId, store_id: Uuid) -> bool {
    marked(*replica.as_bytes(), store_id) == replica
}

fn marked(mut bytes: [u8; 16], store_id: Uuid) -> ReplicaId {
    // Only the end of a store id differs for sure between two that one process has created.
    bytes[6..10].copy_from_slice(&store_id.as_bytes()[12..]);
    let uuid = Builder::from_bytes(bytes)
        .with_version(Version::SortRand)
        .with_variant(Variant::RFC4122);
    ReplicaId::from_bytes(uuid.into_uuid().into_bytes())
}
