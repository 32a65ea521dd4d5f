//! The settings of a service.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use grapevine_access::{Issuer, UserLimits};
use grapevine_api::WriteConcern;
use grapevine_config::{AuditLog, NodeConfig};
use grapevine_data::{Feature, QuotaLimits};
use grapevine_model::Retention;
use grapevine_positions::Checkpoints;
use grapevine_requests::IdempotencyKeys;
use grapevine_secret::{Keyring, SecretFile};
use grapevine_sharding::Hints;
use grapevine_util::clock::{SystemClock, WallClock};

/// The settings of a service, and the parts that a node shares with it.
pub struct ServiceOptions {
    /// The features that have commands or a collection.
    pub features: Vec<&'static dyn Feature>,
    /// The time of day, which decides when values and access tokens expire.
    pub clock: Arc<dyn WallClock>,
    /// The checkpoints, if the caller keeps them up to date.
    pub checkpoints: Option<Arc<Checkpoints>>,
    /// The cluster secrets, of which peers must have one. If peers need no secret, nobody can
    /// create the first access token.
    pub peers: Option<Keyring>,
    /// The file of these secrets, which a rotation changes.
    pub secret_file: Option<Arc<SecretFile>>,
    /// True if requests need no token until the first one is created.
    pub is_open: bool,
    /// The issuer whose JWTs are accepted. With one, every request needs a token.
    pub issuer: Option<Arc<Issuer>>,
    /// The other nodes to which clients may send their access tokens.
    pub failover_urls: Vec<String>,
    /// The operations that the audit log records.
    pub audit: AuditLog,
    /// The region of this node, as a code of ISO 3166-1. Features read values by its rules.
    pub region: Option<Arc<str>>,
    /// The maximum number and age of the messages of a topic.
    pub retention: Retention,
    /// The longest wait of a request for the writes that its session token names.
    pub token_wait: Duration,
    /// The greatest allowed difference between the clocks of two members, in milliseconds.
    pub max_clock_skew_ms: u64,
    /// The maximum number of clients that listen to changes.
    pub max_listeners: usize,
    /// The time between two heartbeats to them.
    pub heartbeat: Duration,
    /// The rate of each user, and the budgets that users share.
    pub user_limits: UserLimits,
    /// The write concern of requests that name none.
    pub write_concern: WriteConcern,
    /// The time that a write waits for the replicas that its concern needs.
    pub write_concern_timeout: Duration,
    /// The hints of the node. The default stores none.
    pub hints: Hints,
    /// The idempotency keys of counters.
    pub idempotency: IdempotencyKeys,
    /// The default limits of a prefix.
    pub quota: QuotaLimits,
    /// The setting `jwt_write`, in the form in which calls carry it.
    pub user_templates: Vec<String>,
    /// The setting `jwt_share`.
    pub shared_folders: grapevine_model::SharedFolders,
    /// The file in which a join by bundle saves the access token of this leaf.
    pub token_file: PathBuf,
}

impl Default for ServiceOptions {
    /// The default settings, with the system clock and without cluster secrets.
    fn default() -> Self {
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self::from(&NodeConfig::new("", PathBuf::new(), nowhere, nowhere))
    }
}

impl From<&NodeConfig> for ServiceOptions {
    fn from(config: &NodeConfig) -> Self {
        Self {
            clock: Arc::new(SystemClock),
            features: Vec::new(),
            checkpoints: None,
            peers: None,
            secret_file: None,
            issuer: None,
            is_open: (config.is_local() || config.insecure)
                && config.first_token_file.is_none()
                && !config.require_token,
            failover_urls: config.failover_urls.clone(),
            audit: config.audit_log,
            region: config.default_region.as_deref().map(Arc::from),
            retention: config.topic_retention(),
            token_wait: Duration::from_millis(config.token_wait_ms),
            max_clock_skew_ms: config.max_clock_skew_ms,
            max_listeners: config.max_listeners,
            user_limits: UserLimits {
                requests_per_s: config.user_requests_per_s,
                max_connections: usize::MAX,
                max_body_bytes: config.max_body_bytes,
            },
            heartbeat: Duration::from_millis(config.heartbeat_ms),
            write_concern: config.write_concern,
            write_concern_timeout: Duration::from_millis(config.write_concern_timeout_ms),
            hints: Hints::default(),
            quota: config.into(),
            token_file: config.setup().token(),
            shared_folders: config.shared_folders(),
            user_templates: config.jwt_write.iter().map(ToString::to_string).collect(),
            idempotency: IdempotencyKeys::new(
                config.idempotency_keys_s,
                config.idempotency_keys_mib,
            ),
        }
    }
}
