//! Sets of members.

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{NO_CONTENT, expect, expect_problem},
};

async fn change(server: &TestNode, what: &str, members: Value, status: u16) -> Value {
    let patch = json!({ what: members });
    let changed = server.json("PATCH", "/v1/sets/users%2Fonline", &patch);
    expect(changed.await, status).await["changed"].clone()
}

#[tokio::test]
async fn members_are_added_listed_and_removed() {
    let server = TestNode::start_api().await;
    let bytes = json!({"$base64": "/wA="});
    let long = "x".repeat(2_000);
    let members = json!(["ada", "a/b", bytes, long, "ada"]);
    assert_eq!(change(&server, "add", members, 201).await, 4);
    assert_eq!(change(&server, "add", json!(["ada", "bob"]), 200).await, 1);
    let size =
        async || expect(server.get("/v1/sets/users%2Fonline").await, 200).await["size"].clone();
    assert_eq!(size().await, 5);
    let mut listed: Vec<Value> = Vec::new();
    let mut next = String::new();
    loop {
        let page = server
            .get(&format!("/v1/sets/users%2Fonline/members?limit=2{next}"))
            .await;
        let page = expect(page, 200).await;
        listed.extend(page["items"].as_array().expect("a list").clone());
        match page["next"].as_str() {
            Some(cursor) => next = format!("&cursor={cursor}"),
            None => break,
        }
    }
    assert_eq!(listed.len(), 5);
    for member in [json!("ada"), json!("a/b"), json!("bob"), bytes, json!(long)] {
        assert!(listed.contains(&member), "{member}");
    }
    let has = async |member: &str| {
        let path = format!("/v1/sets/users%2Fonline/members/{member}");
        server.get(&path).await.status().as_u16()
    };
    assert_eq!((has("a%2Fb").await, has("cat").await), (200, 404));
    assert_eq!(
        change(&server, "remove", json!(["ada", "cat"]), 200).await,
        1
    );
    assert_eq!((has("ada").await, size().await), (404, json!(4)));
    let sets = expect(server.get("/v1/sets?prefix=users/").await, 200).await;
    assert_eq!(sets["items"], json!([{"key": "users/online", "size": 4}]));
    let changes = expect(server.get("/v1/changes").await, 200).await;
    let changes = changes["items"].as_array().expect("a list");
    let of_bob = changes
        .iter()
        .find(|change| change["value"]["member"] == "bob");
    let of_bob = of_bob.expect("the addition of bob");
    assert_eq!(
        (&of_bob["collection"], &of_bob["key"], &of_bob["deleted"]),
        (&json!("sets"), &json!("users/online"), &json!(false))
    );
    // An offline client removes what it has read.
    let remove = async |version: &Value| {
        let edit = json!({"id": uuid::Uuid::now_v7(), "at": 0, "collection": "sets", "key": "users/online",
            "op": "patch", "patch": {"remove": ["bob"]}, "version": version});
        let body = json!({"now": 0, "edits": [edit]});
        let sent = server.json("POST", "/v1/merge", &body).await;
        expect(sent, 200).await["results"][0]["status"].clone()
    };
    assert_eq!(
        (remove(&json!(null)).await, has("bob").await),
        (json!("rejected"), 200)
    );
    let version = &of_bob["value"]["version"];
    assert_eq!(
        (remove(version).await, has("bob").await),
        (json!("applied"), 404)
    );
    assert_eq!(
        server.delete("/v1/sets/users%2Fonline").await.status(),
        NO_CONTENT
    );
    expect_problem(server.get("/v1/sets/users%2Fonline").await, 404, None).await;
    assert_eq!(
        expect(server.get("/v1/sets").await, 200).await["items"],
        json!([])
    );
}

#[tokio::test]
async fn invalid_sets_and_members_are_refused() {
    let server = TestNode::start_api().await;
    for members in [
        json!([]),
        json!([7]),
        json!(["x".repeat(65_537)]),
        json!([{"$base64": "?"}]),
    ] {
        let refused = server
            .json("PUT", "/v1/sets/s", &json!({"members": members}))
            .await;
        expect_problem(refused, 422, Some("members")).await;
    }
    expect_problem(server.get("/v1/sets/a%00b").await, 400, Some("key")).await;
}
