//! Reads the indexes of entities, page by page.

use std::ops::ControlFlow;

use grapevine_model::{EntityId, PartitionId};

use crate::{Rows, StoreError, Table, row_format};

/// Returns the entities of `partition` that have a row in `table`, which is an index such as
/// [`Table::Garbage`] or [`Table::Conflicts`]: the first `limit` after `after`, in the order of
/// their keys.
pub fn indexed(
    rows: &dyn Rows,
    table: Table,
    partition: PartitionId,
    after: Option<&EntityId>,
    limit: usize,
) -> Result<Vec<EntityId>, StoreError> {
    let [from, end] = row_format::keys_after(partition, after);
    let mut ids = Vec::new();
    rows.scan(table.range_after(&from, &end), &mut |key, _| {
        if ids.len() >= limit {
            return ControlFlow::Break(());
        }
        ids.push(row_format::parse_entity_key(key));
        ControlFlow::Continue(())
    })?;
    ids.into_iter().collect()
}
