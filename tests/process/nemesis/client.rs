//! A client with one session. It moves from node to node with its token, writes entities of its own
//! and shared counters, and records every request and answer.
//!
//! If the result of a write is unknown, the client writes the entity once more, through other
//! nodes, and then never again. Otherwise a late write could undo a newer one, which would be
//! correct behaviour.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rand::{RngExt, SeedableRng as _, rngs::StdRng};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};

use super::{
    history::{Call, Entry, Outcome, State},
    network::NODES,
};

/// Longer than a node waits for the writes that a token names.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The pause between two requests, so that they do not take the whole machine.
const PAUSE: Duration = Duration::from_millis(8);

/// The pause after a request without a response.
const PAUSE_AFTER_NOTHING: Duration = Duration::from_millis(60);

/// The number of entities of each kind that a client writes.
const ENTITIES: usize = 3;

/// How often a write with an unknown result is repeated.
const RETRIES: usize = 3;

/// How often an increment with a key is repeated.
const KEYED_RETRIES: usize = 20;

/// The number of keys for one counter: far below its limit.
const KEYS_PER_COUNTER: usize = 400;

/// The counter that all clients increment.
pub(crate) const SHARED: &str = "shared";

const TOKEN: &str = "grapevine-token";

/// A client.
pub(crate) struct Client {
    number: usize,
    rng: StdRng,
    http: reqwest::Client,
    urls: Vec<String>,
    token: Option<String>,
    /// If true, the client does not send its token. The checker must then find stale reads.
    forgetful: bool,
    began: Instant,
    history: Vec<Entry>,
    written: usize,
    /// The generation of each key and each contact, and whether it exists.
    keys: [(usize, bool); ENTITIES],
    contacts: [(usize, bool); ENTITIES],
    idempotent: usize,
    node: usize,
}

impl Client {
    pub(crate) fn new(
        number: usize,
        seed: u64,
        urls: &[String],
        began: Instant,
        forgetful: bool,
    ) -> Self {
        let http = reqwest::Client::builder()
            .timeout(REQUEST_TIMEOUT)
            .no_proxy()
            .build()
            .expect("the client can be built");
        Self {
            number,
            rng: StdRng::seed_from_u64(seed ^ (number as u64 + 1).wrapping_mul(0x9e37_79b9)),
            http,
            urls: urls.to_vec(),
            token: None,
            forgetful,
            began,
            history: Vec::new(),
            written: 0,
            keys: [(0, false); ENTITIES],
            contacts: [(0, false); ENTITIES],
            idempotent: 0,
            node: number % NODES,
        }
    }

    /// Runs until `stop` is set, and returns the history.
    pub(crate) async fn run(mut self, stop: Arc<AtomicBool>) -> Vec<Entry> {
        while !stop.load(Ordering::Relaxed) {
            if self.rng.random_bool(0.5) {
                self.hop();
            }
            let which = self.rng.random_range(0..ENTITIES);
            match self.rng.random_range(0..10) {
                0..3 => self.write_key(which).await,
                3..6 => self.write_contact(which).await,
                6 => {
                    let by = self.rng.random_range(1..5);
                    let call = Call::Count(format!("own-{}", self.number), by, None);
                    self.call(call).await;
                }
                7 => self.count_once().await,
                8 => {
                    let by = self.rng.random_range(1..5);
                    let by = if self.rng.random_bool(0.3) { -by } else { by };
                    self.call(Call::Count(SHARED.to_owned(), by, None)).await;
                }
                _ => self.read(which).await,
            }
            if self.rng.random_bool(0.4) {
                self.hop();
                self.read(which).await;
            }
        }
        self.history
    }

    fn hop(&mut self) {
        self.node = (self.node + self.rng.random_range(1..NODES)) % NODES;
    }

    fn key(&self, which: usize) -> String {
        format!("/v1/kv/c{}-{which}-{}", self.number, self.keys[which].0)
    }

    fn contact(&self, which: usize) -> String {
        let generation = self.contacts[which].0;
        format!("/v1/contacts/c{}-{which}-{generation}", self.number)
    }

    fn keyed(&self) -> String {
        format!(
            "keyed-{}-{}",
            self.number,
            self.idempotent / KEYS_PER_COUNTER
        )
    }

    fn fresh(&mut self) -> String {
        self.written += 1;
        format!("w{}", self.written)
    }

    async fn write_key(&mut self, which: usize) {
        let path = self.key(which);
        let put = !self.keys[which].1 || self.rng.random_bool(0.75);
        let call = if put {
            Call::Put(path, State::from([("value".to_owned(), self.fresh())]))
        } else {
            Call::Remove(path)
        };
        match self.call(call.clone()).await {
            Outcome::Done => self.keys[which].1 = put,
            Outcome::Indeterminate(_) => {
                self.again(call).await;
                self.keys[which] = (self.keys[which].0 + 1, false);
            }
            Outcome::Refused(_) | Outcome::Read(_) | Outcome::Counter(_) => {}
        }
    }

    async fn write_contact(&mut self, which: usize) {
        let path = self.contact(which);
        let there = self.contacts[which].1;
        let removes = there && self.rng.random_bool(0.15);
        let patches = there && !removes && self.rng.random_bool(0.7);
        let call = if removes {
            Call::Remove(path)
        } else if patches {
            let field = ["name", "title", "note"][self.rng.random_range(0..3)];
            Call::Patch(path, State::from([(field.to_owned(), self.fresh())]))
        } else {
            let mut state = State::new();
            for field in ["name", "title", "note"] {
                state.insert(field.to_owned(), self.fresh());
            }
            Call::Put(path, state)
        };
        match self.call(call.clone()).await {
            Outcome::Done => {
                self.contacts[which].1 = !removes;
            }
            Outcome::Indeterminate(_) => {
                if !removes {
                    self.again(call).await;
                }
                self.contacts[which] = (self.contacts[which].0 + 1, false);
            }
            Outcome::Refused(_) | Outcome::Read(_) | Outcome::Counter(_) => {}
        }
    }

    /// Repeats a write through other nodes until one acknowledges it.
    async fn again(&mut self, call: Call) {
        for _ in 0..RETRIES {
            self.hop();
            if matches!(self.call(call.clone()).await, Outcome::Done) {
                return;
            }
        }
    }

    async fn count_once(&mut self) {
        let by = self.rng.random_range(1..5);
        let call = Call::Count(self.keyed(), by, Some(format!("k{}", self.idempotent)));
        for _ in 0..KEYED_RETRIES {
            let outcome = self.call(call.clone()).await;
            // Sometimes repeats an increment that was acknowledged, as if the response had been
            // lost.
            if matches!(outcome, Outcome::Done) && self.rng.random_bool(0.7) {
                break;
            }
            self.hop();
        }
        self.idempotent += 1;
    }

    async fn read(&mut self, which: usize) {
        let call = match self.rng.random_range(0..6) {
            0..2 => Call::Read(self.key(which)),
            2..4 => Call::Read(self.contact(which)),
            4 => Call::ReadCounter(format!("own-{}", self.number)),
            _ => Call::ReadCounter(self.keyed()),
        };
        self.call(call).await;
    }

    /// Sends one request to the current node and records it.
    async fn call(&mut self, call: Call) -> Outcome {
        let outcome = match self.send_call(&call).await {
            Ok(outcome) => outcome,
            Err(error) if error.is_timeout() => {
                Outcome::Indeterminate("no answer in time".to_owned())
            }
            Err(_) => Outcome::Indeterminate("the connection was cut off".to_owned()),
        };
        let pause = match &outcome {
            Outcome::Indeterminate(_) => PAUSE_AFTER_NOTHING,
            Outcome::Done | Outcome::Read(_) | Outcome::Counter(_) | Outcome::Refused(_) => PAUSE,
        };
        self.note(call, outcome.clone());
        tokio::time::sleep(pause).await;
        outcome
    }

    fn note(&mut self, call: Call, outcome: Outcome) {
        self.history.push(Entry {
            at_ms: self.began.elapsed().as_millis(),
            node: self.node,
            call,
            outcome,
        });
    }

    fn request(&self, call: &Call) -> RequestBuilder {
        let request = |method, path: &str| {
            let url = format!("{}{path}", self.urls[self.node]);
            self.http.request(method, url)
        };
        match call {
            Call::Put(path, state) if path.starts_with("/v1/kv/") => request(Method::PUT, path)
                .header("content-type", "text/plain")
                .body(state["value"].clone()),
            Call::Put(path, state) => request(Method::PUT, path).json(state),
            Call::Patch(path, fields) => request(Method::PATCH, path)
                .header("content-type", "application/merge-patch+json")
                .body(json!(fields).to_string()),
            Call::Remove(path) => request(Method::DELETE, path),
            Call::Read(path) => request(Method::GET, path),
            Call::Count(counter, by, key) => {
                let path = format!("/v1/counters/{counter}/increment");
                let request = request(Method::POST, &path).json(&json!({ "by": by }));
                match key {
                    Some(key) => request.header("idempotency-key", key),
                    None => request,
                }
            }
            Call::ReadCounter(counter) => request(Method::GET, &format!("/v1/counters/{counter}")),
        }
    }

    async fn send_call(&mut self, call: &Call) -> reqwest::Result<Outcome> {
        let mut request = self.request(call);
        let sends = !self.forgetful || call.is_write();
        if let Some(token) = self.token.as_ref().filter(|_| sends) {
            request = request.header(TOKEN, token);
        }
        let response = request.send().await?;
        let status = response.status();
        let token = response.headers().get(TOKEN).cloned();
        let bytes = response.bytes().await?;
        if !status.is_success() {
            return Ok(refusal(call, status, &bytes));
        }
        if call.is_write() {
            let token = token.as_ref().and_then(|token| token.to_str().ok());
            self.token = Some(
                token
                    .expect("every response to a write has a token")
                    .to_owned(),
            );
            return Ok(Outcome::Done);
        }
        Ok(parse_read(call, &bytes))
    }
}

fn refusal(call: &Call, status: StatusCode, bytes: &[u8]) -> Outcome {
    if status == StatusCode::NOT_FOUND && matches!(call, Call::Read(_)) {
        return Outcome::Read(None);
    }
    let problem: Value = serde_json::from_slice(bytes).unwrap_or_default();
    let kind = problem["type"].as_str().unwrap_or_default();
    let kind = kind.rsplit(':').next().unwrap_or_default().to_owned();
    match kind.as_str() {
        "timeout" | "unavailable" | "insufficient-storage" => Outcome::Indeterminate(kind),
        _ => Outcome::Refused(kind),
    }
}

/// Returns what the response to a read shows.
pub(crate) fn parse_read(call: &Call, bytes: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(bytes).into_owned();
    match call {
        Call::Read(path) if path.starts_with("/v1/kv/") => {
            Outcome::Read(Some(State::from([("value".to_owned(), text)])))
        }
        Call::Read(_) => {
            let contact: Value = serde_json::from_str(&text).expect("a contact is JSON");
            let field = |name: &str| Some((name.to_owned(), contact[name].as_str()?.to_owned()));
            let fields = ["name", "title", "note"].into_iter().filter_map(field);
            Outcome::Read(Some(fields.collect()))
        }
        Call::ReadCounter(_) => {
            let counter: Value = serde_json::from_str(&text).expect("a counter is JSON");
            Outcome::Counter(counter["value"].as_i64().expect("a value is an integer"))
        }
        Call::Put(..) | Call::Patch(..) | Call::Remove(_) | Call::Count(..) => Outcome::Done,
    }
}
