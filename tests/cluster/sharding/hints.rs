//! Hinted handoff: writes that reach no replica wait on their coordinator.

use std::sync::Arc;

use grapevine_client::{
    Client, ClientError, ClientOptions, Condition, ContactBody, Hint, ProblemKind, WriteConcern,
};
use grapevine_config::NodeConfig;
use grapevine_model::PartitionId;
use grapevine_util::clock::{SystemClock, WallClock};
use serde_json::json;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, close, secrets, url},
    responses::{expect, send},
    shards::apply,
    wait::{DEADLINE, eventually, until},
};

fn config(site: &TestCluster, name: &str, seeds: &[&TestNode]) -> NodeConfig {
    NodeConfig {
        cluster_secrets: secrets(),
        ..site.config(name, seeds)
    }
}

/// Returns a client without a session that allows hints.
fn client(node: &TestNode) -> Client {
    let options = ClientOptions::default().session(false).rounds(1);
    let options = options.write_concern(WriteConcern::Any).node(&url(node));
    options.and_then(ClientOptions::connect).expect("a client")
}

/// Waits until `gateway` knows that `count` replicas are up.
pub(super) async fn sees_replicas(gateway: &TestNode, count: usize) {
    let shards = gateway.cluster().driver().expect("a node has one").shards();
    eventually("the live replicas", async || {
        let map = shards.borrow().clone()?;
        (map.replicas(PartitionId::new(0)).len() == count).then_some(())
    })
    .await;
}

/// Starts a gateway whose only replica is down.
async fn lonely_gateway() -> (TestNode, TestCluster) {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(1, 1).await;
    close(std::mem::take(&mut gateway.replicas)).await;
    sees_replicas(&gateway, 0).await;
    (gateway, site)
}

/// Starts a gateway whose two replicas are down. Only `shard0` has the writes of `write`.
async fn gateway_with_lagging_replica(write: impl AsyncFnOnce(&Client)) -> (TestNode, TestCluster) {
    let site = TestCluster::new();
    let mut gateway = site.start("gateway", &[]).secret().sharded(2, 2).await;
    gateway.replicas.remove(1).shutdown().await;
    sees_replicas(&gateway.replicas[0], 1).await;
    write(&client(&gateway.replicas[0])).await;
    close(std::mem::take(&mut gateway.replicas)).await;
    sees_replicas(&gateway, 0).await;
    (gateway, site)
}

async fn hints(node: &TestNode) -> Vec<Hint> {
    let hints = client(node).cluster().hints().take(100).await;
    hints.expect("the hints are listed")
}

async fn delivered(node: &TestNode) {
    until("the delivery of all hints", async || {
        let left = hints(node).await;
        left.is_empty().then_some(()).ok_or(left)
    })
    .await;
}

/// Waits until a replica has refused the first hint, and returns it.
async fn refused(node: &TestNode) -> Hint {
    eventually("a refusal", async || {
        let first = hints(node).await.into_iter().next();
        Some(first.expect("the hint stays")).filter(|hint| hint.refusal.is_some())
    })
    .await
}

async fn put(node: &TestNode, key: &str, value: &'static str) {
    let client = client(node);
    let put = client.kv().put(key, "text/plain", value).await;
    put.expect("the write is accepted");
}

async fn get(node: &TestNode, key: &str) -> Option<String> {
    let client = client(node);
    let value = until("a read", async || client.kv().get(key).await).await?;
    Some(String::from_utf8_lossy(&value.value.bytes).into_owned())
}

fn ada() -> ContactBody {
    ContactBody {
        name: Some("Ada".to_owned()),
        ..ContactBody::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_survive_a_restart_and_reach_the_replica_in_the_end() {
    let (gateway, site) = lonely_gateway().await;
    for value in ["first", "second"] {
        put(&gateway, "k", value).await;
    }
    put(&gateway, "gone", "soon").await;
    client(&gateway).kv().delete("gone").await.expect("a hint");
    let create = |node: &TestNode| {
        let request = http_client().post(format!("{}/v1/contacts", url(node)));
        let request = request.header("grapevine-write-concern", "any");
        send(request.header("idempotency-key", "ada").json(&ada()))
    };
    let hinted = expect(create(&gateway).await, 202).await;
    let id = hinted["key"].as_str().expect("the id of the contact");
    assert_eq!(expect(create(&gateway).await, 202).await["key"], id);
    let client = client(&gateway);
    let patch = json!({"name": "Ada Byron"});
    let patched = client.contacts().patch(id, &patch, &Condition::None).await;
    assert!(
        matches!(patched, Err(ClientError::Hinted(_))),
        "{patched:?}"
    );

    gateway.shutdown().await;
    let gateway = TestNode::start(config(&site, "gateway", &[])).await;
    let listed = hints(&gateway).await;
    let mut operations: Vec<&str> = listed.iter().map(|hint| &*hint.op).collect();
    operations.dedup();
    assert_eq!(operations, ["put", "delete", "create", "patch"]);
    let status = self::client(&gateway).cluster().status().await;
    let summary = status.expect("the status is read").hints;
    assert!(summary.count == 7 && summary.oldest_age_ms.is_some());

    let replica = TestNode::start(config(&site, "shard0", &[&gateway])).await;
    delivered(&gateway).await;
    assert_eq!(get(&replica, "k").await.as_deref(), Some("second"));
    assert_eq!(get(&replica, "gone").await, None);
    // The replica recognizes the idempotency key.
    let contact = expect(create(&replica).await, 201).await;
    assert_eq!([&contact["id"], &contact["name"]], [id, "Ada Byron"]);
    let conflicts = http_client().get(format!("{}/v1/conflicts", url(&replica)));
    let conflicts = expect(send(conflicts).await, 200).await;
    assert_eq!(conflicts["items"].as_array().map(Vec::len), Some(1));
    close(vec![gateway, replica]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_safe_writes_of_clients_that_ask_become_hints() {
    let (gateway, site) = lonely_gateway().await;
    let any = client(&gateway);
    let one = any.with_write_concern(WriteConcern::ONE);
    let none = &Condition::None;
    let text = "text/plain";
    let patch = async |patch| any.contacts().patch("ada", &patch, none).await.err();
    let errors = [
        one.kv().put("k", text, "1").await.err(),
        any.kv()
            .put_if("k", text, "1", &Condition::Absent)
            .await
            .err(),
        any.kv().put_for("k", text, "1", 60, none).await.err(),
        any.kv().add("k", 1).await.err(),
        any.counters().increment("c", 1).await.err(),
        any.contacts()
            .put("ada", &ada(), &Condition::Absent)
            .await
            .err(),
        any.contacts().delete("ada").await.err(),
        patch(json!({"title": null})).await,
        patch(json!({"phones": []})).await,
    ];
    for (index, error) in errors.into_iter().enumerate() {
        let error = error.expect("the write is refused");
        assert!(error.is(ProblemKind::NoReplica), "{index}: {error}");
    }
    assert_eq!(hints(&gateway).await, []);

    gateway.shutdown().await;
    let small = NodeConfig {
        hints_max_mib: 1,
        ..config(&site, "gateway", &[])
    };
    let gateway = TestNode::start(small).await;
    sees_replicas(&gateway, 0).await;
    let any = client(&gateway);
    let large = async || any.kv().put("k", text, vec![1; 600_000]).await;
    large().await.expect("it fits");
    assert!(
        large()
            .await
            .is_err_and(|error| error.is(ProblemKind::NoSpace))
    );
    let id = hints(&gateway).await.remove(0).id;
    any.cluster().drop_hint(&id).await.expect("it exists");
    let again = any.cluster().drop_hint(&id).await;
    assert!(again.is_err_and(|error| error.is_not_found()));
    large().await.expect("it fits again");
    gateway.shutdown().await;
}

/// Invariant 28.
#[tokio::test(flavor = "multi_thread")]
async fn a_hint_does_not_replace_a_later_value() {
    let (gateway, site) = lonely_gateway().await;
    put(&gateway, "k", "hinted").await;
    gateway.shutdown().await;
    let replica = TestNode::start(config(&site, "shard0", &[])).await;
    put(&replica, "k", "later").await;
    let gateway = TestNode::start(config(&site, "gateway", &[&replica])).await;
    delivered(&gateway).await;
    assert_eq!(get(&replica, "k").await.as_deref(), Some("later"));
    close(vec![gateway, replica]).await;
}

/// A clock that is 30 s ahead, which peers accept.
struct FastClock;

impl WallClock for FastClock {
    fn unix_ms(&self) -> u64 {
        SystemClock.unix_ms() + 30_000
    }
}

/// Invariant 28.
#[tokio::test(flavor = "multi_thread")]
async fn a_hint_replaces_an_earlier_write_that_a_fast_clock_has_stamped() {
    let site = TestCluster::new();
    let gateway = TestNode::start(config(&site, "gateway", &[])).await;
    let fast = TestNode::start(config(&site, "fast", &[&gateway]));
    let replica = fast.clock(Arc::new(FastClock)).await;
    apply(&[&replica], &[&gateway], 1).await;
    put(&gateway, "k", "earlier").await;
    replica.shutdown().await;
    sees_replicas(&gateway, 0).await;
    put(&gateway, "k", "hinted").await;
    let fast = TestNode::start(config(&site, "fast", &[&gateway]));
    let replica = fast.clock(Arc::new(FastClock)).await;
    delivered(&gateway).await;
    assert_eq!(get(&replica, "k").await.as_deref(), Some("hinted"));
    close(vec![gateway, replica]).await;
}

/// Invariants 28 and 30.
#[tokio::test(flavor = "multi_thread")]
async fn a_hint_that_is_older_than_the_remembered_deletions_is_refused_and_stays() {
    let (gateway, site) = lonely_gateway().await;
    put(&gateway, "k", "ancient").await;
    eventually("an old hint", async || {
        let status = client(&gateway).cluster().status().await.ok()?;
        (status.hints.oldest_age_ms? > 1_000).then_some(())
    })
    .await;
    gateway.shutdown().await;
    let forgetful = |name: &str, seeds: &[&TestNode]| NodeConfig {
        remember_deletions_s: 1,
        ..config(&site, name, seeds)
    };
    let gateway = TestNode::start(forgetful("gateway", &[])).await;
    let replica = TestNode::start(forgetful("shard0", &[&gateway])).await;
    let refusal = refused(&gateway).await.refusal;
    assert!(refusal.is_some_and(|reason| reason.starts_with("too_old")));
    assert_eq!(get(&replica, "k").await, None);
    let left = client(&gateway)
        .cluster()
        .leave(std::time::Duration::ZERO)
        .await;
    assert!(left.is_err_and(|error| error.to_string().contains("hints")));
    close(vec![gateway, replica]).await;
}

/// Invariant 29.
#[tokio::test(flavor = "multi_thread")]
async fn a_hinted_deletion_also_deletes_a_value_that_reaches_the_replica_later() {
    let (gateway, site) = gateway_with_lagging_replica(async |client| {
        for key in ["{k}", "{k}marker"] {
            client
                .kv()
                .put(key, "text/plain", "1")
                .await
                .expect("stored");
        }
    })
    .await;
    client(&gateway).kv().delete("{k}").await.expect("a hint");
    let lagging = TestNode::start(config(&site, "shard1", &[&gateway])).await;
    delivered(&gateway).await;
    let other = TestNode::start(config(&site, "shard0", &[&gateway])).await;
    eventually("the earlier writes", async || {
        get(&lagging, "{k}marker").await
    })
    .await;
    for node in [&lagging, &other] {
        let converged = node.cluster().converged(DEADLINE).await;
        converged.expect("both replicas have the same writes");
    }
    assert_eq!(get(&lagging, "{k}").await, None);
    close(vec![gateway, lagging, other]).await;
}

/// Invariant 30.
#[tokio::test(flavor = "multi_thread")]
async fn a_hint_that_a_lagging_replica_cannot_merge_is_sent_again() {
    let none = &Condition::None;
    let (gateway, site) = gateway_with_lagging_replica(async |client| {
        client
            .contacts()
            .put("ada", &ada(), none)
            .await
            .expect("stored");
    })
    .await;
    let client = client(&gateway);
    let patch = json!({"title": "Countess"});
    let patched = client.contacts().patch("ada", &patch, none).await;
    assert!(
        matches!(patched, Err(ClientError::Hinted(_))),
        "{patched:?}"
    );
    let lagging = TestNode::start(config(&site, "shard1", &[&gateway])).await;
    let refusal = refused(&gateway).await.refusal;
    assert!(refusal.is_some_and(|reason| reason.starts_with("gone")));
    let other = TestNode::start(config(&site, "shard0", &[&gateway])).await;
    delivered(&gateway).await;
    eventually("the hinted title", async || {
        let contact = client.contacts().get("ada").await.ok()?;
        contact.value.title.filter(|title| title == "Countess")
    })
    .await;
    close(vec![gateway, lagging, other]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hint_keeps_the_bytes_of_its_value() {
    let (gateway, site) = lonely_gateway().await;
    let client = client(&gateway);
    let bytes = &b"[123456789012345678901, 1.0]\xff\0"[..];
    let put = client.kv().put("k", "application/json", bytes).await;
    put.expect("the write is accepted");
    let replica = TestNode::start(config(&site, "shard0", &[&gateway])).await;
    delivered(&gateway).await;
    let stored = replica
        .handle()
        .kv()
        .get("k")
        .await
        .expect("the key is read");
    assert_eq!(stored.expect("a value").value.bytes, bytes);
    close(vec![gateway, replica]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hint_follows_the_writes_that_its_session_made_through_a_node_with_a_fast_clock() {
    let site = TestCluster::new();
    let fast = async |seeds: &[&TestNode]| {
        let node = TestNode::start(config(&site, "fast", seeds));
        node.clock(Arc::new(FastClock)).await
    };
    let put = |node: &TestNode, value| {
        let request = http_client()
            .put(format!("{}/v1/kv/k", url(node)))
            .body(value);
        request.header("grapevine-write-concern", "any")
    };
    let gateway = TestNode::start(config(&site, "gateway", &[])).await;
    let replica = fast(&[&gateway]).await;
    apply(&[&replica], &[&gateway], 1).await;
    gateway.shutdown().await;
    let session = send(put(&replica, "earlier")).await.headers()["grapevine-token"].clone();
    replica.shutdown().await;
    let gateway = TestNode::start(config(&site, "gateway", &[])).await;
    expect(
        send(put(&gateway, "hinted").header("grapevine-token", session)).await,
        202,
    )
    .await;
    let replica = fast(&[&gateway]).await;
    delivered(&gateway).await;
    assert_eq!(get(&replica, "k").await.as_deref(), Some("hinted"));
    close(vec![gateway, replica]).await;
}
