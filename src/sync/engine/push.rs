//! Pushes: writes that peers send as soon as they are made.
//!
//! The writer thread decides whether writes are missing before a record. The engine cannot decide
//! this, because the earlier records may still wait to be committed. While this node pulls a
//! partition from the same peer, pushed records of that partition wait for the end of the pull. The
//! pull probably brings the writes before them. Records from a peer that may be behind our GC
//! frontier are ignored. The partition is pulled instead, and the pull shows whether the peer is
//! behind.

use grapevine_crdt::{ReplicaId, Timestamp};
use grapevine_model::{CommitRecord, Outcome, PartitionId};

use super::{
    core::{Engine, Step},
    peer::PullReason,
    tickets::Purpose,
    validate::{self, Violation},
};

pub(super) fn take(
    engine: &mut Engine,
    step: &mut Step<'_>,
    sender: ReplicaId,
    announced: Timestamp,
    records: Vec<CommitRecord>,
) -> Result<(), Violation> {
    validate::push(sender, announced, &records, step.now)?;
    let limit = engine.config.max_parked_records;
    for record in records {
        let Some(peer) = engine.peers.up(sender) else {
            return Ok(());
        };
        if peer.pulls.contains_key(&record.partition) {
            peer.recheck |= !peer.parked.park(announced, record, limit);
        } else {
            apply(engine, step, sender, announced, record);
        }
    }
    Ok(())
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
    if !engine.exchanges(sender, partition) {
        return;
    }
    let ours = step.view.partition(partition);
    if ours.vector.get(record.replica) >= record.upto {
        return;
    }
    let limit = engine.config.max_pushes_applying;
    let checks = engine.config.rules.checks_frontier_of_pushes;
    let Some(peer) = engine.peers.up(sender) else {
        return;
    };
    if checks && !peer.clears(partition, &ours.frontier) {
        peer.schedule_pull(partition, PullReason::Gap);
        return;
    }
    if peer.pushes_applying >= limit {
        peer.recheck = true;
        return;
    }
    peer.pushes_applying += 1;
    let purpose = Purpose::Push(sender, partition);
    engine.apply(step, purpose, record.into_op(), announced);
}

/// Handles the result of a pushed record.
pub(super) fn applied(
    engine: &mut Engine,
    sender: ReplicaId,
    partition: PartitionId,
    outcome: Outcome,
) {
    failed(engine, sender);
    match outcome {
        Outcome::Applied | Outcome::Covered => {}
        Outcome::Gap => {
            if let Some(peer) = engine.peers.up(sender) {
                peer.schedule_pull(partition, PullReason::Gap);
            }
        }
    }
}

/// Handles a record that could not be stored. The next probe finds what is missing.
pub(super) fn failed(engine: &mut Engine, sender: ReplicaId) {
    if let Some(peer) = engine.peers.known(sender) {
        peer.pushes_applying = peer.pushes_applying.saturating_sub(1);
    }
}
