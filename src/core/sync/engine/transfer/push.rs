//! Pushes: a node sends its writes to its peers as soon as they are durable, and stores theirs.
//!
//! A push has *records*, each with the consecutive writes of one replica to one partition. Pushes
//! are only the fast path: a node that misses or ignores one gets the same writes by a pull.
//!
//! - **Usually**, the record goes straight to the store. If earlier writes are missing, the store
//!   reports a *gap*, and the partition is pulled. Only the store can be sure, because the earlier
//!   records may still wait in its queue.
//! - **During a pull** of its partition from the same peer, the record is *parked* until the pull
//!   has brought the earlier writes. That can take long. So if the record depends on nothing that is
//!   missing, its cells are stored *early*: clients see them, but the vector does not advance.
//! - **A peer that may be behind our GC frontier** could bring deleted data back. Its record is
//!   ignored, and a pull shows whether it is behind.
//!
//! A stored record is forwarded to the peers that have no link to its writer (`topology`). With a
//! layout, that is so only for the partitions of the system.

use std::sync::Arc;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Claim, CommitRecord, Op, PartitionId, PartitionSet};

use crate::engine::{
    Engine, EngineCommand,
    peers::{
        peer::{PullReason, ReceivedPush},
        validate,
        violation::Violation,
    },
    state::tickets::Purpose,
    step::Step,
};

impl Engine {
    /// Pushes local writes to all peers. With a layout, a peer gets only those of its partitions.
    pub(crate) fn send_pushes(&self, step: &mut Step<'_>, records: Arc<[CommitRecord]>) {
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
    pub(crate) fn on_push(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        announced: Timestamp,
        records: Vec<CommitRecord>,
    ) -> Result<(), Violation> {
        validate::push(announced, &records, step)?;
        for record in records {
            self.prioritize_pull(step, sender, &record);
            let is_pulling = self
                .peers
                .up(sender)
                .is_some_and(|peer| peer.pulls.contains_key(&record.partition));
            let push = ReceivedPush {
                sender,
                announced,
                record,
            };
            if is_pulling {
                self.apply_early(step, &push);
                self.park(push);
            } else {
                self.apply_push(step, push);
            }
        }
        Ok(())
    }

    /// Moves the waiting pull of the record's partition to the front, if the record needs it. So a
    /// new write does not wait until this node has caught up with all other partitions.
    fn prioritize_pull(&mut self, step: &mut Step<'_>, sender: ReplicaId, record: &CommitRecord) {
        let partition = record.partition;
        if let Some(peer) = self.peers.up(sender)
            && peer.pending.contains_key(&partition)
            && step.view.partition(partition).vector.get(record.replica) < record.after
        {
            peer.schedule_pull(partition, PullReason::Gap);
            self.start_transfers(step);
        }
    }

    /// Keeps a record until the running pull ends. If too many wait, a later pull brings it.
    fn park(&mut self, push: ReceivedPush) {
        if let Some(peer) = self.peers.up(push.sender)
            && !peer.parked.park(push, self.config.max_parked_records)
        {
            peer.recheck = true;
        }
    }

    /// Stores the cells of a record whose partition is being pulled from its sender.
    fn apply_early(&mut self, step: &mut Step<'_>, push: &ReceivedPush) {
        let sender = push.sender;
        let record = &push.record;
        let partition = record.partition;
        let ours = step.view.partition(record.partition);
        let dependencies_are_met = record.needs.iter().all(|dot| ours.vector.covers(dot));
        // The writes of the system depend on their order. For example, a node enters its new
        // incarnation into the member list before it removes the old one.
        let may_apply_early = dependencies_are_met && PartitionSet::USER.contains(partition);
        if (may_apply_early || !self.config.rules.checks_early_pushes)
            && !self.is_rejoining(partition)
            && self.begin_push(step, sender, record)
        {
            let op = Op {
                partition,
                entities: record.entities.clone(),
                claim: Claim::Nothing,
            };
            self.apply(step, Purpose::EarlyPush(sender), op, push.announced);
        }
    }

    /// Gives a record to the store, which also advances the vector.
    pub(crate) fn apply_push(&mut self, step: &mut Step<'_>, push: ReceivedPush) {
        let sender = push.sender;
        let record = push.record;
        let partition = record.partition;
        if self.is_rejoining(partition) {
            // The rejoin would treat the record as a write that only this node has, and write it
            // again.
            return self.schedule_gap(sender, partition);
        }
        if !self.begin_push(step, sender, &record) {
            return;
        }
        if !self.shards.is_sharded(partition)
            && (self.peers.leaves().next().is_some()
                || !self.topology.forwards_to(record.replica).is_empty())
        {
            let ticket = self.tickets.next();
            self.tickets.forwarded.insert(ticket, record.clone());
        }
        let purpose = Purpose::Push(sender);
        self.apply(step, purpose, record.into_op(), push.announced);
    }

    /// Returns true if a record is new and may be stored. Each peer may have only a limited number
    /// of records in the queue of the store. This one counts until [`Self::end_push`].
    fn begin_push(&mut self, step: &Step<'_>, sender: ReplicaId, record: &CommitRecord) -> bool {
        let partition = record.partition;
        let ours = step.view.partition(record.partition);
        let is_known = ours.vector.get(record.replica) >= record.upto;
        if !self.syncs_with(sender, partition) || is_known || !self.accepts_from(sender, partition)
        {
            return false;
        }
        let Some(peer) = self.peers.up(sender) else {
            return false;
        };
        let reported = self
            .reports
            .stored
            .get(&sender)
            .and_then(|stored| Some(stored.current_vectors()?[partition.index()].vector()));
        if self.config.rules.checks_frontier_of_pushes
            && !peer.covers_frontier(partition, &ours.frontier, reported)
        {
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
    pub(crate) fn forward(&mut self, step: &mut Step<'_>, sender: ReplicaId, record: CommitRecord) {
        let mut peers = self.topology.forwards_to(record.replica).to_vec();
        // A leaf has no other source, even if no route to the writer is known yet.
        peers.extend(self.peers.leaves().map(|(leaf, _)| leaf));
        peers.sort();
        peers.dedup();
        peers.retain(|peer| *peer != sender && *peer != record.replica);
        if !peers.is_empty() {
            step.commands
                .push(EngineCommand::Push(peers, [record].into()));
        }
    }

    /// Pulls a partition from a peer whose push could not be applied.
    pub(crate) fn schedule_gap(&mut self, sender: ReplicaId, partition: PartitionId) {
        if let Some(peer) = self.peers.up(sender) {
            peer.schedule_pull(partition, PullReason::Gap);
        }
    }

    /// Takes a record out of the count of [`Self::begin_push`], whether or not it was stored.
    pub(crate) fn end_push(&mut self, sender: ReplicaId) {
        if let Some(peer) = self.peers.known(sender) {
            peer.pushes_applying = peer.pushes_applying.saturating_sub(1);
        }
    }
}
