//! The audit log: who changed or read what, and from where, as events under the target `audit`.
//!
//! An entry has the operation, the collection and the key or prefix, the id and the role of the
//! access token (`open` without one), the address of the client and of a trusted proxy, the id of
//! the request and the outcome. That of a read also has the number of items. An entry never has a
//! token or a value, and so no filter, search term or member of a set.
//!
//! A write that returns stored data, such as a patch of a map, has only its entry as a write. The
//! entry of a stream has no number of items. An export of contacts, or a list of cards, gets its
//! entry when the download ends or is cut off. An empty prefix stands for all keys, and a missing
//! collection for all collections.
//!
//! A refused request has an entry with the operation `access`, because it is refused before its
//! operation begins.

use grapevine_access::{Account, Principal, RequestSource};
use grapevine_config::AuditLog;
use grapevine_model::{Collection, EntityId, Role};

use crate::{Page, ServiceError};

/// Begins the entries of one client. [`Caller::audit`](crate::Caller::audit) returns it.
pub struct Auditor<'a> {
    pub(super) log: AuditLog,
    pub(super) source: &'a RequestSource,
    pub(super) principal: &'a Principal,
    /// Limits the rate at which the refusals of a user are logged.
    pub(super) account: Option<&'a Account>,
}

impl Auditor<'_> {
    /// Returns true if the log records operations that need `role`.
    #[must_use]
    #[inline]
    pub fn records(&self, role: Role) -> bool {
        match self.log {
            AuditLog::Off => false,
            AuditLog::Admin => role == Role::Admin,
            AuditLog::Writes => role >= Role::Write,
            AuditLog::Reads => true,
        }
    }

    /// Begins an operation that needs `role`.
    #[inline]
    pub fn begin(&self, role: Role, operation: &'static str) -> AuditEntry {
        if self.records(role) {
            AuditEntry::new(self.source, Some(self.principal), operation)
        } else {
            AuditEntry::default()
        }
    }

    /// Begins a read whose result goes to the client.
    #[inline]
    pub fn begin_read(&self, operation: &'static str) -> AuditEntry {
        self.begin(Role::Read, operation)
    }

    /// Returns the error for a request that the token does not allow, and logs the refusal.
    #[must_use]
    pub fn refuse(&self, id: Option<&EntityId>, detail: String) -> ServiceError {
        if self.account.is_none_or(Account::may_audit_refusal) {
            refused(self.log, self.source, Some(self.principal), id);
        }
        ServiceError::Forbidden(detail)
    }
}

/// An operation of a client, with its entry in the log. The entry is written when this value is
/// dropped, so a cancelled request has one too.
///
/// If the log does not record the operation, this is a null pointer, and no method does any work.
/// The default is such an entry.
#[derive(Debug, Default)]
#[must_use]
pub struct AuditEntry(Option<Box<Line>>);

#[derive(Debug)]
struct Line {
    source: RequestSource,
    /// `None` if the client's token was refused.
    principal: Option<Principal>,
    operation: &'static str,
    collection: Option<Collection>,
    key: Option<String>,
    prefix: Option<String>,
    items: Option<usize>,
    outcome: &'static str,
}

impl AuditEntry {
    #[cold]
    fn new(source: &RequestSource, principal: Option<&Principal>, operation: &'static str) -> Self {
        Self(Some(Box::new(Line {
            source: source.clone(),
            principal: principal.cloned(),
            operation,
            collection: None,
            key: None,
            prefix: None,
            items: None,
            outcome: "unknown",
        })))
    }

    /// Names the entity that the operation changes or reads. A member stands for its set.
    #[inline]
    pub fn with_entity(mut self, id: &EntityId) -> Self {
        if let Some(line) = &mut self.0 {
            line.collection = Some(id.collection());
            line.key = Some(id.display_key().to_owned());
        }
        self
    }

    /// Names the key that the operation reads: in one collection, or with `None` in all.
    #[inline]
    pub fn with_key(mut self, collection: Option<Collection>, key: &str) -> Self {
        if let Some(line) = &mut self.0 {
            line.collection = collection;
            line.key = Some(key.to_owned());
        }
        self
    }

    /// Like [`Self::with_key`], for all keys that begin with `prefix`.
    #[inline]
    pub fn with_prefix(mut self, collection: Option<Collection>, prefix: &str) -> Self {
        if let Some(line) = &mut self.0 {
            line.collection = collection;
            line.prefix = Some(prefix.to_owned());
        }
        self
    }

    /// Counts items that a read returns. A download that is cut off then still has their number.
    #[inline]
    pub fn add_items(&mut self, items: usize) {
        if let Some(line) = &mut self.0 {
            *line.items.get_or_insert(0) += items;
        }
    }

    /// Ends a read that returns so many items.
    #[inline]
    pub fn end_read(mut self, items: usize) {
        self.add_items(items);
        self.end_with(true);
    }

    /// Ends the read of a page with `result`, and returns it.
    pub fn record_page<P>(
        mut self,
        result: Result<Page<P>, ServiceError>,
    ) -> Result<Page<P>, ServiceError> {
        self.add_items(result.as_ref().map_or(0, |page| page.items.len()));
        self.record(result)
    }

    /// Ends the operation with `result`.
    pub fn end<T>(self, result: &Result<T, ServiceError>) {
        self.end_with(result.is_ok());
    }

    /// Ends the operation with `result`, and returns it.
    pub fn record<T>(self, result: Result<T, ServiceError>) -> Result<T, ServiceError> {
        self.end(&result);
        result
    }

    /// Forgets an operation that was not tried. It writes no entry.
    pub fn forget(mut self) {
        self.0 = None;
    }

    /// Ends the operation.
    #[inline]
    pub fn end_with(self, is_done: bool) {
        self.end_as(if is_done { "done" } else { "not done" });
    }

    #[inline]
    fn end_as(mut self, outcome: &'static str) {
        if let Some(line) = &mut self.0 {
            line.outcome = outcome;
        }
    }
}

impl Drop for AuditEntry {
    #[inline]
    fn drop(&mut self) {
        if let Some(line) = &self.0 {
            line.write();
        }
    }
}

/// Logs a refused request.
pub(super) fn refused(
    log: AuditLog,
    source: &RequestSource,
    by: Option<&Principal>,
    id: Option<&EntityId>,
) {
    if log == AuditLog::Off {
        return;
    }
    let mut entry = AuditEntry::new(source, by, "access");
    if let Some(id) = id {
        entry = entry.with_entity(id);
    }
    entry.end_as("refused");
}

impl Line {
    fn write(&self) {
        let by = self.principal.as_ref();
        let grant = by.and_then(Principal::grant);
        let token = grant.map_or_else(|| "-".to_owned(), |grant| grant.id().to_string());
        let (role, user) = match by {
            None => ("none", None),
            Some(Principal::Owner) => ("owner", None),
            Some(Principal::Open) => ("open", None),
            Some(Principal::By(grant)) => (grant.role().name(), None),
            Some(Principal::User(user)) => ("user", Some(user.grant().name())),
        };
        let outcome = self.outcome;
        // The client chooses key and prefix. As strings, and not with `%`, they are quoted and
        // escaped in each log format, so they can forge neither a field nor a line.
        tracing::info!(
            target: "audit",
            request_id = %self.source.id,
            token,
            role,
            user,
            client = %self.source.client,
            proxy = self.source.client.proxy().map(tracing::field::display),
            operation = self.operation,
            collection = self.collection.map(Collection::name),
            key = self.key.as_deref(),
            prefix = self.prefix.as_deref(),
            items = self.items,
            outcome,
            "{outcome}",
        );
    }
}
