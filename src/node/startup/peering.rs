//! Starts the parts that connect a node with its peers: sync, gossip and membership.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use grapevine_cluster::{
    Discovery, Gossip, GossipConfig, Member, MemberList,
    driver::{Driver, DriverConfig, LocalPeer},
    transport::{LinkConfig, NetworkSwitch, Switched},
};
use grapevine_config::NodeConfig;
use grapevine_secret::{KeyPair, Keyring, SecretFile};
use grapevine_service::Checkpoints;
use grapevine_store::Store;
use grapevine_sync::engine::EngineConfig;
use grapevine_util::{
    clock::{AdjustableClock, WallClock},
    future::boxed,
    warnings::Warnings,
};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{addresses::PeerAddresses, catching_up::received_writes};
use crate::{
    NodeError,
    access::{peer_audit::PeerAudit, secret_file},
    context::NodeContext,
    features::StartingFeatures,
    leaf::websocket::PeerConnector,
    membership::{
        advertiser::{AdvertisedAddresses, Advertiser},
        copies::SharedStoreIds,
        eviction::evictor::Evictor,
        id_handover::{HandoverClient, IdHandover},
        identity::OwnIncarnations,
        timekeeper::Timekeeper,
        updater::Membership,
    },
    workers::checkpoints::tombstone_retention,
};

/// The result of the start.
pub(crate) struct Peering {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) features: StartingFeatures,
    pub(crate) handover: IdHandover,
    /// Logs the tokens and members that arrive, unless the audit log is off.
    pub(crate) audit: Option<PeerAudit>,
    /// The result of [`received_writes`] before the first connection.
    pub(crate) writes_before: u64,
}

/// Adds this node to the member list, and begins to connect. The features start as soon as sync
/// runs, because leases use its connections.
pub(crate) async fn start(
    config: NodeConfig,
    addresses: PeerAddresses,
    advertiser: Advertiser,
    store: Store,
    clock: Arc<AdjustableClock>,
) -> Result<Peering, NodeError> {
    let local = local_peer(&config, &advertiser);
    let timekeeper = Timekeeper::start(&store, local.is_leaf, config.looks_for_cluster()).await?;
    let (listener, udp) = addresses.sockets.unzip();
    let (keyring, keys) = Keyring::new(&config.cluster_secrets, &config.cluster);
    let keyring = config.leaf.clone().map_or(keyring, Keyring::for_leaf);
    let mut ourselves = Member::new(&local, store.identity().store_id);
    ourselves.secret_fingerprints = keyring.fingerprints();
    let switch = addresses.switch;
    let mut settings = driver_config(&config, local, keyring.clone());
    if switch.can_cut() {
        // A person watches, and waits for the links to come back.
        settings.max_redial_period = 5 * settings.min_redial_period;
    }
    let confirmed_clock = store.confirmed_clock().clone();
    let retention = tombstone_retention(&config);
    let checkpoints = Arc::new(Checkpoints::new(store.clone(), confirmed_clock, retention));

    let client = HandoverClient {
        config: settings.clone(),
        connector: Box::new(Switched(PeerConnector::default(), switch.clone())),
    };
    let mut handover = IdHandover::new(
        &config.data,
        store.clone(),
        checkpoints.clone(),
        client,
        clock.clone(),
    );
    let member_list = MemberList::new(store.clone());
    if let Some(resumed) = handover.claim(&config.seeds).await {
        settings.engine.last_report_serial = resumed.last_report_serial;
        // Otherwise a copy of this directory would remove the entry, as that of its earlier run.
        member_list.restore(resumed.replica, &ourselves).await?;
    }
    let mut incarnations = OwnIncarnations::read(&config.data, &store).await?;
    let replica = incarnations.enter(&member_list, &ourselves).await?;
    incarnations
        .remove_earlier(&member_list, replica, &BTreeSet::new())
        .await?;
    let writes_before = received_writes(&store);
    let audit = PeerAudit::open(&config, &store).await?;

    let listener = Switched(listener, switch.clone());
    let connector = Switched(PeerConnector::default(), switch.clone());
    let driver = Driver::start(settings, store.clone(), clock.clone(), listener, connector);
    let clock: Arc<dyn WallClock> = clock;
    handover.serve(&driver);
    let features = StartingFeatures::start(&config, &store, &driver, &clock).await?;

    let settings = gossip_config(&config, &store, switch);
    let gossip = match udp {
        Some(socket) => {
            let fallback = Some(driver.tcp_fallback.clone());
            Gossip::start(settings, clock.clone(), socket, keyring.clone(), fallback)
        }
        None => Gossip::off(settings, clock.clone()),
    };
    checkpoints.set_driver(&driver);

    let node = Arc::new(NodeContext {
        seeds: watch::Sender::new(config.seeds.clone()),
        found_hubs: watch::Sender::default(),
        secret_file: config
            .cluster_secret_file
            .clone()
            .map(|path| Arc::new(SecretFile::new(path, config.cluster_secrets.clone(), keys))),
        config,
        clock,
        store,
        checkpoints,
        keyring,
        member_list,
        driver,
        gossip,
        known: watch::Sender::default(),
        eviction_status: watch::Sender::default(),
        feature_metrics: OnceLock::new(),
        leaving: false.into(),
        stop_announced: false.into(),
        stopping: CancellationToken::new(),
        tasks: TaskTracker::new(),
    });
    secret_file::watch(&node);
    start_discovery(&node, addresses.peer_addr);
    let membership = Membership {
        node: Arc::clone(&node),
        ourselves,
        replica,
        advertiser,
        evictor: Evictor::open(Arc::clone(&node)).await,
        incarnations,
        timekeeper,
        shared_ids: SharedStoreIds::default(),
        namesakes: BTreeSet::new(),
        warnings: Warnings::default(),
    };
    node.tasks.spawn(boxed(membership.run()));
    Ok(Peering {
        node,
        features,
        handover,
        audit,
        writes_before,
    })
}

fn start_discovery(node: &NodeContext, peer_addr: SocketAddr) {
    if !node.config.discover {
        return;
    }
    let listening = (!node.config.is_leaf()).then_some(peer_addr);
    if listening.is_some_and(|address| address.ip().is_loopback()) {
        tracing::warn!(
            "this hub listens only on loopback, so no other machine can discover it; restart it \
             with `--peer 0.0.0.0:{}`",
            peer_addr.port()
        );
    }
    let keyring = node.keyring.clone();
    let hub_keys = move || match keyring.leaf() {
        Some(leaf) => vec![leaf.hub_key],
        None => keyring.hub_keys().iter().map(KeyPair::public).collect(),
    };
    let discovery = Discovery {
        cluster: node.config.cluster.clone(),
        hub_keys: Box::new(hub_keys),
        listening,
    };
    node.spawn(discovery.run(node.found_hubs.clone()));
}

fn driver_config(config: &NodeConfig, local: LocalPeer, keyring: Keyring) -> DriverConfig {
    let engine = EngineConfig {
        is_leaf: local.is_leaf,
        report_period_ms: config.pull_interval_ms,
        ..EngineConfig::default()
    };
    DriverConfig {
        engine,
        link: LinkConfig {
            compression: config.peer_compression,
            ..LinkConfig::default()
        },
        keyring,
        scrub_pause: (config.scrub_pause_ms > 0)
            .then(|| Duration::from_millis(config.scrub_pause_ms)),
        ..DriverConfig::new(local, config.max_clock_skew_ms)
    }
}

fn local_peer(config: &NodeConfig, advertiser: &Advertiser) -> LocalPeer {
    let AdvertisedAddresses { http, peer } = advertiser.find(std::iter::empty());
    let is_leaf = config.is_leaf();
    if peer.is_empty() && !is_leaf {
        tracing::warn!(
            "this node has no network address yet; it joins its cluster when it gets one"
        );
    }
    LocalPeer {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        http,
        peer,
        is_leaf,
        ephemeral: config.ephemeral,
        zone: config.zone.clone().unwrap_or_default(),
        weight: config.weight,
        features: config.features,
    }
}

fn gossip_config(config: &NodeConfig, store: &Store, switch: NetworkSwitch) -> GossipConfig {
    GossipConfig {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        boots: store.identity().boots,
        seeds: config.seeds.clone(),
        interval: Duration::from_millis(config.gossip_interval_ms),
        switch,
    }
}
