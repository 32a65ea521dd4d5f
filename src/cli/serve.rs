//! `grapevine serve`: runs one node until it gets a signal to stop.

pub(crate) mod flags;
pub(crate) mod listen;
mod systemd;

use anyhow::Context as _;
use clap::Args;
use grapevine_config::{LinkKind, NodeConfig, logging};
use grapevine_node::Node;
use grapevine_telemetry::traces::Traces;
use serde::Serialize;

use super::terminal::{Stop, announce};
use crate::{local_node, serve::flags::SettingFlags};

/// Run one node of a cluster
///
/// Run `grapevine init` before the first start of the first machine. On each other machine, add
/// --join with the string from `grapevine cluster invite`. The join saves the other flags, so later
/// starts need none, except --data or --config.
///
/// A setting can come from its flag, its environment variable or the settings file; the first of
/// these wins. When the node is ready, it prints one line of JSON with its addresses:
/// {"ready":true,"name":...,"http":...,"peer":...}, and "redis" if the node serves Redis clients.
/// Ctrl-C or SIGTERM stops it.
///
/// A node that does not listen on loopback refuses clients without an access token. Without
/// `init`, create the first token with `grapevine token bootstrap --data DIR`, or give it
/// with --first-token-file.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine serve --name ship --data ship",
    after_long_help = "Example:\n  grapevine serve --name ship --data ship \
        --cluster-secret-file secret --peer 10.0.0.5:7901 --seed home.example:7901"
)]
pub(super) struct Serve {
    #[command(flatten)]
    settings: SettingFlags<true>,
}

/// The line on standard output that says that the node is ready.
#[derive(Debug, Serialize)]
struct Announcement<'a> {
    ready: bool,
    name: &'a str,
    http: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    redis: Option<String>,
    peer: String,
}

impl Serve {
    /// Starts the node and returns when it has stopped.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let layers = local_node::with_setup_as_owner(self.settings.layers()?)?;
        let mut config = layers.node()?;
        logging::start(&layers.log()?, "info");
        if let Err(error) = grapevine_config::migrate_setup(&config.setup()) {
            tracing::warn!(%error, "cannot drop obsolete settings from the setup directory");
        }
        use_small_pages();
        let mut stop = Stop::catch()?;
        if config.join.is_some() || config.join_file.is_some() {
            listen::check(config.http, false, "HTTP", "--http")?;
            tokio::select! {
                joined = grapevine_node::join(&mut config, layers.flags_to_save()) => joined?,
                signal = stop.requested() => return Ok(signal?),
                never = systemd::report_join() => match never {},
            }
            // The first start uses the saved settings, like all later ones.
            config = self.settings.layers()?.with_setup()?.node()?;
            config.join = None;
            config.join_file = None;
            if config.setup().path().starts_with(&config.data) {
                let data = config.data.display();
                tracing::info!("to send commands to this node, set GRAPEVINE_DATA={data}");
            }
        }
        check_addresses(&config)?;
        local_node::save_url(&config, config.http);
        let name = config
            .leaf
            .as_ref()
            .map_or(&config.name, |leaf| &leaf.name)
            .clone();
        let traces = Traces::start(&name).context("cannot start the export of traces")?;
        systemd::report_opening();
        let node = Node::start(config)
            .await
            .with_context(|| format!("cannot start node {name}"))?;
        // The system has chosen the port if the setting is 0.
        local_node::save_url(node.config(), node.http_addr());
        announce(&serde_json::to_string(&Announcement {
            ready: true,
            name: &name,
            http: node.http_addr().to_string(),
            redis: node.redis_addr().map(|address| address.to_string()),
            peer: node.peer_addr().to_string(),
        })?);
        tokio::select! {
            signal = stop.requested() => signal?,
            never = systemd::report_readiness(node.service()) => match never {},
        }
        systemd::report_stopping();
        node.announce_stop();
        tracing::info!("stopping");
        let closing = async {
            node.shutdown().await;
            traces.close().await;
        };
        stop.close(closing).await
    }
}

/// Keeps this process from getting memory in pages of 2 MiB, most of which it would not use. An
/// empty node takes a third less memory without them.
pub(super) fn use_small_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot turn off huge pages");
    }
}

fn check_addresses(config: &NodeConfig) -> anyhow::Result<()> {
    listen::check(config.http, false, "HTTP", "--http")?;
    if let Some(address) = config.redis {
        listen::check(address, false, "Redis clients", "--redis")?;
    }
    if config.link == LinkKind::Normal {
        listen::check(config.peer, true, "peers", "--peer")?;
    }
    if !config.is_local() {
        if config.insecure {
            tracing::warn!(
                http = %config.http,
                redis = config.redis.map(tracing::field::display),
                "insecure: anyone who can reach this address can read and write everything; create an access token to stop this (`grapevine token bootstrap`)"
            );
        }
        if config.allows_plaintext() {
            tracing::warn!(
                http = %config.http,
                redis = config.redis.map(tracing::field::display),
                "clients may send their requests without encryption: anyone on the network path can steal their access tokens; let them use TLS, and remove allow_plaintext and insecure"
            );
        }
    }
    if !config.peer.ip().is_loopback() && config.accepts_any_peer() {
        tracing::warn!(
            peer = %config.peer,
            "--insecure: anyone who can reach this address can read and write everything; give it the secret of its cluster to stop this"
        );
    }
    Ok(())
}
