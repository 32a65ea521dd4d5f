//! The audit log: who changed what, and from where, as events under the target `audit`.
//!
//! An entry has the operation, the collection and the key, the id and the role of the access token
//! (`open` without one), the address of the client and of a trusted proxy, the id of the request
//! and the outcome. It never has a token or a value.
//!
//! A refused request has an entry with the operation `access`, because it is refused before its
//! operation begins.

use std::fmt::Debug;

use grapevine_access::{Principal, RequestSource};
use grapevine_config::AuditLog;
use grapevine_model::EntityId;

use crate::ServiceError;

/// An operation of a client, with its entry in the log. The entry is written when this value is
/// dropped, so a cancelled request has one too.
#[derive(Debug)]
#[must_use]
pub struct AuditEntry {
    /// `None` if the log does not record this operation.
    client: Option<(RequestSource, Principal)>,
    operation: &'static str,
    id: Option<EntityId>,
    outcome: &'static str,
}

impl AuditEntry {
    pub(crate) const fn new(
        client: Option<(RequestSource, Principal)>,
        operation: &'static str,
    ) -> Self {
        Self {
            client,
            operation,
            id: None,
            outcome: "unknown",
        }
    }

    /// Names the entity that the operation changes.
    pub fn with_entity(mut self, id: &EntityId) -> Self {
        if self.client.is_some() {
            self.id = Some(id.clone());
        }
        self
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
        self.client = None;
    }

    /// Ends the operation.
    pub fn end_with(mut self, is_done: bool) {
        self.outcome = if is_done { "done" } else { "not done" };
    }
}

impl Drop for AuditEntry {
    fn drop(&mut self) {
        if let Some((source, principal)) = &self.client {
            let id = self.id.as_ref();
            write(source, Some(principal), self.operation, id, self.outcome);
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
    if log != AuditLog::Off {
        write(source, by, "access", id, "refused");
    }
}

fn write(
    source: &RequestSource,
    by: Option<&Principal>,
    operation: &str,
    id: Option<&EntityId>,
    outcome: &str,
) {
    let grant = by.and_then(Principal::grant);
    let token = grant.map_or_else(|| "-".to_owned(), |grant| grant.id().to_string());
    let (role, user) = match by {
        None => ("none", None),
        Some(Principal::Owner) => ("owner", None),
        Some(Principal::Open) => ("open", None),
        Some(Principal::By(grant)) => (grant.role().name(), None),
        Some(Principal::User(user)) => ("user", Some(user.grant().name())),
    };
    tracing::info!(
        target: "audit",
        request_id = %source.id,
        token,
        role,
        user,
        client = %source.client,
        proxy = source.client.proxy().map(tracing::field::display),
        operation,
        collection = id.map(|id| id.collection().name()),
        key = id.map(EntityId::display_key),
        outcome,
        "{outcome}",
    );
}
