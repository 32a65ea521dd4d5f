//! Backups, bundles and background work of nodes that have only some partitions.

use std::{fs, sync::Arc};

use grapevine_client::{Client, ClientOptions, RebalanceBody};
use grapevine_config::NodeConfig;
use grapevine_contacts::STORE_HOOKS;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_store::bundle::{FileKeys, restore, verify};
use grapevine_util::clock::SystemClock;
use reqwest::Method;
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, close, secrets, url},
    wait::{eventually, until},
};

/// So few that many partitions stay empty.
const KEYS: usize = 40;

fn client(node: &TestNode) -> Client {
    let options = ClientOptions::default().node(&url(node));
    options.and_then(ClientOptions::connect).expect("a client")
}

fn present(node: &TestNode) -> PartitionSet {
    node.store().snapshot().state().present()
}

/// Starts two replicas that have different partitions, and writes some keys. Returns the gateway.
async fn two_shards(site: &TestCluster) -> TestNode {
    let gateway = site.start("gateway", &[]).secret().sharded(2, 1).await;
    eventually("the releases", async || {
        let [one, other] = [0, 1].map(|index| present(&gateway.replicas[index]));
        (one.intersection(other) == PartitionSet::SYSTEM).then_some(())
    })
    .await;
    let api = NodeClient::new(url(&gateway));
    for key in 0..KEYS {
        api.put_kv(&key.to_string(), "1").await.expect("stored");
    }
    gateway
}

async fn download(node: &TestNode, method: Method, path: &str) -> Vec<u8> {
    let bytes = NodeClient::new(url(node)).bytes(method, path, None).await;
    bytes.expect("the file is downloaded")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_names_the_partitions_of_a_bundle_that_the_node_lacks() {
    let site = TestCluster::new();
    let gateway = two_shards(&site).await;
    let [one, other] = [&gateway.replicas[0], &gateway.replicas[1]];
    let bundle = download(one, Method::POST, "/v1/bundle/export").await;
    let listed = verify(&bundle[..]).expect("the bundle is valid").listed;
    assert_eq!(listed.into_iter().collect::<PartitionSet>(), present(one));

    let file = site.data("bundle");
    fs::write(&file, bundle).expect("the file is written");
    let before = present(other);
    let imported = client(other).bundles().import(&file).await;
    let imported = imported.expect("the rest is imported");
    assert!(imported.data.is_empty(), "skipped data does not count");
    let skipped = imported.skipped;
    let snapshot = one.store().snapshot();
    let has_data = |id: &PartitionId| !snapshot.state().partition(*id).vector.is_empty();
    let expected = PartitionId::user_partitions().filter(has_data);
    assert_eq!(skipped, expected.map(PartitionId::get).collect::<Vec<_>>());
    assert!(!skipped.is_empty() && present(other) == before);
    let imported = client(one).bundles().import(&file).await;
    assert_eq!(imported.expect("it is imported").skipped, b"");
    gateway.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_cluster_is_restored_from_one_backup_of_each_shard() {
    let site = TestCluster::new();
    let mut gateway = two_shards(&site).await;
    let mut backups = Vec::new();
    for node in &gateway.replicas {
        backups.push((
            download(node, Method::GET, "/v1/backup").await,
            present(node),
        ));
    }
    close(std::mem::take(&mut gateway.replicas)).await;
    gateway.shutdown().await;

    let mut nodes = Vec::<TestNode>::new();
    for (name, (backup, partitions)) in ["new0", "new1"].into_iter().zip(backups) {
        let file = site.data("backup");
        let data = site.data(name);
        fs::write(&file, backup).expect("the file is written");
        let keys = FileKeys {
            secrets: secrets().keys(""),
            file_key: None,
            needs_seal: true,
        };
        let file = fs::File::open(file).expect("the backup exists");
        let restoring = move || {
            restore(
                &file,
                &keys,
                &data,
                Arc::new(SystemClock),
                STORE_HOOKS,
                |_| Ok(()),
            )
        };
        let restored = spawn_blocking(restoring).await.expect("it does not panic");
        restored.expect("the backup is restored");
        let config = NodeConfig {
            cluster_secrets: secrets(),
            ..site.config(name, &nodes.iter().collect::<Vec<_>>())
        };
        let node = TestNode::start(config).await;
        assert_eq!(present(&node), partitions);
        nodes.push(node);
    }
    let client = client(&nodes[0]);
    until("a member list without the old members", async || {
        let members = client.cluster().status().await.expect("a status").members;
        for old in members
            .iter()
            .filter(|member| !member.name.starts_with("new"))
        {
            let _retried = client.cluster().forget(&old.replica).await;
        }
        let is_done = members.len() == 2 && members.iter().all(|member| member.alive);
        is_done.then_some(()).ok_or(members)
    })
    .await;
    let body = RebalanceBody {
        replication_factor: Some(2),
        ..RebalanceBody::default()
    };
    until("a rebalance", async || {
        client.cluster().rebalance(&body).await
    })
    .await;
    for node in &nodes {
        eventually("all partitions", async || {
            (present(node) == PartitionSet::ALL).then_some(())
        })
        .await;
        let node = NodeClient::new(url(node));
        let keys = until("a list", async || node.whole_list("/v1/kv").await).await;
        assert_eq!(keys.len(), KEYS);
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn every_topic_is_trimmed_by_a_node_that_has_it() {
    let site = TestCluster::new();
    let gateway = site.start("gateway", &[]).secret().sharded(3, 1).await;
    let api = NodeClient::new(url(&gateway));
    let topics: Vec<String> = (0..8)
        .map(|number| format!("/v1/topics/t{number}"))
        .collect();
    for topic in &topics {
        let limit = api.json(Method::PUT, topic, Some(json!({"retain_count": 1})));
        limit.await.expect("the limit is set");
        for _ in 0..2 {
            let path = format!("{topic}/messages");
            let message = json!({"author": "a", "body": "b"});
            let posted = api.json(Method::POST, &path, Some(message)).await;
            posted.expect("it is posted");
        }
    }
    for topic in &topics {
        eventually("a trimmed topic", async || {
            let messages = api.whole_list(&format!("{topic}/messages")).await.ok()?;
            (messages.len() == 1).then_some(())
        })
        .await;
    }
    gateway.shutdown().await;
}
