//! A value comes back as it was sent, through every way in and out, or it is refused.
//!
//! JSON is compared as text, because `Value` takes 0.0 and -0.0 for equal.

use std::{collections::BTreeMap, fs};

use anyhow::{Context as _, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_client::Condition;
use proptest::{
    collection::{btree_map, vec},
    num::f64::{NEGATIVE, NORMAL, POSITIVE, SUBNORMAL, ZERO},
    prelude::*,
    strategy::ValueTree as _,
    test_runner::TestRunner,
};
use reqwest::{Method, Response};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::support::{
    client::http_client,
    events::Events,
    nodes::{TestCluster, TestNode, close, secrets, url},
    program::{error_message, run_on, run_with_input, text, text_of},
    redis::RedisClient,
    responses::{expect, expect_problem, send},
    shards::apply,
};

const RESERVED: &str = "$serde_json::private::RawValue";
/// The keys of a sample, each named after the way by which it is written.
const WAYS: [&str; 6] = ["http", "batch", "offline", "redis", "embedded", "cli"];
const MESSAGES: &str = "/v1/topics/a%252Fb/messages";

fn any_json() -> impl Strategy<Value = Value> {
    let string = || vec(any::<char>(), 0..8).prop_map(String::from_iter);
    let leaf = prop_oneof![
        any::<Option<bool>>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        (POSITIVE | NEGATIVE | NORMAL | SUBNORMAL | ZERO).prop_map(Value::from),
        (0.0..100.0_f64).prop_map(Value::from),
        string().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 8, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            btree_map(string(), inner, 0..4).prop_map(Value::from_iter),
        ]
    })
}

/// The fields of a map, and the bytes of a key-value, a member and a message.
struct Sample {
    name: &'static str,
    fields: Value,
    bytes: Vec<u8>,
}

fn samples() -> [Sample; 3] {
    let random = (vec(any_json(), 200), vec(any::<u8>(), 1..5_000));
    let random = random.new_tree(&mut TestRunner::default());
    let (values, bytes) = random.expect("no value is filtered").current();
    let deep = (0..64).fold(json!(-0.0), |inner, _| json!([inner]));
    let edges = json!({
        "max": u64::MAX, "min": i64::MIN, "zero": -0.0, "double": 1.0, "integer": 1, "deep": deep,
        "doubles": [97.454_245_102_829_39, 5e-324, f64::MAX, 1e20, 2_f64.powi(64), 65_504.0],
        "texts": ["\\", "\":123456789012345678901", RESERVED, "\0\u{7f}\u{2028}\u{feff}"],
    });
    let json = "\u{feff}[123456789012345678901, 1.00, 1e400]\r\n";
    [
        ("random", json!({ "values": values }), bytes),
        ("edges", edges, json.into()),
        ("empty", json!({"": [], "object": {}}), Vec::new()),
    ]
    .map(|(name, fields, bytes)| Sample {
        name,
        fields,
        bytes,
    })
}

async fn node(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> TestNode {
    let mut config = site.config(name, seeds);
    (config.cluster_secrets, config.redis) = (secrets(), Some(config.http));
    TestNode::start(config).await
}

async fn request(
    node: &TestNode,
    method: Method,
    path: &str,
    body: impl Into<Vec<u8>>,
) -> Response {
    let request = http_client().request(method, url(node) + path);
    send(request.body(body.into())).await
}

async fn get(node: &TestNode, path: &str) -> Result<Vec<u8>> {
    let response = request(node, Method::GET, path, "").await;
    Ok(response.error_for_status()?.bytes().await?.into())
}

async fn redis(node: &TestNode, words: &[&[u8]]) -> String {
    let mut client = RedisClient::connect(node.redis_addr().expect("it serves Redis")).await;
    let mut command = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        command.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    client.send(&command).await;
    client.read_reply().await
}

fn bulk_reply(bytes: &[u8]) -> String {
    let characters: String = bytes.iter().copied().map(char::from).collect();
    format!("${}\r\n{characters}\r\n", bytes.len())
}

/// Returns the bytes of a key-value in a change.
fn bytes_of(value: &Value) -> Result<Vec<u8>> {
    Ok(match value["base64"].as_str() {
        Some(base64) => STANDARD.decode(base64)?,
        None => value["text"].as_str().context("no value")?.into(),
    })
}

impl Sample {
    /// Returns the keys of a map and of a key-value.
    fn keys(&self, way: &str) -> [String; 2] {
        ["map", "kv"].map(|kind| format!("{}.{way}.{kind}", self.name))
    }

    async fn write(&self, node: &TestNode) -> Result<()> {
        let Self {
            name,
            fields,
            bytes,
        } = self;
        let object = fields.as_object().context("no object")?;
        let writes = |way| {
            let [map, kv] = self.keys(way);
            let base64 = STANDARD.encode(bytes);
            [
                json!({"collection": "maps", "op": "patch", "key": map, "patch": fields}),
                json!({"collection": "kv", "op": "put", "key": kv, "base64": base64}),
            ]
        };
        let edits = writes("offline").map(|mut edit| {
            edit["id"] = json!(Uuid::now_v7());
            edit["at"] = json!(1);
            edit
        });
        let [map, kv] = self.keys("http");
        let [hash, string] = self.keys("redis");
        for (method, path, body) in [
            (Method::PUT, &*format!("/v1/maps/{map}"), fields),
            // Redis cannot write JSON, so its key is free for a merge patch.
            (Method::PATCH, &format!("/v1/maps/{hash}"), fields),
            (
                Method::POST,
                "/v1/batch",
                &json!({"writes": writes("batch")}),
            ),
            (
                Method::POST,
                "/v1/merge",
                &json!({"now": 1, "edits": edits}),
            ),
        ] {
            let response = request(node, method, path, body.to_string()).await;
            response.error_for_status()?;
        }
        request(node, Method::PUT, &format!("/v1/kv/{kv}"), &**bytes).await;

        redis(node, &[b"SET", string.as_bytes(), bytes]).await;
        redis(node, &[b"HSET", b"hash", name.as_bytes(), bytes]).await;
        redis(node, &[b"SADD", name.as_bytes(), bytes]).await;
        redis(node, &[b"PUBLISH", b"a/b", bytes]).await;

        let [map, kv] = self.keys("embedded");
        let handle = node.handle();
        handle.maps().patch(&map, object, &Condition::None).await?;
        handle
            .kv()
            .put(&kv, "application/json", bytes.clone())
            .await?;

        let [map, kv] = self.keys("cli");
        let url = url(node);
        text_of(&url, &["map", "put", &map, &fields.to_string()]);
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, bytes)?;
        text_of(&url, &["kv", "put", &kv, "--file", text(file.path())]);
        Ok(())
    }

    async fn check(&self, node: &TestNode) -> Result<()> {
        let Self {
            name,
            fields,
            bytes,
        } = self;
        let handle = node.handle();
        let json = fields.to_string();
        let reply = bulk_reply(bytes);
        for [map, kv] in WAYS.map(|way| self.keys(way)) {
            let stored = get(node, &format!("/v1/maps/{map}")).await?;
            assert_eq!(String::from_utf8(stored)?, json, "{map}");
            assert_eq!(
                json!(handle.maps().get(&map).await?.map(|map| map.value)).to_string(),
                json,
                "{map}"
            );
            assert_eq!(get(node, &format!("/v1/kv/{kv}")).await?, *bytes, "{kv}");
            assert_eq!(
                handle.kv().get(&kv).await?.context("no value")?.value.bytes,
                *bytes,
                "{kv}"
            );
            assert_eq!(redis(node, &[b"GET", kv.as_bytes()]).await, reply, "{kv}");
        }
        let [map, _] = self.keys("http");
        for (field, value) in fields.as_object().context("no object")? {
            let stored = redis(node, &[b"HGET", map.as_bytes(), field.as_bytes()]).await;
            assert_eq!(stored, bulk_reply(value.to_string().as_bytes()));
        }
        let name = name.as_bytes();
        assert_eq!(redis(node, &[b"HGET", b"hash", name]).await, reply);
        assert_eq!(redis(node, &[b"SRANDMEMBER", name]).await, reply);
        Ok(())
    }

    async fn check_feed(&self, feed: &mut Events) -> Result<()> {
        let mut values = BTreeMap::new();
        for [map, kv] in WAYS.map(|way| self.keys(way)) {
            while !(values.contains_key(&map) && values.contains_key(&kv)) {
                let mut change = feed.expect().await.data;
                let key = change["key"].as_str().context("no key")?.to_owned();
                values.insert(key, change["value"].take());
            }
            assert_eq!(values[&map]["fields"].to_string(), self.fields.to_string());
            assert_eq!(bytes_of(&values[&kv])?, self.bytes);
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn generated_json_and_bytes_come_back_through_every_way_in_and_out() -> Result<()> {
    let site = TestCluster::new();
    let samples = samples();
    let replica = node(&site, "replica", &[]).await;
    let gateway = node(&site, "gateway", &[&replica]).await;
    apply(&[&replica], &[&gateway], 1).await;
    let mut feed = Events::open(http_client().get(url(&gateway) + "/v1/watch")).await;
    for sample in &samples {
        sample.write(&gateway).await?;
        sample.check_feed(&mut feed).await?;
    }
    drop(feed);

    let dump = site.data("dump");
    let bundle = site.data("bundle");
    let loaded = node(&site, "loaded", &[]).await;
    text_of(&url(&gateway), &["dump", "-o", text(&dump)]);
    text_of(&url(&loaded), &["load", text(&dump)]);
    let imported = node(&site, "imported", &[]).await;
    text_of(&url(&loaded), &["bundle", "export", "-o", text(&bundle)]);
    text_of(&url(&imported), &["bundle", "import", text(&bundle)]);

    let nodes = vec![gateway, replica, loaded, imported];
    for node in &nodes {
        let messages: Value = serde_json::from_slice(&get(node, MESSAGES).await?)?;
        for (index, sample) in samples.iter().enumerate() {
            sample.check(node).await?;
            let message = &messages["items"][index];
            assert_eq!(message["channel"], "a/b", "on {}", node.name());
            let encoding = message["encoding"].as_str().unwrap_or("text");
            assert_eq!(bytes_of(&json!({encoding: message["body"]}))?, sample.bytes);
        }
    }
    close(nodes).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn json_that_would_change_is_refused_on_every_way_in() -> Result<()> {
    let site = TestCluster::new();
    let node = node(&site, "ann", &[]).await;
    let url = url(&node);
    let file = site.data("input");
    let escaped = format!(r#"{{"\u0024{}" : "1"}}"#, &RESERVED[1..]);
    for (value, inner) in [
        ("18446744073709551616", ""),
        ("-9223372036854775809", ""),
        (
            r#"["\\", {}, {"a": [1], "b":123456789012345678901}]"#,
            "[2].b",
        ),
        (&escaped, &format!(".{RESERVED}")),
    ] {
        let fields = format!(r#"{{"f": {value}}}"#);
        let write = format!(r#""collection":"maps","op":"patch","key":"m","patch":{fields}"#);
        let batch = format!(r#"{{"writes": [{{{write}}}]}}"#);
        let id = Uuid::now_v7();
        let merge = format!(r#"{{"now": 1, "edits": [{{"id": "{id}", "at": 1, {write}}}]}}"#);
        for (method, path, body, field) in [
            (Method::PUT, "/v1/maps/m", &fields, "f"),
            (Method::PATCH, "/v1/maps/m", &fields, "f"),
            (Method::POST, "/v1/batch", &batch, "writes[0].patch.f"),
            (Method::POST, "/v1/merge", &merge, "edits[0].patch.f"),
        ] {
            let response = request(&node, method, path, &**body).await;
            expect_problem(response, 422, Some(&format!("{field}{inner}"))).await;
        }

        let head = r#"{"grapevine_dump":1,"id":"x"}"#;
        let end = r#"{"end":{"map":1}}"#;
        let line = format!(r#"{{"map": {{"key": "m", "fields": {fields}}}}}"#);
        fs::write(&file, format!("{head}\n{line}\n{end}\n"))?;
        for output in [
            run_on(&url, &["map", "patch", "m", &fields]),
            run_with_input(&url, &["batch", "-"], batch.as_bytes()),
            run_on(&url, &["load", text(&file)]),
        ] {
            let message = error_message(&output);
            assert!(message.contains(&format!("f{inner} is a")), "{message}");
        }
    }
    let response = request(&node, Method::PUT, "/v1/maps/m", r#"{"f": 1e400}"#).await;
    expect(response, 400).await;
    let patch = Map::from_iter([("f".to_owned(), json!([{RESERVED: "1"}]))]);
    assert!(
        node.handle()
            .maps()
            .patch("m", &patch, &Condition::None)
            .await
            .is_err()
    );
    let reply = redis(&node, &[b"HSET", b"m", RESERVED.as_bytes(), b"1"]).await;
    assert!(reply.contains("reserved name"), "{reply}");
    assert_eq!(node.handle().maps().get("m").await?, None);

    for (name, value, field) in [
        ("encoding", "hex", "encoding"),
        ("encoding", "base64", "body"),
        ("channel", "other", "channel"),
    ] {
        let message = json!({"author": "ada", "body": "?", name: value});
        let response = request(&node, Method::POST, MESSAGES, message.to_string()).await;
        expect_problem(response, 422, Some(field)).await;
    }
    node.shutdown().await;
    Ok(())
}
