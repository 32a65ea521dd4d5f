//! The client of a request: its rights, and where the request comes from.

use std::{borrow::Cow, sync::Arc};

use grapevine_access::{
    AccessEnded, Account, Guard, LimitExceeded, LimitKind, Principal, RequestSource, SharePermit,
    User,
};
use grapevine_api::Ticket;
use grapevine_config::AuditLog;
use grapevine_model::{
    Collection, EntityId, Grant, GrantDraft, GrantId, Limit, Right, Role, Scope, ScopePrefixes,
    SharedFolder,
};
use grapevine_store::WriteMode;
use grapevine_util::{clock::WallClock, future::BoxFuture};

use crate::{AuditEntry, Clients, LongReads, ServiceError, WriteTracker, request::audit, to_api};

/// A client that was admitted, with its rights. Every operation of the service checks them.
#[derive(Clone)]
pub struct Caller {
    /// The identity of the client, from which its rights follow.
    pub principal: Principal,
    /// The grant of `principal`, with the shared folders that this request has named.
    pub(super) extended_grant: Option<Arc<Grant>>,
    pub(crate) source: RequestSource,
    /// `None` if the client is no user.
    pub account: Option<Arc<Account>>,
    /// Streams and long responses have a clone of their caller, so they count until they end.
    pub(crate) connection: Option<Arc<SharePermit>>,
    /// Checks during a long request that the client's token is still valid.
    pub guard: Arc<Guard>,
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
    /// Returns the caller for a client that was admitted as `principal`.
    pub(super) fn new(clients: &Clients, principal: Principal, source: RequestSource) -> Self {
        Self {
            account: clients.users.account(&principal, &source),
            connection: None,
            principal,
            extended_grant: None,
            source,
            guard: clients.guard.clone(),
            long_reads: clients.long_reads.clone(),
            clock: clients.clock.clone(),
            audit: clients.audit,
            tracker: None,
            skips_damaged: false,
            write_mode: WriteMode::Queued,
        }
    }

    /// Returns how the client was admitted.
    #[must_use]
    pub const fn principal(&self) -> &Principal {
        &self.principal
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

    /// Returns the user of a JWT, if somebody could share a folder with them.
    #[must_use]
    pub fn possible_member(&self) -> Option<&User> {
        let Principal::User(user) = &self.principal else {
            return None;
        };
        (!user.shared_folders().is_empty()).then_some(user)
    }

    /// Returns the folder of a key or a prefix, if only a share could give `role` there.
    #[must_use]
    pub fn needed_folder(&self, role: Role, key: &str) -> Option<SharedFolder> {
        let folder = self.possible_member()?.shared_folders().folder_of(key)?;
        let allows = |collection: &Collection| self.scope().allows_prefix(role, *collection, key);
        (!folder.collections.iter().all(allows)).then_some(folder)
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

    /// Returns the rate, the shares and the turns of the client, if it is a user.
    #[must_use]
    pub fn account(&self) -> Option<Arc<Account>> {
        self.account.clone()
    }

    /// Runs `read`, which may block, on a thread of its own. A node runs only a few such reads at
    /// once, and one for each user.
    pub fn long_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        self.long_reads.clone().run(self.account(), read)
    }

    /// Returns an empty permit for the client's share of a budget. It limits only users.
    #[must_use]
    pub fn share(&self, kind: LimitKind) -> SharePermit {
        self.account
            .as_ref()
            .map(|account| account.share(kind))
            .unwrap_or_default()
    }

    /// Counts a connection of a user, until this caller and its clones are dropped.
    pub fn count_connection(&mut self) -> Result<(), LimitExceeded> {
        if self.is_user() && self.connection.is_none() {
            let mut permit = self.share(LimitKind::Connections);
            permit.resize(1)?;
            self.connection = Some(Arc::new(permit));
        }
        Ok(())
    }

    /// Logs and counts that a limit has refused this client.
    pub fn note_refusal(&self, kind: LimitKind) {
        match &self.account {
            Some(account) => account.note_refusal(kind),
            None => self
                .guard
                .refusals()
                .note(kind, self.principal.user_name().as_deref()),
        }
    }

    /// Notes that the client has its share already, and returns the error. A client that is no
    /// user gets `node_error`, so that it tries another node.
    #[must_use]
    pub fn refuse_share(&self, kind: LimitKind, node_error: ServiceError) -> ServiceError {
        self.note_refusal(kind);
        if self.is_user() {
            LimitExceeded(kind).into()
        } else {
            node_error
        }
    }

    /// Sets the tracker that records the writes of this client until replicas confirm them.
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

    /// Creates a ticket, with which the client opens live streams for a short time.
    pub fn create_ticket(&self) -> Result<Ticket, ServiceError> {
        self.require(Role::Read)?;
        let (ticket, expires_ms) = self.guard.ticket(&self.principal, self.clock.unix_ms());
        let expires_at = to_api::time(expires_ms);
        Ok(Ticket { ticket, expires_at })
    }

    /// Returns an error if the client would not be admitted any more.
    pub fn check_valid(&self) -> Result<(), AccessEnded> {
        let now_ms = self.clock.unix_ms();
        let is_valid = self.guard.still_admits(&self.principal, now_ms);
        is_valid.then_some(()).ok_or(AccessEnded)
    }

    /// Refuses a client whose token has `role`, or a higher one, for no key.
    pub fn require(&self, role: Role) -> Result<(), ServiceError> {
        match self.grant() {
            // A folder may give the role. The check of each key decides that.
            Some(_) if role <= Role::Write && self.possible_member().is_some() => Ok(()),
            Some(grant) if grant.role() < role => {
                let own = grant.role();
                // A batch needs only `add` to begin, but most of its writes need more.
                let higher = if role == Role::Add { " or write" } else { "" };
                let detail = format!(
                    "this request needs a token with the role {role}{higher}; the role of this \
                     token is {own}"
                );
                Err(self.refuse(None, detail))
            }
            None if role == Role::Admin && matches!(self.principal, Principal::Open) => {
                self.require_open_cluster()
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Like [`Self::require`], but also refuses a user whom only an unnamed folder may give `role`.
    pub(crate) fn require_any_key(&self, role: Role) -> Result<(), ServiceError> {
        let limits = self.scope().limits(role);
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
            .map_err(|_| self.refuse(None, detail.to_owned()))
    }

    /// Refuses a client whose token is limited to a part of the data.
    pub fn require_everything(&self) -> Result<(), ServiceError> {
        self.ensure_token(!self.scope().is_limited(), Role::Read, None)
    }

    /// Refuses a request that concerns the whole cluster, unless token and node have all data.
    pub fn require_all_data(&self) -> Result<(), ServiceError> {
        self.require_everything()?;
        if self.guard.is_scoped() {
            let detail =
                "a leaf with a scope cannot serve this request; send it to a hub".to_owned();
            return Err(self.refuse(None, detail));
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
        self.scope().allows(Role::Read, id)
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

    /// Returns true if the token is one for public web pages, which everybody may know.
    #[must_use]
    pub fn is_public(&self) -> bool {
        matches!(&self.principal, Principal::By(grant) if grant.role() == Role::Add)
    }

    /// Refuses to show the state of the cluster to a user.
    pub fn check_sees_cluster(&self) -> Result<(), ServiceError> {
        self.check_not_public()?;
        self.require_everything()
    }

    /// Refuses a token for public web pages.
    pub fn check_not_public(&self) -> Result<(), ServiceError> {
        if self.is_public() {
            let detail = "a token with the role add does not show the state of the cluster";
            return Err(self.refuse(None, detail.to_owned()));
        }
        Ok(())
    }

    /// Returns the ranges of `collection` under `prefix` that the token may read, sorted and
    /// disjoint. Refuses a token that allows nothing in the collection.
    pub fn narrow(&self, collection: Collection, prefix: &str) -> Result<Vec<Limit>, ServiceError> {
        self.check_collection(collection)?;
        let requested = Limit::prefix(collection, prefix.to_owned());
        let rights = self.rights();
        // A scope has no prefixes of the system. A leaf stores only its part of that data.
        let Some(limits) = rights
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
        let is_one_key = matches!(self.scope(), Scope::One(limit) if limit.is_exact);
        self.ensure_token(!is_one_key, Role::Read, None)?;
        self.narrow(collection, prefix)
    }

    /// Returns the ranges that the token may read, sorted and disjoint; `None` for all data.
    #[must_use]
    pub fn limits(&self) -> Option<Vec<Limit>> {
        Some(Limit::disjoint(
            self.rights().limits(Role::Read)?.cloned().collect(),
        ))
    }

    /// Returns the data that the client may use here: what its token allows, and this node has.
    #[must_use]
    pub fn rights(&self) -> Cow<'_, Scope> {
        match self.guard.own_scope() {
            Some(leaf) => Cow::Owned(leaf.narrow(self.scope())),
            None if self.guard.is_scoped() => Cow::Owned(Scope::Many(Vec::new())),
            None => Cow::Borrowed(self.scope()),
        }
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

    /// Returns true if the log records operations that need `role`.
    #[must_use]
    #[inline]
    pub fn is_audited(&self, role: Role) -> bool {
        match self.audit {
            AuditLog::Off => false,
            AuditLog::Admin => role == Role::Admin,
            AuditLog::Writes => role >= Role::Write,
            AuditLog::Reads => true,
        }
    }

    /// Begins an operation that needs `role`.
    #[inline]
    pub fn begin(&self, role: Role, operation: &'static str) -> AuditEntry {
        if self.is_audited(role) {
            AuditEntry::new(&self.source, Some(&self.principal), operation)
        } else {
            AuditEntry::default()
        }
    }

    /// Begins a read whose result goes to the client.
    #[inline]
    pub fn begin_read(&self, operation: &'static str) -> AuditEntry {
        self.begin(Role::Read, operation)
    }

    /// Leaves the further reads out of the audit log. Writes and refusals are still logged.
    #[inline]
    pub(crate) fn stop_read_audit(&mut self) {
        self.audit = self.audit.min(AuditLog::Writes);
    }

    /// Refuses the request unless both the token and the scope of this node allow it.
    fn ensure(
        &self,
        role: Role,
        id: Option<&EntityId>,
        allows: impl Fn(&Scope, Role) -> bool,
    ) -> Result<(), ServiceError> {
        self.ensure_token(allows(self.scope(), role), role, id)?;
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
        Err(self.refuse(id, detail))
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
        let detail = match self.scope() {
            Scope::One(limit) => format!("this token allows only {}", describe(limit)),
            Scope::All | Scope::Many(_) => {
                format!("this token may not {role} this data; GET /v1/tokens/self lists its rights")
            }
        };
        Err(self.refuse(id, detail))
    }

    /// Returns the error for a request that the token does not allow, and logs the refusal.
    #[must_use]
    pub fn refuse(&self, id: Option<&EntityId>, detail: String) -> ServiceError {
        if self
            .account
            .as_deref()
            .is_none_or(Account::may_audit_refusal)
        {
            audit::refused(self.audit, &self.source, Some(&self.principal), id);
        }
        ServiceError::Forbidden(detail)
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
