//! An admin blocks users, and purges their data.

use serde_json::{Value, json};

use super::world::{World, token_of};
use crate::support::{
    nodes::all_equal,
    responses::{expect, send},
};

/// Sends a request such as `GET maps`, which must succeed.
async fn call(world: &World, token: &str, request: &str, body: Value) -> Value {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let mut builder = world.request(0, token, method, &format!("/v1/{path}"));
    if !body.is_null() {
        builder = builder.json(&body);
    }
    let response = send(builder).await;
    let status = response.status();
    let text = response.text().await.expect("a text");
    assert!(status.is_success(), "{request}: {text}");
    serde_json::from_str(&text).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_replicates_outlives_revoke_all_and_can_be_lifted() {
    let world = World::with_nodes(2).await;
    let mut admin = world.first().await;
    let eve = world
        .token(&admin, json!({"role": "read", "collection": "kv"}))
        .await;
    for (blocked, status) in [(false, 200), (true, 401), (false, 200)] {
        call(
            &world,
            &admin,
            "PUT admin/users/block",
            json!({"user": eve["id"], "blocked": blocked}),
        )
        .await;
        admin = token_of(
            &call(
                &world,
                &admin,
                "POST tokens/revoke-all",
                json!({"keep": [eve["id"]]}),
            )
            .await,
        );
        all_equal(&[&world.nodes[0], &world.nodes[1]]).await;
        expect(
            send(world.request(1, &token_of(&eve), "GET", "/v1/kv")).await,
            status,
        )
        .await;
        let report = call(&world, &admin, "GET admin/users", Value::Null).await;
        assert_eq!(report["users"][0]["blocked_at"].is_string(), blocked);
    }
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_closes_a_stream_and_an_idle_redis_connection() {
    let world = World::set(|config| config.redis = "127.0.0.1:0".parse().ok()).await;
    let admin = world.first().await;
    let eve = world
        .token(&admin, json!({"role": "read", "collection": "kv"}))
        .await;
    let mut redis = world.redis(&token_of(&eve)).await;
    let stream = send(world.request(0, &token_of(&eve), "GET", "/v1/watch")).await;
    assert_eq!(stream.status(), 200);
    call(
        &world,
        &admin,
        "PUT admin/users/block",
        json!({"user": eve["id"], "blocked": true}),
    )
    .await;
    call(&world, &admin, "PUT kv/later", json!(1)).await;
    assert!(!stream.text().await.expect("it ends").contains("later"));
    assert_eq!(redis.closed().await, "");
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_leaves_no_value_no_conflict_and_no_hidden_edit_under_its_prefix() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let call = async |request: &str, body| call(&world, &admin, request, body).await;
    for name in ["eve-a", "other"] {
        for (request, body) in [
            ("PUT kv/{}", json!(1)),
            ("PUT contacts/{}", json!({"name": "Ada"})),
            ("PUT maps/{}", json!({"title": "a"})),
            ("POST counters/{}/increment", json!({})),
            ("PUT counters/{}2/tallies/phone", json!({"value": 3})),
            ("PUT sets/{}?ttl=600", json!({"members": ["a"]})),
            ("PUT topics/{}", json!({"retain_count": 9})),
            (
                "POST topics/{}/messages",
                json!({"author": "a", "body": "b"}),
            ),
        ] {
            call(&request.replace("{}", name), body).await;
        }
    }
    let members: Vec<_> = (0..510).map(|number| number.to_string()).collect();
    call("PATCH sets/eve-a", json!({"add": members})).await;
    let now = "2020-01-01T00:00:00Z";
    let edits = ["eve-a", "eve-absent"].map(|key| {
        json!({"id": uuid::Uuid::now_v7(), "at": now, "collection": "maps", "key": key,
            "op": "patch", "patch": {"title": "b"}, "creates": []})
    });
    call("POST merge", json!({"now": now, "edits": edits})).await;
    let conflicts = call("GET conflicts", Value::Null).await;
    assert_eq!(conflicts["items"].as_array().map(Vec::len), Some(2));

    for prefix in ["", "*", "maps:", "eve"] {
        let purge = world.request(0, &admin, "POST", "/v1/admin/users/purge");
        expect(send(purge.json(&json!({"prefix": prefix}))).await, 422).await;
    }
    for deleted in [519, 0] {
        let report = call("POST admin/users/purge", json!({"prefix": "eve-*"})).await;
        assert_eq!(report["deleted"], deleted);
    }
    for list in ["kv", "contacts", "maps", "counters", "sets", "topics"] {
        let text = call(&format!("GET {list}"), Value::Null).await.to_string();
        assert!(text.contains("other") && !text.contains("eve-"), "{text}");
    }
    assert_eq!(call("GET conflicts", Value::Null).await["items"], json!([]));
    world.close().await;
}
