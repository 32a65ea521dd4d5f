//! A client that ignores a refusal does no harm, and the operator can see the refusal.

use super::{OK, connect, world};
use crate::support::responses::send;

#[tokio::test]
async fn a_connection_has_no_database_after_a_refused_select() {
    let world = world().await;
    let mut client = connect(&world).await;
    assert_eq!(client.request("SET session 1").await, OK);
    for (select, recovery) in [("SELECT 1", "SELECT 0"), ("SELECT x", "RESET")] {
        client.request(select).await;
        for command in ["GET session", "DEL session", "KEYS *", "FLUSHDB"] {
            let reply = client.request(command).await;
            let expected = "-UNSUPPORTED this connection has no database";
            assert!(reply.starts_with(expected), "{command}: {reply}");
        }
        assert_eq!(client.request("PUBLISH news x").await, ":0\r\n");
        client.request(recovery).await;
        assert_eq!(client.request("EXISTS session").await, ":1\r\n");
    }
    world.close().await;
}

#[tokio::test]
async fn only_errors_that_redis_would_not_return_count_as_refusals() {
    let world = world().await;
    let mut client = connect(&world).await;
    for command in ["EVAL x 0", "WATCH a", "LPOP a", "ZCARD a", "INCRBY a x"] {
        client.request(command).await;
    }
    let metrics = send(world.request(0, "", "GET", "/metrics")).await;
    let metrics = metrics.text().await.expect("a text");
    let mut counts: Vec<_> = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("grapevine_redis_refusals_total"))
        .collect();
    counts.sort_unstable();
    let expected = [("eval", 1), ("unknown", 2), ("watch", 1)];
    let expected = expected.map(|(name, count)| format!("{{command=\"{name}\"}} {count}"));
    assert_eq!(counts, expected);
    world.close().await;
}
