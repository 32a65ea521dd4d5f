//! The reserve: a file that only takes up space. The store deletes it when the disk is nearly full.
//! So there is always space for deletions, for a start, and for compaction, even if other programs
//! have filled the disk.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use grapevine_platform::{allocated_bytes, disk_space};

use super::disk::DATA;

const NAME: &str = "reserve";

/// The size of the reserve in bytes. On a small disk, it is an eighth of the disk.
const MAX_BYTES: u64 = 32 * 1024 * 1024;
/// A store with less data than this has a reserve of this size, while the disk has `AMPLE_BYTES`
/// free.
const SMALL_BYTES: u64 = 1024 * 1024;
const AMPLE_BYTES: u64 = 1024 * 1024 * 1024;
/// These free pages of `data.redb` stay for its bookkeeping, and for the next flush.
const MIN_FREE_PAGES_BYTES: u64 = 4 * 1024 * 1024;

/// Returns true if the disk has space for new data, besides the `pending` bytes that are not in
/// `data.redb` yet. Creates the reserve if there is enough space, and deletes it when nothing else
/// is left.
pub(super) fn keep(directory: &Path, pending: u64) -> io::Result<bool> {
    let (free, total) = disk_space(directory)?;
    let bytes = reserve_bytes(total);
    let path = directory.join(NAME);
    let reserved = path.metadata().ok().map(|file| file.len());
    match reserved {
        Some(_) if free < bytes / 8 => return fs::remove_file(&path).map(|()| false),
        None if free < 2 * bytes => return Ok(false),
        Some(_) | None => {}
    }
    if reserved < Some(bytes) && free >= 2 * bytes {
        let stored = directory
            .join(DATA)
            .metadata()
            .map_or(0, |file| allocated_bytes(&file));
        let is_small = stored + pending < SMALL_BYTES && free >= AMPLE_BYTES;
        let size = if is_small { SMALL_BYTES } else { bytes };
        if reserved < Some(size) {
            allocate(&File::create(&path)?, size);
        }
    }
    // A flush writes new pages before it gives the old ones free.
    Ok(reserved.is_none() || free >= bytes / 2 + 2 * pending)
}

/// Returns true if deletions have freed enough pages inside of `data.redb` for new data. The file
/// does not shrink, so the disk still looks full. `used` bytes of the file are not free.
pub(crate) fn has_free_pages(directory: &Path, used: u64, pending: u64) -> io::Result<bool> {
    let size = |name| {
        directory
            .join(name)
            .metadata()
            .map_or(0, |file| allocated_bytes(&file))
    };
    let (free, total) = disk_space(directory)?;
    let free_pages = size(DATA).saturating_sub(used + 2 * pending);
    // A flush can turn free space into free pages. So only their sum shows that data has gone, and
    // as much of it must stay for deletions as in `keep`.
    let spare = free + size(NAME) + free_pages;
    Ok(free_pages >= MIN_FREE_PAGES_BYTES && spare >= reserve_bytes(total) * 3 / 2)
}

fn reserve_bytes(disk_bytes: u64) -> u64 {
    MAX_BYTES.min(disk_bytes / 8)
}

fn allocate(file: &File, bytes: u64) {
    if let Err(error) = grapevine_platform::allocate(file, bytes) {
        // The limits still work without the space. The length prevents another attempt.
        tracing::debug!(%error, "this file system cannot reserve space");
        let _too_long = file.set_len(bytes);
    }
}
