//! The rate, the shares and the turns of one user on this node.

use std::{
    num::NonZeroU32,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use tokio::time::sleep;

use super::{
    client_id::ClientId,
    fair_semaphore::{FairPermit, FairSemaphore},
    refusals::{LimitExceeded, LimitKind, Refusals},
    turns::{Activity, SHARE, SHORT_TURN, Turns},
};

/// The share of the writer for a user who is alone. It is not the whole, because other nodes
/// repeat these writes, and may have other users.
const LONE_WRITER_SHARE: f64 = 2.0 / 3.0;
const HANDLER_TURN: Duration = Duration::from_millis(50);
const LONG_READ_TURN: Duration = Duration::from_millis(250);
/// Maximum number of requests of one user in the writer's queue. They can share a commit.
const MAX_QUEUED_WRITES: usize = 32;
/// Maximum number of entities that one user fetches from replicas at once. Each can have megabytes.
const MAX_ENTITY_READS: usize = 8;
/// The time after which a request that waits for the rate tries again.
const RATE_RETRY_PERIOD: Duration = Duration::from_millis(100);
/// The rate of refusals in the audit log. One batch can have a thousand, and would flood the log.
const AUDIT_RATE: Quota = Quota::per_minute(NonZeroU32::new(60).expect("it is not zero"));

/// The limits that all accounts of a node have in common.
#[derive(Debug)]
pub(super) struct Budgets {
    pub(super) rate: Option<Quota>,
    pub(super) connections: FairSemaphore,
    pub(super) streams: FairSemaphore,
    pub(super) request_bytes: FairSemaphore,
    pub(super) response_bytes: FairSemaphore,
    pub(super) activity: Arc<Mutex<Activity>>,
    pub(super) refusals: Arc<Refusals>,
}

/// The state of one user. It exists only in the memory of this node.
#[derive(Debug)]
pub struct Account {
    /// The turns on the writer thread.
    pub writer: Turns,
    /// The turns for lists, exports and pages of changes.
    pub long_reads: Turns,
    /// The turns on the threads that parse requests and serve short reads.
    pub handlers: Turns,
    /// A request locks this before it takes one of a few permits that all clients need.
    pub exclusive: tokio::sync::Mutex<()>,
    pub(super) name: String,
    pub(super) requests: AtomicU64,
    pub(super) refusals: AtomicU64,
    id: ClientId,
    rate: Option<DefaultDirectRateLimiter>,
    audit_rate: DefaultDirectRateLimiter,
    budgets: Arc<Budgets>,
}

impl Account {
    pub(super) fn new(id: ClientId, name: String, budgets: Arc<Budgets>) -> Self {
        let turns = |length, lone_share, concurrency| {
            Turns::new(
                id,
                Arc::clone(&budgets.activity),
                length,
                lone_share,
                concurrency,
            )
        };
        Self {
            writer: turns(SHORT_TURN, LONE_WRITER_SHARE, MAX_QUEUED_WRITES),
            long_reads: turns(LONG_READ_TURN, SHARE, 1),
            handlers: turns(HANDLER_TURN, SHARE, MAX_ENTITY_READS),
            exclusive: tokio::sync::Mutex::default(),
            name,
            requests: AtomicU64::new(0),
            refusals: AtomicU64::new(0),
            id,
            rate: budgets.rate.map(RateLimiter::direct),
            audit_rate: RateLimiter::direct(AUDIT_RATE),
            budgets,
        }
    }

    /// Counts a request, and refuses it if it exceeds the rate.
    pub fn check_rate(&self) -> Result<(), LimitExceeded> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        if self.exceeds_rate() {
            self.note_refusal(LimitKind::Rate);
            return Err(LimitExceeded(LimitKind::Rate));
        }
        Ok(())
    }

    /// Like [`Self::check_rate`], but waits. This suits a protocol whose clients do not retry.
    pub async fn wait_for_rate(&self) {
        if self.check_rate().is_err() {
            while self.exceeds_rate() {
                sleep(RATE_RETRY_PERIOD).await;
            }
        }
    }

    fn exceeds_rate(&self) -> bool {
        self.rate.as_ref().is_some_and(|rate| rate.check().is_err())
    }

    /// Returns true if the audit log may get another refusal of this client.
    #[must_use]
    pub fn may_audit_refusal(&self) -> bool {
        self.audit_rate.check().is_ok()
    }

    /// Logs and counts that a limit has refused this user.
    pub fn note_refusal(&self, kind: LimitKind) {
        self.refusals.fetch_add(1, Ordering::Relaxed);
        self.budgets.refusals.note(kind, Some(&self.name));
    }

    /// Returns an empty permit for the budget of `kind`.
    #[must_use]
    pub fn share(self: &Arc<Self>, kind: LimitKind) -> SharePermit {
        let budget = match kind {
            LimitKind::Connections => &self.budgets.connections,
            LimitKind::Streams => &self.budgets.streams,
            LimitKind::RequestMemory => &self.budgets.request_bytes,
            LimitKind::ResponseMemory => &self.budgets.response_bytes,
            LimitKind::Rate | LimitKind::Waits | LimitKind::Quota | LimitKind::Allowance => {
                return SharePermit::default();
            }
        };
        SharePermit(Some((Arc::clone(self), kind, budget.empty_permit(self.id))))
    }
}

/// A part of a user's share, which is free again when this is dropped. The default has no limit.
#[derive(Debug, Default)]
pub struct SharePermit(Option<(Arc<Account>, LimitKind, FairPermit)>);

impl SharePermit {
    /// Sets the number of bytes, streams or connections. Logs and counts a refusal.
    pub fn resize(&mut self, units: usize) -> Result<(), LimitExceeded> {
        if let Some((account, kind, permit)) = &mut self.0
            && !permit.try_resize(units)
        {
            account.note_refusal(*kind);
            return Err(LimitExceeded(*kind));
        }
        Ok(())
    }
}
