//! The entry of the engine: passes each event to the part that handles it.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{HashedVector, PartitionId, PartitionSet, PartitionSummary, Root};
use rand::Rng;

use super::{
    Activity, Divergence, Engine, EngineCommand, Event, KnownVector, Now, Request, View,
    peers::{peer::PullReason, validate, violation::Violation},
    state::{evictions::Relation, relay::RelayState},
    step::Step,
};
use crate::{DeltaRequest, Message, PeerInfo};

impl Engine {
    /// Handles one event. Appends commands to `commands`, which must be executed in this order.
    pub fn step(
        &mut self,
        now: Now,
        event: Event,
        view: &dyn View,
        rng: &mut dyn Rng,
        commands: &mut Vec<EngineCommand>,
    ) {
        let step = &mut Step {
            now,
            view,
            commands,
        };
        self.follow_store(step);
        match event {
            Event::PeerUp(info) => self.peer_up(step, &info),
            Event::PeerDown(peer) => self.peer_down(step, peer),
            Event::Received(peer, message) => self.on_message(step, peer, message),
            Event::Committed(records) => self.send_pushes(step, records),
            Event::Applied(ticket, outcome) => self.on_applied(step, ticket, outcome),
            Event::ApplyFailed(ticket) => self.on_apply_failed(step, ticket),
            Event::Activity(peer, activity) => self.record_activity(now, peer, activity),
            Event::MessagesLost(replica) => {
                if let Some(peer) = self.peers.up(replica) {
                    peer.relay = RelayState::new(now);
                }
                self.probe(step, replica);
            }
            Event::PushesDropped(peer) | Event::Probe(peer) => self.probe(step, peer),
            Event::ProbeAll => self.probe_all(step),
            Event::DiskRecovered => self.catch_up(step),
            Event::Poll(number) => self.poll(step, number),
            Event::Reports(reports) => self.import_reports(step, reports),
            Event::MemberList(list) => self.on_member_list(step.view, list),
            Event::HorizonAdvanced => self.gc.rescan(),
            Event::Collected(partition, succeeded) => self.on_collected(step, partition, succeeded),
            Event::Compared(repair, ids) => self.on_comparison(step, repair, ids),
            Event::Tick => self.tick(step, rng),
        }
        if self.shards.layout.is_some() {
            self.move_partitions(step);
        }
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
    ) {
        if let Some(peer) = self.peers.up(peer) {
            let ours = step.view.partition(partition);
            peer.record_vector(partition, KnownVector::new(vector, ours));
        }
    }

    /// Takes the layout and the presence of the partitions from the store. Each step begins so.
    fn follow_store(&mut self, step: &mut Step<'_>) {
        let inventory = step.view.inventory();
        if inventory != self.shards.inventory {
            let gained = inventory.present.difference(self.shards.inventory.present);
            self.shards.inventory = inventory;
            self.shards.record_change();
            self.share(step, gained);
        }
        let stored = step.view.layout();
        if stored.map(|stored| stored.id) != self.shards.layout_id() {
            self.change_layout(step, stored.cloned());
        }
        self.shards.was_unsharded = stored.is_none();
    }

    fn peer_up(&mut self, step: &mut Step<'_>, info: &PeerInfo) {
        let peer = info.replica;
        self.forget_work(step.now, peer);
        self.peers.connect(info, self.config.metered, step.now);
        if let Some(stored) = self.reports.stored.get_mut(&peer) {
            stored.is_outdated = self.config.rules.replaces_reports;
        }
        self.links_changed(step);
        self.announce(step, &[peer]);
        self.probe(step, peer);
        self.start_transfers(step);
    }

    fn peer_down(&mut self, step: &mut Step<'_>, peer: ReplicaId) {
        self.forget_work(step.now, peer);
        self.links_changed(step);
        self.start_transfers(step);
    }

    /// Drops all work with a peer, because its frames may have been lost with the connection.
    fn forget_work(&mut self, now: Now, peer: ReplicaId) {
        self.pulls.interrupt(|pull| pull.peer == peer);
        self.interrupt_rejoin(peer);
        self.forget_repair(peer);
        self.divergences.forget_peer(peer);
        self.forget_moves(peer);
        self.peers.disconnect(peer, now);
    }

    /// Records what the link to a peer does. While bytes of a page arrive, no transfer from the
    /// peer is stalled, because the other pages may wait behind that one.
    fn record_activity(&mut self, now: Now, replica: ReplicaId, activity: Activity) {
        let Some(peer) = self.peers.up(replica) else {
            return;
        };
        peer.is_pushing |= activity.push;
        peer.has_moved |= activity.page || activity.sending;
        if activity.congested {
            peer.relay.record_congestion(now);
        }
        if activity.page {
            peer.page_bytes_ms = now.monotonic_ms;
        }
    }

    fn on_message(&mut self, step: &mut Step<'_>, sender: ReplicaId, message: Message) {
        let Some(peer) = self.peers.up(sender) else {
            return;
        };
        peer.last_heard_ms = step.now.monotonic_ms;
        peer.is_unresponsive = false;
        let result = self.dispatch(step, sender, message);
        if let Err(violation) = result {
            self.forget_work(step.now, sender);
            self.links_changed(step);
            self.pulls.forget_interrupted_from(sender);
            self.interrupted_rejoin = None;
            if matches!(violation, Violation::OurWrites(_)) {
                step.commands.push(EngineCommand::NewIncarnation);
            }
            let reason = violation.to_string();
            step.commands
                .push(EngineCommand::Disconnect(sender, reason));
        }
        self.start_transfers(step);
    }

    fn dispatch(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        message: Message,
    ) -> Result<(), Violation> {
        match message {
            Message::Hello(_) | Message::CallHello(..) => return Err(Violation::Hello),
            Message::Gossip { .. }
            | Message::Call { .. }
            | Message::Condition(_)
            | Message::Refused(_) => {}
            Message::Pull(DeltaRequest { id, .. })
            | Message::RejoinPull { id, .. }
            | Message::List { id, .. }
            | Message::Fetch { id, .. }
                if !self.serves(sender, id.partition) => {}
            Message::Confirm {
                release,
                layout,
                partition,
                summary,
            } => self.on_confirm(step, sender, (release, layout, partition), summary),
            Message::Confirmed {
                release,
                layout,
                partition,
                is_confirmed,
            } => self.on_confirmed(step, sender, (release, layout, partition), is_confirmed),
            Message::Probe { root } => self.on_probe(step, sender, root),
            Message::InSync { root } => {
                self.record_comparison(step, sender, root);
            }
            Message::Reports(reports) => self.receive_reports(step, sender, reports)?,
            Message::HubReport { report, stable } => {
                self.on_hub_report(step, sender, *report, stable)?;
            }
            Message::StableUnknown => self.on_stable_unknown(sender),
            Message::Summaries { root, partitions } => {
                self.on_summaries(step, sender, root, &partitions)?;
            }
            Message::Pull(request) => self.serve_delta(step, sender, &request)?,
            Message::Delta { id, clock, delta } => self.on_delta(step, sender, id, clock, delta)?,
            Message::Push { clock, records } => self.on_push(step, sender, clock, records)?,
            Message::Behind {
                id,
                vector,
                frontier,
            } => self.on_behind(step, sender, id, &vector, &frontier)?,
            Message::RejoinPull {
                id,
                vector,
                cursor,
                hints,
            } => self.serve_state(step, sender, id, (&vector, hints), cursor)?,
            Message::Unknown {
                id,
                unclaimed,
                table,
            } => self.on_unknown_vector(step, sender, id, unclaimed, table)?,
            Message::State { id, clock, state } => {
                self.on_state_page(step, sender, id, clock, state)?;
            }
            Message::List { id, cursor } => {
                validate::cursor(id.partition, cursor.as_ref())?;
                step.serve(sender, Request::List(id, cursor));
            }
            Message::Listing { id, listing } => self.on_listing(step, sender, id, listing)?,
            Message::Fetch { id, ids } => {
                validate::fetch(id.partition, &ids)?;
                step.serve(sender, Request::Cells(id, ids));
            }
            Message::Cells {
                id,
                clock,
                handled,
                entities,
            } => self.on_cells(step, sender, id, clock, (handled, entities))?,
        }
        Ok(())
    }

    /// Records a peer's root digest. Returns true if it equals ours.
    pub(super) fn record_root(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        root: Root,
    ) -> bool {
        let scope = self.scope(sender);
        let Some(peer) = self.peers.up(sender) else {
            return false;
        };
        let agrees = peer.record_root(root, step.view, scope);
        if agrees {
            self.record_member_contact();
            self.divergences.forget_peer(sender);
            self.agrees_while_evicted(step, sender);
        }
        agrees
    }

    /// Records the response to a probe. Returns true if its root digest equals ours.
    fn record_comparison(&mut self, step: &mut Step<'_>, sender: ReplicaId, root: Root) -> bool {
        if let Some(peer) = self.peers.up(sender) {
            peer.mismatches = Some((PartitionSet::EMPTY, step.now.monotonic_ms));
        }
        if let Some(peer) = self.peers.up(sender)
            && !std::mem::replace(&mut peer.has_compared, true)
            && let Some(probed_ms) = peer.probed_ms
        {
            peer.window
                .record_response(step.now.monotonic_ms - probed_ms);
        }
        self.record_root(step, sender, root)
    }

    /// Answers a probe.
    fn on_probe(&mut self, step: &mut Step<'_>, sender: ReplicaId, root: Root) {
        if let Some(peer) = self.peers.up(sender) {
            peer.served_ms = None;
        }
        let ours = self.shared_root(step.view, sender);
        let scope = self.scope(sender);
        let response = if self.record_root(step, sender, root) {
            Message::InSync { root: ours }
        } else {
            let summary = |partition| {
                let shared = scope
                    .contains(partition)
                    .then(|| step.view.summary(partition));
                shared.unwrap_or_default()
            };
            Message::Summaries {
                root: ours,
                partitions: PartitionId::all().map(summary).collect(),
            }
        };
        step.send(sender, response);
    }

    /// Handles the summaries of a peer whose root digest differs from ours. Pulls the partitions
    /// that differ.
    fn on_summaries(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        root: Root,
        partitions: &[PartitionSummary],
    ) -> Result<(), Violation> {
        validate::summaries(root, partitions)?;
        if self.record_comparison(step, sender, root) {
            return Ok(());
        }
        let relation = self.relation(sender);
        if relation != Relation::Normal {
            self.summaries_while_evicted(step, sender, relation, partitions);
        }
        let is_catching_up = self.is_catching_up(sender);
        let scope = self.scope(sender);
        let Some(peer) = self.peers.up(sender) else {
            return Ok(());
        };
        for (partition, theirs) in scope.iter().map(|id| (id, &partitions[id.index()])) {
            let ours = step.view.summary(partition);
            if ours.vector_hash == theirs.vector_hash {
                if ours != *theirs
                    && let Some((mismatches, _)) = &mut peer.mismatches
                {
                    mismatches.insert(partition);
                }
                peer.record_vector(partition, KnownVector::Ours(step.view.partition(partition)));
                if relation != Relation::Normal || (theirs.open && is_catching_up) {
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
        if self.repair.is_none()
            && let Some(partition) = self.divergences.due(step, sender)
            && !self.pauses.is_paused(partition, step.now.monotonic_ms)
        {
            self.begin_repair(step, sender, partition);
        }
        Ok(())
    }

    fn tick(&mut self, step: &mut Step<'_>, rng: &mut dyn Rng) {
        self.shards.wake();
        if self.pauses.waits_for_space() && step.view.has_space() {
            self.catch_up(step);
        }
        self.interrupt_stalled(step);
        self.report(step);
        self.reconcile(step);
        self.restore_damaged(step);
        self.start_transfers(step);
        self.recheck(step);
        self.collect(step);
        self.probe_random(step, rng);
        for peer in self.peers.iter_up() {
            peer.is_pushing = false;
        }
    }
}
