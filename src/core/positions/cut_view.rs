//! The current cut of this node: the vectors of its store, or with a layout the known cut.

use std::sync::Arc;

use grapevine_cluster::loss_count;
use grapevine_model::{PartitionSet, PartitionState};
use grapevine_store::{Snapshot, State};

/// The cut of one moment, with the checkpoints that this node stores at that time.
#[derive(Clone, Debug)]
pub struct CutView {
    /// The rows of this node. With a layout, they match `state` only in the system partitions.
    pub snapshot: Arc<Snapshot>,
    /// The version vectors of all partitions.
    pub state: State,
    /// The number by which a moment names this cut.
    pub number: u64,
    /// The loss count; `None` without a layout.
    pub losses: Option<u64>,
    /// True if the cut lacks writes that the client has seen, and the client accepts that.
    pub is_behind: bool,
}

impl CutView {
    /// Returns the view of a node without a layout.
    #[must_use]
    pub fn local(snapshot: Arc<Snapshot>) -> Self {
        Self {
            state: snapshot.state().clone(),
            number: snapshot.changed(),
            losses: None,
            is_behind: false,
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
            // If the count cannot be read, 0 is safe: at worst, the position is refused later.
            losses: Some(loss_count(&snapshot).unwrap_or(0)),
            is_behind: false,
            snapshot,
        }
    }

    /// Returns true if this is a view of the known cut.
    #[must_use]
    pub const fn is_sharded(&self) -> bool {
        self.losses.is_some()
    }
}
