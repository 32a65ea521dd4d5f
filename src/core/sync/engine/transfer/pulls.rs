//! The running pulls, and which one begins next.
//!
//! Invariants: there is at most one pull of a partition from a peer, at most `max_pulls_per_peer`
//! from one peer, and `max_pulls` in all. On a slow link, the pull window allows fewer. A partition
//! is not pulled from two peers at the same time, because a node that lacks much would get all of
//! it from every peer. Only the gap before a pushed write waits neither for that nor for the
//! window. Pulls that are deferred (`bulk`) count for none of these numbers.
//!
//! A pull that stalled or lost its connection goes on after a reconnect to the same incarnation of
//! the peer. The stamps of its pages are checked as if a response had only been late. If another
//! pull or a rejoin of the partition began in the meantime, the interrupted pull does not go on,
//! because it does not know which data the other one brought.
//!
//! A delta cannot show which data was garbage-collected. A peer that has not received a deletion
//! would keep the deleted data, and send it back here. So no pages are exchanged with a node that
//! is behind the GC frontier. That node rejoins the partition instead.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    CompactVector, EntityCells, Frontier, HashedVector, PartitionId, PartitionSet, Table,
};

use super::{
    bulk, probes,
    pull::{Action, Pull},
    pull_messages, pull_order, push,
    rejoins::Rejoins,
    resets, scope,
};
use crate::{
    CompactDelta, CompactFrontier, PageId,
    engine::{
        View,
        apply_queue::Purpose,
        cluster_state::ClusterState,
        peers::{
            peer::{Peer, PullReason},
            violation::Violation,
        },
        shards::horizon,
        step::Step,
        view::is_blank,
    },
};

/// The result of a valid response to a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PullOutcome {
    /// The response was used or ignored. The caller has nothing to do.
    Handled,
    /// The pull has ended, because one node is behind the GC frontier of the other.
    BehindFrontier,
}

/// All running pulls, by id.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    in_flight: BTreeMap<u64, Pull>,
    /// The interrupted pulls, whose connection was lost; at most one for each partition.
    interrupted: BTreeMap<PartitionId, Pull>,
    /// The peer from which the newest pull began. The next peer in order goes first.
    last_served: Option<ReplicaId>,
}

impl Pulls {
    /// Interrupts the pulls that `selects` accepts.
    pub(crate) fn interrupt(&mut self, selects: impl Fn(&Pull) -> bool) {
        for pull in self.in_flight.values().filter(|pull| selects(pull)) {
            let alone = self
                .in_flight
                .values()
                .all(|other| other.id == pull.id || other.partition != pull.partition);
            if alone && pull.is_resumable() {
                self.interrupted.insert(pull.partition, pull.clone());
            }
        }
        self.in_flight.retain(|_, pull| !selects(pull));
    }

    /// Drops the interrupted pulls from a peer.
    pub(crate) fn forget_interrupted_from(&mut self, peer: ReplicaId) {
        self.interrupted.retain(|_, pull| pull.peer != peer);
    }

    /// Drops the interrupted pull of a partition, so that the next one begins from the start.
    pub(crate) fn forget_interrupted(&mut self, partition: PartitionId) {
        self.interrupted.remove(&partition);
    }

    /// Returns the pull that waits for this page.
    fn awaited(&mut self, peer: ReplicaId, id: PageId) -> Option<&mut Pull> {
        let pull = self.in_flight.get_mut(&id.pull);
        pull.filter(|pull| pull.awaits(peer, id))
    }

    pub(crate) fn is_pulling(&self, partition: PartitionId) -> bool {
        self.in_flight
            .values()
            .any(|pull| pull.partition == partition)
    }

    /// Returns the number of pulls that count for the limits.
    fn active(&self) -> usize {
        self.in_flight
            .values()
            .filter(|pull| !pull.is_deferred())
            .count()
    }

    /// Returns the running pull of a partition from a peer.
    pub(super) fn running(&self, peer: &Peer, partition: PartitionId) -> Option<&Pull> {
        self.in_flight.get(peer.pulls.get(&partition)?)
    }

    /// Returns the sender of cells that were just stored, if bulk data keeps pushes from bringing
    /// them to the other peers.
    pub(crate) fn notice_source(
        &self,
        cluster: &ClusterState,
        partition: PartitionId,
        purpose: Purpose,
    ) -> Option<ReplicaId> {
        let pull = match purpose {
            Purpose::Page(id) => self
                .in_flight
                .get(&id)
                .filter(|pull| !pull.follows_bulk_page()),
            Purpose::Claim(id) => self.in_flight.get(&id),
            Purpose::EarlyPush(peer) => self.running(cluster.peers.get(peer)?, partition),
            Purpose::Push(_)
            | Purpose::StatePage(_)
            | Purpose::Rejoin(_)
            | Purpose::Repair(_)
            | Purpose::Transition => None,
        }?;
        (pull.follows_notice || pull.has_bulk()).then_some(pull.peer)
    }

    /// Ends the deferred pulls that would bring nothing, and lets the others go on in turn.
    pub(super) fn resume_deferred(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState) {
        self.in_flight.retain(|_, pull| {
            let is_redundant = pull.is_deferred()
                && pull.is_redundant(&step.view.partition(pull.partition).vector);
            if is_redundant && let Some(peer) = cluster.peers.up(pull.peer) {
                peer.pulls.remove(&pull.partition);
                peer.recheck |= !pull.follows_notice;
                let has_pushes = !peer.parked.take(pull.partition).is_empty();
                if peer.outdated.remove(&pull.partition).is_some() || has_pushes {
                    peer.schedule_pull(pull.partition, PullReason::Notice);
                }
            }
            !is_redundant
        });
        bulk::resume(step, cluster, &mut self.in_flight);
    }

    /// Begins as many of the pending pulls as the limits allow. The peers take turns.
    pub(super) fn start(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
    ) {
        let mut order = cluster.peers.all_up();
        let served = self.last_served;
        let first = order.partition_point(|peer| Some(*peer) <= served);
        order.rotate_left(first);
        let mut active = self.active();
        loop {
            let mut began = false;
            for peer in &order {
                if active >= cluster.config.max_pulls {
                    return;
                }
                if self.begin_next(step, cluster, rejoins, *peer) {
                    self.last_served = Some(*peer);
                    began = true;
                    active = self.active();
                }
            }
            if !began {
                return;
            }
        }
    }

    /// Begins the next useful pull from a peer. Returns false if there is none.
    fn begin_next(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        replica: ReplicaId,
    ) -> bool {
        let limit = cluster.config.max_pulls_per_peer;
        loop {
            let Some(peer) = cluster.peers.up(replica) else {
                return false;
            };
            if peer.pending.is_empty()
                || bulk::active_pulls(peer, &self.in_flight) >= limit
                || peer.is_unresponsive
            {
                return false;
            }
            let member_list = PartitionId::member_list();
            if peer.pulls.contains_key(&member_list) {
                // The member list must arrive first, because it decides how data is exchanged with
                // this peer.
                return false;
            }
            let store = cluster.config.store;
            let next = pull_order::next(peer, store, &self.in_flight, &self.interrupted);
            let Some((partition, reason)) =
                next.and_then(|partition| peer.pending.remove_entry(&partition))
            else {
                return false;
            };
            if self.begin(step, cluster, rejoins, replica, partition, reason) {
                return true;
            }
        }
    }

    /// Begins or resumes a pull. Returns false if it is not allowed now, or would bring nothing.
    fn begin(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        replica: ReplicaId,
        partition: PartitionId,
        reason: PullReason,
    ) -> bool {
        let holds_nothing = self.holds_nothing(step, partition);
        if step.is_paused(partition) || !scope::may_pull(cluster, replica, partition, holds_nothing)
        {
            return false;
        }
        let Some(peer) = cluster.peers.up(replica) else {
            return false;
        };
        if peer.rejoins.contains_key(&partition) || rejoins.is_rejoining(partition) {
            peer.recheck = true;
            return false;
        }
        let elsewhere = self.is_pulling(partition);
        let ours = step.view.partition(partition);
        if !pull_order::is_useful(step.view, peer, partition, reason) {
            return false;
        }
        // Two pulls into an empty partition could each bring what the other peer has
        // garbage-collected. So the second one waits, or neither may take over a GC frontier.
        if elsewhere && ours.vector.is_empty() {
            for other in self
                .in_flight
                .values_mut()
                .filter(|pull| pull.partition == partition)
            {
                if other.is_exclusive() {
                    peer.recheck = true;
                    return false;
                }
                other.fresh = false;
            }
        }
        peer.outdated.remove(&partition);
        let interrupted = self.interrupted.remove(&partition);
        if let Some(mut interrupted) =
            interrupted.filter(|interrupted| interrupted.peer == replica && !elsewhere)
        {
            let id = interrupted.id;
            interrupted.resume();
            peer.mark_outdated(partition, reason);
            peer.pulls.insert(partition, id);
            self.in_flight.insert(id, interrupted);
            self.advance(step, cluster, rejoins, id);
            return true;
        }
        // A bootstrap has one source, and starts from nothing.
        if cluster.shards.is_bootstrapping(partition) && !holds_nothing {
            return false;
        }
        let id = step.request_ids.allocate();
        let mut pull = Pull::new(id, replica, partition, holds_nothing, &ours, step.now);
        pull.follows_notice = reason == PullReason::Notice;
        pull.is_from_leaf = peer.is_leaf;
        // A pull that begins because the peer's partition is open does not report ours as open.
        // Otherwise two nodes with cells that nobody can claim would pull from each other for
        // ever.
        pull.encoding.open =
            ours.unclaimed > 0 && !elsewhere && reason != PullReason::Open && !pull.follows_notice;
        peer.pulls.insert(partition, id);
        pull_messages::request_page(step, cluster, &mut pull);
        self.in_flight.insert(id, pull);
        true
    }

    /// Handles a page of a delta.
    pub(crate) fn on_delta(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        (sender, page_id): (ReplicaId, PageId),
        announced: Timestamp,
        compact: CompactDelta,
    ) -> Result<PullOutcome, Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(PullOutcome::Handled);
        };
        let holds_nothing = pull.fresh && step.view.partition(partition).vector.is_empty();
        let requested_ms = pull.requested_ms;
        let bulk_bytes = pull.reads_bulk().then(|| {
            compact
                .entities
                .iter()
                .map(EntityCells::weight_with_key)
                .sum()
        });
        self.record_page(step, cluster, sender, requested_ms, bulk_bytes);
        if !scope::may_pull(cluster, sender, partition, holds_nothing) {
            self.abandon(cluster, id);
            return Ok(PullOutcome::Handled);
        }
        let Some(pull) = self.in_flight.get_mut(&id) else {
            return Ok(PullOutcome::Handled);
        };
        let decoded = pull_messages::decode_delta(step, cluster, pull, announced, compact)?;
        let Some((mut page, vector)) = decoded else {
            return Ok(PullOutcome::Handled);
        };
        // A peer that is behind our GC frontier would bring back what was collected here.
        let ours = step.view.partition(partition);
        let lacks = !page.vector.includes(&ours.frontier.vector);
        if lacks && cluster.config.rules.checks_frontier_of_pulls {
            if partition == PartitionId::checkpoints() {
                horizon::on_refused_page(cluster, sender, id, &page);
            }
            cluster.peers.record_vector(step, sender, partition, vector);
            self.give_up(cluster, id);
            return Ok(PullOutcome::BehindFrontier);
        }
        if !resets::admit_page(step, cluster, sender, partition, &mut page) {
            cluster.peers.record_vector(step, sender, partition, vector);
            self.abandon(cluster, id);
            return Ok(PullOutcome::Handled);
        }
        let was_in_records = pull.reads_records();
        let op = pull.take(page, vector.clone(), announced, &cluster.config);
        let reaches_records = pull.reads_records() && !was_in_records;
        cluster.peers.record_vector(step, sender, partition, vector);
        if let Some(op) = op {
            step.apply(Purpose::Page(id), op, announced);
        }
        if reaches_records {
            self.postpone_records(cluster, id);
        }
        self.advance(step, cluster, rejoins, id);
        Ok(PullOutcome::Handled)
    }

    /// Handles the news that this node is behind the peer's GC frontier.
    pub(crate) fn on_behind(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        page_id: PageId,
        vector: &CompactVector,
        theirs: &CompactFrontier,
    ) -> Result<PullOutcome, Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(PullOutcome::Handled);
        };
        let decoded = pull_messages::decode_behind(step, cluster, pull, vector, theirs)?;
        let Some((vector, theirs)) = decoded else {
            return Ok(PullOutcome::Handled);
        };
        self.abandon(cluster, id);

        if partition == PartitionId::checkpoints() && step.view.layout().is_some() {
            cluster.evictions.forget_rejoined(partition);
        }
        let ours = step.view.partition(partition);
        let goes_first = vector.vector().includes(&ours.frontier.vector)
            || (cluster.config.leaf.is_some() && PartitionSet::SYSTEM.contains(partition))
            || step.view.replica().is_some_and(|us| us < sender);
        cluster.peers.record_vector(step, sender, partition, vector);
        if scope::restricted_leaf(cluster, sender, partition).is_some() {
            if !ours.vector.includes(&theirs.vector) {
                resets::refuse(step, cluster, sender, partition, theirs.vector);
            }
        } else if goes_first && let Some(peer) = cluster.peers.up(sender) {
            peer.rejoins.insert(partition, theirs);
        }
        Ok(PullOutcome::BehindFrontier)
    }

    /// Repeats a request whose vector the peer could not decode. `table` describes the peer's
    /// vector.
    pub(super) fn on_unknown_vector(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        page_id: PageId,
        unclaimed: bool,
        table: Table,
    ) -> Result<(), Violation> {
        let partition = page_id.partition;
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(());
        };
        if table.is_empty() && !unclaimed {
            // The peer has no data that this node lacks. It will pull from this node.
            self.abandon(cluster, page_id.pull);
            cluster.record_complete_pull(sender, partition, page_id.pull);
            cluster
                .peers
                .record_vector(step, sender, partition, HashedVector::default());
        } else {
            pull.encoding.misunderstood(partition, table)?;
            pull_messages::request_page(step, cluster, pull);
        }
        Ok(())
    }

    /// Interrupts a pull of a leaf that has reached the idempotency records, if other partitions
    /// wait. Their data must not wait behind these records.
    fn postpone_records(&mut self, cluster: &mut ClusterState, id: u64) {
        if cluster.config.metered
            && let Some(pull) = self.in_flight.get(&id)
            && let Some(peer) = cluster.peers.up(pull.peer)
            && !peer.pending.is_empty()
        {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
            // The rest may be unclaimed cells, which the peer's vector does not show.
            peer.schedule_pull(pull.partition, PullReason::Open);
            self.interrupt(|pull| pull.id == id);
        }
    }

    /// Records that a peer has answered a request for a page that was sent at `requested_ms`.
    fn record_page(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        requested_ms: u64,
        bulk_bytes: Option<usize>,
    ) {
        let now_ms = step.now.monotonic_ms;
        if let Some(peer) = cluster.peers.up(sender) {
            let took_ms = now_ms.saturating_sub(requested_ms);
            match bulk_bytes {
                Some(bytes) => peer.window.record_bulk_page(took_ms, bytes),
                None => peer
                    .window
                    .record_page(took_ms, cluster.config.max_pulls_per_peer),
            }
        }
        let pulls = self.in_flight.values_mut();
        for pull in pulls.filter(|pull| pull.peer == sender) {
            pull.record_other_page(requested_ms, now_ms);
        }
    }

    /// Records that a page of a pull is durable.
    pub(crate) fn on_page_applied(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) {
        if let Some(pull) = self.in_flight.get_mut(&id) {
            pull.on_applied();
            self.advance(step, cluster, rejoins, id);
        } else if let Some(pull) = self.interrupted.values_mut().find(|pull| pull.id == id) {
            pull.on_applied();
        }
    }

    fn advance(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) {
        let Some(pull) = self.in_flight.get_mut(&id) else {
            return;
        };
        let partition = pull.partition;
        let checks = cluster.config.rules.checks_frontier_of_pulls;
        if checks
            && let Some(frontier) = pull.frontier()
            && !may_absorb(step.view, pull, frontier)
        {
            self.give_up(cluster, id);
            return;
        }
        if !self.has_horizon(step, cluster, rejoins, id) {
            return;
        }
        // A cluster with a layout has no leaves, and its moves wait for whole pulls.
        let defers_bulk =
            cluster.shards.layout().is_none() && self.in_flight.len() <= bulk::MAX_DEFERRED_PULLS;
        let Some(pull) = self.in_flight.get_mut(&id) else {
            return;
        };
        match pull.next_action(&step.view.partition(partition).vector) {
            Action::Wait => {}
            Action::Request if defers_bulk && pull.reads_bulk() => {}
            Action::Request => pull_messages::request_page(step, cluster, pull),
            Action::Claim(op, announced) => step.apply(Purpose::Claim(id), op, announced),
            Action::Complete => self.complete(step, cluster, rejoins, id, false),
            Action::GiveUp => self.abandon(cluster, id),
        }
    }

    /// Returns false while a pull that takes over a GC frontier waits for the horizon of its peer.
    fn has_horizon(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) -> bool {
        let needs_horizon = |pull: &Pull| {
            pull.fresh
                && (pull.frontier())
                    .is_some_and(|frontier| horizon::is_needed(cluster, pull.partition, frontier))
        };
        let is_needed = self.in_flight.get(&id).is_some_and(needs_horizon);
        let Some(pull) = self.in_flight.get_mut(&id).filter(|_| is_needed) else {
            return true;
        };
        let peer = pull.peer;
        let barrier = *pull.horizon_barrier.get_or_insert(step.request_ids.peek());
        let has_arrived = cluster
            .peers
            .has_pulled_since(peer, PartitionId::checkpoints(), barrier);
        if !has_arrived {
            self.fetch_horizon(step, cluster, rejoins, peer);
        }
        has_arrived
    }

    /// Pulls the checkpoints of a peer, which contain its horizon. This pull ignores the limits,
    /// because the pulls that wait for it may have reached them.
    pub(super) fn fetch_horizon(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        replica: ReplicaId,
    ) {
        let checkpoints = PartitionId::checkpoints();
        let peer = cluster.peers.up(replica);
        if peer.is_some_and(|peer| !peer.is_unresponsive && !peer.pulls.contains_key(&checkpoints))
        {
            self.begin(
                step,
                cluster,
                rejoins,
                replica,
                checkpoints,
                PullReason::Gap,
            );
        }
    }

    /// Advances the pulls that have all pages, and wait for the horizon of their peer.
    pub(super) fn resume_after_horizons(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
    ) {
        let waiting = self
            .in_flight
            .values()
            .filter(|pull| pull.horizon_barrier.is_some());
        for id in waiting.map(|pull| pull.id).collect::<Vec<_>>() {
            self.advance(step, cluster, rejoins, id);
        }
    }

    /// Ends a pull whose writes are all claimed, and applies the pushes that waited for it.
    /// `has_gained` is false if it brought nothing new.
    pub(crate) fn complete(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
        has_gained: bool,
    ) {
        let Some(pull) = self.in_flight.remove(&id) else {
            return;
        };
        cluster.record_complete_pull(pull.peer, pull.partition, id);
        let Some(peer) = cluster.peers.up(pull.peer) else {
            return;
        };
        peer.pulls.remove(&pull.partition);
        peer.refused.remove(&pull.partition);
        if peer.outdated.remove(&pull.partition) == Some(PullReason::Notice) {
            peer.schedule_pull(pull.partition, PullReason::Notice);
        }
        // A notice replaces a push, so it is no sign that anything else is missing.
        if has_gained && !pull.follows_notice {
            peer.recheck_soon();
        }
        for push in peer.parked.take(pull.partition) {
            push::apply(step, cluster, rejoins, push);
        }
        probes::recheck(step, cluster, rejoins.source());
    }

    /// Abandons a pull that cannot go on. The peer is probed again soon, and that probe finds
    /// another way.
    fn give_up(&mut self, cluster: &mut ClusterState, id: u64) {
        let pull = self.in_flight.get(&id);
        let peer = pull.map(|pull| pull.peer);
        self.abandon(cluster, id);
        if let Some(peer) = peer.and_then(|peer| cluster.peers.up(peer)) {
            peer.recheck = true;
        }
    }

    /// Abandons a pull and drops the pushes that waited for it. The next probe finds what is
    /// missing.
    pub(crate) fn abandon(&mut self, cluster: &mut ClusterState, id: u64) {
        self.interrupted.retain(|_, pull| pull.id != id);
        let Some(pull) = self.in_flight.remove(&id) else {
            return;
        };
        if let Some(peer) = cluster.peers.up(pull.peer) {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
        }
    }

    /// Abandons all pulls of a partition.
    pub(super) fn abandon_partition(&mut self, cluster: &mut ClusterState, partition: PartitionId) {
        let pulls = self
            .in_flight
            .values()
            .filter(|pull| pull.partition == partition);
        for id in pulls.map(|pull| pull.id).collect::<Vec<_>>() {
            self.abandon(cluster, id);
        }
    }

    /// Drops the running and the interrupted pulls from a peer.
    pub(super) fn abandon_from(&mut self, peer: ReplicaId) {
        self.in_flight.retain(|_, pull| pull.peer != peer);
        self.forget_interrupted_from(peer);
    }

    /// Returns the pulls that have waited too long. `is_stalled` gets the peer and the start of the
    /// wait.
    pub(super) fn stalled(
        &self,
        is_stalled: impl Fn(ReplicaId, u64) -> bool,
    ) -> Vec<(ReplicaId, PartitionId)> {
        let stalled = |pull: &Pull| {
            is_stalled(pull.peer, pull.waiting_since_ms()?).then_some((pull.peer, pull.partition))
        };
        self.in_flight.values().filter_map(stalled).collect()
    }

    pub(super) fn is_running(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub(crate) fn interrupted(&self, partition: PartitionId) -> Option<&Pull> {
        self.interrupted.get(&partition)
    }

    /// Returns true if this node has no data of a partition, does not pull it, and has no cells of
    /// it that wait to be committed.
    pub(crate) fn holds_nothing(&self, step: &Step<'_>, partition: PartitionId) -> bool {
        is_blank(step.view, partition)
            && !self.is_pulling(partition)
            && !step.queue.has_cells(partition)
    }
}

/// Returns true if this node may claim the result of a pull together with the peer's GC frontier.
/// Either our vector includes this GC frontier, or this node had no data of the partition.
fn may_absorb(view: &dyn View, pull: &Pull, frontier: &Frontier) -> bool {
    let ours = view.partition(pull.partition);
    let was_empty = pull.fresh && ours.vector.is_empty();
    was_empty || ours.vector.includes(&frontier.vector)
}
