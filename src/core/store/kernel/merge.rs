//! Merges the cells of writes, deltas and pushes, and advances the version vector with them.

use std::{cmp::Ordering, collections::BTreeSet, ops::ControlFlow};

use grapevine_crdt::raw::{Cell, Dot, Entity, Fence, FieldCell, FieldKey, VersionVector};
use grapevine_model::{
    EntityCells, EntityId, FieldIndex, PartitionId, PartitionSet, PartitionState,
    map::erase_members,
};

use super::{
    WriteBatch,
    origin::CellOrigin,
    replace::{PreviousRows, difference},
};
use crate::{
    Rows, StoreError, StoredEntity, Table, entity_row::FieldChange, files::space::SpaceLevel,
    row_format, rows::try_scan,
};

/// The reason for a refusal while the disk is nearly full.
pub(crate) const ONLY_DELETIONS: &str =
    "only deletions are accepted until the disk of the node has space again";

/// A deletion adds rows with the key of its entity to the dot index and to the garbage index.
const DELETION_INDEX_ROWS: usize = 2;

/// A stored entity that the caller of a merge has read already.
pub(super) struct LoadedEntity {
    pub(super) stored: StoredEntity,
    /// The changed entity, if the caller has also merged the cells.
    pub(super) merged: Option<Entity>,
}

impl From<StoredEntity> for LoadedEntity {
    fn from(stored: StoredEntity) -> Self {
        let merged = None;
        Self { stored, merged }
    }
}

impl WriteBatch<'_> {
    /// Advances the version vector to include `claimed`.
    ///
    /// The cells of a long delta are stored before the vector covers them, and `state.unclaimed`
    /// counts their dots. The dots that the vector now covers are subtracted from that count.
    pub(super) fn claim(
        &self,
        id: PartitionId,
        state: &mut PartitionState,
        claimed: &VersionVector,
    ) -> Result<(), StoreError> {
        if state.unclaimed > 0 {
            for (replica, upto) in claimed.raised_above(&state.vector) {
                let (count, terms) = self.sum_unclaimed(id, state, Dot::new(replica, upto))?;
                state.unclaimed = state.unclaimed.saturating_sub(count);
                state.unclaimed_hash = state.unclaimed_hash.wrapping_sub(terms);
            }
        }
        state.join(claimed);
        Ok(())
    }

    /// Merges the cells of an operation into their entities. Returns true if anything changed.
    ///
    /// `before` is the state before the operation. A cell that its vector covers has arrived
    /// earlier, and may have been deleted since, so it is ignored (invariant 5). `first_entity` is
    /// the first of `entities`, if the caller has read it already.
    pub(super) fn merge_all(
        &mut self,
        partition: PartitionId,
        before: &PartitionState,
        state: &mut PartitionState,
        entities: &[EntityCells],
        mut first_entity: Option<LoadedEntity>,
    ) -> Result<bool, StoreError> {
        let mut changed = false;
        for EntityCells { id, fence, cells } in entities {
            let loaded = match first_entity.take() {
                Some(loaded) => loaded,
                None => self.load(partition, id)?.into(),
            };
            let new_cells = cells
                .iter()
                .filter(|change| !before.vector.covers(change.cell.dot));
            changed |= self.merge(partition, state, id, fence.as_ref(), new_cells, loaded)?;
        }
        Ok(changed)
    }

    /// Merges cells that were written under `fence` into the entity `id`, and writes its rows.
    /// Returns true if the entity changed. After an error, the caller undoes the operation.
    pub(super) fn merge<'c>(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        id: &EntityId,
        fence: Option<&Fence>,
        cells: impl Iterator<Item = &'c FieldCell> + Clone,
        LoadedEntity { stored, merged }: LoadedEntity,
    ) -> Result<bool, StoreError> {
        if cells.clone().next().is_none() {
            return Ok(false);
        }
        let affected = affected_dots(&stored.entity, fence, cells.clone());
        let change = affected.is_some().then(|| FieldChange {
            before: stored.clone(),
            keys: cells.clone().map(|cell| cell.field.clone()).collect(),
            erased: BTreeSet::new(),
        });
        let had_conflicts = self.has_stored_conflicts(id, &stored.entity)?;
        let mut old_rows = PreviousRows {
            change,
            ..PreviousRows::with_affected(id, &stored, self, affected, had_conflicts)
        };
        let old_row_bytes = stored.row_bytes;
        let mut entity = stored.entity;
        let is_new = entity.is_empty();
        let old_data_bytes = entity.data_bytes();
        let max_deadlines = self.max_deadlines(id, &entity);
        let old_entity = self.keeps_history(id).then(|| entity.clone());

        if let Some(merged) = merged {
            entity = merged;
        } else if !self.merge_cells(id, &mut entity, fence, cells.clone()) {
            return Ok(false);
        }

        // The limits of space apply only to growth, so that a user can still free space.
        // The removal of a contact hides its data, and adds the name of the remover.
        let data_bytes = if entity.is_visible() {
            entity.data_bytes()
        } else {
            0
        };
        let has_grown = data_bytes > old_data_bytes;
        let space = if PartitionSet::USER.contains(partition) {
            self.space
        } else {
            SpaceLevel::Ample
        };
        // A peer's deletion of an unknown key frees nothing. But without it no pull is complete,
        // and so no garbage is collected.
        let is_peer_deletion =
            self.origin == CellOrigin::Peer && !entity.is_visible() && entity.data_bytes() == 0;
        let needs_space = has_grown || (is_new && !is_peer_deletion);
        if needs_space && space != SpaceLevel::Ample {
            return Err(StoreError::NoSpace(ONLY_DELETIONS.to_owned()));
        }
        if max_deadlines.is_some_and(|max| FieldIndex::deadline_count(&entity) > max) {
            return Err(StoreError::TooManyDeadlines(Box::new(id.clone())));
        }
        let erased = entity.erase_masked(cells.map(|cell| &cell.field), erase_members);
        if let Some(change) = &mut old_rows.change {
            change.erased = erased;
        }
        self.check_unique_dots(partition, id, &old_rows, &entity)?;
        let row_bytes = self.replace(partition, state, id, &old_rows, &entity)?;
        let index_bytes = DELETION_INDEX_ROWS * id.key().len();
        if space == SpaceLevel::Exhausted && row_bytes + index_bytes >= old_row_bytes {
            return Err(StoreError::NoSpace(ONLY_DELETIONS.to_owned()));
        }
        self.update_history(partition, id, old_entity.as_ref(), &entity)?;
        let exceeded_limit = match data_bytes.cmp(&old_data_bytes) {
            Ordering::Greater => self.origin.exceeded_limit(&entity, row_bytes),
            Ordering::Equal if row_bytes > old_row_bytes => {
                self.origin.exceeded_bookkeeping_limit(row_bytes)
            }
            Ordering::Equal | Ordering::Less => None,
        };
        if let Some(limit) = exceeded_limit {
            return Err(StoreError::EntityTooLarge {
                entity: Box::new(id.clone()),
                bytes: row_bytes,
                limit,
            });
        }
        Ok(true)
    }

    /// Returns the number of deadlines that `entity` may have after a write, if that is limited.
    fn max_deadlines(&self, id: &EntityId, entity: &Entity) -> Option<usize> {
        let is_limited =
            self.origin == CellOrigin::Local && !self.state.indexes().covering(id).is_empty();
        is_limited.then(|| FieldIndex::deadline_count(entity).max(FieldIndex::MAX_DEADLINES))
    }

    fn keeps_history(&self, id: &EntityId) -> bool {
        self.history.versions > 0 && self.hooks.for_collection(id.collection()).history.is_some()
    }

    /// Adds the values that a change has replaced to the history of the entity.
    fn update_history(
        &mut self,
        partition: PartitionId,
        id: &EntityId,
        old: Option<&Entity>,
        new: &Entity,
    ) -> Result<(), StoreError> {
        if let Some(replaced_values) = self.hooks.for_collection(id.collection()).history {
            if new.value_bytes() == 0 {
                // A deletion only hides the values. An entity without any was purged.
                self.forget_history(partition, id)?;
            } else if let Some(old) = old
                && let Some(values) = replaced_values(old, new)?
            {
                self.remember(partition, id, &values)?;
            }
        } else if id.collection().feature().is_some() {
            // This node runs without the feature, so an earlier history would lack this change.
            self.forget_history(partition, id)?;
        }
        Ok(())
    }

    /// Merges cells that were written under `fence`. Returns true if they changed the entity.
    fn merge_cells<'c>(
        &mut self,
        id: &EntityId,
        entity: &mut Entity,
        fence: Option<&Fence>,
        cells: impl Iterator<Item = &'c FieldCell>,
    ) -> bool {
        let mut changed = false;
        if entity.merge_fence(fence) {
            let mut late = Vec::new();
            for cell in cells {
                // A mask among the other cells can explain why two versions of a value differ.
                if entity.is_outranked(cell) || other_version(entity, cell).is_some() {
                    late.push(cell);
                } else {
                    changed |= entity.merge_cell(cell.clone());
                }
            }
            for cell in late {
                changed |= self.merge_cell(id, entity, cell);
            }
        }
        changed
    }

    /// Merges one cell. Returns true if the entity changed.
    ///
    /// Two cells with one dot that differ in more than masked members are a *clash*, which correct
    /// writers never cause. It is reported, and the greater cell wins, so that all nodes agree.
    fn merge_cell(&mut self, id: &EntityId, entity: &mut Entity, incoming: &FieldCell) -> bool {
        let FieldCell { field, cell } = incoming;
        let Some(stored) = other_version(entity, incoming) else {
            return entity.merge_cell(incoming.clone());
        };
        let [ours, theirs] =
            [stored, cell].map(|cell| entity.erased_cell(field, cell, erase_members));
        if ours != theirs {
            self.clashes.insert(id.clone());
        }
        if ours >= theirs {
            return false;
        }
        let mut candidate = entity.clone();
        candidate.retain(|key, stored| key != field || stored.dot != cell.dot);
        candidate.merge_cell(incoming.clone());
        // The greater cell can be a clearing that covers its own dot. Then neither cell would stay.
        let is_stored = candidate.cells_of(field).any(|stored| stored == cell);
        if is_stored {
            *entity = candidate;
        }
        is_stored
    }

    /// Returns an error if a new dot already belongs to another entity, because a write changes
    /// only one entity.
    fn check_unique_dots(
        &self,
        partition: PartitionId,
        id: &EntityId,
        old: &PreviousRows,
        entity: &Entity,
    ) -> Result<(), StoreError> {
        if self.origin != CellOrigin::Peer {
            return Ok(());
        }
        let before = self.state().partition(partition);
        for dot in difference(&old.dots_after(entity), &old.dots) {
            let key = row_format::log_key(partition, *dot);
            // Without unclaimed dots, the vector covers every dot on the disk. This saves a read.
            let is_new = before.unclaimed == 0 && !before.vector.covers(*dot);
            if is_new && !self.dirty[Table::Log.index()].contains_key(&key) {
                continue;
            }
            let Some(row) = self.get(Table::Log, &key)? else {
                continue;
            };
            let other = row_format::parse_log_value(partition, &row)?;
            if other != *id {
                return Err(StoreError::TwoEntities {
                    dot: *dot,
                    entities: Box::new([other, id.clone()]),
                });
            }
        }
        Ok(())
    }

    /// Returns the number of unclaimed log rows of a replica up to `last`, and their share in
    /// `unclaimed_hash`. It includes the changes of this batch.
    fn sum_unclaimed(
        &self,
        partition: PartitionId,
        state: &PartitionState,
        last: Dot,
    ) -> Result<(u64, u128), StoreError> {
        let after = Dot::new(last.replica, state.vector.get(last.replica));
        let from = row_format::log_key(partition, after);
        let mut end = row_format::log_key(partition, last);
        end.push(0);
        let mut count: u64 = 0;
        let mut terms: u128 = 0;
        let range = Table::Log.range_after(&from, &end);
        try_scan(self, range, &mut |key, _| {
            count += 1;
            terms = terms.wrapping_add(state.unclaimed_term(row_format::parse_log_key(key)?));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((count, terms))
    }
}

/// Returns the stored cell that has the field and the dot of `incoming`, if it differs.
fn other_version<'e>(entity: &'e Entity, incoming: &FieldCell) -> Option<&'e Cell> {
    let mut stored = entity.cells_of(&incoming.field);
    stored.find(|stored| stored.dot == incoming.cell.dot && **stored != incoming.cell)
}

/// Returns the dots that a merge of `cells` can add to an entity, or remove from it.
///
/// Each dot has a row in [`Table::Log`], the index from dots to entities. With this list, the merge
/// checks only these rows. `None` means that it must compare all dots: the merge can change any
/// field, or it changes so many that two passes over them would cost more than one over all.
fn affected_dots<'c>(
    entity: &Entity,
    fence: Option<&Fence>,
    cells: impl Iterator<Item = &'c FieldCell> + Clone,
) -> Option<Vec<Dot>> {
    let changes_few = entity.is_large() || 2 * cells.clone().count() < entity.field_count();
    if !changes_few || fence != entity.fence() {
        return None;
    }
    let mut dots = BTreeSet::new();
    for FieldCell { field, cell } in cells {
        if matches!(field, FieldKey::Clearing(_)) {
            return None;
        }
        dots.extend(entity.cells_of(field).chain([cell]).map(|cell| cell.dot));
    }
    Some(dots.into_iter().collect())
}
