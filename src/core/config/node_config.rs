//! The settings of one node, as the rest of the program reads them.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use grapevine_model::{Retention, WriteConcern};
use grapevine_secret::Secrets;
use ipnet::IpNet;
use serde::{Serialize, Serializer};

use super::{
    ConfigError,
    allowed::{
        address, locale, name, network, number, origin, path, reachable, reachable_host, region,
        seed, write_concern,
    },
};

/// The changes that are logged under the target `audit`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum AuditLog {
    /// None.
    Off,
    /// Changes that need an admin token, and refused attempts.
    #[default]
    Admin,
    /// Every write as well.
    Writes,
}

/// The cost of a node's network connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum LinkKind {
    /// The node gossips, and connects to every member.
    #[default]
    Normal,
    /// The node pays for every byte. It opens one connection to one member, and accepts none.
    Metered,
}

/// The help headings of the settings that identify a node. `grapevine dev` has no flags for them.
#[cfg(feature = "clap")]
pub(super) const IDENTITY_HEADINGS: [&str; 2] = ["Node", "TLS"];

/// Declares [`NodeConfig`]. A setting has a type, and may have a default and a parser of the
/// allowed values. So the flags, [`Default`] and the validation agree, and only the flags need
/// clap.
macro_rules! settings {
    ($(
        $(#[doc = $doc:tt])*
        $(#[arg $arg:tt])*
        $(#[serde $serde:tt])?
        $name:ident: $type:ident $(<$item:ident>)? $(= $default:expr)? $(, allow $allowed:expr)?;
    )*) => {
        /// The settings of one node.
        ///
        /// The documentation of a field is also the help of its flag. Fields that serde skips have
        /// a type that allows no wrong value, or are checked when they are used.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[cfg_attr(feature = "clap", derive(clap::Args))]
        pub struct NodeConfig {$(
            $(#[doc = $doc])*
            $(#[cfg_attr(feature = "clap", arg $arg)])*
            $(#[cfg_attr(feature = "clap", arg(default_value_t = $default))])?
            $(#[cfg_attr(feature = "clap", arg(value_parser = $allowed))])?
            $(#[serde $serde])?
            pub $name: $type $(<$item>)?,
        )*}

        impl Default for NodeConfig {
            /// The name and the data directory are empty, and must be set.
            fn default() -> Self {
                Self { $($name: settings!(@default $($default)?),)* }
            }
        }

        impl NodeConfig {
            fn check_each(&self) -> Result<(), ConfigError> {
                let values = serde_json::to_value(self).expect("the fields are plain values");
                $($($allowed.check(stringify!($name), &values[stringify!($name)])?;)?)*
                Ok(())
            }
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}

settings! {
    /// Name of the node, unique in its cluster
    #[arg(long, help_heading = "Node", value_name = "NAME")]
    name: String, allow name();
    /// Data directory; created if it is missing
    #[arg(long, help_heading = "Node", value_name = "DIR")]
    #[serde(serialize_with = "displayed")]
    data: PathBuf, allow path("directory");
    /// Address on which the node serves HTTP
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    http: SocketAddr = loopback(7801), allow address();
    /// Address on which the node serves Redis clients, with the access tokens and the certificate
    /// of HTTP
    ///
    /// Default: none: no Redis clients
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    redis: Option<SocketAddr>, allow address();
    /// Address on which the node listens for peers, TCP and UDP on the same port
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    peer: SocketAddr = loopback(7901), allow address();
    /// Address at which others reach the node's HTTP, if it differs from `http`
    ///
    /// Default: the address of `http`; for 0.0.0.0, the address from which the node reaches its
    /// first seed
    #[arg(long, help_heading = "Node", value_name = "ADDR")]
    advertise_http: Option<SocketAddr>, allow reachable();
    /// Address at which other nodes reach the node, TCP and UDP on the same port, if it differs
    /// from `peer`
    ///
    /// Default: the address of `peer`; for 0.0.0.0, the address from which the node reaches its
    /// first seed
    #[arg(long, help_heading = "Node", value_name = "HOST:PORT")]
    advertise_peer: Option<String>, allow reachable_host();
    /// Peer addresses of nodes to join through; repeat the flag, or separate them with commas
    #[arg(long = "seed", help_heading = "Node", value_name = "HOST:PORT")]
    seeds: Vec<String>, allow seed();
    /// Kind of the node's network connection; a metered node keeps one outgoing connection to one
    /// member, accepts none, and does not gossip
    #[arg(long, help_heading = "Node", value_name = "KIND", value_enum, default_value_t)]
    #[serde(skip)]
    link: LinkKind;
    /// Name for the nodes that fail or are cut off together; sharding puts the copies of a
    /// partition into different zones
    ///
    /// Default: none: one zone for all
    #[arg(long, help_heading = "Node", value_name = "NAME")]
    zone: Option<String>, allow name();
    /// The node's share of the data in a sharded cluster; with 0, it only coordinates requests
    #[arg(long, help_heading = "Node", value_name = "SHARES")]
    weight: u16 = 100, allow number::<u16>(0..=1_000, "shares");
    /// Name of the cluster; nodes of other clusters are refused
    #[arg(long, help_heading = "Node", value_name = "NAME")]
    cluster: String = "grapevine".to_owned(), allow name();
    /// Certificate chain for TLS, in PEM; read again when it changes
    ///
    /// Default: none: no TLS
    #[arg(long, help_heading = "TLS", value_name = "FILE")]
    #[serde(skip)]
    tls_cert: Option<PathBuf>, allow path("file");
    /// Private key of the certificate, in PEM; read again when it changes
    #[arg(long, help_heading = "TLS", value_name = "FILE")]
    #[serde(skip)]
    tls_key: Option<PathBuf>, allow path("file");
    /// Time between two gossip rounds; joining and the detection of failures do not wait for them
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    gossip_interval_ms: u64 = 10_000, allow number::<u64>(50..=60_000, "milliseconds");
    /// Least time between two reports of changed data to the peers
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    pull_interval_ms: u64 = 1_000, allow number::<u64>(50..=60_000, "milliseconds");
    /// Largest allowed difference between the clocks of two nodes
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    max_clock_skew_ms: u64 = 60_000, allow number::<u64>(1_000..=3_600_000, "milliseconds");
    /// How long a member may be silent, while this node runs, before it is evicted
    #[arg(long, help_heading = "Replication", value_name = "S")]
    max_offline_s: u64 = 2_592_000, allow number::<u64>(10..=315_360_000, "seconds");
    /// Number of replicas that make a write durable before the response, if the request names none
    #[arg(long, help_heading = "Replication", value_name = "REPLICAS")]
    write_concern: WriteConcern = WriteConcern::ONE, allow write_concern();
    /// The time for which a write waits for the replicas that its write concern needs
    #[arg(long, help_heading = "Replication", value_name = "MS")]
    write_concern_timeout_ms: u64 = 5_000, allow number::<u64>(10..=600_000, "milliseconds");
    /// Space for hints: writes with the write concern `any` that wait for a replica
    #[arg(long, help_heading = "Replication", value_name = "MIB")]
    hints_max_mib: u64 = 256, allow number::<u64>(0..=65_536, "MiB");
    /// Pause after each partition in the background check of the stored data (scrub); 0 turns the
    /// check off
    #[arg(long, help_heading = "Storage", value_name = "MS")]
    scrub_pause_ms: u64 = 60_000, allow number::<u64>(0..=86_400_000, "milliseconds");
    /// Memory for the storage cache
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    cache_mib: usize = 64, allow number::<usize>(8..=65_536, "MiB");
    /// Largest HTTP request body, and largest argument of a Redis command
    #[arg(long, help_heading = "Clients", value_name = "BYTES")]
    max_body_bytes: usize = 8_388_608, allow number::<usize>(1_024..=67_108_864, "bytes");
    /// Time limit for the answer to an HTTP request, and for a pause while a request or a Redis
    /// command arrives
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    request_timeout_ms: u64 = 30_000, allow number::<u64>(100..=600_000, "milliseconds");
    /// How long a request waits for the writes that its session token names
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    token_wait_ms: u64 = 2_000, allow number::<u64>(0..=60_000, "milliseconds");
    /// Accept FLUSHDB and FLUSHALL from Redis clients; they also delete the key-values, maps and
    /// sets of HTTP clients
    #[arg(long, help_heading = "Clients", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    redis_allow_flush: bool = false;
    /// Accept SET with NX and a TTL from Redis clients; it is no lock, because clients on two nodes
    /// can both succeed
    #[arg(long, help_heading = "Clients", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    redis_allow_set_nx_ttl: bool = false;
    /// Maximum number of messages that a topic keeps; a topic's own setting may be lower
    #[arg(long, help_heading = "Topics", value_name = "COUNT")]
    topic_max_messages: u64 = 100_000, allow number::<u64>(1..=10_000_000, "messages");
    /// How long a message is kept; a topic's own setting may be lower
    #[arg(long, help_heading = "Topics", value_name = "S")]
    topic_max_age_s: u64 = 31_536_000, allow number::<u64>(1..=3_153_600_000, "seconds");
    /// How many changes of a contact are kept in its history, to view and undo them
    #[arg(long, help_heading = "Contacts", value_name = "COUNT")]
    contact_history_versions: usize = 20, allow number::<usize>(0..=1_000, "changes");
    /// How long a change of a contact is kept in its history
    #[arg(long, help_heading = "Contacts", value_name = "S")]
    contact_history_age_s: u64 = 2_592_000, allow number::<u64>(1..=3_153_600_000, "seconds");
    /// How long deletions are remembered, positions of clients are valid, and offline edits are
    /// accepted
    #[arg(long, help_heading = "Storage", value_name = "S")]
    remember_deletions_s: u64 = 2_592_000, allow number::<u64>(1..=31_536_000, "seconds");
    /// Space for remembered deletions; above this limit, the oldest are forgotten sooner
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    remember_deletions_mib: u64 = 1_024, allow number::<u64>(1..=1_048_576, "MiB");
    /// Space for expired values that an absent member may have renewed; above this limit, the
    /// oldest are removed
    #[arg(long, help_heading = "Storage", value_name = "MIB")]
    retain_expired_mib: u64 = 256, allow number::<u64>(0..=1_048_576, "MiB");
    /// Maximum number of clients that are subscribed at the same time, to topics or to all changes
    #[arg(long, help_heading = "Clients", value_name = "COUNT")]
    max_listeners: usize = 10_000, allow number::<usize>(0..=15_000, "clients");
    /// Time between two heartbeats to subscribed clients
    #[arg(long, help_heading = "Clients", value_name = "MS")]
    heartbeat_ms: u64 = 15_000, allow number::<u64>(100..=600_000, "milliseconds");
    /// How long a node that shuts down still accepts requests, while /readyz already reports the
    /// shutdown; use at least the time that your load balancer needs to notice
    #[arg(long, help_heading = "Shutdown", value_name = "MS")]
    drain_notice_ms: u64 = 0, allow number::<u64>(0..=600_000, "milliseconds");
    /// How long the node waits, after the drain notice, for HTTP requests in progress before it
    /// closes their connections
    #[arg(long, help_heading = "Shutdown", value_name = "MS")]
    drain_timeout_ms: u64 = 10_000, allow number::<u64>(0..=600_000, "milliseconds");
    /// Give free space back to the file system at the start, if more than half of data.redb is free
    #[arg(long, help_heading = "Storage", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    compact_at_start: bool = false;
    /// File with the cluster secret from `grapevine secret new`, or with two secrets while you
    /// replace one; read again when the file changes
    ///
    /// Default: none: `GRAPEVINE_CLUSTER_SECRET` is used, or no secret, which is allowed only on
    /// loopback addresses
    #[arg(long, help_heading = "Security", value_name = "FILE")]
    #[serde(skip)]
    cluster_secret_file: Option<PathBuf>, allow path("file");
    /// The secrets that the node shares with its cluster. It sends with the first one. They are no
    /// setting, because a flag or a settings file must not contain them.
    #[arg(skip)]
    #[serde(skip)]
    cluster_secrets: Secrets;
    /// File with the first admin token, from `grapevine token generate`; it is added if the cluster
    /// never had a token
    #[arg(long, help_heading = "Security", value_name = "FILE")]
    #[serde(skip)]
    first_token_file: Option<PathBuf>, allow path("file");
    /// Allow addresses other than loopback without any protection
    #[arg(long, help_heading = "Security", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    insecure: bool = false;
    /// What is logged under the target `audit`: nothing (off), changes that need an admin token and
    /// refused attempts (admin), or also every write (writes)
    #[arg(long, help_heading = "Security", value_name = "WHAT", value_enum, default_value_t)]
    #[serde(skip)]
    audit_log: AuditLog;
    /// Region of phone numbers that are written without a country code
    ///
    /// Default: none: only numbers that begin with a plus sign are interpreted
    #[arg(long, help_heading = "Contacts", value_name = "CODE")]
    default_region: Option<String>, allow region();
    /// Merge edits that an address book program made to an earlier version of a card; if false,
    /// they are refused with 412
    #[arg(long, help_heading = "Contacts", value_name = "BOOL")]
    #[arg(action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    merge_cards: bool = true;
    /// Language for sorting names, if a request gives none
    ///
    /// Default: none: the order that fits most languages
    #[arg(long, help_heading = "Contacts", value_name = "LANGUAGE")]
    locale: Option<String>, allow locale();
    /// Origins of web pages that may use this node from a browser; repeat the flag, or separate
    /// them with commas
    #[arg(long = "cors-origin", help_heading = "Security", value_name = "ORIGIN")]
    cors_origins: Vec<String>, allow origin();
    /// Proxies whose `X-Forwarded-For` is trusted, for the audit log and the limit on failed
    /// attempts; repeat the flag, or separate them with commas
    #[arg(long = "trusted-proxy", help_heading = "Security", value_name = "NETWORK")]
    trusted_proxies: Vec<IpNet>, allow network();
}

fn loopback(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

impl NodeConfig {
    /// The settings of a node with defaults for everything else.
    #[must_use]
    pub fn new(name: impl Into<String>, data: PathBuf, http: SocketAddr, peer: SocketAddr) -> Self {
        Self {
            name: name.into(),
            data,
            http,
            peer,
            ..Self::default()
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

    /// Checks every setting, for a program that wrote the fields itself. Opens no file and resolves
    /// no name.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.check_each()?;
        self.check_together()
    }

    /// Checks the rules that concern more than one setting.
    pub(super) fn check_together(&self) -> Result<(), ConfigError> {
        let listens = [
            ("http", Some(self.http)),
            ("redis", self.redis),
            ("peer", Some(self.peer)),
        ];
        for (index, (first, address)) in listens.into_iter().enumerate() {
            let mut others = listens[index + 1..].iter();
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
