//! A clean restart keeps the replica id. Copies of a directory never share one.

use std::time::Duration;

use grapevine_cluster::MemberList;
use grapevine_config::{LinkKind, NodeConfig};
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Collection, EntityId, Since};

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, all_equal, close, url},
    ports::unused_address,
    process::copy_directory,
    proxy::{Shape, ShapedProxy},
    shards::apply,
    wait::eventually,
};

fn replica(node: &TestNode) -> ReplicaId {
    node.store().replica().expect("a running node has written")
}

async fn count(node: &TestNode) {
    let counted = NodeClient::new(url(node)).increment("views", 1).await;
    counted.expect("the node counts");
}

async fn assert_total(nodes: &[TestNode], expected: i64) {
    all_equal(&Vec::from_iter(nodes)).await;
    for node in nodes {
        let total = NodeClient::new(url(node)).counter("views").await;
        assert_eq!(total.expect("the counter exists"), expected);
    }
}

/// Starts a hub whose address stays the same after a restart.
async fn start_hub(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> TestNode {
    let mut config = site.config(name, seeds);
    config.peer = unused_address();
    TestNode::start(config).await
}

fn leaf_config(site: &TestCluster, name: &str, hub: &TestNode) -> NodeConfig {
    let mut config = site.config(name, &[hub]);
    config.link = LinkKind::Metered;
    config
}

async fn stop(node: TestNode) -> NodeConfig {
    let config = node.config().clone();
    node.shutdown().await;
    config
}

/// Starts a leaf, counts once, and stops it. Returns its replica id.
async fn run_leaf(config: NodeConfig, hubs: &[&TestNode]) -> ReplicaId {
    let leaf = TestNode::start(config).await;
    count(&leaf).await;
    all_equal(&[hubs, &[&leaf]].concat()).await;
    let id = replica(&leaf);
    leaf.shutdown().await;
    id
}

/// Returns the number of entries in all vectors, and the number of cells of the counter.
fn sizes(node: &TestNode) -> (usize, usize) {
    let snapshot = node.store().snapshot();
    let partitions = snapshot.state().partitions();
    let entries = partitions
        .map(|(_, partition)| partition.vector.len())
        .sum();
    let id = EntityId::new(Collection::Counters, "views").expect("the key is valid");
    let counter = snapshot.entity(&id).expect("it can be read");
    (entries, counter.expect("it exists").cells().count())
}

/// `RESTARTS=1000` makes the test longer.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn restarts_of_hubs_and_leaves_add_nothing_to_vectors_and_counters() {
    let restarts = std::env::var("RESTARTS").map_or(12, |text| text.parse().expect("a number"));
    let site = TestCluster::new();
    let mut nodes = vec![start_hub(&site, "north", &[]).await];
    nodes.push(start_hub(&site, "south", &[&nodes[0]]).await);
    for name in ["east", "west"] {
        nodes.push(TestNode::start(leaf_config(&site, name, &nodes[0])).await);
    }
    all_equal(&Vec::from_iter(&nodes)).await;
    let mut first_sizes = None;
    for total in 1..=4 + restarts {
        let id = replica(&nodes[0]);
        let node = TestNode::start(stop(nodes.remove(0)).await).await;
        assert_eq!(replica(&node), id, "restart {total}");
        count(&node).await;
        nodes.push(node);
        if total == 4 {
            assert_total(&nodes, total).await;
            first_sizes = Some(sizes(&nodes[0]));
        }
    }
    assert_total(&nodes, 4 + restarts).await;
    assert_eq!(Some(sizes(&nodes[0])), first_sizes);
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_id_of_a_stopped_leaf_survives_while_one_hub_runs() {
    let site = TestCluster::new();
    let north = start_hub(&site, "north", &[]).await;
    let south = start_hub(&site, "south", &[&north]).await;
    let config = leaf_config(&site, "shop", &north);
    let id = run_leaf(config.clone(), &[&north, &south]).await;
    let north = TestNode::start(stop(north).await).await;
    let south = TestNode::start(stop(south).await).await;
    let north = stop(north).await;
    assert_eq!(run_leaf(config.clone(), &[&south]).await, id);

    south.shutdown().await;
    let north = TestNode::start(north).await;
    assert_ne!(run_leaf(config, &[&north]).await, id);
    north.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_clones_gets_the_id_and_an_old_backup_never_does() {
    let site = TestCluster::new();
    let hub = start_hub(&site, "hub", &[]).await;
    let config = |name| leaf_config(&site, name, &hub);
    let id = run_leaf(config("shop"), &[&hub]).await;
    copy_directory(&site.data("shop"), &site.data("backup"));
    assert_eq!(run_leaf(config("shop"), &[&hub]).await, id);
    copy_directory(&site.data("shop"), &site.data("clone"));

    assert_ne!(run_leaf(config("backup"), &[&hub]).await, id);
    let (shop, clone) = tokio::join!(
        TestNode::start(config("shop")),
        TestNode::start(config("clone"))
    );
    assert_ne!((replica(&shop) == id), (replica(&clone) == id));
    count(&shop).await;
    count(&clone).await;
    let nodes = vec![shop, clone, hub];
    assert_total(&nodes, 5).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_evicted_node_takes_a_new_id() {
    let site = TestCluster::new();
    let hub = start_hub(&site, "hub", &[]).await;
    let config = leaf_config(&site, "shop", &hub);
    let id = run_leaf(config.clone(), &[&hub]).await;
    let evicted = MemberList::new(hub.store().clone()).evict(id).await;
    evicted.expect("the hub writes");
    assert_ne!(run_leaf(config, &[&hub]).await, id);
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_hub_is_silent_starts_with_a_new_id() {
    let site = TestCluster::new();
    let mut config = site.config("hub", &[]);
    config.peer = unused_address();
    let shape = Shape {
        delay: Duration::from_millis(20),
        bytes_per_second: u64::MAX,
    };
    let proxy = ShapedProxy::start(config.peer.to_string(), shape).await;
    config.advertise_peer = Some(proxy.address());
    let hub = TestNode::start(config).await;
    let mut config = leaf_config(&site, "ship", &hub);
    config.seeds = vec![proxy.address()];
    let id = run_leaf(config.clone(), &[&hub]).await;
    assert_eq!(run_leaf(config.clone(), &[&hub]).await, id);

    proxy.set_up(false);
    let ship = TestNode::start(config).await;
    count(&ship).await;
    assert_ne!(replica(&ship), id);
    close(vec![ship, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_keeps_its_id_and_its_clients_miss_no_change() {
    let site = TestCluster::new();
    let owner = start_hub(&site, "owner", &[]).await;
    let gateway = start_hub(&site, "gateway", &[&owner]).await;
    all_equal(&[&owner, &gateway]).await;
    apply(&[&owner], &[&gateway], 1).await;
    let releaser = replica(&gateway);
    let mut gateway = TestNode::start(stop(gateway).await).await;
    let id = replica(&gateway);
    assert_ne!(id, releaser, "invariant 18");

    let mut path = "/v1/changes".to_owned();
    let mut last_number = 0;
    for writes in [300, 1, 1] {
        let client = NodeClient::new(url(&gateway));
        let key = format!("after-{last_number}");
        for _ in 0..writes {
            eventually("a write", async || client.put_kv(&key, "1").await.ok()).await;
        }
        let page = eventually("the change", async || {
            let page = client.get(&path).await.ok()?;
            page.to_string().contains(&key).then_some(page)
        })
        .await;
        let position = page["token"].as_str().expect("a position");
        path = format!("/v1/changes?since={position}");
        let number = Since::from_text(position)
            .expect("it is valid")
            .newest()
            .moment
            .commit;
        assert!(number > last_number, "invariant 23");
        last_number = number;
        gateway = TestNode::start(stop(gateway).await).await;
        assert_eq!(replica(&gateway), id);
    }
    close(vec![gateway, owner]).await;
}
