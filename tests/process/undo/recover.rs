//! `grapevine recover` in a cluster of two nodes.

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    cluster::{all_agree, clients, joined},
    program::{json_of, text, text_of},
};

/// More than one chunk.
const KEYS: usize = 1_100;

fn totals(node: &str, file: &str) -> Value {
    let totals = json_of(node, &["recover", file]).pop();
    totals.expect("the last line has the totals")
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_recovery_reaches_all_nodes_and_a_second_one_on_another_node_changes_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = joined(directory.path(), &["ann", "bob"]).await;
    let clients = clients(&nodes);
    let [ann, bob] = [nodes[0].url(), nodes[1].url()];
    let write_all = async |write: fn(String) -> Value| {
        let writes: Vec<Value> = (0..KEYS).map(|key| write(key.to_string())).collect();
        for writes in writes.chunks(500) {
            let body = Some(json!({ "writes": writes }));
            let response = clients[0].json(Method::POST, "/v1/batch", body).await;
            response.expect("the batch is acknowledged");
        }
    };
    write_all(|key| json!({"collection": "kv", "op": "put", "key": key, "text": "x"})).await;
    for client in &clients {
        client.increment("orders", 6).await.expect("it counts");
    }
    all_agree(&clients).await;
    let file = directory.path().join("backup");
    text_of(&ann, &["backup", "-o", text(&file)]);
    write_all(|key| json!({"collection": "kv", "op": "delete", "key": key})).await;
    text_of(&ann, &["counter", "delete", "orders"]);
    all_agree(&clients).await;

    assert_eq!(totals(&bob, text(&file))["recovered"], KEYS + 1);
    all_agree(&clients).await;
    let nothing =
        json!({"recovered": 0, "overwritten": 0, "unchanged": KEYS + 1, "kept": 0, "skipped": 0});
    assert_eq!(totals(&ann, text(&file)), nothing);
    assert_eq!(clients[0].counter("orders").await.expect("it is read"), 12);
}
