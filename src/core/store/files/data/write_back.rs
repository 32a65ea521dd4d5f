//! The file of `data.redb`. It sends its writes to the disk in small pieces.
//!
//! A flush writes tens of megabytes. If they went to the disk at once, when redb syncs the file,
//! the write-ahead log would wait for all of them.
//!
//! If a transaction changes more pages than half of its cache holds, redb writes each of them
//! twice: when it leaves the cache, and again after the commit has read it for its checksum. The
//! second write changes nothing, so it is skipped.

use std::{
    collections::HashSet,
    fs::File,
    ops::Bound,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use grapevine_platform::{LOCK_OFFSET, send_to_drive};
use grapevine_util::mutex::lock;
use redb::{BackendError, DatabaseError, StorageBackend, backends::FileBackend};

use super::{
    disk_reads::DiskReads,
    page_checksums::{PAGE_BYTES, PageChecksums},
    prewarm::Prewarm,
};

/// The number of bytes after which they are synced.
const PIECE_BYTES: usize = 256 * 1024;

/// A file that syncs itself after every [`PIECE_BYTES`].
#[derive(Debug)]
pub(crate) struct WriteBack {
    file: FileBackend,
    /// The same file, for the calls that redb does not have.
    handle: File,
    reads: Arc<DiskReads>,
    prewarm: Prewarm,
    pub(crate) pages: Arc<PageChecksums>,
    unsynced: AtomicUsize,
    /// The offsets of the writes since redb last synced the file. After an error, redb no longer
    /// uses this file. So these pages are on the disk, or on their way to it.
    written: Mutex<HashSet<u64>>,
}

impl WriteBack {
    pub(crate) fn new(
        path: &Path,
        file: File,
        reads: Arc<DiskReads>,
    ) -> Result<Self, DatabaseError> {
        Ok(Self {
            handle: file.try_clone()?,
            pages: Arc::new(PageChecksums::new(file.try_clone()?)),
            file: FileBackend::new(file),
            prewarm: Prewarm::new(path, reads.totals().0),
            reads,
            unsynced: AtomicUsize::new(0),
            written: Mutex::default(),
        })
    }

    /// Returns true if this transaction has already written the same bytes there.
    fn is_repetition(&self, offset: u64, data: &[u8]) -> bool {
        if lock(&self.written).insert(offset) {
            return false;
        }
        let mut stored = [0; PAGE_BYTES];
        self.file.read(offset, &mut stored).is_ok() && stored == data
    }
}

/// Replaces a range with the content of the file, if its lock would keep [`Prewarm`] out.
fn lock_bounds(start: Bound<u64>, end: Bound<u64>) -> (Bound<u64>, Bound<u64>) {
    match (start, LOCK_OFFSET.map(Bound::Included)) {
        (Bound::Unbounded | Bound::Included(0), Some(byte)) => (byte, byte),
        _ => (start, end),
    }
}

impl StorageBackend for WriteBack {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.prewarm.observe(self.reads.totals().0);
        self.reads.read(&self.handle, offset, out)?;
        self.pages.record(offset, out);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.pages.truncate(len);
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        *lock(&self.written) = HashSet::new();
        self.unsynced.store(0, Ordering::Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if data.len() == PAGE_BYTES && self.is_repetition(offset, data) {
            return Ok(());
        }
        self.pages.write(offset, data)?;
        let before = self.unsynced.fetch_add(data.len(), Ordering::Relaxed);
        if before + data.len() >= PIECE_BYTES {
            self.unsynced.store(0, Ordering::Relaxed);
            send_to_drive(&self.handle)?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.pages.truncate(0);
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        let (start, end) = lock_bounds(start, end);
        self.file.try_lock_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        let (start, end) = lock_bounds(start, end);
        self.file.unlock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_of_the_same_bytes_in_the_same_transaction_is_skipped()
    -> Result<(), DatabaseError> {
        let file = WriteBack::new(Path::new("unused"), tempfile::tempfile()?, Arc::default())?;
        let is_written = |byte| {
            let before = file.unsynced.load(Ordering::Relaxed);
            file.write(0, &[byte; PAGE_BYTES])?;
            Ok::<_, std::io::Error>(file.unsynced.load(Ordering::Relaxed) > before)
        };
        assert_eq!(
            [is_written(1)?, is_written(1)?, is_written(2)?],
            [true, false, true]
        );
        file.sync_data()?;
        assert!(is_written(2)?);
        Ok(())
    }
}
