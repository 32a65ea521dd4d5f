//! Checks a store: compares its rows with each other and with the state, and reports each
//! difference in plain words.
//!
//! A check reads every row, so it is too slow for a start. It keeps one entity at a time in memory,
//! and changes nothing.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_crdt::raw::{Dot, Timestamp};
use grapevine_model::{
    EntityId, FamilySize, GarbageKind, HashedVector, PartitionId, Presence, StoreHooks,
    map::has_conflicts,
};

use crate::{
    IndexCatalog, RowRange, Rows, State, StoreError, StoredEntity, Table,
    field_index::stored_index::add_entries, row_format, rows::try_scan,
};

/// An error in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The partition; `None` if the error concerns the files as a whole.
    pub partition: Option<PartitionId>,
    /// The description for people.
    pub what: String,
}

impl Finding {
    pub(super) const fn new(partition: Option<PartitionId>, what: String) -> Self {
        Self { partition, what }
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.partition {
            Some(partition) => write!(f, "partition {partition}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

/// The sums over the rows of one partition.
#[derive(Debug, Default)]
struct Sums {
    digest: u128,
    dots: u64,
    unclaimed: u64,
    garbage: u64,
    remembered: u64,
    remembered_bytes: u64,
    conflicts: u64,
    latest: Timestamp,
    /// The visible entities of each family, by the key of its size.
    sizes: BTreeMap<Vec<u8>, FamilySize>,
}

/// Checks all rows of one partition against each other and against `state`. Calls `find` for each
/// error. Returns the number of entities that it read.
pub(crate) fn check_partition(
    rows: &dyn Rows,
    state: &State,
    partition: PartitionId,
    find: &mut dyn FnMut(Finding),
) -> Result<u64, StoreError> {
    // The rows of a released partition go table by table.
    if state.partition(partition).presence == Presence::Deleting {
        return Ok(0);
    }
    let mut find = |what| find(Finding::new(Some(partition), what));
    let mut sums = Sums::default();
    let mut entities = 0;
    let [from, end] = row_format::keys_after(partition, None);
    try_scan(rows, Table::Entities.range(&from, &end), &mut |key, row| {
        entities += 1;
        check_entity(rows, state, partition, (key, row), &mut sums, &mut find)?;
        Ok(ControlFlow::Continue(()))
    })?;
    check_sums(rows, state, partition, &sums, &mut find)?;
    Ok(entities)
}

fn check_entity(
    rows: &dyn Rows,
    state: &State,
    partition: PartitionId,
    (key, row): (&[u8], &[u8]),
    sums: &mut Sums,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    // The digest is the sum of the hashes in the rows. The check of each hash comes later.
    sums.digest = sums.digest.wrapping_add(row_format::stored_hash(row));
    let Ok(id) = row_format::parse_entity_key(key) else {
        find(format!("the key {key:02x?} names no entity"));
        return Ok(());
    };
    if id.partition() != partition {
        find(format!("{id} belongs to partition {}", id.partition()));
    }
    let stored = match row_format::decode_entity(row) {
        Ok(stored) => stored,
        Err(error) => {
            find(format!("{id} cannot be read: {error}"));
            return Ok(());
        }
    };
    row_format::count_in(&mut sums.sizes, &id, &stored);
    let (computed, _) = StoredEntity::new(&id, &stored.entity, None)?;
    if stored.hash != computed.hash {
        find(format!("the cells of {id} do not match its hash"));
    } else if stored.row_bytes != computed.row_bytes {
        find(format!("the cells of {id} do not match its length"));
    }
    let recorded = state.partition(partition);
    for dot in stored.entity.dots() {
        sums.dots += 1;
        sums.unclaimed += u64::from(!recorded.vector.covers(dot));
        sums.digest = sums.digest.wrapping_add(recorded.unclaimed_term(dot));
        let row = rows.get(Table::Log, &row_format::log_key(partition, dot))?;
        if let Some(problem) = log_problem(row.as_deref(), &id, dot) {
            find(problem);
        }
    }
    for (field, cell) in stored.entity.cells() {
        if field.is_timed() {
            sums.latest = sums.latest.max(cell.rank.time());
        }
    }
    let deleted = GarbageKind::new(&id, &stored.entity);
    sums.remembered_bytes += deleted.map_or(0, GarbageKind::bytes);
    let is_passing = deleted == Some(GarbageKind::Passing);
    let is_remembered = matches!(deleted, Some(GarbageKind::Remembered(_)));
    let has_conflicts = has_conflicts(&stored.entity);
    let indexes = [
        (Table::Garbage, is_passing, &mut sums.garbage),
        (Table::Remembered, is_remembered, &mut sums.remembered),
        (Table::Conflicts, has_conflicts, &mut sums.conflicts),
    ];
    for (table, belongs, count) in indexes {
        *count += u64::from(belongs);
        if rows.get(table, key)?.is_some() != belongs {
            let name = table.name();
            let not = if belongs { "not " } else { "" };
            find(format!("{id} is {not}in the index {name}"));
        }
    }
    Ok(())
}

/// Checks the search index against all entities. Calls `find` for each entity with missing rows,
/// and once for rows that belong to no entity.
pub(crate) fn check_search(
    rows: &dyn Rows,
    find: &mut dyn FnMut(Finding),
    hooks: &StoreHooks,
) -> Result<(), StoreError> {
    let catalog = IndexCatalog::read(rows)?;
    let mut present = catalog.all().count() as u64;
    for index in catalog.all() {
        if let Some(cursor) = index.drop_cursor() {
            let [_, end] = index.bounds();
            present += count_rows(rows, Table::Search.range(cursor, &end))?;
        }
    }
    let index = Table::Search.name();
    try_scan(rows, Table::Entities.full_range(), &mut |key, row| {
        // `check_partition` reports unreadable rows.
        let (Ok(id), Ok(stored)) = (
            row_format::parse_entity_key(key),
            row_format::decode_entity(row),
        ) else {
            return Ok(ControlFlow::Continue(()));
        };
        let mut required = hooks.index_rows(&id, &stored.entity);
        let mut optional = BTreeSet::new();
        for index in catalog.covering(&id) {
            let is_built = index.build_cursor().is_none_or(|cursor| key < cursor);
            let entries = if is_built {
                &mut required
            } else {
                &mut optional
            };
            add_entries(&[index], id.key(), &stored.entity, entries);
        }
        let mut lacking = 0;
        for row in required.union(&optional) {
            match rows.get(Table::Search, row)? {
                Some(_) => present += 1,
                None => lacking += usize::from(required.contains(row)),
            }
        }
        if lacking > 0 {
            let what = format!("{lacking} rows of {id} are not in the index {index}");
            find(Finding::new(Some(id.partition()), what));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let mut find = |what| find(Finding::new(None, what));
    check_count(rows, Table::Search.full_range(), present, &mut find)
}

/// Returns what is wrong with `row`, the row of the log for the write `dot` of `id`.
fn log_problem(row: Option<&[u8]>, id: &EntityId, dot: Dot) -> Option<String> {
    let named = row.map(|row| row_format::parse_log_value(id.partition(), row));
    Some(match named {
        Some(Ok(other)) if other == *id => return None,
        Some(Ok(other)) => format!("the log says that write {dot:?} of {id} belongs to {other}"),
        Some(Err(error)) => {
            format!("the log's row of write {dot:?} of {id} cannot be read: {error}")
        }
        None => format!("the log lacks write {dot:?} of {id}"),
    })
}

/// Compares the sums with the state, and counts the rows of the indexes. The rows that must exist
/// were checked before, so any further row belongs to no stored data.
fn check_sums(
    rows: &dyn Rows,
    state: &State,
    partition: PartitionId,
    sums: &Sums,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    let [from, end] = row_format::keys_after(partition, None);
    for (table, belong) in [
        (Table::Log, sums.dots),
        (Table::Garbage, sums.garbage),
        (Table::Remembered, sums.remembered),
        (Table::Conflicts, sums.conflicts),
    ] {
        check_count(rows, table.range(&from, &end), belong, find)?;
    }
    let mut wrong = 0;
    let mut sizes = sums.sizes.clone();
    rows.scan(Table::Sizes.range(&from, &end), &mut |key, row| {
        let right = sizes.remove(key) == Some(row_format::parse_size_value(row));
        wrong += usize::from(!right);
        ControlFlow::Continue(())
    })?;
    if wrong + sizes.len() > 0 {
        find(format!(
            "{} rows of {} are missing or do not match the entities",
            wrong + sizes.len(),
            Table::Sizes.name()
        ));
    }
    let recorded = state.partition(partition);
    if recorded.summary().digest != sums.digest {
        find("the digest is not the sum of the hashes of the entities".to_owned());
    }
    let vector = recorded.hashed();
    let frontier = recorded.hashed_frontier();
    for (what, stored) in [("vector", vector), ("GC frontier", frontier)] {
        if HashedVector::new(stored.vector().clone()).hash() != stored.hash() {
            find(format!("the hash of the {what} does not match its entries"));
        }
    }
    if recorded.keys != crate::kernel::count_keys(rows, partition)? {
        find("the numbers of keys do not match the entities".to_owned());
    }
    if recorded.unclaimed != sums.unclaimed {
        find(format!(
            "{} stored writes are not covered by the vector, but the count is {}",
            sums.unclaimed, recorded.unclaimed
        ));
    }
    let recorded_deletions = (
        recorded.garbage,
        recorded.remembered,
        recorded.remembered_bytes,
    );
    let found_deletions = (sums.garbage, sums.remembered, sums.remembered_bytes);
    if recorded_deletions != found_deletions {
        find(format!(
            "the counts of deleted data (garbage, remembered, remembered bytes) must be {found_deletions:?}, but are {recorded_deletions:?}"
        ));
    }
    if !recorded.vector.includes(&recorded.frontier.vector) {
        find("the GC frontier is ahead of the vector".to_owned());
    }
    if sums.latest > state.clock() {
        find("an edit has a later time than the clock's high-water mark".to_owned());
    }
    Ok(())
}

fn count_rows(rows: &dyn Rows, range: RowRange<'_>) -> Result<u64, StoreError> {
    let mut count = 0;
    rows.scan(range, &mut |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    Ok(count)
}

/// Reports if `range` has more rows than the `expected` ones.
fn check_count(
    rows: &dyn Rows,
    range: RowRange<'_>,
    expected: u64,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    let count = count_rows(rows, range)?;
    if count > expected {
        let excess = count - expected;
        let table = range.table.name();
        find(format!("{excess} rows of {table} belong to no stored data"));
    }
    Ok(())
}
