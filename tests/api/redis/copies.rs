//! `RENAME`, `COPY` and the commands that store sets lose no data.

use serde_json::json;

use super::{OK, connect, sets::fill, world};
use crate::support::responses::{expect, send};

#[tokio::test]
async fn a_renamed_key_keeps_its_content_type_and_its_json_values() {
    let world = world().await;
    let mut client = connect(&world).await;
    let value = json!({"n": 1, "list": [true]});
    for collection in ["kv", "maps"] {
        let request =
            |method, key| world.request(0, "", method, &format!("/v1/{collection}/%7Bk%7D{key}"));
        send(request("PUT", "a").json(&value)).await;
        assert_eq!(client.request("RENAME {k}a {k}b").await, OK);
        let response = send(request("GET", "b")).await;
        assert_eq!(response.headers()["content-type"], "application/json");
        assert_eq!(expect(response, 200).await, value);
    }
    world.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_command_that_copies_never_shrinks_a_large_set() {
    let world = world().await;
    let mut client = connect(&world).await;
    fill(&mut client, "{k}large", 10_001).await;
    client.request("SADD {k}small x").await;
    for command in [
        "COPY {k}large {k}new",
        "RENAME {k}large {k}small",
        "RENAME {k}small {k}large",
        "SINTERSTORE {k}large {k}large {k}small",
    ] {
        let reply = client.request(command).await;
        assert!(reply.contains("for larger sets"), "{command}: {reply}");
        assert_eq!(client.request("SCARD {k}large").await, ":10001\r\n");
        assert_eq!(client.request("SCARD {k}small").await, ":1\r\n");
    }
    world.close().await;
}
