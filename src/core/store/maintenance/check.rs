//! Checks a store: compares its rows with each other and with the state, and reports each
//! difference in plain words.
//!
//! A check reads every row, so it is too slow for a start. It keeps one entity at a time in memory,
//! and changes nothing.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Timestamp};
use grapevine_model::{
    EntityId, GarbageKind, GroupSize, HashedVector, PartitionId, Presence, Schema,
};

use crate::{Rows, State, StoreError, Table, layout};

/// An error in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The partition; `None` if the error concerns the files as a whole.
    pub partition: Option<PartitionId>,
    /// The description for people.
    pub what: String,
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
    /// The visible entities of each group, by the key of its size.
    sizes: BTreeMap<Bytes, GroupSize>,
}

/// Checks all rows of one partition against each other and against `state`. Calls `find` for each
/// error. Returns the number of entities that it read.
pub(crate) fn check_partition<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    partition: PartitionId,
    find: &mut dyn FnMut(Finding),
) -> Result<u64, StoreError> {
    // The rows of a released partition go table by table.
    if state.partition(partition).presence == Presence::Deleting {
        return Ok(0);
    }
    let mut find = |what: String| {
        find(Finding {
            partition: Some(partition),
            what,
        });
    };
    let mut sums = Sums::default();
    let mut entities = 0;
    let mut failed = None;
    let end = layout::partition_end(partition);
    rows.scan(
        Table::Entities,
        &[partition.get()],
        false,
        &end,
        &mut |key, row| {
            entities += 1;
            match check_entity(rows, state, partition, (key, row), &mut sums, &mut find) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            }
        },
    )?;
    if let Some(error) = failed {
        return Err(error);
    }
    check_sums(rows, state, partition, &sums, &mut find)?;
    Ok(entities)
}

fn check_entity<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    partition: PartitionId,
    (key, row): (&[u8], &[u8]),
    sums: &mut Sums,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    // The digest is the sum of the hashes in the rows. The check of each hash comes later.
    sums.digest = sums.digest.wrapping_add(layout::stored_hash(row));
    let Ok(id) = layout::parse_entity_key(key) else {
        find(format!("the key {key:02x?} names no entity"));
        return Ok(());
    };
    if id.partition() != partition {
        find(format!("{id} belongs to partition {}", id.partition()));
    }
    let stored = match layout::decode_entity(row) {
        Ok(stored) => stored,
        Err(error) => {
            find(format!("{id} cannot be read: {error}"));
            return Ok(());
        }
    };
    layout::count_in(&mut sums.sizes, &id, &stored);
    let hash = layout::entity_hash(&id, &stored.entity)?;
    if stored.hash != hash {
        find(format!("the cells of {id} do not match its hash"));
    }
    let recorded = state.partition(partition);
    for dot in stored.entity.dots() {
        sums.dots += 1;
        sums.unclaimed += u64::from(!recorded.vector.covers(dot));
        check_log(rows, partition, &id, dot, find)?;
    }
    for (field, cell) in stored.entity.cells() {
        if field.is_timed() {
            sums.latest = sums.latest.max(cell.rank.time());
        }
    }
    let deleted = GarbageKind::new(&id, &stored.entity);
    sums.remembered_bytes += deleted.map_or(0, GarbageKind::bytes);
    let indexes = [
        (
            Table::Garbage,
            deleted == Some(GarbageKind::Passing),
            &mut sums.garbage,
        ),
        (
            Table::Remembered,
            matches!(deleted, Some(GarbageKind::Remembered(_))),
            &mut sums.remembered,
        ),
        (
            Table::Conflicts,
            stored.entity.has_conflicts(),
            &mut sums.conflicts,
        ),
    ];
    for (table, belongs, count) in indexes {
        *count += u64::from(belongs);
        if rows.get(table, key)?.is_some() != belongs {
            let (name, not) = (table.name(), if belongs { "not " } else { "" });
            find(format!("{id} is {not}in the index {name}"));
        }
    }
    Ok(())
}

/// Checks the search index against all entities. Calls `find` for each entity with missing rows,
/// and once for rows that belong to no entity.
pub(crate) fn check_search<R: Rows + ?Sized>(
    rows: &R,
    find: &mut dyn FnMut(Finding),
    schema: &Schema,
) -> Result<(), StoreError> {
    let mut present: u64 = 0;
    let mut failed = None;
    rows.scan(Table::Entities, &[], false, &[], &mut |key, row| {
        // `check_partition` reports unreadable rows.
        let (Ok(id), Ok(stored)) = (layout::parse_entity_key(key), layout::decode_entity(row))
        else {
            return ControlFlow::Continue(());
        };
        let mut lacking = 0;
        for row in schema.index_rows(&id, &stored.entity) {
            match rows.get(Table::Search, &row) {
                Ok(Some(_)) => present += 1,
                Ok(None) => lacking += 1,
                Err(error) => failed = Some(error),
            }
        }
        if lacking > 0 {
            find(Finding {
                partition: Some(id.partition()),
                what: format!(
                    "{lacking} rows of {id} are not in the index {}",
                    Table::Search.name()
                ),
            });
        }
        if failed.is_some() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    if let Some(error) = failed {
        return Err(error);
    }
    let mut count: u64 = 0;
    rows.scan(Table::Search, &[], false, &[], &mut |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    if count > present {
        find(Finding {
            partition: None,
            what: format!(
                "{} rows of {} belong to no stored data",
                count - present,
                Table::Search.name()
            ),
        });
    }
    Ok(())
}

fn check_log<R: Rows + ?Sized>(
    rows: &R,
    partition: PartitionId,
    id: &EntityId,
    dot: Dot,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    let named = rows
        .get(Table::Log, &layout::log_key(partition, dot))?
        .map(|row| layout::parse_log_value(partition, &row));
    match named {
        Some(Ok(other)) if other == *id => {}
        Some(Ok(other)) => find(format!(
            "the log says that write {dot:?} of {id} belongs to {other}"
        )),
        Some(Err(error)) => find(format!(
            "the log's row of write {dot:?} of {id} cannot be read: {error}"
        )),
        None => find(format!("the log lacks write {dot:?} of {id}")),
    }
    Ok(())
}

/// Compares the sums with the state, and counts the rows of the indexes. The rows that must exist
/// were checked before, so any further row belongs to no stored data.
fn check_sums<R: Rows + ?Sized>(
    rows: &R,
    state: &State,
    partition: PartitionId,
    sums: &Sums,
    find: &mut dyn FnMut(String),
) -> Result<(), StoreError> {
    for (table, belong) in [
        (Table::Log, sums.dots),
        (Table::Garbage, sums.garbage),
        (Table::Remembered, sums.remembered),
        (Table::Conflicts, sums.conflicts),
    ] {
        let count = count(rows, table, partition)?;
        if count > belong {
            find(format!(
                "{} rows of {} belong to no stored data",
                count - belong,
                table.name()
            ));
        }
    }
    let mut wrong = 0;
    let mut sizes = sums.sizes.clone();
    let end = layout::partition_end(partition);
    rows.scan(
        Table::Sizes,
        &[partition.get()],
        false,
        &end,
        &mut |key, row| {
            let right = sizes.remove(key) == Some(layout::parse_size_value(row));
            wrong += usize::from(!right);
            ControlFlow::Continue(())
        },
    )?;
    if wrong + sizes.len() > 0 {
        find(format!(
            "{} rows of {} are missing or do not match the entities",
            wrong + sizes.len(),
            Table::Sizes.name()
        ));
    }
    let recorded = state.partition(partition);
    if recorded.digest != sums.digest {
        find("the digest is not the sum of the hashes of the entities".to_owned());
    }
    for (what, vector, hash) in [
        ("vector", &recorded.vector, recorded.vector_hash),
        (
            "GC frontier",
            &recorded.frontier.vector,
            recorded.frontier_hash,
        ),
    ] {
        if HashedVector::new(vector.clone()).hash() != hash {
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

fn count<R: Rows + ?Sized>(
    rows: &R,
    table: Table,
    partition: PartitionId,
) -> Result<u64, StoreError> {
    let mut count = 0;
    let end = layout::partition_end(partition);
    rows.scan(table, &[partition.get()], false, &end, &mut |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    Ok(count)
}

/// One page of a scrub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubPage {
    /// The entities whose cells do not match their hashes. They need a recount
    /// ([`Claim::Recount`](grapevine_model::Claim::Recount)).
    pub damaged: Vec<EntityId>,
    /// The start of the next page; `None` after the last one.
    pub next: Option<EntityId>,
}

/// Checks the hashes of the first `limit` entities of `partition` after `after`.
pub fn scrub<R: Rows + ?Sized>(
    rows: &R,
    partition: PartitionId,
    after: Option<&EntityId>,
    limit: usize,
) -> Result<ScrubPage, StoreError> {
    let from = after.map_or_else(
        || vec![partition.get()],
        |id| layout::entity_key(partition, id).to_vec(),
    );
    let end = layout::partition_end(partition);
    let (mut page, mut last, mut read) = (ScrubPage::default(), None, 0);
    if !rows.present().contains(partition) {
        return Ok(page);
    }
    let mut failed = None;
    rows.scan(Table::Entities, &from, true, &end, &mut |key, row| {
        if read >= limit {
            page.next = last.take();
            return ControlFlow::Break(());
        }
        let Ok(id) = layout::parse_entity_key(key) else {
            return ControlFlow::Continue(());
        };
        read += 1;
        let hash = match layout::decode_entity(row) {
            // A damaged entity has the hash 0 after its recount, and needs no second recount.
            _ if layout::stored_hash(row) == 0 => Ok(true),
            Ok(stored) => layout::entity_hash(&id, &stored.entity).map(|hash| hash == stored.hash),
            Err(_) => Ok(false),
        };
        match hash {
            Ok(true) => {}
            Ok(false) => page.damaged.push(id.clone()),
            Err(error) => {
                failed = Some(error);
                return ControlFlow::Break(());
            }
        }
        last = Some(id);
        ControlFlow::Continue(())
    })?;
    failed.map_or(Ok(page), Err)
}
