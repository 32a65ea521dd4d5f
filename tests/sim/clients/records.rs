//! The idempotency records of counts, and the corrections that follow from them. No node deletes
//! records here: `tests/contract/merging` does that.

use std::{collections::BTreeMap, convert::Infallible};

use grapevine_crdt::raw::{Acceptance, Dot, FieldCell, Rank, Timestamp};
use grapevine_model::{
    Collection, CommitRecord, Cut, EntityId, IdempotencyRecord, RecordPool, RecordedCount,
    short_hash,
};
use grapevine_service::{ExcessBytes, RecordPlan};
use grapevine_store::{Rows, State, WriteBatch};

use crate::{
    reference::counts::{Count, Request},
    world::{EPOCH_UNIX_MS, World},
};

/// From this number on, the number of a request is also the simulated time at which its key
/// expires, in milliseconds. Other keys never expire.
const FIRST_EXPIRING: u32 = 1_000;

impl World {
    /// Returns true if a node may lack the entity `id`: it is a record that has expired there, and
    /// no other node has ever accepted the same request.
    pub(crate) fn may_lack_record(&self, number: usize, id: &EntityId) -> bool {
        if id.collection() != Collection::IdempotencyKeys {
            return false;
        }
        let writes = &self.history.partitions[&id.partition()].entities[id];
        let values = writes
            .values()
            .flatten()
            .filter_map(|cell| cell.cell.bytes());
        let records: Vec<_> = values.filter_map(IdempotencyRecord::decode).collect();
        matches!(&records[..], [record] if record.expires_ms <= self.wall_ms(number))
    }
}

fn expires_ms(count: Option<&Count>) -> u64 {
    if let Some(Count::Once(Request::Key(number @ FIRST_EXPIRING..), ..)) = count {
        EPOCH_UNIX_MS + u64::from(*number)
    } else {
        u64::MAX
    }
}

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
            prefix: None,
            expires_ms: expires_ms(count),
            requested_ms: 0,
            timeline: None,
            fingerprint: None,
        };
        Ok::<_, Infallible>(vec![record.put(edit.dot, edit.time)])
    });
    let Ok(dot) = written.expect("rows in memory can be read");
    Some((id, dot?))
}

/// Puts each idempotency record into the push of its count. A real node joins all writes of a
/// commit to one partition. Here the others stay apart, which gives more orders of arrival.
pub(crate) fn join_counts(mut pushes: Vec<CommitRecord>) -> Vec<CommitRecord> {
    pushes.dedup_by(|push, count| {
        let is_record = push.entities[0].id.collection() == Collection::IdempotencyKeys;
        if is_record {
            count.upto = push.upto;
            count.entities.append(&mut push.entities);
        }
        is_record
    });
    pushes
}

/// Returns the cells of the write `dot` at `time` that corrects `counter`.
pub(crate) fn correction(
    rows: &dyn Rows,
    state: &State,
    counter: &EntityId,
    (dot, time): (Dot, Timestamp),
) -> Vec<FieldCell> {
    let plan = RecordPlan::new(
        (rows, state),
        &BTreeMap::new(),
        [&Cut::default(); 2],
        0,
        &ExcessBytes::default(),
    );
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
