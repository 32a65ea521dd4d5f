//! A peer that sends garbage, or nothing, does not keep a node from working and from reporting the
//! truth.

use std::time::{Duration, Instant};

use grapevine_cluster::transport::{Frame, Link, LinkConfig};
use grapevine_crdt::raw::{CausalContext, Seq, Timestamp};
use grapevine_model::{CommitRecord, PARTITIONS, PartitionId, PartitionSummary, Root};
use grapevine_secret::Keyring;
use grapevine_sync::{MAX_FRAME_BYTES, Message, PeerInfo};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, cluster_of, get, put, root, sees_alive},
    raw_peer::{RawPeer, admitted, replica},
    wait::{DEADLINE, eventually},
};

/// Waits until the node closes the stream.
async fn is_closed(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    let read = timeout(DEADLINE, stream.read_to_end(&mut rest)).await;
    let _reset_or_end = read.expect("the node closes in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_of_every_kind_does_no_harm() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let address = ann.peer_addr();
    let over = u32::try_from(MAX_FRAME_BYTES + 1)
        .expect("the value fits")
        .to_be_bytes();
    let floods: [&[u8]; 5] = [
        b"GET / HTTP/1.1\r\n\r\n",
        &over,
        &[0xff; 4_096],
        &[0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 0xff],
        // A frame without content, many times, then an incomplete one.
        &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 1],
    ];
    for flood in floods {
        let mut stream = TcpStream::connect(address).await.expect("the node listens");
        let _maybe_closed = stream.write_all(flood).await;
        let _maybe_closed = stream.shutdown().await;
        is_closed(&mut stream).await;
    }
    let udp = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    let large = vec![1; 60_000];
    // macOS sends no datagram that is larger than this buffer.
    socket2::SockRef::from(&udp)
        .set_send_buffer_size(2 * large.len())
        .expect("the size is valid");
    let datagrams: [&[u8]; 4] = [b"", b"\x01", &large, &[1, 0x53, 0xb0, 0, 2, 9, 9]];
    for datagram in datagrams {
        udp.send_to(datagram, address)
            .await
            .expect("the message is sent");
    }
    eventually("the datagrams are counted", async || {
        (ann.gossip_totals().unreadable >= 4).then_some(())
    })
    .await;
    assert_eq!(ann.sync_totals().handshakes, 0);
    assert_eq!(ann.gossip_totals().restarts, 0);

    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    put(bob.store(), "key", b"value").await;
    eventually("sync goes on", async || get(ann.store(), "key")).await;
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_breaks_the_protocol_is_disconnected_and_changes_nothing() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).founder().await;
    ann.checkpoint().await;
    let before = root(&ann);
    let mut eve = RawPeer::connect(&ann, "eve", 7).await;
    // A write whose causal context contains the write itself.
    let record = CommitRecord {
        partition: PartitionId::new(0),
        replica: replica(7),
        after: Seq::new(2),
        upto: Seq::new(2),
        needs: CausalContext::default(),
        entities: Vec::new(),
    };
    eve.say(&Message::Push {
        clock: Timestamp::ZERO,
        records: vec![record],
    });
    while eve.next().await.is_some() {}
    eventually("the violation is counted", async || {
        (ann.sync_totals().disconnects == 1).then_some(())
    })
    .await;
    assert_eq!(root(&ann), before);
    sees_alive(&ann, &["ann"]).await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_hello_ends_the_link() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let mut eve = RawPeer::connect(&ann, "eve", 7).await;
    let Some(Message::Probe { .. }) = eve.next().await else {
        panic!("a new peer is probed");
    };
    let hello = PeerInfo {
        cluster: cluster_of(&ann),
        name: "eve".to_owned(),
        replica: replica(8),
        store: uuid::Uuid::nil(),
        http: String::new(),
        peer: String::new(),
        is_leaf: false,
        is_time_source: false,
        ephemeral: false,
        unix_ms: 0,
        clock: Timestamp::ZERO,
    };
    eve.say(&Message::Hello(hello, Vec::new()));
    while eve.next().await.is_some() {}
    sees_alive(&ann, &["ann"]).await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_whose_clock_is_far_off_is_refused() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let connection = admitted(&ann, &Keyring::without_secret()).await;
    let mut link = Link::open(
        connection,
        &LinkConfig::default(),
        std::sync::Arc::default(),
    );
    let hello = PeerInfo {
        cluster: cluster_of(&ann),
        name: "eve".to_owned(),
        replica: replica(7),
        store: uuid::Uuid::nil(),
        http: String::new(),
        peer: String::new(),
        is_leaf: false,
        is_time_source: false,
        ephemeral: false,
        unix_ms: 1_000,
        clock: Timestamp::ZERO,
    };
    let frame = Frame::encode(&Message::Hello(hello, Vec::new())).expect("the message is small");
    assert!(link.sender.send_control(frame));
    while let Ok(Ok(Some(received))) = timeout(DEADLINE, link.receiver.receive()).await {
        assert!(matches!(
            received.message,
            Message::Hello(..) | Message::Refused(_)
        ));
    }
    eventually("the peer is refused", async || {
        (ann.sync_totals().refusals == 1).then_some(())
    })
    .await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_link_to_a_peer_is_closed_and_the_first_goes_on() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    ann.checkpoint().await;
    let mut first = RawPeer::connect(&ann, "eve", 7).await;
    let Some(Message::Probe { .. }) = first.next().await else {
        panic!("a peer that comes up is probed");
    };
    let second = RawPeer::connect(&ann, "eve", 7).await;
    eventually("both links are up", async || {
        (ann.sync_totals().handshakes == 2).then_some(())
    })
    .await;
    let mut third = RawPeer::connect(&ann, "eve", 7).await;
    while third.next().await.is_some() {}
    first.say(&Message::Probe { root: root(&ann) });
    let result = async {
        loop {
            match first.next().await {
                Some(Message::InSync { .. }) => return,
                Some(_) => {}
                None => panic!("the first link is closed"),
            }
        }
    };
    timeout(DEADLINE, result).await.expect("the node answers");
    drop((first, second));
    sees_alive(&ann, &["ann"]).await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_peers_has_converged() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let agreed = ann.cluster().converged(Duration::ZERO).await;
    assert_eq!(agreed, Ok(()));
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn convergence_means_that_every_earlier_write_has_arrived() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    sees_alive(&bob, &["ann", "bob"]).await;
    ann.checkpoint().await;
    bob.checkpoint().await;
    for number in 0..20 {
        let key = format!("key-{number}");
        put(ann.store(), &key, b"value").await;
        let agreed = bob.cluster().converged(DEADLINE).await;
        assert_eq!(agreed, Ok(()));
        assert!(get(bob.store(), &key).is_some(), "{key} has not arrived");
    }
    all_equal(&[&ann, &bob]).await;
    for member in bob.cluster().members().await {
        assert!(member.alive && member.agrees, "{member:?}");
        assert_eq!(member.lag, Some(0), "{member:?}");
        assert!(member.last_heard.is_some(), "{member:?}");
    }
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_does_not_agree_in_time_is_named() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    put(ann.store(), "key", b"value").await;
    let mut eve = RawPeer::connect(&ann, "eve", 7).await;
    eve.say(&Message::Summaries {
        root: Root::default(),
        partitions: vec![PartitionSummary::default(); PARTITIONS],
    });
    eventually("eve is heard", async || {
        let members = ann.cluster().members().await;
        members
            .iter()
            .any(|member| member.name == "eve")
            .then_some(())
    })
    .await;
    let began = Instant::now();
    let missing = ann.cluster().converged(Duration::from_millis(200)).await;
    let missing = missing.expect_err("eve has none of the data");
    assert!(began.elapsed() >= Duration::from_millis(200));
    assert_eq!(missing.len(), 1);
    assert_eq!(missing[0].name, "eve");
    assert!(missing[0].alive && !missing[0].agrees);
    // As soon as eve agrees, the wait ends.
    let agreed = async {
        loop {
            if let Some(Message::Reports(mut reports)) = eve.next().await {
                reports.retain(|report| report.origin == eve.replica_of_node);
                for report in &mut reports {
                    report
                        .polls_seen
                        .extend(report.poll.take().map(|poll| (report.origin, poll)));
                    (report.origin, report.links) = (replica(7), vec![report.origin]);
                }
                eve.say(&Message::Reports(reports));
            }
        }
    };
    tokio::select! {
        converged = ann.cluster().converged(DEADLINE) => assert_eq!(converged, Ok(())),
        () = agreed => {}
    }
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_still_pushes_acknowledged_writes() {
    let site = TestCluster::new();
    let mut config = site.config("ann", &[]);
    config.pull_interval_ms = 60_000;
    let ann = TestNode::start(config).await;
    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    put(ann.store(), "last", b"words").await;
    ann.shutdown().await;
    eventually("the last write", async || get(bob.store(), "last")).await;
    bob.shutdown().await;
}
