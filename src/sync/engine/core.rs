//! The engine: dispatches each event to the part that handles it.

use grapevine_crdt::ReplicaId;
use grapevine_model::{CompactVector, Cursor, HashedVector, PartitionId, PartitionSummary, Root};
use rand::Rng;
use uuid::Uuid;

use super::{
    Command, Divergence, EngineConfig, Event, FetchRequest, ListRequest, Now, PeerStatus,
    PullRequest, Request, View,
    divergence::Divergences,
    evictions::{Evictions, Relation},
    gc::GcState,
    peer::{Peers, PullReason},
    probes::Probes,
    pulls::Pulls,
    push,
    rejoin::RejoinSession,
    repair::RepairSession,
    tickets::Tickets,
    validate::{self, Violation},
};
use crate::{Message, Terms};

/// The state of sync between this node and its peers.
#[derive(Debug)]
pub struct Engine {
    pub(super) config: EngineConfig,
    pub(super) peers: Peers,
    pub(super) pulls: Pulls,
    pub(super) probes: Probes,
    pub(super) gc: GcState,
    pub(super) rejoining: Option<RejoinSession>,
    /// After a failed rejoin, none begins before this time.
    pub(super) rejoin_not_before_ms: u64,
    pub(super) repairing: Option<RepairSession>,
    pub(super) divergences: Divergences,
    pub(super) evictions: Evictions,
    pub(super) tickets: Tickets,
}

/// The input and the output of one step.
pub(super) struct Step<'a> {
    pub(super) now: Now,
    pub(super) view: &'a dyn View,
    pub(super) commands: &'a mut Vec<Command>,
}

impl Step<'_> {
    pub(super) fn send(&mut self, peer: ReplicaId, message: Message) {
        self.commands.push(Command::Send(peer, message));
    }
}

/// What a peer reports about itself when it asks for a page.
struct PullReport {
    vector: CompactVector,
    base: CompactVector,
    open: bool,
    unclaimed: bool,
    fresh: bool,
    terms: Terms,
}

impl Engine {
    /// Returns an engine without peers.
    #[must_use]
    pub fn new(config: EngineConfig) -> Self {
        Self {
            config,
            peers: Peers::default(),
            pulls: Pulls::default(),
            probes: Probes::default(),
            gc: GcState::default(),
            rejoining: None,
            rejoin_not_before_ms: 0,
            repairing: None,
            divergences: Divergences::default(),
            evictions: Evictions::default(),
            tickets: Tickets::default(),
        }
    }

    /// Handles one event. Appends commands to `commands`, which must be executed in this order.
    pub fn step(
        &mut self,
        now: Now,
        event: Event,
        view: &dyn View,
        rng: &mut dyn Rng,
        commands: &mut Vec<Command>,
    ) {
        let step = &mut Step {
            now,
            view,
            commands,
        };
        match event {
            Event::PeerUp(info) => self.peer_up(step, info.replica, info.store),
            Event::PeerDown(peer) => self.peer_down(step, peer),
            Event::Received(peer, message) => self.received(step, peer, message),
            Event::Committed(records) => {
                let peers = self.peers.all_up();
                if !peers.is_empty() && !records.is_empty() {
                    step.commands.push(Command::Push(peers, records));
                }
            }
            Event::Applied(ticket, outcome) => self.applied(step, ticket, outcome),
            Event::ApplyFailed(ticket) => self.apply_failed(step, ticket),
            Event::Gossiped(peer, root) => self.gossiped(step, peer, root),
            Event::ProbeAll => {
                for peer in self.peers.all_up() {
                    self.probe(step, peer);
                }
            }
            Event::MemberList {
                members,
                evicted,
                read,
                alone,
            } => {
                self.note_evictions(step, &evicted, &read);
                self.update_evictions(step.view, &members, evicted);
                self.member_list(members, read, alone);
            }
            Event::HorizonRose => self.gc.rescan(),
            Event::Collected(partition, whole) => self.collected(step, partition, whole),
            Event::Compared(repair, ids) => self.compared(step, repair, ids),
            Event::Tick => self.tick(step, rng),
        }
    }

    /// Returns the state of each peer that was up since the start, ordered by replica id.
    #[must_use]
    pub fn peers(&self, view: &dyn View, now: Now) -> Vec<PeerStatus> {
        self.peers.statuses(view, now)
    }

    /// Returns the complete partitions that differ from a peer's copy although both have the same
    /// writes.
    #[must_use]
    pub fn divergences(&self, now: Now) -> Vec<Divergence> {
        self.divergences.list(now)
    }

    /// Records a peer's version vector of a partition.
    pub(super) fn record_vector(
        &mut self,
        step: &Step<'_>,
        peer: ReplicaId,
        partition: PartitionId,
        vector: HashedVector,
        unclaimed: bool,
    ) {
        let replaces = self.config.rules.replaces_reports;
        if let Some(peer) = self.peers.up(peer) {
            if replaces {
                peer.record_vector(partition, vector, step.view, step.now, unclaimed);
            } else {
                peer.record_joined_vector(partition, vector, step.view, step.now, unclaimed);
            }
        }
    }

    fn peer_up(&mut self, step: &mut Step<'_>, peer: ReplicaId, store: Uuid) {
        self.forget_work(peer);
        let forgets = self.config.rules.replaces_reports;
        self.peers.connect(peer, store, step.now, forgets);
        self.probe(step, peer);
        self.fill(step);
    }

    fn peer_down(&mut self, step: &mut Step<'_>, peer: ReplicaId) {
        self.forget_work(peer);
        self.fill(step);
    }

    /// Drops all work with a peer, because its frames may have been lost with the connection.
    fn forget_work(&mut self, peer: ReplicaId) {
        self.pulls.interrupt(peer);
        self.forget_rejoin(peer);
        self.forget_repair(peer);
        self.divergences.forget_peer(peer);
        self.peers.disconnect(peer);
    }

    fn received(&mut self, step: &mut Step<'_>, sender: ReplicaId, message: Message) {
        let Some(peer) = self.peers.up(sender) else {
            return;
        };
        peer.last_heard_ms = step.now.monotonic_ms;
        let taken = self.take(step, sender, message);
        if let Err(violation) = taken {
            self.forget_work(sender);
            self.pulls.forget_interrupted_from(sender);
            if matches!(violation, Violation::OurWrites(_)) {
                step.commands.push(Command::NewIncarnation);
            }
            let reason = violation.to_string();
            step.commands.push(Command::Disconnect(sender, reason));
        }
        self.fill(step);
    }

    #[expect(
        clippy::too_many_lines,
        reason = "there is one arm for each message, which only calls its handler"
    )]
    fn take(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        message: Message,
    ) -> Result<(), Violation> {
        match message {
            Message::Hello(_) | Message::LeaseHello(_) => return Err(Violation::Hello),
            Message::Gossip { .. } | Message::Lease { .. } => {}
            Message::Probe { root } => self.probed(step, sender, root),
            Message::InStep { root } => {
                self.record_root(step, sender, root);
            }
            Message::Summaries { root, partitions } => {
                self.summaries(step, sender, root, &partitions)?;
            }
            Message::Pull {
                pull,
                page,
                partition,
                vector,
                open,
                unclaimed,
                fresh,
                base,
                cursor,
                terms,
            } => {
                let reported = PullReport {
                    vector,
                    base,
                    open,
                    unclaimed,
                    fresh,
                    terms,
                };
                self.serve(step, sender, (pull, page, partition), cursor, &reported)?;
            }
            Message::Delta {
                pull,
                page,
                partition,
                clock,
                unclaimed,
                delta,
            } => {
                let name = (pull, page, partition);
                self.page(step, sender, name, clock, unclaimed, delta)?;
            }
            Message::Push { clock, records } => push::take(self, step, sender, clock, records)?,
            Message::Behind {
                pull,
                page,
                partition,
                vector,
                frontier,
            } => self.behind(step, sender, (pull, page, partition), &vector, &frontier)?,
            Message::RejoinPull {
                pull,
                page,
                partition,
                vector,
                cursor,
                terms,
            } => {
                let name = (pull, page, partition);
                self.serve_state(step, sender, name, (&vector, terms), cursor)?;
            }
            Message::Unknown {
                pull,
                page,
                partition,
                unclaimed,
                table,
            } => self.unknown(step, sender, (pull, page, partition), unclaimed, table)?,
            Message::State {
                pull,
                page,
                partition,
                clock,
                state,
            } => self.state_page(step, sender, (pull, page, partition), clock, state)?,
            Message::List {
                pull,
                page,
                partition,
                cursor,
            } => {
                let request = ListRequest {
                    pull,
                    page,
                    partition,
                    cursor,
                };
                Self::serve_listing(step, sender, request)?;
            }
            Message::Listing {
                pull,
                page,
                partition,
                listing,
            } => self.listed(step, sender, (pull, page, partition), listing)?,
            Message::Fetch {
                pull,
                page,
                partition,
                ids,
            } => {
                let request = FetchRequest {
                    pull,
                    page,
                    partition,
                    ids,
                };
                Self::serve_cells(step, sender, request)?;
            }
            Message::Cells {
                pull,
                page,
                partition,
                clock,
                handled,
                entities,
            } => {
                let name = (pull, page, partition);
                self.fetched(step, sender, name, clock, (handled, entities))?;
            }
        }
        Ok(())
    }

    /// Records a peer's root digest. Returns true if it equals ours.
    fn record_root(&mut self, step: &mut Step<'_>, sender: ReplicaId, root: Root) -> bool {
        let Some(peer) = self.peers.up(sender) else {
            return false;
        };
        let agrees = peer.record_root(root, step.view, step.now);
        if agrees {
            self.met();
            self.divergences.forget_peer(sender);
            self.agrees_while_evicted(step, sender);
        }
        agrees
    }

    /// Answers a probe.
    fn probed(&mut self, step: &mut Step<'_>, sender: ReplicaId, root: Root) {
        let ours = step.view.root();
        let response = if self.record_root(step, sender, root) {
            Message::InStep { root: ours }
        } else {
            let summary = |partition| step.view.summary(partition);
            Message::Summaries {
                root: ours,
                partitions: PartitionId::all().map(summary).collect(),
            }
        };
        step.send(sender, response);
    }

    /// Handles the summaries of a peer whose root digest differs from ours. Pulls the partitions
    /// that differ.
    fn summaries(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        root: Root,
        partitions: &[PartitionSummary],
    ) -> Result<(), Violation> {
        validate::summaries(root, partitions)?;
        if self.record_root(step, sender, root) {
            return Ok(());
        }
        let relation = self.relation(sender);
        if relation != Relation::Normal {
            self.summaries_while_evicted(step, sender, relation, partitions);
        }
        let Some(peer) = self.peers.up(sender) else {
            return Ok(());
        };
        for (partition, theirs) in PartitionId::all().zip(partitions) {
            let ours = step.view.summary(partition);
            if ours.vector_hash == theirs.vector_hash {
                peer.record_ours(partition, step.view, step.now, theirs.open);
                if relation != Relation::Normal {
                    continue;
                }
                if !ours.open && !theirs.open {
                    if ours.digest == theirs.digest {
                        self.divergences.agree(sender, partition);
                    } else {
                        self.divergences.differ(step, sender, partition);
                    }
                    continue;
                }
            }
            if ours != *theirs && relation == Relation::Normal {
                peer.schedule_pull(partition, PullReason::Differs(*theirs));
            }
        }
        if self.repairing.is_none()
            && let Some(partition) = self.divergences.due(step, sender)
        {
            self.begin_repair(step, sender, partition);
        }
        Ok(())
    }

    /// Handles a request for a page. The request also contains the peer's version vector.
    fn serve(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        name: (u64, u32, PartitionId),
        cursor: Option<Cursor>,
        reported: &PullReport,
    ) -> Result<(), Violation> {
        let (pull, page, partition) = name;
        let peer_partition = (sender, partition);
        validate::compact_vector(partition, &reported.base)?;
        let vector = self.decode_vector(step.view, peer_partition, &reported.vector)?;
        let ours = step.view.partition(partition);
        let base = vector.as_ref().and_then(|vector| {
            let base = reported.base.resolve(vector);
            base.or_else(|| reported.base.resolve(&ours.hashed()))
        });
        let (Some(vector), Some(base)) = (vector, base) else {
            self.send_unknown(step, sender, name);
            if ours.vector.is_empty()
                && let Some(peer) = self.peers.up(sender)
            {
                peer.schedule_pull(partition, PullReason::Ahead);
            }
            return Ok(());
        };
        validate::vector(partition, vector.vector(), step.view)?;
        if base.vector().len() > validate::MAX_VECTOR_ENTRIES {
            return Err(Violation::LongVector(partition));
        }
        let Some(peer) = self.peers.up(sender) else {
            return Ok(());
        };
        if !reported.terms.seen {
            if !ours.vector.includes(vector.vector()) {
                peer.schedule_pull(partition, PullReason::Ahead);
            } else if reported.open {
                peer.schedule_pull(partition, PullReason::Open);
            }
        }
        let request = PullRequest {
            pull,
            page,
            partition,
            base: base.into_vector(),
            cursor,
            vector_encoding: self.vector_encoding(
                step.view,
                peer_partition,
                vector.clone(),
                reported.terms,
            ),
        };
        let fresh = reported.fresh && vector.vector().is_empty();
        let lacks = Self::lacks_our_frontier(step.view, partition, vector.vector());
        self.record_vector(step, sender, partition, vector, reported.unclaimed);
        let checks = self.config.rules.checks_frontier_of_pulls;
        let apart = !self.exchanges(sender, partition);
        if !fresh && (apart || (lacks && checks)) {
            Self::send_behind(step, sender, &request);
        } else {
            let request = Request::Page(request);
            step.commands.push(Command::Serve(sender, request));
        }
        Ok(())
    }

    fn tick(&mut self, step: &mut Step<'_>, rng: &mut dyn Rng) {
        self.abandon_stalled(step.now);
        self.abandon_stalled_rejoin(step.now);
        self.abandon_stalled_repair(step.now);
        self.fill(step);
        self.recheck(step);
        self.collect(step);
        self.probe_random(step, rng);
    }
}
