//! Measures one round of sync between two nodes in memory. Both hold 100,000 entities, and one has
//! newer versions of `d` of them. Prints the bytes of all messages, as they would be sent over the
//! network.
//!
//! The time includes both engines, reading pages, merging, and encoding and decoding all messages,
//! but no disk and no network.

use std::{collections::VecDeque, hint::black_box, sync::Arc};

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{FieldCell, LwwMapView, ReplicaId, Timestamp};
use grapevine_model::{
    Collection, EntityId, Op, PartitionId, PartitionState, PartitionSummary, Root,
};
use grapevine_store::{DeltaBudget, Edit, MemoryRows, State, WriteBatch, read_delta};
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Engine, EngineCommand, EngineConfig, Event, Now, PullRequest, Request, Ticket, View},
};
use grapevine_util::codec;
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

const ENTITIES: usize = 100_000;
const DIFFERING: [usize; 4] = [0, 10, 1_000, 100_000];
const UNIX_MS: u64 = 1_700_000_000_000;
/// The size of the length field of a frame.
const LENGTH_BYTES: usize = 4;
/// The size limits of a page, as in the driver.
const PAGE: DeltaBudget = DeltaBudget {
    entities: 1_000,
    bytes: 256 * 1024,
};

/// The data of a node.
#[derive(Clone, Default)]
struct NodeData {
    rows: MemoryRows,
    state: State,
}

impl NodeData {
    /// Writes once to each of the first `count` entities.
    fn write(&mut self, writer: ReplicaId, count: usize) {
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        for number in 0..count {
            let id = EntityId::new(Collection::Contacts, format!("contact-{number:08}"));
            let id = id.expect("the key is valid");
            write_batch
                .write(&id, writer, UNIX_MS, |edit| {
                    Ok::<_, core::convert::Infallible>(name(&edit, number))
                })
                .expect("rows in memory can be read")
                .expect("the edit does not refuse");
        }
        self.take(write_batch.finish(1).1);
    }

    fn apply(&mut self, op: Op, announced: Timestamp) -> grapevine_store::Outcome {
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        let outcome = write_batch.apply(op, announced);
        let outcome = outcome.expect("rows in memory can be read");
        let changes = write_batch.finish(1).1;
        self.take(changes);
        outcome
    }

    fn take(&mut self, changes: grapevine_store::Changes) {
        self.rows.apply(changes.rows);
        self.state = changes.state;
    }

    fn page(&self, request: &PullRequest) -> Message {
        let state = self.state.partition(request.id.partition);
        let base = &request.base;
        let cursor = request.cursor;
        let delta = read_delta(&self.rows, request.id.partition, state, base, cursor, PAGE);
        let delta = delta.expect("rows in memory can be read");
        request.response(self.state.clock(), state, delta)
    }
}

fn name(edit: &Edit<'_>, number: usize) -> Vec<FieldCell> {
    let name = format!("Somebody with the number {number}");
    LwwMapView::new(edit.entity).set("name", name.as_bytes(), edit.dot, edit.time)
}

struct Node {
    replica: ReplicaId,
    engine: Engine,
    data: NodeData,
}

struct NodeView<'a>(&'a State, ReplicaId);

impl View for NodeView<'_> {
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

/// Two nodes, the messages between them, and the number of bytes sent so far.
struct Pair {
    nodes: [Node; 2],
    in_flight: VecDeque<(usize, Vec<u8>)>,
    bytes: usize,
    messages: usize,
    rng: Xoshiro256PlusPlus,
}

impl Pair {
    fn new(data: [NodeData; 2]) -> Self {
        let mut number = 0;
        let nodes = data.map(|data| {
            number += 1;
            Node {
                replica: ReplicaId::from_bytes([number; 16]),
                engine: Engine::new(EngineConfig::default()),
                data,
            }
        });
        Self {
            nodes,
            in_flight: VecDeque::new(),
            bytes: 0,
            messages: 0,
            rng: Xoshiro256PlusPlus::seed_from_u64(1),
        }
    }

    /// Runs from the connection until no message is left.
    fn round(&mut self) {
        for number in 0..2 {
            let peer = &self.nodes[1 - number];
            let info = PeerInfo {
                cluster: "bench".to_owned(),
                name: "peer".to_owned(),
                replica: peer.replica,
                store: uuid::Uuid::from_bytes(*peer.replica.as_bytes()),
                http: String::new(),
                peer: String::new(),
                is_leaf: false,
                is_time_source: false,
                ephemeral: false,
                unix_ms: UNIX_MS,
                clock: peer.data.state.clock(),
            };
            self.feed(number, Event::PeerUp(info));
        }
        while let Some((number, bytes)) = self.in_flight.pop_front() {
            let message = codec::decode(&bytes).expect("the message was encoded here");
            let sender = self.nodes[1 - number].replica;
            self.feed(number, Event::Received(sender, message));
        }
    }

    fn feed(&mut self, number: usize, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let node = &mut self.nodes[number];
            let now = Now {
                monotonic_ms: 0,
                unix_ms: UNIX_MS,
            };
            let mut commands = Vec::new();
            let view = NodeView(&node.data.state, node.replica);
            node.engine
                .step(now, event, &view, &mut self.rng, &mut commands);
            for command in commands {
                if let Some((ticket, outcome)) = self.execute(number, command) {
                    events.push_back(Event::Applied(ticket, outcome));
                }
            }
        }
    }

    fn execute(
        &mut self,
        number: usize,
        command: EngineCommand,
    ) -> Option<(Ticket, grapevine_store::Outcome)> {
        let node = &mut self.nodes[number];
        match command {
            EngineCommand::Send(_, message) => self.send(number, &message),
            EngineCommand::Serve(_, Request::Page(request)) => {
                let message = node.data.page(&request);
                self.send(number, &message);
            }
            EngineCommand::Apply {
                ticket,
                op,
                announced,
            } => return Some((ticket, node.data.apply(op, announced))),
            EngineCommand::Push(..)
            | EngineCommand::Poll
            | EngineCommand::Serve(..)
            | EngineCommand::Collect { .. }
            | EngineCommand::Compare(_)
            | EngineCommand::Warn(_)
            | EngineCommand::NewIncarnation
            | EngineCommand::RenewIncarnation(_)
            | EngineCommand::Returned(_)
            | EngineCommand::Disconnect(..)
            | EngineCommand::Diverged(..) => {
                panic!("unexpected command {command:?}")
            }
        }
        None
    }

    fn send(&mut self, number: usize, message: &Message) {
        let bytes = codec::encode(message).expect("a message can be encoded");
        self.bytes += LENGTH_BYTES + bytes.len();
        self.messages += 1;
        self.in_flight.push_back((1 - number, bytes));
    }
}

fn sync_round(criterion: &mut Criterion) {
    let mut both = NodeData::default();
    both.write(ReplicaId::from_bytes([9; 16]), ENTITIES);
    let mut group = criterion.benchmark_group("sync_round");
    group.sample_size(10);
    for differing in DIFFERING {
        let mut ahead = both.clone();
        ahead.write(ReplicaId::from_bytes([1; 16]), differing);
        let mut pair = Pair::new([ahead.clone(), both.clone()]);
        pair.round();
        let roots = pair.nodes.each_ref().map(|node| node.data.state.root());
        assert_eq!(roots[0], roots[1], "one round makes the nodes equal");
        let bytes = pair.bytes;
        let messages = pair.messages;
        println!("n = {ENTITIES}, d = {differing}: {bytes} bytes in {messages} messages");
        group.throughput(Throughput::Bytes(
            u64::try_from(bytes).expect("the size fits into 64 bits"),
        ));
        let id = BenchmarkId::new("differing", differing);
        group.bench_function(id, |bencher| {
            bencher.iter_batched_ref(
                || Pair::new([ahead.clone(), both.clone()]),
                |pair| {
                    pair.round();
                    black_box(pair.bytes)
                },
                BatchSize::PerIteration,
            );
        });
    }
    group.finish();
}

criterion_group!(benches, sync_round);
criterion_main!(benches);
