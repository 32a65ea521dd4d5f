//! Starts and stops a node.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_cluster::{
    ClusterView, Gossip, GossipConfig, GossipTotals, Member, MemberList, cluster_of_copy,
    driver::{Driver, DriverConfig, DriverTotals, LocalPeer},
    transport::{TcpConnector, TcpTransport},
};
use grapevine_config::{LinkKind, NodeConfig};
use grapevine_crdt::ReplicaId;
use grapevine_secret::Keyring;
use grapevine_service::{Checkpoints, Hints, Service, ServiceOptions, access::Grants};
use grapevine_store::{HistoryLimits, Store, StoreError, StoreOptions};
use grapevine_sync::engine::EngineConfig;
use grapevine_util::{clock::WallClock, warnings::Warnings};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::{JoinHandle, spawn_blocking},
};
use tokio_util::sync::CancellationToken;

use super::{
    NodeError,
    absence::AbsenceTracker,
    addresses::PeerAddresses,
    advertiser::{AdvertisedAddresses, Advertiser},
    catching_up::CatchUp,
    census::{Census, LastCensus},
    checkpoints::{self, CheckpointWorker},
    expiry::Expiry,
    features::{self, RunningFeatures, StartingFeatures},
    first_token::FirstToken,
    leaving::LeaveState,
    membership::{KnownMembers, Membership, read_member_list},
    metrics::NodeMetrics,
    peer_audit::PeerAudit,
    retention::TopicRetention,
    secret_file::SecretFile,
    tcp_fallback::tcp_fallback,
    trimming::TrimWorker,
    view::NodeView,
    worker::{Worker as _, WorkerHandle},
};

/// The parts that every running node has, whether it serves clients or is embedded.
pub struct NodeCore {
    name: String,
    peer_addr: SocketAddr,
    store: Store,
    driver: Driver,
    gossip: Arc<Gossip>,
    cluster: Arc<dyn ClusterView>,
    pub(super) features: RunningFeatures,
    pub(super) service: Arc<Service>,
    membership_stopping: CancellationToken,
    membership: JoinHandle<()>,
    /// Reads the file of cluster secrets again when it changes.
    secrets: JoinHandle<()>,
    /// Serves the calls of other coordinators.
    calls: JoinHandle<()>,
    checkpoints: Arc<Checkpoints>,
    /// Logs the tokens and members that arrive, unless the audit log is off.
    audit: Option<PeerAudit>,
    /// The background workers: they trim conflicts, apply the limits of topics, delete expired
    /// key-values, count entities, write checkpoints, and do the work of the features.
    workers: Vec<WorkerHandle>,
}

impl NodeCore {
    /// Opens the store and starts everything above it. `http` is the address on which the node serves
    /// HTTP, if it does. `config` has passed [`features::select`].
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
        &self.name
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
        self.driver.totals()
    }

    /// The counters of gossip since the start.
    #[must_use]
    pub fn gossip_totals(&self) -> GossipTotals {
        self.gossip.totals()
    }

    /// Stops the node: listeners end, sync sends the committed writes, and the store
    /// closes its files.
    pub(super) async fn shutdown(self) {
        self.service.close();
        self.membership_stopping.cancel();
        let _panicked = self.membership.await;
        let _panicked = self.secrets.await;
        let _panicked = self.calls.await;
        for worker in self.workers {
            worker.stop().await;
        }
        // With this checkpoint, clients can continue on another node and get no change twice.
        if let Err(error) = self.checkpoints.publish().await {
            tracing::debug!(%error, "cannot write the last checkpoint");
        }
        self.features.shutdown().await;
        self.driver.shutdown().await;
        if let Some(audit) = self.audit
            && let Err(error) = audit.round().await
        {
            tracing::warn!(%error, "{}", audit.failure());
        }
        self.gossip.shutdown().await;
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
        let first_token = FirstToken::open(config, &store, &clock).await?;
        let hints = open_hints(config).await?;
        let local = local_peer(config, &advertiser);
        let (tcp, udp) = addresses.sockets.unzip();
        let listener = peer_listener(tcp, addresses.peer_addr)?;
        let (keyring, keys) = Keyring::new(&config.cluster_secrets, &config.cluster);
        let mut member = Member::new(&local, store.identity().store_id);
        member.secret_fingerprints = keyring.fingerprints();
        let member_list = MemberList::new(store.clone());
        let replica = enter(&member_list, &member).await?;
        let audit = PeerAudit::open(config, &store).await?;
        let driver = Driver::start(
            driver_config(config, local.clone(), keyring.clone()),
            store.clone(),
            clock.clone(),
            listener,
            TcpConnector,
        );
        let features = StartingFeatures::start(config, &store, &driver, &clock).await?;
        let membership_stopping = CancellationToken::new();
        let gossip = Arc::new(start_gossip(config, &store, &clock, udp, &keyring, &driver));
        let secrets = SecretFile::watch(config, keys, &membership_stopping);
        let (known_sender, known) = watch::channel(Arc::new(KnownMembers::default()));
        let departure = LeaveState::default();
        let membership = Membership {
            ourselves: member,
            replica,
            seeds: config.seeds.clone(),
            keyring: keyring.clone(),
            store: store.clone(),
            member_list: member_list.clone(),
            gossip: Arc::clone(&gossip),
            driver: driver.clone(),
            known: known_sender,
            max_offline: Duration::from_secs(config.max_offline_s),
            advertiser,
            clock: clock.clone(),
            absence: AbsenceTracker::default(),
            namesakes: BTreeSet::new(),
            leaving: departure.clone(),
            warnings: Warnings::default(),
        };
        let membership = tokio::spawn(membership.run(membership_stopping.clone()));
        let checkpoints = checkpoints::open(config, &clock, &store, &driver);
        let catch_up = CatchUp {
            checkpoints: Arc::clone(&checkpoints),
            store: store.clone(),
            driver: driver.clone(),
            known,
            has_seeds: !config.seeds.is_empty(),
            first_token,
        };
        let metrics = NodeMetrics {
            store: store.clone(),
            driver: driver.clone(),
            gossip: Arc::clone(&gossip),
            census: LastCensus::default(),
            expiry: Arc::default(),
            features: features.metrics(),
        };
        let (census, expiry_metrics) = (Arc::clone(&metrics.census), Arc::clone(&metrics.expiry));
        let cluster: Arc<dyn ClusterView> = Arc::new(NodeView {
            local,
            started: Instant::now(),
            store: store.clone(),
            member_list,
            driver: driver.clone(),
            known: catch_up.known.clone(),
            gossip: Arc::clone(&gossip),
            leaving: departure,
            metrics,
            catching_up: catch_up.start(membership_stopping.clone()),
        });
        let checkpointing = CheckpointWorker::new(config, &checkpoints, &store, &cluster, &driver);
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
            peers: Some(keyring),
            hints,
            ..ServiceOptions::from(config)
        };
        features.add_hooks(config.features, &mut options);
        let service = Arc::new(Service::new(store.clone(), Arc::clone(&cluster), options));
        let mut features = features.finish(config, &service);
        workers.append(&mut features.workers);
        workers.extend(audit.clone().map(WorkerHandle::start));
        let calls =
            Arc::clone(&service).serve_calls(features.calls.clone(), membership_stopping.clone());
        Ok(Self {
            name: config.name.clone(),
            peer_addr: addresses.peer_addr,
            store,
            driver,
            gossip,
            cluster,
            features,
            service,
            membership_stopping,
            membership,
            secrets,
            calls: tokio::spawn(calls),
            checkpoints,
            workers,
            audit,
        })
    }
}

impl std::fmt::Debug for NodeCore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.name)
            .field("peer_addr", &self.peer_addr)
            .finish_non_exhaustive()
    }
}

fn peer_listener(
    tcp: Option<TcpListener>,
    address: SocketAddr,
) -> Result<Option<TcpTransport>, NodeError> {
    let listener = tcp.map(TcpTransport::new).transpose();
    listener.map_err(|source| NodeError::Listen {
        what: "peer",
        address,
        source,
    })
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
        counted: Mutex::default(),
    };
    let census = Census {
        store: store.clone(),
        clock: clock.clone(),
        last: last_census,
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

/// Adds this incarnation to the member list, and removes earlier ones of the same store.
async fn enter(member_list: &MemberList, member: &Member) -> Result<ReplicaId, NodeError> {
    let replica = member_list.enter(member).await?;
    for (earlier, entry) in read_member_list(member_list).await?.members {
        if entry.store_id == member.store_id && earlier != replica {
            member_list.remove(earlier).await?;
        }
    }
    Ok(replica)
}

fn driver_config(config: &NodeConfig, local: LocalPeer, keyring: Keyring) -> DriverConfig {
    let engine = EngineConfig {
        metered: local.metered,
        report_period_ms: config.pull_interval_ms,
        ..EngineConfig::default()
    };
    DriverConfig {
        engine,
        keyring,
        scrub_pause: (config.scrub_pause_ms > 0)
            .then(|| Duration::from_millis(config.scrub_pause_ms)),
        ..DriverConfig::new(local, config.max_clock_skew_ms)
    }
}

fn local_peer(config: &NodeConfig, advertiser: &Advertiser) -> LocalPeer {
    let AdvertisedAddresses { http, peer } = advertiser.find(std::iter::empty());
    let metered = config.link == LinkKind::Metered;
    if peer.is_empty() && !metered {
        tracing::warn!(
            "this node has no network address yet; it joins its cluster when it gets one"
        );
    }
    LocalPeer {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        http,
        peer,
        metered,
        zone: config.zone.clone().unwrap_or_default(),
        weight: config.weight,
        features: config.features,
    }
}

/// Starts gossip, if there is a socket for it.
fn start_gossip(
    config: &NodeConfig,
    store: &Store,
    clock: &Arc<dyn WallClock>,
    socket: Option<UdpSocket>,
    keyring: &Keyring,
    driver: &Driver,
) -> Gossip {
    let config = GossipConfig {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        boots: store.identity().boots,
        seeds: config.seeds.clone(),
        interval: Duration::from_millis(config.gossip_interval_ms),
    };
    let (clock, keyring) = (Arc::clone(clock), keyring.clone());
    match socket {
        Some(socket) => Gossip::start(config, clock, socket, keyring, tcp_fallback(driver)),
        None => Gossip::off(config, clock),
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
