//! Makes idempotency records undated if this node may have lost time before it wrote them.
//!
//! A pause of a virtual machine can stop both clocks, so the node cannot notice it. Its next
//! records are then dated too early, and a retry on another node would look like a new request. The
//! node learns of the pause when it meets a peer again. It must correct the records before it sends
//! them, because a peer deletes expired records.
//!
//! The export of a bundle always makes the records since the last message from a hub undated. The
//! records of a node that has restarted are undated too, until another hub agrees with its clock,
//! or a leaf if it is the only hub. Only its writer can tell the age of an undated record, and only
//! until its confirmed time jumps. Otherwise each request with that key is a retry while the record
//! exists. A node deletes the record after it has had it for the lifetime of its key, in running
//! time.

use std::{convert::Infallible, ops::ControlFlow};

use grapevine_crdt::raw::{FieldCell, Value};
use grapevine_model::{
    Collection, EntityId, IdempotencyRecord, RETRY_LIFETIME_MS, RecordPool, RequestRow,
    register_cell,
};
use grapevine_store::{
    Edit, Rows, Store, StoreError, Table, WriteError, WriteMode, read_entity, run_blocking,
};

/// Maximum number of records in one commit. Other writes wait meanwhile.
const RECORDS_PER_COMMIT: usize = 500;

/// Makes the records of the counts from `since_ms` on undated. An error is only logged, because a
/// node with a sick disk must still pass on its data.
pub(crate) async fn undate_records(store: &Store, since_ms: u64) {
    match try_undate(store, since_ms).await {
        Ok(0) => {}
        Ok(records) => tracing::info!(records, "no peer has confirmed the time of these counts"),
        Err(error) => tracing::warn!(%error, "cannot correct the time of idempotency records"),
    }
}

async fn try_undate(store: &Store, since_ms: u64) -> Result<usize, WriteError<Infallible>> {
    let snapshot = store.snapshot();
    let ids = run_blocking(move || dated_since(&*snapshot, since_ms))
        .await
        .unwrap_or(Err(StoreError::Closed))?;
    for ids in ids.chunks(RECORDS_PER_COMMIT).map(<[_]>::to_vec) {
        let commit = store.write_batch(WriteMode::Background, move |batch| {
            ids.iter().try_for_each(|id| {
                batch.write(id, |edit| {
                    Ok::<_, Infallible>((undated_cells(&edit, since_ms), ()))
                })
            })
        });
        commit.await??;
    }
    Ok(ids.len())
}

/// Returns the entities whose last request has a dated record from `since_ms` on.
fn dated_since(rows: &dyn Rows, since_ms: u64) -> Result<Vec<EntityId>, StoreError> {
    let [from, to] = [RecordPool::REQUESTS, RecordPool(u32::MAX)].map(RequestRow::bound);
    let mut ids = Vec::new();
    rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
        if let Some(row) = RequestRow::read(row)
            && row.requested_ms.saturating_add(RETRY_LIFETIME_MS) > since_ms
            && !row.is_undated
            && !row.pool.is_offline()
            && let Ok(id) = EntityId::new(Collection::IdempotencyKeys, row.key)
            && let Ok(Some(entity)) = read_entity(rows, &id)
            && IdempotencyRecord::last_dated(&entity, since_ms).is_some()
        {
            ids.push(id);
        }
        ControlFlow::Continue(())
    })?;
    Ok(ids)
}

fn undated_cells(edit: &Edit<'_>, since_ms: u64) -> Vec<FieldCell> {
    let Some(mut record) = IdempotencyRecord::last_dated(edit.entity, since_ms) else {
        return Vec::new();
    };
    let dated = record.encode();
    record.timeline = Some(since_ms);
    edit.entity
        .cells()
        .filter(|(_, cell)| cell.bytes() == Some(&dated[..]) && edit.vector.covers(cell.dot))
        .map(|(field, _)| {
            let value = Value::Bytes(record.encode());
            register_cell(field.clone(), value, edit.dot, edit.time)
        })
        .collect()
}
