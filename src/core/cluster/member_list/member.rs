//! A member, and how its entry in the member list is encoded.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Entity, FieldKey, ReplicaId, Value};
use grapevine_model::{FeatureSet, LeafId};
use grapevine_store::has_store_mark;
use grapevine_sync::engine::Quorum;
use grapevine_util::{
    codec::{self, CodecError},
    network::is_loopback,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::driver::LocalPeer;

const FIELD: &str = "member";
pub(super) const FORMAT: u8 = 6;

/// An entry of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The name of the node.
    pub name: String,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True for a leaf. Other members do not dial it.
    pub is_leaf: bool,
    /// True if it leaves when it stops, and is evicted soon when it vanishes.
    pub ephemeral: bool,
    /// Its zone; empty for the default zone.
    pub zone: String,
    /// Its share of the data in the next layout, from 0 to 1,000.
    pub weight: u16,
    /// The id of its store. All incarnations share it.
    pub store_id: Uuid,
    /// The version of its program, such as `1.2.3`.
    pub version: String,
    /// The features that it has.
    pub features: FeatureSet,
    /// The fingerprints of its cluster secrets. It sends with the first; `none` is no secret.
    pub secret_fingerprints: Vec<String>,
}

impl Member {
    /// Returns the entry of this node, without fingerprints.
    #[must_use]
    pub fn new(local: &LocalPeer, store_id: Uuid) -> Self {
        Self {
            name: local.name.clone(),
            http: local.http.clone(),
            peer: local.peer.clone(),
            is_leaf: local.is_leaf,
            ephemeral: local.ephemeral,
            zone: local.zone.clone(),
            weight: local.weight,
            store_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            features: local.features,
            secret_fingerprints: Vec::new(),
        }
    }

    /// Reads an entry from its entity. Returns `None` if it was removed or cannot be read, or if
    /// a leaf has written it with the role, the name or the store of another node.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<Self> {
        let member = Self::decode(bytes_of(entity)?).ok()?;
        let writer = entity.field(&field())?.winner().dot.replica;
        (!LeafId::is_leaf(writer) || member.describes_leaf(writer)).then_some(member)
    }

    fn describes_leaf(&self, replica: ReplicaId) -> bool {
        let leaf = LeafId::new(&self.name);
        self.is_leaf && leaf.owns(replica) && leaf.owns_store(self.store_id)
    }

    /// Returns true if `replica` is one of its incarnations, also an earlier one.
    #[must_use]
    pub fn has_incarnation(&self, replica: ReplicaId) -> bool {
        if LeafId::is_leaf(replica) {
            LeafId::new(&self.name).owns(replica)
        } else {
            has_store_mark(replica, self.store_id)
        }
    }

    /// Returns true if it counts in the majorities of other nodes.
    #[must_use]
    pub const fn is_voting_hub(&self) -> bool {
        !self.is_leaf && !self.ephemeral
    }

    /// Returns true if this is a hub with this name, and `members` dial it at the address `peer`.
    /// Only one such hub can exist. Nodes that nobody dials can share both by mistake.
    pub fn is_dialled_as<'a>(
        &self,
        name: &str,
        peer: &str,
        members: impl Iterator<Item = &'a Self>,
    ) -> bool {
        let is_alike = self.name == name && self.peer == peer;
        let mut hubs = members.filter(|member| !member.is_leaf);
        let is_usable = !is_loopback(peer) || hubs.all(|hub| is_loopback(&hub.peer));
        is_alike && !self.is_leaf && !peer.is_empty() && is_usable
    }

    /// Returns the votes of `members` as this member sees them.
    #[must_use]
    pub fn quorum(
        &self,
        members: &BTreeMap<ReplicaId, Self>,
        alive: &BTreeSet<ReplicaId>,
    ) -> Quorum {
        let mut quorum = Quorum::new(self.store_id, self.is_voting_hub());
        for (replica, member) in members {
            quorum.insert(
                member.store_id,
                member.is_voting_hub(),
                alive.contains(replica),
            );
        }
        quorum
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, CodecError> {
        codec::encode_versioned(FORMAT, self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode_versioned(FORMAT, bytes)
    }
}

pub(super) fn field() -> FieldKey {
    FieldKey::Register(FIELD.into())
}

pub(super) fn bytes_of(entity: &Entity) -> Option<&Vec<u8>> {
    match &entity.field(&field())?.winner().value {
        Value::Bytes(bytes) => Some(bytes),
        Value::Tombstone | Value::Dots(_) | Value::Part(_) => None,
    }
}
