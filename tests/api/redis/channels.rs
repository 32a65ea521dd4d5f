//! Channels with any name, and the numbers of their subscribers.

use tokio::time::timeout;

use super::{FREE, connect, world};
use crate::support::{
    nodes::{self, TestCluster, TestNode, all_equal, sees_alive},
    redis::RedisClient,
    responses::{expect, send},
    wait::{DEADLINE, until},
};

#[tokio::test]
async fn channels_that_share_a_topic_keep_their_messages_apart() {
    let world = world().await;
    let mut publisher = connect(&world).await;
    let long = "x".repeat(200);
    for (quoted, name, other) in [
        ("a/b".to_owned(), "a/b".to_owned(), "a%2Fb".to_owned()),
        (
            "\"\\xff\\n\"".to_owned(),
            "\u{ff}\n".to_owned(),
            "%FF%0A".to_owned(),
        ),
        (format!("{long}1"), format!("{long}1"), format!("{long}2")),
    ] {
        let mut direct = connect(&world).await;
        let mut by_pattern = connect(&world).await;
        direct.request(&format!("SUBSCRIBE {quoted}")).await;
        by_pattern.request(&format!("PSUBSCRIBE {quoted}")).await;
        assert_eq!(
            publisher.request(&format!("PUBLISH {other} no")).await,
            ":0\r\n"
        );
        for (message, bytes) in [("\"\\x00\\xfe\"", "$2\r\n\0\u{fe}"), ("\"\"", "$0\r\n")] {
            let receivers = publisher
                .request(&format!("PUBLISH {quoted} {message}"))
                .await;
            assert_eq!(receivers, ":2\r\n");
            for subscriber in [&mut direct, &mut by_pattern] {
                let received = subscriber.read_reply().await;
                assert!(
                    received.ends_with(&format!("\r\n{name}\r\n{bytes}\r\n")),
                    "{received:?}"
                );
            }
        }
    }
    let listed = world.request(0, "", "GET", "/v1/topics/a%252Fb/messages");
    let message = &expect(send(listed).await, 200).await["items"][1];
    assert_eq!(
        [&message["channel"], &message["encoding"], &message["body"]],
        ["a/b", "base64", "AP4="]
    );
    world.close().await;
}

#[tokio::test]
async fn pubsub_counts_the_subscribers_of_all_nodes() {
    let site = TestCluster::new();
    let start = async |name: &str, seeds: &[&TestNode]| {
        let mut config = site.config(name, seeds);
        config.redis = Some(FREE);
        TestNode::start(config).await
    };
    let ann = start("ann", &[]).await;
    let bob = start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    let [here, there] =
        [&ann, &bob].map(|node| node.redis_addr().expect("it serves Redis clients"));
    let mut near = RedisClient::connect(here).await;
    let mut far = RedisClient::connect(there).await;
    near.request("SUBSCRIBE news").await;
    for command in ["SUBSCRIBE news", "SUBSCRIBE sport", "PSUBSCRIBE n*"] {
        far.request(command).await;
    }
    // A busy member can miss the time limit of one request.
    let replies = async |command: &str, expected: &str| {
        until(command, async || {
            let reply = RedisClient::connect(here).await.request(command).await;
            (reply == expected).then_some(()).ok_or(reply)
        })
        .await;
    };
    replies(
        "PUBSUB NUMSUB news x",
        "*4\r\n$4\r\nnews\r\n:2\r\n$1\r\nx\r\n:0\r\n",
    )
    .await;
    replies("PUBSUB CHANNELS s*", "*1\r\n$5\r\nsport\r\n").await;
    replies("PUBSUB NUMPAT", ":1\r\n").await;
    drop(far);
    replies("PUBSUB CHANNELS", "*1\r\n$4\r\nnews\r\n").await;
    nodes::close(vec![ann, bob]).await;
}

#[tokio::test]
async fn a_message_reaches_the_subscribers_on_every_node() {
    let site = TestCluster::new();
    let start = async |name: &str, seeds: &[&TestNode]| {
        let mut config = site.config(name, seeds);
        config.redis = Some(FREE);
        TestNode::start(config).await
    };
    let ann = start("ann", &[]).await;
    let bob = start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    let connect = async |node: &TestNode| {
        RedisClient::connect(node.redis_addr().expect("it serves Redis clients")).await
    };
    let mut publisher = connect(&ann).await;
    let mut near = connect(&ann).await;
    let mut far = connect(&bob).await;
    publisher.request("PUBLISH news old").await;
    all_equal(&[&ann, &bob]).await;
    near.request("SUBSCRIBE news").await;
    far.request("PSUBSCRIBE ne?s").await;
    assert_eq!(publisher.request("PUBLISH other x").await, ":0\r\n");
    assert_eq!(publisher.request("PUBLISH news hello").await, ":1\r\n");
    let message = "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\nhello\r\n";
    assert_eq!(near.read_reply().await, message);
    let message = "*4\r\n$8\r\npmessage\r\n$4\r\nne?s\r\n$4\r\nnews\r\n$5\r\nhello\r\n";
    assert_eq!(far.read_reply().await, message);
    near.request("UNSUBSCRIBE").await;
    let unheard = async {
        while publisher.request("PUBLISH news again").await != ":0\r\n" {
            tokio::task::yield_now().await;
        }
    };
    let unheard = timeout(DEADLINE, unheard).await;
    unheard.expect("nobody is subscribed any more");
    assert_eq!(near.request("PING").await, "+PONG\r\n");
    nodes::close(vec![ann, bob]).await;
}
