//! The examples of `docs/reference/merging.md`, on two nodes that exchange data only when the test
//! says so.

use std::{sync::Arc, time::Duration};

use grapevine_model::{Collection, EntityId};
use grapevine_util::clock::WallClock as _;
use serde_json::{Value, json};

use crate::support::{
    client::http_client,
    nodes::{ShiftedClock, TestCluster, TestNode, close, pull, url},
    redis::RedisClient,
};

struct Pair {
    /// The two nodes. In a sharded run, they have no data, and three replicas of each follow.
    nodes: Vec<TestNode>,
    clock: Arc<ShiftedClock>,
    http: reqwest::Client,
    _site: TestCluster,
}

impl Pair {
    async fn start() -> Self {
        let site = TestCluster::new();
        let clock = Arc::new(ShiftedClock::default());
        let mut nodes = Vec::new();
        let mut replicas = Vec::new();
        for name in ["a", "b"] {
            let mut config = site.config(name, &[]);
            config.redis = Some(([127, 0, 0, 1], 0).into());
            config.max_clock_skew_ms = 3_600_000;
            // The replicas of a node have their data beside its own.
            config.data.push("gateway");
            let node = TestNode::start(config).clock(clock.clone());
            let mut node = node.shardable().await;
            replicas.append(&mut node.replicas);
            nodes.push(node);
        }
        nodes.extend(replicas);
        Self {
            nodes,
            clock,
            http: http_client(),
            _site: site,
        }
    }

    /// Runs a Redis command or an HTTP request, and returns the reply or the body.
    async fn run(&self, node: usize, command: &str) -> String {
        let node = &self.nodes[node];
        self.clock.advance(Duration::from_millis(2));
        match command.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["…"] => {
                self.clock.advance(Duration::from_secs(100));
                String::new()
            }
            [method, path, ref body @ ..] if path.starts_with('/') => {
                let request = self
                    .http
                    .request(method.parse().expect("a method"), url(node) + path);
                let request = request
                    .header("content-type", "application/json")
                    .body(body.concat());
                let response = request
                    .send()
                    .await
                    .and_then(reqwest::Response::error_for_status);
                response
                    .expect("the request succeeds")
                    .text()
                    .await
                    .expect("a body")
            }
            _ => {
                let mut client = RedisClient::connect(node.redis_addr().expect("a port")).await;
                let reply = client.request(command).await;
                assert!(!reply.starts_with('-'), "{command}: {reply}");
                reply.trim_end().to_owned()
            }
        }
    }

    /// Exchanges the partition of the key `k`. Returns the size of the deltas in bytes.
    async fn sync(&self) -> usize {
        let partition = EntityId::new(Collection::Kv, "k")
            .expect("a valid key")
            .partition();
        let [a, b] = [0, 1].map(|node| {
            let owner = self.nodes.get(2 + 3 * node + partition.index() % 3);
            owner.unwrap_or(&self.nodes[node]).store()
        });
        pull(a, b, |id| id == partition).await + pull(b, a, |id| id == partition).await
    }

    /// Returns the key `k`, as the tables write it.
    async fn result(&self, node: usize) -> String {
        let value = match &*self.run(node, "TYPE k").await {
            "+none" => return "absent".to_owned(),
            "+string" => self.run(node, "GET /v1/kv/k").await,
            "+hash" => self.run(node, "GET /v1/maps/k").await,
            _ => {
                let reply = self.run(node, "SMEMBERS k").await;
                json!(reply.lines().skip(2).step_by(2).collect::<Vec<_>>()).to_string()
            }
        };
        format!("`{value}`")
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_examples_in_the_documentation_are_true() {
    let rows = include_str!("../../../docs/reference/merging.md").lines();
    let rows: Vec<_> = rows
        .filter(|row| row.starts_with('|') && row.contains('`'))
        .collect();
    assert!(rows.len() >= 30);
    for row in rows {
        let pair = Pair::start().await;
        let started = std::time::Instant::now();
        let columns: Vec<&str> = row.split('|').skip(1).map(str::trim).collect();
        for (column, node) in [0, 0, 1].into_iter().enumerate() {
            for command in columns[column].split('`').skip(1).step_by(2) {
                pair.run(node, command).await;
            }
            if column != 1 {
                pair.sync().await;
            }
        }
        let (result, ttl) = columns[3].split_once(", TTL ").unwrap_or((columns[3], ""));
        let (result, conflict) = result.split_once(", conflict at ").unwrap_or((result, ""));
        for node in 0..2 {
            let conflicts: Value = pair
                .run(node, "GET /v1/conflicts")
                .await
                .parse()
                .expect("JSON");
            let path = (!conflict.is_empty()).then(|| conflict.split('/').collect::<Vec<_>>());
            assert_eq!(conflicts["items"][0]["path"], json!(path), "{row}");
            let keys = if result == "absent" { ":0" } else { ":1" };
            assert_eq!(pair.run(node, "DBSIZE").await, keys, "{row}");
            assert_eq!(pair.result(node).await, result, "{row}");
            let left = pair.run(node, "TTL k").await;
            match (ttl.parse::<u64>(), left[1..].parse::<u64>()) {
                (Ok(ttl), Ok(left)) => assert!(
                    ttl.abs_diff(left) <= started.elapsed().as_secs() + 1,
                    "{row}: {left}"
                ),
                (ttl, left) => assert_eq!(ttl.ok(), left.ok(), "{row}"),
            }
        }
        close(pair.nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_of_a_large_value_is_a_small_write() {
    let pair = Pair::start().await;
    let put = format!("PUT /v1/kv/k {}", "x".repeat(1 << 20));
    // The key remembers the deadlines of earlier values.
    for _ in 0..12 {
        pair.run(0, &put).await;
        assert!(pair.sync().await > 1 << 20);
        assert_eq!(pair.run(1, "EXPIRE k 900").await, ":1");
        let bytes = pair.sync().await;
        assert!(bytes < 800, "{bytes}");
    }
    close(pair.nodes).await;
}

/// The second node gets the edit before the increments that the client had read.
#[tokio::test(flavor = "multi_thread")]
async fn an_offline_put_cancels_only_the_increments_that_its_client_had_read() {
    for node in 0..2 {
        let pair = Pair::start().await;
        pair.run(0, "INCRBY k 40").await;
        let changes: Value = pair.run(0, "GET /v1/changes").await.parse().expect("JSON");
        let edit = json!({
            "id": uuid::Uuid::now_v7(), "at": pair.clock.unix_ms(), "collection": "kv", "key": "k",
            "op": "put", "text": "50", "version": changes["items"][0]["value"]["version"],
        });
        pair.run(0, "DECRBY k 3").await;
        let request = json!({"now": pair.clock.unix_ms(), "edits": [edit]});
        pair.run(node, &format!("POST /v1/merge {request}")).await;
        pair.sync().await;
        assert_eq!([pair.result(0).await, pair.result(1).await], ["`47`"; 2]);
        close(pair.nodes).await;
    }
}
