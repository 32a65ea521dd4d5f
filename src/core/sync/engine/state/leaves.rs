//! The state that a hub keeps for its leaves, and that a leaf keeps of its hub.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionSet, Root};

use crate::engine::{BlockCause, Snapshot};

/// The result of one cycle of garbage collection at a hub.
#[derive(Debug)]
pub(crate) struct Stability {
    /// The causally stable writes.
    pub(crate) stable: Snapshot,
    /// The partitions in which a member blocks all collection. Their vectors mean nothing.
    pub(crate) blocked: PartitionSet,
    /// The hash of the member list's vector in that cycle.
    pub(crate) member_list: u128,
    /// The members that have blocked for longest.
    pub(crate) blockers: Vec<(ReplicaId, BlockCause)>,
}

/// The last report that a hub has sent to one leaf.
#[derive(Debug)]
pub(crate) struct SentReport {
    pub(crate) sent_ms: u64,
    pub(crate) root: Root,
    pub(crate) catching_up: bool,
    /// The value of `Reports::pulled`.
    pub(crate) pulled: u64,
    /// All open polls.
    pub(crate) polls: Vec<(ReplicaId, u64)>,
    /// The cycle that it told of, and the stable vectors that the leaf has since.
    pub(crate) stability: Option<(Arc<Stability>, Snapshot)>,
}

/// The hub from which a leaf had its last report.
#[derive(Debug)]
pub(crate) struct Hub {
    pub(crate) replica: ReplicaId,
    /// `None` if that report had none, or if it could not be decoded.
    pub(crate) stability: Option<Stability>,
}
