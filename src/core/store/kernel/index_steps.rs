//! Builds and drops the indexes of fields, in short steps between the writes.
//!
//! A step is an operation in the write-ahead log, and its cursor is a row. So the entries and the
//! cursor change together, and the work continues after a crash.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use grapevine_model::{FieldIndex, IndexStep, PartitionId};

use super::WriteBatch;
use crate::{
    IndexCatalog, Rows, StoreError, Table, break_if,
    field_index::stored_index::{Phase, StoredIndex, add_entries},
    row_format,
    rows::try_scan,
};

/// Maximum number of entities that one step reads. Writes wait for the step.
const MAX_STEP_ENTITIES: usize = 512;
/// A step reads no more entities once their rows have this many bytes.
const MAX_STEP_BYTES: usize = 1024 * 1024;
/// Maximum number of entries that one step deletes.
const MAX_DROPPED_ENTRIES: usize = 2_048;

impl WriteBatch<'_> {
    /// Applies one step. Returns false if it had nothing to do.
    pub(super) fn step_indexes(&mut self, step: IndexStep) -> Result<bool, StoreError> {
        let catalog = Arc::clone(self.state.indexes());
        let changed = match step {
            IndexStep::Reconcile => self.store_indexes(&catalog.differences(self)?)?,
            IndexStep::Build => self.has_space() && self.continue_build(&catalog)?,
            IndexStep::Drop => self.continue_drop(&catalog)?,
        };
        if changed {
            let catalog = IndexCatalog::read(self)?;
            self.state.set_indexes(catalog);
        }
        Ok(changed)
    }

    /// Writes rows of the catalog. Returns false if there are none.
    fn store_indexes(&mut self, indexes: &[StoredIndex]) -> Result<bool, StoreError> {
        for index in indexes {
            self.put(Table::Search, index.catalog_key(), Some(index.encode()?));
        }
        Ok(!indexes.is_empty())
    }

    /// Continues the build with the least progress, so a small one never waits for a large one.
    /// The new indexes of one schema share a pass.
    fn continue_build(&mut self, catalog: &IndexCatalog) -> Result<bool, StoreError> {
        let builds = catalog
            .all()
            .filter_map(|index| Some((index.build_cursor()?, &index.definition.pattern)));
        let Some((cursor, pattern)) = builds.min() else {
            return Ok(false);
        };
        let indexes: Vec<_> = catalog
            .all()
            .filter(|index| index.build_cursor() == Some(cursor))
            .filter(|index| index.definition.pattern == *pattern)
            .collect();
        let mut entries = BTreeSet::new();
        let phase = self.visit_next_entities(pattern.literal_prefix(), cursor, |key, row| {
            let id = row_format::parse_entity_key(key)?;
            if pattern.matches(id.key()) {
                let entity = row_format::decode_entity(row)?.entity;
                add_entries(&indexes, id.key(), &entity, &mut entries);
            }
            Ok(())
        })?;
        for entry in entries {
            self.put(Table::Search, entry.into(), Some(row_format::index_value()));
        }
        let advanced = indexes.iter().map(|index| index.with_phase(phase.clone()));
        self.store_indexes(&advanced.collect::<Vec<_>>())
    }

    /// Visits the rows for one step, and returns the phase after it. It includes the partitions
    /// that are not present, because one of them may be arriving.
    fn visit_next_entities(
        &self,
        prefix: &str,
        cursor: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
    ) -> Result<Phase, StoreError> {
        let mut entities = 0;
        let mut bytes = 0;
        let mut next = None;
        for partition in PartitionId::all().skip(cursor.first().copied().map_or(0, usize::from)) {
            let [from, to] = row_format::prefix_bounds(partition, FieldIndex::COLLECTION, prefix);
            let range = Table::Entities.range(cursor.max(from.as_slice()), &to);
            try_scan(self, range, &mut |key, row| {
                if entities >= MAX_STEP_ENTITIES || bytes >= MAX_STEP_BYTES {
                    next = Some(key.to_vec());
                    return Ok(ControlFlow::Break(()));
                }
                entities += 1;
                bytes += row_format::plain_length(row);
                visit(key, row).map(ControlFlow::Continue)
            })?;
            if next.is_some() {
                break;
            }
        }
        Ok(next.map_or(Phase::Ready, Phase::Building))
    }

    fn continue_drop(&mut self, catalog: &IndexCatalog) -> Result<bool, StoreError> {
        let first = catalog
            .all()
            .find_map(|index| Some((index, index.drop_cursor()?)));
        let Some((index, cursor)) = first else {
            return Ok(false);
        };
        let [_, end] = index.bounds();
        let mut entries = Vec::new();
        self.scan(Table::Search.range(cursor, &end), &mut |entry, _| {
            entries.push(entry.to_vec());
            break_if(entries.len() > MAX_DROPPED_ENTRIES)
        })?;
        let mut entries = entries.into_iter();
        for entry in entries.by_ref().take(MAX_DROPPED_ENTRIES) {
            self.put(Table::Search, entry, None);
        }
        let row = entries
            .next()
            .map(|next| index.with_phase(Phase::Dropping(next)).encode());
        self.put(Table::Search, index.catalog_key(), row.transpose()?);
        Ok(true)
    }
}
