//! Runs two engines over stores in memory and counts the bytes that they exchange.

use std::{collections::VecDeque, sync::Arc};

use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use grapevine_model::{
    Claim, EntityId, Frontier, Op, PartitionId, PartitionState, PartitionSummary, Root,
};
use grapevine_store::{DeltaBudget, Edit, MemoryRows, State, WriteBatch, read_delta, read_state};
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Engine, EngineCommand, EngineConfig, Event, Now, Request, View},
};
use grapevine_util::codec;
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

use super::{TestResult, UNIX_MS, name};

const BUDGET: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 256 * 1024,
};

/// The number of ticks within which two nodes must agree.
const MAX_TICKS: u64 = 100;

struct NodeView(State, ReplicaId);

impl View for NodeView {
    fn root(&self) -> Root {
        self.0.root()
    }
    fn summary(&self, partition: PartitionId) -> PartitionSummary {
        self.0.partition(partition).summary()
    }
    fn partition(&self, partition: PartitionId) -> Arc<PartitionState> {
        self.0.partition(partition).clone()
    }
    fn replica(&self) -> Option<ReplicaId> {
        Some(self.1)
    }
}

/// A node.
pub(crate) struct Side {
    view: NodeView,
    rows: MemoryRows,
    engine: Engine,
}

impl Side {
    pub(crate) fn new(incarnation: ReplicaId) -> Self {
        Self {
            view: NodeView(State::default(), incarnation),
            rows: MemoryRows::default(),
            engine: Engine::new(EngineConfig::default()),
        }
    }

    /// Applies `vector` and `frontier`, as if every write below them had arrived.
    pub(crate) fn absorb(
        &mut self,
        partition: PartitionId,
        vector: &VersionVector,
        frontier: &Frontier,
    ) {
        let op = Op {
            partition,
            entities: Vec::new(),
            claim: Claim::Absorb {
                vector: vector.clone(),
                frontier: frontier.clone(),
            },
        };
        let outcome = self.change(|write_batch| write_batch.apply(op, Timestamp::ZERO));
        outcome.expect("rows in memory can be read");
    }

    pub(crate) fn write(&mut self, id: &EntityId) {
        let incarnation = self.view.1;
        let written = self.change(|write_batch| {
            write_batch.write(id, incarnation, UNIX_MS, |edit: Edit<'_>| {
                Ok::<_, core::convert::Infallible>(name(&edit))
            })
        });
        written.expect("rows in memory can be read").expect("never");
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut WriteBatch<'_>) -> T) -> T {
        let mut write_batch = WriteBatch::new(&self.rows, self.view.0.clone(), STORE_HOOKS);
        let result = change(&mut write_batch);
        let (_, changes) = write_batch.finish(1);
        self.rows.apply(changes.rows);
        self.view.0 = changes.state;
        result
    }

    fn info(&self) -> PeerInfo {
        PeerInfo {
            cluster: "grapevine".to_owned(),
            name: "peer".to_owned(),
            replica: self.view.1,
            store: uuid::Uuid::from_bytes(*self.view.1.as_bytes()),
            http: String::new(),
            peer: String::new(),
            is_leaf: false,
            is_time_source: false,
            ephemeral: false,
            unix_ms: UNIX_MS,
            clock: Timestamp::from_unix_ms(UNIX_MS),
        }
    }

    fn serve(&self, request: &Request) -> Message {
        let state = &self.view.0;
        let clock = self.view.0.clock();
        let readable = "rows in memory can be read";
        match request {
            Request::Page(requested) => {
                let partition = requested.id.partition;
                let cursor = requested.cursor;
                let partition_state = state.partition(partition);
                let page = read_delta(
                    &self.rows,
                    partition,
                    partition_state,
                    &requested.base,
                    cursor,
                    BUDGET,
                );
                requested.response(clock, partition_state, page.expect(readable))
            }
            Request::State(requested) => {
                let vector = requested.vector();
                let cursor = requested.cursor.as_ref();
                let partition_state = state.partition(requested.id.partition);
                let page = read_state(
                    &self.rows,
                    (requested.id.partition, partition_state),
                    None,
                    vector,
                    cursor,
                    BUDGET,
                );
                requested.response(clock, partition_state, page.expect(readable))
            }
            Request::List(..) | Request::Cells(..) | Request::Digest(..) => {
                panic!("no repair is due")
            }
        }
    }

    fn step(&mut self, at_ms: u64, event: Event, sent: &mut Vec<Message>) {
        let now = Now {
            monotonic_ms: at_ms,
            unix_ms: UNIX_MS + at_ms,
        };
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(7);
        let mut commands = Vec::new();
        self.engine
            .step(now, event, &self.view, &mut rng, &mut commands);
        for command in commands {
            match command {
                EngineCommand::Send(_, message) => sent.push(message),
                EngineCommand::Serve(_, request) => sent.push(self.serve(&request)),
                EngineCommand::Apply {
                    ticket,
                    op,
                    announced,
                } => {
                    let outcome = self.change(|write_batch| write_batch.apply(op, announced));
                    let outcome = outcome.expect("rows in memory can be read");
                    self.step(at_ms, Event::Applied(ticket, outcome), sent);
                }
                EngineCommand::Disconnect(_, why) => panic!("{why}"),
                other => panic!("{other:?}"),
            }
        }
    }
}

/// The messages that two nodes exchanged until they agreed. `bytes` is the total, `largest` the
/// largest message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
    pub(crate) largest: usize,
}

/// Connects two nodes and delivers their messages until they agree.
pub(crate) fn exchange_until_equal(ann: &mut Side, bob: &mut Side) -> TestResult<Traffic> {
    let mut traffic = Traffic::default();
    let mut wire: VecDeque<(bool, Message)> = VecDeque::new();
    let of_ann = ann.info();
    let of_bob = bob.info();
    let mut events = vec![
        (true, Event::PeerUp(of_bob.clone())),
        (false, Event::PeerUp(of_ann.clone())),
    ];
    for tick in 0..MAX_TICKS {
        loop {
            for (to_ann, event) in events.drain(..) {
                let mut sent = Vec::new();
                let side = if to_ann { &mut *ann } else { &mut *bob };
                side.step(tick * 100, event, &mut sent);
                wire.extend(sent.into_iter().map(|message| (!to_ann, message)));
            }
            let Some((to_ann, message)) = wire.pop_front() else {
                break;
            };
            let bytes = codec::encode(&message)?.len();
            traffic.messages += 1;
            traffic.bytes += bytes;
            traffic.largest = traffic.largest.max(bytes);
            let from = if to_ann {
                of_bob.replica
            } else {
                of_ann.replica
            };
            events.push((to_ann, Event::Received(from, message)));
        }
        if ann.view.root() == bob.view.root() {
            return Ok(traffic);
        }
        events = vec![(true, Event::Tick), (false, Event::Tick)];
    }
    Err("the nodes do not agree in time".into())
}
