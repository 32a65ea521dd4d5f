//! The world: the nodes, the events to come, and the history.

mod commands;
pub(crate) mod disk;
pub(crate) mod fault;
pub(crate) mod member_list;
mod nemesis;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod positions;
pub(crate) mod settings;
mod watch;
pub(crate) mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{CausalContext, ReplicaId};
use grapevine_model::{
    CellName, Claim, Collection, EntityCells, EntityId, Frontier, LeafId, ObsoleteRecords, Op,
    PartitionSet, PartitionState, Rejoin,
};
use grapevine_store::{
    compare_listing, read_delta_without, read_entities, read_listing, read_scoped_delta,
    read_scoped_digest, read_state,
};
use grapevine_sync::{
    Message, ScopeDigest,
    engine::{
        Backlog, Comparison, Engine, EngineCommand, EngineConfig, Event, Now, PullRequest, Request,
    },
};
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};
use uuid::Uuid;

use crate::{
    bundles::Bundle,
    clients::{client, offline_client::OfflineClient},
    invariants::{Invariant, Observation},
    reference::{history::History, partition_contents::PartitionContents},
    world::{
        disk::Disk,
        fault::Fault,
        member_list::store_id,
        network::{Network, Packet},
        node::{Completion, Job, Node, NodeView},
        settings::Settings,
    },
};

/// The time of day at which every run begins.
pub(crate) const EPOCH_UNIX_MS: u64 = 1_700_000_000_000;
const TICK_PERIOD_MS: u64 = 100;

/// A future event.
#[derive(Clone, Debug)]
pub(crate) enum SimEvent {
    Tick(usize),
    Client,
    OfflineClient(usize),
    /// The commit with this serial number reaches the disk of a node, unless it was given up.
    Synced(usize, u64),
    /// Operations that needed no sync are answered.
    Completed(usize, u64, Vec<Completion>),
    Arrives(Packet),
    /// A node reads the page that a peer asked for.
    Serves(usize, ReplicaId, ReplicaId, Request),
    /// A node compares a peer's listing with its own data.
    Compares(usize, u64, Comparison),
    MemberList(usize),
    /// A node maintains its checkpoints.
    Checkpoints(usize),
    Evict(usize),
    /// A bundle arrives at a node.
    Imports(usize, Arc<Bundle>),
    Dial,
    Nemesis,
    /// The operator applies a layout through a node.
    Rebalance(usize),
    Restart(usize),
    /// A node replaces this incarnation by a new one.
    Renews(usize, ReplicaId),
    Join,
}

#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub(crate) struct World {
    pub(crate) settings: Settings,
    pub(crate) fault: Option<Fault>,
    pub(crate) rng: Xoshiro256PlusPlus,
    pub(crate) now_ms: u64,
    pub(crate) nodes: Vec<Node>,
    pub(crate) owners: BTreeMap<ReplicaId, usize>,
    pub(crate) offline_clients: Vec<OfflineClient>,
    pub(crate) network: Network,
    pub(crate) history: History,
    /// Whether some node lost a part of its past, or two clusters met after each had collected
    /// garbage without the other. Then, until the last fault is over, a member may have collected
    /// what another still holds, and repair must follow. An eviction alone does not set this.
    pub(crate) disturbed: bool,
    /// True if any node has evicted another.
    pub(crate) has_evicted: bool,
    /// The last contact with the ship, in a run whose evictions are those of the timer.
    pub(crate) last_contact_ms: Option<u64>,
    /// Whether clients write and faults happen.
    pub(crate) chaos: bool,
    pub(crate) checked: Vec<Invariant>,
    pub(crate) violations: Vec<(Invariant, String)>,
    /// The complaints of engines. Honest nodes cause none.
    pub(crate) errors: Vec<String>,
    pending_events: BTreeMap<(u64, u64), SimEvent>,
    serial: u64,
    /// How often a repair was due.
    pub(crate) repairs: u64,
    /// How many commits were shown.
    pub(crate) commits: u64,
    /// How many pages of deltas were read.
    pub(crate) pages_served: u64,
    /// The number of the newest poll of any node.
    last_poll: u64,
    /// How many bundles were imported.
    pub(crate) imports: u64,
    trace: bool,
    /// The entity whose history is printed.
    pub(crate) watched: Option<EntityId>,
    /// The member list of each node that was printed last.
    pub(crate) printed_member_lists: BTreeMap<usize, String>,
}

impl World {
    pub(crate) fn new(seed: u64, settings: Option<Settings>, fault: Option<Fault>) -> Self {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut settings = settings.unwrap_or_else(|| Settings::draw(&mut rng));
        settings.engine.rules = Fault::rules(fault);
        let mut world = Self {
            network: Network::new(settings.nodes),
            settings,
            fault,
            rng,
            now_ms: 0,
            nodes: Vec::new(),
            offline_clients: Vec::new(),
            owners: BTreeMap::new(),
            history: History::default(),
            disturbed: false,
            has_evicted: false,
            last_contact_ms: None,
            chaos: true,
            checked: Invariant::ALL.to_vec(),
            violations: Vec::new(),
            errors: Vec::new(),
            pending_events: BTreeMap::new(),
            serial: 0,
            repairs: 0,
            commits: 0,
            pages_served: 0,
            last_poll: 0,
            imports: 0,
            trace: std::env::var_os("TRACE").is_some(),
            watched: watched(),
            printed_member_lists: BTreeMap::new(),
        };
        for number in 0..world.settings.nodes {
            let incarnation = world.mint(number);
            let store = u32::try_from(number).expect("few nodes");
            let engine = world.engine(number, store);
            world.nodes.push(Node::new(
                incarnation,
                store,
                engine,
                Disk::new(world.settings.partitions),
            ));
        }
        world
    }

    /// Returns an engine for a node with this store.
    pub(crate) fn engine(&self, number: usize, store: u32) -> Engine {
        let resumed = self.nodes.get(number).filter(|node| node.is_suspended);
        Engine::new(EngineConfig {
            last_report_serial: resumed.map_or(0, |node| node.engine.last_report_serial()),
            store: store_id(store),
            is_leaf: self.is_leaf(number),
            leaf: self.leaf_id(number),
            is_scoped: self.settings.scoped_leaves.contains(&number),
            ..self.settings.engine.clone()
        })
    }

    pub(crate) fn leaf_id(&self, number: usize) -> Option<LeafId> {
        let has_key = self.settings.keyed_leaves.contains(&number);
        has_key.then(|| LeafId::new(&format!("node-{number}")))
    }

    /// Returns a new replica id for a node.
    pub(crate) fn mint(&mut self, number: usize) -> ReplicaId {
        let mut bytes: [u8; 16] = self.rng.random();
        if let Some(leaf) = self.leaf_id(number) {
            let is_scoped = self.settings.scoped_leaves.contains(&number);
            bytes = leaf.mint(Uuid::from_bytes(bytes), is_scoped).into_bytes();
        } else if LeafId::is_leaf(ReplicaId::from_bytes(bytes)) {
            // This is the variant of the UUID.
            bytes[8] = 0;
        }
        let incarnation = ReplicaId::from_bytes(bytes);
        self.owners.insert(incarnation, number);
        incarnation
    }

    /// Schedules the first of all recurring events.
    pub(crate) fn start(&mut self) {
        for number in 0..self.nodes.len() {
            let after = self.rng.random_range(0..TICK_PERIOD_MS);
            self.after(after, SimEvent::Tick(number));
            let skew = self.rng.random_range(-25_000..=25_000);
            self.nodes[number].skew_ms = skew;
            if self.settings.collects {
                self.member_list(number);
                self.keep_checkpoints(number);
            }
        }
        self.after(0, SimEvent::Dial);
        self.after(1, SimEvent::Client);
        self.start_offline_clients();
        let nemesis = self.rng.random_range(0..=self.settings.nemesis_period_ms);
        self.after(nemesis, SimEvent::Nemesis);
    }

    pub(crate) fn after(&mut self, delay_ms: u64, sim_event: SimEvent) {
        self.at(self.now_ms + delay_ms, sim_event);
    }

    pub(crate) fn at(&mut self, at_ms: u64, sim_event: SimEvent) {
        self.serial += 1;
        self.pending_events.insert((at_ms, self.serial), sim_event);
    }

    /// Runs the next event, unless it is later than `until_ms` or a check has failed. Returns true
    /// if it ran one.
    pub(crate) fn step(&mut self, until_ms: u64) -> bool {
        let due = self
            .pending_events
            .first_key_value()
            .is_some_and(|((at_ms, _), _)| *at_ms <= until_ms);
        if !due || self.is_broken() {
            return false;
        }
        if let Some(((at_ms, _), sim_event)) = self.pending_events.pop_first() {
            self.now_ms = self.now_ms.max(at_ms);
            self.run_event(sim_event);
        }
        true
    }

    /// Returns true if a check has failed.
    pub(crate) fn is_broken(&self) -> bool {
        !self.violations.is_empty() || !self.errors.is_empty()
    }

    /// Returns the first violation or complaint as an error.
    pub(crate) fn first_failure(&self) -> Result<(), String> {
        if let Some((invariant, what)) = self.violations.first() {
            return Err(format!("invariant {invariant:?}: {what}"));
        }
        self.errors.first().cloned().map_or(Ok(()), Err)
    }

    /// For directed schedules: runs the first event that `choose` accepts, whatever its time.
    /// Returns false if there is none.
    pub(crate) fn pick(&mut self, choose: impl Fn(&SimEvent) -> bool) -> bool {
        let key = self.pending_events.iter().find(|(_, what)| choose(what));
        let Some(key) = key.map(|(key, _)| *key) else {
            return false;
        };
        if let Some(sim_event) = self.pending_events.remove(&key) {
            self.run_event(sim_event);
        }
        true
    }

    /// Removes messages in transit.
    pub(crate) fn take_packets(&mut self, choose: impl Fn(&Packet) -> bool) -> Vec<Packet> {
        let mut removed_packets = Vec::new();
        self.pending_events.retain(|_, what| match what {
            SimEvent::Arrives(packet) if choose(packet) => {
                removed_packets.push(packet.clone());
                false
            }
            SimEvent::Arrives(_)
            | SimEvent::Tick(_)
            | SimEvent::Client
            | SimEvent::OfflineClient(_)
            | SimEvent::Synced(..)
            | SimEvent::Completed(..)
            | SimEvent::Serves(..)
            | SimEvent::Compares(..)
            | SimEvent::MemberList(_)
            | SimEvent::Checkpoints(_)
            | SimEvent::Evict(_)
            | SimEvent::Imports(..)
            | SimEvent::Dial
            | SimEvent::Nemesis
            | SimEvent::Rebalance(_)
            | SimEvent::Restart(_)
            | SimEvent::Renews(..)
            | SimEvent::Join => true,
        });
        removed_packets
    }

    fn run_event(&mut self, sim_event: SimEvent) {
        match sim_event {
            SimEvent::Tick(number) => {
                self.report_activity(number);
                self.feed(number, Event::Tick);
                let jitter = self.rng.random_range(0..TICK_PERIOD_MS / 2);
                self.after(TICK_PERIOD_MS - jitter, SimEvent::Tick(number));
            }
            SimEvent::Client => self.client(),
            SimEvent::OfflineClient(client) => self.offline_client(client),
            SimEvent::Synced(number, serial) => self.synced(number, serial),
            SimEvent::Completed(number, run, completions) => {
                if self.nodes[number].up && self.nodes[number].run == run {
                    self.complete(number, completions);
                    self.kick(number);
                }
            }
            SimEvent::Arrives(packet) => self.arrives(packet),
            SimEvent::Serves(number, incarnation, peer, request) => {
                if self.incarnations(number, incarnation) {
                    self.serve_request(number, peer, request);
                }
            }
            SimEvent::Compares(number, run, comparison) => {
                if self.nodes[number].up && self.nodes[number].run == run {
                    self.run_comparison(number, &comparison);
                }
            }
            SimEvent::MemberList(number) => self.member_list(number),
            SimEvent::Checkpoints(number) => self.keep_checkpoints(number),
            SimEvent::Evict(victim) => self.evict(victim),
            SimEvent::Imports(number, bundle) => {
                let accepted = self.import(number, &bundle);
                self.print_trace(|| format!("a bundle arrives at node {number}: {accepted}"));
            }
            SimEvent::Dial => self.dial(),
            SimEvent::Nemesis => self.nemesis(),
            SimEvent::Rebalance(number) => self.rebalance(number, PartitionSet::EMPTY),
            SimEvent::Restart(number) => self.restart(number),
            SimEvent::Renews(number, incarnation) => {
                if self.incarnations(number, incarnation) {
                    self.new_incarnation(number);
                }
            }
            SimEvent::Join => {
                self.print_trace(|| "the network is healed".to_owned());
                self.network.join();
            }
        }
    }

    pub(crate) fn incarnations(&self, number: usize, incarnation: ReplicaId) -> bool {
        self.nodes[number].up && self.nodes[number].incarnation == incarnation
    }

    pub(crate) fn wall_ms(&self, number: usize) -> u64 {
        self.true_ms()
            .saturating_add_signed(self.nodes[number].skew_ms)
    }

    pub(crate) fn true_ms(&self) -> u64 {
        EPOCH_UNIX_MS + self.now_ms
    }

    pub(crate) fn now(&self, number: usize) -> Now {
        Now {
            monotonic_ms: self.now_ms,
            unix_ms: self.wall_ms(number),
        }
    }

    /// Gives an event to a node's engine and carries out its commands.
    pub(crate) fn feed(&mut self, number: usize, event: Event) {
        let now = self.now(number);
        let node = &mut self.nodes[number];
        if !node.up {
            return;
        }
        if self.trace && !matches!(event, Event::Tick) {
            eprintln!("{:>6} node {number} <- {event:?}", self.now_ms);
        }
        let mut commands = Vec::new();
        let view = NodeView(
            &node.state,
            node.incarnation,
            node.is_importing(),
            node.has_space,
        );
        node.engine
            .step(now, event, &view, &mut self.rng, &mut commands);
        for command in commands {
            if self.trace {
                eprintln!("{:>6} node {number} -> {command:?}", self.now_ms);
            }
            if self.is_sharded() {
                self.check(&Observation::Commanded {
                    node: number,
                    command: &command,
                });
            }
            self.execute(number, command);
        }
    }

    fn client(&mut self) {
        if !self.chaos {
            return;
        }
        let number = self.rng.random_range(0..self.nodes.len());
        let (id, change) = if self
            .settings
            .file_writes
            .is_some_and(|share| self.rng.random_bool(share))
        {
            client::draw_file_part(&mut self.rng)
        } else {
            client::draw(&mut self.rng)
        };
        if self.is_sharded() {
            self.write_on_a_replica(number, id, change);
        } else {
            self.write(number, id, change);
        }
        let next = self.rng.random_range(1..=self.settings.write_period_ms);
        self.after(next, SimEvent::Client);
    }

    pub(crate) fn check(&mut self, observed: &Observation<'_>) {
        for invariant in self.checked.clone() {
            if let Err(what) = invariant.check(self, observed) {
                self.violations.push((invariant, what));
            }
        }
    }

    /// Returns true if all nodes hold the same data and have nothing left to do.
    pub(crate) fn converged(&self) -> bool {
        let root = self.nodes[0].state.root();
        self.offline_clients_are_done()
            && self.nodes.iter().all(|node| {
                let idle = node.jobs.is_empty() && node.staged.is_none();
                node.up && idle && (self.is_sharded() || node.state.root() == root)
            })
            && (!self.is_sharded() || self.shards_converged())
    }

    /// Returns the number for a new poll.
    pub(crate) const fn new_poll(&mut self) -> u64 {
        self.serial += 1;
        self.last_poll = self.serial;
        self.serial
    }

    pub(crate) const fn last_poll(&self) -> u64 {
        self.last_poll
    }

    /// Every node asks all members for a new report.
    pub(crate) fn poll(&mut self) {
        let poll = self.new_poll();
        for number in 0..self.nodes.len() {
            self.feed(number, Event::Poll(poll));
        }
    }

    /// Returns true if every node knows that all others hold the same data.
    pub(crate) fn convergence_is_known(&self) -> bool {
        self.nodes.iter().enumerate().all(|(number, node)| {
            let view = node.view();
            let peers = node.engine.peers(&view, self.now(number));
            let up: Vec<_> = peers.iter().filter(|peer| peer.is_reachable()).collect();
            // A leaf knows only its hub.
            let known = if self.is_leaf(number) {
                1
            } else {
                self.nodes.len() - 1
            };
            up.len() == known
                && up.iter().all(|peer| {
                    peer.agrees && peer.replicas_agree && peer.backlog == Some(Backlog::default())
                })
        })
    }
}

/// Returns the entity that `WATCH=collection/key` names.
fn watched() -> Option<EntityId> {
    let text = std::env::var("WATCH").ok()?;
    let (collection, key) = text.split_once('/').expect("WATCH must be collection/key");
    let all = [
        Collection::Contacts,
        Collection::Counters,
        Collection::Kv,
        Collection::Members,
        Collection::Checkpoints,
    ];
    let collection = all.into_iter().find(|of| of.to_string() == collection);
    let collection = collection.expect("WATCH must name a collection");
    Some(EntityId::new(collection, key).expect("WATCH must name a key"))
}
