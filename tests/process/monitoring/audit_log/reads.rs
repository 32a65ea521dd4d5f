//! With the level `reads`, the audit log shows who read what, for every protocol, and no value.

mod routes;

use std::path::Path;

use serde_json::{Value, json};

use super::{AuditedNode, audited};
use crate::support::{
    cluster::{all_agree, all_see_all, clients},
    process::{NodeProcess, Start},
    program::{command_for, error_message, run, run_on, stdout_of, text},
    redis::RedisClient,
    wait::until,
};

/// Every stored value, field name, member, message, filter and search term has this word.
const SECRET: &str = "hush";

/// A node that logs reads, and has something in each collection.
struct SeededNode {
    audited: AuditedNode,
    /// The number of entries that the test has looked at.
    seen: usize,
}

impl SeededNode {
    async fn start(directory: &Path) -> Self {
        let flags = ["--audit-log", "reads", "--redis", "127.0.0.1:0"];
        let mut node = Self {
            audited: AuditedNode::start(directory, &flags),
            seen: 0,
        };
        for request in [
            r#"PUT /v1/kv/k/1 "hush""#,
            r#"PUT /v1/kv/k/2 "hush""#,
            r#"PUT /v1/maps/m {"hush":"hush"}"#,
            r#"PUT /v1/sets/s {"members":["hush","hush2"]}"#,
            r#"PUT /v1/counters/c/tallies/till {"value":12}"#,
            r#"PUT /v1/contacts/ada {"name":"hush","groups":["hush"]}"#,
            r#"PUT /v1/contacts/twin {"name":"hush"}"#,
            r#"PUT /v1/contacts/gone {"name":"hush"}"#,
            "PUT /v1/contacts/ada/photo GIF89a-hush",
            "DELETE /v1/contacts/gone",
        ] {
            let (status, body) = node.send(request).await;
            assert!(status < 300, "{request}: {body}");
        }
        node.new_entries();
        node
    }

    /// Sends a method, a path and a body, which spaces separate. Returns the status and the body.
    /// A stream is closed as soon as it has opened.
    async fn send(&self, request: &str) -> (u16, String) {
        let mut words = request.splitn(3, ' ');
        let method = words.next().expect("a method").parse().expect("a method");
        let url = self.audited.node.url() + words.next().expect("a path");
        let mut request = self.audited.http.request(method, url);
        if let Some(body) = words.next() {
            let content_type = match body {
                _ if body.starts_with(['{', '"']) => "application/json",
                _ if body.starts_with("BEGIN:VCARD") => "text/vcard",
                _ => "application/octet-stream",
            };
            request = request.header("content-type", content_type);
            request = request.body(body.to_owned());
        }
        let response = request.send().await.expect("the node answers");
        let status = response.status().as_u16();
        let content_type = response.headers().get("content-type");
        if content_type.is_some_and(|name| name.as_bytes().starts_with(b"text/event-stream")) {
            return (status, String::new());
        }
        (status, response.text().await.expect("the body is complete"))
    }

    /// Returns the entries since the last call. A node logs a request before it ends the response.
    fn new_entries(&mut self) -> Vec<Value> {
        let entries = audited(&self.audited.node.logged()).split_off(self.seen);
        self.seen += entries.len();
        entries
    }

    /// Like [`Self::new_entries`], as one text.
    fn new_summary(&mut self) -> String {
        summary(&self.new_entries())
    }

    fn assert_no_value_is_logged(&self) {
        let log = self.audited.node.logged();
        let leaks: Vec<_> = log.lines().filter(|line| line.contains(SECRET)).collect();
        assert!(leaks.is_empty(), "{leaks:#?}");
    }
}

/// Returns operation, collection, key and number of items of each entry. A prefix ends in `*`.
fn summary(entries: &[Value]) -> String {
    let entries = entries.iter().map(|entry| {
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        let words = [
            text("operation"),
            text("collection"),
            text("key"),
            text("prefix").map(|prefix| prefix + "*"),
            entry["items"].as_u64().map(|items| items.to_string()),
        ];
        words.into_iter().flatten().collect::<Vec<_>>().join(" ")
    });
    entries.collect::<Vec<_>>().join(", ")
}

#[tokio::test]
async fn redis_reads_are_logged_also_among_writes() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut node = SeededNode::start(directory.path()).await;
    let mut client = RedisClient::connect(node.audited.node.redis.expect("it serves Redis")).await;
    for (commands, expected) in [
        ("GET k/1", "keys get kv k/1 1"),
        ("MGET k/1 none", "keys get kv k/1 1, keys get kv none 0"),
        ("HGET m hush", "keys get maps m 1"),
        ("HSCAN m 0 MATCH hush*", "keys get maps m 1"),
        ("SMEMBERS s", "list sets s 2"),
        ("SISMEMBER s hush", "keys get sets s 1"),
        ("SUNION t s", "keys get sets t 2, keys get sets s 2"),
        ("SCAN 0 MATCH m* TYPE hash", "list maps m* 1"),
        ("COPY k/1 new", "keys copy kv new, keys get kv k/1 1"),
        ("GETDEL new", "keys delete kv new, keys get kv new 1"),
        ("MULTI; GET k/1; EXEC", "keys get kv k/1 1"),
        (
            "MULTI; SET new hush; GET k/2; EXEC",
            "keys set kv new, keys get kv k/2 1",
        ),
        ("SUBSCRIBE news", "watch topics news/*"),
        ("PSUBSCRIBE sport*", "watch topics sport*"),
    ] {
        for command in commands.split("; ") {
            let reply = client.request(command).await;
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
        assert_eq!(node.new_summary(), expected, "{commands}");
    }
    node.assert_no_value_is_logged();
}

#[tokio::test]
async fn carddav_reads_are_logged_with_the_number_of_cards_that_were_sent() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut node = SeededNode::start(directory.path()).await;
    let report = |name: &str, content: &str| {
        let spaces = r#"xmlns="DAV:" xmlns:c="urn:ietf:params:xml:ns:carddav""#;
        let props = "<prop><c:address-data/></prop>";
        format!("REPORT /dav/contacts/ <{name} {spaces}>{props}{content}</{name}>")
    };
    // The book has two contacts and the card of their group.
    let href = "<href>/dav/contacts/~ada.vcf</href>";
    let filter = r#"<c:filter><c:prop-filter name="FN">
        <c:text-match>hush-nobody</c:text-match></c:prop-filter></c:filter>"#;
    for (request, expected) in [
        ("GET /dav/contacts/~ada.vcf".into(), "get contacts ada 1"),
        (
            "PROPFIND /dav/contacts/~ada.vcf".into(),
            "get contacts ada 1",
        ),
        ("PROPFIND /dav/contacts/".into(), "list contacts * 3"),
        (report("c:addressbook-multiget", href), "get contacts ada 1"),
        (report("c:addressbook-query", filter), "list contacts * 0"),
        (report("sync-collection", ""), "changes contacts * 3"),
    ] {
        let (status, body) = node.send(&request).await;
        assert!(status < 300, "{request}: {body}");
        assert_eq!(node.new_summary(), expected, "{request}: {body}");
    }
    node.assert_no_value_is_logged();
}

#[tokio::test]
async fn the_exports_of_a_token_that_only_reads_are_logged_with_its_id() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut node = SeededNode::start(directory.path()).await;
    let first = node
        .audited
        .json_of("", "POST", "/v1/tokens/first", Value::Null);
    let first = first.await;
    let admin = first["token"].as_str().expect("the response has the token");
    let reader = node
        .audited
        .json_of(admin, "POST", "/v1/tokens", json!({"role": "read"}));
    let reader = reader.await;
    let token = reader["token"]
        .as_str()
        .expect("the response has the token");
    node.new_entries();
    let bundle = directory.path().join("bundle");
    let dumped = [
        "list kv * 2",
        "list maps * 1",
        "list sets * 1",
        "list counters * 1",
    ];
    for (arguments, expected) in [
        (&["dump"][..], &dumped[..]),
        (&["map", "export"], &["list maps * 1"]),
        (
            &["bundle", "export", "-o", text(&bundle)],
            &["bundle export"],
        ),
    ] {
        let mut command = command_for(&[&node.audited.node.url()], arguments);
        stdout_of(&run(command.env("GRAPEVINE_TOKEN", token)));
        let entries = node.new_entries();
        let summary = summary(&entries);
        for expected in expected {
            assert!(summary.contains(expected), "{arguments:?}: {summary}");
        }
        for entry in entries {
            assert_eq!(entry["token"], reader["id"], "{entry}");
            let client = entry["client"].as_str().expect("an address");
            assert!(client.starts_with("127.0.0.1:"), "{entry}");
        }
    }
    node.assert_no_value_is_logged();
}

#[tokio::test]
async fn the_default_level_has_the_export_of_a_bundle_and_no_other_read() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = AuditedNode::start(directory.path(), &[]);
    node.request("", "GET", "/v1/kv", Value::Null).await;
    node.request("", "POST", "/v1/bundle/export", json!({}))
        .await;
    assert_eq!(summary(&audited(&node.node.logged())), "bundle export");
}

#[tokio::test]
async fn the_reads_that_a_write_needs_are_not_logged() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut node = SeededNode::start(directory.path()).await;
    for request in [
        "DELETE /v1/sets/s",
        r#"POST /v1/admin/users/purge {"prefix":"k/"}"#,
    ] {
        let (status, body) = node.send(request).await;
        assert!(status < 300, "{request}: {body}");
        let entries = node.new_entries();
        assert!(
            entries.iter().all(|entry| entry["items"].is_null()),
            "{entries:?}"
        );
    }
}

#[tokio::test]
async fn a_hostile_prefix_forges_no_line_and_no_field() {
    for (format, logged) in [
        ("json", r#""prefix":"a\" items=9\nforged","items":0"#),
        ("human", r#"prefix="a\" items=9\nforged" items=0"#),
    ] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut start = Start::new("one", directory.path(), &[]);
        start.more = ["--audit-log", "reads", "--log-format", format]
            .map(Into::into)
            .into();
        let nodes = [NodeProcess::start(start)];
        let listed = clients(&nodes)[0]
            .get("/v1/kv?prefix=a%22%20items=9%0Aforged")
            .await;
        listed.expect("the keys are listed");
        let log = nodes[0].logged();
        assert!(log.contains(logged), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_layout_only_the_node_of_the_client_logs_a_read() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = |name: &str, seeds: &[String]| {
        let mut start = Start::new(name, directory.path(), seeds);
        let flags = [
            "--audit-log",
            "reads",
            "--log-format",
            "json",
            "--redis",
            "127.0.0.1:0",
        ];
        start.more = flags.map(Into::into).into();
        NodeProcess::start(start)
    };
    let ann = start("ann", &[]);
    let bob = start("bob", &[ann.seed()]);
    let nodes = [ann, bob];
    let clients = clients(&nodes);
    all_see_all(&clients).await;
    all_agree(&clients).await;
    until("a layout", async || {
        let output = run_on(
            &nodes[0].url(),
            &["cluster", "rebalance", "--replication-factor", "1"],
        );
        output
            .status
            .success()
            .then_some(())
            .ok_or_else(|| error_message(&output))
    })
    .await;
    until("a write", || clients[0].put_kv("a", SECRET)).await;
    // Each key has one owner, so one of the two nodes forwards each read.
    for (node, client) in nodes.iter().zip(&clients) {
        for path in ["/v1/counters/a", "/v1/kv", "/v1/maps?count=true"] {
            until(path, || client.get(path)).await;
        }
        let mut redis = RedisClient::connect(node.redis.expect("it serves Redis")).await;
        assert!(redis.request("GET a").await.contains(SECRET));
    }
    for node in &nodes {
        let mut reads = audited(&node.logged());
        reads.retain(|entry| entry["items"].is_u64() && entry["outcome"] == "done");
        let expected = "get counters a 1, list kv * 1, count maps * 0, keys get kv a 1";
        assert_eq!(summary(&reads), expected, "{}", node.name());
    }
}
