//! The nodes of one test, with their directories, their clock and their network.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use grapevine_cluster::MemberList;
use grapevine_config::NodeConfig;

use super::{
    builder::{self, Kind, NodeBuilder, Shared},
    memory::MemoryNetwork,
    node::{TestNode, all_equal},
};

/// The store of the first node of [`Kind::Manual`] is this far ahead of the others.
const CLOCK_SKEW: Duration = Duration::from_secs(30);

/// Starts nodes of one kind. Their files are deleted with the test.
pub struct TestCluster {
    /// The nodes of [`Self::with_nodes`]. A node from [`Self::start`] belongs to the test.
    pub nodes: Vec<TestNode>,
    kind: Kind,
    shared: Shared,
}

impl TestCluster {
    /// Returns an empty cluster for full nodes.
    pub fn new() -> Self {
        Self::with_kind(Kind::Full)
    }

    pub fn with_kind(kind: Kind) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let shared = Shared {
            directory: Some(Arc::new(directory)),
            ..Shared::default()
        };
        Self {
            nodes: Vec::new(),
            kind,
            shared,
        }
    }

    /// Starts a node for each name, and introduces them to each other.
    pub async fn with_nodes(kind: Kind, names: &[&str]) -> Self {
        let mut cluster = Self::with_kind(kind);
        for name in names {
            let seed = cluster.nodes.first().filter(|_| kind == Kind::Full);
            let node = cluster.start(name, seed.as_slice()).await;
            cluster.nodes.push(node);
        }
        match kind {
            Kind::Full | Kind::Api => {}
            Kind::InMemory => {
                for node in &cluster.nodes {
                    let others = names.iter().copied().filter(|name| *name != node.name());
                    node.knows(&others.collect::<Vec<_>>());
                }
            }
            Kind::Manual => cluster.sync().await,
        }
        cluster
    }

    /// Starts the node `name`, with its old data if it ran before. Only full nodes have seeds.
    pub fn start(&self, name: &str, seeds: &[&TestNode]) -> NodeBuilder {
        let node = NodeBuilder::new(self.kind, self.config(name, seeds), self.shared.clone());
        let is_first = self.nodes.first().is_none_or(|first| first.name() == name);
        if self.kind == Kind::Manual && is_first {
            node.store_clock.advance(CLOCK_SKEW);
        }
        node
    }

    /// Returns the configuration that [`Self::start`] uses. Change it for [`TestNode::start`].
    pub fn config(&self, name: &str, seeds: &[&TestNode]) -> NodeConfig {
        let mut config = builder::config(self.path(), name);
        let seeds = seeds.iter().map(|seed| seed.peer_addr().to_string());
        config.seeds = seeds.collect();
        config
    }

    pub fn path(&self) -> &Path {
        self.shared.directory.as_ref().expect("it has one").path()
    }

    pub fn data(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    /// Moves the clock for TTLs and for the age of checkpoints.
    pub fn advance_clock(&self, by: Duration) {
        self.shared.clock.advance(by);
    }

    /// Waits until all nodes hold the same data.
    pub async fn settle(&self) {
        all_equal(&self.nodes.iter().collect::<Vec<_>>()).await;
    }
}

/// For [`Kind::InMemory`].
impl TestCluster {
    /// Returns the network without its cuts.
    pub fn network(&self) -> MemoryNetwork {
        self.shared.network.memory.clone()
    }

    /// Closes the connections between two nodes. They can dial again at once.
    pub fn disconnect(&self, one: &TestNode, other: &TestNode) {
        self.shared.network.disconnect(one.name(), other.name());
    }

    /// Cuts the link between two nodes until [`Self::heal`].
    pub fn cut(&self, one: usize, other: usize) {
        let network = &self.shared.network;
        network.cut(self.nodes[one].name(), self.nodes[other].name());
    }

    /// Cuts a node off from all others.
    pub fn isolate(&self, one: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != one) {
            self.cut(one, other);
        }
    }

    /// Removes every cut.
    pub fn heal(&self) {
        self.shared.network.heal();
    }
}

/// For [`Kind::Manual`].
impl TestCluster {
    pub async fn restart(&mut self, index: usize) {
        let store = &self.nodes[index].store;
        let ended = store.replica().expect("the node has written");
        store.close().await;
        self.nodes[index] = self.start(self.nodes[index].name(), &[]).await;
        let members = MemberList::new(self.nodes[index].store.clone());
        members.remove(ended).await.expect("the store writes");
    }

    /// Gives every node all writes.
    pub async fn sync(&self) {
        for node in &self.nodes {
            for other in &self.nodes {
                node.pull(other).await;
            }
        }
    }

    /// Does what a healthy cluster does in `duration` without clients.
    pub async fn pause(&self, duration: Duration) {
        self.sync().await;
        for node in &self.nodes {
            node.checkpoint().await;
        }
        self.sync().await;
        self.advance_clock(duration);
        let pruned = self.nodes[0]
            .service
            .local
            .checkpoints
            .prune(|_| true)
            .await;
        pruned.expect("the store writes");
        self.sync().await;
        for node in &self.nodes {
            node.collect_garbage().await;
        }
    }
}
