//! The registry in the store of a node.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, RegistryEntry, ScopePrefixes};
use grapevine_secret::{Keyring, PublicKey, SecretKeys};
use grapevine_store::{Store, StoreError, run_blocking};

use super::{entry::KeyEntry, snapshot::RegistrySnapshot};
use crate::member_list::{MemberList, MemberListError};

/// The result of looking up the key of a link or a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyState {
    /// It belongs to the leaf with this name.
    Leaf(String),
    /// The leaf with this name was locked out or replaced.
    Revoked(String),
    /// No leaf has joined with it, as far as this hub knows.
    Unknown,
}

/// The invitations and keys in a store. It has no state of its own.
#[derive(Clone, Debug)]
pub struct Registry {
    pub(super) store: Store,
    pub(super) keyring: Keyring,
}

impl Registry {
    /// Returns the registry of the node with `store` and `keyring`.
    #[must_use]
    pub const fn new(store: Store, keyring: Keyring) -> Self {
        Self { store, keyring }
    }

    pub(super) fn member_list(&self) -> MemberList {
        MemberList::new(self.store.clone())
    }

    /// Returns the keys of the cluster secrets, the current one first. A leaf has none.
    pub(super) fn secret_keys(&self) -> Vec<SecretKeys> {
        if self.keyring.leaf().is_some() {
            return Vec::new();
        }
        self.keyring.keys().iter().flatten().cloned().collect()
    }

    /// Returns the time by which invitations expire. The logical clock never goes back, so a wall
    /// clock that was set back revives no invitation that had expired at the last write.
    #[must_use]
    pub fn time_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.max(self.store.clock().unix_ms())
    }

    /// Reads all entries that the disk has not damaged.
    pub async fn read(&self) -> Result<RegistrySnapshot, StoreError> {
        let registry = self.clone();
        let read = run_blocking(move || registry.read_blocking()).await;
        read.unwrap_or(Err(StoreError::Closed))
    }

    pub(super) fn read_blocking(&self) -> Result<RegistrySnapshot, StoreError> {
        let snapshot = self.store.snapshot();
        RegistrySnapshot::read(
            &snapshot.without_damaged(),
            &self.member_list(),
            &self.secret_keys(),
        )
    }

    /// Looks up a key. It reads only one entity.
    pub fn key_state(&self, key: &PublicKey) -> Result<KeyState, StoreError> {
        let id = RegistryEntry::key_id(key.bytes());
        let snapshot = self.store.snapshot();
        let entity = snapshot.entity(&id)?.unwrap_or_default();
        // The key can arrive before its scope. The leaf must not get all data then.
        let lacks_scope = |name| {
            snapshot.state().scope(name).is_none()
                && ScopePrefixes::from_registry_entry(&entity).is_some()
        };
        Ok(match KeyEntry::read(&self.secret_keys(), &id, &entity) {
            Some(entry) if entry.is_revoked => KeyState::Revoked(entry.name),
            Some(entry) if lacks_scope(&entry.name) => KeyState::Unknown,
            Some(entry) if entry.is_valid_leaf() => KeyState::Leaf(entry.name),
            Some(_) | None => KeyState::Unknown,
        })
    }

    /// Returns true if a new computer has replaced this key, and nobody has locked it out.
    pub fn is_replaced(&self, key: &PublicKey) -> Result<bool, StoreError> {
        let id = RegistryEntry::key_id(key.bytes());
        let entity = self.store.snapshot().entity(&id)?.unwrap_or_default();
        Ok(RegistryEntry::successor(&entity).is_some())
    }

    /// Returns the valid key of a leaf; of several, the first that joined. Blocks while it reads.
    pub fn leaf_key(&self, name: &str) -> Result<Option<PublicKey>, StoreError> {
        let registry = self.read_blocking()?;
        let leaves = registry
            .owners(name)
            .filter(|(_, entry)| entry.is_valid_leaf());
        let first = leaves.min_by_key(|(_, entry)| entry.joined_ms);
        Ok(first.map(|(key, _)| *key))
    }

    /// Evicts the leaves with this name, and returns their number.
    pub async fn evict_leaves(&self, name: &str) -> Result<usize, MemberListError> {
        self.evict_leaves_if(name, |_| true).await
    }

    /// Evicts the leaves with this name whose replica id is selected.
    pub(super) async fn evict_leaves_if(
        &self,
        name: &str,
        is_selected: impl Fn(ReplicaId) -> bool,
    ) -> Result<usize, MemberListError> {
        let member_list = self.member_list();
        let reader = member_list.clone();
        let list = run_blocking(move || reader.read()).await;
        let list = list.unwrap_or(Err(StoreError::Closed))?;
        // An entry whose removal is incomplete has no name, but still counts as a member.
        let leaf = LeafId::new(name);
        let mut members = list.unreadable.clone();
        members.retain(|replica| leaf.owns(*replica));
        let named = list.into_members_and_absent();
        let named = named.filter(|(_, member)| member.is_leaf && member.name == name);
        members.extend(named.map(|(replica, _)| replica));
        members.retain(|replica| is_selected(*replica));
        for replica in &members {
            member_list.evict(*replica).await?;
        }
        Ok(members.len())
    }
}
