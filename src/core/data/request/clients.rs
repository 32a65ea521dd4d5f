//! Admits clients: turns the access token of a request into a [`Caller`].

use std::{net::IpAddr, sync::Arc};

use grapevine_access::{ClientAddress, Guard, Issuer, Principal, Refusal, RequestSource, Users};
use grapevine_config::AuditLog;
use grapevine_model::Grant;
use grapevine_store::WriteMode;
use grapevine_util::clock::WallClock;

use crate::{Caller, LongReads, UsedShares, request::audit};

/// Decides who a client is, and has the accounts of the users.
pub struct Clients {
    pub(super) guard: Arc<Guard>,
    pub(super) users: Arc<Users>,
    pub(super) long_reads: Arc<LongReads>,
    pub(super) clock: Arc<dyn WallClock>,
    pub(super) audit: AuditLog,
}

impl Clients {
    /// `audit` says which operations of the clients the audit log records.
    #[must_use]
    pub fn new(
        guard: Guard,
        users: Users,
        long_reads: Arc<LongReads>,
        clock: Arc<dyn WallClock>,
        audit: AuditLog,
    ) -> Self {
        Self {
            guard: Arc::new(guard),
            users: Arc::new(users),
            long_reads,
            clock,
            audit,
        }
    }

    /// Returns the accounts of the recent users. It checks no access rights.
    #[must_use]
    pub const fn users(&self) -> &Arc<Users> {
        &self.users
    }

    /// Returns the issuer whose JWTs this node accepts.
    #[must_use]
    pub fn issuer(&self) -> Option<&Arc<Issuer>> {
        self.guard.issuer()
    }

    /// Admits the program that embeds the node. It owns the files, so it needs no access token.
    #[must_use]
    pub fn admit_owner(&self) -> Caller {
        self.new_caller(Principal::Owner, RequestSource::local())
    }

    /// Admits a background task of this node. Its writes are not in the audit log, and do not move
    /// the logical clock beyond confirmed time.
    #[must_use]
    pub fn admit_worker(&self) -> Caller {
        Caller {
            audit: AuditLog::Off,
            write_mode: WriteMode::Background,
            ..self.admit_owner()
        }
    }

    /// Returns true while clients need no access token.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.guard
            .still_admits(&Principal::Open, self.clock.unix_ms())
    }

    /// Admits a client with the access token `token`, or with none.
    pub fn admit(&self, token: Option<&str>, source: RequestSource) -> Result<Caller, Refusal> {
        let principal = self
            .guard
            .admit(token, source.client.ip(), self.clock.unix_ms());
        self.caller(principal, source)
    }

    /// Admits a client that opens a live stream with a ticket.
    pub fn admit_ticket(&self, ticket: &str, source: RequestSource) -> Result<Caller, Refusal> {
        let principal = self
            .guard
            .admit_ticket(ticket, source.client.ip(), self.clock.unix_ms());
        self.caller(principal, source)
    }

    /// Returns the caller for a request that another node has admitted. That node writes the audit
    /// log. The limits of a client with a public token, or with none, apply to its `address`.
    #[must_use]
    pub fn admit_forwarded(&self, grant: Option<Grant>, address: Option<IpAddr>) -> Caller {
        let principal = grant.map_or(Principal::Owner, |grant| Principal::By(Arc::new(grant)));
        let mut source = RequestSource::local();
        if let Some(address) = address {
            source.client = ClientAddress::new((address, 0).into(), None);
        }
        let mut caller = self.new_caller(principal, source);
        caller.audit = AuditLog::Off;
        caller
    }

    /// Returns the caller for a client that was admitted as `principal`.
    fn new_caller(&self, principal: Principal, source: RequestSource) -> Caller {
        Caller {
            account: self.users.account(&principal, &source),
            connection: None,
            principal,
            extended_grant: None,
            shares: UsedShares::default(),
            source,
            guard: self.guard.clone(),
            upload_start_ms: None,
            long_reads: self.long_reads.clone(),
            clock: self.clock.clone(),
            audit: self.audit,
            tracker: None,
            skips_damaged: false,
            write_mode: WriteMode::Queued,
        }
    }

    fn caller(
        &self,
        principal: Result<Principal, Refusal>,
        source: RequestSource,
    ) -> Result<Caller, Refusal> {
        if let Err(Refusal::BadToken | Refusal::BadJwt(_) | Refusal::Expired) = principal
            && self
                .users
                .address_account(source.client.ip())
                .may_audit_refusal()
        {
            audit::refused(self.audit, &source, None, None);
        }
        Ok(self.new_caller(principal?, source))
    }
}
