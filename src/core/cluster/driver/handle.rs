//! The driver's handle for the layers above.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Condition, Horizon, PartitionId};
use grapevine_store::Store;
use grapevine_sync::{
    EndpointId, HubFitness, PeerInfo, Report,
    engine::{
        Barrier, BarrierStatus, BundleDigests, BundleRepairs, Clocks, Engine, Event, EvictionId,
        LastContact, MAX_CLOCK_AHEAD_MS, MemberListRead, Refusal,
    },
};
use grapevine_util::{
    clock::{AdjustableClock, WallClock as _},
    future::boxed,
    warnings::Warnings,
};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use super::{
    Alarms, DriverConfig, DriverTotals, Guard, Health, LocalPeer, MAX_FALLBACK_BYTES, PeerReport,
    connect::{
        accept::{self, LeafLinks},
        applicant::MAX_JOINS,
        call_links::{self, MAX_CALL_LINKS_WAITING},
        credentials::guard,
        dialer,
        refusals::Refusals,
    },
    event_loop::{Control, EventLoop},
    guards::Guards,
    leaf::uplink,
    links::{
        accounts::TrafficStats,
        session::{self, MAX_ROOM_OF_ALL_BYTES},
        tcp_fallback::MAX_FALLBACK_WAITING,
    },
    scrub,
    shared::{Addresses, Shared, UpPeers},
    store_view::StoreView,
    topology::overlay::Hub,
    transfer::partials::PartialPages,
};
use crate::{
    MemberList, RefusedStatus, ShardMap,
    calls::{CallConnection, CallLink},
    entries::{entry_id, write_entry},
    mutex::lock,
    registry::Registry,
    transport::{Connection, Connector, Listener, Role, TrafficTotals},
};

/// Maximum number of messages, of all links, that wait for the event loop.
const MAX_INBOUND_WAITING: usize = 256;

/// Maximum number of requests from the layers above that wait.
const MAX_CONTROL_WAITING: usize = 256;

/// Gossip messages that came through links to peers, each with the address of its sender.
type FallbackReceiver = mpsc::Receiver<(SocketAddr, Bytes)>;

/// A running driver. Cheap to clone; all clones share one driver.
#[derive(Clone)]
pub struct Driver {
    shared: Arc<Shared>,
    control: mpsc::Sender<Control>,
    addresses: watch::Sender<Arc<Addresses>>,
    gossip_receiver: Arc<tokio::sync::Mutex<FallbackReceiver>>,
    call_links: Arc<Mutex<[Option<mpsc::Receiver<CallLink>>; 4]>>,
}

impl Driver {
    /// Starts to sync `store`, with peers that connect to `listener` and with those that
    /// `connector` reaches at the addresses of [`Self::set_addresses`]. No peer is contacted before
    /// the store has an incarnation.
    #[must_use]
    pub fn start(
        config: DriverConfig,
        store: Store,
        clock: Arc<AdjustableClock>,
        listener: impl Listener,
        connector: impl Connector,
    ) -> Self {
        let (inbound_sender, inbound) = mpsc::channel(MAX_INBOUND_WAITING);
        let (control_sender, control) = mpsc::channel(MAX_CONTROL_WAITING);
        let (addresses, targets) = watch::channel(Arc::default());
        let (gossip_sender, gossip_receiver) = mpsc::channel(MAX_FALLBACK_WAITING);
        let (lease_sender, lease_links) = mpsc::channel(MAX_CALL_LINKS_WAITING);
        let (replica_sender, replica_links) = mpsc::channel(MAX_CALL_LINKS_WAITING);
        let (id_sender, id_links) = mpsc::channel(config.max_links.max(1));
        let (leaf_sender, leaf_links) = mpsc::channel(config.max_links.max(1));
        let call_links = [lease_links, replica_links, id_links, leaf_links];
        // An incarnation can outlive a process. Responses to its earlier polls must not count.
        let last_poll = AtomicU64::new(store.identity().boots << u32::BITS);
        let clocks = Clocks::new(config.max_clock_skew_ms).into();
        let shared = Arc::new(Shared {
            local: ArcSwap::from_pointee(config.local.clone()),
            link_permits: Arc::new(Semaphore::new(config.max_links)),
            join_permits: Semaphore::new(MAX_JOINS),
            leaf_links: LeafLinks::default(),
            registry: Registry::new(store.clone(), config.keyring.clone()),
            credentials: watch::Sender::default(),
            config,
            store,
            clock,
            started: Instant::now(),
            accounts: TrafficStats::default(),
            counters: Mutex::default(),
            warnings: Warnings::default(),
            clocks,
            refusals: Refusals::default(),
            handshakes: Arc::default(),
            gossip_sender,
            call_links: [lease_sender, replica_sender, id_sender, leaf_sender],
            shards: watch::Sender::default(),
            phase: watch::Sender::new(Condition::CatchingUp),
            conditions: ArcSwap::default(),
            inbound: inbound_sender,
            memory: Arc::new(Semaphore::new(MAX_ROOM_OF_ALL_BYTES)),
            up: watch::Sender::new(Arc::new(UpPeers::new())),
            returned: watch::Sender::new(BTreeSet::new()),
            horizon: ArcSwap::default(),
            stable: watch::Sender::default(),
            partials: PartialPages::default(),
            last_report_serial: AtomicU64::new(0),
            last_poll,
            polls: Guards::default(),
            imports: Guards::default(),
            stopping: CancellationToken::new(),
            stopped: CancellationToken::new(),
            tasks: TaskTracker::new(),
            addresses: targets,
            selection: watch::Sender::default(),
            overlay_hubs: ArcSwap::default(),
            uplink: ArcSwapOption::empty(),
            redial: watch::Sender::default(),
            network_fitness: Mutex::default(),
            connector: Box::new(connector),
            changes: watch::Sender::default(),
        });
        let tasks = &shared.tasks;
        tasks.spawn(boxed(EventLoop::new(&shared).run(control, inbound)));
        tasks.spawn(boxed(scrub::run(Arc::clone(&shared))));
        tasks.spawn(boxed(accept::run(Arc::clone(&shared), listener)));
        if shared.config.local.is_leaf {
            tasks.spawn(boxed(uplink::run(Arc::clone(&shared))));
        } else {
            tasks.spawn(boxed(dialer::run(Arc::clone(&shared))));
        }
        Self {
            shared,
            control: control_sender,
            addresses,
            gossip_receiver: Arc::new(gossip_receiver.into()),
            call_links: Arc::new(Mutex::new(call_links.map(Some))),
        }
    }

    /// Chooses the links to `hubs`, which include this node. Call it regularly, and before
    /// [`Self::set_addresses`] gets their addresses. Without it, the driver dials every address.
    pub async fn set_hubs(&self, hubs: BTreeMap<ReplicaId, Hub>) {
        self.request(|driver| driver.follow_overlay(hubs)).await;
    }

    /// Returns the reachable hubs with their stores, if the cluster is too large for a full mesh.
    /// Most of them have no link to this node, but they take calls.
    #[must_use]
    pub fn overlay_hubs(&self) -> Arc<BTreeMap<ReplicaId, Uuid>> {
        self.shared.overlay_hubs.load_full()
    }

    /// Dials all hubs for a minute. Returns false if this node does so anyway.
    pub async fn request_full_mesh(&self) -> bool {
        self.request(|event_loop| event_loop.overlay.request_full_mesh(Instant::now()))
            .await
    }

    /// Sets the addresses (`host:port`) at which peers may be. The driver keeps trying them until
    /// they are removed. A leaf tries `seeds` first, which can also be URLs.
    pub fn set_addresses(&self, seeds: Vec<String>, mut members: BTreeSet<String>) {
        members.retain(|member| !seeds.contains(member));
        let addresses = Addresses { seeds, members };
        self.addresses.send_if_modified(|current| {
            let changed = **current != addresses;
            if changed {
                *current = Arc::new(addresses);
            }
            changed
        });
    }

    /// Makes a leaf without a link dial `address` at once. It must be one of its addresses.
    pub fn dial_first(&self, address: String) {
        if self.shared.config.local.is_leaf {
            self.shared.redial.send_replace(Some(address));
        }
    }

    /// Asks all members for new reports, until the guard is dropped. Returns the number of the
    /// poll, for a [`Barrier`].
    pub fn poll(&self) -> (u64, Guard) {
        let number = self.shared.last_poll.fetch_add(1, Ordering::SeqCst) + 1;
        (number, self.shared.polls.enter())
    }

    /// Advances `barrier` by the newest reports. Returns `None` once the driver has stopped.
    pub async fn check_barrier(&self, mut barrier: Barrier) -> Option<(Barrier, BarrierStatus)> {
        self.request(move |driver| {
            let view = StoreView::new(&driver.shared);
            let status = driver
                .engine
                .check_barrier(&mut barrier, &view, driver.shared.now());
            for peer in &status.probes {
                driver.step(Event::Probe(*peer));
            }
            Some((barrier, status))
        })
        .await
    }

    /// Returns the connection for the calls of this leaf to its hub, and the replica id under which
    /// that hub knows the leaf. Returns `None` without a link.
    pub async fn hub_connection(&self) -> Option<(Arc<CallConnection>, ReplicaId)> {
        self.request(|event_loop| {
            let link = event_loop.peers.links().next()?;
            Some((link.hub.clone()?, link.ours))
        })
        .await
    }

    /// Returns a new report of this node and the newest ones of the other members, for a bundle.
    /// Empty once the driver has stopped.
    pub async fn export_reports(&self) -> Vec<Report> {
        self.request(|EventLoop { engine, shared, .. }| {
            engine.export_reports(shared.now(), &StoreView::new(shared))
        })
        .await
    }

    pub(crate) fn export_digests(&self) -> Option<BundleDigests> {
        BundleDigests::new(&StoreView::new(&self.shared))
    }

    /// Returns the number of partitions that differ from an imported bundle, and their repairs. It
    /// also raises the alarm. Returns `None` once the driver has stopped.
    pub(crate) async fn compare_bundle(
        &self,
        digests: BundleDigests,
        mut repairs: BundleRepairs,
    ) -> Option<(u64, BundleRepairs)> {
        self.request(move |EventLoop { engine, shared, .. }| {
            let view = StoreView::new(shared);
            let differing = engine.compare_bundle(&digests, &mut repairs, &view, shared.now());
            shared.counters().divergences += differing;
            Some((differing, repairs))
        })
        .await
    }

    /// Takes the reports of an imported bundle.
    pub async fn import_reports(&self, reports: Vec<Report>) {
        self.submit(|driver| driver.step(Event::Reports(reports)))
            .await;
    }

    /// Says that a bundle is being imported, until the guard is dropped. The import must check for
    /// evictions after this call. Meanwhile, the reports of this node are not settled.
    pub fn importing(&self) -> Guard {
        self.shared.imports.enter()
    }

    /// Returns how this node introduces itself to peers.
    #[must_use]
    pub fn local(&self) -> Arc<LocalPeer> {
        self.shared.local.load_full()
    }

    /// Sets the addresses with which this node introduces itself from now on.
    pub fn advertise(&self, http: String, peer: String) {
        let mut local = LocalPeer::clone(&self.local());
        local.http = http;
        local.peer = peer;
        self.shared.local.store(Arc::new(local));
    }

    /// Sends a gossip message that is too large for a datagram over the link to the peer that
    /// listens at `to`. The message is dropped if there is no link or the driver is busy. Returns
    /// false if it is too large for a link too.
    #[must_use]
    pub fn send_gossip(&self, to: SocketAddr, message: Bytes) -> bool {
        if message.len() > MAX_FALLBACK_BYTES {
            return false;
        }
        let send: Control = Box::new(move |driver| driver.send_gossip(to, message));
        let _busy = self.control.try_send(send);
        true
    }

    /// Returns the next gossip message that arrives over a link, with the address at which its
    /// sender listens for peers. Cancel safe.
    pub(crate) async fn receive_gossip(&self) -> (SocketAddr, Bytes) {
        let received = self.gossip_receiver.lock().await.recv().await;
        received.expect("the driver holds the sender")
    }

    /// Returns the connections that other nodes open for the calls of `endpoint`. Returns `None`
    /// after the first call.
    #[must_use]
    pub fn call_links(&self, endpoint: EndpointId) -> Option<mpsc::Receiver<CallLink>> {
        lock(&self.call_links)[endpoint as usize].take()
    }

    /// Returns the shard map, which is `None` until the cluster has a layout.
    #[must_use]
    pub fn shards(&self) -> watch::Receiver<Option<Arc<ShardMap>>> {
        self.shared.shards.subscribe()
    }

    /// Tells the peers that this node has caught up since its start, or that it stops. A node that
    /// stops stays so.
    pub fn set_phase(&self, phase: Condition) {
        self.shared.phase.send_modify(|current| {
            if *current != Condition::Stopping {
                *current = phase;
            }
        });
    }

    /// Returns the conditions of this node and of the peers that are up, by the ids of their
    /// stores.
    #[must_use]
    pub fn conditions(&self) -> Arc<BTreeMap<Uuid, Condition>> {
        self.shared.conditions.load_full()
    }

    /// Sets the fitness that this hub tells leaves while its disk works.
    pub fn set_network_fitness(&self, fitness: HubFitness) {
        *lock(&self.shared.network_fitness) = fitness;
    }

    /// Returns a warning if the hub of this leaf is unfit, and the leaf has found no better one.
    #[must_use]
    pub fn hub_warning(&self) -> Option<String> {
        let uplink = self.shared.open_uplink()?;
        lock(&uplink.warning).clone()
    }

    pub(crate) fn member_list(&self) -> MemberList {
        MemberList::new(self.shared.store.clone())
    }

    /// Sends a probe to every peer that is up. Dropped if the driver is busy.
    pub fn probe_all(&self) {
        let probe: Control = Box::new(|driver| driver.step(Event::ProbeAll));
        let _busy = self.control.try_send(probe);
    }

    /// Returns the state of all nodes that were up since the start or have reported. Empty once the
    /// driver has stopped.
    pub async fn peers(&self) -> Vec<PeerReport> {
        self.request(|event_loop| event_loop.reports(Engine::peers))
            .await
    }

    /// Like [`Self::peers`], without the nodes that are away. That is much cheaper in a fleet.
    pub async fn reachable_peers(&self) -> Vec<PeerReport> {
        self.request(|event_loop| event_loop.reports(Engine::reachable_peers))
            .await
    }

    /// Returns the last contact with each of the [`Self::peers`].
    pub async fn last_contacts(&self) -> BTreeMap<ReplicaId, LastContact> {
        self.request(|event_loop| {
            let shared = &event_loop.shared;
            event_loop
                .engine
                .last_contacts(&StoreView::new(shared), shared.now())
        })
        .await
    }

    /// Returns the nodes to which links lead, directly or through others.
    pub async fn reachable(&self) -> BTreeSet<ReplicaId> {
        self.request(|driver| driver.engine.reachable().collect())
            .await
    }

    /// Sets the content of the member list. Nothing is garbage-collected before the first call.
    /// Waits for the driver, because this update must not be lost.
    pub async fn set_member_list(&self, member_list: MemberListRead) {
        let us = self.shared.store.identity().store_id;
        self.submit(move |event_loop| {
            if !member_list.evicted.contains_key(&us) {
                event_loop.shared.returned.send_replace(BTreeSet::new());
            }
            event_loop.step(Event::MemberList(member_list));
        })
        .await;
    }

    /// Sets the horizon: deletions by users that it covers can be garbage-collected once every
    /// member has them. Before the first call, all deletions by users are kept.
    pub async fn set_horizon(&self, horizon: Arc<Horizon>) {
        if !Arc::ptr_eq(&self.shared.horizon.load(), &horizon) {
            self.shared.horizon.store(horizon);
            self.submit(|driver| driver.step(Event::HorizonAdvanced))
                .await;
        }
    }

    /// Returns the causally stable writes of each partition: every member has reported them, and
    /// this node has all that the members wrote before. Only partitions with tombstones are up to
    /// date.
    #[must_use]
    pub fn stable(&self) -> watch::Receiver<BTreeMap<PartitionId, VersionVector>> {
        self.shared.stable.subscribe()
    }

    /// Returns the evictions of this store after which it has rejoined every partition.
    #[must_use]
    pub fn returned(&self) -> BTreeSet<EvictionId> {
        self.shared.returned.borrow().clone()
    }

    /// Returns true if this node has damaged entities of which no peer that is up has a copy.
    pub async fn lacks_copy(&self) -> bool {
        let is_damaged = !self.shared.store.snapshot().state().damaged().is_empty();
        let check =
            |driver: &mut EventLoop| driver.engine.lacks_copy(&StoreView::new(&driver.shared));
        is_damaged && self.request(check).await
    }

    /// Returns the state of the partitions. A stopped driver reports only the alarms.
    pub async fn health(&self) -> Health {
        let status = self.request(|EventLoop { engine, shared, .. }| {
            let view = StoreView::new(shared);
            let now = shared.now();
            (engine.gc_status(&view, now), engine.divergences(now))
        });
        let (collection, divergences) = status.await;
        let totals = *self.shared.counters();
        Health {
            collection,
            divergences,
            alarms: Alarms {
                damaged: self.shared.store.stats().corruptions,
                divergences: totals.divergences,
                clashes: self.shared.store.stats().clashes,
            },
        }
    }

    /// Returns the peers that were refused at the handshake in the last minutes, ordered by
    /// address. Connections that were refused before the peer introduced itself follow. There are
    /// at most [`MAX_REFUSED`](super::MAX_REFUSED) of each.
    #[must_use]
    pub fn refused(&self) -> Vec<RefusedStatus> {
        self.shared.refusals.recent(self.shared.now())
    }

    /// Returns why this node should accept no writes now, if its own clock is wrong.
    #[must_use]
    pub fn clock_fault(&self) -> Option<String> {
        self.shared.clock_fault()
    }

    /// Returns a warning if this leaf uses the time of its hub, because its own clock is wrong.
    #[must_use]
    pub fn clock_warning(&self) -> Option<String> {
        self.shared.clock_warning()
    }

    /// Returns why peers refuse this node although its clock is right: no peer is up, and the store
    /// has timestamps from a clock that was far ahead.
    #[must_use]
    pub fn future_timestamps_error(&self) -> Option<String> {
        let now = self.shared.now();
        let stored = self.shared.store.snapshot().state().clock();
        // A clock that has fallen back needs no repair of the data.
        let now_ms = now
            .unix_ms
            .max(self.shared.store.confirmed_clock().unix_ms());
        let ahead_ms = stored.unix_ms().saturating_sub(now_ms);
        let alone = self.shared.up.borrow().is_empty();
        (ahead_ms > MAX_CLOCK_AHEAD_MS && alone && self.shared.clocks().are_known(now)).then(|| {
            format!(
                "peers refuse this node: its data has timestamps {ahead_ms} ms ahead of its clock, written while the clock was wrong; \
                 stop the node and run `grapevine repair-clock`"
            )
        })
    }

    /// Returns a counter that changes whenever a peer connects, disconnects, or sends reports.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }

    /// Returns a receiver that changes whenever a peer connects or disconnects.
    #[must_use]
    pub fn up_changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.shared.up.subscribe()
    }

    /// Returns true if no peer has a link to this node.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.shared.up.borrow().is_empty()
    }

    /// Returns the counts since the start.
    #[must_use]
    pub fn totals(&self) -> DriverTotals {
        DriverTotals {
            traffic: self.shared.accounts.totals(),
            ..*self.shared.counters()
        }
    }

    /// Returns the traffic of the links by peer name. Peers beyond the first
    /// [`MAX_PEERS_COUNTED`](super::MAX_PEERS_COUNTED) are counted together under the empty name.
    #[must_use]
    pub fn traffic_by_peer(&self) -> BTreeMap<String, TrafficTotals> {
        self.shared.accounts.by_peer()
    }

    /// Stops the driver: accepts no new links, pushes committed writes, lets every link send its
    /// queue (for at most a second), and finishes the operations that the store has accepted. The
    /// store stays open.
    pub async fn shutdown(&self) {
        self.settle().await;
        self.shared.stopping.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }

    /// Returns the serial of the last report of this node. Call it after [`Self::shutdown`].
    #[must_use]
    pub fn last_report_serial(&self) -> u64 {
        self.shared.last_report_serial.load(Ordering::SeqCst)
    }

    /// Passes work to the event loop, unless it has stopped. Does not wait for the work.
    async fn submit(&self, work: impl FnOnce(&mut EventLoop) + Send + 'static) {
        let _stopped = self.control.send(Box::new(work)).await;
    }

    /// Asks the event loop. Returns the default once it has stopped.
    async fn request<T: Default + Send + 'static>(
        &self,
        request: impl FnOnce(&mut EventLoop) -> T + Send + 'static,
    ) -> T {
        let (sender, response) = oneshot::channel();
        self.submit(move |driver| drop(sender.send(request(driver))))
            .await;
        response.await.unwrap_or_default()
    }

    /// Waits until the event loop has received every acknowledged write. The writer thread
    /// acknowledges a write, then passes it to the loop, and only then takes the next one. So an
    /// empty write is answered after all earlier ones were passed on.
    async fn settle(&self) {
        let write = write_entry(&self.shared.store, entry_id("nothing"), |_| Vec::new());
        if let Err(error) = write.await {
            tracing::debug!(%error, "the store accepts no more writes");
        }
    }

    /// Opens a connection for calls to the node that listens at `address`.
    pub async fn dial_for_calls(
        &self,
        address: &str,
        endpoint: EndpointId,
    ) -> Result<(PeerInfo, CallLink), String> {
        let handshake = call_links::dial(&self.shared, address, endpoint).await?;
        let handshake = handshake.ok_or_else(|| Refusal::Ourselves.to_string())?;
        let shared = Arc::clone(&self.shared);
        let identity = handshake.identity;
        let sender = handshake.link.sender.clone();
        let guarding = async move {
            let link = call_links::ended(&shared, &sender);
            guard(&shared, identity, &sender, link).await;
        };
        self.shared.tasks.spawn(guarding);
        let (theirs, link) = handshake.into_link(endpoint);
        Ok((theirs, link.into()))
    }

    /// Returns the incarnation that listens at `address`; `None` if it is this node itself.
    pub async fn identify(&self, address: &str) -> Result<Option<ReplicaId>, String> {
        let handshake = call_links::dial(&self.shared, address, EndpointId::Replicas).await?;
        Ok(handshake.map(|handshake| {
            handshake.link.sender.finish();
            handshake.theirs.replica
        }))
    }

    /// Returns the addresses at which to call the node with this store and peer address, in order.
    pub(crate) fn call_addresses(&self, store: Uuid, peer: &str) -> Vec<String> {
        call_links::addresses(&self.shared, store, peer)
    }

    /// Serves a connection that came through the HTTP port, within the limits of the peer port.
    /// Returns when it has ended.
    pub async fn serve_tunnel(&self, connection: Connection) {
        let shared = &self.shared;
        // A proxy on the host of a member must not lend the permits of members to strangers.
        let waiting = shared.handshakes.enter(&connection.remote, false);
        let session = session::run(shared, connection, Role::Accepted, Some(waiting));
        shared.tasks.track_future(Box::pin(session)).await;
    }
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver")
            .field("local", &self.shared.config.local)
            .finish_non_exhaustive()
    }
}
