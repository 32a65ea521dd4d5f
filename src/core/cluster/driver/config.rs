//! The settings of the driver.

use std::time::Duration;

use grapevine_model::FeatureSet;
use grapevine_secret::Keyring;
use grapevine_sync::{PROTOCOL_VERSION, engine::EngineConfig};

use crate::transport::LinkConfig;

/// The default of [`DriverConfig::max_links`].
pub const MAX_LINKS: usize = 1_024;

/// How this node introduces itself to peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalPeer {
    /// The name of its cluster.
    pub cluster: String,
    /// The name of the node.
    pub name: String,
    /// The address at which others reach its HTTP server (`host:port`).
    pub http: String,
    /// The address at which others reach it for sync (`host:port`).
    pub peer: String,
    /// True for a leaf. It keeps one connection, which it has opened.
    pub is_leaf: bool,
    /// True if it leaves its cluster when it stops.
    pub ephemeral: bool,
    /// Its zone; empty for the default zone.
    pub zone: String,
    /// Its share of the data in the next layout, from 0 to 1,000.
    pub weight: u16,
    /// The features that it has.
    pub features: FeatureSet,
}

/// The settings of a driver.
#[derive(Clone, Debug)]
pub struct DriverConfig {
    /// How this node introduces itself to peers.
    pub local: LocalPeer,
    /// The keys of the cluster secret. Without any, every node on the network can connect.
    pub keyring: Keyring,
    /// The version of the protocol that this node announces. Only tests change it.
    pub protocol_version: u8,
    /// The greatest difference allowed between a peer's wall clock and ours, in milliseconds.
    pub max_clock_skew_ms: u64,
    /// The engine's settings.
    pub engine: EngineConfig,
    /// Maximum number of accepted connections that have passed the handshake.
    pub max_links: usize,
    /// The limits of each link.
    pub link: LinkConfig,
    /// The time between two keep-alives on a metered link. It is shorter than the time
    /// after which NAT routers forget a connection. Such a link ends after three silent periods.
    pub metered_keep_alive_period: Duration,
    /// A leaf looks for a better hub at a random moment within this time after it has connected.
    pub failback_period: Duration,
    /// A leaf checks the fitness of its hub about this often. It moves after ten bad results.
    pub fitness_check_period: Duration,
    /// The timeout for connecting.
    pub connect_timeout: Duration,
    /// The timeout for each part of the handshake: proving the secret, and introducing oneself.
    pub handshake_timeout: Duration,
    /// Upper limit of the delay before the first retry of an address. It doubles with each retry.
    pub min_redial_period: Duration,
    /// Upper limit of the delay before any retry of an address.
    pub max_redial_period: Duration,
    /// The pause of the scrub after each partition; `None` turns the scrub off.
    pub scrub_pause: Option<Duration>,
}

impl DriverConfig {
    /// Returns the default settings with these values.
    #[must_use]
    pub fn new(local: LocalPeer, max_clock_skew_ms: u64) -> Self {
        Self {
            local,
            keyring: Keyring::without_secret(),
            protocol_version: PROTOCOL_VERSION,
            max_clock_skew_ms,
            engine: EngineConfig::default(),
            max_links: MAX_LINKS,
            link: LinkConfig::default(),
            metered_keep_alive_period: Duration::from_secs(30),
            failback_period: Duration::from_secs(300),
            fitness_check_period: Duration::from_secs(1),
            connect_timeout: Duration::from_secs(15),
            handshake_timeout: Duration::from_secs(30),
            min_redial_period: Duration::from_millis(100),
            max_redial_period: Duration::from_secs(5),
            scrub_pause: None,
        }
    }
}
