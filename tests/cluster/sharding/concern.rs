//! Write concern: a response waits until enough stores have the write.

use grapevine_client::{ClientOptions, ProblemKind, WriteConcern};
use grapevine_cluster::MemberList;
use grapevine_config::NodeConfig;
use grapevine_model::{Collection, EntityId};
use grapevine_util::clock::{SystemClock, WallClock as _};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, close, secrets, sees_alive, url},
    redis::RedisClient,
    responses::{expect, expect_problem, send, token},
    shards::apply,
    wait::{DEADLINE, eventually},
};

const HEADER: &str = "Grapevine-Write-Concern";
const CARD: &str = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:eve\r\nFN:Eve\r\nEND:VCARD\r\n";
const GROUP: &str = "BEGIN:VCARD\r\nVERSION:4.0\r\nUID:crew\r\nKIND:group\r\nFN:Crew\r\n\
                     MEMBER:eve\r\nEND:VCARD\r\n";
/// The timeout of a node on which writes must fail.
const SHORT_MS: u64 = 30;
/// The timeout of a node on which they must succeed.
const LONG_MS: u64 = 60_000;

fn config(site: &TestCluster, name: &str, seeds: &[&TestNode], timeout_ms: u64) -> NodeConfig {
    NodeConfig {
        cluster_secrets: secrets(),
        redis: Some(([127, 0, 0, 1], 0).into()),
        write_concern_timeout_ms: timeout_ms,
        ..site.config(name, seeds)
    }
}

/// Starts `ann` with `config`, and `bob` with a long timeout.
async fn pair(site: &TestCluster, config_of_ann: NodeConfig) -> (TestNode, TestNode) {
    let ann = TestNode::start(config_of_ann).await;
    let bob = TestNode::start(config(site, "bob", &[&ann], LONG_MS)).await;
    for node in [&ann, &bob] {
        sees_alive(node, &["ann", "bob"]).await;
        eventually("both entries of the member list", async || {
            let members = MemberList::new(node.store().clone()).members();
            (members.ok()?.len() == 2).then_some(())
        })
        .await;
        eventually("a node that has caught up", async || {
            node.cluster().catching_up().is_none().then_some(())
        })
        .await;
    }
    (ann, bob)
}

fn request(node: &TestNode, line: &str, concern: &str) -> RequestBuilder {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    let request = http_client().request(method, format!("{}{path}", url(node)));
    request.header(HEADER, concern)
}

fn has_key(node: &TestNode, key: &str) -> bool {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let entity = node.store().snapshot().entity(&id);
    entity.is_ok_and(|entity| entity.is_some())
}

/// Returns requests that write in every way. Each can be repeated.
fn all_writes(node: &TestNode, concern: &str, backup: &[u8]) -> Vec<RequestBuilder> {
    let plain = |line| request(node, line, concern);
    let json = |line, body: Value| plain(line).json(&body);
    let card = |line, text| plain(line).header("content-type", "text/vcard").body(text);
    let batch = json!({"writes": [{"collection": "kv", "op": "put", "key": "b", "text": "1"}]});
    let now = SystemClock.unix_ms();
    let edit = json!({
        "id": "01974c2e-8a00-7000-8000-00000000000a", "at": now,
        "collection": "kv", "op": "put", "key": "m", "text": "1",
    });
    vec![
        plain("PUT /v1/kv/k").body("1"),
        json("POST /v1/counters/c/increment", json!({"by": 5})).header("idempotency-key", "1"),
        json("POST /v1/batch", batch),
        json("POST /v1/merge", json!({"now": now, "edits": [edit]})),
        json("PUT /v1/sets/s", json!({"members": ["a"]})),
        json("PATCH /v1/sets/s", json!({"add": ["b"]})),
        plain("DELETE /v1/sets/s"),
        json("PATCH /v1/topics/t", json!({"retain_count": 5})),
        plain("DELETE /v1/topics/t"),
        card("POST /v1/contacts/import", CARD),
        card("PUT /dav/contacts/crew.vcf", GROUP),
        plain("DELETE /dav/contacts/crew.vcf"),
        json("PUT /v1/contacts/ada", json!({"name": "Ada"})),
        plain("DELETE /v1/contacts/ada"),
        json(
            "POST /v1/trash/restore",
            json!({"since": "2020-01-01T00:00:00Z"}),
        ),
        plain("POST /v1/recover").body(backup.to_vec()),
    ]
}

async fn backup_of(node: &TestNode) -> Vec<u8> {
    let response = send(request(node, "GET /v1/backup", "1")).await;
    response.bytes().await.expect("a backup").to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_and_its_retry_needs_the_second_store() {
    let site = TestCluster::new();
    let (ann, bob) = pair(&site, config(&site, "ann", &[], SHORT_MS)).await;
    let backup = backup_of(&ann).await;
    bob.shutdown().await;
    for write in all_writes(&ann, "2", &backup) {
        // The retry changes nothing, or finds nothing to delete.
        let retry = write.try_clone().expect("the body is in memory");
        for response in [send(write).await, send(retry).await] {
            let url = response.url().clone();
            assert_eq!(response.status(), 504, "{url}");
            let problem = expect_problem(response, 504, None).await;
            let counts = [&problem["confirmed"], &problem["required"]];
            assert_eq!(counts, [1, 2], "{url}");
        }
    }
    let counter = expect(send(request(&ann, "GET /v1/counters/c", "2")).await, 200).await;
    assert_eq!(counter["value"], 5, "the write is not undone");

    let bob = TestNode::start(config(&site, "bob", &[&ann], LONG_MS)).await;
    sees_alive(&bob, &["ann", "bob"]).await;
    let converged = bob.cluster().converged(DEADLINE).await;
    converged.expect("the nodes converge");
    for write in all_writes(&bob, "all", &backup) {
        let response = send(write).await;
        assert!(response.status().is_success(), "{response:?}");
    }
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_not_confirmed_returns_its_token_and_its_result() {
    let site = TestCluster::new();
    let (ann, bob) = pair(&site, config(&site, "ann", &[], SHORT_MS)).await;
    bob.shutdown().await;
    let create = request(&ann, "POST /v1/contacts", "majority").json(&json!({"name": "Ada"}));
    let response = send(create).await;
    let session = token(&response);
    let location = response.headers()["location"].clone();
    let problem = expect_problem(response, 504, None).await;
    assert_eq!(problem["result"]["status"], 201);
    assert_eq!(problem["result"]["value"]["name"], "Ada");

    let import = request(&ann, "POST /v1/contacts/import", "2").body(CARD);
    let lines = send(import.header("accept", "application/x-ndjson")).await;
    let lines = lines.text().await.expect("the lines arrive");
    assert!(lines.contains("grapevine:unconfirmed"), "{lines}");
    let metrics = send(request(&ann, "GET /metrics", "1")).await.text().await;
    let metrics = metrics.expect("the metrics arrive");
    assert!(metrics.contains("grapevine_write_concern_unconfirmed_total 2"));

    let bob = TestNode::start(config(&site, "bob", &[&ann], LONG_MS)).await;
    let line = format!("GET {}", location.to_str().expect("a path"));
    eventually("the write on the other node", async || {
        let read = request(&bob, &line, "1").header("grapevine-token", &session);
        let status = send(read).await.status();
        assert_ne!(status, 404, "the token names the write");
        status.is_success().then_some(())
    })
    .await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_concern_that_the_stores_cannot_meet_is_refused_before_the_write() {
    let site = TestCluster::new();
    let (ann, bob) = pair(&site, config(&site, "ann", &[], SHORT_MS)).await;
    // A restart makes a third incarnation, but no third store.
    bob.shutdown().await;
    let bob = TestNode::start(config(&site, "bob", &[&ann], LONG_MS)).await;
    let backup = backup_of(&ann).await;
    for write in all_writes(&ann, "3", &backup) {
        let response = send(write).await;
        if response.url().path().starts_with("/dav/") {
            assert_eq!(response.status(), 422);
            assert!(response.text().await.expect("XML").contains("replicas"));
            continue;
        }
        let problem = expect_problem(response, 422, Some(HEADER)).await;
        assert_eq!(problem["type"], ProblemKind::TooFewReplicas.urn());
    }
    for wrong in ["0", "most", ""] {
        let response = send(request(&ann, "PUT /v1/kv/k", wrong)).await;
        expect_problem(response, 400, Some(HEADER)).await;
    }
    let changes = expect(send(request(&ann, "GET /v1/changes", "1")).await, 200).await;
    assert_eq!(changes["items"], json!([]));
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_setting_applies_to_every_protocol_unless_a_client_names_its_own() {
    let site = TestCluster::new();
    let strict = NodeConfig {
        write_concern: WriteConcern::Majority,
        ..config(&site, "ann", &[], SHORT_MS)
    };
    let (ann, bob) = pair(&site, strict).await;
    bob.shutdown().await;

    let client = ClientOptions::default().node(&url(&ann));
    let client = client.and_then(ClientOptions::connect).expect("a client");
    let error = client.kv().delete("k").await.expect_err("bob is down");
    assert!(error.is(ProblemKind::Unconfirmed) && error.may_have_happened());
    assert!(client.token().is_some());
    let relaxed = client.with_write_concern(WriteConcern::ONE);
    relaxed.kv().delete("k").await.expect("one is enough");

    let error = ann
        .handle()
        .kv()
        .delete("k")
        .await
        .expect_err("bob is down");
    assert!(error.is(ProblemKind::Unconfirmed), "{error}");
    let relaxed = ann.handle().with_write_concern(WriteConcern::ONE);
    relaxed.kv().delete("k").await.expect("one is enough");

    let mut redis = RedisClient::connect(ann.redis_addr().expect("it serves Redis")).await;
    redis.send(b"SET k 1\r\nGET k\r\n").await;
    let reply = redis.read_reply().await;
    assert!(reply.starts_with("-UNCONFIRMED only 1 of 2"), "{reply}");
    assert_eq!(redis.read_reply().await, "$1\r\n1\r\n");
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_counts_the_further_replicas_that_have_all_writes_of_the_connection() {
    let site = TestCluster::new();
    let (ann, bob) = pair(&site, config(&site, "ann", &[], SHORT_MS)).await;
    let mut redis = RedisClient::connect(ann.redis_addr().expect("it serves Redis")).await;
    assert_eq!(redis.request("WAIT 1 0").await, ":1\r\n");
    redis.request("SET k 1").await;
    // No further replica can come, so it does not wait for one.
    assert_eq!(redis.request("WAIT 5 0").await, ":1\r\n");
    assert!(has_key(&bob, "k"));

    bob.shutdown().await;
    assert_eq!(redis.request("WAIT 1 0").await, ":1\r\n");
    redis.request("SET late 1").await;
    for _ in 0..2 {
        assert_eq!(redis.request("WAIT 1 20").await, ":0\r\n");
    }
    let bob = TestNode::start(config(&site, "bob", &[&ann], LONG_MS)).await;
    assert_eq!(redis.request("WAIT 1 0").await, ":1\r\n");
    assert!(has_key(&bob, "late"));
    assert_eq!(
        redis.request("WAIT 1 -1").await,
        "-ERR timeout is negative\r\n"
    );
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn with_a_layout_only_the_replicas_of_the_partition_count() {
    let site = TestCluster::new();
    let hasty = TestNode::start(config(&site, "hasty", &[], 1_000)).await;
    let mut nodes = Vec::new();
    for name in ["ann", "bob", "eve"] {
        nodes.push(TestNode::start(config(&site, name, &[&hasty], LONG_MS)).await);
    }
    apply(&nodes.iter().collect::<Vec<_>>(), &[&hasty], 2).await;
    // The owners of partition `n` are the nodes `n % 3` and `(n + 1) % 3`.
    let key_of = |primary: usize| {
        let id = |key: &String| EntityId::new(Collection::Kv, key).expect("a valid key");
        let mut keys = (0..).map(|number| format!("k{number}"));
        keys.find(|key| id(key).partition().index() % 3 == primary)
    };
    let [on_ann_and_bob, on_bob_and_eve] = [0, 1].map(|index| key_of(index).expect("there is one"));
    let put = |node, key: &str, concern| send(request(node, &format!("PUT /v1/kv/{key}"), concern));

    expect_problem(put(&hasty, &on_bob_and_eve, "3").await, 422, Some(HEADER)).await;
    expect(put(&nodes[0], &on_bob_and_eve, "all").await, 204).await;
    assert!(has_key(&nodes[1], &on_bob_and_eve) && has_key(&nodes[2], &on_bob_and_eve));

    nodes.remove(2).shutdown().await;
    let put = |node, key: &str, concern| send(request(node, &format!("PUT /v1/kv/{key}"), concern));
    expect(put(&nodes[0], &on_ann_and_bob, "2").await, 204).await;
    eventually("a refusal", async || {
        let status = put(&hasty, &on_bob_and_eve, "2").await.status();
        assert!(status.is_server_error(), "{status}");
        (status == 503).then_some(())
    })
    .await;
    let mut redis = RedisClient::connect(hasty.redis_addr().expect("it serves Redis")).await;
    redis.request(&format!("SET {on_ann_and_bob} 1")).await;
    assert_eq!(redis.request("WAIT 1 0").await, ":1\r\n");
    redis.request(&format!("SET {on_bob_and_eve} 1")).await;
    assert_eq!(redis.request("WAIT 1 200").await, ":0\r\n");
    nodes.push(hasty);
    close(nodes).await;
}
