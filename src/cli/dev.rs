//! `grapevine dev`: a small cluster in one process, to try things out.

use std::{
    io::{self, Write as _},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::Args;
use comfy_table::{Table, presets};
use grapevine_api::RebalanceBody;
use grapevine_config::{
    ConfigError, Layers, LogConfig, NodeConfig, Origin, Setting, logging::Logging,
};
use grapevine_model::MAX_REPLICATION_FACTOR;
use grapevine_node::Node;
use grapevine_secret::{Secret, Secrets};
use tokio::time::{Instant, sleep, timeout};

use super::{
    flags::SettingFlags,
    listen::ListenAddress,
    serve::use_small_pages,
    terminal::{new_file::NewFile, stop::Stop},
};

/// How long the command waits for the nodes to find each other. Usually they need less than a
/// second.
const JOIN_WAIT: Duration = Duration::from_secs(5);

/// How often the command checks whether the nodes have found each other.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Run a small cluster in one process, to try things out
///
/// The nodes listen on loopback, and each has its own data directory. They share a cluster secret,
/// which is created in the file `secret` next to their data. Ctrl-C stops them; the next run uses
/// the same data.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine dev --nodes 3\n  grapevine dev --nodes 5 --replication-factor 3"
)]
pub(super) struct Dev {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=16))]
    nodes: u16,
    /// Shard the data: keep each partition on this many nodes, not on all
    #[arg(long, value_name = "COPIES",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(MAX_REPLICATION_FACTOR)))]
    replication_factor: Option<u8>,
    /// Directory for the data of all nodes
    #[arg(long, default_value = "./grapevine-data", value_name = "DIR")]
    data: PathBuf,
    /// HTTP port of the first node; the other nodes use the next ports. 0 chooses free ports
    #[arg(long, default_value_t = 7801, value_name = "PORT")]
    http_port: u16,
    /// Peer port of the first node; the other nodes use the next ports. 0 chooses free ports
    #[arg(long, default_value_t = 7901, value_name = "PORT")]
    peer_port: u16,
    /// Port of the first node for Redis clients; the other nodes use the next ports. 0 chooses free
    /// ports
    #[arg(long, default_value_t = 7701, value_name = "PORT")]
    redis_port: u16,
    #[command(flatten)]
    settings: SettingFlags<false>,
}

impl Dev {
    /// Starts the nodes and returns when they have stopped.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        if let Some(copies) = self
            .replication_factor
            .filter(|it| u16::from(*it) > self.nodes)
        {
            bail!("--replication-factor {copies} needs --nodes {copies} or more");
        }
        let layers = self.settings.layers()?;
        layers.refuse_identity(
            "`grapevine dev` chooses it for each node; see `grapevine dev --help`, or use `grapevine serve`",
        )?;
        let mut configs = Vec::new();
        let mut log = LogConfig::default();
        for index in 0..self.nodes {
            let layers = self.layers(layers.clone(), index)?;
            log = layers.log()?;
            // The path may not be text.
            let data = self.data.join(name(index));
            let mut config = NodeConfig {
                data,
                ..layers.node()?
            };
            config.redis = config.redis.filter(|_| cfg!(feature = "redis"));
            if config.failover_urls.is_empty() {
                // Peers can join only from this machine.
                config.failover_urls.push("*".to_owned());
            }
            configs.push(config);
        }
        Logging::new(&log, "warn").start();
        let mut stop = Stop::catch()?;
        for config in &configs {
            check_addresses(config)?;
        }
        if configs
            .iter()
            .all(|config| config.cluster_secrets.is_empty())
        {
            let secrets = shared_secret(&self.data)?;
            for config in &mut configs {
                config.cluster_secrets = secrets.clone();
            }
        }
        let nodes = start(configs).await?;
        if timeout(JOIN_WAIT, joined(&nodes)).await.is_err() {
            tracing::warn!("some nodes have not found each other yet");
        }
        #[cfg(feature = "lease")]
        name_voters(&nodes).await;
        if let Some(copies) = self.replication_factor {
            if let Err(error) = shard(&nodes[0].node, copies).await {
                close(nodes).await;
                return Err(error.context("cannot shard the data"));
            }
            print(&format!(
                "Each partition is on {copies} of {} nodes. `grapevine cluster layout` shows them.\n",
                nodes.len()
            ));
        }
        if cfg!(debug_assertions) {
            print(
                "This build is not optimized. For a fast one, use `cargo run --release -- dev`.\n",
            );
        }
        print(&welcome(&nodes));
        stop.requested().await?;
        print("\nStopping the nodes. The next run uses the same data.");
        stop.close(close(nodes)).await
    }

    /// Adds the settings that identify a node.
    fn layers(&self, mut layers: Layers, index: u16) -> Result<Layers, ConfigError> {
        let http = address("http_port", self.http_port, index, self.nodes)?;
        let peer = address("peer_port", self.peer_port, index, self.nodes)?;
        let redis = address("redis_port", self.redis_port, index, self.nodes)?;
        let chosen = [
            ("data", name(index)),
            ("name", name(index)),
            ("http", http.to_string()),
            ("redis", redis.to_string()),
            ("peer", peer.to_string()),
        ];
        for (key, value) in chosen {
            let setting = Setting::find(key).expect("a node has this setting");
            layers.flag(setting, vec![value]);
        }
        Ok(layers)
    }
}

fn name(index: u16) -> String {
    format!("node-{}", index + 1)
}

/// Reads the cluster secret from the file `secret` in `directory`. Creates the file if it does not
/// exist.
fn shared_secret(directory: &Path) -> anyhow::Result<Secrets> {
    let path = directory.join("secret");
    if !path.exists() {
        let created = std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()));
        created?;
        NewFile::create(&path)?.write(&Secret::random().reveal())?;
    }
    Ok(Secrets::read(&path)?)
}

/// A running node, with its data for the table.
struct DevNode {
    name: String,
    data: PathBuf,
    node: Node,
}

/// Returns the address of node `index`. `first` is the port of the first node, and `key` is the
/// setting that gave it.
fn address(
    key: &'static str,
    first: u16,
    index: u16,
    nodes: u16,
) -> Result<SocketAddr, ConfigError> {
    let port = match first {
        0 => 0,
        first => first
            .checked_add(index)
            .ok_or_else(|| ConfigError::NotAllowed {
                key,
                value: first.to_string(),
                origin: Origin::Flag(format!("--{}", key.replace('_', "-"))),
                allowed: format!("0 to {} with {nodes} nodes", u16::MAX - (nodes - 1)),
            })?,
    };
    Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
}

fn check_addresses(config: &NodeConfig) -> anyhow::Result<()> {
    let name = &config.name;
    ListenAddress {
        address: config.http,
        udp: false,
        what: &format!("HTTP of {name}"),
        flag: "--http-port",
    }
    .check()?;
    if let Some(address) = config.redis {
        ListenAddress {
            address,
            udp: false,
            what: &format!("Redis clients of {name}"),
            flag: "--redis-port",
        }
        .check()?;
    }
    ListenAddress {
        address: config.peer,
        udp: true,
        what: &format!("peers of {name}"),
        flag: "--peer-port",
    }
    .check()
}

/// Starts the first node, then the others with the first as seed. If one fails to start, stops the
/// ones before it.
async fn start(configs: Vec<NodeConfig>) -> anyhow::Result<Vec<DevNode>> {
    use_small_pages();
    let mut nodes: Vec<DevNode> = Vec::new();
    for mut config in configs {
        if let Some(first) = nodes.first() {
            config.seeds = vec![first.node.peer_addr().to_string()];
        }
        let (name, data) = (config.name.clone(), config.data.clone());
        match Node::start(config).await {
            Ok(node) => nodes.push(DevNode { name, data, node }),
            Err(error) => {
                close(nodes).await;
                return Err(error).with_context(|| format!("cannot start {name}"));
            }
        }
    }
    Ok(nodes)
}

/// Waits until all nodes see each other and hold the same data, so that the first command of the
/// user works.
async fn joined(nodes: &[DevNode]) {
    for running in nodes {
        let cluster = running.node.cluster();
        while cluster
            .members()
            .await
            .iter()
            .filter(|member| member.alive)
            .count()
            < nodes.len()
        {
            sleep(JOIN_POLL_INTERVAL).await;
        }
        let _late = cluster.converged(JOIN_WAIT).await;
    }
}

/// Makes the first nodes the voters for leases, unless there are voters already.
#[cfg(feature = "lease")]
async fn name_voters(nodes: &[DevNode]) {
    use grapevine_lease::{Token, VOTER_COUNTS};

    let Some(leasing) = nodes.first().and_then(|first| first.node.leasing()) else {
        return;
    };
    if leasing.status().await.id.is_some() {
        return;
    }
    let counts = VOTER_COUNTS
        .into_iter()
        .filter(|count| *count <= nodes.len());
    let voters = nodes.iter().take(counts.max().unwrap_or(1));
    let voters: Vec<String> = voters.map(|voter| voter.name.clone()).collect();
    if let Err(error) = leasing.set_voters(&voters, false, Token::default()).await {
        tracing::warn!(%error, "leases do not work yet; try `grapevine cluster voters set`");
    }
}

/// Applies a layout, and waits a moment for the partitions to move.
async fn shard(node: &Node, copies: u8) -> anyhow::Result<()> {
    let body = RebalanceBody {
        replication_factor: Some(copies),
        ..RebalanceBody::default()
    };
    let (handle, deadline) = (node.handle(), Instant::now() + JOIN_WAIT);
    // The last links between the nodes may still be opening.
    while let Err(error) = handle.cluster().rebalance(&body).await {
        if Instant::now() >= deadline {
            return Err(error.into());
        }
        sleep(JOIN_POLL_INTERVAL).await;
    }
    while !handle.cluster().layout().await?.settled && Instant::now() < deadline {
        sleep(JOIN_POLL_INTERVAL).await;
    }
    Ok(())
}

async fn close(nodes: Vec<DevNode>) {
    let mut closing = tokio::task::JoinSet::new();
    for running in nodes {
        closing.spawn(running.node.shutdown());
    }
    closing.join_all().await;
}

/// Returns the text for the user: a table of the nodes, the address of the page, and commands to
/// try.
fn welcome(nodes: &[DevNode]) -> String {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED).set_header([
        "name",
        "HTTP address",
        "Redis address",
        "peer address",
        "data directory",
    ]);
    for running in nodes {
        table.add_row([
            running.name.clone(),
            url(running),
            redis(running),
            running.node.peer_addr().to_string(),
            display_path(&running.data),
        ]);
    }
    let of = |index: usize| &nodes[index.min(nodes.len() - 1)];
    let node = |index: usize| url(of(index));
    let mut parts = vec![table.to_string()];
    if cfg!(feature = "web") {
        parts.push(format!("Open {} in a browser.", node(0)));
    }
    parts.push(format!(
        "Write to one node, read from another, show the cluster:\n\n  \
         curl -X PUT {}/v1/kv/greeting -H 'content-type: text/plain' -d 'hello'\n  \
         curl {}/v1/kv/greeting\n  \
         curl {}/v1/cluster",
        node(0),
        node(1),
        node(2),
    ));
    if let Some(address) = of(0).node.redis_addr() {
        parts.push(format!(
            "Or use a Redis client:\n\n  redis-cli -u redis://{address} get greeting"
        ));
    }
    parts.push("Ctrl-C stops the nodes. The next run uses the same data.".to_owned());
    parts.join("\n\n")
}

fn url(running: &DevNode) -> String {
    format!("http://{}", running.node.http_addr())
}

fn redis(running: &DevNode) -> String {
    let address = running.node.redis_addr();
    address.map_or_else(String::new, |address| address.to_string())
}

fn display_path(path: &Path) -> String {
    path.display().to_string()
}

/// Prints `text`. Ignores a closed pipe, because the nodes must keep running.
fn print(text: &str) {
    let mut out = io::stdout().lock();
    let _reader_gone = writeln!(out, "{text}").and_then(|()| out.flush());
}
