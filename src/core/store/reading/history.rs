//! Reads the history of entities.

use std::ops::ControlFlow;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{EntityId, PartitionId};
use serde::de::DeserializeOwned;

use crate::{Rows, StoreError, Table, prefetch::HistoryKeys, row_format, rows::require};

/// Returns the stored versions of an entity, the newest change first, each with the time when this
/// node received the change. `V` is the type that the collection encodes for its history. The
/// limits of the store bound how many versions there are.
pub fn read_history<V: DeserializeOwned>(
    rows: &dyn Rows,
    id: &EntityId,
) -> Result<Vec<(Timestamp, V)>, StoreError> {
    require(rows, id.partition())?;
    let [from, end] = row_format::history_range(id.partition(), id);
    let mut read = Vec::new();
    rows.scan(Table::History.range_after(&from, &end), &mut |_, row| {
        read.push(row_format::decode_version(row));
        ControlFlow::Continue(())
    })?;
    read.into_iter().rev().collect()
}

/// Lists the versions of an entity without decoding them.
pub(crate) fn history_keys(
    rows: &dyn Rows,
    partition: PartitionId,
    id: &EntityId,
) -> Result<HistoryKeys, StoreError> {
    let [from, end] = row_format::history_range(partition, id);
    let mut versions = Vec::new();
    rows.scan(Table::History.range(&from, &end), &mut |key, value| {
        versions.push((key.to_vec(), row_format::history_time(value)));
        ControlFlow::Continue(())
    })?;
    Ok(versions)
}
