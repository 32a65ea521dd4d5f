//! How an operation raises the GC frontier, and how the write-ahead log stores that.

use grapevine_model::{Claim, Frontier, Op, PartitionState};

/// Raises the GC frontier. Returns true if it changed. Entries that the version vector does not
/// cover are ignored.
pub(super) fn raise_frontier(state: &mut PartitionState, by: &Frontier) -> bool {
    let by = Frontier {
        vector: by.vector.meet(&state.vector),
        rank: by.rank,
    };
    if state.frontier.includes(&by) {
        return false;
    }
    state.raise_frontier(&by);
    true
}

/// Returns the operation as the write-ahead log stores it: without the vector entries that the
/// partition already had in `before`. A replay starts from the same state, so the result is the
/// same. And the size of the row depends on the new entries, not on the number of all past
/// incarnations.
pub(super) fn without_known_entries(mut op: Op, before: &PartitionState) -> Op {
    if let Claim::Absorb { vector, frontier } = &mut op.claim {
        *vector = vector.raised_above(&before.vector).collect();
        frontier.vector = frontier
            .vector
            .raised_above(&before.frontier.vector)
            .collect();
    }
    op
}
