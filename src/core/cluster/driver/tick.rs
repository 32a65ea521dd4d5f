//! The periodic work of the event loop: it watches the links, the clock and the disk.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use grapevine_model::Condition;
use grapevine_sync::{
    Message,
    engine::{Activity, Engine, Event},
};

use super::{PeerReport, event_loop::EventLoop, shared::OpenLink};

/// The time between two checks for members whose sync has stalled. Clock samples are refreshed
/// then.
const STALL_CHECK_PERIOD: Duration = Duration::from_secs(10);

/// Clocks are measured again only if ours moved by at least this much, in milliseconds.
const LEAST_MOVE_MS: u64 = 1_000;

impl EventLoop {
    pub(super) fn tick(&mut self) {
        if let Some(replica) = self.shared.store.replica() {
            // This node has introduced itself with an earlier incarnation on these links.
            self.peers.break_off(|link| link.ours != replica);
        }
        self.shared.credentials.watch_secrets();
        self.watch_clock();
        self.update_condition();
        self.update_fitness();
        let mut events = self.tasks.take_deferred();
        for link in self.peers.links() {
            let activity = link.sender.take_activity();
            if activity != Activity::default() {
                events.push(Event::Activity(link.id.peer, activity));
            }
            if link.sender.take_lagged() {
                events.push(Event::PushesDropped(link.id.peer));
            }
        }
        if std::mem::take(&mut self.has_new_poll) || self.shared.polls.any() {
            events.push(Event::Poll(self.shared.last_poll.load(Ordering::SeqCst)));
        }
        self.step_all(events.into_iter().chain([Event::Tick]), None);
        if let Some(stable) = self.engine.take_stable() {
            self.shared.stable.send_replace(stable);
        }
        if self.stalls_checked.elapsed() >= STALL_CHECK_PERIOD {
            self.stalls_checked = Instant::now();
            self.warn_of_stalls();
            let connected = self.peers.infos().map(|(info, _)| info);
            self.shared
                .clock
                .samples()
                .refresh(connected, self.shared.clock.now());
        }
    }

    /// Tells the peers if the condition of this node has changed.
    pub(super) fn update_condition(&mut self) {
        // A peer whose own disk hangs may never respond.
        let has_caught_up = || {
            let mut sources = self.peers.infos().filter(|(_, info)| info.can_commit());
            sources.all(|(info, _)| self.engine.has_caught_up_with(info.replica))
        };
        if self
            .disk
            .update(&self.shared.store, &self.peers, has_caught_up)
        {
            self.step(Event::DiskHealthy);
        }
        let condition = self.disk.condition(*self.shared.phase.borrow());
        if std::mem::replace(&mut self.condition, condition) == condition {
            return;
        }
        if condition == Condition::DiskStalled {
            self.shared
                .warn("the disk takes seconds for a write, or does not respond");
        }
        for (info, _) in self.peers.infos() {
            self.send(info.replica, &Message::Condition(condition));
        }
        self.publish_conditions();
    }

    /// Tells the leaves if the fitness of this hub has changed.
    fn update_fitness(&mut self) {
        let fitness = self.shared.fitness();
        if std::mem::replace(&mut self.fitness, fitness) != fitness {
            for (leaf, _) in self.peers.infos().filter(|(info, _)| info.is_leaf) {
                self.send(leaf.replica, &Message::Fitness(fitness));
            }
        }
    }

    pub(super) fn publish_conditions(&mut self) {
        let peers = self
            .peers
            .infos()
            .map(|(info, condition)| (info.store, condition));
        let ours = (self.shared.store.identity().store_id, self.condition);
        self.shared
            .conditions
            .store(Arc::new(peers.chain([ours]).collect()));
        self.shard_map.invalidate();
        let snapshot = self.shared.store.snapshot();
        self.shard_map
            .update(&self.shared, &self.engine, snapshot.state());
    }

    fn warn_of_stalls(&self) {
        for PeerReport { info, status, .. } in self.reports(Engine::reachable_peers) {
            let replica = status.replica;
            if status.is_stalled && self.shared.warnings.is_due(&format!("stalled {replica}")) {
                let peer = info.map(|info| info.name);
                let backlog = status.backlog;
                tracing::warn!(peer, %replica, ?backlog, "sync with a member has stalled");
            }
        }
    }

    /// Measures the clocks of peers again if ours was changed after the links came up.
    fn watch_clock(&mut self) {
        self.shared.store.watch_clock();
        let now = self.shared.clock.now();
        let tolerated_ms = (self.shared.config.max_clock_skew_ms / 6).max(LEAST_MOVE_MS);
        let base_ms = now.base_ms();
        let has_moved = |link: &OpenLink| link.base_ms.abs_diff(base_ms) > tolerated_ms;
        if self.peers.break_off(has_moved) {
            self.shared.warn(
                "the clock of this node was changed; peers will be asked for their time again",
            );
            self.shared.clock.samples().moved(now);
        }
        self.shared.clock.confirm_time();
        let fault = self.shared.clock.fault();
        if fault.is_some() != self.clock_is_off {
            self.clock_is_off = fault.is_some();
            match fault {
                Some(fault) => tracing::error!("{fault}; client writes are refused"),
                None => {
                    tracing::info!(
                        "the clock of this node is right again; client writes are accepted"
                    );
                }
            }
        }
    }
}
