//! Resets: a leaf with a key has system data that its hub lacks, and must not take from it.
//!
//! Usually, the leaf has come from another hub, and the same writes are on their way from there. So
//! the hub waits. If they do not arrive, it sends [`Message::Reset`]. The leaf then rejoins the
//! partition, and drops all that the hub lacks, except for its own entries.

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use grapevine_model::{ClusterMark, DeltaPage, Frontier, LeafId, PartitionId, PartitionSet};

use super::scope;
use crate::{
    Message,
    engine::{
        EngineCommand, View,
        cluster_state::ClusterState,
        peers::peer::{PullReason, RefusedWrites},
        step::Step,
    },
};

/// The wait before a reset, in report periods.
const MIN_WAIT_PERIODS: u64 = 3;

/// The wait if another hub may still bring the writes. Barriers wait for as long.
const MAX_WAIT_PERIODS: u64 = 60;

/// Returns false if this hub refuses a page of a leaf. Otherwise it removes from the page what a
/// hub does not claim.
pub(super) fn admit_page(
    step: &Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    partition: PartitionId,
    page: &mut DeltaPage,
) -> bool {
    let leaf = scope::restricted_leaf(cluster, sender, partition);
    let Some(leaf) = leaf.filter(|_| PartitionSet::SYSTEM.contains(partition)) else {
        return true;
    };
    let ours = cluster.link(step.view, sender).partition(partition);
    // With equal vectors, only unclaimed cells differ, and this hub may lack some of the leaf's.
    if ours.is_open() && drop_foreign_unclaimed(leaf, page) && page.vector == ours.vector {
        refuse(step, cluster, sender, partition, VersionVector::default());
    }
    let frontier = page.frontier.as_mut().map(std::mem::take);
    let is_admitted = frontier.is_none_or(|frontier| ours.vector.includes(&frontier.vector))
        && leaf.may_send(partition, &ours.vector, &page.vector, &page.entities);
    if is_admitted {
        page.vector = page.vector.with([(ClusterMark::REPLICA, Seq::ZERO)]);
    } else {
        let raised = page.vector.raised_above(&ours.vector);
        let missing = raised.filter(|(replica, _)| !leaf.may_be_ahead(partition, *replica));
        refuse(step, cluster, sender, partition, missing.collect());
    }
    is_admitted
}

/// Removes the unclaimed cells of other writers, and returns true if there were any. Each leaf
/// sends those of its hub back, and they can stay for ever, so they must not block its own entries.
fn drop_foreign_unclaimed(leaf: LeafId, page: &mut DeltaPage) -> bool {
    let mut has_dropped = false;
    for entity in &mut page.entities {
        let count = entity.cells.len();
        entity.cells.retain(|change| {
            page.vector.covers(change.cell.dot) || leaf.owns(change.cell.dot.replica)
        });
        has_dropped |= entity.cells.len() < count;
    }
    page.entities.retain(|entity| !entity.cells.is_empty());
    has_dropped
}

/// Begins the wait before a reset, unless it has begun.
pub(super) fn refuse(
    step: &Step<'_>,
    cluster: &mut ClusterState,
    leaf: ReplicaId,
    partition: PartitionId,
    missing: VersionVector,
) {
    match cluster.peers.up(leaf) {
        Some(peer) if PartitionSet::SYSTEM.contains(partition) => {
            peer.refuse(partition, missing, step.now);
        }
        Some(peer) => peer
            .lost_writes
            .record_missing(partition, missing, step.now),
        None => {}
    }
}

/// Ends the waits whose writes have arrived, and asks for the resets that are due.
pub(crate) fn request_due(step: &mut Step<'_>, cluster: &mut ClusterState) {
    let mut ended = Vec::new();
    for (leaf, peer) in cluster.peers.leaves() {
        for (partition, refused) in &peer.refused {
            let ours = cluster.link(step.view, leaf).partition(*partition);
            let has_arrived = !refused.missing.is_empty() && ours.vector.includes(&refused.missing);
            if has_arrived || is_due(step, cluster, *partition, refused) {
                ended.push((leaf, *partition, has_arrived));
            }
        }
    }
    for (leaf, partition, has_arrived) in ended {
        let Some(peer) = cluster.peers.up(leaf) else {
            continue;
        };
        peer.refused.remove(&partition);
        if has_arrived {
            peer.schedule_pull(partition, PullReason::Gap);
        } else {
            step.send(leaf, Message::Reset(partition));
            step.commands.push(EngineCommand::Warn(format!(
                "refused {} from the leaf {leaf}; this is normal after the loss or the restore of \
                 a hub, and otherwise the leaf may be stolen",
                contents(partition)
            )));
        }
    }
}

fn is_due(
    step: &Step<'_>,
    cluster: &ClusterState,
    partition: PartitionId,
    refused: &RefusedWrites,
) -> bool {
    let waited_ms = step.now.monotonic_ms.saturating_sub(refused.since_ms);
    let has_waited = |periods: u64| waited_ms >= periods * cluster.config.report_period_ms;
    let mark = |partition| ClusterMark::read(&step.view.partition(partition).vector);
    // A hub that has not met its cluster has no state to offer (invariant 31).
    let has_met = mark(PartitionId::member_list()) != ClusterMark::New
        && mark(PartitionId::member_list()) == mark(PartitionId::tokens());
    has_met
        && has_waited(MIN_WAIT_PERIODS)
        && (has_waited(MAX_WAIT_PERIODS) || !may_arrive(step, cluster, partition))
}

/// Returns true if another hub may have writes that this one lacks. An absent hub counts only for
/// the access tokens, where a reset could undo a revocation.
fn may_arrive(step: &Step<'_>, cluster: &ClusterState, partition: PartitionId) -> bool {
    let ours = step.view.partition(partition);
    let is_hub = |node: &ReplicaId| !LeafId::is_leaf(*node) && Some(*node) != step.view.replica();
    cluster.nodes().filter(is_hub).any(|hub| {
        if !cluster.reports.topology().is_reachable(hub) {
            return partition == PartitionId::tokens();
        }
        let stored = cluster.reports.stored(hub);
        let theirs = stored.and_then(|stored| stored.current_vectors()?.get(partition.index()));
        theirs.is_none_or(|theirs| !ours.vector.includes(theirs.vector()))
    })
}

/// At a leaf: schedules the reset for which its hub asks. At a hub: records that a scoped leaf
/// waits for that request.
pub(crate) fn on_request(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    partition: PartitionId,
) {
    let Some(peer) = cluster.peers.up(sender) else {
        return;
    };
    if LeafId::is_scoped(sender) && PartitionSet::USER.contains(partition) {
        peer.lost_writes.record_request(partition, step.now);
    } else if cluster.config.resets(partition).is_some() {
        peer.resets.insert(partition);
        peer.rejoins.insert(partition, Frontier::default());
        step.commands.push(EngineCommand::Warn(format!(
            "this leaf has {} that its hub lacks; it takes the state of the hub",
            contents(partition)
        )));
    }
}

fn contents(partition: PartitionId) -> &'static str {
    if partition == PartitionId::tokens() {
        "changes of access tokens, schemas, quotas or keys"
    } else if partition == PartitionId::member_list() {
        "changes of the member list"
    } else if partition == PartitionId::checkpoints() {
        "checkpoints or fences"
    } else {
        "data of an earlier scope, or writes"
    }
}
