//! Pushes: a node sends its writes to its peers as soon as they are durable, and stores theirs.
//!
//! The writer thread decides whether writes are missing before a record. The engine cannot decide
//! this, because the earlier records may still wait to be committed. While this node pulls a
//! partition from the same peer, pushed records of that partition wait for the end of the pull. The
//! pull probably brings the writes before them. Records from a peer that may be behind our GC
//! frontier are ignored. The partition is pulled instead, and the pull shows whether the peer is
//! behind.
//!
//! A new write must not wait for a long catch-up. So its partition is pulled first. If the write
//! depends on nothing that is missing here, its cells are also stored at once, without a claim, like
//! a page with one entity.
//!
//! A stored record is forwarded to the peers that have no link to its writer (`topology`). With a
//! layout, that is so only for the partitions of the system.

use std::sync::Arc;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Claim, CommitRecord, Op, Outcome, PartitionId, PartitionSet};

use super::{
    EngineCommand, core::Engine, peer::PullReason, state::tickets::Purpose, step::Step, validate,
    violation::Violation,
};

/// Pushes local writes to all peers. With a layout, a peer gets only those of its partitions.
pub(super) fn send(engine: &Engine, step: &mut Step<'_>, records: Arc<[CommitRecord]>) {
    let peers = engine.peers.all_up();
    if peers.is_empty() || records.is_empty() {
        return;
    }
    if engine.shards.layout.is_some() {
        engine.push_to_replicas(step, peers, &records);
    } else {
        step.commands.push(EngineCommand::Push(peers, records));
    }
}

/// Stores the writes that a peer has pushed.
pub(super) fn receive(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    announced: Timestamp,
    records: Vec<CommitRecord>,
) -> Result<(), Violation> {
    validate::push(announced, &records, step.view, step.now)?;
    let limit = engine.config.max_parked_records;
    for record in records {
        let partition = record.partition;
        let stored = step.view.partition(partition).vector.get(record.replica);
        if let Some(peer) = engine.peers.up(sender)
            && stored < record.after
            && peer.pending.contains_key(&partition)
        {
            peer.schedule_pull(partition, PullReason::Gap);
            engine.start_transfers(step);
        }
        let peer = engine.peers.up(sender);
        if !peer.is_some_and(|peer| peer.pulls.contains_key(&partition)) {
            apply(engine, step, sender, announced, record);
            continue;
        }
        apply_early(engine, step, sender, announced, &record);
        if let Some(peer) = engine.peers.up(sender) {
            peer.recheck |= !peer.parked.park(announced, record, limit);
        }
    }
    Ok(())
}

/// Stores the cells of a record whose partition is being pulled from its sender.
fn apply_early(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    announced: Timestamp,
    record: &CommitRecord,
) {
    let (partition, ours) = (record.partition, step.view.partition(record.partition));
    let is_complete = record.needs.iter().all(|dot| ours.vector.covers(dot));
    // The writes of the system depend on their order. For example, a node enters its new
    // incarnation into the member list before it removes the old one.
    let is_independent = is_complete && PartitionSet::USER.contains(partition);
    if (is_independent || !engine.config.rules.checks_early_pushes)
        && !engine.is_rejoining(partition)
        && accepts(engine, step, sender, record)
    {
        let op = Op {
            partition,
            entities: record.entities.clone(),
            claim: Claim::Nothing,
        };
        engine.apply(step, Purpose::EarlyPush(sender, partition), op, announced);
    }
}

/// Applies the pushes that waited for the end of a pull.
pub(super) fn unpark(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    parked: Vec<(Timestamp, CommitRecord)>,
) {
    for (announced, record) in parked {
        apply(engine, step, sender, announced, record);
    }
}

fn apply(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    announced: Timestamp,
    record: CommitRecord,
) {
    let partition = record.partition;
    if engine.is_rejoining(partition) {
        // The rejoin would treat the record as a write that only this node has, and write it again.
        if let Some(peer) = engine.peers.up(sender) {
            peer.schedule_pull(partition, PullReason::Gap);
        }
        return;
    }
    if !accepts(engine, step, sender, &record) {
        return;
    }
    if !engine.shards.is_sharded(partition)
        && !engine.topology.forwards_to(record.replica).is_empty()
    {
        let ticket = engine.tickets.next();
        engine.tickets.forwarded.insert(ticket, record.clone());
    }
    let purpose = Purpose::Push(sender, partition);
    engine.apply(step, purpose, record.into_op(), announced);
}

/// Returns true if a record is new and may be stored. It then counts until [`ended`].
fn accepts(engine: &mut Engine, step: &Step<'_>, sender: ReplicaId, record: &CommitRecord) -> bool {
    let (partition, ours) = (record.partition, step.view.partition(record.partition));
    if !engine.exchanges(sender, partition) || ours.vector.get(record.replica) >= record.upto {
        return false;
    }
    if !engine.takes(sender, partition) {
        return false;
    }
    let Some(peer) = engine.peers.up(sender) else {
        return false;
    };
    let reported = engine.reports.stored.get(&sender);
    let reported =
        reported.and_then(|stored| Some(stored.current_vectors()?[partition.index()].vector()));
    let checks = engine.config.rules.checks_frontier_of_pushes;
    if checks && !peer.clears(partition, &ours.frontier, reported) {
        peer.schedule_pull(partition, PullReason::Gap);
        return false;
    }
    if peer.pushes_applying >= engine.config.max_pushes_applying {
        peer.recheck = true;
        return false;
    }
    peer.pushes_applying += 1;
    true
}

/// Forwards a stored record to the peers that get the pushes of its writer from this node.
pub(super) fn forward(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    record: CommitRecord,
) {
    let mut peers = engine.topology.forwards_to(record.replica).to_vec();
    peers.retain(|peer| *peer != sender);
    if !peers.is_empty() {
        step.commands
            .push(EngineCommand::Push(peers, [record].into()));
    }
}

/// Handles the result of a pushed record.
pub(super) fn on_applied(
    engine: &mut Engine,
    sender: ReplicaId,
    partition: PartitionId,
    outcome: Outcome,
) {
    ended(engine, sender);
    match outcome {
        Outcome::Applied | Outcome::Covered => {}
        Outcome::Gap => {
            if let Some(peer) = engine.peers.up(sender) {
                peer.schedule_pull(partition, PullReason::Gap);
            }
        }
    }
}

/// Records that a record no longer waits for the store. If it could not be stored, the peer's report
/// shows what is missing.
pub(super) fn ended(engine: &mut Engine, sender: ReplicaId) {
    if let Some(peer) = engine.peers.known(sender) {
        peer.pushes_applying = peer.pushes_applying.saturating_sub(1);
    }
}
