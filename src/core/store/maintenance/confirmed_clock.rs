//! Runs the [`ConfirmedTime`] of a store on real clocks, and keeps it across restarts.
//!
//! Its file is not synced to the disk, because an older content only delays deletions.
//!
//! Background writes get the earlier of the clock and confirmed time, so a clock that was ahead has
//! no lasting effect. Requests of clients get the later of the two, so a clock that has fallen back
//! does not make new data look old. The lifetime of an idempotency key begins at confirmed time,
//! and ends as if it had begun at the later of the two. A retry on another node falls into this
//! period, whichever time is right.

use std::{
    hash::RandomState,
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

/// The other members with which a node can compare its clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockPeers {
    /// The node is alone.
    None,
    /// Leaves or ephemeral nodes. The only hub confirms itself, but a client can repeat a request
    /// on one of them. So the hub needs their agreement to date a request.
    NonVoting,
    /// Other hubs.
    Hubs,
}

#[derive(Clone, Copy)]
struct ClockState {
    peers: ClockPeers,
    /// The last time with which one of `peers` has agreed.
    time: ConfirmedTime,
    /// The time of the last message from one of `peers`. No link outlasts a long pause.
    last_contact: ConfirmedTime,
}

/// A clock that shows confirmed time. A new one confirms itself: it shows the wall clock.
pub struct ConfirmedClock {
    wall: Arc<dyn WallClock>,
    started: Instant,
    path: PathBuf,
    state: Mutex<ClockState>,
    /// Gives the timelines of this run their numbers.
    hasher: RandomState,
}

impl ConfirmedClock {
    pub(crate) fn new(wall: Arc<dyn WallClock>, directory: &Path) -> Self {
        Self {
            wall,
            started: Instant::now(),
            path: directory.join(CONFIRMED_TIME_FILE),
            state: Mutex::new(ClockState {
                peers: ClockPeers::None,
                time: ConfirmedTime::at_least(0, 0),
                last_contact: ConfirmedTime::at_least(0, 0),
            }),
            hasher: RandomState::new(),
        }
    }

    /// Continues from the saved time, or without one from `last_write`. Blocks while it reads.
    pub fn resume(&self, last_write: Timestamp) {
        let last_write_ms = last_write.unix_ms().max(EARLIEST_UNIX_MS);
        let (unix_ms, contact_ms): (Option<u64>, u64) =
            small_file::read(&self.path, FORMAT).unwrap_or_default();
        let unix_ms = unix_ms.unwrap_or_else(|| last_write_ms.min(self.wall.unix_ms()));
        *lock(&self.state) = ClockState {
            peers: ClockPeers::Hubs,
            time: ConfirmedTime::at_least(unix_ms, self.monotonic_ms()),
            last_contact: ConfirmedTime::at_least(contact_ms, self.monotonic_ms()),
        };
    }

    /// Saves the time for the next run. Blocks while it writes.
    pub fn save(&self) -> io::Result<()> {
        let unix_ms = self.time().map(|time| time.unix_ms(self.monotonic_ms()));
        let contact_ms = lock(&self.state).last_contact.start_ms();
        small_file::write(&self.path, FORMAT, &(unix_ms, contact_ms))
    }

    /// Follows a change of the members. A clock that has confirmed itself until now stays right.
    pub fn set_peers(&self, peers: ClockPeers) {
        let mut state = lock(&self.state);
        if state.peers != peers && state.peers != ClockPeers::Hubs {
            state.time = ConfirmedTime::exactly(self.wall.unix_ms(), self.monotonic_ms());
        }
        if state.peers == ClockPeers::None {
            state.last_contact = state.time;
        }
        state.peers = peers;
    }

    /// Returns true if the wall clock needs no confirmation, because no other hub exists.
    #[must_use]
    pub fn is_self_confirming(&self) -> bool {
        self.time().is_none()
    }

    /// Records that one of the [`ClockPeers`] agrees that the time is `unix_ms` now.
    pub fn confirm(&self, unix_ms: u64) {
        lock(&self.state).time = ConfirmedTime::exactly(unix_ms, self.monotonic_ms());
    }

    /// Records that the clock of another hub has shown `unix_ms` some time ago.
    pub fn confirm_past(&self, unix_ms: u64) {
        let unix_ms = unix_ms.min(self.wall.unix_ms());
        let monotonic_ms = self.monotonic_ms();
        let mut state = lock(&self.state);
        if state.time.unix_ms(monotonic_ms) < unix_ms {
            state.time = ConfirmedTime::at_least(unix_ms, monotonic_ms);
        }
    }

    /// Records that a message from a peer has arrived. Only the [`ClockPeers`] count.
    pub fn record_contact(&self, is_hub: bool) {
        let now = ConfirmedTime::exactly(self.wall.unix_ms(), self.monotonic_ms());
        let mut state = lock(&self.state);
        if is_hub || state.peers != ClockPeers::Hubs {
            state.last_contact = now;
        }
    }

    /// Returns the time of the last message from a peer; `None` if there is no other member.
    #[must_use]
    pub fn last_contact_ms(&self) -> Option<u64> {
        let state = lock(&self.state);
        (state.peers != ClockPeers::None).then(|| state.last_contact.start_ms())
    }

    /// Returns true if the node was off or paused between the last contact and `unix_ms`.
    #[must_use]
    pub fn has_lost_time(&self, unix_ms: u64) -> bool {
        let last_contact = lock(&self.state).last_contact;
        last_contact.lags_behind(unix_ms, self.monotonic_ms())
    }

    /// Returns how far the true time may be from `request_ms`, the time of a [`RequestClock`].
    #[must_use]
    pub fn uncertainty(&self, request_ms: u64) -> TimeUncertainty {
        let ClockState { peers, time, .. } = *lock(&self.state);
        if peers == ClockPeers::None {
            return TimeUncertainty::default();
        }
        time.uncertainty(request_ms, self.monotonic_ms(), &self.hasher)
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

    /// Returns `None` while the clock confirms itself.
    fn time(&self) -> Option<ConfirmedTime> {
        let state = lock(&self.state);
        (state.peers == ClockPeers::Hubs).then_some(state.time)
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
