//! The content of the registry at one moment.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::raw::Entity;
use grapevine_model::{AccessTokenEpoch, Collection, EntityId, RegistryEntry};
use grapevine_secret::{PublicKey, SecretKeys};
use grapevine_store::{Listing, Rows, StoreError, list_entities, read_entity};

use super::entry::{InvitationEntry, InvitationId, KeyEntry};
use crate::{member_list::MemberList, names::name_list};

/// An invitation that was created further in the future comes from a wrong clock. It counts as
/// expired, because it could otherwise stay valid for years.
const MAX_CREATION_LEAD_MS: u64 = 86_400_000;

/// Only an open invitation admits another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvitationState {
    /// It has uses and time left.
    Open,
    /// It has no use left.
    Used,
    /// Its time is over.
    Expired,
    /// An admin has revoked it, one of its leaves, or all access tokens.
    Revoked,
}

/// The authentic entries of the registry. A node without the hubs' key sees none.
#[derive(Debug, Default)]
pub struct RegistrySnapshot {
    /// All invitations, including those that have ended.
    pub invitations: BTreeMap<InvitationId, InvitationEntry>,
    /// All keys, including revoked ones.
    pub keys: BTreeMap<PublicKey, KeyEntry>,
    joins: BTreeMap<InvitationId, Vec<PublicKey>>,
    /// The names of the hubs on the member list.
    pub(super) hubs: BTreeSet<String>,
    /// The names of the leaves on the member list.
    pub(super) leaves: BTreeSet<String>,
    /// The entries that were written under another hubs' key.
    pub(super) foreign: Vec<EntityId>,
    pub(super) epoch: AccessTokenEpoch,
}

impl RegistrySnapshot {
    pub(super) fn read(
        rows: &dyn Rows,
        members: &MemberList,
        keys: &[SecretKeys],
    ) -> Result<Self, StoreError> {
        let mut registry = Self::default();
        if keys.is_empty() {
            return Ok(registry);
        }
        let epoch = read_entity(rows, &AccessTokenEpoch::entity_id())?;
        registry.epoch = AccessTokenEpoch::read(&epoch.unwrap_or_default());
        for kind in [RegistryEntry::Invitation, RegistryEntry::Key] {
            let listing = Listing::new(Collection::Tokens, kind.key_prefix(), None);
            list_entities(rows, &listing, &mut |id, entity| {
                if RegistryEntry::exists(&entity) && registry.insert(keys, &id, &entity).is_none() {
                    registry.foreign.push(id);
                }
                ControlFlow::Continue(())
            })?;
        }
        for (_, member) in members.read()?.into_members_and_absent() {
            if member.is_leaf {
                registry.leaves.insert(member.name);
            } else {
                registry.hubs.insert(member.name);
            }
        }
        Ok(registry)
    }

    fn insert(&mut self, keys: &[SecretKeys], id: &EntityId, entity: &Entity) -> Option<()> {
        if let Some(subject) = RegistryEntry::Invitation.subject(id) {
            let entry = InvitationEntry::read(keys, id, entity)?;
            self.invitations
                .insert(InvitationId::parse(subject)?, entry);
        } else {
            let key = PublicKey::from_hex(RegistryEntry::Key.subject(id)?)?;
            let entry = KeyEntry::read(keys, id, entity)?;
            for invitation in &entry.invitations {
                self.joins.entry(*invitation).or_default().push(key);
            }
            self.keys.insert(key, entry);
        }
        Some(())
    }

    /// Returns the nodes that have used an invitation.
    pub fn joins(&self, id: InvitationId) -> impl Iterator<Item = (&PublicKey, &KeyEntry)> {
        let keys = self.joins.get(&id).into_iter().flatten();
        keys.filter_map(|key| self.keys.get_key_value(key))
    }

    /// Returns the keys with this name that are not revoked.
    pub fn owners(&self, name: &str) -> impl Iterator<Item = (&PublicKey, &KeyEntry)> {
        let keys = self.keys.iter();
        keys.filter(move |(_, entry)| entry.name == name && !entry.is_revoked)
    }

    /// Returns true if a node has or had this name, as far as the registry remembers.
    pub(super) fn knows_name(&self, name: &str) -> bool {
        self.leaves.contains(name) || self.keys.values().any(|entry| entry.name == name)
    }

    /// Returns true if `key` has used its invitation after a hub had revoked it.
    pub(super) fn is_late(&self, key: &KeyEntry) -> bool {
        let invitation = key.invitations.last();
        let cutoff_ms = invitation.and_then(|id| self.invitations.get(id)?.cutoff_ms);
        cutoff_ms.is_some_and(|cutoff_ms| key.joined_ms > cutoff_ms)
    }

    /// Returns true if an open invitation has this name.
    #[must_use]
    pub fn is_invited(&self, name: &str, now_ms: u64) -> bool {
        self.invitations.iter().any(|(id, entry)| {
            entry.terms.name.as_deref() == Some(name)
                && self.state(*id, now_ms) == InvitationState::Open
        })
    }

    /// Returns the state of an invitation. One that is missing counts as revoked.
    #[must_use]
    pub fn state(&self, id: InvitationId, now_ms: u64) -> InvitationState {
        let Some(entry) = self.invitations.get(&id) else {
            return InvitationState::Revoked;
        };
        if entry.revocation.is_some() || entry.epoch != self.epoch {
            InvitationState::Revoked
        } else if self.joins.get(&id).map_or(0, Vec::len) >= entry.terms.uses {
            InvitationState::Used
        } else if now_ms >= entry.expires_ms()
            || entry.created_ms.saturating_sub(now_ms) > MAX_CREATION_LEAD_MS
        {
            InvitationState::Expired
        } else {
            InvitationState::Open
        }
    }

    /// Describes the joins that hubs have accepted only because they were apart.
    #[must_use]
    pub fn conflicts(&self) -> Vec<String> {
        let mut conflicts = Vec::new();
        for (id, entry) in &self.invitations {
            // The message has only the first names, and the latest joins are the suspects.
            let mut joins: Vec<&KeyEntry> = self.joins(*id).map(|(_, key)| key).collect();
            joins.sort_by_key(|key| Reverse(key.joined_ms));
            let names: Vec<&str> = joins.iter().map(|key| key.name.as_str()).collect();
            let expected = entry.revocation.unwrap_or(entry.terms.uses);
            if names.len() > expected {
                conflicts.push(format!(
                    "the invitation {id} was used more often than allowed ({} of {expected}), \
                     because hubs were apart: by {}; lock out a stranger with `grapevine cluster \
                     forget NAME --revoke`, or keep the valid keys with `grapevine cluster \
                     invitations revoke {id}`",
                    names.len(),
                    name_list(&names),
                ));
            }
        }
        for (name, keys) in self.leaf_keys() {
            if keys.len() + usize::from(self.hubs.contains(name)) > 1 {
                let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
                conflicts.push(format!(
                    "several nodes have joined with the name {name}; lock out a leaf with \
                     `grapevine cluster forget KEY --revoke`, and invite it with another name. The \
                     keys are {}",
                    name_list(&keys),
                ));
            }
        }
        conflicts
    }

    /// Returns the conflicts, and a warning about members that can no longer connect.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.conflicts();
        let keys = self.leaf_keys();
        let names = self.leaves.iter().map(String::as_str);
        let keyless: Vec<&str> = names.filter(|name| !keys.contains_key(name)).collect();
        if !keyless.is_empty() {
            warnings.push(format!(
                "these leaves have no valid key: {}; invite them with `grapevine cluster invite \
                 --leaf NAME`, or forget them with `grapevine cluster forget`",
                name_list(&keyless),
            ));
            if keys.is_empty() && !self.foreign.is_empty() {
                let cause = "a new cluster secret has ended the keys of all leaves; if no hub was \
                             stolen, use one from `grapevine secret new --after OLD_FILE` instead";
                warnings.push(cause.to_owned());
            }
        }
        warnings
    }

    fn leaf_keys(&self) -> BTreeMap<&str, Vec<PublicKey>> {
        let mut keys: BTreeMap<&str, Vec<PublicKey>> = BTreeMap::new();
        for (key, entry) in self.keys.iter().filter(|(_, entry)| entry.is_valid_leaf()) {
            keys.entry(&entry.name).or_default().push(*key);
        }
        keys
    }

    /// Returns the entries that admit nobody. Invitations come first, because deleting only a key
    /// would give its use back.
    pub(super) fn garbage(&self, now_ms: u64) -> Vec<EntityId> {
        let mut invitations: BTreeSet<InvitationId> = self.invitations.keys().copied().collect();
        invitations.retain(|id| {
            self.state(*id, now_ms) != InvitationState::Open
                && !self.joins(*id).any(|(_, key)| key.is_valid_leaf())
        });
        let has_ended = |id: &InvitationId| {
            invitations.contains(id) || self.state(*id, now_ms) == InvitationState::Revoked
        };
        let mut garbage: Vec<EntityId> = invitations.iter().map(|id| id.entity_id()).collect();
        for (key, entry) in &self.keys {
            let has_tokens = entry.has_successor && self.owners(&entry.name).next().is_some();
            if !entry.is_valid_leaf() && !has_tokens && entry.invitations.iter().all(has_ended) {
                garbage.push(RegistryEntry::key_id(key.bytes()));
            }
        }
        garbage.extend_from_slice(&self.foreign);
        garbage
    }
}
