//! Creates, lists and revokes the grants in a store. A grant is what the cluster knows of an access
//! token.

use std::ops::ControlFlow;

use grapevine_crdt::FieldCell;
use grapevine_model::{
    Bearer, Collection, Grant, GrantDraft, GrantId, InvalidGrant, Role, SECRET_BYTES, closed_id,
    closing, is_closed,
};
use grapevine_secret::Keyring;
use grapevine_store::{BatchWriter, Edit, Listing, Snapshot, Store, StoreError, WriteError};
use rand::{TryRng as _, rngs::SysRng};

/// The maximum number of grants of a cluster, expired ones included. Concurrent requests may
/// slightly exceed it.
pub(crate) const MAX_GRANTS: usize = 10_000;

/// The advice in [`GrantError::PeersUnguarded`].
const SECRET_HELP: &str = "make a cluster secret with `grapevine secret new --out secret`, and start every node with \
                           `--cluster-secret-file secret`";

/// The name of the first token.
const FIRST: &str = "first";

/// Why a grant was not created or revoked. No state changed, unless the store says otherwise.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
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
    #[error("there are already {MAX_GRANTS} tokens; revoke some first, such as expired ones")]
    TooMany,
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
}

impl Grants {
    /// Returns the grants in `store`, on which no node runs.
    #[must_use]
    pub const fn new(store: Store) -> Self {
        Self { store, peers: None }
    }

    /// Returns the grants in the store of a running node, whose peers must have a secret of
    /// `peers`. If peers need no secret, the first token is refused.
    #[must_use]
    pub(crate) const fn for_node(store: Store, peers: Keyring) -> Self {
        Self {
            store,
            peers: Some(peers),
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
        if self.list()?.len() >= MAX_GRANTS {
            return Err(GrantError::TooMany);
        }
        self.write(draft, now_ms, false).await
    }

    /// Creates the first token: an admin token without limits. Fails if a token was ever created,
    /// as far as this store knows.
    pub async fn create_first(&self, now_ms: u64) -> Result<(Grant, Bearer), GrantError> {
        let draft = GrantDraft {
            name: FIRST.to_owned(),
            role: Role::Admin,
            limit: None,
            expires_ms: None,
        };
        self.write(draft, now_ms, true).await
    }

    async fn write(
        &self,
        draft: GrantDraft,
        now_ms: u64,
        must_be_first: bool,
    ) -> Result<(Grant, Bearer), GrantError> {
        let bearer = random()?;
        let grant = Grant::new(&bearer, draft, now_ms)?;
        let new_grant = grant.clone();
        let peers = self.peers.clone();
        let write = move |writer: &mut BatchWriter<'_, '_>| {
            let is_guarded = peers.is_none_or(|peers| !peers.accepts(None));
            // The mark is written first. A node that has received only the mark already requires
            // tokens. In the other order, a node could have the token and still let everybody in.
            writer.write(&closed_id(), |edit| close(&edit, must_be_first, is_guarded))?;
            writer.write(&new_grant.id().entity_id(), |edit| {
                Ok::<_, GrantError>((vec![new_grant.put(edit.dot, edit.time)], ()))
            })
        };
        self.store.write_batch(write).await??;
        Ok((grant, bearer))
    }

    /// Returns all grants, in the order of their ids. Blocks while it reads.
    pub(crate) fn list(&self) -> Result<Vec<Grant>, StoreError> {
        let listing = Listing {
            collection: Collection::Tokens,
            prefix: "",
            after: None,
        };
        let mut grants = Vec::new();
        self.store.snapshot().list(&listing, &mut |id, entity| {
            let id = GrantId::parse(id.key());
            grants.extend(id.and_then(|id| Grant::read(id, &entity)));
            if grants.len() < MAX_GRANTS {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(grants)
    }

    /// Returns the grant `id`, or `None` if it does not exist or was revoked.
    pub(crate) fn find(&self, id: GrantId) -> Result<Option<Grant>, StoreError> {
        find(&self.store.snapshot(), id)
    }

    /// Revokes a grant. Returns false if it did not exist.
    pub(crate) async fn revoke(&self, id: GrantId) -> Result<bool, GrantError> {
        let revoked = self.store.write(id.entity_id(), |edit| {
            let cells = Grant::revoke(edit.entity, edit.dot, edit.time);
            let was_there = !cells.is_empty();
            Ok::<_, GrantError>((cells, was_there))
        });
        Ok(revoked.await?)
    }
}

impl std::fmt::Debug for Grants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Grants").finish_non_exhaustive()
    }
}

/// Reads the grant `id` from a snapshot.
pub(super) fn find(snapshot: &Snapshot, id: GrantId) -> Result<Option<Grant>, StoreError> {
    let entity = snapshot.entity(&id.entity_id())?;
    Ok(entity.and_then(|entity| Grant::read(id, &entity)))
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

/// Creates a new token from random numbers of the operating system.
fn random() -> Result<Bearer, GrantError> {
    let (mut id, mut secret) = ([0; 8], [0; SECRET_BYTES]);
    let filled = SysRng.try_fill_bytes(&mut id);
    let filled = filled.and_then(|()| SysRng.try_fill_bytes(&mut secret));
    filled.map_err(|error| GrantError::NoRandomness(error.to_string()))?;
    Ok(Bearer::new(
        GrantId::from_u64(u64::from_be_bytes(id)),
        secret,
    ))
}
