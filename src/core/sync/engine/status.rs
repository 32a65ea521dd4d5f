//! The status that the engine reports to the layers above.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;
use serde::{Deserialize, Serialize};

use super::Backlog;

/// The newest signs that a node still runs, although it has no connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastContact {
    /// The time of its newest report by its own clock, in milliseconds since 1970.
    pub reported_unix_ms: Option<u64>,
    /// See [`PeerStatus::bundle`].
    pub bundle: Option<BundleLiveness>,
}

/// The state of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub struct PeerStatus {
    /// The replica id of its incarnation.
    pub replica: ReplicaId,
    /// True if it has a connection to this node.
    pub up: bool,
    /// The nodes between this node and it, the nearest first. `None` if it is not reachable.
    pub relays: Option<Vec<ReplicaId>>,
    /// True if the root digest that it last reported equals ours now. With a layout, only the
    /// partitions that both nodes have count.
    pub agrees: bool,
    /// False if another reachable replica of one of its partitions has reported other data. The
    /// reports of nodes that share no partition with this one are current only during a poll.
    pub replicas_agree: bool,
    /// True if it has answered a probe on its present connection.
    pub has_compared: bool,
    /// The writes that only one side has, by its last report; `None` if it has not reported yet.
    pub backlog: Option<Backlog>,
    /// The estimated time until the backlog is gone, in milliseconds; `None` while it does not
    /// shrink.
    pub remaining_ms: Option<u64>,
    /// True if it is reachable, and its backlog has not shrunk for
    /// [`STALLED_AFTER_MS`](super::STALLED_AFTER_MS), or if a rejoin from it has failed.
    pub is_stalled: bool,
    /// True if it is reachable, and has damaged entities of which none of its peers has a copy.
    pub lacks_copy: bool,
    /// If it is reachable and lacks an old write of this node: a lower bound for the age of that
    /// write, in milliseconds. A write is old when its report is overdue, after about two minutes.
    pub behind_ms: Option<u64>,
    /// The number of partitions that this node fetches from it now, or knows that it has to fetch.
    pub pending: usize,
    /// The number of those that lack only bulk data from a metered link.
    pub pending_bulk: usize,
    /// The time since it was last reachable, in milliseconds; `None` if it never was since the
    /// start of this node.
    pub last_heard_ms: Option<u64>,
    /// Its state in the newest bundle, unless it has been reachable since that was made.
    pub bundle: Option<BundleLiveness>,
}

impl PeerStatus {
    /// Returns true if connections lead from this node to it.
    #[must_use]
    pub const fn is_reachable(&self) -> bool {
        self.relays.is_some()
    }
}

/// Why a member blocks garbage collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BlockCause {
    /// It is away and lacks writes. Or it has not reported its vectors since it last connected, or
    /// since this node started.
    Silent,
    /// It has writes whose predecessors are still missing, or damaged entities.
    Open,
    /// It has writes that this node does not have yet.
    Ahead,
    /// It may not know yet that a member was evicted, and could still accept data from that member.
    UnawareOfEviction,
    /// It is reachable, and has lacked writes of this node for a while. Or it has another layout,
    /// or has not bootstrapped its partitions yet.
    Behind,
    /// It is this node: it has seeds, but has met no member since its start.
    Unmet,
}

impl BlockCause {
    /// The name in the API and in the metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Open => "open",
            Self::Ahead => "ahead",
            Self::UnawareOfEviction => "unwarned",
            Self::Behind => "behind",
            Self::Unmet => "unmet",
        }
    }
}

/// A member that blocks garbage collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockedBy {
    /// The incarnation that blocks. It is this node itself for [`BlockCause::Unmet`].
    pub replica: ReplicaId,
    /// The state of the member that makes garbage collection wait, for example that it is away.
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
    /// The incarnation of the peer whose copy differs from ours.
    pub peer: ReplicaId,
    /// The partition whose digests differ although its version vectors are equal.
    pub partition: PartitionId,
    /// How long it has differed, in milliseconds.
    pub lasted_ms: u64,
}

/// The state of a member according to bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BundleLiveness {
    /// The export time of the newest bundle from this member, or from a node that could reach it
    /// (milliseconds since 1970-01-01T00:00:00Z, by the clock of the exporter).
    pub exported_unix_ms: u64,
    /// How many writes of our incarnation the member had, by its last report.
    pub acknowledged: u64,
}
