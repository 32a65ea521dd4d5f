//! Reads the history of entities.

use std::ops::ControlFlow;

use grapevine_crdt::raw::Timestamp;
use grapevine_model::EntityId;
use serde::de::DeserializeOwned;

use crate::{Rows, StoreError, Table, layout, rows::require};

/// Returns the stored versions of an entity, the newest change first, each with the time when this
/// node received the change. `V` is the type that the collection encodes for its history. The
/// limits of the store bound how many versions there are.
pub fn read_history<V: DeserializeOwned>(
    rows: &dyn Rows,
    id: &EntityId,
) -> Result<Vec<(Timestamp, V)>, StoreError> {
    require(rows, id.partition())?;
    let [from, end] = layout::history_range(id.partition(), id);
    let mut read = Vec::new();
    rows.scan(Table::History.range_after(&from, &end), &mut |_, row| {
        read.push(layout::decode_version(row));
        ControlFlow::Continue(())
    })?;
    read.into_iter().rev().collect()
}
