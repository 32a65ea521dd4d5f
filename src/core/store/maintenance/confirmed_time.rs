//! Confirmed time: a time that has surely passed, whatever the clock of this node shows.
//!
//! It is the last time with which another hub agreed, plus the running time of this node since
//! then. Deletion by age goes by it, so a wrong clock deletes nothing (invariant 41). It stands
//! still while the node is off, which only delays deletions.
//!
//! This module is pure: the caller passes both clocks. All values are in milliseconds.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

/// This part of the running time does not count, because a quartz can be that much too fast.
const DRIFT_DIVISOR: u64 = 10_000;
/// A wall clock this close to confirmed time counts as right.
const TOLERANCE_MS: u64 = 60_000;
/// A clock without a battery gains at most this much on confirmed time, while its machine boots.
const MAX_BOOT_MS: u64 = 60 * 60 * 1_000;
/// The longest time for which a node is assumed to have been off.
const MAX_DOWNTIME_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// A confirmed time of day, and the value of the monotonic clock at that moment.
#[derive(Clone, Copy, Debug)]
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

    /// Returns the time for a request of a client. A wall clock behind confirmed time is wrong, and
    /// would make new data look old. One that is ahead may be right, because the node was off.
    #[must_use]
    pub fn request_ms(self, wall_ms: u64, monotonic_ms: u64) -> u64 {
        wall_ms.max(self.unix_ms(monotonic_ms))
    }

    /// Returns how far the true time may be from [`Self::request_ms`]. With `may_stand_still`, the
    /// machine may have no clock battery, and continue with the time at which it stopped.
    #[must_use]
    pub fn uncertainty(
        self,
        wall_ms: u64,
        monotonic_ms: u64,
        may_stand_still: bool,
    ) -> TimeUncertainty {
        let confirmed_ms = self.unix_ms(monotonic_ms);
        let ahead_ms = wall_ms.saturating_sub(confirmed_ms);
        let has_fallen_back = confirmed_ms.saturating_sub(wall_ms) > TOLERANCE_MS;
        let has_stood_still = may_stand_still && ahead_ms < MAX_BOOT_MS;
        let has_lost_time = !self.is_exact && (has_fallen_back || has_stood_still);
        TimeUncertainty {
            earlier_ms: if ahead_ms > TOLERANCE_MS { ahead_ms } else { 0 },
            later_ms: if has_lost_time { MAX_DOWNTIME_MS } else { 0 },
        }
    }
}
