//! A leaf reaches a hub over a WebSocket, and the leaves spread over the hubs.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{SinkExt as _, StreamExt as _, future::select_all};
use grapevine_cluster::driver::MAX_HANDSHAKES_OF_ONE;
use grapevine_config::{LinkKind, NodeConfig};
use grapevine_lease::FencingToken;
use grapevine_secret::{Invitation, InvitationSecret, Key, KeyPair, LeafCredential, NodeKind};
use tokio::{net::TcpStream, time::timeout};
use tokio_tungstenite::{
    MaybeTlsStream, WebSocketStream, connect_async,
    tungstenite::{Error, Message, client::IntoClientRequest as _},
};

use crate::support::{
    invitations::invite,
    nodes::{Kind, TestCluster, TestNode, all_equal, close, get, put, secrets, url},
    wait::eventually,
};

type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

/// Shorter than the timeout of a handshake, which would close a socket too.
const CLOSED_WITHIN: Duration = Duration::from_secs(20);

fn hub(site: &TestCluster) -> NodeConfig {
    NodeConfig {
        websocket_peers: true,
        cluster_secrets: secrets(),
        trusted_proxies: vec!["127.0.0.1/32".parse().expect("a network")],
        ..site.config("office", &[])
    }
}

/// Returns the settings of a leaf whose key no hub knows.
fn leaf(site: &TestCluster, seeds: Vec<String>) -> NodeConfig {
    let config = site.config("shop", &[]);
    let key = KeyPair::random();
    let invitation = Invitation {
        kind: NodeKind::Leaf,
        cluster: config.cluster.clone(),
        name: None,
        seeds: Vec::new(),
        hub_key: key.public(),
        secret: InvitationSecret::random(),
        write_prefixes: None,
        discover: false,
    };
    let credential = LeafCredential::new(&invitation, key, config.name.clone(), Key::random());
    NodeConfig {
        link: LinkKind::Metered,
        leaf: Some(credential),
        seeds,
        ..config
    }
}

/// Opens the WebSocket for peers with one more header, or returns the status of the refusal.
async fn open(hub: &TestNode, header: &'static str, value: &str) -> Result<Socket, u16> {
    let url = format!("ws://{}/v1/peer", hub.http_addr());
    let mut request = url.into_client_request().expect("a URL");
    request
        .headers_mut()
        .insert(header, value.parse().expect("a value"));
    match connect_async(request).await {
        Ok((socket, _)) => Ok(socket),
        Err(Error::Http(response)) => Err(response.status().as_u16()),
        Err(error) => panic!("{error}"),
    }
}

async fn open_from(hub: &TestNode, client: &str) -> Socket {
    open(hub, "x-forwarded-for", client)
        .await
        .expect("an upgrade")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_joins_syncs_and_calls_a_hub_whose_peer_port_it_cannot_reach() {
    let site = TestCluster::new();
    let mut config = hub(&site);
    config.advertise_peer = Some("127.0.0.1:1".to_owned());
    let office = TestNode::start(config).await;
    let large: Vec<u8> = (0..300_000).map(|_| rand::random()).collect();
    put(office.store(), "down", &large).await;
    let config = NodeConfig {
        join: Some(invite(&office, "shop").await),
        seeds: vec![url(&office)],
        ..site.config("shop", &[])
    };
    let shop = TestNode::start(config).await;
    put(shop.store(), "up", &large).await;
    all_equal(&[&office, &shop]).await;
    assert_eq!(shop.sync_totals().handshakes, 1);

    let voters = ["office".to_owned()];
    let leasing = office.leasing().expect("the node has leases");
    let named = leasing
        .set_voters(&voters, false, FencingToken::default())
        .await;
    named.expect("the only hub agrees");
    let leasing = shop.leasing().expect("the node has leases");
    leasing
        .get("lease".to_owned())
        .await
        .expect("the voter responds");

    put(shop.store(), "last", b"1").await;
    shop.shutdown().await;
    eventually("the last write", async || get(office.store(), "last")).await;
    office.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_accepts_websockets_only_if_it_is_told_to_and_never_from_a_browser() {
    let site = TestCluster::new();
    let plain = TestCluster::new().start("plain", &[]).secret().await;
    assert_eq!(open(&plain, "accept", "*/*").await.err(), Some(404));
    let mut config = hub(&site);
    config.cors_origins = vec!["*".to_owned()];
    let office = TestNode::start(config).await;
    for origin in ["https://example.org", "null", &url(&office)] {
        assert_eq!(open(&office, "origin", origin).await.err(), Some(403));
    }
    close(vec![plain, office]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_behind_a_proxy_displaces_only_its_own_handshakes() {
    let site = TestCluster::new();
    let office = TestNode::start(hub(&site)).await;
    let mut shop = open_from(&office, "192.0.2.1").await;
    let mut flood = Vec::new();
    for forged in 0..=MAX_HANDSHAKES_OF_ONE {
        flood.push(open_from(&office, &format!("192.0.2.{forged}, 198.51.100.7")).await);
    }
    let closed = select_all(flood.iter_mut().map(Socket::next));
    let (end, ..) = timeout(CLOSED_WITHIN, closed).await.expect("one is closed");
    assert!(!matches!(end, Some(Ok(_))));
    shop.send(Message::Ping("here".into()))
        .await
        .expect("it is open");
    assert!(matches!(shop.next().await, Some(Ok(Message::Pong(_)))));
    office.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_that_sends_frames_without_content_is_disconnected() {
    let site = TestCluster::new();
    let office = TestNode::start(hub(&site)).await;
    let mut socket = open_from(&office, "192.0.2.1").await;
    let flood = async {
        while socket
            .send(Message::Pong(vec![0; 100].into()))
            .await
            .is_ok()
        {}
    };
    timeout(CLOSED_WITHIN, flood).await.expect("it is closed");
    office.shutdown().await;
}

#[test]
fn websockets_need_a_secret_a_leaf_that_dials_and_a_hub_that_accepts() {
    let site = TestCluster::new();
    let error = |config: NodeConfig| config.validate().expect_err("it is invalid").to_string();
    let with_seed = |seed: &str| leaf(&site, vec![seed.to_owned()]);
    for seed in ["https://a.example", "https://[::1]/", "http://a:8080/gv/"] {
        with_seed(seed).validate().expect(seed);
    }
    for seed in [
        "https://",
        "wss://a/",
        "https://u:p@a/",
        "https://a/?b",
        "https://a:0/",
    ] {
        assert!(error(with_seed(seed)).contains("`seeds`"), "{seed}");
    }
    for (config, link) in [
        (with_seed("https://a/"), LinkKind::Normal),
        (hub(&site), LinkKind::Metered),
    ] {
        assert!(
            error(NodeConfig {
                link,
                ..config.clone()
            })
            .contains("--link metered")
        );
        let cluster_secrets = NodeConfig::default().cluster_secrets;
        assert!(
            error(NodeConfig {
                cluster_secrets,
                leaf: None,
                ..config
            })
            .contains("cluster secret")
        );
    }
}

/// Waits until the only link of `leaf` leads to one of `hubs`, and returns its index.
pub(super) async fn hub_of(leaf: &TestNode, hubs: &[TestNode]) -> usize {
    eventually("a link to a hub", async || {
        let peers = leaf.driver().peers.all().await;
        let up = peers.iter().find(|peer| peer.status.up)?;
        hubs.iter()
            .position(|hub| hub.store().replica() == Some(up.status.replica))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_returns_to_the_hub_that_it_prefers_after_a_failover() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let names = ["one", "two"];
    let start_hub = async |name: &str| {
        let hub = site.start(name, &[]).connector(site.network()).await;
        hub.knows(&names);
        hub
    };
    let mut hubs = vec![start_hub(names[0]).await, start_hub(names[1]).await];
    let shop = site
        .start("shop", &[])
        .connector(site.network())
        .driver(|config| {
            config.local.is_leaf = true;
            config.engine.is_leaf = true;
            config.failback_period = Duration::from_millis(100);
        })
        .await;
    shop.driver()
        .topology
        .set_addresses(names.map(String::from).into(), BTreeSet::new());
    let preferred = hub_of(&shop, &hubs).await;
    all_equal(&[&hubs[0], &hubs[1], &shop]).await;

    hubs.remove(preferred).shutdown().await;
    hub_of(&shop, &hubs).await;
    hubs.push(start_hub(names[preferred]).await);
    hub_of(&shop, &hubs[1..]).await;
    assert_eq!(shop.up().await, 1);
    assert_eq!(shop.driver().totals().handshakes, 3);
    shop.shutdown().await;
    for hub in hubs {
        hub.shutdown().await;
    }
}
