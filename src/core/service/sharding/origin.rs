//! The client of a forwarded request. Its rights and limits also apply on the replica.

use std::{net::IpAddr, sync::Arc};

use grapevine_config::AuditLog;
use grapevine_model::{Grant, GrantDraft, GrantId, Limit, Right, Role, Scope};
use serde::{Deserialize, Serialize};

use crate::{Caller, ClientAddress, Service, access::Principal};

/// The client of a forwarded request, and the settings of its coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The access token with its id.
    grant: Option<(String, ForwardedGrant)>,
    pub(super) now_ms: u64,
    pub(super) region: Option<String>,
    /// The address of a client without an access token. Its limits apply to this address.
    address: Option<IpAddr>,
}

/// The part of a grant that a replica needs. Hints store it, so its fields cannot change.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ForwardedGrant {
    name: String,
    role: Role,
    limit: Option<Limit>,
    rights: Option<Vec<Right>>,
}

impl ForwardedGrant {
    fn new(grant: &Grant) -> Self {
        let (limit, rights) = match grant.scope().clone() {
            Scope::All => (None, None),
            Scope::One(limit) => (Some(limit), None),
            Scope::Many(rights) => (None, Some(rights)),
        };
        Self {
            name: grant.name().to_owned(),
            role: grant.role(),
            limit,
            rights,
        }
    }

    fn into_grant(self, id: GrantId) -> Grant {
        let scope = self.rights.map(Scope::Many).or(self.limit.map(Scope::One));
        let draft = GrantDraft {
            name: self.name,
            role: self.role,
            scope: scope.unwrap_or(Scope::All),
            expires_ms: None,
        };
        Grant::transient(id, draft, 0)
    }
}

impl Origin {
    pub(crate) fn token_id(&self) -> Option<String> {
        self.grant.as_ref().map(|(id, _)| id.clone())
    }
}

impl Service {
    pub(crate) fn origin(&self, caller: &Caller) -> Origin {
        let grant = caller.grant();
        Origin {
            grant: grant.map(|grant| (grant.id().to_string(), ForwardedGrant::new(grant))),
            now_ms: self.clock.unix_ms(),
            region: self.settings.region.as_deref().map(str::to_owned),
            address: grant.is_none().then(|| caller.source.client.ip()),
        }
    }

    /// Returns the client of a forwarded request. Its coordinator writes the audit log.
    pub(crate) fn forwarded_caller(&self, origin: &Origin) -> Caller {
        let mut caller = self.admit_owner();
        caller.audit = AuditLog::Off;
        if let Some(address) = origin.address {
            caller.source.client = ClientAddress::new((address, 0).into(), None);
        }
        if let Some((id, grant)) = origin.grant.clone() {
            let id = GrantId::parse(&id)
                .or_else(|| GrantId::parse_user(&id))
                .unwrap_or_default();
            caller.principal = Principal::By(Arc::new(grant.into_grant(id)));
        }
        caller
    }
}
