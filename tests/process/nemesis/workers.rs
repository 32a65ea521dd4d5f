//! Workers that compete for one lease. Each records when it believed to hold the lease, by the
//! clock of this process. The checker finds moments with two holders, and fencing tokens that do
//! not rise.
//!
//! A holder writes under its lease, and once more when another one may hold it already, like a
//! worker that was paused. The checker finds data of an earlier holder where a later one has
//! written.
//!
//! Each holder also reads a ledger, adds its own field, and counts up. The checker finds updates
//! that are lost although the nodes of the two holders were connected.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};

/// The time of the lease.
const TTL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);
/// How long a worker holds the lease, if nothing takes it away.
const HOLD_DURATION: Duration = Duration::from_secs(2);

/// The entities that the holders write.
pub(crate) const LED: [&str; 2] = ["/v1/kv/led", "/v1/maps/led"];

/// The map that each holder reads, changes and writes.
const LEDGER: &str = "/v1/maps/ledger";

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
    /// Its write to the ledger, if it has sent one.
    pub(crate) update: Option<Update>,
}

/// A change of the ledger.
#[derive(Clone, Debug)]
pub(crate) struct Update {
    /// The nodes through which the holder got the lease, and wrote.
    nodes: [usize; 2],
    /// From the request for the lease to the response to the write.
    during: Range<Instant>,
    /// True if the holder has read the ledger, and counted up.
    has_counted: bool,
    /// The ledger after the write, if that was acknowledged.
    result: Option<Value>,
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
        let (token, mut session) = self.acquire(*node).await?;
        let acquired = (*node, sent);
        let mut tenure = LeaseTenure {
            token,
            from: Instant::now(),
            until: sent + TTL,
            wrote: Vec::new(),
            update: None,
        };
        self.write(*node, &mut tenure).await;
        // Most holders are quick, so that their writes race with the next holder.
        let hold = HOLD_DURATION * u32::from(token % 8 == 0);
        while tenure.from.elapsed() < hold && Instant::now() < tenure.until {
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
        if Instant::now() < tenure.until {
            tenure.update = self.update(acquired, token, &mut session).await;
        }
        tenure.until = tenure.until.min(Instant::now());
        let release = self.request(*node, "release", token);
        let _ends_by_itself = self.send_in(&mut session, release).await;
        Some(tenure)
    }

    /// Adds a field to the ledger. Two of three holders first read it, and count up. The third one
    /// keeps no session. Returns `None` if nothing was written.
    async fn update(
        &self,
        (acquired_at, began): (usize, Instant),
        token: u64,
        session: &mut Option<String>,
    ) -> Option<Update> {
        let node = rand::random_range(0..self.urls.len());
        let url = format!("{}{LEDGER}", self.urls[node]);
        let mut fields = json!({ token.to_string(): self.number });
        let has_counted = rand::random_ratio(2, 3);
        if has_counted {
            let (status, ledger) = self.send_in(session, self.http.get(&url)).await?;
            (status.is_success() || status == StatusCode::NOT_FOUND).then_some(())?;
            fields["count"] = json!(ledger["count"].as_u64().unwrap_or(0) + 1);
        } else {
            *session = None;
        }
        let request = self.http.patch(url).json(&fields);
        let request = request.header("grapevine-lease", "nemesis");
        let request = request.header("grapevine-fencing-token", token);
        let written = self.send_in(session, request).await;
        Some(Update {
            nodes: [acquired_at, node],
            during: began..Instant::now(),
            has_counted,
            result: written.and_then(|(status, ledger)| status.is_success().then_some(ledger)),
        })
    }

    /// Returns the fencing token and the session token.
    async fn acquire(&self, node: usize) -> Option<(u64, Option<String>)> {
        let url = &self.urls[node];
        let request = match self.way {
            LockMethod::Lease => {
                let body = json!({"holder": format!("worker {}", self.number), "ttl": TTL.as_secs(), "wait": 1});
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
        let mut session = None;
        match self.send_in(&mut session, request).await? {
            (StatusCode::OK, lease) => Some((lease["token"].as_u64()?, session)),
            (StatusCode::NO_CONTENT, _) => Some((0, session)),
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
        self.send_in(&mut None, request).await
    }

    async fn send_in(
        &self,
        session: &mut Option<String>,
        mut request: RequestBuilder,
    ) -> Option<(StatusCode, Value)> {
        if let Some(token) = session {
            request = request.header("grapevine-token", token.as_str());
        }
        let response = request.send().await.ok()?;
        if let Some(token) = response.headers().get("grapevine-token") {
            *session = token.to_str().ok().map(str::to_owned);
        }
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

/// Compares each update of the ledger with the one before it. Returns how many could be compared,
/// and the lost ones. `is_excused` says whether a writer may have been unreachable for a reader.
pub(crate) fn judge_updates(
    all: &[LeaseTenure],
    is_excused: impl Fn(&Range<Instant>, (usize, usize)) -> bool,
) -> (usize, Vec<String>) {
    let updates = all
        .iter()
        .filter_map(|holding| Some((holding.token, holding.update.as_ref()?)));
    let mut updates: Vec<(u64, &Update)> = updates.collect();
    updates.sort_by_key(|(token, _)| *token);
    let mut compared = 0;
    let mut wrong = Vec::new();
    for ((_, earlier), (token, later)) in updates.iter().zip(updates.iter().skip(1)) {
        let (Some(before), Some(after)) = (&earlier.result, &later.result) else {
            continue;
        };
        let granted = all
            .iter()
            .find(|holding| holding.token == *token)
            .map(|holding| holding.from);
        let excused = |reader| is_excused(&later.during, (earlier.nodes[1], reader));
        if Some(earlier.during.end) > granted || later.nodes.into_iter().any(excused) {
            continue;
        }
        compared += 1;
        let count = |ledger: &Value| ledger["count"].as_u64().unwrap_or(0);
        let mut fields = before
            .as_object()
            .into_iter()
            .flat_map(|object| object.keys());
        if count(after) != count(before) + u64::from(later.has_counted)
            || fields.any(|field| after.get(field).is_none())
        {
            wrong.push(format!("an update is lost: {earlier:?} and then {later:?}"));
        }
    }
    (compared, wrong)
}

#[test]
fn a_lost_update_is_found_unless_its_node_was_unreachable() {
    let now = Instant::now();
    let tenure = |token, ledger: Value| LeaseTenure {
        token,
        from: now,
        until: now,
        wrote: Vec::new(),
        update: Some(Update {
            nodes: [0, 1],
            during: now..now,
            has_counted: true,
            result: Some(ledger),
        }),
    };
    let judged = |later, is_excused| {
        let all = [tenure(1, json!({"1": 0, "count": 1})), tenure(2, later)];
        let (compared, wrong) = judge_updates(&all, |_, _| is_excused);
        (compared, wrong.len())
    };
    assert_eq!(judged(json!({"1": 0, "2": 0, "count": 2}), false), (1, 0));
    assert_eq!(judged(json!({"1": 0, "2": 0, "count": 1}), false), (1, 1));
    assert_eq!(judged(json!({"2": 0, "count": 2}), false), (1, 1));
    assert_eq!(judged(json!({"2": 0, "count": 1}), true), (0, 0));
}

#[test]
fn data_of_an_earlier_holder_over_that_of_a_later_one_is_found() {
    let tenure = |token| LeaseTenure {
        token,
        from: Instant::now(),
        until: Instant::now(),
        wrote: vec![LED[0]],
        update: None,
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
