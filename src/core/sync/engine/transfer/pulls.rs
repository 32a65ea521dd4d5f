//! The running pulls, and which one begins next.
//!
//! Invariants: there is at most one pull of a partition from a peer, at most `max_pulls_per_peer`
//! from one peer, and `max_pulls` in all. On a slow link, the pull window allows fewer. A partition is
//! not pulled from two peers at the same time, because a node that lacks much would get all of it
//! from every peer. Only the gap before a pushed write waits neither for that nor for the window.
//!
//! A pull that stalled or lost its connection goes on after a reconnect to the same incarnation of the peer.
//! The stamps of its pages are checked as if a response had only been late. If another pull or a
//! rejoin of the partition began in the meantime, the interrupted pull does not go on, because it
//! does not know which data the other one brought.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Cursor, DeltaPage, Frontier, PartitionId};

use super::{
    frontier::may_absorb,
    pull::{Action, Pull},
    vector_encoding,
};
use crate::{
    CompactDelta, DeltaRequest, Message, PageId,
    engine::{
        Engine, View,
        peers::{
            peer::{ParkedPushes, Peer, PullReason},
            validate,
            violation::Violation,
        },
        state::tickets::Purpose,
        step::Step,
    },
};

impl Engine {
    /// Returns true if a pull or a rejoin is running.
    pub(crate) fn is_fetching(&self) -> bool {
        !self.pulls.in_flight.is_empty() || self.rejoin.is_some()
    }

    /// Begins as many of the pending transfers as the limits allow. The peers take turns.
    pub(crate) fn start_transfers(&mut self, step: &mut Step<'_>) {
        if (self.peers.iter_up()).all(|peer| peer.pending.is_empty() && peer.rejoins.is_empty()) {
            return;
        }
        self.begin_rejoin(step);
        let mut order = self.peers.all_up();
        let served = self.pulls.last_served;
        let first = order.partition_point(|peer| Some(*peer) <= served);
        order.rotate_left(first);
        loop {
            let mut began = false;
            for peer in &order {
                if self.pulls.in_flight.len() >= self.config.max_pulls {
                    return;
                }
                if self.begin_next(step, *peer) {
                    self.pulls.last_served = Some(*peer);
                    began = true;
                }
            }
            if !began {
                return;
            }
        }
    }

    /// Begins the next useful pull from a peer. Returns false if there is none.
    fn begin_next(&mut self, step: &mut Step<'_>, replica: ReplicaId) -> bool {
        let limit = self.config.max_pulls_per_peer;
        loop {
            let Some(peer) = self.peers.up(replica) else {
                return false;
            };
            if peer.pulls.len() >= limit || peer.is_unresponsive {
                return false;
            }
            let member_list = PartitionId::member_list();
            if peer.pulls.contains_key(&member_list) {
                // The member list must arrive first, because it decides how data is exchanged with
                // this peer.
                return false;
            }
            let next = self.pulls.next_pending(peer, self.config.store);
            let Some((partition, reason)) =
                next.and_then(|partition| peer.pending.remove_entry(&partition))
            else {
                return false;
            };
            if self.begin_pull(step, replica, partition, reason) {
                return true;
            }
        }
    }

    /// Begins or resumes a pull. Returns false if it is not allowed now, or would bring nothing.
    pub(crate) fn begin_pull(
        &mut self,
        step: &mut Step<'_>,
        replica: ReplicaId,
        partition: PartitionId,
        reason: PullReason,
    ) -> bool {
        let holds_nothing = self.holds_nothing(step.view, partition);
        if self.pauses.is_paused(partition, step.now.monotonic_ms)
            || !self.may_pull(replica, partition, holds_nothing)
        {
            return false;
        }
        let Some(peer) = self.peers.up(replica) else {
            return false;
        };
        let rejoin = self.rejoin.as_ref();
        let rejoins = peer.rejoins.contains_key(&partition)
            || rejoin.is_some_and(|rejoin| rejoin.partition == partition);
        if rejoins {
            peer.recheck = true;
            return false;
        }
        let elsewhere = self.pulls.is_pulling(partition);
        let ours = step.view.partition(partition);
        // Two pulls into an empty partition could each bring what the other peer has
        // garbage-collected.
        let alone = !elsewhere || !ours.vector.is_empty();
        if !gains(step.view, peer, partition, reason) {
            return false;
        }
        if !alone {
            peer.recheck = true;
            return false;
        }
        let interrupted = self.pulls.interrupted.remove(&partition);
        if let Some(mut interrupted) =
            interrupted.filter(|interrupted| interrupted.peer == replica && !elsewhere)
        {
            let id = interrupted.id;
            interrupted.resume();
            peer.pulls.insert(partition, id);
            self.pulls.in_flight.insert(id, interrupted);
            self.advance_pull(step, id);
            return true;
        }
        // A bootstrap has one source, and starts from nothing.
        if self.shards.is_bootstrapping(partition) && !holds_nothing {
            return false;
        }
        let id = self.pulls.next_id();
        let mut pull = Pull::new(id, replica, partition, holds_nothing, &ours, step.now);
        // A pull that begins because the peer's partition is open does not report ours as open.
        // Otherwise two nodes with cells that nobody can claim would pull from each other for
        // ever.
        pull.encoding.open = ours.unclaimed > 0 && !elsewhere && reason != PullReason::Open;
        peer.pulls.insert(partition, id);
        self.pulls.in_flight.insert(id, pull);
        self.request_page(step, id);
        true
    }

    /// Handles a page of a delta.
    pub(crate) fn on_delta(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        announced: Timestamp,
        compact: CompactDelta,
    ) -> Result<(), Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.pulls.awaited(sender, page_id) else {
            return Ok(());
        };
        let holds_nothing = pull.fresh && step.view.partition(partition).vector.is_empty();
        let requested_ms = pull.requested_ms;
        self.record_page(step, sender, requested_ms);
        if !self.may_pull(sender, partition, holds_nothing) {
            self.abandon(id);
            return Ok(());
        }
        let Some(pull) = self.pulls.in_flight.get_mut(&id) else {
            return Ok(());
        };
        validate::compact_vector(partition, &compact.vector)?;
        if let Some(frontier) = &compact.frontier {
            validate::compact_vector(partition, &frontier.vector)?;
        }
        let vector = pull.encoding.vector(&compact.vector, pull.newest());
        let frontier = match &compact.frontier {
            Some(frontier) => vector_encoding::frontier(step.view, partition, frontier).map(Some),
            None => Some(None),
        };
        let (Some(vector), Some(frontier)) = (vector, frontier) else {
            pull.encoding.request_in_full(partition)?;
            self.request_page(step, id);
            return Ok(());
        };
        let page = DeltaPage {
            entities: compact.entities,
            vector: vector.vector().clone(),
            stamp: compact.stamp,
            next: compact.next,
            frontier,
        };
        validate::page(pull, announced, &page, step)?;
        // A peer that is behind our GC frontier would bring back what was collected here.
        let ours = step.view.partition(partition);
        let lacks = !page.vector.includes(&ours.frontier.vector);
        if lacks && self.config.rules.checks_frontier_of_pulls {
            if partition == PartitionId::checkpoints() {
                self.on_refused_horizon(sender, id, &page);
            }
            self.record_vector(step, sender, partition, vector);
            self.give_up(id);
            self.end_confirmation(step, sender, partition, false);
            return Ok(());
        }
        let op = pull.take(page, vector.clone(), announced);
        self.record_vector(step, sender, partition, vector);
        if let Some(op) = op {
            self.apply(step, Purpose::Page(id), op, announced);
        }
        self.postpone_records(id);
        self.advance_pull(step, id);
        Ok(())
    }

    /// Interrupts a pull of a leaf that has reached the idempotency records, if other partitions
    /// wait. Their counters must not wait behind these records.
    fn postpone_records(&mut self, id: u64) {
        if self.config.metered
            && let Some(pull) = self.pulls.in_flight.get(&id)
            && pull.cursor() == Some(Cursor::Records(None))
            && let Some(peer) = self.peers.up(pull.peer)
            && !peer.pending.is_empty()
        {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
            peer.schedule_pull(pull.partition, PullReason::Ahead);
            self.pulls.interrupt(|pull| pull.id == id);
        }
    }

    /// Records that a peer has answered a request for a page that was sent at `requested_ms`.
    fn record_page(&mut self, step: &Step<'_>, sender: ReplicaId, requested_ms: u64) {
        let now_ms = step.now.monotonic_ms;
        if let Some(peer) = self.peers.up(sender) {
            let took_ms = now_ms.saturating_sub(requested_ms);
            peer.window
                .record_page(took_ms, self.config.max_pulls_per_peer);
        }
        let pulls = self.pulls.in_flight.values_mut();
        for pull in pulls.filter(|pull| pull.peer == sender) {
            pull.record_other_page(requested_ms, now_ms);
        }
    }

    /// Records that a page of a pull is durable.
    pub(crate) fn page_applied(&mut self, step: &mut Step<'_>, id: u64) {
        if let Some(pull) = self.pulls.in_flight.get_mut(&id) {
            pull.on_applied();
            self.advance_pull(step, id);
        } else if let Some(pull) = self
            .pulls
            .interrupted
            .values_mut()
            .find(|pull| pull.id == id)
        {
            pull.on_applied();
        }
    }

    pub(crate) fn advance_pull(&mut self, step: &mut Step<'_>, id: u64) {
        let Some(pull) = self.pulls.in_flight.get_mut(&id) else {
            return;
        };
        let partition = pull.partition;
        let checks = self.config.rules.checks_frontier_of_pulls;
        if checks
            && let Some(frontier) = pull.frontier()
            && !may_absorb(step.view, pull, frontier)
        {
            self.give_up(id);
            return;
        }
        if !self.has_horizon(step, id) {
            return;
        }
        let Some(pull) = self.pulls.in_flight.get_mut(&id) else {
            return;
        };
        match pull.next_action(&step.view.partition(partition).vector) {
            Action::Wait => {}
            Action::Request => self.request_page(step, id),
            Action::Claim(op, announced) => self.apply(step, Purpose::Claim(id), op, announced),
            Action::Complete => self.completed(step, id, false),
            Action::GiveUp => self.abandon(id),
        }
    }

    /// Returns false while a pull that takes over a GC frontier waits for the horizon of its peer.
    fn has_horizon(&mut self, step: &mut Step<'_>, id: u64) -> bool {
        let needs_horizon = |pull: &Pull| {
            pull.fresh
                && (pull.frontier())
                    .is_some_and(|frontier| self.needs_horizon(pull.partition, frontier))
        };
        let is_needed = self.pulls.in_flight.get(&id).is_some_and(needs_horizon);
        let Some(pull) = self.pulls.in_flight.get_mut(&id).filter(|_| is_needed) else {
            return true;
        };
        let peer = pull.peer;
        let barrier = *pull.horizon_barrier.get_or_insert(self.pulls.next);
        self.fetch_horizon(step, peer, barrier)
    }

    /// Requests the next page of a pull, or repeats the last request.
    pub(crate) fn request_page(&mut self, step: &mut Step<'_>, id: u64) {
        let Some(mut pull) = self.pulls.in_flight.remove(&id) else {
            return;
        };
        let ours = step.view.partition(pull.partition);
        let likely = self.likely(step.view, pull.peer, pull.partition);
        let vector = self.encode_request(&ours, &likely, &mut pull.encoding);
        let has_earlier_vector = !pull.newest().vector().is_empty();
        let request = DeltaRequest {
            id: PageId::new(id, pull.request_page(step.now), pull.partition),
            vector,
            open: pull.encoding.open,
            fresh: pull.fresh && ours.vector.is_empty(),
            base: self.base(&likely, &pull.encoding, pull.base()),
            cursor: pull.cursor(),
            hints: pull.encoding.hints(&ours, has_earlier_vector),
        };
        step.send(pull.peer, Message::Pull(request));
        self.pulls.in_flight.insert(id, pull);
    }

    /// Ends a pull whose writes are all claimed, and applies the pushes that waited for it.
    /// `has_gained` is false if it brought nothing new.
    pub(crate) fn completed(&mut self, step: &mut Step<'_>, id: u64, has_gained: bool) {
        let Some(pull) = self.pulls.in_flight.remove(&id) else {
            return;
        };
        self.record_complete(pull.peer, pull.partition, id);
        let Some(peer) = self.peers.up(pull.peer) else {
            return;
        };
        peer.pulls.remove(&pull.partition);
        if has_gained {
            peer.recheck = true;
            peer.rechecks = 0;
        }
        for push in peer.parked.take(pull.partition) {
            self.apply_push(step, push);
        }
        self.recheck(step);
    }

    /// Abandons a pull that cannot go on. The peer is probed again soon, and that probe finds
    /// another way.
    fn give_up(&mut self, id: u64) {
        let pull = self.pulls.in_flight.get(&id);
        let peer = pull.map(|pull| pull.peer);
        self.abandon(id);
        if let Some(peer) = peer.and_then(|peer| self.peers.up(peer)) {
            peer.recheck = true;
        }
    }

    /// Abandons a pull and drops the pushes that waited for it. The next probe finds what is
    /// missing.
    pub(crate) fn abandon(&mut self, id: u64) {
        self.pulls.interrupted.retain(|_, pull| pull.id != id);
        let Some(pull) = self.pulls.in_flight.remove(&id) else {
            return;
        };
        if let Some(peer) = self.peers.up(pull.peer) {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
        }
    }

    /// Ends every transfer with a peer. None of them goes on later.
    pub(crate) fn abandon_transfers(&mut self, replica: ReplicaId) {
        self.pulls.in_flight.retain(|_, pull| pull.peer != replica);
        self.pulls.forget_interrupted_from(replica);
        self.interrupt_rejoin(replica);
        self.interrupted_rejoin = None;
        self.forget_repair(replica);
        if let Some(peer) = self.peers.up(replica) {
            peer.pulls.clear();
            peer.parked = ParkedPushes::default();
            peer.recheck = true;
        }
    }

    /// Interrupts the transfers whose request or page was lost. The next probe resumes them.
    pub(crate) fn interrupt_stalled(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        let config = &self.config;
        let peers = &self.peers;
        let is_over = |peer: &Peer, since_ms: u64| {
            let limit_ms = if peer.is_metered {
                config.stalled_after_ms.max(2 * config.metered_period_ms)
            } else {
                config.stalled_after_ms
            };
            now_ms >= since_ms.saturating_add(limit_ms)
        };
        let is_stalled = |(replica, since_ms): (ReplicaId, u64)| {
            let peer = peers.get(replica);
            peer.is_none_or(|peer| is_over(peer, since_ms.max(peer.page_bytes_ms)))
        };
        let waits = |pull: &Pull| Some((pull.peer, pull.waiting_since_ms()?));
        let pulls = self.pulls.in_flight.values();
        let pulls = pulls.filter(|pull| waits(pull).is_some_and(is_stalled));
        let pulls: Vec<_> = pulls.map(|pull| (pull.peer, pull.partition)).collect();
        let rejoin = self
            .rejoin
            .as_ref()
            .filter(|rejoin| rejoin.is_request_in_flight);
        let rejoin = rejoin.filter(|rejoin| is_stalled((rejoin.peer, rejoin.requested_ms)));
        let repair = self
            .repair
            .as_ref()
            .filter(|repair| repair.waits_for_peer());
        let repair = repair.filter(|repair| is_stalled((repair.peer, repair.progress_ms)));
        let rejoin = rejoin.map(|rejoin| rejoin.peer);
        let repair = repair.map(|repair| repair.peer);
        let mut stalled = BTreeSet::new();
        self.pulls
            .interrupt(|pull| pulls.contains(&(pull.peer, pull.partition)));
        for (replica, partition) in pulls {
            if let Some(peer) = self.peers.up(replica) {
                peer.pulls.remove(&partition);
                peer.parked.take(partition);
            }
            stalled.insert(replica);
        }
        if let Some(replica) = rejoin {
            self.interrupt_rejoin(replica);
            stalled.insert(replica);
        }
        if let Some(replica) = repair {
            self.forget_repair(replica);
            stalled.insert(replica);
        }
        for replica in stalled {
            if let Some(peer) = self.peers.up(replica) {
                let silent_ms = now_ms.saturating_sub(peer.last_heard_ms);
                peer.is_unresponsive = silent_ms >= self.config.stalled_after_ms;
            }
            self.probe(step, replica);
        }
    }

    /// Records that the pull with this id has brought all that a peer has of a partition.
    /// Only the barriers of a layout need that.
    pub(crate) fn record_complete(&mut self, replica: ReplicaId, partition: PartitionId, id: u64) {
        if self.shards.layout.is_some()
            && let Some(peer) = self.peers.up(replica)
        {
            peer.completed.insert(partition, id);
            self.shards.wake();
        }
    }

    /// Returns true if taking over this GC frontier has to wait for the horizon of its source
    /// (invariant 21). A source that has collected nothing lacks no tombstone.
    pub(crate) fn needs_horizon(&self, partition: PartitionId, frontier: &Frontier) -> bool {
        self.config.rules.waits_for_horizon
            && self.shards.is_sharded(partition)
            && !frontier.is_empty()
    }
}

/// Returns true if a pending pull can still bring something.
fn gains(view: &dyn View, peer: &Peer, partition: PartitionId, reason: PullReason) -> bool {
    match reason {
        PullReason::Gap | PullReason::Open | PullReason::Bootstrap => true,
        PullReason::Ahead => {
            let ours = view.partition(partition);
            let theirs = peer.vector(partition);
            theirs.is_none_or(|theirs| !ours.vector.includes(theirs.vector()))
        }
        PullReason::Differs(theirs) => {
            let ours = view.summary(partition);
            let same_vector = ours.vector_hash == theirs.vector_hash;
            ours != theirs && (!same_vector || ours.open || theirs.open)
        }
    }
}
