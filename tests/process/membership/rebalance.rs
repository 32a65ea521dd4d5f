//! The operator's commands for a sharded cluster.

use std::{fs, path::Path};

use grapevine_api::ClusterLayout;
use reqwest::Method;

use crate::{
    disks::disk_full::SmallDisk,
    support::{
        client::NodeClient,
        cluster::{all_agree, clients, joined},
        process::{NodeProcess, Start},
        program::{
            error_message, grapevine, json_of, run, run_on, run_with_input, stdout_of, text,
            text_of,
        },
        wait::until,
    },
};

const KEYS: usize = 40;

async fn fill(node: &NodeProcess) {
    let client = NodeClient::new(node.url());
    for key in 0..KEYS {
        let written = client.put_kv(&key.to_string(), "value").await;
        written.expect("the key is written");
    }
}

async fn count_keys(node: &NodeProcess) -> usize {
    let client = NodeClient::new(node.url());
    until("a list", || client.whole_list("/v1/kv")).await.len()
}

fn layout(node: &NodeProcess) -> ClusterLayout {
    let layout = json_of(&node.url(), &["cluster", "layout"]).remove(0);
    serde_json::from_value(layout).expect("it is a layout")
}

/// Repeats a command until it succeeds. Links and liveness follow a start or a kill with a delay.
async fn succeed(node: &NodeProcess, arguments: &[&str]) -> String {
    until(&arguments.join(" "), async || {
        let output = run_on(&node.url(), arguments);
        let text = output.status.success().then(|| stdout_of(&output));
        text.ok_or_else(|| error_message(&output))
    })
    .await
}

/// Starts nodes with some keys, and shards them.
async fn sharded(directory: &Path, names: &[&str], copies: &str) -> Vec<NodeProcess> {
    let nodes = joined(directory, names).await;
    fill(&nodes[0]).await;
    all_agree(&clients(&nodes)).await;
    let rebalance = ["cluster", "rebalance", "--replication-factor", copies];
    let plan = succeed(&nodes[0], &[&rebalance[..], &["--dry-run"]].concat()).await;
    assert!(plan.contains("nothing has changed"), "{plan}");
    assert_eq!(layout(&nodes[0]).sharding, None);
    text_of(&nodes[0].url(), &rebalance);
    nodes
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_leaves_with_its_partitions_handed_over_unless_too_few_would_stay() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = sharded(directory.path(), &["ann", "bob", "cyd"], "2").await;
    for member in layout(&nodes[0]).members {
        assert!([168, 169].contains(&member.has.len()), "{member:?}");
    }
    let cyd = nodes.remove(2);
    text_of(&cyd.url(), &["cluster", "leave", "--for", "60"]);
    drop(cyd);
    let report = succeed(&nodes[0], &["cluster", "rebalance"]).await;
    assert!(report.contains("0 copies move"), "{report}");
    let refused = error_message(&run_on(&nodes[1].url(), &["cluster", "leave"]));
    assert!(
        refused.contains("needs 2 members with a weight"),
        "{refused}"
    );
    nodes.truncate(1);
    assert_eq!(count_keys(&nodes[0]).await, KEYS);
    let client = NodeClient::new(nodes[0].url());
    until("under-replicated partitions", async || {
        let metrics = client
            .bytes(Method::GET, "/metrics", None)
            .await
            .expect("metrics");
        let metrics = String::from_utf8(metrics).expect("metrics are text");
        let is_counted = metrics.contains("grapevine_partitions_under_replicated 253");
        is_counted.then_some(()).ok_or(metrics)
    })
    .await;
    let output = text_of(&nodes[0].url(), &["cluster", "layout"]);
    assert!(
        output.contains("bob owns partitions, and cannot be reached"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn lost_partitions_begin_empty_only_after_the_operator_has_confirmed_the_loss() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = sharded(directory.path(), &["ann", "bob"], "1").await;
    nodes.truncate(1);
    let ann = &nodes[0];
    let url = nodes[0].url();
    succeed(ann, &["cluster", "forget", "bob"]).await;
    let refused = error_message(&run_on(&url, &["cluster", "rebalance"]));
    assert!(
        refused.contains("no member has the partitions"),
        "{refused}"
    );
    let accept = ["cluster", "rebalance", "--accept-loss"];
    let unconfirmed = run_with_input(&url, &accept, b"no\n");
    assert!(!unconfirmed.status.success() && layout(ann).outdated);
    stdout_of(&run_with_input(&url, &accept, b"yes\n"));
    assert!((1..KEYS).contains(&count_keys(ann).await));
    fill(ann).await;
    assert_eq!(count_keys(ann).await, KEYS);
    let audited = ann.logged().matches("cluster rebalance").count();
    assert!(audited >= 3, "{}", ann.logged());
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_backups_that_the_layout_names_restore_a_cluster() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let names = ["ann", "bob", "cyd"];
    let old = sharded(directory.path(), &names, "2").await;
    let needed = layout(&old[0]).backup;
    assert_eq!(needed.len(), 2);
    let file = |name: &str| directory.path().join(format!("{name}.backup"));
    for node in old
        .iter()
        .filter(|node| needed.iter().any(|name| name == node.name()))
    {
        text_of(&node.url(), &["backup", "-o", text(&file(node.name()))]);
    }
    drop(old);
    let mut nodes: Vec<NodeProcess> = Vec::new();
    for name in needed {
        let seeds: Vec<_> = nodes.iter().map(NodeProcess::seed).collect();
        let start = Start::new(&format!("new-{name}"), directory.path(), &seeds);
        let restore =
            ["restore", text(&file(&name)), "--data", text(&start.data)].map(String::from);
        stdout_of(&run(grapevine().args(restore)));
        nodes.push(NodeProcess::start(start));
    }
    for name in names {
        succeed(&nodes[0], &["cluster", "forget", name]).await;
    }
    succeed(&nodes[0], &["cluster", "rebalance"]).await;
    nodes.truncate(1);
    assert_eq!(count_keys(&nodes[0]).await, KEYS);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn a_layout_that_needs_more_disk_space_than_a_member_has_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = SmallDisk::mount(&directory.path().join("bob"), 16);
    let ann = sharded(directory.path(), &["ann"], "1").await.remove(0);
    let client = NodeClient::new(ann.url());
    for key in 0..6 {
        let written = client.put_kv(&key.to_string(), &"x".repeat(1 << 20)).await;
        written.expect("the key is written");
    }
    // A start counts the stored bytes at once.
    let ann = NodeProcess::start(ann.terminate());
    fs::write(disk.0.join("ballast"), vec![1; 8 << 20]).expect("the disk has space");
    let _bob = NodeProcess::start(Start::new("bob", directory.path(), &[ann.seed()]));
    let rebalance = [
        "cluster",
        "rebalance",
        "--replication-factor",
        "2",
        "--dry-run",
    ];
    let reason = "bob has too little disk space for 253 more partitions: they need about 8 MiB";
    until("a refusal", async || {
        let message = error_message(&run_on(&ann.url(), &rebalance));
        message.contains(reason).then_some(()).ok_or(message)
    })
    .await;
    assert!(error_message(&run_on(&ann.url(), &rebalance[..4])).contains(reason));
    assert_eq!(layout(&ann).members[1].owns, b"");
}

/// Returns a cluster in which `ann` runs, and the way to start `bob`, who has the only copy of half
/// of the partitions. The node `new` has joined after it has written to the partitions of all keys.
async fn joined_with_own_writes(directory: &Path, had_seeds: bool) -> ([NodeProcess; 2], Start) {
    let mut nodes = sharded(directory, &["ann", "bob"], "1").await;
    let bob = nodes.remove(1).kill_nine();
    let ann = nodes.remove(0);
    let seeds = Vec::from_iter(had_seeds.then(|| bob.peer.clone()));
    let new = NodeProcess::start(Start::new("new", directory, &seeds));
    let client = NodeClient::new(new.url());
    for key in 0..KEYS {
        let written = client.put_kv(&format!("{{{key}}}new"), "value").await;
        written.expect("the key is written");
    }
    let seeds = vec![ann.seed()];
    let new = NodeProcess::start(Start {
        seeds,
        ..new.kill_nine()
    });
    succeed(&new, &["cluster", "wait", "--members", "2", "--live"]).await;
    for client in [client, NodeClient::new(ann.url())] {
        for key in 0..KEYS {
            let value = client.get_kv(&key.to_string()).await;
            assert!(!matches!(value, Ok(None)), "{key} reads as absent");
        }
    }
    ([ann, new], bob)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_new_node_is_no_replica_of_the_partitions_that_it_has_written_to() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ([ann, _new], _) = joined_with_own_writes(directory.path(), true).await;
    let remaining = layout(&ann).members.remove(0).has;
    succeed(&ann, &["cluster", "forget", "bob"]).await;
    let plan = json_of(&ann.url(), &["cluster", "rebalance", "--dry-run"]).remove(0);
    assert_eq!(
        plan["lost"].as_array().map(Vec::len),
        Some(253 - remaining.len())
    );
    let accept = ["cluster", "rebalance", "--accept-loss"];
    stdout_of(&run_with_input(&ann.url(), &accept, b"yes\n"));
    let client = NodeClient::new(ann.url());
    for key in 0..KEYS {
        let value = client.get_kv(&format!("{{{key}}}new")).await;
        assert_eq!(value.expect("a response").as_deref(), Some("value"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_that_has_run_alone_hands_its_writes_to_the_owners_when_they_return() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ([ann, new], bob) = joined_with_own_writes(directory.path(), false).await;
    let _bob = NodeProcess::start(bob);
    succeed(&ann, &["cluster", "rebalance"]).await;
    succeed(&new, &["cluster", "wait", "--members", "3"]).await;
    assert_eq!(count_keys(&new).await, 2 * KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_learns_of_the_layout_from_a_bundle_can_still_export_its_writes() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let home = sharded(directory.path(), &["home"], "1").await.remove(0);
    let ship = Start::new("ship", directory.path(), &[]);
    let file = directory.path().join("bundle");
    text_of(&home.url(), &["bundle", "export", "-o", text(&file)]);
    let home = home.terminate().alone();
    let ship = NodeProcess::start(ship);
    text_of(&ship.url(), &["kv", "put", "log", "calm"]);
    text_of(&ship.url(), &["bundle", "import", text(&file)]);
    text_of(&ship.url(), &["bundle", "export", "-o", text(&file)]);
    drop(ship);
    let home = NodeProcess::start(home);
    text_of(&home.url(), &["bundle", "import", text(&file)]);
    assert_eq!(count_keys(&home).await, KEYS + 1);
}
