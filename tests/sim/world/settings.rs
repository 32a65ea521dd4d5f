//! The settings of a run, drawn from its seed.

use std::collections::BTreeSet;

use grapevine_model::PartitionSet;
use grapevine_store::DeltaBudget;
use grapevine_sync::engine::{EngineConfig, Rules};
use rand::{Rng, RngExt};
use uuid::Uuid;

/// How long clients write and faults happen, in milliseconds of simulated time.
pub(crate) const CHAOS_MS: u64 = 8_000;

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) nodes: usize,
    pub(crate) chaos_ms: u64,
    /// The longest time between two writes of clients.
    pub(crate) write_period_ms: u64,
    /// The longest time between two faults.
    pub(crate) nemesis_period_ms: u64,
    pub(crate) min_delay_ms: u64,
    pub(crate) max_delay_ms: u64,
    pub(crate) max_sync_ms: u64,
    /// The percentage of messages that are lost.
    pub(crate) loss: u32,
    /// The percentage of messages that arrive twice.
    pub(crate) duplication: u32,
    /// Whether a message may overtake another on its link.
    pub(crate) reorders: bool,
    /// The speed of each link, in bytes per second.
    pub(crate) bandwidth: Option<u64>,
    /// The pairs of nodes that never have a connection, the smaller number first. The other links
    /// connect all nodes.
    pub(crate) missing_links: BTreeSet<(usize, usize)>,
    /// The nodes that connect to one hub at a time. The links between hubs connect all hubs.
    pub(crate) leaves: BTreeSet<usize>,
    /// The leaves that have a key, as in a cluster with a secret.
    pub(crate) keyed_leaves: BTreeSet<usize>,
    /// Those of them that have a scope.
    pub(crate) scoped_leaves: BTreeSet<usize>,
    /// The nodes that are ephemeral.
    pub(crate) ephemeral: BTreeSet<usize>,
    /// The partitions of user data. With only some of them, the operator applies layouts.
    pub(crate) partitions: PartitionSet,
    /// The number of offline clients.
    pub(crate) offline_clients: usize,
    /// Whether nodes keep a member list and collect garbage.
    pub(crate) collects: bool,
    /// Whether nodes lose a part of their past, are copied, or are evicted.
    pub(crate) disturbs: bool,
    /// The probability that a node stops cleanly instead of a crash, and keeps its replica id.
    pub(crate) clean_stops: Option<f64>,
    /// The probability that a write is one to a part of a file.
    pub(crate) file_writes: Option<f64>,
    /// The number of commits between two full checks.
    pub(crate) full_check_period: u64,
    pub(crate) budget: DeltaBudget,
    pub(crate) engine: EngineConfig,
}

impl Settings {
    pub(crate) fn draw(rng: &mut dyn Rng) -> Self {
        let chaos = rng.random_bool(0.5);
        let nodes = rng.random_range(3..=7);
        let missing_links = draw_missing_links(rng, nodes);
        // A backlog crosses the links of a chain one after another, and must not need longer than
        // the smallest pages need for one link.
        let least_page = if missing_links.is_empty() { 0 } else { 3 };
        Self {
            nodes,
            chaos_ms: CHAOS_MS,
            write_period_ms: rng.random_range(10..=120),
            nemesis_period_ms: rng.random_range(300..=3_000),
            min_delay_ms: 1,
            max_delay_ms: rng.random_range(2..=120),
            max_sync_ms: rng.random_range(1..=40),
            loss: if chaos { rng.random_range(0..=20) } else { 0 },
            duplication: if chaos { rng.random_range(0..=20) } else { 0 },
            reorders: chaos,
            bandwidth: (rng.random_bool(0.3)).then(|| rng.random_range(16_000..=250_000)),
            leaves: choose_leaves(nodes, &missing_links),
            keyed_leaves: BTreeSet::new(),
            scoped_leaves: BTreeSet::new(),
            ephemeral: BTreeSet::new(),
            missing_links,
            partitions: PartitionSet::USER,
            offline_clients: rng.random_range(0..=3),
            collects: true,
            disturbs: rng.random_bool(0.5),
            clean_stops: None,
            file_writes: None,
            full_check_period: 256,
            budget: DeltaBudget {
                entities: 1 << rng.random_range(least_page..=6),
                bytes: 100_000,
            },
            engine: EngineConfig {
                store: Uuid::nil(),
                last_report_serial: 0,
                is_leaf: false,
                leaf: None,
                is_scoped: false,
                report_period_ms: rng.random_range(200..=1_000),
                metered_period_ms: 3_000,
                // In half of the runs, no periodic message hides a mistake.
                refresh_period_ms: if chaos { 3_000 } else { 600_000 },
                stalled_after_ms: 1_500,
                max_pulls_per_peer: rng.random_range(1..=64),
                max_pulls: rng.random_range(2..=128),
                max_withheld_bytes: if nodes % 2 == 0 { 1 } else { usize::MAX },
                max_parked_records: rng.random_range(0..=64),
                max_pushes_applying: rng.random_range(1..=64),
                collect_period_ms: rng.random_range(100..=2_000),
                max_full_vector_entries: 2,
                rules: Rules::default(),
            },
        }
    }

    /// For directed schedules: no event happens by itself, and a page has one entity.
    pub(crate) fn directed(nodes: usize) -> Self {
        Self {
            nodes,
            chaos_ms: 0,
            write_period_ms: 1,
            nemesis_period_ms: 1,
            min_delay_ms: 1,
            max_delay_ms: 1,
            max_sync_ms: 1,
            loss: 0,
            duplication: 0,
            reorders: false,
            bandwidth: None,
            missing_links: BTreeSet::new(),
            leaves: BTreeSet::new(),
            keyed_leaves: BTreeSet::new(),
            scoped_leaves: BTreeSet::new(),
            ephemeral: BTreeSet::new(),
            partitions: PartitionSet::USER,
            offline_clients: 0,
            collects: false,
            disturbs: false,
            clean_stops: None,
            file_writes: None,
            full_check_period: 1,
            budget: DeltaBudget {
                entities: 1,
                bytes: 1_000_000,
            },
            engine: EngineConfig {
                max_full_vector_entries: 0,
                ..EngineConfig::default()
            },
        }
    }
}

/// Where links are missing, a node is a leaf if no later node has a link to it. So no node depends
/// on a leaf, and some leaves can change their hub.
fn choose_leaves(nodes: usize, missing: &BTreeSet<(usize, usize)>) -> BTreeSet<usize> {
    let is_last = |node: &usize| (node + 1..nodes).all(|later| missing.contains(&(*node, later)));
    (1..nodes)
        .filter(|node| !missing.is_empty() && is_last(node))
        .collect()
}

/// In half of the runs, all nodes have links to each other. In the others, the links are a random
/// tree and a few more.
fn draw_missing_links(rng: &mut dyn Rng, nodes: usize) -> BTreeSet<(usize, usize)> {
    let mut missing = BTreeSet::new();
    if rng.random_bool(0.5) {
        for node in 1..nodes {
            let parent = rng.random_range(0..node);
            let others = (0..node).filter(|other| *other != parent && rng.random_bool(0.8));
            missing.extend(others.map(|other| (other, node)));
        }
    }
    missing
}
