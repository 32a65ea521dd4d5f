//! The file of `data.redb`. It sends its writes to the disk in small pieces.
//!
//! A flush writes tens of megabytes. If they went to the disk at once, when redb syncs the file,
//! the write-ahead log would wait for all of them.

use std::{
    io::Error,
    ops::Bound,
    sync::atomic::{AtomicUsize, Ordering},
};

use redb::{BackendError, StorageBackend, backends::FileBackend};

/// The number of bytes after which they are synced.
const PIECE_BYTES: usize = 256 * 1024;

/// A file that syncs itself after every [`PIECE_BYTES`].
#[derive(Debug)]
pub(super) struct WriteBack {
    file: FileBackend,
    unsynced: AtomicUsize,
}

impl WriteBack {
    pub(super) const fn new(file: FileBackend) -> Self {
        Self {
            file,
            unsynced: AtomicUsize::new(0),
        }
    }
}

impl StorageBackend for WriteBack {
    fn len(&self) -> Result<u64, Error> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), Error> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), Error> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), Error> {
        self.unsynced.store(0, Ordering::Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.file.write(offset, data)?;
        let before = self.unsynced.fetch_add(data.len(), Ordering::Relaxed);
        if before + data.len() >= PIECE_BYTES {
            self.sync_data()?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), Error> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }
}
