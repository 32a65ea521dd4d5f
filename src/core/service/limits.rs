//! Limits the requests that take long, so that only some of each kind run at once.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_cluster::ClusterView;
use tokio::sync::Semaphore;

use crate::{
    Caller,
    fair_semaphore::{FairPermit, FairSemaphore},
};

/// The maximum number of reads that wait for counters at once.
const MAX_WAITING_FOR_COUNTERS: usize = 2_048;
/// The maximum number of requests that may wait at once for writes of their sessions.
const MAX_WAITING_REQUESTS: usize = 512;
/// The time between two questions to the peers while requests wait.
pub(crate) const SYNC_REQUEST_PERIOD: Duration = Duration::from_millis(50);

/// The permits for requests that take long.
pub(crate) struct Limits {
    /// For requests that wait for writes from other nodes.
    pub(crate) sessions: SessionWaiters,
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
            sessions: SessionWaiters::default(),
            counters: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            bundle_imports: Semaphore::new(1),
            backups: Arc::new(Semaphore::new(1)),
        }
    }
}

/// The requests that wait for writes from other nodes.
#[derive(Debug)]
pub(super) struct SessionWaiters {
    permits: FairSemaphore,
    last_request: Mutex<Option<Instant>>,
}

impl Default for SessionWaiters {
    fn default() -> Self {
        Self {
            permits: FairSemaphore::new(MAX_WAITING_REQUESTS),
            last_request: Mutex::default(),
        }
    }
}

impl SessionWaiters {
    /// Returns a permit to wait, unless too many requests do.
    pub(crate) fn try_acquire(&self, caller: &Caller) -> Option<FairPermit> {
        self.permits.try_acquire(caller)
    }

    /// Asks the peers for new writes, once for all waiting requests.
    pub(super) fn request_sync(&self, cluster: &dyn ClusterView) {
        let mut last_request = self
            .last_request
            .lock()
            .expect("no holder of the lock panics");
        if last_request.is_none_or(|last_request| last_request.elapsed() >= SYNC_REQUEST_PERIOD) {
            *last_request = Some(Instant::now());
            cluster.probe_peers();
        }
    }
}
