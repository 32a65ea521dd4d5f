//! The rows of a write batch: the stored ones, with the changes of the batch on top.

use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet};

use super::WriteBatch;
use crate::{PrefetchedEntity, RowRange, RowValue, Rows, StoreError, StoredEntity, Table, Visit};

impl WriteBatch<'_> {
    pub(crate) fn offer(&self, entity: PrefetchedEntity) {
        if self.rows.is_current(&entity) {
            let history = entity.history.map(|keys| (entity.key.clone(), keys));
            self.prefetched_history.set(history);
            self.last_read.set(Some((entity.key, Some(entity.stored))));
        }
    }
}

impl Rows for WriteBatch<'_> {
    fn present(&self) -> PartitionSet {
        self.state().present()
    }

    fn damaged(&self) -> &[EntityId] {
        self.state().damaged()
    }

    fn may_have_keys(&self, partition: PartitionId, collection: Collection) -> bool {
        self.state().may_have_keys(partition, collection)
    }

    fn stored_entity(&self, key: &[u8]) -> Result<Option<StoredEntity>, StoreError> {
        if let Some(row) = self.dirty[Table::Entities.index()].get(key) {
            return row.as_ref().map(RowValue::to_entity).transpose();
        }
        let stored = match self.last_read.take() {
            Some((last_key, stored)) if last_key == key => stored,
            _ => self.rows.stored_entity(key)?,
        };
        self.last_read.set(Some((key.to_vec(), stored.clone())));
        Ok(stored)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.dirty[table.index()].get(key) {
            Some(row) => Ok(row.clone().map(RowValue::into_bytes)),
            None => self.rows.get(table, key),
        }
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let table = range.table;
        let start = range.start();
        let changed = self.dirty[table.index()].range::<[u8], _>((start, Bound::Unbounded));
        let mut changed = changed
            .take_while(|(key, _)| !range.ends_before(key))
            .peekable();
        let mut flow = ControlFlow::Continue(());
        self.rows.scan(range, &mut |key, row| {
            let mut is_changed = false;
            while flow.is_continue()
                && let Some((new, row)) = changed.next_if(|(new, _)| new.as_slice() <= key)
            {
                is_changed = new == key;
                flow = row
                    .clone()
                    .map_or(flow, |value| visit(new, &value.into_bytes()));
            }
            if flow.is_continue() && !is_changed {
                flow = visit(key, row);
            }
            flow
        })?;
        while flow.is_continue()
            && let Some((new, row)) = changed.next()
        {
            flow = row
                .clone()
                .map_or(flow, |value| visit(new, &value.into_bytes()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::tests::hooks::STORE_HOOKS;
    use crate::{MemoryRows, State};

    /// Values of a few keys; `None` deletes the row.
    fn changes() -> impl Strategy<Value = BTreeMap<u8, Option<u8>>> {
        prop::collection::btree_map(0..12_u8, any::<Option<u8>>(), 0..12)
    }

    fn first(rows: &impl Rows, from: u8, exclusive: bool, to: &[u8], limit: usize) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        let scanned = rows.scan(
            RowRange::new(Table::Log, &[from], exclusive, to),
            &mut |key, row| {
                found.push([key, row].concat());
                if found.len() < limit {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            },
        );
        scanned.expect("rows in memory can be read");
        found
    }

    proptest! {
        #[test]
        fn a_batch_reads_its_own_changes(
            stored in changes(),
            changed in changes(),
            from in 0..12_u8,
            exclusive in any::<bool>(),
            to in prop::option::of(0..12_u8),
            limit in 1..12_usize,
        ) {
            let encode = |changes: BTreeMap<u8, Option<u8>>| {
                let changes = changes.into_iter();
                changes.map(|(key, row)| ((Table::Log, vec![key]), row.map(|row| RowValue::Bytes(vec![row].into()))))
            };
            let mut rows = MemoryRows::default();
            rows.apply(encode(stored));
            let mut write_batch = WriteBatch::new(&rows, State::default(), STORE_HOOKS);
            for ((table, key), row) in encode(changed.clone()) {
                write_batch.put_value(table, key, row);
            }
            let mut expected = rows.clone();
            expected.apply(encode(changed));
            let to: Vec<u8> = to.into_iter().collect();
            prop_assert_eq!(
                first(&write_batch, from, exclusive, &to, limit),
                first(&expected, from, exclusive, &to, limit)
            );
            prop_assert_eq!(
                write_batch.get(Table::Log, &[from]).expect("rows in memory can be read"),
                expected.get(Table::Log, &[from]).expect("rows in memory can be read")
            );
        }
    }
}
