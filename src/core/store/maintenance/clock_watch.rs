//! Detects that the machine was restored to an earlier snapshot while this process ran.
//!
//! The memory is restored with the machine, so nothing in it can show this. The time of day usually
//! shows it: as soon as it is right again, it has jumped against the monotonic clock, which
//! continued from its old value. A sleep of the machine and a manual clock change look the same.
//! They are treated alike, because a new incarnation costs little.
//!
//! Limit: if the time of day is restored too, nothing is detected until somebody corrects it.
//!
//! This module is pure: the caller passes both clocks.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

/// The smallest jump of the time of day against the monotonic clock that counts, in milliseconds. A
/// smaller change is an adjustment.
pub const CLOCK_LEAP_MS: u64 = 5_000;

/// The maximum number of jumps that count within `LEAPS_COUNTED_FOR_MS`. Further jumps are
/// ignored, because a clock that jumps so often does not show that the machine was restored.
pub(crate) const MAX_LEAPS: u32 = 60;

/// The period over which jumps are counted: an hour, in milliseconds.
pub(crate) const LEAPS_COUNTED_FOR_MS: u64 = 3_600_000;

/// Compares the time of day with the monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct ClockWatch {
    /// How far the time of day was ahead of the monotonic clock at the last look, in milliseconds.
    ahead_ms: Option<i128>,
    leapt: bool,
    leaps: u32,
    counted_since_ms: u64,
}

impl ClockWatch {
    /// Compares both clocks, in milliseconds. Call it often, so that the drift between two calls
    /// stays small.
    pub fn sample(&mut self, unix_ms: u64, monotonic_ms: u64) {
        let ahead_ms = i128::from(unix_ms) - i128::from(monotonic_ms);
        let before_ms = self.ahead_ms.replace(ahead_ms);
        let moved_ms = before_ms.map_or(0, |before_ms| before_ms.abs_diff(ahead_ms));
        if moved_ms < u128::from(CLOCK_LEAP_MS) {
            return;
        }
        let counted_ms = monotonic_ms.saturating_sub(self.counted_since_ms);
        if self.leaps == 0 || counted_ms > LEAPS_COUNTED_FOR_MS {
            self.leaps = 0;
            self.counted_since_ms = monotonic_ms;
        }
        if self.leaps < MAX_LEAPS {
            self.leaps += 1;
            self.leapt = true;
        }
    }

    /// Returns true if the time of day has jumped since the last call.
    pub fn take_leap(&mut self) -> bool {
        std::mem::take(&mut self.leapt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_700_000_000_000;

    fn leaps(samples: &[(u64, u64)]) -> usize {
        let mut watch = ClockWatch::default();
        let detected = samples.iter().filter(|(unix_ms, monotonic_ms)| {
            watch.sample(START_MS + unix_ms, *monotonic_ms);
            watch.take_leap()
        });
        detected.count()
    }

    #[test]
    fn a_machine_restored_to_a_snapshot_is_noticed_once() {
        assert_eq!(leaps(&[(0, 0), (50, 50), (60_100, 100), (60_150, 150)]), 1);
        assert_eq!(leaps(&[(100_000, 0), (40_000, 50)]), 1);
    }

    #[test]
    fn a_leap_is_remembered_until_it_is_asked_for() {
        let mut watch = ClockWatch::default();
        for (unix_ms, monotonic_ms) in [(0, 0), (60_000, 50), (60_050, 100)] {
            watch.sample(START_MS + unix_ms, monotonic_ms);
        }
        assert!(watch.take_leap());
        assert!(!watch.take_leap());
    }

    #[test]
    fn drift_and_adjustments_are_no_leaps_and_frequent_leaps_are_limited() {
        let drifting: Vec<_> = (0..1_000_u64)
            .map(|sample| (sample * 55, sample * 50))
            .collect();
        assert_eq!(leaps(&drifting), 0);
        assert_eq!(leaps(&[(0, 0), (CLOCK_LEAP_MS - 1, 0)]), 0);
        // The clock jumps every second, for two hours.
        let leaping: Vec<_> = (0..7_200_u64)
            .map(|sample| (sample * 20_000, sample * 1_000))
            .collect();
        let counted = leaps(&leaping);
        assert!(counted <= 2 * MAX_LEAPS as usize, "{counted}");
    }
}
