//! The HTTP side of a node on a free port, with its own store and a fake cluster.

use std::{
    net::SocketAddr,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use grapevine_carddav::CardDav;
use grapevine_cluster::{
    ClusterView, ForgetError, Health, MemberStatus, NodeStatus, driver::Driver,
};
use grapevine_contacts::{Contacts, SCHEMA, SortLocale};
use grapevine_crdt::raw::{CausalContext, FieldCell, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_http::{FeatureRoutes, HttpLimits, HttpState, serve};
use grapevine_model::{Claim, EntityCells, EntityId, Op, PartitionId, Root};
use grapevine_node::Node;
use grapevine_service::{Service, ServiceOptions};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::{SystemClock, WallClock};
use reqwest::{Method, RequestBuilder, Response};
use serde_json::Value;
use tokio::{net::TcpListener, task::JoinHandle, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{nodes, responses::send, shards, wait::DEADLINE};

pub(crate) const MAX_BODY_BYTES: usize = 256 * 1_024;
/// The longest time that a node waits for the writes that a session token names.
pub(crate) const TOKEN_WAIT: Duration = Duration::from_millis(300);

/// The system clock, shifted forward by a test.
#[derive(Default)]
pub(crate) struct ShiftedClock(AtomicU64);

impl ShiftedClock {
    pub(crate) fn advance(&self, by: Duration) {
        let ms = u64::try_from(by.as_millis()).expect("tests do not take that long");
        self.0.fetch_add(ms, Ordering::SeqCst);
    }
}

impl WallClock for ShiftedClock {
    fn unix_ms(&self) -> u64 {
        SystemClock.unix_ms() + self.0.load(Ordering::SeqCst)
    }
}

/// The HTTP side of a node on a free port.
pub(crate) struct HttpSide {
    pub(crate) address: SocketAddr,
    client: reqwest::Client,
    stop: Option<DropGuard>,
    served: JoinHandle<()>,
    _imports: tempfile::TempDir,
}

impl HttpSide {
    /// Serves all features but the leases.
    pub(crate) async fn start(state: HttpState) -> Self {
        Self::start_with(state, true, Vec::new()).await
    }

    pub(crate) async fn start_with(
        state: HttpState,
        merges_cards: bool,
        mut routes: Vec<FeatureRoutes>,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("a bound listener");
        let stop = CancellationToken::new();
        let imports = tempfile::tempdir().expect("a temporary directory can be made");
        let contacts = Contacts::new(
            Arc::clone(&state.service),
            SortLocale::default(),
            imports.path(),
        );
        let cards = CardDav::new(Arc::clone(&state.service), merges_cards);
        routes.extend([
            grapevine_contacts::http::routes(Arc::new(contacts)),
            grapevine_carddav::http::routes(Arc::new(cards)),
            grapevine_web::http::routes(),
        ]);
        let served = tokio::spawn(serve(listener, state, routes, stop.clone()));
        let client = reqwest::Client::builder().no_proxy().build();
        Self {
            address,
            client: client.expect("the client can be built"),
            stop: Some(stop.drop_guard()),
            served,
            _imports: imports,
        }
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        let url = format!("http://{}{path}", self.address);
        self.client.request(method, url)
    }
}

/// The HTTP side of a node with its own store and a fake cluster.
pub(crate) struct TestServer {
    /// The clock of the HTTP side. The store has its own.
    pub(crate) clock: Arc<ShiftedClock>,
    pub(crate) store: Store,
    pub(crate) cluster: Arc<FakeCluster>,
    pub(crate) http: HttpSide,
    /// In a sharded run, the replicas and then the node behind `http`.
    nodes: Vec<Node>,
    directory: tempfile::TempDir,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        Self::start_with(Duration::from_secs(30)).await
    }

    pub(crate) async fn start_with(request_timeout: Duration) -> Self {
        Self::start_tuned(request_timeout, |_| {}).await
    }

    pub(crate) async fn start_tuned(
        request_timeout: Duration,
        tune: impl FnOnce(&mut StoreOptions),
    ) -> Self {
        Self::start_limited(tune, |limits| limits.request_timeout = request_timeout).await
    }

    pub(crate) async fn start_limited(
        tune: impl FnOnce(&mut StoreOptions),
        limit: impl FnOnce(&mut HttpLimits),
    ) -> Self {
        Self::start_set(tune, limit, |_| {}).await
    }

    /// Starts a server that reads phone numbers as in `region`.
    pub(crate) async fn start_in(region: &str) -> Self {
        let region = Some(region.into());
        Self::start_set(|_| {}, |_| {}, |options| options.region = region).await
    }

    pub(crate) async fn start_set(
        tune: impl FnOnce(&mut StoreOptions),
        limit: impl FnOnce(&mut HttpLimits),
        set: impl FnOnce(&mut ServiceOptions),
    ) -> Self {
        Self::start_merging(true, tune, limit, set).await
    }

    /// Without `merges_cards`, the server refuses an edit of an earlier version of a card.
    pub(crate) async fn start_merging(
        merges_cards: bool,
        tune: impl FnOnce(&mut StoreOptions),
        limit: impl FnOnce(&mut HttpLimits),
        set: impl FnOnce(&mut ServiceOptions),
    ) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let cluster = Arc::new(FakeCluster::default());
        let mut limits = HttpLimits {
            max_body_bytes: MAX_BODY_BYTES,
            ..HttpLimits::default()
        };
        limits.drain.linger = Duration::ZERO;
        limit(&mut limits);
        let clock = Arc::new(ShiftedClock::default());
        let mut options = ServiceOptions {
            clock: clock.clone(),
            token_wait: TOKEN_WAIT,
            ..service_options()
        };
        set(&mut options);
        let (store, service, nodes) = if shards::is_sharded_run() {
            let nodes = start_sharded(directory.path(), options).await;
            let gateway = nodes.last().expect("there are four");
            (gateway.store().clone(), gateway.service().clone(), nodes)
        } else {
            let mut store_options = StoreOptions::new(directory.path(), SCHEMA);
            tune(&mut store_options);
            let store = Store::open(store_options, Arc::new(SystemClock));
            let store = store.expect("a new store opens");
            let service = Service::new(store.clone(), cluster.clone(), options);
            (store, Arc::new(service), Vec::new())
        };
        let state = HttpState::new(service, limits).allowing(vec!["https://a.example".to_owned()]);
        Self {
            clock,
            store,
            cluster,
            http: HttpSide::start_with(state, merges_cards, Vec::new()).await,
            nodes,
            directory,
        }
    }

    /// Returns the store that has the entity `id`.
    pub(crate) fn store_of(&self, id: &EntityId) -> &Store {
        self.store_at(id.partition())
    }

    fn store_at(&self, partition: PartitionId) -> &Store {
        let owner = self.nodes.get(partition.index() % 3);
        owner.map_or(&self.store, |node| node.store())
    }

    /// Returns the version vectors of the data of users. They change with every write.
    pub(crate) fn vectors(&self) -> Vec<VersionVector> {
        let vector = |partition| {
            let snapshot = self.store_at(partition).snapshot();
            snapshot.state().partition(partition).vector.clone()
        };
        PartitionId::user_partitions().map(vector).collect()
    }

    /// Returns a `GET` for each node that has data.
    pub(crate) fn request_of_replicas(&self, path: &str) -> Vec<RequestBuilder> {
        let Some((_gateway, replicas)) = self.nodes.split_last() else {
            return vec![self.request("GET", path)];
        };
        let request = |node| self.http.client.get(nodes::url(node) + path);
        replicas.iter().map(request).collect()
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        self.http.request(method, path)
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        send(self.request("GET", path)).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Response {
        send(self.request("DELETE", path)).await
    }

    pub(crate) async fn json(&self, method: &str, path: &str, body: &Value) -> Response {
        send(self.request(method, path).json(body)).await
    }

    /// Writes `cells` as if a peer had sent them. They must be the first write of their replica to
    /// the partition.
    pub(crate) async fn arrives(&self, id: EntityId, cells: Vec<FieldCell>, announced: Timestamp) {
        let dot = cells[0].cell.dot;
        let store = self.store_of(&id);
        let op = Op {
            partition: id.partition(),
            entities: vec![EntityCells {
                id,
                fence: None,
                cells,
            }],
            claim: Claim::Advance {
                replica: dot.replica,
                after: Seq::ZERO,
                upto: dot.seq,
                needs: CausalContext::default(),
            },
        };
        let outcome = store.enqueue(op, announced).await;
        let outcome = outcome.expect("the store is open").await;
        outcome
            .expect("the writer thread answers")
            .expect("the cells are valid");
    }

    pub(crate) async fn stop(mut self) {
        self.begin_stop();
        self.http
            .served
            .await
            .expect("serving ends without a panic");
    }

    /// Waits until `requests` requests are under way, not counting its own.
    pub(crate) async fn wait_for_requests(&self, requests: usize) {
        let under_way = format!("grapevine_http_requests_under_way {}\n", requests + 1);
        let arrived = async {
            loop {
                let metrics = self.get("/metrics").await.text().await;
                if metrics.expect("the response is text").contains(&under_way) {
                    return;
                }
                tokio::task::yield_now().await;
            }
        };
        timeout(DEADLINE, arrived)
            .await
            .expect("the requests are under way in time");
    }

    /// Begins an orderly shutdown.
    pub(crate) fn begin_stop(&mut self) {
        drop(self.http.stop.take());
    }
}

/// Returns the default options of a service with the address book.
pub(crate) fn service_options() -> ServiceOptions {
    ServiceOptions {
        features: vec![grapevine_contacts::FEATURE, grapevine_carddav::FEATURE],
        ..ServiceOptions::default()
    }
}

/// Starts three replicas and a node without partitions, with the settings in `options`.
async fn start_sharded(directory: &Path, options: ServiceOptions) -> Vec<Node> {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).expect("a short time");
    let mut config = nodes::config(directory, "alpha", &[]);
    config.default_region = options.region.map(|region| region.to_string());
    config.max_listeners = options.max_listeners;
    config.token_wait_ms = milliseconds(options.token_wait);
    config.heartbeat_ms = milliseconds(options.heartbeat);
    // Tests advance the clock. After a larger jump, a node refuses writes for a moment.
    config.max_clock_skew_ms = 3_600_000;
    let gateway = Node::start_with_clock(config.clone(), options.clock.clone()).await;
    let gateway = gateway.expect("the node starts");
    let mut nodes = shards::start_behind(&gateway, &config, directory, options.clock).await;
    nodes.push(gateway);
    nodes
}

/// A cluster whose state the test sets.
#[derive(Default)]
pub(crate) struct FakeCluster {
    pub(crate) replica: Option<ReplicaId>,
    /// The driver that asks the real peers, if there are any.
    pub(crate) driver: Option<Driver>,
    pub(crate) members: Mutex<Vec<MemberStatus>>,
    pub(crate) health: Mutex<Health>,
    /// How often the peers were asked for their vectors.
    pub(crate) peer_requests: AtomicUsize,
    pub(crate) is_leaving: AtomicBool,
}

#[async_trait::async_trait]
impl ClusterView for FakeCluster {
    fn node(&self) -> NodeStatus {
        NodeStatus {
            name: "alpha".to_owned(),
            cluster: "grapevine".to_owned(),
            replica: self.replica,
            http: "127.0.0.1:1".to_owned(),
            peer: "127.0.0.1:2".to_owned(),
            root: Root(0xab),
            uptime: Duration::from_millis(1_500),
        }
    }

    fn probe_peers(&self) {
        self.peer_requests.fetch_add(1, Ordering::SeqCst);
        if let Some(driver) = &self.driver {
            driver.probe_all();
        }
    }

    async fn members(&self) -> Vec<MemberStatus> {
        self.members
            .lock()
            .expect("no holder of the lock panics")
            .clone()
    }

    async fn health(&self) -> Health {
        self.health
            .lock()
            .expect("no holder of the lock panics")
            .clone()
    }

    async fn forget(&self, replica: ReplicaId) -> Result<(), ForgetError> {
        let mut members = self.members.lock().expect("no holder of the lock panics");
        let index = members.iter().position(|member| member.replica == replica);
        let index = index.ok_or(ForgetError::Unknown)?;
        if members[index].alive {
            return Err(ForgetError::Alive);
        }
        members.remove(index);
        Ok(())
    }

    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    async fn converged(&self, _wait: Duration) -> Result<(), Vec<MemberStatus>> {
        let members = self.members().await;
        let disagreeing: Vec<MemberStatus> = members
            .into_iter()
            .filter(|member| member.alive && !member.agrees)
            .collect();
        if disagreeing.is_empty() {
            Ok(())
        } else {
            Err(disagreeing)
        }
    }
}
