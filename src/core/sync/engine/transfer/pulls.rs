//! The running pulls, and how they advance and end. `scheduler` begins them, and `responses`
//! handles the messages of their peers.
//!
//! A pull that stalled or lost its connection goes on after a reconnect to the same incarnation of
//! the peer. The change counts of its pages are checked as if a response had only been late. If
//! another pull or a rejoin of the partition began in the meantime, the interrupted pull does not
//! go on, because it does not know which data the other one brought.

mod responses;
mod scheduler;

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Frontier, PartitionId};

use super::{
    bulk, probes,
    pull::{Action, Pull},
    pull_messages, push,
    rejoins::Rejoins,
};
use crate::engine::{
    View,
    apply_queue::Purpose,
    cluster_state::ClusterState,
    peers::peer::{Peer, PullReason},
    shards::horizon,
    step::Step,
    view::is_blank,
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

    pub(crate) fn is_pulling(&self, partition: PartitionId) -> bool {
        self.in_flight
            .values()
            .any(|pull| pull.partition == partition)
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

    /// Lets a pull go on without a page that did not fit. Returns false if it must be abandoned.
    pub(crate) fn skip_page(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) -> bool {
        let goes_on =
            !step.view.has_space() && self.in_flight.get_mut(&id).is_some_and(Pull::on_skipped);
        if goes_on {
            self.advance(step, cluster, rejoins, id);
        }
        goes_on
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
        match pull.next_action(
            &step.view.partition(partition).vector,
            step.view.has_space(),
        ) {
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
        let min_pull_id = *pull.horizon_pull_id.get_or_insert(step.request_ids.peek());
        let has_arrived =
            cluster
                .peers
                .has_pulled_since(peer, PartitionId::checkpoints(), min_pull_id);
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
            .filter(|pull| pull.horizon_pull_id.is_some());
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
        peer.lost_writes.set_fetched(pull.partition, pull.fetched);
        if peer.outdated.remove(&pull.partition) == Some(PullReason::Notice) {
            peer.schedule_pull(pull.partition, PullReason::Notice);
        }
        // A notice replaces a push, so it is no sign that anything else is missing. And while this
        // hub waits for lost writes, a probe would only find those again.
        let awaits_writes = peer.lost_writes.fetched(pull.partition).is_some();
        if has_gained && !pull.follows_notice && !awaits_writes {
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
