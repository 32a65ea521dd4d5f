//! The service of one node.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use grapevine_cluster::{ClusterControl, NodeStatus};
use grapevine_config::{AuditLog, NodeConfig};
use grapevine_crdt::raw::Fence;
use grapevine_model::{PartitionSet, Retention, WriteConcern};
use grapevine_secret::{Keyring, SecretFile};
use grapevine_store::Store;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::{
    clock::{SystemClock, WallClock},
    future::BoxFuture,
};
use prometheus_client::metrics::counter::Counter;
use tokio_util::sync::CancellationToken;

use crate::{
    Backups, Bundles, Caller, Calls, Checkpoints, Confirmations, Feature, Features, Feed, Hints,
    IdempotencyKeys, Invitations, LocalNode, Posts, QuotaLimits, Quotas, RequestSource,
    SchemaAdmin, SecretRotation, ServiceError, Sessions, SharedCommits, Tokens, TombstoneRetention,
    UserRules,
    access::{Grants, Guard, Issuer, Principal, Refusal, UserLimits, Users},
    audit,
    calls::Router,
    data::maps::query::stats::QueryStats,
    offline::signer::VersionSigner,
    request::limits::Limits,
    schemas::cache::SchemaCache,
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
    /// The time of day, which decides when values and access tokens expire.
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

/// Everything that a client can ask of this node. It serves reads, writes and changes itself, and
/// has a part for most other subjects. A part never knows the service.
pub struct Service {
    /// Says whether this node can serve a request now.
    pub local: Arc<LocalNode>,
    /// Sends requests to other nodes.
    pub calls: Arc<Calls>,
    /// Lets a client read its own writes on every node.
    pub sessions: Arc<Sessions>,
    /// Waits for the copies that a write concern requires.
    pub confirmations: Arc<Confirmations>,
    /// Limits the space of each user.
    pub quotas: Arc<Quotas>,
    /// Builds the writes of new messages.
    pub posts: Posts,
    /// Creates and revokes access tokens.
    pub tokens: Tokens,
    /// Blocks users, and sets their quotas.
    pub user_rules: UserRules,
    /// Lets machines join, and locks leaves out.
    pub invitations: Invitations,
    /// Stores the JSON Schemas of records.
    pub schema_admin: SchemaAdmin,
    /// Exchanges writes by files.
    pub bundles: Arc<Bundles>,
    /// Makes backups, and remembers the last one.
    pub backups: Backups,
    /// Changes the cluster secret on all hubs.
    pub secret_rotation: Arc<SecretRotation>,

    pub(crate) store: Store,
    pub(crate) shared_commits: SharedCommits,
    pub(crate) features: Features,
    pub(crate) cluster: Arc<dyn ClusterControl>,
    /// The checkpoints, to which the positions of clients refer.
    pub(crate) checkpoints: Arc<Checkpoints>,
    guard: Arc<Guard>,
    pub(crate) signer: VersionSigner,
    pub(crate) query_stats: QueryStats,
    /// The changes that the audit log records.
    audit: AuditLog,
    pub(crate) region: Option<Arc<str>>,
    pub(crate) failover_urls: Vec<String>,
    pub(crate) limits: Limits,
    users: Arc<Users>,
    /// Chooses the replicas of partitions.
    pub(crate) router: Arc<Router>,
    /// The writes that wait for a replica.
    pub(crate) hints: Hints,
    pub(crate) idempotency: Arc<IdempotencyKeys>,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) schema_refusals: Counter,
    /// The leases, if the program keeps any.
    pub(super) lease_hook: Option<Arc<dyn LeaseHook>>,
    /// Sends changes to the clients that listen.
    pub(crate) feed: Feed,
    /// This service, for work that outlives a request. It is set when the node serves calls.
    pub(crate) this: OnceLock<Weak<Self>>,
}

impl Service {
    /// Puts the parts together, from the bottom up.
    #[must_use]
    pub fn new(store: Store, cluster: Arc<dyn ClusterControl>, options: ServiceOptions) -> Self {
        let local = Arc::new(LocalNode::new(store.clone(), cluster.clone(), &options));
        let checkpoints = options.checkpoints.clone().unwrap_or_else(|| {
            let retention = TombstoneRetention::default();
            Arc::new(Checkpoints::new(
                store.clone(),
                local.clock.clone(),
                retention,
            ))
        });
        options.hints.resume_clock(&store);
        let guard = Guard::new(store.clone(), local.keyring.clone(), options.is_open)
            .with_issuer(options.issuer.clone());
        let known_cut = checkpoints.positions().known().clone();
        let router = Arc::new(Router::new(cluster.driver(), known_cut));
        let calls = Arc::new(Calls::new(
            local.clone(),
            router.clone(),
            options.token_wait,
        ));
        let sessions = Sessions::new(local.clone(), router.clone(), checkpoints.clone(), &options);
        let sessions = Arc::new(sessions);
        let confirmations =
            Confirmations::new(local.clone(), calls.clone(), sessions.clone(), &options);
        let quotas = Arc::new(Quotas::new(local.clone(), calls.clone(), &options));
        let posts = Posts::new(local.clone(), &options);
        let users = Arc::new(Users::new(
            options.user_limits,
            options.max_listeners,
            guard.refusals().clone(),
        ));
        let grants = Grants::for_node(store.clone(), options.peers);
        let schemas = Arc::new(SchemaCache::default());
        let bundles = Arc::new(Bundles::new(local.clone(), options.token_file));
        let rotation = SecretRotation::new(local.clone(), calls.clone(), options.secret_file);
        Self {
            confirmations: Arc::new(confirmations),
            tokens: Tokens::new(local.clone(), grants.clone()),
            user_rules: UserRules::new(
                local.clone(),
                grants.clone(),
                users.clone(),
                quotas.clone(),
            ),
            invitations: Invitations::new(local.clone(), grants.clone(), router.clone()),
            schema_admin: SchemaAdmin::new(local.clone(), grants, schemas.clone()),
            backups: Backups::new(local.clone(), bundles.clone()),
            secret_rotation: Arc::new(rotation),
            shared_commits: SharedCommits::new(store.clone()),
            features: Features::new(&options.features),
            guard: Arc::new(guard),
            signer: VersionSigner::new(local.keyring.clone()),
            query_stats: QueryStats::default(),
            audit: options.audit,
            region: options.region,
            failover_urls: options.failover_urls,
            limits: Limits::default(),
            hints: options.hints,
            idempotency: Arc::new(options.idempotency),
            schema_refusals: Counter::default(),
            lease_hook: options.lease_hook,
            feed: Feed::new(options.max_listeners, options.heartbeat),
            this: OnceLock::new(),
            local,
            calls,
            sessions,
            quotas,
            posts,
            bundles,
            store,
            cluster,
            checkpoints,
            users,
            router,
            schemas,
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
        self.local.clock.unix_ms()
    }

    /// Returns the name, the addresses and the uptime of the node.
    #[must_use]
    pub fn node(&self) -> NodeStatus {
        self.cluster.node()
    }

    /// Returns the region of this node, for values that depend on one.
    #[must_use]
    pub fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    /// Returns true if the cluster has a layout.
    #[must_use]
    pub fn is_sharded(&self) -> bool {
        self.router.is_sharded()
    }

    /// Returns the accounts of the recent users. It checks no access rights.
    #[must_use]
    pub fn users(&self) -> &Users {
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
        self.local.closing.clone()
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
        let now_ms = self.local.clock.unix_ms();
        let principal = self.guard.admit(token, source.client.ip(), now_ms);
        self.caller(principal, source)
    }

    /// Admits a client that opens a live stream with a ticket.
    pub fn admit_ticket(&self, ticket: &str, source: RequestSource) -> Result<Caller, Refusal> {
        let now_ms = self.local.clock.unix_ms();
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
            long_reads: self.local.long_reads.clone(),
            clock: self.local.clock.clone(),
            audit: self.audit,
            tracker: None,
            skips_damaged: false,
        })
    }

    /// Ends everything that may take long: listeners, and requests that wait.
    pub fn close(&self) {
        self.feed.close();
        self.local.closing.cancel();
    }
}
