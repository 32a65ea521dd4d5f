//! Limits the requests that take long, so that only some of each kind run at once.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use grapevine_cluster::ClusterView;
use grapevine_util::{backoff::Backoff, mutex::lock};
use tokio::sync::Semaphore;

use crate::{
    Caller,
    access::{FairPermit, FairSemaphore},
};

/// The maximum number of reads that wait for counters at once.
const MAX_WAITING_FOR_COUNTERS: usize = 2_048;
/// The maximum number of requests that may wait at once for writes of their sessions.
const MAX_WAITING_REQUESTS: usize = 512;
/// The time between two questions to the peers while requests wait.
pub(crate) const SYNC_REQUEST_PERIOD: Duration = Duration::from_millis(50);
/// On a metered node, that time doubles up to this limit while the writes do not come.
const MAX_METERED_SYNC_PERIOD: Duration = Duration::from_secs(120);
/// After this time without a question, it is short again.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(300);

/// The permits for requests that take long.
pub(crate) struct Limits {
    /// For requests that wait for writes from other nodes.
    sessions: FairSemaphore,
    /// Limits how often these requests make the node ask its peers.
    sync_throttle: Mutex<SyncThrottle>,
    /// Public tokens have their own, so that a visitor cannot slow down other clients.
    public_sync_throttle: Mutex<SyncThrottle>,
    /// For reads that wait for a counter to reach a value.
    pub(crate) counters: FairSemaphore,
    /// Allows one import of a bundle at a time.
    pub(crate) bundle_imports: Semaphore,
    /// Allows one backup at a time, because each pins a snapshot.
    pub(crate) backups: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            sessions: FairSemaphore::new(MAX_WAITING_REQUESTS),
            sync_throttle: Mutex::default(),
            public_sync_throttle: Mutex::default(),
            counters: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            bundle_imports: Semaphore::new(1),
            backups: Arc::new(Semaphore::new(1)),
        }
    }
}

/// Limits how often this node asks its peers for new writes.
struct SyncThrottle {
    last_request: Option<Instant>,
    backoff: Backoff,
}

impl Default for SyncThrottle {
    fn default() -> Self {
        Self {
            last_request: None,
            backoff: Backoff::new(SYNC_REQUEST_PERIOD, MAX_METERED_SYNC_PERIOD),
        }
    }
}

impl Limits {
    /// Returns a permit to wait, unless too many requests do.
    pub(crate) fn session_permit(&self, caller: &Caller) -> Option<FairPermit> {
        self.sessions.try_acquire(&caller.principal, &caller.source)
    }

    /// Asks the peers for new writes, once for all waiting requests. A client can wait for writes
    /// that do not exist, so a node that pays for each byte asks less and less often.
    pub(crate) fn request_sync(&self, cluster: &dyn ClusterView, caller: Option<&Caller>) {
        let mut throttle = self.throttle(caller);
        let elapsed = throttle
            .last_request
            .map_or(Duration::MAX, |time| time.elapsed());
        if elapsed < throttle.backoff.delay() {
            return;
        }
        let is_metered = cluster
            .driver()
            .is_some_and(|driver| driver.local().metered);
        if is_metered && elapsed < BACKOFF_RESET_AFTER {
            throttle.backoff.next_delay();
        } else {
            throttle.backoff.reset();
        }
        throttle.last_request = Some(Instant::now());
        cluster.probe_peers();
    }

    /// Notes that the writes for which a client has waited did exist. A visitor could cause that
    /// with its own counts, so public tokens are left out.
    pub(crate) fn reset_backoff(&self, caller: &Caller) {
        if !caller.is_public() {
            lock(&self.sync_throttle).backoff.reset();
        }
    }

    fn throttle(&self, caller: Option<&Caller>) -> MutexGuard<'_, SyncThrottle> {
        if caller.is_some_and(Caller::is_public) {
            lock(&self.public_sync_throttle)
        } else {
            lock(&self.sync_throttle)
        }
    }
}
