//! The writes that a hub sends to a scoped leaf.
//!
//! The leaf claims all writes of a visible writer, also those outside its scope. So a push keeps
//! its range of dots, without the cells that the leaf may not read. A range without cells is
//! *empty*. Empty ranges are joined, and travel with the next push of their partition or with the
//! next report. So a leaf pays little for the writes of a hub to other scopes.

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{CommitRecord, PartitionId, PartitionSet};

use super::empty_ranges::needs;
use crate::{
    Message,
    engine::{
        EngineCommand, View, cluster_state::ClusterState, peers::peer::PullReason, step::Step,
    },
};

/// Pushes the part of `records` that a scoped leaf gets.
pub(crate) fn push(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    leaf: ReplicaId,
    records: &[CommitRecord],
) {
    let (Some(filter), Some(peer)) = (cluster.projections.filter(leaf), cluster.peers.up(leaf))
    else {
        return;
    };
    let mut pushed = Vec::new();
    let mut notices = PartitionSet::EMPTY;
    for record in records {
        let partition = record.partition;
        if partition == PartitionId::member_list() {
            pushed.push(record.clone());
        } else if partition == PartitionId::tokens() {
            // Only the whole entity of an access token shows whether the leaf gets it.
            if record
                .entities
                .iter()
                .any(|new| filter.scope.may_receive(&new.id))
            {
                notices.insert(partition);
            } else {
                peer.empty_ranges.add(record);
            }
        } else if partition != PartitionId::checkpoints() && filter.is_visible(record.replica) {
            let selected = CommitRecord {
                needs: needs(filter, &record.needs),
                entities: filter.scope.select_readable(&record.entities),
                ..*record
            };
            if selected.entities.is_empty() {
                peer.empty_ranges.add(record);
            } else if selected.has_bulk() {
                notices.insert(partition);
            } else {
                pushed.extend(peer.empty_ranges.take(partition, filter));
                pushed.push(selected);
            }
        }
    }
    for partition in notices.iter() {
        step.send(leaf, Message::Notice(partition));
    }
    if !pushed.is_empty() {
        step.commands
            .push(EngineCommand::Push(vec![leaf], pushed.into()));
    }
}

/// Pushes all empty ranges of a leaf. Otherwise the next report would make it pull them.
pub(crate) fn push_empty_ranges(step: &mut Step<'_>, cluster: &mut ClusterState, leaf: ReplicaId) {
    if let (Some(filter), Some(peer)) = (cluster.projections.filter(leaf), cluster.peers.up(leaf))
        && !peer.empty_ranges.is_empty()
    {
        let ranges = PartitionId::all().flat_map(|id| peer.empty_ranges.take(id, filter));
        step.commands
            .push(EngineCommand::Push(vec![leaf], ranges.collect()));
    }
}

/// Returns the base with which a hub reads a delta for a scoped leaf. It covers the writes of the
/// hidden leaves, so that the log skips them unread.
pub(crate) fn read_base(
    step: &Step<'_>,
    cluster: &ClusterState,
    (leaf, partition): (ReplicaId, PartitionId),
    base: &VersionVector,
) -> VersionVector {
    let visible = cluster.link(step.view, leaf).partition(partition);
    let writers = visible.vector.iter().map(|(replica, _)| replica);
    let writers = writers.chain(cluster.projections.unknown_writers());
    let ours = &step.view.partition(partition).vector;
    let mut filled = ours.with(writers.map(|replica| (replica, base.get(replica))));
    filled.join(base);
    filled
}

/// At a scoped leaf: pulls the partitions in which the report of its hub shows other unclaimed
/// cells than before. No vector shows such cells, and some may be in the scope.
pub(crate) fn pull_unclaimed(step: &Step<'_>, cluster: &mut ClusterState, hub: ReplicaId) {
    let (Some(report), Some(peer)) = (cluster.reports.get(hub), cluster.peers.up(hub)) else {
        return;
    };
    for &(partition, hash) in &report.unclaimed {
        if peer
            .unclaimed
            .get(&partition)
            .is_none_or(|(old, _)| *old != hash)
        {
            peer.unclaimed
                .insert(partition, (hash, step.request_ids.peek()));
        }
        if !peer.has_pulled_unclaimed(partition, hash) {
            peer.schedule_pull(partition, PullReason::Notice);
        }
    }
}
