//! A request that is ten times as large takes about ten times as long, whatever it repeats.
//!
//! The tests compare the CPU time of a node for two sizes, so a slow or busy machine changes both
//! alike. The record and its conflicts grow with the request.

use std::{
    ffi::OsString,
    time::{Duration, SystemTime},
};

use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use uuid::Uuid;

use crate::support::{
    client::http_client,
    process::{NodeProcess, Start},
    redis::RedisClient,
    responses::send,
};

/// The number of fields in the smaller case.
const SMALL: usize = 600;
/// Linear work gives about 10, and quadratic work approaches 100.
const MAX_GROWTH: u32 = 18;
/// The system counts CPU time in steps of this length.
const TICK: Duration = Duration::from_millis(10);
/// The background work of a node can fall into a measurement.
const ATTEMPTS: usize = 3;
/// A request with many writes has one for so many fields.
const FIELDS_PER_WRITE: usize = 30;
const MINUTE_MS: u64 = 60_000;

/// Returns an object with `size` values. Each is `value`.
type Shape = fn(usize, &Value) -> Value;

fn flat(size: usize, value: &Value) -> Value {
    let fields = (0..size).map(|index| (format!("f{index}"), value.clone()));
    fields.collect()
}

fn nested(size: usize, value: &Value) -> Value {
    json!({"items": flat(size, value)})
}

fn now_ms() -> u64 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set");
    u64::try_from(since_1970.as_millis()).expect("the time fits")
}

/// A node, and the key of the current measurement.
struct Bench {
    node: NodeProcess,
    key: String,
    edit_count: u64,
    /// The CPU time of the node when the measurement began.
    start: Duration,
    _directory: TempDir,
}

impl Bench {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut start = Start::new("ann", directory.path(), &[]);
        // On a busy machine, a few seconds of CPU time can take longer than the usual timeout.
        let flags = ["--redis", "127.0.0.1:0", "--request-timeout-ms", "600000"];
        start.more = flags.map(OsString::from).to_vec();
        Self {
            node: NodeProcess::start(start),
            key: String::new(),
            edit_count: 0,
            start: Duration::ZERO,
            _directory: directory,
        }
    }

    /// Checks the cost of `case`, which gets a size. It prepares its data, and then calls
    /// [`Self::begin`].
    async fn check(&mut self, name: &str, case: impl AsyncFn(&mut Self, usize)) {
        let mut attempts = Vec::new();
        for _ in 0..ATTEMPTS {
            let mut times = [Duration::ZERO; 2];
            for (size, time) in [SMALL, 10 * SMALL].into_iter().zip(&mut times) {
                self.key = Uuid::now_v7().to_string();
                case(self, size).await;
                *time = self.cpu_time().await.saturating_sub(self.start);
            }
            println!("{name}: {times:?}");
            if times[1] <= (times[0] + TICK) * MAX_GROWTH {
                return;
            }
            attempts.push(times);
        }
        panic!("{name} is not linear: {attempts:?}");
    }

    async fn begin(&mut self) {
        self.start = self.cpu_time().await;
    }

    async fn cpu_time(&self) -> Duration {
        let response = send(http_client().get(self.node.url() + "/metrics")).await;
        let text = response.text().await.expect("the metrics are text");
        let mut lines = text.lines();
        let seconds = lines.find_map(|line| line.strip_prefix("process_cpu_seconds_total "));
        let seconds = seconds.expect("Linux reports the CPU time");
        Duration::from_secs_f64(seconds.parse().expect("it is a number"))
    }

    /// Sends a request that must succeed. Null stands for no body.
    async fn call(&self, method: Method, path: &str, body: &Value) -> Value {
        let mut request = http_client()
            .request(method, self.node.url() + path)
            .header("prefer", "return=minimal");
        if !body.is_null() {
            request = request.json(body);
        }
        let response = send(request).await;
        let status = response.status();
        let text = response.text().await.expect("the response is text");
        assert!(status.is_success(), "{path}: {status} {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    async fn get(&self, path: &str) -> Value {
        self.call(Method::GET, path, &Value::Null).await
    }

    fn map(&self) -> String {
        format!("/v1/maps/{}", self.key)
    }

    async fn version(&self) -> Value {
        let page = self.get(&format!("/v1/maps?prefix={}", self.key)).await;
        page["items"][0]["version"].clone()
    }

    /// Returns the next edit of a `device`. By default, it changes the map now.
    fn edit(&mut self, device: usize, mut edit: Value) -> Value {
        self.edit_count += 1;
        let id = format!("{device:08x}-0000-8000-8000-{:012x}", self.edit_count);
        let defaults = [
            ("id", json!(id)),
            ("at", json!(now_ms())),
            ("collection", json!("maps")),
            ("key", json!(self.key)),
        ];
        for (name, value) in defaults {
            if edit[name].is_null() {
                edit[name] = value;
            }
        }
        edit
    }

    /// Sends offline edits, of which none may be refused.
    async fn merge(&self, edits: &[Value]) {
        let body = json!({"now": now_ms(), "edits": edits});
        let response = self.call(Method::POST, "/v1/merge", &body).await;
        for result in response["results"].as_array().expect("a list") {
            let status = result["status"].as_str();
            let is_accepted = matches!(status, Some("applied" | "already_there"));
            assert!(is_accepted, "{result}");
        }
    }

    async fn merge_one(&mut self, device: usize, edit: Value) {
        let edit = self.edit(device, edit);
        self.merge(&[edit]).await;
    }

    async fn batch(&self, writes: &[Value]) {
        let body = json!({"writes": writes});
        let response = self.call(Method::POST, "/v1/batch", &body).await;
        for result in response["results"].as_array().expect("a list") {
            assert!(result["problem"].is_null(), "{result}");
        }
    }

    /// Creates the map with the value 1 in each place, and with the value 2 as its conflict.
    async fn create_conflicts(&mut self, shape: Shape, size: usize) {
        let record = shape(size, &json!(1));
        self.call(Method::PATCH, &self.map(), &record).await;
        let patch = shape(size, &json!(2));
        let edit = json!({"op": "patch", "patch": patch, "at": now_ms() - MINUTE_MS});
        self.merge_one(9, edit).await;
    }

    /// Sends a Redis command of any length, which must succeed.
    async fn redis(&self, words: &[String]) {
        let mut client = RedisClient::connect(self.node.redis.expect("it serves Redis")).await;
        let mut parts = vec![format!("*{}\r\n", words.len())];
        parts.extend(
            words
                .iter()
                .map(|word| format!("${}\r\n{word}\r\n", word.len())),
        );
        client.send(parts.concat().as_bytes()).await;
        let reply = client.read_reply().await;
        assert!(!reply.starts_with('-'), "{reply}");
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_put_that_keeps_many_conflicts_is_linear() {
    let mut bench = Bench::new();
    for (name, shape) in [("fields", flat as Shape), ("members", nested as Shape)] {
        let case = async |bench: &mut Bench, size: usize| {
            bench.create_conflicts(shape, size).await;
            bench.begin().await;
            bench
                .call(Method::PUT, &bench.map(), &shape(size, &json!(1)))
                .await;
        };
        bench.check(name, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_put_of_a_long_value_that_hides_many_edits_is_linear() {
    let case = async |bench: &mut Bench, size: usize| {
        let record = json!({"items": vec![0; size]});
        bench.call(Method::PUT, &bench.map(), &record).await;
        let edit = json!({"op": "patch", "patch": nested(size, &json!(1)), "creates": []});
        bench.merge_one(1, edit).await;
        bench.begin().await;
        bench.call(Method::PUT, &bench.map(), &record).await;
    };
    Bench::new().check("put", case).await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn other_writes_of_a_record_with_many_conflicts_are_linear() {
    let mut bench = Bench::new();
    for (name, method, value) in [
        ("patch", Method::PATCH, json!(3)),
        ("removal", Method::PATCH, Value::Null),
        ("deletion", Method::DELETE, Value::Null),
    ] {
        let case = async |bench: &mut Bench, size: usize| {
            bench.create_conflicts(nested, size).await;
            let body = (method == Method::PATCH).then(|| nested(size, &value));
            bench.begin().await;
            bench
                .call(method.clone(), &bench.map(), &body.unwrap_or_default())
                .await;
        };
        bench.check(name, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn to_settle_one_of_many_conflicts_is_linear() {
    let mut bench = Bench::new();
    for action in ["choose", "dismiss"] {
        let case = async |bench: &mut Bench, size: usize| {
            bench.create_conflicts(nested, size).await;
            let conflicts = bench.map() + "/conflicts";
            let page = bench.get(&format!("{conflicts}?limit=1")).await;
            let id = page["items"][0]["id"].as_str().expect("a conflict");
            // The visible value changes after the person saw it, so the node must keep it too.
            let edit = json!({"op": "patch", "patch": nested(1, &json!(3))});
            bench.merge_one(1, edit).await;
            bench.begin().await;
            let path = format!("{conflicts}/{id}/{action}");
            bench.call(Method::POST, &path, &Value::Null).await;
        };
        bench.check(action, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_offline_edit_of_more_conflicts_than_its_version_lists_is_linear() {
    let mut bench = Bench::new();
    for (op, body) in [
        ("put", Some("fields")),
        ("patch", Some("patch")),
        ("delete", None),
    ] {
        let case = async |bench: &mut Bench, size: usize| {
            bench.create_conflicts(flat, size).await;
            let mut edit = json!({"op": op, "version": bench.version().await});
            if let Some(name) = body {
                edit[name] = flat(size, &json!(3));
            }
            bench.begin().await;
            bench.merge_one(1, edit).await;
        };
        bench.check(op, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_edit_that_arrives_after_the_one_that_supersedes_it_is_linear() {
    let case = async |bench: &mut Bench, size: usize| {
        let early = bench.edit(1, json!({"op": "patch", "patch": flat(size, &json!(1))}));
        let late = json!({"op": "put", "fields": {"done": true}, "supersedes": true});
        bench.merge_one(1, late).await;
        bench.begin().await;
        bench.merge(&[early]).await;
    };
    Bench::new().check("patch", case).await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_batch_that_settles_many_conflicts_of_one_record_is_linear() {
    let case = async |bench: &mut Bench, size: usize| {
        bench.create_conflicts(nested, size).await;
        let write = |index| {
            let patch = json!({"items": {format!("f{index}"): 3}});
            json!({"collection": "maps", "key": bench.key, "op": "patch", "patch": patch})
        };
        let writes: Vec<_> = (0..size / FIELDS_PER_WRITE).map(write).collect();
        bench.begin().await;
        bench.batch(&writes).await;
    };
    Bench::new().check("patches", case).await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn many_offline_edits_of_one_record_with_conflicts_are_linear() {
    let mut bench = Bench::new();
    for name in ["edits", "retries", "group", "schema"] {
        if name == "schema" {
            let schema = json!({"properties": {"title": {"type": "string"}}});
            // The keys begin with the time, and so with this digit.
            bench.call(Method::PUT, "/v1/schemas/0", &schema).await;
        }
        let case = async |bench: &mut Bench, size: usize| {
            bench.create_conflicts(flat, size).await;
            let version = bench.version().await;
            let mut edits = Vec::new();
            for index in 0..size / FIELDS_PER_WRITE {
                let edit = json!({
                    "op": "patch", "patch": {format!("f{index}"): 3}, "creates": [],
                    "version": version, "group": (name == "group").then_some("all"),
                });
                edits.push(bench.edit(1, edit));
            }
            if name == "retries" {
                bench.merge(&edits).await;
            }
            bench.begin().await;
            bench.merge(&edits).await;
        };
        bench.check(name, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn many_increments_of_one_record_are_linear() {
    let case = async |bench: &mut Bench, size: usize| {
        let record = flat(size, &json!(1));
        bench.call(Method::PUT, &bench.map(), &record).await;
        let write = |index| {
            let field = format!("f{index}");
            json!({"collection": "maps", "key": bench.key, "op": "increment", "field": field})
        };
        let writes: Vec<_> = (0..size / FIELDS_PER_WRITE).map(write).collect();
        bench.begin().await;
        bench.batch(&writes).await;
    };
    Bench::new().check("increments", case).await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn redis_commands_with_many_arguments_are_linear() {
    let mut bench = Bench::new();
    for name in ["HSET", "HDEL", "SADD", "SREM"] {
        let case = async |bench: &mut Bench, size: usize| {
            let key = bench.key.clone();
            let command = |name: &str| {
                let mut words = vec![name.to_owned(), key.clone()];
                for index in 0..size {
                    words.push(format!("f{index}"));
                    words.extend((name == "HSET").then(|| "3".to_owned()));
                }
                words
            };
            match name {
                "HSET" | "HDEL" => bench.create_conflicts(flat, size).await,
                "SREM" => bench.redis(&command("SADD")).await,
                _ => {}
            }
            bench.begin().await;
            bench.redis(&command(name)).await;
        };
        bench.check(name, case).await;
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_edit_of_a_contact_with_many_conflicts_is_linear() {
    const DEVICES: usize = 12;
    // A contact has at most 100 entries of each kind.
    const FIELDS_PER_ENTRY: usize = 60;
    let case = async |bench: &mut Bench, size: usize| {
        let edit = |device: usize| {
            let entries = |name: &str, prefix: &str| -> Value {
                let entry = |index| {
                    let text = format!("{prefix}{device}.{index}.example");
                    (format!("e{index}"), json!({name: text}))
                };
                (0..size / FIELDS_PER_ENTRY).map(entry).collect()
            };
            let patch = json!({
                "emails": entries("address", "ada@"),
                "urls": entries("url", "https://"),
            });
            json!({"collection": "contacts", "op": "patch", "patch": patch})
        };
        let path = format!("/v1/contacts/{}", bench.key);
        bench
            .call(Method::PUT, &path, &json!({"name": "Ada"}))
            .await;
        for device in 1..=DEVICES {
            bench.merge_one(device, edit(device)).await;
        }
        let mut removal = edit(0);
        for list in ["emails", "urls"] {
            let entries = removal["patch"][list].as_object_mut().expect("an object");
            entries.values_mut().for_each(|entry| *entry = Value::Null);
        }
        removal["version"] = bench.get(&path).await["version"].clone();
        bench.begin().await;
        bench.merge_one(0, removal).await;
    };
    Bench::new().check("removal", case).await;
}
