//! Shows a counter as it will be after its next correction, without a write.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{
    Acceptance, Dot, Entity, PnCounterView, ReplicaId, Seq, Timestamp, VersionVector,
};
use grapevine_model::{DuplicateRow, EntityId, merged};
use grapevine_store::{Rows, State, StoreError, Table};

/// Returns `requests` without the counts that this node lacks. A record can arrive before its
/// count, and the vector never covers either of them if their writer is lost during a transfer.
pub(super) fn arrived_counts(
    mut requests: Vec<Vec<Acceptance>>,
    counter: &PnCounterView<'_>,
    vector: &VersionVector,
) -> Vec<Vec<Acceptance>> {
    for request in &mut requests {
        request.retain(|count| vector.covers(count.dot) || counter.has_count(count.dot));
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
    let view = PnCounterView::new(counter, 0);
    let requests = arrived_counts(requests, &view, vector);
    let cells = view.correct(&requests, Timestamp::ZERO, dot, state.clock());
    Ok(merged(counter, &cells))
}
