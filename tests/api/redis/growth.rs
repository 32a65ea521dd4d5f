//! A small command costs little, however much data there is.

use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::{connect, world};
use crate::support::{redis::RedisClient, responses::send};

/// Checks that `DBSIZE` counts the keys that `KEYS` lists, and returns their number.
async fn count_keys(client: &mut RedisClient) -> usize {
    let listed = client.request("KEYS *").await.matches('$').count();
    assert_eq!(client.request("DBSIZE").await, format!(":{listed}\r\n"));
    listed
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn dbsize_counts_each_key_once_whatever_collections_have_it() {
    const REDIS: [&str; 9] = [
        "SET # 1",
        "INCR #",
        "DEL #",
        "HSET # f v",
        "HDEL # f",
        "SADD # a b",
        "SREM # a b",
        "EXPIRE # 900",
        "PEXPIREAT # 1",
    ];
    // HTTP clients write to one collection, whatever the others have under the key.
    const HTTP: [(&str, &str); 6] = [
        ("PUT", "/v1/kv/#"),
        ("DELETE", "/v1/kv/#"),
        ("PUT", "/v1/maps/#"),
        ("DELETE", "/v1/maps/#"),
        ("POST", "/v1/counters/#/increment"),
        ("DELETE", "/v1/counters/#"),
    ];
    let world = world().await;
    let mut client = connect(&world).await;
    let mut random = StdRng::seed_from_u64(1);
    let mut largest = 0;
    for key in ["{t}a", "{t}b", "c"].into_iter().cycle().take(90) {
        let command = REDIS.choose(&mut random).expect("there are some");
        client.request(&command.replace('#', key)).await;
        count_keys(&mut client).await;
        let (method, path) = HTTP.choose(&mut random).expect("there are some");
        let mut request = world.request(0, "", method, &path.replace('#', key));
        if *method == "PUT" {
            request = request.json(&serde_json::json!({ "f": 1 }));
        }
        let status = send(request).await.status();
        assert!(status.is_success(), "{method} {path}: {status}");
        largest = largest.max(count_keys(&mut client).await);
    }
    assert_eq!(largest, 3);
    world.close().await;
}

#[tokio::test]
async fn dbsize_leaves_out_keys_that_have_expired() {
    let world = world().await;
    let mut client = connect(&world).await;
    for command in [
        "SET stays 1 EX 900",
        "SET value 1 PX 1",
        "HSET map f v",
        "PEXPIRE map 1",
        "SADD set a",
        "PEXPIRE set 1",
    ] {
        client.request(command).await;
    }
    crate::support::wait::eventually("the keys expire", || async {
        let exists = connect(&world).await.request("EXISTS value map set").await;
        (exists == ":0\r\n").then_some(())
    })
    .await;
    assert_eq!(count_keys(&mut client).await, 1);
    world.close().await;
}

#[tokio::test]
async fn another_client_writes_between_the_commands_of_a_pipeline_on_a_large_map() {
    const COMMANDS: usize = 12;
    const MAX_PIPELINES: usize = 100;
    let world = world().await;
    let mut client = connect(&world).await;
    let mut other = connect(&world).await;
    let large = serde_json::json!({ "large": "x".repeat(1 << 20) });
    send(world.request(0, "", "PUT", "/v1/maps/map").json(&large)).await;
    let pipeline = "HINCRBY map count 1\r\n".repeat(COMMANDS);
    // On a busy machine, a pipeline can end before the other client has sent its command.
    for sent in (1..=MAX_PIPELINES).map(|pipelines| pipelines * COMMANDS) {
        client.send(pipeline.as_bytes()).await;
        let mut count = 0;
        while count < sent {
            let reply = other.request("HINCRBY map count 0").await;
            count = reply[1..].trim().parse().expect("the reply is a number");
            if count % COMMANDS != 0 {
                return world.close().await;
            }
        }
    }
    panic!("each pipeline was one commit");
}
