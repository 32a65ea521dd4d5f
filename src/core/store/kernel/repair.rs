//! Repair merges cells even if the version vector covers them. A rebuild copies whole entities.
//!
//! Law: repair only adds. The cells on this node stay.

use std::sync::Arc;

use grapevine_crdt::raw::Entity;
use grapevine_model::{DamagedEntities, EntityCells, EntityId, PartitionId, PartitionState};

use super::{WriteBatch, replace::PreviousRows};
use crate::{StoreError, Table, row_format};

impl WriteBatch<'_> {
    /// Merges cells even if the vector covers them. Returns true if anything changed.
    pub(super) fn repair(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let mut changed = false;
        for EntityCells { id, fence, cells } in entities {
            let stored = self.load(partition, id)?;
            changed |= self.merge(
                partition,
                state,
                id,
                fence.as_ref(),
                cells.iter(),
                stored.into(),
            )?;
        }
        Ok(changed)
    }

    /// Merges the copies of damaged entities, which are then intact again. Returns true if anything
    /// changed. A counter stays damaged if its copy would bring counts without their records.
    pub(super) fn restore(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let mut changed = false;
        for copy in entities {
            if self.has_new_counts(partition, state, copy)? {
                continue;
            }
            changed |= self.repair(partition, state, std::slice::from_ref(copy))?;
            let id = &copy.id;
            if Arc::make_mut(&mut state.damaged).remove(id).is_some() {
                // The history shows the copy as a change, which an undo would take back.
                self.forget_history(partition, id)?;
                changed = true;
            }
        }
        Ok(changed)
    }

    /// Returns true for a counter with a write that no transfer has brought yet.
    fn has_new_counts(
        &self,
        partition: PartitionId,
        state: &PartitionState,
        copy: &EntityCells,
    ) -> Result<bool, StoreError> {
        if !copy.has_counts_beyond(&state.vector) {
            return Ok(false);
        }
        // The vector may never cover the write: its writer can be lost, and a rejoin cannot end
        // while an entity is damaged. But the row has all cells that arrived after the damage.
        let mut entity = self.load(partition, &copy.id)?.entity;
        let uncovered = copy
            .cells
            .iter()
            .filter(|change| !state.vector.covers(change.cell.dot));
        Ok(entity.merge_under(copy.fence.as_ref(), uncovered.cloned()))
    }

    /// Stores an entity that has no row yet, with its rows in all indexes.
    pub(crate) fn copy_entity(&mut self, id: &EntityId, entity: &Entity) -> Result<(), StoreError> {
        let partition = id.partition();
        let mut state = PartitionState::clone(self.state.partition(partition));
        self.replace(partition, &mut state, id, &PreviousRows::default(), entity)?;
        self.state.set(partition, state);
        Ok(())
    }

    /// Stores rows of the history, with their rows in the index of times.
    pub(crate) fn copy_history(&mut self, rows: Vec<(Vec<u8>, Vec<u8>)>) {
        for (key, row) in rows {
            let time_key = row_format::history_time_key(row_format::history_time(&row), &key);
            self.put(
                Table::HistoryTimes,
                time_key,
                Some(row_format::index_value()),
            );
            self.put(Table::History, key, Some(row.into()));
        }
    }

    /// Records that the rows of these entities are lost.
    pub(crate) fn mark_damaged(&mut self, partition: PartitionId, lost: DamagedEntities) {
        let mut state = PartitionState::clone(self.state.partition(partition));
        for (id, dots) in lost {
            Arc::make_mut(&mut state.damaged)
                .entry(id)
                .or_default()
                .merge(&dots);
        }
        self.state.set(partition, state);
    }
}
