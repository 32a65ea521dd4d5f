//! Decides how this node and a connected peer exchange data if one of them is evicted.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, PartitionId};

use super::evictions::Relation;
use crate::engine::cluster_state::ClusterState;

pub(crate) fn with_peer(cluster: &ClusterState, replica: ReplicaId) -> Relation {
    if !cluster.config.rules.rejoins_evicted {
        return Relation::Normal;
    }
    let Some(store) = cluster.peers.connected(replica).map(|peer| peer.store) else {
        return Relation::Normal;
    };
    if !cluster.config.rules.keeps_evicted_apart
        && cluster.evictions.is_evicted(cluster.config.store)
        && cluster.evictions.is_evicted(store)
    {
        return Relation::Normal;
    }
    let first = goes_first(cluster);
    cluster
        .evictions
        .between(cluster.config.store, store, first)
}

/// Returns true if this node goes first among the reachable stores that were evicted by evicted
/// stores only. Only one may go first. If two returned to different peers at the same time,
/// both would count as members, and neither would have seen the data that the other brings.
/// For the same reason, none goes first while a store that is not evicted is reachable. A leaf
/// never goes first, because it sees only its hub, and the fleet must not wait for its link.
fn goes_first(cluster: &ClusterState) -> bool {
    let us = cluster.config.store;
    if cluster.config.is_leaf || !cluster.evictions.is_inside(us) {
        return false;
    }
    let reachable = cluster.reports.topology().reachable();
    // No hub can rejoin from a scoped leaf.
    reachable
        .filter(|replica| !LeafId::is_scoped(*replica))
        .all(|replica| {
            let reported = cluster.reports.get(replica).map(|report| report.store);
            let store = reported.or_else(|| cluster.peers.get(replica).map(|peer| peer.store));
            store.is_some_and(|store| {
                cluster.evictions.is_evicted(store)
                    && (us <= store
                        || cluster.reports.is_leaf(&cluster.peers, replica)
                        || !cluster.evictions.is_inside(store))
            })
        })
}

/// Returns true if the peer is up, and it and this node are in halves of the cluster that
/// evicted each other.
pub(crate) fn is_in_other_half(cluster: &ClusterState, replica: ReplicaId) -> bool {
    let store = cluster.peers.connected(replica).map(|peer| peer.store);
    store.is_some_and(|store| cluster.evictions.are_halves(cluster.config.store, store))
}

/// Returns true if deltas and pushes of a partition are exchanged with a peer.
pub(crate) fn syncs_with(
    cluster: &ClusterState,
    replica: ReplicaId,
    partition: PartitionId,
) -> bool {
    partition == PartitionId::member_list() || with_peer(cluster, replica) == Relation::Normal
}
