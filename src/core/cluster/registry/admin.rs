//! Creates and revokes invitations, and locks leaves out.

use std::collections::BTreeSet;

use grapevine_model::{Grant, ScopePrefixes};
use grapevine_secret::{InvitationSecret, NodeKind, PublicKey, SecretKeys};
use grapevine_store::{BatchWriter, StoreError, WriteMode};

use super::{
    entry::{InvitationEntry, InvitationId, InvitationTerms, KeyEntry},
    handle::Registry,
    snapshot::RegistrySnapshot,
    writes::{
        MAX_ENTRIES, lock_out_key, put, put_scope, read_scope, reserve_entry, revoke_ended_tokens,
        revoke_invitation,
    },
};

/// The reason why the registry refuses a change. No state changed, unless the store says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// The node has no hubs' key.
    #[error(
        "a cluster without a secret has no invitations and no keys: any node can join with \
         `--seed`; set up a cluster with a secret with `grapevine init`"
    )]
    NoSecret,
    /// An invitation cannot have the name of a hub.
    #[error(
        "a hub has the name {0}; choose another name, or forget a lost hub first with `grapevine \
         cluster forget {0}`"
    )]
    NameOfHub(String),
    /// A hub cannot be locked out by its key.
    #[error(
        "{0} is a hub, so it has the cluster secret and no key to revoke; to lock it out, give the \
         other hubs a secret from `grapevine secret new`, run `grapevine token revoke-all` and \
         `grapevine cluster forget {0}`, and invite all leaves again"
    )]
    LockOutOfHub(String),
    /// No key, invitation or member has this name.
    #[error("this hub knows no leaf with the name {0:?}; see `grapevine cluster invitations`")]
    UnknownLeaf(String),
    /// The name is recorded with another scope, or without one.
    #[error("{0}")]
    ScopeConflict(String),
    /// No scope is recorded for this name.
    #[error("no leaf with a scope has the name {0:?}; see `grapevine cluster members`")]
    UnknownScope(String),
    /// No invitation has this id.
    #[error("there is no invitation with this id; see `grapevine cluster invitations`")]
    UnknownInvitation,
    /// The registry is full.
    #[error("there are already {MAX_ENTRIES} invitations and keys; revoke some first")]
    Full,
    /// The access token of the admin has ended while the request was in progress.
    #[error("the token of this request was revoked")]
    AccessEnded,
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
}

/// The result of a lock-out. It counts only the entries that were not revoked before.
#[derive(Debug)]
pub struct LockOut {
    /// The name of the leaf.
    pub name: String,
    /// The number of revoked keys.
    pub keys: usize,
    /// The number of revoked invitations.
    pub invitations: usize,
    /// The number of revoked access tokens.
    pub tokens: usize,
    /// The names of the other leaves that have used its invitations. They keep their keys.
    pub others: BTreeSet<String>,
    /// True if another leaf with the same name keeps its key.
    pub has_namesake: bool,
}

impl Registry {
    /// Stores the invitation with `secret`. Returns it, and the hubs' key that it needs.
    pub async fn invite(
        &self,
        secret: &InvitationSecret,
        mut terms: InvitationTerms,
        now_ms: u64,
    ) -> Result<(InvitationEntry, PublicKey), RegistryError> {
        let id = InvitationId::new(secret).entity_id();
        let secret_hash = secret.hash();
        let created_ms = self.time_ms(now_ms);
        self.change(move |writer, registry, keys| {
            if let Some(creator) = terms.creator {
                let grant = Grant::read(creator, &writer.entity(&creator.entity_id())?);
                if grant.is_none_or(|grant| grant.is_suspended(registry.epoch)) {
                    return Err(RegistryError::AccessEnded);
                }
            }
            let mut replaces = Vec::new();
            if let Some(name) = &terms.name {
                if registry.hubs.contains(name) {
                    return Err(RegistryError::NameOfHub(name.clone()));
                }
                replaces.extend(registry.owners(name).map(|(key, _)| *key));
                terms.scope = scope_for_name(writer, registry, name, &terms)?;
            }
            if !reserve_entry(writer, registry, created_ms)? {
                return Err(RegistryError::Full);
            }
            let entry = InvitationEntry {
                terms,
                created_ms,
                replaces,
                epoch: registry.epoch,
                secret_hash,
                revocation: None,
                cutoff_ms: None,
            };
            put(writer, keys, &id, entry.clone(), entry.terms.scope.as_ref())?;
            Ok((entry, keys.hub.public()))
        })
        .await
    }

    /// Revokes an invitation. The nodes that have used it stay.
    pub async fn revoke_invitation(&self, id: InvitationId) -> Result<(), RegistryError> {
        self.change(move |writer, registry, _| {
            if !registry.invitations.contains_key(&id) {
                return Err(RegistryError::UnknownInvitation);
            }
            Ok(revoke_invitation(writer, registry, id)?)
        })
        .await
    }

    /// Revokes the keys, invitations and access tokens of a leaf. `leaf` is its name or its key.
    pub async fn lock_out(&self, leaf: String) -> Result<LockOut, RegistryError> {
        self.change(move |writer, registry, _| lock_out(writer, registry, leaf))
            .await
    }

    /// Makes all writes of `build`, or none.
    pub(super) async fn change<T, F>(&self, build: F) -> Result<T, RegistryError>
    where
        T: Send + 'static,
        F: FnOnce(
                &mut BatchWriter<'_, '_>,
                &RegistrySnapshot,
                &SecretKeys,
            ) -> Result<T, RegistryError>
            + Send
            + 'static,
    {
        let keys = self.secret_keys();
        let members = self.member_list();
        let write = move |writer: &mut BatchWriter<'_, '_>| {
            let current = keys.first().ok_or(RegistryError::NoSecret)?;
            let registry = RegistrySnapshot::read(writer.rows(), &members, &keys)?;
            writer.atomically(|writer| build(writer, &registry, current))
        };
        self.store.write_batch(WriteMode::Queued, write).await?
    }
}

/// Returns the scope of an invitation for `name`. A name keeps its write prefixes, because its leaf
/// may have unsent writes. New read prefixes are stored at once.
fn scope_for_name(
    writer: &mut BatchWriter<'_, '_>,
    registry: &RegistrySnapshot,
    name: &str,
    terms: &InvitationTerms,
) -> Result<Option<ScopePrefixes>, RegistryError> {
    let conflict = |reason: String| {
        let detail = format!("{reason}; choose another name");
        Err(RegistryError::ScopeConflict(detail))
    };
    let requested = terms.scope.as_ref().map(|scope| scope.for_name(name));
    let Some(recorded) = read_scope(writer.rows(), name)? else {
        if requested.is_some() && registry.knows_name(name) {
            return conflict(format!("{name} has joined without a scope"));
        }
        return Ok(requested);
    };
    let mut prefixes = requested.unwrap_or_else(|| recorded.invited().clone());
    // The added prefixes belong to the name anyway.
    prefixes
        .write
        .retain(|prefix| !recorded.added().contains(prefix));
    if terms.kind == NodeKind::Hub || prefixes.write != recorded.invited().write {
        let write = &recorded.prefixes().write;
        return conflict(format!(
            "{name} is a leaf with the write prefixes {write:?}, to which `grapevine cluster \
             scope` can add more"
        ));
    }
    put_scope(writer, name, &prefixes)?;
    Ok(Some(prefixes))
}

fn lock_out(
    writer: &mut BatchWriter<'_, '_>,
    registry: &RegistrySnapshot,
    leaf: String,
) -> Result<LockOut, RegistryError> {
    let only_key = PublicKey::from_hex(&leaf);
    let entry = only_key.and_then(|key| registry.keys.get(&key));
    let name = entry.map_or(leaf, |entry| entry.name.clone());
    let is_target = |key: &PublicKey, entry: &KeyEntry| {
        entry.name == name && only_key.is_none_or(|only_key| only_key == *key)
    };
    let is_other =
        |(key, entry): &(&PublicKey, &KeyEntry)| entry.is_valid_leaf() && !is_target(key, entry);
    let has_namesake = registry.owners(&name).any(|owner| is_other(&owner));
    let mut keys = Vec::new();
    let mut invitations: BTreeSet<InvitationId> = BTreeSet::new();
    // A replaced disk has its invitation too, and tills have tokens of its key. So revoked keys
    // count here.
    for (key, entry) in registry
        .keys
        .iter()
        .filter(|(key, entry)| is_target(key, entry))
    {
        keys.extend(entry.is_valid_leaf().then_some(*key));
        invitations.extend(&entry.invitations);
        if entry.kind == NodeKind::Leaf {
            lock_out_key(writer, key, !has_namesake)?;
        }
    }
    let is_hub = registry.hubs.contains(&name)
        || registry
            .owners(&name)
            .any(|(_, entry)| entry.kind == NodeKind::Hub);
    if is_hub && keys.is_empty() {
        return Err(RegistryError::LockOutOfHub(name));
    }
    for (id, entry) in &registry.invitations {
        if entry.terms.name.as_ref() == Some(&name) {
            invitations.insert(*id);
        }
    }
    let all_tokens = (!has_namesake).then_some(name.as_str());
    let tokens = revoke_ended_tokens(writer, registry, all_tokens)?;
    if invitations.is_empty() && tokens == 0 && !registry.leaves.contains(&name) {
        return Err(RegistryError::UnknownLeaf(name));
    }
    let mut result = LockOut {
        name: name.clone(),
        keys: keys.len(),
        invitations: 0,
        tokens,
        others: BTreeSet::new(),
        has_namesake,
    };
    for id in invitations {
        revoke_invitation(writer, registry, id)?;
        let entry = registry.invitations.get(&id);
        result.invitations += usize::from(entry.is_some_and(|entry| entry.revocation.is_none()));
        let others = registry.joins(id).filter(is_other);
        result
            .others
            .extend(others.map(|(_, entry)| entry.name.clone()));
    }
    Ok(result)
}
