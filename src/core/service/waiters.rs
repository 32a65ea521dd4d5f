//! Limits the requests that wait for writes from other nodes.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use grapevine_cluster::ClusterView;

use crate::{
    Caller,
    fair_semaphore::{FairPermit, FairSemaphore},
};

/// The maximum number of requests that may wait at once for writes of their sessions.
const MAX_WAITING_REQUESTS: usize = 512;
/// The time between two questions to the peers while requests wait.
pub(crate) const SYNC_REQUEST_PERIOD: Duration = Duration::from_millis(50);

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
