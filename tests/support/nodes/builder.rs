//! The builder that starts every node in the test's process.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use futures_util::future::LocalBoxFuture;
use grapevine_cluster::{
    Member, MemberList,
    driver::{Driver, DriverConfig, LocalPeer},
    transport::Connector,
};
use grapevine_config::NodeConfig;
use grapevine_contacts::STORE_HOOKS;
use grapevine_http::{HttpLimits, HttpState};
use grapevine_lease::{LeaseOptions, Leasing};
use grapevine_model::FeatureSet;
use grapevine_node::Node;
use grapevine_secret::{Secret, Secrets};
use grapevine_service::{Service, ServiceOptions};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::{AdjustableClock, SystemClock, WallClock};
use tempfile::TempDir;

use super::{
    fakes::{FakeCluster, ShiftedClock},
    http::HttpServer,
    network::{AnyConnector, Network},
    node::TestNode,
};
use crate::{client::http_client, ports::unused_address, shards};

pub const MAX_BODY_BYTES: usize = 256 * 1_024;
/// The longest time that a node waits for the writes that a session token names.
pub const TOKEN_WAIT: Duration = Duration::from_millis(300);

/// Which parts of a node are real. Every kind has a store, a service and an HTTP port.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The whole node, on free ports of the loopback interface.
    Full,
    /// No peers, and a [`FakeCluster`]. In a sharded run, the service is that of a full gateway.
    Api,
    /// A sync driver on a network in memory, but no gossip.
    InMemory,
    /// No background tasks. The test synchronizes, writes checkpoints and collects garbage.
    Manual,
}

/// The state that the nodes of one cluster share.
#[derive(Clone, Default)]
pub(super) struct Shared {
    pub(super) clock: Arc<ShiftedClock>,
    pub(super) view: Arc<FakeCluster>,
    pub(super) network: Network,
    pub(super) directory: Option<Arc<TempDir>>,
}

/// The settings of a node. A full node reads them from its [`NodeConfig`]. For the other kinds, set
/// them for each part: `store`, `service`, `limits` and `driver`.
#[must_use = "await it to start the node"]
pub struct NodeBuilder {
    kind: Kind,
    shared: Shared,
    config: NodeConfig,
    store: StoreOptions,
    pub(super) store_clock: Arc<ShiftedClock>,
    service: ServiceOptions,
    limits: HttpLimits,
    driver: DriverConfig,
    connector: AnyConnector,
    has_leases: bool,
    merges_cards: bool,
    replicas: Option<(usize, u8)>,
}

impl TestNode {
    /// Starts a full node with this configuration.
    pub fn start(config: NodeConfig) -> NodeBuilder {
        NodeBuilder::new(Kind::Full, config, Shared::default())
    }

    /// Starts a node of [`Kind::Api`] in a directory of its own.
    pub fn start_api() -> NodeBuilder {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let config = config(directory.path(), "alpha");
        let shared = Shared {
            directory: Some(Arc::new(directory)),
            ..Shared::default()
        };
        NodeBuilder::new(Kind::Api, config, shared).shardable()
    }
}

impl NodeBuilder {
    pub(super) fn new(kind: Kind, config: NodeConfig, shared: Shared) -> Self {
        let mut limits = HttpLimits::default();
        limits.drain.linger = Duration::ZERO;
        let mut service = service_options();
        service.clock = shared.clock.clone();
        service.token_wait = TOKEN_WAIT;
        match kind {
            Kind::Full | Kind::InMemory => {}
            Kind::Api => limits.max_body_bytes = MAX_BODY_BYTES,
            // No write arrives while a request waits.
            Kind::Manual => service.token_wait = Duration::ZERO,
        }
        Self {
            kind,
            store: StoreOptions::new(&config.data, STORE_HOOKS),
            store_clock: Arc::default(),
            service,
            limits,
            driver: driver_config(&config.name),
            connector: shared.network.connector(&config.name),
            has_leases: false,
            merges_cards: true,
            replicas: None,
            config,
            shared,
        }
    }

    /// Gives a full node the cluster secret of [`secrets`].
    pub fn secret(mut self) -> Self {
        self.config.cluster_secrets = secrets();
        self
    }

    /// Lets a full node found its cluster at once. So its first link does not change its digest.
    pub fn founder(mut self) -> Self {
        self.config.new_cluster = true;
        self
    }

    /// Replaces the clock of a full node, or that of the service for the other kinds.
    pub fn clock(mut self, clock: Arc<dyn WallClock>) -> Self {
        self.service.clock = clock;
        self
    }

    /// Makes the node a gateway without partitions. `count` full nodes with the same settings own
    /// them, `copies` for each partition. Their names are `shard0`, `shard1` and so on.
    pub fn sharded(mut self, count: usize, copies: u8) -> Self {
        self.replicas = Some((count, copies));
        self
    }

    /// Makes the node the gateway of three replicas if `GRAPEVINE_TEST_SHARDED` is set.
    pub fn shardable(mut self) -> Self {
        self.replicas = shards::is_sharded_run().then_some((3, 1));
        self
    }

    pub fn store(mut self, change: impl FnOnce(&mut StoreOptions)) -> Self {
        change(&mut self.store);
        self
    }

    pub fn service(mut self, change: impl FnOnce(&mut ServiceOptions)) -> Self {
        change(&mut self.service);
        self
    }

    pub fn limits(mut self, change: impl FnOnce(&mut HttpLimits)) -> Self {
        change(&mut self.limits);
        self
    }

    pub fn driver(mut self, change: impl FnOnce(&mut DriverConfig)) -> Self {
        change(&mut self.driver);
        self
    }

    /// Lets the driver dial through `connector`. The cluster cannot cut these links.
    pub fn connector(mut self, connector: impl Connector) -> Self {
        self.connector = AnyConnector(Arc::new(connector));
        self
    }

    /// Adds leases to a node of [`Kind::InMemory`].
    pub fn leases(mut self) -> Self {
        self.has_leases = true;
        self
    }

    /// With false, the node refuses an edit of an earlier version of a card.
    pub fn merges_cards(mut self, merges: bool) -> Self {
        self.merges_cards = merges;
        self
    }

    async fn build(mut self) -> TestNode {
        let mut full = None;
        let mut driver = None;
        let mut leasing = None;
        let (store, service) = if self.kind == Kind::Full || self.replicas.is_some() {
            let node = full.insert(self.start_full().await);
            (node.store().clone(), node.service().clone())
        } else {
            let store = Store::open(self.store.clone(), self.store_clock.clone());
            let store = store.expect("the store opens");
            if self.kind != Kind::Api {
                self.enter_member_list(&store).await;
            }
            if self.kind == Kind::InMemory {
                let driver = driver.insert(self.start_driver(&store));
                if self.has_leases {
                    leasing = Some(self.start_leases(&store, driver).await);
                }
            }
            let options = std::mem::take(&mut self.service);
            let service = Service::new(store.clone(), self.shared.view.clone(), options);
            (store, Arc::new(service))
        };
        if self.kind == Kind::Manual {
            let begun = service.local.checkpoints.begin().await;
            begun.expect("the store writes");
        }
        let mut node = TestNode {
            name: self.config.name.clone(),
            data: self.config.data.clone(),
            store,
            service,
            driver,
            leasing,
            http: None,
            full,
            replicas: Vec::new(),
            clock: self.shared.clock.clone(),
            view: self.shared.view.clone(),
            client: http_client(),
            directory: self.shared.directory.clone(),
        };
        if let Some((count, copies)) = self.replicas {
            node.replicas = self.start_replicas(&node, count, copies).await;
        }
        if self.kind != Kind::Full {
            let state = HttpState::new(node.service.clone(), self.limits);
            let origin = (self.kind == Kind::Api).then(|| "https://a.example".to_owned());
            let state = state.allowing(origin.into_iter().collect());
            let http = HttpServer::start(state, self.merges_cards, node.leasing.clone());
            node.http = Some(http);
        }
        node
    }

    async fn start_full(&mut self) -> Box<Node> {
        let Self {
            config, service, ..
        } = self;
        if self.kind == Kind::Api {
            let ms = |time: Duration| u64::try_from(time.as_millis()).expect("a short time");
            config.default_region = service.region.as_deref().map(str::to_owned);
            config.max_listeners = service.max_listeners;
            config.token_wait_ms = ms(service.token_wait);
            config.heartbeat_ms = ms(service.heartbeat);
            // Tests advance the clock. After a larger jump, a node refuses writes for a moment.
            config.max_clock_skew_ms = 3_600_000;
        }
        let mut config = config.clone();
        // Peers go on dialling a node that has stopped, so no other test may get its port.
        if config.peer.port() == 0 {
            config.peer.set_port(unused_address().port());
        }
        let node = Node::start_with_clock(config, service.clock.clone()).await;
        Box::new(node.expect("the node starts"))
    }

    async fn start_replicas(&self, gateway: &TestNode, count: usize, copies: u8) -> Vec<TestNode> {
        let mut replicas = Vec::new();
        for index in 0..count {
            let mut config = self.config.clone();
            config.name = format!("shard{index}");
            config.data.set_file_name(&config.name);
            config.seeds = vec![gateway.peer_addr().to_string()];
            let replica = Self::new(Kind::Full, config, self.shared.clone());
            replicas.push(replica.clock(self.service.clock.clone()).await);
        }
        shards::apply(&replicas.iter().collect::<Vec<_>>(), &[gateway], copies).await;
        replicas
    }

    async fn enter_member_list(&self, store: &Store) {
        let member = Member {
            name: self.config.name.clone(),
            http: String::new(),
            peer: self.config.name.clone(),
            is_leaf: false,
            ephemeral: false,
            zone: String::new(),
            weight: 100,
            store_id: store.identity().store_id,
            version: String::new(),
            features: FeatureSet::ALL,
            secret_fingerprints: Vec::new(),
        };
        let replica = MemberList::new(store.clone()).enter(&member).await;
        let replica = replica.expect("the store begins an incarnation");
        if self.kind == Kind::Manual {
            self.shared.view.set_alive(member, replica);
        }
    }

    /// Starts the driver, and gives the node a view of its own that asks it.
    fn start_driver(&mut self, store: &Store) -> Driver {
        let listener = self.shared.network.memory.listen(&self.config.name);
        let driver = Driver::start(
            self.driver.clone(),
            store.clone(),
            Arc::new(AdjustableClock::new(Arc::new(SystemClock))),
            listener.expect("the address is free"),
            self.connector.clone(),
        );
        self.shared.view = Arc::new(FakeCluster {
            replica: store.replica(),
            driver: Some(driver.clone()),
            ..FakeCluster::default()
        });
        driver
    }

    async fn start_leases(&mut self, store: &Store, driver: &Driver) -> Leasing {
        let leasing = Leasing::start(LeaseOptions {
            file: self.config.data.join("lease.redb"),
            name: self.config.name.clone(),
            store: store.identity().store_id,
            peer: self.config.name.clone(),
            seeds: Vec::new(),
            members: MemberList::new(store.clone()),
            driver: driver.clone(),
            clock: Arc::new(SystemClock),
        });
        leasing.await.expect("there is no lease file yet")
    }
}

impl IntoFuture for NodeBuilder {
    type Output = TestNode;
    // The box keeps the large future out of each test.
    type IntoFuture = LocalBoxFuture<'static, TestNode>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.build())
    }
}

/// The configuration of a node on free ports, with its data in `parent/name`.
pub(super) fn config(parent: &Path, name: &str) -> NodeConfig {
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = NodeConfig::new(name, parent.join(name), free, free);
    let cluster = parent.file_name().expect("the value has a name");
    config.cluster = cluster
        .to_string_lossy()
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect();
    config
}

/// The configuration of a driver that listens under `name` and redials at once.
fn driver_config(name: &str) -> DriverConfig {
    let local = LocalPeer {
        cluster: "grapevine".to_owned(),
        name: name.to_owned(),
        http: String::new(),
        peer: name.to_owned(),
        is_leaf: false,
        ephemeral: false,
        zone: String::new(),
        weight: 100,
        features: FeatureSet::ALL,
    };
    DriverConfig {
        min_redial_period: Duration::from_millis(1),
        max_redial_period: Duration::from_millis(20),
        ..DriverConfig::new(local, 60_000)
    }
}

/// The cluster secret of these nodes. Tokens need one.
pub fn secrets() -> Secrets {
    Secrets::new(vec![Secret::from_bytes([7; 32])]).expect("one secret is allowed")
}

/// Gives a node these secrets in a file beside its data directory.
pub fn with_secret_file(mut config: NodeConfig) -> NodeConfig {
    let path = config.data.with_extension("secret");
    grapevine_secret::write_private(&path, secrets().reveal().as_bytes()).expect("it is writable");
    config.cluster_secrets = secrets();
    config.cluster_secret_file = Some(path);
    config
}

/// Returns the default options of a service with the address book.
pub fn service_options() -> ServiceOptions {
    ServiceOptions {
        features: vec![grapevine_contacts::FEATURE, grapevine_carddav::FEATURE],
        ..ServiceOptions::default()
    }
}
