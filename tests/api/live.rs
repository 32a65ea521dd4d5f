//! Live events: a client that reconnects, to any node, misses nothing, and a client that reads too
//! slowly is disconnected alone.

mod filters;
mod listeners;

use std::time::{Duration, Instant};

use futures_util::{SinkExt, StreamExt};
use grapevine_service::ServiceOptions;
use reqwest::Response;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_tungstenite::tungstenite::Message;

use crate::support::{
    events::Events,
    nodes::TestNode,
    responses::{NO_CONTENT, expect, expect_problem, send},
    wait::DEADLINE,
};

async fn post(server: &TestNode, topic: &str, text: &str) -> Value {
    let message = json!({"author": "ada", "body": text});
    let path = format!("/v1/topics/{topic}/messages");
    expect(server.json("POST", &path, &message).await, 201).await
}

async fn put(server: &TestNode, key: &str, value: &str) {
    let request = server.request("PUT", &format!("/v1/kv/{key}"));
    let put = request
        .header("Content-Type", "text/plain")
        .body(value.to_owned());
    assert_eq!(send(put).await.status(), NO_CONTENT);
}

async fn stream(server: &TestNode, path: &str, last: Option<&str>) -> Events {
    let request = server.request("GET", path);
    Events::open(match last {
        Some(last) => request.header("Last-Event-ID", last),
        None => request,
    })
    .await
}

#[tokio::test]
async fn a_message_reaches_only_the_listeners_of_its_topic() {
    let server = TestNode::start_api().await;
    let mut news = stream(&server, "/v1/topics/news/stream", None).await;
    news.position().await;
    post(&server, "other", "not for you").await;
    let first = post(&server, "news", "one").await;
    let second = post(&server, "news", "two").await;
    let event = news.expect().await;
    assert_eq!((event.name.as_str(), &event.data), ("message", &first));
    assert_eq!(news.expect().await.data, second);
    server.shutdown().await;
}

#[tokio::test]
async fn a_listener_that_reconnects_gets_the_messages_it_missed() {
    let server = TestNode::start_api().await;
    let path = "/v1/topics/news/stream";
    let mut listener = stream(&server, path, None).await;
    listener.position().await;
    post(&server, "news", "heard").await;
    listener.expect().await;
    let last = listener.last_id.clone().expect("a position");
    drop(listener);
    let mut missed = Vec::new();
    for number in 0..600 {
        missed.push(post(&server, "news", &number.to_string()).await);
    }
    let mut listener = stream(&server, path, Some(&last)).await;
    for message in &missed {
        assert_eq!(listener.expect().await.data, *message);
    }
    let live = post(&server, "news", "live").await;
    assert_eq!(listener.expect().await.data, live);
    let refused = server.request("GET", path).header("Last-Event-ID", "x");
    expect_problem(send(refused).await, 400, Some("Last-Event-ID")).await;
    // First the messages since a time, in order, and then the live ones.
    let since = missed[300]["at"].as_str().expect("a time");
    let mut listener = stream(&server, &format!("{path}?since={since}"), None).await;
    loop {
        let event = listener.expect().await;
        if event.data == live {
            break;
        }
        assert!(event.data["at"].as_str() >= Some(since));
    }
    server.shutdown().await;
}

#[tokio::test]
async fn every_kind_of_change_is_watched_and_filters_apply() {
    let server = TestNode::start_api().await;
    let mut all = stream(&server, "/v1/watch", None).await;
    let mut some = stream(&server, "/v1/watch?collection=kv&prefix=a/", None).await;
    all.position().await;
    some.position().await;
    put(&server, "a/1", "one").await;
    put(&server, "b/1", "two").await;
    post(&server, "news", "hi").await;
    expect(
        server
            .json("POST", "/v1/counters/visits/increment", &json!({}))
            .await,
        200,
    )
    .await;
    expect(
        server
            .json("PUT", "/v1/contacts/ada", &json!({"name": "Ada"}))
            .await,
        201,
    )
    .await;
    assert_eq!(server.delete("/v1/kv/a/1").await.status(), NO_CONTENT);
    let mut seen = Vec::new();
    for _ in 0..6 {
        let event = all.expect().await;
        assert_eq!(event.name, "change");
        let collection = event.data["collection"]
            .as_str()
            .expect("a name")
            .to_owned();
        let key = event.data["key"].as_str().expect("a valid key");
        seen.push((collection, key.to_owned(), event.data["deleted"] == true));
        if key == "a/1" && seen.len() == 1 {
            assert_eq!(event.data["value"]["text"], "one");
        }
    }
    assert!(seen[2].1.starts_with("news/"));
    seen[2].1 = "news".to_owned();
    let expected = [
        ("kv", "a/1", false),
        ("kv", "b/1", false),
        ("topics", "news", false),
        ("counters", "visits", false),
        ("contacts", "ada", false),
        ("kv", "a/1", true),
    ];
    let expected =
        expected.map(|(collection, key, deleted)| (collection.to_owned(), key.to_owned(), deleted));
    assert_eq!(seen, expected);
    assert_eq!(some.expect().await.data["value"]["text"], "one");
    assert_eq!(some.expect().await.data["deleted"], true);
    let bad = server.get("/v1/watch?collection=member_list").await;
    expect_problem(bad, 400, Some("collection")).await;
    let bad = server.get("/v1/watch?since=nonsense").await;
    expect_problem(bad, 400, Some("since")).await;
    server.shutdown().await;
}

#[tokio::test]
async fn a_watcher_goes_on_where_it_stopped() {
    let server = TestNode::start_api().await;
    let mut listener = stream(&server, "/v1/watch", None).await;
    let last = listener.position().await;
    drop(listener);
    for number in 0..700 {
        put(&server, &format!("key-{number:03}"), "value").await;
    }
    let mut listener = stream(&server, "/v1/watch?collection=kv", Some(&last)).await;
    let mut missing: Vec<String> = (0..700).map(|number| format!("key-{number:03}")).collect();
    while !missing.is_empty() {
        let event = listener.expect().await;
        missing.retain(|key| event.data["key"] != key.as_str());
    }
    put(&server, "live", "value").await;
    while listener.expect().await.data["key"] != "live" {}
    // A position comes after the events that it covers.
    listener.last_id = None;
    listener.position().await;
    server.shutdown().await;
}

#[tokio::test]
async fn a_stream_continues_after_an_event_that_the_url_names() {
    let server = TestNode::start_api().await;
    let path = "/v1/topics/news/stream";
    let mut listener = stream(&server, path, None).await;
    let last = listener.position().await;
    drop(listener);
    let missed = post(&server, "news", "missed").await;
    let mut listener = stream(&server, &format!("{path}?since={last}"), None).await;
    assert_eq!(listener.expect().await.data, missed);
    let neither = server.request("GET", &format!("{path}?since=yesterday"));
    expect_problem(send(neither).await, 400, Some("since")).await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_idle_stream_sends_heartbeats() {
    let set = |options: &mut ServiceOptions| options.heartbeat = Duration::from_millis(100);
    let server = TestNode::start_api().service(set).await;
    let mut topic = stream(&server, "/v1/topics/quiet/stream", None).await;
    let mut watch = stream(&server, "/v1/watch", None).await;
    for listener in [&mut topic, &mut watch] {
        listener.position().await;
        while listener.beats < 3 {
            listener.last_id = None;
            listener.beat().await;
        }
    }
    server.shutdown().await;
}

#[tokio::test]
async fn listeners_above_the_limit_are_refused() {
    let server = TestNode::start_api()
        .service(|options| options.max_listeners = 2)
        .await;
    let first = stream(&server, "/v1/watch", None).await;
    let mut second = stream(&server, "/v1/topics/news/stream", None).await;
    second.position().await;
    expect_problem(server.get("/v1/watch").await, 503, None).await;
    drop(first);
    loop {
        let again = server.get("/v1/watch").await;
        if again.status().as_u16() == 200 {
            break;
        }
        tokio::task::yield_now().await;
    }
    server.shutdown().await;
}

/// Reconnects as an `EventSource` does, which gives up for good at any status but 200. Returns the
/// stream that stays open.
async fn browser(server: &TestNode) -> Response {
    loop {
        let request = server.request("GET", "/v1/watch");
        let mut response = send(request.header("accept", "text/event-stream")).await;
        assert_eq!(response.status().as_u16(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        let first = response
            .chunk()
            .await
            .expect("the stream has a first event");
        let first = first.expect("the stream has a first event");
        if !first.starts_with(b"retry: ") {
            return response;
        }
        assert_eq!(
            response
                .chunk()
                .await
                .expect("the stream ends without an error"),
            None
        );
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn browsers_that_vanished_can_reconnect_before_the_next_heartbeat() {
    const MAX_LISTENERS: usize = 4;
    let server = TestNode::start_api()
        .service(|options| {
            options.max_listeners = MAX_LISTENERS;
            options.heartbeat = DEADLINE;
        })
        .await;
    let began = Instant::now();
    for _ in 0..2 {
        let mut gone = Vec::new();
        for _ in 0..MAX_LISTENERS {
            let mut socket = TcpStream::connect(server.http_addr())
                .await
                .expect("the node listens");
            let request = b"GET /v1/watch HTTP/1.1\r\nhost: x\r\naccept: text/event-stream\r\n\r\n";
            socket
                .write_all(request)
                .await
                .expect("the request is sent");
            let mut head = [0; 15];
            socket.read_exact(&mut head).await.expect("a response");
            assert_eq!(&head, b"HTTP/1.1 200 OK");
            gone.push(socket);
        }
        drop(gone);
        let mut back = Vec::new();
        for _ in 0..MAX_LISTENERS {
            back.push(browser(&server).await);
        }
        drop(back);
        // All permits are free again.
        while server.get("/v1/watch").await.status().as_u16() != 200 {
            tokio::task::yield_now().await;
        }
    }
    assert!(began.elapsed() < DEADLINE, "{:?}", began.elapsed());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_listener_that_reads_too_slowly_does_not_hold_up_the_others() {
    let server = TestNode::start_api().await;
    let mut quick = stream(&server, "/v1/topics/news/stream", None).await;
    quick.position().await;
    // The client sends its request, and then reads nothing.
    let mut slow = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    slow.write_all(
        b"GET /v1/topics/news/stream HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n",
    )
    .await
    .expect("the request is sent");
    let mut head = [0; 15];
    slow.read_exact(&mut head).await.expect("a response");
    assert_eq!(&head, b"HTTP/1.1 200 OK");
    // Send more than the node queues for a listener, and more than the buffers of the connection
    // take.
    let text = "x".repeat(60_000);
    for _ in 0..450 {
        let message = post(&server, "news", &text).await;
        assert_eq!(quick.expect().await.data, message);
    }
    let mut rest = Vec::new();
    slow.read_to_end(&mut rest).await.expect("it ends in time");
    let rest = String::from_utf8(rest).expect("events are text");
    let last = rest.rsplit_once("event: ").expect("events came").1;
    assert!(last.starts_with("overflow"), "{last}");
    server.shutdown().await;
}

#[tokio::test]
async fn a_web_socket_gets_the_same_changes() {
    let server = TestNode::start_api().await;
    put(&server, "before", "1").await;
    let connect = async |query: &str| {
        let url = format!("ws://{}/v1/watch{query}", server.http_addr());
        tokio_tungstenite::connect_async(url)
            .await
            .expect("the connection is accepted")
            .0
    };
    let mut socket = connect("?collection=kv").await;
    let mut next = async || loop {
        match socket
            .next()
            .await
            .expect("the stream goes on")
            .expect("the connection has no error")
        {
            Message::Text(text) => break serde_json::from_str::<Value>(&text).expect("JSON"),
            Message::Ping(_) => {}
            other => panic!("{other:?}"),
        }
    };
    let position = next().await["position"]
        .as_str()
        .expect("a position")
        .to_owned();
    put(&server, "key", "value").await;
    let change = next().await;
    assert_eq!(
        (&change["key"], &change["value"]["text"]),
        (&json!("key"), &json!("value"))
    );
    socket
        .close(None)
        .await
        .expect("the connection is closed in time");
    put(&server, "later", "value").await;
    let mut socket = connect(&format!("?since={position}")).await;
    let mut missing = vec!["key", "later"];
    while !missing.is_empty() {
        let text = socket
            .next()
            .await
            .expect("the stream goes on")
            .expect("the connection has no error");
        let change: Value = serde_json::from_str(text.to_text().expect("text")).expect("JSON");
        assert_ne!(change["key"], "before");
        missing.retain(|key| change["key"] != *key);
    }
    socket
        .send(Message::text("hello"))
        .await
        .expect("the connection closes");
    server.shutdown().await;
}

#[tokio::test]
async fn a_web_socket_with_an_unfinished_frame_is_closed() {
    let server = TestNode::start_api().await;
    let mut socket = TcpStream::connect(server.http_addr())
        .await
        .expect("the node listens");
    let request = "GET /v1/watch HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                   sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    socket
        .write_all(request.as_bytes())
        .await
        .expect("the request is sent");
    let mut head = [0; 12];
    socket.read_exact(&mut head).await.expect("a response");
    assert_eq!(&head, b"HTTP/1.1 101");
    // The header of a masked binary frame with a length of 15 MiB.
    let mut frame = vec![0x82, 0xff, 0, 0, 0, 0, 0, 0xf0, 0, 0, 0, 0, 0, 0];
    frame.resize(5_000, 0);
    socket.write_all(&frame).await.expect("the request is sent");
    let mut rest = Vec::new();
    let ended = tokio::time::timeout(DEADLINE / 2, socket.read_to_end(&mut rest));
    let _reset_or_end = ended
        .await
        .expect("the server closes without waiting for the rest");
    server.shutdown().await;
}
