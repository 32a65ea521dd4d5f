//! The client of a request: who it is, and where the request comes from.
//!
//! A [`Caller`] owns this state. [`Rights`], [`Auditor`] and [`ClientLimits`] each borrow the part
//! that they need, so a request clones nothing to use them.

use std::sync::Arc;

use grapevine_access::{
    Account, Guard, LimitExceeded, LimitKind, Principal, RequestSource, SharePermit,
};
use grapevine_config::AuditLog;
use grapevine_model::{Grant, GrantDraft, GrantId, MemberRole, Right, Scope, SharedFolder};
use grapevine_store::WriteMode;
use grapevine_util::{clock::WallClock, future::BoxFuture};
use serde::{Deserialize, Serialize};

use crate::{Auditor, ClientLimits, LongReads, Rights, ServiceError, WriteTracker};

/// The shares that a request uses. A node checks them again after each wait.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UsedShares {
    /// Each folder, with the role that the request needs there.
    pub folders: Vec<(SharedFolder, MemberRole)>,
    /// The names by which a guard can list the user. A replica does not get the JWT.
    pub names: Vec<String>,
}

/// A client that was admitted. Every operation of the service checks its [`Self::rights`].
#[derive(Clone)]
pub struct Caller {
    /// The identity of the client, from which its rights follow.
    pub principal: Principal,
    /// The grant of `principal`, with the shared folders that this request has named.
    pub(super) extended_grant: Option<Arc<Grant>>,
    /// The shares among these rights.
    pub shares: UsedShares,
    pub(crate) source: RequestSource,
    /// The rate, the shares and the turns of a user; `None` for any other client.
    pub account: Option<Arc<Account>>,
    /// Streams and long responses have a clone of their caller, so they count until they end.
    pub(crate) connection: Option<Arc<SharePermit>>,
    /// Checks during a long request that the client's token is still valid.
    pub guard: Arc<Guard>,
    /// The time at which a user's upload began; `None` for any other request.
    pub(super) upload_start_ms: Option<u64>,
    pub(crate) long_reads: Arc<LongReads>,
    /// The wall clock of this node, by which tokens and data expire.
    pub clock: Arc<dyn WallClock>,
    /// The operations that the audit log records.
    pub(crate) audit: AuditLog,
    /// The write concern and the writes so far. Without it, one replica is enough.
    pub(crate) tracker: Option<WriteTracker>,
    /// True if its lists and exports leave damaged entities out, instead of failing.
    pub skips_damaged: bool,
    /// The mode in which this node commits the writes of the client.
    pub write_mode: WriteMode,
}

impl Caller {
    /// Returns the checks of what the client may do.
    #[must_use]
    #[inline]
    pub fn rights(&self) -> Rights<'_> {
        Rights {
            principal: &self.principal,
            grant: self.grant().map(Arc::as_ref),
            scope: self.scope(),
            guard: &self.guard,
            clock: &*self.clock,
            upload_start_ms: self.upload_start_ms,
            auditor: self.audit(),
        }
    }

    /// Returns the access to the audit log for the operations of the client.
    #[must_use]
    #[inline]
    pub fn audit(&self) -> Auditor<'_> {
        Auditor {
            log: self.audit,
            source: &self.source,
            principal: &self.principal,
            account: self.account.as_deref(),
        }
    }

    /// Returns the client's shares of the budgets of this node.
    #[must_use]
    pub fn limits(&self) -> ClientLimits<'_> {
        ClientLimits {
            principal: &self.principal,
            account: self.account.as_ref(),
            refusals: self.guard.refusals(),
        }
    }

    /// Returns the address of the client, and the id of its request.
    #[must_use]
    pub const fn source(&self) -> &RequestSource {
        &self.source
    }

    /// Returns true if the client has a JWT, a limited token or a public token.
    #[must_use]
    pub const fn is_user(&self) -> bool {
        self.account.is_some()
    }

    /// Returns the id of a user. All visitors with one public token have the same.
    #[must_use]
    pub fn user_id(&self) -> Option<GrantId> {
        let grant = self.grant()?;
        grant.is_user().then(|| grant.id())
    }

    /// Returns the id of the token, if it is limited to a part of the data. All nodes give the same
    /// result, although a scoped leaf does not treat its own token as a user.
    #[must_use]
    pub fn limited_token(&self) -> Option<GrantId> {
        let grant = self.grant()?;
        let is_of_scoped_leaf = grant.leaf().is_some() && self.guard.is_scoped();
        (grant.scope().is_limited() || is_of_scoped_leaf).then(|| grant.id())
    }

    /// Returns the name of the client's token, which for a JWT is the claim `sub`.
    #[must_use]
    pub fn subject(&self) -> &str {
        self.grant().map_or("", |grant| grant.name())
    }

    /// Adds the rights that the guards of folders give to this user, for this request.
    pub fn add_rights(&mut self, added: impl IntoIterator<Item = Right>) {
        let Some(grant) = self.grant() else {
            return;
        };
        let Scope::Many(own) = grant.scope() else {
            return;
        };
        let rights: Vec<Right> = own.iter().cloned().chain(added).collect();
        let draft = GrantDraft {
            role: Right::highest_role(&rights),
            scope: Scope::Many(rights),
            ..grant.to_draft()
        };
        let extended = Grant::transient(grant.id(), draft, grant.created_ms());
        self.extended_grant = Some(Arc::new(extended));
    }

    /// Runs `read`, which may block, on a thread of its own. A node runs only a few such reads at
    /// once, and one for each user.
    pub fn long_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        self.long_reads.clone().run(self.account.clone(), read)
    }

    /// Counts a connection of a user, until this caller and its clones are dropped.
    pub fn count_connection(&mut self) -> Result<(), LimitExceeded> {
        if self.is_user() && self.connection.is_none() {
            let mut permit = self.limits().share(LimitKind::Connections);
            permit.resize(1)?;
            self.connection = Some(Arc::new(permit));
        }
        Ok(())
    }

    /// Marks the request as a write with a body, which began at `start_ms`. Some JWTs last only a
    /// minute, so a slow upload would fail with each new one.
    pub const fn begin_upload(&mut self, start_ms: u64) {
        if matches!(self.principal, Principal::User(_)) {
            self.upload_start_ms = Some(start_ms);
        }
    }

    /// Sets the tracker that records the writes of this client until replicas confirm them.
    #[must_use]
    pub fn with_tracker(mut self, tracker: Option<WriteTracker>) -> Self {
        self.tracker = tracker;
        self
    }

    /// Returns the tracker of the client's writes, if it has one.
    #[must_use]
    pub const fn tracker(&self) -> Option<&WriteTracker> {
        self.tracker.as_ref()
    }

    /// Returns the data that the token of the client allows.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        self.grant().map_or(&Scope::All, |grant| grant.scope())
    }

    /// Returns the rights of the client's token and of its shared folders, if it has a token.
    #[must_use]
    pub fn grant(&self) -> Option<&Arc<Grant>> {
        self.extended_grant.as_ref().or(self.principal.grant())
    }

    /// Returns a short digest of the id of the access token, or zeros without a token.
    #[must_use]
    pub fn writer(&self) -> [u8; 2] {
        self.grant().map_or([0; 2], |grant| grant.id().digest())
    }

    /// Leaves the further reads out of the audit log. Writes and refusals are still logged.
    #[inline]
    pub(crate) fn stop_read_audit(&mut self) {
        self.audit = self.audit.min(AuditLog::Writes);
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
