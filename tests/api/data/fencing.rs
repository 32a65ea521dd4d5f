//! A key that is bound to a lease: only the holder of the lease can write to it, whatever the
//! protocol and the operation.

use std::{net::SocketAddr, time::Duration};

use grapevine_client::{Client, ClientError, ClientOptions, ProblemKind};
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use crate::{
    access::world::World,
    support::{
        nodes::url,
        redis::RedisClient,
        responses::{body, etag, expect, expect_problem, send},
    },
};

const FREE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

fn under(lease: &str, token: u64, request: RequestBuilder) -> RequestBuilder {
    request
        .header("grapevine-lease", lease)
        .header("grapevine-fencing-token", token)
}

/// Gives `lease` to a new holder with this fencing token.
async fn hold(world: &World, lease: &str, token: u64) {
    let voters = json!({"voters": ["alone"], "min_token": token - 1});
    expect(
        send(
            world
                .request(0, "", "PUT", "/v1/cluster/voters")
                .json(&voters),
        )
        .await,
        200,
    )
    .await;
    let acquire = world.request(0, "", "POST", &format!("/v1/leases/{lease}/acquire"));
    let acquired = send(acquire.json(&json!({"holder": "worker", "ttl": 600}))).await;
    assert_eq!(expect(acquired, 200).await["token"], token);
}

/// Checks that Redis clients cannot change the string `state` and the hash `job`.
async fn no_redis_command_writes(world: &World) {
    let redis = world.nodes[0]
        .redis_addr()
        .expect("the node serves Redis clients");
    let mut redis = RedisClient::connect(redis).await;
    for command in [
        "SET state 8",
        "APPEND state 8",
        "INCR state",
        "DEL state",
        "EXPIRE state 9",
        "PERSIST short",
        "GETDEL state",
        "HSET job page 8",
        "HINCRBY job page 1",
        "HDEL job page",
        "DEL job",
        "EXPIRE job 9",
        "SET job 8",
    ] {
        let reply = redis.request(command).await;
        assert!(
            reply.starts_with('-') && reply.contains("report"),
            "{command}: {reply}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_holder_of_a_lease_writes_to_its_keys() {
    let world = World::set(|config| config.redis = Some(FREE)).await;
    let call = |method: &str, path: &str| world.request(0, "", method, path);
    hold(&world, "report", 7).await;
    hold(&world, "other", 8).await;
    for (path, value) in [("/v1/kv/state", "7"), ("/v1/kv/short?ttl=100", "7")] {
        let put = under("report", 7, call("PUT", path)).body(value);
        expect(send(put).await, 204).await;
    }
    let fields = json!({"page": 1});
    let put = under("report", 7, call("PUT", "/v1/maps/job")).json(&fields);
    expect(send(put).await, 201).await;

    let by = json!({"by": 1});
    for (method, path, body) in [
        ("PUT", "/v1/kv/state", &by),
        ("POST", "/v1/kv/state/increment", &by),
        ("PATCH", "/v1/kv/state?ttl=1", &Value::Null),
        ("DELETE", "/v1/kv/state", &Value::Null),
        ("PUT", "/v1/maps/job", &fields),
        ("PATCH", "/v1/maps/job", &fields),
        ("DELETE", "/v1/maps/job", &Value::Null),
    ] {
        let request = || match body {
            Value::Null => call(method, path),
            body => call(method, path).json(body),
        };
        let refused = expect_problem(send(request()).await, 409, None).await;
        let detail = refused["detail"].as_str().expect("a problem has a detail");
        assert!(detail.contains("\"report\""), "{method} {path}: {detail}");
        for (lease, token) in [("report", 6), ("other", 8)] {
            let refused = send(under(lease, token, request())).await;
            assert_eq!(
                refused.status().as_u16(),
                409,
                "{method} {path} {lease} {token}"
            );
        }
    }
    let writes = json!({"writes": [
        {"collection": "kv", "op": "put", "key": "state", "text": "8"},
        {"collection": "kv", "op": "put", "key": "free", "text": "8"},
    ]});
    let batch = |request: RequestBuilder| async {
        let results = expect(send(request.json(&writes)).await, 200).await;
        let results = results["results"].as_array().expect("a list").clone();
        results
            .into_iter()
            .map(|result| result["status"].clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(batch(call("POST", "/v1/batch")).await, [409, 204]);
    let edits = json!({"now": 0, "edits": [
        {"id": "01990000-0000-7000-8000-000000000000", "at": 0, "collection": "kv", "key": "state", "op": "put", "text": "8"},
        {"id": "01990000-0000-7000-8000-000000000001", "at": 0, "collection": "maps", "key": "job", "op": "patch", "patch": {"page": 8}},
    ]});
    let merged = body(send(call("POST", "/v1/merge").json(&edits)).await).await;
    for result in merged["results"].as_array().expect("a list") {
        assert_eq!(result["status"], "rejected", "{merged}");
    }
    no_redis_command_writes(&world).await;
    let response = send(call("GET", "/v1/kv/state")).await;
    assert_eq!(response.text().await.expect("a text"), "7");
    assert_eq!(body(send(call("GET", "/v1/maps/job")).await).await, fields);

    // The holder and its successor can do all of it.
    let release = call("POST", "/v1/leases/report/release").json(&json!({"token": 7}));
    expect(send(release).await, 204).await;
    hold(&world, "report", 9).await;
    for token in [7, 9] {
        let added = under("report", token, call("POST", "/v1/kv/state/increment")).json(&by);
        let added = send(added).await;
        let tag = etag(&added);
        assert_eq!(body(added).await["value"], if token == 7 { 8 } else { 9 });
        assert_eq!(etag(&send(call("GET", "/v1/kv/state")).await), tag);
        let patch =
            under("report", token, call("PATCH", "/v1/maps/job")).json(&json!({"by": token}));
        assert_eq!(
            expect(send(patch).await, 200).await,
            json!({"page": 1, "by": token})
        );
    }
    assert_eq!(
        batch(under("report", 9, call("POST", "/v1/batch"))).await,
        [204, 204]
    );
    for path in ["/v1/kv/state", "/v1/maps/job"] {
        expect(send(under("report", 9, call("DELETE", path))).await, 204).await;
        let late = under("report", 7, call("PUT", path)).json(&fields);
        assert_eq!(
            send(late).await.status().as_u16(),
            409,
            "a deleted key remembers its holder"
        );
    }
    world.close().await;
}

#[tokio::test]
async fn a_lease_needs_a_name_and_a_token_and_guards_only_key_values_and_maps() {
    let world = World::set(|_| {}).await;
    hold(&world, "caf%C3%A9", 7).await;
    let put = || world.request(0, "", "PUT", "/v1/kv/a").body("1");
    let named = put().header("grapevine-lease", "caf%C3%A9");
    expect_problem(send(named).await, 400, Some("Grapevine-Fencing-Token")).await;
    let with_token = put().header("grapevine-fencing-token", "7");
    expect_problem(send(with_token).await, 400, Some("Grapevine-Lease")).await;
    for token in ["", "-1", "x"] {
        let put = put()
            .header("grapevine-lease", "a")
            .header("grapevine-fencing-token", token);
        expect_problem(send(put).await, 400, Some("Grapevine-Fencing-Token")).await;
    }
    expect_problem(send(under("", 7, put())).await, 400, Some("lease")).await;
    let count = world.request(0, "", "POST", "/v1/counters/a/increment");
    expect_problem(
        send(under("a", 7, count)).await,
        422,
        Some("Grapevine-Lease"),
    )
    .await;
    assert_eq!(
        send(under("caf%C3%A9", 7, put())).await.status().as_u16(),
        204
    );
    let refused = expect_problem(send(put()).await, 409, None).await;
    assert!(
        refused["detail"]
            .as_str()
            .is_some_and(|detail| detail.contains("café")),
        "{refused}"
    );
    world.close().await;
}

async fn put(client: &Client, value: &'static str) -> Result<(), ClientError> {
    client
        .kv()
        .put("state", "text/plain", value)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_of_a_leader_writes_under_its_lease() {
    let world = World::with_nodes(1).await;
    let node = url(&world.nodes[0]);
    let client = ClientOptions::default()
        .node(&node)
        .expect("the address is valid");
    let client = client.connect().expect("the client has a node");
    let leases = client.leases();
    leases
        .set_voters(&["node-0".to_owned()], false)
        .await
        .expect("the node votes");
    let elect = |holder: &'static str| leases.elect("café/1", holder, Duration::from_secs(3));
    let first = elect("one").await.expect("the lease is free");
    put(first.client(), "one").await.expect("the holder writes");
    let paused = first.client().clone();
    first.resign().await.expect("the node answers");
    let second = elect("two").await.expect("the lease is free");
    put(second.client(), "two")
        .await
        .expect("the holder writes");
    for late in [&paused, &client] {
        let refused = put(late, "late")
            .await
            .expect_err("somebody else holds the lease");
        assert!(refused.is(ProblemKind::LeaseNotHeld), "{refused}");
    }
    second.resign().await.expect("the node answers");
    world.close().await;
}
