//! Shows a counter as it will be after its next correction, without a write.
//!
//! For example, a client adds 5 on node A, gets no response, and repeats the request on node B.
//! Each node counts it, and writes a record with its [`Acceptance`]. After they sync, the counter
//! is 5 too high, until a *correction* subtracts one of the two counts.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{
    Acceptance, Dot, Entity, PnCounterView, ReplicaId, Seq, Timestamp, VersionVector,
};
use grapevine_model::{DuplicateRow, EntityId, merged};
use grapevine_store::{Rows, State, StoreError, Table};

/// Takes the acceptances of each request, and removes those whose count this node lacks. A record
/// can arrive before its count. The vector alone does not show all counts: if their writer is lost
/// during a transfer, the vector never covers them.
pub(super) fn arrived_counts(
    mut requests: Vec<Vec<Acceptance>>,
    counter: &PnCounterView<'_>,
    vector: &VersionVector,
) -> Vec<Vec<Acceptance>> {
    for request in &mut requests {
        request.retain(|count| vector.covers(count.dot) || counter.has_count(count.dot));
        // A leaf with a scope copies the record of a lost count, so one count can have several.
        request.sort_unstable();
        request.dedup();
    }
    requests
}

/// Returns `counter` without the duplicates whose records are in `rows`. Do not store the result.
pub(crate) fn with_corrections(
    (rows, state): (&dyn Rows, &State),
    id: &EntityId,
    counter: &Entity,
) -> Result<Entity, StoreError> {
    let vector = &state.partition(id.partition()).vector;
    let mut requests = Vec::new();
    let [from, to] = DuplicateRow::bounds(id.key());
    rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
        requests.extend(DuplicateRow::read(row).map(|row| row.acceptances));
        ControlFlow::Continue(())
    })?;
    // No replica has this id, so no stored cell replaces the correction.
    let dot = Dot::new(ReplicaId::from_bytes([0xfe; 16]), Seq::new(1));
    // The time 0 lets no count expire here. The caller reads the result at the real time.
    let view = PnCounterView::new(counter, 0);
    let requests = arrived_counts(requests, &view, vector);
    let settle_nothing = Timestamp::ZERO;
    let cells = view.correct(&requests, settle_nothing, dot, state.clock());
    Ok(merged(counter, &cells))
}
