//! The cut for which this node gives moments: its own vectors, or with a layout the known cut.

use std::sync::Arc;

use grapevine_cluster::loss_count;
use grapevine_model::{PartitionSet, PartitionState};
use grapevine_store::{Snapshot, State};

/// The cut of one moment, with the checkpoints that this node stores at that time.
#[derive(Clone, Debug)]
pub struct CutView {
    /// The rows of this node. With a layout, only those of the system belong to `state`.
    pub snapshot: Arc<Snapshot>,
    /// The version vectors of all partitions.
    pub state: State,
    /// The number that a moment has for this cut.
    pub number: u64,
    /// The loss count; `None` without a layout.
    pub losses: Option<u64>,
}

impl CutView {
    /// Returns the view of a node without a layout.
    #[must_use]
    pub fn local(snapshot: Arc<Snapshot>) -> Self {
        Self {
            state: snapshot.state().clone(),
            number: snapshot.changed(),
            losses: None,
            snapshot,
        }
    }

    /// Returns the view with the user partitions of the known cut.
    pub(crate) fn known(snapshot: Arc<Snapshot>, (mut state, number): (State, u64)) -> Self {
        for id in PartitionSet::SYSTEM.iter() {
            state.set(id, PartitionState::clone(snapshot.state().partition(id)));
        }
        Self {
            state,
            number,
            // A count that is too low is safe: its positions are refused later.
            losses: Some(loss_count(&snapshot).unwrap_or(0)),
            snapshot,
        }
    }

    /// Returns true if this is a view of the known cut.
    #[must_use]
    pub const fn is_sharded(&self) -> bool {
        self.losses.is_some()
    }
}
