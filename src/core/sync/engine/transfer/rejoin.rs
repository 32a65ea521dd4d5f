//! Rejoin: takes the whole state of a partition from a peer that garbage-collected something that
//! this node never had.
//!
//! The peer sends, page by page, the dots of all its cells, and the cells that our vector does not
//! cover. The cells are stored as they arrive, but our vector does not cover (*claim*) them yet.
//! The dots are collected in memory. Once every page is durable, one operation ([`Claim::Rejoin`])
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
//! Invariants: a node does one rejoin at a time, because the dots of a whole partition are in
//! memory, and later in one row of the write-ahead log. They take at most
//! [`MAX_REJOIN_BYTES`](grapevine_model::MAX_REJOIN_BYTES).
//! A rejoin that lost its connection goes on with the same peer, unless other data of the partition
//! has arrived since. After a failure, the next rejoin waits for [`REJOIN_RETRY_MS`].

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    Claim, CompactVector, Frontier, Op, PartitionId, RejoinBuilder, RejoinCause, StatePage,
};

use super::{request_encoding::RequestEncoding, vector_encoding};
use crate::{
    CompactFrontier, CompactState, Message, PageId,
    engine::{
        Engine, MAX_PAGES_APPLYING, Now,
        peers::{validate, violation::Violation},
        state::{evictions::Relation, rejoin::RejoinSession, tickets::Purpose},
        step::Step,
    },
};

/// The wait after a failed rejoin, in milliseconds.
pub const REJOIN_RETRY_MS: u64 = 10_000;

impl Engine {
    /// Returns true if the partition is being rejoined.
    pub(crate) fn is_rejoining(&self, partition: PartitionId) -> bool {
        self.rejoin
            .as_ref()
            .is_some_and(|rejoin| rejoin.partition == partition)
    }

    pub(crate) fn is_rejoining_from(&self, peer: ReplicaId) -> bool {
        (self.rejoin.as_ref()).is_some_and(|rejoin| rejoin.peer == peer)
    }

    /// Returns true if the rejoin with this id has an eviction as its cause.
    pub(crate) fn is_eviction_rejoin(&self, id: u64) -> bool {
        self.rejoin.as_ref().is_some_and(|rejoin| {
            rejoin.id == id && rejoin.builder.cause() != RejoinCause::Frontier
        })
    }

    /// Handles the news that this node is behind the peer's GC frontier.
    pub(crate) fn on_behind(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        vector: &CompactVector,
        theirs: &CompactFrontier,
    ) -> Result<(), Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.pulls.awaited(sender, page_id) else {
            return Ok(());
        };
        validate::compact_vector(partition, vector)?;
        validate::compact_vector(partition, &theirs.vector)?;
        let vector = pull.encoding.vector(vector, pull.newest());
        let theirs = vector_encoding::frontier(step.view, partition, theirs);
        let (Some(vector), Some(theirs)) = (vector, theirs) else {
            pull.encoding.request_in_full(partition)?;
            self.request_page(step, id);
            return Ok(());
        };
        validate::vector(partition, vector.vector(), step.view)?;
        validate::frontier(partition, vector.vector(), &theirs, None)?;
        self.abandon(id);
        self.end_confirmation(step, sender, partition, false);
        if partition == PartitionId::checkpoints() && step.view.layout().is_some() {
            self.forget_rejoined(partition);
        }
        let ours = step.view.partition(partition);
        let goes_first = vector.vector().includes(&ours.frontier.vector)
            || step.view.replica().is_some_and(|us| us < sender);
        self.record_vector(step, sender, partition, vector);
        if goes_first && let Some(peer) = self.peers.up(sender) {
            peer.rejoins.insert(partition, theirs);
        }
        Ok(())
    }

    /// Begins the next rejoin that is needed, if none is running.
    pub(crate) fn begin_rejoin(&mut self, step: &mut Step<'_>) {
        if self.rejoin.is_some() || step.now.monotonic_ms < self.rejoin_not_before_ms {
            return;
        }
        for replica in self.peers.all_up() {
            let relation = self.relation(replica);
            let is_mutual = self.is_in_other_half(replica);
            while let Some((partition, frontier)) = self.next_rejoin(replica) {
                if self.pauses.is_paused(partition, step.now.monotonic_ms) {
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
                    self.has_rejoined_since_eviction(partition)
                };
                if is_over || !self.accepts_from(replica, partition) {
                    continue;
                }
                self.pulls.forget_interrupted(partition);
                let is_same = |session: &mut RejoinSession| {
                    (session.peer, session.partition, session.builder.cause())
                        == (replica, partition, cause)
                };
                self.rejoin = self.interrupted_rejoin.take_if(is_same);
                if self.rejoin.is_some() {
                    self.advance_rejoin(step);
                    return;
                }
                self.rejoin = Some(RejoinSession {
                    id: self.pulls.next_id(),
                    peer: replica,
                    partition,
                    next_page: 0,
                    is_request_in_flight: false,
                    encoding: RequestEncoding::default(),
                    requested_ms: step.now.monotonic_ms,
                    cursor: None,
                    vector: None,
                    builder: RejoinBuilder::new(cause),
                    frontier: None,
                    announced: Timestamp::ZERO,
                    pending_applies: 0,
                    is_finishing: false,
                    horizon_barrier: None,
                });
                self.request_state(step);
                return;
            }
        }
    }

    fn next_rejoin(&mut self, replica: ReplicaId) -> Option<(PartitionId, Frontier)> {
        let peer = self
            .peers
            .up(replica)
            .filter(|peer| !peer.is_unresponsive)?;
        let interrupted = self.interrupted_rejoin.as_ref();
        let interrupted =
            interrupted.and_then(|session| peer.rejoins.remove_entry(&session.partition));
        // With a layout, the checkpoints go first. They contain the horizon, and the rejoins of
        // other partitions wait for it.
        let checkpoints = self.shards.layout_id().map(|_| PartitionId::checkpoints());
        let next = interrupted
            .or_else(|| peer.rejoins.remove_entry(&checkpoints?))
            .or_else(|| peer.rejoins.pop_first())?;
        peer.recheck = true;
        Some(next)
    }

    pub(crate) fn request_state(&mut self, step: &mut Step<'_>) {
        let Some(mut rejoin) = self.rejoin.take() else {
            return;
        };
        let ours = step.view.partition(rejoin.partition);
        let likely = self.likely(step.view, rejoin.peer, rejoin.partition);
        let vector = self.encode_request(&ours, &likely, &mut rejoin.encoding);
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
        self.rejoin = Some(rejoin);
    }

    /// Handles a page of a peer's state.
    pub(crate) fn on_state_page(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        announced: Timestamp,
        compact: CompactState,
    ) -> Result<(), Violation> {
        let Some(rejoin) = self
            .rejoin
            .as_mut()
            .filter(|session| session.awaits(sender, page_id))
        else {
            return Ok(());
        };
        let partition = rejoin.partition;
        validate::compact_vector(partition, &compact.vector)?;
        validate::compact_vector(partition, &compact.frontier.vector)?;
        let before = rejoin.vector.clone().unwrap_or_default();
        let vector = rejoin.encoding.vector(&compact.vector, &before);
        let theirs = vector_encoding::frontier(step.view, partition, &compact.frontier);
        let (Some(vector), Some(frontier)) = (vector, theirs) else {
            rejoin.encoding.request_in_full(partition)?;
            self.request_state(step);
            return Ok(());
        };
        let page = StatePage {
            entities: compact.entities,
            vector: vector.vector().clone(),
            frontier,
            next: compact.next,
        };
        rejoin.check(&page, announced, step)?;
        let cells = rejoin.accept_page(page, vector, announced);
        if rejoin.builder.is_too_large() {
            let reason = format!("cannot rejoin partition {partition}: it is too large");
            step.commands
                .push(crate::engine::EngineCommand::Warn(reason));
            self.rejoin = None;
            self.rejoin_not_before_ms = step.now.monotonic_ms.saturating_add(REJOIN_RETRY_MS);
            return Ok(());
        }
        if !cells.is_empty() {
            rejoin.pending_applies += 1;
            let id = rejoin.id;
            let op = Op {
                partition,
                entities: cells,
                claim: Claim::Nothing,
            };
            self.apply(step, Purpose::StatePage(id), op, announced);
        }
        self.advance_rejoin(step);
        Ok(())
    }

    /// Records that a page of a peer's state is durable.
    pub(crate) fn state_applied(&mut self, step: &mut Step<'_>, id: u64) {
        if let Some(rejoin) = &mut self.rejoin
            && rejoin.id == id
        {
            rejoin.pending_applies = rejoin.pending_applies.saturating_sub(1);
            self.advance_rejoin(step);
        } else if let Some(interrupted) = self
            .interrupted_rejoin
            .as_mut()
            .filter(|session| session.id == id)
        {
            interrupted.pending_applies = interrupted.pending_applies.saturating_sub(1);
        }
    }

    pub(crate) fn advance_rejoin(&mut self, step: &mut Step<'_>) {
        let Some(rejoin) = &mut self.rejoin else {
            return;
        };
        if rejoin.is_request_in_flight || rejoin.is_finishing {
            return;
        }
        if rejoin.frontier.is_none() {
            if rejoin.pending_applies < MAX_PAGES_APPLYING {
                self.request_state(step);
            }
            return;
        }
        if rejoin.pending_applies > 0 || !self.rejoin_has_horizon(step) {
            return;
        }
        let Some(rejoin) = &mut self.rejoin else {
            return;
        };
        let ours = step.view.partition(rejoin.partition);
        let op = rejoin.claim(&ours.frontier);
        rejoin.is_finishing = true;
        let id = rejoin.id;
        let announced = rejoin.announced;
        self.apply(step, Purpose::Rejoin(id), op, announced);
    }

    /// Returns false while the rejoin waits for the horizon of its peer (invariant 21).
    ///
    /// The horizon is in the partition of the checkpoints, which may need a rejoin itself. Only one
    /// rejoin runs at a time, so the current one is then dropped, and begins again later.
    fn rejoin_has_horizon(&mut self, step: &mut Step<'_>) -> bool {
        let needs_horizon = |rejoin: &RejoinSession| {
            (rejoin.frontier.as_ref())
                .is_some_and(|frontier| self.needs_horizon(rejoin.partition, frontier))
        };
        let is_needed = self.rejoin.as_ref().is_some_and(needs_horizon);
        let Some(rejoin) = self.rejoin.as_mut().filter(|_| is_needed) else {
            return true;
        };
        let barrier = *rejoin
            .horizon_barrier
            .get_or_insert_with(|| self.pulls.next_id());
        let replica = rejoin.peer;
        let checkpoints = PartitionId::checkpoints();
        let may_pull = self.may_pull(replica, checkpoints, false);
        if let Some(peer) = self.peers.up(replica)
            && (!may_pull || peer.rejoins.contains_key(&checkpoints))
        {
            peer.rejoins.entry(checkpoints).or_default();
            peer.recheck = true;
            self.rejoin = None;
            return false;
        }
        self.fetch_horizon(step, replica, barrier)
    }

    /// Ends a rejoin, successful or not. The received cells stay.
    pub(crate) fn end_rejoin(&mut self, step: &mut Step<'_>, id: u64) {
        let ended = self.rejoin.take_if(|rejoin| rejoin.id == id);
        let Some(ended) = ended else {
            return;
        };
        if let Some(peer) = self.peers.up(ended.peer) {
            peer.recheck = true;
            peer.rechecks = 0;
        }
        self.recheck(step);
    }

    /// Ends a rejoin after an error of the store.
    pub(crate) fn fail_rejoin(&mut self, now: Now, id: u64) {
        self.interrupted_rejoin.take_if(|session| session.id == id);
        let failed = self.rejoin.take_if(|rejoin| rejoin.id == id);
        if failed.is_some() {
            self.rejoin_not_before_ms = now.monotonic_ms.saturating_add(REJOIN_RETRY_MS);
        }
    }

    /// Stops the rejoin from a peer. If some pages have arrived, but not all, the session is saved
    /// so that it can resume.
    pub(crate) fn interrupt_rejoin(&mut self, peer: ReplicaId) {
        let stopped = self.rejoin.take_if(|rejoin| rejoin.peer == peer);
        if let Some(mut stopped) = stopped.filter(|stopped| stopped.cursor.is_some()) {
            stopped.is_request_in_flight = false;
            self.interrupted_rejoin = Some(stopped);
        }
    }

    /// Drops the interrupted rejoin of a partition, because the partition changes in another way.
    pub(crate) fn forget_interrupted_rejoin(&mut self, partition: PartitionId) {
        (self.interrupted_rejoin).take_if(|interrupted| interrupted.partition == partition);
    }
}
