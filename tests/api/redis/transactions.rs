//! A transaction takes effect as a whole, or not at all.

use super::{OK, connect, flush::put_fenced, world};

#[tokio::test]
async fn a_command_that_the_node_refuses_aborts_its_transaction() {
    let world = world().await;
    put_fenced(&world, "{k}fenced").await;
    let mut client = connect(&world).await;
    for (refused, is_queued) in [
        ("SET {k}n 0 EX 3600 NX", false),
        ("EVAL x 0", false),
        ("FLUSHDB", false),
        ("GET \"\\xff\"", false),
        ("EXPIRE {k}n 4000000000", false),
        ("SELECT 1", true),
        ("CONFIG SET save x", true),
        ("SET {k}fenced 1", true),
        ("RENAME {k}fenced {k}n", true),
        ("SETRANGE {k}long 9000000 x", true),
    ] {
        assert_eq!(client.request("MULTI").await, OK);
        client.request("INCR {k}n").await;
        let reply = client.request(refused).await;
        assert_eq!(reply == "+QUEUED\r\n", is_queued, "{refused}: {reply}");
        client.request("INCR {k}n").await;
        let reply = client.request("EXEC").await;
        assert!(reply.starts_with("-EXECABORT "), "{refused}: {reply}");
        assert_eq!(client.request("SELECT 0").await, OK);
        assert_eq!(client.request("EXISTS {k}n").await, ":0\r\n", "{refused}");
    }
    world.close().await;
}

#[tokio::test]
async fn a_key_outside_of_the_access_token_aborts_the_transaction() {
    let world = world().await;
    let token = world
        .limited(&world.first().await, "write", "kv", "{k}own/")
        .await;
    let mut client = connect(&world).await;
    for command in [
        &format!("AUTH {token}"),
        "MULTI",
        "INCR {k}own/a",
        "INCR {k}other",
    ] {
        client.request(command).await;
    }
    let reply = client.request("EXEC").await;
    assert!(
        reply.starts_with("-EXECABORT Transaction discarded because of: NOPERM"),
        "{reply}"
    );
    assert_eq!(client.request("EXISTS {k}own/a").await, ":0\r\n");
    for commands in [&["GET {k}own/a", "GET {k}other"][..], &["INFO"; 5]] {
        for command in ["MULTI"].iter().chain(commands) {
            client.request(command).await;
        }
        let reply = client.request("EXEC").await;
        assert!(reply.starts_with("-EXECABORT "), "{reply}");
    }
    world.close().await;
}
