//! The scope of sync under a layout: the partitions that both nodes have, if their layouts are
//! equal.
//!
//! Invariant 14: nodes with different layouts exchange only the partitions of the system. A layout
//! only rises, and a node reports only a durable one. So a node that gets a request has at least
//! the layout under which the request was made.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, PARTITIONS, PartitionSet};

use crate::{
    engine::{EngineCommand, View, cluster_state::ClusterState, step::Step},
    shard_report::ShortSummary,
};

/// Returns the partitions that this node and a peer compare, if one of them has a layout.
pub(crate) fn shared_partitions(cluster: &ClusterState, replica: ReplicaId) -> PartitionSet {
    let present = cluster.shards.inventory().present;
    // An evicted store does not rejoin user data from another one.
    let are_evicted = cluster.is_excluded(cluster.config.store)
        && (cluster.peers.get(replica)).is_some_and(|peer| cluster.is_excluded(peer.store));
    let status = cluster.matching_status(replica).filter(|_| !are_evicted);
    let theirs = match status {
        // It must rejoin from a node that has all deletions.
        Some(status) if cluster.is_excluded(cluster.config.store) => status.whole(),
        Some(status) => status.present,
        None => PartitionSet::EMPTY,
    };
    theirs.intersection(present).union(PartitionSet::SYSTEM)
}

/// Returns the partitions that this node may bootstrap from a peer.
pub(crate) fn available_from(cluster: &ClusterState, replica: ReplicaId) -> PartitionSet {
    let peer = cluster.peers.connected(replica);
    let (Some(peer), Some(status)) = (peer, cluster.matching_status(replica)) else {
        return PartitionSet::EMPTY;
    };
    if cluster.is_excluded(peer.store) || cluster.is_excluded(cluster.config.store) {
        return PartitionSet::EMPTY;
    }
    let mut theirs = status.whole().difference(status.releasing);
    if !cluster.config.rules.serves_whole_partitions {
        theirs = theirs.union(status.bootstrapping);
    }
    theirs.intersection(cluster.owned_partitions())
}

/// Pushes local writes to those of `peers` that have their partitions.
pub(crate) fn push(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    peers: Vec<ReplicaId>,
    records: &Arc<[CommitRecord]>,
) {
    let written: PartitionSet = records.iter().map(|record| record.partition).collect();
    let mut receivers: BTreeMap<PartitionSet, Vec<ReplicaId>> = BTreeMap::new();
    for peer in peers {
        let status = cluster.matching_status(peer);
        let theirs = status.map_or(PartitionSet::EMPTY, |status| {
            status.present.difference(status.releasing)
        });
        let partitions = theirs.union(PartitionSet::SYSTEM).intersection(written);
        if !partitions.is_empty() {
            receivers.entry(partitions).or_default().push(peer);
        }
    }
    for (partitions, peers) in receivers {
        let records = if partitions == written {
            Arc::clone(records)
        } else {
            let selected = records
                .iter()
                .filter(|record| partitions.contains(record.partition));
            selected.cloned().collect()
        };
        step.commands.push(EngineCommand::Push(peers, records));
    }
}

/// Returns the partitions whose reachable replicas differ, by their last reports.
pub(crate) fn disputed(cluster: &ClusterState, view: &dyn View) -> PartitionSet {
    let mut disputed = PartitionSet::EMPTY;
    if cluster.shards.layout().is_none() {
        return disputed;
    }
    let mut first: Vec<Option<ShortSummary>> = vec![None; PARTITIONS];
    for partition in view.inventory().present.iter() {
        first[partition.index()] = Some(view.summary(partition).into());
    }
    let reachable = cluster.reports.topology().reachable();
    let reports = reachable.filter_map(|replica| cluster.reports.get(replica)?.shards.as_ref());
    for (partition, summary) in reports.flat_map(crate::ShardReport::summaries) {
        if *first[partition.index()].get_or_insert(summary) != summary {
            disputed.insert(partition);
        }
    }
    disputed
}

/// Returns the partitions that `nodes` have or bootstrap. Returns `None` unless all have
/// reported under our layout.
pub(crate) fn stored_by(
    cluster: &ClusterState,
    nodes: impl Iterator<Item = ReplicaId>,
) -> Option<PartitionSet> {
    let mut statuses = nodes.map(|node| cluster.matching_status(node));
    statuses.try_fold(PartitionSet::EMPTY, |stored, status| {
        let copying = status?.bootstrapping.difference(status?.present);
        Some(stored.union(status?.whole()).union(copying))
    })
}
