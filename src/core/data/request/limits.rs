//! Gives a client its share of the node's budgets, and counts the requests that a limit refuses.

use std::sync::Arc;

use grapevine_access::{Account, LimitExceeded, LimitKind, Principal, Refusals, SharePermit};

use crate::ServiceError;

/// The limits of one client. [`Caller::limits`](crate::Caller::limits) returns them.
pub struct ClientLimits<'a> {
    pub(super) principal: &'a Principal,
    /// `None` if the client is no user.
    pub(super) account: Option<&'a Arc<Account>>,
    /// Counts the refusals of clients that have no account.
    pub(super) refusals: &'a Refusals,
}

impl ClientLimits<'_> {
    /// Returns an empty permit for the client's share of a budget. It limits only users.
    #[must_use]
    pub fn share(&self, kind: LimitKind) -> SharePermit {
        self.account.map_or_default(|account| account.share(kind))
    }

    /// Logs and counts that a limit has refused this client.
    pub fn note_refusal(&self, kind: LimitKind) {
        match self.account {
            Some(account) => account.note_refusal(kind),
            None => self
                .refusals
                .note(kind, self.principal.user_name().as_deref()),
        }
    }

    /// Notes that the client has its share already, and returns the error. A client that is no
    /// user gets `node_error`, so that it tries another node.
    #[must_use]
    pub fn refuse_share(&self, kind: LimitKind, node_error: ServiceError) -> ServiceError {
        self.note_refusal(kind);
        if self.account.is_some() {
            LimitExceeded(kind).into()
        } else {
            node_error
        }
    }
}
