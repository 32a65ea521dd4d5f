//! The knowledge that all parts of the engine share: peers, reports, members and the layout.
//!
//! The parts that do the work, such as pulls and garbage collection, get it as a parameter. It does
//! not know them.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};
use uuid::Uuid;

use super::{
    EngineConfig, View,
    membership::{evictions::Evictions, members::Members},
    peers::peer::Peers,
    reports::newest::Reports,
    scopes::{link_view::LinkView, projections::Projections},
    shards::local::Shards,
};
use crate::ShardStatus;

/// The settings of this node, and all that it knows of the other nodes.
#[derive(Debug, Default)]
pub(crate) struct ClusterState {
    pub(super) config: EngineConfig,
    pub(super) peers: Peers,
    pub(super) reports: Reports,
    pub(super) members: Members,
    pub(super) evictions: Evictions,
    pub(super) shards: Shards,
    pub(super) projections: Projections,
}

impl ClusterState {
    /// Returns the view of the store in which this node is compared with `peer`.
    pub(crate) fn link<'a>(&self, view: &'a dyn View, peer: ReplicaId) -> LinkView<'a> {
        self.projections.view(view, peer)
    }

    /// Returns the partitions that the layout gives to this node.
    pub(super) fn owned_partitions(&self) -> PartitionSet {
        self.shards.owned_by(self.config.store)
    }

    /// Returns the members, and then the nodes to which links lead. A node can appear twice.
    pub(super) fn nodes(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let reachable = self.reports.topology().reachable();
        self.members.iter().chain(reachable)
    }

    /// Returns the status of a node that has our layout.
    pub(crate) fn matching_status(&self, replica: ReplicaId) -> Option<ShardStatus> {
        let ours = self.shards.layout_id()?;
        let status = self.reports.shard_status(replica);
        status.filter(|status| status.layout == ours || !self.config.rules.compares_layouts)
    }

    /// Returns true if the store is evicted, and so takes no part in moves (invariant 20).
    pub(crate) fn is_excluded(&self, store: Uuid) -> bool {
        self.config.rules.excludes_evicted_replicas && self.evictions.is_evicted(store)
    }

    /// Records that the pull with this id has brought all that a peer has of a partition.
    /// Only moves of partitions and scoped leaves wait for that.
    pub(crate) fn record_complete_pull(
        &mut self,
        replica: ReplicaId,
        partition: PartitionId,
        id: u64,
    ) {
        if (self.shards.layout().is_some() || self.config.is_scoped)
            && let Some(peer) = self.peers.up(replica)
        {
            peer.completed.insert(partition, id);
            self.shards.wake();
        }
    }
}
