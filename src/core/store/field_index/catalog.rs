//! The catalog: the indexes that this store has, builds or drops.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_model::{EntityId, FieldIndex, IndexStep, PartitionId};
use grapevine_telemetry::metrics::{Exposition, to_f64};

use super::{
    reader::IndexReader,
    stored_index::{Phase, StoredIndex},
};
use crate::{RowRange, Rows, StoreError, Table, row_format, rows::try_scan};

/// The indexes of fields on this node. This is a copy in memory of rows of the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexCatalog {
    /// The indexes by the text before their first wildcard, and then by their numbers.
    by_prefix: BTreeMap<String, BTreeMap<u32, StoredIndex>>,
    /// The lengths of those texts. With them, a write need not look at each index.
    prefix_lengths: BTreeSet<usize>,
}

impl IndexCatalog {
    pub(crate) const ROWS: RowRange<'static> =
        Table::Search.range(&[FieldIndex::CATALOG_TAG], &[FieldIndex::CATALOG_TAG + 1]);

    pub(crate) fn read(rows: &dyn Rows) -> Result<Self, StoreError> {
        let mut catalog = Self::default();
        try_scan(rows, Self::ROWS, &mut |_, row| {
            catalog.insert(StoredIndex::decode(row)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(catalog)
    }

    pub(crate) fn insert(&mut self, index: StoredIndex) {
        let prefix = index.definition.pattern.literal_prefix().to_owned();
        self.prefix_lengths.insert(prefix.len());
        let indexes = self.by_prefix.entry(prefix).or_default();
        indexes.insert(index.number, index);
    }

    /// Returns true if queries can use the index of `field` that the schema of `pattern` names.
    #[must_use]
    pub fn is_ready(&self, pattern: &str, field: &str) -> bool {
        self.ready(pattern, field)
            .any(|index| index.definition.pattern.as_str() == pattern)
    }

    /// Returns a ready index of `field` that has all entities under `prefix`, and the fewest
    /// others.
    #[must_use]
    pub fn find(&self, prefix: &str, field: &str) -> Option<IndexReader> {
        let (index, folder) = self
            .ready(prefix, field)
            .filter_map(|index| Some((index, index.definition.folders(prefix).pop()?)))
            .max_by_key(|(_, folder)| folder.len())?;
        let head = index.entry(folder, &[], "");
        Some(IndexReader::new(head, folder, prefix))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &StoredIndex> {
        self.by_prefix.values().flat_map(BTreeMap::values)
    }

    /// Returns the indexes that a write to this entity must update.
    pub(crate) fn covering(&self, id: &EntityId) -> Vec<&StoredIndex> {
        if self.by_prefix.is_empty() || id.collection() != FieldIndex::COLLECTION {
            return Vec::new();
        }
        self.matching(id.key())
            .filter(|index| index.drop_cursor().is_none())
            .collect()
    }

    fn ready<'a>(&'a self, key: &str, field: &str) -> impl Iterator<Item = &'a StoredIndex> {
        self.matching(key)
            .filter(move |index| index.phase == Phase::Ready && index.definition.field == field)
    }

    fn matching<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a StoredIndex> {
        self.prefix_lengths
            .range(..=key.len())
            .filter_map(move |length| self.by_prefix.get(key.get(..*length)?))
            .flat_map(BTreeMap::values)
            .filter(move |index| index.definition.pattern.matches(key))
    }

    /// Compares the catalog with the definitions in `rows`. Returns the indexes whose build or drop
    /// must begin.
    pub(crate) fn differences(&self, rows: &dyn Rows) -> Result<Vec<StoredIndex>, StoreError> {
        let mut missing = read_definitions(rows)?;
        let mut changes = Vec::new();
        for index in self.all().filter(|index| index.drop_cursor().is_none()) {
            if !missing.remove(&index.definition) {
                let [start, _] = index.bounds();
                changes.push(index.with_phase(Phase::Dropping(start)));
            }
        }
        let used: BTreeSet<u32> = self.all().map(|index| index.number).collect();
        let numbers = (0..u32::MAX).filter(|number| !used.contains(number));
        changes.extend(
            numbers
                .zip(missing)
                .map(|(number, definition)| StoredIndex {
                    number,
                    definition,
                    phase: Phase::Building(Vec::new()),
                }),
        );
        Ok(changes)
    }

    /// Returns the steps that continue the builds and the drops.
    pub(crate) fn next_steps(&self) -> &'static [IndexStep] {
        if self.all().all(|index| index.phase == Phase::Ready) {
            &[]
        } else {
            &[IndexStep::Drop, IndexStep::Build]
        }
    }

    /// Logs each index whose phase differs from that in `before`.
    pub(crate) fn log_changes(&self, before: &Self) {
        let mut previous: BTreeMap<_, _> =
            before.all().map(|index| (index.number, index)).collect();
        let log = |index: &StoredIndex, state: &str| {
            let prefix = index.definition.pattern.as_str();
            let field = index.definition.field.as_str();
            tracing::info!(prefix, field, state, "the state of an index changed");
        };
        for index in self.all() {
            let old = previous.remove(&index.number);
            if old.is_none_or(|old| old.phase.name() != index.phase.name()) {
                log(index, index.phase.name());
            }
        }
        for index in previous.into_values() {
            log(index, "dropped");
        }
    }

    pub(crate) fn measure(&self, out: &mut Exposition) {
        let counts = Phase::NAMES.map(|name| {
            let indexes = self.all().filter(|index| index.phase.name() == name);
            (vec![("state", name.to_owned())], to_f64(indexes.count()))
        });
        let help = "Indexes of fields on this node: building, ready or dropping";
        out.gauges("grapevine_store_field_indexes", help, counts);
    }
}

/// Reads the rows directly, because a damaged definition must not stop the replay of the log.
fn read_definitions(rows: &dyn Rows) -> Result<BTreeSet<FieldIndex>, StoreError> {
    let (collection, prefix) = FieldIndex::DEFINITIONS;
    let [from, to] = row_format::prefix_bounds(PartitionId::tokens(), collection, prefix);
    let mut definitions = BTreeSet::new();
    try_scan(rows, Table::Entities.range(&from, &to), &mut |key, row| {
        let id = row_format::parse_entity_key(key)?;
        let entity = row_format::decode_entity(row)?.entity;
        definitions.extend(FieldIndex::defined_by(&id, &entity));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(definitions)
}
