//! Progress: how fast the backlog between this node and each member shrinks.
//!
//! In a busy cluster, every report lacks the newest writes. So a member is *behind* only if it
//! lacks an old one. This node marks its writes, and sets a new mark when the member has reported
//! them.

use crate::engine::{Now, Snapshot};

/// The writes that this node had at one moment. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct WriteMark {
    pub(super) snapshot: Snapshot,
    pub(super) monotonic_ms: u64,
}

impl WriteMark {
    pub(crate) const fn age_ms(&self, now: Now) -> u64 {
        now.monotonic_ms.saturating_sub(self.monotonic_ms)
    }
}

/// The history of the backlog of one member.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// When the member was last reachable.
    pub(super) reachable_ms: u64,
    /// The backlog at the last measurement.
    backlog: u64,
    /// The number of writes by which the backlog has shrunk, and the time that this took. Both
    /// count only while the member is reachable, and begin again when the backlog is gone or grows.
    drained: u64,
    draining_ms: u64,
    /// How long the member has been reachable without any progress.
    pub(super) idle_ms: u64,
    /// Writes of this node that the member has not all reported yet.
    pub(super) awaited: Option<WriteMark>,
}

impl Progress {
    pub(crate) fn measure(&mut self, backlog: u64, elapsed_ms: u64, has_moved: bool) {
        let shrunk = self.backlog.saturating_sub(backlog);
        if backlog == 0 || backlog / 2 > self.backlog {
            self.drained = 0;
            self.draining_ms = 0;
        } else {
            self.drained = (self.drained.saturating_add(self.backlog)).saturating_sub(backlog);
            self.draining_ms += elapsed_ms;
        }
        let is_idle = backlog > 0 && shrunk == 0 && !has_moved;
        self.idle_ms = if is_idle {
            self.idle_ms + elapsed_ms
        } else {
            0
        };
        self.backlog = backlog;
    }

    /// Returns how long `backlog` takes at the speed so far, in milliseconds.
    pub(crate) fn remaining_ms(&self, backlog: u64) -> Option<u64> {
        if backlog == 0 {
            return Some(0);
        }
        (backlog.saturating_mul(self.draining_ms)).checked_div(self.drained)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_the_speed_so_far() {
        let mut progress = Progress::default();
        progress.measure(1_000, 1_000, false);
        assert_eq!(progress.remaining_ms(1_000), None);
        for backlog in [900, 900, 700, 600] {
            progress.measure(backlog, 1_000, false);
        }
        assert_eq!(progress.remaining_ms(600), Some(6_000));
    }

    #[test]
    fn only_time_without_any_progress_counts_as_idle() {
        let mut progress = Progress::default();
        for (backlog, has_moved, idle_ms) in [
            (5, false, 10),
            (6, false, 20),
            (6, true, 0),
            (6, false, 10),
            (5, false, 0),
        ] {
            progress.measure(backlog, 10, has_moved);
            assert_eq!(progress.idle_ms, idle_ms);
        }
    }
}
