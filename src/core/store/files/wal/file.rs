//! The file of the write-ahead log. It keeps an isolated small write small.
//!
//! After a large read or write, Linux caches that part of a file in units of up to 2 MiB (folios).
//! A small write then makes a whole unit dirty, and some file systems write all of it. So before a
//! small write that follows a pause, the file drops such units from the cache. A busy log makes no
//! pauses, and keeps its cache.

use std::{
    fs::File,
    io::{Error, ErrorKind},
    ops::Bound,
    sync::Mutex,
    time::{Duration, Instant},
};

use grapevine_platform::LOCK_OFFSET;
use grapevine_util::mutex::lock;
use redb::{BackendError, StorageBackend, backends::FileBackend};

/// A read or write of at most this size creates no large unit in the cache.
const SMALL_BYTES: usize = 8 * 1024;

/// A write is isolated if the last sync ended at least this long ago.
const ISOLATED_AFTER: Duration = Duration::from_millis(100);

/// How the file was used.
#[derive(Debug)]
struct Usage {
    may_have_large_folios: bool,
    synced_at: Instant,
}

/// The open file.
#[derive(Debug)]
pub(crate) struct WalFile {
    backend: FileBackend,
    file: File,
    usage: Mutex<Usage>,
}

impl WalFile {
    pub(crate) fn new(file: File) -> Result<Self, Error> {
        Ok(Self {
            backend: FileBackend::new(file.try_clone()?),
            file,
            usage: Mutex::new(Usage {
                // A start reads the whole file.
                may_have_large_folios: true,
                synced_at: Instant::now(),
            }),
        })
    }

    /// Locks the file until it is dropped. Returns [`ErrorKind::WouldBlock`] if it is in use.
    pub(crate) fn try_lock(&self) -> Result<(), Error> {
        let Some(byte) = LOCK_OFFSET.map(Bound::Included) else {
            return Ok(self.file.try_lock()?);
        };
        match self.backend.try_lock_range(byte, byte) {
            Ok(true) => Ok(()),
            Ok(false) => Err(ErrorKind::WouldBlock.into()),
            Err(error) => Err(Error::other(error)),
        }
    }
}

impl StorageBackend for WalFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        lock(&self.usage).may_have_large_folios = true;
        self.backend.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.backend.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.backend.sync_data()?;
        lock(&self.usage).synced_at = Instant::now();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut usage = lock(&self.usage);
        if data.len() > SMALL_BYTES {
            usage.may_have_large_folios = true;
        } else if usage.may_have_large_folios && usage.synced_at.elapsed() >= ISOLATED_AFTER {
            drop_cache(&self.file);
            usage.may_have_large_folios = false;
        }
        drop(usage);
        self.backend.write(offset, data)
    }
}

impl Drop for WalFile {
    /// Releases the lock. To close the file is not enough: a child process that another thread
    /// starts has a copy of the descriptor for a moment, and this copy would keep the lock.
    fn drop(&mut self) {
        // `try_lock` has taken at most one of the two.
        let _whole_file = self.file.unlock();
        let _one_byte = self.backend.close();
    }
}

/// Removes the clean pages of the file from the cache.
#[cfg(target_os = "linux")]
fn drop_cache(file: &File) {
    if let Err(error) = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed) {
        tracing::debug!(%error, "cannot drop the cache of the write-ahead log");
    }
}

#[cfg(not(target_os = "linux"))]
const fn drop_cache(_file: &File) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() -> Result<(), Error> {
        let log = tempfile::NamedTempFile::new()?;
        let first = WalFile::new(log.reopen()?)?;
        let second = WalFile::new(log.reopen()?)?;
        first.try_lock()?;
        let _in_a_child_process = first.file.try_clone()?;
        // The end of a refused attempt leaves the lock in place.
        assert!(WalFile::new(log.reopen()?)?.try_lock().is_err());
        assert!(second.try_lock().is_err());
        drop(first);
        second.try_lock()
    }
}
