//! Counts of what links send and receive.

use std::{
    ops::AddAssign,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Counts of what links sent and received, since the start of the node.
#[derive(Debug, Default)]
pub struct Traffic(Mutex<TrafficTotals>);

/// [`Traffic`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    /// Bytes received, compressed, with headers and keep-alives.
    pub bytes_in: u64,
    /// Bytes sent, compressed, with headers and keep-alives.
    pub bytes_out: u64,
    /// Messages received.
    pub frames_in: u64,
    /// Messages sent.
    pub frames_out: u64,
    /// Pushes that were dropped because their lane was full or the peer was behind.
    pub pushes_dropped: u64,
    /// How often a peer fell behind.
    pub fell_behind: u64,
    /// Replies that were dropped because their lane was full.
    pub replies_dropped: u64,
}

impl AddAssign for TrafficTotals {
    fn add_assign(&mut self, more: Self) {
        self.bytes_in += more.bytes_in;
        self.bytes_out += more.bytes_out;
        self.frames_in += more.frames_in;
        self.frames_out += more.frames_out;
        self.pushes_dropped += more.pushes_dropped;
        self.fell_behind += more.fell_behind;
        self.replies_dropped += more.replies_dropped;
    }
}

impl Traffic {
    #[cfg(test)]
    pub(crate) fn received(&self, bytes: usize) {
        self.counts().bytes_in += bytes as u64;
    }

    /// Returns the current counts.
    #[must_use]
    pub fn totals(&self) -> TrafficTotals {
        *self.counts()
    }

    pub(super) fn counts(&self) -> MutexGuard<'_, TrafficTotals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
