//! Rejoin: takes the whole state of a partition from a peer that garbage-collected something that
//! this node never had.
//!
//! The peer sends, page by page, the dots of all its cells, and the cells that our vector does not
//! cover. The cells are stored as they arrive, but our vector does not cover (*claim*) them yet.
//! The dots are collected in memory. Once every page is durable, one operation (`Claim::Rejoin`)
//! finishes the rejoin: it deletes what the peer covers but does not have, and keeps what only
//! this node has.
//!
//! This operation claims the vector of the *first* page, and the GC frontier of the last page,
//! limited to this vector. That is safe. If the first vector covers a write but a later page lacks
//! it, the peer has collected or replaced the write, and never gets it back. The replacement is on
//! a page, or is newer than the claimed vector.
//!
//! If each side is behind the other's GC frontier, the one with the smaller replica id goes first.
//! If both rejoined at once, each would drop data that the other is about to write again.
//!
//! A leaf with a scope gets whole values, which would not fit into memory. So it resets the range
//! of each page at once, and the last operation only claims the vector.
//!
//! Invariants: a node does one rejoin at a time, because the dots of a whole partition are in
//! memory, and later in one row of the write-ahead log. They take at most
//! [`MAX_REJOIN_BYTES`](grapevine_model::MAX_REJOIN_BYTES).
//! A rejoin that lost its connection goes on with the same peer, unless other data of the partition
//! has arrived since. After a failure, only its own partition pauses.

use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use grapevine_model::{
    Frontier, Outcome, PartitionId, PartitionSet, PartitionState, RejoinCause, StatePage,
};

use super::{probes, rejoin::RejoinSession, scope, vector_encoding};
use crate::{
    CompactState, Message, PageId,
    engine::{
        EngineCommand, MAX_PAGES_APPLYING, Ticket,
        apply_queue::Purpose,
        cluster_state::ClusterState,
        membership::{evictions::Relation, relation},
        pauses::TransferPauses,
        peers::{validate, violation::Violation},
        scopes::lost_writes,
        shards::horizon,
        step::Step,
    },
};

/// The running rejoin, and the one that may resume.
#[derive(Debug, Default)]
pub(crate) struct Rejoins {
    running: Option<RejoinSession>,
    /// The rejoin whose connection was lost. It goes on unless other data arrives before.
    interrupted: Option<RejoinSession>,
    /// The first operation after that interruption.
    interrupted_at: Ticket,
    /// The peer and the partition of the last rejoin that has failed.
    failed: Option<(ReplicaId, PartitionId)>,
}

impl Rejoins {
    /// Begins the next rejoin that is needed, if none is running. Returns its partition.
    pub(super) fn start(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
    ) -> Option<PartitionId> {
        if self.running.is_some() {
            return None;
        }
        for replica in cluster.peers.all_up() {
            let relation = relation::with_peer(cluster, replica);
            let is_mutual = relation::is_in_other_half(cluster, replica);
            while let Some((partition, frontier)) = self.next_pending(cluster, replica) {
                let peer = cluster.peers.up(replica);
                let is_requested = peer.is_some_and(|peer| peer.resets.remove(&partition));
                if step.is_paused(partition) {
                    continue;
                }
                let ours = step.view.partition(partition);
                let cause = match relation {
                    _ if partition == PartitionId::member_list() => RejoinCause::Frontier,
                    Relation::Normal => RejoinCause::Frontier,
                    Relation::WeRejoin if is_mutual => RejoinCause::MutualEviction,
                    Relation::WeRejoin => RejoinCause::Evicted,
                    // The peer rejoins first.
                    Relation::PeerRejoins | Relation::BothRejoin => continue,
                };
                let is_over = if cause == RejoinCause::Frontier {
                    ours.vector.includes(&frontier.vector)
                } else {
                    cluster.evictions.has_rejoined(partition)
                };
                if (is_over && !is_requested) || !scope::may_copy(cluster, replica, partition) {
                    continue;
                }
                let known = cluster.peers.vector(replica, partition);
                if !is_requested
                    && known
                        .is_some_and(|theirs| must_wait(step, cluster, partition, theirs.vector()))
                {
                    step.send(replica, Message::Reset(partition));
                    continue;
                }
                let is_same = |session: &mut RejoinSession| {
                    (session.peer, session.partition, session.builder.cause())
                        == (replica, partition, cause)
                };
                self.running = self.interrupted.take_if(is_same);
                if self.running.is_some() {
                    self.request_if_ready(step, cluster);
                    return Some(partition);
                }
                let id = step.request_ids.allocate();
                let mut session = RejoinSession::new(id, replica, partition, cause, step.now);
                session.builder.set_reset(cluster.config.resets(partition));
                session.builder.set_lost_writes(is_requested);
                self.running = Some(session);
                self.request_page(step, cluster);
                return Some(partition);
            }
        }
        None
    }

    fn next_pending(
        &self,
        cluster: &mut ClusterState,
        replica: ReplicaId,
    ) -> Option<(PartitionId, Frontier)> {
        let peer = cluster
            .peers
            .up(replica)
            .filter(|peer| !peer.is_unresponsive)?;
        let interrupted = self.interrupted.as_ref();
        let interrupted =
            interrupted.and_then(|session| peer.rejoins.remove_entry(&session.partition));
        // With a layout, the checkpoints go first. They contain the horizon, and the rejoins of
        // other partitions wait for it.
        let checkpoints = cluster
            .shards
            .layout_id()
            .map(|_| PartitionId::checkpoints());
        let next = interrupted
            .or_else(|| peer.rejoins.remove_entry(&checkpoints?))
            .or_else(|| peer.rejoins.pop_first())?;
        peer.recheck = true;
        Some(next)
    }

    /// Requests the next page, unless too many pages wait for the store.
    fn request_if_ready(&mut self, step: &mut Step<'_>, cluster: &ClusterState) {
        if let Some(rejoin) = &mut self.running
            && !rejoin.apply_current(step)
            && rejoin.pending_applies < MAX_PAGES_APPLYING
        {
            self.request_page(step, cluster);
        }
    }

    pub(super) fn request_page(&mut self, step: &mut Step<'_>, cluster: &ClusterState) {
        let Some(rejoin) = &mut self.running else {
            return;
        };
        let ours = step.view.partition(rejoin.partition);
        let likely =
            vector_encoding::likely_to_differ(cluster, step.view, rejoin.peer, rejoin.partition);
        let base = rejoin
            .builder
            .reset_base(rejoin.partition, &ours.vector)
            .map(|vector| {
                let mut base = PartitionState::default();
                base.join(&vector);
                base
            });
        let base = base.as_ref().unwrap_or(&*ours);
        let vector = vector_encoding::encode_request(cluster, base, &likely, &mut rejoin.encoding);
        let page = rejoin.next_page;
        rejoin.next_page = page.saturating_add(1);
        rejoin.is_request_in_flight = true;
        rejoin.requested_ms = step.now.monotonic_ms;
        let message = Message::RejoinPull {
            id: PageId::new(rejoin.id, page, rejoin.partition),
            vector,
            cursor: rejoin.cursor.clone(),
            hints: rejoin.encoding.hints(&ours, rejoin.vector.is_some()),
        };
        step.send(rejoin.peer, message);
    }

    /// Handles a page of a peer's state. Returns true if the rejoin can advance.
    pub(crate) fn on_page(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        page_id: PageId,
        announced: Timestamp,
        compact: CompactState,
    ) -> Result<bool, Violation> {
        let Some(rejoin) = self.awaited(sender, page_id) else {
            return Ok(false);
        };
        let partition = rejoin.partition;
        validate::compact_vector(partition, &compact.vector)?;
        validate::compact_vector(partition, &compact.frontier.vector)?;
        let before = rejoin.vector.clone().unwrap_or_default();
        let vector = rejoin.encoding.vector(&compact.vector, &before);
        let theirs = vector_encoding::frontier(step.view, partition, &compact.frontier);
        let (Some(vector), Some(frontier)) = (vector, theirs) else {
            rejoin.encoding.request_in_full(partition)?;
            self.request_page(step, cluster);
            return Ok(false);
        };
        let page = StatePage {
            entities: compact.entities,
            vector: vector.vector().clone(),
            frontier,
            next: compact.next,
        };
        if rejoin.has_other_scope(&page) {
            self.end(step, cluster, page_id.pull);
            return Ok(false);
        }
        rejoin.check(&page, announced, step)?;
        if !rejoin.builder.has_lost_writes() && must_wait(step, cluster, partition, &page.vector) {
            cluster.peers.record_vector(step, sender, partition, vector);
            step.send(sender, Message::Reset(partition));
            self.running = None;
            return Ok(false);
        }
        let cells = rejoin.accept_page(page, vector, announced, cluster.config.rules);
        if rejoin.is_too_large() {
            let reason = format!("cannot rejoin partition {partition}: it is too large");
            step.commands.push(EngineCommand::Warn(reason));
            step.queue.pause(partition, step.now, step.view);
            self.fail(page_id.pull);
            return Ok(false);
        }
        if !cells.is_empty() {
            rejoin.apply(step, rejoin.unclaimed(cells));
        }
        Ok(true)
    }

    /// Records that a page of a peer's state is durable. Returns true if the rejoin can advance.
    pub(crate) fn on_page_applied(&mut self, id: u64, outcome: Outcome) -> bool {
        if let Some(rejoin) = &mut self.running
            && rejoin.id == id
        {
            rejoin.on_applied(outcome);
            return true;
        }
        if let Some(interrupted) = self.interrupted.as_mut().filter(|session| session.id == id) {
            interrupted.on_applied(outcome);
        }
        false
    }

    /// Requests the next page, or finishes the rejoin when all pages are durable.
    ///
    /// Returns a peer if the rejoin waits for its horizon (invariant 21). The caller must pull
    /// that.
    #[must_use]
    pub(super) fn advance(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
    ) -> Option<ReplicaId> {
        let rejoin = self.running.as_mut()?;
        if rejoin.is_request_in_flight || rejoin.is_finishing {
            return None;
        }
        if rejoin.frontier.is_none() {
            self.request_if_ready(step, cluster);
            return None;
        }
        if rejoin.pending_applies > 0 {
            return None;
        }
        if rejoin.current.is_none() {
            rejoin.current = rejoin.counter_pages.pop();
        }
        if rejoin.apply_current(step) {
            return None;
        }
        if horizon::is_needed(cluster, rejoin.partition, rejoin.frontier.as_ref()?) {
            let min_pull_id = *rejoin
                .horizon_pull_id
                .get_or_insert_with(|| step.request_ids.allocate());
            let checkpoints = PartitionId::checkpoints();
            let may_pull = scope::may_pull(cluster, rejoin.peer, checkpoints, false);
            if let Some(peer) = cluster.peers.up(rejoin.peer)
                && (!may_pull || peer.rejoins.contains_key(&checkpoints))
            {
                // The horizon is in the checkpoints, which need a rejoin themselves. Only one
                // rejoin runs at a time, so this one begins again later.
                peer.rejoins.entry(checkpoints).or_default();
                peer.recheck = true;
                self.running = None;
                return None;
            }
            if !cluster
                .peers
                .has_pulled_since(rejoin.peer, checkpoints, min_pull_id)
            {
                return Some(rejoin.peer);
            }
        }
        let ours = step.view.partition(rejoin.partition);
        let op = rejoin.claim(&ours.frontier);
        rejoin.is_finishing = true;
        step.apply(Purpose::Rejoin(rejoin.id), op, rejoin.announced);
        None
    }

    /// Ends a rejoin, successful or not. The received cells stay.
    pub(crate) fn end(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState, id: u64) {
        let ended = self.running.take_if(|rejoin| rejoin.id == id);
        let Some(ended) = ended else {
            return;
        };
        if let Some(peer) = cluster.peers.up(ended.peer) {
            peer.recheck_soon();
        }
        probes::recheck(step, cluster, self.source());
    }

    /// Ends a rejoin whose data the store cannot take.
    pub(crate) fn fail(&mut self, id: u64) {
        self.interrupted.take_if(|session| session.id == id);
        if let Some(failed) = self.running.take_if(|rejoin| rejoin.id == id) {
            self.failed = Some((failed.peer, failed.partition));
        }
    }

    /// Returns the peer of a failed rejoin, until a transfer of its partition succeeds.
    pub(crate) fn failed_peer(&self, pauses: &TransferPauses) -> Option<ReplicaId> {
        let (peer, partition) = self.failed?;
        pauses.has_failed(partition).then_some(peer)
    }

    /// Drops the rejoin from a peer if its partition is not in `scope`.
    pub(super) fn restrict(&mut self, peer: ReplicaId, scope: PartitionSet) {
        self.running
            .take_if(|rejoin| rejoin.peer == peer && !scope.contains(rejoin.partition));
    }

    /// Stops the rejoin from a peer. If some pages have arrived, but not all, the session is saved
    /// so that it can resume.
    pub(super) fn interrupt(&mut self, step: &Step<'_>, peer: ReplicaId) {
        let stopped = self.running.take_if(|rejoin| rejoin.peer == peer);
        if let Some(mut stopped) = stopped.filter(|stopped| stopped.cursor.is_some()) {
            stopped.is_request_in_flight = false;
            self.interrupted = Some(stopped);
            self.interrupted_at = step.queue.next_ticket();
        }
    }

    /// Drops the interrupted rejoin of a partition, because the partition changes in another way.
    pub(super) fn forget_interrupted(&mut self, partition: PartitionId) {
        self.interrupted
            .take_if(|interrupted| interrupted.partition == partition);
    }

    pub(crate) fn clear_interrupted(&mut self) {
        self.interrupted = None;
    }

    /// Drops the interrupted rejoin if other data of its partition has arrived since.
    pub(super) fn drop_outdated(&mut self, step: &Step<'_>) {
        self.interrupted.take_if(|rejoin| {
            step.queue
                .has_changed_since(rejoin.partition, self.interrupted_at)
        });
    }

    /// Returns true if the partition is being rejoined.
    pub(crate) fn is_rejoining(&self, partition: PartitionId) -> bool {
        self.running
            .as_ref()
            .is_some_and(|rejoin| rejoin.partition == partition)
    }

    /// Returns the peer of the running rejoin.
    pub(crate) fn source(&self) -> Option<ReplicaId> {
        self.running.as_ref().map(|rejoin| rejoin.peer)
    }

    /// Returns true if the rejoin with this id has an eviction as its cause.
    pub(crate) fn is_after_eviction(&self, id: u64) -> bool {
        self.running.as_ref().is_some_and(|rejoin| {
            rejoin.id == id && rejoin.builder.cause() != RejoinCause::Frontier
        })
    }

    pub(super) fn awaited(&mut self, peer: ReplicaId, id: PageId) -> Option<&mut RejoinSession> {
        let rejoin = self.running.as_mut();
        rejoin.filter(|rejoin| rejoin.awaits(peer, id))
    }

    pub(super) fn awaits_horizon(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|rejoin| rejoin.horizon_pull_id.is_some())
    }

    /// Returns the peer of the rejoin, if it has waited too long for a page.
    pub(super) fn stalled(&self, is_stalled: impl Fn(ReplicaId, u64) -> bool) -> Option<ReplicaId> {
        let rejoin = self.running.as_ref()?;
        (rejoin.is_request_in_flight && is_stalled(rejoin.peer, rejoin.requested_ms))
            .then_some(rejoin.peer)
    }
}

/// Returns true if this scoped leaf may reset a partition only when its hub asks for that.
fn must_wait(
    step: &Step<'_>,
    cluster: &ClusterState,
    partition: PartitionId,
    theirs: &VersionVector,
) -> bool {
    cluster.config.is_scoped
        && PartitionSet::USER.contains(partition)
        && !lost_writes::may_reset(step.view, cluster, partition, theirs)
}
