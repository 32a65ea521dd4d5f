//! A Bloom filter of the folders that each partition of `data.redb` has.
//!
//! The key `users/ann/7` is in the folders `users/` and `users/ann/`. Ten such keys are in at most
//! ten partitions, so a read of the folder need not search the other partitions.
//!
//! The filter is only in memory. Each flush adds the keys that it writes or deletes. The look-ups
//! after a start scan the other keys, a few at a time.
//!
//! Invariant: after its scan, a partition's filter has the folders of every snapshot of the open
//! file. A key is either in all snapshots, so that the scan finds it, or a flush has added it.

use std::sync::Mutex;

use grapevine_model::PartitionId;
use grapevine_util::mutex::lock;

use crate::StoreError;

/// One bit for each `u16`. With 10,000 folders in a partition, 7% of the others seem to exist.
const FILTER_BYTES: usize = 8 * 1_024;
/// Deeper folders are left out, so that a few keys cannot fill the filter.
const MAX_DEPTH: usize = 4;
#[derive(Debug)]
pub(crate) struct FolderFilter(Vec<Mutex<PartitionFilter>>);

#[derive(Debug)]
struct PartitionFilter {
    /// Empty until the partition has a folder.
    bits: Vec<u8>,
    /// The key at which the scan continues; `None` after its end.
    cursor: Option<Vec<u8>>,
}

impl FolderFilter {
    /// The filter of a new file needs no scan.
    pub(crate) fn new(is_new_file: bool) -> Self {
        let filters = PartitionId::all().map(|partition| PartitionFilter {
            bits: Vec::new(),
            cursor: (!is_new_file).then(|| vec![partition.get()]),
        });
        Self(filters.map(Mutex::new).collect())
    }

    /// Adds the folders of an entity key.
    pub(crate) fn insert(&self, key: &[u8]) {
        for folder in folders(key) {
            let mut filter = lock(self.partition_of(key));
            filter.bits.resize(FILTER_BYTES, 0);
            for (index, mask) in bits_of(folder) {
                filter.bits[index] |= mask;
            }
        }
    }

    /// Returns false if no entity key begins with `prefix`. While the filter is incomplete, `scan`
    /// must insert some keys from a cursor on, and return the next cursor.
    pub(crate) fn may_have(
        &self,
        prefix: &[u8],
        scan: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, StoreError>,
    ) -> bool {
        let Some(folder) = folders(prefix).last() else {
            return true;
        };
        let filter = lock(self.partition_of(prefix));
        let Some(cursor) = filter.cursor.clone() else {
            let is_set = |(index, mask): (usize, u8)| filter.bits[index] & mask != 0;
            return !filter.bits.is_empty() && bits_of(folder).into_iter().all(is_set);
        };
        drop(filter);
        // The view reports an error by itself. It must not fail a reader of other keys.
        if let Ok(next) = scan(&cursor) {
            let mut filter = lock(self.partition_of(prefix));
            if filter.cursor == Some(cursor) {
                filter.cursor = next;
            }
        }
        true
    }

    fn partition_of(&self, key: &[u8]) -> &Mutex<PartitionFilter> {
        &self.0[usize::from(key[0])]
    }
}

/// Returns the folders of an entity key, without its partition and collection.
fn folders(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let name = key.get(2..).unwrap_or_default();
    let ends = (0..name.len()).filter(move |index| name[*index] == b'/');
    ends.take(MAX_DEPTH).map(move |end| &name[..=end])
}

/// Returns the two bits of a folder, each as the index of a byte and a mask.
fn bits_of(folder: &[u8]) -> [(usize, u8); 2] {
    let hash = crc32fast::hash(folder) as usize;
    [hash >> 16, hash & 0xFFFF].map(|bit| (bit / 8, 1 << (bit % 8)))
}
