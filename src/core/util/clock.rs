//! The wall clock as a parameter. Only this module asks the operating system for the time of day.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use crate::mutex::lock;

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

/// A clock that can follow another node. It adds an offset, and leaves the machine's clock alone.
pub struct AdjustableClock {
    machine: Arc<dyn WallClock>,
    adjustment: Mutex<Option<Adjustment>>,
}

#[derive(Clone, Copy)]
struct Adjustment {
    at: Instant,
    unix_ms: u64,
    offset_ms: i64,
}

impl AdjustableClock {
    /// Returns a clock without an offset.
    #[must_use]
    pub fn new(machine: Arc<dyn WallClock>) -> Self {
        Self {
            machine,
            adjustment: Mutex::default(),
        }
    }

    /// Makes this clock show `unix_ms` now.
    pub fn set(&self, unix_ms: u64) {
        let offset_ms = unix_ms.wrapping_sub(self.machine.unix_ms()).cast_signed();
        *lock(&self.adjustment) = Some(Adjustment {
            at: Instant::now(),
            unix_ms,
            offset_ms,
        });
    }

    /// Returns how far this clock is ahead of that of the machine.
    #[must_use]
    pub fn offset_ms(&self) -> i64 {
        self.offset_at(self.machine.unix_ms())
    }

    /// Somebody may correct the machine's clock later. So the offset applies only while it leads
    /// closer to the time that the monotonic clock suggests.
    fn offset_at(&self, machine_ms: u64) -> i64 {
        let Some(Adjustment {
            at,
            unix_ms,
            offset_ms,
        }) = *lock(&self.adjustment)
        else {
            return 0;
        };
        let expected_ms = u128::from(unix_ms) + at.elapsed().as_millis();
        let error =
            |offset_ms| expected_ms.abs_diff(machine_ms.saturating_add_signed(offset_ms).into());
        if error(offset_ms) < error(0) {
            offset_ms
        } else {
            0
        }
    }
}

impl WallClock for AdjustableClock {
    fn unix_ms(&self) -> u64 {
        let machine_ms = self.machine.unix_ms();
        machine_ms.saturating_add_signed(self.offset_at(machine_ms))
    }
}

impl fmt::Debug for AdjustableClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdjustableClock").finish_non_exhaustive()
    }
}
