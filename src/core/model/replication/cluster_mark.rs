//! The cluster mark: shows whether a node has met its cluster (invariant 31).
//!
//! The mark is the entry of a reserved replica id in the version vectors of the member list and of
//! the access tokens. It stands for no cells. A node takes over the vector of another node only
//! together with all its data of that partition. So a node that has the mark of the founder also
//! has the members and the tokens, whether they came over a link, in a bundle or in a backup.

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};

use crate::{Claim, Frontier, Op, PartitionId};

/// The mark in one version vector. It only rises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterMark {
    /// No node has started with this store yet, or only a standalone one.
    Missing = 0,
    /// The node has synced only with nodes that have not met their cluster either.
    New = 1,
    /// The node has founded its cluster, or has the partition from a node with this mark.
    Founded = 2,
}

impl ClusterMark {
    /// The reserved replica id. No incarnation has it, because it is no UUID of version 7.
    pub const REPLICA: ReplicaId = ReplicaId::from_bytes([0; 16]);

    /// Reads the mark of a partition.
    #[must_use]
    pub fn read(vector: &VersionVector) -> Self {
        match vector.get(Self::REPLICA).get() {
            0 => Self::Missing,
            1 => Self::New,
            _ => Self::Founded,
        }
    }

    /// Returns the operation that raises the mark of `partition` to this one.
    #[must_use]
    pub fn to_op(self, partition: PartitionId) -> Op {
        let vector = [(Self::REPLICA, Seq::new(self as u64))]
            .into_iter()
            .collect();
        let frontier = Frontier::default();
        Op::from_claim(partition, Claim::Absorb { vector, frontier })
    }
}
