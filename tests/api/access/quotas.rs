//! A user cannot store more than the quota of a prefix, and cannot use up the space for deletions.

mod groups;
mod idempotency_keys;

use std::{collections::BTreeMap, sync::Arc};

use grapevine_config::NodeConfig;
use grapevine_store::{WriteMode, scan_usage};
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use uuid::Uuid;

use super::world::token_of;
use crate::support::{
    nodes::{ShiftedClock, TestCluster, TestNode},
    redis::RedisClient,
    responses::{expect, send},
};

const KIB: usize = 1_024;

/// A node, and a user who can write under `ann/` and `team/`.
struct Site {
    node: TestNode,
    admin: String,
    user: String,
    _cluster: TestCluster,
}

impl Site {
    /// The quota is 1 MiB. The allowances are 512 KiB of deletions, and 2 MiB of records.
    async fn start() -> Self {
        Self::with_clock(Arc::default()).await
    }

    async fn with_clock(clock: Arc<ShiftedClock>) -> Self {
        let cluster = TestCluster::new();
        let config = NodeConfig {
            user_quota_mib: 1,
            remember_deletions_mib: 1,
            idempotency_keys_mib: 1,
            redis: Some(([127, 0, 0, 1], 0).into()),
            ..cluster.config("alone", &[])
        };
        Self::new(TestNode::start(config).clock(clock).secret().await, cluster).await
    }

    async fn new(node: TestNode, cluster: TestCluster) -> Self {
        let first = send(node.request("POST", "/v1/tokens/first")).await;
        let mut site = Self {
            node,
            admin: token_of(&expect(first, 201).await),
            user: String::new(),
            _cluster: cluster,
        };
        let rights = ["ann/", "team/"].map(|prefix| json!({"role": "write", "prefix": prefix}));
        site.user = site.token(json!({"rights": rights})).await;
        site
    }

    async fn token(&self, draft: Value) -> String {
        let created = send(self.as_admin("POST", "/v1/tokens").json(&draft)).await;
        token_of(&expect(created, 201).await)
    }

    fn as_admin(&self, method: &str, path: &str) -> RequestBuilder {
        self.node.request(method, path).bearer_auth(&self.admin)
    }

    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        self.node.request(method, path).bearer_auth(&self.user)
    }

    async fn set_quota(&self, prefix: &str, bytes: usize) {
        let body = json!({"prefix": prefix, "bytes": bytes});
        assert!(fits(self.as_admin("PUT", "/v1/admin/users/quota").json(&body)).await);
        assert!(fits(self.as_admin("GET", "/v1/cluster/convergence?wait=30s")).await);
    }

    async fn put(&self, key: &str, bytes: usize) -> bool {
        fits(
            self.request("PUT", &format!("/v1/kv/{key}"))
                .body("x".repeat(bytes)),
        )
        .await
    }

    /// Sends offline edits, and returns their statuses.
    async fn merge(&self, edits: &[Value]) -> Vec<Value> {
        let body = json!({"now": self.node.service().local.now_ms(), "edits": edits});
        let response = expect(
            send(self.request("POST", "/v1/merge").json(&body)).await,
            200,
        )
        .await;
        let results = response["results"].as_array().expect("a list");
        results
            .iter()
            .map(|result| result["status"].clone())
            .collect()
    }

    fn edit(&self, collection: &str, op: &str, key: &str) -> Value {
        let id = Uuid::now_v7().to_string();
        let at = self.node.service().local.now_ms();
        json!({"id": id, "at": at, "collection": collection, "op": op, "key": key})
    }

    fn remembered_bytes(&self) -> u64 {
        self.node.store().snapshot().state().remembered_bytes()
    }

    /// Compares the meter with a scan, and stops the node.
    async fn close(self) {
        let store = self.node.store();
        for prefix in ["ann/", "contacts:"] {
            let meter = store.usage_meter(prefix).await.expect("the store reads");
            // No clean-up can come between the two on the writer thread.
            let both = store.write_batch(WriteMode::Queued, move |batch| {
                (batch.usage(&meter), scan_usage(batch.rows(), prefix))
            });
            let (usage, expected) = both.await.expect("the store is open");
            assert_eq!(usage, expected.expect("the store reads"));
        }
        self.node.shutdown().await;
    }
}

/// Returns false if a quota refuses the request. Any other error fails the test.
async fn fits(request: RequestBuilder) -> bool {
    let response = send(request).await;
    if response.status().is_success() {
        return true;
    }
    let problem = expect(response, 403).await;
    assert_eq!(problem["type"], "urn:problem-type:grapevine:quota-exceeded");
    false
}

#[tokio::test]
async fn a_quota_counts_the_data_of_all_writers_and_a_deletion_frees_it() {
    let site = Site::start().await;
    let large = "x".repeat(600 * KIB);
    assert!(
        fits(
            site.as_admin("PUT", "/v1/maps/ann%2Fold")
                .json(&json!({"a": large}))
        )
        .await
    );
    assert!(!site.put("ann/new", 600 * KIB).await);
    expect(send(site.request("GET", "/v1/kv/ann/new")).await, 404).await;
    assert!(site.put("team/new", 700 * KIB).await);
    let report = expect(send(site.as_admin("GET", "/v1/admin/users")).await, 200).await;
    for (index, prefix, kib) in [(0, "team/", 700), (1, "ann/", 600)] {
        let row = &report["prefixes"][index];
        assert_eq!(row["prefix"], prefix);
        assert_eq!(row["bytes"].as_u64().map(|bytes| bytes / 1_024), Some(kib));
    }

    assert!(fits(site.request("DELETE", "/v1/maps/ann%2Fold")).await);
    assert!(site.put("ann/new", 600 * KIB).await);
    site.set_quota("ann/", 2_048 * KIB).await;
    assert!(site.put("ann/more", 600 * KIB).await);
    site.close().await;
}

#[tokio::test]
async fn a_full_prefix_refuses_each_addition_and_accepts_each_deletion() {
    let mut site = Site::start().await;
    // A quota that an admin has set also holds for a token without a limit.
    site.user = site.token(json!({"role": "write"})).await;
    let additions = [
        ("PUT", "/v1/kv/KEY", json!(1)),
        (
            "PUT",
            "/v1/maps/KEY",
            json!({"a": {"b": 1, "c": 2}, "d": 3}),
        ),
        ("PATCH", "/v1/sets/KEY", json!({"add": ["a", "b"]})),
        ("POST", "/v1/counters/KEY/increment", json!({"by": 2})),
        (
            "POST",
            "/v1/topics/KEY/messages",
            json!({"author": "a", "body": "b"}),
        ),
        ("PUT", "/v1/contacts/KEY", json!({"name": "Ann"})),
    ];
    for (key, expected) in [("x-old", true), ("x-new", false)] {
        for (method, path, body) in &additions {
            let request = site.request(method, &path.replace("KEY", key)).json(body);
            assert_eq!(fits(request).await, expected, "{path}");
        }
        site.set_quota("x-", 0).await;
    }
    assert_eq!(
        send(site.request("GET", "/v1/kv/x-old")).await.status(),
        200
    );
    for patch in [json!({"a": {"b": null}}), json!({"d": null})] {
        assert!(fits(site.request("PATCH", "/v1/maps/x-old").json(&patch)).await);
    }
    for collection in ["kv", "maps", "sets", "counters", "topics", "contacts"] {
        let path = format!("/v1/{collection}/x-old");
        assert!(fits(site.request("DELETE", &path)).await, "{path}");
    }
    site.close().await;
}

#[tokio::test]
async fn redis_commands_meet_the_quota_of_each_key_that_they_change() {
    let site = Site::start().await;
    site.set_quota("ann/", 2 * KIB).await;
    assert!(site.put("team/large", 4 * KIB).await);
    let mut redis = RedisClient::connect(site.node.redis_addr().expect("it serves Redis")).await;
    assert_eq!(
        redis.request(&format!("AUTH {}", site.user)).await,
        "+OK\r\n"
    );
    let large = "x".repeat(4 * KIB);
    for command in [
        "COPY team/large ann/a".to_owned(),
        "RENAME team/large ann/a".to_owned(),
        format!("MSET team/a 1 ann/a {large}"),
        format!("SADD ann/a {large}"),
    ] {
        let reply = redis.request(&command).await;
        assert!(reply.starts_with("-OOM"), "{reply}");
    }
    let pipeline = format!("SET ann/a 1\r\nSET ann/a 2\r\nSET ann/a {large}\r\n");
    redis.send(pipeline.as_bytes()).await;
    for expected in ["+OK", "+OK", "-OOM"] {
        assert!(redis.read_reply().await.starts_with(expected));
    }
    site.close().await;
}

async fn refused_edits_can_be_sent_again(site: Site) {
    site.set_quota("ann/", 4 * KIB).await;
    let edits = [
        ("ann/a", 3 * KIB),
        ("ann/b", 3 * KIB),
        ("ann/b", 1),
        ("ann/c", 1),
    ]
    .map(|(key, bytes)| {
        let mut edit = site.edit("kv", "put", key);
        edit["text"] = "x".repeat(bytes).into();
        edit
    });
    assert_eq!(
        site.merge(&edits).await,
        ["applied", "over_quota", "over_quota", "applied"]
    );
    assert_eq!(
        site.merge(&edits[..2]).await,
        ["already_there", "over_quota"]
    );
    site.set_quota("ann/", 8 * KIB).await;
    assert_eq!(site.merge(&edits[1..3]).await, ["applied", "applied"]);
    site.close().await;
}

#[tokio::test]
async fn an_offline_edit_over_the_quota_leaves_no_marker_and_is_not_overtaken() {
    refused_edits_can_be_sent_again(Site::start().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_checks_the_quota_of_forwarded_writes() {
    let cluster = TestCluster::new();
    let gateway = cluster.start("gateway", &[]).secret().sharded(1, 1).await;
    refused_edits_can_be_sent_again(Site::new(gateway, cluster).await).await;
}

#[tokio::test]
async fn a_prefix_with_too_many_deletions_accepts_only_deletions_and_stops_growing() {
    let site = Site::start().await;
    let key = |number: usize| format!("ann/{number:01000}");
    assert!(site.put("ann/stored", 1).await);
    let set = site.request("PUT", "/v1/sets/ann%2Fset?ttl=3600");
    assert!(fits(set.json(&json!({"members": ["a"]}))).await);
    let absent: Vec<_> = (0..350)
        .map(|number| site.edit("kv", "delete", &key(number)))
        .collect();
    assert!(!site.merge(&absent).await.contains(&json!("over_quota")));
    let bytes = site.remembered_bytes();
    assert!(bytes < 2_060 * 1_024, "{bytes}");
    for key in [key(0), key(350)] {
        assert!(fits(site.request("DELETE", &format!("/v1/kv/{key}"))).await);
        assert_ne!(
            site.merge(&[site.edit("kv", "delete", &key)]).await,
            ["over_quota"]
        );
    }
    assert_eq!(site.remembered_bytes(), bytes);
    assert!(fits(site.request("DELETE", "/v1/sets/ann%2Fset")).await);
    assert!(fits(site.request("DELETE", "/v1/kv/ann/stored")).await);
    expect(send(site.request("GET", "/v1/kv/ann/stored")).await, 404).await;

    assert!(!site.put("ann/a", 1).await);
    assert!(site.put("team/a", 1).await);
    site.set_quota("ann/", 4_096 * KIB).await;
    assert!(site.put("ann/a", 1).await);
    site.close().await;
}

#[tokio::test]
async fn removed_fields_count_with_their_names() {
    let site = Site::start().await;
    let patch = |first: usize, value: Value| {
        let fields = (first..first + 900).map(|number| (format!("{number:0280}"), value.clone()));
        let request = site.request("PATCH", "/v1/maps/ann%2Frecord");
        fits(request.json(&fields.collect::<Value>()))
    };
    for first in [0, 1_000] {
        assert!(patch(first, json!(1)).await);
        assert!(patch(first, Value::Null).await);
    }
    assert!(site.remembered_bytes() > 2 * 900 * 280);
    assert!(!patch(2_000, json!(1)).await);
    site.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_prefix_with_too_many_idempotency_keys_refuses_only_further_ones() {
    let site = Site::start().await;
    let key = format!("ann/{}", "x".repeat(1_000));
    let last_status = async |key: &str| {
        let counts: Vec<_> = (0..100)
            .map(|_| site.edit("counters", "increment", key))
            .collect();
        site.merge(&counts).await.remove(99)
    };
    for _ in 0..14 {
        assert_eq!(last_status(&key).await, "applied");
    }
    assert_eq!(last_status(&key).await, "over_quota");
    assert_eq!(last_status("ann/short").await, "over_quota");
    let service = site.node.service();
    let round = service
        .idempotency
        .round(site.node.store(), BTreeMap::new(), 0);
    round.await.expect("the store is open");
    let keyed = |path: &str| site.request("POST", path).header("idempotency-key", "1");
    assert!(!fits(keyed("/v1/counters/ann%2Fshort/increment")).await);
    assert!(fits(keyed("/v1/counters/team%2Fshort/increment")).await);
    let write = json!({"collection": "counters", "op": "increment", "key": "team/short"});
    assert!(fits(keyed("/v1/batch").json(&json!({"writes": [write]}))).await);
    assert!(site.put("ann/a", 1).await);
    site.close().await;
}

#[tokio::test]
async fn the_history_of_contacts_counts_for_the_allowance() {
    let mut site = Site::start().await;
    site.user = site
        .token(json!({"role": "write", "collection": "contacts"}))
        .await;
    let mut accepted = 0;
    // Each contact gets more versions than its history retains.
    for number in 0..250 {
        let request = site.request("PUT", &format!("/v1/contacts/c{}", number / 25));
        let contact = json!({"name": "Ann", "note": format!("{number:08000}")});
        if !fits(request.json(&contact)).await {
            break;
        }
        accepted += 1;
    }
    assert!((1..100).contains(&accepted), "{accepted}");
    assert!(
        fits(
            site.request("PATCH", "/v1/contacts/c0")
                .json(&json!({"note": null}))
        )
        .await
    );
    site.close().await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_busy_limited_token_forgets_its_own_oldest_keys_and_is_not_refused() {
    let site = Site::start().await;
    let key = format!("ann/{}", "x".repeat(1_000));
    let write = json!({"collection": "counters", "op": "increment", "key": key});
    let batch = json!({"writes": vec![write; 400]});
    let service = site.node.service();
    for number in 0..4 {
        let request = site.request("POST", "/v1/batch").json(&batch);
        assert!(fits(request.header("idempotency-key", number.to_string())).await);
        let round = service
            .idempotency
            .round(site.node.store(), BTreeMap::new(), 0);
        round.await.expect("the store is open");
    }
    let path = format!("/v1/counters/{}", key.replace('/', "%2F"));
    assert_eq!(
        expect(send(site.request("GET", &path)).await, 200).await["value"],
        1_600
    );
    site.close().await;
}
