//! The log and the audit log: no log, answer or error contains a secret, and the audit log shows
//! who changed what.

mod reads;

use std::{fs, path::Path};

use grapevine_secret::Secret;
use reqwest::{Client, Response};
use serde_json::{Value, json};

use crate::support::{
    process::{NodeProcess, Start},
    program::{error_message, grapevine, run},
    redis::RedisClient,
};

const VALUE: &str = "hush-hush-value";

struct AuditedNode {
    node: NodeProcess,
    http: Client,
}

impl AuditedNode {
    fn start(directory: &Path, more: &[&str]) -> Self {
        let mut start = Start::new("one", directory, &[]);
        let secret = directory.join("secret");
        fs::write(&secret, &*Secret::random().reveal()).expect("the file can be written");
        let secret = secret.to_str().expect("a path in UTF-8");
        let own = ["--log-format", "json", "--cluster-secret-file", secret];
        start.more = [&own, more].concat().iter().map(Into::into).collect();
        let http = Client::builder().no_proxy().build();
        Self {
            node: NodeProcess::start(start),
            http: http.expect("the client can be built"),
        }
    }

    async fn request(&self, token: &str, method: &str, path: &str, body: Value) -> Response {
        let method = method.parse().expect("a method");
        let url = format!("{}{path}", self.node.url());
        let request = self
            .http
            .request(method, url)
            .header("x-request-id", "trace-7");
        let request = if token.is_empty() {
            request
        } else {
            request.bearer_auth(token)
        };
        let request = if body.is_null() {
            request
        } else {
            request.json(&body)
        };
        request.send().await.expect("the node answers")
    }

    async fn json_of(&self, token: &str, method: &str, path: &str, body: Value) -> Value {
        let response = self.request(token, method, path, body).await;
        response.json().await.unwrap_or_default()
    }

    /// Stops the node and returns its log.
    fn log(self, directory: &Path) -> String {
        self.node.terminate();
        fs::read_to_string(directory.join("one.log")).expect("the log can be read")
    }
}

/// Returns the events of the audit log.
fn audited(log: &str) -> Vec<Value> {
    log.lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|line| line["target"] == "audit")
        .collect()
}

fn secret_of(token: &str) -> &str {
    token.rsplit('.').next().expect("a token has three parts")
}

#[tokio::test]
async fn secrets_are_in_no_log_and_no_response_even_at_the_level_trace() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let logged = AuditedNode::start(
        directory.path(),
        &["--log-level", "trace", "--audit-log", "writes"],
    );
    let admin = logged
        .json_of("", "POST", "/v1/tokens/first", Value::Null)
        .await;
    let admin = admin["token"]
        .as_str()
        .expect("the response has the token")
        .to_owned();
    let created = logged
        .json_of(
            &admin,
            "POST",
            "/v1/tokens",
            json!({"role": "write", "name": "till"}),
        )
        .await;
    let till = created["token"]
        .as_str()
        .expect("the response has the token")
        .to_owned();
    let id = created["id"].as_str().expect("the token has an id");
    let mut responses = String::new();
    let wrong = format!("{till}x");
    for (token, method, path, body) in [
        (&till, "PUT", "/v1/kv/a", json!({"v": VALUE})),
        (
            &till,
            "POST",
            "/v1/batch",
            json!({"writes": [
            {"collection": "kv", "op": "put", "key": "b", "text": VALUE}]}),
        ),
        (
            &till,
            "DELETE",
            "/v1/tokens/0123456789abcdef0123456789abcdef",
            Value::Null,
        ),
        (&till, "GET", "/v1/nowhere", Value::Null),
        (&wrong, "GET", "/v1/kv", Value::Null),
        (&admin, "GET", "/v1/cluster", Value::Null),
        (&admin, "GET", "/v1/tokens", Value::Null),
        (&admin, "POST", "/v1/tokens", json!({"role": "root"})),
    ] {
        let response = logged.request(token, method, path, body).await;
        let headers = format!("{:?}", response.headers());
        let body = response.text().await.expect("the response is text");
        responses.extend([headers, body]);
    }
    let query = format!("/v1/kv?token={till}");
    let _refused = logged.request("", "GET", &query, Value::Null).await;
    let mut command = grapevine();
    command.args(["kv", "get", "none", "--node", &logged.node.url()]);
    let output = run(command.env("GRAPEVINE_TOKEN", &wrong));
    assert_eq!(output.status.code(), Some(1));
    responses.push_str(&error_message(&output));
    let path = format!("/v1/tokens/{id}");
    assert_eq!(
        logged
            .request(&admin, "DELETE", &path, Value::Null)
            .await
            .status()
            .as_u16(),
        204
    );
    let log = logged.log(directory.path());
    for secret in [secret_of(&admin), secret_of(&till)] {
        assert!(!log.contains(secret), "{log}");
        assert!(!responses.contains(secret), "{responses}");
    }
    assert!(
        log.contains("\"level\":\"DEBUG\""),
        "the log has every level"
    );
    assert_ne!(audited(&log), [] as [serde_json::Value; 0]);
    assert!(!log.contains(VALUE), "{log}");
}

#[tokio::test]
async fn the_audit_log_shows_who_changed_what_from_where() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let logged = AuditedNode::start(directory.path(), &["--audit-log", "writes"]);
    logged.request("", "PUT", "/v1/kv/open", json!("x")).await;
    let first = logged
        .json_of("", "POST", "/v1/tokens/first", Value::Null)
        .await;
    let admin = first["token"]
        .as_str()
        .expect("the response has the token")
        .to_owned();
    let first = first["id"].as_str().expect("the response has the id");
    let created = logged
        .json_of(&admin, "POST", "/v1/tokens", json!({"role": "write"}))
        .await;
    let till = created["token"]
        .as_str()
        .expect("the response has the token");
    let id = created["id"].as_str().expect("the response has the id");
    logged.request(till, "PUT", "/v1/kv/a/b", json!("x")).await;
    logged.request(till, "GET", "/v1/kv/a/b", Value::Null).await;
    let batch = json!({"writes": [{"collection": "kv", "op": "put", "key": "c", "text": "x"}]});
    logged.request(till, "POST", "/v1/batch", batch).await;
    logged
        .request(
            till,
            "DELETE",
            "/v1/tokens/0123456789abcdef0123456789abcdef",
            Value::Null,
        )
        .await;
    logged
        .request("nonsense", "PUT", "/v1/kv/a", json!("x"))
        .await;
    logged.request("", "PUT", "/v1/kv/a", json!("x")).await;
    let log = logged.log(directory.path());
    let audited = audited(&log);
    let short: Vec<String> = audited
        .iter()
        .map(|event| {
            let text = |name: &str| event[name].as_str().unwrap_or("-").to_owned();
            ["role", "operation", "key", "outcome"].map(text).join(" ")
        })
        .collect();
    assert_eq!(
        short,
        [
            "open kv put open done",
            &format!("open tokens create {first} done"),
            &format!("admin tokens create {id} done"),
            "write kv put a/b done",
            "write kv put c done",
            "write access - refused",
            "none access - refused",
        ],
        "{audited:#?}"
    );
    assert_eq!(audited[3]["token"], id);
    assert_eq!(audited[3]["collection"], "kv");
    for event in &audited {
        assert_eq!(event["request_id"], "trace-7", "{event}");
    }
    let client = audited[3]["client"].as_str().expect("an address");
    assert!(client.starts_with("127.0.0.1:"), "{client}");
}

#[tokio::test]
async fn the_audit_log_shows_the_client_address_that_a_trusted_proxy_reports() {
    for (trusted, client) in [("10.0.0.0/8", "127.0.0.1:"), ("127.0.0.1", "192.0.2.1")] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let more = [
            "--audit-log",
            "writes",
            "--trusted-proxy",
            trusted,
            "--insecure",
        ];
        let logged = AuditedNode::start(directory.path(), &more);
        let put = logged.http.put(format!("{}/v1/kv/a", logged.node.url()));
        let put = put.header("x-forwarded-for", "203.0.113.9, 192.0.2.1");
        put.body("x").send().await.expect("the node answers");
        let audited = audited(&logged.log(directory.path()));
        let address = audited[0]["client"].as_str().expect("an address");
        assert!(address.starts_with(client), "{audited:?}");
        let proxy = audited[0]["proxy"].as_str();
        assert_eq!(proxy.is_some(), client == "192.0.2.1", "{audited:?}");
    }
}

#[tokio::test]
async fn the_audit_log_records_what_its_setting_says() {
    for (what, expected) in [("off", 0), ("admin", 2)] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let logged = AuditedNode::start(directory.path(), &["--audit-log", what]);
        logged.request("", "PUT", "/v1/kv/a", json!("x")).await;
        let admin = logged
            .json_of("", "POST", "/v1/tokens/first", Value::Null)
            .await;
        let admin = admin["token"]
            .as_str()
            .expect("the response has the token")
            .to_owned();
        logged.request(&admin, "PUT", "/v1/kv/a", json!("x")).await;
        logged
            .request("nonsense", "GET", "/v1/kv/a", Value::Null)
            .await;
        let log = logged.log(directory.path());
        assert_eq!(audited(&log).len(), expected, "{what}: {log}");
    }
}

#[test]
fn an_unknown_variable_is_refused_without_showing_its_value() {
    let mut command = grapevine();
    command.args(["serve", "--name", "a", "--data", "d"]);
    let ended = run(command.env("GRAPEVINE_TOKENS", "hush"));
    assert_eq!(ended.status.code(), Some(2));
    let error_message = error_message(&ended);
    assert!(
        error_message.contains("GRAPEVINE_TOKENS") && !error_message.contains("hush"),
        "{error_message}"
    );
    // Variables for the commands that query nodes do not keep a node from starting.
    let mut command = grapevine();
    command.args(["serve", "--name", "a/b", "--data", "d"]);
    for name in ["GRAPEVINE_TOKEN", "GRAPEVINE_TOKEN_FILE", "GRAPEVINE_CA"] {
        command.env(name, "hush");
    }
    let ended = run(&mut command);
    let error_message = crate::support::program::error_message(&ended);
    assert!(
        error_message.contains("a/b") && !error_message.contains("hush"),
        "{error_message}"
    );
}

#[tokio::test]
async fn the_audit_log_has_imports_and_both_contacts_of_a_merge() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let logged = AuditedNode::start(directory.path(), &["--audit-log", "writes"]);
    for contact in ["ada", "twin"] {
        let path = format!("/v1/contacts/{contact}");
        logged
            .request("", "PUT", &path, json!({"name": "Ada"}))
            .await;
    }
    logged
        .request("", "POST", "/v1/contacts/ada/merge/twin", Value::Null)
        .await;
    let import = format!("{}/v1/contacts/import", logged.node.url());
    let import = logged
        .http
        .post(import)
        .header("content-type", "text/vcard");
    let card = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Grace\r\nEND:VCARD\r\n";
    let imported = import.body(card).send().await.expect("the node answers");
    assert_eq!(imported.status().as_u16(), 200);
    let log = logged.log(directory.path());
    let short = audited(&log).into_iter().map(|event| {
        let text = |name: &str| event[name].as_str().unwrap_or("-").to_owned();
        ["operation", "key", "outcome"].map(text).join(" ")
    });
    assert_eq!(
        short.collect::<Vec<_>>(),
        [
            "contacts put ada done",
            "contacts put twin done",
            "contacts merge ada done",
            "contacts merge twin done",
            "contacts import - done",
        ]
    );
}

#[tokio::test]
async fn the_audit_log_names_the_first_message_of_a_repeated_post() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let logged = AuditedNode::start(directory.path(), &["--audit-log", "writes"]);
    for _ in 0..2 {
        let url = format!("{}/v1/topics/news/messages", logged.node.url());
        let post = logged.http.post(url).header("idempotency-key", "once");
        let message = json!({"author": "ada", "body": "hi"});
        let posted = post.json(&message).send().await.expect("the node answers");
        assert_eq!(posted.status().as_u16(), 201);
    }
    let audited = audited(&logged.log(directory.path()));
    assert_eq!(audited.len(), 2, "{audited:?}");
    assert_eq!(audited[0]["key"], audited[1]["key"]);
}

#[tokio::test]
async fn the_audit_log_has_a_flush_by_default() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let flags = ["--redis", "127.0.0.1:0", "--redis-allow-flush"];
    let logged = AuditedNode::start(directory.path(), &flags);
    let mut client = RedisClient::connect(logged.node.redis.expect("it serves Redis")).await;
    for command in ["SET a 1", "FLUSHDB"] {
        assert_eq!(client.request(command).await, "+OK\r\n");
    }
    let entries = audited(&logged.log(directory.path()));
    assert_eq!(entries.len(), 1, "{entries:?}");
    assert!(entries[0].to_string().contains("keys flush"), "{entries:?}");
}
