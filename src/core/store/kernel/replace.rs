//! The only place where the row of an entity changes, together with its log rows, index rows,
//! digest and counts.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Entity};
use grapevine_model::{
    EntityId, GarbageKind, Generations, Layout, LeafScope, PartitionId, PartitionState,
    StoredLayout, Usage,
    map::{has_conflicts, has_conflicts_after},
};

use super::WriteBatch;
use crate::{
    RowValue, Rows, StoreError, StoredEntity, Table, entity_row::FieldChange,
    field_index::stored_index::add_entries, large_entity::LargeEntity, read_entity, row_format,
};

/// A debug build merges and encodes a row again to check it, up to this size. With a longer row,
/// the check would cost far more than the write.
pub(super) const MAX_ASSERTED_BYTES: usize = 32 * 1024;

/// The stored rows about an entity before it changes.
#[derive(Debug, Default)]
pub(super) struct PreviousRows {
    /// The share of the entity in the digest.
    pub(super) hash: u128,
    /// The only dots that the change can add or remove, if they are known.
    pub(super) affected: Option<Vec<Dot>>,
    /// The dots that have a row in the log, as far as they are affected. They are sorted.
    pub(super) dots: Vec<Dot>,
    pub(super) deleted: Option<GarbageKind>,
    pub(super) has_conflicts: bool,
    /// The rows of the entity in the search index.
    pub(super) found_by: PreviousIndexRows,
    /// The generations under which the entity counts in the size of its family.
    pub(super) generations: Generations,
    pub(super) copied_bytes: usize,
    pub(super) usage: Usage,
    /// The only fields that change, if they are known.
    pub(super) change: Option<FieldChange>,
}

/// The index rows of an entity before it changes.
#[derive(Debug)]
pub(super) enum PreviousIndexRows {
    Computed(BTreeSet<Bytes>),
    /// The rows of this entity, which are computed only if the change can affect them. The change
    /// must then copy the entity, so this pays only for expensive rows.
    Deferred(Entity),
}

impl Default for PreviousIndexRows {
    fn default() -> Self {
        Self::Computed(BTreeSet::new())
    }
}

impl PreviousRows {
    /// Computes the rows that belong to a sound entity.
    pub(super) fn new(id: &EntityId, stored: &StoredEntity, batch: &WriteBatch<'_>) -> Self {
        Self::with_affected(id, stored, batch, None, has_conflicts(&stored.entity))
    }

    /// Like [`Self::new`], before a change that adds or removes only the `affected` dots.
    pub(super) fn with_affected(
        id: &EntityId,
        stored: &StoredEntity,
        batch: &WriteBatch<'_>,
        affected: Option<Vec<Dot>>,
        has_conflicts: bool,
    ) -> Self {
        Self {
            hash: stored.hash,
            copied_bytes: stored.copied_bytes,
            usage: Usage::new(id, &stored.entity, stored.row_bytes),
            change: None,
            dots: dots_among(&stored.entity, affected.as_deref()),
            affected,
            deleted: GarbageKind::new(id, &stored.entity),
            has_conflicts,
            found_by: if batch
                .hooks
                .for_collection(id.collection())
                .has_same_rows
                .is_some()
            {
                PreviousIndexRows::Deferred(stored.entity.clone())
            } else {
                PreviousIndexRows::Computed(batch.index_rows(id, &stored.entity))
            },
            generations: row_format::counted_generations(id, stored.hash, &stored.entity),
        }
    }

    /// Returns the affected dots of the entity after the change.
    pub(super) fn dots_after(&self, entity: &Entity) -> Vec<Dot> {
        dots_among(entity, self.affected.as_deref())
    }
}

/// Returns the `dots` that are not among the sorted `others`.
pub(super) fn difference<'a>(dots: &'a [Dot], others: &[Dot]) -> impl Iterator<Item = &'a Dot> {
    dots.iter().filter(|dot| others.binary_search(dot).is_err())
}

fn dots_among(entity: &Entity, affected: Option<&[Dot]>) -> Vec<Dot> {
    let Some(affected) = affected else {
        return entity.dots();
    };
    let dots = affected.iter().copied();
    dots.filter(|dot| entity.has_dot(*dot)).collect()
}

impl WriteBatch<'_> {
    /// Replaces the rows in `old` by those of `entity`. Returns the size of the new row in bytes.
    /// An entity without cells has no row.
    pub(super) fn replace(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        id: &EntityId,
        old: &PreviousRows,
        entity: &Entity,
    ) -> Result<usize, StoreError> {
        self.record_item_change(partition, id, entity)?;
        let dots = old.dots_after(entity);
        for dot in difference(&old.dots, &dots) {
            self.put(Table::Log, row_format::log_key(partition, *dot), None);
            let uncovered = !state.vector.covers(*dot);
            state.unclaimed = state.unclaimed.saturating_sub(u64::from(uncovered));
            state.unclaimed_hash = state
                .unclaimed_hash
                .wrapping_sub(state.unclaimed_term(*dot));
        }
        for dot in difference(&dots, &old.dots) {
            let value = row_format::log_value(id);
            self.put(
                Table::Log,
                row_format::log_key(partition, *dot),
                Some(value),
            );
            state.unclaimed += u64::from(!state.vector.covers(*dot));
            state.unclaimed_hash = state
                .unclaimed_hash
                .wrapping_add(state.unclaimed_term(*dot));
        }
        let key = row_format::entity_key(partition, id);
        let deleted = GarbageKind::new(id, entity);
        if deleted != old.deleted {
            for (deleted, is_stored) in [(old.deleted, false), (deleted, true)] {
                self.index_deleted(state, &key, deleted, is_stored);
            }
        }
        let conflicts = match &old.change {
            Some(FieldChange { before, keys, .. }) => {
                has_conflicts_after(&before.entity, old.has_conflicts, keys, entity)
            }
            None => has_conflicts(entity),
        };
        if conflicts != old.has_conflicts {
            let row = conflicts.then(row_format::index_value);
            self.put(Table::Conflicts, key.clone(), row);
        }
        self.update_index(id, &old.found_by, entity);
        let change = old.change.as_ref();
        let change = change.filter(|change| change.keeps_other_hashes(entity));
        let (stored, work_bytes) = StoredEntity::new(id, entity, change)?;
        let StoredEntity {
            hash, row_bytes, ..
        } = stored;
        if cfg!(debug_assertions) && change.is_some() && row_bytes <= MAX_ASSERTED_BYTES {
            let (whole, _) = StoredEntity::new(id, entity, None)?;
            assert_eq!((hash, row_bytes), (whole.hash, whole.row_bytes));
        }
        let row = if entity.is_large() {
            RowValue::Large(LargeEntity::new(stored, work_bytes, old.copied_bytes, change).into())
        } else {
            RowValue::Bytes(stored.encode()?)
        };
        state.digest = state.digest.wrapping_sub(old.hash).wrapping_add(hash);
        self.count(partition, state, id, old, (hash, entity))?;
        if self.usage.is_some() {
            let difference = Usage::new(id, entity, row_bytes) - old.usage;
            self.add_usage(id.collection(), id.key(), difference);
        }
        if partition == PartitionId::member_list() && *id == Layout::entity_id() {
            state.layout = StoredLayout::from_entity(entity);
        }
        if let Some(name) = LeafScope::name_in(id) {
            Arc::make_mut(state.scopes.get_or_insert_default()).update(name, entity);
        }
        if entity.is_empty() {
            self.put(Table::Entities, key, None);
            return Ok(0);
        }
        self.put_value(Table::Entities, key, Some(row));
        Ok(row_bytes)
    }

    fn record_item_change(
        &mut self,
        partition: PartitionId,
        id: &EntityId,
        entity: &Entity,
    ) -> Result<(), StoreError> {
        if let Some(mut changes) = self.item_changes.take() {
            changes.record(self.hooks, id, [&self.load(partition, id)?.entity, entity]);
            self.item_changes = Some(changes);
        }
        Ok(())
    }

    /// Replaces the index rows in `old` by those of `entity`.
    fn update_index(&mut self, id: &EntityId, old: &PreviousIndexRows, entity: &Entity) {
        let old_rows = match old {
            PreviousIndexRows::Computed(rows) => rows,
            PreviousIndexRows::Deferred(old) if self.hooks.keeps_index_rows(id, old, entity) => {
                debug_assert_eq!(self.index_rows(id, old), self.index_rows(id, entity));
                return;
            }
            PreviousIndexRows::Deferred(old) => &self.index_rows(id, old),
        };
        let found_by = self.take_index_rows(id, entity);
        for row in old_rows.difference(&found_by) {
            self.put_index_row(row, None);
        }
        for row in found_by.difference(old_rows) {
            self.put_index_row(row, Some(row_format::index_value()));
        }
    }

    /// Returns the rows of an entity in [`Table::Search`].
    pub(super) fn index_rows(&self, id: &EntityId, entity: &Entity) -> BTreeSet<Bytes> {
        let mut rows = self.hooks.index_rows(id, entity);
        let indexes = self.state.indexes().covering(id);
        add_entries(&indexes, id.key(), entity, &mut rows);
        rows
    }

    /// Like [`Self::index_rows`] after a write, whose caller may have prepared the rows.
    fn take_index_rows(&mut self, id: &EntityId, entity: &Entity) -> BTreeSet<Bytes> {
        let Some((_, rows)) = self.prepared_index.take_if(|(owner, _)| owner == id) else {
            return self.index_rows(id, entity);
        };
        debug_assert_eq!(rows, self.index_rows(id, entity));
        rows
    }

    /// Returns [`has_conflicts`] of a stored entity. The index is faster than a search for hidden
    /// edits.
    pub(super) fn has_stored_conflicts(
        &self,
        id: &EntityId,
        entity: &Entity,
    ) -> Result<bool, StoreError> {
        if entity.may_hide_edits() {
            let key = row_format::entity_key(id.partition(), id);
            return Ok(self.get(Table::Conflicts, &key)?.is_some());
        }
        Ok(has_conflicts(entity))
    }

    /// Adds or deletes the index row for the deletions that an entity holds, and updates the
    /// counts.
    fn index_deleted(
        &mut self,
        state: &mut PartitionState,
        key: &[u8],
        deleted: Option<GarbageKind>,
        is_stored: bool,
    ) {
        let Some(deleted) = deleted else {
            return;
        };
        let (table, row, count) = match deleted {
            GarbageKind::Passing => (
                Table::Garbage,
                row_format::index_value(),
                &mut state.garbage,
            ),
            GarbageKind::Remembered(bytes) => (
                Table::Remembered,
                row_format::bytes_value(bytes),
                &mut state.remembered,
            ),
        };
        let bytes = &mut state.remembered_bytes;
        if is_stored {
            *count += 1;
            *bytes += deleted.bytes();
        } else {
            *count = count.saturating_sub(1);
            *bytes = bytes.saturating_sub(deleted.bytes());
        }
        self.put(table, key.to_vec(), is_stored.then_some(row));
    }

    /// Returns an entity, including the changes of this batch. It is empty if nothing is stored.
    pub fn entity(&self, id: &EntityId) -> Result<Entity, StoreError> {
        Ok(read_entity(self, id)?.unwrap_or_default())
    }

    /// Reads a stored entity. Returns an entity without cells if there is no row.
    pub(super) fn load(
        &self,
        partition: PartitionId,
        id: &EntityId,
    ) -> Result<StoredEntity, StoreError> {
        let key = row_format::entity_key(partition, id);
        let stored = match (
            self.dirty[Table::Entities.index()].get(&key),
            self.last_read.take(),
        ) {
            (Some(row), _) => row.as_ref().map(RowValue::to_entity).transpose()?,
            (None, Some((last_key, stored))) if last_key == key => stored,
            (None, _) => self.rows.stored_entity(&key)?,
        };
        Ok(stored.unwrap_or_default())
    }

    /// Returns the entities of a partition, in order.
    pub(super) fn ids(&self, partition: PartitionId) -> Result<Vec<EntityId>, StoreError> {
        let [from, end] = row_format::keys_after(partition, None);
        let mut ids = Vec::new();
        self.scan(Table::Entities.range(&from, &end), &mut |key, _| {
            ids.push(row_format::parse_entity_key(key));
            ControlFlow::Continue(())
        })?;
        ids.into_iter().collect()
    }
}
