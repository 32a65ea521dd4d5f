//! No input makes a node panic. Every fuzz target reads every seed of every target, and each of its
//! own seeds cut short, with one changed bit, and twice in a row.

#[path = "../../fuzz/targets/lib.rs"]
mod targets;

use std::{fs, net::SocketAddr, path::PathBuf};

use grapevine_cluster::{
    MAX_DATAGRAM_BYTES, is_sealed_datagram,
    transport::{Connection, Frame, HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES, Role, admit},
};
use grapevine_config::{Layers, NodeConfig};
use grapevine_contacts::CardFile;
use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::cell_codec::Encoder;
use grapevine_model::{
    Claim, Collection, CommitRecord, CompactVector, EntityCells, EntityId, Frontier, HashedVector,
    Op, PARTITIONS, PartitionSummary, Root, Table,
};
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_store::WalEntry;
use grapevine_sync::{
    CompactDelta, CompactFrontier, DeltaRequest, EncodingHints, Message, PROTOCOL_VERSION, PageId,
    PeerInfo,
};
use grapevine_util::codec;
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpListener, UdpSocket},
};

use crate::support::nodes::TestNode;

fn seeds() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("fuzz/seeds")
}

#[test]
fn no_seed_makes_a_decoder_panic() {
    for (name, target) in targets::ALL {
        let mut seeds_of_target = 0;
        for entry in fs::read_dir(seeds().join(name)).expect("every target has seeds") {
            let bytes = fs::read(entry.expect("the directory can be read").path())
                .expect("the seed can be read");
            seeds_of_target += 1;
            target(&bytes);
            target(&[&bytes[..], &bytes[..]].concat());
            for cut in (0..bytes.len()).step_by(bytes.len() / 16 + 1) {
                target(&bytes[..cut]);
                let mut changed = bytes.clone();
                changed[cut] ^= 1 << (cut % 8);
                target(&changed);
            }
            for (_, other) in targets::ALL {
                other(&bytes);
            }
        }
        assert!(seeds_of_target > 0, "{name} has no seeds");
    }
}

const PEER: ReplicaId = ReplicaId::from_bytes([2; 16]);
const TIME: Timestamp = Timestamp::from_unix_ms(1_700_000_000_000);

fn cells(key: &str, seq: u64) -> EntityCells {
    let field = FieldKey::Register("value".into());
    let cell = Cell {
        rank: Rank::at(TIME),
        dot: Dot::new(PEER, Seq::new(seq)),
        seen: CausalContext::default(),
        value: Value::Bytes(b"value".to_vec()),
    };
    EntityCells {
        id: EntityId::new(Collection::Kv, key).expect("the key is valid"),
        fence: None,
        cells: vec![FieldCell { field, cell }],
    }
}

fn stream(messages: &[Message]) -> Vec<u8> {
    let frames = messages
        .iter()
        .map(|message| Frame::encode(message).expect("the message is small"));
    frames.flat_map(|frame| frame.bytes().to_vec()).collect()
}

/// Returns the first two gossip messages between two nodes.
async fn gossip() -> (Vec<u8>, Vec<u8>) {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let between = UdpSocket::bind(free).await.expect("there is a free port");
    let start = async |name: &str, seeds| {
        let mut config = NodeConfig::new(name, directory.path().join(name), free, free);
        config.seeds = seeds;
        TestNode::start(config).await
    };
    let address = between
        .local_addr()
        .expect("the socket is bound")
        .to_string();
    let ann = start("ann", vec![address]).await;
    let bob = start("bob", Vec::new()).await;
    let receive = async || {
        let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
        let bytes = between.recv(&mut buffer).await.expect("a datagram arrives");
        buffer.truncate(bytes);
        buffer
    };
    let syn = receive().await;
    let sent = between.send_to(&syn, bob.peer_addr()).await;
    sent.expect("the datagram is sent");
    let mut reply = receive().await;
    while reply == syn || reply.get(4) == syn.get(4) {
        reply = receive().await;
    }
    ann.shutdown().await;
    bob.shutdown().await;
    (syn, reply)
}

fn secrets() -> Secrets {
    Secrets::new(vec![Secret::from_bytes([7; 32])]).expect("there is one secret")
}

/// Returns the first bytes that a node with a secret sends, over UDP and over TCP.
async fn sealed() -> (Vec<u8>, Vec<u8>) {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let address = crate::support::ports::unused_address();
    let tcp = TcpListener::bind(address).await.expect("the port is free");
    let udp = UdpSocket::bind(address)
        .await
        .expect("the port is free for UDP");
    let mut config = NodeConfig::new("ann", directory.path().join("ann"), free, free);
    config.seeds = vec![address.to_string()];
    config.cluster_secrets = secrets();
    let ann = TestNode::start(config).await;
    let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
    let bytes = udp.recv(&mut datagram).await.expect("a datagram arrives");
    datagram.truncate(bytes);
    let (mut stream, _) = tcp.accept().await.expect("the node connects");
    let mut first = vec![0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    stream
        .read_exact(&mut first)
        .await
        .expect("the node begins the handshake");
    ann.shutdown().await;
    (datagram, first)
}

/// Writes the binary seeds. Run it when a format changes:
/// `cargo test --test contract -- --ignored write_the_seeds`.
#[tokio::test]
#[ignore = "it writes into the source tree"]
#[expect(clippy::too_many_lines, reason = "a seed for each decoder")]
async fn write_the_seeds() {
    let put = |target: &str, name: &str, bytes: Vec<u8>| {
        let directory = seeds().join(target);
        fs::create_dir_all(&directory).expect("the directory can be created");
        fs::write(directory.join(name), bytes).expect("the file can be written");
    };
    let (syn, syn_ack) = gossip().await;
    put("datagram", "syn", syn);
    put("datagram", "syn-ack", syn_ack);
    let (greeting, first) = sealed().await;
    put("datagram", "sealed", greeting);
    put("handshake", "first", first);
    put(
        "handshake",
        "open",
        [*b"GRPV", [PROTOCOL_VERSION, PROTOCOL_VERSION, 0, 0]].concat(),
    );
    let hello = Message::Hello(
        PeerInfo {
            cluster: "grapevine".to_owned(),
            name: "ann".to_owned(),
            replica: PEER,
            store: uuid::Uuid::nil(),
            http: "127.0.0.1:7000".to_owned(),
            peer: "127.0.0.1:7001".to_owned(),
            is_leaf: false,
            is_time_source: false,
            ephemeral: false,
            unix_ms: TIME.unix_ms(),
            clock: TIME,
        },
        Vec::new(),
    );
    let entities = vec![cells("key", 1)];
    let partition = entities[0].id.partition();
    let vector: VersionVector = [(PEER, Seq::new(1))].into_iter().collect();
    let push = |after, upto, seq| Message::Push {
        clock: TIME,
        records: vec![CommitRecord {
            partition,
            replica: PEER,
            after: Seq::new(after),
            upto: Seq::new(upto),
            needs: CausalContext::default(),
            entities: vec![cells("key", seq)],
        }],
    };
    let delta = |page| Message::Delta {
        id: PageId::new(1, page, partition),
        clock: TIME,
        delta: CompactDelta {
            entities: entities.clone(),
            vector: CompactVector::whole(&vector),
            change_count: 1,
            next: None,
            frontier: Some(CompactFrontier {
                vector: CompactVector::default(),
                rank: Rank::default(),
            }),
        },
    };
    put("message", "hello", stream(&[hello]));
    put(
        "message",
        "pushes",
        stream(&[push(0, 1, 1), push(1, 2, 2), push(1, 2, 2)]),
    );
    put(
        "message",
        "push-after-a-gap",
        stream(&[push(5, 6, 6), delta(0), delta(1)]),
    );
    let pull = Message::Pull(DeltaRequest {
        id: PageId::new(1, 0, partition),
        vector: CompactVector::naming(&HashedVector::new(vector.clone()), [PEER]),
        open: false,
        fresh: false,
        base: CompactVector::default(),
        cursor: None,
        hints: EncodingHints::default(),
    });
    put("message", "pull-and-delta", stream(&[pull, delta(0)]));
    let unknown = Message::Unknown {
        id: PageId::new(1, 0, partition),
        unclaimed: false,
        table: Table::new(&vector, [PEER]),
    };
    put("message", "unknown", stream(&[unknown, delta(1)]));
    let summaries = Message::Summaries {
        root: Root::default(),
        partitions: vec![PartitionSummary::default(); PARTITIONS],
    };
    let probe = Message::Probe { root: Root(1) };
    put(
        "message",
        "summaries",
        stream(&[probe, summaries, delta(0)]),
    );

    let op = Op {
        partition,
        entities: entities.clone(),
        claim: Claim::Absorb {
            vector: vector.clone(),
            frontier: Frontier::default(),
        },
    };
    let commit = WalEntry {
        number: 7,
        clock: TIME,
        ops: vec![op],
    };
    let mut entity = Entity::default();
    for cell in entities[0].cells.clone() {
        entity.merge_cell(cell);
    }
    let encoded = |bytes: Result<Vec<u8>, _>| bytes.expect("the value is small");
    let mut record = Vec::new();
    commit
        .encode_into(&mut record)
        .expect("the commit is small");
    put("rows", "group", record);
    let plain_commit = (commit.number, commit.clock, &commit.ops);
    put("rows", "plain-group", encoded(codec::encode(&plain_commit)));
    put("rows", "entity", encoded(codec::encode(&entity)));
    put("rows", "cells", encoded(codec::encode(&entities[0])));
    put("rows", "vector", encoded(codec::encode(&vector)));
    let mut row = vec![1];
    row.extend_from_slice(&[0; 16]);
    row.extend(encoded(codec::encode(&entity)));
    put("rows", "row-of-an-entity", row);
    let mut row = [&[3][..], &[0; 17]].concat();
    let mut cells = Encoder::new(&mut row);
    cells.entity(&entity).expect("the entity is small");
    put("rows", "row-with-shared-stamps", row);
}

/// A seed that is refused at its first byte would not help a fuzzer.
#[tokio::test]
async fn the_seeds_are_valid_input() {
    let seed = |name: &str| fs::read(seeds().join(name)).expect("the seed can be read");
    for name in ["bad-cluster", "syn", "syn-ack"] {
        let read = grapevine_cluster::decode_datagram(&seed(&format!("datagram/{name}")));
        read.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    let keys = secrets().keys("grapevine");
    assert!(is_sealed_datagram(&keys[0], &seed("datagram/sealed")));
    let (keyring, _keys) = Keyring::new(&secrets(), "grapevine");
    for (name, keyring) in [("first", keyring), ("open", Keyring::without_secret())] {
        let connection = Connection {
            reading: Box::new(std::io::Cursor::new(seed(&format!("handshake/{name}")))),
            writing: Box::new(tokio::io::sink()),
            remote: "a file".to_owned(),
        };
        let admitted = admit(
            connection,
            Role::Accepted,
            &keyring,
            "grapevine",
            PROTOCOL_VERSION,
        )
        .await;
        admitted.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    let cards = CardFile::read(&seed("vcard/two"), None, 10).expect("the seed is valid");
    assert_eq!(cards.cards.iter().filter(|card| card.is_ok()).count(), 2);
    for name in ["rows/group", "rows/plain-group"] {
        WalEntry::decode(&seed(name)).expect("the seed is valid");
    }
    codec::decode::<Entity>(&seed("rows/entity")).expect("the seed is valid");
    let settings = seeds().join("settings/full");
    let layers = Layers::read(Some(&settings), []).expect("the seed is valid");
    layers.node().expect("the settings are valid");
}
