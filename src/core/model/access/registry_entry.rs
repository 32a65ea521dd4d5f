//! The cells of invitations, and of the keys that have joined with them.
//!
//! Both are in the collection of the access tokens. So only hubs write them, and they are in
//! backups but not in dumps. A revocation has its own register, so no concurrent write undoes it.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{Collection, EntityId, Grant, ScopePrefixes, data::register::Register};

const VALUE: Register = Register::new("entry");
const REVOCATION: Register = Register::new("revoked");
/// The key that has replaced a revoked one, and inherits its access tokens.
const SUCCESSOR: Register = Register::new("successor");
/// Set by a lock-out. The key then has no successor, even if another hub has given it one.
const LOCK_OUT: Register = Register::new("locked_out");

const CLOSING_PREFIX: &str = "~closing/";

/// Maximum number of successors that a token follows. Hubs that are apart can make a cycle.
const MAX_SUCCESSORS: usize = 256;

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

impl Grant {
    /// Returns the entry of the key with which this token ends; `None` if it is bound to no key.
    /// `read` returns an entity of the registry.
    ///
    /// If a new machine replaces a leaf, the tokens of its tills pass to the new key. The leaf's
    /// own token was on the old disk, so it ends with the old key.
    pub fn key_entry<E>(
        &self,
        read: impl Fn(&EntityId) -> Result<Option<Entity>, E>,
    ) -> Result<Option<Entity>, E> {
        let Some(LeafBinding {
            name,
            key: Some(key),
        }) = self.leaf()
        else {
            return Ok(None);
        };
        let is_own_token = self.name().strip_prefix("leaf ") == Some(name);
        let read = |key| read(&RegistryEntry::key_id(&key)).map(Option::unwrap_or_default);
        let mut entry = read(*key)?;
        for _ in 0..MAX_SUCCESSORS {
            match RegistryEntry::successor(&entry) {
                Some(key) if !is_own_token => entry = read(key)?,
                Some(_) | None => break,
            }
        }
        Ok(Some(entry))
    }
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

    /// Returns the entity that asks an incarnation of the leaf `name` to leave its cluster.
    #[must_use]
    pub fn closing_id(name: &str, replica: ReplicaId) -> EntityId {
        EntityId::new(
            Collection::Tokens,
            format!("{CLOSING_PREFIX}{name}/{replica}"),
        )
        .expect("the name of a node is short")
    }

    /// Returns the name of the leaf, if `id` is a result of [`Self::closing_id`].
    pub(crate) fn closing_leaf(id: &EntityId) -> Option<&str> {
        Some(id.key().strip_prefix(CLOSING_PREFIX)?.split_once('/')?.0)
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

    /// Returns the cells of the write `dot` at `time` that revoke a key in favour of `successor`.
    #[must_use]
    pub fn replace(successor: &[u8; 32], dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        vec![
            Self::revoke(0, dot, time),
            SUCCESSOR.put(successor, dot, time),
        ]
    }

    /// Returns the cells of the write `dot` at `time` that revoke a key with all its tokens.
    /// `ends_name` is false if another key with the same name stays valid.
    #[must_use]
    pub fn lock_out(ends_name: bool, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let name_time = ends_name.then_some(time);
        vec![
            Self::revoke(0, dot, time),
            LOCK_OUT.put(&name_time, dot, time),
        ]
    }

    /// Returns the time at which the name of the key in `entity` was locked out.
    #[must_use]
    pub fn lock_out_time(entity: &Entity) -> Option<Timestamp> {
        LOCK_OUT.read(entity)?
    }

    /// Returns the key that inherits the access tokens of the key in `entity`.
    #[must_use]
    pub fn successor(entity: &Entity) -> Option<[u8; 32]> {
        SUCCESSOR
            .read(entity)
            .filter(|_| LOCK_OUT.bytes(entity).is_none())
    }

    /// Returns the cells of the write `dot` at `time` that deletes an entry.
    #[must_use]
    pub fn remove(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut cells = ScopePrefixes::remove(entity, dot, time);
        for register in [VALUE, REVOCATION, SUCCESSOR, LOCK_OUT] {
            cells.extend(register.remove(entity, dot, time));
        }
        cells
    }
}
