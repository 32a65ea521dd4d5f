//! The return of this node after its eviction: finds the partitions that it still has to rejoin.
//!
//! A partition needs no transfer if it already equals the copy of a member, or if no member has it.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Frontier, LeafId, PartitionId, PartitionSet, PartitionSummary};

use super::{evictions::Relation, relation};
use crate::engine::{
    View,
    cluster_state::ClusterState,
    peers::peer::PullReason,
    shards::replicas,
    step::Step,
    transfer::{pulls::Pulls, scope},
};

/// Handles the summaries of a peer with which this node does not exchange deltas.
pub(crate) fn on_summaries(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    pulls: &Pulls,
    sender: ReplicaId,
    relation: Relation,
    partitions: &[PartitionSummary],
) {
    let member_list = PartitionId::member_list();
    let Some(theirs) = partitions.get(member_list.index()) else {
        return;
    };
    let ours = step.view.summary(member_list);
    // The partition of the member list may stay open for ever: it can have cells of an
    // incarnation whose other writes nobody has. So only its vector and its digest have to be
    // equal.
    let knows_us = ours.vector_hash == theirs.vector_hash && ours.digest == theirs.digest;
    if ours != *theirs
        && let Some(peer) = cluster.peers.up(sender)
    {
        peer.schedule_pull(member_list, PullReason::Differs(*theirs));
    }
    // The peer must know that this node is a member, so that its later collections wait for
    // this node.
    if relation != Relation::WeRejoin || !knows_us || !cluster.evictions.has_entered() {
        return;
    }
    if !may_return_through(step, cluster, sender) {
        return;
    }
    record_local_partitions(cluster, sender);
    let link = cluster.link(step.view, sender);
    let scope = scope::partitions(cluster, sender);
    for (partition, theirs) in scope.iter().map(|id| (id, &partitions[id.index()])) {
        let ours = link.summary(partition);
        // If only leaves are left, what this hub cannot copy from them stays as it is.
        let is_restricted = scope::restricted_leaf(cluster, sender, partition).is_some();
        if partition == member_list || is_restricted || (ours == *theirs && !ours.open) {
            cluster.evictions.record_rejoined(partition.into());
            continue;
        }
        let holds_nothing = pulls.holds_nothing(step, partition);
        let is_done = cluster.evictions.has_rejoined(partition);
        let Some(peer) = cluster.peers.up(sender) else {
            return;
        };
        if holds_nothing {
            peer.schedule_pull(partition, PullReason::Differs(*theirs));
        } else if !is_done {
            peer.rejoins.insert(partition, Frontier::default());
        }
    }
    cluster.evictions.report_return(step, cluster.config.store);
}

/// Handles a root digest that equals ours. If the peer is not evicted, the partitions that both
/// have count as rejoined.
pub(crate) fn on_agreement(step: &mut Step<'_>, cluster: &mut ClusterState, sender: ReplicaId) {
    let returns = relation::with_peer(cluster, sender) == Relation::WeRejoin;
    if returns && cluster.evictions.has_entered() && may_return_through(step, cluster, sender) {
        record_local_partitions(cluster, sender);
        let scope = scope::partitions(cluster, sender);
        record_rejoined(step, cluster, scope);
    }
}

/// A scoped leaf has too little data for a hub to rejoin from. It counts only if no other kind of
/// member is left.
fn may_return_through(step: &Step<'_>, cluster: &ClusterState, peer: ReplicaId) -> bool {
    let has_no_copy = |member| LeafId::is_scoped(member) || Some(member) == step.view.replica();
    !LeafId::is_scoped(peer) || cluster.members.iter().all(has_no_copy)
}

/// Counts the checkpoints as rejoined on the link of a scoped leaf, where each end has its own.
fn record_local_partitions(cluster: &mut ClusterState, peer: ReplicaId) {
    if cluster.config.is_scoped || LeafId::is_scoped(peer) {
        cluster
            .evictions
            .record_rejoined(PartitionId::checkpoints().into());
    }
}

/// Counts a partition as rejoined if there is nothing to rejoin: this node lacks it, or only
/// evicted stores have it (invariant 20).
pub(crate) fn skip_unshared(step: &mut Step<'_>, cluster: &mut ClusterState) {
    let member_list = PartitionId::member_list();
    if !cluster.evictions.has_rejoined(member_list) || !cluster.members.is_settled(step) {
        return;
    }
    let is_source = |node: &ReplicaId| {
        let store = cluster.reports.get(*node).map(|report| report.store);
        Some(*node) != step.view.replica()
            && !store.is_some_and(|store| cluster.evictions.is_evicted(store))
    };
    let elsewhere = replicas::stored_by(cluster, cluster.nodes().filter(is_source));
    let awaited = cluster
        .shards
        .inventory()
        .present
        .intersection(elsewhere.unwrap_or(PartitionSet::ALL));
    for partition in PartitionSet::USER.difference(awaited).iter() {
        if !cluster.evictions.has_rejoined(partition) {
            record_rejoined(step, cluster, partition.into());
        }
    }
}

/// Records that this node has rejoined these partitions after its eviction.
pub(crate) fn record_rejoined(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    partitions: PartitionSet,
) {
    cluster.evictions.record_rejoined(partitions);
    cluster.evictions.report_return(step, cluster.config.store);
}
