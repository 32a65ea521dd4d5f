//! The settings of one node, as the rest of the program reads them.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use clap::{Parser, ValueEnum};
use ipnet::IpNet;
use serde::{Serialize, Serializer};

use super::{
    ConfigError, Layers,
    allowed::{address, locale, name, network, number, origin, path, reachable, region, seed},
};
use crate::{
    contacts::{Region, SortLocale},
    model::Retention,
    secret::Secrets,
};

/// The changes that are logged under the target `audit`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum AuditLog {
    /// None.
    Off,
    /// Changes that need an admin token, and refused attempts.
    #[default]
    Admin,
    /// Every write as well.
    Writes,
}

/// The help headings of the settings that identify a node. `grapevine dev` has no flags for them.
pub(super) const IDENTITY_HEADINGS: [&str; 2] = ["Node", "TLS"];

/// The settings of one node.
///
/// The documentation of a field is also the help of its flag. Fields that serde skips have a type that allows
/// no wrong value, or are checked when they are used.
#[derive(Clone, Debug, PartialEq, Eq, Parser, Serialize)]
#[command(no_binary_name = true)]
pub struct NodeConfig {
    /// Name of the node, unique in its cluster
    #[arg(long, help_heading = "Node", value_name = "NAME", value_parser = name())]
    pub name: String,
    /// Data directory; created if it is missing
    #[arg(long, help_heading = "Node", value_name = "DIR", value_parser = path("directory"))]
    #[serde(serialize_with = "displayed")]
    pub data: PathBuf,
    /// Address on which the node serves HTTP
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    #[arg(value_parser = address(), default_value = "127.0.0.1:7801")]
    pub http: SocketAddr,
    /// Address on which the node serves Redis clients, with the access tokens and the certificate of HTTP
    ///
    /// Default: none: no Redis clients
    #[arg(long, help_heading = "Node", value_name = "ADDR", value_parser = address())]
    pub redis: Option<SocketAddr>,
    /// Address on which the node listens for peers, TCP and UDP on the same port
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    #[arg(value_parser = address(), default_value = "127.0.0.1:7901")]
    pub peer: SocketAddr,
    /// Address at which others reach the node's HTTP, if it differs from `http`
    ///
    /// Default: the address of `http`; for 0.0.0.0, the address from which the node reaches its first seed
    #[arg(long, help_heading = "Node", value_name = "ADDR", value_parser = reachable())]
    pub advertise_http: Option<SocketAddr>,
    /// Address at which other nodes reach the node, TCP and UDP on the same port, if it differs from `peer`
    ///
    /// Default: the address of `peer`; for 0.0.0.0, the address from which the node reaches its first seed
    #[arg(long, help_heading = "Node", value_name = "ADDR", value_parser = reachable())]
    pub advertise_peer: Option<SocketAddr>,
    /// Peer addresses of nodes to join through; repeat the flag, or separate them with commas
    #[arg(long = "seed", help_heading = "Node", value_name = "HOST:PORT", value_parser = seed())]
    pub seeds: Vec<String>,
    /// Name of the cluster; nodes of other clusters are refused
    #[arg(long, help_heading = "Node", value_name = "NAME")]
    #[arg(value_parser = name(), default_value = "grapevine")]
    pub cluster: String,
    /// Certificate chain for TLS, in PEM; read again when it changes
    ///
    /// Default: none: no TLS
    #[arg(long, help_heading = "TLS", value_name = "FILE", value_parser = path("file"))]
    #[serde(skip)]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the certificate, in PEM; read again when it changes
    #[arg(long, help_heading = "TLS", value_name = "FILE", value_parser = path("file"))]
    #[serde(skip)]
    pub tls_key: Option<PathBuf>,

    /// Time between two gossip rounds
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    #[arg(value_parser = number::<u64>(50..=60_000, "milliseconds"), default_value_t = 200)]
    pub gossip_interval_ms: u64,
    /// Time between two probes of a random peer
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    #[arg(value_parser = number::<u64>(50..=60_000, "milliseconds"), default_value_t = 1_000)]
    pub pull_interval_ms: u64,
    /// Largest allowed difference between the clocks of two nodes
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    #[arg(value_parser = number::<u64>(1_000..=3_600_000, "milliseconds"))]
    #[arg(default_value_t = 60_000)]
    pub max_clock_skew_ms: u64,
    /// How long a member may be silent, while this node runs, before it is evicted
    #[arg(long, help_heading = "Replication", value_name = "S")]
    #[arg(value_parser = number::<u64>(10..=315_360_000, "seconds"), default_value_t = 2_592_000)]
    pub max_offline_s: u64,
    /// Pause after each partition in the background check of the stored data (scrub); 0 turns the check off
    #[arg(long, help_heading = "Storage", value_name = "MS")]
    #[arg(value_parser = number::<u64>(0..=86_400_000, "milliseconds"), default_value_t = 60_000)]
    pub scrub_pause_ms: u64,
    /// Memory for the storage cache
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    #[arg(value_parser = number::<usize>(8..=65_536, "MiB"), default_value_t = 64)]
    pub cache_mib: usize,
    /// Largest HTTP request body, and largest argument of a Redis command
    #[arg(long, help_heading = "Clients", value_name = "BYTES")]
    #[arg(value_parser = number::<usize>(1_024..=67_108_864, "bytes"), default_value_t = 8_388_608)]
    pub max_body_bytes: usize,
    /// Time limit for an HTTP request, and for a Redis command to arrive
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    #[arg(value_parser = number::<u64>(100..=600_000, "milliseconds"), default_value_t = 30_000)]
    pub request_timeout_ms: u64,
    /// How long a request waits for the writes that its session token names
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    #[arg(value_parser = number::<u64>(0..=60_000, "milliseconds"), default_value_t = 2_000)]
    pub token_wait_ms: u64,
    /// Maximum number of messages that a topic keeps; a topic's own setting may be lower
    #[arg(long, help_heading = "Topics", value_name = "COUNT")]
    #[arg(value_parser = number::<u64>(1..=10_000_000, "messages"), default_value_t = 100_000)]
    pub topic_max_messages: u64,
    /// How long a message is kept; a topic's own setting may be lower
    #[arg(long, help_heading = "Topics", value_name = "S")]
    #[arg(value_parser = number::<u64>(1..=3_153_600_000, "seconds"), default_value_t = 31_536_000)]
    pub topic_max_age_s: u64,
    /// How many changes of a contact are kept in its history, to view and undo them
    #[arg(long, help_heading = "Contacts", value_name = "COUNT")]
    #[arg(value_parser = number::<usize>(0..=1_000, "changes"), default_value_t = 20)]
    pub contact_history_versions: usize,
    /// How long a change of a contact is kept in its history
    #[arg(long, help_heading = "Contacts", value_name = "S")]
    #[arg(value_parser = number::<u64>(1..=3_153_600_000, "seconds"), default_value_t = 2_592_000)]
    pub contact_history_age_s: u64,
    /// How long deletions are remembered, positions of clients are valid, and offline edits are accepted
    #[arg(long, help_heading = "Storage", value_name = "S")]
    #[arg(value_parser = number::<u64>(1..=31_536_000, "seconds"), default_value_t = 604_800)]
    pub remember_deletions_s: u64,
    /// Space for remembered deletions; above this limit, the oldest are forgotten sooner
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    #[arg(value_parser = number::<u64>(1..=1_048_576, "MiB"), default_value_t = 1_024)]
    pub remember_deletions_mib: u64,
    /// Space for expired values that an absent member may have renewed; above this limit, the oldest are removed
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    #[arg(value_parser = number::<u64>(0..=1_048_576, "MiB"), default_value_t = 256)]
    pub retain_expired_mib: u64,
    /// Maximum number of clients that are subscribed at the same time, to topics or to all changes
    #[arg(long, help_heading = "Clients", value_name = "COUNT")]
    #[arg(value_parser = number::<usize>(0..=15_000, "clients"), default_value_t = 10_000)]
    pub max_listeners: usize,
    /// Time between two heartbeats to subscribed clients
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    #[arg(value_parser = number::<u64>(100..=600_000, "milliseconds"), default_value_t = 15_000)]
    pub heartbeat_ms: u64,
    /// How long a node that shuts down still accepts requests, while /readyz already reports the shutdown; use at least
    /// the time that your load balancer needs to notice
    #[arg(long, help_heading = "Shutdown", value_name = "MS")]
    #[arg(value_parser = number::<u64>(0..=600_000, "milliseconds"), default_value_t = 0)]
    pub drain_notice_ms: u64,
    /// How long the node waits, after the drain notice, for HTTP requests in progress before it closes their
    /// connections
    #[arg(long, help_heading = "Shutdown", value_name = "MS")]
    #[arg(value_parser = number::<u64>(0..=600_000, "milliseconds"), default_value_t = 10_000)]
    pub drain_timeout_ms: u64,
    /// Give free space back to the file system at the start, if more than half of data.redb is free
    #[arg(long, help_heading = "Storage", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1)]
    #[arg(default_missing_value = "true", default_value_t = false)]
    pub compact_at_start: bool,
    /// File with the cluster secret from `grapevine secret new`, or with two secrets while you replace one; read again
    /// when the file changes
    ///
    /// Default: none: `GRAPEVINE_CLUSTER_SECRET` is used, or no secret, which is allowed only on loopback
    /// addresses
    #[arg(long, help_heading = "Security", value_name = "FILE", value_parser = path("file"))]
    #[serde(skip)]
    pub cluster_secret_file: Option<PathBuf>,
    /// The secrets that the node shares with its cluster. It sends with the first one. They are no setting,
    /// because a flag or a settings file must not contain them.
    #[arg(skip)]
    #[serde(skip)]
    pub cluster_secrets: Secrets,
    /// Allow addresses other than loopback without any protection
    #[arg(long, help_heading = "Security", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1)]
    #[arg(default_missing_value = "true", default_value_t = false)]
    pub insecure: bool,
    /// What is logged under the target `audit`: nothing (off), changes that need an admin token and refused attempts
    /// (admin), or also every write (writes)
    #[arg(
        long,
        help_heading = "Security",
        value_name = "WHAT",
        value_enum,
        default_value_t
    )]
    #[serde(skip)]
    pub audit_log: AuditLog,
    /// Region of phone numbers that are written without a country code
    ///
    /// Default: none: only numbers that begin with a plus sign are interpreted
    #[arg(long, help_heading = "Contacts", value_name = "CODE", value_parser = region())]
    #[serde(skip)]
    pub default_region: Option<Region>,
    /// Merge edits that an address book program made to an earlier version of a card; if false, they are refused with 412
    #[arg(long, help_heading = "Contacts", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1)]
    #[arg(default_missing_value = "true", default_value_t = true)]
    pub merge_cards: bool,
    /// Language for sorting names, if a request gives none
    ///
    /// Default: none: the order that fits most languages
    #[arg(long, help_heading = "Contacts", value_name = "LANGUAGE")]
    #[arg(value_parser = locale(), default_value = "und")]
    #[serde(skip)]
    pub locale: SortLocale,
    /// Origins of web pages that may use this node from a browser; repeat the flag, or separate them with commas
    #[arg(long = "cors-origin", help_heading = "Security", value_name = "ORIGIN")]
    #[arg(value_parser = origin())]
    pub cors_origins: Vec<String>,
    /// Proxies whose `X-Forwarded-For` is trusted, for the audit log and the limit on failed attempts; repeat
    /// the flag, or separate them with commas
    #[arg(
        long = "trusted-proxy",
        help_heading = "Security",
        value_name = "NETWORK"
    )]
    #[arg(value_parser = network())]
    pub trusted_proxies: Vec<IpNet>,
}

impl NodeConfig {
    /// The settings of a node with defaults for everything else.
    #[must_use]
    pub fn new(name: impl Into<String>, data: PathBuf, http: SocketAddr, peer: SocketAddr) -> Self {
        let defaults = Self::try_parse_from(["--name=node", "--data=data"]);
        Self {
            name: name.into(),
            data,
            http,
            peer,
            ..defaults.expect("only the name and the data directory have no default")
        }
    }

    /// Returns the limits that apply to every topic.
    #[must_use]
    pub const fn topic_retention(&self) -> Retention {
        Retention {
            count: Some(self.topic_max_messages),
            seconds: Some(self.topic_max_age_s),
        }
    }

    /// Returns true if only clients on this machine can reach the node.
    #[must_use]
    pub fn is_local(&self) -> bool {
        let mut addresses = [Some(self.http), self.redis].into_iter().flatten();
        addresses.all(|address| address.ip().is_loopback())
    }

    /// Checks every setting, for a program that wrote the fields itself. Opens no file and resolves no name.
    pub fn validate(&self) -> Result<(), ConfigError> {
        Layers::from_program(self)?.parse()?;
        self.check_together()
    }

    /// Checks the rules that concern more than one setting.
    pub(super) fn check_together(&self) -> Result<(), ConfigError> {
        let listens = [
            ("http", Some(self.http)),
            ("redis", self.redis),
            ("peer", Some(self.peer)),
        ];
        for (place, (first, address)) in listens.into_iter().enumerate() {
            let mut others = listens[place + 1..].iter();
            if let Some(address) = address.filter(|address| address.port() != 0)
                && let Some((second, _)) = others.find(|(_, other)| *other == Some(address))
            {
                return Err(ConfigError::Twice {
                    first,
                    second,
                    address,
                });
            }
        }
        if !self.peer.ip().is_loopback() && self.cluster_secrets.accept_anybody() && !self.insecure
        {
            return Err(ConfigError::Unsealed { address: self.peer });
        }
        let (given, missing) = match (&self.tls_cert, &self.tls_key) {
            (Some(_), None) => ("tls_cert", "tls_key"),
            (None, Some(_)) => ("tls_key", "tls_cert"),
            (Some(_), Some(_)) | (None, None) => return Ok(()),
        };
        Err(ConfigError::Alone { given, missing })
    }
}

/// Writes a path that may not be UTF-8.
fn displayed<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}
