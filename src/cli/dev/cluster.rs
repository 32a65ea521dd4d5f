//! The nodes of `grapevine dev`, and what the controls do with them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, ensure};
use grapevine_api::{Member, RebalanceBody, Route};
use grapevine_cluster::transport::NetworkSwitch;
use grapevine_config::NodeConfig;
use grapevine_node::Node;
use serde::Serialize;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::options::{DevOptions, MAX_NODES};

/// How long the nodes get to find each other. Usually they need less than a second.
const JOIN_WAIT: Duration = Duration::from_secs(10);
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct DevCluster {
    pub(super) options: DevOptions,
    pub(super) nodes: Vec<DevNode>,
}

pub(super) struct DevNode {
    /// From the first start on, it has the real ports.
    pub(super) config: NodeConfig,
    /// The name of its seed.
    seed: Option<String>,
    pub(super) is_cut: watch::Sender<bool>,
    running: Option<Node>,
}

/// A node as the playground shows it. Its file `api.js` describes the fields.
#[derive(Default, Serialize)]
pub(super) struct DevNodeStatus {
    name: String,
    url: String,
    guest: bool,
    state: &'static str,
    seed: Option<String>,
    sharded: bool,
    version: u64,
    applied: u64,
    links: BTreeMap<String, u64>,
}

impl DevNodeStatus {
    fn guest(member: &Member) -> Self {
        Self {
            name: member.name.clone(),
            url: format!("http://{}", member.http),
            guest: true,
            state: "unreachable",
            ..Self::default()
        }
    }

    /// Adds what our node `observer` knows of this guest.
    fn add_view(&mut self, observer: &str, member: &Member) {
        if member.alive {
            self.state = "running";
            // An earlier incarnation may have had another address.
            self.url = format!("http://{}", member.http);
        }
        if member.route == Route::Direct {
            self.links.insert(observer.to_owned(), member.sent_bytes);
        }
        // We cannot look into its store. But it reports each change to its peers.
        self.version += member.received_bytes;
    }
}

impl DevCluster {
    /// Starts the next node. Its seed is the first node that it can reach.
    pub(super) async fn add(&mut self) -> anyhow::Result<()> {
        let index = u16::try_from(self.nodes.len())?;
        ensure!(index < MAX_NODES, "`dev` runs at most {MAX_NODES} nodes");
        let (mut config, _) = self.options.config(index)?;
        self.options.add_secret(&mut config)?;
        let seed = self
            .nodes
            .iter()
            .find(|node| node.connected().is_some())
            .or(self.nodes.first());
        config
            .seeds
            .extend(seed.map(|node| node.config.peer.to_string()));
        config.new_cluster = seed.is_none();
        let mut node = DevNode {
            config,
            seed: seed.map(|node| node.config.name.clone()),
            is_cut: watch::Sender::new(false),
            running: None,
        };
        node.start().await?;
        self.nodes.push(node);
        Ok(())
    }

    pub(super) fn find(&mut self, name: &str) -> anyhow::Result<&mut DevNode> {
        let count = self.nodes.len();
        let node = self.nodes.iter_mut().find(|node| node.config.name == name);
        node.with_context(|| format!("`dev` does not run {name}; it runs node-1 to node-{count}"))
    }

    /// Returns the nodes that run and are not cut off.
    pub(super) fn connected(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter_map(DevNode::connected)
    }

    /// Waits until these nodes see each other and have the same data, so that the next command of
    /// the user works.
    pub(super) async fn wait_until_joined(&self) {
        let joined = async {
            for node in self.connected() {
                while !self.sees_connected_nodes(node).await {
                    sleep(JOIN_POLL_INTERVAL).await;
                }
                let _late = node.handle().cluster().live_converged(JOIN_WAIT).await;
            }
        };
        if timeout(JOIN_WAIT, joined).await.is_err() {
            tracing::warn!("some nodes have not found each other yet");
        }
    }

    async fn sees_connected_nodes(&self, node: &Node) -> bool {
        let mut alive = node.cluster().members().await;
        alive.retain(|member| member.alive);
        self.connected()
            .all(|other| alive.iter().any(|member| member.name == other.name()))
    }

    /// Returns our own nodes, and then the *guests*: the members that run in other processes.
    pub(super) async fn status(&self) -> anyhow::Result<Vec<DevNodeStatus>> {
        let mut statuses = Vec::new();
        let mut guests = BTreeMap::new();
        for node in &self.nodes {
            let (status, members) = node.status().await?;
            for member in members.iter().filter(|member| !self.runs(&member.name)) {
                guests
                    .entry(member.name.clone())
                    .or_insert_with(|| DevNodeStatus::guest(member))
                    .add_view(&status.name, member);
            }
            statuses.push(status);
        }
        statuses.extend(guests.into_values());
        Ok(statuses)
    }

    fn runs(&self, name: &str) -> bool {
        self.nodes.iter().any(|node| node.config.name == name)
    }

    /// Spreads the data over all nodes, if the cluster has a layout or `replication_factor` asks for
    /// one. Waits a moment for the partitions to move.
    pub(super) async fn rebalance(&self, replication_factor: Option<u8>) -> anyhow::Result<()> {
        let is_sharded = |node: &&Node| node.store().snapshot().state().layout().is_some();
        let Some(node) = self
            .connected()
            .find(|node| replication_factor.is_some() || is_sharded(node))
        else {
            return Ok(());
        };
        self.wait_until_joined().await;
        let body = RebalanceBody {
            replication_factor,
            ..RebalanceBody::default()
        };
        let handle = node.handle();
        let deadline = Instant::now() + JOIN_WAIT;
        // The last links between the nodes may still be opening.
        while let Err(error) = handle.cluster().rebalance(&body).await {
            ensure!(Instant::now() < deadline, "cannot spread the data: {error}");
            sleep(JOIN_POLL_INTERVAL).await;
        }
        while !handle.cluster().layout().await?.settled && Instant::now() < deadline {
            sleep(JOIN_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Makes the first nodes the voters for leases, unless there are voters already.
    #[cfg(feature = "lease")]
    pub(super) async fn name_voters(&self) {
        use grapevine_lease::{FencingToken, VOTER_COUNTS};

        let Some(leasing) = self.connected().find_map(|node| node.leasing()) else {
            return;
        };
        let counts = VOTER_COUNTS
            .into_iter()
            .filter(|count| *count <= self.nodes.len());
        let voters = self.connected().take(counts.max().unwrap_or(1));
        let voters: Vec<String> = voters.map(|voter| voter.name().to_owned()).collect();
        if leasing.status().await.id.is_none()
            && let Err(error) = leasing
                .set_voters(&voters, false, FencingToken::default())
                .await
        {
            tracing::warn!(%error, "leases do not work yet; try `grapevine cluster voters set`");
        }
    }

    pub(super) async fn shutdown(&mut self) {
        let running = self.nodes.iter_mut().filter_map(|node| node.running.take());
        running
            .map(Node::shutdown)
            .collect::<JoinSet<_>>()
            .join_all()
            .await;
    }
}

impl DevNode {
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        if self.running.is_none() {
            let config = &mut self.config;
            let switch = NetworkSwitch::new(self.is_cut.subscribe());
            let node = Node::start_with_switch(config.clone(), switch).await;
            let node = node.with_context(|| format!("cannot start {}", config.name))?;
            config.http = node.http_addr();
            config.peer = node.peer_addr();
            config.redis = node.redis_addr();
            self.running = Some(node);
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self) {
        if let Some(node) = self.running.take() {
            node.shutdown().await;
        }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.config.http)
    }

    /// Also returns the members that the node knows.
    async fn status(&self) -> anyhow::Result<(DevNodeStatus, Vec<Member>)> {
        let stopped = DevNodeStatus {
            name: self.config.name.clone(),
            url: self.url(),
            state: "stopped",
            seed: self.seed.clone(),
            ..DevNodeStatus::default()
        };
        let Some(node) = &self.running else {
            return Ok((stopped, Vec::new()));
        };
        let cluster = node.handle().cluster().status().await?;
        let peers = cluster
            .members
            .iter()
            .filter(|member| member.route == Route::Direct);
        let status = DevNodeStatus {
            state: self.connected().map_or("cut", |_| "running"),
            sharded: cluster.sharding.is_some(),
            version: node.store().snapshot().changed(),
            applied: node.sync_totals().steps_applied,
            links: peers
                .map(|member| (member.name.clone(), member.received_bytes))
                .collect(),
            ..stopped
        };
        Ok((status, cluster.members))
    }

    fn connected(&self) -> Option<&Node> {
        self.running.as_ref().filter(|_| !*self.is_cut.borrow())
    }
}
