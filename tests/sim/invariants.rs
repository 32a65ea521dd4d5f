//! The invariants of the design that sync and the kernel keep. The simulation checks them at every
//! step.
//!
//! Each file has one check, and a test that breaks the behaviour on purpose and sees the check
//! fail. The checks of the moves of partitions share the file `moves`.

mod atomicity;
mod digests;
mod dots;
mod durable;
mod exact_delta;
mod gc;
mod incorporation;
mod join;
mod moves;
mod offline_edit;
mod records;
mod rejoin;
mod time;

use grapevine_crdt::raw::Dot;
use grapevine_model::{CommitRecord, DeltaPage, PartitionId};
use grapevine_store::{State, WalEntry};
use grapevine_sync::engine::{EngineCommand, PullRequest};

use crate::{
    clients::offline_client::DecidedEdit,
    world::{World, writer::PriorState},
};

/// An observation to check.
pub(crate) enum Observation<'a> {
    /// A commit reached the disk of a node.
    Durable { node: usize, commit: &'a WalEntry },
    /// A node shows a commit.
    Published {
        node: usize,
        before: &'a PriorState,
        commit: &'a WalEntry,
    },
    /// A write was acknowledged to a client.
    Acknowledged {
        node: usize,
        partition: PartitionId,
        dot: Dot,
    },
    /// Writes are sent to peers.
    Pushed { records: &'a [CommitRecord] },
    /// A node has read a page for a peer.
    Served {
        node: usize,
        request: &'a PullRequest,
        page: &'a DeltaPage,
    },
    /// A node has restarted; `before` is the last state that it showed.
    Restarted { node: usize, before: &'a State },
    /// A node has decided an offline edit.
    DecidedEdit {
        node: usize,
        decided: &'a DecidedEdit,
    },
    /// The engine of a node in a sharded world has given a command.
    Commanded {
        node: usize,
        command: &'a EngineCommand,
    },
    /// A full check of all nodes.
    Everything,
}

/// The invariants, in the order of their numbers in the design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Invariant {
    Incorporation = 1,
    Dots = 2,
    Together = 3,
    ExactDelta = 4,
    Join = 5,
    Durable = 6,
    Time = 7,
    Collection = 8,
    Rejoin = 9,
    Digests = 10,
    OfflineEdit = 11,
    WholePartitions = 13,
    SameLayout = 14,
    Confirmation = 15,
    UnclaimedCells = 16,
    Recheck = 17,
    NewIncarnation = 18,
    Owners = 19,
    Evicted = 20,
    Horizon = 21,
}

impl Invariant {
    pub(crate) const ALL: [Self; 20] = [
        Self::Incorporation,
        Self::Dots,
        Self::Together,
        Self::ExactDelta,
        Self::Join,
        Self::Durable,
        Self::Time,
        Self::Collection,
        Self::Rejoin,
        Self::Digests,
        Self::OfflineEdit,
        Self::WholePartitions,
        Self::SameLayout,
        Self::Confirmation,
        Self::UnclaimedCells,
        Self::Recheck,
        Self::NewIncarnation,
        Self::Owners,
        Self::Evicted,
        Self::Horizon,
    ];

    pub(crate) fn check(self, world: &World, observed: &Observation<'_>) -> Result<(), String> {
        match self {
            Self::Incorporation => incorporation::check(world, observed),
            Self::Dots => dots::check(world, observed),
            Self::Together => {
                atomicity::check(world, observed).and_then(|()| records::check(world, observed))
            }
            Self::ExactDelta => exact_delta::check(world, observed),
            Self::Join => join::check(world, observed),
            Self::Durable => durable::check(world, observed),
            Self::Time => time::check(world, observed),
            Self::Collection => gc::check(world, observed),
            Self::Rejoin => rejoin::check(world, observed),
            Self::Digests => digests::check(world, observed),
            Self::OfflineEdit => offline_edit::check(world, observed),
            Self::WholePartitions => moves::whole_partitions(world, observed),
            Self::SameLayout => moves::same_layout(world, observed),
            Self::Confirmation => moves::confirmation(world, observed),
            Self::UnclaimedCells => moves::unclaimed_cells(world, observed),
            Self::Recheck => moves::recheck(world, observed),
            Self::NewIncarnation => moves::new_incarnation(world, observed),
            Self::Owners => moves::owners(world, observed),
            Self::Evicted => moves::evicted(world, observed),
            Self::Horizon => moves::horizon(world, observed),
        }
    }
}

/// Returns the partitions to check, each with a node.
fn to_check(world: &World, observed: &Observation<'_>) -> Vec<(usize, PartitionId)> {
    match observed {
        Observation::Published { node, commit, .. } => {
            let mut touched: Vec<_> = commit.ops.iter().map(|op| (*node, op.partition)).collect();
            touched.sort_unstable();
            touched.dedup();
            touched
        }
        Observation::Everything => {
            let nodes = (0..world.nodes.len()).filter(|node| world.nodes[*node].up);
            let written = world.history.partitions.keys();
            nodes
                .flat_map(|node| written.clone().map(move |partition| (node, *partition)))
                .collect()
        }
        Observation::Durable { .. }
        | Observation::Acknowledged { .. }
        | Observation::Pushed { .. }
        | Observation::Commanded { .. }
        | Observation::Served { .. }
        | Observation::Restarted { .. }
        | Observation::DecidedEdit { .. } => Vec::new(),
    }
}

pub(crate) mod fault_test {
    use super::Invariant;
    use crate::world::{World, fault::Fault};

    /// Checks that a random run with this fault violates this invariant.
    pub(crate) fn assert_finds(invariant: Invariant, fault: Fault) {
        fault.assert_found(|seed| {
            let mut world = World::new(seed, None, Some(fault));
            world.checked = vec![invariant];
            world.start();
            let chaos_ms = world.settings.chaos_ms;
            // The engines may notice the fault first. Here the check itself must find it.
            while world.step(chaos_ms) || !world.errors.is_empty() {
                world.errors.clear();
                if !world.violations.is_empty() {
                    break;
                }
            }
            let violated = world.violations.first().map(|(violated, _)| *violated);
            violated == Some(invariant)
        });
    }
}
