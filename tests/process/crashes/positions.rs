//! Positions: a client that was away goes on where it stopped and misses nothing, although nodes
//! were restarted, left or joined, and other clients deleted what it holds.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use reqwest::Method;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use uuid::Uuid;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients, joined},
    events::Events,
    process::{NodeProcess, Start},
    wait::until,
};

const NAMES: [&str; 5] = ["ann", "bob", "cay", "dan", "eve"];
/// The limit that `docs/reference/limits.md` promises.
const MAX_POSITION_CHARS: usize = 100;

/// The copies that a client holds, by collection and key.
type Copies = BTreeMap<(String, String), Value>;

/// Applies a change from a node to the copies.
fn apply_change(copies: &mut Copies, item: &Value) {
    let name = |member: &str| item[member].as_str().expect("a text").to_owned();
    let id = (name("collection"), name("key"));
    if item["deleted"] == true {
        copies.remove(&id);
    } else {
        copies.insert(id, item["value"].clone());
    }
}

fn now_ms() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    u64::try_from(now.expect("the clock is after 1970").as_millis()).expect("a time")
}

/// A client that works offline and visits any node now and then.
#[derive(Default)]
struct OfflineClient {
    position: Option<String>,
    copies: Copies,
}

impl OfflineClient {
    /// Fetches all changes since the last visit.
    async fn fetch(&mut self, node: &NodeClient) {
        loop {
            let since = self.position.as_ref();
            let since = since.map_or(String::new(), |since| format!("&since={since}"));
            let path = format!("/v1/changes?limit=50{since}");
            let page = until("changes", async || {
                let response = node.get(&path).await;
                if let Err(RequestError(why)) = &response {
                    assert!(!why.contains("410 Gone"), "{why}");
                }
                response
            })
            .await;
            let items = page["items"].as_array().expect("items");
            for item in items {
                apply_change(&mut self.copies, item);
            }
            let position = page["token"].as_str().expect("a position");
            assert!(position.len() <= MAX_POSITION_CHARS, "{position}");
            self.position = Some(position.to_owned());
            if page["next"].is_null() {
                return;
            }
        }
    }

    /// Sends an edit of every contact that the client holds.
    async fn edit(&self, node: &NodeClient, text: &str) {
        let edited = self.copies.iter().filter(|((of, _), _)| of == "contacts");
        let edits: Vec<Value> = edited
            .map(|((_, key), stored)| {
                json!({
                    "id": Uuid::now_v7(), "at": now_ms(), "collection": "contacts", "key": key, "op": "patch",
                    "version": stored["version"], "patch": { "note": text },
                })
            })
            .collect();
        let request = json!({ "now": now_ms(), "edits": edits });
        let merge = || node.json(Method::POST, "/v1/merge", Some(request.clone()));
        let merged = until("a merge", merge).await;
        for result in merged["results"].as_array().expect("results") {
            let status = result["status"].as_str().expect("a status");
            assert!(["applied", "already_there"].contains(&status), "{result}");
        }
    }
}

/// Watches all changes, and reconnects to the next node when a stream ends. Keeps its data in
/// `copies`.
async fn watch(urls: Arc<Mutex<Vec<String>>>, copies: Arc<Mutex<Copies>>) {
    let http = reqwest::Client::builder().no_proxy().build();
    let http = http.expect("the client can be built");
    let mut position: Option<String> = None;
    for turn in 0_usize.. {
        let url = {
            let urls = urls.lock().expect("no holder of the lock panics");
            urls[turn % urls.len()].clone()
        };
        let mut request = http.get(format!("{url}/v1/watch"));
        if let Some(position) = &position {
            assert!(position.len() <= MAX_POSITION_CHARS, "{position}");
            request = request.header("Last-Event-ID", position);
        }
        let Ok(response) = request.send().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        assert_ne!(response.status().as_u16(), 410, "{position:?} at {url}");
        if !response.status().is_success() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        }
        let mut events = Events::from_response(response);
        while let Some(event) = events.next().await {
            if event.name == "change" {
                let mut copies = copies.lock().expect("no holder of the lock panics");
                apply_change(&mut copies, &event.data);
            }
        }
        position = events.last_id.or(position);
    }
}

/// Creates, edits and deletes entities. Some of them stay.
async fn live(node: &NodeClient, day: usize) {
    for number in 0..20 {
        let key = format!("{day}-{number}");
        node.put_kv(&key, "here")
            .await
            .expect("the write is acknowledged");
        let contact = json!({ "name": format!("Person {key}") });
        let id = node
            .create_contact(contact)
            .await
            .expect("the write is acknowledged");
        if number % 2 == 0 {
            let path = format!("/v1/kv/{key}");
            let deleted = node.bytes(Method::DELETE, &path, None).await;
            deleted.expect("the write is acknowledged");
            node.delete_contact(&id)
                .await
                .expect("the write is acknowledged");
        }
    }
    node.increment("days", 1)
        .await
        .expect("the write is acknowledged");
}

async fn restarted(node: NodeProcess) -> NodeProcess {
    let again = spawn_blocking(|| NodeProcess::start(node.terminate())).await;
    again.expect("the node starts again")
}

async fn leave(node: NodeProcess) {
    let client = NodeClient::new(node.url());
    until("a node that leaves", async || {
        let path = "/v1/cluster/leave?wait=10s";
        client.bytes(Method::POST, path, None).await
    })
    .await;
    let ended = spawn_blocking(move || node.terminate()).await;
    ended.expect("it ends in time");
}

async fn join(directory: &Path, name: String, seed: String) -> NodeProcess {
    let start = Start::new(&name, directory, &[seed]);
    let started = spawn_blocking(move || NodeProcess::start(start)).await;
    started.expect("the node starts")
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn clients_go_on_without_a_gap_while_nodes_restart_leave_and_join() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &NAMES).await;
    let urls = |nodes: &[NodeProcess]| nodes.iter().map(NodeProcess::url).collect::<Vec<_>>();
    let at_nodes = Arc::new(Mutex::new(urls(&nodes)));
    let seen = Arc::new(Mutex::new(Copies::new()));
    let watcher = tokio::spawn(watch(Arc::clone(&at_nodes), Arc::clone(&seen)));
    let mut away = OfflineClient::default();
    // One client visits only at the beginning and at the end.
    let mut long_away = OfflineClient::default();
    live(&clients(&nodes)[0], 0).await;
    long_away.fetch(&clients(&nodes)[0]).await;

    // A rolling restart. The client visits another node after each step.
    for turn in 0..nodes.len() {
        let node = nodes.remove(0);
        nodes.push(restarted(node).await);
        let clients = clients(&nodes);
        live(&clients[turn % 3], turn + 1).await;
        away.fetch(&clients[(turn + 1) % 4]).await;
        away.edit(&clients[turn % 2], &format!("day {turn}")).await;
    }
    // From five nodes to one, and back to five.
    while nodes.len() > 1 {
        leave(nodes.remove(0)).await;
        *at_nodes.lock().expect("no holder of the lock panics") = urls(&nodes);
        away.fetch(&clients(&nodes)[0]).await;
        live(&clients(&nodes)[0], 10 + nodes.len()).await;
    }
    while nodes.len() < NAMES.len() {
        let name = format!("new-{}", nodes.len());
        nodes.push(join(directory.path(), name, nodes[0].seed()).await);
        *at_nodes.lock().expect("no holder of the lock panics") = urls(&nodes);
        live(&clients(&nodes)[nodes.len() - 1], 20 + nodes.len()).await;
        away.fetch(&clients(&nodes)[nodes.len() / 2]).await;
    }
    let clients = clients(&nodes);
    all_agree(&clients).await;

    let mut anew = OfflineClient::default();
    anew.fetch(&clients[3]).await;
    assert!(anew.copies.len() > 200, "{}", anew.copies.len());
    away.fetch(&clients[4]).await;
    assert_eq!(away.copies, anew.copies);
    long_away.fetch(&clients[2]).await;
    assert_eq!(long_away.copies, anew.copies);
    until("the watcher to hold everything", async || {
        let mut seen = seen.lock().expect("no holder of the lock panics").clone();
        seen.retain(|(collection, _), _| collection != "topics");
        let is_same = seen == anew.copies;
        is_same
            .then_some(())
            .ok_or(RequestError("the watcher lacks something".to_owned()))
    })
    .await;
    assert!(
        !watcher.is_finished(),
        "the watcher never had to start again"
    );
    watcher.abort();
}

/// Measures the length of positions and session tokens, with few and many nodes, and after few and
/// many restarts: `cargo test --release --test process positions:: -- --ignored --nocapture`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures, and restarts nodes for minutes"]
async fn the_length_of_positions_and_session_tokens_is_measured() {
    let http = reqwest::Client::builder().no_proxy().build();
    let http = http.expect("the client can be built");
    for count in [3, 12] {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let names: Vec<String> = (0..count).map(|number| format!("node-{number}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut nodes = joined(directory.path(), &names).await;
        let mut restarts = 0;
        for target in [0, 10, 100] {
            while restarts < target {
                let node = nodes.remove(0);
                nodes.push(restarted(node).await);
                restarts += 1;
            }
            let clients = clients(&nodes);
            all_see_all(&clients).await;
            let mut session = String::new();
            let mut longest = 0;
            for number in 0..300 {
                let path = format!("{}/v1/kv/{target}/{number}", nodes[number % count].url());
                let mut put = http.put(path).body("x");
                if !session.is_empty() {
                    put = put.header("grapevine-token", &session);
                }
                let response = put.send().await.expect("the node answers");
                assert_eq!(response.status(), 204);
                let token = response.headers()["grapevine-token"].to_str();
                token.expect("ASCII").clone_into(&mut session);
                longest = longest.max(session.len());
            }
            let mut client = OfflineClient::default();
            client.fetch(&clients[0]).await;
            let position = client.position.expect("the client has fetched").len();
            println!(
                "{count} nodes, {restarts} restarts: a position has {position} characters, a session token {longest}"
            );
            assert!(position <= MAX_POSITION_CHARS && longest <= 500);
        }
    }
}
