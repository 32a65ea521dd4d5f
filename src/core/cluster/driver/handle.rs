//! The driver's handle for the layers above. It starts and stops the driver, and has the status of
//! this node. Each other subject is a field with its own type, which does not know [`Driver`].

pub(super) mod barriers;
mod bundles;
pub(super) mod calls;
pub(super) mod gc;
pub(super) mod peers;
pub(super) mod topology;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use grapevine_model::Condition;
use grapevine_store::Store;
use grapevine_sync::HubFitness;
use grapevine_util::{clock::AdjustableClock, future::boxed, warnings::Warnings};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    barriers::Barriers, bundles::Bundles, calls::CallLinks, gc::Gc, peers::PeerMonitor,
    topology::Topology,
};
use super::{
    Alarms, DriverConfig, DriverTotals, Health, LocalPeer,
    clock::ClockMonitor,
    connect::{
        accept, applicant::MAX_JOINS, call_links::MAX_CALL_LINKS_WAITING, credentials::Credentials,
        dialer, refusals::Refusals,
    },
    control::ControlSender,
    event_loop::EventLoop,
    guards::Guards,
    leaf::{revocation::Revocation, uplink},
    links::{
        accounts::TrafficStats,
        session::{self, MAX_ROOM_OF_ALL_BYTES},
        tcp_fallback::{MAX_FALLBACK_WAITING, TcpFallback},
    },
    scrub,
    shared::{Addresses, Shared, UpPeers},
    store_view::StoreView,
    transfer::partials::PartialPages,
};
use crate::{
    RefusedStatus, ShardMap,
    calls::CallLink,
    entries::{entry_id, write_entry},
    mutex::lock,
    registry::Registry,
    transport::{Connection, Connector, Listener, Role, TrafficTotals},
};

/// Maximum number of messages, of all links, that wait for the event loop.
const MAX_INBOUND_WAITING: usize = 256;

/// Maximum number of requests from the layers above that wait.
const MAX_CONTROL_WAITING: usize = 256;

/// A running driver. Cheap to clone; all clones share one driver.
#[derive(Clone)]
pub struct Driver {
    /// Decides which nodes are dialled.
    pub topology: Topology,
    /// Shows which peers are up, and how far each has synced.
    pub peers: PeerMonitor,
    /// Opens and accepts connections for calls.
    pub calls: CallLinks,
    /// Finds out whether all members have certain writes.
    pub barriers: Barriers,
    /// Takes the member list and the horizon, and shows the stable writes.
    pub gc: Gc,
    /// Says whether the clock of this node is wrong.
    pub clock: Arc<ClockMonitor>,
    /// Carries the gossip messages that are too large for a datagram.
    pub tcp_fallback: TcpFallback,
    pub(crate) bundles: Bundles,
    shared: Arc<Shared>,
    control: ControlSender,
}

impl Driver {
    /// Starts to sync `store`, with peers that connect to `listener` and with those that
    /// `connector` reaches at the addresses of [`Topology::set_addresses`]. No peer is contacted
    /// before the store has an incarnation.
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
        let last_poll = Arc::new(AtomicU64::new(store.identity().boots << u32::BITS));
        let clock = Arc::new(ClockMonitor::new(&config, store.clone(), clock));
        let shared = Arc::new(Shared {
            local: ArcSwap::from_pointee(config.local.clone()),
            link_permits: Arc::new(Semaphore::new(config.max_links)),
            join_permits: Semaphore::new(MAX_JOINS),
            registry: Registry::new(store.clone(), config.keyring.clone()),
            credentials: Credentials::new(store.clone(), config.keyring.clone()),
            revocation: Revocation::read(store.directory(), &config.keyring),
            config,
            store,
            clock,
            accounts: TrafficStats::default(),
            counters: Mutex::default(),
            warnings: Warnings::default(),
            refusals: Refusals::default(),
            handshakes: Arc::default(),
            gossip_sender,
            call_links: [lease_sender, replica_sender, id_sender, leaf_sender],
            shards: watch::Sender::default(),
            phase: watch::Sender::new(Condition::CatchingUp),
            conditions: Arc::default(),
            inbound: inbound_sender,
            memory: Arc::new(Semaphore::new(MAX_ROOM_OF_ALL_BYTES)),
            up: watch::Sender::new(Arc::new(UpPeers::new())),
            returned: watch::Sender::new(BTreeSet::new()),
            horizon: Arc::default(),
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
            overlay_hubs: Arc::default(),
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
        let control = ControlSender(control_sender);
        Self::new(shared, control, addresses, gossip_receiver, call_links)
    }

    /// Gives each subject its parts.
    fn new(
        shared: Arc<Shared>,
        control: ControlSender,
        addresses: watch::Sender<Arc<Addresses>>,
        gossip_receiver: mpsc::Receiver<(SocketAddr, Bytes)>,
        call_links: [mpsc::Receiver<CallLink>; 4],
    ) -> Self {
        Self {
            topology: Topology {
                control: control.clone(),
                addresses,
                overlay_hubs: Arc::clone(&shared.overlay_hubs),
                redial: shared.config.local.is_leaf.then(|| shared.redial.clone()),
            },
            peers: PeerMonitor {
                control: control.clone(),
                up: shared.up.clone(),
                changes: shared.changes.clone(),
                conditions: Arc::clone(&shared.conditions),
            },
            calls: CallLinks {
                control: control.clone(),
                shared: Arc::clone(&shared),
                incoming: Arc::new(Mutex::new(call_links.map(Some))),
            },
            barriers: Barriers {
                control: control.clone(),
                last_poll: Arc::clone(&shared.last_poll),
                polls: shared.polls.clone(),
            },
            gc: Gc {
                control: control.clone(),
                horizon: Arc::clone(&shared.horizon),
                stable: shared.stable.clone(),
                returned: shared.returned.subscribe(),
            },
            clock: Arc::clone(&shared.clock),
            tcp_fallback: TcpFallback {
                control: control.clone(),
                received: Arc::new(gossip_receiver.into()),
            },
            bundles: Bundles {
                control: control.clone(),
                store: shared.store.clone(),
                imports: shared.imports.clone(),
            },
            shared,
            control,
        }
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

    /// Returns why this leaf refuses writes, if a hub has said that its key is revoked.
    #[must_use]
    pub fn revocation(&self) -> Option<&'static str> {
        self.shared.revocation.reason()
    }

    /// Returns true if this node has damaged entities of which no peer that is up has a copy.
    pub async fn lacks_copy(&self) -> bool {
        let is_damaged = !self.shared.store.snapshot().state().damaged().is_empty();
        let check =
            |driver: &mut EventLoop| driver.engine.lacks_copy(&StoreView::new(&driver.shared));
        is_damaged && self.control.request(check).await
    }

    /// Returns the state of the partitions. A stopped driver reports only the alarms.
    pub async fn health(&self) -> Health {
        let status = self.control.request(|EventLoop { engine, shared, .. }| {
            let view = StoreView::new(shared);
            let now = shared.clock.now();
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
        self.shared.refusals.recent(self.shared.clock.now())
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

    /// Waits until the event loop has received every acknowledged write. The writer thread
    /// acknowledges a write, then passes it to the loop, and only then takes the next one. So an
    /// empty write is answered after all earlier ones were passed on.
    async fn settle(&self) {
        let write = write_entry(&self.shared.store, entry_id("nothing"), |_| Vec::new());
        if let Err(error) = write.await {
            tracing::debug!(%error, "the store accepts no more writes");
        }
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
