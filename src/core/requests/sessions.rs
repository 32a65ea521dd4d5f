//! Sessions: a client that sends back the token of its last write sees that write on every node.
//!
//! A read with a token is answered once this node's version vectors cover the token. Until then,
//! the read waits for a short time, and the node asks its peers. If the time is not enough, the
//! read is refused. Every write waits too, but only for the partition of its entity. So it observes
//! the earlier writes of its session, and gets a later timestamp. Without a token, nothing waits.
//!
//! A token has at most 500 characters. If a write would make it longer, the token names one
//! *moment* instead: a commit of this node, which stands for everything that the node has at that
//! time. Other nodes learn from a checkpoint of this node what the moment includes.
//!
//! With a layout, the replicas wait instead of this node: see [`Replicas`](crate::Replicas).

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_access::{FairPermit, FairSemaphore, LimitKind};
use grapevine_api::WriteConcern;
use grapevine_cluster::calls::MAX_CLOCK_AHEAD_MS;
use grapevine_crdt::raw::{Dot, Timestamp};
use grapevine_data::{Caller, Receipts, ServiceError, WriteTracker};
use grapevine_model::{GrantId, Moment, PartitionId, PartitionSet, Role, Scope, SessionToken};
use grapevine_store::Snapshot;
use grapevine_util::{backoff::Backoff, future::BoxFuture, mutex::lock};
use tokio::time::{Instant, sleep_until};

use crate::{LocalNode, confirm_system_writes};

/// The name of the session token in errors.
const FIELD: &str = "Grapevine-Token";
/// The maximum number of characters that a token may use for writes that this node lacks. The rest
/// is space for the moment that stands for everything else.
pub const MAX_CHARS_LACKING: usize = 440;

/// The maximum number of requests that may wait at once for writes of their sessions.
const MAX_WAITING_REQUESTS: usize = 512;
/// The time between two questions to the peers while requests wait.
pub(crate) const SYNC_REQUEST_PERIOD: Duration = Duration::from_millis(50);
/// On a leaf, that time doubles up to this limit while the writes do not come.
const MAX_LEAF_SYNC_PERIOD: Duration = Duration::from_secs(120);
/// After this time without a question, it is short again.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(300);

/// The session that a request belongs to.
#[derive(Debug, Default)]
pub struct Session {
    /// The token that the client has sent.
    pub token: Option<SessionToken>,
    /// True if it has more than [`MAX_CHARS_LACKING`] characters.
    pub is_long: bool,
}

impl Session {
    /// Reads the session token of a request, if it has one.
    pub fn parse(text: Option<&str>) -> Result<Self, ServiceError> {
        let token = text.map(SessionToken::from_text).transpose();
        Ok(Self {
            token: token.map_err(|error| ServiceError::malformed(FIELD, error.to_string()))?,
            is_long: text.is_some_and(|text| text.len() > MAX_CHARS_LACKING),
        })
    }
}

impl From<SessionToken> for Session {
    fn from(token: SessionToken) -> Self {
        Self {
            is_long: token.to_text().len() > MAX_CHARS_LACKING,
            token: Some(token),
        }
    }
}

/// The error for a node that lacks writes of the session.
#[must_use]
pub fn behind(detail: String) -> ServiceError {
    let field = FIELD.to_owned();
    ServiceError::Behind { field, detail }
}

/// Returns the detail of the error for a session with `missing` writes.
#[must_use]
pub fn missing_writes(missing: u64) -> String {
    format!(
        "{missing} writes of this session have not reached this node yet; try again, or ask another node"
    )
}

/// Waits for the writes that a session token names, and makes the next token.
pub struct Sessions {
    local: Arc<LocalNode>,
    /// How long a request waits for missing writes.
    pub token_wait: Duration,
    /// How far the time of a session can move the clock. Peers must still accept that clock.
    max_session_lead_ms: u64,
    waiting: FairSemaphore,
    sync_throttle: Mutex<SyncThrottle>,
}

impl Sessions {
    /// A request waits `token_wait` for missing writes. The clocks of two members may differ by
    /// `max_clock_skew_ms`.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, token_wait: Duration, max_clock_skew_ms: u64) -> Self {
        Self {
            max_session_lead_ms: max_clock_skew_ms.min(MAX_CLOCK_AHEAD_MS / 5),
            waiting: FairSemaphore::new(MAX_WAITING_REQUESTS),
            sync_throttle: Mutex::default(),
            local,
            token_wait,
        }
    }

    /// Returns a permit to wait, unless too many requests do.
    pub fn wait_permit(&self, caller: &Caller) -> Option<FairPermit> {
        self.waiting.try_acquire(&caller.principal, caller.source())
    }

    /// Asks the peers for new writes, once for all waiting requests. A client can wait for writes
    /// that do not exist, so a node that pays for each byte asks less and less often.
    pub fn request_sync(&self, caller: Option<&Caller>) {
        let user = caller.and_then(Caller::user_id);
        if lock(&self.sync_throttle).try_request(user, self.local.is_leaf(), Instant::now()) {
            self.local.cluster.probe_peers();
        }
    }

    /// Notes that the writes for which a client has waited did exist. A visitor could cause that
    /// with its own counts, so public tokens are left out.
    fn reset_backoff(&self, caller: &Caller) {
        if !caller.principal.is_public() {
            lock(&self.sync_throttle).backoffs.remove(&caller.user_id());
        }
    }

    /// Waits until no write is missing, for a limited time. `lacking` counts the missing writes in
    /// a snapshot.
    pub async fn wait_until(
        &self,
        caller: &Caller,
        lacking: impl Fn(&Snapshot) -> u64 + Sync,
    ) -> Result<(), ServiceError> {
        if lacking(&self.local.store.snapshot()) == 0 {
            return Ok(());
        }
        // Few requests wait, so the future of the others stays small.
        Box::pin(self.wait_for_peers(caller, &lacking)).await
    }

    async fn wait_for_peers(
        &self,
        caller: &Caller,
        lacking: &(dyn Fn(&Snapshot) -> u64 + Sync),
    ) -> Result<(), ServiceError> {
        let Some(permit) = self.wait_permit(caller) else {
            let detail = "too many requests wait for writes from other nodes; try again";
            // A 429 would promise too much: other replicas may have stored a part of the request.
            caller.limits().note_refusal(LimitKind::Waits);
            return Err(behind(detail.to_owned()));
        };
        let deadline = Instant::now() + self.token_wait;
        let mut commits = self.local.store.changes();
        loop {
            commits.borrow_and_update();
            let missing = lacking(&self.local.store.snapshot());
            if missing == 0 {
                self.reset_backoff(caller);
                return Ok(());
            }
            let now = Instant::now();
            if now >= deadline {
                return Err(behind(missing_writes(missing)));
            }
            self.request_sync(Some(caller));
            tokio::select! {
                Ok(()) = commits.changed() => permit.pause().await,
                () = self.local.closing.cancelled() => return Err(ServiceError::closing()),
                () = sleep_until(deadline.min(now + SYNC_REQUEST_PERIOD)) => {}
            }
        }
    }

    /// Counts the writes of `token` that are missing in `snapshot`.
    #[must_use]
    pub fn lacking(&self, token: &SessionToken, snapshot: &Snapshot) -> u64 {
        self.lacking_in(token, PartitionSet::ALL, snapshot)
    }

    /// Like [`Self::lacking`], for some partitions.
    #[must_use]
    pub fn lacking_in(
        &self,
        token: &SessionToken,
        partitions: PartitionSet,
        snapshot: &Snapshot,
    ) -> u64 {
        let vector = |partition| &snapshot.state().partition(partition).vector;
        let writes = token.lacking_in(|id| partitions.contains(id).then(|| vector(id)));
        writes.saturating_add(self.lacking_moments(token, snapshot))
    }

    /// Waits until this node has the session's earlier writes to `partitions`.
    pub(crate) async fn wait_for_writes(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError> {
        if let Some(token) = &session.token
            && !partitions.is_empty()
        {
            self.wait_until(caller, |snapshot| {
                self.lacking_in(token, partitions, snapshot)
            })
            .await?;
        }
        self.make_space(caller, session).await
    }

    /// Makes sure that the token of the response will not be too long. The token names the writes
    /// that this node lacks. It also needs space for a moment, which stands for all other writes,
    /// including the new ones. If there is not enough space, this waits for
    /// the missing writes.
    async fn make_space(&self, caller: &Caller, session: &Session) -> Result<(), ServiceError> {
        let Some(token) = session.token.as_ref().filter(|_| session.is_long) else {
            return Ok(());
        };
        self.wait_until(caller, |snapshot| {
            let state = snapshot.state();
            let lacking = token.lacking(|partition| &state.partition(partition).vector);
            if lacking == 0 {
                return 0;
            }
            let mut left = token.clone();
            left.forget(|partition| &state.partition(partition).vector);
            let is_short = left.to_text().len() <= MAX_CHARS_LACKING;
            if is_short { 0 } else { lacking }
        })
        .await
    }

    /// Returns 1 if the token has a moment that this node does not fully hold, or does not know
    /// yet. The first such moment ends the search, because a forged token can have many.
    fn lacking_moments(&self, token: &SessionToken, snapshot: &Snapshot) -> u64 {
        let positions = self.local.checkpoints.positions();
        let lacks = |moment: Moment| !positions.is_stored(snapshot, moment).unwrap_or(false);
        u64::from(token.moments().any(lacks))
    }

    /// Returns true if this node's clock has not reached `time`, but that of a member may have.
    fn is_near_future(&self, time: Timestamp) -> bool {
        time > self
            .local
            .store
            .clock()
            .max(Timestamp::from_unix_ms(self.local.now_ms()))
            && time <= self.latest_member_time()
    }

    fn latest_member_time(&self) -> Timestamp {
        Timestamp::from_unix_ms(self.local.now_ms() + self.max_session_lead_ms)
    }

    /// Orders the writes of a request that allows hints after those of `session`. A hint has no
    /// dot, so only the time of the token can do that.
    ///
    /// A client can invent that time, and the clock decides between the writes of all clients. So
    /// only a client that may write all data moves the clock. Any other waits for it.
    pub async fn reach_session_time(
        &self,
        caller: &Caller,
        session: &Session,
    ) -> Result<(), ServiceError> {
        let allows_hints = caller.tracker().map(WriteTracker::concern) == Some(WriteConcern::Any);
        let time = session.token.as_ref().and_then(SessionToken::time);
        let Some(time) = time.filter(|_| allows_hints) else {
            return Ok(());
        };
        let is_writer = caller
            .grant()
            .is_none_or(|grant| grant.role() >= Role::Write);
        if is_writer && matches!(caller.scope(), Scope::All) {
            self.local
                .store
                .observe(time.min(self.latest_member_time()));
            return Ok(());
        }
        // Hints are ordered by whole milliseconds.
        let time = Timestamp::from_unix_ms(time.unix_ms());
        self.wait_until(caller, |_| u64::from(self.is_near_future(time)))
            .await
    }

    /// Returns the token of the session after `writes`. If it gets too long, one moment stands for
    /// everything that this node holds now.
    pub async fn token_after(
        &self,
        caller: &Caller,
        session: Session,
        writes: Receipts,
    ) -> Result<String, ServiceError> {
        let mut token = session.token.unwrap_or_default();
        for ((partition, replica), seq) in writes.last_writes {
            token.insert(partition, Dot::new(replica, seq));
        }
        if let Some(clock) = writes.clock {
            token.observe(clock);
        }
        match token.to_short_text() {
            Some(text) => Ok(text),
            None => self.shorten(caller, token).await,
        }
    }

    fn shorten<'a>(
        &'a self,
        caller: &'a Caller,
        mut token: SessionToken,
    ) -> BoxFuture<'a, Result<String, ServiceError>> {
        Box::pin(async move {
            self.local.checkpoints
            .shorten(&mut token)
            .await
            .map_err(|error| {
                ServiceError::Unavailable(format!(
                    "the writes have happened, but their session token cannot be stored: {error}"
                ))
            })?;
            // The token must survive the loss of as many disks as its writes do.
            confirm_system_writes(&self.local, caller, PartitionId::checkpoints());
            Ok(token.to_text())
        })
    }
}

/// Limits how often this node asks its peers for new writes.
#[derive(Default)]
struct SyncThrottle {
    last_request: Option<Instant>,
    /// On a leaf: the last request and the backoff of each user, so that invented tokens
    /// slow down nobody else. Clients without a limit share the entry of `None`.
    backoffs: BTreeMap<Option<GrantId>, (Instant, Backoff)>,
}

impl SyncThrottle {
    /// Returns true if the node may ask its peers for `user`, and notes that it does.
    fn try_request(&mut self, user: Option<GrantId>, is_leaf: bool, now: Instant) -> bool {
        let is_early = self
            .last_request
            .is_some_and(|last| now < last + SYNC_REQUEST_PERIOD);
        let own = self.backoffs.get(&user);
        if is_early || own.is_some_and(|(last, backoff)| now < *last + backoff.delay()) {
            return false;
        }
        self.last_request = Some(now);
        if is_leaf {
            self.backoffs
                .retain(|_, (last, _)| now < *last + BACKOFF_RESET_AFTER);
            self.backoffs
                .entry(user)
                .and_modify(|(last, backoff)| {
                    *last = now;
                    backoff.next_delay();
                })
                .or_insert((now, Backoff::new(SYNC_REQUEST_PERIOD, MAX_LEAF_SYNC_PERIOD)));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_who_waits_in_vain_does_not_slow_down_the_others() {
        let mut throttle = SyncThrottle::default();
        let [ann, eve] = [1, 2].map(|id| Some(GrantId::User(id)));
        let start = Instant::now();
        let mut request =
            |user, tick: u32| throttle.try_request(user, true, start + SYNC_REQUEST_PERIOD * tick);
        assert_eq!((0..100).filter(|tick| request(eve, *tick)).count(), 7);
        assert!(request(ann, 100));
        assert!(request(None, 101));
    }
}
