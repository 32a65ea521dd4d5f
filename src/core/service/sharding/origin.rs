//! The client of a forwarded request. Its rights and limits also apply on the replica.

use std::net::IpAddr;

use grapevine_model::{GrantDraft, GrantId};
use serde::{Deserialize, Serialize};

/// The client of a forwarded request, and the settings of its coordinator.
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
    pub(crate) fn token_id(&self) -> Option<GrantId> {
        self.grant.as_ref().map(|(id, _)| *id)
    }
}
