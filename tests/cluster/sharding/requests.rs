//! Requests through a node that has no partition.

use std::{convert::Infallible, net::SocketAddr, sync::mpsc};

use grapevine_model::{Collection, EntityId};
use grapevine_store::WriteMode;
use reqwest::{Method, Response};
use serde_json::{Value, json};

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, close, url},
    redis::RedisClient,
    responses::{expect, expect_problem},
    shards::apply,
    wait::eventually,
};

/// A gateway that also serves Redis clients, and three replicas.
struct Cluster {
    gateway: TestNode,
    replicas: Vec<TestNode>,
    http: NodeClient,
    site: TestCluster,
}

impl Cluster {
    async fn start(copies: u8) -> Self {
        let site = TestCluster::new();
        let gateway = start_with_redis(&site, "gateway").await;
        let mut replicas = Vec::new();
        for name in ["a", "b", "c"] {
            replicas.push(site.start(name, &[&gateway]).await);
        }
        apply(&replicas.iter().collect::<Vec<_>>(), &[&gateway], copies).await;
        Self {
            http: NodeClient::new(url(&gateway)),
            gateway,
            replicas,
            site,
        }
    }

    async fn close(mut self) {
        self.replicas.push(self.gateway);
        close(self.replicas).await;
    }
}

async fn start_with_redis(site: &TestCluster, name: &str) -> TestNode {
    let mut config = site.config(name, &[]);
    config.redis = Some(SocketAddr::from(([127, 0, 0, 1], 0)));
    TestNode::start(config).await
}

async fn redis(node: &TestNode) -> RedisClient {
    RedisClient::connect(node.redis_addr().expect("it serves Redis clients")).await
}

/// Returns a key whose primary is the replica with this index.
fn key_on(replica: usize) -> String {
    let is_on = |key: &String| {
        let id = EntityId::new(Collection::Kv, key).expect("a valid key");
        id.partition().index() % 3 == replica
    };
    let key = (0..1_000).map(|number| format!("key{number}")).find(is_on);
    key.expect("some key is on each replica")
}

async fn send(client: &NodeClient, method: Method, path: &str, body: &Value) -> Response {
    let body = (!body.is_null()).then(|| ("application/json", body.to_string().into_bytes()));
    let response = client.send(method, path, body).await;
    response.expect("the node responds")
}

async fn batch(client: &NodeClient, writes: Vec<Value>) -> Vec<Value> {
    let response = send(
        client,
        Method::POST,
        "/v1/batch",
        &json!({"writes": writes}),
    )
    .await;
    let results = expect(response, 200).await["results"].take();
    let statuses = results.as_array().expect("a list").iter();
    statuses.map(|result| result["status"].clone()).collect()
}

async fn metric(client: &NodeClient, name: &str) -> u64 {
    let text = client.bytes(Method::GET, "/metrics", None).await;
    let text = String::from_utf8(text.expect("the node has metrics")).expect("a text");
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value
        .and_then(|text| text.trim().parse().ok())
        .expect("a count")
}

/// Stores data that is spread unevenly: one replica has long runs of keys, and large values.
async fn fill(node: &TestNode) {
    let client = NodeClient::new(url(node));
    let mut writes = Vec::new();
    for number in 0..300 {
        let contact = json!({
            "name": format!("{} Berg{}", ["Ada", "Åke", "Zoe"][number % 3], number % 140),
            "groups": [format!("group {}", number % 2)],
        });
        let message = json!({"author": "ada", "body": number.to_string()});
        writes.extend([
            json!({"collection": "contacts", "op": "put", "key": format!("c{number}"), "contact": contact}),
            json!({"collection": "counters", "op": "increment", "key": format!("{{one}}{number}")}),
            json!({"collection": "topics", "op": "post", "key": format!("t{}", number % 2), "message": message}),
        ]);
    }
    let statuses = batch(&client, writes).await;
    assert!(
        statuses.iter().all(|status| status.as_u64() < Some(300)),
        "{statuses:?}"
    );
    let mut redis = redis(node).await;
    for number in 0..200 {
        let commands = format!("INCR n{number}\r\nSADD s{number} a b\r\nSADD big {number}\r\n");
        redis.send(commands.as_bytes()).await;
    }
    for _ in 0..600 {
        assert!(redis.read_reply().await.starts_with(':'));
    }
    for number in 0..5 {
        let key = format!("n1%7Bbig%7D{number}");
        let value = "x".repeat(400_000);
        client.put_kv(&key, &value).await.expect("it is stored");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn every_list_has_the_items_of_a_node_without_a_layout_in_the_same_order() {
    let cluster = Cluster::start(2).await;
    let alone = start_with_redis(&cluster.site, "alone").await;
    tokio::join!(fill(&alone), fill(&cluster.gateway));
    let reference = NodeClient::new(url(&alone));
    for (path, field) in [
        ("kv?limit=1000", "key"),
        ("kv?limit=7&prefix=n1", "key"),
        ("counters?limit=170", "key"),
        ("sets?limit=150", "key"),
        ("sets/big/members?limit=1000", ""),
        ("topics?limit=1", "key"),
        ("topics/t1/messages?limit=1000", "body"),
        ("topics/t1/messages?limit=140&order=newest", "body"),
        ("contacts?limit=1000", "id"),
        ("contacts?limit=40&group=group%201&locale=sv", "id"),
        ("contacts?limit=25&q=berg1", "id"),
        ("contacts?limit=25&q=ada%20b", "id"),
    ] {
        let list = async |client: &NodeClient| {
            let items = client.whole_list(&format!("/v1/{path}")).await;
            let pick = |item: Value| item.get(field).cloned().unwrap_or(item);
            items.expect(path).into_iter().map(pick).collect::<Vec<_>>()
        };
        let expected = list(&reference).await;
        assert!(expected.len() > 1, "{path}");
        assert_eq!(list(&cluster.http).await, expected, "{path}");
    }
    for command in [
        "KEYS *",
        "DBSIZE",
        "MGET n3 none n1 n2",
        "EXISTS n1 s1 x n1",
    ] {
        let expected = redis(&alone).await.request(command).await;
        assert_eq!(
            redis(&cluster.gateway).await.request(command).await,
            expected
        );
    }
    for path in ["/v1/contacts?limit=100", "/v1/contacts?limit=100&q=zoe"] {
        let before = metric(&cluster.http, "grapevine_read_rounds_total").await;
        cluster.http.get(path).await.expect("a page");
        let rounds = metric(&cluster.http, "grapevine_read_rounds_total").await - before;
        assert!((1..=4).contains(&rounds), "{path}: {rounds}");
    }
    alone.shutdown().await;
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_replica_only_the_requests_for_its_partitions_fail() {
    let mut cluster = Cluster::start(1).await;
    let http = &cluster.http;
    let lost = key_on(2);
    let available = key_on(0);
    cluster.replicas.remove(2).shutdown().await;
    for path in [&format!("/v1/kv/{lost}"), "/v1/kv", "/v1/contacts?q=ada"] {
        let response = send(http, Method::GET, path, &Value::Null).await;
        let problem = expect_problem(response, 503, None).await;
        assert_eq!(problem["type"], "urn:problem-type:grapevine:no-replica");
    }
    let count = |key| json!({"collection": "counters", "op": "increment", "key": key});
    let contact = json!({"name": "Ada", "groups": ["friends"]});
    let put = json!({"collection": "contacts", "op": "put", "key": available, "contact": contact});
    let statuses = batch(http, vec![count(&lost), count(&available), put]).await;
    assert_eq!(statuses, [503, 200, 201]);
    let merge = format!("/v1/contacts/{available}/merge/{lost}");
    expect_problem(
        send(http, Method::POST, &merge, &Value::Null).await,
        503,
        None,
    )
    .await;

    let now = cluster.gateway.service().local.now_ms();
    let edits = [&lost, &available].map(|key| {
        let id = uuid::Uuid::now_v7();
        json!({"id": id, "at": now, "collection": "kv", "key": key, "op": "put", "text": "x"})
    });
    let edits = json!({"now": now, "edits": edits});
    expect_problem(
        send(http, Method::POST, "/v1/merge", &edits).await,
        503,
        None,
    )
    .await;
    let stored = http.get_kv(&available).await.expect("its replica is up");
    assert_eq!(stored.as_deref(), Some("x"));

    let reply = redis(&cluster.gateway)
        .await
        .request(&format!("GET {lost}"))
        .await;
    assert!(reply.starts_with("-CLUSTERDOWN"), "{reply}");
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_without_a_response_goes_to_no_other_replica_and_the_next_one_does() {
    let mut cluster = Cluster::start(2).await;
    let http = &cluster.http;
    let key = key_on(0);
    let primary = cluster.replicas.remove(0);
    // The writer thread of the primary waits, so the increment stays in its queue.
    let (resume, resumed) = mpsc::channel::<()>();
    let (stalled, has_stalled) = tokio::sync::oneshot::channel();
    let store = primary.store().clone();
    let stalling = tokio::spawn(async move {
        let id = EntityId::new(Collection::Members, "stall").expect("a valid key");
        let write = store.write(WriteMode::Queued, id, move |_| {
            let _waits = (stalled.send(()), resumed.recv());
            Ok::<_, Infallible>((Vec::new(), ()))
        });
        write.await.is_ok()
    });
    has_stalled.await.expect("the writer thread runs the edit");
    let path = format!("/v1/counters/{key}/increment");
    let increment = async {
        let response = send(http, Method::POST, &path, &Value::Null).await;
        drop(resume);
        expect_problem(response, 503, None).await
    };
    let stop = async {
        let calls = NodeClient::new(url(&primary));
        eventually("the call on the primary", async || {
            (metric(&calls, "grapevine_forwarded_writes_total").await > 0).then_some(())
        })
        .await;
        primary.shutdown().await;
    };
    let (problem, ()) = tokio::join!(increment, stop);
    assert_eq!(problem["type"], "urn:problem-type:grapevine:timeout");
    stalling.await.expect("no panic");
    let counter = expect(send(http, Method::POST, &path, &Value::Null).await, 200).await;
    assert!(counter["value"].as_u64() <= Some(2), "{counter}");
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_needs_one_partition_and_other_commands_do_not() {
    let cluster = Cluster::start(1).await;
    let mut redis = redis(&cluster.gateway).await;
    let [a, b] = [0, 1].map(key_on);
    let mut transaction = async |keys: [&str; 2]| {
        redis.request("MULTI").await;
        for key in keys {
            assert_eq!(redis.request(&format!("INCR {key}")).await, "+QUEUED\r\n");
        }
        redis.request("EXEC").await
    };
    let refused = transaction([&a, &b]).await;
    assert!(refused.starts_with("-CROSSSLOT"), "{refused}");
    assert!(refused.contains("pipeline(transaction=False)"), "{refused}");
    assert_eq!(transaction(["{u}a", "{u}b"]).await, "*2\r\n:1\r\n:1\r\n");
    assert_eq!(redis.request(&format!("EXISTS {a} {b}")).await, ":0\r\n");
    assert_eq!(
        redis.request(&format!("MSET {a} 1 {b} 2 {a} 3")).await,
        "+OK\r\n"
    );
    for command in ["MSETNX", "SINTER", "SUNION", "SDIFF"] {
        let refused = redis.request(&format!("{command} {a} {a} {b} {b}")).await;
        assert!(refused.starts_with("-CROSSSLOT"), "{command}: {refused}");
    }
    for command in ["RENAME", "COPY", "SUNIONSTORE", &format!("SMOVE {b}")] {
        let refused = redis.request(&format!("{command} {a} {b}")).await;
        assert!(refused.starts_with("-CROSSSLOT"), "{command}: {refused}");
    }
    let values = redis.request(&format!("MGET {b} {a}")).await;
    assert_eq!(values, "*2\r\n$1\r\n2\r\n$1\r\n3\r\n");
    assert_eq!(redis.request(&format!("DEL {a} none {b}")).await, ":2\r\n");
    cluster.close().await;
}
