//! Limits the requests that take long, so that only some of each kind run at once.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    thread::available_parallelism,
    time::{Duration, Instant},
};

use grapevine_cluster::ClusterView;
use grapevine_model::GrantId;
use grapevine_util::{backoff::Backoff, mutex::lock};
use tokio::sync::Semaphore;

use crate::{
    Caller,
    access::{FairPermit, FairSemaphore},
    read::long_read::LongReads,
};

/// The maximum number of reads that wait for counters at once.
const MAX_WAITING_FOR_COUNTERS: usize = 2_048;
/// The maximum number of requests that may wait at once for writes of their sessions.
const MAX_WAITING_REQUESTS: usize = 512;
/// The maximum number of pages of changes that a replica reads at once.
const MAX_CHANGE_READS: usize = 4;
/// The maximum number of threads on which a replica reads rows for other nodes.
const MAX_ROW_READS: usize = 16;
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
    /// For reads that wait for a counter to reach a value.
    pub(crate) counters: FairSemaphore,
    /// Allows one import of a bundle at a time.
    pub(crate) bundle_imports: Semaphore,
    /// Allows one backup at a time, because each pins a snapshot.
    pub(crate) backups: Arc<Semaphore>,
    /// For lists, and other reads that block.
    pub(crate) long_reads: Arc<LongReads>,
    /// For the changes that other nodes request. So long lists do not delay live streams.
    pub(crate) change_reads: Arc<Semaphore>,
    /// For the rows that other nodes request.
    pub(crate) row_reads: Arc<Semaphore>,
    /// For the threads that prepare the commands of batches: one for each core.
    pub(crate) preparations: Arc<Semaphore>,
}

impl Default for Limits {
    fn default() -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self {
            sessions: FairSemaphore::new(MAX_WAITING_REQUESTS),
            sync_throttle: Mutex::default(),
            counters: FairSemaphore::new(MAX_WAITING_FOR_COUNTERS),
            bundle_imports: Semaphore::new(1),
            backups: Arc::new(Semaphore::new(1)),
            long_reads: Arc::new(LongReads::new(cores)),
            change_reads: Arc::new(Semaphore::new(MAX_CHANGE_READS)),
            row_reads: Arc::new(Semaphore::new(MAX_ROW_READS)),
            preparations: Arc::new(Semaphore::new(cores)),
        }
    }
}

/// Limits how often this node asks its peers for new writes.
#[derive(Default)]
struct SyncThrottle {
    last_request: Option<Instant>,
    /// On a metered node: the last request and the backoff of each user, so that invented tokens
    /// slow down nobody else. Clients without a limit share the entry of `None`.
    backoffs: BTreeMap<Option<GrantId>, (Instant, Backoff)>,
}

impl SyncThrottle {
    /// Returns true if the node may ask its peers for `user`, and notes that it does.
    fn try_request(&mut self, user: Option<GrantId>, is_metered: bool, now: Instant) -> bool {
        let is_early = self
            .last_request
            .is_some_and(|last| now < last + SYNC_REQUEST_PERIOD);
        let own = self.backoffs.get(&user);
        if is_early || own.is_some_and(|(last, backoff)| now < *last + backoff.delay()) {
            return false;
        }
        self.last_request = Some(now);
        if is_metered {
            self.backoffs
                .retain(|_, (last, _)| now < *last + BACKOFF_RESET_AFTER);
            self.backoffs
                .entry(user)
                .and_modify(|(last, backoff)| {
                    *last = now;
                    backoff.next_delay();
                })
                .or_insert((
                    now,
                    Backoff::new(SYNC_REQUEST_PERIOD, MAX_METERED_SYNC_PERIOD),
                ));
        }
        true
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
        let is_metered = cluster
            .driver()
            .is_some_and(|driver| driver.local().metered);
        let user = caller.and_then(Caller::user_id);
        if lock(&self.sync_throttle).try_request(user, is_metered, Instant::now()) {
            cluster.probe_peers();
        }
    }

    /// Notes that the writes for which a client has waited did exist. A visitor could cause that
    /// with its own counts, so public tokens are left out.
    pub(crate) fn reset_backoff(&self, caller: &Caller) {
        if !caller.is_public() {
            lock(&self.sync_throttle).backoffs.remove(&caller.user_id());
        }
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
