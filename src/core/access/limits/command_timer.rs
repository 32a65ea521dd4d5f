//! Limits the CPU time of work that cannot be split into turns, such as a transaction.
//!
//! The size of the data does not bound that time: a command can name one key thousands of times,
//! and each read of it can skip many deletions.

use std::time::Duration;

use cpu_time::ThreadTime;
use grapevine_model::Scope;

const MAX_TIME: Duration = Duration::from_millis(200);

/// Measures the steps of one command. They must run on one thread, without an `await` between them.
#[derive(Debug, Default)]
pub struct CommandTimer {
    /// The CPU time of the thread before the first step.
    start: Option<Duration>,
}

impl CommandTimer {
    /// Gives a command that has begun more time.
    pub fn extend(&mut self, time: Duration) {
        self.start = self.start.map(|start| start + time);
    }

    /// Returns true if a client with `scope` may not begin another step. The first call starts the
    /// timer, so one step always runs.
    pub fn is_over(&mut self, scope: &Scope) -> bool {
        if !scope.is_limited() {
            return false;
        }
        let now = ThreadTime::now().as_duration();
        now.saturating_sub(*self.start.get_or_insert(now)) > MAX_TIME
    }
}
