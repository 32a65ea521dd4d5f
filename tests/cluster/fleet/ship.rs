//! Nodes behind slow and indirect links. A leaf has only the connection to its seed, so a
//! proxy in front of the seed carries all of its traffic.

use std::time::Duration;

use grapevine_cluster::{MemberStatus, Route};
use grapevine_config::NodeConfig;
use grapevine_model::{Collection, EntityId};
use grapevine_secret::Secrets;
use tokio::task::JoinSet;

use crate::support::{
    client::{NodeClient, http_client},
    events::Events,
    invitations::leaf_credential,
    nodes::{
        TestCluster, TestNode, all_equal, close, get, invented_session, put, secrets, sees_alive,
        url,
    },
    proxy::{Shape, ShapedProxy},
    responses::{body, send},
    wait::eventually,
};

const SATELLITE: Shape = Shape {
    delay: Duration::from_millis(150),
    bytes_per_second: 125_000,
};

const CABLE: Shape = Shape {
    delay: Duration::ZERO,
    bytes_per_second: u64::MAX,
};

fn config(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> NodeConfig {
    let mut config = site.config(name, seeds);
    config.cluster_secrets = secrets();
    // No node can dial this one at its own address, so none gets around a proxy.
    config.advertise_peer = seeds
        .is_empty()
        .then(|| "127.0.0.1:1".parse().expect("an address"));
    config
}

/// Starts a leaf that reaches `shore` through a proxy.
async fn ship(
    site: &TestCluster,
    name: &str,
    shore: &TestNode,
    shape: Shape,
) -> (TestNode, ShapedProxy) {
    ship_with(config(site, name, &[]), shore, shape).await
}

async fn ship_with(
    mut config: NodeConfig,
    shore: &TestNode,
    shape: Shape,
) -> (TestNode, ShapedProxy) {
    let link = ShapedProxy::start(shore.peer_addr().to_string(), shape).await;
    config.cluster_secrets = Secrets::default();
    config.leaf = Some(leaf_credential(shore, &config.name).await);
    config.seeds = vec![link.address()];
    (TestNode::start(config).await, link)
}

/// Writes values that cannot be compressed.
async fn fill(node: &TestNode, prefix: &str, keys: usize, bytes: usize) {
    let mut writers = JoinSet::new();
    for number in 0..keys {
        let store = node.store().clone();
        let key = format!("{prefix}{number}");
        let mut value = vec![0; bytes];
        rand::fill(&mut value[..]);
        writers.spawn(async move { put(&store, &key, &value).await });
    }
    writers.join_all().await;
}

async fn member(node: &TestNode, name: &str) -> Option<MemberStatus> {
    let mut members = node.cluster().members().await.into_iter();
    members.find(|member| member.name == name)
}

async fn agrees(node: &TestNode) {
    let agreed = node.cluster().converged(Duration::from_secs(30)).await;
    assert_eq!(agreed, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_backlog_crosses_a_slow_link_once_and_new_writes_overtake_it() {
    const BYTES: u64 = 1_500_000;
    let site = TestCluster::new();
    let home = TestNode::start(config(&site, "home", &[])).await;
    fill(&home, "old", 1_500, 1_000).await;
    let (ship, link) = ship(&site, "ship", &home, SATELLITE).await;
    eventually("the catch-up runs, and has an estimate", async || {
        let transfer = member(&ship, "home").await?.transfer;
        let is_known = transfer.missing? > 0 && transfer.remaining? > Duration::ZERO;
        (is_known && transfer.bytes_in > 100_000).then_some(())
    })
    .await;
    put(home.store(), "from home", b"new").await;
    put(ship.store(), "from the ship", b"new").await;
    eventually("the new writes", async || {
        get(ship.store(), "from home").and(get(home.store(), "from the ship"))
    })
    .await;
    assert!(link.bytes() < BYTES, "they came before the backlog");
    agrees(&ship).await;
    assert!(link.bytes() < BYTES * 12 / 10, "{}", link.bytes());
    close(vec![ship, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_leaf_is_ready_before_a_backlog_of_files_has_arrived() {
    let site = TestCluster::new();
    let home = TestNode::start(config(&site, "home", &[])).await;
    let files = [1, 2, 3, 4].map(|id| format!("{{a}}/~files/{}/00000", uuid::Uuid::from_u128(id)));
    for file in &files {
        fill(&home, file, 10, 262_144).await;
    }
    let (ship, _link) = ship(&site, "ship", &home, SATELLITE).await;
    eventually("the ship is ready", async || {
        (ship.get("/readyz").await.status() == 200).then_some(())
    })
    .await;
    assert!(get(ship.store(), &format!("{}0", files[3])).is_none());
    close(vec![ship, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn edits_of_a_record_overtake_its_files_in_both_directions() {
    const PARTS: usize = 10;
    let site = TestCluster::new();
    let home = TestNode::start(config(&site, "home", &[])).await;
    let (ship, _link) = ship(&site, "ship", &home, SATELLITE).await;
    all_equal(&[&home, &ship]).await;
    for (writer, reader) in [(&ship, &home), (&home, &ship)] {
        let record = format!("{{{}}}", writer.name());
        let mut watcher = Events::open(reader.request("GET", "/v1/watch?collection=maps")).await;
        // These files would take more than a minute.
        let files =
            [1, 2, 3, 4].map(|id| format!("{record}/~files/{}/00000", uuid::Uuid::from_u128(id)));
        for file in &files {
            fill(writer, file, PARTS, 262_144).await;
        }
        for status in ["begun", "finished"] {
            let status = format!("{status} by {}", writer.name());
            let fields = serde_json::json!({ "status": status });
            let response = writer
                .json("PATCH", &format!("/v1/maps/{record}"), &fields)
                .await;
            assert!(response.status().is_success(), "{response:?}");
            while !watcher.expect().await.data.to_string().contains(&status) {}
            let changes = body(reader.get("/v1/changes?collection=maps").await).await;
            assert!(changes.to_string().contains(&status), "{changes}");
        }
        assert!(get(reader.store(), &format!("{}0", files[3])).is_none());
    }
    close(vec![ship, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_value_that_no_single_connection_can_carry_arrives() {
    const BYTES: usize = 600_000;
    let site = TestCluster::new();
    let home = TestNode::start(config(&site, "home", &[])).await;
    fill(&home, "large", 1, BYTES).await;
    let shape = Shape {
        delay: Duration::from_millis(10),
        ..SATELLITE
    };
    let (ship, link) = ship(&site, "ship", &home, shape).await;
    let mut breaks = 0;
    while get(ship.store(), "large0").is_none() {
        let limit = link.bytes() + BYTES as u64 / 3;
        let is_over = || link.bytes() > limit || get(ship.store(), "large0").is_some();
        eventually("more bytes", async || is_over().then_some(())).await;
        link.set_up(false);
        eventually("the break", async || {
            (!member(&ship, "home").await?.alive).then_some(())
        })
        .await;
        link.set_up(true);
        breaks += 1;
        assert!(link.bytes() < BYTES as u64 * 3 / 2, "{}", link.bytes());
    }
    assert!(breaks >= 3);
    close(vec![ship, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_all_members_reach_a_ship_by_pushes_alone() {
    const WRITES: u64 = 20;
    let site = TestCluster::new();
    let home = TestNode::start(config(&site, "home", &[])).await;
    let (office, _cable) = ship(&site, "office", &home, CABLE).await;
    let (ship, link) = ship(&site, "ship", &home, CABLE).await;
    let nodes = [&home, &office, &ship];
    for node in nodes {
        sees_alive(node, &["home", "office", "ship"]).await;
        agrees(node).await;
    }
    let summaries = || nodes.map(|node| node.sync_totals().summaries);
    let summaries_before = summaries();
    let bytes_before = link.bytes();
    for (number, writer) in (0..WRITES).zip(nodes.iter().cycle()) {
        fill(writer, &format!("{number}/"), 1, 100).await;
        all_equal(&nodes).await;
    }
    assert_eq!(summaries(), summaries_before);
    let bytes = link.bytes() - bytes_before;
    assert!(bytes < WRITES * 400, "{bytes}");
    close(vec![ship, office, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn two_ships_see_each_other_collect_garbage_and_can_leave() {
    let site = TestCluster::new();
    let impatient = |name| {
        let mut config = config(&site, name, &[]);
        config.remember_deletions_s = 1;
        config
    };
    let home = TestNode::start(impatient("home")).await;
    let (ann, _ann_link) = ship_with(impatient("ann"), &home, CABLE).await;
    let (bob, bob_link) = ship_with(impatient("bob"), &home, CABLE).await;
    sees_alive(&ann, &["ann", "bob", "home"]).await;
    let route = member(&ann, "bob").await.map(|bob| bob.route);
    assert_eq!(route, Some(Route::Relayed(vec!["home".to_owned()])));

    let client = NodeClient::new(url(&ann));
    put(ann.store(), "key", b"value").await;
    let deleted = client
        .bytes(reqwest::Method::DELETE, "/v1/kv/key", None)
        .await;
    deleted.expect("the key is deleted");
    let id = EntityId::new(Collection::Kv, "key").expect("a valid key");
    for node in [&ann, &bob] {
        eventually("the tombstone is collected", async || {
            // The poll makes the reports cross the metered links at once.
            agrees(node).await;
            let stored = node.store().snapshot().entity(&id).expect("it can be read");
            stored.is_none().then_some(())
        })
        .await;
    }

    bob_link.set_up(false);
    eventually("bob is away", async || {
        (!member(&ann, "bob").await?.alive).then_some(())
    })
    .await;
    bob_link.set_up(true);
    sees_alive(&bob, &["ann", "bob", "home"]).await;
    put(bob.store(), "last", b"words").await;
    assert_eq!(bob.cluster().leave(Duration::from_secs(30)).await, Ok(()));
    assert!(get(ann.store(), "last").is_some());
    sees_alive(&ann, &["ann", "home"]).await;
    close(vec![ann, bob, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_wait_and_a_leave_end_while_writes_go_on() {
    let site = TestCluster::new();
    let shape = Shape {
        delay: Duration::from_millis(50),
        ..CABLE
    };
    let home = TestNode::start(config(&site, "home", &[])).await;
    let (ann, _ann_link) = ship(&site, "ann", &home, shape).await;
    let (bob, _bob_link) = ship(&site, "bob", &home, shape).await;
    sees_alive(&ann, &["ann", "bob", "home"]).await;
    let writes = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(25));
        for (number, writer) in [&home, &bob].into_iter().cycle().enumerate() {
            ticks.tick().await;
            put(writer.store(), &number.to_string(), b"sale").await;
        }
    };
    let waits = async {
        for (waiter, writer, reader, key) in [(&home, &ann, &bob, "a"), (&ann, &bob, &ann, "b")] {
            put(writer.store(), key, b"earlier").await;
            agrees(waiter).await;
            assert!(get(reader.store(), key).is_some());
        }
        put(ann.store(), "last", b"words").await;
        assert_eq!(ann.cluster().leave(Duration::from_secs(30)).await, Ok(()));
        assert!(get(home.store(), "last").is_some());
    };
    tokio::select! {
        () = writes => {}
        () = waits => {}
    }
    close(vec![ann, bob, home]).await;
}

/// Returns the bytes that `node` has sent to its peers.
async fn sent_bytes(node: &TestNode) -> u64 {
    let members = node.cluster().members().await;
    members.iter().map(|member| member.transfer.bytes_out).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invented_session_soon_costs_a_metered_link_nothing() {
    let site = TestCluster::new();
    let shore = TestNode::start(config(&site, "shore", &[])).await;
    let config = NodeConfig {
        token_wait_ms: 1_000,
        ..config(&site, "ship", &[])
    };
    let (ship, _link) = ship_with(config, &shore, CABLE).await;
    all_equal(&[&ship, &shore]).await;
    eventually("a request that costs no byte", async || {
        let before = sent_bytes(&ship).await;
        let read = http_client().get(url(&ship) + "/v1/kv/a");
        let read = read.header("grapevine-token", invented_session(shore.store(), "a"));
        assert_eq!(send(read).await.status(), 503);
        (sent_bytes(&ship).await == before).then_some(())
    })
    .await;
    close(vec![ship, shore]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_compression_sends_every_byte_and_its_peer_needs_no_setting() {
    let site = TestCluster::new();
    let compressing = NodeConfig {
        peer_compression: true,
        ..config(&site, "shore", &[])
    };
    let shore = TestNode::start(compressing).await;
    let (ship, _link) = ship_with(config(&site, "ship", &[]), &shore, CABLE).await;
    for (node, key) in [(&ship, "a"), (&shore, "b")] {
        put(node.store(), key, &vec![7; 300_000]).await;
    }
    all_equal(&[&ship, &shore]).await;
    eventually("all bytes", async || {
        (sent_bytes(&ship).await > 300_000).then_some(())
    })
    .await;
    assert!(sent_bytes(&shore).await < 100_000);
    close(vec![ship, shore]).await;
}
