//! A node that is stopped answers every request that it accepted, passes on its acknowledged
//! writes, and ends in time.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::spawn_blocking,
};

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients, joined},
    process::{NodeProcess, Start},
    wait::{DEADLINE, until},
};

const WRITERS: usize = 8;
/// The number of clients that count while nodes restart, and how often each node restarts.
const COUNTERS: usize = 32;
const RESTARTS: usize = 3;
/// The time that the clients have to see that the node is not ready.
const NOTICE: Duration = Duration::from_secs(10);
/// Longer than a test waits for the end of a process. So the node must stop before this timeout.
const TIMEOUT: Duration = DEADLINE.saturating_mul(2);

fn start(name: &str, directory: &Path, seeds: &[String]) -> NodeProcess {
    let mut start = Start::new(name, directory, seeds);
    let notice = NOTICE.as_millis();
    let timeout = TIMEOUT.as_millis();
    for (flag, value) in [
        ("--drain-notice-ms", notice),
        ("--drain-timeout-ms", timeout),
    ] {
        start.more.extend([flag.into(), value.to_string().into()]);
    }
    NodeProcess::start(start)
}

/// Writes to `node` until `elsewhere` is set. Returns the number of acknowledged writes.
async fn write_until(node: NodeClient, writer: usize, elsewhere: Arc<AtomicBool>) -> u64 {
    let mut written = 0;
    while !elsewhere.load(Ordering::Relaxed) {
        let key = format!("{writer}-{written}");
        node.put_kv(&key, "x").await.expect("no request fails");
        written += 1;
    }
    written
}

/// Returns the response of `/readyz` once the node is not ready.
async fn unready(node: &NodeClient) -> Value {
    until("a node that is not ready any more", async || {
        let response = node.send(Method::GET, "/readyz", None).await?;
        if response.status().is_success() {
            return Err(RequestError("the node is still ready".to_owned()));
        }
        let closes = response
            .headers()
            .get("connection")
            .is_some_and(|value| value == "close");
        assert!(
            closes,
            "the answer tells the client to close its connection"
        );
        response
            .json()
            .await
            .map_err(|error| RequestError(error.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_follow_readiness_see_no_failure_when_a_node_stops() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let ann = start("ann", directory.path(), &[]);
    let bob = start("bob", directory.path(), &[ann.seed()]);
    let nodes = [ann, bob];
    let of_nodes = clients(&nodes);
    all_see_all(&of_nodes).await;
    until("a node that is ready", async || {
        of_nodes[1].get("/readyz").await
    })
    .await;
    let [ann, bob] = nodes;
    let elsewhere = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| tokio::spawn(write_until(of_nodes[1].clone(), writer, elsewhere.clone())))
        .collect();
    until("writes under way", async || {
        of_nodes[1]
            .get_kv("0-5")
            .await?
            .ok_or(RequestError(String::new()))
    })
    .await;
    // This request is in flight when the node stops, and is answered within the timeout.
    let waiting = of_nodes[1].clone();
    let waiting = tokio::spawn(async move {
        waiting
            .send(Method::GET, "/v1/counters/slow?at-least=1&wait=15s", None)
            .await
    });
    // A stream has no end, and must not keep the node from stopping.
    let listening = of_nodes[1]
        .send(Method::GET, "/v1/watch", None)
        .await
        .expect("the node sends a stream");
    let began = Instant::now();
    let ending = spawn_blocking(move || bob.terminate());
    let problem = unready(&of_nodes[1]).await;
    assert_eq!(problem["checks"]["draining"]["ok"], false, "{problem}");
    assert_eq!(problem["status"], 503, "{problem}");
    elsewhere.store(true, Ordering::Relaxed);
    let mut written = Vec::new();
    for writer in writers {
        written.push(writer.await.expect("no request fails"));
    }
    let result = waiting.await.expect("the task does not panic");
    assert!(result.is_ok(), "{result:?}");
    ending.await.expect("the node stops without an error");
    assert!(began.elapsed() >= NOTICE, "{:?}", began.elapsed());
    drop(listening);
    // The other node has every write that the stopped node acknowledged.
    for (writer, written) in written.into_iter().enumerate() {
        assert!(written > 0);
        let last = format!("{writer}-{}", written - 1);
        until("the last acknowledged write", async || {
            of_nodes[0]
                .get_kv(&last)
                .await?
                .ok_or(RequestError(last.clone()))
        })
        .await;
    }
    drop(ann);
}

/// Counts with POST requests, which must not be repeated, at any node that accepts them, until
/// `end` is set. Returns the number of acknowledged requests.
async fn count_until(client: Client, nodes: [String; 2], end: Arc<AtomicBool>) -> i64 {
    let mut counted = 0;
    let mut at = 0;
    while !end.load(Ordering::Relaxed) {
        let url = format!("{}/v1/counters/visits/increment", nodes[at]);
        let result = client.post(url).json(&json!({"by": 1})).send().await;
        match result {
            Ok(response) if response.status().is_success() => {
                response.bytes().await.expect("the response is whole");
                counted += 1;
            }
            Ok(response) if response.status() == StatusCode::SERVICE_UNAVAILABLE => at = 1 - at,
            Err(error) if error.is_connect() => at = 1 - at,
            other => panic!("the result of the request is unknown: {other:?}"),
        }
    }
    counted
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_client_that_fails_over_gets_a_response_to_every_post_during_a_rolling_restart() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["ann", "bob"]).await;
    let of_nodes = clients(&nodes);
    let urls = [nodes[0].url(), nodes[1].url()];
    let client = Client::builder().no_proxy().build();
    let client = client.expect("the client can be built");
    let end = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..COUNTERS)
        .map(|_| tokio::spawn(count_until(client.clone(), urls.clone(), end.clone())))
        .collect();
    for _ in 0..2 * RESTARTS {
        let node = nodes.remove(0);
        let again = spawn_blocking(move || NodeProcess::start(node.terminate()));
        nodes.push(again.await.expect("the node stops without an error"));
        all_see_all(&of_nodes).await;
    }
    end.store(true, Ordering::Relaxed);
    let mut counted = 0;
    for writer in writers {
        counted += writer.await.expect("every request is answered");
    }
    all_agree(&of_nodes).await;
    for node in &of_nodes {
        assert_eq!(
            node.counter("visits")
                .await
                .expect("the counter can be read"),
            counted
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_never_ends_does_not_keep_a_node_from_stopping() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut start = Start::new("ann", directory.path(), &[]);
    start
        .more
        .extend(["--drain-timeout-ms", "300"].map(Into::into));
    let ann = NodeProcess::start(start);
    let address = ann.url().replace("http://", "");
    let mut endless = TcpStream::connect(address).await.expect("the node listens");
    let half = b"PUT /v1/kv/endless HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n\r\nhalf";
    endless.write_all(half).await.expect("the request is sent");
    let watcher = NodeClient::new(ann.url());
    until("a request under way", async || {
        let text = watcher.bytes(Method::GET, "/metrics", None).await?;
        let text = String::from_utf8_lossy(&text).into_owned();
        let two = text.contains("grapevine_http_requests_under_way 2");
        if two { Ok(()) } else { Err(RequestError(text)) }
    })
    .await;
    spawn_blocking(move || ann.terminate())
        .await
        .expect("the node stops without an error");
    let mut response = Vec::new();
    let _reset = endless.read_to_end(&mut response).await;
    assert!(response.is_empty(), "{response:?}");
}
