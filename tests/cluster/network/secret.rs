//! The cluster secret: a node without it is refused, learns nothing, and cannot keep members out.

use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

use grapevine_cluster::{
    RefusedStatus,
    driver::MAX_HANDSHAKES_OF_ONE,
    transport::{
        Connection, Connector, HANDSHAKE_MESSAGE_BYTES, PREFACE_BYTES, Role, TcpConnector, admit,
    },
};
use grapevine_config::{ConfigError, NodeConfig};
use grapevine_node::{Node, NodeError};
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_sync::PROTOCOL_VERSION;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    time::timeout,
};

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, close, cluster_of, get, put, sees_alive},
    ports::unused_address,
    raw_peer::admitted,
    wait::{DEADLINE, eventually},
};

mod invited;
mod replay;
mod rotation;

/// How long a node waits for the first bytes of a peer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

fn secrets(bytes: &[u8]) -> Secrets {
    let secrets = bytes.iter().map(|byte| Secret::from_bytes([*byte; 32]));
    Secrets::new(secrets.collect()).expect("two at most")
}

/// The keys of a peer in the cluster of `node`.
fn keyring(bytes: &[u8], node: &TestNode) -> Keyring {
    Keyring::new(&secrets(bytes), &cluster_of(node)).0
}

fn sealed(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> NodeConfig {
    NodeConfig {
        gossip_interval_ms: 200,
        cluster_secrets: secrets(&[7]),
        ..site.config(name, seeds)
    }
}

/// Waits until `node` reports that it refused a peer for a reason that contains `words`.
pub(super) async fn refuses(node: &TestNode, words: &str) -> RefusedStatus {
    eventually(words, async || {
        let refused = node.cluster().refused().into_iter();
        refused.into_iter().find(|of| of.reason.contains(words))
    })
    .await
}

/// Returns everything that the node sends until it closes the connection.
async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let read = timeout(DEADLINE, stream.read_to_end(&mut received)).await;
    let _reset_or_end = read.expect("the node closes in time");
    received
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_a_secret_find_each_other_and_send_nothing_readable() {
    let site = TestCluster::new();
    // Random bytes can contain a short name.
    let ann = TestNode::start(sealed(&site, "plain-ann", &[])).await;
    // The test relays everything between Ann and Bob.
    let between = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut config = sealed(&site, "plain-bob", &[]);
    let address = between.local_addr().expect("the socket is bound");
    config.seeds = vec![address.to_string()];
    let bob = TestNode::start(config).await;
    let (mut bobs, _) = between.accept().await.expect("bob dials its seed");
    let mut anns = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    let mut seen = Vec::new();
    let mut buffer = vec![0; 65_536];
    let mut other = vec![0; 65_536];
    let mut written = false;
    while !String::from_utf8_lossy(&seen).contains("marker of the test") {
        tokio::select! {
            read = bobs.read(&mut buffer) => {
                let read = read.expect("the link is up");
                seen.extend_from_slice(&buffer[..read]);
                anns.write_all(&buffer[..read]).await.expect("the link is up");
            }
            read = anns.read(&mut other) => {
                let read = read.expect("the link is up");
                seen.extend_from_slice(&other[..read]);
                bobs.write_all(&other[..read]).await.expect("the link is up");
            }
        }
        if !written && seen.len() > 1_000 {
            put(ann.store(), "plain-key", b"plain-value").await;
            written = true;
        }
        if written && get(bob.store(), "plain-key").is_some() {
            break;
        }
    }
    let text = String::from_utf8_lossy(&seen);
    for plain in [
        "plain-key",
        "plain-value",
        "plain-ann",
        "plain-bob",
        &cluster_of(&ann),
    ] {
        assert!(!text.contains(plain), "{plain} is readable on the wire");
    }
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_with_a_secret_become_one_cluster() {
    let site = TestCluster::new();
    let ann = TestNode::start(sealed(&site, "ann", &[])).await;
    let bob = TestNode::start(sealed(&site, "bob", &[&ann])).await;
    let mut config = sealed(&site, "cat", &[&ann]);
    config.peer = unused_address();
    let cat = TestNode::start(config.clone()).await;
    for node in [&ann, &bob, &cat] {
        sees_alive(node, &["ann", "bob", "cat"]).await;
        put(node.store(), "key", b"value").await;
    }
    all_equal(&[&ann, &bob, &cat]).await;
    eventually("gossip in both directions", async || {
        let heard = |node: &TestNode| node.gossip_totals().received > 5;
        (heard(&ann) && heard(&bob) && heard(&cat)).then_some(())
    })
    .await;
    for node in [&ann, &bob, &cat] {
        assert_eq!(node.gossip_totals().strangers, 0);
        assert_eq!(node.cluster().refused(), []);
    }
    // A restarted node has new keys, and its gossip is accepted again.
    let before = cat.store().replica();
    cat.shutdown().await;
    let cat = TestNode::start(config).await;
    assert_eq!(before, cat.store().replica());
    eventually("gossip of the new process", async || {
        (cat.gossip_totals().received > 5).then_some(())
    })
    .await;
    sees_alive(&ann, &["ann", "bob", "cat"]).await;
    close(vec![ann, bob, cat]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_secret_refuses_to_listen_on_a_network() {
    let site = TestCluster::new();
    let mut config = site.config("ann", &[]);
    config.peer = "0.0.0.0:0".parse().expect("an address");
    let error = Node::start(config.clone())
        .await
        .expect_err("any host could connect");
    assert!(
        matches!(error, NodeError::Config(ConfigError::Unsealed { .. })),
        "{error}"
    );
    let refusal = error.to_string();
    for way in [
        "0.0.0.0:0",
        "grapevine secret new",
        "cluster_secret_file",
        "GRAPEVINE_CLUSTER_SECRET",
        "--insecure",
    ] {
        assert!(refusal.contains(way), "{refusal} does not name {way}");
    }
    assert!(!site.data("ann").exists());
    config.insecure = true;
    TestNode::start(config.clone()).await.shutdown().await;
    config.insecure = false;
    config.cluster_secrets = secrets(&[7]);
    TestNode::start(config).await.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_secret_or_none_or_of_another_cluster_is_refused() {
    let site = TestCluster::new();
    let ann = TestNode::start(sealed(&site, "ann", &[])).await;
    put(ann.store(), "private", b"1").await;
    let mut other_secret = sealed(&site, "eve", &[&ann]);
    other_secret.cluster_secrets = secrets(&[8]);
    let mut no_secret = sealed(&site, "open", &[&ann]);
    no_secret.cluster_secrets = Secrets::default();
    let mut other_cluster = sealed(&site, "far", &[&ann]);
    other_cluster.cluster = "another".to_owned();
    let reasons = [
        "another cluster secret",
        "no cluster secret",
        "another cluster",
    ];
    for (config, reason) in [other_secret, no_secret, other_cluster]
        .into_iter()
        .zip(reasons)
    {
        let before = ann.gossip_totals().strangers;
        let refused_node = TestNode::start(config).await;
        let seen = refuses(&ann, reason).await;
        assert_eq!((seen.name.as_str(), seen.replica), ("", None));
        assert_eq!(seen.address, "127.0.0.1");
        // The refused node also reports this, with the address that it dialled.
        let refusal = refuses(&refused_node, "cluster secret").await;
        assert_eq!(refusal.address, ann.peer_addr().to_string());
        eventually("its gossip is dropped", async || {
            (ann.gossip_totals().strangers > before).then_some(())
        })
        .await;
        assert_eq!(get(refused_node.store(), "private"), None);
        sees_alive(&ann, &["ann"]).await;
        refused_node.shutdown().await;
    }
    assert_eq!(ann.sync_totals().handshakes, 0);
    assert_eq!(ann.gossip_totals().received, 0);
    ann.shutdown().await;
}

/// A connection after the handshake, on which the test writes the bytes below the encryption.
async fn raw_member(node: &TestNode) -> io::Result<TcpStream> {
    let ours = TcpListener::bind("127.0.0.1:0").await?;
    let address = ours.local_addr()?.to_string();
    let connection = TcpConnector.connect(&address).await?;
    let (mut near, _) = ours.accept().await?;
    let mut far = TcpStream::connect(node.peer_addr()).await?;
    let keyring = keyring(&[7], node);
    let cluster = cluster_of(node);
    let admitting = tokio::spawn(async move {
        admit(
            connection,
            Role::Dialled { attempt: 0 },
            &keyring,
            &cluster,
            PROTOCOL_VERSION,
        )
        .await
    });
    let mut bytes = [0; PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES];
    near.read_exact(&mut bytes).await?;
    far.write_all(&bytes).await?;
    far.read_exact(&mut bytes).await?;
    near.write_all(&bytes).await?;
    let admitted = admitting.await.expect("the task does not panic");
    admitted.map_err(|error| io::Error::other(error.to_string()))?;
    Ok(far)
}

/// The bytes with which each side begins a connection.
fn preface(version: u8, sealed: u8, reply: u8) -> Vec<u8> {
    [*b"GRPV", [version, version, sealed, reply]].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_another_version_is_refused_with_a_reason() {
    let site = TestCluster::new();
    for config in [site.config("ann", &[]), sealed(&site, "bob", &[])] {
        let sealed = u8::from(!config.cluster_secrets.is_empty());
        let node = TestNode::start(config).await;
        let mut stream = TcpStream::connect(node.peer_addr())
            .await
            .expect("the node listens");
        let later = preface(PROTOCOL_VERSION + 1, sealed, 0);
        stream
            .write_all(&later)
            .await
            .expect("the connection is open");
        let received = read_until_closed(&mut stream).await;
        assert_eq!(received, preface(PROTOCOL_VERSION, sealed, 1));
        let later = PROTOCOL_VERSION + 1;
        let reason = format!("version {later}, this node {PROTOCOL_VERSION};");
        refuses(&node, &reason).await;
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_and_frames_that_are_too_large_do_no_harm_to_a_node_with_a_secret() {
    let site = TestCluster::new();
    let ann = TestNode::start(sealed(&site, "ann", &[])).await;
    let mut stream = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    stream
        .write_all(b"GET / HTTP/1.1\r\n\r\n")
        .await
        .expect("the connection is open");
    assert_eq!(read_until_closed(&mut stream).await, b"");
    refuses(&ann, "does not speak this protocol").await;
    // After valid prefaces: the node answers with no more bytes than it received.
    let mut stream = TcpStream::connect(ann.peer_addr())
        .await
        .expect("the node listens");
    let mut sent = preface(PROTOCOL_VERSION, 1, 0);
    sent.resize(PREFACE_BYTES + HANDSHAKE_MESSAGE_BYTES, 0xff);
    stream
        .write_all(&sent)
        .await
        .expect("the connection is open");
    let received = read_until_closed(&mut stream).await;
    assert_eq!(received, preface(PROTOCOL_VERSION, 1, 2));
    refuses(&ann, "another cluster secret").await;
    // After the handshake, with the secret: sealed messages of impossible lengths, and messages
    // that cannot be decrypted.
    let many = vec![0xff; 70_000];
    let wrong: [&[u8]; 4] = [
        &many,
        &[0, 0],
        &[0, 16, 1],
        &[0, 17, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7],
    ];
    for bytes in wrong {
        let before = ann.sync_totals().refusals;
        let stream = raw_member(&ann).await;
        let mut stream = stream.expect("the test has the secret");
        let _closed_early = stream.write_all(bytes).await;
        eventually("the message is refused", async || {
            (ann.sync_totals().refusals > before).then_some(())
        })
        .await;
    }
    refuses(&ann, "a sealed message").await;
    let udp = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    for datagram in [&b""[..], &[1; 100], &[2; 91], &[2; 1_000], &[9]] {
        let sent = udp.send_to(datagram, ann.peer_addr()).await;
        sent.expect("the message is sent");
    }
    eventually("all datagrams are dropped", async || {
        (ann.gossip_totals().strangers == 5).then_some(())
    })
    .await;
    assert_eq!(
        ann.gossip_totals().sent,
        0,
        "the node answered none of them"
    );
    sees_alive(&ann, &["ann"]).await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.2")]
async fn silent_connections_do_not_keep_members_out() {
    let site = TestCluster::new();
    let ann = TestNode::start(sealed(&site, "ann", &[])).await;
    let began = Instant::now();
    let mut silent = Vec::new();
    for _ in 0..MAX_HANDSHAKES_OF_ONE + 4 {
        silent.push(
            TcpStream::connect(ann.peer_addr())
                .await
                .expect("the node listens"),
        );
    }
    let refused = refuses(&ann, "too many").await;
    assert_eq!(refused.address, "127.0.0.1");
    // A member gets in while they wait, from the same host and from another.
    admitted(&ann, &keyring(&[7], &ann)).await;
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    let elsewhere: SocketAddr = "127.0.0.2:0".parse().expect("an address");
    socket.bind(elsewhere).expect("loopback has many");
    let member = socket
        .connect(ann.peer_addr())
        .await
        .expect("the node listens");
    let (reading, writing) = member.into_split();
    let connection = Connection {
        reading: Box::new(reading),
        writing: Box::new(writing),
        remote: String::new(),
    };
    let role = Role::Dialled { attempt: 0 };
    let let_in = admit(
        connection,
        role,
        &keyring(&[7], &ann),
        &cluster_of(&ann),
        PROTOCOL_VERSION,
    )
    .await;
    assert!(let_in.is_ok(), "{let_in:?}");
    // The silent connections are closed after their timeout, and then new ones are accepted.
    for stream in &mut silent {
        assert_eq!(read_until_closed(stream).await, b"");
    }
    let waited = began.elapsed();
    assert!(
        (HANDSHAKE_TIMEOUT..DEADLINE).contains(&waited),
        "{waited:?}"
    );
    refuses(&ann, "it did not answer in time").await;
    admitted(&ann, &keyring(&[7], &ann)).await;
    ann.shutdown().await;
}
