//! Listeners cost other clients little, and hear nothing after their rights have ended.

use std::sync::Arc;

use grapevine_service::{Event, Filter, RequestSource, Service, ServiceOptions};
use reqwest::Response;
use serde_json::json;
use tokio::time::timeout;

use crate::{
    access::world::{World, token_of},
    support::{
        nodes::TestNode,
        responses::{expect, send},
        wait::{DEADLINE, eventually},
    },
};

/// Reads a stream until it has `last`, or ends.
async fn read_until(stream: &mut Response, last: &str) -> String {
    let mut text = String::new();
    while !text.contains(last)
        && let Ok(Some(chunk)) = timeout(DEADLINE, stream.chunk())
            .await
            .expect("it comes in time")
    {
        text += &String::from_utf8_lossy(&chunk);
    }
    text
}

#[tokio::test]
async fn a_listener_keeps_no_old_data_in_use() {
    let server = TestNode::start_api()
        .store(|options| options.idle_apply_after_ms = 600_000)
        .limits(|limits| limits.request_timeout = DEADLINE)
        .await;
    // The first listener makes the node write a checkpoint.
    let _streams = [server.get("/v1/watch").await, server.get("/v1/watch").await];
    let old = Arc::downgrade(&server.store().snapshot());
    send(server.request("PUT", "/v1/kv/a").body("1")).await;
    eventually("the snapshot is freed", async || {
        (old.strong_count() == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_listener_among_thousands_gets_exactly_the_changes_since_it_began() {
    let server = TestNode::start_api().await;
    let service = Arc::new(Service::new(
        server.store().clone(),
        server.view.clone(),
        ServiceOptions::default(),
    ));
    let caller = service
        .clients
        .admit(None, RequestSource::local())
        .expect("access is open");
    let watch = async || {
        let listener = Arc::clone(&service)
            .changes
            .clone()
            .watch(caller.clone(), &[Filter::default()], None)
            .await;
        listener.expect("there is a place")
    };
    let mut others = Vec::new();
    for _ in 0..8_000 {
        others.push(watch().await);
    }
    let keys = ["a", "b", "c", "d", "e"];
    let mut listeners = Vec::new();
    for key in keys {
        listeners.push(watch().await);
        send(server.request("PUT", &format!("/v1/kv/{key}")).body("1")).await;
    }
    for (first, mut listener) in listeners.into_iter().enumerate() {
        let mut heard = Vec::new();
        while heard.len() < keys.len() - first {
            match timeout(DEADLINE, listener.next())
                .await
                .expect("it comes in time")
            {
                Event::Changes(changes) => {
                    heard.extend(changes.items.iter().map(|item| item.id.key().to_owned()));
                }
                Event::Heartbeat => {}
                Event::Overflow | Event::End => panic!("the stream ended after {heard:?}"),
            }
        }
        assert_eq!(heard, keys[first..]);
    }
}

#[tokio::test]
async fn a_listener_gets_nothing_that_is_written_after_its_token_was_revoked() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let created = world.token(&admin, json!({"role": "read"})).await;
    let mut stream =
        send(world.request(0, &token_of(&created), "GET", "/v1/topics/news/stream")).await;
    assert_eq!(stream.status(), 200);
    let path = format!("/v1/tokens/{}", created["id"].as_str().expect("an id"));
    assert_eq!(world.status(&admin, "DELETE", &path).await, 204);
    let post = world.request(0, &admin, "POST", "/v1/topics/news/messages");
    expect(
        send(post.json(&json!({"author": "ann", "body": "private"}))).await,
        201,
    )
    .await;
    assert!(!read_until(&mut stream, "private").await.contains("private"));
    world.close().await;
}

#[tokio::test]
async fn a_closed_stream_is_no_listener_even_without_a_heartbeat() {
    let world = World::set(|config| config.heartbeat_ms = 600_000).await;
    let listeners = || world.nodes[0].service().changes.feed.listeners();
    let mut stream = send(world.request(0, "", "GET", "/v1/topics/news/stream")).await;
    read_until(&mut stream, "\n\n").await;
    assert_eq!(listeners(), 1);
    drop(stream);
    eventually("the listener is gone", async || {
        (listeners() == 0).then_some(())
    })
    .await;
    world.close().await;
}
