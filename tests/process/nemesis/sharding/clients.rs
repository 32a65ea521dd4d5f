//! The clients of the sharded cluster: writers, a reader of lists, and a mirror of the feed. Each
//! request goes to a random node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use grapevine_api::ChangesPage;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use tokio::{task::JoinSet, time::interval};

use crate::support::{
    client::NodeClient,
    wait::{eventually, until},
};

const VALUE_BYTES: usize = 32 * 1024;
const WRITERS: usize = 4;
/// The least time between two requests of one client.
const WRITE_PERIOD: Duration = Duration::from_millis(50);
const READ_PERIOD: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of acknowledged writes that a fault lasts at least.
const WRITES_PER_FAULT: usize = 100;

pub(super) struct Clients {
    urls: Vec<String>,
    http: Client,
    /// The number of large values, which no client changes.
    bulk: usize,
    state: Mutex<State>,
    acknowledged: AtomicUsize,
    is_stopping: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The keys whose last write was acknowledged: true after a `PUT`, false after a `DELETE`.
    expected: BTreeMap<String, bool>,
    /// The keys that the feed has shown, and the position after them.
    mirror: BTreeSet<String>,
    position: Option<String>,
    /// The number of times that the mirror lost its position.
    resets: usize,
    lists: usize,
}

impl Clients {
    pub(super) fn new(urls: &[String], bulk_mib: usize) -> Self {
        let http = Client::builder()
            .timeout(REQUEST_TIMEOUT)
            .no_proxy()
            .build();
        Self {
            urls: urls.to_vec(),
            http: http.expect("the client can be built"),
            bulk: bulk_mib * 1024 * 1024 / VALUE_BYTES,
            state: Mutex::default(),
            acknowledged: AtomicUsize::new(0),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Stores the large values.
    pub(super) async fn fill(&self, concern: &str) {
        let put = |number| async move {
            let key = bulk_key(number);
            until(&key, || {
                self.write(Method::PUT, &key, bulk_value(number), concern)
            })
            .await;
        };
        stream::iter(0..self.bulk)
            .for_each_concurrent(WRITERS, put)
            .await;
    }

    pub(super) fn spawn(self: &Arc<Self>, running: &mut JoinSet<()>) {
        for writer in 0..WRITERS {
            running.spawn(Arc::clone(self).run_writer(writer));
        }
        running.spawn(Arc::clone(self).run_reader());
    }

    pub(super) async fn stop(&self, running: JoinSet<()>) {
        self.is_stopping.store(true, SeqCst);
        running.join_all().await;
    }

    /// Waits until the cluster has acknowledged further writes.
    pub(super) async fn more_writes(&self) {
        let goal = self.acknowledged.load(SeqCst) + WRITES_PER_FAULT;
        let is_reached = async || (self.acknowledged.load(SeqCst) >= goal).then_some(());
        eventually("further acknowledged writes", is_reached).await;
    }

    pub(super) fn resets(&self) -> usize {
        self.state().resets
    }

    /// Checks the data of the quiet cluster, and returns a summary.
    pub(super) async fn check(&self) -> String {
        let node = NodeClient::new(&self.urls[0]);
        let listed = until("a list", || list(&node, "live/")).await;
        assert!(listed.is_sorted_by(|one, next| one < next), "{listed:?}");
        let listed = BTreeSet::from_iter(listed);
        let expected = self.state().expected.clone();
        let wrong = expected
            .iter()
            .filter(|(key, exists)| listed.contains(*key) != **exists);
        assert_eq!(
            wrong.collect::<Vec<_>>(),
            [],
            "acknowledged writes are lost"
        );
        until("a mirror with the listed keys", async || {
            self.follow_feed().await;
            let mirror = self.state().mirror.clone();
            let difference: Vec<_> = mirror.symmetric_difference(&listed).cloned().collect();
            difference.is_empty().then_some(()).ok_or(difference)
        })
        .await;
        for number in 0..self.bulk {
            let path = format!("/v1/kv/{}", bulk_key(number));
            let value = until(&path, || node.bytes(Method::GET, &path, None)).await;
            assert!(value == bulk_value(number), "{path} has another value");
        }
        let State { lists, resets, .. } = *self.state();
        assert!(lists > 0, "no list was complete");
        let writes = self.acknowledged.load(SeqCst);
        format!("{writes} acknowledged writes, {lists} whole lists, {resets} lost positions")
    }

    /// Creates keys, and deletes every third one again.
    async fn run_writer(self: Arc<Self>, writer: usize) {
        let mut ticks = interval(WRITE_PERIOD);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        for number in (0_usize..).take_while(|_| !self.is_stopping.load(SeqCst)) {
            ticks.tick().await;
            let key = format!("live/{writer}-{number}");
            if self
                .write(Method::PUT, &key, b"x".to_vec(), "2")
                .await
                .is_err()
            {
                continue;
            }
            let is_deleted = number.is_multiple_of(3);
            if !is_deleted
                || self
                    .write(Method::DELETE, &key, Vec::new(), "2")
                    .await
                    .is_ok()
            {
                self.state().expected.insert(key, !is_deleted);
            }
        }
    }

    async fn run_reader(self: Arc<Self>) {
        let all: Vec<String> = (0..self.bulk).map(bulk_key).collect();
        while !self.is_stopping.load(SeqCst) {
            tokio::time::sleep(READ_PERIOD).await;
            self.follow_feed().await;
            if let Ok(listed) = list(&NodeClient::new(self.any_node()), "bulk/").await {
                assert!(
                    listed == all,
                    "a list has {} of {} keys",
                    listed.len(),
                    all.len()
                );
                self.state().lists += 1;
            }
        }
    }

    /// Reads changes until there are no more, or a request fails.
    async fn follow_feed(&self) -> Option<()> {
        loop {
            let since = self
                .state()
                .position
                .clone()
                .map(|position| ("since", position));
            let request = self.request(Method::GET, "/v1/changes?collection=kv&prefix=live/");
            let response = request.query(since.as_slice()).send().await.ok()?;
            if response.status() == StatusCode::GONE {
                let mut state = self.state();
                state.position = None;
                state.mirror = BTreeSet::new();
                state.resets += 1;
                continue;
            }
            let page: ChangesPage = response.error_for_status().ok()?.json().await.ok()?;
            let mut state = self.state();
            for change in page.items {
                if change.deleted {
                    state.mirror.remove(&change.key);
                } else {
                    state.mirror.insert(change.key);
                }
            }
            state.position = Some(page.token);
            page.next?;
        }
    }

    /// Succeeds if `concern` disks have the write.
    async fn write(
        &self,
        method: Method,
        key: &str,
        value: Vec<u8>,
        concern: &str,
    ) -> Result<(), String> {
        let request = self.request(method, &format!("/v1/kv/{key}")).body(value);
        let response = request
            .header("Grapevine-Write-Concern", concern)
            .send()
            .await;
        let response = response.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(response.text().await.unwrap_or_default());
        }
        self.acknowledged.fetch_add(1, SeqCst);
        Ok(())
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http
            .request(method, format!("{}{path}", self.any_node()))
    }

    fn any_node(&self) -> &str {
        self.urls.choose(&mut rand::rng()).expect("there are nodes")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no client has panicked")
    }
}

async fn list(node: &NodeClient, prefix: &str) -> Result<Vec<String>, String> {
    let path = format!("/v1/kv?limit=1000&prefix={prefix}");
    let items = node.whole_list(&path).await.map_err(|error| error.0)?;
    let keys = items
        .iter()
        .map(|item| item["key"].as_str().expect("a key").to_owned());
    Ok(keys.collect())
}

fn bulk_key(number: usize) -> String {
    format!("bulk/{number:06}")
}

/// Returns bytes that no link can compress.
fn bulk_value(number: usize) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    StdRng::seed_from_u64(number as u64).fill(&mut value[..]);
    value
}
