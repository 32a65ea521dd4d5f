//! The guard decides whether a request is let in, by its access token.
//!
//! It caches recently used grants. Each has a stamp: a hash of the partition of the tokens when the
//! grant was read. While this hash is unchanged, a request needs only the cache. After a change,
//! the guard reads the grant again. So a revoked token is refused as soon as this node has received
//! the revocation.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc, Mutex, RwLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use grapevine_model::{
    Bearer, Grant, GrantId, LeafScope, PartitionId, PartitionState, Role, SharedFolders, closed_id,
    is_closed,
};
use grapevine_secret::Keyring;
use grapevine_store::{Snapshot, Store, StoreError};
use grapevine_util::mutex::lock;

use crate::{
    InvalidJwt, Issuer, User,
    attempts::Attempts,
    grants::{MAX_GRANTS, find},
    limits::refusals::Refusals,
    provisional::provisional_grant,
    tickets::{TICKET_VALID_FOR_MS, Tickets},
    user_rules::is_blocked,
};

const NOT_POISONED: &str = "no holder of the lock panics";

/// Why a request is let in.
#[derive(Clone, Debug)]
pub enum Principal {
    /// Access is open: there is no token yet.
    Open,
    /// The client is the program that embeds the node.
    Owner,
    /// The request has the token of this grant.
    By(Arc<Grant>),
    /// The request has a JWT of this user.
    User(Arc<User>),
}

impl Principal {
    /// Returns the rights of the token, if the request has one.
    #[must_use]
    pub fn grant(&self) -> Option<&Arc<Grant>> {
        match self {
            Self::By(grant) => Some(grant),
            Self::User(user) => Some(user.grant()),
            Self::Open | Self::Owner => None,
        }
    }

    /// Returns the claim `sub` of a JWT, or the id of an access token.
    #[must_use]
    pub fn user_name(&self) -> Option<String> {
        self.grant().map(|grant| match grant.id() {
            id @ GrantId::Token(_) => id.to_string(),
            GrantId::User(_) => grant.name().to_owned(),
        })
    }

    /// Returns true if the token is one for public web pages, which everybody may know.
    #[must_use]
    pub fn is_public(&self) -> bool {
        matches!(self, Self::By(grant) if grant.role() == Role::Add)
    }

    /// Returns the user of a JWT, if somebody could share a folder with them.
    #[must_use]
    pub fn possible_member(&self) -> Option<&User> {
        let Self::User(user) = self else {
            return None;
        };
        (!user.shared_folders().is_empty()).then_some(user)
    }

    fn has_expired(&self, now_ms: u64) -> bool {
        self.grant().is_some_and(|grant| grant.has_expired(now_ms))
    }
}

/// Why a request is refused.
#[derive(Debug)]
pub enum Refusal {
    /// It has no token.
    NoToken {
        /// True if a token was ever created, as far as this node knows, or if it accepts JWTs.
        has_tokens: bool,
    },
    /// The token does not belong to this cluster, or was revoked.
    BadToken,
    /// The JWT is not accepted.
    BadJwt(InvalidJwt),
    /// The node cannot check a JWT yet: it has no keys of the issuer, or they may be out of date.
    NoKeys,
    /// The node has not received the access tokens of its cluster yet, so it cannot check one.
    NotSynced,
    /// The token has expired.
    Expired,
    /// Too many attempts from this address have failed.
    TooMany {
        /// The time to wait before the next attempt.
        wait: Duration,
    },
    /// The grants cannot be read.
    Store(StoreError),
}

/// A hash of the partition of the tokens. Equal stamps of one store mean equal tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp(u64);

impl Stamp {
    fn new(snapshot: &Snapshot) -> Self {
        let state: &PartitionState = snapshot.state().partition(PartitionId::tokens());
        // A replica id is part of the vector hash only once it is claimed. Until then,
        // `change_count` shows that something changed.
        let hash = state.vector_hash ^ state.digest;
        let [high, low] = [hash >> 64, hash & u128::from(u64::MAX)];
        let folded = u64::try_from(high ^ low).unwrap_or_default();
        Self(folded ^ state.change_count.rotate_left(32))
    }
}

#[derive(Debug)]
struct CachedGrant {
    stamp: Stamp,
    grant: Arc<Grant>,
}

/// Decides which requests are let in.
pub struct Guard {
    store: Store,
    /// Whether requests need no token until the first one is created.
    open_until_first_token: bool,
    /// Whether this node knows that a token was created. This never becomes false again.
    closed: AtomicBool,
    /// The last stamp at which no token was known.
    open_at: AtomicU64,
    known: RwLock<BTreeMap<GrantId, CachedGrant>>,
    attempts: Mutex<Attempts>,
    tickets: Tickets,
    keyring: Keyring,
    refusals: Arc<Refusals>,
    issuer: Option<Arc<Issuer>>,
    folders: Arc<SharedFolders>,
}

impl Guard {
    /// Creates the guard of a node. With `open_until_first_token`, requests need no token until the
    /// first one is created. It signs tickets with the cluster secrets in `keyring`, so that all
    /// nodes accept them.
    #[must_use]
    pub fn new(store: Store, keyring: Keyring, open_until_first_token: bool) -> Self {
        // Any value except the current stamp, so that the first request reads the store.
        let open_at = AtomicU64::new(!Stamp::new(&store.snapshot()).0);
        Self {
            store,
            open_until_first_token,
            closed: AtomicBool::new(false),
            open_at,
            known: RwLock::default(),
            attempts: Mutex::default(),
            refusals: Arc::default(),
            tickets: Tickets::new(keyring.clone()),
            keyring,
            issuer: None,
            folders: Arc::default(),
        }
    }

    /// Also accepts the JWTs of `issuer`. With an issuer, every request needs a token.
    #[must_use]
    pub fn with_issuer(mut self, issuer: Option<Arc<Issuer>>) -> Self {
        self.open_until_first_token &= issuer.is_none();
        self.issuer = issuer;
        self
    }

    /// Sets the folders that users can share.
    #[must_use]
    pub fn with_folders(mut self, folders: Arc<SharedFolders>) -> Self {
        self.folders = folders;
        self
    }

    /// Returns the folders that users can share.
    #[must_use]
    pub fn folders(&self) -> &SharedFolders {
        &self.folders
    }

    /// Returns the counts of the requests that a limit has refused.
    #[must_use]
    pub const fn refusals(&self) -> &Arc<Refusals> {
        &self.refusals
    }

    /// Returns the issuer whose JWTs are accepted.
    #[must_use]
    pub const fn issuer(&self) -> Option<&Arc<Issuer>> {
        self.issuer.as_ref()
    }

    /// Checks a request from `client` with the token `token`, at the time `now_ms` (milliseconds
    /// since 1970).
    pub fn admit(
        &self,
        token: Option<&str>,
        client: IpAddr,
        now_ms: u64,
    ) -> Result<Principal, Refusal> {
        if self.open_until_first_token && !self.is_closed()? {
            return Ok(Principal::Open);
        }
        let Some(token) = token else {
            let has_tokens = self.issuer.is_some() || self.is_closed()?;
            return Err(Refusal::NoToken { has_tokens });
        };
        let principal = match (Bearer::parse(token), &self.issuer) {
            (Some(_), _) if !self.is_closed()? && !self.knows_tokens() => {
                return Err(Refusal::NotSynced);
            }
            (Some(bearer), _) => Principal::By(self.recognize(&bearer, client)?),
            (None, Some(issuer)) => match issuer.verify(token, now_ms) {
                Ok(user) => Principal::User(user),
                Err(InvalidJwt::KeyNotLoaded) => return Err(Refusal::NoKeys),
                Err(error) => return Err(self.fail_with(client, Refusal::BadJwt(error))),
            },
            (None, None) => return Err(self.fail(client)),
        };
        if principal.has_expired(now_ms) {
            return Err(Refusal::Expired);
        }
        self.check_block(&principal)?;
        Ok(principal)
    }

    /// Returns a ticket for a client, and the time at which it expires (milliseconds since 1970).
    #[must_use]
    pub fn ticket(&self, principal: &Principal, now_ms: u64) -> (String, u64) {
        let holder = match principal {
            // While access is open, nobody checks tickets.
            Principal::Open | Principal::Owner => GrantId::default().to_string(),
            Principal::By(grant) => grant.id().to_string(),
            Principal::User(user) => user.to_ticket(),
        };
        let expires_ms = now_ms.saturating_add(TICKET_VALID_FOR_MS);
        (self.tickets.sign(&holder, expires_ms), expires_ms)
    }

    /// Checks a request from `client` with a ticket, at the time `now_ms` (milliseconds since
    /// 1970).
    pub fn admit_ticket(
        &self,
        ticket: &str,
        client: IpAddr,
        now_ms: u64,
    ) -> Result<Principal, Refusal> {
        if self.open_until_first_token && !self.is_closed()? {
            return Ok(Principal::Open);
        }
        let signed = self.tickets.read(ticket);
        let (holder, expires_ms) = signed.ok_or_else(|| self.fail(client))?;
        let principal = if let Some(id) = GrantId::parse(holder) {
            let snapshot = self.store.snapshot();
            let grant = find(&self.store, &snapshot, id).map_err(Refusal::Store)?;
            let grant = grant.map(|grant| self.remember(grant, Stamp::new(&snapshot)));
            grant.or_else(|| self.provisional(id)).map(Principal::By)
        } else {
            self.issuer()
                .and_then(|issuer| issuer.user_from_ticket(holder))
                .map(Principal::User)
        };
        let principal = principal.ok_or(Refusal::BadToken)?;
        if expires_ms <= now_ms || principal.has_expired(now_ms) {
            return Err(Refusal::Expired);
        }
        self.check_block(&principal)?;
        Ok(principal)
    }

    /// Returns true if the same request would still be let in at `now_ms`. Event streams and other
    /// long responses ask this again and again.
    #[must_use]
    pub fn still_admits(&self, principal: &Principal, now_ms: u64) -> bool {
        match principal {
            Principal::Owner => true,
            Principal::Open => self.open_until_first_token && matches!(self.is_closed(), Ok(false)),
            Principal::By(_) | Principal::User(_) if principal.has_expired(now_ms) => false,
            Principal::User(user) => {
                self.issuer().is_some_and(|issuer| issuer.has_key_of(user))
                    && self.check_block(principal).is_ok()
            }
            Principal::By(grant) => {
                let snapshot = self.store.snapshot();
                let stamp = Stamp::new(&snapshot);
                let is_known = {
                    let known = self.known.read().expect(NOT_POISONED);
                    let cached = known.get(&grant.id());
                    cached.is_some_and(|cached| cached.stamp == stamp && cached.grant == *grant)
                };
                let stored = || find(&self.store, &snapshot, grant.id()).ok().flatten();
                is_known
                    || stored().is_some_and(|stored| stored.has_same_rights(grant))
                    || self.provisional(grant.id()).is_some()
            }
        }
    }

    /// Returns true if this node has the access tokens of its cluster, or knows that there are
    /// none.
    #[must_use]
    pub fn knows_tokens(&self) -> bool {
        self.store.snapshot().state().has_met_cluster()
    }

    /// Returns true if this node is a leaf with a scope.
    #[must_use]
    pub fn is_scoped(&self) -> bool {
        self.store.identity().is_scoped()
    }

    /// Returns the scope of this node, if it is such a leaf and has received it.
    #[must_use]
    pub fn own_scope(&self) -> Option<Arc<LeafScope>> {
        self.store.own_scope()
    }

    /// Refuses the JWT of a blocked user. A blocked access token is not found in the first place.
    fn check_block(&self, principal: &Principal) -> Result<(), Refusal> {
        let Principal::User(user) = principal else {
            return Ok(());
        };
        let snapshot = self.store.snapshot();
        let stamp = Some(Stamp::new(&snapshot).0);
        let mut unblocked_at = lock(&user.unblocked_at);
        if *unblocked_at != stamp && is_blocked(&snapshot, user.grant()).map_err(Refusal::Store)? {
            return Err(Refusal::BadJwt(InvalidJwt::Blocked));
        }
        *unblocked_at = stamp;
        Ok(())
    }

    /// Returns the grant of a token.
    fn recognize(&self, bearer: &Bearer, client: IpAddr) -> Result<Arc<Grant>, Refusal> {
        let snapshot = self.store.snapshot();
        let stamp = Stamp::new(&snapshot);
        {
            let known = self.known.read().expect(NOT_POISONED);
            let cached = known.get(&bearer.id());
            if let Some(cached) = cached.filter(|cached| cached.stamp == stamp) {
                let is_right = cached.grant.is_of(bearer);
                return is_right
                    .then(|| cached.grant.clone())
                    .ok_or_else(|| self.fail(client));
            }
        }
        let grant = find(&self.store, &snapshot, bearer.id()).map_err(Refusal::Store)?;
        let Some(grant) = grant.filter(|grant| grant.is_of(bearer)) else {
            let grant = self
                .provisional(bearer.id())
                .filter(|grant| grant.is_of(bearer));
            return grant.ok_or_else(|| self.fail(client));
        };
        Ok(self.remember(grant, stamp))
    }

    /// Returns the grant of the provisional token. It is never cached, because it ends without a
    /// change of the store.
    fn provisional(&self, id: GrantId) -> Option<Arc<Grant>> {
        self.keyring.pending_join()?;
        let grant = provisional_grant(self.keyring.leaf()?)?;
        (grant.id() == id).then(|| Arc::new(grant))
    }

    /// Caches a grant that was read at `stamp`.
    fn remember(&self, grant: Grant, stamp: Stamp) -> Arc<Grant> {
        let grant = Arc::new(grant);
        let mut known = self.known.write().expect(NOT_POISONED);
        if known.len() >= MAX_GRANTS {
            known.clear();
        }
        let cached = CachedGrant {
            stamp,
            grant: grant.clone(),
        };
        known.insert(grant.id(), cached);
        grant
    }

    /// Returns true if a token was ever created, as far as this node knows.
    fn is_closed(&self) -> Result<bool, Refusal> {
        if self.closed.load(Ordering::Acquire) || self.keyring.pending_join().is_some() {
            return Ok(true);
        }
        let snapshot = self.store.snapshot();
        let stamp = Stamp::new(&snapshot);
        if self.open_at.load(Ordering::Acquire) == stamp.0 {
            return Ok(false);
        }
        let mark = snapshot.entity(&closed_id()).map_err(Refusal::Store)?;
        let closed = mark.as_ref().is_some_and(is_closed);
        if closed {
            self.closed.store(true, Ordering::Release);
        } else {
            self.open_at.store(stamp.0, Ordering::Release);
        }
        Ok(closed)
    }

    /// Records a failed attempt and returns the refusal. Requests with a good token never get here.
    /// So a client that guesses tokens does not lock out others with the same address, such as
    /// those behind one proxy.
    fn fail_with(&self, client: IpAddr, refusal: Refusal) -> Refusal {
        let now = Instant::now();
        let mut attempts = self.attempts.lock().expect(NOT_POISONED);
        if let Some(wait) = attempts.wait(client, now) {
            return Refusal::TooMany { wait };
        }
        attempts.failed(client, now);
        refusal
    }

    fn fail(&self, client: IpAddr) -> Refusal {
        self.fail_with(client, Refusal::BadToken)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use grapevine_model::{GrantDraft, Role, Scope};
    use grapevine_store::StoreOptions;
    use grapevine_util::clock::SystemClock;
    use tempfile::TempDir;

    use super::*;
    use crate::{GrantError, Grants, attempts::ATTEMPTS_BURST};

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn opened(directory: &TempDir) -> Store {
        let options = StoreOptions::new(directory.path(), grapevine_model::StoreHooks::CORE);
        Store::open(options, Arc::new(SystemClock)).expect("the store opens")
    }

    fn draft(role: Role, expires_ms: Option<u64>) -> GrantDraft {
        GrantDraft {
            name: String::new(),
            role,
            scope: Scope::All,
            expires_ms,
        }
    }

    #[tokio::test]
    async fn a_running_request_goes_on_if_revoke_all_keeps_its_token() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = opened(&directory);
        let grants = Grants::new(store.clone());
        let guard = Guard::new(store, Keyring::without_secret(), true);
        let (grant, _) = grants.create_first(0).await.expect("the first token");
        let running = Principal::By(Arc::new(grant.clone()));
        for is_kept in [true, false] {
            let keep = is_kept.then(|| grant.id()).into_iter().collect();
            grants.revoke_all(keep, 0).await.expect("it is written");
            assert_eq!(guard.still_admits(&running, 0), is_kept);
        }
    }

    #[tokio::test]
    async fn access_stays_closed_after_the_first_token_which_exists_once() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = opened(&directory);
        let grants = Grants::new(store.clone());
        let guard = Guard::new(store.clone(), Keyring::without_secret(), true);
        assert!(matches!(guard.admit(None, HERE, 0), Ok(Principal::Open)));
        let (one, other) = tokio::join!(grants.create_first(0), grants.create_first(0));
        let (first, second) = if one.is_ok() {
            (one, other)
        } else {
            (other, one)
        };
        let (grant, bearer) = first.expect("one of them is the first");
        assert!(matches!(second, Err(GrantError::NotFirst)));
        assert!(matches!(
            guard.admit(None, HERE, 0),
            Err(Refusal::NoToken { has_tokens: true })
        ));
        let text = bearer.to_text();
        assert!(matches!(guard.admit(Some(&text), HERE, 0), Ok(Principal::By(by)) if *by == grant));
        assert!(
            grants
                .revoke(grant.id())
                .await
                .expect("the revocation is written")
        );
        assert!(matches!(
            guard.admit(Some(&text), HERE, 0),
            Err(Refusal::BadToken)
        ));
        let again = Guard::new(store.clone(), Keyring::without_secret(), true);
        assert!(matches!(
            again.admit(None, HERE, 0),
            Err(Refusal::NoToken { .. })
        ));
        store.close().await;
    }

    #[tokio::test]
    async fn a_revoked_or_expired_token_is_refused_at_once() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = opened(&directory);
        let grants = Grants::new(store.clone());
        let guard = Guard::new(store.clone(), Keyring::without_secret(), false);
        assert!(matches!(
            guard.admit(None, HERE, 0),
            Err(Refusal::NoToken { has_tokens: false })
        ));
        let (grant, bearer) = grants
            .create(draft(Role::Read, Some(10)), 0)
            .await
            .expect("the token is created");
        let text = bearer.to_text();
        for _ in 0..2 {
            assert!(guard.admit(Some(&text), HERE, 9).is_ok());
        }
        assert!(matches!(
            guard.admit(Some(&text), HERE, 10),
            Err(Refusal::Expired)
        ));
        let (other, _) = grants
            .create(draft(Role::Write, None), 0)
            .await
            .expect("the token is created");
        assert_eq!(grants.deadlines().expect("it can be read").len(), 2);
        assert!(
            grants
                .revoke(other.id())
                .await
                .expect("the revocation is written")
        );
        assert!(grants.revoke(other.id()).await.expect("it can be repeated"));
        assert!(guard.admit(Some(&text), HERE, 9).is_ok());
        assert!(
            grants
                .revoke(grant.id())
                .await
                .expect("the revocation is written")
        );
        assert!(matches!(
            guard.admit(Some(&text), HERE, 9),
            Err(Refusal::BadToken)
        ));
        store.close().await;
    }

    #[tokio::test]
    async fn good_tokens_work_from_an_address_that_guesses_too_often() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let store = opened(&directory);
        let grants = Grants::new(store.clone());
        let guard = Guard::new(store.clone(), Keyring::without_secret(), false);
        let make = async || {
            let created = grants.create(draft(Role::Read, None), 0).await;
            created.expect("the token is created").1.to_text()
        };
        let known = make().await;
        let new = make().await;
        assert!(guard.admit(Some(&known), ELSEWHERE, 0).is_ok());
        let mut guess = known.clone().into_bytes();
        guess[30] ^= 1;
        let guess = String::from_utf8(guess).expect("it is ASCII");
        for _ in 0..ATTEMPTS_BURST {
            let refused = guard.admit(Some(&guess), ELSEWHERE, 0);
            assert!(matches!(refused, Err(Refusal::BadToken)), "{refused:?}");
        }
        for text in [&guess, "x"] {
            let refused = guard.admit(Some(text), ELSEWHERE, 0);
            assert!(
                matches!(refused, Err(Refusal::TooMany { .. })),
                "{refused:?}"
            );
        }
        assert!(guard.admit(Some(&known), ELSEWHERE, 0).is_ok());
        assert!(guard.admit(Some(&new), ELSEWHERE, 0).is_ok());
        store.close().await;
    }
}
