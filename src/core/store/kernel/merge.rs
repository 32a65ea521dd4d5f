//! Merges the cells of writes, deltas and pushes, and advances the version vector with them.

use std::{collections::BTreeSet, ops::ControlFlow};

use grapevine_crdt::raw::{
    Dot, Entity, Fence, Field, FieldCell, FieldKey, ReplicaId, Seq, VersionVector,
};
use grapevine_model::{EntityCells, EntityId, PartitionId, PartitionSet, PartitionState};

use super::{
    WriteBatch,
    origin::CellOrigin,
    replace::{PreviousRows, difference},
};
use crate::{Rows, StoreError, StoredEntity, Table, layout};

/// The reason for a refusal while the disk is nearly full.
pub(crate) const ONLY_DELETIONS: &str =
    "only deletions are accepted until the disk of the node has space again";

/// The search for one dot visits each chunk of an entity. For more dots, sorting all is faster.
const MAX_AFFECTED_DOTS: usize = 64;

impl WriteBatch<'_> {
    /// Advances the version vector to include `claimed`. The new vector may cover stored dots that
    /// the old one did not cover. Their rows in the log are counted, and `unclaimed` is lowered by
    /// that number. The log is read only if `unclaimed` is not 0.
    pub(super) fn claim(
        &self,
        id: PartitionId,
        state: &mut PartitionState,
        claimed: &VersionVector,
    ) -> Result<(), StoreError> {
        if state.unclaimed > 0 {
            for (replica, upto) in claimed.raised_above(&state.vector) {
                let count = self.count_log(id, replica, state.vector.get(replica), upto)?;
                state.unclaimed = state.unclaimed.saturating_sub(count);
            }
        }
        state.join(claimed);
        Ok(())
    }

    /// Merges the cells that `before` does not cover into their entities. Returns true if anything
    /// changed.
    pub(super) fn merge_all(
        &mut self,
        id: PartitionId,
        before: &PartitionState,
        state: &mut PartitionState,
        entities: &[EntityCells],
        mut loaded: Option<StoredEntity>,
    ) -> Result<bool, StoreError> {
        let mut changed = false;
        for cells in entities {
            let stored = match loaded.take() {
                Some(stored) => stored,
                None => self.load(id, &cells.id)?,
            };
            let new = |cell: &&FieldCell| !before.vector.covers(cell.cell.dot);
            let cells_new = cells.cells.iter().filter(new);
            let fence = cells.fence.as_ref();
            changed |= self.merge(id, state, (&cells.id, fence), cells_new, stored)?;
        }
        Ok(changed)
    }

    /// Merges cells that were written under `fence` into the entity `id`. Returns true if the
    /// entity changed.
    pub(super) fn merge<'c>(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        (id, fence): (&EntityId, Option<&Fence>),
        cells: impl Iterator<Item = &'c FieldCell> + Clone,
        stored: StoredEntity,
    ) -> Result<bool, StoreError> {
        let mut cells = cells.peekable();
        if cells.peek().is_none() {
            return Ok(false);
        }
        let affected = affected_dots(&stored.entity, fence, cells.clone());
        let old = PreviousRows::with_affected(id, &stored, self.schema, affected);

        let mut entity = stored.entity;
        let is_new = entity.is_empty();
        let before_bytes = entity.value_bytes();
        let history = self.schema.hooks(id.collection()).history;
        let before = history
            .filter(|_| self.history.versions > 0)
            .map(|replaced| (replaced, entity.clone()));
        if !entity.meet(fence) {
            return Ok(false);
        }
        let mut changed = false;
        for cell in cells {
            changed |= self.merge_cell(&mut entity, cell);
        }
        if !changed {
            return Ok(false);
        }
        let adds_values = entity.value_bytes() > before_bytes;
        if !self.has_space && PartitionSet::USER.contains(partition) && (adds_values || is_new) {
            return Err(StoreError::NoSpace(ONLY_DELETIONS.to_owned()));
        }
        self.check_names(partition, id, &old, &entity)?;
        let row_bytes = self.replace(partition, state, id, &old, &entity)?;
        if let Some((replaced, before)) = before
            && let Some(replaced) = replaced(&before, &entity)?
        {
            self.remember(partition, id, &replaced)?;
        } else if history.is_none() && id.collection().feature().is_some() {
            self.forget_history(partition, id)?;
        }
        let limit = self.source.max_bytes();
        // A write that adds no bytes of values is always allowed, because a deletion or a shorter
        // value makes the entity smaller.
        if row_bytes > limit && adds_values {
            return Err(StoreError::EntityTooLarge {
                entity: Box::new(id.clone()),
                bytes: row_bytes,
                limit,
            });
        }
        Ok(true)
    }

    /// Merges one cell. Returns true if the entity changed. If a stored cell has the same dot but a
    /// different content, the greater cell wins on every node, and the clash is counted: correct
    /// writers never create such cells. The lesser cell is dropped only if the greater one is
    /// stored afterwards. Otherwise a cell that clears its own write would leave nothing.
    fn merge_cell(&mut self, entity: &mut Entity, incoming: &FieldCell) -> bool {
        let FieldCell { field, cell } = incoming;
        let clash = entity.field(field).and_then(|stored| {
            let mut cells = stored.cells();
            cells.find(|stored| stored.dot == cell.dot && *stored != cell)
        });
        if let Some(stored) = clash {
            self.clashes += 1;
            if stored > cell {
                return false;
            }
            let mut greater = entity.clone();
            greater.retain(|key, stored| key != field || stored.dot != cell.dot);
            greater.merge_cell(incoming.clone());
            let holds = |stored: &Field| stored.cells().any(|stored| stored == cell);
            if !greater.field(field).is_some_and(holds) {
                return false;
            }
            *entity = greater;
            return true;
        }
        entity.merge_cell(incoming.clone())
    }

    /// Returns an error if a new dot already belongs to another entity, because a write changes
    /// only one entity.
    fn check_names(
        &self,
        partition: PartitionId,
        id: &EntityId,
        old: &PreviousRows,
        entity: &Entity,
    ) -> Result<(), StoreError> {
        if self.source != CellOrigin::Peer {
            return Ok(());
        }
        let before = self.state().partition(partition);
        for dot in difference(&old.dots_after(entity), &old.dots) {
            let key = layout::log_key(partition, *dot);
            // Usually, the state proves that only this operation can have stored the dot.
            let is_new = before.unclaimed == 0 && !before.vector.covers(*dot);
            if is_new && !self.dirty[Table::Log.index()].contains_key(&key) {
                continue;
            }
            let Some(row) = self.get(Table::Log, &key)? else {
                continue;
            };
            let other = layout::parse_log_value(partition, &row)?;
            if other != *id {
                return Err(StoreError::TwoEntities {
                    dot: *dot,
                    entities: Box::new([other, id.clone()]),
                });
            }
        }
        Ok(())
    }

    /// Counts the log rows of `replica` with `after < seq <= upto`, including the changes of this
    /// batch.
    fn count_log(
        &self,
        partition: PartitionId,
        replica: ReplicaId,
        after: Seq,
        upto: Seq,
    ) -> Result<u64, StoreError> {
        let from = layout::log_key(partition, Dot::new(replica, after));
        let mut end = layout::log_key(partition, Dot::new(replica, upto));
        end.push(0);
        let mut count: u64 = 0;
        self.scan(Table::Log.range_after(&from, &end), &mut |_, _| {
            count += 1;
            ControlFlow::Continue(())
        })?;
        Ok(count)
    }
}

/// Returns the only dots that a merge of `cells` can add to a large entity, or remove from it. They
/// save sorting all its dots. `None` for a small entity, or if the merge can change any field.
fn affected_dots<'c>(
    entity: &Entity,
    fence: Option<&Fence>,
    cells: impl Iterator<Item = &'c FieldCell>,
) -> Option<Vec<Dot>> {
    if !entity.is_large() || fence != entity.fence() {
        return None;
    }
    let mut dots = BTreeSet::new();
    for FieldCell { field, cell } in cells {
        if matches!(field, FieldKey::Clearing(_)) {
            return None;
        }
        let stored = entity.field(field).into_iter().flat_map(Field::cells);
        dots.extend(stored.chain([cell]).map(|cell| cell.dot));
    }
    (dots.len() <= MAX_AFFECTED_DOTS).then(|| dots.into_iter().collect())
}
