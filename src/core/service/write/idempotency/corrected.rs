//! Shows a counter as it will be after its next correction, without a write.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{Dot, Entity, PnCounterView, ReplicaId, Seq, Timestamp};
use grapevine_model::{DuplicateRow, EntityId, merged};
use grapevine_store::{Rows, State, StoreError, Table};

/// Returns false if a count has arrived in a pull that has not ended. Its record may follow.
pub(crate) fn has_all_records(state: &State, id: &EntityId, counter: &Entity) -> bool {
    let vector = &state.partition(id.partition()).vector;
    counter.last_dots().iter().all(|dot| vector.covers(dot))
}

/// Returns `counter` without the duplicates whose records are in `rows`. Do not store the result.
pub(crate) fn with_corrections(
    (rows, state): (&dyn Rows, &State),
    id: &EntityId,
    counter: &Entity,
) -> Result<Entity, StoreError> {
    let vector = &state.partition(id.partition()).vector;
    // A record can arrive before its count, and both can arrive before the vector covers them.
    let has_arrived = |dot: Dot| vector.covers(dot) || counter.last_dot(dot.replica) >= Some(dot);
    let mut requests = Vec::new();
    let [from, to] = DuplicateRow::bounds(id.key());
    rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
        if let Some(mut row) = DuplicateRow::read(row) {
            row.acceptances.retain(|count| has_arrived(count.dot));
            requests.push(row.acceptances);
        }
        ControlFlow::Continue(())
    })?;
    // No replica has this id, so no stored cell replaces the correction.
    let dot = Dot::new(ReplicaId::from_bytes([0xfe; 16]), Seq::new(1));
    let cells =
        PnCounterView::new(counter, 0).correct(&requests, Timestamp::ZERO, dot, state.clock());
    Ok(merged(counter, &cells))
}
