//! Gossip: which nodes there are, and their addresses.
//!
//! The library [chitchat](https://docs.rs/chitchat) does the work. Each node publishes its name,
//! its replica id and its two addresses. In each round, chitchat compares what it knows with a few
//! random nodes, and sometimes with a seed, so one seed is enough to learn of all nodes. It also
//! counts heartbeats, and suspects a node that is silent for unusually long.
//!
//! Gossip carries no user data: that is the job of the sync engine. This module starts chitchat,
//! and gives it a transport that encrypts with the cluster secret.
//!
//! Sources: van Renesse et al., "Efficient Reconciliation and Flow Control for Anti-Entropy
//! Protocols" (2008); Hayashibara et al., "The φ Accrual Failure Detector" (2004).
//!
//! `datagram` encodes a message, and `sealed_datagram` an encrypted one. `sealer` encrypts,
//! decrypts and refuses replays. `socket` sends and receives, and `seeds` resolves host names.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState,
    spawn_chitchat,
};
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::Keyring;
use grapevine_util::{clock::WallClock, warnings::Warnings};
use tokio::{net::UdpSocket, sync::watch, time::sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use uuid::Uuid;

use super::{FoundHubs, driver::TcpFallback, transport::NetworkSwitch};
use crate::{
    gossip::{
        sealer::{RandomValues, Sealer},
        seeds::{Seeds, keep_resolving},
        socket::{BoundSocket, GossipTotals, SocketState},
    },
    mutex::lock,
};

/// How long the state of a dead node is kept.
const DEAD_NODE_GRACE: Duration = Duration::from_mins(10);

/// How long a node may be silent before it counts as dead, as a multiple of its usual interval.
const PHI_THRESHOLD: f64 = 8.0;

/// The number of heartbeat intervals from which the usual interval is computed.
const SAMPLED_INTERVALS: usize = 100;

/// The usual interval until it is measured, in rounds. A large cluster skips most exchanges.
const ROUNDS_PER_HEARTBEAT: u32 = 10;

/// The pause before chitchat is restarted after a failure.
const RESTARTED_AFTER: Duration = Duration::from_secs(1);

/// The seeds are contacted this often in the first rounds, so that a lost datagram does not delay
/// joining by a whole interval.
const QUICK_PERIOD: Duration = Duration::from_millis(200);
const QUICK_ROUNDS: usize = 5;

/// The low bits of a generation hold the wall clock. The high bits count how often the store was
/// opened.
const CLOCK_BITS: u32 = 44;

const NAME: &str = "name";
const HTTP: &str = "http";
const PEER: &str = "peer";
const REPLICA: &str = "replica";

/// The settings of gossip.
#[derive(Clone, Debug)]
pub struct GossipConfig {
    /// The name of the cluster. Messages of other clusters are ignored.
    pub cluster: String,
    /// The name of this node.
    pub name: String,
    /// How often the store was opened. Each start has a higher generation than the last.
    pub boots: u64,
    /// The addresses of seeds (`host:port`).
    pub seeds: Vec<String>,
    /// The time between two rounds of gossip.
    pub interval: Duration,
    /// While the node is cut off, no message is sent or received.
    pub switch: NetworkSwitch,
}

/// The gossip state of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipPeer {
    /// The name of the node.
    pub name: String,
    /// The replica id of its incarnation.
    pub replica: ReplicaId,
    /// The address at which it serves HTTP (`host:port`).
    pub http: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True if the failure detector considers it alive.
    pub alive: bool,
}

/// A running gossip task.
#[derive(Debug)]
pub struct Gossip {
    shared: Arc<Shared>,
    counters: Arc<Mutex<GossipTotals>>,
    stopping: CancellationToken,
    tasks: TaskTracker,
}

struct Shared {
    config: GossipConfig,
    clock: Arc<dyn WallClock>,
    /// The key-value pairs that this node publishes. A restarted chitchat begins with them.
    published: Mutex<BTreeMap<&'static str, String>>,
    /// The running chitchat instance.
    current: Mutex<Option<Arc<tokio::sync::Mutex<Chitchat>>>>,
    /// The address at which other nodes reach this one (`host:port`); empty while it has none.
    advertised: watch::Sender<String>,
    /// The addresses to which nothing is sent.
    excluded: watch::Sender<BTreeSet<SocketAddr>>,
    /// The addresses that discovery has found.
    found: Mutex<FoundHubs>,
    /// The number of other nodes that gossip.
    others: watch::Sender<usize>,
}

impl Gossip {
    /// Returns gossip that sends and receives nothing.
    #[must_use]
    pub fn off(config: GossipConfig, clock: Arc<dyn WallClock>) -> Self {
        let published = BTreeMap::from([(NAME, config.name.clone())]);
        let shared = Shared {
            config,
            clock,
            published: Mutex::new(published),
            current: Mutex::new(None),
            advertised: watch::Sender::default(),
            excluded: watch::Sender::default(),
            found: Mutex::default(),
            others: watch::Sender::default(),
        };
        Self {
            shared: Arc::new(shared),
            counters: Arc::default(),
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }
    }

    /// Starts gossip over `socket`, sealed with the keys of `keyring`. A message that is too large
    /// for a datagram is sent by `tcp_fallback`, or dropped if there is none. Does not wait for
    /// seeds. Nothing is sent before [`Self::advertise`].
    #[must_use]
    pub fn start(
        config: GossipConfig,
        clock: Arc<dyn WallClock>,
        socket: UdpSocket,
        keyring: Keyring,
        tcp_fallback: Option<TcpFallback>,
    ) -> Self {
        let gossip = Self::off(config, clock);
        let shared = &gossip.shared;
        let stopping = &gossip.stopping;
        let tasks = &gossip.tasks;
        let random = RandomValues {
            process: rand::random(),
            token_key: rand::random(),
        };
        let is_ipv4 = socket.local_addr().is_ok_and(|bound| bound.is_ipv4());
        let transport = BoundSocket(Arc::new(SocketState {
            socket,
            counters: Arc::clone(&gossip.counters),
            sealer: Mutex::new(Sealer::new(keyring, random)),
            tcp_fallback,
            excluded: shared.excluded.subscribe(),
            others: shared.others.subscribe(),
            switch: shared.config.switch.clone(),
            warnings: Warnings::default(),
        }));
        let (_numbered, named) = split_seeds(&shared.config.seeds);
        let seeds = Seeds::resolve(named, stopping, tasks);
        let (resolved, address) = watch::channel(None);
        let resolving = resolve_own(shared.advertised.subscribe(), is_ipv4, resolved);
        tasks.spawn(stopping.clone().run_until_cancelled_owned(resolving));
        let shared = Arc::clone(shared);
        let stopping = stopping.clone();
        tasks.spawn(supervise(shared, transport, address, seeds, stopping));
        gossip
    }

    /// Publishes the addresses (`host:port`) at which other nodes reach this one. When `peer`
    /// stands for another IP address than before, gossip begins again under a higher generation.
    pub async fn advertise(&self, http: &str, peer: &str) {
        lock(&self.shared.published).extend([(HTTP, http.to_owned()), (PEER, peer.to_owned())]);
        self.shared.advertised.send_if_modified(|advertised| {
            let changed = advertised != peer;
            peer.clone_into(advertised);
            changed
        });
        self.shared.update().await;
    }

    /// Sends nothing to the nodes with these addresses (`host:port`) from now on. chitchat would
    /// go on sending to a silent node for minutes, and to a seed for ever.
    pub async fn exclude(&self, addresses: &BTreeSet<String>) {
        let numbered = addresses.iter().filter_map(|address| address.parse().ok());
        let mut excluded: BTreeSet<SocketAddr> = numbered.collect();
        if let Some(chitchat) = self.shared.current() {
            for (id, state) in chitchat.lock().await.node_states() {
                if state.get(PEER).is_some_and(|peer| addresses.contains(peer)) {
                    excluded.insert(id.gossip_advertise_addr);
                }
            }
        }
        self.shared.excluded.send_replace(excluded);
    }

    /// Sets the addresses that discovery has found. They count as seeds.
    pub fn set_found(&self, found: FoundHubs) {
        *lock(&self.shared.found) = found;
    }

    /// Sets the number of other nodes that gossip. The more there are, the rarer the exchanges.
    pub fn set_other_nodes(&self, count: usize) {
        self.shared.others.send_replace(count);
    }

    /// Publishes the replica id of this node.
    pub async fn publish(&self, replica: ReplicaId) {
        lock(&self.shared.published).insert(REPLICA, replica.to_string());
        self.shared.update().await;
    }

    /// Returns the other nodes that have published their state. If a node has several generations,
    /// the latest live one counts, or else the latest one.
    pub async fn peers(&self) -> Vec<GossipPeer> {
        let Some(chitchat) = self.shared.current() else {
            return Vec::new();
        };
        let chitchat = chitchat.lock().await;
        let ourselves = chitchat.self_chitchat_id();
        let alive: Vec<&ChitchatId> = chitchat.live_nodes().collect();
        let mut latest: BTreeMap<&str, ((bool, u64), &NodeState)> = BTreeMap::new();
        for (id, state) in chitchat.node_states() {
            // After a restore from a backup, the running generation can be lower than the dead one.
            let rank = (alive.contains(&id), id.generation_id);
            let current_rank = latest.get(&*id.node_id).map(|(rank, _)| *rank);
            if id.node_id != ourselves.node_id && current_rank < Some(rank) {
                latest.insert(&id.node_id, (rank, state));
            }
        }
        latest
            .into_values()
            .filter_map(|((alive, _), state)| peer(state, alive))
            .collect()
    }

    /// Returns the counts since the start.
    #[must_use]
    pub fn totals(&self) -> GossipTotals {
        *lock(&self.counters)
    }

    /// Stops gossip and waits for its tasks.
    pub async fn shutdown(&self) {
        self.stopping.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Shared {
    fn current(&self) -> Option<Arc<tokio::sync::Mutex<Chitchat>>> {
        lock(&self.current).clone()
    }

    fn chitchat_config(&self, address: SocketAddr, unix_ms: u64) -> ChitchatConfig {
        let config = &self.config;
        let generation = generation(config.boots, unix_ms);
        let (numbered, _named) = split_seeds(&config.seeds);
        ChitchatConfig {
            chitchat_id: ChitchatId::new(node_id(&config.name), generation, address),
            cluster_id: config.cluster.clone(),
            gossip_interval: config.interval,
            listen_addr: address,
            seed_nodes: numbered,
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: PHI_THRESHOLD,
                sampling_window_size: SAMPLED_INTERVALS,
                max_interval: config.interval * ROUNDS_PER_HEARTBEAT * 20,
                initial_interval: config.interval * ROUNDS_PER_HEARTBEAT,
                dead_node_grace_period: DEAD_NODE_GRACE,
            },
            marked_for_deletion_grace_period: DEAD_NODE_GRACE,
            catchup_callback: None,
            extra_liveness_predicate: None,
        }
    }

    async fn spawn(
        &self,
        transport: &BoundSocket,
        address: SocketAddr,
    ) -> anyhow::Result<ChitchatHandle> {
        let published = lock(&self.published).clone();
        let published = published
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect();
        let config = self.chitchat_config(address, self.clock.unix_ms());
        let handle = spawn_chitchat(config, published, transport).await?;
        *lock(&self.current) = Some(handle.chitchat());
        // Something may have been published while chitchat started.
        self.update().await;
        Ok(handle)
    }

    /// Gives the running chitchat what this node publishes.
    async fn update(&self) {
        let Some(chitchat) = self.current() else {
            return;
        };
        let mut chitchat = chitchat.lock().await;
        let state = chitchat.self_node_state();
        for (key, value) in &*lock(&self.published) {
            state.set(key, value);
        }
    }
}

/// Keeps `resolved` at the IP address for which `advertised` stands. chitchat takes no name.
async fn resolve_own(
    mut advertised: watch::Receiver<String>,
    is_ipv4: bool,
    resolved: watch::Sender<Option<SocketAddr>>,
) {
    let choose = |addresses: BTreeSet<SocketAddr>| {
        resolved.send_if_modified(|chosen| {
            let before = *chosen;
            let rank =
                |address: &SocketAddr| (address.is_ipv4() != is_ipv4, Some(*address) != before);
            *chosen = addresses.into_iter().min_by_key(rank);
            *chosen != before
        });
    };
    loop {
        let name = advertised.borrow_and_update().clone();
        tokio::select! {
            () = keep_resolving(&name, &choose), if !name.is_empty() => {}
            changed = advertised.changed() => if changed.is_err() { return },
        }
    }
}

/// Runs chitchat once this node has an address. Restarts it when the address changes, and when it
/// fails. A message that makes it panic thus interrupts gossip for one second only.
async fn supervise(
    shared: Arc<Shared>,
    transport: BoundSocket,
    mut addresses: watch::Receiver<Option<SocketAddr>>,
    seeds: Seeds,
    stopping: CancellationToken,
) {
    while !stopping.is_cancelled() {
        let address = addresses
            .wait_for(Option::is_some)
            .await
            .map(|known| *known);
        let Ok(Some(address)) = address else {
            return;
        };
        match shared.spawn(&transport, address).await {
            Ok(handle) => {
                let ended = tokio::select! {
                    () = stopping.cancelled() => None,
                    _ = addresses.changed() => None,
                    ended = handle.termination_watcher() => Some(ended),
                    () = greet(&handle, &seeds, &shared) => None,
                };
                let Some(ended) = ended else {
                    let _already_over = handle.shutdown().await;
                    continue;
                };
                tracing::error!(?ended, "gossip failed and will be restarted");
            }
            Err(error) => tracing::error!(%error, "cannot start gossip; will try again"),
        }
        lock(&transport.0.counters).restarts += 1;
        stopping.run_until_cancelled(sleep(RESTARTED_AFTER)).await;
    }
}

/// Gossips with the seeds that are not known to be alive. After the quick rounds, chitchat itself
/// contacts those given by IP address.
async fn greet(handle: &ChitchatHandle, seeds: &Seeds, shared: &Shared) {
    let config = &shared.config;
    let chitchat = handle.chitchat();
    let mut quick_rounds = QUICK_ROUNDS;
    loop {
        let mut unreached = seeds.addresses();
        unreached.extend(lock(&shared.found).iter());
        let mut pause = config.interval;
        if quick_rounds > 0 {
            quick_rounds -= 1;
            pause = pause.min(QUICK_PERIOD);
            let seeds = config.seeds.iter();
            unreached.extend(seeds.filter_map(|seed| seed.parse::<SocketAddr>().ok()));
        }
        for id in chitchat.lock().await.live_nodes() {
            unreached.remove(&id.gossip_advertise_addr);
        }
        for address in unreached {
            let _ended = handle.gossip(address);
        }
        sleep(pause).await;
    }
}

fn peer(state: &NodeState, alive: bool) -> Option<GossipPeer> {
    let replica = Uuid::parse_str(state.get(REPLICA)?).ok()?;
    Some(GossipPeer {
        name: state.get(NAME)?.to_owned(),
        replica: ReplicaId::from_bytes(*replica.as_bytes()),
        http: state.get(HTTP)?.to_owned(),
        peer: state.get(PEER)?.to_owned(),
        alive,
    })
}

/// Returns the generation of a start. Later starts have higher generations. The boot count alone is
/// not enough: a data directory that was restored from a backup counts from a lower number, and
/// other nodes would mix up the state of the dead generation with that of the running one.
fn generation(boots: u64, unix_ms: u64) -> u64 {
    let clock = unix_ms & ((1 << CLOCK_BITS) - 1);
    (boots << CLOCK_BITS) | clock
}

/// Returns eight bytes of the BLAKE3 hash of the name, in hexadecimal. Every datagram carries the
/// ids of all nodes, so ids must be short, and their length must not depend on the names.
fn node_id(name: &str) -> String {
    blake3::hash(name.as_bytes()).to_hex()[..16].to_owned()
}

/// Splits the seeds into those given by IP address and those given by host name.
fn split_seeds(seeds: &[String]) -> (Vec<String>, Vec<String>) {
    seeds
        .iter()
        .cloned()
        .partition(|seed| seed.parse::<SocketAddr>().is_ok())
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

pub(crate) mod datagram;
pub(crate) mod sealed_datagram;
mod sealer;
mod seeds;
pub(crate) mod socket;
#[cfg(test)]
mod tests;
mod window;
