//! Workers that compete for one lease. Each records when it believed to hold the lease, by the
//! clock of this process. The checker finds moments with two holders, and fencing tokens that do
//! not rise.
//!
//! A holder writes under its lease, and once more when another one may hold it already, like a
//! worker that was paused. The checker finds data of an earlier holder where a later one has
//! written.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};

/// The time of the lease.
const TTL: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);
/// How long a worker holds the lease, if nothing takes it away.
const HOLD_DURATION: Duration = Duration::from_secs(2);

/// The entities that the holders write.
pub(crate) const LED: [&str; 2] = ["/v1/kv/led", "/v1/maps/led"];

/// How a worker gets its lease.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LockMethod {
    /// From the voters.
    Lease,
    /// By a key-value that must not exist yet. This is no lock, because each side of a partitioned
    /// network has its own.
    Key,
}

/// The time in which a worker believed to hold the lease.
#[derive(Clone, Debug)]
pub(crate) struct LeaseTenure {
    pub(crate) token: u64,
    pub(crate) from: Instant,
    pub(crate) until: Instant,
    /// The entities to which an acknowledged write was made under this token.
    pub(crate) wrote: Vec<&'static str>,
}

/// A worker. It uses one node after another.
pub(crate) struct Worker {
    pub(crate) number: usize,
    pub(crate) way: LockMethod,
    pub(crate) urls: Vec<String>,
    pub(crate) http: reqwest::Client,
}

impl Worker {
    pub(crate) fn new(number: usize, way: LockMethod, urls: &[String]) -> Self {
        let http = reqwest::Client::builder().timeout(TTL).no_proxy().build();
        Self {
            number,
            way,
            urls: urls.to_vec(),
            http: http.expect("the client can be built"),
        }
    }

    /// Works until `stop` is set. Returns the times in which it believed to hold the lease.
    pub(crate) async fn run(self, stop: Arc<AtomicBool>) -> Vec<LeaseTenure> {
        let mut all: Vec<LeaseTenure> = Vec::new();
        let mut node = self.number;
        while !stop.load(Ordering::Relaxed) {
            node = (node + 1) % self.urls.len();
            if let Some(before) = all.last_mut() {
                self.write(node, before).await;
            }
            if let Some(tenure) = self.hold(&mut node).await {
                all.push(tenure);
            }
            tokio::time::sleep(PAUSE).await;
        }
        all
    }

    /// Acquires the lease, renews it for a while, and releases it.
    async fn hold(&self, node: &mut usize) -> Option<LeaseTenure> {
        let sent = Instant::now();
        let token = self.acquire(*node).await?;
        let mut tenure = LeaseTenure {
            token,
            from: Instant::now(),
            until: sent + TTL,
            wrote: Vec::new(),
        };
        self.write(*node, &mut tenure).await;
        while tenure.from.elapsed() < HOLD_DURATION && Instant::now() < tenure.until {
            tokio::time::sleep(PAUSE).await;
            let sent = Instant::now();
            match self.send(self.request(*node, "renew", token)).await {
                Some((StatusCode::OK, _)) => tenure.until = sent + TTL,
                // Somebody else may have it now.
                Some((StatusCode::CONFLICT, _)) => {
                    tenure.until = tenure.until.min(Instant::now());
                    return Some(tenure);
                }
                Some(_) | None => *node = (*node + 1) % self.urls.len(),
            }
        }
        tenure.until = tenure.until.min(Instant::now());
        let _ends_by_itself = self.send(self.request(*node, "release", token)).await;
        Some(tenure)
    }

    async fn acquire(&self, node: usize) -> Option<u64> {
        let url = &self.urls[node];
        let request = match self.way {
            LockMethod::Lease => {
                let body =
                    json!({"holder": format!("worker {}", self.number), "ttl": TTL.as_secs()});
                let path = format!("{url}/v1/leases/nemesis/acquire");
                self.http.post(path).json(&body)
            }
            LockMethod::Key => {
                let path = format!("{url}/v1/kv/nemesis?ttl={}", TTL.as_secs());
                self.http
                    .put(path)
                    .header("if-none-match", "*")
                    .body("mine")
            }
        };
        match self.send(request).await? {
            (StatusCode::OK, lease) => lease["token"].as_u64(),
            (StatusCode::NO_CONTENT, _) => Some(0),
            _ => None,
        }
    }

    /// Writes under a lease, which may have ended.
    async fn write(&self, node: usize, tenure: &mut LeaseTenure) {
        let url = &self.urls[node];
        for path in LED {
            let url = format!("{url}{path}");
            let request = match path {
                "/v1/kv/led" => self.http.put(url).body(tenure.token.to_string()),
                _ => self.http.patch(url).json(&json!({ "by": tenure.token })),
            };
            let request = request
                .header("grapevine-lease", "nemesis")
                .header("grapevine-fencing-token", tenure.token);
            let written = self.send(request).await;
            if written.is_some_and(|(status, _)| status.is_success()) {
                tenure.wrote.push(path);
            }
        }
    }

    fn request(&self, node: usize, action: &str, token: u64) -> RequestBuilder {
        let url = &self.urls[node];
        match self.way {
            LockMethod::Lease => {
                let path = format!("{url}/v1/leases/nemesis/{action}");
                self.http.post(path).json(&json!({ "token": token }))
            }
            LockMethod::Key => self.http.get(format!("{url}/ping")),
        }
    }

    async fn send(&self, request: RequestBuilder) -> Option<(StatusCode, Value)> {
        let response = request.send().await.ok()?;
        let status = response.status();
        let bytes = response.bytes().await.ok()?;
        Some((status, serde_json::from_slice(&bytes).unwrap_or_default()))
    }
}

/// Returns everything that a lease must not do.
pub(crate) fn judge(mut all: Vec<LeaseTenure>) -> Vec<String> {
    all.sort_by_key(|tenure| tenure.from);
    let mut wrong = Vec::new();
    for (index, tenure) in all.iter().enumerate() {
        for later in &all[index + 1..] {
            if later.from < tenure.until {
                wrong.push(format!("two holders at a time: {tenure:?} and {later:?}"));
            }
            if later.token <= tenure.token {
                wrong.push(format!("a token does not rise: {tenure:?} and {later:?}"));
            }
        }
    }
    wrong
}

/// Returns the mistake if the holder `holder` was the last one to write `path` in the merged data,
/// although a later holder got an acknowledgement.
pub(crate) fn judge_data(all: &[LeaseTenure], path: &str, holder: Option<u64>) -> Option<String> {
    let wrote = all.iter().filter(|tenure| tenure.wrote.contains(&path));
    let last = wrote.map(|tenure| tenure.token).max();
    (holder < last).then(|| format!("{path} shows the holder {holder:?}, but {last:?} wrote later"))
}

#[test]
fn data_of_an_earlier_holder_over_that_of_a_later_one_is_found() {
    let tenure = |token| LeaseTenure {
        token,
        from: Instant::now(),
        until: Instant::now(),
        wrote: vec![LED[0]],
    };
    let all = [tenure(4), tenure(5)];
    assert!(judge_data(&all, LED[0], Some(4)).is_some());
    assert!(judge_data(&all, LED[0], None).is_some());
    assert_eq!(judge_data(&all, LED[0], Some(5)), None);
    assert_eq!(judge_data(&all, LED[1], None), None);
}

/// Two nodes that do not know each other are like the two sides of a partitioned network.
#[tokio::test(flavor = "multi_thread")]
async fn two_holders_are_found_if_a_key_takes_the_place_of_a_lease() {
    use crate::support::process::{NodeProcess, Start};
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let sides = ["one", "two"].map(|name| Start::new(name, directory.path(), &[]));
    let sides = sides.map(NodeProcess::start);
    let stop = Arc::new(AtomicBool::new(false));
    let mut working = tokio::task::JoinSet::new();
    for (number, side) in sides.iter().enumerate() {
        let worker = Worker::new(number, LockMethod::Key, &[side.url()]);
        working.spawn(worker.run(stop.clone()));
    }
    tokio::time::sleep(HOLD_DURATION).await;
    stop.store(true, Ordering::Relaxed);
    let all = working.join_all().await.concat();
    let wrong = judge(all);
    let found = wrong.iter().any(|wrong| wrong.starts_with("two holders"));
    assert!(found, "{wrong:?}");
}
