//! Random requests of users on two nodes, while the office writes a read-only field.
//!
//! Each history has its own key, so that all share the nodes and their merges.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Deadline, Origin, Timestamp};
use grapevine_util::codec;
use proptest::{
    collection::vec, prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner,
};
use serde_json::{Value, json};

use super::{actors, set_up};
use crate::support::{
    nodes::{Kind, TestCluster},
    responses::send,
};

const HISTORIES: usize = 40;
const ROUNDS: usize = 2;

#[derive(Clone, Debug)]
enum Request {
    /// The method, the end of the path, and the body.
    Online(&'static str, &'static str, Value),
    /// One write of a batch.
    Batch(Value),
    /// The edit, and the node on which its version was read. Without one, it is invented.
    Offline(Value, Option<usize>),
}

fn fields() -> impl Strategy<Value = Value> {
    select(vec![
        json!({"status": "done"}),
        json!({"status": null, "hours": null}),
        json!({"hours": 1}),
        json!({"hours": 2, "creator": "eve"}),
        json!({"hours": 3, "approved": null}),
        json!({"hours": 4, "approved": {"round": 0}}),
        json!({"approved": {"round": null}}),
        json!({"approved": true}),
    ])
}

fn request() -> impl Strategy<Value = Request> {
    let creates = select(vec![
        Value::Null,
        json!([]),
        json!([[]]),
        json!([["approved"]]),
    ]);
    let edit = prop_oneof![
        1 => Just(json!({"op": "delete"})),
        3 => fields().prop_map(|fields| json!({"op": "put", "fields": fields})),
        3 => (fields(), creates)
            .prop_map(|(patch, paths)| json!({"op": "patch", "patch": patch, "creates": paths})),
    ];
    let write = select(vec![
        json!({"op": "delete"}),
        json!({"op": "patch", "patch": {"status": null}}),
        json!({"op": "patch", "patch": {"approved": null}}),
        json!({"op": "increment", "field": "approved"}),
        json!({"op": "increment", "field": "hours", "ttl": "1h"}),
    ]);
    let with_body = select(vec![("PUT", ""), ("PATCH", ""), ("PUT", "?ttl=1h")]);
    prop_oneof![
        1 => write.prop_map(Request::Batch),
        2 => (with_body, fields())
            .prop_map(|((method, path), body)| Request::Online(method, path, body)),
        4 => (edit, select(vec![None, Some(0), Some(1)]))
            .prop_map(|(edit, source)| Request::Offline(edit, source)),
    ]
}

/// Returns a version that claims all writes of all nodes, and a deadline in `lifetime_ms`.
fn invented_version(cluster: &TestCluster, lifetime_ms: i64) -> Value {
    let replicas = cluster
        .nodes
        .iter()
        .filter_map(|node| node.store().replica());
    let dots: Vec<_> = replicas.map(|id| (Origin::from(id), 1_u64 << 40)).collect();
    let now_ms = cluster.nodes[0].service().local.now_ms();
    let time = Timestamp::from_unix_ms(now_ms + 3_600_000);
    let deadline = Deadline::At(now_ms.saturating_add_signed(lifetime_ms));
    let generation = Some((deadline, time, dots[0].0));
    let empty_lists = [0_u8; 2];
    let bytes = codec::encode_versioned(4, &(dots, empty_lists, generation, time));
    URL_SAFE_NO_PAD
        .encode(bytes.expect("the version is small"))
        .into()
}

#[tokio::test]
async fn an_edit_with_an_invented_version_leaves_its_stamp() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0"]).await;
    let tokens = set_up(&cluster.nodes[0]).await;
    let [_, ann, bob] = actors(&cluster.nodes[0], &tokens);
    let original = json!({"status": "open", "hours": 1});
    let edits = [
        json!({"op": "patch", "patch": {"hours": null}}),
        json!({"op": "patch", "patch": {"hours": 2}}),
        // The value stays the same, but it goes when the invented deadline has passed.
        json!({"op": "patch", "patch": {"hours": 1}}),
        json!({"op": "patch", "patch": {"hours": null, "site": {"floor": 1}}}),
        json!({"op": "put", "fields": {"status": "open"}}),
    ];
    let mut keys = Vec::new();
    for lifetime_ms in [-1_000, 3_600_000] {
        for mut edit in edits.clone() {
            let key = format!("note{:02}", keys.len());
            let path = format!("/v1/maps/{key}");
            ann.call("PUT", &path, original.clone(), 201).await;
            edit["version"] = invented_version(&cluster, lifetime_ms);
            bob.merge(&key, 0, json!([edit])).await;
            keys.push(key);
        }
    }
    for wait in [Duration::ZERO, Duration::from_hours(2)] {
        cluster.advance_clock(wait);
        let mut changed = 0;
        for key in &keys {
            let entry = ann.entry(key).await;
            let mut fields = entry["fields"].as_object().cloned().unwrap_or_default();
            let editor = fields.remove("editor");
            fields.remove("creator");
            if !entry.is_null() && Value::from(fields) != original {
                assert_eq!(editor, Some(json!("bob")), "{key} after {wait:?}: {entry}");
                changed += 1;
            }
        }
        assert!(changed > 0, "the node has accepted some edits");
    }
}

#[tokio::test]
async fn no_requests_of_users_change_or_hide_a_read_only_field() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let tokens = set_up(&cluster.nodes[0]).await;
    let [office, ann, _] = actors(&cluster.nodes[0], &tokens);
    let users = [ann, actors(&cluster.nodes[1], &tokens)[2]];
    let keys: Vec<_> = (0..HISTORIES)
        .map(|index| format!("task{index:04}"))
        .collect();
    // The other records are created while the nodes are apart.
    for key in &keys[HISTORIES / 4..] {
        ann.call(
            "PUT",
            &format!("/v1/maps/{key}"),
            json!({"status": "open"}),
            201,
        )
        .await;
    }
    cluster.sync().await;
    let mut runner = TestRunner::default();
    let mut applied = 0;
    for round in 0..ROUNDS {
        let approval = json!({"round": round});
        for key in &keys {
            let path = format!("/v1/maps/{key}");
            let write = office.request("PATCH", &path, &json!({"approved": approval}));
            assert!(send(write).await.status().is_success());
            let history = vec((0..2_usize, request()), 1..6).new_tree(&mut runner);
            let history = history.expect("no case is rejected").current();
            println!("{key}: {history:?}");
            for (node, request) in history {
                match request {
                    Request::Online(method, suffix, body) => {
                        let request =
                            users[node].request(method, &format!("{path}{suffix}"), &body);
                        let status = send(request).await.status();
                        assert!(status.is_success() || [409, 422].contains(&status.as_u16()));
                    }
                    Request::Batch(mut write) => {
                        write["collection"] = json!("maps");
                        write["key"] = json!(key);
                        let batch = users[node]
                            .call("POST", "/v1/batch", json!({"writes": [write]}), 200)
                            .await;
                        let status = batch["results"][0]["status"].as_u64();
                        assert!(matches!(status, Some(200..300 | 409 | 422)), "{batch}");
                    }
                    Request::Offline(mut edit, source) => {
                        edit["version"] = match source {
                            Some(source) => users[source].entry(key).await["version"].clone(),
                            None => invented_version(&cluster, 3_600_000),
                        };
                        let result = users[node].merge(key, 0, json!([edit])).await;
                        applied += usize::from(source.is_none() && result["status"] == "applied");
                    }
                }
            }
        }
        cluster.sync().await;
        if round + 1 == ROUNDS {
            cluster.advance_clock(Duration::from_hours(2));
        }
        for user in users {
            let page = user.get("/v1/maps?prefix=task&limit=1000").await;
            for (index, key) in keys.iter().enumerate() {
                let entry = &page["items"][index];
                assert_eq!(entry["key"], **key);
                assert_eq!(entry["fields"]["approved"], approval, "{entry}");
                assert!(entry["expires_at"].is_null(), "{entry}");
                assert!(
                    entry["fields"]["creator"]
                        .as_str()
                        .is_some_and(|name| name != "eve")
                );
            }
            let conflicts = user.get("/v1/conflicts?limit=1000").await;
            for conflict in conflicts["items"].as_array().expect("a list") {
                assert!(
                    conflict["field"] == "status" || conflict["field"] == "hours",
                    "{conflict}"
                );
            }
        }
    }
    assert!(applied > 0, "the nodes can read the invented versions");
}
