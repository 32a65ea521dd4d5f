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
use grapevine_model::{Claim, CommitRecord, Op, PartitionId, PartitionSet};

use super::{
    EngineCommand,
    core::Engine,
    peer::{PullReason, ReceivedPush},
    state::tickets::Purpose,
    step::Step,
    validate,
    violation::Violation,
};

impl Engine {
    /// Pushes local writes to all peers. With a layout, a peer gets only those of its partitions.
    pub(super) fn send_pushes(&self, step: &mut Step<'_>, records: Arc<[CommitRecord]>) {
        let peers = self.peers.all_up();
        if peers.is_empty() || records.is_empty() {
            return;
        }
        if self.shards.layout.is_some() {
            self.push_to_replicas(step, peers, &records);
        } else {
            step.commands.push(EngineCommand::Push(peers, records));
        }
    }

    /// Stores the writes that a peer has pushed.
    pub(super) fn on_push(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        announced: Timestamp,
        records: Vec<CommitRecord>,
    ) -> Result<(), Violation> {
        validate::push(announced, &records, step)?;
        let limit = self.config.max_parked_records;
        for record in records {
            let partition = record.partition;
            if let Some(peer) = self.peers.up(sender)
                && peer.pending.contains_key(&partition)
                && step.view.partition(partition).vector.get(record.replica) < record.after
            {
                peer.schedule_pull(partition, PullReason::Gap);
                self.start_transfers(step);
            }
            let push = ReceivedPush {
                sender,
                announced,
                record,
            };
            let peer = self.peers.up(sender);
            if !peer.is_some_and(|peer| peer.pulls.contains_key(&partition)) {
                self.apply_push(step, push);
                continue;
            }
            self.apply_early(step, &push);
            if let Some(peer) = self.peers.up(sender) {
                peer.recheck |= !peer.parked.park(push, limit);
            }
        }
        Ok(())
    }

    /// Stores the cells of a record whose partition is being pulled from its sender.
    fn apply_early(&mut self, step: &mut Step<'_>, push: &ReceivedPush) {
        let sender = push.sender;
        let record = &push.record;
        let partition = record.partition;
        let ours = step.view.partition(record.partition);
        let is_complete = record.needs.iter().all(|dot| ours.vector.covers(dot));
        // The writes of the system depend on their order. For example, a node enters its new
        // incarnation into the member list before it removes the old one.
        let is_independent = is_complete && PartitionSet::USER.contains(partition);
        if (is_independent || !self.config.rules.checks_early_pushes)
            && !self.is_rejoining(partition)
            && self.accepts(step, sender, record)
        {
            let op = Op {
                partition,
                entities: record.entities.clone(),
                claim: Claim::Nothing,
            };
            self.apply(step, Purpose::EarlyPush(sender), op, push.announced);
        }
    }

    pub(super) fn apply_push(&mut self, step: &mut Step<'_>, push: ReceivedPush) {
        let sender = push.sender;
        let record = push.record;
        let partition = record.partition;
        if self.is_rejoining(partition) {
            // The rejoin would treat the record as a write that only this node has, and write it
            // again.
            return self.schedule_gap(sender, partition);
        }
        if !self.accepts(step, sender, &record) {
            return;
        }
        if !self.shards.is_sharded(partition)
            && !self.topology.forwards_to(record.replica).is_empty()
        {
            let ticket = self.tickets.next();
            self.tickets.forwarded.insert(ticket, record.clone());
        }
        let purpose = Purpose::Push(sender);
        self.apply(step, purpose, record.into_op(), push.announced);
    }

    /// Returns true if a record is new and may be stored. It then counts until [`Self::end_push`].
    fn accepts(&mut self, step: &Step<'_>, sender: ReplicaId, record: &CommitRecord) -> bool {
        let partition = record.partition;
        let ours = step.view.partition(record.partition);
        if !self.exchanges(sender, partition) || ours.vector.get(record.replica) >= record.upto {
            return false;
        }
        if !self.takes(sender, partition) {
            return false;
        }
        let Some(peer) = self.peers.up(sender) else {
            return false;
        };
        let reported = self.reports.stored.get(&sender);
        let reported =
            reported.and_then(|stored| Some(stored.current_vectors()?[partition.index()].vector()));
        let checks = self.config.rules.checks_frontier_of_pushes;
        if checks && !peer.clears(partition, &ours.frontier, reported) {
            peer.schedule_pull(partition, PullReason::Gap);
            return false;
        }
        if peer.pushes_applying >= self.config.max_pushes_applying {
            peer.recheck = true;
            return false;
        }
        peer.pushes_applying += 1;
        true
    }

    /// Forwards a stored record to the peers that get the pushes of its writer from this node.
    pub(super) fn forward(&mut self, step: &mut Step<'_>, sender: ReplicaId, record: CommitRecord) {
        let mut peers = self.topology.forwards_to(record.replica).to_vec();
        peers.retain(|peer| *peer != sender);
        if !peers.is_empty() {
            step.commands
                .push(EngineCommand::Push(peers, [record].into()));
        }
    }

    /// Pulls a partition from a peer whose push could not be applied.
    pub(super) fn schedule_gap(&mut self, sender: ReplicaId, partition: PartitionId) {
        if let Some(peer) = self.peers.up(sender) {
            peer.schedule_pull(partition, PullReason::Gap);
        }
    }

    /// Records that a record no longer waits for the store. If it could not be stored, the peer's
    /// report shows what is missing.
    pub(super) fn end_push(&mut self, sender: ReplicaId) {
        if let Some(peer) = self.peers.known(sender) {
            peer.pushes_applying = peer.pushes_applying.saturating_sub(1);
        }
    }
}
