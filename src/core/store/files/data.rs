//! `data.redb`: all rows up to one group number, the *mark*, in tables that are sorted by key.
//!
//! Invariant: one transaction writes the rows, vectors, digests, clock and mark of a flush. So the
//! mark always fits the rows.

use std::{collections::BTreeSet, ops::Bound, path::Path, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{KeyCounts, Layout, PartitionId, Presence, Schema, StoredLayout};
use grapevine_util::codec;
use redb::{
    AccessGuard, Database, ReadableDatabase, ReadableTable, TableDefinition, TableHandle,
    WriteTransaction,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::{
    blocks::{REPLICAS_NAME, Replicas},
    data_view::DataView,
    entity_cache::EntityCache,
    log_deletions::LOG_DELETIONS,
    log_writer::LogWriter,
    long_values::{LONG_VALUES, LongValues},
    memtable::Generation,
    pack_key::PackKey,
    packs::Merger,
};
use crate::{
    PartitionState, State, StoreError, Table, layout,
    maintenance::alarm::{Alarm, FileNumber},
    rows::Order,
};

type Bytewise = TableDefinition<'static, PackKey, &'static [u8]>;
type OpenForWrite<'a> = redb::Table<'a, PackKey, &'static [u8]>;

const VECTORS: Bytewise = TableDefinition::new(VECTORS_NAME);
const SETTLED: Bytewise = TableDefinition::new(SETTLED_NAME);
const PARTITIONS: Bytewise = TableDefinition::new(PARTITIONS_NAME);
const FRONTIERS: Bytewise = TableDefinition::new(FRONTIERS_NAME);
const REPLICAS: Bytewise = TableDefinition::new(REPLICAS_NAME);
const META: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new(META_NAME);
/// The tables of the vectors, digests and GC frontiers.
const STATE_TABLES: [Bytewise; 5] = [VECTORS, SETTLED, PARTITIONS, FRONTIERS, REPLICAS];
/// The least and the greatest replica id, as bounds of a range.
const LEAST: ReplicaId = ReplicaId::from_bytes([0; 16]);
const GREATEST: ReplicaId = ReplicaId::from_bytes([0xFF; 16]);
const IDENTITY: &str = "identity";
const MARK: &str = "mark";
/// The version of the search index. The row is missing while the index is being built.
const SEARCH: &str = "search";
/// The number of index rows that one transaction writes.
const SEARCH_BATCH_ROWS: usize = 64_000;
const FORMAT: u8 = 1;

/// The position of `data.redb` in the sequence of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The last group whose rows the file holds; 0 before the first.
    pub(crate) number: u64,
    /// The chain of the write-ahead log after that group.
    pub(crate) chain: u128,
    /// The high-water mark of the clock after that group.
    pub(crate) clock: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct StoredIdentity {
    store_id: [u8; 16],
    boots: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredPartition {
    vector_hash: u128,
    frontier_hash: u128,
    digest: u128,
    unclaimed: u64,
    steps: u64,
    garbage: u64,
    remembered: u64,
    remembered_bytes: u64,
    keys: KeyCounts,
    presence: Presence,
}

/// The open file.
#[derive(Debug)]
pub(crate) struct Data {
    database: Database,
    alarm: Arc<Alarm>,
    number: FileNumber,
    schema: &'static Schema,
}

impl Data {
    /// Uses an open database. In a new one it creates the tables and stores `new_store_id`. Readers
    /// raise `alarm` if the file fails.
    pub(crate) fn new(
        database: Database,
        new_store_id: Uuid,
        alarm: Arc<Alarm>,
        schema: &'static Schema,
    ) -> Result<Self, StoreError> {
        let number = alarm.next_file();
        let data = Self {
            database,
            alarm,
            number,
            schema,
        };
        let transaction = data.begin()?;
        let tables = Table::ALL.map(definition);
        let tables = [&tables[..], &STATE_TABLES, &[LONG_VALUES, LOG_DELETIONS]].concat();
        for table in transaction.list_tables()? {
            if table.name() != META_NAME && tables.iter().all(|it| it.name() != table.name()) {
                return Err(StoreError::UnknownTable {
                    file: "data.redb",
                    table: table.name().to_owned(),
                });
            }
        }
        let is_new = transaction.open_table(META)?.get(IDENTITY)?.is_none();
        if is_new {
            for table in tables {
                transaction.open_table(table)?;
            }
            let identity = StoredIdentity {
                store_id: *new_store_id.as_bytes(),
                boots: 0,
            };
            let mark = Mark {
                number: 0,
                chain: new_store_id.as_u128(),
                clock: Timestamp::ZERO,
            };
            put_meta(&transaction, IDENTITY, &identity)?;
            put_meta(&transaction, MARK, &mark)?;
            put_meta(&transaction, SEARCH, &schema.index_version())?;
            transaction.commit()?;
        } else {
            transaction.abort()?;
        }
        Ok(data)
    }

    /// Returns the store id.
    pub(crate) fn store_id(&self) -> Result<Uuid, StoreError> {
        let identity: StoredIdentity = self.meta(IDENTITY)?;
        Ok(Uuid::from_bytes(identity.store_id))
    }

    /// Adds one to the number of starts, durably, and returns it.
    pub(crate) fn count_boot(&self) -> Result<u64, StoreError> {
        let mut identity: StoredIdentity = self.meta(IDENTITY)?;
        identity.boots += 1;
        let transaction = self.begin()?;
        put_meta(&transaction, IDENTITY, &identity)?;
        transaction.commit()?;
        Ok(identity.boots)
    }

    /// Writes the mark again, durably. If the last commit failed, reads may show a mark that the
    /// disk does not have, and the write-ahead log must not be trimmed up to it. The rows are safe:
    /// with quick repair, a commit syncs them before the page that refers to them.
    pub(crate) fn settle(&self) -> Result<(), StoreError> {
        let mark: Mark = self.meta(MARK)?;
        let transaction = self.begin()?;
        put_meta(&transaction, MARK, &mark)?;
        Ok(transaction.commit()?)
    }

    /// Returns true if the search index exists in the format of this version.
    pub(crate) fn has_current_search(&self) -> Result<bool, StoreError> {
        let transaction = self.database.begin_read()?;
        let meta = transaction.open_table(META)?;
        let row = meta.get(SEARCH)?;
        let found: Option<Vec<u8>> = row.map(|row| decode(META_NAME, row.value())).transpose()?;
        Ok(found == Some(self.schema.index_version()))
    }

    /// Builds the search index from the entities, unless a current one exists. It uses many
    /// transactions to limit the memory. After an interruption, the next start builds the index
    /// from the beginning.
    pub(crate) fn build_search_index(&self) -> Result<(), StoreError> {
        if self.has_current_search()? {
            return Ok(());
        }
        tracing::info!("building the search index");
        let transaction = self.begin()?;
        transaction.delete_table(definition(Table::Search))?;
        transaction.open_table(definition(Table::Search))?;
        transaction.open_table(META)?.remove(SEARCH)?;
        transaction.commit()?;
        let view = self.view()?;
        let all = (Bound::Unbounded, Bound::Unbounded);
        let mut rows = view.range(Table::Entities, all, Order::Ascending)?;
        let mut batch = BTreeSet::new();
        let mut entities_read: u64 = 0;
        while let Some(row) = rows.next()? {
            // An unreadable entity cannot be found until it is repaired.
            let Ok(id) = layout::parse_entity_key(row.key) else {
                continue;
            };
            if !self.schema.is_indexed(&id) {
                continue;
            }
            if let Ok(stored) = layout::decode_entity(&row.value()?) {
                batch.extend(self.schema.index_rows(&id, &stored.entity));
                entities_read += 1;
            }
            if batch.len() >= SEARCH_BATCH_ROWS {
                self.put_search(&core::mem::take(&mut batch), false)?;
                tracing::info!(entities_read, "building the search index");
            }
        }
        self.put_search(&batch, true)?;
        tracing::info!(entities_read, "built the search index");
        Ok(())
    }

    fn put_search(&self, rows: &BTreeSet<Bytes>, is_complete: bool) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        put_rows(&transaction, Table::Search, |packs| {
            let value = layout::index_value();
            rows.iter()
                .try_for_each(|key| Ok(packs.put(key, Some(&value))?))
        })?;
        if is_complete {
            put_meta(&transaction, SEARCH, &self.schema.index_version())?;
        }
        Ok(transaction.commit()?)
    }

    /// Reads the mark and the state at the mark.
    pub(crate) fn load(&self) -> Result<(Mark, State), StoreError> {
        let mark: Mark = self.meta(MARK)?;
        let transaction = self.database.begin_read()?;
        let mut partitions = vec![PartitionState::default(); grapevine_model::PARTITIONS];
        let table = transaction.open_table(REPLICAS)?;
        let replicas = Replicas::read(&table)?;
        for row in transaction.open_table(PARTITIONS)?.iter()? {
            let (key, value) = row?;
            let partition = parse_partition_key(PARTITIONS_NAME, key.value())?;
            let stored: StoredPartition = decode(PARTITIONS_NAME, value.value())?;
            let state = &mut partitions[partition.index()];
            // The hashes are not computed again: that would make a start slower with every
            // incarnation. `verify` checks them.
            state.vector_hash = stored.vector_hash;
            state.frontier_hash = stored.frontier_hash;
            state.digest = stored.digest;
            state.unclaimed = stored.unclaimed;
            state.steps = stored.steps;
            state.garbage = stored.garbage;
            state.remembered = stored.remembered;
            state.remembered_bytes = stored.remembered_bytes;
            state.keys = stored.keys;
            state.presence = stored.presence;
        }
        for row in transaction.open_table(FRONTIERS)?.iter()? {
            let (key, value) = row?;
            let partition = parse_partition_key(FRONTIERS_NAME, key.value())?;
            partitions[partition.index()].frontier =
                Arc::new(replicas.decode_frontier(FRONTIERS_NAME, value.value())?);
        }
        for row in transaction.open_table(SETTLED)?.iter()? {
            let (key, value) = row?;
            let partition = parse_partition_key(SETTLED_NAME, key.value())?;
            partitions[partition.index()].vector =
                replicas.decode_vector(SETTLED_NAME, value.value())?;
        }
        for row in transaction.open_table(VECTORS)?.iter()? {
            let (key, value) = row?;
            let (partition, replica) = parse_vector_key(key.value())?;
            let seq: u64 = decode(VECTORS_NAME, value.value())?;
            let vector = &mut partitions[partition.index()].vector;
            vector.advance(replica, Seq::new(seq));
        }
        partitions[PartitionId::member_list().index()].layout = self.layout()?;
        let mut state = State::default();
        for (partition, partition_state) in PartitionId::all().zip(partitions) {
            state.set(partition, partition_state);
        }
        state.observe(mark.clock);
        Ok((mark, state))
    }

    /// Reads the layout. A damaged one is missing until a peer repairs it.
    fn layout(&self) -> Result<Option<Arc<StoredLayout>>, StoreError> {
        let id = Layout::entity_id();
        let key = layout::entity_key(id.partition(), &id);
        let Some(row) = self.view()?.get(Table::Entities, &key)? else {
            return Ok(None);
        };
        let stored = layout::decode_sound(&id, &row)?;
        Ok(stored.and_then(|stored| StoredLayout::from_entity(&stored.entity)))
    }

    /// Writes `rows`, the difference between the states `before` and `after`, and `mark`, in one
    /// durable transaction.
    pub(crate) fn apply(
        &self,
        rows: &Generation,
        before: &State,
        after: &State,
        mark: &Mark,
    ) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        let view = self.view()?;
        for table in Table::ALL {
            put_rows(&transaction, table, |packs| {
                if table != Table::Log {
                    return rows.newest(table, |key, value| Ok(packs.put(key, value)?));
                }
                let chunks = transaction.open_table(LOG_DELETIONS)?;
                let mut log = LogWriter::new(packs, chunks, &view);
                rows.newest(table, |key, value| log.put(key, value))?;
                log.finish()
            })?;
        }
        // An open view would keep the old pages in use.
        drop(view);
        put_state(&transaction, before, after)?;
        put_meta(&transaction, MARK, mark)?;
        Ok(transaction.commit()?)
    }

    /// Returns a view of the current rows. Readers get theirs from a snapshot.
    pub(crate) fn view(&self) -> Result<Arc<DataView>, StoreError> {
        let transaction = self.database.begin_read()?;
        let open_table = |table| transaction.open_table(table);
        let tables = Table::ALL
            .into_iter()
            .map(|table| open_table(definition(table)));
        Ok(Arc::new(DataView {
            tables: tables.collect::<Result<_, _>>()?,
            long_values: open_table(LONG_VALUES)?,
            log_deletions: open_table(LOG_DELETIONS)?,
            alarm: self.alarm.clone(),
            number: self.number,
            entity_cache: EntityCache::default(),
            has_entities: PartitionId::all().map(|_| Default::default()).collect(),
        }))
    }

    /// Compacts the file. Nobody may read it at the same time.
    pub(crate) fn compact(&mut self) -> Result<(), StoreError> {
        self.database.compact()?;
        Ok(())
    }

    /// Returns the free share of the file in percent.
    pub(crate) fn free_percent(&self, path: &Path) -> Result<u64, StoreError> {
        let transaction = self.begin()?;
        let stats = transaction.stats()?;
        transaction.abort()?;
        let used = stats.allocated_pages() * stats.page_size() as u64;
        let size = std::fs::metadata(path).map_or(0, |file| file.len());
        Ok(size.saturating_sub(used) * 100 / size.max(1))
    }

    /// Returns true if the file can still be written to. After an error, redb refuses writes until
    /// the file is reopened.
    pub(crate) fn is_good(&self) -> bool {
        self.begin().is_ok_and(|it| it.abort().is_ok())
    }

    /// Begins a durable write transaction. It also saves the state of the allocator, so that
    /// opening the file after a crash does not read all of it.
    fn begin(&self) -> Result<WriteTransaction, StoreError> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_quick_repair(true);
        Ok(transaction)
    }

    fn meta<T: DeserializeOwned>(&self, key: &str) -> Result<T, StoreError> {
        let transaction = self.database.begin_read()?;
        let meta = transaction.open_table(META)?;
        let row = meta.get(key)?;
        let bytes = row.as_ref().map(AccessGuard::value).unwrap_or_default();
        decode(META_NAME, bytes)
    }
}

const META_NAME: &str = "meta_v1";
const PARTITIONS_NAME: &str = "partitions_v4";
const FRONTIERS_NAME: &str = "frontiers_v1";
const VECTORS_NAME: &str = "vectors_v1";
const SETTLED_NAME: &str = "settled_v1";

const fn definition(table: Table) -> Bytewise {
    TableDefinition::new(table.name())
}

fn decode<T: DeserializeOwned>(table: &'static str, bytes: &[u8]) -> Result<T, StoreError> {
    codec::decode_versioned(FORMAT, bytes).map_err(|source| StoreError::Row { table, source })
}

/// Changes rows of a table. `change` passes them to the merger in the order of their keys.
fn put_rows<'txn>(
    transaction: &'txn WriteTransaction,
    table: Table,
    change: impl FnOnce(&mut Merger<'_, 'txn>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let open = |table| transaction.open_table(table);
    let (mut rows, mut pieces) = (open(definition(table))?, open(LONG_VALUES)?);
    let pieces = &mut pieces;
    let mut merger = Merger::new(&mut rows, LongValues { pieces, table });
    change(&mut merger)?;
    Ok(merger.finish()?)
}

fn put_meta<T: Serialize>(
    transaction: &WriteTransaction,
    key: &str,
    value: &T,
) -> Result<(), StoreError> {
    let mut meta = transaction.open_table(META)?;
    let bytes = codec::encode_versioned(FORMAT, value)?;
    meta.insert(key, bytes.as_slice())?;
    Ok(())
}

/// Writes the partitions that differ. Equal partitions share their memory, so a comparison of
/// pointers finds them.
fn put_state(
    transaction: &WriteTransaction,
    before: &State,
    after: &State,
) -> Result<(), StoreError> {
    let mut partitions = transaction.open_table(PARTITIONS)?;
    let mut vectors = transaction.open_table(VECTORS)?;
    let mut settled = transaction.open_table(SETTLED)?;
    let mut frontiers = transaction.open_table(FRONTIERS)?;
    let mut replicas = transaction.open_table(REPLICAS)?;
    let mut numbers = None;
    for (id, state) in after.partitions() {
        let old = before.partition(id);
        if Arc::ptr_eq(old, state) {
            continue;
        }
        let stored = StoredPartition {
            vector_hash: state.vector_hash,
            frontier_hash: state.frontier_hash,
            digest: state.digest,
            unclaimed: state.unclaimed,
            steps: state.steps,
            garbage: state.garbage,
            remembered: state.remembered,
            remembered_bytes: state.remembered_bytes,
            keys: state.keys,
            presence: state.presence,
        };
        let bytes = codec::encode_versioned(FORMAT, &stored)?;
        partitions.insert([id.get()].as_slice(), bytes.as_slice())?;
        if old.frontier != state.frontier {
            let bytes = numbers_in(&mut numbers, &replicas)?.encode_frontier(&state.frontier)?;
            frontiers.insert([id.get()].as_slice(), bytes.as_slice())?;
        }
        if !state.vector.shares_settled(&old.vector) {
            let block = state.vector.settled();
            let bytes = numbers_in(&mut numbers, &replicas)?.encode_vector(&block)?;
            settled.insert([id.get()].as_slice(), bytes.as_slice())?;
        }
        put_recent(&mut vectors, id, &old.vector, &state.vector)?;
    }
    if let Some(numbers) = &numbers {
        numbers.write(&mut replicas)?;
    }
    Ok(())
}

/// Returns the numbers of the replicas, and reads them at the first call: few flushes write a long
/// vector.
fn numbers_in<'a>(
    numbers: &'a mut Option<Replicas>,
    table: &OpenForWrite<'_>,
) -> Result<&'a mut Replicas, StoreError> {
    if numbers.is_none() {
        *numbers = Some(Replicas::read(table)?);
    }
    Ok(numbers.get_or_insert_default())
}

/// Writes the recent part of a vector, one row for each replica. The rows are deleted when the
/// entries move into the settled block, which is written whenever it changes. Block and rows
/// together are the vector.
fn put_recent(
    vectors: &mut OpenForWrite<'_>,
    id: PartitionId,
    before: &VersionVector,
    after: &VersionVector,
) -> Result<(), StoreError> {
    let block = after.settled();
    // A release lowers the vector.
    let is_new = !after.shares_settled(before) || !after.includes(before);
    if is_new {
        let (from, to) = (vector_key(id, LEAST), vector_key(id, GREATEST));
        vectors.retain_in(from.as_slice()..=to.as_slice(), |_, _| false)?;
    }
    for (replica, seq) in after.raised_above(if is_new { &block } else { before }) {
        let bytes = codec::encode_versioned(FORMAT, &seq.get())?;
        vectors.insert(vector_key(id, replica).as_slice(), bytes.as_slice())?;
    }
    Ok(())
}

fn vector_key(partition: PartitionId, replica: ReplicaId) -> [u8; 17] {
    let mut key = [0; 17];
    key[0] = partition.get();
    key[1..].copy_from_slice(replica.as_bytes());
    key
}

fn parse_partition_key(table: &'static str, key: &[u8]) -> Result<PartitionId, StoreError> {
    match key {
        [partition] => Ok(PartitionId::new(*partition)),
        _ => Err(StoreError::Key(table)),
    }
}

fn parse_vector_key(key: &[u8]) -> Result<(PartitionId, ReplicaId), StoreError> {
    let malformed = || StoreError::Key(VECTORS_NAME);
    let (partition, replica) = key.split_first().ok_or_else(malformed)?;
    let replica = replica.try_into().map_err(|_| malformed())?;
    Ok((PartitionId::new(*partition), ReplicaId::from_bytes(replica)))
}
