//! A leaf keeps one outgoing connection, and the other members spare it.

use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpListener, UdpSocket},
    time::Duration,
};

use grapevine_config::{LinkKind, NodeConfig};
use grapevine_lease::FencingToken;

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, close, get, put},
    ports::unused_address,
    wait::eventually,
};

fn as_leaf(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        link: LinkKind::Metered,
        ..config
    }
}

/// Gossips often, so that a test sees many rounds soon.
fn talkative(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        gossip_interval_ms: 50,
        ..config
    }
}

/// Returns the names of the members to which `node` has a connection.
async fn connected(node: &TestNode) -> Vec<String> {
    let members = node.cluster().members().await.into_iter();
    let others = members.filter(|member| member.name != node.name());
    let connected = others.filter(|member| member.clock_offset_ms.is_some());
    connected.map(|member| member.name).collect()
}

/// Waits until `node` has sent `count` more gossip messages.
async fn gossips(node: &TestNode, count: u64) {
    let before = node.gossip_totals().sent;
    eventually("gossip", async || {
        (node.gossip_totals().sent > before + count).then_some(())
    })
    .await;
}

/// Both ports of an address. Nothing reads them, so everything that arrives stays in their queues.
struct Trap(TcpListener, UdpSocket);

impl Trap {
    fn at(address: SocketAddr) -> Option<Self> {
        let trap = Self(
            TcpListener::bind(address).ok()?,
            UdpSocket::bind(address).ok()?,
        );
        trap.0.set_nonblocking(true).ok()?;
        trap.1.set_nonblocking(true).ok()?;
        Some(trap)
    }

    fn assert_empty(&self) {
        let dialled = self.0.accept().map_err(|error| error.kind());
        assert_eq!(dialled.err(), Some(ErrorKind::WouldBlock), "a connection");
        let gossiped = self.1.recv(&mut [0]).map_err(|error| error.kind());
        assert_eq!(gossiped.err(), Some(ErrorKind::WouldBlock), "a datagram");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_keeps_one_connection_and_fails_over_to_a_member_that_is_no_seed() {
    let site = TestCluster::new();
    let ann = TestNode::start(talkative(site.config("ann", &[]))).await;
    let bob = site.start("bob", &[&ann]).await;
    let ship = TestNode::start(as_leaf(site.config("ship", &[&ann]))).await;
    put(ship.store(), "from the ship", b"1").await;
    put(bob.store(), "from the shore", b"2").await;
    all_equal(&[&ann, &bob, &ship]).await;
    gossips(&ann, 40).await;
    assert_eq!(connected(&ship).await, ["ann"]);
    assert_eq!(ship.sync_totals().handshakes, 1);
    ann.shutdown().await;
    put(ship.store(), "later", b"3").await;
    eventually("the write", async || get(bob.store(), "later")).await;
    assert_eq!(connected(&ship).await, ["bob"]);
    assert_eq!(ship.sync_totals().handshakes, 2);
    assert_eq!(ship.gossip_totals().sent, 0);
    close(vec![bob, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_dials_a_member_that_became_a_leaf_or_gossips_to_it() {
    let site = TestCluster::new();
    let mut config = site.config("ship", &[]);
    config.peer = unused_address();
    let ship = TestNode::start(talkative(config.clone())).await;
    // Ann has the ship as her seed, and Bob knows it from gossip.
    let ann = TestNode::start(talkative(site.config("ann", &[&ship]))).await;
    let bob = TestNode::start(talkative(site.config("bob", &[&ann]))).await;
    all_equal(&[&ann, &bob, &ship]).await;
    gossips(&bob, 20).await;
    ship.shutdown().await;
    let ship = TestNode::start(as_leaf(config.clone())).await;
    all_equal(&[&ann, &bob, &ship]).await;
    // Each reads its member list within a second.
    gossips(&bob, 100).await;
    let trap = Trap::at(config.peer).expect("a leaf binds no port");
    let voters = ann
        .leasing()
        .expect("the node has leases")
        .set_voters(&["ship".to_owned()], false, FencingToken::default())
        .await;
    let error = voters.expect_err("the ship cannot vote").to_string();
    assert!(error.contains("metered link"), "{error}");
    let voters = ann
        .leasing()
        .expect("the node has leases")
        .set_voters(&["ann".to_owned()], false, FencingToken::default())
        .await;
    voters.expect("the members on the shore agree");
    gossips(&bob, 200).await;
    trap.assert_empty();
    close(vec![ann, bob, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_closes_its_connection_for_leases_after_use() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let ship = TestNode::start(as_leaf(site.config("ship", &[&ann]))).await;
    all_equal(&[&ann, &ship]).await;
    let voters = ann
        .leasing()
        .expect("the node has leases")
        .set_voters(&["ann".to_owned()], false, FencingToken::default())
        .await;
    voters.expect("ships do not count for the majority");
    let lease = ship
        .leasing()
        .expect("the node has leases")
        .get("lease".to_owned())
        .await;
    assert!(lease.expect("the voter responds").is_none());
    // A connection for leases has two keep-alives a second.
    let mut last = (ship.sync_totals().traffic, tokio::time::Instant::now());
    let silence = async {
        while last.1.elapsed() < Duration::from_millis(750) {
            tokio::time::sleep(crate::support::wait::POLL_INTERVAL).await;
            let traffic = ship.sync_totals().traffic;
            if traffic != last.0 {
                last = (traffic, tokio::time::Instant::now());
            }
        }
    };
    let silence = tokio::time::timeout(crate::support::wait::DEADLINE, silence);
    silence.await.expect("the link becomes silent");
    let lease = ship
        .leasing()
        .expect("the node has leases")
        .get("lease".to_owned())
        .await;
    assert!(lease.expect("the voter responds again").is_none());
    close(vec![ann, ship]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ships_with_the_private_address_of_their_seed_and_one_name_stay_members() {
    let site = TestCluster::new();
    let ann = TestNode::start(talkative(site.config("ann", &[]))).await;
    let bob = site.start("bob", &[&ann]).await;
    let ship = |directory| NodeConfig {
        name: "ship".to_owned(),
        peer: ann.peer_addr(),
        ..as_leaf(site.config(directory, &[&ann]))
    };
    let one = TestNode::start(ship("one")).await;
    let other = TestNode::start(ship("other")).await;
    all_equal(&[&ann, &bob, &one, &other]).await;
    other.shutdown().await;
    // A node that replaces another evicts it after 5 s.
    let began = one.cluster().node().uptime;
    eventually("the time of a replacement", async || {
        (one.cluster().node().uptime > began + Duration::from_millis(6_500)).then_some(())
    })
    .await;
    assert_eq!(one.cluster().members().await.len(), 4);
    assert_eq!(connected(&bob).await, ["ann"]);
    close(vec![ann, bob, one]).await;
}
