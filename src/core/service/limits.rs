//! Limits the requests that take long, so that only some of each kind run at once.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use grapevine_cluster::ClusterView;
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
    sync_backoff: Mutex<Option<Backoff>>,
    /// Public tokens have their own, so that a visitor cannot slow down other clients.
    public_sync_backoff: Mutex<Option<Backoff>>,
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
            sync_backoff: Mutex::default(),
            public_sync_backoff: Mutex::default(),
            counters: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            bundle_imports: Semaphore::new(1),
            backups: Arc::new(Semaphore::new(1)),
        }
    }
}

/// The last question to the peers, and the least time until the next.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    last: Instant,
    pause: Duration,
}

impl Limits {
    /// Returns a permit to wait, unless too many requests do.
    pub(crate) fn session_permit(&self, caller: &Caller) -> Option<FairPermit> {
        self.sessions.try_acquire(&caller.principal, &caller.source)
    }

    /// Asks the peers for new writes, once for all waiting requests. A client can wait for writes
    /// that do not exist, so a node that pays for each byte asks less and less often.
    pub(super) fn request_sync(&self, cluster: &dyn ClusterView, caller: Option<&Caller>) {
        let mut backoff = self.backoff(caller);
        let is_metered = || {
            cluster
                .driver()
                .is_some_and(|driver| driver.local().metered)
        };
        let pause = match *backoff {
            Some(Backoff { last, pause }) if last.elapsed() < pause => return,
            Some(Backoff { last, pause })
                if is_metered() && last.elapsed() < BACKOFF_RESET_AFTER =>
            {
                MAX_METERED_SYNC_PERIOD.min(2 * pause)
            }
            Some(_) | None => SYNC_REQUEST_PERIOD,
        };
        let last = Instant::now();
        *backoff = Some(Backoff { last, pause });
        cluster.probe_peers();
    }

    /// Notes that the writes for which a client has waited did exist. A visitor could cause that
    /// with its own counts, so public tokens are left out.
    pub(super) fn reset_backoff(&self, caller: &Caller) {
        if !caller.is_public()
            && let Some(backoff) = &mut *self.backoff(None)
        {
            backoff.pause = SYNC_REQUEST_PERIOD;
        }
    }

    fn backoff(&self, caller: Option<&Caller>) -> MutexGuard<'_, Option<Backoff>> {
        let is_public = caller.is_some_and(Caller::is_public);
        let backoff = if is_public {
            &self.public_sync_backoff
        } else {
            &self.sync_backoff
        };
        backoff.lock().expect("no holder of the lock panics")
    }
}
