//! Operations on a closed store: check it, salvage it, compact its files, repair its clock.
//!
//! They lock the files as a node does. So they fail while a node runs, and no node can start while
//! they run.

use std::{ops::ControlFlow, path::Path, sync::Arc};

use grapevine_crdt::raw::{HybridClock, Rank, ReplicaId, Timestamp};
use grapevine_model::{
    CellRewrite, Claim, Op, PartitionId, PartitionState, Rejoin, RewriteKind, StoreHooks,
};
use uuid::Uuid;

use super::alarm::Alarm;
use super::confirmed_clock::CONFIRMED_TIME_FILE;
use crate::{
    Finding, RowValue, Rows, Snapshot, State, StoreError, StoreOptions, Table, WriteBatch,
    check_partition, check_search,
    files::{
        data::{Data, Mark},
        disk::{FileSystem, ReadOnlyDisk, WAL},
        memtable::Memtable,
        opener::{
            Files, Opener, ReplayedState, STORE_FILES, check_same_store, close_damaged, is_intact,
        },
        rebuild::{Losses, find_damage},
        wal::Wal,
    },
    integrity::catch_corruption,
    row_format,
    rows::try_scan,
};

/// The size of both files together, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionStats {
    /// Before the compaction.
    pub before: u64,
    /// After the compaction.
    pub after: u64,
}

/// The result of a clock repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockRepair {
    /// The number of entities that were rewritten.
    pub entities: u64,
    /// The clock's high-water mark before.
    pub clock_before: Timestamp,
    /// The clock's high-water mark after.
    pub clock_after: Timestamp,
}

fn opener(directory: &Path, hooks: &'static StoreHooks) -> Result<Opener, StoreError> {
    let opener = Opener {
        options: StoreOptions {
            cache_bytes: 64 * 1024 * 1024,
            ..StoreOptions::new(directory, hooks)
        },
        disk: Box::<FileSystem>::default(),
        alarm: Arc::new(Alarm::new(|| ())),
    };
    opener.check_format()?;
    opener.require_files()?;
    Ok(opener)
}

fn view(data: &Data, state: State, mark: Mark) -> Result<Snapshot, StoreError> {
    Ok(Snapshot::from_file(data.view()?, state, mark.number))
}

/// Checks a closed store, and changes no byte of it. It replays the write-ahead log in memory. Then
/// it checks every row against the other rows and against the vectors, digests and counts. Calls
/// `find` for each error, and `progress` with the next partition. Returns the number of entities
/// that it read.
pub fn verify(
    directory: &Path,
    find: &mut dyn FnMut(Finding),
    progress: &mut dyn FnMut(PartitionId),
    hooks: &'static StoreHooks,
) -> Result<u64, StoreError> {
    let opener = Opener {
        disk: Box::<ReadOnlyDisk>::default(),
        ..opener(directory, hooks)?
    };
    let wal = opener.open_wal(None)?;
    let mut database = opener.open_database_for(&wal)?;
    if is_intact(&mut database)? {
        let mut data = opener.use_data(database, wal.store_id())?;
        data.is_read_only = true;
        let mut files = Files { wal, data };
        match check_files(&opener, &mut files, find, progress) {
            Err(StoreError::Corrupted(what)) => find(Finding::new(None, what)),
            result => return result,
        }
        database = files.data.database;
    } else {
        find(Finding::new(
            None,
            "a page of data.redb has a wrong checksum".to_owned(),
        ));
    }
    let entities = report_damage(&database, find);
    close_damaged(database);
    entities
}

/// Calls `find` for what a rebuild would lose. Returns the number of intact entities.
fn report_damage(
    database: &redb::Database,
    find: &mut dyn FnMut(Finding),
) -> Result<u64, StoreError> {
    let mut find = |partition, what| find(Finding::new(Some(partition), what));
    catch_corruption(|| find_damage(database, &mut find)).map_err(StoreError::into_unrepairable)
}

fn check_files(
    opener: &Opener,
    files: &mut Files,
    find: &mut dyn FnMut(Finding),
    progress: &mut dyn FnMut(PartitionId),
) -> Result<u64, StoreError> {
    check_same_store(files.wal.store_id(), &files.data)?;
    let snapshot = match opener.replay(files) {
        Ok(replayed) => replayed.live.snapshot(),
        Err(error) => {
            // If `data.redb` is the cause, this fails too, or its check shows why.
            let (mark, state) = files.data.load()?;
            let what = format!("the write-ahead log cannot be replayed: {error}");
            find(Finding::new(None, what));
            Arc::new(view(&files.data, state, mark)?)
        }
    };
    for id in snapshot.state().damaged() {
        find(Finding::new(
            Some(id.partition()),
            format!("{id} is damaged"),
        ));
    }
    snapshot.data.check_state()?;
    for table in Table::ALL {
        snapshot.scan(table.full_range(), &mut |_, _| ControlFlow::Continue(()))?;
    }
    let mut entities = 0;
    for partition in PartitionId::all() {
        progress(partition);
        entities += check_partition(&*snapshot, snapshot.state(), partition, find)?;
    }
    // The next start rebuilds an index of another version.
    if files.data.has_current_search()? {
        check_search(&*snapshot, find, opener.options.hooks)?;
    }
    Ok(entities)
}

/// Makes a damaged store usable without a copy from a peer. It keeps all that is intact, gives up
/// the rest, and calls `lose` for each loss.
pub fn salvage(
    directory: &Path,
    lose: &mut dyn FnMut(Finding),
    hooks: &'static StoreHooks,
) -> Result<(), StoreError> {
    let opener = opener(directory, hooks)?;
    // The open log locks the directory while `data.redb` is replaced.
    let mut wal = match opener.open_wal(None) {
        Err(StoreError::WalHeader) => None,
        wal => Some(wal?),
    };
    let database = opener.open_database()?;
    wal.as_mut().map_or(Ok(()), Wal::raise_format)?;
    let rebuilt = opener.rebuild().run(&database, Losses::Any);
    close_damaged(database);
    for partition in rebuilt?.iter() {
        lose(Finding::new(
            Some(partition),
            "unknown entities may be lost".to_owned(),
        ));
    }
    let lacks_header = wal.is_none();
    if lacks_header {
        let store_id = opener
            .use_data(opener.open_database()?, Uuid::nil())?
            .store_id()?;
        let file = opener.disk.open_wal(&directory.join(WAL));
        file.and_then(|file| Wal::restore_header(&*file, store_id))
            .map_err(StoreError::storage)?;
    }
    drop(wal);
    let mut files = opener.open()?;
    // If the damage reaches the first record, the marker is lost, and no record can be found.
    if lacks_header && !files.wal.has_intact_record()? {
        let what = "the newest writes may be lost, because no record of wal.log can be read";
        lose(Finding::new(None, what.to_owned()));
    }
    let ReplayedState { live, base } = match opener.replay(&mut files) {
        Err(StoreError::WalGap { expected, .. }) => {
            let what = format!("the newest writes are lost, from commit {expected} of wal.log on");
            lose(Finding::new(None, what));
            files.wal.erase_from(expected)?;
            opener.replay(&mut files)?
        }
        replayed => replayed?,
    };
    let snapshot = live.snapshot();
    let mut state = snapshot.state().clone();
    for id in snapshot.state().damaged() {
        lose(Finding::new(Some(id.partition()), format!("{id} is lost")));
        let mut partition = PartitionState::clone(state.partition(id.partition()));
        partition.damaged = Arc::default();
        state.set(id.partition(), partition);
    }
    files
        .data
        .apply(&snapshot.active, &base, &state, &live.mark())
}

/// Compacts both files of a closed store.
pub fn compact(
    directory: &Path,
    hooks: &'static StoreHooks,
) -> Result<CompactionStats, StoreError> {
    let opener = opener(directory, hooks)?;
    let mut files = opener.open()?;
    let size = || {
        let sizes = STORE_FILES.map(|name| directory.join(name).metadata().map(|file| file.len()));
        let bytes: std::io::Result<u64> = sizes.into_iter().sum();
        bytes.map_err(|source| opener.directory_error(source))
    };
    let before = size()?;
    let (mark, state) = flush_log(&opener, &mut files)?;
    files.wal.clear()?;
    convert_rows(&files.data, &state, mark)?;
    files.data.compact()?;
    drop(files);
    Ok(CompactionStats {
        before,
        after: size()?,
    })
}

/// Converts the rows of entities that earlier releases have written, if that shortens them. They
/// mean the same in both forms, so a crash between two transactions does no harm.
fn convert_rows(data: &Data, state: &State, mark: Mark) -> Result<(), StoreError> {
    for partition in state.present().iter() {
        let mut shorter = Vec::new();
        let snapshot = view(data, State::default(), mark)?;
        let [from, to] = row_format::keys_after(partition, None);
        try_scan(
            &snapshot,
            Table::Entities.range(&from, &to),
            &mut |key, row| {
                let encoded = row_format::decode_entity(row)?.encode()?;
                if encoded.len() < row.len() {
                    let value = RowValue::Bytes(encoded);
                    shorter.push(((Table::Entities, key.to_vec()), Some(value)));
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        drop(snapshot);
        if !shorter.is_empty() {
            let rows = Memtable::default();
            rows.put(shorter, mark.number);
            data.apply(&rows, state, state, &mark)?;
        }
    }
    Ok(())
}

/// Repairs the data of a closed store that was written under a wrong clock. Every edit with a time
/// before `earliest` or after `latest` gets a new dot and a time from `now_unix_ms` on. Edits keep
/// their order. The clock goes back to the latest time within the bounds.
///
/// Copies of these edits on other nodes are not repaired. They come back with their old times.
pub fn repair_clock(
    directory: &Path,
    earliest: Timestamp,
    latest: Timestamp,
    now_unix_ms: u64,
    hooks: &'static StoreHooks,
) -> Result<ClockRepair, StoreError> {
    let opener = opener(directory, hooks)?;
    let mut files = opener.open()?;
    // Everything goes to `data.redb` first. A later replay would raise the clock again.
    let (mut mark, mut state) = flush_log(&opener, &mut files)?;
    let mut repaired = ClockRepair {
        clock_before: state.clock(),
        ..ClockRepair::default()
    };
    let sane = latest_within(&files.data, &state, mark, (earliest, latest))?;
    let mut last = state.clone();
    state.rewind_clock(sane);
    let replica = ReplicaId::from_bytes(*Uuid::now_v7().as_bytes());
    for partition in state.present().iter() {
        let snapshot = view(&files.data, State::default(), mark)?;
        let mut write_batch = WriteBatch::new(&snapshot, state.clone(), hooks);
        let mut clock = HybridClock::resume(state.clock());
        let time = clock.tick(now_unix_ms).map_err(|_| StoreError::Exhausted)?;
        let rewrite = CellRewrite {
            replica,
            time,
            kind: RewriteKind::ClockRepair(earliest, latest),
        };
        let rejoin = Rejoin {
            rewrite: Some(rewrite),
            ..Rejoin::default()
        };
        let op = Op::from_claim(partition, Claim::Rejoin(Box::new(rejoin)));
        write_batch.apply(op, Timestamp::ZERO)?;
        if write_batch.is_empty() {
            continue;
        }
        let number = mark.number + 1;
        let (commit, changes) = write_batch.finish(number);
        let chain = files.wal.append(&commit, mark.chain, mark.number)?;
        mark = Mark {
            number,
            chain,
            clock: commit.clock,
        };
        state = changes.state;
        repaired.entities += changes
            .rows
            .iter()
            .filter(|((table, _), _)| *table == Table::Entities)
            .count() as u64;
        let rows: Arc<Memtable> = Arc::default();
        rows.put(changes.rows, number);
        drop(snapshot);
        files.data.apply(&rows, &last, &state, &mark)?;
        last = state.clone();
    }
    mark.clock = state.clock();
    files
        .data
        .apply(&Memtable::default(), &last, &state, &mark)?;
    repaired.clock_after = state.clock();
    // Hubs with the same wrong clock have confirmed each other.
    let _missing = std::fs::remove_file(directory.join(CONFIRMED_TIME_FILE));
    Ok(repaired)
}

/// Returns the latest time of an edit or of a GC frontier within the bounds.
fn latest_within(
    data: &Data,
    state: &State,
    mark: Mark,
    (earliest, latest): (Timestamp, Timestamp),
) -> Result<Timestamp, StoreError> {
    let snapshot = view(data, State::default(), mark)?;
    let mut sane = Timestamp::ZERO;
    let mut see = |rank: Rank| {
        let time = rank.time();
        if time >= earliest && time <= latest {
            sane = sane.max(time);
        }
    };
    for (_, partition) in state.partitions() {
        see(partition.frontier.rank);
    }
    snapshot.scan(Table::Entities.full_range(), &mut |_, row| {
        if let Ok(stored) = row_format::decode_entity(row) {
            let timed = stored.entity.cells().filter(|(field, _)| field.is_timed());
            timed.for_each(|(_, cell)| see(cell.rank));
        }
        ControlFlow::Continue(())
    })?;
    Ok(sane)
}

/// Writes all commits of the log to `data.redb`. Returns the mark and the state after them.
fn flush_log(opener: &Opener, files: &mut Files) -> Result<(Mark, State), StoreError> {
    let ReplayedState { live, base } = opener.replay(files)?;
    let replayed = live.snapshot();
    let state = replayed.state().clone();
    files
        .data
        .apply(&replayed.active, &base, &state, &live.mark())?;
    Ok((live.mark(), state))
}
