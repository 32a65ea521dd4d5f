//! Redis clients have the rights of their access tokens.

use serde_json::json;

use super::{OK, connect, world};
use crate::{
    access::world::token_of,
    support::responses::{expect, send},
};

#[tokio::test]
async fn a_client_has_the_rights_of_its_access_token() {
    let world = world().await;
    let mut early = connect(&world).await;
    assert_eq!(early.request("SET a 1").await, OK);
    let admin = world.first().await;
    let no_auth = "-NOAUTH Authentication required.\r\n";
    assert_eq!(early.request("GET a").await, no_auth);
    let mut client = connect(&world).await;
    assert_eq!(client.request("GET a").await, no_auth);
    let hello = client.request("HELLO 3").await;
    assert!(hello.starts_with("-NOAUTH HELLO must be called"), "{hello}");
    let wrong = client.request("AUTH x").await;
    assert!(wrong.starts_with("-WRONGPASS "), "{wrong}");
    assert_eq!(client.request(&format!("AUTH {admin}")).await, OK);
    assert_eq!(client.request("GET a").await, "$1\r\n1\r\n");

    let limited = world.limited(&admin, "write", "kv", "own/").await;
    assert_eq!(client.request(&format!("AUTH any {limited}")).await, OK);
    assert_eq!(client.request("SET own/a 1").await, OK);
    for command in ["GET a", "MGET own/a a", "DEL own/a a", "PUBLISH a x"] {
        let refused = client.request(command).await;
        assert!(refused.starts_with("-NOPERM "), "{command}: {refused}");
    }
    assert_eq!(client.request("KEYS *").await, "*1\r\n$5\r\nown/a\r\n");

    let draft = json!({"role": "read"});
    let reader = world.token(&admin, draft).await;
    let hello = format!("HELLO 3 AUTH default {}", token_of(&reader));
    assert!(client.request(&hello).await.starts_with('%'));
    assert_eq!(client.request("GET own/a").await, "$1\r\n1\r\n");
    let refused = client.request("SET own/a 2").await;
    assert!(refused.starts_with("-NOPERM "), "{refused}");
    let id = reader["id"].as_str().expect("a token has an id");
    let revoked = world.request(0, &admin, "DELETE", &format!("/v1/tokens/{id}"));
    expect(send(revoked).await, 204).await;
    assert_eq!(client.request("GET own/a").await, no_auth);
    // A client without a token cannot make the node hold much.
    client.send(b"*1\r\n$20000\r\n").await;
    assert!(client.closed().await.contains("invalid bulk length"));
    world.close().await;
}

/// Commands on keys that a limited token does not allow.
const REFUSED: [&str; 28] = [
    "GET secret",
    "TYPE secret",
    "EXISTS secret-set",
    "TTL secret-hash",
    "DEL secret",
    "EXPIRE secret-hash 1",
    "HGETALL secret-hash",
    "HSCAN secret-hash 0",
    "HINCRBY secret a 1",
    "SMEMBERS secret",
    "SMEMBERS secret-set",
    "SSCAN secret-set 0",
    "SSCAN missing 0",
    "SCARD secret-set",
    "SADD secret a",
    "SUNION own/set secret-set",
    "SPOP secret-set",
    "HRANDFIELD secret-hash",
    "MSETNX own/a 1 secret 1",
    "INCR secret",
    "COPY secret own/a",
    "COPY own/a secret",
    "RENAME secret-hash own/a",
    "RENAME own/a secret",
    "SMOVE secret-set own/set a",
    "SMOVE own/set secret-set a",
    "SUNIONSTORE own/set secret-set",
    "SUNIONSTORE secret-set own/set",
];

#[tokio::test]
async fn a_limited_access_token_shows_and_changes_nothing_else() {
    let world = world().await;
    let mut client = connect(&world).await;
    for command in [
        "SET secret text",
        "HSET secret-hash a 1",
        "SADD secret-set a",
        "SADD own/set a",
    ] {
        client.request(command).await;
    }
    let counted = world.request(0, "", "POST", "/v1/counters/own%2Fvisits/increment");
    expect(send(counted).await, 200).await;
    let admin = world.first().await;
    for (collection, works, only_elsewhere) in [
        (
            "kv",
            &[
                "SET own/a 1",
                "INCR own/a",
                "TYPE own/a",
                "EXPIRE own/a 9",
                "DEL own/a",
            ][..],
            &["HSET own/a a 1", "SADD own/a a"][..],
        ),
        (
            "maps",
            &[
                "HSET own/a a 1",
                "HGETALL own/a",
                "TTL own/a",
                "EXPIRE own/a 9",
                "DEL own/a",
            ],
            &["SET own/a 1", "INCR own/a", "SADD own/a a"],
        ),
        (
            "sets",
            &[
                "SADD own/a a",
                "SMEMBERS own/a",
                "SSCAN own/a 0",
                "EXISTS own/a",
                "EXPIRE own/a 9",
                "DEL own/a",
            ],
            &["SET own/a 1", "HSET own/a a 1", "INCR own/a"],
        ),
        (
            "counters",
            &[
                "INCR own/a",
                "DECRBY own/a 3",
                "GET own/a",
                "TYPE own/a",
                "DEL own/a",
            ],
            &[
                "SET own/visits 1",
                "COPY own/visits own/a",
                "EXPIRE own/visits 9",
                "APPEND own/visits 1",
            ],
        ),
    ] {
        let token = world.limited(&admin, "write", collection, "own/").await;
        assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
        for command in works {
            let reply = client.request(command).await;
            assert!(!reply.starts_with('-'), "{collection}: {command}: {reply}");
        }
        for command in REFUSED.iter().chain(only_elsewhere) {
            let reply = client.request(command).await;
            assert!(
                reply.starts_with("-NOPERM "),
                "{collection}: {command}: {reply}"
            );
        }
        for command in ["KEYS *", "SCAN 0 COUNT 1000", "DBSIZE"] {
            let reply = client.request(command).await;
            assert!(!reply.contains("secret"), "{collection}: {reply}");
        }
    }
    // As over HTTP, a token for a public page counts up and reads.
    let draft = json!({"role": "add", "collection": "counters", "key": "own/visits"});
    let token = token_of(&world.token(&admin, draft).await);
    assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
    assert_eq!(client.request("INCR own/visits").await, ":2\r\n");
    for command in ["DECR own/visits", "INCRBY own/visits -1", "INCR own/a"] {
        let reply = client.request(command).await;
        assert!(reply.starts_with("-NOPERM "), "{command}: {reply}");
    }
    world.close().await;
}

#[tokio::test]
async fn a_token_for_public_pages_counts_only_by_one() {
    let world = world().await;
    let admin = world.first().await;
    let page = world.limited(&admin, "add", "counters", "visits*").await;
    let mut client = connect(&world).await;
    assert_eq!(client.request(&format!("AUTH {page}")).await, OK);
    assert!(
        client
            .request("INCRBY visits 2")
            .await
            .starts_with("-NOPERM")
    );
    assert_eq!(client.request("INCR visits").await, ":1\r\n");
    world.close().await;
}

#[tokio::test]
async fn a_user_cannot_continue_with_the_cursor_of_another() {
    let world = world().await;
    let admin = world.first().await;
    let mut ann = connect(&world).await;
    let mut eve = connect(&world).await;
    for (client, name) in [(&mut ann, "ann"), (&mut eve, "eve")] {
        let prefix = format!("{name}*");
        let token = world.limited(&admin, "write", "sets", &prefix).await;
        assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
        assert_eq!(client.request(&format!("SADD {name} a b")).await, ":2\r\n");
    }
    let page = ann.request("SSCAN ann 0 COUNT 1").await;
    let cursor = page.lines().nth(2).expect("the reply has a cursor");
    let refusal = eve.request(&format!("SSCAN eve {cursor}")).await;
    assert!(refusal.contains("cursor is unknown"), "{refusal}");
    let rest = ann.request(&format!("SSCAN ann {cursor}")).await;
    assert!(rest.starts_with("*2\r\n$1\r\n0\r\n*1\r\n"), "{rest}");
    world.close().await;
}
