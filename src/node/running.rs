//! Starts and stops a node.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use grapevine_cluster::{
    ClusterView, GossipTotals, cluster_of_copy, driver::DriverTotals, expect_cluster, found_cluster,
};
use grapevine_config::NodeConfig;
use grapevine_http::InProcessApi;
use grapevine_model::{ClusterMark, Condition};
use grapevine_secret::Secrets;
use grapevine_service::{Checkpoints, Hints, Service, ServiceOptions, access::Grants};
use grapevine_store::{HistoryLimits, Store, StoreError, StoreOptions};
use grapevine_util::{
    clock::{SystemClock, WallClock},
    future::BoxFuture,
};
use tokio::{
    sync::{Mutex, watch},
    task::{JoinHandle, spawn_blocking},
};

use super::{
    NodeError,
    addresses::PeerAddresses,
    advertiser::Advertiser,
    catching_up::CatchUp,
    census::{Census, LastCensus},
    checkpoints::{self, CheckpointWorker},
    expiry::Expiry,
    features::{self, RunningFeatures},
    first_token::FirstToken,
    idempotency::IdempotencyWorker,
    metrics::NodeMetrics,
    peering::Peering,
    retention::TopicRetention,
    seed_check::SeedCheck,
    takeover::Takeover,
    trimming::TrimWorker,
    view::NodeView,
    worker::{Worker as _, WorkerHandle},
};

/// The time that coordinators get to hear that a replica stops, before it refuses their connections.
const STOP_NOTICE: Duration = Duration::from_millis(100);

/// The parts that every running node has, whether it serves clients or is embedded.
pub struct NodeCore {
    pub(super) config: NodeConfig,
    /// The API behind the handles.
    pub(super) api: OnceLock<Arc<InProcessApi>>,
    peer_addr: SocketAddr,
    store: Store,
    peering: Peering,
    cluster: Arc<dyn ClusterView>,
    pub(super) features: RunningFeatures,
    pub(super) service: Arc<Service>,
    /// Serves the calls of other coordinators.
    calls: JoinHandle<()>,
    checkpoints: Arc<Checkpoints>,
    /// The background workers: they trim conflicts, apply the limits of topics, delete expired
    /// key-values, count entities, write checkpoints, and do the work of the features.
    workers: Vec<WorkerHandle>,
}

impl NodeCore {
    /// Starts a node that binds only the address `peer`.
    #[must_use]
    pub fn start_without_servers(
        mut config: NodeConfig,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(async move {
            prepare(&mut config)?;
            let addresses = PeerAddresses::bind(&config).await?;
            Self::start(&config, addresses, None, Arc::new(SystemClock)).await
        })
    }

    /// Returns the seeds, which can change while the node runs.
    #[must_use]
    pub fn seeds(&self) -> watch::Sender<Vec<String>> {
        self.peering.seeds.clone()
    }

    /// Opens the store and starts everything above it. `http` is the address on which the node serves
    /// HTTP, if it does. `config` has passed [`prepare`].
    pub(super) async fn start(
        config: &NodeConfig,
        addresses: PeerAddresses,
        http: Option<SocketAddr>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        let store = open_store(config, Arc::clone(&clock)).await?;
        let advertiser = Advertiser::new(config, addresses.peer_addr, http);
        let started = async {
            check_guarded(config, &store)?;
            features::check_layout(&store, config.features)?;
            let config = config_for(config, &store)?;
            Self::run(&config, addresses, advertiser, store.clone(), clock).await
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
        &self.config.name
    }

    /// The address on which it listens for peers. A metered node does not listen there.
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
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// The state of the cluster, as this node knows it.
    #[must_use]
    pub fn cluster(&self) -> &dyn ClusterView {
        &*self.cluster
    }

    /// The statistics of sync since the start.
    #[must_use]
    pub fn sync_totals(&self) -> DriverTotals {
        self.peering.driver.totals()
    }

    /// The counters of gossip since the start.
    #[must_use]
    pub fn gossip_totals(&self) -> GossipTotals {
        self.peering.gossip.totals()
    }

    /// Tells the other coordinators to use other replicas.
    pub(super) fn announce_stop(&self) {
        self.peering.driver.set_phase(Condition::Stopping);
    }

    /// Stops the node: listeners end, sync sends the committed writes, and the store
    /// closes its files.
    pub async fn shutdown(self) {
        self.announce_stop();
        if self.service.is_sharded() {
            tokio::time::sleep(STOP_NOTICE).await;
        }
        self.service.close();
        self.peering.stopping.cancel();
        let _panicked = self.peering.membership.await;
        let _panicked = self.peering.secrets.await;
        let _panicked = self.calls.await;
        for worker in self.workers {
            worker.stop().await;
        }
        // With this checkpoint, clients can continue on another node and get no change twice.
        if let Err(error) = self.checkpoints.publish().await {
            tracing::debug!(%error, "cannot write the last checkpoint");
        }
        self.features.shutdown().await;
        self.peering.driver.shutdown().await;
        if let Some(audit) = self.peering.audit
            && let Err(error) = audit.round().await
        {
            tracing::warn!(%error, "{}", audit.failure());
        }
        self.peering.gossip.shutdown().await;
        self.store.close().await;
    }

    /// Starts everything above the store.
    async fn run(
        config: &NodeConfig,
        addresses: PeerAddresses,
        advertiser: Advertiser,
        store: Store,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        let is_new = store.snapshot().state().cluster_mark() != ClusterMark::Founded;
        let is_founder = config.seeds.is_empty() || config.new_cluster;
        if is_founder {
            found_cluster(&store).await?;
        } else {
            expect_cluster(&store).await?;
        }
        let expects_seeds = !is_founder && store.snapshot().state().has_met_cluster();
        let first_token = FirstToken::open(config, &store, &clock).await?;
        let hints = open_hints(config).await?;
        let peer_addr = addresses.peer_addr;
        let (peering, features) =
            Peering::start(config, addresses, advertiser, &store, &clock).await?;
        let (driver, stopping) = (&peering.driver, &peering.stopping);
        let checkpoints = checkpoints::open(config, &clock, &store, driver);
        let catch_up = CatchUp {
            writes_before: peering.writes_before,
            checkpoints: Arc::clone(&checkpoints),
            store: store.clone(),
            driver: driver.clone(),
            known: peering.known.clone(),
            expects_seeds,
            first_token,
        };
        let metrics = NodeMetrics {
            store: store.clone(),
            driver: driver.clone(),
            gossip: Arc::clone(&peering.gossip),
            census: LastCensus::default(),
            expiry: Arc::default(),
            features: features.metrics(),
        };
        let (census, expiry_metrics) = (Arc::clone(&metrics.census), Arc::clone(&metrics.expiry));
        let takeover = Takeover::new(config.weight, is_new && !config.new_cluster);
        let cluster: Arc<dyn ClusterView> = Arc::new(NodeView {
            takeover: Arc::clone(&takeover),
            local: peering.local.clone(),
            started: Instant::now(),
            store: store.clone(),
            member_list: peering.member_list.clone(),
            driver: driver.clone(),
            known: peering.known.clone(),
            gossip: Arc::clone(&peering.gossip),
            leaving: peering.leaving.clone(),
            metrics,
            seeds: SeedCheck::start(config, &store, driver, stopping.clone()),
            catching_up: catch_up.start(stopping.clone()),
        });
        let checkpointing = CheckpointWorker::new(config, &checkpoints, &store, &cluster, driver);
        let expiry = Expiry::new(
            config,
            &clock,
            &store,
            &cluster,
            driver.stable(),
            expiry_metrics,
        );
        let mut workers = start_workers(config, &store, &cluster, &clock, census);
        workers.extend([
            WorkerHandle::start(expiry),
            WorkerHandle::start(checkpointing),
        ]);
        let mut options = ServiceOptions {
            clock,
            checkpoints: Some(Arc::clone(&checkpoints)),
            peers: Some(peering.keyring.clone()),
            hints,
            ..ServiceOptions::from(config)
        };
        features.add_hooks(config.features, &mut options);
        let service = Arc::new(Service::new(store.clone(), Arc::clone(&cluster), options));
        workers.push(WorkerHandle::start(IdempotencyWorker::new(
            &service,
            driver.stable(),
        )));
        tokio::spawn(
            stopping
                .clone()
                .run_until_cancelled_owned(takeover.run(Arc::clone(&service))),
        );
        let mut features = features.finish(config, &service);
        workers.append(&mut features.workers);
        workers.extend(peering.audit.clone().map(WorkerHandle::start));
        let calls = Arc::clone(&service).serve_calls(features.calls.clone(), stopping.clone());
        Ok(Self {
            config: config.clone(),
            api: OnceLock::new(),
            peer_addr,
            store,
            peering,
            cluster,
            features,
            service,
            calls: tokio::spawn(calls),
            checkpoints,
            workers,
        })
    }
}

impl std::fmt::Debug for NodeCore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.config.name)
            .field("peer_addr", &self.peer_addr)
            .finish_non_exhaustive()
    }
}

/// Reads the cluster secrets unless `config` has them, checks the settings, and chooses the features.
pub(super) fn prepare(config: &mut NodeConfig) -> Result<(), NodeError> {
    if let Some(path) = config
        .cluster_secret_file
        .as_ref()
        .filter(|_| config.cluster_secrets.is_empty())
    {
        config.cluster_secrets = Secrets::read(path)?;
    }
    config.validate()?;
    Ok(features::select(config)?)
}

/// Starts the workers that trim conflicts, apply the limits of topics, and count entities.
fn start_workers(
    config: &NodeConfig,
    store: &Store,
    cluster: &Arc<dyn ClusterView>,
    clock: &Arc<dyn WallClock>,
    last_census: LastCensus,
) -> Vec<WorkerHandle> {
    let trimming = TrimWorker {
        store: store.clone(),
        cluster: cluster.clone(),
        clock: clock.clone(),
    };
    let retention = TopicRetention {
        store: store.clone(),
        cluster: cluster.clone(),
        clock: clock.clone(),
        max_retention: config.topic_retention(),
        channel_max_age_ms: config.channel_max_age_s * 1_000,
        schedule: Mutex::default(),
    };
    let census = Census {
        store: store.clone(),
        clock: clock.clone(),
        last: last_census,
        partitions: Mutex::default(),
    };
    vec![
        WorkerHandle::start(trimming),
        WorkerHandle::start(retention),
        WorkerHandle::start(census),
    ]
}

/// Opens the store on a blocking thread, because replaying the write-ahead log may take seconds.
async fn open_store(config: &NodeConfig, clock: Arc<dyn WallClock>) -> Result<Store, NodeError> {
    let options = store_options(config);
    let opened = spawn_blocking(move || Store::open(options, clock)).await;
    Ok(opened.unwrap_or(Err(StoreError::Closed))?)
}

async fn open_hints(config: &NodeConfig) -> Result<Hints, NodeError> {
    let (directory, max_bytes) = (config.data.clone(), config.hints_max_mib * 1024 * 1024);
    let opened = spawn_blocking(move || Hints::open(&directory, max_bytes)).await;
    Ok(opened.map_err(|_panicked| StoreError::Closed)??)
}

/// Refuses to start if clients need tokens but peers need no secret, because any node could join
/// and read everything.
fn check_guarded(config: &NodeConfig, store: &Store) -> Result<(), NodeError> {
    let is_guarded = !config.cluster_secrets.accept_anybody() || config.insecure;
    if !is_guarded && Grants::new(store.clone()).has_tokens()? {
        return Err(NodeError::PeersUnguarded);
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
    Ok(config)
}

fn store_options(config: &NodeConfig) -> StoreOptions {
    StoreOptions {
        cache_bytes: config.cache_mib * 1024 * 1024,
        compact_at_start: config.compact_at_start,
        history: HistoryLimits {
            versions: config.contact_history_versions,
            age_ms: config.contact_history_age_s.saturating_mul(1_000),
        },
        ..StoreOptions::new(config.data.clone(), features::schema(config.features))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_the_storage_reach_the_store() {
        let free = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = NodeConfig::new("ann", "data".into(), free, free);
        assert!(!store_options(&config).compact_at_start);
        config.compact_at_start = true;
        config.cache_mib = 8;
        config.contact_history_versions = 3;
        config.contact_history_age_s = 60;
        let options = store_options(&config);
        assert!(options.compact_at_start);
        assert_eq!(options.cache_bytes, 8 * 1024 * 1024);
        let history = HistoryLimits {
            versions: 3,
            age_ms: 60_000,
        };
        assert_eq!(options.history, history);
    }
}
