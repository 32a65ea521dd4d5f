//! Runs the [`ConfirmedTime`] of a store on real clocks, and keeps it across restarts.
//!
//! Its file is not synced to the disk, because an older content only delays deletions.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Instant,
};

use grapevine_crdt::raw::Timestamp;
use grapevine_util::{clock::WallClock, mutex::lock};

use super::confirmed_time::{ConfirmedTime, TimeUncertainty};
use crate::small_file;

pub(crate) const CONFIRMED_TIME_FILE: &str = "confirmed-time";
const FORMAT: u8 = 1;

/// No right clock shows an earlier time: 2020-01-01T00:00:00Z.
pub const EARLIEST_UNIX_MS: u64 = 1_577_836_800_000;

/// A clock that shows confirmed time. A new one confirms itself: it shows the wall clock.
pub struct ConfirmedClock {
    wall: Arc<dyn WallClock>,
    started: Instant,
    path: PathBuf,
    /// `None` while the clock confirms itself.
    time: Mutex<Option<ConfirmedTime>>,
}

impl ConfirmedClock {
    pub(crate) fn new(wall: Arc<dyn WallClock>, directory: &Path) -> Self {
        Self {
            wall,
            started: Instant::now(),
            path: directory.join(CONFIRMED_TIME_FILE),
            time: Mutex::default(),
        }
    }

    /// Continues from the saved time, or without one from `last_write`. Blocks while it reads.
    pub fn resume(&self, last_write: Timestamp) {
        let last_write_ms = last_write.unix_ms().max(EARLIEST_UNIX_MS);
        let unix_ms = small_file::read(&self.path, FORMAT)
            .unwrap_or_else(|| last_write_ms.min(self.wall.unix_ms()));
        *lock(&self.time) = Some(ConfirmedTime::at_least(unix_ms, self.monotonic_ms()));
    }

    /// Saves the time for the next run. Blocks while it writes.
    pub fn save(&self) -> io::Result<()> {
        small_file::write(&self.path, FORMAT, &self.unix_ms())
    }

    /// With true, the wall clock needs no confirmation, because no other hub exists.
    pub fn set_self_confirming(&self, is_self_confirming: bool) {
        let now = ConfirmedTime::exactly(self.wall.unix_ms(), self.monotonic_ms());
        let mut time = lock(&self.time);
        *time = (!is_self_confirming).then_some(time.unwrap_or(now));
    }

    /// Returns true if the wall clock needs no confirmation.
    #[must_use]
    pub fn is_self_confirming(&self) -> bool {
        lock(&self.time).is_none()
    }

    /// Records that another hub agrees that the time is `unix_ms` now.
    pub fn confirm(&self, unix_ms: u64) {
        if let Some(time) = &mut *lock(&self.time) {
            *time = ConfirmedTime::exactly(unix_ms, self.monotonic_ms());
        }
    }

    /// Records that the clock of another hub has shown `unix_ms` some time ago.
    pub fn confirm_past(&self, unix_ms: u64) {
        let unix_ms = unix_ms.min(self.wall.unix_ms());
        let monotonic_ms = self.monotonic_ms();
        if let Some(time) = &mut *lock(&self.time)
            && time.unix_ms(monotonic_ms) < unix_ms
        {
            *time = ConfirmedTime::at_least(unix_ms, monotonic_ms);
        }
    }

    /// Returns how far the true time may be from that of a [`RequestClock`]. The clock of a leaf
    /// may stand still while the machine is off.
    #[must_use]
    pub fn uncertainty(&self, is_leaf: bool) -> TimeUncertainty {
        self.time().map_or_else(TimeUncertainty::default, |time| {
            time.uncertainty(self.wall.unix_ms(), self.monotonic_ms(), is_leaf)
        })
    }

    pub(crate) fn request_ms(&self, wall_ms: u64) -> u64 {
        self.time().map_or(wall_ms, |time| {
            time.request_ms(wall_ms, self.monotonic_ms())
        })
    }

    /// Returns the time for a write that no client has asked for. It is the earlier of both clocks,
    /// because peers refuse a node that has written in the future.
    pub(crate) fn background_ms(&self) -> u64 {
        self.unix_ms().min(self.wall.unix_ms())
    }

    /// Returns the latest time from which an age may be measured; `None` if any time is trusted.
    pub(crate) fn age_limit(&self) -> Option<Timestamp> {
        let unix_ms = self.time()?.unix_ms(self.monotonic_ms());
        Some(Timestamp::from_unix_ms(unix_ms))
    }

    fn time(&self) -> Option<ConfirmedTime> {
        *lock(&self.time)
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl WallClock for ConfirmedClock {
    fn unix_ms(&self) -> u64 {
        match self.time() {
            Some(time) => time.unix_ms(self.monotonic_ms()),
            None => self.wall.unix_ms(),
        }
    }
}

impl std::fmt::Debug for ConfirmedClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfirmedClock").finish_non_exhaustive()
    }
}

/// The clock for the requests of clients: see [`ConfirmedTime::request_ms`].
#[derive(Debug)]
pub struct RequestClock(pub Arc<ConfirmedClock>);

impl WallClock for RequestClock {
    fn unix_ms(&self) -> u64 {
        self.0.request_ms(self.0.wall.unix_ms())
    }
}
