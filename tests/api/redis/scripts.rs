//! The scripts of django-redis count. `tests/system/redis_clients` runs the library itself.

use super::{NOTHING, OK, connect, world};

const ADD: &str = "EVAL \"return redis.call('INCRBY', KEYS[1], ARGV[1])\"";
const ADD_IF_PRESENT: &str = "EVAL \" local exists = redis.call('EXISTS', KEYS[1])   \
    if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end \"";

#[tokio::test]
async fn a_known_script_replies_as_in_redis() {
    let world = world().await;
    let mut client = connect(&world).await;
    client.request("SET text x").await;
    client.request("HSET hash a 1").await;
    for (script, arguments, expected) in [
        (ADD_IF_PRESENT, "1 n 2", NOTHING),
        (ADD, "1 n 2", ":2\r\n"),
        (ADD_IF_PRESENT, "1 n -5", ":-3\r\n"),
        (ADD_IF_PRESENT, "1 n 0.5", "-ERR value is not an integer"),
        (ADD_IF_PRESENT, "1 text 1", "-ERR value is not an integer"),
        (ADD_IF_PRESENT, "1 hash 1", "-WRONGTYPE"),
        (ADD, "2 n 1", "-UNSUPPORTED scripts"),
        (ADD, "1 n", "-UNSUPPORTED scripts"),
    ] {
        let reply = client.request(&format!("{script} {arguments}")).await;
        assert!(reply.starts_with(expected), "{arguments}: {reply}");
    }
    client.request("SELECT 1").await;
    let reply = client.request(&format!("{ADD} 1 n 1")).await;
    assert!(reply.contains("has no database"), "{reply}");
    world.close().await;
}

#[tokio::test]
async fn a_known_script_needs_the_rights_of_its_commands() {
    let world = world().await;
    let admin = world.first().await;
    for (role, key, is_allowed) in [
        ("write", "own/n", true),
        ("write", "other/n", false),
        ("read", "own/n", false),
    ] {
        let token = world.limited(&admin, role, "kv", "own/").await;
        let mut client = connect(&world).await;
        assert_eq!(client.request(&format!("AUTH {token}")).await, OK);
        for script in [ADD, ADD_IF_PRESENT] {
            let reply = client.request(&format!("{script} 1 {key} 1")).await;
            let expected = if is_allowed { ":" } else { "-NOPERM" };
            assert!(reply.starts_with(expected), "{role} {key}: {reply}");
        }
    }
    world.close().await;
}
