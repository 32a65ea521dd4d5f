//! Opens the two files, checks that they belong together, and replays the commits that are in the
//! write-ahead log and not in `data.redb`.
//!
//! The steps are the same after a clean close, after a crash, and after an error of the storage.

use std::{fs, io::ErrorKind, sync::Arc};

use grapevine_platform::{create_private_directory, sync_directory};
use redb::{Database, DatabaseError, StorageError};
use uuid::Uuid;

pub(crate) use super::disk::{DATA, WAL};
use super::{
    data::{Data, Mark, view::DataView},
    disk::{DataOptions, Disk},
    memtable::Memtable,
    rebuild::{Losses, Rebuild},
    space::{Backlog, Space, SpaceLevel},
    wal::{Wal, format::check_format},
};
use crate::{
    Snapshot, State, StoreError, StoreOptions, WriteBatch, integrity::catch_corruption,
    maintenance::alarm::Alarm, writing::publication::LiveData,
};

/// The names of the store's files. The write-ahead log comes last, because a store does not open
/// without it.
pub const STORE_FILES: [&str; 2] = [DATA, WAL];

/// The maximum size of the memtable at a crash, in percent of a batch: one batch is being written,
/// and the next one waits.
const FULLEST_PERCENT: usize = 200;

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
pub(crate) struct ReplayedState {
    pub(crate) live: LiveData,
    /// The state of `data.redb` alone.
    pub(crate) base: State,
}

impl Opener {
    /// Opens both files, or creates them. The write-ahead log comes first: its lock decides between
    /// two processes.
    pub(crate) fn open(&self) -> Result<Files, StoreError> {
        let directory = &self.options.directory;
        self.check_format()?;
        create_private_directory(directory).map_err(|source| self.directory_error(source))?;
        let wal_exists = self.exists(WAL)?;
        let data_exists = self.exists(DATA)?;
        if data_exists && !wal_exists {
            return Err(StoreError::FileMissing {
                missing: WAL,
                present: DATA,
            });
        }
        self.release_reserve_if_full();
        let new_store_id = (!data_exists).then(Uuid::now_v7);
        let mut wal = self.open_wal(new_store_id)?;
        if !data_exists && !wal.is_empty() {
            return Err(StoreError::FileMissing {
                missing: DATA,
                present: WAL,
            });
        }
        if !wal_exists {
            sync_directory(directory).map_err(|source| self.directory_error(source))?;
        }
        let database = self.open_database_for(&wal)?;
        wal.raise_format()?;
        let data = self.use_data(self.make_intact(database)?, wal.store_id())?;
        sync_directory(directory).map_err(|source| self.directory_error(source))?;
        check_same_store(wal.store_id(), &data)?;
        Ok(Files { wal, data })
    }

    /// Refuses the directory of another version. This must be the first step, because redb writes
    /// to a file as soon as it opens it.
    pub(crate) fn check_format(&self) -> Result<(), StoreError> {
        let directory = &self.options.directory;
        // The later steps create a missing log, or say why it cannot be opened.
        fs::File::open(directory.join(WAL)).map_or(Ok(()), |wal| check_format(wal, directory))
    }

    /// Returns an error if one of the files does not exist.
    pub(crate) fn require_files(&self) -> Result<(), StoreError> {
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
        Ok(())
    }

    /// Opens both files and reads all data. If that meets damage, it rebuilds `data.redb` first.
    pub(crate) fn start(&self) -> Result<(Files, ReplayedState), StoreError> {
        let attempt = || {
            let mut files = self.open()?;
            let replayed = self.replay(&mut files)?;
            Ok((files, replayed))
        };
        match catch_corruption(attempt) {
            Err(StoreError::Corrupted(_)) => {
                self.rebuild().request()?;
                catch_corruption(attempt).map_err(StoreError::into_unrepairable)
            }
            result => result,
        }
    }

    pub(crate) fn rebuild(&self) -> Rebuild {
        Rebuild {
            options: self.options.clone(),
            alarm: self.alarm.clone(),
        }
    }

    /// Reopens the write-ahead log, and `data.redb` too if `data` is `None`. On an error it returns
    /// `data`, so that reads can go on.
    pub(crate) fn reopen(&self, data: Option<Data>) -> Result<Files, (StoreError, Option<Data>)> {
        let Some(data) = data.filter(|data| !data.is_read_only) else {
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

    /// Opens only `data.redb`, so that reads can go on, also if the disk takes no writes.
    pub(crate) fn open_for_reads(&self, store_id: Uuid) -> Result<Data, StoreError> {
        let writable = self.open_database();
        let is_read_only = writable.is_err();
        let database = writable.or_else(|_| {
            self.open_database_with(DataOptions {
                cache_bytes: self.options.cache_bytes,
                is_read_only,
                may_create: false,
            })
        })?;
        let mut data = self.use_data(database, Uuid::nil())?;
        data.is_read_only = is_read_only;
        check_same_store(store_id, &data)?;
        Ok(data)
    }

    /// Measures the space of the disk. `view` shows `data.redb`, which lacks the `backlog`.
    pub(crate) fn measure_space(&self, view: &DataView, backlog: Backlog, last: Space) -> Space {
        // A file that has failed counts as one without free pages.
        let used = view.used_bytes().unwrap_or(u64::MAX);
        self.disk
            .measure_space(&self.options.directory, used, backlog, last.level)
    }

    /// Makes space for opening the files on a full disk. No flush may be running.
    pub(crate) fn release_reserve_if_full(&self) {
        self.disk.measure_space(
            &self.options.directory,
            u64::MAX,
            Backlog::default(),
            SpaceLevel::Ample,
        );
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
    /// Only a nearly full disk needs smaller flushes. A read-only file gets none.
    pub(crate) fn replay(&self, files: &mut Files) -> Result<ReplayedState, StoreError> {
        self.replay_with(files, |_| {})
    }

    /// Like [`Self::replay`], and calls `on_flush` with each new view. Readers must change to it,
    /// because an old view keeps its pages in use.
    pub(crate) fn replay_with(
        &self,
        files: &mut Files,
        on_flush: impl Fn(Arc<DataView>),
    ) -> Result<ReplayedState, StoreError> {
        let limits = self.options.batch();
        let Files { wal, data } = files;
        if !data.is_read_only {
            data.build_search_index()?;
        }
        let (mut mark, mut base) = data.load()?;
        let mut applied = mark.number;
        let mut view = data.view()?;
        let mut space = self.measure_space(&view, Backlog::default(), Space::UNLIMITED);
        let mut state = base.clone();
        let mut active: Arc<Memtable> = Arc::default();
        let mut replayed: u64 = 0;
        let at = mark;
        wal.replay(&at, |commit, chain| {
            let number = commit.number;
            let snapshot = Snapshot {
                active: active.clone(),
                ..Snapshot::from_file(view.clone(), State::default(), number)
            };
            let mut write_batch =
                WriteBatch::new(&snapshot, core::mem::take(&mut state), self.options.hooks)
                    .with_history(self.options.history);
            write_batch.replay(commit)?;
            let (_, changes) = write_batch.finish(number);
            active.put(changes.rows, number);
            state = changes.state;
            mark = Mark {
                number,
                chain,
                clock: state.clock(),
            };
            replayed += 1;
            let is_full = active.percent(&limits) >= FULLEST_PERCENT || active.needs_all_of(space);
            if is_full && !data.is_read_only {
                data.apply(&active, &base, &state, &mark)?;
                applied = number;
                view = data.view()?;
                on_flush(view.clone());
                space = self.measure_space(&view, Backlog::default(), space);
                base = state.clone();
                active = Arc::default();
            }
            Ok(())
        })?;
        wal.rewrite_tail()?;
        tracing::debug!(
            commit = mark.number,
            replayed,
            rows = active.len(),
            "opened the store"
        );
        Ok(ReplayedState {
            live: LiveData::new(active, view, state, mark, applied),
            base,
        })
    }

    pub(crate) fn open_wal(&self, new_store_id: Option<Uuid>) -> Result<Wal, StoreError> {
        let directory = &self.options.directory;
        let file = self.disk.open_wal(&directory.join(WAL));
        let file = file.map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => self.in_use(),
            kind if is_access_error(kind) => self.directory_error(error),
            _ => StoreError::storage(error),
        })?;
        Wal::new(file, new_store_id)
    }

    /// Returns `database`, or its rebuilt file if it is damaged.
    fn make_intact(&self, mut database: Database) -> Result<Database, StoreError> {
        let rebuild = self.rebuild();
        // This reads the whole file. But damage in its tree could hide data, or show older data.
        if !rebuild.is_pending() && is_intact(&mut database)? {
            return Ok(database);
        }
        let result = rebuild.run(&database, Losses::Known);
        close_damaged(database);
        result.and_then(|_| self.open_database())
    }

    /// Opens `data.redb` as it is.
    pub(crate) fn open_database(&self) -> Result<Database, StoreError> {
        self.open_database_with(DataOptions {
            may_create: false,
            ..DataOptions::writable(self.options.cache_bytes)
        })
    }

    /// Opens the `data.redb` that belongs to `wal`. The first commit comes after the creation of
    /// that file. So from then on, a blank file has lost its data, and is not created again.
    pub(crate) fn open_database_for(&self, wal: &Wal) -> Result<Database, StoreError> {
        self.open_database_with(DataOptions {
            may_create: wal.is_empty(),
            ..DataOptions::writable(self.options.cache_bytes)
        })
    }

    fn open_database_with(&self, options: DataOptions) -> Result<Database, StoreError> {
        let path = self.options.directory.join(DATA);
        let database = catch_corruption(|| self.disk.open_data(&path, options));
        database.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => self.in_use(),
            DatabaseError::Storage(StorageError::Io(error)) if is_access_error(error.kind()) => {
                self.directory_error(error)
            }
            other => match StoreError::storage(other) {
                StoreError::Corrupted(reason) => StoreError::Unreadable(reason),
                error => error,
            },
        })
    }

    pub(crate) fn use_data(
        &self,
        database: Database,
        new_store_id: Uuid,
    ) -> Result<Data, StoreError> {
        let mut data = Data::new(
            database,
            new_store_id,
            self.alarm.clone(),
            self.options.hooks,
        )?;
        data.pages = self.disk.page_checksums();
        Ok(data)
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

/// Lets redb compare each page of the file with its checksum.
pub(crate) fn is_intact(database: &mut Database) -> Result<bool, StoreError> {
    match catch_corruption(|| database.check_integrity()).map_err(StoreError::storage) {
        // redb has at most repaired its list of free pages, because our commits have two phases.
        Ok(_) => Ok(true),
        Err(StoreError::Corrupted(reason)) => {
            tracing::error!(reason, "data.redb is damaged");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Closes a damaged file. redb reads some of its pages for that, and can panic.
pub(crate) fn close_damaged(database: Database) {
    let _unreadable = catch_corruption::<_, StorageError>(|| {
        drop(database);
        Ok(())
    });
}

/// Returns true if the cause lies in the directory, so that the message must name it.
const fn is_access_error(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::IsADirectory
    )
}

pub(crate) fn check_same_store(wal: Uuid, data: &Data) -> Result<(), StoreError> {
    let data = data.store_id()?;
    if wal == data {
        Ok(())
    } else {
        Err(StoreError::ForeignFile { wal, data })
    }
}
