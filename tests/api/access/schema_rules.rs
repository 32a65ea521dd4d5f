//! A schema judges each way to change a map.

mod histories;

use reqwest::RequestBuilder;
use serde_json::{Value, json};
use uuid::Uuid;

use super::world::token_of;
use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    redis::RedisClient,
    responses::{expect, send},
};

const ORDER: &str = "/v1/maps/order1";
const NOTE: &str = "/v1/maps/note1";

/// A client of one node.
#[derive(Clone, Copy)]
struct Actor<'a> {
    node: &'a TestNode,
    token: &'a str,
}

impl Actor<'_> {
    fn request(self, method: &str, path: &str, body: &Value) -> RequestBuilder {
        let request = self.node.request(method, path).bearer_auth(self.token);
        if body.is_null() {
            request
        } else {
            request.json(body)
        }
    }

    async fn call(self, method: &str, path: &str, body: Value, status: u16) -> Value {
        expect(send(self.request(method, path, &body)).await, status).await
    }

    async fn get(self, path: &str) -> Value {
        self.call("GET", path, Value::Null, 200).await
    }

    /// Returns the item of a list, which has the version, the deadline and the conflicts.
    async fn entry(self, key: &str) -> Value {
        self.get(&format!("/v1/maps?prefix={key}")).await["items"][0].clone()
    }

    /// Sends offline edits that were made `age_ms` ago, and returns the first result.
    async fn merge(self, key: &str, age_ms: u64, mut edits: Value) -> Value {
        for edit in edits.as_array_mut().expect("a list") {
            edit["id"] = json!(Uuid::now_v7());
            edit["at"] = json!(0);
            edit["collection"] = json!("maps");
            edit["key"] = json!(key);
        }
        let body = json!({"now": age_ms, "edits": edits});
        self.call("POST", "/v1/merge", body, 200).await["results"][0].take()
    }
}

/// Stores the schemas. Returns the tokens of the office, which is an admin, and of two users.
async fn set_up(node: &TestNode) -> [String; 3] {
    let first = send(node.request("POST", "/v1/tokens/first")).await;
    let first = token_of(&expect(first, 201).await);
    let admin = Actor {
        node,
        token: &first,
    };
    let mut schema = json!({"additionalProperties": false, "properties": {
        "status": {"enum": ["open", "done"]},
        "hours": {"type": "integer", "maximum": 8},
        "site": {"properties": {"floor": {"type": "integer"}}},
        "creator": {"x-stamp": "creator"},
        "editor": {"x-stamp": "editor"},
    }});
    admin
        .call("PUT", "/v1/schemas/note", schema.clone(), 204)
        .await;
    schema["properties"]["approved"] = json!({"readOnly": true});
    admin
        .call("PUT", "/v1/schemas/task", schema.clone(), 204)
        .await;
    schema["required"] = json!(["status", "creator"]);
    admin.call("PUT", "/v1/schemas/order", schema, 204).await;
    let rights =
        ["note*", "order*", "task*"].map(|prefix| json!({"role": "write", "prefix": prefix}));
    let create = async |draft| token_of(&admin.call("POST", "/v1/tokens", draft, 201).await);
    [
        create(json!({"name": "office", "role": "admin"})).await,
        create(json!({"name": "ann", "rights": rights})).await,
        create(json!({"name": "bob", "rights": rights})).await,
    ]
}

fn actors<'a>(node: &'a TestNode, tokens: &'a [String; 3]) -> [Actor<'a>; 3] {
    tokens.each_ref().map(|token| Actor { node, token })
}

async fn start(cluster: &TestCluster) -> (TestNode, [String; 3]) {
    let mut config = cluster.config("alone", &[]);
    config.redis_allow_flush = true;
    config.redis = Some(([127, 0, 0, 1], 0).into());
    let node = TestNode::start(config).secret().await;
    let tokens = set_up(&node).await;
    (node, tokens)
}

async fn check_refusals([office, ann, _]: [Actor<'_>; 3]) {
    let order = json!({"status": "open", "hours": 8, "approved": 1});
    office.call("PUT", ORDER, order, 201).await;
    let before = ann.entry("order1").await;
    for (method, suffix, body, path) in [
        ("PUT", "", json!({"status": 42}), "/status"),
        ("PUT", "", json!({"hours": 1}), "/status"),
        (
            "PUT",
            "",
            json!({"status": "open", "approved": 2}),
            "/approved",
        ),
        ("PUT", "?ttl=1h", json!({"status": "open"}), ""),
        ("PUT", "0?initial_ttl=1h", json!({"status": "open"}), ""),
        ("PATCH", "?ttl=1h", json!({}), ""),
        (
            "PATCH",
            "",
            json!({"site": {"floor": "top"}}),
            "/site/floor",
        ),
        ("PATCH", "", json!({"a/b": 1}), "/a~1b"),
        ("PATCH", "", json!({"approved": null}), "/approved"),
        ("PATCH", "", json!({"status": 42}), "/status"),
        ("PATCH", "", json!({"creator": "ann"}), "/creator"),
        ("PATCH", "", json!({"status": null}), "/status"),
        ("DELETE", "", Value::Null, ""),
    ] {
        let problem = ann
            .call(method, &format!("{ORDER}{suffix}"), body, 422)
            .await;
        assert_eq!(problem["errors"][0]["path"], path, "{problem}");
    }
    for field in ["hours", "approved"] {
        let write =
            json!({"collection": "maps", "key": "order1", "op": "increment", "field": field});
        let batch = ann
            .call("POST", "/v1/batch", json!({"writes": [write]}), 200)
            .await;
        assert_eq!(
            batch["results"][0]["problem"]["errors"][0]["path"],
            format!("/{field}")
        );
    }
    let write = json!({"collection": "maps", "key": "order1", "op": "delete"});
    let batch = ann
        .call("POST", "/v1/batch", json!({"writes": [write]}), 200)
        .await;
    let problem = &batch["results"][0]["problem"];
    assert_eq!(
        problem["type"],
        "urn:problem-type:grapevine:schema-violation"
    );

    let patch = |patch| json!({"op": "patch", "patch": patch, "creates": [], "group": "g"});
    for (edits, path) in [
        // These values would only become conflicts.
        (json!([patch(json!({"status": 42}))]), "/status"),
        (json!([patch(json!({"status": {"a": 1}}))]), "/status"),
        (json!([patch(json!({"approved": 2}))]), "/approved"),
        (
            json!([patch(json!({"hours": 1})), patch(json!({"x": 1}))]),
            "/x",
        ),
        (json!([{"op": "delete", "version": before["version"]}]), ""),
    ] {
        let result = ann.merge("order1", 60_000, edits).await;
        assert_eq!(result["status"], "rejected", "{result}");
        assert_eq!(result["errors"][0]["path"], path, "{result}");
    }
    assert_eq!(ann.entry("order1").await, before);
}

#[tokio::test]
async fn each_way_to_break_a_schema_is_refused_with_its_path() {
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [office, ann, bob] = actors(&node, &tokens);
    check_refusals([office, ann, bob]).await;
    let metrics = send(office.request("GET", "/metrics", &Value::Null)).await;
    let metrics = metrics.text().await.expect("the response is text");
    assert!(metrics.contains("grapevine_schema_refusals_total 21\n"));

    let mut redis = RedisClient::connect(node.redis_addr().expect("it serves Redis")).await;
    redis.request(&format!("AUTH {}", ann.token)).await;
    assert_eq!(redis.request("HSET task1 status open").await, ":1\r\n");
    for command in [
        "HSET order1 status 42",
        "HSET order1 hours 1",
        "HSETNX task1 approved 1",
        "HDEL order1 approved",
        "HDEL task1 status",
        "HINCRBY order1 hours 1",
        "DEL order1",
        "SET order1 x",
        "EXPIRE order1 100",
        "RENAME task1 task2",
        "COPY order1 order2",
    ] {
        let reply = redis.request(command).await;
        assert!(reply.starts_with("-SCHEMA "), "{command}: {reply}");
    }
    for command in ["MULTI", "HSET task2 status open", "HSET order1 status 42"] {
        redis.request(command).await;
    }
    assert!(redis.request("EXEC").await.contains("/status"));
    assert_eq!(redis.request("EXISTS task2").await, ":0\r\n");
    // Redis would show such a key-value in place of the record.
    ann.call("PUT", "/v1/kv/order1", json!("x"), 409).await;
    assert_eq!(redis.request("COPY task1 order1 REPLACE").await, ":1\r\n");
    assert_eq!(
        redis.request("HSET order1 approved 1 status done").await,
        ":0\r\n"
    );
    let expected = json!({"status": "done", "approved": 1, "creator": "office", "editor": "ann"});
    assert_eq!(ann.get(ORDER).await, expected);
    assert!(redis.request("FLUSHDB").await.starts_with("-SCHEMA "));
    assert_eq!(ann.get(ORDER).await, expected);
    office.call("DELETE", ORDER, Value::Null, 204).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_judges_a_forwarded_write() {
    let cluster = TestCluster::new();
    let node = cluster.start("gateway", &[]).secret().sharded(1, 1).await;
    let tokens = set_up(&node).await;
    let actors = actors(&node, &tokens);
    actors[0].get("/v1/cluster/convergence?wait=30s").await;
    check_refusals(actors).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_users_put_keeps_the_read_only_fields_and_the_lifetime() {
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [office, ann, _] = actors(&node, &tokens);
    let order = json!({"status": "open", "hours": 1, "approved": false});
    let saved = office
        .call("PUT", &format!("{ORDER}?ttl=1h"), order, 201)
        .await;
    let deadline = ann.entry("order1").await["expires_at"].take();
    ann.call("PUT", ORDER, saved.clone(), 200).await;
    let result = ann.call("PUT", ORDER, json!({"status": "done"}), 200).await;
    let expected =
        json!({"status": "done", "approved": false, "creator": "office", "editor": "ann"});
    assert_eq!(result, expected);

    let version = ann.entry("order1").await["version"].take();
    office
        .call("PATCH", ORDER, json!({"approved": true}), 200)
        .await;
    let put = json!([{"op": "put", "fields": saved, "version": version}]);
    let result = ann.merge("order1", 0, put).await;
    assert!(
        result["status"] == "applied" && result["later"].is_null(),
        "{result}"
    );
    let entry = ann.entry("order1").await;
    assert_eq!(entry["fields"]["approved"], true);
    assert_eq!(entry["fields"]["hours"], 1);
    assert_eq!(entry["expires_at"], deadline);
    assert_eq!(entry["conflicts"], 0);
    node.shutdown().await;
}

#[tokio::test]
async fn stamps_name_the_creator_and_the_latest_editor() {
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [_, ann, bob] = actors(&node, &tokens);
    let forged = json!({"hours": 1, "creator": "eve", "editor": "eve"});
    ann.call("PUT", NOTE, forged.clone(), 201).await;
    let result = bob.call("PUT", NOTE, forged, 200).await;
    assert_eq!(
        result,
        json!({"hours": 1, "creator": "ann", "editor": "bob"})
    );
    let older = json!([{"op": "patch", "patch": {"hours": 2}}]);
    ann.merge("note1", 60_000, older).await;
    assert_eq!(ann.get(NOTE).await, result);
    assert_eq!(ann.entry("note1").await["conflicts"], 1);
    let backdated = json!([{"op": "patch", "patch": {"status": "done"}}]);
    ann.merge("note1", 60_000, backdated).await;
    assert_eq!(ann.get(NOTE).await["editor"], "ann");
    // Stamps alone are no record.
    ann.call("PATCH", NOTE, json!({"hours": null, "status": null}), 200)
        .await;
    ann.call("GET", NOTE, Value::Null, 404).await;
    let result = bob.call("PATCH", NOTE, json!({"hours": 1}), 201).await;
    assert_eq!(result["creator"], "bob");
    ann.call("DELETE", NOTE, Value::Null, 204).await;
    ann.call("GET", NOTE, Value::Null, 404).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_stamp_does_not_change_the_time_of_a_record() {
    const HOUR_MS: u64 = 3_600_000;
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [_, ann, bob] = actors(&node, &tokens);
    let updated_at = async |key| {
        let entry = ann.entry(key).await;
        humantime::parse_rfc3339(entry["updated_at"].as_str().expect("a text")).expect("a time")
    };
    ann.call("PUT", "/v1/maps/note2", json!({"hours": 1}), 201)
        .await;
    let now = updated_at("note2").await;
    for (actor, hours_ago, edit, editor) in [
        (ann, 5, json!({"op": "put", "fields": {"hours": 1}}), "ann"),
        (bob, 3, json!({"op": "patch", "patch": {"hours": 2}}), "bob"),
        (ann, 2, json!({"op": "put", "fields": {"hours": 3}}), "ann"),
    ] {
        actor
            .merge("note1", hours_ago * HOUR_MS, json!([edit]))
            .await;
        let age = now.duration_since(updated_at("note1").await);
        let hours = age.unwrap_or_default().as_secs_f64() / 3_600.0;
        assert_eq!(format!("{hours:.0}"), hours_ago.to_string());
        let record = ann.get(NOTE).await;
        assert_eq!([&record["creator"], &record["editor"]], ["ann", editor]);
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_loaded_invalid_record_is_corrected_step_by_step() {
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [office, ann, _] = actors(&node, &tokens);
    let fields = json!({"status": 42, "hours": 10, "site": {"floor": "top"}, "editor": "eve"});
    let item = json!({"collection": "maps", "key": "order1", "data": {"map": {"fields": fields}}});
    let body = json!({"items": [item]});
    ann.call("POST", "/v1/metadata", body.clone(), 403).await;
    office.call("POST", "/v1/metadata", body, 200).await;
    assert_eq!(ann.get(ORDER).await, fields);
    for (patch, status) in [
        (json!({"status": 42}), 422),
        (json!({"hours": 9}), 422),
        (json!({"site": {"room": 1}}), 200),
        (json!({"status": "open"}), 200),
    ] {
        ann.call("PATCH", ORDER, patch, status).await;
    }
    node.shutdown().await;
}

#[tokio::test]
async fn settling_a_conflict_is_judged_like_any_write() {
    let cluster = TestCluster::new();
    let (node, tokens) = start(&cluster).await;
    let [office, ann, _] = actors(&node, &tokens);
    let order = json!({"status": "open", "approved": true});
    office.call("PUT", ORDER, order, 201).await;
    let edits = json!([{"op": "patch", "patch": {"approved": false, "status": "done"}}]);
    office.merge("order1", 60_000, edits).await;
    let stricter = json!({"properties": {"status": {"const": "open"}}});
    office
        .call("PUT", "/v1/schemas/order1", stricter, 204)
        .await;
    let conflicts = ann.get(&format!("{ORDER}/conflicts")).await;
    for (actor, index, settlement, status) in [
        (ann, 0, "choose", 422),
        (ann, 0, "dismiss", 422),
        (office, 0, "choose", 200),
        (office, 1, "choose", 422),
        (ann, 1, "dismiss", 200),
    ] {
        let id = conflicts["items"][index]["id"].as_str().expect("an id");
        let path = format!("{ORDER}/conflicts/{id}/{settlement}");
        actor.call("POST", &path, Value::Null, status).await;
    }
    node.shutdown().await;
}

#[tokio::test]
async fn edits_that_arrive_before_their_record_are_judged_and_protected() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    let tokens = set_up(&cluster.nodes[0]).await;
    cluster.sync().await;
    let [_, _, bob] = actors(&cluster.nodes[0], &tokens);
    let [office, ann, _] = actors(&cluster.nodes[1], &tokens);
    bob.call("PUT", ORDER, json!({"status": "open"}), 201).await;
    let version = bob.entry("order1").await["version"].take();
    for (actor, patch, status) in [
        (office, json!({"approved": true}), "applied"),
        (ann, json!({"hours": 1}), "applied"),
        (ann, json!({"hours": 9}), "rejected"),
        (ann, json!({"status": null}), "rejected"),
    ] {
        let edits = json!([{"op": "patch", "patch": patch, "creates": [], "version": version}]);
        assert_eq!(actor.merge("order1", 0, edits).await["status"], status);
    }
    ann.call("PUT", ORDER, json!({"status": "done"}), 422).await;
    cluster.sync().await;
    let entry = ann.entry("order1").await;
    assert_eq!(entry["fields"]["approved"], true);
    assert_eq!(entry["fields"]["creator"], "bob");
    assert_eq!(entry["conflicts"], 0);
}

#[tokio::test]
async fn a_large_record_is_judged_and_stamped_like_a_small_one() {
    let (node, tokens) = start(&TestCluster::new()).await;
    let [office, ann, bob] = actors(&node, &tokens);
    let mut schema = json!({
        "required": ["status"],
        "properties": {
            "f0": {"type": "integer"},
            "status": {"enum": ["open", "done"]},
            "site": {"required": ["floor"], "properties": {"floor": {"type": "integer"}}},
            "approved": {"readOnly": true},
            "editor": {"x-stamp": "editor"},
        },
    });
    office
        .call("PUT", "/v1/schemas/note", schema.clone(), 204)
        .await;
    for (key, size) in [("note1", 1), ("note2", 300)] {
        let path = format!("/v1/maps/{key}");
        let mut record: Value = (0..size).map(|number| (format!("f{number}"), 1)).collect();
        record["status"] = json!("open");
        ann.call("PUT", &path, record, 201).await;
        for (actor, patch, error, editor) in [
            (bob, json!({"f0": "one"}), Some("/f0"), "ann"),
            (bob, json!({"status": null}), Some("/status"), "ann"),
            (
                bob,
                json!({"site": {"room": 1}}),
                Some("/site/floor"),
                "ann",
            ),
            (bob, json!({"approved": true}), Some("/approved"), "ann"),
            (bob, json!({"site": {"floor": 1}}), None, "bob"),
            (ann, json!({"site": {"room": 1}, "new": 2}), None, "ann"),
            (bob, json!({"new": null}), None, "bob"),
        ] {
            let version = actor.entry(key).await["version"].take();
            let edits = json!([{"op": "patch", "patch": patch, "version": version}]);
            let result = actor.merge(key, 0, edits).await;
            let status = if error.is_some() {
                "rejected"
            } else {
                "applied"
            };
            assert_eq!(result["status"], status, "{key} {patch}: {result}");
            if error.is_some() {
                let problem = actor.call("PATCH", &path, patch, 422).await;
                assert_eq!(problem["errors"][0]["path"].as_str(), error, "{key}");
            }
            assert_eq!(actor.get(&path).await["editor"], editor, "{key}");
        }
    }
    // This rule needs the fields that the write does not name.
    schema["maxProperties"] = json!(303);
    office.call("PUT", "/v1/schemas/note", schema, 204).await;
    ann.call("PATCH", "/v1/maps/note2", json!({"more": 1}), 422)
        .await;
    ann.call("PATCH", NOTE, json!({"more": 1}), 200).await;
    node.shutdown().await;
}
