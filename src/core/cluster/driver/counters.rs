//! The counters of the driver, from the start of the node.

use crate::transport::TrafficTotals;

/// The counts at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriverTotals {
    /// The traffic of all links.
    pub traffic: TrafficTotals,
    /// Successful handshakes.
    pub handshakes: u64,
    /// Connections refused at the handshake, of peers and of strangers.
    pub refusals: u64,
    /// Peers that were disconnected because they broke the protocol.
    pub disconnects: u64,
    /// How often two complete partitions with equal vectors had different digests.
    pub divergences: u64,
    /// Pages read for peers.
    pub pages_served: u64,
    /// Pages that were not sent, because too many were waiting or because of an error.
    pub pages_dropped: u64,
    /// Probes sent.
    pub probes: u64,
    /// Responses to probes that had the summaries of all partitions.
    pub summaries: u64,
    /// Pages requested from peers.
    pub pulls: u64,
    /// Operations from peers that the store committed.
    pub steps_applied: u64,
    /// Operations from peers that the store could not commit.
    pub steps_failed: u64,
    /// Garbage collection steps that deleted something.
    pub collections: u64,
    /// Entities with damaged rows, found by the scrub or while they were read for a peer.
    pub damaged: u64,
    /// Background work on the store that was put off because the queue was full.
    pub tasks_dropped: u64,
    /// Gossip messages that were too large for a datagram and were sent over links.
    pub carried: u64,
}
