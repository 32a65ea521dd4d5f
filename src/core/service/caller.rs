//! The client of a request: its rights, and where the request comes from.

use std::sync::Arc;

use grapevine_config::AuditLog;
use grapevine_model::{Collection, EntityId, Grant, Limit, Role};
use grapevine_util::clock::WallClock;

use super::{AuditEntry, RequestSource, ServiceError, WriteTracker, audit};
use crate::access::{AccessEnded, Guard, Principal};

/// A client that was admitted, with its rights. Every operation of the service checks them.
#[derive(Clone)]
pub struct Caller {
    pub(super) principal: Principal,
    pub(super) source: RequestSource,
    pub(super) guard: Arc<Guard>,
    pub(super) clock: Arc<dyn WallClock>,
    /// The changes that the audit log records.
    pub(super) audit: AuditLog,
    /// The write concern and the writes so far. Without it, one replica is enough.
    pub(super) tracker: Option<WriteTracker>,
    /// True if its lists and exports leave damaged entities out, instead of failing.
    pub(super) skips_damaged: bool,
}

impl Caller {
    /// Returns how the client was admitted.
    #[must_use]
    pub const fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Sets the tracker that records the writes of this client for [`Service::confirm`].
    ///
    /// [`Service::confirm`]: crate::Service::confirm
    #[must_use]
    pub fn with_tracker(mut self, tracker: Option<WriteTracker>) -> Self {
        self.tracker = tracker;
        self
    }

    /// Makes the lists and exports of this client leave damaged entities out, instead of failing.
    #[must_use]
    pub const fn skip_damaged(mut self, skips_damaged: bool) -> Self {
        self.skips_damaged = skips_damaged;
        self
    }

    /// Returns the tracker of the client's writes, if it has one.
    #[must_use]
    pub const fn tracker(&self) -> Option<&WriteTracker> {
        self.tracker.as_ref()
    }

    /// Returns an error if the client would not be admitted any more.
    pub fn check_valid(&self) -> Result<(), AccessEnded> {
        let now_ms = self.clock.unix_ms();
        let is_valid = self.guard.still_admits(&self.principal, now_ms);
        is_valid.then_some(()).ok_or(AccessEnded)
    }

    /// Refuses a client whose token does not have `role` or a higher one.
    pub fn require(&self, role: Role) -> Result<(), ServiceError> {
        match &self.principal {
            Principal::By(grant) if grant.role() < role => {
                let own = grant.role();
                let detail = format!(
                    "this request needs a token with the role {role}; the role of this token is {own}"
                );
                Err(self.refuse(None, detail))
            }
            Principal::Open if role == Role::Admin => self.require_open_cluster(),
            Principal::By(_) | Principal::Open | Principal::Owner => Ok(()),
        }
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
            .map_err(|_| self.refuse(None, detail.to_owned()))
    }

    /// Refuses a client whose token is limited to a part of the data.
    pub fn require_everything(&self) -> Result<(), ServiceError> {
        let limit = self.limit();
        limit.map_or(Ok(()), |limit| Err(self.outside(limit, None)))
    }

    /// Refuses access to an entity that the token does not allow.
    pub fn check(&self, id: &EntityId) -> Result<(), ServiceError> {
        match self.limit() {
            Some(limit) if !limit.allows(id) => Err(self.outside(limit, Some(id))),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns true if the token allows access to an entity.
    #[must_use]
    pub fn may_see(&self, id: &EntityId) -> bool {
        self.limit().is_none_or(|limit| limit.allows(id))
    }

    /// Refuses access to keys of `collection` that begin with `prefix`, unless the token allows all
    /// of them.
    pub fn check_all(&self, collection: Collection, prefix: &str) -> Result<(), ServiceError> {
        match self.limit() {
            Some(limit) if !limit.allows_prefix(collection, prefix) => {
                Err(self.outside(limit, None))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses access to `collection` if the token allows nothing in it.
    pub(crate) fn check_collection(&self, collection: Collection) -> Result<(), ServiceError> {
        match self.limit() {
            Some(limit) if limit.collection != collection => Err(self.outside(limit, None)),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns true if the token is one for public web pages, which everybody may know.
    #[must_use]
    pub fn is_public(&self) -> bool {
        matches!(&self.principal, Principal::By(grant) if grant.role() == Role::Add)
    }

    /// Refuses to show the state of the cluster to a token for public web pages.
    pub fn check_sees_cluster(&self) -> Result<(), ServiceError> {
        if self.is_public() {
            let detail = "a token with the role add does not show the state of the cluster";
            return Err(self.refuse(None, detail.to_owned()));
        }
        Ok(())
    }

    /// Narrows a list of `collection` to the keys that the token allows. `requested` is the prefix
    /// that the client asks for. Returns the prefix to list, or `None` if the token allows none of
    /// these keys.
    pub fn narrow(
        &self,
        collection: Collection,
        requested: &str,
    ) -> Result<Option<String>, ServiceError> {
        let Some(limit) = self.limit() else {
            return Ok(Some(requested.to_owned()));
        };
        if limit.collection != collection || limit.is_exact {
            return Err(self.outside(limit, None));
        }
        let allowed = limit.prefix.as_str();
        Ok(if requested.starts_with(allowed) {
            Some(requested.to_owned())
        } else if allowed.starts_with(requested) {
            Some(allowed.to_owned())
        } else {
            None
        })
    }

    /// Returns the part of the data that the token is limited to.
    #[must_use]
    pub fn limit(&self) -> Option<&Limit> {
        self.grant()?.limit()
    }

    /// Returns the access token of the client, if it has one.
    pub(crate) const fn grant(&self) -> Option<&Arc<Grant>> {
        match &self.principal {
            Principal::By(grant) => Some(grant),
            Principal::Open | Principal::Owner => None,
        }
    }

    /// Returns a short digest of the id of the access token, or zeros without a token.
    #[must_use]
    pub fn writer(&self) -> [u8; 2] {
        self.grant().map_or([0; 2], |grant| grant.id().digest())
    }

    /// Returns true if the log records operations that need `role`.
    pub(super) fn is_audited(&self, role: Role) -> bool {
        match self.audit {
            AuditLog::Off => false,
            AuditLog::Admin => role == Role::Admin,
            AuditLog::Writes => role >= Role::Write,
        }
    }

    /// Begins an operation that needs `role`.
    pub fn begin(&self, role: Role, operation: &'static str) -> AuditEntry {
        let client = || (self.source.clone(), self.principal.clone());
        AuditEntry::new(self.is_audited(role).then(client), operation)
    }

    fn outside(&self, limit: &Limit, id: Option<&EntityId>) -> ServiceError {
        let collection = limit.collection;
        let prefix = &limit.prefix;
        let detail = if limit.is_exact {
            format!("this token allows only the key {prefix:?} in {collection}")
        } else if prefix.is_empty() {
            format!("this token allows only the collection {collection}")
        } else {
            format!("this token allows only keys in {collection} that begin with {prefix:?}")
        };
        self.refuse(id, detail)
    }

    /// Returns the error for a request that the token does not allow. The audit log has an entry
    /// for each.
    #[must_use]
    pub fn refuse(&self, id: Option<&EntityId>, detail: String) -> ServiceError {
        audit::refused(self.audit, &self.source, Some(&self.principal), id);
        ServiceError::Forbidden(detail)
    }
}

/// Returns the name under which an access token appears in the history and conflicts of contacts.
#[must_use]
pub fn author(grant: &Grant) -> String {
    match grant.name() {
        "" => grant.id().to_string(),
        name => name.to_owned(),
    }
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Caller")
            .field("source", &self.source)
            .finish_non_exhaustive()
    }
}
