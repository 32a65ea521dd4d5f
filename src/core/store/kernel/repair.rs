//! Repair merges cells even if the version vector covers them, and rebuilds the other rows of an
//! entity.
//!
//! Law: repair only adds. Sound cells on this node stay.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Entity, FieldCell};
use grapevine_model::{
    EntityCells, EntityId, GarbageKind, Generations, GroupSize, PartitionId, PartitionState,
};

use super::{WriteBatch, count_keys, replace::PreviousRows};
use crate::{Rows, StoreError, StoredEntity, Table, layout};

/// The stored row of an entity.
enum RowState {
    /// The cells match the hash, or there is no row.
    Sound(StoredEntity),
    /// The row cannot be read, or its cells do not match the hash. The entity has the cells that
    /// could be read.
    Damaged(Entity),
}

/// The rows of some entities in the indexes of a partition. They may be wrong.
struct IndexedRows {
    /// The dots of each entity, by its value in the log.
    logged: BTreeMap<Bytes, BTreeSet<Dot>>,
    /// The rows of each entity in the search index.
    found_by: BTreeMap<EntityId, BTreeSet<Bytes>>,
}

impl WriteBatch<'_> {
    /// Merges cells even if the vector covers them. Returns true if anything changed. A damaged row
    /// is rebuilt from the peer's cells, and from those local cells that are in the log.
    pub(super) fn repair(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let mut changed = false;
        let mut damaged = Vec::new();
        for entity in entities {
            match self.find(partition, &entity.id)? {
                RowState::Sound(stored) => {
                    let under = (&entity.id, entity.fence.as_ref());
                    let cells = entity.cells.iter();
                    changed |= self.merge(partition, state, under, cells, stored)?;
                }
                RowState::Damaged(salvaged) => damaged.push((entity, salvaged)),
            }
        }
        if damaged.is_empty() {
            return Ok(changed);
        }
        let indexed = self.indexed_rows(partition, damaged.iter().map(|(entity, _)| &entity.id))?;
        for (EntityCells { id, fence, cells }, salvaged) in damaged {
            let old = self.old(partition, id, &indexed)?;
            let mut entity = Entity::default();
            entity.merge_under(fence.as_ref(), cells.iter().cloned());
            for (field, cell) in salvaged
                .cells()
                .filter(|_| salvaged.fence() == fence.as_ref())
            {
                let theirs = cells
                    .iter()
                    .any(|their| their.field == *field && their.cell.dot == cell.dot);
                if !theirs && old.dots.binary_search(&cell.dot).is_ok() {
                    entity.merge_cell(FieldCell {
                        field: field.clone(),
                        cell: cell.clone(),
                    });
                }
            }
            self.replace(partition, state, id, &old, &entity)?;
        }
        self.recompute_sums(partition, state)?;
        self.recompute_sizes(partition)?;
        Ok(true)
    }

    /// Rebuilds the log and index rows of entities from the stored cells. Returns true if anything
    /// changed. If a row cannot be read, or its cells do not match its hash, its hash is set to 0
    /// and no longer counts in the digest. So peers see that the entity is missing, and their cells
    /// replace the row.
    pub(super) fn recount(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let before = state.clone();
        let mut changed = false;
        let indexed = self.indexed_rows(partition, entities.iter().map(|entity| &entity.id))?;
        for EntityCells { id, .. } in entities {
            let entity = match self.find(partition, id)? {
                RowState::Sound(stored) => stored.entity,
                RowState::Damaged(_) => {
                    let key = layout::entity_key(partition, id);
                    let row = self.get(Table::Entities, &key)?.unwrap_or_default();
                    if layout::stored_hash(&row) != 0 {
                        self.put(Table::Entities, key, Some(layout::with_hash(row.into(), 0)));
                        changed = true;
                    }
                    continue;
                }
            };
            let old = self.old(partition, id, &indexed)?;
            let right = old.hash == layout::entity_hash(id, &entity)?
                && old.dots == entity.dots()
                && old.deleted == GarbageKind::new(id, &entity)
                && old.has_conflicts == entity.has_conflicts()
                && old.found_by == self.schema.index_rows(id, &entity);
            if !right {
                self.replace(partition, state, id, &old, &entity)?;
                changed = true;
            }
        }
        self.recompute_sums(partition, state)?;
        changed |= self.recompute_sizes(partition)?;
        Ok(changed || before != *state)
    }

    fn find(&self, partition: PartitionId, id: &EntityId) -> Result<RowState, StoreError> {
        let key = layout::entity_key(partition, id);
        let Some(row) = self.get(Table::Entities, &key)? else {
            return Ok(RowState::Sound(StoredEntity::default()));
        };
        Ok(match layout::decode_entity(&row) {
            Ok(stored) if stored.hash == layout::entity_hash(id, &stored.entity)? => {
                RowState::Sound(stored)
            }
            Ok(stored) => RowState::Damaged(stored.entity),
            Err(_) => RowState::Damaged(Entity::default()),
        })
    }

    /// Reads the rows of some entities in the indexes. It scans the whole log of the partition
    /// once, and the whole search index once if it has rows for one of these entities.
    fn indexed_rows<'i>(
        &self,
        partition: PartitionId,
        ids: impl Iterator<Item = &'i EntityId>,
    ) -> Result<IndexedRows, StoreError> {
        let mut logged = BTreeMap::new();
        let mut found_by = BTreeMap::new();
        for id in ids {
            logged.insert(layout::log_value(id), BTreeSet::new());
            if self.schema.is_indexed(id) {
                found_by.insert(id.clone(), BTreeSet::new());
            }
        }
        self.for_each(Table::Log, partition, &mut |key, row| {
            if let Some(dots) = logged.get_mut(row)
                && let Ok(dot) = layout::parse_log_key(key)
            {
                dots.insert(dot);
            }
        })?;
        if !found_by.is_empty() {
            self.scan(Table::Search.full_range(), &mut |key, _| {
                if let Some(id) = self.schema.indexed_entity(key)
                    && let Some(rows) = found_by.get_mut(&id)
                {
                    rows.insert(Bytes::copy_from_slice(key));
                }
                ControlFlow::Continue(())
            })?;
        }
        Ok(IndexedRows { logged, found_by })
    }

    /// Returns the stored rows about an entity. They may be wrong.
    fn old(
        &self,
        partition: PartitionId,
        id: &EntityId,
        indexed: &IndexedRows,
    ) -> Result<PreviousRows, StoreError> {
        let key = layout::entity_key(partition, id);
        let row = self.get(Table::Entities, &key)?;
        let value = layout::log_value(id);
        let mut dots = Vec::new();
        for dot in indexed.logged.get(&value).into_iter().flatten() {
            // Another entity in this operation may have replaced the row.
            let row = self.get(Table::Log, &layout::log_key(partition, *dot))?;
            if row.as_ref() == Some(&value) {
                dots.push(*dot);
            }
        }
        Ok(PreviousRows {
            hash: row.as_deref().map_or(0, layout::stored_hash),
            affected: None,
            large: None,
            dots,
            deleted: self.deleted(&key)?,
            has_conflicts: self.get(Table::Conflicts, &key)?.is_some(),
            found_by: indexed.found_by.get(id).cloned().unwrap_or_default(),
            // A damaged row does not say them, so the sizes are computed again afterwards.
            generations: Generations::new(),
        })
    }

    /// Returns the deletions of an entity, as the indexes say.
    fn deleted(&self, key: &[u8]) -> Result<Option<GarbageKind>, StoreError> {
        if let Some(row) = self.get(Table::Remembered, key)? {
            return Ok(Some(GarbageKind::Remembered(layout::parse_bytes_value(
                &row,
            ))));
        }
        let passing = self.get(Table::Garbage, key)?;
        Ok(passing.map(|_| GarbageKind::Passing))
    }

    /// Computes the digest and the counts of a partition from all its rows.
    fn recompute_sums(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
    ) -> Result<(), StoreError> {
        let (mut digest, mut garbage, mut unclaimed) = (0_u128, 0, 0);
        let (mut remembered, mut remembered_bytes) = (0, 0);
        self.for_each(Table::Entities, partition, &mut |_, row| {
            digest = digest.wrapping_add(layout::stored_hash(row));
        })?;
        self.for_each(Table::Garbage, partition, &mut |_, _| garbage += 1)?;
        self.for_each(Table::Remembered, partition, &mut |_, row| {
            remembered += 1;
            remembered_bytes += layout::parse_bytes_value(row);
        })?;
        self.for_each(Table::Log, partition, &mut |key, _| {
            let parsed = layout::parse_log_key(key);
            unclaimed += u64::from(parsed.is_ok_and(|dot| !state.vector.covers(dot)));
        })?;
        state.keys = count_keys(self, partition)?;
        state.digest = digest;
        state.garbage = garbage;
        state.remembered = remembered;
        state.remembered_bytes = remembered_bytes;
        state.unclaimed = unclaimed;
        Ok(())
    }

    /// Computes the sizes of the groups of a partition. Returns true if any was wrong.
    fn recompute_sizes(&mut self, partition: PartitionId) -> Result<bool, StoreError> {
        let mut sizes = BTreeMap::new();
        self.for_each(Table::Entities, partition, &mut |key, row| {
            if let Ok(id) = layout::parse_entity_key(key)
                && layout::size_key(partition, &id).is_some()
                && let Ok(stored) = layout::decode_entity(row)
            {
                layout::count_in(&mut sizes, &id, &stored);
            }
        })?;
        self.for_each(
            Table::Sizes,
            partition,
            &mut |key, row| match sizes.get(key) {
                Some(size) if *size == layout::parse_size_value(row) => drop(sizes.remove(key)),
                Some(_) => {}
                None => drop(sizes.insert(key.to_vec(), GroupSize::default())),
            },
        )?;
        for (key, size) in &sizes {
            self.put(Table::Sizes, key.clone(), layout::size_value(size)?);
        }
        Ok(!sizes.is_empty())
    }

    /// Returns the entities of a partition, in order.
    pub(super) fn ids(&self, partition: PartitionId) -> Result<Vec<EntityId>, StoreError> {
        let mut ids = Vec::new();
        self.for_each(Table::Entities, partition, &mut |key, _| {
            ids.push(layout::parse_entity_key(key));
        })?;
        ids.into_iter().collect()
    }
}
