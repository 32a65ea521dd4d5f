//! The event loop: the one task that owns the engine.

use std::{
    collections::{BTreeSet, VecDeque},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    CommitRecord, Condition, Inventory, PartitionId, PartitionState, PartitionSummary, Root,
    StoredLayout,
};
use grapevine_store::{Snapshot, Store};
use grapevine_sync::{
    Message,
    engine::{Activity, Engine, EngineCommand, Event, View},
};
use rand::rngs::StdRng;
use tokio::{
    sync::{mpsc, watch},
    time::{self, sleep},
};

use super::{
    PeerReport,
    apply::PendingOp,
    clocks::base_ms,
    conditions::DiskMonitor,
    control::{Control, MemberListRead},
    peers::{Closed, Peers},
    serve::PageRequest,
    shards::ShardMapSource,
    shared::{Inbound, MemoryPermits, Shared},
    tasks::{Task, TaskQueue},
};
use crate::transport::{Frame, FrameError};

/// The time between two tick events for the engine.
const TICK_PERIOD: Duration = Duration::from_millis(50);

/// The same for a node without peers, after this time without any other event.
const IDLE_TICK_PERIOD: Duration = Duration::from_secs(2);

/// The pause after a tick is at least this many times as long as the tick. So a node that lacks CPU
/// time still handles the messages that end its differences with its peers.
const TICK_PAUSE_FACTOR: u32 = 9;

/// The time between two checks for members whose sync has stalled.
const STALL_CHECK_PERIOD: Duration = Duration::from_secs(10);

/// Clocks are measured again only if ours moved by at least this much, in milliseconds.
const LEAST_MOVE_MS: u64 = 1_000;

/// The approximate size of a frame of pushes. A larger group commit is split.
const PUSH_FRAME_BYTES: usize = 256 * 1024;

/// Maximum number of local commits that wait to be pushed, each of at most about 4 MiB. Peers get
/// the others by pulls.
const MAX_COMMITS_WAITING: usize = 512;

/// The channels from which the event loop receives its events.
#[derive(Debug)]
pub(super) struct Sources {
    pub(super) control: mpsc::Receiver<Control>,
    pub(super) inbound: mpsc::Receiver<Inbound>,
    pub(super) applied: mpsc::Receiver<Event>,
    pub(super) done: mpsc::Receiver<Event>,
}

pub(super) struct EventLoop {
    pub(super) shared: Arc<Shared>,
    pub(super) engine: Engine,
    pub(super) rng: StdRng,
    pub(super) peers: Peers,
    /// The local commits, while a peer is up. Without peers, a commit need not wake this task.
    pub(super) commits: Option<mpsc::Receiver<Arc<[CommitRecord]>>>,
    pub(super) steps: mpsc::Sender<PendingOp>,
    /// Operations that did not fit into `steps`. While there are any, no messages are read from the
    /// links, so this holds at most the operations of one event.
    pub(super) backlog: VecDeque<PendingOp>,
    pub(super) requests: mpsc::Sender<PageRequest>,
    /// The background tasks of the engine that read the store.
    pub(super) tasks: TaskQueue,
    pub(super) stalls_checked: Instant,
    /// The time of the last event that was not a tick.
    pub(super) last_event: Instant,
    /// Increases with every change in the state of peers.
    pub(super) changes: watch::Sender<u64>,
    pub(super) commands: Vec<EngineCommand>,
    /// True if the log says that our clock is wrong.
    pub(super) clock_is_off: bool,
    pub(super) shard_map: ShardMapSource,
    pub(super) disk: DiskMonitor,
    /// The condition of this node, as its peers know it.
    pub(super) condition: Condition,
}

/// The view of the local store that the engine gets.
struct StoreView {
    store: Store,
    is_importing: bool,
    snapshot: Arc<Snapshot>,
    replica: Option<ReplicaId>,
}

impl View for StoreView {
    fn root(&self) -> Root {
        self.snapshot.state().root()
    }

    fn summary(&self, partition: PartitionId) -> PartitionSummary {
        self.snapshot.state().partition(partition).summary()
    }

    fn partition(&self, partition: PartitionId) -> Arc<PartitionState> {
        Arc::clone(self.snapshot.state().partition(partition))
    }

    fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    fn is_importing(&self) -> bool {
        self.is_importing
    }

    fn layout(&self) -> Option<&Arc<StoredLayout>> {
        self.snapshot.state().layout()
    }

    fn inventory(&self) -> Inventory {
        self.snapshot.state().inventory()
    }

    fn has_space(&self) -> bool {
        self.store.write_fault().is_none()
    }
}

impl EventLoop {
    /// Runs until the driver stops. Then it pushes what is already committed, and every link sends
    /// its queue.
    pub(super) async fn run(mut self, mut sources: Sources) {
        let (mut next_tick, mut is_idle) = (pin!(sleep(Duration::ZERO)), false);
        let shared = Arc::clone(&self.shared);
        let (steps, mut phase) = (self.steps.clone(), shared.phase.subscribe());
        self.publish_conditions();
        loop {
            if self.peers.is_empty() {
                self.commits = None;
            }
            if is_idle && !self.is_idle() {
                is_idle = false;
                next_tick.as_mut().reset(time::Instant::now() + TICK_PERIOD);
            }
            let committed = async { self.commits.as_mut()?.recv().await };
            tokio::select! {
                biased;
                () = shared.stopping.cancelled() => break,
                () = &mut next_tick => {
                    let began = Instant::now();
                    self.tick();
                    is_idle = self.is_idle();
                    let least = if is_idle { IDLE_TICK_PERIOD } else { TICK_PERIOD };
                    let pause = (began.elapsed() * TICK_PAUSE_FACTOR).clamp(least, IDLE_TICK_PERIOD);
                    next_tick.as_mut().reset(time::Instant::now() + pause);
                }
                Ok(()) = phase.changed() => self.update_condition(),
                Some(control) = sources.control.recv() => self.control(control),
                Some(event) = sources.applied.recv() => self.step(event, None),
                Some(event) = sources.done.recv() => self.step(event, None),
                Some(records) = committed => self.step(Event::Committed(records), None),
                Ok(permit) = steps.reserve(), if !self.backlog.is_empty() => {
                    if let Some(step) = self.backlog.pop_front() {
                        permit.send(step);
                    }
                }
                Some(inbound) = sources.inbound.recv(), if self.backlog.is_empty() => {
                    self.inbound(inbound);
                }
            }
        }
        while let Some(Ok(records)) = self.commits.as_mut().map(mpsc::Receiver::try_recv) {
            self.step(Event::Committed(records), None);
        }
        self.peers.finish();
        self.shared.stopped.cancel();
    }

    fn is_idle(&self) -> bool {
        self.peers.is_empty() && self.last_event.elapsed() > IDLE_TICK_PERIOD
    }

    fn tick(&mut self) {
        if let Some(replica) = self.shared.store.replica() {
            self.peers.break_off_outdated(replica);
        }
        self.peers.break_off_unaccepted(&self.shared.config.keyring);
        self.watch_clock();
        self.update_condition();
        for event in self.tasks.take_deferred() {
            self.step(event, None);
        }
        for (replica, activity, is_behind) in self.peers.take_activity() {
            if activity != Activity::default() {
                self.step(Event::Activity(replica, activity), None);
            }
            if is_behind {
                self.step(Event::PushesDropped(replica), None);
            }
        }
        if self.shared.polls.any() {
            let number = self.shared.last_poll.load(Ordering::SeqCst);
            self.step(Event::Poll(number), None);
        }
        self.step(Event::Tick, None);
        if let Some(stable) = self.engine.take_stable() {
            self.shared.stable.send_replace(stable);
        }
        if self.stalls_checked.elapsed() >= STALL_CHECK_PERIOD {
            self.stalls_checked = Instant::now();
            self.warn_of_stalls();
        }
    }

    /// Tells the peers if the condition of this node has changed.
    fn update_condition(&mut self) {
        // A peer whose own disk hangs may never respond.
        let has_caught_up = || {
            let mut sources = self.peers.infos().filter(|(_, it)| it.can_commit());
            sources.all(|(info, _)| self.engine.has_caught_up_with(info.replica))
        };
        if self.disk.update(&self.shared.store, has_caught_up) {
            self.step(Event::DiskRecovered, None);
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

    fn publish_conditions(&mut self) {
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
        for PeerReport { info, status, .. } in self.reports() {
            let replica = status.replica;
            if status.is_stalled && self.shared.warnings.is_due(&format!("stalled {replica}")) {
                let (peer, backlog) = (info.map(|info| info.name), status.backlog);
                tracing::warn!(peer, %replica, ?backlog, "sync with a member has stalled");
            }
        }
    }

    /// Measures the clocks of peers again if ours was changed after the links came up.
    fn watch_clock(&mut self) {
        self.shared.store.watch_clock();
        let now = self.shared.now();
        let tolerated_ms = (self.shared.config.max_clock_skew_ms / 6).max(LEAST_MOVE_MS);
        let base_ms = base_ms(now);
        if self.peers.break_off_measured(base_ms, tolerated_ms) {
            self.shared.warn(
                "the clock of this node was changed; peers will be asked for their time again",
            );
            self.shared.clocks.moved(now);
        }
        let fault = self.shared.clocks.fault(now);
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

    fn control(&mut self, control: Control) {
        match control {
            Control::Peers(reply) => {
                let _receiver_gone = reply.send(self.reports());
            }
            Control::MemberList(member_list) => {
                let MemberListRead {
                    members,
                    evicted,
                    read,
                    alone,
                } = member_list;
                if !evicted.contains_key(&self.shared.store.identity().store_id) {
                    self.shared.returned.send_replace(BTreeSet::new());
                }
                let event = Event::MemberList {
                    members,
                    evicted,
                    read,
                    alone,
                };
                self.step(event, None);
            }
            Control::Health(reply) => {
                let (view, now) = (self.view(), self.shared.now());
                let collection = self.engine.gc_status(&view, now);
                let _receiver_gone = reply.send((collection, self.engine.divergences(now)));
            }
            Control::Reachable(reply) => {
                let _receiver_gone = reply.send(self.engine.reachable().collect());
            }
            Control::HorizonAdvanced => self.step(Event::HorizonAdvanced, None),
            Control::SendGossip(to, message) => self.send_gossip(to, message),
            Control::ProbeAll => self.step(Event::ProbeAll, None),
            Control::ExportReports(reply) => {
                let (view, now) = (self.view(), self.shared.now());
                let _receiver_gone = reply.send(self.engine.export_reports(now, &view));
            }
            Control::ImportReports(reports) => self.step(Event::Reports(reports), None),
        }
    }

    fn reports(&self) -> Vec<PeerReport> {
        let peers = self.engine.peers(&self.view(), self.shared.now());
        peers
            .into_iter()
            .map(|status| PeerReport {
                info: self.peers.info(status.replica).cloned(),
                clock_offset_ms: self
                    .peers
                    .info(status.replica)
                    .and_then(|info| self.shared.clocks.offset_ms(info, self.shared.now())),
                waiting_bytes: self.peers.waiting_bytes(status.replica),
                status,
            })
            .collect()
    }

    fn inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Up {
                link,
                ours,
                base_ms,
                sealed_with,
                info,
                sender,
            } => {
                let event = Event::PeerUp(info.clone());
                let (name, replica, protocol) = (info.name.clone(), info.replica, info.version);
                for replaced in self.peers.replaced_by(&info) {
                    self.peers.disconnect(replaced);
                    self.step(Event::PeerDown(replaced), None);
                }
                if self
                    .peers
                    .open(link, ours, base_ms, sealed_with, info, sender)
                {
                    // The engine reads the store after this, so the peer hears of every commit.
                    self.commits
                        .get_or_insert_with(|| self.shared.store.subscribe(MAX_COMMITS_WAITING));
                    tracing::info!(peer = name, %replica, protocol, "a peer is connected");
                    self.step(event, None);
                    // It follows our report, so that the peer knows our partitions when it trusts us.
                    self.send(replica, &Message::Condition(self.condition));
                    self.peers_changed();
                }
            }
            Inbound::Message {
                link,
                message,
                memory,
            } => {
                let Some(replica) = self.peers.peer_of(link) else {
                    return;
                };
                if let Message::Gossip { message } = message {
                    if let Some(info) = self.peers.info(replica) {
                        self.receive_gossip(&info.peer, message);
                    }
                    return;
                }
                if let Message::Condition(condition) = message {
                    self.peers.set_condition(replica, condition);
                    return self.publish_conditions();
                }
                if matches!(message, Message::Pull { .. } | Message::InSync { .. })
                    && let Some(sender) = self.peers.sender(replica)
                {
                    sender.resume_pushes();
                }
                let reported = matches!(message, Message::Reports(_));
                self.step(Event::Received(replica, message), Some(&memory));
                if reported {
                    self.changes.send_modify(|number| *number += 1);
                }
            }
            Inbound::Down(link) => match self.peers.close(link) {
                Some(Closed::LastLink(replica, name)) => {
                    tracing::info!(peer = name, %replica, "a peer is disconnected");
                    self.step(Event::PeerDown(replica), None);
                    self.peers_changed();
                }
                Some(Closed::SendingLink(replica)) => {
                    self.step(Event::MessagesLost(replica), None);
                    self.send(replica, &Message::Condition(self.condition));
                }
                None => {}
            },
        }
    }

    fn peers_changed(&mut self) {
        self.publish_conditions();
        self.shared.up.send_replace(self.peers.up());
        self.changes.send_modify(|number| *number += 1);
    }

    fn view(&self) -> StoreView {
        StoreView {
            store: self.shared.store.clone(),
            // An import that ends before the snapshot is in it.
            is_importing: self.shared.imports.any(),
            snapshot: self.shared.store.snapshot(),
            replica: self.shared.store.replica(),
        }
    }

    /// Passes an event to the engine and executes its commands.
    fn step(&mut self, event: Event, memory: Option<&MemoryPermits>) {
        if self.peers.is_empty() && !matches!(event, Event::Tick) {
            self.last_event = Instant::now();
        }
        let view = self.view();
        let mut commands = std::mem::take(&mut self.commands);
        let now = self.shared.now();
        self.engine
            .step(now, event, &view, &mut self.rng, &mut commands);
        self.shard_map
            .update(&self.shared, &self.engine, view.snapshot.state());
        for command in commands.drain(..) {
            self.execute(command, &view, memory);
        }
        self.commands = commands;
    }

    fn execute(
        &mut self,
        command: EngineCommand,
        view: &StoreView,
        memory: Option<&MemoryPermits>,
    ) {
        match command {
            EngineCommand::Send(replica, message) => self.send(replica, &message),
            EngineCommand::Push(replicas, records) => {
                self.push(&replicas, view.snapshot.state().clock(), &records);
            }
            EngineCommand::Serve(replica, request) => {
                let Some(sender) = self.peers.sender(replica).cloned() else {
                    return;
                };
                if self
                    .requests
                    .try_send(PageRequest { request, sender })
                    .is_err()
                {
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
                self.shared.warn("a peer has writes under this replica id that this node never made; starting a new incarnation");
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
                    "partition {partition} differs from the copy of {replica} although both have the same writes; repairing it"
                );
                self.shared.warn(&warning);
            }
            EngineCommand::Collect { partition, stable } => {
                self.submit(Task::Collect { partition, stable });
            }
            EngineCommand::Compare(comparison) => self.submit(Task::Compare(comparison)),
            EngineCommand::Warn(warning) => self.shared.warn(&warning),
        }
    }

    fn send(&self, replica: ReplicaId, message: &Message) {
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

    /// Sends records to several peers. Encodes them only once.
    fn push(&self, replicas: &[ReplicaId], clock: Timestamp, records: &[CommitRecord]) {
        let mut frames = Vec::new();
        if let Err(error) = push_frames(clock, records, &mut frames) {
            self.shared.warn(&format!("cannot send a push: {error}"));
        }
        for sender in replicas.iter().filter_map(|peer| self.peers.sender(*peer)) {
            for frame in &frames {
                sender.push(frame.clone());
            }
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
    fn apply(&mut self, step: PendingOp) {
        if !self.backlog.is_empty() {
            self.backlog.push_back(step);
            return;
        }
        match self.steps.try_send(step) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(step)) => self.backlog.push_back(step),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                debug_assert!(false, "the task that applies operations outlives the loop");
            }
        }
    }

    fn disconnect(&mut self, replica: ReplicaId, reason: &str) {
        self.shared.counters().disconnects += 1;
        let name = self.peers.info(replica).map(|info| info.name.clone());
        let name = name.unwrap_or_default();
        self.shared.warn(&format!(
            "disconnected the peer {name} ({replica}): {reason}"
        ));
        self.peers.disconnect(replica);
        self.peers_changed();
    }
}

/// Splits `records` into frames, in order. A frame exceeds [`PUSH_FRAME_BYTES`] only if it has a
/// single record.
fn push_frames(
    clock: Timestamp,
    records: &[CommitRecord],
    frames: &mut Vec<Frame>,
) -> Result<(), FrameError> {
    let encoded = Frame::encode(&Message::Push {
        clock,
        records: records.to_vec(),
    });
    let splits = match &encoded {
        Ok(frame) => frame.bytes().len() > PUSH_FRAME_BYTES,
        Err(_) => true,
    };
    if splits && records.len() > 1 {
        let (first, second) = records.split_at(records.len() / 2);
        push_frames(clock, first, frames)?;
        return push_frames(clock, second, frames);
    }
    frames.push(encoded?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{CausalContext, Seq};
    use grapevine_model::{Collection, EntityCells, EntityId};

    use super::*;

    fn record(seq: u64, key: usize) -> CommitRecord {
        let id = EntityId::new(Collection::Kv, "k".repeat(key)).expect("a valid key");
        CommitRecord {
            partition: id.partition(),
            replica: ReplicaId::from_bytes([1; 16]),
            after: Seq::new(seq),
            upto: Seq::new(seq + 1),
            needs: CausalContext::default(),
            entities: vec![EntityCells {
                id,
                fence: None,
                cells: Vec::new(),
            }],
        }
    }

    #[test]
    fn a_large_group_commit_is_pushed_in_small_frames_in_order() {
        let records: Vec<_> = (0..1_000).map(|seq| record(seq, 1_000)).collect();
        let mut frames = Vec::new();
        push_frames(Timestamp::ZERO, &records, &mut frames).expect("the records fit");
        let mut pushed = Vec::new();
        for frame in &frames {
            assert!(frame.bytes().len() <= PUSH_FRAME_BYTES);
            let message = grapevine_util::codec::decode(&frame.bytes()[4..]).expect("a message");
            let Message::Push { records, .. } = message else {
                panic!("expected a push, got {message:?}");
            };
            pushed.extend(records);
        }
        assert!(frames.len() > 3);
        assert_eq!(pushed, records);
    }
}
