//! The space on the disk, and the rules that keep the store from taking the last of it.
//!
//! - The *reserve* is a file that only takes up space. The store deletes it when the disk is nearly
//!   full. So it can start and delete, even if other programs have filled the disk.
//! - The [`SpaceLevel`] says which writes are accepted.
//! - A flush gets only a part of the free space. redb copies each page that it changes, so a flush
//!   of scattered keys can need as much space as the whole file.
//! - redb cannot reuse a page while an older reader exists, so each flush then takes new space. On
//!   a nearly full disk, the flush waits for a reader that has fallen too far behind.
//!
//! Limit: a deletion frees the space of the value. The key, a count and a contact in the trash stay
//! until garbage collection, which needs a complete pull. So a node that is full of these recovers
//! only in the partitions that get no new data.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use grapevine_platform::{allocated_bytes, disk_space};

use super::data::page_checksums::PAGE_BYTES;

const RESERVE: &str = "reserve";

/// The size of the reserve in bytes. On a small disk, it is an eighth of the disk.
const MAX_RESERVE_BYTES: u64 = 32 * 1024 * 1024;
/// A store with less data than this has a reserve of this size, while the disk has `AMPLE_BYTES`
/// free.
const SMALL_BYTES: u64 = 1024 * 1024;
const AMPLE_BYTES: u64 = 1024 * 1024 * 1024;
/// A flush gets one of so many parts of the free space. The pages that it replaces are free only
/// after the next flush, and the log must grow meanwhile.
const FLUSH_PARTS: u64 = 4;

/// The writes to user data that the disk has space for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceLevel {
    /// All writes.
    Ample,
    /// Only deletions.
    Low,
    /// Only garbage collection, and deletions that free more space than their tombstones take.
    Exhausted,
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) level: SpaceLevel,
    /// A memtable is flushed when its [`Backlog::flush_bytes`] reach this.
    pub(crate) max_flush_bytes: u64,
    /// A flush waits for a reader if the flushes since its snapshot have this size together.
    pub(crate) max_pinned_bytes: u64,
}

impl Space {
    /// The space of a disk that cannot be measured.
    pub(crate) const UNLIMITED: Self = Self {
        level: SpaceLevel::Ample,
        max_flush_bytes: u64::MAX,
        max_pinned_bytes: u64::MAX,
    };

    /// Returns true if the disk has space for new data.
    pub(crate) fn is_ample(self) -> bool {
        self.level == SpaceLevel::Ample
    }
}

/// Rows that are not in `data.redb` yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
}

impl Backlog {
    /// Returns the space that their flush needs if each row is in another page.
    pub(crate) const fn flush_bytes(self) -> u64 {
        self.rows as u64 * PAGE_BYTES as u64 + self.bytes as u64
    }
}

/// Measures the space, and creates or deletes the reserve. `used` bytes of `data_file` are not
/// free pages. `last` is the result of the previous measurement.
pub(super) fn measure(
    directory: &Path,
    data_file: &Path,
    used: u64,
    backlog: Backlog,
    last: SpaceLevel,
) -> io::Result<Space> {
    let (free, total) = disk_space(directory)?;
    let reserve = MAX_RESERVE_BYTES.min(total / 8);
    let stored = data_file
        .metadata()
        .map_or(0, |file| allocated_bytes(&file));
    let path = directory.join(RESERVE);
    let reserved = path.metadata().map_or(0, |file| file.len());

    // If another program has filled the disk, the backlog can be too large for the reserve. Its
    // flush must fail without taking that too. The replay of the log then flushes it in parts.
    let is_released = reserved > 0 && free < reserve / 4 && backlog.flush_bytes() < reserve / 2;
    if is_released {
        fs::remove_file(&path)?;
    } else if free >= 2 * reserve {
        let is_small = stored + (backlog.bytes as u64) < SMALL_BYTES && free >= AMPLE_BYTES;
        let size = if is_small { SMALL_BYTES } else { reserve };
        if reserved < size {
            allocate(&File::create(&path)?, size);
        }
    }

    // Deletions free pages inside of `data.redb`, which does not shrink. These pages are good for
    // new data, but not for the other files. A backlog takes space in both files.
    let outside = free + reserved;
    let free_pages = stored.saturating_sub(used);
    let spare = (outside + free_pages).saturating_sub(2 * backlog.bytes as u64);
    // With one threshold, each flush near it would change the level.
    let ample = if last == SpaceLevel::Ample {
        reserve * 6 / 4
    } else {
        reserve * 7 / 4
    };
    let level = if spare < reserve / 2 || outside < reserve / 8 {
        SpaceLevel::Exhausted
    } else if spare < ample {
        SpaceLevel::Low
    } else {
        SpaceLevel::Ample
    };
    let usable = if is_released { outside } else { free };
    Ok(Space {
        level,
        max_flush_bytes: usable / FLUSH_PARTS,
        max_pinned_bytes: if usable < 2 * reserve {
            u64::midpoint(usable, free_pages)
        } else {
            u64::MAX
        },
    })
}

fn allocate(file: &File, bytes: u64) {
    if let Err(error) = grapevine_platform::allocate(file, bytes) {
        // The limits still work without the space. The length prevents another attempt.
        tracing::debug!(%error, "this file system cannot reserve space");
        let _too_long = file.set_len(bytes);
    }
}
