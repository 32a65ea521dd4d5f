//! Confirmed time: a time that has surely passed, whatever the clock of this node shows.
//!
//! It is the last time with which another hub agreed, plus the running time of this node since
//! then. Deletion by age goes by it, so a wrong clock deletes nothing (invariant 41). It stands
//! still while the node is off, which only delays deletions.
//!
//! This module is pure: the caller passes both clocks. All values are in milliseconds.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::hash::BuildHasher;

/// This part of the running time does not count, because a quartz can be that much too fast.
const DRIFT_DIVISOR: u64 = 10_000;
/// A wall clock this close to confirmed time counts as right.
const TOLERANCE_MS: u64 = 60_000;

/// A confirmed time of day, and the value of the monotonic clock at that moment.
#[derive(Clone, Copy, Debug, Hash)]
pub struct ConfirmedTime {
    unix_ms: u64,
    monotonic_ms: u64,
    /// False if it lacks a period of unknown length, such as that between two runs.
    is_exact: bool,
}

/// The possible error of the time that a request gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeUncertainty {
    /// The true time may be this much earlier.
    pub earlier_ms: u64,
    /// The true time may be this much later.
    pub later_ms: u64,
    /// Set if the true time may be later by any amount, because the node was off. Only times with
    /// the same number can then be compared.
    pub timeline: Option<u64>,
}

impl ConfirmedTime {
    /// Another hub agrees that the time is `unix_ms`.
    #[must_use]
    pub const fn exactly(unix_ms: u64, monotonic_ms: u64) -> Self {
        Self {
            unix_ms,
            monotonic_ms,
            is_exact: true,
        }
    }

    /// The time `unix_ms` has passed. It comes from an earlier run, or from a bundle.
    #[must_use]
    pub const fn at_least(unix_ms: u64, monotonic_ms: u64) -> Self {
        Self {
            is_exact: false,
            ..Self::exactly(unix_ms, monotonic_ms)
        }
    }

    /// Returns the confirmed time at `monotonic_ms`.
    #[must_use]
    pub const fn unix_ms(self, monotonic_ms: u64) -> u64 {
        let running_ms = monotonic_ms.saturating_sub(self.monotonic_ms);
        self.unix_ms
            .saturating_add(running_ms - running_ms / DRIFT_DIVISOR)
    }

    /// Returns the time at which this one was confirmed.
    pub(crate) const fn start_ms(self) -> u64 {
        self.unix_ms
    }

    /// Returns true if more time has passed until `unix_ms` than a slow quartz can explain.
    pub(crate) const fn lags_behind(self, unix_ms: u64, monotonic_ms: u64) -> bool {
        let running_ms = monotonic_ms.saturating_sub(self.monotonic_ms);
        let elapsed_ms = unix_ms.saturating_sub(self.unix_ms);
        elapsed_ms > running_ms + running_ms / DRIFT_DIVISOR + TOLERANCE_MS
    }

    /// Returns the time for a request of a client. A wall clock behind confirmed time is wrong, and
    /// would make new data look old. One that is ahead may be right, because the node was off.
    #[must_use]
    pub fn request_ms(self, wall_ms: u64, monotonic_ms: u64) -> u64 {
        wall_ms.max(self.unix_ms(monotonic_ms))
    }

    /// Returns how far the true time may be from `request_ms`. Each run needs its own `hasher`.
    #[must_use]
    pub fn uncertainty(
        self,
        request_ms: u64,
        monotonic_ms: u64,
        hasher: &impl BuildHasher,
    ) -> TimeUncertainty {
        let confirmed_ms = self.unix_ms(monotonic_ms);
        let ahead_ms = request_ms.saturating_sub(confirmed_ms);
        TimeUncertainty {
            earlier_ms: if ahead_ms > TOLERANCE_MS { ahead_ms } else { 0 },
            later_ms: confirmed_ms.saturating_sub(request_ms),
            timeline: (!self.is_exact).then(|| hasher.hash_one(self)),
        }
    }
}
