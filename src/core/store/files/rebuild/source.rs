//! The file that a rebuild reads: its intact data, and the entities that it has lost.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, Entity};
use grapevine_model::{
    DamagedEntities, EntityId, HashedVector, PartitionId, PartitionState, Presence,
};
use redb::{Database, ReadableDatabase};

use super::reader::{Row, SourceTable, TableReader};
use crate::{
    State, StoreError, Table,
    files::data::state_table::{IDENTITY, Mark, STATE_TABLES, StateRows, StoredIdentity},
    integrity::catch_corruption,
    row_format,
};

/// A part of a partition.
pub(super) enum Item {
    /// An intact entity.
    Entity(EntityId, Entity),
    /// The rows of the history.
    History(Vec<Row>),
    /// The entities that are lost.
    Lost(DamagedEntities),
    /// Entities may be lost, and the log does not tell which.
    UnknownLoss,
}

type Visit<'a> = dyn FnMut(PartitionId, Item) -> Result<(), StoreError> + 'a;

/// The dots of each entity of a partition, in order.
type LoggedDots = BTreeMap<EntityId, Vec<Dot>>;

/// The content of the table of state: the identity, the renewed id, the mark, and the state there.
type StoredState = (StoredIdentity, Option<[u8; 16]>, Mark, State);

/// The old file.
pub(super) struct Source {
    pub(super) identity: StoredIdentity,
    pub(super) renewed_id: Option<[u8; 16]>,
    pub(super) mark: Mark,
    pub(super) state: State,
    entities: SourceTable,
    log: SourceTable,
    history: SourceTable,
}

impl Source {
    pub(super) fn open(database: &Database) -> Result<Self, StoreError> {
        let transaction = database.begin_read()?;
        let read_copy = |table| {
            catch_corruption(|| {
                decode_state(&StateRows::read(&transaction.open_table(table)?, &[])?)
            })
        };
        let (identity, renewed_id, mark, state) =
            read_copy(STATE_TABLES[0]).or_else(|_| read_copy(STATE_TABLES[1]))?;
        let open = |table| SourceTable::open(&transaction, table);
        Ok(Self {
            identity,
            renewed_id,
            mark,
            state,
            entities: open(Table::Entities)?,
            log: open(Table::Log)?,
            history: open(Table::History)?,
        })
    }

    /// Calls `visit` for the items of all partitions, in order.
    pub(super) fn read(&self, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        let mut entities = TableReader::new(&self.entities)?;
        let mut log = TableReader::new(&self.log)?;
        let mut history = TableReader::new(&self.history)?;
        for partition in PartitionId::all() {
            let state = self.state.partition(partition);
            // The rows that are left of a released partition need no copy.
            let mut visit = |item| {
                if state.presence == Presence::Deleting {
                    Ok(())
                } else {
                    visit(partition, item)
                }
            };
            let logged = read_log(&mut log, partition)?;
            read_entities(&mut entities, partition, state, logged, &mut visit)?;
            visit(Item::History(read_history(&mut history, partition)?))?;
        }
        Ok(())
    }
}

/// Describes what a rebuild of `database` would lose. Returns the number of intact entities.
pub(crate) fn find_damage(
    database: &Database,
    find: &mut dyn FnMut(PartitionId, String),
) -> Result<u64, StoreError> {
    let mut entities = 0;
    Source::open(database)?.read(&mut |partition, item| {
        match item {
            Item::Entity(..) => entities += 1,
            Item::History(_) => {}
            Item::Lost(lost) => lost
                .keys()
                .for_each(|id| find(partition, format!("{id} is damaged"))),
            Item::UnknownLoss => find(partition, "unknown entities may be damaged".to_owned()),
        }
        Ok(())
    })?;
    Ok(entities)
}

/// Decodes the state. The hashes of its vectors show if a row is missing.
fn decode_state(rows: &StateRows) -> Result<StoredState, StoreError> {
    let (mark, state) = rows.decode()?;
    for (id, partition) in state.partitions() {
        for stored in [partition.hashed(), partition.hashed_frontier()] {
            if HashedVector::new(stored.vector().clone()).hash() != stored.hash() {
                return Err(StoreError::Corrupted(format!(
                    "a vector of partition {id} has a wrong hash"
                )));
            }
        }
    }
    Ok((rows.meta(IDENTITY)?, rows.renewed_id()?, mark, state))
}

/// Reads the log of a partition; `None` if a part of it is damaged.
fn read_log(
    log: &mut TableReader<'_>,
    partition: PartitionId,
) -> Result<Option<LoggedDots>, StoreError> {
    let mut logged = LoggedDots::new();
    let mut is_readable = true;
    while let Some((key, value)) = log.next_in(partition)? {
        match (
            row_format::parse_log_key(&key),
            row_format::parse_log_value(partition, &value),
        ) {
            (Ok(dot), Ok(id)) => logged.entry(id).or_default().push(dot),
            (Err(_), _) | (_, Err(_)) => is_readable = false,
        }
    }
    Ok((is_readable && log.is_complete(partition)).then_some(logged))
}

/// Visits the intact entities of a partition, and then its losses.
fn read_entities(
    entities: &mut TableReader<'_>,
    partition: PartitionId,
    state: &PartitionState,
    logged: Option<LoggedDots>,
    visit: &mut dyn FnMut(Item) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let has_log = logged.is_some();
    let mut missing = logged.unwrap_or_default();
    let mut digest = 0_u128;
    while let Some((key, row)) = entities.next_in(partition)? {
        let id = row_format::parse_entity_key(&key)?;
        let stored = row_format::decode_entity(&row)?;
        let dots = stored.entity.dots();
        // A damaged pointer can lead to an earlier version of a row, whose checksum is right.
        let mut logged = missing.get(&id).into_iter().flatten();
        if logged.all(|dot| dots.binary_search(dot).is_ok()) {
            missing.remove(&id);
            let terms = dots.iter().map(|dot| state.unclaimed_term(*dot));
            digest = terms.fold(digest.wrapping_add(stored.hash), u128::wrapping_add);
            visit(Item::Entity(id, stored.entity))?;
        }
    }
    if missing.is_empty() {
        // The digest leaves out deleted entities.
        let has_all_deleted = has_log || entities.is_complete(partition) || state.vector.is_empty();
        let is_complete = digest == state.summary().digest && has_all_deleted;
        return if is_complete {
            Ok(())
        } else {
            visit(Item::UnknownLoss)
        };
    }
    let lost = missing
        .into_iter()
        .map(|(id, dots)| (id, dots.into_iter().collect()));
    visit(Item::Lost(lost.collect()))
}

/// Reads the history of a partition. If a part is damaged, it returns nothing: an undo would take
/// an earlier change for the last one.
fn read_history(
    history: &mut TableReader<'_>,
    partition: PartitionId,
) -> Result<Vec<Row>, StoreError> {
    let mut rows = Vec::new();
    while let Some(row) = history.next_in(partition)? {
        rows.push(row);
    }
    if !history.is_complete(partition) && !rows.is_empty() {
        tracing::warn!(%partition, "the history of the partition is damaged, and is left out");
        rows.clear();
    }
    Ok(rows)
}
