//! The scope of sync with a peer: the partitions that the two nodes exchange.
//!
//! Without a layout, these are all partitions, except the checkpoints of a scoped leaf.
//! `shards::replicas` has the rules for a layout.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, PartitionId, PartitionSet, Root};

use crate::engine::{
    View,
    cluster_state::ClusterState,
    membership::{evictions::Relation, relation},
    shards::replicas,
    view::root_digest,
};

/// Returns the partitions that this node and a peer compare.
pub(crate) fn partitions(cluster: &ClusterState, replica: ReplicaId) -> PartitionSet {
    if is_unsharded(cluster, replica) {
        let present = cluster.shards.inventory().present;
        present.intersection(cluster.projections.partitions(replica))
    } else {
        replicas::shared_partitions(cluster, replica)
    }
}

/// Returns the root digest over the partitions that this node and a peer compare.
pub(crate) fn root(cluster: &ClusterState, view: &dyn View, replica: ReplicaId) -> Root {
    root_digest(&cluster.link(view, replica), partitions(cluster, replica))
}

/// Returns true if this node takes data of a present partition from a peer.
pub(crate) fn accepts_from(
    cluster: &ClusterState,
    replica: ReplicaId,
    partition: PartitionId,
) -> bool {
    partitions(cluster, replica).contains(partition)
        && !cluster.shards.releasing().contains(partition)
}

/// Returns the id of a peer from which this node takes only its own entries of a partition.
pub(crate) fn restricted_leaf(
    cluster: &ClusterState,
    replica: ReplicaId,
    partition: PartitionId,
) -> Option<LeafId> {
    let applies = (PartitionSet::SYSTEM.contains(partition) || LeafId::is_scoped(replica))
        && cluster.config.rules.restricts_leaves;
    cluster.peers.get(replica)?.leaf_id.filter(|_| applies)
}

/// Returns true if a rejoin or a repair may copy a partition from a peer. Both change cells that
/// our vector already covers.
pub(crate) fn may_copy(cluster: &ClusterState, replica: ReplicaId, partition: PartitionId) -> bool {
    accepts_from(cluster, replica, partition)
        && restricted_leaf(cluster, replica, partition).is_none()
}

/// Returns true if a pull from a peer may begin or go on. An evicted node may pull a partition
/// of which it has no data, because it cannot bring anything back.
pub(super) fn may_pull(
    cluster: &ClusterState,
    replica: ReplicaId,
    partition: PartitionId,
    holds_nothing: bool,
) -> bool {
    if cluster.shards.is_bootstrapping(partition) {
        return replicas::available_from(cluster, replica).contains(partition);
    }
    if !accepts_from(cluster, replica, partition) {
        return false;
    }
    // With a layout, each rejoin of user data ends with a pull of the horizon.
    let is_horizon = partition == PartitionId::checkpoints()
        && cluster.shards.layout_id().is_some()
        && cluster.evictions.has_rejoined(partition);
    partition == PartitionId::member_list()
        || match relation::with_peer(cluster, replica) {
            Relation::Normal => true,
            Relation::WeRejoin => holds_nothing || is_horizon,
            Relation::PeerRejoins | Relation::BothRejoin => false,
        }
}

/// Returns true if this node answers a peer's request for data of a partition. A peer that gets
/// no response learns the reason from our report, or from the member list.
pub(crate) fn serves(cluster: &ClusterState, replica: ReplicaId, partition: PartitionId) -> bool {
    let is_whole = cluster.shards.inventory().present.contains(partition)
        || !cluster.config.rules.serves_whole_partitions;
    let has_our_layout =
        || cluster.matching_status(replica).is_some() && !cluster.is_excluded(cluster.config.store);
    cluster.projections.partitions(replica).contains(partition)
        && (PartitionSet::SYSTEM.contains(partition)
            || (is_whole && (is_unsharded(cluster, replica) || has_our_layout())))
}

/// Returns true if neither this node nor the peer has a layout.
fn is_unsharded(cluster: &ClusterState, replica: ReplicaId) -> bool {
    cluster.shards.layout().is_none() && cluster.reports.shard_status(replica).is_none()
}
