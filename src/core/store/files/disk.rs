//! The disk that holds the two files: the file system, or in tests one that fails on demand.

use std::{
    fs::{self, File, OpenOptions},
    io::{Error, ErrorKind, Read, Write},
    ops::Bound::Unbounded,
    path::Path,
    sync::{Arc, Mutex, Weak},
};

use grapevine_util::mutex::lock;
use redb::{BackendError, Database, DatabaseError, StorageBackend};

use super::{
    data::{disk_reads::DiskReads, page_checksums::PageChecksums, write_back::WriteBack},
    overlay::Overlay,
    space::{self, Backlog, Space, SpaceLevel},
    wal::file::WalFile,
};

pub(crate) const WAL: &str = "wal.log";
pub(crate) const DATA: &str = "data.redb";

/// The way to open `data.redb`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DataOptions {
    pub(crate) cache_bytes: usize,
    /// If this is set, no write reaches the disk.
    pub(crate) is_read_only: bool,
}

impl DataOptions {
    pub(crate) const fn writable(cache_bytes: usize) -> Self {
        Self {
            cache_bytes,
            is_read_only: false,
        }
    }

    /// Opens the database in `file`, or creates it.
    pub(crate) fn open(self, file: impl StorageBackend) -> Result<Database, DatabaseError> {
        let mut builder = Database::builder();
        builder.set_cache_size(self.cache_bytes);
        if self.is_read_only {
            builder.create_with_backend(Overlay::new(file).map_err(Error::from)?)
        } else {
            settle_length(&file)?;
            builder.create_with_backend(file)
        }
    }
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
    /// Opens or creates the write-ahead log at `path`. Returns [`ErrorKind::WouldBlock`] if it is
    /// open already.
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
        let file = WalFile::new(open_file(path)?)?;
        file.try_lock()?;
        Ok(Box::new(file))
    }

    fn open_data(&self, path: &Path, options: DataOptions) -> Result<Database, DatabaseError> {
        discard_unfinished(path)?;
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
        space::measure(directory, used, backlog, last).unwrap_or_else(|error| {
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

/// Opens a file, or creates it.
fn open_file(path: &Path) -> Result<File, Error> {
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

/// Empties a file whose creation was interrupted by a crash. redb writes the magic number last, and
/// does not open a file without one, although such a file cannot hold data. The caller holds
/// the lock of the write-ahead log, so no other process is creating this file.
fn discard_unfinished(path: &Path) -> Result<(), Error> {
    let mut file = match OpenOptions::new().read(true).write(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let mut head = [0; 16];
    if file.metadata()?.len() < head.len() as u64 {
        return Ok(());
    }
    file.read_exact(&mut head)?;
    if head[..MAGIC_BYTES] == [0; MAGIC_BYTES] {
        file.set_len(0)?;
    }
    Ok(())
}

/// The length of redb's magic number.
const MAGIC_BYTES: usize = 9;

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
