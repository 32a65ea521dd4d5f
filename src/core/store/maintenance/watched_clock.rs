//! The clocks of a store, with a [`ClockWatch`] that every caller updates.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use grapevine_crdt::raw::Timestamp;
use grapevine_util::{clock::WallClock, mutex::lock};

use crate::ClockWatch;

/// The time of day and the monotonic clock.
pub(crate) struct WatchedClock {
    clock: Arc<dyn WallClock>,
    started: Instant,
    watch: Mutex<ClockWatch>,
    /// The greatest logical time that another node sent without data.
    observed: AtomicU64,
}

impl WatchedClock {
    pub(crate) fn new(clock: Arc<dyn WallClock>) -> Self {
        let watched = Self {
            clock,
            started: Instant::now(),
            watch: Mutex::default(),
            observed: AtomicU64::new(0),
        };
        watched.sample();
        watched
    }

    /// Returns the time of day in milliseconds since 1970-01-01T00:00:00Z, and whether it has
    /// jumped since the last call.
    pub(crate) fn unix_ms(&self) -> (u64, bool) {
        let mut watch = lock(&self.watch);
        let unix_ms = self.clock.unix_ms();
        watch.sample(unix_ms, self.monotonic_ms());
        (unix_ms, watch.take_leap())
    }

    /// Compares both clocks.
    pub(crate) fn sample(&self) {
        let mut watch = lock(&self.watch);
        watch.sample(self.clock.unix_ms(), self.monotonic_ms());
    }

    pub(crate) fn observe(&self, time: Timestamp) {
        self.observed.fetch_max(time.as_u64(), Ordering::AcqRel);
    }

    pub(crate) fn observed(&self) -> Timestamp {
        Timestamp::from_u64(self.observed.load(Ordering::Acquire))
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl std::fmt::Debug for WatchedClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WatchedClock").finish_non_exhaustive()
    }
}
