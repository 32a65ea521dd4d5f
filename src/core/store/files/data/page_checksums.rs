//! Finds damage in `data.redb` that a cache hides.
//!
//! A read gets its page from the cache of redb or of the operating system, perhaps for months. redb
//! has no read that avoids its cache. So the file notes a checksum of each page that redb reads or
//! writes, and the scrub compares the disk with these. They take 1 MiB for each GiB of the file.

use std::{fs::File, io::Error, num::NonZeroU32, sync::Mutex};

use grapevine_platform::FileExt as _;
use grapevine_util::mutex::lock;
use redb::StorageError;

/// The size of a page of redb.
pub(crate) const PAGE_BYTES: usize = 4_096;

/// One step compares 2 MiB, because Linux may not drop a smaller part from its page cache.
const STEP_PAGES: usize = 512;

/// The expected content of an open file.
#[derive(Debug)]
pub(crate) struct PageChecksums {
    file: File,
    /// By the number of the page. Readers lock it, so it is never locked during I/O.
    checksums: Mutex<Vec<Option<NonZeroU32>>>,
    /// The first page of the next step. Its lock keeps steps and changes of the file apart.
    cursor: Mutex<usize>,
}

impl PageChecksums {
    pub(super) fn new(file: File) -> Self {
        Self {
            file,
            checksums: Mutex::default(),
            cursor: Mutex::default(),
        }
    }

    /// Notes the whole pages in `data` that have no checksum yet.
    pub(super) fn record(&self, offset: u64, data: &[u8]) {
        if !offset.is_multiple_of(PAGE_BYTES as u64) {
            return;
        }
        let mut checksums = lock(&self.checksums);
        for (number, page) in (page_at(offset)..).zip(data.as_chunks::<PAGE_BYTES>().0) {
            if checksums.len() <= number {
                checksums.resize(number + 1, None);
            }
            checksums[number].get_or_insert_with(|| checksum(page));
        }
    }

    /// Writes to the file. After an error, the content of these pages is unknown.
    pub(super) fn write(&self, offset: u64, data: &[u8]) -> Result<(), Error> {
        let _no_step = lock(&self.cursor);
        let end = page_at((offset + data.len() as u64).next_multiple_of(PAGE_BYTES as u64));
        for number in page_at(offset)..end {
            if let Some(old) = lock(&self.checksums).get_mut(number) {
                *old = None;
            }
        }
        self.file.write_all_at(data, offset)?;
        self.record(offset, data);
        Ok(())
    }

    /// Forgets the pages from `offset` on, before the file shrinks or closes.
    pub(super) fn truncate(&self, offset: u64) {
        let _no_step = lock(&self.cursor);
        lock(&self.checksums).truncate(page_at(offset));
    }

    /// Compares the next pages on the disk with their checksums. The first follows the last.
    pub(super) fn check_step(&self) -> Result<(), StorageError> {
        let mut cursor = lock(&self.cursor);
        let checksums = lock(&self.checksums);
        let first = if *cursor < checksums.len() {
            *cursor
        } else {
            0
        };
        *cursor = first + STEP_PAGES;
        let expected = checksums[first..checksums.len().min(*cursor)].to_vec();
        drop(checksums);

        let offset = first as u64 * PAGE_BYTES as u64;
        #[cfg(target_os = "linux")]
        {
            use rustix::fs::{Advice, fadvise};
            let length = std::num::NonZeroU64::new((STEP_PAGES * PAGE_BYTES) as u64);
            let _only_advice = fadvise(&self.file, offset, length, Advice::DontNeed);
        }
        let mut stored = vec![0; expected.len() * PAGE_BYTES];
        self.file.read_exact_at(&mut stored, offset)?;
        for (index, page) in stored.as_chunks::<PAGE_BYTES>().0.iter().enumerate() {
            if expected[index].is_some_and(|expected| expected != checksum(page)) {
                let defect = format!("page {} has changed on the disk", first + index);
                return Err(StorageError::Corrupted(defect));
            }
        }
        Ok(())
    }
}

fn page_at(offset: u64) -> usize {
    usize::try_from(offset / PAGE_BYTES as u64).expect("a 32-bit system has no file of 16 TiB")
}

fn checksum(page: &[u8]) -> NonZeroU32 {
    NonZeroU32::new(crc32fast::hash(page)).unwrap_or(NonZeroU32::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_from_outside_is_damage() -> Result<(), StorageError> {
        let file = tempfile::tempfile()?;
        let pages = PageChecksums::new(file.try_clone()?);
        let second_step = (STEP_PAGES * PAGE_BYTES) as u64;
        pages.write(0, &[1; 3 * PAGE_BYTES])?;
        pages.write(0, &[2; PAGE_BYTES + 1])?;
        pages.write(second_step, &[3; PAGE_BYTES])?;
        file.write_all_at(&[4], second_step)?;
        for _ in 0..2 {
            pages.check_step()?;
            assert!(matches!(
                pages.check_step(),
                Err(StorageError::Corrupted(_))
            ));
        }
        pages.truncate(second_step);
        file.set_len(second_step)?;
        pages.check_step()?;
        pages.check_step()
    }
}
