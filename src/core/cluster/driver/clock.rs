//! The time of the driver, and whether the peers agree with it.
//!
//! A leaf whose clock is off by more than half of `max_clock_skew_ms` takes an offset from its hub.
//! That hub must have proved its key, and must agree with most hubs or be the only one. The offset
//! ends with the process, or when somebody corrects the clock of the machine.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Instant,
};

use grapevine_store::Store;
use grapevine_sync::engine::{Clocks, MAX_CLOCK_AHEAD_MS, Now};
use grapevine_util::clock::{AdjustableClock, WallClock as _};

use super::DriverConfig;
use crate::mutex::lock;

/// The clock of this node, with the samples of the clocks of its peers.
pub struct ClockMonitor {
    pub(super) wall: Arc<AdjustableClock>,
    started: Instant,
    samples: Mutex<Clocks>,
    store: Store,
    max_skew_ms: u64,
    is_leaf: bool,
}

impl ClockMonitor {
    pub(super) fn new(config: &DriverConfig, store: Store, wall: Arc<AdjustableClock>) -> Self {
        Self {
            wall,
            started: Instant::now(),
            samples: Clocks::new(config.max_clock_skew_ms).into(),
            store,
            max_skew_ms: config.max_clock_skew_ms,
            is_leaf: config.local.is_leaf,
        }
    }

    pub(super) fn now(&self) -> Now {
        let elapsed = self.started.elapsed().as_millis();
        Now {
            monotonic_ms: u64::try_from(elapsed).unwrap_or(u64::MAX),
            unix_ms: self.wall.unix_ms(),
        }
    }

    pub(super) fn samples(&self) -> MutexGuard<'_, Clocks> {
        lock(&self.samples)
    }

    /// Sets confirmed time to the wall clock if another hub agrees with it. For the only hub, any
    /// member will do.
    pub(super) fn confirm_time(&self) {
        let now = self.now();
        let clock = self.store.confirmed_clock();
        let samples = self.samples();
        if samples.is_confirmed(now)
            || (clock.is_self_confirming() && samples.agrees_with_non_voter(now))
        {
            clock.confirm(now.unix_ms);
        }
    }

    /// Returns why this hub must accept no writes, if its own clock is wrong. The clients of a leaf
    /// have no other node, so a leaf always accepts them.
    #[must_use]
    pub fn fault(&self) -> Option<String> {
        self.samples().fault(self.now()).filter(|_| !self.is_leaf)
    }

    /// Returns a warning if this leaf uses the time of its hub, because its own clock is wrong.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let offset_ms = self.wall.offset_ms();
        let side = if offset_ms > 0 { "behind" } else { "ahead" };
        (offset_ms.unsigned_abs() > self.max_skew_ms / 2).then(|| {
            format!(
                "the clock of this machine is {} s {side}, so this leaf uses the time of its hub; \
                 correct the clock with NTP",
                offset_ms.unsigned_abs() / 1_000
            )
        })
    }

    /// Returns why peers refuse this node although its clock is right: it `is_alone`, and the store
    /// has timestamps from a clock that was far ahead.
    #[must_use]
    pub fn future_timestamps_error(&self, is_alone: bool) -> Option<String> {
        let now = self.now();
        let stored = self.store.snapshot().state().clock();
        // A clock that has fallen back needs no repair of the data.
        let now_ms = now.unix_ms.max(self.store.confirmed_clock().unix_ms());
        let ahead_ms = stored.unix_ms().saturating_sub(now_ms);
        (ahead_ms > MAX_CLOCK_AHEAD_MS && is_alone && self.samples().are_known(now)).then(|| {
            format!(
                "peers refuse this node: its data has timestamps {ahead_ms} ms ahead of its clock, \
                 written while the clock was wrong; stop the node and run `grapevine repair-clock`"
            )
        })
    }
}
