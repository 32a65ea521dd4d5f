//! The status that the engine reports to the layers above.

use grapevine_crdt::ReplicaId;
use grapevine_model::PartitionId;

/// The state of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The replica id of its incarnation.
    pub replica: ReplicaId,
    /// True if it is connected.
    pub up: bool,
    /// True if the root digest that it last reported equals ours now.
    pub agrees: bool,
    /// How many of our writes it lacked when it last reported; `None` if it has not reported yet.
    pub lag: Option<u64>,
    /// The number of partitions that this node fetches from it now, or knows that it has to fetch.
    pub pending: usize,
    /// The time since its last message, in milliseconds.
    pub last_heard_ms: u64,
}

/// Why a member blocks garbage collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlockCause {
    /// It is away and lacks writes. Or it has not reported its vectors since it last connected, or
    /// since this node started.
    Silent,
    /// It has writes whose predecessors are still missing.
    Open,
    /// It has writes that this node does not have yet.
    Ahead,
    /// It may not know yet that a member was evicted, and could still accept data from that member.
    Unwarned,
    /// It is connected, and has lacked writes of this node for a while.
    Behind,
    /// It is this node: it has seeds, but has met no member since its start.
    Unmet,
}

/// A member that blocks garbage collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockedBy {
    /// The member.
    pub replica: ReplicaId,
    /// The reason.
    pub why: BlockCause,
    /// How long it has blocked, in milliseconds. For a member that is away, how long it has been
    /// away.
    pub blocked_ms: u64,
}

/// The progress of garbage collection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GcProgress {
    /// The number of partitions in which something was collected.
    pub partitions_collected: u64,
    /// The number of entities with tombstones that can be collected once every member has them.
    pub garbage: u64,
    /// The number of entities with tombstones that are kept because clients may still have to read
    /// them.
    pub remembered: u64,
    /// The approximate size of these tombstones, in bytes.
    pub remembered_bytes: u64,
    /// The members that block garbage collection. Empty if there is nothing to collect.
    pub blocked_by: Vec<BlockedBy>,
}

/// A partition that differs from a peer's copy although both have the same writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The peer.
    pub peer: ReplicaId,
    /// The partition.
    pub partition: PartitionId,
    /// How long it has differed, in milliseconds.
    pub lasted_ms: u64,
}
