//! The driver's handle for the layers above. It starts and stops the driver, and has the status of
//! this node. Each other subject is a field with its own type, which does not know [`Driver`].

pub(super) mod barriers;
mod bundles;
pub(super) mod calls;
pub(super) mod gc;
pub(super) mod peers;
pub(super) mod topology;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use grapevine_model::Condition;
use grapevine_store::Store;
use grapevine_sync::HubFitness;
use grapevine_util::{clock::AdjustableClock, future::boxed};
use tokio::sync::{mpsc, watch};

use self::{
    barriers::Barriers, bundles::Bundles, calls::CallLinks, gc::Gc, peers::PeerMonitor,
    topology::Topology,
};
use super::{
    Alarms, DriverConfig, DriverTotals, Health, LocalPeer,
    clock::ClockMonitor,
    connect::{
        accept::Acceptor,
        call_links::{CallDialer, CallQueues},
        dialer::Dialer,
        handshake::Handshaker,
    },
    control::ControlSender,
    event_loop::{EventLoop, MAX_RESULTS_WAITING},
    executor::Executor,
    leaf::{hub_link::UplinkSlot, uplink},
    links::{session::Sessions, tcp_fallback::TcpFallback},
    scrub,
    shared::Shared,
    store_view::StoreView,
};
use crate::{
    RefusedStatus, ShardMap,
    entries::{entry_id, write_entry},
    mutex::lock,
    transport::{Connection, Connector, Listener, TrafficTotals},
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
    handshaker: Arc<Handshaker>,
    acceptor: Acceptor,
    uplink: Arc<UplinkSlot>,
    shards: watch::Sender<Option<Arc<ShardMap>>>,
    last_report_serial: Arc<AtomicU64>,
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
        let shared = Arc::new(Shared::new(config, store, clock));
        let (inbound_sender, inbound) = mpsc::channel(MAX_INBOUND_WAITING);
        let (result_sender, results) = mpsc::channel(MAX_RESULTS_WAITING);
        let (control_sender, controls) = mpsc::channel(MAX_CONTROL_WAITING);
        let (address_sender, addresses) = watch::channel(Arc::default());
        let control = ControlSender(control_sender);
        let (tcp_fallback, gossip) = TcpFallback::new(control.clone());
        let executor = Executor::new(&shared, result_sender);
        let up = executor.peers.published.up.subscribe();
        let selections = executor.link_selector.selection.subscribe();

        let handshaker = Arc::new(Handshaker::new(Arc::clone(&shared)));
        let uplink = Arc::new(UplinkSlot::new(up.clone()));
        let (call_queues, incoming) = CallQueues::new(Arc::clone(&shared));
        let sessions = Arc::new(Sessions::new(
            Arc::clone(&shared),
            Arc::clone(&handshaker),
            call_queues,
            Arc::clone(&uplink),
            inbound_sender,
        ));
        let acceptor = Acceptor::new(Arc::clone(&shared), Arc::clone(&sessions));
        let dialer = Dialer::new(Arc::clone(&shared), Arc::new(connector), sessions);
        let call_dialer = Arc::new(CallDialer {
            shared: Arc::clone(&shared),
            connector: Arc::clone(&dialer.connector),
            handshaker: Arc::clone(&handshaker),
            addresses: addresses.clone(),
            uplink: Arc::clone(&uplink),
        });

        let driver = Self {
            topology: Topology {
                control: control.clone(),
                addresses: address_sender,
                overlay_hubs: Arc::clone(&executor.link_selector.overlay_hubs),
                redial: shared.config.local.is_leaf.then(|| dialer.redial.clone()),
            },
            peers: PeerMonitor {
                control: control.clone(),
                published: Arc::clone(&executor.peers.published),
            },
            calls: CallLinks {
                control: control.clone(),
                dialer: Arc::clone(&call_dialer),
                incoming: Arc::new(Mutex::new(incoming.map(Some))),
            },
            barriers: Barriers {
                control: control.clone(),
                polls: Arc::clone(&executor.polls),
            },
            gc: Gc {
                control: control.clone(),
                state: Arc::clone(&executor.gc),
            },
            clock: Arc::clone(&shared.clock),
            tcp_fallback,
            bundles: Bundles {
                control: control.clone(),
                store: shared.store.clone(),
                imports: shared.imports.clone(),
            },
            shared: Arc::clone(&shared),
            control,
            handshaker,
            acceptor: acceptor.clone(),
            uplink,
            shards: executor.shard_map.map.clone(),
            last_report_serial: Arc::default(),
        };

        let credentials = Arc::clone(&driver.handshaker.credentials);
        let serial = Arc::clone(&driver.last_report_serial);
        let event_loop = EventLoop::new(executor, credentials, gossip, serial);
        let tasks = &shared.tasks;
        tasks.spawn(boxed(event_loop.run(controls, results, inbound)));
        tasks.spawn(boxed(scrub::run(Arc::clone(&shared))));
        tasks.spawn(boxed(acceptor.run(listener, addresses.clone())));
        if shared.config.local.is_leaf {
            tasks.spawn(boxed(uplink::run(dialer, call_dialer)));
        } else {
            tasks.spawn(boxed(dialer.run(addresses, up, selections)));
        }
        driver
    }

    /// Returns how this node introduces itself to peers.
    #[must_use]
    pub fn local(&self) -> Arc<LocalPeer> {
        self.shared.local.peer.load_full()
    }

    /// Sets the addresses with which this node introduces itself from now on.
    pub fn advertise(&self, http: String, peer: String) {
        let mut local = LocalPeer::clone(&self.local());
        local.http = http;
        local.peer = peer;
        self.shared.local.peer.store(Arc::new(local));
    }

    /// Returns the shard map, which is `None` until the cluster has a layout.
    #[must_use]
    pub fn shards(&self) -> watch::Receiver<Option<Arc<ShardMap>>> {
        self.shards.subscribe()
    }

    /// Tells the peers that this node has caught up since its start, or that it stops. A node that
    /// stops stays so.
    pub fn set_phase(&self, phase: Condition) {
        self.shared.local.phase.send_modify(|current| {
            if *current != Condition::Stopping {
                *current = phase;
            }
        });
    }

    /// Sets the fitness that this hub tells leaves while its disk works.
    pub fn set_network_fitness(&self, fitness: HubFitness) {
        *lock(&self.shared.local.network_fitness) = fitness;
    }

    /// Returns a warning if the hub of this leaf is unfit, and the leaf has found no better one.
    #[must_use]
    pub fn hub_warning(&self) -> Option<String> {
        let uplink = self.uplink.open()?;
        lock(&uplink.warning).clone()
    }

    /// Returns why this leaf refuses writes, if a hub has said that its key is revoked.
    #[must_use]
    pub fn revocation(&self) -> Option<&'static str> {
        self.handshaker.revocation.reason()
    }

    /// Returns true if this node has damaged entities of which no peer that is up has a copy.
    pub async fn lacks_copy(&self) -> bool {
        let is_damaged = !self.shared.store.snapshot().state().damaged().is_empty();
        let check = |Executor { engine, shared, .. }: &mut Executor| {
            engine.lacks_copy(&StoreView::new(shared))
        };
        is_damaged && self.control.request(check).await
    }

    /// Returns the state of the partitions. A stopped driver reports only the alarms.
    pub async fn health(&self) -> Health {
        let status = self.control.request(|Executor { engine, shared, .. }| {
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
        self.handshaker.refusals.recent(self.shared.clock.now())
    }

    /// Returns the counts since the start.
    #[must_use]
    pub fn totals(&self) -> DriverTotals {
        DriverTotals {
            traffic: self.handshaker.accounts.totals(),
            ..*self.shared.counters()
        }
    }

    /// Returns the traffic of the links by peer name. Peers beyond the first
    /// [`MAX_PEERS_COUNTED`](super::MAX_PEERS_COUNTED) are counted together under the empty name.
    #[must_use]
    pub fn traffic_by_peer(&self) -> BTreeMap<String, TrafficTotals> {
        self.handshaker.accounts.by_peer()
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
        self.last_report_serial.load(Ordering::SeqCst)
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
        self.acceptor.serve_tunnel(connection).await;
    }
}

impl std::fmt::Debug for Driver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver")
            .field("local", &self.shared.config.local)
            .finish_non_exhaustive()
    }
}
