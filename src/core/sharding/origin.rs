//! The client of a forwarded request. Its rights and limits also apply on the replica.

use std::{fmt::Debug, net::IpAddr};

use grapevine_access::{Grants, is_blocked};
use grapevine_data::{Caller, Clients, ServiceError};
use grapevine_model::{Grant, GrantDraft, GrantId};
use grapevine_store::Store;
use serde::{Deserialize, Serialize};

/// The client of a forwarded request, and the settings of its coordinator. Hints store it on the
/// disk, so its fields must stay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The access token with its id.
    pub(super) grant: Option<(GrantId, GrantDraft)>,
    pub(super) now_ms: u64,
    pub(super) region: Option<String>,
    /// The address of a client with no token or a public one. Its limits apply to this address.
    pub(super) address: Option<IpAddr>,
}

impl Origin {
    pub(crate) fn new(caller: &Caller, region: Option<&str>) -> Self {
        let grant = caller.grant();
        // The coordinator has checked the expiry.
        let draft = |grant: &Grant| GrantDraft {
            expires_ms: None,
            ..grant.to_draft()
        };
        Self {
            grant: grant.map(|grant| (grant.id(), draft(grant))),
            now_ms: caller.clock.unix_ms(),
            region: region.map(str::to_owned),
            address: (grant.is_none() || caller.principal.is_public())
                .then(|| caller.source().client.ip()),
        }
    }

    /// Returns the client on the replica.
    pub(crate) fn caller(&self, clients: &Clients) -> Caller {
        let grant = self
            .grant
            .clone()
            .map(|(id, draft)| Grant::transient(id, draft, 0));
        clients.admit_forwarded(grant, self.address)
    }

    pub(crate) fn token_id(&self) -> Option<GrantId> {
        self.grant.as_ref().map(|(id, _)| *id)
    }
}

/// Refuses a client whose access token was revoked, or who was blocked, since it was admitted.
pub(crate) fn require_active(store: &Store, caller: &Caller) -> Result<(), ServiceError> {
    let Some(grant) = caller.grant() else {
        return Ok(());
    };
    let id = grant.id();
    let is_active = match id {
        GrantId::User(_) => !is_blocked(&store.snapshot(), grant)?,
        GrantId::Token(_) => Grants::new(store.clone()).is_active(id)?,
    };
    let refusal = || ServiceError::Forbidden(format!("the token {id} was revoked or is suspended"));
    is_active.then_some(()).ok_or_else(refusal)
}
