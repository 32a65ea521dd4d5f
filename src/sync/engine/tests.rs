//! Tests of the exact commands of the engine.

mod compact_vectors;
mod frontiers;
mod gc;
mod peers;
mod pushes;
mod refusals;
mod rejoin;
mod repair;
mod reports;

use std::sync::Arc;

use grapevine_crdt::{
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
    CompactDelta, CompactFrontier, CompactState, EncodingHints, Message, PROTOCOL_VERSION,
    PeerInfo, Report,
};

const US: ReplicaId = ReplicaId::from_bytes([1; 16]);
const ANN: ReplicaId = ReplicaId::from_bytes([2; 16]);
const BOB: ReplicaId = ReplicaId::from_bytes([3; 16]);
const UNIX_MS: u64 = 1_700_000_000_000;

struct TestView(State);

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
            view: TestView(State::default()),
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

    fn step(&mut self, event: Event) -> Vec<Command> {
        let mut commands = Vec::new();
        let now = self.now();
        self.engine
            .step(now, event, &self.view, &mut self.rng, &mut commands);
        commands
    }

    fn receive(&mut self, peer: ReplicaId, message: Message) -> Vec<Command> {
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
            ..Report::new(ids, self.serial, &TestView(state), &members)
        }
    }

    fn reports_vector(&mut self, peer: ReplicaId, entries: &[(ReplicaId, u64)]) {
        let report = self.report(peer, entries);
        self.receive(peer, Message::Reports(vec![report]));
    }

    /// Advances the time, and returns the commands of a tick other than reports.
    fn tick(&mut self, ms: u64) -> Vec<Command> {
        self.now_ms += ms;
        let mut commands = self.step(Event::Tick);
        commands.retain(|command| !matches!(command, Command::Send(_, Message::Reports(_))));
        commands
    }

    fn statuses(&self) -> Vec<PeerStatus> {
        self.engine.peers(&self.view, self.now())
    }
}

fn info(replica: ReplicaId) -> PeerInfo {
    PeerInfo {
        version: PROTOCOL_VERSION,
        cluster: "grapevine".to_owned(),
        name: "peer".to_owned(),
        replica,
        store: uuid::Uuid::nil(),
        http: String::new(),
        peer: String::new(),
        metered: false,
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
    let field = FieldKey::Register("value".to_owned());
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
    Message::Pull {
        pull: 0,
        page,
        partition: partition(),
        vector: CompactVector::whole(&vector(ours)),
        open: false,
        fresh: ours.is_empty(),
        base: CompactVector::against(&hashed(base), &hashed(ours)),
        cursor,
        hints: EncodingHints {
            has_earlier_vector: page > 0,
            ..EncodingHints::default()
        },
    }
}

fn not_fresh(mut pull: Message) -> Message {
    if let Message::Pull { fresh, .. } = &mut pull {
        *fresh = false;
    }
    pull
}

fn delta(
    page: u32,
    entities: Vec<EntityCells>,
    reported: &[(ReplicaId, u64)],
    stamp: u64,
    next: Option<Cursor>,
) -> Message {
    Message::Delta {
        pull: 0,
        page,
        partition: partition(),
        clock: clock(),
        delta: CompactDelta {
            entities,
            vector: CompactVector::whole(&vector(reported)),
            stamp,
            next,
            frontier: next.is_none().then(|| compact_frontier(&[])),
        },
    }
}

fn cursor(replica: ReplicaId, seq: u64) -> Cursor {
    Cursor(Dot::new(replica, Seq::new(seq)))
}

fn apply(ticket: u64, entities: Vec<EntityCells>, claim: Claim) -> Command {
    Command::Apply {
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

fn disconnected(commands: &[Command]) -> bool {
    matches!(
        commands,
        [Command::Disconnect(ANN, _)] | [Command::NewIncarnation, Command::Disconnect(ANN, _)]
    )
}

#[test]
fn a_peer_that_comes_up_is_probed_at_once() {
    let mut bench = Bench::new(EngineConfig::default());
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::PeerUp(info(ANN))),
        [Command::Send(ANN, Message::Probe { root })]
    );
}

#[test]
fn peers_that_agree_exchange_only_a_hash() {
    let mut bench = Bench::with_peers(&[ANN]);
    let root = bench.view.0.root();
    assert_eq!(
        bench.receive(ANN, Message::Probe { root }),
        [Command::Send(ANN, Message::InSync { root })]
    );
    assert_eq!(bench.receive(ANN, Message::InSync { root }), []);
    let status = &bench.statuses()[0];
    assert!(status.agrees);
    assert_eq!(status.backlog, Some(Backlog::default()));
}

#[test]
fn a_different_root_digest_is_answered_with_all_summaries() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 1)]);
    let response = bench.receive(ANN, Message::Probe { root: Root(9) });
    assert_eq!(response, [Command::Send(ANN, summaries(&[(US, 1)]))]);
}

#[test]
fn a_partition_that_differs_is_pulled_and_claimed_with_the_last_page() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 1)]);
    assert_eq!(
        bench.receive(ANN, summaries(&[(ANN, 1), (BOB, 1)])),
        [Command::Send(ANN, pull(0, &[(BOB, 1)], &[(BOB, 1)], None))]
    );
    let reported = [(ANN, 1), (BOB, 1)];
    assert_eq!(
        bench.receive(ANN, delta(0, written(ANN, 1), &reported, 5, None)),
        [apply(0, written(ANN, 1), absorb(vector(&reported)))]
    );
    bench.hold(&reported);
    bench.now_ms += RECHECK_PERIOD_MS;
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [Command::Send(ANN, Message::Probe { root })]
    );
}

#[test]
fn a_claim_waits_until_all_earlier_pages_are_durable() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    assert_eq!(
        bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next)),
        [
            apply(0, written(ANN, 1), Claim::Nothing),
            Command::Send(ANN, pull(1, &[], &[], next)),
        ]
    );
    let last = delta(1, written(ANN, 2), &[(ANN, 2)], 5, None);
    assert_eq!(bench.receive(ANN, last), []);
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [apply(1, written(ANN, 2), absorb(vector(&[(ANN, 2)])))]
    );
}

#[test]
fn a_pull_with_a_failed_page_claims_nothing() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next));
    bench.receive(ANN, delta(1, written(ANN, 2), &[(ANN, 2)], 5, None));
    assert_eq!(bench.step(Event::ApplyFailed(Ticket(0))), []);
    assert_eq!(bench.step(Event::Applied(Ticket(1), Outcome::Applied)), []);
}

#[test]
fn a_pass_over_a_changing_state_is_followed_by_another_with_a_greater_base() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    bench.receive(
        ANN,
        delta(0, written(ANN, 1), &[(ANN, 2)], 5, Some(cursor(ANN, 1))),
    );
    let moved = delta(1, written(ANN, 2), &[(ANN, 3)], 6, None);
    assert_eq!(
        bench.receive(ANN, moved),
        [apply(1, written(ANN, 2), Claim::Nothing)],
        "two pages wait to be committed, so no other is requested"
    );
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [Command::Send(ANN, pull(2, &[], &[(ANN, 2)], None))]
    );
    bench.step(Event::Applied(Ticket(1), Outcome::Applied));
    assert_eq!(
        bench.receive(ANN, delta(2, written(ANN, 3), &[(ANN, 3)], 6, None)),
        [apply(2, written(ANN, 3), absorb(vector(&[(ANN, 3)])))]
    );
}

#[test]
fn a_pass_with_equal_vectors_is_not_clean_if_the_content_changed() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    bench.receive(
        ANN,
        delta(0, written(ANN, 1), &[(ANN, 2)], 5, Some(cursor(ANN, 1))),
    );
    bench.step(Event::Applied(Ticket(0), Outcome::Applied));
    let moved = delta(1, written(ANN, 2), &[(ANN, 2)], 6, None);
    assert_eq!(
        bench.receive(ANN, moved),
        [
            apply(1, written(ANN, 2), Claim::Nothing),
            Command::Send(ANN, pull(2, &[], &[(ANN, 2)], None)),
        ]
    );
}

#[test]
fn late_repeated_and_foreign_pages_are_ignored() {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(BOB, page.clone()), []);
    assert_eq!(
        bench.receive(ANN, delta(1, written(ANN, 1), &[(ANN, 1)], 5, None)),
        []
    );
    assert_eq!(bench.receive(ANN, page.clone()).len(), 1);
    assert_eq!(bench.receive(ANN, page), []);
}

#[test]
fn a_pull_that_covers_more_than_ours_is_answered_with_a_page_and_a_pull() {
    let mut bench = Bench::with_peers(&[ANN]);
    let request = PullRequest {
        pull: 0,
        page: 0,
        partition: partition(),
        base: vector(&[(ANN, 3)]),
        cursor: None,
        vector_encoding: vector_encoding(&[(ANN, 3)]),
    };
    assert_eq!(
        bench.receive(ANN, pull(0, &[(ANN, 3)], &[(ANN, 3)], None)),
        [
            Command::Serve(ANN, Request::Page(request)),
            Command::Send(ANN, pull(0, &[], &[], None)),
        ]
    );
}

#[test]
fn two_nodes_with_cells_that_nobody_can_claim_stop_pulling_from_each_other() {
    let mut bench = Bench::with_peers(&[ANN]);
    let mut open = PartitionState::clone(bench.view.0.partition(partition()));
    open.unclaimed = 1;
    bench.view.0.set(partition(), open);
    let mut theirs = pull(0, &[], &[], None);
    if let Message::Pull { open, .. } = &mut theirs {
        *open = true;
    }
    let commands = bench.receive(ANN, theirs);
    let [Command::Serve(ANN, _), Command::Send(ANN, response)] = commands.as_slice() else {
        panic!("{commands:?}");
    };
    let expected = not_fresh(pull(0, &[], &[], None));
    assert_eq!(
        *response, expected,
        "it does not report that our partition is open"
    );
}

#[test]
fn a_pull_that_waits_for_the_own_store_is_not_abandoned() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next));
    bench.receive(ANN, delta(1, written(ANN, 2), &[(ANN, 2)], 5, None));
    bench.now_ms = 2 * EngineConfig::default().stalled_after_ms;
    bench.step(Event::Tick);
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [apply(1, written(ANN, 2), absorb(vector(&[(ANN, 2)])))]
    );
}

#[test]
fn complete_partitions_that_differ_under_equal_vectors_are_reported() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 1)]);
    let mut damaged = PartitionState::clone(bench.view.0.partition(partition()));
    damaged.digest = 77;
    bench.view.0.set(partition(), damaged);
    assert_eq!(
        bench.receive(ANN, summaries(&[(BOB, 1)])).first(),
        Some(&Command::Diverged(ANN, partition()))
    );
}

#[test]
fn a_stalled_pull_is_abandoned_and_started_again_by_a_probe() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert_eq!(
        bench.receive(ANN, summaries(&[(ANN, 1)])),
        [],
        "already running"
    );
    bench.now_ms = EngineConfig::default().stalled_after_ms;
    bench.step(Event::Tick);
    let again = bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert!(matches!(
        again.as_slice(),
        [Command::Send(
            ANN,
            Message::Pull {
                pull: 1,
                page: 0,
                ..
            }
        )]
    ));
}

#[test]
fn a_pull_is_not_stalled_while_bytes_of_a_page_arrive() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    for _ in 0..50 {
        let activity = Activity {
            page: true,
            ..Activity::default()
        };
        bench.step(Event::Activity(ANN, activity));
        assert_eq!(bench.tick(5_000), []);
    }
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(ANN, page).len(), 1);
}
