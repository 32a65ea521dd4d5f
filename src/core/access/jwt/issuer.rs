//! The issuer whose JWTs a node accepts, and its users.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_config::NodeConfig;
use grapevine_model::{
    Grant, GrantDraft, GrantId, MAX_RIGHTS, Right, RightTemplate, Role, Scope, SharedFolders,
};
use grapevine_util::{codec, mutex::lock};
use tokio::sync::{Notify, watch};

use super::{
    InvalidJwt, KeySet,
    claims::{Claims, check_audience, remove_unverified_email},
    keys::{Header, read_header},
};

/// A request with an unknown key waits this long for the keys to be loaded again.
const RELOAD_WAIT: Duration = Duration::from_secs(2);
/// The maximum number of cached users and of their rights, together.
const MAX_CACHE_WEIGHT: usize = 200_000;
/// The maximum number of remembered tokens with an unknown key.
const MAX_MISSES: usize = 10_000;

/// A user whose JWT was verified.
#[derive(Debug)]
pub struct User {
    grant: Arc<Grant>,
    claims: Claims,
    folders: Arc<SharedFolders>,
    /// The last stamp of the guard at which the user was not blocked.
    pub(crate) unblocked_at: Mutex<Option<u64>>,
}

impl User {
    /// Returns the rights of the user. Their name is the claim `sub`.
    #[must_use]
    pub const fn grant(&self) -> &Arc<Grant> {
        &self.grant
    }

    /// Returns the claim `iss` of the user's token.
    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.claims.issuer
    }

    /// Returns the folders that somebody could share with the user.
    #[must_use]
    pub fn shared_folders(&self) -> &SharedFolders {
        &self.folders
    }

    /// Returns the names by which the guard of a folder can list the user.
    #[must_use]
    pub fn member_names(&self) -> &[String] {
        self.claims.member_names()
    }

    /// Returns the text that stands for the user in a ticket. It is no JWT, so it opens nothing
    /// else.
    pub(crate) fn to_ticket(&self) -> String {
        let bytes = codec::encode(&self.claims).expect("a token is far smaller than the limit");
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }
}

/// The users of recent tokens, by the hash of the token. A signature costs more than most requests.
#[derive(Debug, Default)]
struct Cache {
    users: BTreeMap<[u8; 32], Arc<User>>,
    weight: usize,
}

impl Cache {
    fn insert(&mut self, hash: [u8; 32], user: Arc<User>) {
        if self.weight >= MAX_CACHE_WEIGHT {
            *self = Self::default();
        }
        self.weight += user.member_names().len();
        self.weight += 1 + user
            .grant
            .scope()
            .limits(Role::Read)
            .map_or(0, Iterator::count);
        self.users.insert(hash, user);
    }
}

/// The login service of an application. The node loads its keys, and passes them in.
#[derive(Debug)]
pub struct Issuer {
    name: String,
    audience: String,
    /// The setting `jwt_audience_claim`.
    audience_claim: String,
    templates: Vec<(Role, RightTemplate)>,
    folders: Arc<SharedFolders>,
    /// The setting `jwt_email_verified`.
    email_proof: String,
    /// `None` until the keys were loaded once.
    keys: watch::Sender<Option<Arc<KeySet>>>,
    unknown_key: Notify,
    /// By the hash of a token with an unknown key: the keys that the node had when it first came.
    misses: Mutex<BTreeMap<[u8; 32], Weak<KeySet>>>,
    cache: Mutex<Cache>,
}

impl Issuer {
    /// Returns the issuer of the settings, if they name one. It has no keys yet.
    #[must_use]
    pub fn from_config(config: &NodeConfig) -> Option<Self> {
        let name = config.jwt_issuer.clone()?;
        let write = config
            .jwt_write
            .iter()
            .map(|template| (Role::Write, template.clone()));
        let read = config
            .jwt_read
            .iter()
            .map(|template| (Role::Read, template.clone()));
        Some(Self {
            name,
            folders: Arc::new(config.shared_folders()),
            email_proof: config.jwt_email_verified.clone(),
            audience: config.jwt_audience.clone()?,
            audience_claim: config.jwt_audience_claim.clone(),
            templates: write.chain(read).collect(),
            keys: watch::Sender::new(None),
            unknown_key: Notify::new(),
            misses: Mutex::default(),
            cache: Mutex::default(),
        })
    }

    /// Returns the templates of `jwt_write` and `jwt_read`.
    pub fn right_templates(&self) -> impl Iterator<Item = &RightTemplate> {
        self.templates.iter().map(|(_, template)| template)
    }

    /// Returns the current keys; `None` if they were never loaded.
    #[must_use]
    pub fn keys(&self) -> Option<Arc<KeySet>> {
        self.keys.borrow().clone()
    }

    /// Replaces the keys. The tokens and streams of a removed key end. Call it after each load,
    /// also if nothing has changed.
    pub fn set_keys(&self, keys: KeySet) {
        let ids = keys.unusable_ids();
        if !ids.is_empty() && self.keys().unwrap_or_default().unusable_ids() != ids {
            tracing::warn!(
                ?ids,
                "`jwt_keys` has keys that cannot be used, so their JWTs are refused; use RSA with \
                 at least 2048 bits, P-256, P-384 or Ed25519"
            );
        }
        self.keys.send_replace(Some(Arc::new(keys)));
    }

    /// Waits until a token names an unknown key. The issuer may have a new one then.
    pub async fn unknown_key_requested(&self) {
        self.unknown_key.notified().await;
    }

    /// Returns true if `token` looks like a JWT, and its signature must still be checked.
    #[must_use]
    pub fn needs_check(&self, token: &str) -> bool {
        // An access token has one dot.
        token.matches('.').count() > 1
            && self
                .cached_user(blake3::hash(token.as_bytes()).as_bytes())
                .is_none()
    }

    fn cached_user(&self, hash: &[u8; 32]) -> Option<Arc<User>> {
        let user = lock(&self.cache).users.get(hash).cloned();
        user.filter(|user| self.has_key_of(user))
    }

    /// Waits a moment for new keys if `token` is a JWT with an unknown key.
    pub async fn wait_for_key(&self, token: &str) {
        let Ok(header) = read_header(token) else {
            return;
        };
        let mut keys = self.keys.subscribe();
        if self.require_key(token, &header).is_err() {
            let _not_reloaded = tokio::time::timeout(RELOAD_WAIT, keys.changed()).await;
        }
    }

    /// Returns the current keys if one fits `header`. Otherwise it asks for a new load.
    fn require_key(&self, token: &str, header: &Header) -> Result<Arc<KeySet>, InvalidJwt> {
        let keys = self.keys().ok_or(InvalidJwt::KeyNotLoaded)?;
        if keys.has_key_for(header) {
            return Ok(keys);
        }
        let current = Arc::downgrade(&keys);
        let mut misses = lock(&self.misses);
        if misses.len() >= MAX_MISSES {
            misses.clear();
        }
        let hash = blake3::hash(token.as_bytes()).into();
        let first = misses.entry(hash).or_insert_with(|| current.clone());
        self.unknown_key.notify_one();
        // Only keys that were loaded after the token came show that the issuer lacks its key.
        Err(if first.ptr_eq(&current) {
            InvalidJwt::KeyNotLoaded
        } else {
            InvalidJwt::UnknownKey
        })
    }

    /// Returns the user of a token. The token may have expired.
    pub(crate) fn verify(&self, token: &str, now_ms: u64) -> Result<Arc<User>, InvalidJwt> {
        let hash: [u8; 32] = blake3::hash(token.as_bytes()).into();
        if let Some(user) = self.cached_user(&hash) {
            return Ok(user);
        }
        let keys = self.require_key(token, &read_header(token)?)?;
        let verified = keys.verify(token, &self.name);
        // A new key can have the id of an old one.
        if matches!(verified, Err(InvalidJwt::Signature)) {
            self.unknown_key.notify_one();
        }
        let (mut json, key) = verified?;
        check_audience(&json, &self.audience_claim, &self.audience)?;
        remove_unverified_email(&mut json, &self.email_proof);
        let names = self
            .templates
            .iter()
            .flat_map(|(_, template)| template.claims());
        let mut claims = Claims::read(&json, key, names, now_ms)?;
        claims.add_member_names(&json, self.folders.claims());
        let user = self.user(claims)?;
        lock(&self.cache).insert(hash, Arc::clone(&user));
        Ok(user)
    }

    /// Reads the result of [`User::to_ticket`] from a ticket that a node of this cluster has
    /// signed.
    pub(crate) fn user_from_ticket(&self, text: &str) -> Option<Arc<User>> {
        let claims = codec::decode(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
        let user = self.user(claims).ok()?;
        (user.issuer() == self.name && self.has_key_of(&user)).then_some(user)
    }

    /// Returns true if the issuer still has the key that has signed the user's token.
    pub(crate) fn has_key_of(&self, user: &User) -> bool {
        self.keys()
            .is_some_and(|keys| keys.contains(&user.claims.key))
    }

    fn user(&self, claims: Claims) -> Result<Arc<User>, InvalidJwt> {
        let mut rights = Vec::new();
        for (role, template) in &self.templates {
            let limits = template
                .expand(|name| claims.values(name))
                .filter(|limits| rights.len() + limits.len() <= MAX_RIGHTS)
                .ok_or(InvalidJwt::TooManyRights)?;
            rights.extend(limits.into_iter().map(|limit| Right { role: *role, limit }));
        }
        let draft = GrantDraft {
            name: claims.subject.clone(),
            role: Right::highest_role(&rights),
            scope: Scope::Many(rights),
            expires_ms: Some(claims.expires_ms),
        };
        let id = GrantId::user(&claims.issuer, &claims.subject);
        let grant = Arc::new(Grant::transient(id, draft, claims.issued_ms));
        Ok(Arc::new(User {
            grant,
            claims,
            folders: Arc::clone(&self.folders),
            unblocked_at: Mutex::default(),
        }))
    }
}
