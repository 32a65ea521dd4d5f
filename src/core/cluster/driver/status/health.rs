//! The state of the partitions and of the peers, and the alarms.

use grapevine_sync::{
    PeerInfo,
    engine::{Divergence, GcProgress, PeerStatus},
};

/// Counts of events that must never happen, since the node started. A number above 0 is an alarm,
/// even if the damage was repaired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    /// How often the data file was damaged, and was rebuilt.
    pub damaged: u64,
    /// How often a partition differed from a member's copy although both held the same writes.
    pub divergences: u64,
    /// How often a write had the same dot as another write.
    pub clashes: u64,
}

/// The state of the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The progress of garbage collection.
    pub collection: GcProgress,
    /// The partitions that differ from a member's copy. They are being repaired.
    pub divergences: Vec<Divergence>,
    /// The alarms since the start.
    pub alarms: Alarms,
}

/// The state of a peer.
#[derive(Clone, Debug)]
pub struct PeerReport {
    /// Its introduction; `None` while it is down.
    pub info: Option<PeerInfo>,
    /// How far its clock is ahead of ours (negative: behind), in milliseconds; `None` while it is
    /// down.
    pub clock_offset_ms: Option<i64>,
    /// The number of bytes that wait to be sent to it.
    pub waiting_bytes: usize,
    /// Its status in the sync engine.
    pub status: PeerStatus,
}
