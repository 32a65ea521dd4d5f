//! Slows the writer down during a flush, so that the active memtable lasts until the flush ends.
//!
//! A full memtable stops all writes, often for a second. Short pauses before many commits take the
//! same time in total, but no client waits long.

use std::time::Duration;

/// The fill level of a full memtable. The unit is so fine that a small commit gets a small pause.
pub(super) const FULL: u32 = 10_000;

/// Writes up to this fill level never wait.
const FREE_LEVEL: u32 = FULL / 10;

/// Limits the harm of a wrong estimate, for example after the disk has hung.
const MAX_PAUSE: Duration = Duration::from_millis(100);

const PAUSE_STEP: Duration = Duration::from_micros(100);

/// Computes the pauses from the duration of recent flushes.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    expected_flush: Duration,
}

impl Pacer {
    /// Notes the duration of a flush. The estimate falls slowly, because the small flush of an idle
    /// moment says little about the next full one.
    pub(super) fn record_flush(&mut self, duration: Duration) {
        self.expected_flush = duration.max(self.expected_flush * 3 / 4);
    }

    /// Returns the pause before a commit, if the flush has run for `elapsed` and the active
    /// memtable is filled to `level`.
    pub(super) fn pause(&self, level: u32, elapsed: Duration) -> Duration {
        let level = level.min(FULL);
        // The memtable fills evenly, and also lasts for a flush that takes a third longer.
        let due = self.expected_flush * 3 / 2 * level.saturating_sub(FREE_LEVEL) / FULL;
        due.saturating_sub(elapsed)
            .max(min_pause(level))
            .min(MAX_PAUSE)
    }
}

/// Returns the pause for a flush that takes longer than expected, such as the first one. It grows
/// slowly from a half on, and steeply near the end.
fn min_pause(level: u32) -> Duration {
    let above_half = (level * 100 / FULL).saturating_sub(50);
    let near_end = above_half.saturating_sub(25);
    PAUSE_STEP * (above_half + near_end * near_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_flushes(seconds: &[u64]) -> Pacer {
        let mut pacer = Pacer::default();
        for seconds in seconds {
            pacer.record_flush(Duration::from_secs(*seconds));
        }
        pacer
    }

    #[test]
    fn the_memtable_of_a_fast_writer_lasts_as_long_as_a_recent_flush() {
        for pacer in [after_flushes(&[4]), after_flushes(&[4, 0])] {
            let mut elapsed = Duration::ZERO;
            for level in (0..FULL).step_by(100) {
                let pause = pacer.pause(level, elapsed);
                assert!(pause < MAX_PAUSE);
                elapsed += pause;
            }
            assert!(elapsed >= Duration::from_secs(4));
        }
    }

    #[test]
    fn a_slow_writer_does_not_wait() {
        let pause = after_flushes(&[4]).pause(FULL / 2, Duration::from_secs(3));
        assert_eq!(pause, Duration::ZERO);
    }

    #[test]
    fn pauses_stay_short_after_the_disk_has_hung() {
        let pacer = after_flushes(&[3_600]);
        assert_eq!(pacer.pause(FREE_LEVEL, Duration::ZERO), Duration::ZERO);
        assert_eq!(pacer.pause(u32::MAX, Duration::ZERO), MAX_PAUSE);
    }
}
