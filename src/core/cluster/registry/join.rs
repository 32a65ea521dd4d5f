//! Decides whether a node may join, and under which name.
//!
//! The decision and its writes are one step of the store's writer, so one hub counts uses exactly.
//! The response follows from the stored entries alone, so every hub can repeat it.

use std::{ops::ControlFlow, slice};

use grapevine_model::{Bearer, Grant, LeafBinding, LeafId, RegistryEntry, closed_id, is_closed};
use grapevine_secret::{
    JoinGrant, JoinRefusal, JoinRequest, JoinResponse, NodeKind, PublicKey, SecretKeys, Secrets,
};
use grapevine_store::{BatchWriter, Listing, Rows, StoreError, WriteMode, list_entities};

use super::{
    admin::RegistryError,
    entry::{InvitationEntry, InvitationId, KeyEntry},
    handle::Registry,
    node_token::TokenSeed,
    snapshot::{InvitationState, RegistrySnapshot},
    writes::{put, put_scope, read_scope, reserve_entry, revoke_ended_tokens, write},
};

/// A new hub can repeat its request for this long, unless it has become a member.
const HUB_RETRY_PERIOD_MS: u64 = 86_400_000;
/// Maximum number of invitations that one key uses. After that, its node must make a new key.
const MAX_JOINS_PER_KEY: usize = 64;
/// The limit of the setting `name`.
const MAX_NAME_CHARS: usize = 63;
/// The number of digits of its key that a node gets after a name that is taken.
const SUFFIX_DIGITS: usize = 6;

/// A request with the secret of a stored invitation.
#[derive(Clone)]
struct Join {
    key: PublicKey,
    request: JoinRequest,
    id: InvitationId,
    invitation: InvitationEntry,
    /// The keys under which the invitation was created. The new entry must end with them too.
    secret_keys: SecretKeys,
    now_ms: u64,
    /// False for a join by bundle, because that node already runs under its name.
    may_rename: bool,
}

struct Decision {
    name: String,
    is_retry: bool,
}

impl Registry {
    /// Responds to `request`, whose sender has proved that it owns `key`. A retry with the same key
    /// gets the same response, and is no second use. The caller logs refusals.
    pub async fn join(&self, key: PublicKey, request: &JoinRequest, now_ms: u64) -> JoinResponse {
        self.respond(self.authenticate(key, request, now_ms)?).await
    }

    /// Like [`Self::join`], for the request in the bundle of a leaf.
    pub async fn join_by_bundle(
        &self,
        key: PublicKey,
        request: &JoinRequest,
        now_ms: u64,
    ) -> JoinResponse {
        let mut join = self.authenticate(key, request, now_ms)?;
        if join.invitation.terms.kind != NodeKind::Leaf {
            return Err(JoinRefusal::Invalid(
                "the invitation is for a hub".to_owned(),
            ));
        }
        join.may_rename = false;
        self.respond(join).await
    }

    async fn respond(&self, join: Join) -> JoinResponse {
        let key = join.key;
        if join.invitation.terms.kind == NodeKind::Hub {
            self.secrets_for_hub()?;
        }
        // Refusals and retries do not occupy the writer.
        let registry = self.read().await.map_err(unavailable)?;
        let mut decision = join.decide(&*self.store.snapshot(), &registry)?;
        if !decision.is_retry {
            decision = self.commit(join.clone()).await?;
        }
        let Decision { name, is_retry } = decision;
        let kind = join.invitation.terms.kind;
        if !is_retry {
            let invitation = join.id;
            tracing::info!(name, %kind, %invitation, %key, "a node has used an invitation");
            // A leaf gets new ids with its first key, and cannot remove its earlier entry itself.
            let replaces_key = join.replaced_keys().next().is_some();
            let has_ended = move |replica| replaces_key || !LeafId::is_leaf(replica);
            self.evict_leaves_if(&name, has_ended)
                .await
                .map_err(unavailable)?;
        }
        let token = join.token(&name).map(|(_, bearer)| bearer.to_text());
        let mark = self
            .store
            .snapshot()
            .entity(&closed_id())
            .map_err(unavailable)?;
        Ok(match kind {
            NodeKind::Leaf => JoinGrant::Leaf {
                name,
                versions: join.secret_keys.versions.clone(),
                requires_token: mark.as_ref().is_some_and(is_closed),
                token,
            },
            NodeKind::Hub => JoinGrant::Hub {
                name,
                secrets: self.secrets_for_hub()?.reveal().to_string(),
                token,
            },
        })
    }

    /// A stolen hub can create invitations while its secret is accepted. It must not get the secret
    /// that replaces its own.
    fn secrets_for_hub(&self) -> Result<Secrets, JoinRefusal> {
        let secrets = self.keyring.secrets();
        if secrets.is_in_manual_change() {
            let reason = "no hub can join while the cluster secret is being changed by hand";
            return Err(JoinRefusal::Unavailable(reason.to_owned()));
        }
        Ok(secrets)
    }

    /// Finds the invitation. It reads only one entity, because strangers get this far.
    fn authenticate(
        &self,
        key: PublicKey,
        request: &JoinRequest,
        now_ms: u64,
    ) -> Result<Join, JoinRefusal> {
        let id = InvitationId::new(&request.secret);
        let entity_id = id.entity_id();
        let entity = self
            .store
            .snapshot()
            .entity(&entity_id)
            .map_err(unavailable)?;
        let entity = entity.unwrap_or_default();
        let join = self.secret_keys().into_iter().find_map(|secret_keys| {
            Some(Join {
                key,
                request: request.clone(),
                id,
                invitation: InvitationEntry::read(
                    slice::from_ref(&secret_keys),
                    &entity_id,
                    &entity,
                )?,
                secret_keys,
                now_ms: self.time_ms(now_ms),
                may_rename: true,
            })
        });
        join.filter(|join| join.invitation.secret_hash == request.secret.hash())
            .ok_or(JoinRefusal::Unknown)
    }

    async fn commit(&self, join: Join) -> Result<Decision, JoinRefusal> {
        let keys = self.secret_keys();
        let members = self.member_list();
        let build = move |writer: &mut BatchWriter<'_, '_>| {
            let registry =
                RegistrySnapshot::read(writer.rows(), &members, &keys).map_err(unavailable)?;
            let decision = join.decide(writer.rows(), &registry)?;
            if decision.is_retry {
                return Ok(decision);
            }
            // The key may have been revoked under an earlier hubs' key.
            let entity = writer.entity(&RegistryEntry::key_id(join.key.bytes()));
            if RegistryEntry::revocation(&entity.map_err(unavailable)?).is_some() {
                return Err(JoinRefusal::LockedOut);
            }
            if !reserve_entry(writer, &registry, join.now_ms).map_err(unavailable)? {
                return Err(unavailable(RegistryError::Full));
            }
            join.store(writer, &registry, &decision.name)
                .map_err(unavailable)?;
            Ok(decision)
        };
        let written = self
            .store
            .write_batch(WriteMode::Background, move |writer| {
                writer.atomically(build)
            });
        written.await.map_err(unavailable)?
    }
}

impl Join {
    fn decide(
        &self,
        rows: &dyn Rows,
        registry: &RegistrySnapshot,
    ) -> Result<Decision, JoinRefusal> {
        let state = registry.state(self.id, self.now_ms);
        let own = registry.keys.get(&self.key);
        if let Some(own) = own.filter(|own| self.is_retry(registry, own, state)) {
            return Ok(Decision {
                name: own.name.clone(),
                is_retry: true,
            });
        }
        match state {
            InvitationState::Open => {}
            InvitationState::Used => return Err(JoinRefusal::Used),
            InvitationState::Expired => return Err(JoinRefusal::Expired),
            InvitationState::Revoked => return Err(JoinRefusal::Revoked),
        }
        match own {
            Some(own) if own.is_revoked || own.invitations.len() >= MAX_JOINS_PER_KEY => {
                Err(JoinRefusal::LockedOut)
            }
            Some(own) if own.invitations.contains(&self.id) => Err(JoinRefusal::Used),
            Some(_) | None => Ok(Decision {
                name: self.choose_name(rows, registry, own)?,
                is_retry: false,
            }),
        }
    }

    /// The response to a hub has the current cluster secret. So its retries must end, or an old
    /// disk could fetch each later secret.
    fn is_retry(
        &self,
        registry: &RegistrySnapshot,
        own: &KeyEntry,
        state: InvitationState,
    ) -> bool {
        if own.is_revoked || own.invitations.last() != Some(&self.id) {
            return false;
        }
        own.kind == NodeKind::Leaf
            || (state != InvitationState::Revoked
                && self.now_ms < self.invitation.expires_ms()
                && self.now_ms.abs_diff(own.joined_ms) < HUB_RETRY_PERIOD_MS
                && !registry.hubs.contains(&own.name))
    }

    fn choose_name(
        &self,
        rows: &dyn Rows,
        registry: &RegistrySnapshot,
        own: Option<&KeyEntry>,
    ) -> Result<String, JoinRefusal> {
        let may_replace =
            |key: &PublicKey| *key == self.key || self.invitation.replaces.contains(key);
        let is_free = |name: &str| {
            !registry.hubs.contains(name) && registry.owners(name).all(|(key, _)| may_replace(key))
        };
        // A node cannot rename itself, because an admin locks it out by its name.
        let fixed = self.invitation.terms.name.as_ref();
        if let Some(name) = fixed.or(own.map(|own| &own.name)) {
            if !self
                .keeps_scope(rows, registry, name)
                .map_err(unavailable)?
            {
                let reason = format!("the name {name} has another scope than this invitation");
                return Err(JoinRefusal::Invalid(reason));
            }
            let refusal = || JoinRefusal::NameTaken(name.clone());
            return is_free(name).then(|| name.clone()).ok_or_else(refusal);
        }
        let name = &self.request.name;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.len() > MAX_NAME_CHARS
            || !name.starts_with(|first: char| first.is_ascii_alphanumeric())
            || !name.bytes().all(is_plain)
        {
            return Err(JoinRefusal::Invalid(format!(
                "the name must have 1 to {MAX_NAME_CHARS} characters of a-z, A-Z, 0-9, `-`, `_`, \
                 `.`, and begin with a letter or a digit"
            )));
        }
        let stem = &name[..name.len().min(MAX_NAME_CHARS - SUFFIX_DIGITS - 1)];
        let distinct = format!("{stem}-{}", &self.key.to_string()[..SUFFIX_DIGITS]);
        for name in std::iter::once(name.clone()).chain(self.may_rename.then_some(distinct)) {
            if is_free(&name)
                && !registry.is_invited(&name, self.now_ms)
                && self.is_unused(rows, registry, &name).map_err(unavailable)?
            {
                return Ok(name);
            }
        }
        Err(JoinRefusal::NameTaken(name.clone()))
    }

    /// Returns true if the invitation gives `name` the write prefixes that it has had so far.
    fn keeps_scope(
        &self,
        rows: &dyn Rows,
        registry: &RegistrySnapshot,
        name: &str,
    ) -> Result<bool, StoreError> {
        Ok(
            match (read_scope(rows, name)?, &self.invitation.terms.scope) {
                (Some(recorded), Some(new)) => new.for_name(name).write == recorded.invited().write,
                (Some(_), None) => false,
                (None, Some(_)) => !registry.knows_name(name),
                (None, None) => true,
            },
        )
    }

    /// Returns true if a node that proposes `name` gets no data of another leaf with it.
    fn is_unused(
        &self,
        rows: &dyn Rows,
        registry: &RegistrySnapshot,
        name: &str,
    ) -> Result<bool, StoreError> {
        let mut is_unused =
            read_scope(rows, name)?.is_none() && self.keeps_scope(rows, registry, name)?;
        let scope = self.invitation.terms.scope.iter();
        for limit in scope.flat_map(|scope| scope.private_limits(name)) {
            let listing = Listing::new(limit.collection, &limit.prefix, None);
            list_entities(rows, &listing, &mut |_, _| {
                is_unused = false;
                ControlFlow::Break(())
            })?;
        }
        Ok(is_unused)
    }

    fn replaced_keys(&self) -> impl Iterator<Item = PublicKey> {
        let keys = self.invitation.replaces.iter().copied();
        keys.filter(|key| *key != self.key)
    }

    fn store(
        &self,
        writer: &mut BatchWriter<'_, '_>,
        registry: &RegistrySnapshot,
        name: &str,
    ) -> Result<(), StoreError> {
        let has_name = |key: &PublicKey| registry.owners(name).any(|(owner, _)| owner == key);
        for replaced in self.replaced_keys().filter(has_name) {
            write(writer, &RegistryEntry::key_id(replaced.bytes()), |edit| {
                RegistryEntry::replace(self.key.bytes(), edit.dot, edit.time)
            })?;
        }
        if registry.knows_name(name) {
            revoke_ended_tokens(writer, registry, None)?;
        }
        let scope = self.invitation.terms.scope.as_ref();
        let scope = scope.map(|scope| scope.for_name(name));
        // An admin may have changed the read prefixes since the invitation.
        if let Some(scope) = &scope
            && read_scope(writer.rows(), name)?.is_none()
        {
            put_scope(writer, name, scope)?;
        }
        let own = registry.keys.get(&self.key);
        let mut invitations = own.map_or_default(|own| own.invitations.clone());
        invitations.push(self.id);
        let entry = KeyEntry {
            kind: self.invitation.terms.kind,
            name: name.to_owned(),
            invitations,
            joined_ms: self.now_ms,
            is_revoked: false,
            has_successor: false,
            lock_out_time: None,
        };
        put(
            writer,
            &self.secret_keys,
            &RegistryEntry::key_id(self.key.bytes()),
            entry,
            scope.as_ref(),
        )?;
        let Some((grant, _)) = self.token(name) else {
            return Ok(());
        };
        write(writer, &grant.id().entity_id(), |edit| {
            let mut cells = vec![grant.put(edit.dot, edit.time)];
            cells.extend(grant.put_leaf(edit.dot, edit.time));
            cells.extend(grant.confirm(registry.epoch, edit.dot, edit.time));
            cells
        })
    }

    /// Returns the node's own access token.
    fn token(&self, name: &str) -> Option<(Grant, Bearer)> {
        let terms = &self.invitation.terms;
        let seed = TokenSeed::new(&self.secret_keys.hub, &self.key, terms)?;
        let (draft, bearer) = seed.token(&self.request.secret, name);
        let leaf = (terms.kind == NodeKind::Leaf).then(|| LeafBinding {
            name: name.to_owned(),
            key: Some(*self.key.bytes()),
        });
        // Two hubs that accept the same join must store the same grant.
        let grant = Grant::new(&bearer, draft, self.invitation.created_ms).ok()?;
        Some((grant.with_leaf(leaf).ok()?, bearer))
    }
}

fn unavailable(error: impl std::fmt::Display) -> JoinRefusal {
    JoinRefusal::Unavailable(error.to_string())
}
