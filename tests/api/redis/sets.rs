//! Large sets, sets that expire, and random members.

use std::collections::BTreeSet;

use serde_json::json;

use super::{OK, connect, world};
use crate::support::{
    redis::RedisClient,
    responses::{expect, send},
    shards::is_sharded_run,
};

/// Adds the numbers below `size` to a set.
pub(super) async fn fill(client: &mut RedisClient, key: &str, size: usize) {
    let members: Vec<String> = (0..size).map(|member| member.to_string()).collect();
    for members in members.chunks(5_000) {
        let reply = client
            .request(&format!("SADD {key} {}", members.join(" ")))
            .await;
        assert_eq!(reply, format!(":{}\r\n", members.len()));
    }
}

fn members(reply: &str) -> Vec<String> {
    assert!(reply.starts_with('*'), "{reply}");
    reply
        .lines()
        .skip(2)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_large_set_is_deleted_before_the_next_command_runs_but_not_in_a_transaction() {
    let world = world().await;
    let mut client = connect(&world).await;
    fill(&mut client, "{k}large", 20_010).await;
    fill(&mut client, "{k}small", 2).await;
    for command in ["MULTI", "SET {k}before 1", "DEL {k}large"] {
        client.request(command).await;
    }
    let refused = client.request("EXEC").await;
    assert!(
        refused.starts_with("-EXECABORT ") && refused.contains("10000 members"),
        "{refused}"
    );
    let pipeline = [
        ("SCARD {k}large", ":20010\r\n"),
        ("INCR {k}before", ":1\r\n"),
        ("DEL {k}small {k}large {k}none {k}before", ":3\r\n"),
        ("SADD {k}large 7", ":1\r\n"),
        ("SCARD {k}large", ":1\r\n"),
    ];
    let commands = pipeline.map(|(command, _)| format!("{command}\r\n"));
    client.send(commands.concat().as_bytes()).await;
    for (command, reply) in pipeline {
        assert_eq!(client.read_reply().await, reply, "{command}");
    }
    world.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_large_set_expires_by_one_write_and_its_key_can_be_used_again() {
    let world = world().await;
    let mut client = connect(&world).await;
    fill(&mut client, "k", 10_001).await;
    let writes = || -> u64 {
        let snapshot = world.nodes[0].store().snapshot();
        let id = grapevine_model::set::SetKey::new("k")
            .expect("a valid key")
            .id();
        let vector = &snapshot.state().partition(id.partition()).vector;
        vector.iter().map(|(_, seq)| seq.get()).sum()
    };
    let before = writes();
    assert_eq!(client.request("EXPIREAT k 1").await, ":1\r\n");
    assert_eq!(writes() - before, u64::from(!is_sharded_run()));
    // The deletion would cancel nothing, and a renewal on another node would undo it.
    for command in ["MULTI", "DEL k"] {
        client.request(command).await;
    }
    assert!(client.request("EXEC").await.starts_with("-EXECABORT "));
    for command in ["MULTI", "SADD k 1 new", "SCARD k", "TTL k"] {
        client.request(command).await;
    }
    assert_eq!(client.request("EXEC").await, "*3\r\n:2\r\n:2\r\n:-1\r\n");
    assert_eq!(members(&client.request("SMEMBERS k").await), ["1", "new"]);
    assert_eq!(client.request("SET k text").await, OK);
    let listed = expect(send(world.request(0, "", "GET", "/v1/sets")).await, 200).await;
    assert_eq!(listed["items"], json!([]));
    world.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_set_of_long_members_is_deleted_in_several_commits() {
    let world = world().await;
    let mut client = connect(&world).await;
    // Together they have 36 MiB.
    for number in 0..600 {
        let member = format!("{number:03}").repeat(21_000);
        assert_eq!(client.request(&format!("SADD k {member}")).await, ":1\r\n");
    }
    for command in ["MULTI", "DEL k"] {
        client.request(command).await;
    }
    assert!(client.request("EXEC").await.starts_with("-EXECABORT "));
    assert_eq!(client.request("DEL k").await, ":1\r\n");
    assert_eq!(client.request("SCARD k").await, ":0\r\n");
    world.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_number_stays_a_number_while_the_large_set_behind_it_is_deleted() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("SADD k !first").await;
    send(world.request(0, "", "PUT", "/v1/kv/k").body("5")).await;
    for first in (0..10_000).step_by(1_000) {
        let members: Vec<_> = (first..first + 1_000)
            .map(|number| number.to_string())
            .collect();
        let request = world.request(0, "", "PATCH", "/v1/sets/k");
        expect(send(request.json(&json!({ "add": members }))).await, 200).await;
    }
    assert_eq!(client.request("INCR k").await, ":6\r\n");
    world.close().await;
}

#[tokio::test]
async fn each_member_of_a_large_set_is_popped_once() {
    const SIZE: usize = 2_500;
    let world = world().await;
    let mut client = connect(&world).await;
    fill(&mut client, "k", SIZE).await;
    let mut first_digits = BTreeSet::new();
    for _ in 0..60 {
        let member = members(&client.request("SRANDMEMBER k 1").await).remove(0);
        first_digits.insert(member.as_bytes()[0]);
    }
    assert!(first_digits.len() >= 4, "{first_digits:?}");
    assert_eq!(
        members(&client.request("SRANDMEMBER k -3000").await).len(),
        3_000
    );
    let mut popped = BTreeSet::new();
    for count in [1, 2, 17, 500, 900, 1, 1_000, 70, 1, 8] {
        let more = members(&client.request(&format!("SPOP k {count}")).await);
        assert_eq!(more.len(), count);
        popped.extend(more);
    }
    assert_eq!(popped.len(), SIZE);
    assert_eq!(client.request("EXISTS k").await, ":0\r\n");
    world.close().await;
}

#[tokio::test]
async fn each_member_of_a_small_set_has_the_same_chance_also_beside_removed_ones() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("SADD set a b c d e f g h i j k l").await;
    client.request("SREM set b c d e f g h").await;
    let mut chosen = Vec::new();
    for _ in 0..500 {
        chosen.extend(members(&client.request("SRANDMEMBER set 1").await));
    }
    chosen.sort();
    let counts: Vec<_> = chosen.chunk_by(PartialEq::eq).map(<[_]>::len).collect();
    assert_eq!(counts.len(), 5);
    // The mean is 100. A fair choice leaves this range less than once in a billion runs.
    assert!(
        counts.iter().all(|count| (40..170).contains(count)),
        "{counts:?}"
    );
    world.close().await;
}

#[tokio::test]
async fn random_members_and_fields_repeat_only_with_a_negative_count() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("SADD set a b c d").await;
    client.request("HSET hash a 1 b 2 c 3 d 4").await;
    for command in ["SRANDMEMBER set", "HRANDFIELD hash"] {
        for (count, total, different) in [(3, 3, 3), (9, 4, 4), (-400, 400, 4)] {
            let items = members(&client.request(&format!("{command} {count}")).await);
            assert_eq!(items.len(), total, "{command} {count}");
            assert_eq!(
                BTreeSet::from_iter(items).len(),
                different,
                "{command} {count}"
            );
        }
        let refused = client
            .request(&format!("{command} -9223372036854775807"))
            .await;
        assert!(
            refused.starts_with("-ERR the values have more"),
            "{refused}"
        );
    }
    world.close().await;
}
