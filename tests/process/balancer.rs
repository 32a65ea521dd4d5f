//! Three nodes behind nginx, with the settings in `deploy/nginx`. If a node dies, only the requests
//! in flight on it may fail, a retry by the balancer takes effect once, and live events arrive
//! without a delay.
//!
//! These tests need nginx, and one needs Chromium. `.ci/nightly balancer` runs them.

mod browser;
mod nginx;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use browser::{Browser, serve_page};
use futures_util::StreamExt as _;
use nginx::Nginx;
use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use tokio::task::{JoinSet, spawn_blocking};
use tokio_tungstenite::tungstenite::Message;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients},
    events::Events,
    process::{NodeProcess, Start},
    wait::until,
};

const CLIENTS: i64 = 16;
/// The number of requests that must succeed before the node dies, and again after it.
const REQUESTS: u64 = 4_000;

/// State that the clients share.
#[derive(Default)]
struct Load {
    stop: AtomicBool,
    completed: AtomicU64,
    /// Increments without an idempotency key: those that were acknowledged, and those with an
    /// unknown result.
    counted: AtomicI64,
    doubtful: AtomicI64,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nginx; see .ci/nightly balancer"]
async fn a_node_that_dies_fails_only_the_requests_in_flight_on_it() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = open_nodes(directory.path()).await;
    let nginx = Nginx::start(&directory.path().join("nginx"), &nodes).await;
    let load = Arc::new(Load::default());
    let mut running = JoinSet::new();
    for number in 0..CLIENTS {
        running.spawn(client(number, nginx.url(), Arc::clone(&load)));
    }
    wait_for_responses(&load, REQUESTS).await;
    let dead = nodes.remove(2).kill_nine();
    wait_for_responses(&load, load.completed.load(Ordering::Relaxed) + REQUESTS).await;
    load.stop.store(true, Ordering::Relaxed);
    let mut keys = Vec::new();
    let mut keyed = BTreeMap::new();
    while let Some(ended) = running.join_next().await {
        let (last, counts) = ended.expect("a client fails at nothing but increments without a key");
        keys.push(last);
        keyed.extend(counts);
    }
    // The writes that the dead node acknowledged last come back with it.
    nodes.push(NodeProcess::start(dead));
    let nodes = clients(&nodes);
    all_see_all(&nodes).await;
    all_agree(&nodes).await;
    let acknowledged = load.counted.load(Ordering::Relaxed);
    let doubtful = load.doubtful.load(Ordering::Relaxed);
    println!(
        "{} requests answered, {doubtful} increments without a key cut off",
        load.completed.load(Ordering::Relaxed)
    );
    // Each client has one request in flight.
    assert!(doubtful <= CLIENTS, "{doubtful} requests failed");
    for node in &nodes {
        for (key, value) in &keys {
            let stored = node.get_kv(key).await.expect("the node answers");
            assert_eq!(stored.as_deref(), Some(value.as_str()), "{key}");
        }
        let value = async |name: &str| {
            let response = node.get(&format!("/v1/counters/{name}")).await;
            response.expect("the node answers")["value"]
                .as_i64()
                .expect("a count")
        };
        for (counter, counts) in &keyed {
            let stored = value(counter).await;
            assert_eq!(
                stored, *counts,
                "a retry counted twice, or an increment was lost"
            );
        }
        let plain = value("plain").await;
        assert!(
            (acknowledged..=acknowledged + doubtful).contains(&plain),
            "{plain} of {acknowledged} and {doubtful}"
        );
    }
}

/// Puts, reads and counts through nginx until `load` says to stop. Returns the key that it wrote
/// last with its value, and its increments with a key.
async fn client(
    number: i64,
    url: String,
    load: Arc<Load>,
) -> ((String, String), BTreeMap<String, i64>) {
    let node = NodeClient::new(url.clone());
    let http = Client::builder()
        .no_proxy()
        .build()
        .expect("the client can be built");
    let key = format!("balanced/{number}");
    let mut round = 0_u64;
    let mut keyed = BTreeMap::new();
    loop {
        round += 1;
        let value = round.to_string();
        node.put_kv(&key, &value)
            .await
            .expect("nginx asks another node");
        node.bytes(Method::GET, "/v1/counters/plain", None)
            .await
            .expect("nginx asks another node");
        // A counter remembers 1,024 keys.
        let counter = format!("keyed-{number}-{}", round / 1_000);
        let sent = http
            .post(format!("{url}/v1/counters/{counter}/increment"))
            .header("idempotency-key", round.to_string())
            .send()
            .await
            .expect("nginx answers");
        assert_eq!(
            sent.status(),
            StatusCode::OK,
            "nginx repeats a request that has a key"
        );
        *keyed.entry(counter).or_default() += 1;
        let plain = node
            .json(Method::POST, "/v1/counters/plain/increment", None)
            .await;
        match plain {
            Ok(_) => load.counted.fetch_add(1, Ordering::Relaxed),
            Err(RequestError(_)) => load.doubtful.fetch_add(1, Ordering::Relaxed),
        };
        load.completed.fetch_add(4, Ordering::Relaxed);
        if load.stop.load(Ordering::Relaxed) {
            return ((key, value), keyed);
        }
    }
}

async fn wait_for_responses(load: &Load, target: u64) {
    until("load", async || {
        let completed = load.completed.load(Ordering::Relaxed);
        if completed >= target {
            Ok(())
        } else {
            Err(completed)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nginx; see .ci/nightly balancer"]
async fn live_events_go_on_through_nginx_when_a_node_dies() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = open_nodes(directory.path()).await;
    let nginx = Nginx::start(&directory.path().join("nginx"), &nodes).await;
    let http = Client::builder()
        .no_proxy()
        .build()
        .expect("the client can be built");
    let post = async |body: &str| {
        let message = json!({"author": "ann", "body": body});
        let sent = http
            .post(format!("{}/v1/topics/news/messages", nginx.url()))
            .json(&message)
            .send();
        let status = sent.await.expect("nginx answers").status();
        assert_eq!(status, StatusCode::CREATED);
    };
    let stream = format!("{}/v1/topics/news/stream?since=0", nginx.url());
    let mut listeners = Vec::new();
    for _ in 0..6 {
        listeners.push(Events::open(http.get(&stream)).await);
    }
    let watch = format!(
        "{}/v1/watch?collection=topics",
        nginx.url().replace("http", "ws")
    );
    let (mut socket, _) = tokio_tungstenite::connect_async(watch)
        .await
        .expect("nginx passes WebSockets on");
    post("first").await;
    for events in &mut listeners {
        assert_eq!(events.expect().await.data["body"], "first");
    }
    let reported = loop {
        let message = socket
            .next()
            .await
            .expect("the stream goes on")
            .expect("the connection has no error");
        if let Message::Text(text) = message {
            let change: Value = serde_json::from_str(&text).expect("JSON");
            if change["collection"] == "topics" {
                break change;
            }
        }
    };
    assert_eq!(reported["value"]["body"], "first");
    // Every node has the message, so a client that reconnects to another node misses nothing.
    all_agree(&clients(&nodes)).await;
    nodes.remove(0).kill_nine();
    post("second").await;
    let mut came_back = 0;
    for mut events in listeners {
        let next = events.next().await;
        let reported = if let Some(event) = next {
            event
        } else {
            came_back += 1;
            let last = events
                .last_id
                .clone()
                .expect("the stream has sent a position");
            let again = http.get(&stream).header("last-event-id", last);
            let mut events = Events::open(again).await;
            let mut event = events.expect().await;
            // Earlier messages may arrive again.
            while event.data["body"] == "first" {
                event = events.expect().await;
            }
            event
        };
        assert_eq!(reported.data["body"], "second");
    }
    assert!(came_back > 0, "some clients listened to the node that died");
}

/// How often each node is restarted.
const ROLLING_RESTARTS: usize = 10;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nginx and Chromium; see .ci/nightly balancer"]
async fn a_page_behind_an_nginx_with_default_settings_misses_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = open_nodes(directory.path()).await;
    let (page, report) = serve_page().await;
    let nginx = Nginx::with_defaults(&directory.path().join("nginx"), &nodes, page).await;
    let url = format!("{}/page", nginx.url());
    let _browser = Browser::open(&url, &directory.path().join("browser"));
    until("the page listens", async || {
        let opened = report.lock().expect("no holder of the lock panics").opened;
        if opened > 0 { Ok(()) } else { Err(opened) }
    })
    .await;
    let mut reported = Vec::new();
    for round in 0..ROLLING_RESTARTS {
        for index in 0..nodes.len() {
            let node = nodes.remove(0);
            let restarted = spawn_blocking(|| NodeProcess::start(node.terminate())).await;
            nodes.push(restarted.expect("the node starts again"));
            let clients = clients(&nodes);
            all_see_all(&clients).await;
            let key = format!("told/{round}-{index}");
            clients[index]
                .put_kv(&key, "x")
                .await
                .expect("the node answers");
            clients[index]
                .bytes(Method::DELETE, &format!("/v1/kv/{key}"), None)
                .await
                .expect("the node answers");
            reported.push(key);
        }
    }
    until("the page received everything", async || {
        let report = report.lock().expect("no holder of the lock panics");
        assert!(!report.gave_up, "the browser gave up");
        let missing: Vec<_> = reported
            .iter()
            .filter(|key| !report.heard.contains(*key))
            .cloned()
            .collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(missing)
        }
    })
    .await;
    println!(
        "the page connected {} times",
        report.lock().expect("no holder of the lock panics").opened
    );
}

/// Starts three nodes that a proxy may use without a token.
async fn open_nodes(directory: &std::path::Path) -> Vec<NodeProcess> {
    let mut nodes: Vec<NodeProcess> = Vec::new();
    for name in ["one", "two", "three"] {
        let seeds = Vec::from_iter(nodes.first().map(NodeProcess::seed));
        let mut start = Start::new(name, directory, &seeds);
        start.more.push("--insecure".into());
        nodes.push(NodeProcess::start(start));
    }
    all_see_all(&clients(&nodes)).await;
    nodes
}
