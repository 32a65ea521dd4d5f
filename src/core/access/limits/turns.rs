//! Limits the time for which one user occupies a thread.
//!
//! The cost of an operation is known only afterwards. So the node measures it, and lets the next
//! operations of that user wait. The other clients have the thread meanwhile.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_util::mutex::lock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

/// A user rests this many times as long as it has worked, so it gets a third of a thread.
const REST_RATIO: u32 = 2;
/// The longest rest, because a stalled machine makes any operation look expensive.
const MAX_REST: Duration = Duration::from_secs(2);
/// The shortest rest. It earns enough time for a commit of many small writes.
const MIN_REST: Duration = Duration::from_millis(4);

/// The turns of one user for one kind of work.
#[derive(Debug)]
pub struct Turns {
    /// The rest that the user may owe without waiting.
    credit: Duration,
    /// The time at which the user has rested for all its work.
    rested_at: Mutex<Instant>,
    permits: Arc<Semaphore>,
}

impl Turns {
    /// A turn has about `length` of work, by at most `concurrency` operations at a time.
    pub(crate) fn new(length: Duration, concurrency: usize) -> Self {
        Self {
            credit: length * REST_RATIO,
            rested_at: Mutex::new(Instant::now()),
            permits: Arc::new(Semaphore::new(concurrency)),
        }
    }

    /// Waits behind the user's own work.
    pub async fn acquire(&self) -> OwnedSemaphorePermit {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        while let Some(rest) = self.remaining_rest() {
            sleep(rest + MIN_REST).await;
        }
        permit.expect("the semaphore is never closed")
    }

    /// Returns true if the user must rest before its next operation.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.remaining_rest().is_some()
    }

    fn remaining_rest(&self) -> Option<Duration> {
        lock(&self.rested_at).checked_duration_since(Instant::now() + self.credit)
    }

    /// Runs `work`, and charges its time to the user.
    pub fn charge<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        let result = work();
        let end = Instant::now();
        let cost = end.duration_since(start) * (1 + REST_RATIO);
        let mut rested_at = lock(&self.rested_at);
        *rested_at = (start.max(*rested_at) + cost).min(end + self.credit + MAX_REST);
        result
    }

    /// Waits for a turn, runs `work`, and charges the time in which it is polled. It is not delayed
    /// once it has begun, because it may have a lock that other clients need.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        drop(self.acquire().await);
        let mut work = pin!(work);
        poll_fn(|context| self.charge(|| work.as_mut().poll(context))).await
    }
}
