//! The cost of reports in a large fleet. The engines are real, but the nodes have only vectors and
//! no cells, and get each write without a push. One leaf runs all the time. The others get a new
//! engine for each report, so nearly all memory of the process belongs to the hub.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use grapevine_model::{PartitionId, PartitionState};
use grapevine_store::State;
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Engine, EngineCommand, EngineConfig, Event, MemberListRead, Now},
};
use grapevine_util::codec;
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};

use crate::{
    scenarios::transfers::world,
    world::{EPOCH_UNIX_MS, node::NodeView},
};

const HUB: u64 = 0;
/// The leaf that runs all the time.
const SHOP: u64 = 1;
const TICK_MS: u64 = 500;
const TICKS_PER_MINUTE: u64 = 60_000 / TICK_MS;
/// The time in which the other leaves have seen the changes that they report.
const HISTORY_TICKS: usize = 30;

fn replica(node: u64) -> ReplicaId {
    ReplicaId::from_bytes(u128::from(node + 1).to_be_bytes())
}

fn engine(node: u64) -> Engine {
    Engine::new(EngineConfig {
        is_leaf: node != HUB,
        ..EngineConfig::default()
    })
}

/// Returns the messages that an event causes.
fn step(
    (node, engine): (u64, &mut Engine),
    state: &State,
    now: Now,
    event: Event,
) -> Vec<(ReplicaId, Message)> {
    let view = NodeView(state, replica(node), false, true);
    let mut commands = Vec::new();
    engine.step(
        now,
        event,
        &view,
        &mut Xoshiro256PlusPlus::seed_from_u64(0),
        &mut commands,
    );
    let messages = commands.into_iter().map(|command| match command {
        EngineCommand::Send(to, message) => (to, message),
        other => panic!("unexpected {other:?}"),
    });
    messages.collect()
}

struct Fleet {
    leaves: u64,
    /// Those of the hub and of the shop.
    engines: [Engine; 2],
    hello: PeerInfo,
    state: State,
    /// The state before each of the last ticks, the newest first.
    earlier: VecDeque<State>,
    rng: Xoshiro256PlusPlus,
    ticks: u64,
    /// The bytes on the link of the shop, in both directions.
    bytes: usize,
    hub_time: Duration,
    longest_step: Duration,
}

impl Fleet {
    /// Returns a connected fleet in which each leaf has written to each partition.
    fn new(leaves: u64) -> Self {
        let mut written = PartitionState::default();
        written.join(
            &(1..=leaves)
                .map(|leaf| (replica(leaf), Seq::new(1)))
                .collect(),
        );
        let mut state = State::default();
        for partition in PartitionId::user_partitions() {
            state.set(partition, written.clone());
        }
        let mut fleet = Self {
            leaves,
            engines: [HUB, SHOP].map(engine),
            hello: world(1, None).hello(0),
            state,
            earlier: VecDeque::new(),
            rng: Xoshiro256PlusPlus::seed_from_u64(1),
            ticks: 0,
            bytes: 0,
            hub_time: Duration::ZERO,
            longest_step: Duration::ZERO,
        };
        let members: Arc<BTreeSet<_>> = Arc::new((0..=leaves).map(replica).collect());
        for node in [HUB, SHOP] {
            let list = MemberListRead {
                members: Arc::clone(&members),
                ..MemberListRead::default()
            };
            fleet.feed(node, Event::MemberList(list));
            fleet.feed(node, Event::Tick);
        }
        fleet.feed(SHOP, fleet.peer_up(HUB));
        for leaf in 1..=leaves {
            fleet.feed(HUB, fleet.peer_up(leaf));
        }
        fleet
    }

    fn peer_up(&self, node: u64) -> Event {
        Event::PeerUp(PeerInfo {
            replica: replica(node),
            is_leaf: node != HUB,
            ..self.hello.clone()
        })
    }

    const fn now(&self) -> Now {
        Now {
            monotonic_ms: self.ticks * TICK_MS,
            unix_ms: EPOCH_UNIX_MS + self.ticks * TICK_MS,
        }
    }

    fn feed(&mut self, node: u64, event: Event) {
        let now = self.now();
        let began = Instant::now();
        let engine = &mut self.engines[usize::from(node == SHOP)];
        let messages = step((node, engine), &self.state, now, event);
        if node == HUB {
            self.hub_time += began.elapsed();
            self.longest_step = self.longest_step.max(began.elapsed());
        }
        let other = if node == HUB { SHOP } else { HUB };
        for (_, message) in messages.into_iter().filter(|(to, _)| *to == replica(other)) {
            self.bytes += codec::encode(&message).expect("a message").len();
            self.feed(other, Event::Received(replica(node), message));
        }
    }

    /// A leaf reports while the writes of the last tick are on their way to it.
    fn report(&mut self, leaf: u64) {
        let engine = &mut engine(leaf);
        let now = self.now();
        let oldest = self.earlier.back().expect("a tick has passed");
        step((leaf, engine), oldest, now, Event::Tick);
        step((leaf, engine), oldest, now, self.peer_up(HUB));
        for (_, message) in step((leaf, engine), &self.earlier[0], now, Event::Tick) {
            self.feed(HUB, Event::Received(replica(leaf), message));
        }
    }

    fn write(&mut self) {
        let writer = replica(self.rng.random_range(1..=self.leaves));
        let partitions: Vec<_> = PartitionId::user_partitions().collect();
        let partition = partitions[self.rng.random_range(0..partitions.len())];
        let mut state = PartitionState::clone(self.state.partition(partition));
        state.advance(writer, Seq::new(state.vector.get(writer).get() + 1));
        self.state.set(partition, state);
    }

    fn run(&mut self, minutes: u64, writes_per_minute: u64) {
        let written = |ticks| ticks * writes_per_minute / TICKS_PER_MINUTE;
        for _ in 0..minutes * TICKS_PER_MINUTE {
            self.earlier.push_front(self.state.clone());
            self.earlier.truncate(HISTORY_TICKS);
            for _ in written(self.ticks)..written(self.ticks + 1) {
                self.write();
            }
            self.ticks += 1;
            for leaf in SHOP + 1..=self.leaves {
                if (leaf + self.ticks).is_multiple_of(TICKS_PER_MINUTE) {
                    self.report(leaf);
                }
            }
            self.feed(HUB, Event::Tick);
            self.feed(SHOP, Event::Tick);
        }
    }

    /// Checks that the shop knows that the writes of `state` are causally stable.
    fn assert_stable(&mut self, state: &State) {
        let stable = self.engines[1]
            .take_stable()
            .expect("the hub has told the shop");
        for partition in PartitionId::user_partitions() {
            let includes =
                |stable: &VersionVector| stable.includes(&state.partition(partition).vector);
            assert!(stable.get(&partition).is_some_and(includes), "{partition}");
        }
    }
}

/// Compares the bytes with those among 5 leaves, at one write in 5 s.
fn assert_flat(leaves: u64) {
    let [few, many] = [5, leaves].map(|leaves| {
        let mut fleet = Fleet::new(leaves);
        fleet.run(1, 12);
        let state = fleet.state.clone();
        fleet.run(3, 12);
        fleet.assert_stable(&state);
        fleet.bytes
    });
    println!("{few} bytes with 5 leaves, {many} with {leaves}");
    assert!(many < few * 5 / 4);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_reports_of_a_leaf_cost_the_same_among_5_and_25_leaves() {
    assert_flat(25);
}

#[test]
#[ignore = "it is slow; .ci/nightly reports"]
fn the_reports_of_a_leaf_cost_the_same_among_5_and_200_leaves() {
    assert_flat(200);
}

#[test]
#[ignore = "it is slow, and measures the whole process; .ci/nightly reports"]
fn a_hub_needs_less_than_a_gibibyte_for_1000_writing_leaves() {
    // Each leaf writes once in 5 s.
    let mut fleet = Fleet::new(1_000);
    let state = fleet.state.clone();
    fleet.run(4, 12_000);
    let status = std::fs::read_to_string("/proc/self/status").expect("this is Linux");
    let mut words = status
        .split_whitespace()
        .skip_while(|word| *word != "VmHWM:");
    let peak_kib: u64 = words
        .nth(1)
        .and_then(|kib| kib.parse().ok())
        .expect("a number");
    let mib = peak_kib / 1_024;
    let Fleet {
        hub_time,
        longest_step,
        ..
    } = fleet;
    println!(
        "{mib} MiB; the hub worked {hub_time:?} in 4 minutes, at most {longest_step:?} at once"
    );
    fleet.assert_stable(&state);
    assert!(mib < 1_024);
}
