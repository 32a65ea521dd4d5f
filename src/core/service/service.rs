//! The service of one node.

use std::{
    future::Future,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use grapevine_cluster::{ClusterControl, NodeStatus, calls::MAX_CLOCK_AHEAD_MS};
use grapevine_config::{AuditLog, NodeConfig};
use grapevine_crdt::raw::{Fence, HybridClock};
use grapevine_model::{PartitionSet, Retention, WriteConcern};
use grapevine_secret::{Keyring, SecretFile};
use grapevine_store::Store;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::{
    clock::{SystemClock, WallClock},
    future::BoxFuture,
};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio_util::sync::CancellationToken;

use crate::{
    Caller, Checkpoints, Feature, Features, Feed, Hints, IdempotencyKeys, RequestSource,
    ServiceError, SharedCommits, TombstoneRetention,
    access::{Grants, Guard, Issuer, Principal, Refusal, UserLimits, Users},
    admin::backup_log::BackupLog,
    audit,
    calls::Router,
    data::maps::query::stats::QueryStats,
    offline::signer::VersionSigner,
    quota::{limits::QuotaLimits, overrides::OverrideCache},
    request::limits::Limits,
    schemas::cache::SchemaCache,
    write::concern::Confirmations,
};

/// The interface of the service to the feature `lease`.
pub trait LeaseHook: Send + Sync {
    /// Asks the voters whether the lease of `holder` has its token now.
    fn is_holder<'a>(&'a self, holder: &'a Fence) -> BoxFuture<'a, Result<bool, ServiceError>>;

    /// Waits until this node has what earlier holders wrote to `partitions`: all that its
    /// neighbours have, and what the last release of `lease` has recorded.
    fn wait_for_earlier_holders<'a>(
        &'a self,
        service: &'a Service,
        caller: &'a Caller,
        lease: Option<String>,
        partitions: PartitionSet,
    ) -> BoxFuture<'a, Result<(), ServiceError>>;

    /// Adds the metrics of the leases.
    fn measure(&self, out: &mut Exposition);
}

/// The settings of a service, and the parts that a node shares with it.
pub struct ServiceOptions {
    /// The features that have commands or a collection.
    pub features: Vec<&'static dyn Feature>,
    /// The clock.
    pub clock: Arc<dyn WallClock>,
    /// The checkpoints, if the caller keeps them up to date.
    pub checkpoints: Option<Arc<Checkpoints>>,
    /// The leases, if the program keeps any.
    pub lease_hook: Option<Arc<dyn LeaseHook>>,
    /// The cluster secrets, of which peers must have one. If peers need no secret, nobody can
    /// create the first access token.
    pub peers: Option<Keyring>,
    /// The file of these secrets, which a rotation changes.
    pub secret_file: Option<Arc<SecretFile>>,
    /// Whether requests need no token until the first one is created.
    pub is_open: bool,
    /// The issuer whose JWTs are accepted. With one, every request needs a token.
    pub issuer: Option<Arc<Issuer>>,
    /// The other nodes to which clients may send their access tokens.
    pub failover_urls: Vec<String>,
    /// The changes that the audit log records.
    pub audit: AuditLog,
    /// The region of this node, as a code of ISO 3166-1. Features read values by its rules.
    pub region: Option<Arc<str>>,
    /// How many messages a topic keeps at most, and for how long.
    pub retention: Retention,
    /// How long a request waits for the writes that its session token names.
    pub token_wait: Duration,
    /// How far the clocks of two members may differ, in milliseconds.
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
            lease_hook: None,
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
            user_templates: config.jwt_write.iter().map(ToString::to_string).collect(),
            idempotency: IdempotencyKeys::new(
                config.idempotency_keys_s,
                config.idempotency_keys_mib,
            ),
        }
    }
}

/// The settings that several kinds of requests read: see [`ServiceOptions`].
pub(crate) struct Settings {
    pub(crate) region: Option<Arc<str>>,
    pub(crate) retention: Retention,
    pub(crate) token_wait: Duration,
    /// How far the time of a session can move the clock. Peers must still accept that clock.
    pub(crate) max_session_lead_ms: u64,
    pub(crate) failover_urls: Vec<String>,
    pub(crate) quota: QuotaLimits,
    pub(crate) user_templates: Vec<String>,
    pub(crate) token_file: PathBuf,
}

/// Everything that a client can ask of this node.
pub struct Service {
    pub(crate) store: Store,
    pub(crate) shared_commits: SharedCommits,
    pub(crate) features: Features,
    pub(crate) cluster: Arc<dyn ClusterControl>,
    pub(crate) clock: Arc<dyn WallClock>,
    /// The checkpoints, to which the positions of clients refer.
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) guard: Arc<Guard>,
    pub(crate) grants: Grants,
    /// The cluster secrets, which seal bundles and backups.
    pub(crate) keyring: Keyring,
    pub(crate) secret_file: Option<Arc<SecretFile>>,
    pub(crate) signer: VersionSigner,
    pub(crate) query_stats: QueryStats,
    /// The changes that the audit log records.
    audit: AuditLog,
    pub(crate) settings: Settings,
    pub(crate) limits: Limits,
    pub(crate) backups: Arc<BackupLog>,
    users: Users,
    /// Chooses the replicas of partitions, and calls them.
    pub(crate) router: Router,
    /// The default write concern, and the metrics of confirmations.
    pub(crate) confirmations: Confirmations,
    /// The writes that wait for a replica.
    pub(crate) hints: Hints,
    pub(crate) idempotency: Arc<IdempotencyKeys>,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) schema_refusals: Counter,
    pub(crate) quota_overrides: OverrideCache,
    /// The leases, if the program keeps any.
    pub(super) lease_hook: Option<Arc<dyn LeaseHook>>,
    /// The clock for the ids of messages that are posted on this node.
    pub(super) message_times: Mutex<HybridClock>,
    /// Sends changes to the clients that listen.
    pub(crate) feed: Feed,
    /// Writes in progress hold it for reading. A node that leaves its cluster holds it for writing,
    /// so no write is acknowledged that the others do not get.
    pub(super) writing: RwLock<()>,
    /// Cancelled when waiting requests must end.
    pub(crate) closing: CancellationToken,
    /// This service, for work that outlives a request. It is set when the node serves calls.
    pub(crate) this: OnceLock<Weak<Self>>,
}

impl Service {
    /// The service of a node that holds `store`.
    #[must_use]
    pub fn new(store: Store, cluster: Arc<dyn ClusterControl>, options: ServiceOptions) -> Self {
        let clock = options.clock;
        let checkpoints = options.checkpoints.unwrap_or_else(|| {
            let retention = TombstoneRetention::default();
            Arc::new(Checkpoints::new(store.clone(), clock.clone(), retention))
        });
        let peers = options.peers;
        let keyring = peers.clone().unwrap_or_else(Keyring::without_secret);
        options.hints.resume_clock(&store);
        let guard = Guard::new(store.clone(), keyring.clone(), options.is_open)
            .with_issuer(options.issuer.clone());
        Self {
            features: Features::new(&options.features),
            router: Router::new(
                cluster.driver(),
                Arc::clone(checkpoints.positions().known()),
            ),
            confirmations: Confirmations::new(options.write_concern, options.write_concern_timeout),
            hints: options.hints,
            schemas: Arc::default(),
            schema_refusals: Counter::default(),
            quota_overrides: OverrideCache::default(),
            idempotency: Arc::new(options.idempotency),
            checkpoints,
            users: Users::new(
                options.user_limits,
                options.max_listeners,
                Arc::clone(guard.refusals()),
            ),
            guard: Arc::new(guard),
            grants: Grants::for_node(store.clone(), peers),
            query_stats: QueryStats::default(),
            signer: VersionSigner::new(keyring.clone()),
            keyring,
            secret_file: options.secret_file,
            audit: options.audit,
            settings: Settings {
                region: options.region,
                retention: options.retention,
                token_wait: options.token_wait,
                max_session_lead_ms: options.max_clock_skew_ms.min(MAX_CLOCK_AHEAD_MS / 5),
                failover_urls: options.failover_urls,
                quota: options.quota,
                user_templates: options.user_templates,
                token_file: options.token_file,
            },
            limits: Limits::default(),
            backups: Arc::new(BackupLog::open(store.directory())),
            shared_commits: SharedCommits::new(store.clone()),
            lease_hook: options.lease_hook,
            store,
            cluster,
            clock,
            message_times: Mutex::default(),
            feed: Feed::new(options.max_listeners, options.heartbeat),
            writing: RwLock::new(()),
            closing: CancellationToken::new(),
            this: OnceLock::new(),
        }
    }

    /// Returns the data of the node. It checks no access rights.
    #[must_use]
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the state of the cluster. It checks no access rights.
    #[must_use]
    pub fn cluster(&self) -> &dyn ClusterControl {
        &*self.cluster
    }

    /// Returns the checkpoints, to which the positions of clients refer.
    #[must_use]
    pub const fn checkpoints(&self) -> &Arc<Checkpoints> {
        &self.checkpoints
    }

    /// Returns the idempotency keys of counters. The node runs their rounds.
    #[must_use]
    pub const fn idempotency_keys(&self) -> &Arc<IdempotencyKeys> {
        &self.idempotency
    }

    /// Returns the time on the clock of the node, in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_ms()
    }

    /// Returns the name, the addresses and the uptime of the node.
    #[must_use]
    pub fn node(&self) -> NodeStatus {
        self.cluster.node()
    }

    /// Returns the region of this node, for values that depend on one.
    #[must_use]
    pub fn region(&self) -> Option<&str> {
        self.settings.region.as_deref()
    }

    /// Returns true if the cluster has a layout.
    #[must_use]
    pub fn is_sharded(&self) -> bool {
        self.router.is_sharded()
    }

    /// Returns the accounts of the recent users. It checks no access rights.
    #[must_use]
    pub const fn users(&self) -> &Users {
        &self.users
    }

    /// Returns the feed, which counts the listeners.
    #[must_use]
    pub const fn feed(&self) -> &Feed {
        &self.feed
    }

    /// Returns a token that [`Self::close`] cancels.
    #[must_use]
    pub fn closing(&self) -> CancellationToken {
        self.closing.clone()
    }

    /// Returns the issuer whose JWTs this node accepts.
    #[must_use]
    pub fn issuer(&self) -> Option<&Arc<Issuer>> {
        self.guard.issuer()
    }

    /// Admits the program that embeds the node. It owns the files, so it needs no access token.
    #[must_use]
    pub fn admit_owner(&self) -> Caller {
        self.caller(Ok(Principal::Owner), RequestSource::local())
            .expect("only a refusal is an error")
    }

    /// Admits a client with the token `token`, or with none.
    pub fn admit(&self, token: Option<&str>, source: RequestSource) -> Result<Caller, Refusal> {
        let now_ms = self.clock.unix_ms();
        let principal = self.guard.admit(token, source.client.ip(), now_ms);
        self.caller(principal, source)
    }

    /// Admits a client that opens a live stream with a ticket.
    pub fn admit_ticket(&self, ticket: &str, source: RequestSource) -> Result<Caller, Refusal> {
        let now_ms = self.clock.unix_ms();
        let principal = self.guard.admit_ticket(ticket, source.client.ip(), now_ms);
        self.caller(principal, source)
    }

    fn caller(
        &self,
        principal: Result<Principal, Refusal>,
        source: RequestSource,
    ) -> Result<Caller, Refusal> {
        if let Err(Refusal::BadToken | Refusal::BadJwt(_) | Refusal::Expired) = principal
            && self
                .users
                .address_account(source.client.ip())
                .may_audit_refusal()
        {
            audit::refused(self.audit, &source, None, None);
        }
        let principal = principal?;
        Ok(Caller {
            account: self.users.account(&principal, &source),
            connection: None,
            principal,
            source,
            guard: self.guard.clone(),
            long_reads: self.limits.long_reads.clone(),
            clock: self.clock.clone(),
            audit: self.audit,
            tracker: None,
            skips_damaged: false,
        })
    }

    /// Like [`Caller::long_read`], for a read that no user pays for.
    pub fn long_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, ServiceError>> {
        self.limits.long_reads.clone().run(None, read)
    }

    /// Begins writes. Refuses them while the clock is wrong, or if this node is leaving its
    /// cluster. Keep the returned guard until the writes are durable: the node does not leave
    /// before.
    pub fn begin_writing(&self) -> Result<RwLockReadGuard<'_, ()>, ServiceError> {
        self.check_clock()?;
        match self.writing.try_read() {
            Ok(writing) if !self.cluster.is_leaving() => Ok(writing),
            _ => {
                let detail = "this node stops, is leaving its cluster, or has left it; write to another node";
                Err(ServiceError::Unavailable(detail.to_owned()))
            }
        }
    }

    /// Waits for the writes in progress, and refuses new ones until the result is dropped.
    pub async fn refuse_writes(&self) -> RwLockWriteGuard<'_, ()> {
        self.writing.write().await
    }

    /// Refuses a request that needs to know the other members, until this node has met its cluster.
    pub fn require_cluster(&self) -> Result<(), ServiceError> {
        let reason = self.cluster.unmet();
        reason.map_or(Ok(()), |reason| Err(ServiceError::Unavailable(reason)))
    }

    /// Refuses writes while the clock is wrong.
    pub(super) fn check_clock(&self) -> Result<(), ServiceError> {
        let fault = self.cluster.clock_fault();
        fault.map_or(Ok(()), |fault| Err(ServiceError::ClockOff(fault)))
    }

    /// Ends everything that may take long: listeners, and requests that wait.
    pub fn close(&self) {
        self.feed.close();
        self.closing.cancel();
    }

    /// Waits for `waiting`. If this node shuts down first, the error tells the client to ask
    /// another node.
    pub async fn unless_closing<T>(
        &self,
        waiting: impl Future<Output = T>,
    ) -> Result<T, ServiceError> {
        let waited = self.closing.run_until_cancelled(waiting).await;
        waited.ok_or_else(ServiceError::closing)
    }
}
