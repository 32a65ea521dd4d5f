//! The wall clock as a parameter. Only this module asks the operating system for the time of day.

use std::time::{SystemTime, UNIX_EPOCH};

/// A source of the time of day.
pub trait WallClock: Send + Sync + 'static {
    /// Returns the milliseconds since 1970-01-01T00:00:00Z, or 0 before that.
    fn unix_ms(&self) -> u64;
}

/// The clock of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl WallClock for SystemClock {
    fn unix_ms(&self) -> u64 {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}
