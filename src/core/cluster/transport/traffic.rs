//! Counts of what links send and receive.

use std::{
    ops::AddAssign,
    sync::{Mutex, MutexGuard},
};

use grapevine_telemetry::counters;

use crate::mutex::lock;

/// Counts of what links sent and received, since the start of the node.
#[derive(Debug, Default)]
pub struct Traffic(Mutex<TrafficTotals>);

counters! {
    /// [`Traffic`] at one moment.
    pub struct TrafficTotals {
        /// Bytes received from peers. They are counted compressed, with headers and keep-alives.
        pub bytes_in: u64 => "grapevine_sync_received_bytes",
        /// Bytes sent to peers. They are counted compressed, with headers and keep-alives.
        pub bytes_out: u64 => "grapevine_sync_sent_bytes",
        /// Messages received from peers.
        pub frames_in: u64 => "grapevine_sync_received_messages",
        /// Messages sent to peers.
        pub frames_out: u64 => "grapevine_sync_sent_messages",
        /// Pushes that were dropped because a peer's queue was full; the peer pulls them later.
        pub pushes_dropped: u64 => "grapevine_sync_pushes_dropped",
        /// Times that a peer's queue for pushes became full.
        pub fell_behind: u64 => "grapevine_sync_fell_behind",
        /// Replies that were dropped because a peer's queue was full.
        pub replies_dropped: u64 => "grapevine_sync_replies_dropped",
    }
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
        lock(&self.0)
    }
}
