//! Live streams on a node that has no partition.

use std::time::{Duration, Instant};

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{Claim, Collection, EntityId, Op};
use grapevine_store::{DeltaBudget, read_delta};
use serde_json::{Value, json};

use super::failover::{Api, Cluster, succeed, unless_unavailable};
use crate::{
    clients::mirror::client::Endpoint,
    support::{events::Events, nodes::TestCluster, responses::expect, wait::eventually},
};

const MESSAGES: &str = "/v1/topics/news/messages";
const STREAM: &str = "/v1/topics/news/stream";

async fn open(api: &Api, path: &str) -> Events {
    let mut events = Events::from_response(succeed(|| api.request("GET", path)).await);
    events.position().await;
    events
}

/// Posts a message. Its key makes a repetition harmless.
async fn post(api: &Api, number: usize) {
    let message = json!({"author": "ada", "body": number.to_string()});
    let request = || api.request("POST", MESSAGES).json(&message);
    succeed(|| request().header("idempotency-key", format!("post-{number}"))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn listeners_get_every_change_across_the_first_layout_and_a_rebalance() {
    let cluster = Cluster::without_layout(2, |_| {}).await;
    let gateway = cluster.api(&cluster.gateway);
    let writer = cluster.api(cluster.replica(0));
    let mut watch = open(&gateway, "/v1/watch?collection=kv").await;
    let mut topic = open(&gateway, STREAM).await;
    let mut count = 0;
    for owner in [0, 1] {
        let mut exchange = async || {
            for _ in 0..10 {
                count += 1;
                post(&writer, count).await;
                assert_eq!(topic.expect().await.data["body"], count.to_string());
                let key = format!("k{count}");
                writer
                    .write("", "PUT", &format!("/v1/kv/{key}"), &json!(1))
                    .await;
                // A change may come twice.
                while watch.expect().await.data["key"] != key {}
            }
        };
        let owners = [owner];
        tokio::join!(exchange(), cluster.rebalance(&owners, 1));
        exchange().await;
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_topic_stream_continues_after_the_failure_of_a_replica_and_on_another_node() {
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let mut topic = open(&gateway, STREAM).await;
    for stopped in [0, 1] {
        cluster.stop(stopped).await;
        post(&cluster.api(cluster.replica(1 - stopped)), stopped).await;
        assert_eq!(topic.expect().await.data["body"], stopped.to_string());
        cluster.restart(stopped).await;
        let restarted = cluster.api(cluster.replica(stopped));
        eventually("the message on both replicas", async || {
            let list = restarted.read("", MESSAGES).await;
            (list["items"].as_array()?.len() > stopped).then_some(())
        })
        .await;
    }
    let position = topic.position().await;
    post(&gateway, 2).await;
    let resume = |api: &Api| {
        api.request("GET", STREAM)
            .header("last-event-id", &position)
    };
    let mut same = Events::from_response(succeed(|| resume(&gateway)).await);
    assert_eq!(same.expect().await.data["body"], "2");
    let replica = cluster.api(cluster.replica(0));
    let mut other = Events::from_response(succeed(|| resume(&replica)).await);
    while other.expect().await.data["body"] != "2" {}
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_waits_for_a_counter_sees_increments_through_other_nodes() {
    let cluster = Cluster::start(1, 1).await;
    let gateway = cluster.api(&cluster.gateway);
    let replica = cluster.api(cluster.replica(0));
    let waiting = succeed(|| gateway.request("GET", "/v1/counters/n?at-least=20&wait=60s"));
    let (response, ()) = tokio::join!(waiting, async {
        for _ in 0..20 {
            succeed(|| replica.request("POST", "/v1/counters/n/increment")).await;
        }
    });
    // An increment that was repeated may count twice.
    assert!(expect(response, 200).await["value"].as_u64() >= Some(20));
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_does_not_end_a_wait_with_or_without_a_layout() {
    let id = EntityId::new(Collection::Counters, "n").expect("a valid key");
    let partition = id.partition();
    let site = TestCluster::new();
    let ship = site.start("ship", &[]).await;
    let plain = Cluster::without_layout(1, |_| {}).await;
    let sharded = Cluster::start(1, 1).await;
    for (cluster, node) in [(&plain, plain.replica(0)), (&sharded, &sharded.gateway)] {
        let api = cluster.api(node);
        for api in [&api, &cluster.api(&ship)] {
            let count = || api.request("POST", "/v1/counters/n/increment");
            succeed(|| count().header("idempotency-key", "order")).await;
        }
        // The pull from the ship never ends, so the vector does not cover its count.
        let snapshot = ship.store().snapshot();
        let state = snapshot.state().partition(partition);
        let budget = DeltaBudget {
            entities: usize::MAX,
            bytes: usize::MAX,
        };
        let base = VersionVector::default();
        let page = read_delta(&*snapshot, partition, state, &base, None, budget);
        let mut op = Op::from_claim(partition, Claim::Nothing);
        op.entities = page.expect("the rows are valid").entities;
        let applied = cluster.replica(0).store().apply_all(vec![op]).await;
        applied.expect("the page is valid");

        for (query, status) in [("2", 409), ("2&wait=1ms", 409), ("1&wait=1ms", 200)] {
            let path = format!("/v1/counters/n?at-least={query}");
            let response = unless_unavailable(|| api.request("GET", &path)).await;
            assert_eq!(expect(response, status).await["value"], 1);
        }
        eventually("the counter is corrected", async || {
            (api.read("", "/v1/counters/n").await["value"] == 1).then_some(())
        })
        .await;
    }
    tokio::join!(plain.close(), sharded.close(), ship.shutdown());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it measures time, and needs a quiet machine"]
async fn a_change_reaches_a_listener_without_its_partition_in_50_ms() {
    let cluster = Cluster::start(3, 2).await;
    let writer = cluster.api(cluster.replica(0));
    let mut watch = open(&cluster.api(&cluster.gateway), "/v1/watch").await;
    let mut times = Vec::new();
    for number in 0..100 {
        let key = format!("k{number}");
        let began = Instant::now();
        writer
            .write("", "PUT", &format!("/v1/kv/{key}"), &json!(1))
            .await;
        while watch.expect().await.data["key"] != key {}
        times.push(began.elapsed());
    }
    times.sort();
    println!(
        "from the request to the event: median {:?}, 90% {:?}",
        times[50], times[90]
    );
    assert!(times[50] < Duration::from_millis(50));
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it counts bytes for half a minute"]
async fn an_idle_cluster_with_listeners_sends_at_most_twice_the_bytes_of_one_without_a_layout() {
    let idle_bytes = async |is_sharded: bool| {
        let cluster = Cluster::without_layout(3, |_| {}).await;
        if is_sharded {
            cluster.rebalance(&[0, 1, 2], 2).await;
        }
        let mut listeners = Vec::new();
        for api in cluster.apis() {
            api.write_many("", "1").await;
            listeners.push(open(&api, "/v1/watch").await);
        }
        let sent = || {
            cluster
                .nodes()
                .map(|node| node.sync_totals().traffic.bytes_out)
                .sum::<u64>()
        };
        // The last checkpoints and reports follow the writes.
        tokio::time::sleep(Duration::from_secs(25)).await;
        let before = sent();
        tokio::time::sleep(Duration::from_secs(30)).await;
        let bytes = sent() - before;
        cluster.close().await;
        bytes
    };
    let (sharded, plain) = tokio::join!(idle_bytes(true), idle_bytes(false));
    println!("idle for 30 s: {sharded} bytes with a layout, {plain} without");
    assert!(sharded <= 2 * plain);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_event_of_a_large_map_has_its_fields_up_to_a_limit() {
    let cluster = Cluster::start(1, 1).await;
    let gateway = cluster.api(&cluster.gateway);
    let mut watch = open(&gateway, "/v1/watch?collection=maps").await;
    // The second map is above the limit only with the overhead of its fields.
    for (key, length, has_value) in [("large", 200, true), ("larger", 1_020, false)] {
        let fields: Value = (0..1_000)
            .map(|name| (name.to_string(), "x".repeat(length)))
            .collect();
        let path = format!("/v1/maps/{key}");
        let response = succeed(|| gateway.request("PUT", &path).json(&fields)).await;
        assert_eq!(response.json::<Value>().await.expect("JSON"), fields);
        let change = loop {
            let change = watch.expect().await.data;
            if change["key"] == key {
                break change;
            }
        };
        assert_ne!(change["deleted"], true);
        assert_eq!(change["value"].get("fields"), has_value.then_some(&fields));
    }
    cluster.close().await;
}
