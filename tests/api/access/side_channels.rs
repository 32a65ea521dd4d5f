//! A limited token learns nothing about the cluster or other clients, and hides no key of theirs.

use serde_json::json;

use super::world::World;
use crate::support::{
    nodes::all_equal,
    responses::{expect, send},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_token_sees_no_member_no_size_and_no_digest() {
    let world = World::with_nodes(2).await;
    let admin = world.first().await;
    let till = world.limited(&admin, "write", "kv", "till-7/").await;
    all_equal(&[&world.nodes[0], &world.nodes[1]]).await;
    for (token, is_limited) in [(&admin, false), (&till, true)] {
        let status = send(world.request(0, token, "GET", "/v1/cluster")).await;
        let text = expect(status, 200).await.to_string();
        // Each name, address, version, size and digest has such a digit.
        let has_facts = text.contains(|character| matches!(character, '1'..='9'));
        assert_eq!(has_facts, !is_limited, "{text}");
        assert_eq!(text.contains("node-"), !is_limited, "{text}");
        for path in ["/metrics", "/v1/cluster/layout"] {
            assert_eq!(world.status(token, "GET", path).await == 403, is_limited);
        }
    }
    world.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_for_one_collection_hides_no_key_of_another_from_redis_clients() {
    let world = World::set(|config| config.redis = "127.0.0.1:0".parse().ok()).await;
    let admin = world.first().await;
    let mut redis = world.redis(&admin).await;
    for command in ["SET kv 5", "SET maps 5", "SADD sets 5"] {
        redis.request(command).await;
    }
    // This map hides the key-value of its name.
    let put = world.request(0, &admin, "PUT", "/v1/maps/maps");
    expect(send(put.json(&json!({"f": 5}))).await, 201).await;
    assert_eq!(
        world
            .status(&admin, "POST", "/v1/counters/counters/increment")
            .await,
        200
    );
    for (collection, method, field, commands) in [
        ("kv", "PUT", "f", ["SET {} 9", "INCR {}"]),
        ("maps", "PATCH", "f", ["HSET {} f 9", "HINCRBY {} f 9"]),
        ("sets", "PUT", "members", ["SADD {} 9", "SADD {} 8"]),
        ("sets", "PATCH", "add", ["SADD {} 9", "SADD {} 8"]),
    ] {
        let token = world.limited(&admin, "write", collection, "").await;
        let mut limited = world.redis(&token).await;
        let info = limited.request("INFO").await;
        for name in ["used_memory", "grapevine_", "connected_clients", "total_"] {
            assert!(!info.contains(name), "{info}");
        }
        for key in ["kv", "maps", "sets", "counters"]
            .into_iter()
            .filter(|other| *other != collection)
        {
            let request = world.request(0, &token, method, &format!("/v1/{collection}/{key}"));
            expect(send(request.json(&json!({field: ["9"]}))).await, 409).await;
            for command in commands.map(|command| command.replace("{}", key)) {
                assert!(
                    limited.request(&command).await.starts_with('-'),
                    "{command}"
                );
            }
            assert!(
                limited
                    .request(&format!("DEL {key}"))
                    .await
                    .starts_with(':')
            );
        }
    }
    for command in ["GET kv", "HGET maps f", "SRANDMEMBER sets"] {
        assert_eq!(redis.request(command).await, "$1\r\n5\r\n", "{command}");
    }
    assert_eq!(redis.request("GET counters").await, "$1\r\n1\r\n");
    world.close().await;
}
