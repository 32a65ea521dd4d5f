//! Nodes in the test's own process, on free ports of the loopback interface, and servers that never
//! answer.

use std::{
    convert::Infallible,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use grapevine_cluster::MemberStatus;
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::{CausalContext, Cell, FieldCell, FieldKey, Rank, Value};
use grapevine_crdt::raw::{Dot, Seq};
use grapevine_model::{Collection, EntityId, Root, SessionToken};
use grapevine_node::Node;
use grapevine_secret::{Secret, Secrets};
use grapevine_store::Store;
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    task::{JoinHandle, JoinSet},
};

use super::{ports::unused_address, wait::eventually};

/// The configuration of a node on free ports with its data in `parent/name`, joined through
/// `seeds`.
pub(crate) fn config(parent: &Path, name: &str, seeds: &[&Node]) -> NodeConfig {
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = NodeConfig::new(name, parent.join(name), free, free);
    let cluster = parent.file_name().expect("the value has a name");
    config.cluster = cluster
        .to_string_lossy()
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    config.seeds = seeds
        .iter()
        .map(|seed| seed.peer_addr().to_string())
        .collect();
    config
}

/// Starts a node that has a cluster secret.
pub(crate) async fn node(parent: &Path, name: &str, seeds: &[&Node]) -> Node {
    let mut config = config(parent, name, seeds);
    config.cluster_secrets = secrets();
    start(config).await
}

/// The cluster secret of these nodes. Tokens need one.
pub(crate) fn secrets() -> Secrets {
    Secrets::new(vec![Secret::from_bytes([7; 32])]).expect("one secret is allowed")
}

/// The name of the cluster of a node.
pub(crate) fn cluster_of(node: &Node) -> String {
    node.cluster().node().cluster
}

/// The base URL of a node.
pub(crate) fn url(node: &Node) -> String {
    format!("http://{}", node.http_addr())
}

/// Returns a URL at which no server listens.
pub(crate) fn nobody() -> String {
    format!("http://{}", unused_address())
}

/// A server that accepts requests and never answers. It closes the connection, or leaves it open if
/// `silent`.
#[derive(Debug)]
pub(crate) struct UnresponsiveServer {
    pub(crate) url: String,
    accepting: JoinHandle<()>,
}

impl UnresponsiveServer {
    pub(crate) async fn start(silent: bool) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("there is a free port");
        let url = format!(
            "http://{}",
            listener.local_addr().expect("the socket is bound")
        );
        let accepting = tokio::spawn(async move {
            let mut connections = Vec::new();
            while let Ok((mut connection, _)) = listener.accept().await {
                let mut request = [0; 4_096];
                let _read = connection.read(&mut request).await;
                if silent {
                    connections.push(connection);
                }
            }
        });
        Self { url, accepting }
    }
}

impl Drop for UnresponsiveServer {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

const FIELD: &str = "value";

/// A directory for each node, deleted with the test.
pub(crate) struct Site {
    directory: TempDir,
}

impl Site {
    pub(crate) fn new() -> Self {
        Self {
            directory: tempfile::tempdir().expect("a temporary directory"),
        }
    }

    pub(crate) fn data(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn config(&self, name: &str, seeds: &[&Node]) -> NodeConfig {
        config(self.directory.path(), name, seeds)
    }

    pub(crate) async fn start(&self, name: &str, seeds: &[&Node]) -> Node {
        start(self.config(name, seeds)).await
    }

    /// Starts a node that founds its cluster at once. So its first link does not change its digest.
    pub(crate) async fn start_founder(&self, name: &str) -> Node {
        let mut config = self.config(name, &[]);
        config.new_cluster = true;
        start(config).await
    }
}

pub(crate) async fn start(config: NodeConfig) -> Node {
    Node::start(config).await.expect("the node starts")
}

/// Stops the nodes, one after another.
pub(crate) async fn close(nodes: Vec<Node>) {
    for node in nodes {
        node.shutdown().await;
    }
}

pub(crate) async fn put(store: &Store, key: &str, value: &[u8]) {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let value = value.to_vec();
    store
        .write(id, move |edit| {
            let cell = Cell {
                rank: Rank::at(edit.time),
                dot: edit.dot,
                seen: CausalContext::default(),
                value: Value::Bytes(value),
            };
            let field = FieldKey::Register(FIELD.to_owned());
            Ok::<_, Infallible>((vec![FieldCell { field, cell }], ()))
        })
        .await
        .expect("the write is durable");
}

/// Makes many writes that share commits.
pub(crate) async fn put_many(store: &Store, keys: impl Iterator<Item = String>, value: &[u8]) {
    const WRITERS: usize = 256;
    let mut writers = JoinSet::new();
    for key in keys {
        if writers.len() >= WRITERS {
            writers
                .join_next()
                .await
                .expect("there are some")
                .expect("the node has written");
        }
        let store = store.clone();
        let value = value.to_vec();
        writers.spawn(async move { put(&store, &key, &value).await });
    }
    writers.join_all().await;
}

pub(crate) fn get(store: &Store, key: &str) -> Option<Vec<u8>> {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    let entity = store.snapshot().entity(&id).expect("it can be read")?;
    let field = entity.field(&FieldKey::Register(FIELD.to_owned()))?;
    field.winner().bytes().map(<[u8]>::to_vec)
}

pub(crate) fn root(node: &Node) -> Root {
    node.store().snapshot().state().root()
}

fn has_met_cluster(node: &Node) -> bool {
    node.store().snapshot().state().has_met_cluster()
}

/// Waits until all nodes hold the same data, and all or none have met their cluster.
pub(crate) async fn all_equal(nodes: &[&Node]) {
    eventually("equal roots", async || {
        let state = |node| (root(node), has_met_cluster(node));
        let first = state(nodes[0]);
        nodes.iter().all(|node| state(node) == first).then_some(())
    })
    .await;
}

/// Waits until `node` sees exactly `names`, all alive. Unless it is alone, it has met its cluster.
pub(crate) async fn sees_alive(node: &Node, names: &[&str]) -> Vec<MemberStatus> {
    eventually("members that are alive", async || {
        let members = node.cluster().members().await;
        let found: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        let all_alive = found == names && members.iter().all(|member| member.alive);
        (all_alive && (names.len() == 1 || has_met_cluster(node))).then_some(members)
    })
    .await
}

/// Returns a session token with a write to `key` that the node of `store` will never make.
pub(crate) fn invented_session(store: &Store, key: &str) -> String {
    let id = EntityId::new(Collection::Kv, key).expect("the key is valid");
    let dot = Dot::new(
        store.replica().expect("it has written"),
        Seq::new((1 << 31) - 1),
    );
    let mut token = SessionToken::default();
    token.insert(id.partition(), dot);
    token.to_text()
}
