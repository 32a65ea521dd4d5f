//! Invariant 39: invented versions, session tokens, positions and times harm no later write.

mod inputs;

use std::time::Duration;

use grapevine_crdt::raw::{Deadline, Origin, ReplicaId, Timestamp};
use grapevine_model::SessionToken;
use grapevine_util::clock::{SystemClock, WallClock};
use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};
use serde_json::{Value, json};
use uuid::Builder;

use self::inputs::{DAY_MS, Invention};
use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::{body, expect, send},
};

/// Starts nodes that sync only on demand, and never wait. The clock of the first is 30 s ahead.
async fn start() -> TestCluster {
    TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await
}

fn replica(node: &TestNode) -> ReplicaId {
    node.store().replica().expect("the node has written")
}

/// Returns the body of a merge with one edit, which was made `age_ms` ago.
fn merge_body(mut edit: Value, age_ms: i64) -> Value {
    edit["id"] = json!(Builder::from_random_bytes(rand::random()).into_uuid());
    edit["at"] = json!(0);
    json!({"now": age_ms, "edits": [edit]})
}

/// Returns the version in the result of an edit that must be applied.
async fn merge(node: &TestNode, edit: Value, age_ms: i64) -> Value {
    let response = node
        .json("POST", "/v1/merge", &merge_body(edit, age_ms))
        .await;
    let result = &expect(response, 200).await["results"][0];
    assert_eq!(result["status"], "applied");
    result["version"].clone()
}

fn removal(version: &Value) -> Value {
    json!({"collection": "maps", "key": "k", "op": "delete", "version": version})
}

/// Syncs, and returns what all nodes show at `path`.
async fn read(cluster: &TestCluster, path: &str) -> Value {
    cluster.sync().await;
    let value = body(cluster.nodes[0].get(path).await).await;
    assert_eq!(body(cluster.nodes[1].get(path).await).await, value);
    value
}

/// Sends all invented inputs for the items `key`.
async fn attack(node: &TestNode, key: &str, invention: &Invention, replicas: &[ReplicaId]) {
    let version = invention.version(replicas);
    let edits = if invention.removes {
        [
            json!({"op": "delete"}),
            json!({"op": "delete"}),
            json!({"op": "delete"}),
            json!({"op": "patch", "patch": {"remove": ["m"]}}),
        ]
    } else {
        let patch = json!({"op": "patch", "patch": {"name": "Eve"}});
        [
            json!({"op": "put", "text": "0"}),
            patch.clone(),
            patch,
            json!({"op": "patch", "patch": {"add": ["m"]}}),
        ]
    };
    let mut requests = Vec::new();
    for (collection, mut edit) in ["kv", "maps", "contacts", "sets"].into_iter().zip(edits) {
        edit["collection"] = json!(collection);
        edit["key"] = json!(key);
        edit["version"] = json!(version);
        requests.push(
            node.request("POST", "/v1/merge")
                .json(&merge_body(edit, invention.age_ms)),
        );
    }
    let put = node.request("PUT", "/v1/kv/own");
    requests.push(put.header("grapevine-token", invention.session(replicas)));
    let position = invention.position(replicas[0]);
    requests.push(node.request("GET", &format!("/v1/changes?since={position}")));
    for request in requests {
        let response = send(request).await;
        let status = response.status().as_u16();
        let text = response.text().await.expect("the response is text");
        assert!(
            [200, 201, 204, 410, 503].contains(&status),
            "{status}: {text}"
        );
        assert!(!text.contains("version must be"), "{text}");
    }
}

async fn write_items(node: &TestNode, key: &str, name: &str) {
    let record = json!({"name": name}).to_string();
    for (method, path, body) in [
        ("PUT", format!("/v1/kv/{key}"), "7"),
        ("POST", format!("/v1/kv/{key}/increment"), ""),
        ("PUT", format!("/v1/maps/{key}"), &record),
        ("PUT", format!("/v1/contacts/{key}"), &record),
        ("PATCH", format!("/v1/sets/{key}"), r#"{"add": ["m"]}"#),
    ] {
        node.write(method, &path, body).await;
    }
}

/// Writes, attacks and writes again in `count` cases, each time through any of the two `nodes`.
async fn check_later_writes(nodes: &[TestNode], count: usize, sync: impl AsyncFn()) {
    let replicas: Vec<_> = nodes.iter().map(replica).collect();
    let cases = (
        Invention::strategy(),
        prop::sample::subsequence(replicas.clone(), 1..=2),
        [0..2_usize, 0..2, 0..2],
    );
    let cases = prop::collection::vec(cases, count).new_tree(&mut TestRunner::default());
    let mut cases = cases.expect("no case is rejected").current();
    for target in 0..2 {
        cases.push((Invention::far_future(), replicas.clone(), [0, target, 1]));
    }
    let keys = || (0_u32..).map(|index| format!("k{index}"));
    for (key, (_, _, [first, ..])) in keys().zip(&cases) {
        write_items(&nodes[*first], &key, "Ann").await;
    }
    sync().await;
    for (key, (invention, replicas, [_, target, _])) in keys().zip(&cases) {
        attack(&nodes[*target], &key, invention, replicas).await;
    }
    sync().await;
    for (key, (_, _, [.., later])) in keys().zip(&cases) {
        write_items(&nodes[*later], &key, "Bob").await;
    }
    sync().await;
    for (key, case) in keys().zip(&cases) {
        for node in nodes {
            let get = async |name: &str| body(node.get(&format!("/v1/{name}/{key}")).await).await;
            assert_eq!(get("kv").await, 8, "{case:?}");
            assert_eq!(get("maps").await, json!({"name": "Bob"}), "{case:?}");
            assert_eq!(get("contacts").await["name"], "Bob", "{case:?}");
            assert_eq!(get("sets").await["size"], 1, "{case:?}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_later_write_is_visible_on_all_nodes_whatever_a_client_has_invented() {
    let cluster = start().await;
    check_later_writes(&cluster.nodes, 32, async || cluster.sync().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_later_write_is_visible_with_a_layout_whatever_a_client_has_invented() {
    let site = TestCluster::new();
    let mut config = site.config("gateway", &[]);
    config.token_wait_ms = 1;
    let gateway = TestNode::start(config).secret().sharded(2, 1).await;
    check_later_writes(&gateway.replicas, 8, async || {}).await;
    gateway.shutdown().await;
}

#[tokio::test]
async fn the_later_increments_of_a_disconnected_node_stay() {
    let cluster = start().await;
    let away = &cluster.nodes[0];
    away.write("POST", "/v1/kv/k/increment", "").await;
    cluster.sync().await;
    let invention = Invention::increments(4);
    attack(&cluster.nodes[1], "k", &invention, &[replica(away)]).await;
    for _ in 0..5 {
        away.write("POST", "/v1/kv/k/increment", "").await;
    }
    assert_eq!(read(&cluster, "/v1/kv/k").await, 5);
}

#[tokio::test]
async fn an_older_offline_edit_that_reaches_a_disconnected_node_later_stays() {
    let cluster = start().await;
    let away = &cluster.nodes[0];
    let mut version = json!(Invention::far_future().version(&[replica(away)]));
    // The version in a result must not make the invented numbers trusted.
    for _ in 0..2 {
        let patch = json!({"collection": "maps", "key": "k", "op": "patch",
            "patch": {"a": null, "b": 2}, "version": version});
        version = merge(&cluster.nodes[1], patch, 0).await;
    }
    let put = json!({"collection": "maps", "key": "k", "op": "put", "fields": {"a": 1}});
    merge(away, put, 60_000).await;
    assert_eq!(read(&cluster, "/v1/maps/k").await, json!({"a": 1, "b": 2}));
}

#[tokio::test]
async fn the_removal_of_a_contact_covers_no_later_write() {
    let cluster = start().await;
    let path = "/v1/contacts/k";
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    second.write("PUT", path, r#"{"name": "Ann"}"#).await;
    // Only a causal context names the first node afterwards.
    for node in [first, second] {
        cluster.sync().await;
        let change = json!({"name": node.name()});
        expect(node.json("PATCH", path, &change).await, 200).await;
    }
    attack(second, "k", &Invention::far_future(), &[replica(first)]).await;
    second.write("DELETE", path, "").await;
    cluster.sync().await;
    first.write("PUT", path, r#"{"name": "Bob"}"#).await;
    assert_eq!(read(&cluster, path).await["name"], "Bob");
}

#[tokio::test]
async fn generations_from_the_future_give_no_deadline_to_later_writes() {
    let cluster = start().await;
    let node = &cluster.nodes[0];
    for days in 0..12 {
        let time = Timestamp::from_unix_ms(SystemClock.unix_ms() + days * DAY_MS);
        let version = inputs::with_generation((Deadline::Never, time, Origin::from(replica(node))));
        let patch = json!({"collection": "maps", "key": "k", "op": "patch", "patch": {"a": 0}, "version": version});
        merge(node, patch, 0).await;
        node.write("PATCH", "/v1/maps/k?ttl=900", "{}").await;
        node.write("DELETE", "/v1/maps/k", "").await;
    }
    node.write("PUT", "/v1/maps/k", r#"{"a": 1}"#).await;
    cluster.advance_clock(Duration::from_millis(DAY_MS));
    assert_eq!(read(&cluster, "/v1/maps/k").await, json!({"a": 1}));
}

#[tokio::test]
async fn an_honest_removal_cancels_writes_that_arrive_later_even_after_many_invented_ones() {
    let cluster = start().await;
    let fast = &cluster.nodes[0];
    let slow = &cluster.nodes[1];
    let unknown = ReplicaId::from_bytes([9; 16]);
    let invented = removal(&json!(Invention::far_future().version(&[unknown])));
    for _ in 0..64 {
        let request = merge_body(invented.clone(), 0);
        expect(slow.json("POST", "/v1/merge", &request).await, 200).await;
    }
    fast.write("PUT", "/v1/maps/k", r#"{"a": 1}"#).await;
    let list = body(fast.get("/v1/maps").await).await;
    merge(slow, removal(&list["items"][0]["version"]), 0).await;
    cluster.sync().await;
    for node in &cluster.nodes {
        expect(node.get("/v1/maps/k").await, 404).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_token_of_a_limited_client_moves_no_clock_in_a_sharded_cluster() {
    let site = TestCluster::new();
    let gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    let create = async |request: reqwest::RequestBuilder| {
        let created = expect(send(request).await, 201).await;
        created["token"].as_str().expect("a token").to_owned()
    };
    let admin = create(gateway.request("POST", "/v1/tokens/first")).await;
    let draft = json!({"role": "write", "collection": "kv", "prefix": "eve*"});
    let eve = create(
        gateway
            .request("POST", "/v1/tokens")
            .bearer_auth(admin)
            .json(&draft),
    )
    .await;
    for (concern, lead_ms) in [("1", 59_000), ("any", 59_000), ("any", DAY_MS)] {
        let mut session = SessionToken::default();
        session.observe(Timestamp::from_unix_ms(SystemClock.unix_ms() + lead_ms));
        let put = gateway.request("PUT", "/v1/kv/eve").bearer_auth(&eve);
        let put = put.header("grapevine-write-concern", concern);
        let status = send(put.header("grapevine-token", session.to_text()))
            .await
            .status();
        assert!(!status.is_client_error(), "{status}");
        for node in [&gateway, &gateway.replicas[0]] {
            assert!(node.store().clock().unix_ms() < SystemClock.unix_ms() + 1_000);
        }
    }
    gateway.shutdown().await;
}
