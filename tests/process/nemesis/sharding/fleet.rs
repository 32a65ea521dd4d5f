//! Nodes with small disks on the simulated network, and the operator's commands for them.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Instant,
};

use grapevine_api::ClusterLayout;
use tokio::task::{JoinHandle, spawn_blocking};

use super::BLOCKS_PER_MIB;
use crate::{
    disks::disk_full::SmallDisk,
    nemesis::{
        network::{Conditions, MAX_NODES, Network},
        site::{Isolation, Port, run_node, stop_and_verify},
    },
    support::{
        client::NodeClient,
        cluster::all_see_all,
        process::NodeProcess,
        program::text_of,
        wait::{DEADLINE, POLL_INTERVAL, until},
    },
};

/// The nodes by their numbers. `node0` never fails, and gets the commands.
pub(super) struct Fleet {
    nodes: BTreeMap<usize, NodeProcess>,
    ports: Vec<Port>,
    disks: Vec<SmallDisk>,
    network: Network,
    directory: PathBuf,
    errors: Vec<String>,
}

impl Fleet {
    pub(super) async fn new(isolation: Isolation, directory: &Path, mib: usize) -> Self {
        let mount = |node| SmallDisk::mount(&directory.join(format!("node{node}")), mib);
        let disks = (0..MAX_NODES).map(mount).collect();
        let network = Network::start(directory).await;
        let mut ports = Vec::new();
        for node in 0..MAX_NODES {
            ports.push(Port::start(isolation, directory, node).await);
        }
        Self {
            nodes: BTreeMap::new(),
            ports,
            disks,
            network,
            directory: directory.to_owned(),
            errors: Vec::new(),
        }
    }

    /// The addresses of all nodes, also of those that do not run.
    pub(super) fn urls(&self) -> &[String] {
        self.network.http()
    }

    pub(super) async fn add(&mut self, node: usize) {
        let mut start = self.ports[node].node(&self.directory, 0..1);
        // While an owner is down, each write to its partitions waits for this long.
        start.more = vec!["--write-concern-timeout-ms".into(), "1500".into()];
        self.nodes.insert(node, run_node(start).await);
    }

    /// Runs a command that must succeed.
    pub(super) async fn command(&self, node: usize, arguments: &[&str]) {
        let command = self.spawn_command(node, arguments);
        command.await.expect("the command succeeds");
    }

    /// Waits until the running nodes have direct links, and stores a layout for them.
    pub(super) async fn rebalance(&self, arguments: &[&str]) {
        let clients: Vec<_> = self.nodes.keys().map(|node| self.client(*node)).collect();
        all_see_all(&clients).await;
        until("a plan for all running nodes", async || {
            let body = serde_json::json!({ "replication_factor": 2, "dry_run": true });
            let plan = clients[0].json(reqwest::Method::POST, "/v1/cluster/rebalance", Some(body));
            let plan = plan.await.map_err(|error| error.0)?;
            let members = plan["members"].as_array().map(Vec::len);
            (members == Some(clients.len()))
                .then_some(())
                .ok_or(plan.to_string())
        })
        .await;
        let command = [&["cluster", "rebalance", "--no-wait"], arguments].concat();
        self.command(0, &command).await;
    }

    /// Waits until the layout has settled on every node. Fails if no partition moves for long.
    pub(super) async fn settle(&self) {
        for node in self.nodes.keys() {
            let mut previous = None;
            let mut changed_at = Instant::now();
            loop {
                let layout = self.layout(*node).await;
                if layout.settled && !layout.outdated {
                    break;
                }
                assert!(
                    changed_at.elapsed() < DEADLINE,
                    "{}: {layout:?}",
                    self.usage()
                );
                if previous.replace(layout.sharding) != Some(layout.sharding) {
                    changed_at = Instant::now();
                }
                tokio::time::sleep(POLL_INTERVAL * 20).await;
            }
        }
    }

    /// Starts `cluster leave`, and returns when the node has stored a layout without itself.
    pub(super) async fn begin_leave(&self, node: usize) -> JoinHandle<()> {
        let command = self.spawn_command(node, &["cluster", "leave", "--for", "60"]);
        until("a layout without the node", async || {
            let members = self.layout(node).await.members;
            let is_owner = members
                .iter()
                .any(|member| member.local && !member.owns.is_empty());
            (!is_owner).then_some(()).ok_or("it still owns partitions")
        })
        .await;
        command
    }

    /// Kills a node, and starts it again after `meanwhile`.
    pub(super) async fn kill_for(&mut self, node: usize, meanwhile: impl Future<Output = ()>) {
        let start = self.nodes.remove(&node).expect("it runs").kill_nine();
        self.until_down(node).await;
        meanwhile.await;
        self.nodes.insert(node, run_node(start).await);
    }

    /// Cuts a node off from its peers during `meanwhile`. Clients still reach it.
    pub(super) async fn cut_off_for(&self, node: usize, meanwhile: impl Future<Output = ()>) {
        let mut conditions = Conditions::default();
        for other in 0..MAX_NODES {
            conditions.links[node][other].cut = true;
            conditions.links[other][node].cut = true;
        }
        self.network.set(conditions);
        self.until_down(node).await;
        meanwhile.await;
        self.network.set(Conditions::default());
    }

    /// Kills a node for good. Nothing reads its disk again.
    pub(super) async fn destroy(&mut self, node: usize) {
        self.nodes.remove(&node).expect("it runs").kill_nine();
        self.until_down(node).await;
    }

    pub(super) async fn forget(&self, node: usize) {
        let name = format!("node{node}");
        until("a member that is not alive", async || {
            let status = self
                .client(0)
                .get("/v1/cluster")
                .await
                .map_err(|error| error.0)?;
            let mut members = status["members"].as_array().into_iter().flatten();
            let is_alive = members.any(|member| member["name"] == *name && member["alive"] == true);
            (!is_alive).then_some(()).ok_or(status.to_string())
        })
        .await;
        self.command(0, &["cluster", "forget", &name]).await;
    }

    pub(super) fn stop(&mut self, node: usize) {
        let process = self.nodes.remove(&node).expect("it runs");
        self.errors.extend(stop_and_verify(process));
    }

    /// Describes the disk space that the files of each running node take.
    pub(super) fn usage(&self) -> String {
        let mebibytes = self.nodes.keys().map(|node| {
            let files = ["data.redb", "wal.log"].map(|name| self.disks[*node].0.join(name));
            files.map(|file| fs::metadata(file).map_or(0, |file| file.blocks() / BLOCKS_PER_MIB))
        });
        format!("MiB of data and log: {:?}", mebibytes.collect::<Vec<_>>())
    }

    /// Stops all nodes. Returns the errors in their logs and in their closed stores.
    pub(super) fn close(mut self) -> Vec<String> {
        while let Some((_, process)) = self.nodes.pop_first() {
            self.errors.extend(stop_and_verify(process));
        }
        self.errors
    }

    fn client(&self, node: usize) -> NodeClient {
        NodeClient::new(&self.urls()[node])
    }

    fn spawn_command(&self, node: usize, arguments: &[&str]) -> JoinHandle<()> {
        let url = self.urls()[node].clone();
        let arguments: Vec<String> = arguments
            .iter()
            .map(|argument| (*argument).to_owned())
            .collect();
        spawn_blocking(move || {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            print!("{}", text_of(&url, &arguments));
        })
    }

    async fn layout(&self, node: usize) -> ClusterLayout {
        let client = self.client(node);
        let layout = until("the layout", || client.get("/v1/cluster/layout")).await;
        serde_json::from_value(layout).expect("it is a layout")
    }

    async fn until_down(&self, node: usize) {
        until("a node that is down", async || {
            let members = self.layout(0).await.members;
            let is_up = members
                .iter()
                .any(|member| member.alive && member.name == format!("node{node}"));
            (!is_up).then_some(()).ok_or("it is alive")
        })
        .await;
    }
}
