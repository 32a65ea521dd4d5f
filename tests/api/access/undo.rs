//! Invariant 33: an admin can undo what any token did. `docs/operations/lock-out.md` has the list.

use serde_json::{Value, json};

use super::world::{World, token_of};
use crate::support::{
    redis::RedisClient,
    responses::{expect, send},
    wait::eventually,
};

/// A node, and the tokens of an admin and of a writer.
async fn start() -> (World, String, String) {
    let world = World::set(|config| config.redis = "127.0.0.1:0".parse().ok()).await;
    let admin = world.first().await;
    let writer = token_of(&world.token(&admin, json!({"role": "write"})).await);
    (world, admin, writer)
}

impl World {
    /// Sends a request such as `GET /v1/kv`, and checks its status.
    async fn call(&self, token: &str, line: &str, body: Value, status: u16) -> Value {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let mut request = self.request(0, token, method, path);
        if !body.is_null() {
            request = request.json(&body);
        }
        expect(send(request).await, status).await
    }

    pub(super) async fn redis(&self, token: &str) -> RedisClient {
        let mut client = RedisClient::connect(self.nodes[0].redis_addr().expect("it is set")).await;
        assert_eq!(client.request(&format!("AUTH {token}")).await, "+OK\r\n");
        client
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_releases_a_lease_and_unbinds_its_keys_for_every_protocol() {
    let (world, admin, writer) = start().await;
    world
        .call(
            &admin,
            "PUT /v1/cluster/voters",
            json!({"voters": ["alone"]}),
            200,
        )
        .await;
    let holder = json!({"holder": "worker", "ttl": 3_600});
    let lease = world
        .call(&writer, "POST /v1/leases/job/acquire", holder.clone(), 200)
        .await;
    let fenced = |method, path| {
        let request = world
            .request(0, &writer, method, path)
            .header("grapevine-lease", "job");
        request.header("grapevine-fencing-token", lease["token"].to_string())
    };
    expect(send(fenced("PUT", "/v1/kv/eve/a").body("7")).await, 204).await;
    let purge = json!({"prefix": "eve/"});
    world
        .call(&admin, "POST /v1/admin/users/purge", purge, 200)
        .await;
    assert_eq!(world.status(&admin, "GET", "/v1/kv/eve/a").await, 404);
    // More keys than a page of a list has.
    let put = |number: u32| json!({"collection": "kv", "op": "put", "key": number.to_string(), "text": "7"});
    let puts: Vec<_> = (0..1_000).map(put).collect();
    expect(
        send(fenced("POST", "/v1/batch").json(&json!({"writes": puts}))).await,
        200,
    )
    .await;
    expect(
        send(fenced("PUT", "/v1/kv/short?ttl=900").body("7")).await,
        204,
    )
    .await;
    expect(
        send(fenced("PUT", "/v1/maps/job").json(&json!({"a": 1, "b": 2}))).await,
        201,
    )
    .await;

    world
        .call(
            &admin,
            "POST /v1/leases/job/release",
            json!({"token": lease["token"]}),
            204,
        )
        .await;
    world.call(&admin, "POST /v1/unbind", json!({}), 422).await;
    let report = world
        .call(&admin, "POST /v1/unbind", json!({"reset": "job"}), 200)
        .await;
    assert_eq!(report["count"], 1_002);
    expect(send(fenced("PUT", "/v1/kv/0")).await, 409).await;

    let mut redis = world.redis(&writer).await;
    for (command, reply) in [
        ("INCR 999", 8),
        ("PERSIST short", 1),
        ("DEL 0", 1),
        ("HDEL job a", 1),
    ] {
        assert_eq!(
            redis.request(command).await,
            format!(":{reply}\r\n"),
            "{command}"
        );
    }
    let edit = json!({
        "id": "01990000-0000-7000-8000-000000000001", "at": 0,
        "collection": "maps", "key": "job", "op": "patch", "patch": {"c": 3},
    });
    world
        .call(
            &writer,
            "POST /v1/merge",
            json!({"now": 0, "edits": [edit]}),
            200,
        )
        .await;
    assert_eq!(
        world
            .call(&writer, "GET /v1/maps/job", Value::Null, 200)
            .await,
        json!({"b": 2, "c": 3})
    );
    world
        .call(&admin, "POST /v1/leases/job/acquire", holder, 200)
        .await;
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_purges_external_counts_and_idempotency_keys() {
    let (world, admin, writer) = start().await;
    let tally = |value: u64| {
        world.call(
            &writer,
            "PUT /v1/counters/sold/tallies/till",
            json!({"value": value}),
            200,
        )
    };
    let count = |key: &'static str, by: u64| {
        let request = world.request(0, &writer, "POST", "/v1/counters/sold/increment");
        send(
            request
                .header("idempotency-key", key)
                .json(&json!({"by": by})),
        )
    };
    tally(u64::MAX).await;
    world
        .call(&admin, "DELETE /v1/counters/sold", Value::Null, 204)
        .await;
    expect(count("order-1", u64::MAX).await, 200).await;
    world
        .call(&admin, "DELETE /v1/counters/sold", Value::Null, 204)
        .await;
    expect(count("order-1", 2).await, 409).await;

    world
        .call(&admin, "POST /v1/counters/sold/purge", Value::Null, 204)
        .await;
    assert_eq!(
        world
            .call(&admin, "GET /v1/counters", Value::Null, 200)
            .await["items"],
        json!([])
    );
    tally(40).await;
    assert_eq!(expect(count("order-1", 2).await, 200).await["value"], 42);
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_frees_a_name_that_a_token_has_taken() {
    let (world, admin, _) = start().await;
    let token = world.limited(&admin, "write", "kv", "").await;
    world.call(&token, "PUT /v1/kv/cart", json!(1), 204).await;
    let mut redis = world.redis(&admin).await;
    assert!(
        redis
            .request("HSET cart tea 1")
            .await
            .starts_with("-WRONGTYPE")
    );
    world
        .call(&admin, "DELETE /v1/kv/cart", Value::Null, 204)
        .await;
    assert_eq!(redis.request("HSET cart tea 1").await, ":1\r\n");
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_resets_the_retention_of_a_topic_and_recovers_its_messages() {
    let (world, admin, writer) = start().await;
    for body in ["one", "two"] {
        world
            .call(
                &writer,
                "POST /v1/topics/news/messages",
                json!({"author": "Ada", "body": body}),
                201,
            )
            .await;
    }
    let backup = send(world.request(0, &admin, "GET", "/v1/backup")).await;
    let backup = backup.bytes().await.expect("the backup is complete");
    let messages = async || {
        let page = world
            .call(&admin, "GET /v1/topics/news/messages", Value::Null, 200)
            .await;
        page["items"].as_array().map(Vec::len)
    };
    world
        .call(
            &writer,
            "PUT /v1/topics/news",
            json!({"retain_count": 1}),
            200,
        )
        .await;
    eventually("the deletion", async || {
        messages().await.filter(|count| *count == 1)
    })
    .await;

    world
        .call(&admin, "PUT /v1/topics/news", json!({}), 200)
        .await;
    expect(
        send(world.request(0, &admin, "POST", "/v1/recover").body(backup)).await,
        200,
    )
    .await;
    assert_eq!(messages().await, Some(2));
    world.close().await;
}
