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
use grapevine_contacts::{Contacts, GroupNameWorker, SCHEMA};
use grapevine_crdt::ReplicaId;
use grapevine_lease::{Leases, Leasing};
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
    absence::Absence,
    addresses::PeerAddresses,
    advertiser::{AdvertisedAddresses, Advertiser},
    catching_up::CatchUp,
    census::{Census, LastCount},
    checkpoints::{self, CheckpointWorker},
    expiry::Expiry,
    features,
    first_token::FirstToken,
    leaving::LeaveState,
    membership::{KnownMembers, Membership, read_member_list},
    peer_audit::PeerAudit,
    retention::TopicRetention,
    secret_file::SecretFile,
    tcp_fallback::tcp_fallback,
    trimming::TrimWorker,
    view::{ExportMetrics, View},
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
    pub(super) leases: Arc<Leases>,
    pub(super) contacts: Arc<Contacts>,
    #[cfg(feature = "servers")]
    pub(super) redis: Arc<grapevine_redis::RedisService>,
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
    /// The background loops: they trim conflicts, apply the limits of topics, delete expired
    /// key-values, count entities, write checkpoints and update the names of groups.
    loops: Vec<WorkerHandle>,
}

impl NodeCore {
    /// Opens the store and starts everything above it. `http` is the address on which the node serves
    /// HTTP, if it does.
    pub(super) async fn start(
        config: &NodeConfig,
        addresses: PeerAddresses,
        http: Option<SocketAddr>,
        redis: Option<ExportMetrics>,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        features::contacts::check_settings(config)?;
        let store = open_store(config, Arc::clone(&clock)).await?;
        let advertiser = Advertiser::new(config, addresses.peer_addr, http);
        let started = match check_guarded(config, &store).and_then(|()| config_for(config, &store))
        {
            Ok(config) => {
                Self::run(&config, addresses, advertiser, redis, store.clone(), clock).await
            }
            Err(error) => Err(error),
        };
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

    /// The leases of the cluster.
    #[must_use]
    pub fn leasing(&self) -> &Leasing {
        self.leases.leasing()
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
        for running in self.loops {
            running.stop().await;
        }
        // With this checkpoint, clients can continue on another node and get no change twice.
        if let Err(error) = self.checkpoints.publish().await {
            tracing::debug!(%error, "cannot write the last checkpoint");
        }
        self.leases.leasing().shutdown().await;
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
        redis: Option<ExportMetrics>,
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
        let leasing = grapevine_lease::start(config, &local, &store, &driver, &clock).await?;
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
            absence: Absence::default(),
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
        let view = view(
            local,
            member_list,
            Arc::clone(&gossip),
            catch_up,
            redis,
            (departure, membership_stopping.clone()),
        );
        let (count, metrics) = (Arc::clone(&view.count), Arc::clone(&view.expiry));
        let cluster: Arc<dyn ClusterView> = Arc::new(view);
        let keeping = CheckpointWorker::new(config, &checkpoints, &store, &cluster, &driver);
        let expiry = Expiry::new(config, &clock, &store, &cluster, driver.stable(), metrics);
        let loops = start_loops(config, &store, &cluster, &clock, count, keeping, expiry);
        let name = config.name.clone();
        let options = ServiceOptions {
            features: vec![
                grapevine_contacts::FEATURE,
                #[cfg(feature = "servers")]
                grapevine_carddav::FEATURE,
                #[cfg(feature = "servers")]
                grapevine_redis::FEATURE,
            ],
            clock,
            checkpoints: Some(Arc::clone(&checkpoints)),
            lease_hook: Some(grapevine_lease::service_hook(leasing.clone())),
            peers: Some(keyring),
            hints,
            ..ServiceOptions::from(config)
        };
        let service = Arc::new(Service::new(store.clone(), Arc::clone(&cluster), options));
        let group_names = WorkerHandle::start(GroupNameWorker::new(service.clone()));
        let loops = loops.into_iter().chain([group_names]);
        #[cfg(feature = "servers")]
        let redis = Arc::new(grapevine_redis::RedisService::new(Arc::clone(&service)));
        let feature_calls = vec![
            #[cfg(feature = "servers")]
            (Arc::clone(&redis) as _),
        ];
        let calls = tokio::spawn(
            Arc::clone(&service).serve_calls(feature_calls, membership_stopping.clone()),
        );
        Ok(Self {
            name,
            peer_addr: addresses.peer_addr,
            store,
            driver,
            gossip,
            cluster,
            leases: Arc::new(Leases::new(Arc::clone(&service), leasing)),
            contacts: super::features::contacts::open(config, &service),
            #[cfg(feature = "servers")]
            redis,
            service,
            membership_stopping,
            membership,
            secrets,
            calls,
            checkpoints,
            loops: loops
                .chain(audit.clone().map(WorkerHandle::start))
                .collect(),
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

/// Makes the view of the cluster. It checks whether the node has caught up, until `stopping` is
/// cancelled.
fn view(
    local: LocalPeer,
    member_list: MemberList,
    gossip: Arc<Gossip>,
    catch_up: CatchUp,
    redis: Option<ExportMetrics>,
    (leaving, stopping): (LeaveState, CancellationToken),
) -> View {
    View {
        local,
        started: Instant::now(),
        store: catch_up.store.clone(),
        member_list,
        driver: catch_up.driver.clone(),
        known: catch_up.known.clone(),
        gossip,
        leaving,
        count: LastCount::default(),
        expiry: Arc::default(),
        redis,
        catching_up: catch_up.start(stopping),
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

/// Starts the background loops.
fn start_loops(
    config: &NodeConfig,
    store: &Store,
    cluster: &Arc<dyn ClusterView>,
    clock: &Arc<dyn WallClock>,
    count: LastCount,
    checkpoints: CheckpointWorker,
    expiry: Expiry,
) -> [WorkerHandle; 5] {
    let trimming = TrimWorker {
        store: store.clone(),
        cluster: cluster.clone(),
        clock: clock.clone(),
    };
    let keeping = TopicRetention {
        store: store.clone(),
        cluster: cluster.clone(),
        clock: clock.clone(),
        max_retention: config.topic_retention(),
        counted: Mutex::default(),
    };
    let census = Census {
        store: store.clone(),
        clock: clock.clone(),
        last: count,
    };
    [
        WorkerHandle::start(trimming),
        WorkerHandle::start(keeping),
        WorkerHandle::start(expiry),
        WorkerHandle::start(census),
        WorkerHandle::start(checkpoints),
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
        ..StoreOptions::new(config.data.clone(), SCHEMA)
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
