//! Redis clients: the replies are those of Redis, the data is that of the other protocols, and bad
//! clients harm nobody.

use std::net::SocketAddr;

use serde_json::json;

use crate::{
    access::world::World,
    support::{
        redis::RedisClient,
        responses::{expect, send},
    },
};

mod channels;
mod copies;
mod costs;
mod flush;
mod growth;
mod hot_keys;
mod refusals;
mod rights;
mod scripts;
mod sets;
mod transactions;

const FREE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);
const OK: &str = "+OK\r\n";
const NOTHING: &str = "$-1\r\n";

async fn world() -> World {
    World::set(|config| config.redis = Some(FREE)).await
}

async fn connect(world: &World) -> RedisClient {
    let address = world.nodes[0].redis_addr();
    RedisClient::connect(address.expect("the node serves Redis clients")).await
}

#[tokio::test]
async fn every_reply_is_that_of_redis() {
    let world = world().await;
    let mut client = connect(&world).await;
    let recorded = include_str!("../data/redis/answers.txt");
    let mut lines = recorded
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    while let Some(command) = lines.next() {
        if let Some(command) = command.strip_prefix('!') {
            client.request(command).await;
            continue;
        }
        let reply = lines.next().expect("a reply follows each command");
        let reply: String = serde_json::from_str(reply).expect("a reply is a JSON string");
        assert_eq!(client.request(command).await, reply, "{command}");
    }
    world.close().await;
}

#[tokio::test]
async fn a_value_is_the_same_over_http() {
    let world = world().await;
    let mut client = connect(&world).await;
    assert_eq!(client.request("SET greeting hello").await, OK);
    let read = send(world.request(0, "", "GET", "/v1/kv/greeting")).await;
    assert_eq!(read.headers()["content-type"], "text/plain; charset=utf-8");
    assert_eq!(read.text().await.expect("a text"), "hello");
    let put = world
        .request(0, "", "PUT", "/v1/kv/greeting?ttl=100")
        .body("bye");
    expect(send(put).await, 204).await;
    assert_eq!(client.request("GET greeting").await, "$3\r\nbye\r\n");
    assert_eq!(client.request("TTL greeting").await, ":100\r\n");
    let refused = client.request("GET \"\\xff\"").await;
    assert_eq!(refused, "-ERR a key must be UTF-8\r\n");
    world.close().await;
}

#[tokio::test]
async fn a_binary_name_of_a_field_is_base64_over_http() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("HSET a \"\\xff\" 1").await;
    let map = expect(send(world.request(0, "", "GET", "/v1/maps/a")).await, 200).await;
    assert_eq!(map, json!({"$grapevine-base64url:_w": "1"}));
    send(world.request(0, "", "PUT", "/v1/maps/b").json(&map)).await;
    assert_eq!(client.request("HKEYS b").await, "*1\r\n$1\r\n\u{ff}\r\n");
    let alias = client.request("HSET a $grapevine-base64url:_w 2").await;
    assert!(alias.starts_with("-ERR "), "{alias}");
    world.close().await;
}

#[tokio::test]
async fn a_counter_is_a_number_until_something_else_is_stored() {
    let world = world().await;
    let mut client = connect(&world).await;
    let incremented = world.request(0, "", "POST", "/v1/counters/visits/increment");
    expect(send(incremented).await, 200).await;
    assert_eq!(client.request("INCRBY visits 4").await, ":5\r\n");
    assert_eq!(client.request("DECR visits").await, ":4\r\n");
    assert_eq!(client.request("GET visits").await, "$1\r\n4\r\n");
    assert_eq!(client.request("SET visits 1 NX").await, NOTHING);
    assert_eq!(client.request("KEYS *").await, "*1\r\n$6\r\nvisits\r\n");
    let counter = async || {
        expect(
            send(world.request(0, "", "GET", "/v1/counters/visits")).await,
            200,
        )
        .await
    };
    assert_eq!(counter().await["value"], 4);
    assert_eq!(client.request("APPEND visits 2").await, ":2\r\n");
    assert_eq!(counter().await["value"], 0);
    assert_eq!(client.request("GET visits").await, "$2\r\n42\r\n");
    assert_eq!(client.request("DBSIZE").await, ":1\r\n");
    world.close().await;
}

#[tokio::test]
async fn a_hidden_counter_keeps_its_counts_until_the_key_is_deleted() {
    let world = world().await;
    let mut client = connect(&world).await;
    for change in ["INCR a", "APPEND a 1", "SET a 1", "HSET a f 1", "SADD a m"] {
        for value in 1..=2 {
            client.request(change).await;
            let count = world.request(0, "", "POST", "/v1/counters/a/increment");
            let counter = expect(send(count).await, 200).await;
            assert_eq!(counter["value"], value, "{change}");
        }
        assert_eq!(client.request("DEL a").await, ":1\r\n");
        assert_eq!(client.request("GET a").await, NOTHING);
    }
    world.close().await;
}

#[tokio::test]
async fn a_hash_is_a_map_and_a_set_is_a_set_over_http() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("HSET ada name Ada born 1815").await;
    assert_eq!(client.request("HINCRBY ada born 1").await, ":1816\r\n");
    client.request("SADD online ada grace").await;
    let read = async |path: &str| expect(send(world.request(0, "", "GET", path)).await, 200).await;
    assert_eq!(read("/v1/maps/ada").await["name"], "Ada");
    assert_eq!(read("/v1/sets/online").await["size"], 2);
    // Both exist over HTTP, and the later one here.
    let put = world.request(0, "", "PUT", "/v1/kv/ada").body("a text");
    expect(send(put).await, 204).await;
    assert_eq!(client.request("TYPE ada").await, "+string\r\n");
    assert_eq!(client.request("DEL ada online").await, ":2\r\n");
    expect(send(world.request(0, "", "GET", "/v1/maps/ada")).await, 404).await;
    let set = send(world.request(0, "", "GET", "/v1/sets/online")).await;
    expect(set, 404).await;
    world.close().await;
}

#[tokio::test]
async fn commands_that_arrive_together_share_a_commit_and_are_answered_in_order() {
    const COUNT: u64 = 200;
    let world = world().await;
    let mut client = connect(&world).await;
    assert_eq!(client.request("SET a 0").await, OK);
    let before = world.nodes[0].store().stats().commits;
    let commands = (0..COUNT).map(|number| format!("SET a {number:03}\r\nGET a\r\n"));
    let commands: Vec<String> = commands.collect();
    client.send(commands.concat().as_bytes()).await;
    for number in 0..COUNT {
        assert_eq!(client.read_reply().await, OK);
        assert_eq!(client.read_reply().await, format!("$3\r\n{number:03}\r\n"));
    }
    let commits = world.nodes[0].store().stats().commits - before;
    assert!(commits < COUNT / 4, "{commits} commits");
    world.close().await;
}

#[tokio::test]
async fn a_scan_goes_on_over_another_connection() {
    let world = world().await;
    let mut client = connect(&world).await;
    let mut other = connect(&world).await;
    for number in 0..25 {
        client.request(&format!("SET key:{number:02} x")).await;
    }
    let mut cursor = "0".to_owned();
    let mut found = Vec::new();
    loop {
        let page = client
            .request(&format!("SCAN {cursor} MATCH key:* COUNT 10"))
            .await;
        let mut lines = page.split("\r\n");
        cursor = lines
            .nth(2)
            .expect("the first item is the cursor")
            .to_owned();
        let keys = lines
            .filter(|line| line.starts_with("key:"))
            .map(str::to_owned);
        found.extend(keys);
        if cursor == "0" {
            break;
        }
        std::mem::swap(&mut client, &mut other);
    }
    let all: Vec<String> = (0..25).map(|number| format!("key:{number:02}")).collect();
    assert_eq!(found, all);
    assert_eq!(client.request("DBSIZE").await, ":25\r\n");
    let unknown = client.request("SCAN 7").await;
    assert!(
        unknown.starts_with("-ERR this cursor is unknown"),
        "{unknown}"
    );
    world.close().await;
}

#[tokio::test]
async fn what_cannot_merge_is_refused_with_the_reason() {
    let world = world().await;
    let mut client = connect(&world).await;
    for command in ["SET lock me NX EX 10", "SET lock me PX 10000 NX"] {
        let refused = client.request(command).await;
        assert!(
            refused.starts_with("-ERR ") && refused.contains("grapevine lock"),
            "{refused}"
        );
        assert!(refused.contains("--redis-allow-set-nx-ttl"), "{refused}");
    }
    assert_eq!(client.request("EXISTS lock").await, ":0\r\n");
    for command in ["WATCH a", "EVAL x 0", "SCRIPT LOAD x"] {
        let refused = client.request(command).await;
        assert!(refused.contains("not supported"), "{refused}");
    }
    world.close().await;
}

#[tokio::test]
async fn a_setting_accepts_set_with_nx_and_a_ttl() {
    let world = World::set(|config| {
        config.redis = Some(FREE);
        config.redis_allow_set_nx_ttl = true;
    })
    .await;
    let mut client = connect(&world).await;
    assert_eq!(client.request("SET k 1 NX EXAT 4102444800").await, OK);
    assert_eq!(client.request("SET k 2 NX EX 5").await, NOTHING);
    assert_eq!(client.request("EXPIRETIME k").await, ":4102444800\r\n");
    world.close().await;
}

#[tokio::test]
async fn info_reports_keys_memory_clients_and_commands() {
    let world = world().await;
    let mut client = connect(&world).await;
    let mut other = connect(&world).await;
    assert!(!client.request("INFO keyspace").await.contains("db0"));
    for command in ["SET a 1", "HSET b a 1", "SADD c a b", "NONSENSE"] {
        other.request(command).await;
    }
    let info = client.request("INFO").await;
    let lines: Vec<&str> = info.lines().collect();
    for line in [
        "db0:keys=3,expires=0,avg_ttl=0",
        "connected_clients:2",
        "total_commands_processed:5",
        "total_error_replies:1",
    ] {
        assert!(lines.contains(&line), "{line}: {info}");
    }
    assert!(
        info.contains("used_memory:") && !info.contains("used_memory:0"),
        "{info}"
    );
    world.close().await;
}

#[tokio::test]
async fn of_several_types_under_one_key_the_latest_stands() {
    let world = world().await;
    let mut client = connect(&world).await;
    let write = async |method: &str, path: &str, body: serde_json::Value| {
        let written = send(world.request(0, "", method, path).json(&body)).await;
        assert!(written.status().is_success(), "{path}: {written:?}");
    };
    let key = "*1\r\n$1\r\nk\r\n";
    for (name, path, body) in [
        ("string", "/v1/kv/k", json!("text")),
        ("set", "/v1/sets/k", json!({"members": ["a"]})),
        ("hash", "/v1/maps/k", json!({"a": 1})),
        ("string", "/v1/kv/k", json!("text")),
    ] {
        write("PUT", path, body).await;
        assert_eq!(client.request("TYPE k").await, format!("+{name}\r\n"));
        assert_eq!(client.request("KEYS *").await, key);
        for other in ["string", "hash", "set"] {
            let found = client.request(&format!("SCAN 0 TYPE {other}")).await;
            assert_eq!(found.contains("$1\r\nk"), other == name, "{name}: {found}");
        }
    }
    assert_eq!(client.request("DEL k").await, ":1\r\n");
    assert_eq!(client.request("DBSIZE").await, ":0\r\n");
    world.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_command_that_fails_changes_nothing() {
    let world = world().await;
    let mut client = connect(&world).await;
    // The last key of the command is bound to a lease.
    flush::put_fenced(&world, "{k}fenced").await;
    client.request("SET {k}value 1").await;
    sets::fill(&mut client, "{k}set", 10_001).await;
    let refused = client.request("DEL {k}value {k}set {k}fenced").await;
    assert!(refused.contains("lease"), "{refused}");
    assert_eq!(client.request("GET {k}value").await, "$1\r\n1\r\n");
    assert_eq!(client.request("SCARD {k}set").await, ":10001\r\n");
    // A map that the text hides is there over HTTP.
    let map = world.request(0, "", "PUT", "/v1/maps/text");
    expect(send(map.json(&json!({"a": 1}))).await, 201).await;
    let text = world.request(0, "", "PUT", "/v1/kv/text").body("hello");
    expect(send(text).await, 204).await;
    let refused = client.request("INCR text").await;
    assert!(refused.starts_with("-ERR value is not"), "{refused}");
    expect(
        send(world.request(0, "", "GET", "/v1/maps/text")).await,
        200,
    )
    .await;
    world.close().await;
}

#[tokio::test]
async fn a_client_cannot_make_the_node_hold_much_for_later() {
    let world = world().await;
    let mut client = connect(&world).await;
    assert_eq!(client.request("MULTI").await, OK);
    // Empty arguments take memory, too.
    let command = [
        "*50002\r\n$10\r\nSMISMEMBER\r\n$1\r\nk\r\n",
        &"$0\r\n\r\n".repeat(50_000),
    ]
    .concat();
    let mut replies = Vec::new();
    for _ in 0..4 {
        client.send(command.as_bytes()).await;
        replies.push(client.read_reply().await);
    }
    let refused = "-ERR the transaction is too large\r\n".to_owned();
    assert!(replies.contains(&refused), "{replies:?}");
    assert!(client.request("EXEC").await.starts_with("-EXECABORT "));
    for command in ["PSUBSCRIBE", "KEYS", "SCAN 0 MATCH"] {
        let pattern = "*a".repeat(1_000);
        let refused = client.request(&format!("{command} {pattern}")).await;
        assert!(
            refused.starts_with("-ERR a pattern must have at most"),
            "{refused}"
        );
    }
    world.close().await;
}

#[tokio::test]
async fn a_web_page_cannot_send_commands() {
    let world = world().await;
    let mut client = connect(&world).await;
    client
        .send(b"POST / HTTP/1.1\r\nHost: localhost\r\n\r\nSET a 1\r\n")
        .await;
    assert_eq!(client.closed().await, "");
    let mut client = connect(&world).await;
    client
        .send(b"GET / HTTP/1.1\r\nHost: localhost\r\nSET a 1\r\n")
        .await;
    let reply = client.closed().await;
    assert!(reply.starts_with("-ERR wrong number of arguments") && reply.lines().count() == 1);
    assert_eq!(connect(&world).await.request("GET a").await, NOTHING);
    world.close().await;
}

#[tokio::test]
async fn an_announced_value_of_512_mib_is_refused_at_once() {
    let world = world().await;
    let mut client = connect(&world).await;
    client
        .send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$536870912\r\n")
        .await;
    let refused = client.closed().await;
    assert_eq!(refused, "-ERR Protocol error: invalid bulk length\r\n");
    world.close().await;
}

#[tokio::test]
async fn clients_that_send_half_a_command_keep_nobody_out() {
    const CLIENTS: usize = 1_000;
    let world = world().await;
    let mut waiting = Vec::new();
    for _ in 0..CLIENTS {
        let mut client = connect(&world).await;
        client.send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$5\r\nhe").await;
        waiting.push(client);
    }
    let mut client = connect(&world).await;
    assert_eq!(client.request("SET b 1").await, OK);
    let mut last = waiting.pop().expect("there are some");
    last.send(b"llo\r\n").await;
    assert_eq!(last.read_reply().await, OK);
    assert_eq!(client.request("GET a").await, "$5\r\nhello\r\n");
    drop(waiting);
    world.close().await;
}

#[tokio::test]
async fn the_rest_of_a_command_must_arrive_in_time() {
    let world = World::set(|config| {
        config.redis = Some(FREE);
        config.request_timeout_ms = 100;
    })
    .await;
    let mut client = connect(&world).await;
    client.send(b"*2\r\n$3\r\nGET\r\n").await;
    let ended = client.closed().await;
    assert!(ended.contains("did not arrive in time"), "{ended}");
    // A transaction may take its time, unless it holds much.
    let mut small = connect(&world).await;
    small.request("MULTI").await;
    small.request("SET a 1").await;
    let mut large = connect(&world).await;
    large.request("MULTI").await;
    large
        .request(&format!("SET a {}", "x".repeat(60_000)))
        .await;
    large
        .request(&format!("SET b {}", "x".repeat(60_000)))
        .await;
    let ended = large.closed().await;
    assert!(ended.contains("did not arrive in time"), "{ended}");
    assert_eq!(small.request("EXEC").await, "*1\r\n+OK\r\n");
    world.close().await;
}
