//! The disk that holds the two files: the file system, or in tests one that fails on demand.

use std::{
    fs::{self, File, OpenOptions},
    io::{Error, Write},
    ops::Bound::Unbounded,
    path::Path,
    sync::{Arc, Mutex, Weak},
};

use grapevine_util::mutex::lock;
use redb::{BackendError, Database, DatabaseError, StorageBackend, StorageError};

use super::{
    data::{
        disk_reads::DiskReads,
        page_checksums::{PAGE_BYTES, PageChecksums},
        write_back::WriteBack,
    },
    overlay::Overlay,
    space::{self, Backlog, Space, SpaceLevel},
    wal::file::WalFile,
};

pub(crate) const WAL: &str = "wal.log";
pub(crate) const DATA: &str = "data.redb";

/// The way to open a file of redb.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DataOptions {
    pub(crate) cache_bytes: usize,
    /// If this is set, no write reaches the disk.
    pub(crate) is_read_only: bool,
    /// If this is set, a blank file becomes a new database. Otherwise it counts as damaged.
    pub(crate) may_create: bool,
}

impl DataOptions {
    pub(crate) const fn writable(cache_bytes: usize) -> Self {
        Self {
            cache_bytes,
            is_read_only: false,
            may_create: true,
        }
    }

    /// Opens the database in `file`.
    pub(crate) fn open(self, file: impl StorageBackend) -> Result<Database, DatabaseError> {
        if self.is_read_only {
            self.open_backend(Overlay::new(file).map_err(Error::from)?)
        } else {
            settle_length(&file)?;
            self.open_backend(file)
        }
    }

    fn open_backend(self, file: impl StorageBackend) -> Result<Database, DatabaseError> {
        if is_blank(&file)? {
            if !self.may_create {
                return Err(StorageError::Corrupted("it has no content".to_owned()).into());
            }
            // redb creates a database only in a file of length 0. The caller holds the lock of the
            // write-ahead log, so no other process is creating this file.
            file.set_len(0).map_err(Error::from)?;
        }
        let mut builder = Database::builder();
        builder.set_cache_size(self.cache_bytes);
        builder.create_with_backend(file)
    }
}

/// The length of redb's magic number.
const MAGIC_BYTES: usize = 9;

/// Returns true if `file` is new, or a crash has interrupted its creation. redb first writes its
/// header, then the magic number in front of it, and only then other pages. So a file that has such
/// pages but no magic number is damaged.
fn is_blank(file: &impl StorageBackend) -> Result<bool, Error> {
    let length = file.len()?;
    let mut buffer = [0; PAGE_BYTES];
    for offset in (0..length).step_by(PAGE_BYTES) {
        let max_bytes = if offset == 0 { MAGIC_BYTES } else { PAGE_BYTES };
        let rest = usize::try_from(length - offset).unwrap_or(usize::MAX);
        let bytes = &mut buffer[..rest.min(max_bytes)];
        file.read(offset, bytes)?;
        if bytes.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Makes the length of `file` durable. After a failed sync, the kernel may report a length that the
/// disk does not have. redb would store that one, and take the file for truncated after a crash.
fn settle_length(file: &impl StorageBackend) -> Result<(), DatabaseError> {
    // Another process may be growing the file, and must not get it truncated.
    let is_locked = match file.try_lock_range(Unbounded, Unbounded) {
        Ok(false) => return Err(DatabaseError::DatabaseAlreadyOpen),
        Err(BackendError::Unsupported) => false,
        result => result.map_err(Error::from)?,
    };
    let settle = || {
        file.set_len(file.len()?)?;
        file.sync_data()?;
        if is_locked {
            file.unlock_range(Unbounded, Unbounded)?;
        }
        Ok::<_, Error>(())
    };
    Ok(settle()?)
}

/// Opens the files of a store.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Opens or creates the write-ahead log at `path`. Returns [`std::io::ErrorKind::WouldBlock`]
    /// if it is open already.
    fn open_wal(&self, path: &Path) -> Result<Box<dyn StorageBackend>, Error>;

    /// Opens or creates `data.redb` at `path`.
    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError>;

    /// Returns the measurements of the reads of `data.redb`.
    fn reads(&self) -> Arc<DiskReads> {
        Arc::default()
    }

    /// Returns the checksums of the `data.redb` that was opened last.
    fn page_checksums(&self) -> Weak<PageChecksums> {
        Weak::new()
    }

    /// See [`space::measure`].
    fn measure_space(
        &self,
        _directory: &Path,
        _used: u64,
        _backlog: Backlog,
        _last: SpaceLevel,
    ) -> Space {
        Space::UNLIMITED
    }

    /// Checks that the files in `directory` can grow again. `longest` is the length of the longest
    /// one.
    fn check_space(&self, directory: &Path, longest: u64) -> Result<(), Error>;
}

/// The free space that a full disk must have again before the store writes to it. With less, the
/// log could not grow by a segment.
const MIN_FREE_BYTES: usize = 1024 * 1024;

/// A temporary file that tests whether there is space.
const PROBE: &str = "room.probe";

/// The file system.
#[derive(Debug, Default)]
pub(crate) struct FileSystem {
    reads: Arc<DiskReads>,
    pages: Mutex<Weak<PageChecksums>>,
}

impl Disk for FileSystem {
    fn open_wal(&self, path: &Path) -> Result<Box<dyn StorageBackend>, Error> {
        Ok(Box::new(lock_wal(path)?))
    }

    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError> {
        let file = WriteBack::new(path, open_file(path)?, self.reads())?;
        *lock(&self.pages) = Arc::downgrade(&file.pages);
        options.open(file)
    }

    fn reads(&self) -> Arc<DiskReads> {
        Arc::clone(&self.reads)
    }

    fn page_checksums(&self) -> Weak<PageChecksums> {
        lock(&self.pages).clone()
    }

    fn measure_space(
        &self,
        directory: &Path,
        used: u64,
        backlog: Backlog,
        last: SpaceLevel,
    ) -> Space {
        let data_file = directory.join(DATA);
        space::measure(directory, &data_file, used, backlog, last).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot find out whether the disk has space");
            Space::UNLIMITED
        })
    }

    fn check_space(&self, directory: &Path, longest: u64) -> Result<(), Error> {
        let path = directory.join(PROBE);
        let probed = probe(&path, longest);
        let removed = fs::remove_file(&path);
        probed.and(removed)
    }
}

/// The file system for a check. All changes stay in memory (invariant 50).
#[derive(Debug, Default)]
pub(crate) struct ReadOnlyDisk(FileSystem);

impl Disk for ReadOnlyDisk {
    fn open_wal(&self, path: &Path) -> Result<Box<dyn StorageBackend>, Error> {
        Ok(Box::new(Overlay::new(lock_wal(path)?)?))
    }

    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError> {
        let options = DataOptions {
            is_read_only: true,
            ..options
        };
        self.0.open_data(path, options)
    }

    fn check_space(&self, _directory: &Path, _longest: u64) -> Result<(), Error> {
        Ok(())
    }
}

fn lock_wal(path: &Path) -> Result<WalFile, Error> {
    let file = WalFile::new(open_file(path)?)?;
    file.try_lock()?;
    Ok(file)
}

/// Opens a file, or creates it.
pub(crate) fn open_file(path: &Path) -> Result<File, Error> {
    let mut options = OpenOptions::new();
    let options = options.read(true).write(true).create(true).truncate(false);
    options.open(path)
}

/// Writes a small file and then extends it: only the write fails on a full disk, and only the
/// extension fails at a file size limit.
fn probe(path: &Path, longest: u64) -> Result<(), Error> {
    let mut file = File::create(path)?;
    file.write_all(&vec![0; MIN_FREE_BYTES])?;
    file.sync_data()?;
    file.set_len(longest.saturating_add(MIN_FREE_BYTES as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_file_that_is_open_elsewhere_is_not_set() -> Result<(), DatabaseError> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join(DATA);
        let open = || FileSystem::default().open_data(&path, DataOptions::writable(1 << 20));
        let _database = open()?;
        let long_ago = std::time::UNIX_EPOCH;
        open_file(&path)?.set_modified(long_ago)?;
        assert!(matches!(open(), Err(DatabaseError::DatabaseAlreadyOpen)));
        assert_eq!(path.metadata()?.modified()?, long_ago);
        Ok(())
    }
}
