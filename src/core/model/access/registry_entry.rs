//! The cells of invitations, and of the keys that have joined with them.
//!
//! Both are in the collection of the access tokens. So only hubs write them, and they are in
//! backups but not in dumps. A revocation has its own register, so no concurrent write undoes it.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{Collection, EntityId, ScopePrefixes, data::register::Register};

const VALUE: Register = Register::new("entry");
const REVOCATION: Register = Register::new("revoked");

/// A kind of entry in the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistryEntry {
    /// Its subject is the id of an invitation.
    Invitation,
    /// Its subject is a public key, in hexadecimal digits.
    Key,
}

/// The leaf with which an access token ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeafBinding {
    /// The name of the leaf.
    pub name: String,
    /// Its public key; `None` if it had not joined yet. The key also ends a token that was unknown
    /// to the hub that locked the leaf out.
    pub key: Option<[u8; 32]>,
}

impl RegistryEntry {
    /// Returns the text before the subject in the key of an entry. It sorts after every grant id.
    #[must_use]
    pub const fn key_prefix(self) -> &'static str {
        match self {
            Self::Invitation => "~invitation/",
            Self::Key => "~key/",
        }
    }

    /// Returns the entity of an invitation.
    #[must_use]
    pub fn invitation_id(id: u64) -> EntityId {
        Self::Invitation.entity_id(&format!("{id:016x}"))
    }

    /// Returns the entity of a public key.
    #[must_use]
    pub fn key_id(key: &[u8; 32]) -> EntityId {
        Self::Key.entity_id(&blake3::Hash::from_bytes(*key).to_hex())
    }

    fn entity_id(self, subject: &str) -> EntityId {
        EntityId::new(Collection::Tokens, [self.key_prefix(), subject].concat())
            .expect("the key is short")
    }

    /// Returns the subject, if the entity `id` of the tokens stores an entry of this kind.
    #[must_use]
    pub fn subject(self, id: &EntityId) -> Option<&str> {
        id.key().strip_prefix(self.key_prefix())
    }

    /// Returns true if `entity` has an entry, revoked or not.
    #[must_use]
    pub fn exists(entity: &Entity) -> bool {
        VALUE.bytes(entity).is_some()
    }

    /// Returns the value of an entry, revoked or not.
    #[must_use]
    pub fn read<T: DeserializeOwned>(entity: &Entity) -> Option<T> {
        VALUE.read(entity)
    }

    /// Returns the number that [`Self::revoke`] has stored; `None` if the entry is not revoked.
    #[must_use]
    pub fn revocation(entity: &Entity) -> Option<usize> {
        REVOCATION.read(entity)
    }

    /// Returns the cell of the write `dot` at `time` that stores an entry.
    #[must_use]
    pub fn put<T: Serialize>(value: &T, dot: Dot, time: Timestamp) -> FieldCell {
        VALUE.put(value, dot, time)
    }

    /// Returns the cell of the write `dot` at `time` that revokes an entry. `joins` is the number
    /// of an invitation's uses that the writer knows, and 0 for a key.
    #[must_use]
    pub fn revoke(joins: usize, dot: Dot, time: Timestamp) -> FieldCell {
        REVOCATION.put(&joins, dot, time)
    }

    /// Returns the cells of the write `dot` at `time` that deletes an entry.
    #[must_use]
    pub fn remove(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut cells = VALUE.remove(entity, dot, time);
        cells.extend(REVOCATION.remove(entity, dot, time));
        cells.extend(ScopePrefixes::remove(entity, dot, time));
        cells
    }
}
