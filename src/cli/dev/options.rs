//! The flags of `grapevine dev`, and the settings of each node that follow from them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use anyhow::Context as _;
use clap::{Args, value_parser};
use grapevine_config::{ConfigError, LogConfig, NodeConfig, Origin, Setting};
use grapevine_model::MAX_REPLICATION_FACTOR;
use grapevine_platform::create_private_directory;
use grapevine_secret::{Secret, Secrets};

use crate::{
    serve::{flags::SettingFlags, listen},
    terminal::Destination,
};

pub(super) const MAX_NODES: u16 = 16;
const DEFAULT_NODES: u16 = 3;
pub(super) const DEFAULT_DATA: &str = "./grapevine-data";

#[derive(Debug, Args)]
pub(super) struct DevOptions {
    /// Number of nodes [default: as many as the directory has, or 3]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    nodes: Option<u16>,
    /// Shard the data: keep each partition on this many nodes, not on all
    #[arg(long, value_name = "COPIES",
        value_parser = value_parser!(u8).range(1..=i64::from(MAX_REPLICATION_FACTOR)))]
    pub(super) replication_factor: Option<u8>,
    /// Directory for the data of all nodes
    #[arg(long, global = true, default_value = DEFAULT_DATA, value_name = "DIR")]
    pub(super) data: PathBuf,
    /// Add no sample data to a new directory
    #[arg(long)]
    pub(super) empty: bool,
    /// HTTP port of the first node; the other nodes use the next ports, and the playground the one
    /// before. 0 chooses free ports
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
    pub(super) settings: SettingFlags<false>,
}

impl DevOptions {
    /// Returns the number of nodes of earlier runs; `None` for a new directory.
    pub(super) fn stored_size(&self) -> Option<u16> {
        (1..=MAX_NODES).rfind(|size| self.data.join(name(size - 1)).is_dir())
    }

    pub(super) fn size(&self) -> u16 {
        self.nodes
            .or_else(|| self.stored_size())
            .unwrap_or(DEFAULT_NODES)
    }

    pub(super) fn playground_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.http_port.saturating_sub(1)).into()
    }

    /// Returns the settings of a node, if its ports are free. Creates no file.
    pub(super) fn config(&self, index: u16) -> anyhow::Result<(NodeConfig, LogConfig)> {
        let mut layers = self.settings.layers()?;
        layers.refuse_identity(
            "`grapevine dev` chooses it for each node; see `grapevine dev --help`, or use `grapevine serve`",
        )?;
        let setting = |key| Setting::find(key).expect("a node has this setting");
        let ports = [("http_port", self.http_port), ("peer_port", self.peer_port)];
        let redis = cfg!(feature = "redis").then_some(("redis_port", self.redis_port));
        let mut addresses = Vec::new();
        for (flag, first) in ports.into_iter().chain(redis) {
            let mut address = self.address(flag, first, index)?;
            let key = flag.trim_end_matches("_port");
            // Commands and clients expect the first nodes at their ports. A further node can be
            // anywhere, and the user may have given its port to a node of their own.
            if index >= DEFAULT_NODES && listen::check(address, key == "peer", "", "").is_err() {
                address.set_port(0);
            }
            layers.flag(setting(key), vec![address.to_string()]);
            addresses.push((key, address));
        }
        for key in ["name", "data"] {
            layers.flag(setting(key), vec![name(index)]);
        }
        let mut config = layers.node()?;
        for (key, address) in addresses {
            let flag = format!("--{key}-port");
            listen::check(address, key == "peer", &config.name, &flag)?;
        }
        // The path may not be text.
        config.data = self.data.join(name(index));
        config.is_playground = true;
        if config.failover_urls.is_empty() {
            // Peers can join only from this machine.
            config.failover_urls.push("*".to_owned());
        }
        Ok((config, layers.log()?))
    }

    /// Gives a node the secret in the file `secret`, unless it has one. Creates a missing file.
    pub(super) fn add_secret(&self, config: &mut NodeConfig) -> anyhow::Result<()> {
        if config.cluster_secrets.is_empty() {
            let data = &self.data;
            let path = self.data.join("secret");
            if !path.exists() {
                create_private_directory(data)
                    .with_context(|| format!("cannot create {}", data.display()))?;
                Destination::create_new(&path)?.save_text(&Secret::random().reveal())?;
            }
            config.cluster_secrets = Secrets::read(&path)?;
            config.cluster_secret_file = Some(path);
        }
        Ok(())
    }

    /// Returns the address of node `index`. The flag `key` has the port of the `first` node.
    fn address(
        &self,
        key: &'static str,
        first: u16,
        index: u16,
    ) -> Result<SocketAddr, ConfigError> {
        let last = index.max(self.size() - 1);
        first
            .checked_add(last)
            .ok_or_else(|| ConfigError::NotAllowed {
                key,
                value: first.to_string(),
                origin: Origin::Flag(format!("--{}", key.replace('_', "-"))),
                allowed: format!("0 to {} with {} nodes", u16::MAX - last, last + 1),
            })?;
        let port = if first == 0 { 0 } else { first + index };
        Ok((Ipv4Addr::LOCALHOST, port).into())
    }
}

fn name(index: u16) -> String {
    format!("node-{}", index + 1)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use clap::{Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn a_fourth_node_takes_a_free_port_if_its_own_is_in_use() -> anyhow::Result<()> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let taken = listener.local_addr()?.port();
        let config_at_taken_port = |index: u16| {
            let first = format!("--http-port={}", taken - index);
            let flags = ["dev", &first, "--peer-port=0", "--redis-port=0"];
            let flags =
                DevOptions::augment_args(Command::new("dev")).try_get_matches_from(flags)?;
            DevOptions::from_arg_matches(&flags)?.config(index)
        };
        assert!(config_at_taken_port(2).is_err());
        assert_eq!(config_at_taken_port(3)?.0.http.port(), 0);
        Ok(())
    }
}
