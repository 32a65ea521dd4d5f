//! A peer that sends valid frames with impossible contents, or the same frames again, late and out
//! of order. An impossible frame is dropped and counted, and its link is closed. Neither kind
//! changes the data.

use grapevine_cluster::transport::PREFACE_BYTES;
use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
    VersionVector,
};
use grapevine_model::{
    Collection, CommitRecord, CompactVector, EntityCells, EntityId, MAX_KEY_BYTES, PARTITIONS,
    PartitionSummary, Root,
};
use grapevine_sync::{
    CompactDelta, CompactFrontier, DeltaRequest, EncodingHints, MAX_FRAME_BYTES, Message,
    PROTOCOL_VERSION, PageId, engine::MAX_CLOCK_AHEAD_MS,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::support::{
    nodes::{TestCluster, TestNode, get, put, root, sees_alive},
    raw_peer::{RawPeer, replica},
    wait::{DEADLINE, eventually},
};

const KEY: &str = "lie";

fn id() -> EntityId {
    EntityId::new(Collection::Kv, KEY).expect("a valid key")
}

fn cells(writer: ReplicaId, seq: u64, time: Timestamp, value: &[u8]) -> EntityCells {
    let cell = Cell {
        rank: Rank::at(time),
        dot: Dot::new(writer, Seq::new(seq)),
        seen: CausalContext::default(),
        value: Value::Bytes(value.to_vec()),
    };
    EntityCells {
        id: id(),
        fence: None,
        cells: vec![FieldCell {
            field: FieldKey::Register("value".into()),
            cell,
        }],
    }
}

fn record(writer: ReplicaId, after: u64, upto: u64, entities: Vec<EntityCells>) -> CommitRecord {
    CommitRecord {
        partition: id().partition(),
        replica: writer,
        after: Seq::new(after),
        upto: Seq::new(upto),
        needs: CausalContext::default(),
        entities,
    }
}

fn push(clock: Timestamp, record: CommitRecord) -> Message {
    Message::Push {
        clock,
        records: vec![record],
    }
}

fn vector(entries: &[(ReplicaId, u64)]) -> VersionVector {
    let entries = entries.iter().map(|(of, seq)| (*of, Seq::new(*seq)));
    entries.collect()
}

fn empty_frontier() -> CompactFrontier {
    CompactFrontier {
        vector: CompactVector::default(),
        rank: Rank::default(),
    }
}

fn pull(vector: &VersionVector) -> Message {
    Message::Pull(DeltaRequest {
        id: PageId::new(1, 0, id().partition()),
        fresh: false,
        base: CompactVector::whole(vector),
        vector: CompactVector::whole(vector),
        hints: EncodingHints::default(),
        open: false,
        cursor: None,
    })
}

/// Frames with impossible contents, from a peer that writes as `eve` to a node that writes as
/// `ours`.
fn lies(eve: ReplicaId, ours: ReplicaId, now: Timestamp) -> Vec<(&'static str, Message)> {
    let far = Timestamp::from_unix_ms(now.unix_ms() + 2 * MAX_CLOCK_AHEAD_MS);
    let ahead = Timestamp::from_unix_ms(now.unix_ms() + 1_000);
    let one = |writer, time| vec![cells(writer, 1, time, b"lie")];
    let two = Root(2);
    vec![
        (
            "a cell of another incarnation than the record",
            push(now, record(eve, 0, 1, one(replica(9), now))),
        ),
        (
            "a cell outside the range of its record",
            push(now, record(eve, 4, 5, one(eve, now))),
        ),
        (
            "a range that ends before it begins",
            push(now, record(eve, 5, 4, one(eve, now))),
        ),
        (
            "an entity without cells",
            push(
                now,
                record(
                    eve,
                    0,
                    1,
                    vec![EntityCells {
                        id: id(),
                        fence: None,
                        cells: Vec::new(),
                    }],
                ),
            ),
        ),
        (
            "a logical clock far ahead",
            push(far, record(eve, 0, 1, one(eve, far))),
        ),
        (
            "a timestamp above the sender's clock",
            push(now, record(eve, 0, 1, one(eve, ahead))),
        ),
        (
            "an entity of another partition",
            push(
                now,
                CommitRecord {
                    partition: other_partition(),
                    ..record(eve, 0, 1, one(eve, now))
                },
            ),
        ),
        (
            "a record that depends on a later write of its own incarnation",
            push(
                now,
                CommitRecord {
                    needs: [Dot::new(eve, Seq::new(2))].into_iter().collect(),
                    ..record(eve, 1, 2, Vec::new())
                },
            ),
        ),
        (
            "too few summaries",
            Message::Summaries {
                root: two,
                partitions: vec![PartitionSummary::default(); 3],
            },
        ),
        (
            "summaries with a wrong sum",
            Message::Summaries {
                root: two,
                partitions: vec![PartitionSummary::default(); PARTITIONS],
            },
        ),
        // This frame makes the node begin a new incarnation, as another process may write under the
        // old one. So it comes last.
        (
            "a vector with writes that the node never made",
            pull(&vector(&[(ours, 1_000_000)])),
        ),
    ]
}

fn other_partition() -> grapevine_model::PartitionId {
    let others = (0..MAX_KEY_BYTES).map(|number| {
        let other = EntityId::new(Collection::Kv, format!("other-{number}"));
        other.expect("a valid key").partition()
    });
    let mut others = others.filter(|partition| *partition != id().partition());
    others.next().expect("there are 256")
}

async fn is_disconnected(node: &TestNode, times: u64, lie: &str) {
    eventually(lie, async || {
        (node.sync_totals().disconnects == times).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_frames_with_impossible_contents_change_nothing() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).founder().await;
    put(ann.store(), "kept", b"value").await;
    ann.checkpoint().await;
    let now = ann.store().snapshot().state().clock();
    let count = lies(replica(7), replica(1), now).len();
    for index in 0..count {
        let mut eve = RawPeer::connect(&ann, "eve", 7).await;
        let (what, lie) = lies(replica(7), eve.replica_of_node, now).swap_remove(index);
        let before = root(&ann);
        eve.say(&lie);
        let closed = async { while eve.next().await.is_some() {} };
        let closed = timeout(DEADLINE, closed).await;
        closed.unwrap_or_else(|_| panic!("the node accepted {what}"));
        is_disconnected(&ann, index as u64 + 1, what).await;
        assert_eq!(get(ann.store(), KEY), None, "{what}");
        if index + 1 < count {
            assert_eq!(root(&ann), before, "{what}");
        }
        let clock = ann.store().snapshot().state().clock();
        assert!(
            clock.unix_ms() < now.unix_ms() + MAX_CLOCK_AHEAD_MS,
            "{what}"
        );
    }
    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    put(bob.store(), "after", b"value").await;
    eventually("sync goes on", async || get(ann.store(), "after")).await;
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_over_the_limit_ends_the_link_of_a_known_peer() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).founder().await;
    ann.checkpoint().await;
    let before = root(&ann);
    // The test sends the node's own hello back to it, as another replica.
    let mut hello = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    // Neither side seals its messages.
    hello
        .write_all(b"GRPV")
        .await
        .expect("the node reads the connection");
    hello
        .write_all(&[PROTOCOL_VERSION; 2])
        .await
        .expect("the node reads the connection");
    hello
        .write_all(&[0, 0])
        .await
        .expect("the node reads the connection");
    let mut preface = [0; PREFACE_BYTES];
    hello.read_exact(&mut preface).await.expect("a preface");
    let length = hello.read_u32().await.expect("a hello");
    let mut body = vec![0; length as usize];
    hello.read_exact(&mut body).await.expect("a hello");
    let Ok(Message::Hello(mut info, _)) = grapevine_util::codec::decode(&body) else {
        panic!("a node sends a hello first");
    };
    info.replica = replica(7);
    info.name = "eve".to_owned();
    let greeting = grapevine_cluster::transport::Frame::encode(&Message::Hello(info, Vec::new()));
    let greeting = greeting.expect("the message is small");
    hello
        .write_all(greeting.bytes())
        .await
        .expect("the node reads the connection");
    eventually("eve is known", async || {
        (ann.sync_totals().handshakes == 1).then_some(())
    })
    .await;
    let over = u32::try_from(MAX_FRAME_BYTES + 1).expect("the value fits");
    hello
        .write_u32(over)
        .await
        .expect("the node reads the connection");
    let mut rest = Vec::new();
    let ended = timeout(DEADLINE, hello.read_to_end(&mut rest)).await;
    let _reset_or_end = ended.expect("the node closes in time");
    is_disconnected(&ann, 1, "the frame is counted").await;
    assert_eq!(root(&ann), before);
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_that_come_twice_late_or_out_of_order_change_nothing() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).founder().await;
    let mut eve = RawPeer::connect(&ann, "eve", 7).await;
    let writer = replica(7);
    let now = ann.store().snapshot().state().clock();
    let at = |more| Timestamp::from_unix_ms(now.unix_ms() + more);
    let first = push(
        at(1),
        record(writer, 0, 1, vec![cells(writer, 1, at(1), b"first")]),
    );
    let second = push(
        at(2),
        record(writer, 1, 2, vec![cells(writer, 2, at(2), b"second")]),
    );
    // The second frame overtakes the first. The node sees a gap and pulls the partition.
    eve.say(&second);
    let (request, page) = loop {
        match eve.next().await {
            Some(Message::Pull(DeltaRequest {
                id: PageId { pull, page, .. },
                ..
            })) => break (pull, page),
            Some(_) => {}
            None => panic!("a gap does not end the link"),
        }
    };
    let delta = Message::Delta {
        id: PageId::new(request, page, id().partition()),
        clock: at(2),
        delta: CompactDelta {
            entities: vec![cells(writer, 2, at(2), b"second")],
            vector: CompactVector::whole(&vector(&[(writer, 2)])),
            change_count: 1,
            frontier: Some(empty_frontier()),
            next: None,
        },
    };
    for message in [
        &first, &second, &second, &first, &delta, &delta, &first, &delta, &second,
    ] {
        eve.say(message);
    }
    // During a pull, a pushed value is readable before the vector covers it.
    let settled = eventually("the vector covers both writes", async || {
        let state = ann.store().snapshot().state().clone();
        (state.partition(id().partition()).vector.get(writer) == Seq::new(2)).then_some(state)
    })
    .await;
    // Repeated frames change nothing, and do not count as a violation.
    for message in [&delta, &second, &first] {
        eve.say(message);
    }
    eve.say(&Message::Probe { root: root(&ann) });
    loop {
        match eve.next().await {
            // The first checkpoint of the node can change its root digest at any time.
            Some(Message::InSync { .. } | Message::Summaries { .. }) => break,
            Some(_) => {}
            None => panic!("repeated frames do not end the link"),
        }
    }
    let state = ann.store().snapshot().state().clone();
    let partition = state.partition(id().partition());
    assert_eq!(partition.digest, settled.partition(id().partition()).digest);
    assert_eq!(partition.vector.get(writer), Seq::new(2));
    assert_eq!(partition.unclaimed, 0);
    assert_eq!(get(ann.store(), KEY), Some(b"second".to_vec()));
    assert_eq!(ann.sync_totals().disconnects, 0);
    ann.shutdown().await;
}
