//! The entry of the engine: passes each event to the part that handles it.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Outcome, PartitionId};
use rand::Rng;

use super::{
    Engine, EngineCommand, Event, MemberListRead, Now, Ticket, View,
    apply_queue::Purpose,
    membership::readmission,
    reports::relay_state::{RelayState, Urgency},
    scopes::lost_writes,
    step::Step,
    transfer::{probes, push, resets},
};
use crate::PeerInfo;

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
        // The step borrows these two while the other parts change.
        let mut queue = std::mem::take(&mut self.queue);
        let mut request_ids = std::mem::take(&mut self.request_ids);
        let step = &mut Step {
            now,
            view,
            commands,
            queue: &mut queue,
            request_ids: &mut request_ids,
        };
        self.follow_store(step);
        self.on_event(step, event, rng);
        if self.cluster.shards.layout().is_some() {
            self.moves
                .advance(step, &mut self.cluster, &mut self.transfers, &self.gc);
        }
        self.queue = queue;
        self.request_ids = request_ids;
    }

    fn on_event(&mut self, step: &mut Step<'_>, event: Event, rng: &mut dyn Rng) {
        let now = step.now;
        let cluster = &mut self.cluster;
        let transfers = &mut self.transfers;
        match event {
            Event::PeerUp(info) => self.peer_up(step, &info),
            Event::PeerDown(peer) => self.peer_down(step, peer),
            Event::Received(peer, message) => self.on_message(step, peer, message),
            Event::Committed(records) => push::send_pushes(step, cluster, records),
            Event::Applied(ticket, outcome) => self.on_applied(step, ticket, outcome),
            Event::ApplyFailed(ticket) => self.on_apply_failed(step, ticket),
            Event::Activity(peer, activity) => cluster.peers.record_activity(now, peer, activity),
            Event::MessagesLost(replica) => {
                if let Some(peer) = cluster.peers.up(replica) {
                    peer.relay = RelayState::new(now);
                }
                self.leaves.forget(replica);
                probes::probe(step, cluster, replica);
            }
            Event::PushesDropped(peer) | Event::Probe(peer) => probes::probe(step, cluster, peer),
            Event::ProbeAll => probes::probe_all(step, cluster),
            Event::DiskHealthy => probes::catch_up(step, cluster),
            Event::Poll(number) => self.reporter.poll(step, cluster, transfers, number),
            Event::Reports(reports) => self.import_reports(step, reports),
            Event::MemberList(list) => self.on_member_list(step, list),
            Event::HorizonAdvanced => self.gc.rescan(),
            Event::Collected(partition, succeeded) => self
                .gc
                .on_collected(step, cluster, transfers, partition, succeeded),
            Event::Compared(repair, ids) => {
                transfers
                    .repairs
                    .on_comparison(step, cluster, &transfers.rejoins, repair, ids);
            }
            Event::Tick => self.tick(step, rng),
        }
    }

    fn tick(&mut self, step: &mut Step<'_>, rng: &mut dyn Rng) {
        let cluster = &mut self.cluster;
        let transfers = &mut self.transfers;
        cluster.shards.wake();
        if step.queue.pauses().waits_for_space() && step.view.has_space() {
            probes::catch_up(step, cluster);
        }
        transfers.interrupt_stalled(step, cluster);
        resets::request_due(step, cluster);
        lost_writes::request_due(step, cluster);
        self.digest_checks.request_due(step, cluster, transfers);
        self.reporter.tick(step, cluster, transfers);
        let stability = &self.gc.stability;
        self.leaves
            .send(step, cluster, transfers, &mut self.reporter, stability);
        self.reporter.maintain(step, cluster);
        self.reconciler.check_peers(step, cluster, transfers);
        transfers
            .repairs
            .restore_damaged(step, cluster, &transfers.rejoins);
        transfers.start(step, cluster);
        probes::recheck(step, cluster, transfers.rejoins.source());
        self.gc.collect(step, cluster, transfers);
        self.reconciler.probe_random(step, cluster, rng);
        for peer in cluster.peers.iter_up() {
            peer.is_pushing = false;
        }
    }

    /// Takes the scopes, the layout and the presence of the partitions from the store. Each step
    /// begins so.
    fn follow_store(&mut self, step: &mut Step<'_>) {
        let cluster = &mut self.cluster;
        cluster.projections.update(step.view);
        let inventory = step.view.inventory();
        if inventory != cluster.shards.inventory() {
            let gained = inventory
                .present
                .difference(cluster.shards.inventory().present);
            cluster.shards.set_inventory(inventory);
            cluster
                .reports
                .on_partitions_gained(step, &mut cluster.peers, gained);
        }
        let stored = step.view.layout();
        if stored.map(|stored| stored.id) != cluster.shards.layout_id() {
            self.moves
                .change_layout(step, cluster, &mut self.transfers, stored.cloned());
            let peers = cluster.peers.all_up();
            self.reporter
                .announce(step, cluster, &self.transfers, &peers);
        }
        cluster.shards.remember_layout();
    }

    fn peer_up(&mut self, step: &mut Step<'_>, info: &PeerInfo) {
        let peer = info.replica;
        self.forget_work(step, peer);
        let cluster = &mut self.cluster;
        cluster
            .peers
            .connect(info, cluster.config.is_leaf, step.now);
        if cluster.config.rules.replaces_reports {
            cluster.reports.mark_outdated(peer);
        }
        self.reporter.on_links_changed(step, cluster);
        self.reporter
            .announce(step, cluster, &self.transfers, &[peer]);
        probes::probe(step, cluster, peer);
        self.transfers.start(step, cluster);
    }

    fn peer_down(&mut self, step: &mut Step<'_>, peer: ReplicaId) {
        self.forget_work(step, peer);
        self.reporter.on_links_changed(step, &mut self.cluster);
        self.transfers.start(step, &mut self.cluster);
    }

    /// Drops all work with a peer, because its frames may have been lost with the connection.
    pub(super) fn forget_work(&mut self, step: &Step<'_>, peer: ReplicaId) {
        self.transfers.interrupt(step, peer);
        self.reconciler.forget_peer(peer);
        self.leaves.forget(peer);
        self.moves.forget_peer(&mut self.cluster, peer);
        self.cluster.peers.disconnect(peer, step.now);
    }

    fn on_member_list(&mut self, step: &Step<'_>, list: MemberListRead) {
        let cluster = &mut self.cluster;
        let has_new_eviction = !cluster.evictions.knows_all(&list.evicted);
        cluster
            .evictions
            .update(&mut cluster.peers, step.view, cluster.config.store, &list);
        if has_new_eviction {
            self.transfers.exclude_evicted(step, cluster);
        }
        if cluster.members.update(step, list, has_new_eviction) {
            cluster.peers.schedule_relay(Urgency::Routine);
            self.reconciler.retry_soon();
        }
    }

    fn on_applied(&mut self, step: &mut Step<'_>, ticket: Ticket, outcome: Outcome) {
        let cluster = &mut self.cluster;
        let transfers = &mut self.transfers;
        let pulls = &mut transfers.pulls;
        let rejoins = &mut transfers.rejoins;
        let repairs = &mut transfers.repairs;
        let open = step.queue.complete(ticket);
        let has_gained = outcome == Outcome::Applied;
        if has_gained && !matches!(open, Some((_, Purpose::Push(_)))) {
            self.reporter.record_pulled();
        }
        let Some((partition, purpose)) = open else {
            return transfers.start(step, cluster);
        };
        if let Purpose::Claim(_) | Purpose::Rejoin(_) = purpose
            && partition == PartitionId::member_list()
        {
            cluster.members.record_contact();
        }
        if has_gained && let Some(source) = pulls.notice_source(cluster, partition, purpose) {
            push::send_notices(step, cluster, source, partition);
        }
        match purpose {
            Purpose::Page(pull) => pulls.on_page_applied(step, cluster, rejoins, pull),
            Purpose::Claim(pull) => pulls.complete(step, cluster, rejoins, pull, has_gained),
            Purpose::StatePage(rejoin) => {
                if rejoins.on_page_applied(rejoin, outcome) {
                    transfers.advance_rejoin(step, cluster);
                }
            }
            Purpose::Rejoin(rejoin) => {
                if rejoins.is_after_eviction(rejoin) {
                    readmission::record_rejoined(step, cluster, partition.into());
                }
                rejoins.end(step, cluster, rejoin);
            }
            Purpose::Repair(repair) => repairs.on_applied(step, cluster, rejoins, repair),
            Purpose::Push(peer) => {
                push::end_push(cluster, peer);
                match (outcome, step.queue.take_forwarded(ticket)) {
                    (Outcome::Applied, Some(record)) => push::forward(step, cluster, peer, record),
                    (Outcome::Gap, _) => cluster.peers.schedule_gap(peer, partition),
                    (Outcome::Applied | Outcome::Covered | Outcome::Partial, _) => {}
                }
            }
            Purpose::EarlyPush(peer) => push::end_push(cluster, peer),
            Purpose::Transition => self.moves.end_transition(cluster, partition),
        }
        transfers.start(step, cluster);
    }

    fn on_apply_failed(&mut self, step: &mut Step<'_>, ticket: Ticket) {
        let cluster = &mut self.cluster;
        let transfers = &mut self.transfers;
        let pulls = &mut transfers.pulls;
        let rejoins = &mut transfers.rejoins;
        let repairs = &mut transfers.repairs;
        let Some((partition, purpose)) = step.queue.fail(ticket, step.now, step.view) else {
            return transfers.start(step, cluster);
        };
        match purpose {
            Purpose::Page(pull) if pulls.skip_page(step, cluster, rejoins, pull) => {}
            Purpose::Page(pull) | Purpose::Claim(pull) => {
                pulls.abandon(cluster, pull);
                if cluster.shards.is_bootstrapping(partition) {
                    cluster.shards.delay_moves(step);
                }
            }
            Purpose::Transition => {
                self.moves.end_transition(cluster, partition);
                cluster.shards.delay_moves(step);
            }
            Purpose::StatePage(id) | Purpose::Rejoin(id) => rejoins.fail(id),
            Purpose::Repair(repair) => repairs.end(step, cluster, rejoins, repair),
            Purpose::Push(peer) | Purpose::EarlyPush(peer) => push::end_push(cluster, peer),
        }
        transfers.start(step, cluster);
    }
}
