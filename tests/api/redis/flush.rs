//! `FLUSHDB` and `FLUSHALL`.

use std::convert::Infallible;

use grapevine_crdt::raw::Fence;
use grapevine_model::{Collection, EntityId, Mutation, kv};
use grapevine_store::WriteMode;
use serde_json::json;

use super::{FREE, OK, connect, sets::fill, world};
use crate::{
    access::world::{World, token_of},
    support::{
        nodes::TestNode,
        responses::{expect, send},
    },
};

/// Stores a key-value that is bound to a lease.
pub(super) async fn put_fenced(world: &World, key: &str) {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let mut stores = world.nodes.iter().map(TestNode::store);
    let store = stores.find(|store| store.snapshot().state().present().contains(id.partition()));
    let written = store
        .expect("a node has the key")
        .write_batch(WriteMode::Queued, move |batch| {
            let token = 1;
            let lease = "lease".to_owned();
            let value = kv::encode("a/b", b"1", None).expect("a valid value");
            batch.write(&id, |edit| {
                let cells = Mutation::from(kv::put(edit.entity, value, edit.dot, edit.time));
                Ok::<_, Infallible>((cells.under(Some(Fence::new(lease, token))), ()))
            })
        });
    written
        .await
        .expect("the store is open")
        .expect("the key is written");
}

async fn flushable() -> World {
    World::set(|config| {
        config.redis = Some(FREE);
        config.redis_allow_flush = true;
    })
    .await
}

#[tokio::test]
async fn a_flush_is_refused_with_the_name_of_its_setting() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("SET a 1").await;
    for command in ["FLUSHDB", "FLUSHALL ASYNC"] {
        let refused = client.request(command).await;
        assert!(refused.contains("--redis-allow-flush"), "{refused}");
    }
    assert_eq!(client.request("EXISTS a").await, ":1\r\n");
    world.close().await;
}

#[tokio::test]
async fn a_flush_leaves_counters_fenced_keys_topics_and_contacts() {
    let world = flushable().await;
    let mut client = connect(&world).await;
    let pairs: Vec<String> = (0..1_100).map(|key| format!("{key} x")).collect();
    client.request(&format!("MSET {}", pairs.join(" "))).await;
    fill(&mut client, "set", 1_100).await;
    for command in [
        "HSET hash a 1",
        "HSET old a 1",
        "EXPIREAT old 1",
        "SADD s \"\\x00\\xff\" \"\"",
        "PUBLISH news x",
    ] {
        assert!(client.request(command).await.starts_with(':'), "{command}");
    }
    put_fenced(&world, "fenced").await;
    let counted = world.request(0, "", "POST", "/v1/counters/visits/increment");
    expect(send(counted).await, 200).await;
    let contact = world.request(0, "", "PUT", "/v1/contacts/ada");
    expect(send(contact.json(&json!({"name": "Ada"}))).await, 201).await;
    assert_eq!(client.request("FLUSHALL").await, OK);
    let left = "*2\r\n$6\r\nfenced\r\n$6\r\nvisits\r\n";
    assert_eq!(client.request("KEYS *").await, left);
    for path in ["/v1/contacts", "/v1/topics/news/messages"] {
        let page = expect(send(world.request(0, "", "GET", path)).await, 200).await;
        assert_eq!(page["items"].as_array().map(Vec::len), Some(1), "{path}");
    }
    world.close().await;
}

#[tokio::test]
async fn a_flush_deletes_only_what_the_access_token_may_change() {
    let world = flushable().await;
    let mut client = connect(&world).await;
    let mut owner = connect(&world).await;
    for command in [
        "MSET own/a 1 other 1",
        "HSET own/hash a 1",
        "SADD set a",
        "SADD set2 a",
    ] {
        owner.request(command).await;
    }
    let admin = world.first().await;
    owner.request(&format!("AUTH {admin}")).await;
    for (draft, reply, deleted, left) in [
        (json!({"role": "read"}), "-NOPERM", "none", 5),
        (
            json!({"role": "write", "collection": "kv", "prefix": "own/"}),
            OK,
            "own/a",
            4,
        ),
        (
            json!({"role": "write", "collection": "sets", "key": "set"}),
            OK,
            "set",
            3,
        ),
        (
            json!({"role": "write", "collection": "maps", "key": "own/hash"}),
            OK,
            "own/hash",
            2,
        ),
    ] {
        let token = token_of(&world.token(&admin, draft).await);
        client.request(&format!("AUTH {token}")).await;
        let flushed = client.request("FLUSHDB").await;
        assert!(flushed.starts_with(reply), "{deleted}: {flushed}");
        assert_eq!(owner.request(&format!("EXISTS {deleted}")).await, ":0\r\n");
        assert_eq!(owner.request("DBSIZE").await, format!(":{left}\r\n"));
    }
    world.close().await;
}
