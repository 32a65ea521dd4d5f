//! The entries of the registry, and the MAC that shows that a hub has written them.

use std::fmt;

use grapevine_crdt::raw::{Entity, FieldKey, Timestamp};
use grapevine_model::{
    AccessTokenEpoch, EntityId, GrantId, RegistryEntry, Role, ScopePrefixes, shorten,
};
use grapevine_secret::{InvitationSecret, NodeKind, PublicKey, SecretKeys};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const MAC_CONTEXT: &[u8] = b"grapevine 2026 registry entries v1";

/// Prefix of the registers whose names end with the time of an invitation's revocation. With only
/// one register, the latest of concurrent revocations would win, and not the earliest.
const CUTOFF_PREFIX: &str = "cutoff/";

/// The public name of an invitation: the first bytes of the hash of its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct InvitationId(u64);

/// The choices of the admin who creates an invitation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InvitationTerms {
    /// The kind of the new nodes.
    pub kind: NodeKind,
    /// The name of the new node; `None` if each node proposes its own.
    pub name: Option<String>,
    /// Maximum number of nodes that join.
    pub uses: usize,
    /// The time from its creation to its expiry.
    pub lifetime_ms: u64,
    /// The role of each node's own access token; `None` for no token.
    pub role: Option<Role>,
    /// The access token of the admin; `None` if the request needed none.
    pub creator: Option<GrantId>,
    /// The scope of each new leaf. It has its own register.
    #[serde(skip)]
    pub scope: Option<ScopePrefixes>,
}

/// An invitation, without its secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InvitationEntry {
    /// The choices of the admin.
    pub terms: InvitationTerms,
    /// In milliseconds since 1970.
    pub created_ms: u64,
    /// The keys that had its name when it was created. Its use revokes them.
    pub replaces: Vec<PublicKey>,
    /// A new epoch ends the invitation, because a stolen admin token may have created it.
    pub(super) epoch: AccessTokenEpoch,
    pub(super) secret_hash: [u8; 32],
    /// See [`RegistryEntry::revocation`].
    #[serde(skip)]
    pub(super) revocation: Option<usize>,
    /// The time of its first revocation, in milliseconds since 1970.
    #[serde(skip)]
    pub(super) cutoff_ms: Option<u64>,
}

/// A node that has joined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyEntry {
    /// A hub uses its key only to join.
    pub kind: NodeKind,
    /// The only name under which hubs accept the key.
    pub name: String,
    /// The invitations that it has used, the latest last.
    pub invitations: Vec<InvitationId>,
    /// The time of its latest join, in milliseconds since 1970.
    pub joined_ms: u64,
    /// True if the node was locked out or replaced.
    #[serde(skip)]
    pub is_revoked: bool,
    /// True if another key has replaced this one, and has inherited its access tokens.
    #[serde(skip)]
    pub(super) has_successor: bool,
    #[serde(skip)]
    pub(super) lock_out_time: Option<Timestamp>,
}

/// The stored form of an entry.
#[derive(Serialize, Deserialize)]
pub(super) struct Authenticated<T> {
    value: T,
    mac: u128,
}

impl InvitationId {
    /// Returns the id of the invitation with this secret.
    #[must_use]
    pub fn new(secret: &InvitationSecret) -> Self {
        Self::parse(&secret.id()).expect("an id has 16 hexadecimal digits")
    }

    /// Parses 16 hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(u64::from_str_radix(text, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }

    /// Returns the entity that stores the invitation.
    #[must_use]
    pub fn entity_id(self) -> EntityId {
        RegistryEntry::invitation_id(self.0)
    }
}

impl fmt::Display for InvitationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl InvitationEntry {
    pub(super) fn read(keys: &[SecretKeys], id: &EntityId, entity: &Entity) -> Option<Self> {
        let mut entry: Self = Authenticated::read(keys, id, entity)?;
        entry.revocation = RegistryEntry::revocation(entity);
        entry.cutoff_ms = cutoffs(entity).min();
        entry.terms.scope = ScopePrefixes::from_registry_entry(entity);
        Some(entry)
    }

    /// Returns the time of its expiry, in milliseconds since 1970.
    #[must_use]
    pub const fn expires_ms(&self) -> u64 {
        self.created_ms.saturating_add(self.terms.lifetime_ms)
    }
}

impl KeyEntry {
    pub(super) fn read(keys: &[SecretKeys], id: &EntityId, entity: &Entity) -> Option<Self> {
        let mut entry: Self = Authenticated::read(keys, id, entity)?;
        entry.is_revoked = RegistryEntry::revocation(entity).is_some();
        entry.has_successor = RegistryEntry::successor(entity).is_some();
        entry.lock_out_time = RegistryEntry::lock_out_time(entity);
        Some(entry)
    }

    /// Returns true if hubs accept links and bundles with this key.
    #[must_use]
    pub fn is_valid_leaf(&self) -> bool {
        self.kind == NodeKind::Leaf && !self.is_revoked
    }
}

impl<T: Serialize + DeserializeOwned> Authenticated<T> {
    pub(super) fn new(keys: &SecretKeys, id: &EntityId, value: T) -> Self {
        let mac = Self::mac(keys, id, &value);
        Self { value, mac }
    }

    /// Returns the value of `entity`, if a hub with one of `keys` has written it there.
    fn read(keys: &[SecretKeys], id: &EntityId, entity: &Entity) -> Option<T> {
        let Self { value, mac } = RegistryEntry::read(entity)?;
        let is_authentic = keys.iter().any(|keys| Self::mac(keys, id, &value) == mac);
        is_authentic.then_some(value)
    }

    fn mac(keys: &SecretKeys, id: &EntityId, value: &T) -> u128 {
        let key = keys.hub.private().derive(MAC_CONTEXT);
        let bytes = codec::encode(&(id.key(), value)).expect("an entry is far below the limit");
        shorten(&blake3::keyed_hash(key.bytes(), &bytes))
    }
}

pub(super) fn cutoff_field(unix_ms: u64) -> FieldKey {
    FieldKey::Register(format!("{CUTOFF_PREFIX}{unix_ms}").into())
}

/// Returns the times at which hubs have revoked the invitation in `entity`.
pub(super) fn cutoffs(entity: &Entity) -> impl Iterator<Item = u64> {
    entity.cells().filter_map(|(field, cell)| {
        let FieldKey::Register(name) = field else {
            return None;
        };
        cell.bytes()?;
        name.strip_prefix(CUTOFF_PREFIX)?.parse().ok()
    })
}

/// Describes an entry for the audit log, authentic or not. Returns `None` if it has ended.
#[must_use]
pub fn describe_entry(kind: RegistryEntry, entity: &Entity) -> Option<String> {
    if RegistryEntry::revocation(entity).is_some() {
        return None;
    }
    Some(match kind {
        RegistryEntry::Invitation => {
            let entry: Authenticated<InvitationEntry> = RegistryEntry::read(entity)?;
            let InvitationTerms {
                kind, name, uses, ..
            } = entry.value.terms;
            let name = name.unwrap_or_default();
            format!("an invitation for a {kind}, name {name:?}, uses {uses}")
        }
        RegistryEntry::Key => {
            let entry: Authenticated<KeyEntry> = RegistryEntry::read(entity)?;
            format!("the key of the {} {:?}", entry.value.kind, entry.value.name)
        }
    })
}
