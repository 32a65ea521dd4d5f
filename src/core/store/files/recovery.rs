//! Opens the two files, checks that they belong together, and replays the groups that are in the
//! write-ahead log and not in `data.redb`.
//!
//! The steps are the same after a clean close, after a crash, and after an error of the storage.

use std::{fs, io::ErrorKind, sync::Arc};

use redb::{DatabaseError, StorageError};
use uuid::Uuid;

use super::{
    data::{Data, Mark},
    disk::{Disk, create_directory, sync_directory},
    memtable::Generation,
    wal::Wal,
};
use crate::{
    Snapshot, State, StoreError, StoreOptions, WriteBatch, maintenance::alarm::Alarm,
    writing::publication::LiveData,
};

pub(crate) const WAL: &str = "wal.log";
pub(crate) const DATA: &str = "data.redb";

/// The names of the store's files. The write-ahead log comes last, because a store does not open
/// without it.
pub(crate) const STORE_FILES: [&str; 2] = [DATA, WAL];

/// The write-ahead logs of earlier versions.
const EARLIER_WALS: [&str; 2] = ["wal.redb", "journal.redb"];

/// The size of a batch while the disk is nearly full. A start writes two of them at once. Writing
/// takes new pages before it gives the old ones free, so smaller batches need less space.
const ROWS_ON_A_FULL_DISK: usize = 2_048;
const BYTES_ON_A_FULL_DISK: usize = 2 * 1024 * 1024;

/// The maximum size of the memtable at a crash, in percent of a batch: one batch is being written,
/// and the next one waits.
const FULLEST_PERCENT: usize = 200;

/// With `compact_at_start`, a start compacts `data.redb` if a greater share of it is free.
const COMPACT_ABOVE_FREE_PERCENT: u64 = 50;

/// Opens the files of one store, as often as needed.
pub(crate) struct Opener {
    pub(crate) options: StoreOptions,
    pub(crate) disk: Box<dyn Disk>,
    pub(crate) alarm: Arc<Alarm>,
}

/// Both files, open and checked to belong together.
pub(crate) struct Files {
    pub(crate) wal: Wal,
    pub(crate) data: Data,
}

/// The data of the store, as read from the files.
pub(crate) struct RecoveredState {
    pub(crate) live: LiveData,
    /// The state of `data.redb` alone.
    pub(crate) base: State,
}

impl Opener {
    /// Opens both files, or creates them. The write-ahead log comes first: its lock decides between
    /// two processes.
    pub(crate) fn open(&self) -> Result<Files, StoreError> {
        let directory = &self.options.directory;
        create_directory(directory).map_err(|source| self.directory_error(source))?;
        let (wal_exists, data_exists) = (self.exists(WAL)?, self.exists(DATA)?);
        if !wal_exists {
            for name in EARLIER_WALS {
                if self.exists(name)? {
                    return Err(StoreError::OtherVersion {
                        directory: directory.clone(),
                    });
                }
            }
        }
        if data_exists && !wal_exists {
            return Err(StoreError::FileMissing {
                missing: WAL,
                present: DATA,
            });
        }
        // A start on a full disk needs the space of the reserve.
        self.has_space(0);
        let new_store_id = (!data_exists).then(Uuid::now_v7);
        let wal = self.open_wal(new_store_id)?;
        if !data_exists && !wal.is_empty() {
            return Err(StoreError::FileMissing {
                missing: DATA,
                present: WAL,
            });
        }
        if !wal_exists {
            sync_directory(directory).map_err(|source| self.directory_error(source))?;
        }
        let data = self.open_data(wal.store_id())?;
        sync_directory(directory).map_err(|source| self.directory_error(source))?;
        check_same_store(wal.store_id(), &data)?;
        Ok(Files { wal, data })
    }

    /// Opens both files, and returns an error if one does not exist.
    pub(crate) fn open_existing(&self) -> Result<Files, StoreError> {
        for (name, other) in [(WAL, DATA), (DATA, WAL)] {
            if self.exists(name)? {
                continue;
            }
            return Err(if self.exists(other)? {
                StoreError::FileMissing {
                    missing: name,
                    present: other,
                }
            } else {
                self.directory_error(std::io::ErrorKind::NotFound.into())
            });
        }
        self.open()
    }

    /// Reopens the write-ahead log, and `data.redb` too if `data` is `None`. On an error it returns
    /// `data`, so that reads can go on.
    pub(crate) fn reopen(&self, data: Option<Data>) -> Result<Files, (StoreError, Option<Data>)> {
        let Some(data) = data else {
            let opened = self
                .open()
                .and_then(|files| files.data.settle().map(|()| files));
            return opened.map_err(|error| (error, None));
        };
        let wal = self.open_wal(None);
        match wal.and_then(|wal| check_same_store(wal.store_id(), &data).map(|()| wal)) {
            Ok(wal) => Ok(Files { wal, data }),
            Err(error) => Err((error, Some(data))),
        }
    }

    /// Opens only `data.redb`, so that reads can go on.
    pub(crate) fn open_for_reads(&self, store_id: Uuid) -> Result<Data, StoreError> {
        let data = self.open_data(Uuid::nil())?;
        check_same_store(store_id, &data)?;
        Ok(data)
    }

    /// Returns true if the disk has space for new data, besides the `pending` bytes that are not in
    /// `data.redb` yet. If nothing is left, it gives the reserve free for deletions.
    pub(crate) fn has_space(&self, pending: u64) -> bool {
        self.disk.has_space(&self.options.directory, pending)
    }

    /// Checks that the files can grow again after the storage was full.
    pub(crate) fn check_space(&self) -> Result<(), StoreError> {
        let directory = &self.options.directory;
        let length = |name| fs::metadata(directory.join(name)).map_or(0, |file| file.len());
        let longest = length(WAL).max(length(DATA));
        self.disk
            .check_space(directory, longest)
            .map_err(StoreError::storage)
    }

    /// Reads all data. The memtable gets what is only in the write-ahead log. It has space for all
    /// of it after a crash, so the start need not write to `data.redb`, which could take seconds.
    pub(crate) fn recover(&self, files: &mut Files) -> Result<RecoveredState, StoreError> {
        let mut limits = self.options.batch();
        if !self.has_space(0) {
            limits.rows = limits.rows.min(ROWS_ON_A_FULL_DISK);
            limits.bytes = limits.bytes.min(BYTES_ON_A_FULL_DISK);
        }
        let Files { wal, data } = files;
        data.build_search_index()?;
        let (mut mark, mut base) = data.load()?;
        let mut applied = mark.number;
        let mut view = data.view()?;
        let mut state = base.clone();
        let mut active: Arc<Generation> = Arc::default();
        let mut replayed: u64 = 0;
        let at = mark;
        wal.replay(&at, |group, chain| {
            let number = group.number;
            let snapshot = Snapshot {
                group: number,
                changed: number,
                active: active.clone(),
                frozen: None,

                data: view.clone(),
                state: State::default(),
            };
            let mut write_batch =
                WriteBatch::new(&snapshot, core::mem::take(&mut state), self.options.schema)
                    .with_history(self.options.history);
            write_batch.replay(group)?;
            let (_, changes) = write_batch.finish(number);
            active.put(changes.rows, number);
            state = changes.state;
            mark = Mark {
                number,
                chain,
                clock: state.clock(),
            };
            replayed += 1;
            if active.percent(&limits) >= FULLEST_PERCENT {
                data.apply(&active, &base, &state, &mark)?;
                applied = number;
                view = data.view()?;
                base = state.clone();
                active = Arc::default();
            }
            Ok(())
        })?;
        wal.settle()?;
        tracing::debug!(
            group = mark.number,
            replayed,
            rows = active.len(),
            "opened the store"
        );
        Ok(RecoveredState {
            live: LiveData::new(active, view, state, mark, applied),
            base,
        })
    }

    /// Compacts `data.redb` if the options ask for it and more than half of the file is free.
    pub(crate) fn compact_if_configured(&self, files: &mut Files) -> Result<(), StoreError> {
        if !self.options.compact_at_start {
            return Ok(());
        }
        let path = self.options.directory.join(DATA);
        let free_percent = files.data.free_percent(&path)?;
        if free_percent > COMPACT_ABOVE_FREE_PERCENT {
            tracing::info!(free_percent, "compacting data.redb");
            files.data.compact()?;
        }
        Ok(())
    }

    fn open_wal(&self, new_store_id: Option<Uuid>) -> Result<Wal, StoreError> {
        let directory = &self.options.directory;
        let file = self.disk.open_wal(&directory.join(WAL));
        let file = file.map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => self.in_use(),
            kind if is_access_error(kind) => self.directory_error(error),
            _ => StoreError::storage(error),
        })?;
        Wal::new(file, new_store_id, directory)
    }

    fn open_data(&self, new_store_id: Uuid) -> Result<Data, StoreError> {
        let path = self.options.directory.join(DATA);
        let database = self.disk.open_data(&path, self.options.cache_bytes);
        let database = database.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => self.in_use(),
            DatabaseError::Storage(StorageError::Io(error)) if is_access_error(error.kind()) => {
                self.directory_error(error)
            }
            other => StoreError::storage(other),
        })?;
        let (alarm, schema) = (self.alarm.clone(), self.options.schema);
        Data::new(database, new_store_id, alarm, schema)
    }

    fn exists(&self, name: &str) -> Result<bool, StoreError> {
        let exists = self.options.directory.join(name).try_exists();
        exists.map_err(|source| self.directory_error(source))
    }

    fn in_use(&self) -> StoreError {
        StoreError::InUse {
            directory: self.options.directory.clone(),
        }
    }

    pub(crate) fn directory_error(&self, source: std::io::Error) -> StoreError {
        StoreError::Directory {
            directory: self.options.directory.clone(),
            source,
        }
    }
}

/// Returns true if the cause lies in the directory, so that the message must name it.
const fn is_access_error(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::IsADirectory
    )
}

fn check_same_store(wal: Uuid, data: &Data) -> Result<(), StoreError> {
    let data = data.store_id()?;
    if wal == data {
        Ok(())
    } else {
        Err(StoreError::ForeignFile { wal, data })
    }
}
