//! The running pulls, and which one begins next.
//!
//! Invariants: there is at most one pull of a partition from a peer, at most `max_pulls_per_peer`
//! from one peer, and `max_pulls` in all. A partition whose summary differs is not pulled from two
//! peers at the same time. Otherwise a node that lacks much would get all of it from every peer.
//!
//! A pull whose connection was lost goes on after a reconnect to the same incarnation of the peer.
//! The stamps of its pages are checked as if a response had only been late. If another pull or a
//! rejoin of the partition began in the meantime, the interrupted pull does not go on, because it
//! does not know which data the other one brought.

use std::collections::BTreeMap;

use grapevine_crdt::{ReplicaId, Timestamp};
use grapevine_model::{DeltaPage, PartitionId};

use super::{
    Now, View,
    core::{Engine, Step},
    frontier::may_absorb,
    peer::{Peer, PullReason},
    pull::{Action, Pull},
    push,
    tickets::Purpose,
    validate::{self, Violation},
    vector_encoding,
};
use crate::{CompactDelta, Message};

/// All running pulls, by id.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    next: u64,
    in_flight: BTreeMap<u64, Pull>,
    /// The interrupted pulls, whose connection was lost; at most one for each partition.
    interrupted: BTreeMap<PartitionId, Pull>,
    /// The peer from which the newest pull began. The next peer in order goes first.
    last_served: Option<ReplicaId>,
}

impl Pulls {
    /// Interrupts the pulls from a peer whose connection was lost.
    pub(super) fn interrupt(&mut self, peer: ReplicaId) {
        for pull in self.in_flight.values().filter(|pull| pull.peer == peer) {
            let alone = self
                .in_flight
                .values()
                .all(|other| other.id == pull.id || other.partition != pull.partition);
            if alone && pull.is_resumable() {
                self.interrupted.insert(pull.partition, pull.clone());
            }
        }
        self.in_flight.retain(|_, pull| pull.peer != peer);
    }

    /// Drops the interrupted pulls from a peer.
    pub(super) fn forget_interrupted_from(&mut self, peer: ReplicaId) {
        self.interrupted.retain(|_, pull| pull.peer != peer);
    }

    /// Drops the interrupted pull of a partition, so that the next one begins from the start.
    pub(super) fn forget_interrupted(&mut self, partition: PartitionId) {
        self.interrupted.remove(&partition);
    }

    /// Returns a new id for a transfer of any kind.
    pub(super) const fn name(&mut self) -> u64 {
        let name = self.next;
        self.next += 1;
        name
    }

    /// Returns the pull that waits for this page.
    pub(super) fn awaited(
        &mut self,
        peer: ReplicaId,
        (id, page, partition): (u64, u32, PartitionId),
    ) -> Option<&mut Pull> {
        let pull = self.in_flight.get_mut(&id);
        pull.filter(|pull| pull.awaits(peer, partition, page))
    }

    pub(super) fn is_pulling(&self, partition: PartitionId) -> bool {
        self.in_flight
            .values()
            .any(|pull| pull.partition == partition)
    }
}

impl Engine {
    /// Begins as many of the pending transfers as the limits allow. The peers take turns.
    pub(super) fn fill(&mut self, step: &mut Step<'_>) {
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
            if peer.pulls.len() >= limit {
                return false;
            }
            let member_list = PartitionId::member_list();
            if peer.pulls.contains_key(&member_list) {
                // The member list must arrive first, because it decides how data is exchanged with
                // this peer.
                return false;
            }
            let next = peer.pending.remove_entry(&member_list);
            let Some((partition, reason)) = next.or_else(|| peer.pending.pop_first()) else {
                return false;
            };
            let holds_nothing = self.holds_nothing(step.view, partition);
            if !self.may_pull(replica, partition, holds_nothing) {
                continue;
            }
            let Some(peer) = self.peers.up(replica) else {
                return false;
            };
            let rejoining = self.rejoining.as_ref();
            let rejoins = peer.rejoins.contains_key(&partition)
                || rejoining.is_some_and(|rejoining| rejoining.partition == partition);
            if rejoins {
                peer.recheck = true;
                continue;
            }
            let elsewhere = self.pulls.is_pulling(partition);
            let ours = step.view.partition(partition);
            // Two pulls into an empty partition could each bring what the other peer has
            // garbage-collected.
            let alone = !elsewhere || !ours.vector.is_empty();
            if !gains(step.view, peer, partition, reason, elsewhere) {
                continue;
            }
            if !alone {
                peer.recheck = true;
                continue;
            }
            let interrupted = self.pulls.interrupted.remove(&partition);
            if let Some(mut interrupted) =
                interrupted.filter(|interrupted| interrupted.peer == replica && !elsewhere)
            {
                let id = interrupted.id;
                interrupted.resume(step.now);
                peer.pulls.insert(partition, id);
                self.pulls.in_flight.insert(id, interrupted);
                self.advance_pull(step, id);
                return true;
            }
            let fresh = self.holds_nothing(step.view, partition);
            let id = self.pulls.name();
            let mut pull = Pull::new(id, replica, partition, fresh, &ours, step.now);
            let Some(peer) = self.peers.up(replica) else {
                return false;
            };
            // A pull that begins because the peer's partition is open does not report ours as open.
            // Otherwise two nodes with cells that nobody can claim would pull from each other for
            // ever.
            pull.encoding.open = ours.unclaimed > 0 && !elsewhere && reason != PullReason::Open;
            peer.pulls.insert(partition, id);
            self.pulls.in_flight.insert(id, pull);
            self.request_page(step, id);
            return true;
        }
    }

    /// Handles a page of a delta.
    pub(super) fn page(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        (id, number, partition): (u64, u32, PartitionId),
        announced: Timestamp,
        unclaimed: bool,
        compact: CompactDelta,
    ) -> Result<(), Violation> {
        let Some(pull) = self.pulls.awaited(sender, (id, number, partition)) else {
            return Ok(());
        };
        let holds_nothing = pull.fresh && step.view.partition(partition).vector.is_empty();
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
        validate::page(pull, announced, &page, step.view, step.now)?;
        // A peer that is behind our GC frontier would bring back what was collected here.
        let lacks = Self::lacks_our_frontier(step.view, partition, &page.vector);
        if lacks && self.config.rules.checks_frontier_of_pulls {
            self.record_vector(step, sender, partition, vector, unclaimed);
            self.give_up(id);
            return Ok(());
        }
        let op = pull.take(page, vector.clone(), announced, step.now.monotonic_ms);
        self.record_vector(step, sender, partition, vector, unclaimed);
        if let Some(op) = op {
            self.apply(step, Purpose::Page(id, partition), op, announced);
        }
        self.advance_pull(step, id);
        Ok(())
    }

    /// Records that a page of a pull is durable.
    pub(super) fn page_applied(&mut self, step: &mut Step<'_>, id: u64) {
        if let Some(pull) = self.pulls.in_flight.get_mut(&id) {
            pull.applied(step.now.monotonic_ms);
            self.advance_pull(step, id);
        } else if let Some(pull) = self
            .pulls
            .interrupted
            .values_mut()
            .find(|pull| pull.id == id)
        {
            pull.applied(step.now.monotonic_ms);
        }
    }

    fn advance_pull(&mut self, step: &mut Step<'_>, id: u64) {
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
        match pull.next_action(&step.view.partition(partition).vector) {
            Action::Wait => {}
            Action::Request => self.request_page(step, id),
            Action::Claim(op, announced) => {
                self.apply(step, Purpose::Claim(id, partition), op, announced);
            }
            Action::Complete => self.completed(step, id),
            Action::GiveUp => self.abandon(id),
        }
    }

    /// Requests the next page of a pull, or repeats the last request.
    pub(super) fn request_page(&mut self, step: &mut Step<'_>, id: u64) {
        let Some(pull) = self.pulls.in_flight.get_mut(&id) else {
            return;
        };
        let page = pull.request_page();
        let peer_partition = (pull.peer, pull.partition);
        let mut encoding = std::mem::take(&mut pull.encoding);
        let (base, cursor, fresh) = (pull.base().clone(), pull.cursor(), pull.fresh);
        let seen = !pull.newest().vector().is_empty();
        let (vector, terms) = self.encode_request(step.view, peer_partition, &mut encoding, seen);
        let base = self.base(step.view, peer_partition, &encoding, &base);
        let ours = step.view.partition(peer_partition.1);
        let message = Message::Pull {
            pull: id,
            page,
            partition: peer_partition.1,
            vector,
            open: encoding.open,
            unclaimed: ours.unclaimed > 0,
            fresh: fresh && ours.vector.is_empty(),
            base,
            cursor,
            terms,
        };
        if let Some(pull) = self.pulls.in_flight.get_mut(&id) {
            pull.encoding = encoding;
        }
        step.send(peer_partition.0, message);
    }

    /// Ends a pull whose writes are all claimed, and applies the pushes that waited for it.
    pub(super) fn completed(&mut self, step: &mut Step<'_>, id: u64) {
        let Some(pull) = self.pulls.in_flight.remove(&id) else {
            return;
        };
        let Some(peer) = self.peers.up(pull.peer) else {
            return;
        };
        peer.pulls.remove(&pull.partition);
        peer.recheck = true;
        let parked = peer.parked.take(pull.partition);
        push::unpark(self, step, pull.peer, parked);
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
    pub(super) fn abandon(&mut self, id: u64) {
        self.pulls.interrupted.retain(|_, pull| pull.id != id);
        let Some(pull) = self.pulls.in_flight.remove(&id) else {
            return;
        };
        if let Some(peer) = self.peers.up(pull.peer) {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
        }
    }

    pub(super) fn abandon_stalled(&mut self, now: Now) {
        let limit_ms = self.config.pull_abandoned_after_ms;
        let stalled: Vec<u64> = self
            .pulls
            .in_flight
            .values()
            .filter(|pull| pull.is_stalled(now.monotonic_ms, limit_ms))
            .map(|pull| pull.id)
            .collect();
        for id in stalled {
            self.abandon(id);
        }
    }
}

/// Returns true if a pending pull can still bring something.
fn gains(
    view: &dyn View,
    peer: &mut Peer,
    partition: PartitionId,
    reason: PullReason,
    elsewhere: bool,
) -> bool {
    let differs = match reason {
        PullReason::Gap => return true,
        PullReason::Ahead => {
            let ours = view.partition(partition);
            let reported = peer.report(partition).vector();
            return reported.is_none_or(|reported| !ours.vector.includes(reported));
        }
        PullReason::Differs(theirs) => {
            let ours = view.summary(partition);
            let same_vector = ours.vector_hash == theirs.vector_hash;
            ours != theirs && (!same_vector || ours.open || theirs.open)
        }
        PullReason::Open => true,
    };
    // Another peer is already sending this partition. A later probe finds what is still missing.
    peer.recheck |= differs && elsewhere;
    differs && !elsewhere
}
