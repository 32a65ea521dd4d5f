//! The event loop: the one task that runs the sync engine.
//!
//! The engine does no I/O. This loop waits for an event, such as a message of a peer, a local
//! commit or a tick of the timer, and gives it to the [`Executor`]. At each tick, it also watches
//! the links, the clock and the disk.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::CommitRecord;
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Activity, Engine, Event},
};
use tokio::{
    sync::mpsc,
    time::{self, sleep},
};

use super::{
    PeerReport,
    connect::credentials::Credentials,
    control::Control,
    executor::Executor,
    links::{
        inbound::{Inbound, MemoryPermits},
        peers::{Closed, OpenLink},
        tcp_fallback::GossipInbox,
    },
    shared::Shared,
    status::conditions::DiskMonitor,
    store_view::StoreView,
};

/// The time between two tick events for the engine.
const TICK_PERIOD: Duration = Duration::from_millis(50);

/// The same at a leaf. Its reports are rare, and pushes do not wait for a tick.
const LEAF_TICK_PERIOD: Duration = Duration::from_millis(200);

/// The time between two ticks of an idle node: one without peers, and without events for this long.
const IDLE_TICK_PERIOD: Duration = Duration::from_secs(2);

/// The pause after a tick is this many times as long as a slow tick. Otherwise an overloaded
/// node would spend all its time on ticks, and none on messages.
const TICK_PAUSE_FACTOR: u32 = 9;

/// The time between two checks for members whose sync has stalled. Clock samples are refreshed
/// then.
const STALL_CHECK_PERIOD: Duration = Duration::from_secs(10);

/// Clocks are measured again only if ours moved by at least this much, in milliseconds.
const LEAST_MOVE_MS: u64 = 1_000;

/// Maximum number of results of operations and of background tasks that wait for the event loop.
pub(super) const MAX_RESULTS_WAITING: usize = 1_024;

/// Maximum number of local commits that wait to be pushed, each of at most about 4 MiB. Peers get
/// the others by pulls.
const MAX_COMMITS_WAITING: usize = 512;

pub(super) struct EventLoop {
    shared: Arc<Shared>,
    executor: Executor,
    credentials: Arc<Credentials>,
    gossip: GossipInbox,
    /// The local commits, while a peer is up. Without peers, a commit need not wake this task.
    commits: Option<mpsc::Receiver<Arc<[CommitRecord]>>>,
    disk: DiskMonitor,
    stalls_checked: Instant,
    /// True if the log says that our clock is wrong.
    clock_is_off: bool,
    /// The loop sets this when it stops.
    last_report_serial: Arc<AtomicU64>,
}

impl EventLoop {
    pub(super) fn new(
        executor: Executor,
        credentials: Arc<Credentials>,
        gossip: GossipInbox,
        last_report_serial: Arc<AtomicU64>,
    ) -> Self {
        Self {
            shared: Arc::clone(&executor.shared),
            executor,
            credentials,
            gossip,
            commits: None,
            disk: DiskMonitor::default(),
            stalls_checked: Instant::now(),
            clock_is_off: false,
            last_report_serial,
        }
    }

    /// Runs until the driver stops.
    pub(super) async fn run(
        mut self,
        mut controls: mpsc::Receiver<Control>,
        mut results: mpsc::Receiver<Event>,
        mut inbound: mpsc::Receiver<Inbound>,
    ) {
        let mut next_tick = pin!(sleep(Duration::ZERO));
        let mut is_idle = false;
        let shared = Arc::clone(&self.shared);
        let mut phase = shared.local.phase.subscribe();
        let mut events = Vec::new();
        self.executor.publish_conditions();
        loop {
            self.credentials.watch_registry();
            if self.executor.peers.is_empty() {
                self.commits = None;
            }
            if is_idle && !self.executor.is_idle(IDLE_TICK_PERIOD) {
                is_idle = false;
                next_tick.as_mut().reset(time::Instant::now() + TICK_PERIOD);
            }
            let has_backlog = self.executor.apply_queue.has_backlog();
            let next_commit = async { self.commits.as_mut()?.recv().await };
            tokio::select! {
                biased;
                () = shared.stopping.cancelled() => break,
                () = &mut next_tick => {
                    let start = Instant::now();
                    self.tick();
                    is_idle = self.executor.is_idle(IDLE_TICK_PERIOD);
                    let mut pause = pause_after_tick(start.elapsed(), is_idle);
                    if self.shared.config.local.is_leaf {
                        pause = pause.max(LEAF_TICK_PERIOD);
                    }
                    next_tick.as_mut().reset(time::Instant::now() + pause);
                }
                Ok(()) = phase.changed() => self.update_condition(),
                Some(control) = controls.recv() => {
                    self.executor.engine.update_projections(&StoreView::new(&shared));
                    control(&mut self.executor);
                }
                1.. = results.recv_many(&mut events, MAX_RESULTS_WAITING) => {
                    self.executor.step_all(events.drain(..), None);
                }
                Some(records) = next_commit => self.executor.step(Event::Committed(records)),
                Ok(()) = self.executor.apply_queue.advance(), if has_backlog => {}
                Some(inbound) = inbound.recv(), if !has_backlog => self.inbound(inbound),
            }
        }
        self.shut_down();
    }

    /// Pushes the remaining commits, and lets every link send its queue before it closes.
    fn shut_down(mut self) {
        while let Some(Ok(records)) = self.commits.as_mut().map(mpsc::Receiver::try_recv) {
            self.executor.step(Event::Committed(records));
        }
        for link in self.executor.peers.links() {
            link.sender.finish();
        }
        let serial = self.executor.engine.last_report_serial();
        self.last_report_serial.store(serial, Ordering::SeqCst);
        self.shared.stopped.cancel();
    }

    fn inbound(&mut self, inbound: Inbound) {
        let peers = &mut self.executor.peers;
        match inbound {
            Inbound::Up(link, info) => self.link_up(link, info),
            Inbound::Message(link, message, memory) => match (peers.get(link), message) {
                (Some(open), Message::Call { message }) => open.deliver_call(message),
                (Some(_), message) => {
                    let is_hub = peers.info(link.peer).is_some_and(PeerInfo::is_voting_hub);
                    self.shared.store.confirmed_clock().record_contact(is_hub);
                    self.receive(link.peer, message, &memory);
                }
                (None, _) => {}
            },
            Inbound::Down(link) => match peers.close(link) {
                Some(Closed::LastLink(name)) => {
                    tracing::info!(peer = name, replica = %link.peer, "a peer is disconnected");
                    self.executor.step(Event::PeerDown(link.peer));
                    self.executor.peers_changed();
                }
                Some(Closed::SendingLink) => {
                    self.executor.step(Event::MessagesLost(link.peer));
                    self.executor.peers.send_condition(link.peer);
                }
                None => {}
            },
        }
    }

    fn link_up(&mut self, link: OpenLink, info: PeerInfo) {
        for replaced in self.executor.peers.replaced_by(&info) {
            self.executor.peers.disconnect(replaced);
            self.executor.step(Event::PeerDown(replaced));
        }
        if self.executor.peers.open(link, info.clone()) {
            // The engine reads the store after this, so the peer hears of every commit.
            self.commits
                .get_or_insert_with(|| self.shared.store.subscribe(MAX_COMMITS_WAITING));
            let replica = info.replica;
            tracing::info!(peer = info.name, %replica, "a peer is connected");
            if info.is_leaf {
                self.executor.peers.send_bad_fitness(replica);
            }
            self.executor.step(Event::PeerUp(info));
            // It follows our report, so that the peer knows our partitions when it trusts us.
            self.executor.peers.send_condition(replica);
            self.executor.peers_changed();
        }
    }

    fn receive(&mut self, replica: ReplicaId, message: Message, memory: &MemoryPermits) {
        if let Message::Gossip { message } = message {
            let peer = self.executor.peers.info(replica);
            return self.gossip.deliver(&self.shared, peer, message);
        }
        if let Message::Condition(condition) = message {
            self.executor.peers.set_condition(replica, condition);
            return self.executor.publish_conditions();
        }
        if matches!(message, Message::Pull(_) | Message::InSync { .. })
            && let Some(sender) = self.executor.peers.sender(replica)
        {
            sender.resume_pushes();
        }
        let reported = matches!(message, Message::Reports(_) | Message::HubReport { .. });
        self.executor
            .step_all([Event::Received(replica, message)], Some(memory));
        if reported {
            self.executor.peers.publish_change();
        }
    }

    /// Does the periodic work: watches the links, the clock and the disk.
    fn tick(&mut self) {
        if let Some(replica) = self.shared.store.replica() {
            // This node has introduced itself with an earlier incarnation on these links.
            self.executor.peers.break_off(|link| link.ours != replica);
        }
        self.credentials.watch_secrets();
        self.watch_clock();
        self.update_condition();
        let fitness = self.shared.local.fitness();
        self.executor.peers.announce_fitness(fitness);
        let mut events = self.executor.tasks.take_deferred();
        for link in self.executor.peers.links() {
            let activity = link.sender.take_activity();
            if activity != Activity::default() {
                events.push(Event::Activity(link.id.peer, activity));
            }
            if link.sender.take_lagged() {
                events.push(Event::PushesDropped(link.id.peer));
            }
        }
        events.extend(self.executor.polls.take_due().map(Event::Poll));
        self.executor
            .step_all(events.into_iter().chain([Event::Tick]), None);
        if let Some(stable) = self.executor.engine.take_stable() {
            self.executor.gc.stable.send_replace(stable);
        }
        if self.stalls_checked.elapsed() >= STALL_CHECK_PERIOD {
            self.stalls_checked = Instant::now();
            self.warn_of_stalls();
            let connected = self.executor.peers.infos().map(|(info, _)| info);
            self.shared
                .clock
                .samples()
                .refresh(connected, self.shared.clock.now());
        }
    }

    /// Tells the peers if the condition of this node has changed.
    fn update_condition(&mut self) {
        let Executor { engine, peers, .. } = &self.executor;
        // A peer whose own disk hangs may never respond.
        let has_caught_up = || {
            let mut sources = peers.infos().filter(|(_, info)| info.can_commit());
            sources.all(|(info, _)| engine.has_caught_up_with(info.replica))
        };
        if self.disk.update(&self.shared.store, peers, has_caught_up) {
            self.executor.step(Event::DiskHealthy);
        }
        let condition = self.disk.condition(*self.shared.local.phase.borrow());
        if self.executor.peers.announce_condition(condition) {
            self.executor.publish_conditions();
        }
    }

    fn warn_of_stalls(&self) {
        for PeerReport { info, status, .. } in self.executor.reports(Engine::reachable_peers) {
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
        if self.executor.peers.break_off(has_moved) {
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

fn pause_after_tick(tick_duration: Duration, is_idle: bool) -> Duration {
    if is_idle {
        IDLE_TICK_PERIOD
    } else {
        (tick_duration * TICK_PAUSE_FACTOR).clamp(TICK_PERIOD, IDLE_TICK_PERIOD)
    }
}
