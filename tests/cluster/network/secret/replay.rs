//! Recorded traffic does not let anybody in.

use grapevine_cluster::transport::{HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    time::timeout,
};

use super::{refuses, sealed};
use crate::support::{
    nodes::{TestCluster, TestNode, close},
    ports::unused_address,
    wait::{DEADLINE, eventually},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_recorded_handshake_or_datagram_is_refused() {
    let site = TestCluster::new();
    let ann = TestNode::start(sealed(&site, "ann", &[])).await;
    // Bob's seed is the test, which records his messages and passes them to Ann.
    let tcp = TcpListener::bind(unused_address())
        .await
        .expect("a free port");
    let between = tcp.local_addr().expect("the socket is bound");
    let udp = UdpSocket::bind(between)
        .await
        .expect("the port is free for UDP as well");
    let mut config = sealed(&site, "bob", &[]);
    config.seeds = vec![between.to_string()];
    let bob = TestNode::start(config).await;

    let (mut bobs, _) = tcp.accept().await.expect("bob dials his seed");
    let mut first = [0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    bobs.read_exact(&mut first)
        .await
        .expect("bob begins the handshake");
    let mut anns = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    anns.write_all(&first)
        .await
        .expect("the connection is open");
    let mut reply = [0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    anns.read_exact(&mut reply)
        .await
        .expect("bob has the secret");
    bobs.write_all(&reply)
        .await
        .expect("the connection is open");
    // Bob's first sealed message is his hello.
    let mut hello = vec![0; 2];
    bobs.read_exact(&mut hello)
        .await
        .expect("bob sends a greeting");
    let length = u16::from_be_bytes([hello[0], hello[1]]);
    hello.resize(2 + usize::from(length), 0);
    bobs.read_exact(&mut hello[2..])
        .await
        .expect("bob sends a greeting");
    anns.write_all(&hello)
        .await
        .expect("the connection is open");
    eventually("the recorded link is up", async || {
        (ann.sync_totals().handshakes == 1).then_some(())
    })
    .await;
    let before = ann.sync_totals().refusals;
    let mut again = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    again
        .write_all(&[&first[..], &hello].concat())
        .await
        .expect("the connection is open");
    refuses(&ann, "cannot be decrypted").await;
    assert_eq!(ann.sync_totals().handshakes, 1);
    assert!(ann.sync_totals().refusals > before);

    drop((bobs, tcp));
    replay_a_datagram(&ann, bob, &udp).await;
    close(vec![ann]).await;
}

/// Relays gossip through `udp` until Ann accepts a datagram of Bob. Then sends it again, from the
/// same address and from another.
async fn replay_a_datagram(ann: &TestNode, bob: TestNode, udp: &UdpSocket) {
    let mut buffer = vec![0; 70_000];
    let mut recorded = Vec::new();
    let received = ann.gossip_totals().received;
    while ann.gossip_totals().received == received {
        let next = timeout(DEADLINE, udp.recv_from(&mut buffer)).await;
        let (bytes, from) = next.expect("nodes gossip").expect("the socket is bound");
        let to = if from == bob.peer_addr() {
            recorded = buffer[..bytes].to_vec();
            ann.peer_addr()
        } else {
            bob.peer_addr()
        };
        udp.send_to(&buffer[..bytes], to)
            .await
            .expect("the message is sent");
        tokio::task::yield_now().await;
    }
    // From here on, Ann must get no new gossip. Bob stops, because he may know her address by now.
    close(vec![bob]).await;
    // Ann reads her socket in order, so she counts this marker after Bob's last datagram.
    let strangers = ann.gossip_totals().strangers;
    let sent = udp.send_to(b"marker", ann.peer_addr()).await;
    sent.expect("the marker is sent");
    eventually("Ann has read the marker", async || {
        (ann.gossip_totals().strangers > strangers).then_some(())
    })
    .await;

    let repeated = ann.gossip_totals().repeated;
    let received_before = ann.gossip_totals().received;
    let eve = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    eventually("the repeated datagrams are dropped", async || {
        udp.send_to(&recorded, ann.peer_addr())
            .await
            .expect("the request is sent");
        (ann.gossip_totals().repeated > repeated).then_some(())
    })
    .await;
    let repeated = ann.gossip_totals().repeated;
    eventually("they are dropped from another address too", async || {
        let sent = eve.send_to(&recorded, ann.peer_addr()).await;
        sent.expect("the request is sent");
        (ann.gossip_totals().repeated > repeated).then_some(())
    })
    .await;
    assert!(eve.try_recv(&mut buffer).is_err(), "Eve gets no answer");
    assert_eq!(ann.gossip_totals().received, received_before);
}
