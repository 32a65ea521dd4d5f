//! The horizon during a bootstrap or a rejoin (invariant 21).
//!
//! The source of such a transfer may have collected tombstones. Its *horizon*, which is in the
//! partition of the checkpoints, says which clients could miss these deletions. So after its last
//! page, the transfer waits for a new pull of the checkpoints from the same source.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{DeltaPage, Frontier, PartitionId};

use crate::engine::{
    cluster_state::ClusterState,
    membership::{evictions::Relation, relation},
};

/// Returns true if taking over this GC frontier has to wait for the horizon of its source
/// (invariant 21). A source that has collected nothing lacks no tombstone.
pub(crate) fn is_needed(
    cluster: &ClusterState,
    partition: PartitionId,
    frontier: &Frontier,
) -> bool {
    cluster.config.rules.waits_for_horizon
        && cluster.shards.is_sharded(partition)
        && !frontier.is_empty()
}

/// Handles a page of checkpoints from a peer that is behind our GC frontier, so it is refused.
///
/// Usually the peer then rejoins from this node. But it does not while this node is evicted, and
/// our return waits for its horizon. So this node rejoins the checkpoints, until a pull shows
/// that it lacks none.
pub(crate) fn on_refused_page(
    cluster: &mut ClusterState,
    replica: ReplicaId,
    pull_id: u64,
    page: &DeltaPage,
) {
    let checkpoints = PartitionId::checkpoints();
    if relation::with_peer(cluster, replica) != Relation::WeRejoin {
        return;
    }
    if !page.entities.is_empty() || page.next.is_some() {
        cluster.evictions.forget_rejoined(checkpoints);
    } else if let Some(peer) = cluster.peers.up(replica) {
        peer.completed.insert(checkpoints, pull_id);
    }
}
