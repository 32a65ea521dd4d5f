//! Pushes: a node sends its writes to its peers as soon as they are durable, and stores theirs.
//!
//! A push has *records*, each with the consecutive writes of one replica to one partition. Pushes
//! are only the fast path: a node that misses or ignores one gets the same writes by a pull.
//!
//! - **Usually**, the record goes straight to the store. If earlier writes are missing, the store
//!   reports a *gap*, and the partition is pulled. Only the store can be sure, because the earlier
//!   records may still wait in its queue.
//! - **During a pull** of its partition from the same peer, the record is *parked* until the pull
//!   has brought the earlier writes. That can take long. So if the record depends on nothing that
//!   is missing, its cells are stored *early*: clients see them, but the vector does not advance.
//! - **A peer that may be behind our GC frontier** could bring deleted data back. Its record is
//!   ignored, and a pull shows whether it is behind.
//!
//! A stored record is forwarded to the peers that have no link to its writer (`topology`). With a
//! layout, that is so only for the partitions of the system.
//!
//! Bulk data is not pushed over a metered link, because all later pushes would wait behind it. The
//! peer gets a *notice* instead, and pulls the partition.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Claim, CommitRecord, LeafId, Op, PartitionId, PartitionSet};

use super::{rejoins::Rejoins, resets, scope};
use crate::{
    Message,
    engine::{
        EngineCommand, View,
        apply_queue::Purpose,
        cluster_state::ClusterState,
        membership::relation,
        peers::peer::{PullReason, ReceivedPush},
        scopes::downloads,
        shards::replicas,
        step::Step,
    },
};

/// Pushes local writes to all peers. With a layout, a peer gets only those of its partitions.
pub(crate) fn send_pushes(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    records: Arc<[CommitRecord]>,
) {
    let peers = cluster.peers.all_up();
    if peers.is_empty() || records.is_empty() {
        return;
    }
    if cluster.shards.layout().is_some() {
        replicas::push(step, cluster, peers, &records);
    } else {
        send(step, cluster, peers, records);
    }
}

/// Pushes records to peers. On a metered link, a notice replaces each record with bulk data.
fn send(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    mut peers: Vec<ReplicaId>,
    mut records: Arc<[CommitRecord]>,
) {
    for leaf in peers.extract_if(.., |peer| LeafId::is_scoped(*peer)) {
        downloads::push(step, cluster, leaf, &records);
    }
    let is_local = |record: &CommitRecord| record.partition == PartitionId::checkpoints();
    if cluster.config.is_scoped && records.iter().any(is_local) {
        records = records
            .iter()
            .filter(|record| !is_local(record))
            .cloned()
            .collect();
    }
    let bulk = records.iter().filter(|record| record.has_bulk());
    let bulk: PartitionSet = bulk.map(|record| record.partition).collect();
    if !bulk.is_empty() {
        let is_metered = |peer: &mut ReplicaId| {
            cluster
                .peers
                .get(*peer)
                .is_some_and(|peer| peer.has_metered_link)
        };
        let metered_links: Vec<_> = peers.extract_if(.., is_metered).collect();
        for peer in &metered_links {
            for partition in bulk.iter() {
                step.send(*peer, Message::Notice(partition));
            }
        }
        let others = records.iter().filter(|record| !record.has_bulk());
        if !metered_links.is_empty() && others.clone().next().is_some() {
            step.commands.push(EngineCommand::Push(
                metered_links,
                others.cloned().collect(),
            ));
        }
    }
    if !peers.is_empty() && !records.is_empty() {
        step.commands.push(EngineCommand::Push(peers, records));
    }
}

/// Tells the other peers about new cells from `source` that no push will bring them. A scoped
/// leaf waits for the next report, because most such cells are not for it.
pub(crate) fn send_notices(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    source: ReplicaId,
    partition: PartitionId,
) {
    for peer in cluster.peers.all_up() {
        if peer != source && !LeafId::is_scoped(peer) && !cluster.shards.is_sharded(partition) {
            step.send(peer, Message::Notice(partition));
        }
    }
}

/// Pulls the partition that a notice names.
pub(crate) fn on_notice(cluster: &mut ClusterState, sender: ReplicaId, partition: PartitionId) {
    if relation::syncs_with(cluster, sender, partition)
        && let Some(peer) = cluster.peers.up(sender)
    {
        peer.schedule_pull(partition, PullReason::Notice);
    }
}

/// Stores a record, or parks it if its partition is being pulled from its sender.
pub(super) fn receive(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    rejoins: &Rejoins,
    push: ReceivedPush,
) {
    let peer = cluster.peers.connected(push.sender);
    if peer.is_some_and(|peer| peer.pulls.contains_key(&push.record.partition)) {
        apply_early(step, cluster, rejoins, &push);
        park(cluster, push);
    } else {
        apply(step, cluster, rejoins, push);
    }
}

/// Keeps a record until the running pull ends. If too many wait, a later pull brings it.
fn park(cluster: &mut ClusterState, push: ReceivedPush) {
    if let Some(peer) = cluster.peers.up(push.sender)
        && !peer.parked.park(push, cluster.config.max_parked_records)
    {
        peer.recheck = true;
    }
}

/// Stores the cells of a record whose partition is being pulled from its sender.
fn apply_early(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    rejoins: &Rejoins,
    push: &ReceivedPush,
) {
    let sender = push.sender;
    let record = &push.record;
    let partition = record.partition;
    let ours = step.view.partition(record.partition);
    let dependencies_are_met = record.needs.iter().all(|dot| ours.vector.covers(dot));
    // The writes of the system depend on their order. For example, a node enters its new
    // incarnation into the member list before it removes the old one.
    let may_apply_early = dependencies_are_met && PartitionSet::USER.contains(partition);
    if (may_apply_early || !cluster.config.rules.checks_early_pushes)
        && !rejoins.is_rejoining(partition)
        && begin_push(step, cluster, sender, record)
    {
        let op = Op {
            partition,
            entities: record.entities.clone(),
            claim: Claim::Nothing,
        };
        step.apply(Purpose::EarlyPush(sender), op, push.announced);
    } else if let Some(peer) = cluster.peers.up(sender) {
        peer.mark_outdated(partition, PullReason::Gap);
    }
}

/// Gives a record to the store, which also advances the vector.
pub(super) fn apply(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    rejoins: &Rejoins,
    push: ReceivedPush,
) {
    let sender = push.sender;
    let record = push.record;
    let partition = record.partition;
    if rejoins.is_rejoining(partition) {
        // The rejoin would treat the record as a write that only this node has, and write it
        // again.
        return cluster.peers.schedule_gap(sender, partition);
    }
    if !begin_push(step, cluster, sender, &record) {
        return;
    }
    if !cluster.shards.is_sharded(partition)
        && (cluster.peers.leaves().next().is_some()
            || !cluster.reports.forwards_to(record.replica).is_empty())
    {
        step.queue.forward_next(record.clone());
    }
    let purpose = Purpose::Push(sender);
    step.apply(purpose, record.into_op(), push.announced);
}

/// Returns true if a record is new and may be stored. Each peer may have only a limited number
/// of records in the queue of the store. This one counts until [`end_push`].
fn begin_push(
    step: &Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    record: &CommitRecord,
) -> bool {
    let partition = record.partition;
    let ours = cluster.link(step.view, sender).partition(partition);
    let is_known = ours.vector.get(record.replica) >= record.upto;
    if !relation::syncs_with(cluster, sender, partition)
        || is_known
        || !scope::accepts_from(cluster, sender, partition)
    {
        return false;
    }
    if let Some(leaf) = scope::restricted_leaf(cluster, sender, partition)
        && PartitionSet::SYSTEM.contains(partition)
    {
        let claimed = [(record.replica, record.upto)].into_iter().collect();
        if !leaf.owns(record.replica)
            || !leaf.may_send(partition, &ours.vector, &claimed, &record.entities)
        {
            resets::refuse(step, cluster, sender, partition, claimed);
            return false;
        }
    }
    let Some(peer) = cluster.peers.up(sender) else {
        return false;
    };
    let reported = cluster
        .reports
        .stored(sender)
        .and_then(|stored| Some(stored.current_vectors()?[partition.index()].vector()));
    if cluster.config.rules.checks_frontier_of_pushes
        && !peer.covers_frontier(partition, &ours.frontier, reported)
    {
        peer.schedule_pull(partition, PullReason::Gap);
        return false;
    }
    if peer.pushes_applying >= cluster.config.max_pushes_applying {
        peer.recheck = true;
        return false;
    }
    peer.pushes_applying += 1;
    true
}

/// Takes a record out of the count of [`begin_push`], whether or not it was stored.
pub(crate) fn end_push(cluster: &mut ClusterState, sender: ReplicaId) {
    if let Some(peer) = cluster.peers.known(sender) {
        peer.pushes_applying = peer.pushes_applying.saturating_sub(1);
    }
}

/// Forwards a stored record to the peers that get the pushes of its writer from this node.
pub(crate) fn forward(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    sender: ReplicaId,
    record: CommitRecord,
) {
    let mut peers = cluster.reports.forwards_to(record.replica).to_vec();
    // A leaf has no other source, even if no route to the writer is known yet.
    peers.extend(cluster.peers.leaves().map(|(leaf, _)| leaf));
    peers.sort();
    peers.dedup();
    peers.retain(|peer| *peer != sender && *peer != record.replica);
    send(step, cluster, peers, [record].into());
}
