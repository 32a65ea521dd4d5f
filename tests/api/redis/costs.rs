//! A limited token cannot keep the writer busy with one command.

use serde_json::{Value, json};

use super::{OK, connect, world};
use crate::support::responses::{expect, send};

#[tokio::test]
async fn a_long_transaction_of_a_limited_token_changes_nothing() {
    const READS: usize = 1_000;
    let world = world().await;
    let admin = world.first().await;
    let fields: Value = (0..2_000)
        .map(|name| (name.to_string(), "x".repeat(20)))
        .collect();
    let put = world.request(0, &admin, "PUT", "/v1/maps/own:{1}a");
    assert_eq!(expect(send(put.json(&fields)).await, 201).await, fields);
    let token = world.limited(&admin, "write", "maps", "own:").await;
    let mut client = connect(&world).await;
    assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
    assert_eq!(client.request("MULTI").await, OK);
    for command in ["HSET own:{1}b f 1"]
        .iter()
        .chain(&["HLEN own:{1}a"; READS])
    {
        assert_eq!(client.request(command).await, "+QUEUED\r\n");
    }
    let refusal = client.request("EXEC").await;
    assert!(refusal.contains("takes too long"), "{refusal}");
    assert_eq!(client.request("HLEN own:{1}b").await, ":0\r\n");
    world.close().await;
}

#[tokio::test]
async fn a_limited_token_adds_at_most_ten_thousand_members_at_once() {
    let world = world().await;
    let admin = world.first().await;
    let token = world.limited(&admin, "write", "sets", "own:").await;
    let mut client = connect(&world).await;
    assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
    let members: Vec<_> = (0..=10_000).map(|member| member.to_string()).collect();
    let refusal = client
        .request(&format!("SADD own:a {}", members.join(" ")))
        .await;
    assert!(refusal.contains("at most 10000 members"), "{refusal}");
    world.close().await;
}

#[tokio::test]
async fn a_limited_token_cannot_repeat_a_costly_read_in_one_command() {
    let world = world().await;
    let admin = world.first().await;
    // Each read of the field applies the masks of the removed members.
    for (method, member, status) in [("PUT", json!(0), 201), ("PATCH", Value::Null, 200)] {
        let request = world.request(0, &admin, method, "/v1/maps/own:a");
        let mut fields = json!({"f": {"a": 1}});
        for name in 0..2_000 {
            fields["f"][name.to_string()] = member.clone();
        }
        let map = expect(send(request.json(&fields)).await, status).await;
        assert_eq!(map["f"]["a"], 1);
    }
    let token = world.limited(&admin, "write", "maps", "own:").await;
    let mut client = connect(&world).await;
    assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
    let refusal = client
        .request(&format!("HMGET own:a{}", " f".repeat(5_000)))
        .await;
    assert!(refusal.contains("takes too long"), "{refusal}");
    assert_eq!(client.request("HLEN own:a").await, ":1\r\n");
    world.close().await;
}
