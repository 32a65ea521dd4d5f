//! Starts the parts that connect a node with its peers: sync, gossip and membership.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use grapevine_cluster::{
    Gossip, GossipConfig, Member, MemberList,
    driver::{Driver, DriverConfig, LocalPeer},
    transport::{LinkConfig, NetworkSwitch, Switched, TcpConnector, TcpTransport},
};
use grapevine_config::{LinkKind, NodeConfig};
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::Keyring;
use grapevine_store::Store;
use grapevine_sync::engine::EngineConfig;
use grapevine_util::{clock::WallClock, warnings::Warnings};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::{
    NodeError,
    absence::AbsenceTracker,
    addresses::PeerAddresses,
    advertiser::{AdvertisedAddresses, Advertiser},
    catching_up::received_writes,
    features::StartingFeatures,
    leaving::LeaveState,
    membership::{KnownMembers, Membership, read_member_list},
    peer_audit::PeerAudit,
    secret_file::SecretFile,
    tcp_fallback::tcp_fallback,
};

/// The running parts that connect a node with its peers.
pub(super) struct Peering {
    /// How the node introduced itself at its start.
    pub(super) local: LocalPeer,
    pub(super) seeds: watch::Sender<Vec<String>>,
    pub(super) keyring: Keyring,
    pub(super) member_list: MemberList,
    pub(super) driver: Driver,
    pub(super) gossip: Arc<Gossip>,
    pub(super) known: watch::Receiver<Arc<KnownMembers>>,
    pub(super) leaving: LeaveState,
    /// Logs the tokens and members that arrive, unless the audit log is off.
    pub(super) audit: Option<PeerAudit>,
    /// The result of [`received_writes`] before the first connection.
    pub(super) writes_before: u64,
    /// Ends the tasks `membership` and `secrets`.
    pub(super) stopping: CancellationToken,
    pub(super) membership: JoinHandle<()>,
    /// Reads the file of cluster secrets again when it changes.
    pub(super) secrets: JoinHandle<()>,
}

impl Peering {
    /// Adds this node to the member list, and begins to connect. The features start as soon as sync
    /// runs, because leases use its connections.
    pub(super) async fn start(
        config: &NodeConfig,
        addresses: PeerAddresses,
        advertiser: Advertiser,
        store: &Store,
        clock: &Arc<dyn WallClock>,
    ) -> Result<(Self, StartingFeatures), NodeError> {
        let local = local_peer(config, &advertiser);
        let (tcp, udp) = addresses.sockets.unzip();
        let listener = peer_listener(tcp, addresses.peer_addr)?;
        let (keyring, keys) = Keyring::new(&config.cluster_secrets, &config.cluster);
        let mut member = Member::new(&local, store.identity().store_id);
        member.secret_fingerprints = keyring.fingerprints();
        let member_list = MemberList::new(store.clone());
        let replica = enter(&member_list, &member).await?;
        let writes_before = received_writes(store);
        let audit = PeerAudit::open(config, store).await?;
        let switch = addresses.switch;
        let mut settings = driver_config(config, local.clone(), keyring.clone());
        if switch.can_cut() {
            // A person watches, and waits for the links to come back.
            settings.max_redial_period = 5 * settings.min_redial_period;
        }
        let driver = Driver::start(
            settings,
            store.clone(),
            clock.clone(),
            Switched(listener, switch.clone()),
            Switched(TcpConnector, switch.clone()),
        );
        let features = StartingFeatures::start(config, store, &driver, clock).await?;
        let stopping = CancellationToken::new();
        let gossip = Arc::new(start_gossip(
            config, store, clock, udp, switch, &keyring, &driver,
        ));
        let secrets = SecretFile::watch(config, keys, &stopping);
        let (known_sender, known) = watch::channel(Arc::new(KnownMembers::default()));
        let leaving = LeaveState::default();
        let seeds = watch::Sender::new(config.seeds.clone());
        let membership = Membership {
            ourselves: member,
            replica,
            seeds: seeds.subscribe(),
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
            leaving: leaving.clone(),
            warnings: Warnings::default(),
        };
        let peering = Self {
            local,
            seeds,
            keyring,
            member_list,
            driver,
            gossip,
            known,
            leaving,
            audit,
            writes_before,
            membership: tokio::spawn(membership.run(stopping.clone())),
            stopping,
            secrets,
        };
        Ok((peering, features))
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

/// Adds this incarnation to the member list, and removes earlier ones of the same store.
async fn enter(member_list: &MemberList, member: &Member) -> Result<ReplicaId, NodeError> {
    let replica = member_list.enter(member).await?;
    for (earlier, entry) in read_member_list(member_list).await?.members {
        if entry.store_id == member.store_id && earlier != replica {
            member_list.remove_earlier(earlier, replica).await?;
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
    switch: NetworkSwitch,
    keyring: &Keyring,
    driver: &Driver,
) -> Gossip {
    let config = GossipConfig {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        boots: store.identity().boots,
        seeds: config.seeds.clone(),
        interval: Duration::from_millis(config.gossip_interval_ms),
        switch,
    };
    let (clock, keyring) = (Arc::clone(clock), keyring.clone());
    match socket {
        Some(socket) => Gossip::start(config, clock, socket, keyring, tcp_fallback(driver)),
        None => Gossip::off(config, clock),
    }
}
