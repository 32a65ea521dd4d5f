//! Authorizes and validates the requests of clients about leases, and passes them to the voters.
//!
//! An access token that is limited to a part of the data may use no leases.

use std::{sync::Arc, time::Duration};

use grapevine_api::{AcquireBody, Lease, LeaseState, OtherVoters, Voter, Voters, VotersBody};
use grapevine_crdt::raw::Timestamp;
use grapevine_lease_consensus::{
    AcquireRequest, FencingToken, HeldLease, LeaseError, Leasing, TTL_S,
};
use grapevine_model::{Collection, Role, rfc3339};
use grapevine_service::{
    AuditEntry, Caller, ListenerPermit, Page, PageRequest, Service, ServiceError, Session,
    check_lease, check_lease_text, read_holder,
};
use tokio::time::sleep;

use crate::{
    last_release,
    stored_data::StoredData,
    succession::{ServiceHook, Succession},
};

/// The longest time that a request waits for a lease.
pub const MAX_LEASE_WAIT: Duration = Duration::from_secs(60);
/// How often the listeners of a lease hear something, even if nothing has changed.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Waits for the next holders of a lease.
pub struct LeaseListener {
    leases: Arc<Leases>,
    caller: Caller,
    name: String,
    /// True once the client has received a state. `seen` is the fencing token in the last one.
    has_begun: bool,
    seen: Option<FencingToken>,
    _permit: ListenerPermit,
}

/// An event of a [`LeaseListener`].
#[derive(Clone, Debug)]
pub enum LeaseEvent {
    /// The lease has another holder, or none.
    Changed(LeaseState),
    /// Nothing changed.
    Heartbeat,
    /// The end: the node stops, the access token is not valid any more, or too few voters can be
    /// reached.
    End,
}

/// Answers the requests of clients about leases and voters.
pub struct Leases {
    service: Arc<Service>,
    leasing: Leasing,
}

/// The response to a client that has got a lease.
pub(crate) struct AcquireResponse {
    pub(crate) lease: Lease,
    /// The session token of the new holder.
    pub(crate) session: String,
    /// True if an earlier attempt of the same request has got the lease.
    pub(crate) is_replay: bool,
}

impl Leases {
    /// Connects `service` and `leasing` with each other.
    #[must_use]
    pub fn new(service: Arc<Service>, leasing: Leasing) -> Self {
        leasing.set_data(StoredData {
            store: service.local.store.clone(),
            checkpoints: Arc::clone(&service.local.checkpoints),
            service: Arc::downgrade(&service),
        });
        service.holders.set_hook(Box::new(ServiceHook {
            leasing: leasing.clone(),
            service: Arc::downgrade(&service),
        }));
        Self { service, leasing }
    }

    /// Returns this node's part of the Raft cluster, which checks no access rights.
    #[must_use]
    pub const fn leasing(&self) -> &Leasing {
        &self.leasing
    }

    /// Gives a lease to a holder, as soon as nobody else has it. `request` identifies the request:
    /// the same one of the same holder gets the same lease. Returns the lease, and a session token
    /// that covers what the last holder wrote.
    pub(crate) async fn acquire(
        &self,
        caller: &Caller,
        session: Session,
        name: String,
        body: AcquireBody,
        request: u128,
    ) -> Result<AcquireResponse, ServiceError> {
        check_lease(caller, Role::Write, &name)?;
        check_lease_text("holder", &body.holder)
            .map_err(|detail| ServiceError::invalid("holder", detail))?;
        if !TTL_S.contains(&body.ttl) {
            let min = TTL_S.start();
            let max = TTL_S.end();
            let detail = format!("ttl must be a whole number of seconds from {min} to {max}");
            return Err(ServiceError::invalid("ttl", detail));
        }
        let wait = Duration::from_secs(body.wait);
        if wait > MAX_LEASE_WAIT {
            let detail = "wait must be a whole number of seconds, at most 60";
            return Err(ServiceError::invalid("wait", detail));
        }
        let audit = caller.audit().begin(Role::Write, "leases acquire");
        let last = read_holder(&*self.service.local.store.snapshot(), &name)?;
        let acquisition = AcquireRequest {
            // The voters continue above this fence, with one counter for all leases.
            fence: FencingToken::new(last.token()),
            name,
            holder: body.holder,
            ttl_ms: body.ttl * 1_000,
            // Clients with different access tokens may send the same id. That is not a retry.
            request: request ^ u128::from(u16::from_be_bytes(caller.writer())),
        };
        let acquiring = self.acquire_with_session(caller, session, acquisition, wait);
        let acquired = self.service.local.unless_closing(acquiring).await.flatten();
        audit.record(acquired)
    }

    async fn acquire_with_session(
        &self,
        caller: &Caller,
        session: Session,
        acquisition: AcquireRequest,
        wait: Duration,
    ) -> Result<AcquireResponse, ServiceError> {
        let leasing = &self.leasing;
        let acquired = leasing.acquire(acquisition, wait).await;
        let acquired = acquired.map_err(|error| self.lease_error(error))?;
        let mut active = acquired.lease;
        let released = last_release::parse(acquired.last_release.as_deref());
        let name = active.name.clone();
        let token = active.lease.token;
        // The TTL is already running, and the succession can wait 2 s for a member that hangs. The
        // client does not have its fencing token yet, so this node renews the lease meanwhile.
        let renewal_loop = async {
            loop {
                sleep(Duration::from_millis(active.lease.ttl_ms / 3)).await;
                match leasing.renew(name.clone(), token).await {
                    Ok(renewed) => active = renewed,
                    Err(error) => return self.lease_error(error),
                }
            }
        };
        let succession = self.succession();
        let session = tokio::select! {
            session = succession.session_of_new_holder(caller, session, &released) => session,
            error = renewal_loop => return Err(error),
        };
        let session = caller
            .rights()
            .check_valid()
            .map_err(Into::into)
            .and(session);
        if session.is_err() {
            let _ends_anyway = leasing.release(name, token, released.to_text()).await;
        }
        Ok(AcquireResponse {
            lease: self.lease_to_api(active),
            session: session?,
            is_replay: acquired.is_replay,
        })
    }

    /// Gives a lease its full time again.
    pub async fn renew(
        &self,
        caller: &Caller,
        name: String,
        token: FencingToken,
    ) -> Result<Lease, ServiceError> {
        check_lease(caller, Role::Write, &name)?;
        let renewed = self.leasing.renew(name, token).await;
        let renewed = renewed.map_err(|error| self.lease_error(error))?;
        // Renewals are too frequent for the level `writes`, but each shows the holder.
        begin_read(caller, "leases renew", &renewed.name).end_read(1);
        Ok(self.lease_to_api(renewed))
    }

    /// Ends a lease, if it still has this token. The next holder observes the writes of `session`.
    /// Returns the token of that session, which does not change.
    pub async fn release(
        &self,
        caller: &Caller,
        session: Session,
        name: String,
        token: FencingToken,
    ) -> Result<String, ServiceError> {
        check_lease(caller, Role::Write, &name)?;
        let audit = caller.audit().begin(Role::Write, "leases release");
        let session_token = session.token.unwrap_or_default();
        let succession = self.succession();
        let result = async {
            let release_session = succession
                .session_of_release(caller, &name, &session_token)
                .await?;
            let result = self.leasing.release(name, token, release_session).await;
            result.map_err(|error| self.lease_error(error))
        };
        audit.record(Box::pin(result).await)?;
        Ok(session_token.to_text())
    }

    /// Returns a lease, if somebody holds it.
    pub async fn find(&self, caller: &Caller, name: String) -> Result<Option<Lease>, ServiceError> {
        check_lease(caller, Role::Read, &name)?;
        let mut audit = begin_read(caller, "leases get", &name);
        let active = self.leasing.get(name).await;
        audit.add_items(matches!(active, Ok(Some(_))).into());
        let active = audit.record(active.map_err(|error| self.lease_error(error)))?;
        Ok(active.map(|active| self.lease_to_api(active)))
    }

    /// Lists the leases, in the order of their names.
    pub async fn list(
        &self,
        caller: &Caller,
        request: PageRequest,
        render: impl Fn(&Lease) -> Result<Vec<u8>, ServiceError>,
    ) -> Result<Page, ServiceError> {
        caller.rights().check_sees_cluster()?;
        caller.rights().require_all_data()?;
        let audit = caller.audit().begin_read("leases list");
        let mut audit = audit.with_prefix(Some(Collection::Fences), &request.prefix);
        let after = request.after.unwrap_or_default();
        let max = u32::try_from(request.limit).unwrap_or(u32::MAX);
        let leases = self
            .leasing
            .list(request.prefix, after, max.saturating_add(1))
            .await;
        audit.add_items(leases.as_ref().map_or(0, Vec::len).min(request.limit));
        let mut leases = audit.record(leases.map_err(|error| self.lease_error(error)))?;
        let has_more = leases.len() > request.limit;
        leases.truncate(request.limit);
        let next = leases.last().filter(|_| has_more);
        let next = next.map(|last| last.name.clone());
        let items = leases
            .into_iter()
            .map(|active| render(&self.lease_to_api(active)));
        Ok(Page {
            items: items.collect::<Result<_, _>>()?,
            next,
        })
    }

    /// Listens to the holders of a lease: the present one, and each later one.
    pub fn watch(
        self: Arc<Self>,
        caller: Caller,
        name: String,
    ) -> Result<LeaseListener, ServiceError> {
        check_lease(&caller, Role::Read, &name)?;
        let permit = self.service.changes.feed.try_acquire(&caller)?;
        begin_read(&caller, "leases watch", &name).end_with(true);
        Ok(LeaseListener {
            _permit: permit,
            leases: self,
            caller,
            name,
            has_begun: false,
            seen: None,
        })
    }

    /// Returns the voters that keep the leases.
    pub async fn voters(&self, caller: &Caller) -> Result<Voters, ServiceError> {
        caller.rights().check_sees_cluster()?;
        caller.rights().require_all_data()?;
        self.service.local.require_cluster()?;
        let status = self.leasing.status().await;
        let voters = status.voters.into_iter().map(|voter| Voter {
            name: voter.name,
            reachable: voter.is_reachable,
            voting: voter.is_voting,
            leading: voter.is_leading,
        });
        let others = status.rivals.into_iter().map(|rival| OtherVoters {
            voters: rival.voters,
            stopped: rival.has_stopped,
        });
        Ok(Voters {
            group: status.id.map(|id| id.to_string()),
            voters: voters.collect(),
            working: status.is_working,
            other_groups: others.collect(),
            leases_without_room: Vec::new(),
        })
    }

    /// Makes members the voters that keep the leases.
    pub async fn set_voters(
        &self,
        caller: &Caller,
        body: &VotersBody,
    ) -> Result<Voters, ServiceError> {
        self.service.local.require_hub_admin(caller)?;
        self.service.local.require_cluster()?;
        let audit = caller.audit().begin(Role::Admin, "voters put");
        let min_token = FencingToken::new(body.min_token);
        let result = self
            .leasing
            .set_voters(&body.voters, body.anew, min_token)
            .await;
        let result = result.map_err(|error| self.lease_error(error));
        Ok(Voters {
            leases_without_room: audit.record(result)?,
            ..self.voters(caller).await?
        })
    }

    fn succession(&self) -> Succession<'_> {
        Succession {
            service: &self.service,
            leasing: &self.leasing,
        }
    }

    fn lease_to_api(&self, active: HeldLease) -> Lease {
        let lease = active.lease;
        let left_ms = active.left_ms;
        let time = |ms: u64| rfc3339(Timestamp::from_unix_ms(ms));
        Lease {
            name: active.name,
            holder: lease.holder,
            token: lease.token.get(),
            ttl: lease.ttl_ms / 1_000,
            since: time(lease.since_ms),
            until: time(self.service.local.now_ms().saturating_add(left_ms)),
            left_ms,
        }
    }

    fn lease_error(&self, error: LeaseError) -> ServiceError {
        // A node that has not reached its cluster cannot know whether there are voters. It reports
        // that, because an error such as `NoVoters` could be wrong.
        if let Err(unavailable) = self.service.local.require_cluster() {
            return unavailable;
        }
        let detail = error.to_string();
        match error {
            LeaseError::NotHeld(active) => ServiceError::LeaseNotHeld {
                detail,
                lease: active.map(|active| Box::new(self.lease_to_api(*active))),
            },
            LeaseError::NoMajority { missing, .. } => ServiceError::NoMajority { detail, missing },
            LeaseError::NoVoters
            | LeaseError::Full
            | LeaseError::NoRoom(_)
            | LeaseError::Refused(_)
            | LeaseError::Interrupted(_) => ServiceError::conflict(None, detail),
            LeaseError::Paused(_) => ServiceError::NoMajority {
                detail,
                missing: Vec::new(),
            },
        }
    }
}

impl LeaseListener {
    /// Waits for the next event. [`LeaseEvent::End`] is the last.
    pub async fn next(&mut self) -> LeaseEvent {
        if self.caller.rights().check_valid().is_err() {
            return LeaseEvent::End;
        }
        let Leases { service, leasing } = &*self.leases;
        let wait = if self.has_begun {
            HEARTBEAT
        } else {
            Duration::ZERO
        };
        let observed = leasing.observe(self.name.clone(), self.seen, wait);
        match service.local.unless_closing(observed).await {
            Ok(Ok(active)) if self.caller.rights().check_valid().is_ok() => {
                let token = active.as_ref().map(|active| active.lease.token);
                if self.has_begun && self.seen == token {
                    return LeaseEvent::Heartbeat;
                }
                self.has_begun = true;
                self.seen = token;
                LeaseEvent::Changed(LeaseState {
                    name: self.name.clone(),
                    lease: active.map(|active| self.leases.lease_to_api(active)),
                })
            }
            Ok(_) | Err(_) => LeaseEvent::End,
        }
    }
}

/// Begins the entry of the audit log for a read of the lease `name`.
fn begin_read(caller: &Caller, operation: &'static str, name: &str) -> AuditEntry {
    let audit = caller.audit().begin_read(operation);
    audit.with_key(Some(Collection::Fences), name)
}
