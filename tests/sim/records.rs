//! The idempotency records of counts, and the corrections that follow from them. Records do not
//! expire here: `tests/contract/merging` deletes them.

use std::{collections::BTreeMap, convert::Infallible};

use grapevine_crdt::raw::{Acceptance, Dot, FieldCell, Rank, Timestamp};
use grapevine_model::{EntityId, IdempotencyRecord, RecordPool, RecordedCount, short_hash};
use grapevine_service::RecordPlan;
use grapevine_store::{Rows, State, WriteBatch};

use crate::counts::Count;

/// Returns the entity with the records of `count` and its amount, if it has a key.
fn request(counter: &EntityId, count: Option<&Count>) -> Option<(EntityId, i128)> {
    let Some(Count::Once(request, direction, by)) = count else {
        return None;
    };
    let [key @ .., _, _] = short_hash(format!("{request:?}").as_bytes()).to_be_bytes();
    Some((
        IdempotencyRecord::id(counter, 0, None, key),
        direction.signed(*by),
    ))
}

pub(crate) fn is_retry(batch: &WriteBatch<'_>, counter: &EntityId, count: Option<&Count>) -> bool {
    let vector = &batch.state().partition(counter.partition()).vector;
    let entity = request(counter, count).and_then(|(id, _)| batch.entity(&id).ok());
    let records = IdempotencyRecord::requests(&entity.unwrap_or_default()).concat();
    records
        .iter()
        .filter_map(IdempotencyRecord::acceptance)
        .any(|count| vector.covers(count.dot))
}

/// Writes the record of the count `dot`, if it has a key. Returns that write.
pub(crate) fn write(
    batch: &mut WriteBatch<'_>,
    counter: &EntityId,
    count: Option<&Count>,
    dot: Dot,
) -> Option<(EntityId, Dot)> {
    let (id, by) = request(counter, count)?;
    let written = batch.write(&id, dot.replica, 0, |edit| {
        let record = IdempotencyRecord {
            count: Some(RecordedCount {
                counter: counter.key().to_owned(),
                acceptance: Acceptance {
                    time: edit.time,
                    dot,
                    by,
                },
                response: None,
            }),
            pool: RecordPool::REQUESTS,
            expires_ms: u64::MAX,
            requested_ms: 0,
            fingerprint: None,
        };
        Ok::<_, Infallible>(vec![record.put(edit.dot, edit.time)])
    });
    let Ok(dot) = written.expect("rows in memory can be read");
    Some((id, dot?))
}

/// Returns the cells of the write `dot` at `time` that corrects `counter`.
pub(crate) fn correction(
    rows: &dyn Rows,
    state: &State,
    counter: &EntityId,
    (dot, time): (Dot, Timestamp),
) -> Vec<FieldCell> {
    let plan = RecordPlan::new((rows, state), &BTreeMap::new(), 0, &BTreeMap::new());
    let all = plan
        .expect("rows in memory can be read")
        .corrections(rows, state);
    let cells = all
        .into_iter()
        .filter(|(id, _)| id == counter)
        .map(|(_, mut correction)| {
            correction.cell.dot = dot;
            correction.cell.rank = Rank::at(time);
            correction
        });
    cells.collect()
}
