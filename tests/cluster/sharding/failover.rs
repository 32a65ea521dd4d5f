//! A sharded cluster whose replicas stop and start, for the tests of positions and sessions.

use grapevine_cluster::ShardNode;
use grapevine_config::NodeConfig;
use grapevine_model::PartitionSet;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use crate::{
    clients::mirror::client::Endpoint,
    support::{
        client::http_client,
        nodes::{TestCluster, TestNode, secrets, url},
        responses::{send, token},
        shards::apply,
        wait::{eventually, until},
    },
};

/// The HTTP API of one node.
#[derive(Clone)]
pub(super) struct Api(reqwest::Client, String);

impl Endpoint for Api {
    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = method.parse().expect("a method");
        self.0.request(method, format!("{}{path}", self.1))
    }
}

impl Api {
    pub(super) fn new(node: &TestNode) -> Self {
        Self(http_client(), url(node))
    }

    pub(super) fn in_session(&self, session: &str, method: &str, path: &str) -> RequestBuilder {
        let request = self.request(method, path);
        match session {
            "" => request,
            _ => request.header("grapevine-token", session),
        }
    }

    /// Makes a write that may be repeated, and returns its session token.
    pub(super) async fn write(
        &self,
        session: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> String {
        let response = succeed(|| self.in_session(session, method, path).json(body)).await;
        token(&response)
    }

    pub(super) async fn read(&self, session: &str, path: &str) -> Value {
        let response = succeed(|| self.in_session(session, "GET", path)).await;
        response.json().await.expect("the response is JSON")
    }

    /// Writes `value` to so many keys that the session token must name a moment.
    pub(super) async fn write_many(&self, session: &str, value: &str) -> String {
        let put =
            |key| json!({"collection": "kv", "op": "put", "key": format!("k{key}"), "text": value});
        let batch = json!({ "writes": (0..MANY).map(put).collect::<Vec<_>>() });
        self.write(session, "POST", "/v1/batch", &batch).await
    }
}

/// The number of keys that [`Api::write_many`] writes.
pub(super) const MANY: usize = 200;

/// Repeats a request as long as it gets 503, as every client does. Then it must succeed.
pub(super) async fn succeed(request: impl Fn() -> RequestBuilder) -> reqwest::Response {
    let response = unless_unavailable(request).await;
    let status = response.status();
    assert!(status.is_success(), "{status}: {:?}", response.text().await);
    response
}

pub(super) async fn unless_unavailable(request: impl Fn() -> RequestBuilder) -> reqwest::Response {
    until("a response other than 503", async || {
        let response = send(request()).await;
        match response.status().as_u16() {
            503 => Err(response.text().await),
            _ => Ok(response),
        }
    })
    .await
}

pub(super) struct Cluster {
    pub(super) gateway: TestNode,
    replicas: Vec<Option<TestNode>>,
    site: TestCluster,
    adjust: fn(&mut NodeConfig),
    client: reqwest::Client,
}

impl Cluster {
    /// Starts a gateway and `count` replicas, with `copies` owners for each partition.
    pub(super) async fn start(count: usize, copies: u8) -> Self {
        let cluster = Self::without_layout(count, |_| {}).await;
        cluster
            .rebalance(&(0..count).collect::<Vec<_>>(), copies)
            .await;
        cluster
    }

    pub(super) async fn without_layout(count: usize, adjust: fn(&mut NodeConfig)) -> Self {
        let site = TestCluster::new();
        let mut cluster = Self {
            gateway: TestNode::start(config(&site, "gateway", &[], adjust)).await,
            replicas: (0..count).map(|_| None).collect(),
            site,
            adjust,
            client: reqwest::Client::builder()
                .no_proxy()
                .build()
                .expect("a client"),
        };
        for index in 0..count {
            cluster.replicas[index] = Some(cluster.start_node(&format!("shard{index}")).await);
        }
        cluster
    }

    pub(super) async fn start_node(&self, name: &str) -> TestNode {
        TestNode::start(config(&self.site, name, &[&self.gateway], self.adjust)).await
    }

    /// Moves all partitions to the replicas with these indexes.
    pub(super) async fn rebalance(&self, owners: &[usize], copies: u8) {
        let owners: Vec<&TestNode> = owners.iter().map(|index| self.replica(*index)).collect();
        let is_other = |node: &&TestNode| owners.iter().all(|owner| owner.name() != node.name());
        apply(
            &owners,
            &self.nodes().filter(is_other).collect::<Vec<_>>(),
            copies,
        )
        .await;
        eventually("a gateway without partitions", async || {
            let present = self.gateway.store().snapshot().state().present();
            (present == PartitionSet::SYSTEM).then_some(())
        })
        .await;
    }

    pub(super) fn replica(&self, index: usize) -> &TestNode {
        self.replicas[index].as_ref().expect("the replica runs")
    }

    /// Returns the gateway, and the replicas that run.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &TestNode> {
        std::iter::once(&self.gateway).chain(self.replicas.iter().flatten())
    }

    pub(super) fn api(&self, node: &TestNode) -> Api {
        Api(self.client.clone(), url(node))
    }

    pub(super) fn apis(&self) -> Vec<Api> {
        self.nodes().map(|node| self.api(node)).collect()
    }

    pub(super) async fn stop(&mut self, index: usize) {
        let node = self.replicas[index].take().expect("the replica runs");
        node.shutdown().await;
        self.wait_for_replica(index, |node| !node.is_up).await;
    }

    pub(super) async fn restart(&mut self, index: usize) {
        self.replicas[index] = Some(self.start_node(&format!("shard{index}")).await);
        let serves = |node: &ShardNode| node.is_up && !node.present.is_empty();
        self.wait_for_replica(index, serves).await;
    }

    /// Of two replicas, runs only the first during `write`, and then only the second.
    pub(super) async fn lose_writes<T>(&mut self, write: impl AsyncFnOnce(&Self) -> T) -> T {
        self.stop(1).await;
        let written = write(self).await;
        self.stop(0).await;
        self.restart(1).await;
        written
    }

    async fn wait_for_replica(&self, index: usize, is_ready: impl Fn(&ShardNode) -> bool) {
        let shards = self
            .gateway
            .cluster()
            .driver()
            .expect("a node has one")
            .shards();
        eventually("the replica in the map of the gateway", async || {
            let map = shards.borrow().clone()?;
            let mut nodes = map.nodes.values();
            nodes
                .any(|node| node.name == format!("shard{index}") && is_ready(node))
                .then_some(())
        })
        .await;
    }

    pub(super) async fn close(self) {
        self.gateway.shutdown().await;
        for node in self.replicas.into_iter().flatten() {
            node.shutdown().await;
        }
    }
}

fn config(
    site: &TestCluster,
    name: &str,
    seeds: &[&TestNode],
    adjust: fn(&mut NodeConfig),
) -> NodeConfig {
    let mut config = site.config(name, seeds);
    config.cluster_secrets = secrets();
    // Several tests expect 503, which comes after this time.
    config.token_wait_ms = 300;
    adjust(&mut config);
    config
}
