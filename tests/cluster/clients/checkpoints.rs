//! A node writes a checkpoint when a client needs one, and otherwise rarely.

use std::{ops::ControlFlow, time::Duration};

use grapevine_cluster::MemberList;
use grapevine_model::{Checkpoint, Collection, PartitionId, PartitionSet};
use grapevine_store::{Listing, list_entities};
use serde_json::{Value, json};

use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::{expect, send, token},
};

const PERIOD: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_hours(1);

/// Counts the writes and deletions of checkpoints that the node has made.
fn checkpoint_writes(node: &TestNode) -> u64 {
    let snapshot = node.store().snapshot();
    let vector = &snapshot
        .state()
        .partition(PartitionId::checkpoints())
        .vector;
    let replica = node.store().replica().expect("the node has written");
    vector.get(replica).get()
}

/// Lets `duration` pass and runs one round of the background task. Returns its number of writes.
async fn round_after(cluster: &TestCluster, duration: Duration) -> u64 {
    let node = &cluster.nodes[0];
    let before = checkpoint_writes(node);
    cluster.advance_clock(duration);
    let published = node.service().local.checkpoints.publish_if_due().await;
    published.expect("the store writes");
    let pruned = node.service().local.checkpoints.prune(|_| true).await;
    pruned.expect("the store writes");
    checkpoint_writes(node) - before
}

/// Returns the keys that changed since `position`, and the new position.
async fn changes(node: &TestNode, position: Option<&str>) -> (Vec<Value>, String) {
    let since = position.map_or(String::new(), |since| format!("?since={since}"));
    let request = node.request("GET", &format!("/v1/changes{since}"));
    let page = expect(send(request).await, 200).await;
    let items = page["items"].as_array().expect("a list");
    let keys = items.iter().map(|item| item["key"].clone()).collect();
    (keys, page["token"].as_str().expect("a text").to_owned())
}

/// Writes to so many partitions that the session token names a moment.
async fn token_with_a_moment(node: &TestNode) -> String {
    let put =
        |key: u32| json!({ "collection": "kv", "op": "put", "key": key.to_string(), "text": "v" });
    let batch = json!({ "writes": (0..300).map(put).collect::<Vec<_>>() });
    token(&send(node.request("POST", "/v1/batch").json(&batch)).await)
}

#[tokio::test]
async fn writes_that_no_client_follows_cause_few_checkpoints() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let node = &cluster.nodes[0];
    for number in 0..20 {
        node.write("PUT", &format!("/v1/kv/{number}"), "v").await;
        assert_eq!(round_after(&cluster, PERIOD).await, 0);
    }
    assert_eq!(round_after(&cluster, 73 * HOUR).await, 1);
    assert_eq!(round_after(&cluster, 73 * HOUR).await, 0, "at rest");
    node.write("PUT", "/v1/kv/late", "v").await;
    assert_eq!(round_after(&cluster, PERIOD).await, 1);

    // These writes are in one partition, so their session token names no moment.
    let write = json!({ "collection": "topics", "op": "post", "key": "t", "message": { "author": "a", "body": "b" } });
    let batch = json!({ "writes": vec![write; 1_000] });
    let request = node.request("POST", "/v1/batch").json(&batch);
    expect(send(request).await, 200).await;
    assert_eq!(round_after(&cluster, PERIOD).await, 1);
}

#[tokio::test]
async fn another_node_repeats_nothing_for_the_first_position_after_a_pause() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    ann.write("PUT", "/v1/kv/old", "v").await;
    assert_eq!(round_after(&cluster, HOUR).await, 0);
    let (_, position) = changes(ann, None).await;
    ann.write("PUT", "/v1/kv/new", "v").await;
    cluster.sync().await;
    assert_eq!(changes(bob, Some(&position)).await.0, ["new"]);
}

#[tokio::test]
async fn a_position_is_valid_although_its_checkpoint_does_not_arrive() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    bob.write("PUT", "/v1/kv/old", "v").await;
    cluster.sync().await;
    cluster.advance_clock(HOUR);
    let before = checkpoint_writes(ann);
    changes(ann, None).await;
    let (_, position) = changes(ann, None).await;
    assert_eq!(checkpoint_writes(ann), before + 1);
    assert_eq!(changes(bob, Some(&position)).await.0, ["old"]);
}

#[tokio::test]
async fn a_client_that_follows_causes_one_checkpoint_in_each_period() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    ann.write("PUT", "/v1/kv/first", "v").await;
    ann.checkpoint().await;
    let mut position = String::new();
    for number in 0..3 {
        ann.write("PUT", &format!("/v1/kv/{number}"), "v").await;
        position = changes(ann, None).await.1;
    }
    assert_eq!(round_after(&cluster, PERIOD).await, 1);
    cluster.sync().await;
    assert_eq!(changes(bob, Some(&position)).await.0, [""; 0]);
    ann.write("PUT", "/v1/kv/unread", "v").await;
    assert_eq!(round_after(&cluster, PERIOD).await, 0);
}

#[tokio::test]
async fn a_position_of_a_quiet_node_outlives_its_restart() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    cluster.nodes[0].write("PUT", "/v1/kv/old", "v").await;
    cluster.nodes[0].checkpoint().await;
    cluster.advance_clock(29 * 24 * HOUR);
    let (_, position) = changes(&cluster.nodes[0], None).await;
    let before = checkpoint_writes(&cluster.nodes[0]);
    cluster.advance_clock(HOUR);
    changes(&cluster.nodes[0], Some(&position)).await;
    assert_eq!(checkpoint_writes(&cluster.nodes[0]), before);

    cluster.restart(0).await;
    cluster.nodes[0].write("PUT", "/v1/kv/new", "v").await;
    round_after(&cluster, 29 * 24 * HOUR).await;
    round_after(&cluster, PERIOD).await;
    assert_eq!(changes(&cluster.nodes[0], Some(&position)).await.0, ["new"]);
}

#[tokio::test]
async fn a_session_token_with_a_moment_gets_its_checkpoint_at_once() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    let token = token_with_a_moment(ann).await;
    cluster.sync().await;
    let read = bob.request("GET", "/v1/kv");
    expect(send(read.header("grapevine-token", &token)).await, 200).await;
    assert_eq!(round_after(&cluster, Duration::ZERO).await, 0);
}

#[tokio::test]
async fn a_session_goes_on_after_the_checkpoints_of_its_moment_are_deleted() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let token = token_with_a_moment(&cluster.nodes[0]).await;
    cluster.nodes[0].checkpoint().await;
    cluster.restart(0).await;
    cluster.sync().await;
    cluster.nodes[1].checkpoint().await;
    cluster.sync().await;
    assert!(round_after(&cluster, 31 * 24 * HOUR).await > 0);
    cluster.sync().await;
    let read = |node: &TestNode| {
        let request = node.request("GET", "/v1/kv/299");
        send(request.header("grapevine-token", &token))
    };
    for node in &cluster.nodes {
        assert_eq!(read(node).await.status(), 200);
    }

    // A new node knows that the checkpoints are deleted, but it lacks the data.
    let other = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let new = &other.nodes[0];
    let old = &cluster.nodes[1];
    new.pull_partitions(old, |id| PartitionSet::SYSTEM.contains(id))
        .await;
    assert_eq!(read(new).await.status(), 503);
    new.pull(old).await;
    assert_eq!(read(new).await.status(), 200);
}

#[tokio::test]
async fn a_position_stays_exact_when_more_writes_of_an_ended_incarnation_arrive() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let ended = cluster.nodes[0].store().replica().expect("it has written");
    cluster.nodes[0].write("PUT", "/v1/kv/early", "v").await;
    cluster.sync().await;
    cluster.nodes[1].checkpoint().await;
    cluster.nodes[0].write("PUT", "/v1/kv/late", "v").await;
    cluster.restart(0).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    let members = MemberList::new(bob.store().clone());
    members.remove(ended).await.expect("the store writes");
    cluster.advance_clock(HOUR);
    bob.write("PUT", "/v1/kv/own", "v").await;
    bob.checkpoint().await;
    let (_, position) = changes(bob, None).await;
    cluster.sync().await;
    assert_eq!(changes(ann, Some(&position)).await.0, ["late"]);

    let preimages = || {
        let listing = Listing::new(Collection::Checkpoints, Checkpoint::PREIMAGE_KEYS[0], None);
        let mut count = 0;
        list_entities(&*ann.store().snapshot(), &listing, &mut |_, entity| {
            count += usize::from(Checkpoint::read(&entity).is_some());
            ControlFlow::Continue(())
        })
        .expect("the store reads");
        count
    };
    assert!(preimages() > 0);
    for _ in 0..3 {
        ann.write("PUT", "/v1/kv/own", "v").await;
        bob.checkpoint().await;
        cluster.sync().await;
        round_after(&cluster, 31 * 24 * HOUR).await;
    }
    assert_eq!(preimages(), 0, "the horizon replaces them");
}

#[tokio::test]
async fn checkpoints_are_thinned_out_many_at_a_time() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let node = &cluster.nodes[0];
    for (written, deleted) in [(10, 0), (10, 19)] {
        for _ in 0..written {
            node.write("PUT", "/v1/kv/k", "v").await;
            node.checkpoint().await;
        }
        // Compared with their age, they are close together. The first and the last one stay.
        let commits = node.store().stats().commits;
        let pause = if deleted == 0 { HOUR } else { 600 * HOUR };
        assert_eq!(round_after(&cluster, pause).await, deleted);
        assert!(node.store().stats().commits <= commits + 1);
    }
}
