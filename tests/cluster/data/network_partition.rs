//! Writes on both sides of a network partition, and what all nodes show afterwards.

use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::support::nodes::{Kind, TestCluster, TestNode};

async fn send(at: &TestNode, method: &str, path: &str, body: String) -> String {
    let response = at.request(method, path).body(body).send().await;
    let response = response.expect("the node answers");
    let status = response.status();
    let text = response.text().await.expect("the response is text");
    assert!(status.is_success(), "{method} {path}: {status} {text}");
    text
}

async fn add(at: &TestNode, key: &str, by: i64) {
    let path = format!("/v1/kv/{key}/increment");
    send(at, "POST", &path, json!({"by": by}).to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_number_stands_and_every_count_that_it_had_not_seen_is_added() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob", "cat"]).await;
    let [ann, bob, cat] = &cluster.nodes[..] else {
        panic!("there are three nodes");
    };
    add(ann, "known", 5).await;
    cluster.settle().await;
    cluster.isolate(0);
    cluster.isolate(1);
    for key in ["known", "new"] {
        add(bob, key, 3).await;
        send(ann, "PUT", &format!("/v1/kv/{key}"), "100".to_owned()).await;
        add(cat, key, 20).await;
        add(ann, key, 1).await;
    }
    cluster.heal();
    cluster.settle().await;
    for node in [ann, bob, cat] {
        for key in ["known", "new"] {
            let actual = send(node, "GET", &format!("/v1/kv/{key}"), String::new()).await;
            assert_eq!(actual, "124", "{key} on {}", node.name());
        }
    }
    // A deletion takes everything with it that its node had seen.
    let deleted = ann.request("DELETE", "/v1/kv/known").send().await;
    assert_eq!(
        deleted.expect("the node answers").status(),
        StatusCode::NO_CONTENT
    );
    add(ann, "known", 2).await;
    cluster.settle().await;
    assert_eq!(send(bob, "GET", "/v1/kv/known", String::new()).await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_change_fields_and_count_and_add_members() {
    let cluster = TestCluster::with_nodes(Kind::InMemory, &["ann", "bob"]).await;
    let [ann, bob] = &cluster.nodes[..] else {
        panic!("there are two nodes");
    };
    let patch = async |at: &TestNode, fields: Value| {
        send(at, "PATCH", "/v1/maps/ada", fields.to_string()).await;
    };
    let members = async |at: &TestNode, what: &str, members: Value| {
        let body = json!({ what: members }).to_string();
        send(at, "PATCH", "/v1/sets/online", body).await;
    };
    let get = async |at: &TestNode, path: &str| -> Value {
        let text = send(at, "GET", path, String::new()).await;
        serde_json::from_str(&text).expect("the response is JSON")
    };
    patch(ann, json!({"theme": "dark", "visits": 5})).await;
    members(ann, "add", json!(["x", "y"])).await;
    cluster.settle().await;
    cluster.cut(0, 1);
    for (node, by) in [(ann, 2), (bob, 3)] {
        let count = json!({"writes": [
            {"collection": "maps", "key": "ada", "op": "increment", "field": "visits", "by": by},
        ]});
        send(node, "POST", "/v1/batch", count.to_string()).await;
    }
    patch(ann, json!({"theme": "light"})).await;
    patch(bob, json!({"lang": "vi"})).await;
    members(ann, "remove", json!(["x", "y"])).await;
    members(bob, "add", json!(["x", "z"])).await;
    cluster.heal();
    cluster.settle().await;
    for node in [ann, bob] {
        let map = json!({"theme": "light", "lang": "vi", "visits": 10});
        assert_eq!(get(node, "/v1/maps/ada").await, map);
        let listed = get(node, "/v1/sets/online/members").await;
        assert_eq!(listed["items"], json!(["x", "z"]));
        let set = json!({"key": "online", "size": 2});
        assert_eq!(get(node, "/v1/sets/online").await, set);
    }
}
