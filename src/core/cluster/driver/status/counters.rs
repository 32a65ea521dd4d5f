//! The counters of the driver, from the start of the node.

use grapevine_telemetry::counters;

use crate::transport::TrafficTotals;

counters! {
    /// The counts at one moment.
    pub struct DriverTotals {
        /// The traffic of all links.
        pub traffic: TrafficTotals,
        /// Successful handshakes with peers.
        pub handshakes: u64 => "grapevine_sync_handshakes",
        /// Moves of this leaf away from a hub that could not store or pass on its writes.
        pub failovers: u64 => "grapevine_leaf_failovers",
        /// Refused handshakes with peers. Strangers count too.
        pub refusals: u64 => "grapevine_sync_refusals",
        /// Refused requests to join, for example with a used or expired invitation.
        pub join_refusals: u64 => "grapevine_join_refusals",
        /// Peers that were disconnected because they broke the protocol.
        pub disconnects: u64 => "grapevine_sync_disconnects",
        /// How often two complete partitions with equal vectors had different digests.
        pub divergences: u64,
        /// Pages of deltas read for peers.
        pub pages_served: u64 => "grapevine_sync_pages_served",
        /// Requested pages that were not sent because a queue was full. Pages that could not be
        /// read count too.
        pub pages_dropped: u64 => "grapevine_sync_pages_dropped",
        /// Probes: times that a peer was asked for its digest.
        pub probes: u64 => "grapevine_sync_rounds",
        /// Responses to probes that had the summaries of all partitions.
        pub summaries: u64,
        /// Pages of deltas requested from peers.
        pub pulls: u64 => "grapevine_sync_pages_pulled",
        /// Writes from peers that the store accepted.
        pub steps_applied: u64 => "grapevine_sync_steps_applied",
        /// Writes from peers that the store could not accept.
        pub steps_failed: u64 => "grapevine_sync_steps_failed",
        /// Garbage collection steps. Only steps that deleted something count.
        pub collections: u64 => "grapevine_collection_steps",
        /// Tasks for the store that were postponed because the queue was full.
        pub tasks_dropped: u64 => "grapevine_sync_tasks_dropped",
        /// Gossip messages that were too large for a datagram and were sent over links.
        pub sent_over_tcp: u64,
    }
}
