//! Starts and stops a node.

use std::{
    fs,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use grapevine_cluster::{
    ClusterControl, GossipTotals, cluster_of_copy, driver::DriverTotals, expect_cluster,
    found_cluster, start_without_seeds,
};
use grapevine_config::{NodeConfig, SettingValues};
use grapevine_http::InProcessApi;
use grapevine_model::{ClusterMark, Condition, PartitionId};
use grapevine_service::{
    Hints, Service, ServiceOptions,
    access::{GrantError, Grants},
};
use grapevine_store::{RequestClock, Store, StoreError, run_blocking};
use grapevine_util::{
    clock::{AdjustableClock, SystemClock, WallClock},
    future::BoxFuture,
};
use tokio::sync::{Mutex, watch};

use super::{
    addresses::PeerAddresses, catching_up::CatchUp, closed, existing_data::needs_secret,
    join::join, peering, seed_check::SeedCheck, store::open_store,
};
use crate::{
    NodeError,
    access::{
        first_token::{self, FirstAccessToken},
        issuer_keys::KeyLoader,
        peer_audit::PeerAudit,
        standalone,
    },
    context::NodeContext,
    features::{self, RunningFeatures, add_hooks},
    leaf::hub_server,
    leaf::unsent::UnsentWrites,
    membership::{
        advertiser::Advertiser,
        id_handover::IdHandover,
        reachability::{DialBackCall, Reachability},
        takeover::Takeover,
    },
    status::{census::Census, metrics::WorkerMetrics, view::NodeView},
    workers::{
        checkpoints::{CheckpointWorker, tombstone_retention},
        deletion_space::DeletionSpaceWorker,
        duplicates::DuplicateWorker,
        expiry::Expiry,
        hold::HoldWorker,
        idempotency::IdempotencyWorker,
        indexes::IndexWorker,
        retention::TopicRetention,
        worker::Worker as _,
    },
};

/// How long an ephemeral node tries to leave its cluster when it stops.
const EPHEMERAL_LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts that every running node has, whether it serves clients or is embedded.
pub struct NodeCore {
    pub(crate) node: Arc<NodeContext>,
    /// The API behind the handles.
    pub(crate) api: OnceLock<Arc<InProcessApi>>,
    peer_addr: SocketAddr,
    cluster: Arc<dyn ClusterControl>,
    pub(crate) features: RunningFeatures,
    pub(crate) service: Arc<Service>,
    handover: IdHandover,
    audit: Option<PeerAudit>,
}

impl NodeCore {
    /// Starts a node that binds only the address `peer`.
    pub fn start_without_servers(
        mut config: NodeConfig,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(async move {
            prepare(&mut config).await?;
            let addresses = PeerAddresses::bind(&config)?;
            Self::start(&config, addresses, None, Arc::new(SystemClock)).await
        })
    }

    /// Returns the settings with which the node has started.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.node.config
    }

    /// Returns the seeds, which can change while the node runs.
    #[must_use]
    pub fn seeds(&self) -> watch::Sender<Vec<String>> {
        self.node.seeds.clone()
    }

    /// Opens the store and starts everything above it. `http` is the address on which the node
    /// serves HTTP, if it does. `config` has passed [`prepare`].
    pub(crate) async fn start(
        config: &NodeConfig,
        addresses: PeerAddresses,
        http: Option<SocketAddr>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        let clock = Arc::new(AdjustableClock::new(clock));
        let store = open_store(config, clock.clone()).await?;
        let advertiser = Advertiser::new(config, addresses.peer_addr, http);
        let started = async {
            check_guarded(config, &store)?;
            let config = config_for(config, &store)?;
            standalone::check_tokens(&config, &store).await?;
            features::check_layout(&store, config.features)?;
            Self::run(config, addresses, advertiser, store.clone(), clock).await
        };
        let started = started.await;
        if started.is_err() {
            store.close().await;
        }
        started
    }

    /// The name of the node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.node.config.name
    }

    /// The address on which it listens for peers. A leaf does not listen there.
    #[must_use]
    pub const fn peer_addr(&self) -> SocketAddr {
        self.peer_addr
    }

    /// The leases of the cluster; `None` if the node does not use that feature.
    #[cfg(feature = "lease")]
    #[must_use]
    pub fn leasing(&self) -> Option<&grapevine_lease::Leasing> {
        self.features.leases.as_ref().map(|leases| leases.leasing())
    }

    /// The operations that clients can ask of the node.
    #[must_use]
    pub const fn service(&self) -> &Arc<Service> {
        &self.service
    }

    /// The data of the node.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.node.store
    }

    /// The state of the cluster, as this node knows it.
    #[must_use]
    pub fn cluster(&self) -> &dyn ClusterControl {
        &*self.cluster
    }

    /// The statistics of sync since the start.
    #[must_use]
    pub fn sync_totals(&self) -> DriverTotals {
        self.node.driver.totals()
    }

    /// The counters of gossip since the start.
    #[must_use]
    pub fn gossip_totals(&self) -> GossipTotals {
        self.node.gossip.totals()
    }

    /// Tells the other coordinators to use other replicas. A shutdown begins with this.
    pub fn announce_stop(&self) {
        *self.node.stop_announced.lock().expect("no holder panics") = true;
        self.node.driver.set_phase(Condition::Stopping);
    }

    /// Stops the node: listeners end, sync sends the committed writes, the store closes its
    /// files, and a hub gets the replica id for the next start.
    pub async fn shutdown(self) {
        self.announce_stop();
        self.service.router.wait_before_stop().await;
        self.service.close();
        // Workers end at once, while calls may still finish. So no call may wait for a worker.
        self.node.stopping.cancel();
        self.node.tasks.close();
        self.node.tasks.wait().await;
        // With this checkpoint, clients can continue on another node and get no change twice.
        if let Err(error) = self.node.checkpoints.publish().await {
            tracing::debug!(%error, "cannot write the last checkpoint");
        }
        self.features.shutdown().await;
        // This comes after the last write, so that the other members get all of them.
        if self.node.config.ephemeral
            && !self.node.is_leaving()
            && let Err(error) = self.cluster.leave(EPHEMERAL_LEAVE_TIMEOUT).await
        {
            tracing::warn!(%error, "this ephemeral node could not leave its cluster");
        }
        self.node.driver.shutdown().await;
        if let Some(audit) = self.audit
            && let Err(error) = audit.round().await
        {
            tracing::warn!(%error, "{}", audit.failure());
        }
        self.node.gossip.shutdown().await;
        let seeds = self.node.seeds.borrow().clone();
        let is_member = !self.node.is_leaving();
        self.handover
            .close_and_deposit(&self.node.driver, &seeds, is_member)
            .await;
    }

    /// Starts everything above the store.
    async fn run(
        config: NodeConfig,
        addresses: PeerAddresses,
        advertiser: Advertiser,
        store: Store,
        clock: Arc<AdjustableClock>,
    ) -> Result<Self, NodeError> {
        let state = store.snapshot().state().clone();
        let is_new = state.cluster_mark() != ClusterMark::Founded && !state.is_standalone();
        if config.new_cluster {
            found_cluster(&store).await?;
        } else if config.looks_for_cluster() {
            expect_cluster(&store).await?;
        } else {
            start_without_seeds(&store).await?;
        }
        remove_first_start(&config);
        let expects_seeds = !config.seeds.is_empty()
            && !config.new_cluster
            && store.snapshot().state().has_met_cluster();
        let first_token = FirstAccessToken::open(&config, &store, &(clock.clone() as _)).await?;
        let key_loader = KeyLoader::open(&config).await?;
        let hints = open_hints(&config).await?;
        let peer_addr = addresses.peer_addr;
        let peering = peering::start(config, addresses, advertiser, store, clock).await?;
        let node = peering.node;

        let catch_up = CatchUp {
            node: Arc::clone(&node),
            writes_before: peering.writes_before,
            expects_seeds,
            first_token,
        };
        let metrics = WorkerMetrics::default();
        let takeover = Takeover::new(node.config.weight, is_new && !node.config.new_cluster);
        let reachability = Reachability::start(&node);
        let cluster: Arc<dyn ClusterControl> = Arc::new(NodeView {
            reachability: Arc::clone(&reachability),
            node: Arc::clone(&node),
            takeover: Arc::clone(&takeover),
            started: Instant::now(),
            metrics: metrics.clone(),
            seeds: SeedCheck::start(&node),
            unsent: UnsentWrites::start(&node),
            catching_up: catch_up.start(),
        });
        hub_server::start(&node, cluster.clone());

        let mut options = ServiceOptions {
            clock: Arc::new(RequestClock(node.store.confirmed_clock().clone())),
            checkpoints: Some(Arc::clone(&node.checkpoints)),
            peers: Some(node.keyring.clone()),
            secret_file: node.secret_file.clone(),
            hints,
            issuer: key_loader.as_ref().map(KeyLoader::issuer),
            ..ServiceOptions::from(&node.config)
        };
        options.is_open &= !KeyLoader::keeps_closed(&node.config);
        options.user_limits.max_connections = grapevine_server::max_connections();
        add_hooks(node.config.features, &mut options);
        let service = Arc::new(Service::new(node.store.clone(), cluster.clone(), options));
        start_workers(&node, &cluster, metrics);
        node.spawn_worker(IdempotencyWorker::new(&node, &service));
        node.spawn_worker(DeletionSpaceWorker::new(
            &service,
            tombstone_retention(&node.config),
        ));
        if !node.driver.local().is_leaf {
            node.spawn_worker(HoldWorker::new(&node, &service));
        }
        if let Some(key_loader) = key_loader {
            node.spawn(key_loader.run());
        }
        node.spawn(takeover.run(Arc::clone(&service)));
        closed::close_on_request(&node, &service);
        let features = peering.features.finish(&node, &service);
        if let Some(audit) = &peering.audit {
            node.spawn_worker(audit.clone());
        }
        let mut endpoint = features.endpoint();
        endpoint.register::<DialBackCall>(reachability);
        let calls = service.serve_calls(endpoint, node.stopping.clone());
        node.tasks.spawn(calls);
        Ok(Self {
            node,
            api: OnceLock::new(),
            peer_addr,
            cluster,
            features,
            service,
            handover: peering.handover,
            audit: peering.audit,
        })
    }
}

impl std::fmt::Debug for NodeCore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.node.config.name)
            .field("peer_addr", &self.peer_addr)
            .finish_non_exhaustive()
    }
}

/// Gets the cluster secrets or the credential of a leaf, checks the settings, and chooses the
/// features.
pub(crate) async fn prepare(config: &mut NodeConfig) -> Result<(), NodeError> {
    join(config, SettingValues::new()).await?;
    closed::check(config)?;
    if let Some(leaf) = &config.leaf {
        config.name.clone_from(&leaf.name);
        config.cluster.clone_from(&leaf.cluster);
        config.require_token |= leaf.requires_token;
        if config.seeds.is_empty() {
            config.seeds.clone_from(&leaf.seeds);
        }
    }
    config.validate()?;
    // As an owner of partitions, it would count in their majorities.
    if config.ephemeral {
        config.weight = 0;
    }
    Ok(features::select(config)?)
}

/// Starts the workers that need no service.
fn start_workers(
    node: &Arc<NodeContext>,
    cluster: &Arc<dyn ClusterControl>,
    metrics: WorkerMetrics,
) {
    node.spawn_worker(DuplicateWorker::new(node.store.clone()));
    node.spawn_worker(IndexWorker(node.store.clone()));
    node.spawn_worker(TopicRetention {
        store: node.store.clone(),
        cluster: cluster.clone(),
        clock: node.store.confirmed_clock().clone(),
        max_retention: node.config.topic_retention(),
        channel_max_age_ms: node.config.channel_max_age_s * 1_000,
        schedule: Mutex::default(),
    });
    node.spawn_worker(Census {
        node: Arc::clone(node),
        last: metrics.census,
        partitions: Mutex::default(),
    });
    node.spawn_worker(Expiry::new(node, cluster.clone(), metrics.expiry));
    node.spawn_worker(CheckpointWorker {
        node: Arc::clone(node),
        cluster: cluster.clone(),
        rounds: 0.into(),
    });
}

async fn open_hints(config: &NodeConfig) -> Result<Hints, NodeError> {
    let directory = config.data.clone();
    let max_bytes = config.hints_max_mib * 1024 * 1024;
    let opened = run_blocking(move || Hints::open(&directory, max_bytes)).await;
    Ok(opened.map_err(|_panicked| StoreError::Closed)??)
}

/// Refuses to start if clients need tokens but peers need no secret, because any node could join
/// and read everything.
fn check_guarded(config: &NodeConfig, store: &Store) -> Result<(), NodeError> {
    let is_guarded = !config.accepts_any_peer() || config.insecure;
    // The other errors advise a new secret, which the cluster of this store would refuse.
    let unguarded = |error| {
        let is_lost = config.cluster_secrets.is_empty() && needs_secret(store)?;
        Ok::<_, NodeError>(if is_lost {
            NodeError::SecretMissing
        } else {
            error
        })
    };
    if !is_guarded && Grants::new(store.clone()).has_tokens()? {
        return Err(unguarded(NodeError::PeersUnguarded)?);
    }
    if !is_guarded && config.jwt_issuer.is_some() {
        return Err(unguarded(NodeError::Jwt(
            GrantError::PeersUnguarded.to_string(),
        ))?);
    }
    Ok(())
}

/// Returns the settings for `store`. A copy has its own cluster, whatever the settings say.
fn config_for(config: &NodeConfig, store: &Store) -> Result<NodeConfig, NodeError> {
    let mut config = config.clone();
    if let Some(cluster) = cluster_of_copy(store)? {
        tracing::info!(
            cluster,
            "this node belongs to a copy, and ignores the setting `cluster`"
        );
        config.cluster = cluster;
    }
    // With discovery, a node with an empty disk must wait, because its cluster may just be off.
    // Only the hub from `init` founds one: at its first start, or later if it has run alone.
    if config.discover {
        let has_run_alone = store.snapshot().state().is_standalone()
            && first_token::is_stored(&config, &Grants::new(store.clone()));
        config.new_cluster |= has_run_alone || config.setup().first_start().exists();
    }
    // Its first token would be valid again, even if the cluster has revoked it.
    let setup = config.setup();
    let has_run =
        config.first_token_file == Some(setup.first_token()) && !setup.first_start().exists();
    let state = store.snapshot().state().clone();
    let is_empty = !state.is_standalone()
        && state
            .partition(PartitionId::member_list())
            .vector
            .is_empty();
    if has_run && is_empty && !config.looks_for_cluster() && !config.new_cluster {
        return Err(NodeError::DataLost);
    }
    Ok(config)
}

fn remove_first_start(config: &NodeConfig) {
    let path = config.setup().first_start();
    if let Err(error) = fs::remove_file(&path)
        && path.exists()
    {
        let path = path.display();
        tracing::warn!(%error, "delete {path}, or this hub founds a second cluster if it loses its disk");
    }
}
