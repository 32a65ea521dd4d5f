//! Decides what a client may do.
//!
//! Data must be within the scope of the client's token. On a leaf with a scope, it must be within
//! that scope too. Each check that forbids a request reports this to the audit log.

use std::borrow::Cow;

use grapevine_access::{AccessEnded, Guard, Principal};
use grapevine_model::{
    Collection, EntityId, Grant, Limit, Role, Scope, ScopePrefixes, SharedFolder,
};
use grapevine_util::clock::WallClock;

use crate::{Auditor, ServiceError};

/// For this long after the start of an upload, the expiry of its JWT is judged by that start.
const UPLOAD_GRACE_MS: u64 = 15 * 60 * 1_000;

/// The rights of one client on this node. [`Caller::rights`](crate::Caller::rights) returns them.
pub struct Rights<'a> {
    pub(super) principal: &'a Principal,
    /// The grant of `principal`, with the shared folders that the request has named.
    pub(super) grant: Option<&'a Grant>,
    /// The scope of `grant`, or all data without one.
    pub(super) scope: &'a Scope,
    /// Knows the valid tokens, and the scope of this node.
    pub(super) guard: &'a Guard,
    pub(super) clock: &'a dyn WallClock,
    pub(super) upload_start_ms: Option<u64>,
    pub(super) auditor: Auditor<'a>,
}

impl<'a> Rights<'a> {
    /// Returns an error if the client would not be admitted any more.
    pub fn check_valid(&self) -> Result<(), AccessEnded> {
        let now_ms = self.clock.unix_ms();
        // Only the expiry depends on this time. A block or a removed key ends an upload at once.
        let time_ms = self
            .upload_start_ms
            .filter(|start_ms| now_ms.saturating_sub(*start_ms) < UPLOAD_GRACE_MS)
            .unwrap_or(now_ms);
        let is_valid = self.guard.still_admits(self.principal, time_ms);
        is_valid.then_some(()).ok_or(AccessEnded)
    }

    /// Refuses a client whose token has `role`, or a higher one, for no key.
    pub fn require(&self, role: Role) -> Result<(), ServiceError> {
        match self.grant {
            // A folder may give the role. The check of each key decides that.
            Some(_) if role <= Role::Write && self.principal.possible_member().is_some() => Ok(()),
            Some(grant) if grant.role() < role => {
                let own = grant.role();
                // A batch needs only `add` to begin, but most of its writes need more.
                let higher = if role == Role::Add { " or write" } else { "" };
                let detail = format!(
                    "this request needs a token with the role {role}{higher}; the role of this \
                     token is {own}"
                );
                Err(self.auditor.refuse(None, detail))
            }
            None if role == Role::Admin && matches!(self.principal, Principal::Open) => {
                self.require_open_cluster()
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Like [`Self::require`], but also refuses a user whom only an unnamed folder may give `role`.
    pub(crate) fn require_any_key(&self, role: Role) -> Result<(), ServiceError> {
        let limits = self.scope.limits(role);
        let has_key = limits.is_none_or(|mut limits| limits.next().is_some());
        self.ensure_token(has_key, role, None)
    }

    /// A client without a token is an admin only if the cluster is known to have no tokens.
    fn require_open_cluster(&self) -> Result<(), ServiceError> {
        if !self.guard.knows_tokens() {
            let detail = "this node has not met its cluster, which may need a token with the role \
                admin for this request; /readyz says what the node waits for";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        }
        // The tokens may have arrived while the client was sending its request.
        let detail = "this request needs a token with the role admin";
        self.check_valid()
            .map_err(|_| self.auditor.refuse(None, detail.to_owned()))
    }

    /// Refuses a client whose token is limited to a part of the data.
    pub fn require_everything(&self) -> Result<(), ServiceError> {
        self.ensure_token(!self.scope.is_limited(), Role::Read, None)
    }

    /// Refuses a request that concerns the whole cluster, unless token and node have all data.
    pub fn require_all_data(&self) -> Result<(), ServiceError> {
        self.require_everything()?;
        if self.guard.is_scoped() {
            let detail =
                "a leaf with a scope cannot serve this request; send it to a hub".to_owned();
            return Err(self.auditor.refuse(None, detail));
        }
        Ok(())
    }

    /// Refuses to show the state of the cluster to a user.
    pub fn check_sees_cluster(&self) -> Result<(), ServiceError> {
        self.check_not_public()?;
        self.require_everything()
    }

    /// Refuses a token for public web pages.
    pub fn check_not_public(&self) -> Result<(), ServiceError> {
        if self.principal.is_public() {
            let detail = "a token with the role add does not show the state of the cluster";
            return Err(self.auditor.refuse(None, detail.to_owned()));
        }
        Ok(())
    }

    /// Refuses to read an entity that the token does not allow.
    pub fn check(&self, id: &EntityId) -> Result<(), ServiceError> {
        self.check_for(Role::Read, id)
    }

    /// Refuses a client whose token does not have `role` for an entity.
    pub fn check_for(&self, role: Role, id: &EntityId) -> Result<(), ServiceError> {
        self.require(role)?;
        self.ensure(role, Some(id), |scope, role| scope.allows(role, id))
    }

    /// Returns true if the client may read an entity.
    #[must_use]
    pub fn may_see(&self, id: &EntityId) -> bool {
        self.scope.allows(Role::Read, id)
            && self.guard.own_scope().is_none_or(|leaf| leaf.may_read(id))
    }

    /// Refuses to read the keys of `collection` that begin with `prefix`, unless the token allows
    /// all of them.
    pub fn check_all(&self, collection: Collection, prefix: &str) -> Result<(), ServiceError> {
        self.check_all_for(Role::Read, collection, prefix)
    }

    /// Like [`Self::check_all`], for an operation that needs `role`.
    pub fn check_all_for(
        &self,
        role: Role,
        collection: Collection,
        prefix: &str,
    ) -> Result<(), ServiceError> {
        self.require(role)?;
        self.ensure(role, None, |scope, role| {
            scope.allows_prefix(role, collection, prefix)
        })
    }

    /// Refuses access to `collection` if the token allows nothing in it.
    pub fn check_collection(&self, collection: Collection) -> Result<(), ServiceError> {
        if !collection.is_of_users() {
            return self.require_everything();
        }
        self.ensure(Role::Read, None, |scope, role| {
            scope.overlaps(role, collection)
        })
    }

    /// Returns the ranges of `collection` under `prefix` that the token may read, sorted and
    /// disjoint. Refuses a token that allows nothing in the collection.
    pub fn narrow(&self, collection: Collection, prefix: &str) -> Result<Vec<Limit>, ServiceError> {
        self.check_collection(collection)?;
        let requested = Limit::prefix(collection, prefix.to_owned());
        let scope = self.local_scope();
        // A scope has no prefixes of the system. A leaf stores only its part of that data.
        let Some(limits) = scope
            .limits(Role::Read)
            .filter(|_| collection.is_of_users())
        else {
            return Ok(vec![requested]);
        };
        let ranges = limits.filter_map(|limit| limit.intersection(&requested));
        Ok(Limit::disjoint(ranges.collect()))
    }

    /// Like [`Self::narrow`], for a list of keys. A token for one key gets no list.
    pub fn narrow_list(
        &self,
        collection: Collection,
        prefix: &str,
    ) -> Result<Vec<Limit>, ServiceError> {
        let is_one_key = matches!(self.scope, Scope::One(limit) if limit.is_exact);
        self.ensure_token(!is_one_key, Role::Read, None)?;
        self.narrow(collection, prefix)
    }

    /// Returns the ranges that the token may read, sorted and disjoint; `None` for all data.
    #[must_use]
    pub fn readable_ranges(&self) -> Option<Vec<Limit>> {
        Some(Limit::disjoint(
            self.local_scope().limits(Role::Read)?.cloned().collect(),
        ))
    }

    /// Returns the data that the client may use here: what its token allows, and this node has.
    #[must_use]
    pub fn local_scope(&self) -> Cow<'a, Scope> {
        match self.guard.own_scope() {
            Some(leaf) => Cow::Owned(leaf.narrow(self.scope)),
            None if self.guard.is_scoped() => Cow::Owned(Scope::Many(Vec::new())),
            None => Cow::Borrowed(self.scope),
        }
    }

    /// Returns the folder of a key or a prefix, if only a share could give `role` there.
    #[must_use]
    pub fn needed_folder(&self, role: Role, key: &str) -> Option<SharedFolder> {
        let user = self.principal.possible_member()?;
        let folder = user.shared_folders().folder_of(key)?;
        let allows = |collection: &Collection| self.scope.allows_prefix(role, *collection, key);
        (!folder.collections.iter().all(allows)).then_some(folder)
    }

    /// Refuses the request unless both the token and the scope of this node allow it.
    fn ensure(
        &self,
        role: Role,
        id: Option<&EntityId>,
        allows: impl Fn(&Scope, Role) -> bool,
    ) -> Result<(), ServiceError> {
        self.ensure_token(allows(self.scope, role), role, id)?;
        if !self.guard.is_scoped() {
            return Ok(());
        }
        let Some(leaf) = self.guard.own_scope() else {
            let detail = "this leaf has not received its scope from a hub yet";
            return Err(ServiceError::Unavailable(detail.to_owned()));
        };
        if allows(leaf.rights(), role.min(Role::Write)) {
            return Ok(());
        }
        let ScopePrefixes { read, write } = leaf.prefixes();
        let detail = format!(
            "this is outside the scope of this leaf, which reads {read:?} and writes {write:?}"
        );
        Err(self.auditor.refuse(id, detail))
    }

    /// Refuses the request unless `is_allowed`, and says where the token has `role`.
    fn ensure_token(
        &self,
        is_allowed: bool,
        role: Role,
        id: Option<&EntityId>,
    ) -> Result<(), ServiceError> {
        if is_allowed {
            return Ok(());
        }
        let detail = match self.scope {
            Scope::One(limit) => format!("this token allows only {}", describe(limit)),
            Scope::All | Scope::Many(_) => {
                format!("this token may not {role} this data; GET /v1/tokens/self lists its rights")
            }
        };
        Err(self.auditor.refuse(id, detail))
    }
}

fn describe(limit: &Limit) -> String {
    let collection = limit.collection;
    let prefix = &limit.prefix;
    if limit.is_exact {
        format!("the key {prefix:?} in {collection}")
    } else if prefix.is_empty() {
        format!("the collection {collection}")
    } else {
        format!("keys in {collection} that begin with {prefix:?}")
    }
}
