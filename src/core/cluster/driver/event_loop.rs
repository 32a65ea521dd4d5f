//! The event loop: the one task that owns the sync engine.
//!
//! The engine does no I/O. This loop waits for an event, such as a message of a peer, a local
//! commit or a tick of the timer. It gives the event to the engine ([`EventLoop::step`]), and
//! executes the commands that come back ([`EventLoop::execute`]). Other tasks do the work that
//! waits for the disk or for a socket, so one slow peer cannot stop the loop.

use std::{
    collections::{BTreeMap, VecDeque},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, Condition};
use grapevine_sync::{
    HubFitness, Message,
    engine::{Engine, EngineCommand, EngineConfig, Event, Now, PeerStatus, View},
};
use rand::{SeedableRng, rngs::StdRng};
use tokio::{
    sync::mpsc,
    time::{self, sleep},
};

use super::{
    PeerReport,
    links::peers::Peers,
    shards::ShardMapSource,
    shared::{Inbound, MemoryPermits, Shared},
    status::conditions::DiskMonitor,
    store_view::StoreView,
    tasks::{self, Task, TaskQueue},
    topology::overlay::Overlay,
    transfer::{
        apply::{self, PendingOp},
        serve::{self, PageRequest},
    },
};
use crate::transport::Frame;

/// The time between two tick events for the engine.
const TICK_PERIOD: Duration = Duration::from_millis(50);

/// The same at a leaf. Its reports are rare, and pushes do not wait for a tick.
const LEAF_TICK_PERIOD: Duration = Duration::from_millis(200);

/// The time between two ticks of an idle node: one without peers, and without events for this long.
const IDLE_TICK_PERIOD: Duration = Duration::from_secs(2);

/// The pause after a tick is this many times as long as a slow tick. Otherwise an overloaded
/// node would spend all its time on ticks, and none on messages.
const TICK_PAUSE_FACTOR: u32 = 9;

/// Maximum number of results of operations and of background tasks that wait for the event loop.
const MAX_RESULTS_WAITING: usize = 1_024;

/// A request from the layers above.
pub(super) type Control = Box<dyn FnOnce(&mut EventLoop) + Send>;

/// Records, and the peers that get them.
pub(super) type Push = (Vec<ReplicaId>, Arc<[CommitRecord]>);

pub(super) struct EventLoop {
    pub(super) shared: Arc<Shared>,
    pub(super) engine: Engine,
    rng: StdRng,
    pub(super) peers: Peers,
    pub(super) overlay: Overlay,
    /// The time from which a link has not been needed, by its number.
    pub(super) surplus_since: BTreeMap<u64, Instant>,
    /// The local commits, while a peer is up. Without peers, a commit need not wake this task.
    pub(super) commits: Option<mpsc::Receiver<Arc<[CommitRecord]>>>,
    /// The queue of the task that applies the operations of peers to the store.
    apply_queue: mpsc::Sender<PendingOp>,
    /// Operations that did not fit into that queue. While there are any, the loop reads no
    /// messages. So this holds at most the operations of one message and of the running pulls.
    backlog: VecDeque<PendingOp>,
    /// The queue of the task that reads the pages of deltas for peers.
    page_requests: mpsc::Sender<PageRequest>,
    /// The background tasks of the engine that read the store.
    pub(super) tasks: TaskQueue,
    pub(super) stalls_checked: Instant,
    /// The time of the last event that was not a tick.
    last_event: Instant,
    /// The results of operations and of background tasks.
    results: mpsc::Receiver<Event>,
    /// An empty buffer, which each step reuses.
    commands: Vec<EngineCommand>,
    /// True if the log says that our clock is wrong.
    pub(super) clock_is_off: bool,
    /// True if the engine has asked for a poll since the last tick.
    pub(super) has_new_poll: bool,
    pub(super) shard_map: ShardMapSource,
    pub(super) disk: DiskMonitor,
    /// The condition of this node, as its peers know it.
    pub(super) condition: Condition,
    /// The fitness of this hub, as its leaves know it.
    pub(super) fitness: HubFitness,
}

impl EventLoop {
    /// Starts the tasks that execute the commands of the engine.
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let (result_sender, results) = mpsc::channel(MAX_RESULTS_WAITING);
        Self {
            shared: Arc::clone(shared),
            engine: Engine::new(EngineConfig {
                store: shared.store.identity().store_id,
                leaf: shared.store.identity().leaf,
                is_scoped: shared.store.identity().is_scoped(),
                ..shared.config.engine.clone()
            }),
            rng: StdRng::from_rng(&mut rand::rng()),
            peers: Peers::default(),
            overlay: Overlay::default(),
            surplus_since: BTreeMap::new(),
            commits: None,
            apply_queue: apply::start(shared, result_sender.clone()),
            backlog: VecDeque::new(),
            page_requests: serve::start(shared),
            tasks: tasks::start(shared, result_sender),
            stalls_checked: Instant::now(),
            last_event: Instant::now(),
            results,
            commands: Vec::new(),
            clock_is_off: false,
            has_new_poll: false,
            shard_map: ShardMapSource::new(shared),
            disk: DiskMonitor::default(),
            condition: Condition::CatchingUp,
            fitness: HubFitness::Fit,
        }
    }

    /// Runs until the driver stops.
    pub(super) async fn run(
        mut self,
        mut controls: mpsc::Receiver<Control>,
        mut inbound: mpsc::Receiver<Inbound>,
    ) {
        let mut next_tick = pin!(sleep(Duration::ZERO));
        let mut is_idle = false;
        let shared = Arc::clone(&self.shared);
        let apply_queue = self.apply_queue.clone();
        let mut phase = shared.phase.subscribe();
        let mut results = Vec::new();
        self.publish_conditions();
        loop {
            shared.credentials.watch_registry();
            if self.peers.is_empty() {
                self.commits = None;
            }
            if is_idle && !self.is_idle() {
                is_idle = false;
                next_tick.as_mut().reset(time::Instant::now() + TICK_PERIOD);
            }
            let next_commit = async { self.commits.as_mut()?.recv().await };
            tokio::select! {
                biased;
                () = shared.stopping.cancelled() => break,
                () = &mut next_tick => {
                    let start = Instant::now();
                    self.tick();
                    is_idle = self.is_idle();
                    let mut pause = pause_after_tick(start.elapsed(), is_idle);
                    if self.shared.config.local.is_leaf {
                        pause = pause.max(LEAF_TICK_PERIOD);
                    }
                    next_tick.as_mut().reset(time::Instant::now() + pause);
                }
                Ok(()) = phase.changed() => self.update_condition(),
                Some(control) = controls.recv() => {
                    self.engine.update_projections(&StoreView::new(&shared));
                    control(&mut self);
                }
                1.. = self.results.recv_many(&mut results, MAX_RESULTS_WAITING) => {
                    self.step_all(results.drain(..), None);
                }
                Some(records) = next_commit => self.step(Event::Committed(records)),
                Ok(permit) = apply_queue.reserve(), if !self.backlog.is_empty() => {
                    if let Some(op) = self.backlog.pop_front() {
                        permit.send(op);
                    }
                }
                Some(inbound) = inbound.recv(), if self.backlog.is_empty() => {
                    self.inbound(inbound);
                }
            }
        }
        self.shut_down();
    }

    /// Pushes the remaining commits, and lets every link send its queue before it closes.
    fn shut_down(mut self) {
        while let Some(Ok(records)) = self.commits.as_mut().map(mpsc::Receiver::try_recv) {
            self.step(Event::Committed(records));
        }
        for link in self.peers.links() {
            link.sender.finish();
        }
        let serial = self.engine.last_report_serial();
        self.shared
            .last_report_serial
            .store(serial, Ordering::SeqCst);
        self.shared.stopped.cancel();
    }

    fn is_idle(&self) -> bool {
        self.peers.is_empty() && self.last_event.elapsed() > IDLE_TICK_PERIOD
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

    /// Wakes the tasks that wait for a peer to come or go.
    pub(super) fn peers_changed(&mut self) {
        self.publish_conditions();
        self.shared.up.send_replace(self.peers.up());
        self.shared.changes.send_modify(|number| *number += 1);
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
        self.shard_map.update(&self.shared, &self.engine, state);
        let mut pushes = Vec::new();
        for command in commands.drain(..) {
            self.execute(command, &mut pushes, memory);
        }
        self.push(&pushes, clock);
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
            EngineCommand::Send(replica, message) => self.send(replica, &message),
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
                self.apply(PendingOp {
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
                self.shared.returned.send_replace(by);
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
            EngineCommand::Poll => {
                self.shared.last_poll.fetch_add(1, Ordering::SeqCst);
                self.has_new_poll = true;
            }
            EngineCommand::Warn(warning) => self.shared.warn(&warning),
        }
    }

    pub(super) fn send(&self, replica: ReplicaId, message: &Message) {
        let Some(sender) = self.peers.sender(replica) else {
            return;
        };
        match Frame::encode(message) {
            Ok(frame) => _ = sender.send_control(frame),
            Err(error) => self.shared.warn(&format!("cannot send a message: {error}")),
        }
        if let Message::Pull { .. } = message {
            self.shared.counters().pulls += 1;
        } else if let Message::Probe { .. } = message {
            self.shared.counters().probes += 1;
        } else if let Message::Summaries { .. } = message {
            self.shared.counters().summaries += 1;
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

    /// Passes an operation to the store. It waits behind those in the backlog, so the order is
    /// kept.
    fn apply(&mut self, op: PendingOp) {
        if self.backlog.is_empty()
            && let Ok(permit) = self.apply_queue.try_reserve()
        {
            permit.send(op);
        } else {
            self.backlog.push_back(op);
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
}

fn pause_after_tick(tick_duration: Duration, is_idle: bool) -> Duration {
    if is_idle {
        IDLE_TICK_PERIOD
    } else {
        (tick_duration * TICK_PAUSE_FACTOR).clamp(TICK_PERIOD, IDLE_TICK_PERIOD)
    }
}
