//! The reserve: a file that only takes up space. The store deletes it when the disk is nearly full.
//! So there is always space for deletions, for a start, and for compaction, even if other programs
//! have filled the disk.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

const NAME: &str = "reserve";

/// The size of the reserve in bytes. On a small disk, it is an eighth of the disk.
const MAX_BYTES: u64 = 32 * 1024 * 1024;

/// Returns true if the disk has space for new data, besides the `pending` bytes that are not in
/// `data.redb` yet. Creates the reserve if there is enough space, and deletes it when nothing else
/// is left.
pub(super) fn keep(directory: &Path, pending: u64) -> io::Result<bool> {
    let disk = rustix::fs::statvfs(directory)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let bytes = MAX_BYTES.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 8);
    let path = directory.join(NAME);
    if path.try_exists()? {
        if free < bytes / 8 {
            fs::remove_file(&path)?;
            return Ok(false);
        }
        // A flush writes new pages before it gives the old ones free.
        return Ok(free >= bytes / 2 + 2 * pending);
    }
    if free < 2 * bytes {
        return Ok(false);
    }
    let file = File::create(&path)?;
    let flags = rustix::fs::FallocateFlags::empty();
    if let Err(error) = rustix::fs::fallocate(&file, flags, 0, bytes) {
        // The limits above still work without the space.
        tracing::debug!(%error, "this file system cannot reserve space");
    }
    Ok(true)
}
