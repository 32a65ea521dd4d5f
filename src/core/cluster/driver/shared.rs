//! The state that all tasks of a driver share.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicU64},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Condition, Horizon, PartitionId};
use grapevine_store::{Snapshot, Store, StoreError, run_blocking};
use grapevine_sync::{HubFitness, Message, PeerInfo, engine::EvictionId};
use grapevine_util::{clock::WallClock as _, warnings::Warnings};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use super::{
    DriverConfig, DriverTotals, LocalPeer,
    clock::ClockMonitor,
    connect::{credentials::Credentials, handshake_limit::Handshakes, refusals::Refusals},
    guards::Guards,
    leaf::revocation::Revocation,
    links::accounts::TrafficStats,
    topology::overlay::Selection,
    transfer::partials::PartialPages,
};
use crate::{
    ShardMap,
    calls::{CallConnection, CallLink},
    mutex::lock,
    registry::Registry,
    transport::{Connector, LinkSender},
};

/// Identifies a link while the driver runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LinkId {
    pub(super) peer: ReplicaId,
    pub(super) number: u64,
}

/// A link that has passed the handshake.
#[derive(Debug)]
pub(super) struct OpenLink {
    pub(super) id: LinkId,
    /// The incarnation with which this node introduced itself.
    pub(super) ours: ReplicaId,
    /// How far our wall clock was ahead of the monotonic one during the handshake.
    pub(super) base_ms: i64,
    /// True if this node has opened it.
    pub(super) is_dialled: bool,
    pub(super) sender: LinkSender,
    /// Takes the messages of calls, on a link between a leaf and its hub.
    pub(super) call_inbox: Option<mpsc::Sender<Bytes>>,
    /// Sends calls over this link, if this node is the leaf.
    pub(super) hub: Option<Arc<CallConnection>>,
}

/// The memory reserved for a received message until it is stored. One permit counts toward the
/// limit of its link, the other toward the limit of all links.
pub(super) type MemoryPermits = Arc<[OwnedSemaphorePermit; 2]>;

/// An event from a session for the event loop.
#[derive(Debug)]
pub(super) enum Inbound {
    /// A peer passed the handshake on this link.
    Up(OpenLink, PeerInfo),
    /// A message arrived.
    Message(LinkId, Message, MemoryPermits),
    /// The link has ended.
    Down(LinkId),
}

/// The peers that are up, with the addresses at which they listen. A leaf has none.
pub(super) type UpPeers = BTreeMap<ReplicaId, Option<String>>;

/// The addresses (`host:port`) at which peers may be.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Addresses {
    /// In the order of the settings.
    pub(super) seeds: Vec<String>,
    /// Those that are no seeds.
    pub(super) members: BTreeSet<String>,
}

impl Addresses {
    pub(super) fn iter(&self) -> impl Iterator<Item = &String> {
        self.seeds.iter().chain(&self.members)
    }
}

/// The link of a leaf to its hub.
pub(super) struct Uplink {
    /// The store of the hub.
    pub(super) store: Uuid,
    /// The seed or the peer address that led to the hub.
    pub(super) address: String,
    pub(super) sender: LinkSender,
    /// The name of the hub.
    pub(super) name: String,
    /// The last fitness that the hub has sent.
    pub(super) fitness: Mutex<HubFitness>,
    /// Set while the hub is unfit, once a search has found no better one.
    pub(super) warning: Mutex<Option<String>>,
}

/// The state that all tasks share.
pub(super) struct Shared {
    pub(super) config: DriverConfig,
    /// Our introduction, with the present addresses.
    pub(super) local: ArcSwap<LocalPeer>,
    pub(super) store: Store,
    pub(super) clock: Arc<ClockMonitor>,
    pub(super) accounts: TrafficStats,
    /// The traffic is counted in `accounts`.
    pub(super) counters: Mutex<DriverTotals>,
    pub(super) warnings: Warnings,
    pub(super) refusals: Refusals,
    /// One permit for each accepted connection that has passed the handshake.
    pub(super) link_permits: Arc<Semaphore>,
    pub(super) handshakes: Arc<Handshakes>,
    pub(super) join_permits: Semaphore,
    pub(super) registry: Registry,
    pub(super) credentials: Credentials,
    pub(super) revocation: Revocation,
    /// Gossip messages from peers, each with the address at which its sender listens for peers.
    pub(super) gossip_sender: mpsc::Sender<(SocketAddr, Bytes)>,
    /// Accepted connections for calls, for each channel.
    pub(super) call_links: [mpsc::Sender<CallLink>; 4],
    /// The shard map; `None` without a layout.
    pub(super) shards: watch::Sender<Option<Arc<ShardMap>>>,
    /// The condition of this node apart from its disk.
    pub(super) phase: watch::Sender<Condition>,
    /// The conditions of this node and of the peers that are up, by the ids of their stores.
    pub(super) conditions: Arc<ArcSwap<BTreeMap<Uuid, Condition>>>,
    pub(super) inbound: mpsc::Sender<Inbound>,
    /// The memory for received messages of all links that are not stored yet.
    pub(super) memory: Arc<Semaphore>,
    pub(super) up: watch::Sender<Arc<UpPeers>>,
    /// The evictions of this store after which it has rejoined every partition.
    pub(super) returned: watch::Sender<BTreeSet<EvictionId>>,
    /// Which deletions by users can be garbage-collected.
    pub(super) horizon: Arc<ArcSwap<Horizon>>,
    /// For each partition, the writes that were causally stable at its last garbage collection.
    pub(super) stable: watch::Sender<BTreeMap<PartitionId, VersionVector>>,
    pub(super) partials: PartialPages,
    /// The event loop sets this when it stops.
    pub(super) last_report_serial: AtomicU64,
    /// The number of the newest poll, and the callers that wait for a poll.
    pub(super) last_poll: Arc<AtomicU64>,
    pub(super) polls: Guards,
    /// The running imports of bundles.
    pub(super) imports: Guards,
    /// Cancelled when no new links and no new work may begin.
    pub(super) stopping: CancellationToken,
    /// Cancelled when the event loop has sent its last message.
    pub(super) stopped: CancellationToken,
    /// All tasks of the driver.
    pub(super) tasks: TaskTracker,
    /// The addresses at which peers may be.
    pub(super) addresses: watch::Receiver<Arc<Addresses>>,
    /// The last link of a leaf, which may have ended. A hub has none.
    pub(super) uplink: ArcSwapOption<Uplink>,
    /// Changes when a leaf without a link should dial at once. It has the address to try first.
    pub(super) redial: watch::Sender<Option<String>>,
    /// The fitness of this hub apart from its disk.
    pub(super) network_fitness: Mutex<HubFitness>,
    /// Those of the addresses that are dialled; `None` for all.
    pub(super) selection: watch::Sender<Option<Arc<Selection>>>,
    /// The reachable hubs with their stores, if the cluster is too large for a full mesh.
    pub(super) overlay_hubs: Arc<ArcSwap<BTreeMap<ReplicaId, Uuid>>>,
    pub(super) connector: Box<dyn Connector>,
    /// Increases with every change in the state of peers.
    pub(super) changes: watch::Sender<u64>,
}

impl Shared {
    /// Returns our introduction; `None` before the first write of this incarnation.
    pub(super) fn hello(&self) -> Option<PeerInfo> {
        let replica = self.store.replica()?;
        let local = self.local.load();
        Some(PeerInfo {
            cluster: local.cluster.clone(),
            name: local.name.clone(),
            replica,
            store: self.store.identity().store_id,
            http: local.http.clone(),
            peer: local.peer.clone(),
            is_leaf: local.is_leaf,
            is_time_source: self.is_time_source(),
            ephemeral: local.ephemeral,
            unix_ms: self.clock.wall.unix_ms(),
            clock: self.store.snapshot().state().clock(),
        })
    }

    /// Hubs are linked only while their clocks agree, and the samples show a jump of ours at once.
    fn is_time_source(&self) -> bool {
        let reaches_most_hubs = self.store.snapshot().state().has_met_cluster()
            && *lock(&self.network_fitness) == HubFitness::Fit;
        self.store.confirmed_clock().is_self_confirming()
            || (reaches_most_hubs && self.clock.samples().is_confirmed(self.clock.now()))
    }

    /// Returns the fitness of this hub for leaves.
    pub(super) fn fitness(&self) -> HubFitness {
        if self.store.disk_fault().is_some() {
            HubFitness::CannotStore
        } else if self.store.snapshot().state().has_met_cluster() {
            *lock(&self.network_fitness)
        } else {
            HubFitness::UNMET
        }
    }

    /// Returns the link of this leaf while it is up.
    pub(super) fn open_uplink(&self) -> Option<Arc<Uplink>> {
        let is_up = !self.up.borrow().is_empty();
        self.uplink.load_full().filter(|_| is_up)
    }

    pub(super) fn counters(&self) -> MutexGuard<'_, DriverTotals> {
        lock(&self.counters)
    }

    /// Reads from a new snapshot, on a thread that may block.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Snapshot) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.store.clone();
        let read = run_blocking(move || read(&store.snapshot()));
        read.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Logs a warning, unless the same one was logged recently.
    pub(super) fn warn(&self, warning: &str) {
        if self.warnings.is_due(warning) {
            tracing::warn!("{warning}");
        }
    }
}
