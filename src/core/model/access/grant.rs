//! A grant: the rights of the holder of an access token, when they end, and the hash that
//! identifies the token.
//!
//! A grant is one register of an entity whose key is the grant's id. It never changes, and a
//! tombstone in the register revokes it. Another entity, with a key that no grant can have, holds
//! the mark that access is *closed*. It is written with the first grant and never deleted, so that
//! revoking every token does not open the node to everybody.
//!
//! After the first [`AccessTokenEpoch`], a grant is *suspended* unless a second register confirms
//! it, with a hash of the epoch and of the grant. So a confirmation undoes no revocation, and does
//! not cover another grant with the same id.

use core::fmt;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    AccessTokenEpoch, Bearer, Collection, EntityId, GrantId, LeafBinding, LeafScope, MAX_KEY_BYTES,
    MAX_RIGHTS, Role, SECRET_BYTES, Scope, data::register::Register,
};

/// The maximum length of the name of a grant, in characters.
pub(crate) const MAX_GRANT_NAME_CHARS: usize = 128;

/// The name of the first token of a cluster. Its revocation is never garbage-collected, because
/// nodes with an empty disk may add it again from a file.
pub const FIRST_TOKEN_NAME: &str = "first";

const GRANT: Register = Register::new("grant");
const CONFIRMATION: Register = Register::new("confirmation");
const LEAF: Register = Register::new("leaf");
/// The permanent mark of a revoked first token.
const REVOKED: Register = Register::new("revoked");
/// This key sorts before every grant id.
const CLOSED_KEY: &str = "!";
/// The mark has no content, so it is only the format byte.
const CLOSED: Register = Register::new("closed");

/// The reason why a grant is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidGrant {
    /// The name is too long, or has control characters, which could change the output of a
    /// terminal.
    #[error(
        "the name must have at most {MAX_GRANT_NAME_CHARS} characters and no control characters"
    )]
    Name,
    /// The prefix is longer than a key can be.
    #[error("the prefix must have at most {MAX_KEY_BYTES} bytes")]
    Prefix,
    /// An admin cannot be limited, because an admin can create an unlimited token.
    #[error("an admin token cannot be limited to a part of the data")]
    LimitedAdmin,
    /// An admin can create tokens that outlast the lock-out of its leaf.
    #[error("the token of a leaf cannot have the role admin; use the role write")]
    AdminOnLeaf,
    /// There are more than [`MAX_RIGHTS`] rights.
    #[error("a token can have {MAX_RIGHTS} rights; one without a collection counts five times")]
    TooManyRights,
}

/// The settings of a new grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantDraft {
    /// The name, of up to `MAX_GRANT_NAME_CHARS` characters.
    pub name: String,
    /// The role decides which operations the token may use. `scope` decides on which data.
    pub role: Role,
    /// The data that the token may use.
    pub scope: Scope,
    /// The time at which the grant expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
}

impl GrantDraft {
    /// The settings of an admin token that does not expire.
    #[must_use]
    pub fn admin(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            role: Role::Admin,
            scope: Scope::All,
            expires_ms: None,
        }
    }

    /// Returns the token with these settings and this secret.
    #[must_use]
    pub fn bearer(&self, secret: [u8; SECRET_BYTES]) -> Bearer {
        let hash = Bearer::new(GrantId::default(), secret).hash();
        Bearer::new(self.id(&hash), secret)
    }

    fn id(&self, secret_hash: &[u8; 32]) -> GrantId {
        // `Grant::new` refuses a draft that is too large for the codec.
        let hash = blake3::keyed_hash(secret_hash, &codec::encode(self).unwrap_or_default());
        GrantId::Token(crate::shorten(&hash))
    }
}

/// The rights of the holder of a token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// It is the key of the entity, and not in the stored value.
    #[serde(skip)]
    id: GrantId,
    name: String,
    role: Role,
    scope: Scope,
    /// In milliseconds since 1970-01-01T00:00:00Z, like `expires_ms`.
    created_ms: u64,
    expires_ms: Option<u64>,
    hash: [u8; 32],
    /// It has its own register.
    #[serde(skip)]
    confirmation: Option<[u8; 32]>,
    /// It has its own register too.
    #[serde(skip)]
    leaf: Option<LeafBinding>,
}

impl Grant {
    /// Creates the grant of `bearer` from `draft`, at the time `created_ms` (milliseconds since
    /// 1970-01-01T00:00:00Z).
    pub fn new(bearer: &Bearer, draft: GrantDraft, created_ms: u64) -> Result<Self, InvalidGrant> {
        let GrantDraft { name, scope, .. } = &draft;
        if name.chars().count() > MAX_GRANT_NAME_CHARS || name.chars().any(char::is_control) {
            return Err(InvalidGrant::Name);
        }
        let limits = || scope.limits(Role::Read).into_iter().flatten();
        if limits().count() > MAX_RIGHTS {
            return Err(InvalidGrant::TooManyRights);
        }
        if limits().any(|limit| limit.prefix.len() > MAX_KEY_BYTES) {
            return Err(InvalidGrant::Prefix);
        }
        if draft.role == Role::Admin && scope.is_limited() {
            return Err(InvalidGrant::LimitedAdmin);
        }
        Ok(Self {
            hash: bearer.hash(),
            ..Self::transient(bearer.id(), draft, created_ms)
        })
    }

    /// Reads the grant `id` from its entity. Returns `None` if it was never created, was revoked,
    /// or cannot be read.
    #[must_use]
    pub fn read(id: GrantId, entity: &Entity) -> Option<Self> {
        if !entity.is_visible() || REVOKED.bytes(entity).is_some() {
            return None;
        }
        let mut stored: Self = GRANT.read(entity)?;
        stored.confirmation = CONFIRMATION.read(entity);
        stored.leaf = LEAF.read(entity);
        // Another version may have written a limited admin. Such a grant gives no rights here.
        (stored.role != Role::Admin || !stored.scope.is_limited()).then_some(Self { id, ..stored })
    }

    /// Creates a grant that is never stored, and that no access token matches. It has the rights of
    /// a user with a JWT, or of a client that another node has admitted.
    #[must_use]
    pub fn transient(id: GrantId, draft: GrantDraft, created_ms: u64) -> Self {
        Self {
            id,
            name: draft.name,
            role: draft.role,
            scope: draft.scope,
            created_ms,
            expires_ms: draft.expires_ms,
            hash: [0; 32],
            confirmation: None,
            leaf: None,
        }
    }

    /// Returns the cell of the write `dot` at `time` that stores the grant.
    #[must_use]
    pub fn put(&self, dot: Dot, time: Timestamp) -> FieldCell {
        GRANT.put(self, dot, time)
    }

    /// Makes the grant end with `leaf`.
    pub fn with_leaf(self, leaf: Option<LeafBinding>) -> Result<Self, InvalidGrant> {
        if leaf.is_some() && self.role == Role::Admin {
            return Err(InvalidGrant::AdminOnLeaf);
        }
        Ok(Self { leaf, ..self })
    }

    /// Returns the grant without its rights outside the scope of its leaf. The result is not
    /// stored.
    #[must_use]
    pub fn within(self, leaf: &LeafScope) -> Self {
        let scope = leaf.narrow(&self.scope);
        Self { scope, ..self }
    }

    /// Returns the leaf with which the grant ends.
    #[must_use]
    pub const fn leaf(&self) -> Option<&LeafBinding> {
        self.leaf.as_ref()
    }

    /// Returns the cell of the write `dot` at `time` that stores [`Self::leaf`], if there is one.
    #[must_use]
    pub fn put_leaf(&self, dot: Dot, time: Timestamp) -> Option<FieldCell> {
        self.leaf().map(|leaf| LEAF.put(leaf, dot, time))
    }

    /// Returns the cells of the write `dot` at `time` that revokes the grant of `entity`, or none
    /// if it has no grant.
    #[must_use]
    pub fn revoke(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let mut cells = GRANT.remove(entity, dot, time);
        cells.extend(CONFIRMATION.remove(entity, dot, time));
        cells.extend(LEAF.remove(entity, dot, time));
        let grant: Option<Self> = GRANT.read(entity);
        if grant.is_some_and(|grant| grant.name == FIRST_TOKEN_NAME) {
            cells.push(REVOKED.put(&(), dot, time));
        }
        cells
    }

    /// Returns true if the id follows from the grant: see [`GrantId`]. Otherwise a member has
    /// stored another secret or other rights under the id of a token.
    #[must_use]
    pub fn has_own_id(&self) -> bool {
        self.id == self.to_draft().id(&self.hash)
    }

    /// Returns the settings of the grant.
    #[must_use]
    pub fn to_draft(&self) -> GrantDraft {
        GrantDraft {
            name: self.name.clone(),
            role: self.role,
            scope: self.scope.clone(),
            expires_ms: self.expires_ms,
        }
    }

    /// Returns true if the grant gives no rights in `epoch`.
    #[must_use]
    pub fn is_suspended(&self, epoch: AccessTokenEpoch) -> bool {
        let required = self.confirmation_in(epoch);
        required.is_some() && required != self.confirmation
    }

    /// Returns the cell of the write `dot` at `time` that confirms the grant in `epoch`; `None` if
    /// it is not suspended.
    #[must_use]
    pub fn confirm(&self, epoch: AccessTokenEpoch, dot: Dot, time: Timestamp) -> Option<FieldCell> {
        let required = self.confirmation_in(epoch)?;
        (Some(required) != self.confirmation).then(|| CONFIRMATION.put(&required, dot, time))
    }

    /// Returns true if the two differ at most in the epoch for which they are confirmed.
    #[must_use]
    pub fn has_same_rights(&self, other: &Self) -> bool {
        *other
            == Self {
                confirmation: other.confirmation,
                ..self.clone()
            }
    }

    fn confirmation_in(&self, epoch: AccessTokenEpoch) -> Option<[u8; 32]> {
        let mut hasher = blake3::Hasher::new_keyed(&epoch.0?);
        hasher.update(self.id.to_string().as_bytes());
        hasher.update(&codec::encode(self).expect("a grant is far smaller than the limit"));
        Some(hasher.finalize().into())
    }

    /// Returns the public id of the grant. It is a hash, so it does not reveal the secret.
    #[must_use]
    pub const fn id(&self) -> GrantId {
        self.id
    }

    /// Returns the name that its creator chose.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns true if the holder is a user: the grant is limited, or is for public pages.
    #[must_use]
    pub fn is_user(&self) -> bool {
        self.scope.is_limited() || self.role == Role::Add
    }

    /// Returns the role, which decides the allowed operations. The scope can limit them further.
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// Returns the data that the grant may use.
    #[must_use]
    pub const fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Returns the time of creation, in milliseconds since 1970-01-01T00:00:00Z.
    #[must_use]
    pub const fn created_ms(&self) -> u64 {
        self.created_ms
    }

    /// Returns the time at which the grant expires, in milliseconds since 1970-01-01T00:00:00Z.
    #[must_use]
    pub const fn expires_ms(&self) -> Option<u64> {
        self.expires_ms
    }

    /// Returns true if the grant has expired at `now_ms`, in milliseconds since
    /// 1970-01-01T00:00:00Z.
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires| expires <= now_ms)
    }

    /// Returns true if `bearer` is the token of this grant. Compares in constant time.
    #[must_use]
    pub fn is_of(&self, bearer: &Bearer) -> bool {
        let same = blake3::Hash::from_bytes(bearer.hash()) == blake3::Hash::from_bytes(self.hash);
        same && self.id == bearer.id()
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Grant")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("role", &self.role)
            .field("scope", &self.scope)
            .finish_non_exhaustive()
    }
}

/// Returns the entity that holds the mark that access is closed.
#[must_use]
pub fn closed_id() -> EntityId {
    EntityId::new(Collection::Tokens, CLOSED_KEY).expect("a key of 1 byte is valid")
}

/// Returns true if `entity`, which is the one named by [`closed_id`], says that access is closed.
#[must_use]
pub fn is_closed(entity: &Entity) -> bool {
    CLOSED.bytes(entity).is_some()
}

/// Returns the cell of the write `dot` at `time` that closes access.
#[must_use]
pub fn closing(dot: Dot, time: Timestamp) -> FieldCell {
    CLOSED.put(&(), dot, time)
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};

    use super::*;
    use crate::{Limit, merged};

    fn dot(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq))
    }

    fn bearer(id: u128, secret: u8) -> Bearer {
        Bearer::new(GrantId::Token(id), [secret; 32])
    }

    fn grant(role: Role, limit: Option<Limit>) -> Result<Grant, InvalidGrant> {
        let draft = GrantDraft {
            name: "till".to_owned(),
            role,
            scope: limit.map_or(Scope::All, Scope::One),
            expires_ms: Some(9),
        };
        Grant::new(&bearer(1, 7), draft, 5)
    }

    #[test]
    fn a_grant_is_read_back_until_it_is_revoked() {
        let limit = Limit::prefix(Collection::Kv, "a/".to_owned());
        let created = grant(Role::Write, Some(limit)).expect("the draft is valid");
        let mut entity = Entity::default();
        entity.merge_cell(created.put(dot(1), Timestamp::from_u64(1)));
        let read = Grant::read(created.id(), &entity).expect("the grant was just written");
        assert_eq!(read, created);
        assert!(!read.has_expired(8) && read.has_expired(9));
        for cell in Grant::revoke(&entity, dot(2), Timestamp::from_u64(2)) {
            entity.merge_cell(cell);
        }
        assert_eq!(Grant::read(created.id(), &entity), None);
        assert_eq!(Grant::revoke(&entity, dot(3), Timestamp::from_u64(3)), []);
    }

    #[test]
    fn a_confirmation_covers_one_grant_in_one_epoch_and_undoes_no_revocation() {
        let epoch = AccessTokenEpoch(Some([1; 32]));
        let time = Timestamp::from_u64;
        let created = grant(Role::Read, None).expect("the draft is valid");
        assert!(created.is_suspended(epoch) && !created.is_suspended(AccessTokenEpoch::default()));
        let is_suspended = |entity: &Entity, epoch| {
            Grant::read(created.id(), entity).map(|grant| grant.is_suspended(epoch))
        };
        let stored = merged(&Entity::default(), &[created.put(dot(1), time(1))]);
        let confirmation = [created.confirm(epoch, dot(4), time(4)).expect("a cell")];
        let confirmed = merged(&stored, &confirmation);
        assert_eq!(is_suspended(&confirmed, epoch), Some(false));
        let later = AccessTokenEpoch(Some([2; 32]));
        assert_eq!(is_suspended(&confirmed, later), Some(true));
        let forged = grant(Role::Admin, None).expect("the draft is valid");
        let forged = merged(&confirmed, &[forged.put(dot(2), time(2))]);
        assert_eq!(is_suspended(&forged, epoch), Some(true));
        let revoked = merged(&confirmed, &Grant::revoke(&stored, dot(3), time(3)));
        assert_eq!(is_suspended(&revoked, epoch), None);
    }

    #[test]
    fn the_id_of_a_token_fits_no_other_secret_or_rights() {
        let draft = GrantDraft {
            name: "page".to_owned(),
            role: Role::Add,
            scope: Scope::One(Limit::key(Collection::Counters, "visits")),
            expires_ms: Some(9),
        };
        let bearer = draft.bearer([7; 32]);
        assert_eq!(GrantId::parse(&bearer.id().to_string()), Some(bearer.id()));
        let original = Grant::new(&bearer, draft, 5).expect("the draft is valid");
        assert!(original.has_own_id());
        let changes: [fn(&mut Grant); 5] = [
            |grant| grant.name.clear(),
            |grant| grant.role = Role::Write,
            |grant| {
                grant.scope = Scope::One(Limit::prefix(Collection::Counters, "visits".to_owned()));
            },
            |grant| grant.expires_ms = None,
            |grant| grant.hash[31] ^= 1,
        ];
        for change in changes {
            let mut forged = original.clone();
            change(&mut forged);
            assert!(!forged.has_own_id(), "{forged:?}");
        }
    }

    #[test]
    fn the_secret_is_neither_stored_nor_shown() {
        let created = grant(Role::Read, None).expect("the draft is valid");
        let cell = created.put(dot(1), Timestamp::from_u64(1));
        let bytes = cell.cell.bytes().expect("a grant is stored as bytes");
        assert!(!bytes.windows(8).any(|window| window == [7; 8]));
        let hash = format!("{:?}", created.hash);
        assert!(!format!("{created:?}").contains(&hash[1..9]));
    }

    #[test]
    fn a_token_with_another_secret_or_id_does_not_match() {
        let created = grant(Role::Read, None).expect("the draft is valid");
        assert!(created.is_of(&bearer(1, 7)));
        assert!(!created.is_of(&bearer(1, 8)));
        assert!(!created.is_of(&bearer(2, 7)));
    }

    #[test]
    fn the_encoding_of_a_grant_does_not_change() {
        let limit = Limit::prefix(Collection::Kv, "a/".to_owned());
        let created = grant(Role::Write, Some(limit)).expect("the draft is valid");
        let cell = created.put(dot(1), Timestamp::from_u64(1));
        let mut expected = b"\x01\x04till\x01\x01\x03\x02a/\x00\x05\x01\x09".to_vec();
        expected.extend(bearer(1, 7).hash());
        assert_eq!(cell.cell.bytes(), Some(&expected[..]));
    }

    #[test]
    fn a_limited_admin_is_refused() {
        let limit = Some(Limit::prefix(Collection::Kv, String::new()));
        assert_eq!(grant(Role::Admin, limit), Err(InvalidGrant::LimitedAdmin));
    }

    #[test]
    fn access_once_closed_stays_closed() {
        let mut entity = Entity::default();
        assert!(!is_closed(&entity));
        entity.merge_cell(closing(dot(1), Timestamp::from_u64(1)));
        assert!(is_closed(&entity));
    }
}
