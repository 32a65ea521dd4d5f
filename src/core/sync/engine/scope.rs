//! The scope of sync with a peer: the partitions that the two nodes exchange.
//!
//! Without a layout, these are all partitions. `shards::scope` has the rules for a layout.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet, Root};

use super::{Engine, View, view::root_digest};
use crate::ShardStatus;

impl Engine {
    /// Returns the status that a node has reported since it connected.
    pub(super) fn reported_status(&self, replica: ReplicaId) -> Option<ShardStatus> {
        let stored = self.reports.stored.get(&replica);
        let report = &stored.filter(|stored| !stored.is_outdated)?.report;
        Some(report.shards.as_ref()?.status)
    }

    /// Returns true if neither this node nor the peer has a layout.
    fn is_unsharded(&self, replica: ReplicaId) -> bool {
        self.shards.layout.is_none() && self.reported_status(replica).is_none()
    }

    /// Returns the partitions that this node and a peer compare.
    pub(super) fn scope(&self, replica: ReplicaId) -> PartitionSet {
        if self.is_unsharded(replica) {
            self.shards.inventory.present
        } else {
            self.sharded_scope(replica)
        }
    }

    /// Returns the root digest over the partitions that this node and a peer compare.
    pub(super) fn shared_root(&self, view: &dyn View, replica: ReplicaId) -> Root {
        root_digest(view, self.scope(replica))
    }

    /// Returns true if this node takes data of a present partition from a peer.
    pub(super) fn accepts_from(&self, replica: ReplicaId, partition: PartitionId) -> bool {
        self.scope(replica).contains(partition) && !self.shards.releasing.contains(partition)
    }

    /// Returns true if this node answers a peer's request for data of a partition. A peer that gets
    /// no response learns the reason from our report, or from the member list.
    pub(super) fn serves(&self, replica: ReplicaId, partition: PartitionId) -> bool {
        let is_whole = self.shards.inventory.present.contains(partition)
            || !self.config.rules.serves_whole_partitions;
        let has_our_layout =
            || self.matching_status(replica).is_some() && !self.is_excluded(self.config.store);
        PartitionSet::SYSTEM.contains(partition)
            || (is_whole && (self.is_unsharded(replica) || has_our_layout()))
    }
}
