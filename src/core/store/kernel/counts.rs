//! The sizes of families, and the numbers of keys of a partition.

use std::{collections::BTreeSet, ops::ControlFlow};

use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, KEY_COLLECTIONS, KeyCounts, PartitionId, PartitionState, Partitioning,
};

use super::{WriteBatch, replace::PreviousRows};
use crate::{Rows, StoreError, Table, require_intact_row, row_format};

impl WriteBatch<'_> {
    /// Updates the counts after a change of an entity, which now has `hash`.
    pub(super) fn count(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        id: &EntityId,
        old: &PreviousRows,
        (hash, entity): (u128, &Entity),
    ) -> Result<(), StoreError> {
        // The hash of a hidden entity is 0.
        let [mut existed, mut exists] = [old.hash != 0, hash != 0];
        if let Some(key) = row_format::size_key(partition, id) {
            let generations = row_format::counted_generations(id, hash, entity);
            if generations == old.generations {
                return Ok(());
            }
            let row = self.get(Table::Sizes, &key)?;
            existed = row.is_some();
            let mut size = row_format::parse_size_value(&row.unwrap_or_default());
            size.remove(id.key(), &old.generations);
            size.add(id.key(), generations);
            exists = !size.is_empty();
            self.put(Table::Sizes, key, row_format::size_value(&size)?);
        }
        if existed == exists {
            return Ok(());
        }
        self.count_key(partition, state, id, if exists { 1 } else { -1 })
    }

    /// Adds `step` to the numbers of keys, for a key that has come to the collection of `id` or has
    /// left it.
    fn count_key(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
        id: &EntityId,
        step: i64,
    ) -> Result<(), StoreError> {
        let Some((index, name)) = key_name(id) else {
            return Ok(());
        };
        let mut is_alone = true;
        for (other, collection) in KEY_COLLECTIONS.into_iter().enumerate() {
            if is_alone && other != index && state.keys.by_collection[other] > 0 {
                is_alone = !is_counted(
                    self,
                    collection,
                    &row_format::collection_key(partition, collection, name),
                )?;
            }
        }
        let counts = &mut state.keys;
        counts.by_collection[index] = counts.by_collection[index].saturating_add_signed(step);
        if is_alone {
            counts.distinct = counts.distinct.saturating_add_signed(step);
        }
        Ok(())
    }
}

/// Returns the index in [`KEY_COLLECTIONS`] and the name of the key that an entity belongs to.
fn key_name(id: &EntityId) -> Option<(usize, &str)> {
    let collection = id.collection();
    let index = KEY_COLLECTIONS
        .iter()
        .position(|other| *other == collection)?;
    let name = match collection.rules().partitioning {
        Partitioning::Families { .. } => {
            row_format::size_key(id.partition(), id)?;
            collection.rules().partitioning.family_of(id.key())?
        }
        Partitioning::Keys | Partitioning::OnePartition(_) | Partitioning::Prefix => id.key(),
    };
    Some((index, name))
}

/// Returns true if [`KeyCounts`] includes the key `name` in `collection`.
pub fn has_key(
    rows: &dyn Rows,
    partition: PartitionId,
    collection: Collection,
    name: &str,
) -> Result<bool, StoreError> {
    let key = row_format::collection_key(partition, collection, name);
    require_intact_row(rows, &key)?;
    is_counted(rows, collection, &key)
}

fn is_counted(rows: &dyn Rows, collection: Collection, key: &[u8]) -> Result<bool, StoreError> {
    if let Partitioning::Families { .. } = collection.rules().partitioning {
        return Ok(rows.get(Table::Sizes, key)?.is_some());
    }
    let row = rows.get(Table::Entities, key)?;
    Ok(row.is_some_and(|row| !row_format::is_hidden(&row)))
}

/// Returns false for a visible entity of a family that does not count in its size.
fn counts_for_its_key(id: &EntityId, row: &[u8]) -> bool {
    row_format::size_key(id.partition(), id).is_none()
        || row_format::decode_entity(row).is_ok_and(|stored| {
            !row_format::counted_generations(id, stored.hash, &stored.entity).is_empty()
        })
}

/// Computes the numbers of keys from all entities of a partition.
pub(crate) fn count_keys(rows: &dyn Rows, partition: PartitionId) -> Result<KeyCounts, StoreError> {
    let mut names: [BTreeSet<String>; KEY_COLLECTIONS.len()] = Default::default();
    let from = [partition.get()];
    let to = row_format::partition_end(partition);
    rows.scan(Table::Entities.range(&from, &to), &mut |key, row| {
        if !row_format::is_hidden(row)
            && let Ok(id) = row_format::parse_entity_key(key)
            && let Some((index, name)) = key_name(&id)
            && counts_for_its_key(&id, row)
        {
            names[index].insert(name.to_owned());
        }
        ControlFlow::Continue(())
    })?;
    Ok(KeyCounts {
        distinct: names.iter().flatten().collect::<BTreeSet<_>>().len() as u64,
        by_collection: names.map(|names| names.len() as u64),
    })
}
