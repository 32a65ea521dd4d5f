//! Creates, lists and revokes the grants in a store. A grant is what the cluster knows of an access
//! token.

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use grapevine_crdt::raw::FieldCell;
use grapevine_model::{
    AccessTokenEpoch, Bearer, Collection, EntityId, FIRST_TOKEN_NAME, Grant, GrantDraft, GrantId,
    InvalidGrant, LeafBinding, RecordSchema, RegistryEntry, ScopePrefixes, UserRule, closed_id,
    closing, is_closed,
};
use grapevine_secret::Keyring;
use grapevine_store::{
    BatchWriter, Edit, Listing, Snapshot, Store, StoreError, WriteError, WriteMode, run_blocking,
};
use grapevine_util::clock::WallClock as _;
use rand::{TryRng as _, rngs::SysRng};

use crate::user_rules::is_blocked;

/// The maximum number of grants of a cluster, without expired and suspended ones.
/// Concurrent requests may slightly exceed it.
pub(crate) const MAX_GRANTS: usize = 10_000;
/// Counting reads all grants. So a node uses one in this many free slots before it counts again.
const SLOT_SHARE: usize = 16;
/// The maximum number of expired grants that one commit deletes.
const MAX_DELETED_GRANTS: usize = 1_000;

/// The advice in [`GrantError::PeersUnguarded`].
const SECRET_HELP: &str = "make a cluster secret with `grapevine secret new --out secret`, and start every node with \
                           `--cluster-secret-file secret`";

/// The name of the admin token that replaces all others.
const REPLACEMENT_NAME: &str = "admin";

/// The token was revoked or expired after the request began, or the cluster got its first token.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the token of this request was revoked or has expired")]
pub struct AccessEnded;

/// Why a grant was not created or revoked. No state changed, unless the store says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum GrantError {
    /// The draft is not valid.
    #[error("{0}")]
    Invalid(#[from] InvalidGrant),
    /// The first token was created before. Only the first one can be created without a token.
    #[error(
        "the first token was already created; an admin creates more with `grapevine token new`"
    )]
    NotFirst,
    /// Peers need no cluster secret, so anybody could join and read everything, whatever tokens
    /// there are.
    #[error("tokens protect nothing while peers can join without a cluster secret: {SECRET_HELP}")]
    PeersUnguarded,
    /// There are already `MAX_GRANTS` grants.
    #[error("there are already {MAX_GRANTS} tokens; revoke some first")]
    TooMany,
    /// A token that should stay valid does not exist.
    #[error("there is no token with the id {0}, or it was revoked")]
    Unknown(GrantId),
    /// The secret or the rights of a token do not belong to its id.
    #[error("the token {0} has another secret or other rights than it was created with; revoke it")]
    Replaced(GrantId),
    /// The token was created for other rights than those of the first token.
    #[error("this token cannot be the first token; make one with `grapevine token generate`")]
    NotMadeAsFirst,
    /// The token of the request was revoked after the request was admitted.
    #[error("{0}")]
    AccessEnded(#[from] AccessEnded),
    /// The operating system returned no random numbers.
    #[error("the operating system returned no random numbers: {0}")]
    NoRandomness(String),
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
}

impl From<WriteError<Self>> for GrantError {
    fn from(error: WriteError<Self>) -> Self {
        match error {
            WriteError::Rejected(error) => error,
            WriteError::Store(error) => error.into(),
        }
    }
}

/// The grants of the cluster that a store belongs to.
#[derive(Clone)]
pub struct Grants {
    store: Store,
    /// The secrets that peers must have, if a node runs on the store.
    peers: Option<Keyring>,
    /// The grant of the request. Each write checks that it is still valid.
    requester: Option<Arc<Grant>>,
    /// The number of grants that this node may create before it counts them again.
    free_slots: Arc<AtomicUsize>,
}

impl Grants {
    /// Returns the grants in `store`, on which no node runs.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self::for_node(store, None)
    }

    /// Returns the grants in the store of a running node, whose peers must have a secret of
    /// `peers`. If peers need no secret, the first token is refused.
    #[must_use]
    pub fn for_node(store: Store, peers: Option<Keyring>) -> Self {
        Self {
            store,
            peers,
            requester: None,
            free_slots: Arc::default(),
        }
    }

    /// Returns the grants for a request with the grant `requester`. Without this check, a request
    /// in progress could create a token just after all tokens were revoked.
    #[must_use]
    pub fn for_request(&self, requester: Option<&Arc<Grant>>) -> Self {
        Self {
            requester: requester.cloned(),
            ..self.clone()
        }
    }

    /// Returns true if a token was ever created, as far as this store knows. Then every request
    /// needs one.
    pub fn has_tokens(&self) -> Result<bool, StoreError> {
        let mark = self.store.snapshot().entity(&closed_id())?;
        Ok(mark.as_ref().is_some_and(is_closed))
    }

    /// Creates a grant at `now_ms` (milliseconds since 1970-01-01T00:00:00Z) and returns its token,
    /// which is never shown again.
    pub async fn create(
        &self,
        draft: GrantDraft,
        now_ms: u64,
    ) -> Result<(Grant, Bearer), GrantError> {
        self.create_for_leaf(draft, None, now_ms).await
    }

    /// Like [`Self::create`], for a token that ends with `leaf`.
    pub async fn create_for_leaf(
        &self,
        draft: GrantDraft,
        leaf: Option<LeafBinding>,
        now_ms: u64,
    ) -> Result<(Grant, Bearer), GrantError> {
        self.reserve_slot(MAX_GRANTS, now_ms).await?;
        let bearer = draft.bearer(random()?);
        let grant = Grant::new(&bearer, draft, now_ms)?.with_leaf(leaf)?;
        Ok((self.add(grant, false).await?, bearer))
    }

    /// Creates the first token: an admin token without limits. Fails if a token was ever created,
    /// as far as this store knows.
    pub async fn create_first(&self, now_ms: u64) -> Result<(Grant, Bearer), GrantError> {
        let bearer = random_first_token()?;
        Ok((self.add_first(bearer.clone(), now_ms).await?, bearer))
    }

    /// Like [`Self::create_first`], with a given token.
    pub async fn add_first(&self, bearer: Bearer, now_ms: u64) -> Result<Grant, GrantError> {
        self.add(first_grant(&bearer, now_ms)?, true).await
    }

    /// Begins a new epoch, in which only the grants `keep` and a new admin token are valid. Returns
    /// that token. It is created even if there are too many tokens.
    pub async fn revoke_all(
        &self,
        keep: BTreeSet<GrantId>,
        now_ms: u64,
    ) -> Result<(Grant, Bearer), GrantError> {
        let draft = GrantDraft::admin(REPLACEMENT_NAME);
        let bearer = draft.bearer(random()?);
        let name = u128::from_be_bytes(random()?);
        let grant = Grant::new(&bearer, draft, now_ms)?;
        let grant = self.write(move |writer, is_guarded| {
            writer.write(&AccessTokenEpoch::entity_id(), |edit| {
                let cells = AccessTokenEpoch::begin(edit.entity, name, edit.dot, edit.time);
                Ok::<_, GrantError>((cells, ()))
            })?;
            for id in keep {
                confirm(writer, id)?;
            }
            put(writer, grant, false, is_guarded)
        });
        Ok((grant.await?, bearer))
    }

    /// Makes a suspended grant valid in the current epoch, and returns it.
    pub async fn confirm(&self, id: GrantId) -> Result<Grant, GrantError> {
        self.write(move |writer, _| confirm(writer, id)).await
    }

    async fn add(&self, grant: Grant, must_be_first: bool) -> Result<Grant, GrantError> {
        self.write(move |writer, is_guarded| put(writer, grant, must_be_first, is_guarded))
            .await
    }

    /// Makes all writes of `build`, or none. Its second argument is true if peers need a secret.
    async fn write<T, F>(&self, build: F) -> Result<T, GrantError>
    where
        T: Send + 'static,
        F: FnOnce(&mut BatchWriter<'_, '_>, bool) -> Result<T, GrantError> + Send + 'static,
    {
        let peers = self.peers.clone();
        let requester = self.requester.clone();
        let write = move |writer: &mut BatchWriter<'_, '_>| {
            if let Some(requester) = requester {
                let id = requester.id();
                let stored = Grant::read(id, &writer.entity(&id.entity_id())?);
                if requester.is_suspended(epoch_in(writer)?) || stored.as_ref() != Some(&*requester)
                {
                    return Err(AccessEnded.into());
                }
            }
            let is_guarded = peers.is_none_or(|peers| !peers.accepts(None));
            writer.atomically(|writer| build(writer, is_guarded))
        };
        self.store.write_batch(WriteMode::Queued, write).await?
    }

    /// Refuses a new grant if `max_grants` are valid. At that limit, it deletes expired grants, the
    /// oldest first.
    async fn reserve_slot(&self, max_grants: usize, now_ms: u64) -> Result<(), GrantError> {
        if self
            .free_slots
            .try_update(Relaxed, Relaxed, |free| free.checked_sub(1))
            .is_ok()
        {
            return Ok(());
        }
        let grants = self.clone();
        let deadlines = run_blocking(move || grants.deadlines()).await;
        let deadlines = deadlines.unwrap_or(Err(StoreError::Closed))?;
        let now_ms = now_ms.min(self.store.confirmed_clock().unix_ms());
        let expired = deadlines.partition_point(|(expires_ms, _)| *expires_ms <= now_ms);
        let free = max_grants.checked_sub(deadlines.len() - expired + 1);
        let free = free.ok_or(GrantError::TooMany)?;
        if deadlines.len() >= max_grants {
            self.write(move |writer, _| {
                let mut oldest = deadlines.iter().take(expired.min(MAX_DELETED_GRANTS));
                oldest.try_for_each(|(_, id)| revoke(writer, *id).map(drop))
            })
            .await?;
        }
        self.free_slots.store(free / SLOT_SHARE, Relaxed);
        Ok(())
    }

    /// Returns the grants that are not suspended, sorted by their expiry. Blocks while it reads.
    pub(crate) fn deadlines(&self) -> Result<Vec<(u64, GrantId)>, StoreError> {
        let listing = Listing::new(Collection::Tokens, "", None);
        let mut deadlines = Vec::new();
        let snapshot = self.store.snapshot();
        let epoch = epoch(&snapshot)?;
        snapshot.list(&listing, &mut |id, entity| {
            let grant = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity));
            if let Some(grant) = grant.filter(|grant| !grant.is_suspended(epoch)) {
                deadlines.push((grant.expires_ms().unwrap_or(u64::MAX), grant.id()));
            }
            ControlFlow::Continue(())
        })?;
        deadlines.sort();
        Ok(deadlines)
    }

    /// Returns the grants whose name or id is `text`. Blocks while it reads.
    pub fn named(&self, text: &str) -> Result<Vec<Grant>, StoreError> {
        self.select(|grant| grant.name() == text || Some(grant.id()) == GrantId::parse(text))
    }

    /// Returns the grants that match. Blocks while it reads.
    pub fn select(&self, matches: impl Fn(&Grant) -> bool) -> Result<Vec<Grant>, StoreError> {
        let mut grants = Vec::new();
        let listing = Listing::new(Collection::Tokens, "", None);
        self.store.snapshot().list(&listing, &mut |id, entity| {
            let grant = GrantId::parse(id.key()).and_then(|id| Grant::read(id, &entity));
            grants.extend(grant.filter(&matches));
            ControlFlow::Continue(())
        })?;
        Ok(grants)
    }

    /// Returns the grant `id`, suspended or not; `None` if it does not exist or was revoked.
    pub fn find(&self, id: GrantId) -> Result<Option<Grant>, StoreError> {
        stored(&self.store, &self.store.snapshot(), id)
    }

    /// Returns true if the grant `id` exists, and is not suspended or blocked. It may have expired.
    pub fn is_active(&self, id: GrantId) -> Result<bool, StoreError> {
        Ok(find(&self.store, &self.store.snapshot(), id)?.is_some())
    }

    /// Returns the current epoch.
    pub fn epoch(&self) -> Result<AccessTokenEpoch, StoreError> {
        epoch(&self.store.snapshot())
    }

    /// Sets or removes the [`UserRule`] in the entity `id`.
    pub async fn set_rule(&self, id: EntityId, value: Option<u64>) -> Result<(), GrantError> {
        self.write(move |writer, _| {
            Ok(writer.write(&id, |edit| {
                Ok::<_, GrantError>((UserRule::write(edit.entity, value, edit.dot, edit.time), ()))
            })?)
        })
        .await
    }

    /// Stores or deletes the [`RecordSchema`] in the entity `id`.
    pub async fn set_schema(&self, id: EntityId, text: Option<String>) -> Result<(), GrantError> {
        self.write(move |writer, _| {
            Ok(writer.write(&id, |edit| {
                let cells = RecordSchema::write(edit.entity, text.as_deref(), edit.dot, edit.time);
                Ok::<_, GrantError>((cells, ()))
            })?)
        })
        .await
    }

    /// Revokes a grant. Returns false if this node knows neither the grant nor its revocation.
    pub async fn revoke(&self, id: GrantId) -> Result<bool, GrantError> {
        self.write(move |writer, _| revoke(writer, id)).await
    }
}

fn revoke(writer: &mut BatchWriter<'_, '_>, id: GrantId) -> Result<bool, GrantError> {
    Ok(writer.write(&id.entity_id(), |edit| {
        let cells = Grant::revoke(edit.entity, edit.dot, edit.time);
        Ok::<_, GrantError>((cells, !edit.entity.is_empty()))
    })?)
}

/// Reads the grant `id` from a snapshot of `store`, unless it is suspended or blocked. The token of
/// a scoped leaf gets no rights that the leaf lacks (invariant 44).
pub(super) fn find(
    store: &Store,
    snapshot: &Snapshot,
    id: GrantId,
) -> Result<Option<Grant>, StoreError> {
    let Some(grant) = stored(store, snapshot, id)? else {
        return Ok(None);
    };
    let is_refused = grant.is_suspended(epoch(snapshot)?) || is_blocked(snapshot, &grant)?;
    if is_refused {
        return Ok(None);
    }
    // On the leaf itself, the scope limits all clients, and this one has no limits of a user.
    let leaf = grant.leaf().filter(|_| !store.identity().is_scoped());
    let scope = leaf.and_then(|leaf| snapshot.state().scope(&leaf.name));
    Ok(Some(match scope {
        Some(scope) => grant.within(scope),
        None => grant,
    }))
}

fn stored(store: &Store, snapshot: &Snapshot, id: GrantId) -> Result<Option<Grant>, StoreError> {
    let entity = snapshot.entity(&id.entity_id())?;
    let grant = entity.and_then(|entity| Grant::read(id, &entity));
    // The hub that has locked the leaf out may not have known this token. A scoped leaf has no
    // keys.
    if let Some(grant) = &grant
        && let Some(leaf) = grant.leaf()
        && !store.identity().is_scoped()
        && let Some(entry) = grant.key_entry(|id| snapshot.entity(id))?
    {
        let lacks_scope = ScopePrefixes::from_registry_entry(&entry).is_some()
            && snapshot.state().scope(&leaf.name).is_none();
        let has_ended =
            !RegistryEntry::exists(&entry) || RegistryEntry::revocation(&entry).is_some();
        if has_ended || lacks_scope {
            return Ok(None);
        }
    }
    Ok(grant)
}

fn epoch(snapshot: &Snapshot) -> Result<AccessTokenEpoch, StoreError> {
    let entity = snapshot.entity(&AccessTokenEpoch::entity_id())?;
    Ok(AccessTokenEpoch::read(&entity.unwrap_or_default()))
}

fn epoch_in(writer: &BatchWriter<'_, '_>) -> Result<AccessTokenEpoch, StoreError> {
    Ok(AccessTokenEpoch::read(
        &writer.entity(&AccessTokenEpoch::entity_id())?,
    ))
}

/// Returns the grant that makes `bearer` the first token, if it was made for that.
pub fn first_grant(bearer: &Bearer, now_ms: u64) -> Result<Grant, GrantError> {
    let grant = Grant::new(bearer, GrantDraft::admin(FIRST_TOKEN_NAME), now_ms)?;
    grant
        .has_own_id()
        .then_some(grant)
        .ok_or(GrantError::NotMadeAsFirst)
}

/// Stores a new grant, which is valid in the current epoch.
fn put(
    writer: &mut BatchWriter<'_, '_>,
    grant: Grant,
    must_be_first: bool,
    is_guarded: bool,
) -> Result<Grant, GrantError> {
    // The mark is written first. A node that has received only the mark already requires tokens. In
    // the other order, a node could have the token and still let everybody in.
    writer.write(&closed_id(), |edit| close(&edit, must_be_first, is_guarded))?;
    let epoch = epoch_in(writer)?;
    Ok(writer.write(&grant.id().entity_id(), |edit| {
        let mut cells = vec![grant.put(edit.dot, edit.time)];
        cells.extend(grant.put_leaf(edit.dot, edit.time));
        // The first token comes from a file, which may be older than the epoch.
        if !must_be_first {
            cells.extend(grant.confirm(epoch, edit.dot, edit.time));
        }
        Ok::<_, GrantError>((cells, grant))
    })?)
}

fn confirm(writer: &mut BatchWriter<'_, '_>, id: GrantId) -> Result<Grant, GrantError> {
    let epoch = epoch_in(writer)?;
    Ok(writer.write(&id.entity_id(), |edit| {
        let grant = Grant::read(id, edit.entity).ok_or(GrantError::Unknown(id))?;
        if !grant.has_own_id() {
            return Err(GrantError::Replaced(id));
        }
        let cell = grant.confirm(epoch, edit.dot, edit.time);
        Ok::<_, GrantError>((cell.into_iter().collect::<Vec<_>>(), grant))
    })?)
}

fn close(
    edit: &Edit<'_>,
    must_be_first: bool,
    is_guarded: bool,
) -> Result<(Vec<FieldCell>, ()), GrantError> {
    if !is_closed(edit.entity) {
        if !is_guarded {
            return Err(GrantError::PeersUnguarded);
        }
        return Ok((vec![closing(edit.dot, edit.time)], ()));
    }
    if must_be_first {
        return Err(GrantError::NotFirst);
    }
    Ok((Vec::new(), ()))
}

/// Creates a first token from random numbers of the operating system. It has no grant yet.
pub fn random_first_token() -> Result<Bearer, GrantError> {
    Ok(GrantDraft::admin(FIRST_TOKEN_NAME).bearer(random()?))
}

fn random<const N: usize>() -> Result<[u8; N], GrantError> {
    let mut bytes = [0; N];
    let filled = SysRng.try_fill_bytes(&mut bytes);
    filled.map_err(|error| GrantError::NoRandomness(error.to_string()))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use grapevine_store::StoreOptions;
    use grapevine_util::clock::SystemClock;

    use super::*;

    #[tokio::test]
    async fn expired_tokens_are_deleted_at_the_limit_and_valid_ones_stay() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("the store opens");
        for expires_ms in [None, Some(10), Some(20)] {
            let draft = GrantDraft {
                expires_ms,
                ..GrantDraft::admin("")
            };
            Grants::new(store.clone())
                .create(draft, 0)
                .await
                .expect("it is written");
        }
        let grants = Grants::new(store.clone());
        assert!(matches!(
            grants.reserve_slot(3, 9).await,
            Err(GrantError::TooMany)
        ));
        grants.reserve_slot(3, 10).await.expect("one has expired");
        let deadlines = grants.deadlines().expect("they can be read");
        assert!(
            deadlines
                .iter()
                .map(|(time_ms, _)| *time_ms)
                .eq([20, u64::MAX])
        );
        store.close().await;
    }

    #[tokio::test]
    async fn a_request_in_progress_changes_no_token_after_all_were_revoked() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        let store = Store::open(options, Arc::new(SystemClock)).expect("the store opens");
        let grants = Grants::new(store.clone());
        let (stolen, _) = grants.create_first(0).await.expect("the first token");
        let thief = grants.for_request(Some(&Arc::new(stolen.clone())));
        let unknown = grants.revoke_all([GrantId::default()].into(), 0).await;
        assert!(matches!(unknown, Err(GrantError::Unknown(_))));
        thief.confirm(stolen.id()).await.expect("nothing changed");
        let (new, _) = grants
            .revoke_all([].into(), 0)
            .await
            .expect("it is written");
        for refused in [
            thief.create(GrantDraft::admin(""), 0).await.map(drop),
            thief.confirm(stolen.id()).await.map(drop),
            thief.revoke(new.id()).await.map(drop),
            thief.revoke_all([].into(), 0).await.map(drop),
        ] {
            assert!(matches!(refused, Err(GrantError::AccessEnded(_))));
        }
        store.close().await;
    }
}
