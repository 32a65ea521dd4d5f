//! A running node of any kind, and what tests do with it.

use std::{net::SocketAddr, ops::Deref, path::PathBuf, sync::Arc};

use futures_util::future::BoxFuture;
use grapevine_cluster::{MemberStatus, driver::Driver};
use grapevine_crdt::raw::{CausalContext, FieldCell, Seq, Timestamp, VersionVector};
use grapevine_lease::Leasing;
use grapevine_model::{Claim, EntityCells, EntityId, Op, PartitionId, Root};
use grapevine_node::Node;
use grapevine_service::Service;
use grapevine_store::{Store, Table, indexed};
use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::timeout;

use super::{
    fakes::{FakeCluster, ShiftedClock},
    http::HttpServer,
    store::{apply, pull},
};
use crate::{
    responses::{send, token},
    wait::{DEADLINE, eventually},
};

/// A node in the test's process. A full node also has all methods of [`Node`].
pub struct TestNode {
    pub(super) name: String,
    pub data: PathBuf,
    pub(super) store: Store,
    pub(super) service: Arc<Service>,
    pub(super) driver: Option<Driver>,
    pub leasing: Option<Leasing>,
    pub(super) http: Option<HttpServer>,
    pub(super) full: Option<Box<Node>>,
    /// The nodes that have the partitions, if this node was started as their gateway.
    pub replicas: Vec<Self>,
    /// The clock of the service, unless the test gave it another one.
    pub clock: Arc<ShiftedClock>,
    /// The cluster that the service sees, unless the node is full.
    pub view: Arc<FakeCluster>,
    pub(super) client: reqwest::Client,
    /// Keeps the files while the node runs, even if its cluster is dropped.
    pub(super) directory: Option<Arc<TempDir>>,
}

impl Deref for TestNode {
    type Target = Node;

    #[track_caller]
    fn deref(&self) -> &Node {
        self.full.as_ref().expect("the node is of `Kind::Full`")
    }
}

impl TestNode {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub fn service(&self) -> &Arc<Service> {
        &self.service
    }

    pub fn driver(&self) -> &Driver {
        let driver = self.driver.as_ref();
        driver.expect("the node is of `Kind::InMemory`")
    }

    pub fn http_addr(&self) -> SocketAddr {
        let http = self.http.as_ref();
        http.map_or_else(|| Node::http_addr(self), |http| http.address)
    }

    /// Begins an orderly shutdown of the HTTP server.
    pub fn begin_stop(&mut self) {
        self.http.as_mut().expect("the node is not full").stop = None;
    }

    /// Stops the node, and then its replicas.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if let Some(leasing) = self.leasing {
                leasing.shutdown().await;
            }
            if let Some(driver) = self.driver {
                driver.shutdown().await;
            }
            if let Some(http) = self.http {
                drop(http.stop);
                http.served.await.expect("serving ends without a panic");
            }
            match self.full {
                Some(node) => node.shutdown().await,
                None => self.store.close().await,
            }
            close(self.replicas).await;
            drop(self.directory);
        })
    }

    pub fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = method.parse().expect("a method");
        self.client.request(method, url(self) + path)
    }

    pub async fn get(&self, path: &str) -> Response {
        send(self.request("GET", path)).await
    }

    pub async fn delete(&self, path: &str) -> Response {
        send(self.request("DELETE", path)).await
    }

    pub async fn json(&self, method: &str, path: &str, body: &Value) -> Response {
        send(self.request(method, path).json(body)).await
    }

    /// Makes a write that must succeed, and returns its session token.
    pub async fn write(&self, method: &str, path: &str, body: &str) -> String {
        let response = send(self.request(method, path).body(body.to_owned())).await;
        assert!(response.status().is_success(), "{response:?}");
        token(&response)
    }

    /// Returns a `GET` for each node that has data.
    pub fn request_of_replicas(&self, path: &str) -> Vec<RequestBuilder> {
        if self.replicas.is_empty() {
            return vec![self.request("GET", path)];
        }
        let request = |node: &Self| node.request("GET", path);
        self.replicas.iter().map(request).collect()
    }

    /// Waits until `requests` requests are under way, not counting its own.
    pub async fn wait_for_requests(&self, requests: usize) {
        let under_way = format!("grapevine_http_requests_under_way {}\n", requests + 1);
        let arrived = async {
            loop {
                let metrics = self.get("/metrics").await.text().await;
                if metrics.expect("the response is text").contains(&under_way) {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        timeout(DEADLINE, arrived)
            .await
            .expect("the requests are under way in time");
    }

    /// Returns the store that has the entity `id`.
    pub fn store_of(&self, id: &EntityId) -> &Store {
        self.store_at(id.partition())
    }

    fn store_at(&self, partition: PartitionId) -> &Store {
        let primary = partition.index().checked_rem(self.replicas.len());
        primary.map_or(&self.store, |index| &self.replicas[index].store)
    }

    /// Returns the version vectors of the data of users. They change with every write.
    pub fn vectors(&self) -> Vec<VersionVector> {
        let vector = |partition| {
            let snapshot = self.store_at(partition).snapshot();
            snapshot.state().partition(partition).vector.clone()
        };
        PartitionId::user_partitions().map(vector).collect()
    }

    /// Writes `cells` as if a peer had sent them. They must be the first write of their replica to
    /// the partition.
    pub async fn arrives(&self, id: EntityId, cells: Vec<FieldCell>, announced: Timestamp) {
        let dot = cells[0].cell.dot;
        let store = self.store_of(&id);
        let op = Op {
            partition: id.partition(),
            entities: vec![EntityCells {
                id,
                fence: None,
                cells,
            }],
            claim: Claim::Advance {
                replica: dot.replica,
                after: Seq::ZERO,
                upto: dot.seq,
                needs: CausalContext::default(),
            },
        };
        apply(store, op, announced).await;
    }

    /// Sets the names that the driver dials.
    pub fn knows(&self, addresses: &[&str]) {
        let addresses = addresses.iter().map(|address| (*address).to_owned());
        self.driver()
            .topology
            .set_addresses(Vec::new(), addresses.collect());
    }

    /// Returns the number of peers that are up.
    pub async fn up(&self) -> usize {
        let reports = self.driver().peers.all().await;
        reports.iter().filter(|report| report.status.up).count()
    }

    /// Writes the checkpoint that is due, which would otherwise change the root digest later.
    pub async fn checkpoint(&self) {
        let published = self.service.local.checkpoints.publish().await;
        published.expect("the store writes");
    }

    /// Receives everything that `other` has.
    pub async fn pull(&self, other: &Self) {
        self.pull_partitions(other, |_| true).await;
    }

    pub async fn pull_partitions(&self, other: &Self, includes: impl Fn(PartitionId) -> bool) {
        pull(&self.store, &other.store, includes).await;
    }

    pub async fn apply(&self, op: Op, announced: Timestamp) {
        apply(&self.store, op, announced).await;
    }

    /// All nodes must have the writes of this node.
    pub(super) async fn collect_garbage(&self) {
        let snapshot = self.store.snapshot();
        let horizon = self.service.local.checkpoints.horizon();
        let horizon = horizon.expect("the store reads");
        for partition in PartitionId::all() {
            let vector = &snapshot.state().partition(partition).vector;
            for (table, stable) in [
                (Table::Garbage, vector.clone()),
                (Table::Remembered, horizon.cut.vector(partition).clone()),
            ] {
                if stable.is_empty() {
                    continue;
                }
                let ids = indexed(&*snapshot, table, partition, None, 1_000);
                let ids = ids.expect("the store reads");
                let claim = Claim::Collect { stable, ids };
                let op = Op {
                    partition,
                    entities: Vec::new(),
                    claim,
                };
                self.apply(op, snapshot.state().clock()).await;
            }
        }
    }
}

/// The name of the cluster of a node.
pub fn cluster_of(node: &TestNode) -> String {
    node.cluster().node().cluster
}

/// The base URL of a node.
pub fn url(node: &TestNode) -> String {
    format!("http://{}", node.http_addr())
}

/// Stops the nodes, one after another.
pub async fn close(nodes: Vec<TestNode>) {
    for node in nodes {
        node.shutdown().await;
    }
}

pub fn root(node: &TestNode) -> Root {
    node.store().snapshot().state().root()
}

fn has_met_cluster(node: &TestNode) -> bool {
    node.full.is_some() && node.store().snapshot().state().has_met_cluster()
}

/// Waits until all nodes hold the same data, and all or no full nodes have met their cluster.
pub async fn all_equal(nodes: &[&TestNode]) {
    eventually("equal roots", async || {
        let state = |node| (root(node), has_met_cluster(node));
        let first = state(nodes[0]);
        nodes.iter().all(|node| state(node) == first).then_some(())
    })
    .await;
}

/// Waits until `node` sees exactly `names`, all alive. Unless it is alone, it has met its cluster.
pub async fn sees_alive(node: &TestNode, names: &[&str]) -> Vec<MemberStatus> {
    eventually("members that are alive", async || {
        let members = node.cluster().members().await;
        let found: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        let all_alive = found == names && members.iter().all(|member| member.alive);
        (all_alive && (names.len() == 1 || has_met_cluster(node))).then_some(members)
    })
    .await
}
