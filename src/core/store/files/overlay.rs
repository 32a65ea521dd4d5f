//! A file whose changes stay in memory: for a check, and for reads while the disk takes no writes.
//!
//! redb makes a few writes to open a file, even if it only reads afterwards. Each read looks at all
//! writes, so they must stay few.

use std::{ops::Bound, sync::Mutex};

use grapevine_util::mutex::lock;
use redb::{BackendError, StorageBackend};

#[derive(Debug)]
pub(super) struct Overlay<F> {
    file: F,
    changes: Mutex<Changes>,
}

#[derive(Debug)]
struct Changes {
    length: u64,
    /// The part of the file that no truncation has removed.
    kept: u64,
    /// Each write with its offset, the oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl<F: StorageBackend> Overlay<F> {
    pub(super) fn new(file: F) -> Result<Self, BackendError> {
        let length = file.len()?;
        let changes = Mutex::new(Changes {
            length,
            kept: length,
            writes: Vec::new(),
        });
        Ok(Self { file, changes })
    }
}

/// Returns the number of bytes from `start` to `end`, between 0 and `max`.
fn distance(start: u64, end: u64, max: usize) -> usize {
    usize::try_from(end.saturating_sub(start)).map_or(max, |bytes| bytes.min(max))
}

impl<F: StorageBackend> StorageBackend for Overlay<F> {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(lock(&self.changes).length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let changes = lock(&self.changes);
        if offset + out.len() as u64 > changes.length {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        let (stored, added) = out.split_at_mut(distance(offset, changes.kept, out.len()));
        if !stored.is_empty() {
            self.file.read(offset, stored)?;
        }
        added.fill(0);
        for (start, data) in &changes.writes {
            let source = &data[distance(*start, offset, data.len())..];
            let skipped = distance(offset, *start, out.len());
            let length = source.len().min(out.len() - skipped);
            out[skipped..][..length].copy_from_slice(&source[..length]);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let mut changes = lock(&self.changes);
        changes.length = length;
        changes.kept = changes.kept.min(length);
        for (start, data) in &mut changes.writes {
            data.truncate(distance(*start, length, data.len()));
        }
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        lock(&self.changes).writes.push((offset, data.to_vec()));
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use redb::backends::InMemoryBackend;

    use super::*;

    fn content(file: &impl StorageBackend, from: u64) -> Result<Vec<u8>, BackendError> {
        let mut bytes = vec![9; distance(from, file.len()?, usize::MAX)];
        file.read(from.min(file.len()?), &mut bytes)?;
        Ok(bytes)
    }

    proptest! {
        #[test]
        fn it_reads_like_a_changed_file_and_changes_none(
            steps in vec((0..20_u64, vec(any::<u8>(), 0..6), 0..20_u64), 0..10),
        ) {
            let [model, file] = [(); 2].map(|()| InMemoryBackend::new());
            for file in [&model, &file] {
                file.set_len(12)?;
                file.write(0, &[7; 12])?;
            }
            let overlay = Overlay::new(file)?;
            for (offset, data, from) in steps {
                for file in [&model as &dyn StorageBackend, &overlay] {
                    if offset + data.len() as u64 > file.len()? || data.is_empty() {
                        file.set_len(offset)?;
                    } else {
                        file.write(offset, &data)?;
                    }
                }
                prop_assert_eq!(content(&overlay, from)?, content(&model, from)?);
            }
            prop_assert_eq!(content(&overlay.file, 0)?, [7; 12]);
        }
    }
}
