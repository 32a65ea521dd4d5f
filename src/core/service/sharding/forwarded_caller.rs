//! Turns the caller on a coordinator into an [`Origin`], and that into a caller on a replica.

use std::sync::Arc;

use grapevine_config::AuditLog;
use grapevine_model::{Grant, GrantDraft};

use super::Origin;
use crate::{Caller, ClientAddress, Service, access::Principal};

impl Service {
    pub(crate) fn origin(&self, caller: &Caller) -> Origin {
        let grant = caller.grant();
        // The coordinator has checked the expiry.
        let draft = |grant: &Grant| GrantDraft {
            expires_ms: None,
            ..grant.to_draft()
        };
        Origin {
            grant: grant.map(|grant| (grant.id(), draft(grant))),
            now_ms: self.local.clock.unix_ms(),
            region: self.region.as_deref().map(str::to_owned),
            address: (grant.is_none() || caller.is_public()).then(|| caller.source.client.ip()),
        }
    }

    /// Returns the client of a forwarded request. Its coordinator writes the audit log.
    pub(crate) fn forwarded_caller(&self, origin: &Origin) -> Caller {
        let mut caller = self.admit_owner();
        caller.audit = AuditLog::Off;
        if let Some(address) = origin.address {
            caller.source.client = ClientAddress::new((address, 0).into(), None);
        }
        if let Some((id, draft)) = origin.grant.clone() {
            caller.principal = Principal::By(Arc::new(Grant::transient(id, draft, 0)));
        }
        caller.account = self.users().account(&caller.principal, &caller.source);
        caller
    }
}
