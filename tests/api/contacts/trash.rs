//! The trash: deleted contacts are listed, found and restored.

use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem},
    wait::next_millisecond,
};

async fn put(server: &TestNode, id: &str, contact: Value) -> Value {
    let path = format!("/v1/contacts/{id}");
    expect(server.json("PUT", &path, &contact).await, 201).await
}

async fn get(server: &TestNode, id: &str) -> Value {
    expect(server.get(&format!("/v1/contacts/{id}")).await, 200).await
}

/// Deletes a contact, and returns the time of the deletion. Later deletions have later times.
async fn delete(server: &TestNode, id: &str) -> String {
    expect(server.delete(&format!("/v1/contacts/{id}")).await, 204).await;
    let at = trash(server, "").await["items"][0]["deleted_at"].clone();
    next_millisecond().await;
    at.as_str().expect("a time").to_owned()
}

async fn trash(server: &TestNode, query: &str) -> Value {
    expect(server.get(&format!("/v1/trash?{query}")).await, 200).await
}

async fn ids(server: &TestNode, query: &str) -> Vec<Value> {
    let page = trash(server, query).await;
    let items = page["items"].as_array().expect("a list");
    items.iter().map(|entry| entry["id"].clone()).collect()
}

async fn restore(server: &TestNode, body: Value) -> Value {
    expect(server.json("POST", "/v1/trash/restore", &body).await, 200).await
}

async fn send_offline(server: &TestNode, mut edit: Value) {
    let now = humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string();
    edit["id"] = json!(Uuid::now_v7());
    edit["collection"] = json!("contacts");
    let body = json!({"now": now, "edits": [edit]});
    expect(server.json("POST", "/v1/merge", &body).await, 200).await;
}

#[tokio::test]
async fn the_trash_lists_and_finds_deleted_contacts_the_latest_first() {
    let server = TestNode::start_api().await;
    let ida = json!({"name": "Ida Hölm", "phones": [{"number": "+46 8 555 0100"}]});
    put(&server, "ida", ida).await;
    for id in ["bo", "cy", "stays"] {
        put(&server, id, json!({"name": id})).await;
    }
    delete(&server, "bo").await;
    let since = delete(&server, "ida").await;
    delete(&server, "cy").await;
    assert_eq!(ids(&server, "").await, ["cy", "ida", "bo"]);
    assert_eq!(ids(&server, &format!("since={since}")).await, ["cy", "ida"]);
    assert_eq!(ids(&server, "q=holm+id").await, ["ida"]);
    assert_eq!(ids(&server, "q=468555").await, ["ida"]);
    assert_eq!(ids(&server, "q=stays").await, [] as [serde_json::Value; 0]);
    let first = trash(&server, "limit=2").await;
    assert_eq!(first["items"][1]["name"], "Ida Hölm");
    assert_eq!(
        first["items"][1]["contact"]["phones"][0]["number"],
        "+46 8 555 0100"
    );
    assert!(
        first["retention_s"].as_u64() >= Some(30 * 86_400),
        "{first}"
    );
    let next = first["next"].as_str().expect("there is a second page");
    assert_eq!(ids(&server, &format!("cursor={next}")).await, ["bo"]);
    expect_problem(
        server.get("/v1/trash?since=monday").await,
        400,
        Some("since"),
    )
    .await;
    server.shutdown().await;
}

#[tokio::test]
async fn a_restore_since_a_time_leaves_earlier_deletions_and_merged_contacts() {
    let server = TestNode::start_api().await;
    for id in ["old", "twin", "cy"] {
        put(&server, id, json!({"name": id})).await;
    }
    put(&server, "ida", json!({"name": "Ida", "groups": ["choir"]})).await;
    delete(&server, "old").await;
    let since = delete(&server, "cy").await;
    let merge = server
        .json("POST", "/v1/contacts/ida/merge/twin", &json!({}))
        .await;
    let mut before = expect(merge, 200).await;
    delete(&server, "ida").await;
    let result = restore(&server, json!({"since": since})).await;
    assert_eq!(result, json!({"contacts": 2, "groups": 0, "next": null}));
    let after = get(&server, "ida").await;
    before["version"] = after["version"].clone();
    assert_eq!(after, before);
    assert_eq!(ids(&server, "").await, ["twin", "old"]);
    assert_eq!(trash(&server, "").await["items"][0]["merged_into"], "ida");
    assert_eq!(
        restore(&server, json!({"since": since})).await["contacts"],
        0
    );
    // A second deletion replaces the time of the first.
    let again = delete(&server, "cy").await;
    assert!(again > since);
    assert_eq!(ids(&server, "").await, ["cy", "twin", "old"]);
    server.shutdown().await;
}

#[tokio::test]
async fn a_restore_by_ids_is_refused_as_a_whole_if_one_is_unknown() {
    let server = TestNode::start_api().await;
    for id in ["bo", "cy"] {
        put(&server, id, json!({"name": id})).await;
    }
    delete(&server, "bo").await;
    for (body, status, field) in [
        (json!({"ids": ["bo", "nobody"]}), 404, None),
        (json!({}), 400, Some("body")),
    ] {
        let response = server.json("POST", "/v1/trash/restore", &body).await;
        expect_problem(response, status, field).await;
    }
    assert_eq!(
        restore(&server, json!({"ids": ["bo", "cy"]})).await["contacts"],
        1
    );
    assert_eq!(get(&server, "bo").await["revived"], false);
    server.shutdown().await;
}

#[tokio::test]
async fn an_offline_deletion_is_in_the_trash_from_its_arrival() {
    let server = TestNode::start_api().await;
    let ida = put(&server, "ida", json!({"name": "Ida"})).await;
    put(&server, "bo", json!({"name": "Bo"})).await;
    let since = delete(&server, "bo").await;
    let edit =
        json!({"key": "ida", "op": "delete", "version": ida["version"], "at": ida["updated_at"]});
    send_offline(&server, edit).await;
    assert_eq!(ids(&server, &format!("since={since}")).await, ["ida", "bo"]);
    server.shutdown().await;
}

#[tokio::test]
async fn an_edit_that_missed_the_deletion_and_the_restore_is_shown() {
    let server = TestNode::start_api().await;
    let ida = put(&server, "ida", json!({"name": "Ida", "title": "Cook"})).await;
    put(&server, "bo", json!({"name": "Bo"})).await;
    delete(&server, "bo").await;
    let at = delete(&server, "ida").await;
    restore(&server, json!({"ids": ["ida"]})).await;
    let edit = json!({
        "key": "ida", "op": "patch", "patch": {"title": "Chef"}, "version": ida["version"], "at": at
    });
    send_offline(&server, edit).await;
    assert_eq!(get(&server, "ida").await["title"], "Chef");
    server.shutdown().await;
}
