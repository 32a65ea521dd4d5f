//! Offline edits of records with nested values, and their conflicts.

use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem},
    wait::next_millisecond,
};

const PATH: &str = "/v1/maps/car";

/// A node with one record, and the version that offline clients have read.
struct Record {
    server: TestNode,
    version: Value,
}

impl Record {
    async fn put(fields: Value) -> Self {
        let server = TestNode::start_api().await;
        expect(server.json("PUT", PATH, &fields).await, 201).await;
        let list = expect(server.get("/v1/maps").await, 200).await;
        let version = list["items"][0]["version"].clone();
        Self { server, version }
    }

    async fn get(&self, path: &str) -> Value {
        expect(self.server.get(path).await, 200).await
    }

    /// Sends the edits of one client, and returns the result of the last one.
    async fn merge(&self, mut edits: Vec<Value>) -> Value {
        for edit in &mut edits {
            edit["id"] = json!(Uuid::now_v7());
            edit["at"] = json!(0);
            edit["collection"] = json!("maps");
            edit["key"] = json!("car");
            edit["version"] = self.version.clone();
        }
        next_millisecond().await;
        let body = json!({"now": 0, "edits": edits});
        let response = self.server.json("POST", "/v1/merge", &body).await;
        expect(response, 200).await["results"][edits.len() - 1].take()
    }

    /// Returns the path and the value of each conflict.
    async fn conflicts(&self) -> Value {
        let page = self.get("/v1/conflicts?prefix=ca").await;
        let items = page["items"].as_array().expect("a list");
        items
            .iter()
            .map(|item| json!([item["path"], item["value"]]))
            .collect()
    }

    /// Settles the first conflict, and returns the fields.
    async fn settle(&self, action: &str) -> Value {
        let page = self.get(&format!("{PATH}/conflicts")).await;
        let id = page["items"][0]["id"].as_str().expect("an id");
        let path = format!("{PATH}/conflicts/{id}/{action}");
        let response = self.server.json("POST", &path, &json!({})).await;
        expect(response, 200).await
    }
}

#[tokio::test]
async fn all_ticks_of_two_offline_clients_stay() {
    let tick = |name: &str| json!({"op": "patch", "patch": {"checks": {name: true}}});
    for checks in [Value::Null, json!({"brakes": false, "horn": false})] {
        let record = Record::put(json!({"title": "Van", "checks": checks})).await;
        record.merge(vec![tick("horn")]).await;
        record
            .merge(["brakes", "lights", "tyres"].map(tick).into())
            .await;
        let expected = json!({"brakes": true, "horn": true, "lights": true, "tyres": true});
        assert_eq!(record.get(PATH).await["checks"], expected);
        assert_eq!(record.conflicts().await, json!([]));
    }
}

#[tokio::test]
async fn an_edit_of_a_deleted_record_is_a_conflict_and_its_client_is_told() {
    let record = Record::put(json!({"title": "Van", "done": false})).await;
    let position = record.get("/v1/changes").await["token"].take();
    record.server.delete(PATH).await;
    let patch = json!({"checks": {"horn": true}, "done": true});
    let edit = json!({"op": "patch", "patch": patch, "creates": [["checks"]]});
    let result = record.merge(vec![edit]).await;
    assert_eq!(result["status"], "applied");
    assert_eq!(result["deleted"], true);
    assert_eq!(result["later"][0]["path"], json!(["checks", "horn"]));
    expect_problem(record.server.get(PATH).await, 404, None).await;
    let since = position.as_str().expect("a position");
    let changes = record.get(&format!("/v1/changes?since={since}")).await;
    let change = json!({"collection": "maps", "key": "car", "deleted": true, "conflicts": 2});
    assert_eq!(changes["items"], json!([change]));

    record.server.delete(PATH).await;
    let both = json!([[["checks", "horn"], true], [["done"], true]]);
    assert_eq!(record.conflicts().await, both);
    assert_eq!(record.settle("dismiss").await, json!({}));
    assert_eq!(record.conflicts().await, json!([both[1]]));
    assert_eq!(record.settle("choose").await, json!({"done": true}));
    assert_eq!(record.conflicts().await, json!([]));
}

#[tokio::test]
async fn an_offline_put_outlives_a_delete_and_replaces_what_it_had_read() {
    for is_deleted in [false, true] {
        let record = Record::put(json!({"title": "Van", "checks": {"horn": true}})).await;
        if is_deleted {
            record.server.delete(PATH).await;
        }
        let put = json!({"op": "put", "fields": {"checks": {"a": 1, "b": 2}}});
        let patch = json!({"op": "patch", "patch": {"checks": {"a": null}}, "creates": []});
        record.merge(vec![put, patch]).await;
        assert_eq!(record.get(PATH).await, json!({"checks": {"b": 2}}));
        assert_eq!(record.conflicts().await, json!([]));
    }
}

#[tokio::test]
async fn a_patch_stores_whole_objects_and_nulls_with_replace() {
    let record = Record::put(json!({"a": {"state": {"Lent": 1}, "zip": 2}})).await;
    let patch = json!({"a": {"state": {"$replace": {"Lost": null}}}, "to": {"$replace": null}});
    let patched = record.server.json("PATCH", PATH, &patch).await;
    let expected = json!({"a": {"state": {"Lost": null}, "zip": 2}, "to": null});
    assert_eq!(expect(patched, 200).await, expected);
}
