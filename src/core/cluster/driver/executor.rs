//! The executor: gives events to the sync engine, and executes the commands that come back.
//!
//! It never waits. Other tasks do the work that waits for the disk or for a socket, so one slow
//! peer cannot stop the event loop. This module does not know where the events come from.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::engine::{Engine, EngineCommand, EngineConfig, Event, Now, PeerStatus, View};
use rand::{SeedableRng, rngs::StdRng};
use tokio::sync::mpsc;

use super::{
    PeerReport,
    links::{inbound::MemoryPermits, peers::Peers},
    polls::Polls,
    shards::ShardMapSource,
    shared::Shared,
    store_view::StoreView,
    tasks::{self, GcState, Task, TaskQueue},
    topology::link_selector::LinkSelector,
    transfer::{
        apply::{ApplyQueue, PendingOp},
        pushes::{self, Push},
        serve::{self, PageRequest},
    },
};

/// The engine, with the subjects that take its commands or follow its state.
pub(super) struct Executor {
    pub(super) shared: Arc<Shared>,
    pub(super) engine: Engine,
    rng: StdRng,
    pub(super) peers: Peers,
    pub(super) link_selector: LinkSelector,
    pub(super) apply_queue: ApplyQueue,
    /// The queue of the task that reads the pages of deltas for peers.
    page_requests: mpsc::Sender<PageRequest>,
    /// The background tasks of the engine that read the store.
    pub(super) tasks: TaskQueue,
    pub(super) gc: Arc<GcState>,
    pub(super) polls: Arc<Polls>,
    pub(super) shard_map: ShardMapSource,
    /// The time of the last event that was not a tick.
    last_event: Instant,
    /// An empty buffer, which each step reuses.
    commands: Vec<EngineCommand>,
}

impl Executor {
    /// Starts the tasks that execute the commands of the engine. They send to `results`.
    pub(super) fn new(shared: &Arc<Shared>, results: mpsc::Sender<Event>) -> Self {
        let identity = shared.store.identity();
        let peers = Peers::new(Arc::clone(shared));
        let gc = Arc::<GcState>::default();
        Self {
            shared: Arc::clone(shared),
            engine: Engine::new(EngineConfig {
                store: identity.store_id,
                leaf: identity.leaf,
                is_scoped: identity.is_scoped(),
                ..shared.config.engine.clone()
            }),
            rng: StdRng::from_rng(&mut rand::rng()),
            link_selector: LinkSelector::default(),
            apply_queue: ApplyQueue::start(shared, results.clone()),
            page_requests: serve::start(shared),
            tasks: tasks::start(shared, Arc::clone(&gc), results),
            gc,
            polls: Arc::new(Polls::new(identity.boots)),
            shard_map: ShardMapSource::new(Arc::clone(shared), Arc::clone(&peers.published)),
            peers,
            last_event: Instant::now(),
            commands: Vec::new(),
        }
    }

    /// Passes an event to the engine and executes its commands.
    pub(super) fn step(&mut self, event: Event) {
        self.step_all([event], None);
    }

    /// Like [`Self::step`], for several events, such as the results of one commit. They share one
    /// snapshot. `memory` is the budget of a received message: its operations keep it until they
    /// are stored.
    pub(super) fn step_all(
        &mut self,
        events: impl IntoIterator<Item = Event>,
        memory: Option<&MemoryPermits>,
    ) {
        let view = StoreView::new(&self.shared);
        let now = self.shared.clock.now();
        let mut commands = std::mem::take(&mut self.commands);
        for event in events {
            if self.peers.is_empty() && !matches!(event, Event::Tick) {
                self.last_event = Instant::now();
            }
            self.engine
                .step(now, event, &view, &mut self.rng, &mut commands);
        }
        let state = view.snapshot.state();
        let clock = state.clock();
        self.shard_map.update(&self.engine, state);
        let mut pushes = Vec::new();
        for command in commands.drain(..) {
            self.execute(command, &mut pushes, memory);
        }
        pushes::send(&self.shared, &self.peers, &pushes, clock);
        self.commands = commands;
    }

    /// Executes one command of the engine, without waiting. A push is only added to `pushes`.
    fn execute(
        &mut self,
        command: EngineCommand,
        pushes: &mut Vec<Push>,
        memory: Option<&MemoryPermits>,
    ) {
        match command {
            EngineCommand::Send(replica, message) => self.peers.send(replica, &message),
            EngineCommand::Push(replicas, records) => pushes.push((replicas, records)),
            EngineCommand::Serve(replica, request) => {
                let Some(sender) = self.peers.sender(replica).cloned() else {
                    return;
                };
                if self.page_requests.try_send((request, sender)).is_err() {
                    self.shared.counters().pages_dropped += 1;
                }
            }
            EngineCommand::Apply {
                ticket,
                op,
                announced,
            } => {
                let memory = memory.cloned();
                self.apply_queue.push(PendingOp {
                    ticket,
                    op,
                    announced,
                    memory,
                });
            }
            EngineCommand::NewIncarnation => {
                self.shared.warn(
                    "a peer has writes under this replica id that this node never made; \
                     starting a new incarnation",
                );
                self.shared.store.begin_new_incarnation();
            }
            EngineCommand::RenewIncarnation(replica) => {
                self.shared.store.renew_incarnation(replica);
            }
            EngineCommand::Returned(by) => {
                self.gc.returned.send_replace(by);
            }
            EngineCommand::Disconnect(replica, reason) => self.disconnect(replica, &reason),
            EngineCommand::Diverged(replica, partition) => {
                self.shared.counters().divergences += 1;
                let warning = format!(
                    "partition {partition} differs from the copy of {replica} although both have \
                     the same writes; repairing it"
                );
                self.shared.warn(&warning);
            }
            EngineCommand::Collect { partition, stable } => {
                self.submit(Task::Collect { partition, stable });
            }
            EngineCommand::Compare(comparison) => self.submit(Task::Compare(comparison)),
            EngineCommand::Poll => self.polls.request(),
            EngineCommand::Warn(warning) => self.shared.warn(&warning),
        }
    }

    /// Passes work to the background task. Its queue is full only if many repairs were abandoned.
    fn submit(&mut self, task: Task) {
        if !self.tasks.submit(task) {
            self.shared.counters().tasks_dropped += 1;
            self.shared
                .warn("too many background tasks are waiting; some were put off");
        }
    }

    fn disconnect(&mut self, replica: ReplicaId, reason: &str) {
        self.shared.counters().disconnects += 1;
        let name = self
            .peers
            .info(replica)
            .map_or_default(|info| info.name.clone());
        self.shared.warn(&format!(
            "disconnected the peer {name} ({replica}): {reason}"
        ));
        self.peers.disconnect(replica);
        self.peers_changed();
    }

    /// Wakes the tasks that wait for a peer to come or go.
    pub(super) fn peers_changed(&mut self) {
        self.publish_conditions();
        self.peers.publish_up();
    }

    /// Publishes the conditions of the nodes, and the shard map that has them.
    pub(super) fn publish_conditions(&mut self) {
        self.peers.publish_conditions();
        self.shard_map.invalidate();
        let snapshot = self.shared.store.snapshot();
        self.shard_map.update(&self.engine, snapshot.state());
    }

    /// Returns true if this node has no peers, and has had no event for `period`.
    pub(super) fn is_idle(&self, period: Duration) -> bool {
        self.peers.is_empty() && self.last_event.elapsed() > period
    }

    /// Returns the state of each peer, for `cluster status` and the metrics.
    pub(super) fn reports(
        &self,
        list: fn(&Engine, &dyn View, Now) -> Vec<PeerStatus>,
    ) -> Vec<PeerReport> {
        let now = self.shared.clock.now();
        let report = |status: PeerStatus| {
            let info = self.peers.info(status.replica);
            PeerReport {
                info: info.cloned(),
                clock_offset_ms: info
                    .and_then(|info| self.shared.clock.samples().offset_ms(info, now)),
                waiting_bytes: self.peers.waiting_bytes(status.replica),
                status,
            }
        };
        list(&self.engine, &StoreView::new(&self.shared), now)
            .into_iter()
            .map(report)
            .collect()
    }
}
