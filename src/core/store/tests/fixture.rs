//! Helpers for the tests of the store.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Bound, ControlFlow},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use grapevine_crdt::raw::{
    CausalContext, Cell, Entity, FieldCell, FieldKey, Rank, Timestamp, Value,
};
use grapevine_model::{Collection, EntityId, GarbageKind, PartitionId, map::has_conflicts};
use grapevine_util::clock::WallClock;

use super::hooks::STORE_HOOKS;
use crate::{
    Edit, MemoryRows, RowRange, Rows, STORE_FILES, Snapshot, State, Store, StoreError,
    StoreOptions, Table, WalEntry, WriteBatch, WriteError, WriteMode, entity_hash,
    files::{
        data::Data,
        disk::{Disk, FileSystem},
        memtable::Memtable,
        wal::Wal,
    },
    maintenance::alarm::Alarm,
    row_format,
    rows::Order,
    vector_term,
};

pub(super) type TestResult = Result<(), Box<dyn std::error::Error>>;

/// The longest wait for a condition.
const DEADLINE: Duration = Duration::from_secs(60);

/// A clock that does not move.
#[derive(Debug)]
pub(super) struct SetClock(AtomicU64);

impl SetClock {
    pub(super) fn at(unix_ms: u64) -> Arc<Self> {
        Arc::new(Self(AtomicU64::new(unix_ms)))
    }
}

impl WallClock for SetClock {
    fn unix_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) fn options(directory: &Path) -> StoreOptions {
    StoreOptions {
        cache_bytes: 8 * 1024 * 1024,
        idle_apply_bytes: 0,
        ..StoreOptions::new(directory, STORE_HOOKS)
    }
}

pub(super) fn open(options: StoreOptions) -> Result<Store, StoreError> {
    Store::open(options, SetClock::at(1_000_000))
}

/// Waits until `condition` is true.
pub(super) async fn until(mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < DEADLINE, "the deadline has passed");
        tokio::task::yield_now().await;
    }
}

pub(super) fn kv(key: &str) -> EntityId {
    EntityId::new(Collection::Kv, key).expect("a valid key")
}

/// Returns the cells that set a register to `value`.
pub(super) fn register(edit: &Edit<'_>, value: &[u8]) -> Vec<FieldCell> {
    vec![FieldCell {
        field: FieldKey::Register("value".into()),
        cell: Cell {
            rank: Rank::at(edit.time),
            dot: edit.dot,
            seen: CausalContext::default(),
            value: Value::Bytes(value.to_vec()),
        },
    }]
}

pub(super) async fn put(
    store: &Store,
    key: &str,
    value: &[u8],
) -> Result<Timestamp, WriteError<String>> {
    let value = value.to_vec();
    store
        .write(WriteMode::Queued, kv(key), move |edit| {
            Ok((register(&edit, &value), edit.time))
        })
        .await
}

pub(super) fn visible_value(entity: &Entity) -> Option<Vec<u8>> {
    entity
        .field(&FieldKey::Register("value".into()))
        .and_then(|field| field.winner().bytes())
        .map(<[u8]>::to_vec)
}

pub(super) fn get(snapshot: &Snapshot, key: &str) -> Option<Vec<u8>> {
    snapshot
        .entity(&kv(key))
        .expect("the row can be read")
        .as_ref()
        .and_then(visible_value)
}

pub(super) type Row = (Table, Vec<u8>, Vec<u8>);

/// Returns every row, in order.
pub(super) fn rows(from: &dyn Rows) -> Vec<Row> {
    Table::ALL
        .into_iter()
        .flat_map(|table| range(from, table, &[], false, &[]))
        .collect()
}

/// Returns the rows of a scan.
pub(super) fn range(
    rows: &dyn Rows,
    table: Table,
    from: &[u8],
    exclusive: bool,
    to: &[u8],
) -> Vec<Row> {
    let mut found = Vec::new();
    rows.scan(
        RowRange::new(table, from, exclusive, to),
        &mut |key, value| {
            found.push((table, key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        },
    )
    .expect("the rows are read");
    found
}

/// Applies one commit to rows in memory. Checks the new state, and that a replay of the commit
/// gives the same.
pub(super) fn apply_commit<T>(
    stored_rows: &mut MemoryRows,
    state: &mut State,
    take: impl FnOnce(&mut WriteBatch<'_>) -> Result<T, StoreError>,
) -> T {
    let mut write_batch = WriteBatch::new(stored_rows, state.clone(), STORE_HOOKS);
    let result = take(&mut write_batch).expect("rows in memory do not fail");
    assert_eq!(write_batch.clashes.len(), 0);
    if write_batch.is_empty() {
        return result;
    }
    let (commit, changes) = write_batch.finish(1);
    let logged = encoded(&commit);
    let read = WalEntry::decode(&logged).expect("the commit can be decoded");
    assert_eq!(encoded(&read), logged);
    let mut again = WriteBatch::new(stored_rows, state.clone(), STORE_HOOKS);
    again.replay(read).expect("the commit can be replayed");
    let (_, repeated) = again.finish(1);
    let mut replayed = stored_rows.clone();
    replayed.apply(repeated.rows);
    stored_rows.apply(changes.rows);
    *state = changes.state;
    assert_eq!(
        rows(&replayed),
        rows(stored_rows),
        "a replay gives the same"
    );
    assert_eq!(repeated.state, *state, "a replay gives the same state");
    check_state(stored_rows, state);
    result
}

/// Computes the state again from the rows and compares: digests, vector hashes, uncovered dots, the
/// root digest, and all indexes.
pub(super) fn check_state(stored_rows: &dyn Rows, state: &State) {
    let mut log = BTreeMap::new();
    let mut garbage = BTreeSet::new();
    let mut expected_garbage = BTreeSet::new();
    let mut conflicts = BTreeSet::new();
    let mut expected_conflicts = BTreeSet::new();
    let mut found_by = BTreeSet::new();
    let mut expected_found_by = BTreeSet::new();
    let mut remembered = BTreeMap::new();
    let mut expected_remembered = BTreeMap::new();
    let mut remembered_bytes = BTreeMap::<PartitionId, u64>::new();
    let mut dots = BTreeMap::new();
    let mut digests = BTreeMap::<PartitionId, u128>::new();
    let mut unclaimed = BTreeMap::<PartitionId, u64>::new();
    for (table, key, value) in rows(stored_rows) {
        let partition = PartitionId::new(key[0]);
        match table {
            Table::Entities => {
                let id = row_format::parse_entity_key(&key).expect("the key is valid");
                assert_eq!(id.partition(), partition);
                let stored = row_format::decode_entity(&value).expect("the row can be read");
                let hash = entity_hash(&id, &stored.entity).expect("the value can be encoded");
                assert_eq!(stored.hash, hash, "the hash in the row");
                let sum = digests.entry(partition).or_default();
                *sum = sum.wrapping_add(hash);
                assert!(!stored.entity.is_empty(), "a row without cells");
                match GarbageKind::new(&id, &stored.entity) {
                    Some(GarbageKind::Passing) => {
                        expected_garbage.insert(key.clone());
                    }
                    Some(GarbageKind::Remembered(bytes)) => {
                        expected_remembered.insert(key.clone(), row_format::bytes_value(bytes));
                        *remembered_bytes.entry(partition).or_default() += bytes;
                    }
                    None => {}
                }
                expected_found_by.extend(STORE_HOOKS.index_rows(&id, &stored.entity));
                if has_conflicts(&stored.entity) {
                    expected_conflicts.insert(key.clone());
                }
                for dot in stored.entity.dots() {
                    dots.insert(row_format::log_key(partition, dot), id.clone());
                    let covered = state.partition(partition).vector.covers(dot);
                    *unclaimed.entry(partition).or_default() += u64::from(!covered);
                }
            }
            Table::Log => {
                let id = row_format::parse_log_value(PartitionId::new(key[0]), &value)
                    .expect("the row can be read");
                log.insert(key, id);
            }
            Table::Garbage => {
                assert_eq!(value, row_format::index_value());
                garbage.insert(key);
            }
            Table::Remembered => {
                remembered.insert(key, Bytes::from(value));
            }
            Table::Conflicts => {
                assert_eq!(value, row_format::index_value());
                conflicts.insert(key);
            }
            // The history does not follow from the current entities, and `check_partition` compares
            // the sizes with them.
            Table::History | Table::HistoryTimes | Table::Sizes => {}
            Table::Search => {
                assert_eq!(value, row_format::index_value());
                found_by.insert(Bytes::from(key));
            }
        }
    }
    assert_eq!(
        log, dots,
        "the log has exactly the dots of the stored cells"
    );
    assert_eq!(garbage, expected_garbage, "the index of garbage");
    assert_eq!(
        remembered, expected_remembered,
        "the index of remembered deletions"
    );
    assert_eq!(conflicts, expected_conflicts, "the index of conflicts");
    assert_eq!(found_by, expected_found_by, "the search index");
    check_key_counts(stored_rows, state);
    for (id, partition) in state.partitions() {
        let digest = digests.remove(&id).unwrap_or_default();
        assert_eq!(partition.digest, digest, "digest of {id}");
        let open = unclaimed.remove(&id).unwrap_or_default();
        assert_eq!(partition.unclaimed, open, "unclaimed of {id}");
        let count = garbage.iter().filter(|key| key[0] == id.get()).count();
        assert_eq!(partition.garbage, count as u64, "garbage of {id}");
        let count = remembered.keys().filter(|key| key[0] == id.get()).count();
        assert_eq!(partition.remembered, count as u64, "remembered of {id}");
        let bytes = remembered_bytes.remove(&id).unwrap_or_default();
        assert_eq!(partition.remembered_bytes, bytes, "bytes of {id}");
    }
    check_vectors(state);
}

/// Checks the frontiers, the hashes of the vectors, and the root digest.
fn check_vectors(state: &State) {
    let mut computed = State::default();
    for (id, partition) in state.partitions() {
        let frontier = &partition.frontier.vector;
        assert!(partition.vector.includes(frontier), "frontier of {id}");
        let terms = partition.vector.iter();
        let sum = terms
            .map(|(replica, seq)| vector_term(replica, seq))
            .fold(0, u128::wrapping_add);
        assert_eq!(partition.vector_hash, sum, "vector hash of {id}");
        computed.set(id, (**partition).clone());
    }
    assert_eq!(computed.root(), state.root(), "root");
}

/// Opens the write-ahead log of a closed store.
pub(super) fn open_wal(directory: &Path) -> Result<Wal, Box<dyn std::error::Error>> {
    let file = FileSystem::default().open_wal(&directory.join("wal.log"))?;
    Ok(Wal::new(file, None)?)
}

/// Copies both files as they are at this moment, as a crash would leave them.
pub(super) fn copy_files(from: &Path, to: &Path) -> std::io::Result<()> {
    for name in STORE_FILES {
        std::fs::copy(from.join(name), to.join(name))?;
    }
    Ok(())
}

/// Opens `data.redb` alone, or creates it.
pub(super) fn open_data(directory: &Path) -> Result<Data, Box<dyn std::error::Error>> {
    let database = redb::Database::create(directory.join("data.redb"))?;
    let alarm = Arc::new(Alarm::new(|| ()));
    Ok(Data::new(database, uuid::Uuid::nil(), alarm, STORE_HOOKS)?)
}

/// Returns all rows of a table in `data.redb`.
pub(super) fn read_rows(data: &Data, table: Table) -> Result<StoredRows, StoreError> {
    let view = data.view()?;
    let all = (Bound::Unbounded, Bound::Unbounded);
    let mut range = view.range(table, all, Order::Ascending)?;
    let mut rows = StoredRows::new();
    while let Some(row) = range.next()? {
        rows.insert(row.key.to_vec(), row.value()?.into_owned());
    }
    Ok(rows)
}

/// Writes rows of a table to `data.redb`, and deletes those without a value.
pub(super) fn write_rows(
    data: &Data,
    table: Table,
    changes: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
) -> Result<(), StoreError> {
    let changes = changes.into_iter();
    let changes = changes.map(|(key, value)| {
        (
            (table, key),
            value.map(|bytes| crate::RowValue::Bytes(bytes.into())),
        )
    });
    let rows = Memtable::default();
    rows.put(changes.collect(), 1);
    let (mark, state) = data.load()?;
    data.apply(&rows, &state, &state, &mark)
}

pub(super) type StoredRows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Changes the rows of a table in the closed `data.redb`.
pub(super) fn change_rows(
    directory: &Path,
    table: Table,
    change: impl FnOnce(&mut StoredRows),
) -> TestResult {
    let data = open_data(directory)?;
    let mut rows = read_rows(&data, table)?;
    let deleted: Vec<_> = rows.keys().map(|key| (key.clone(), None)).collect();
    change(&mut rows);
    write_rows(&data, table, deleted)?;
    let rows = rows.into_iter().map(|(key, value)| (key, Some(value)));
    Ok(write_rows(&data, table, rows)?)
}

fn check_key_counts(stored_rows: &dyn Rows, state: &State) {
    for (id, partition) in state.partitions() {
        let keys = crate::kernel::count_keys(stored_rows, id).expect("the rows are read");
        assert_eq!(partition.keys, keys, "keys of {id}");
    }
}

/// Returns the content of the record of `commit`.
pub(super) fn encoded(commit: &WalEntry) -> Vec<u8> {
    let mut record = Vec::new();
    commit
        .encode_into(&mut record)
        .expect("the commit can be encoded");
    record
}
