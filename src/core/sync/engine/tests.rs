//! Tests of the exact commands of the engine.

mod compact_vectors;
mod frontiers;
mod gc;
mod peers;
mod pulls;
mod pushes;
mod refusals;
mod rejoin;
mod repair;
mod reports;

use std::sync::Arc;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::{
    Claim, Collection, CommitRecord, CompactVector, Cursor, EntityCells, EntityId, Frontier,
    HashedVector, Op, Outcome, PartitionId, PartitionState, PartitionSummary, Root,
};
use grapevine_store::State;
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

use super::*;
use crate::{
    CompactDelta, CompactFrontier, CompactState, DeltaRequest, EncodingHints, Message, PageId,
    PeerInfo, Report,
};

const US: ReplicaId = ReplicaId::from_bytes([1; 16]);
const ANN: ReplicaId = ReplicaId::from_bytes([2; 16]);
const BOB: ReplicaId = ReplicaId::from_bytes([3; 16]);
const UNIX_MS: u64 = 1_700_000_000_000;

/// The state of a store, and whether its disk has space.
struct TestView(State, bool);

impl View for TestView {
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
        Some(US)
    }
    fn has_space(&self) -> bool {
        self.1
    }
}

/// An engine with a store whose state the test sets.
struct Bench {
    engine: Engine,
    view: TestView,
    rng: Xoshiro256PlusPlus,
    now_ms: u64,
    /// The serial of the last report of any peer.
    serial: u64,
}

impl Bench {
    fn new(config: EngineConfig) -> Self {
        Self {
            engine: Engine::new(config),
            view: TestView(State::default(), true),
            rng: Xoshiro256PlusPlus::seed_from_u64(7),
            now_ms: 0,
            serial: 0,
        }
    }

    /// Returns a bench with these peers, up and probed.
    fn with_peers(peers: &[ReplicaId]) -> Self {
        let mut bench = Self::new(EngineConfig::default());
        for peer in peers {
            bench.step(Event::PeerUp(info(*peer)));
        }
        bench
    }

    fn now(&self) -> Now {
        Now {
            monotonic_ms: self.now_ms,
            unix_ms: UNIX_MS + self.now_ms,
        }
    }

    fn step(&mut self, event: Event) -> Vec<EngineCommand> {
        let mut commands = Vec::new();
        let now = self.now();
        self.engine
            .step(now, event, &self.view, &mut self.rng, &mut commands);
        commands
    }

    fn receive(&mut self, peer: ReplicaId, message: Message) -> Vec<EngineCommand> {
        self.step(Event::Received(peer, message))
    }

    fn hold(&mut self, entries: &[(ReplicaId, u64)]) {
        let mut state = PartitionState::clone(self.view.0.partition(partition()));
        for (replica, seq) in entries {
            state.advance(*replica, Seq::new(*seq));
        }
        self.view.0.set(partition(), state);
    }

    /// Raises the GC frontier to `entries`, and adds an entity with garbage.
    fn collect(&mut self, entries: &[(ReplicaId, u64)]) {
        let mut state = PartitionState::clone(self.view.0.partition(partition()));
        state.raise_frontier(&frontier(entries));
        state.garbage = 1;
        self.view.0.set(partition(), state);
    }

    /// Returns a new report of a node that has `entries` in one partition.
    fn report(&mut self, origin: ReplicaId, entries: &[(ReplicaId, u64)]) -> Report {
        self.report_of(origin, state(partition(), entries))
    }

    fn report_of(&mut self, origin: ReplicaId, state: State) -> Report {
        self.serial += 1;
        let members = [US, ANN, BOB].into();
        let ids = (origin, uuid::Uuid::nil());
        Report {
            links: vec![US],
            ..Report::new(ids, self.serial, &TestView(state, true), &members)
        }
    }

    fn reports_vector(&mut self, peer: ReplicaId, entries: &[(ReplicaId, u64)]) {
        let report = self.report(peer, entries);
        self.receive(peer, Message::Reports(vec![report]));
    }

    /// Advances the time, and returns the commands of a tick other than reports.
    fn tick(&mut self, ms: u64) -> Vec<EngineCommand> {
        self.now_ms += ms;
        let mut commands = self.step(Event::Tick);
        commands.retain(|command| !matches!(command, EngineCommand::Send(_, Message::Reports(_))));
        commands
    }

    fn statuses(&self) -> Vec<PeerStatus> {
        self.engine.peers(&self.view, self.now())
    }
}

fn info(replica: ReplicaId) -> PeerInfo {
    PeerInfo {
        cluster: "grapevine".to_owned(),
        name: "peer".to_owned(),
        replica,
        store: uuid::Uuid::nil(),
        http: String::new(),
        peer: String::new(),
        is_leaf: false,
        is_time_source: false,
        ephemeral: false,
        unix_ms: UNIX_MS,
        clock: clock(),
    }
}

fn id() -> EntityId {
    EntityId::new(Collection::Kv, "key").expect("a short key")
}

fn partition() -> PartitionId {
    id().partition()
}

fn clock() -> Timestamp {
    Timestamp::from_unix_ms(UNIX_MS)
}

fn vector(entries: &[(ReplicaId, u64)]) -> VersionVector {
    let entries = entries.iter();
    entries
        .map(|(replica, seq)| (*replica, Seq::new(*seq)))
        .collect()
}

fn hashed(entries: &[(ReplicaId, u64)]) -> HashedVector {
    HashedVector::new(vector(entries))
}

/// Returns the encoding for a peer with this vector, when there are no other peers.
fn vector_encoding(known: &[(ReplicaId, u64)]) -> VectorEncoding {
    VectorEncoding {
        known: hashed(known),
        hints: EncodingHints::default(),
        likely: vec![US, ANN],
        max_whole: EngineConfig::default().max_full_vector_entries,
    }
}

fn compact_frontier(entries: &[(ReplicaId, u64)]) -> CompactFrontier {
    CompactFrontier {
        vector: CompactVector::whole(&vector(entries)),
        rank: if entries.is_empty() {
            Rank::default()
        } else {
            Rank::at(clock())
        },
    }
}

fn frontier(entries: &[(ReplicaId, u64)]) -> Frontier {
    Frontier {
        vector: vector(entries),
        rank: Rank::at(clock()),
    }
}

fn written(replica: ReplicaId, seq: u64) -> Vec<EntityCells> {
    let cell = Cell {
        rank: Rank::at(clock()),
        dot: Dot::new(replica, Seq::new(seq)),
        seen: CausalContext::default(),
        value: Value::Bytes(vec![1]),
    };
    let field = FieldKey::Register("value".into());
    vec![EntityCells {
        id: id(),
        fence: None,
        cells: vec![FieldCell { field, cell }],
    }]
}

fn record(replica: ReplicaId, after: u64, upto: u64) -> CommitRecord {
    CommitRecord {
        partition: partition(),
        replica,
        after: Seq::new(after),
        upto: Seq::new(upto),
        needs: CausalContext::default(),
        entities: written(replica, upto),
    }
}

fn push(records: Vec<CommitRecord>) -> Message {
    Message::Push {
        clock: clock(),
        records,
    }
}

/// Returns the state of a node that has `entries` in one partition and nothing else.
fn state(partition: PartitionId, entries: &[(ReplicaId, u64)]) -> State {
    let mut state = State::default();
    let mut partition_state = PartitionState::default();
    partition_state.join(&vector(entries));
    state.set(partition, partition_state);
    state
}

fn summaries(entries: &[(ReplicaId, u64)]) -> Message {
    let state = state(partition(), entries);
    let summary = |(_, state): (_, &Arc<PartitionState>)| state.summary();
    Message::Summaries {
        root: state.root(),
        partitions: state.partitions().map(summary).collect(),
    }
}

fn pull(
    page: u32,
    ours: &[(ReplicaId, u64)],
    base: &[(ReplicaId, u64)],
    cursor: Option<Cursor>,
) -> Message {
    Message::Pull(DeltaRequest {
        id: PageId::new(0, page, partition()),
        vector: CompactVector::whole(&vector(ours)),
        open: false,
        fresh: ours.is_empty(),
        base: CompactVector::against(&hashed(base), &hashed(ours)),
        cursor,
        hints: EncodingHints {
            has_earlier_vector: page > 0,
            ..EncodingHints::default()
        },
    })
}

fn not_fresh(mut pull: Message) -> Message {
    if let Message::Pull(DeltaRequest { fresh, .. }) = &mut pull {
        *fresh = false;
    }
    pull
}

fn delta(
    page: u32,
    entities: Vec<EntityCells>,
    reported: &[(ReplicaId, u64)],
    change_count: u64,
    next: Option<Cursor>,
) -> Message {
    Message::Delta {
        id: PageId::new(0, page, partition()),
        clock: clock(),
        delta: CompactDelta {
            entities,
            vector: CompactVector::whole(&vector(reported)),
            change_count,
            next,
            frontier: next.is_none().then(|| compact_frontier(&[])),
        },
    }
}

fn cursor(replica: ReplicaId, seq: u64) -> Cursor {
    Cursor::Data(Dot::new(replica, Seq::new(seq)))
}

fn apply(ticket: u64, entities: Vec<EntityCells>, claim: Claim) -> EngineCommand {
    EngineCommand::Apply {
        ticket: Ticket(ticket),
        op: Op {
            partition: partition(),
            entities,
            claim,
        },
        announced: clock(),
    }
}

fn absorb(vector: VersionVector) -> Claim {
    Claim::Absorb {
        vector,
        frontier: Frontier::default(),
    }
}

fn disconnected(commands: &[EngineCommand]) -> bool {
    matches!(
        commands,
        [EngineCommand::Disconnect(ANN, _)]
            | [
                EngineCommand::NewIncarnation,
                EngineCommand::Disconnect(ANN, _)
            ]
    )
}
