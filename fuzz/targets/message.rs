//! The bytes from a peer: frames, messages, and their effect on the engine and the kernel.

use std::sync::Arc;

use grapevine_cluster::transport::{Connection, Link, LinkConfig};
use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{PartitionId, PartitionState, PartitionSummary, Root};
use grapevine_store::{MemoryRows, State, WriteBatch};
use grapevine_sync::{
    Message, PeerInfo,
    engine::{Engine, EngineCommand, EngineConfig, Event, Now, View, check_hello},
};
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

const US: ReplicaId = ReplicaId::from_bytes([1; 16]);
const PEER: ReplicaId = ReplicaId::from_bytes([2; 16]);
const UNIX_MS: u64 = 1_700_000_000_000;
const MAX_MESSAGES: usize = 64;
const MAX_SKEW_MS: u64 = 60_000;

struct NodeView(State);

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
        Some(US)
    }
}

pub(super) fn run(bytes: &[u8]) {
    let mut view = NodeView(State::default());
    let mut rows = MemoryRows::default();
    let mut engine = Engine::new(EngineConfig::default());
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(7);
    let mut commands = Vec::new();
    let mut monotonic_ms = 0;
    let mut commit_number = 0;
    let mut events = vec![Event::PeerUp(info(PEER))];
    let messages = messages(bytes.to_vec());
    let received = messages.into_iter().filter_map(|message| match message {
        Message::Hello(theirs, _) => {
            let _refused = check_hello(&info(US), &theirs, MAX_SKEW_MS);
            None
        }
        message => Some(Event::Received(PEER, message)),
    });
    let mut received = received.collect::<Vec<_>>().into_iter();
    // Report applied operations first, then process the next message of the peer.
    while let Some(event) = events.pop().or_else(|| received.next()) {
        monotonic_ms += 20;
        let now = Now {
            monotonic_ms,
            unix_ms: UNIX_MS + monotonic_ms,
        };
        engine.step(now, event, &view, &mut rng, &mut commands);
        for command in commands.drain(..) {
            let EngineCommand::Apply {
                ticket,
                op,
                announced,
            } = command
            else {
                continue;
            };
            let mut write_batch = WriteBatch::new(&rows, std::mem::take(&mut view.0), STORE_HOOKS);
            let outcome = write_batch.apply(op, announced);
            commit_number += 1;
            let (_, changes) = write_batch.finish(commit_number);
            rows.apply(changes.rows);
            view.0 = changes.state;
            events.push(match outcome {
                Ok(outcome) => Event::Applied(ticket, outcome),
                Err(_) => Event::ApplyFailed(ticket),
            });
        }
    }
    let latest_ms = UNIX_MS + monotonic_ms + grapevine_sync::engine::MAX_CLOCK_AHEAD_MS;
    assert!(
        view.0.clock().unix_ms() <= latest_ms,
        "a peer must not move our clock too far ahead"
    );
    for (_, partition) in view.0.partitions() {
        assert_eq!(
            partition.vector.get(US).get(),
            0,
            "a peer must not invent writes of this node"
        );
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
        clock: Timestamp::from_unix_ms(UNIX_MS),
    }
}

/// Returns the messages in a stream of frames, up to the first invalid one.
fn messages(stream: Vec<u8>) -> Vec<Message> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("the runtime starts");
    runtime.block_on(async {
        let connection = Connection {
            reading: Box::new(std::io::Cursor::new(stream)),
            writing: Box::new(tokio::io::sink()),
            remote: "fuzz".to_owned(),
        };
        let mut link = Link::open(connection, &LinkConfig::default(), Arc::default());
        link.receiver.trust();
        let mut messages = Vec::new();
        while let Ok(Some(received)) = link.receiver.receive().await {
            messages.push(received.message);
            if messages.len() == MAX_MESSAGES {
                break;
            }
        }
        messages
    })
}
