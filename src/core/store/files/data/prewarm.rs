//! Loads `data.redb` into the page cache of the operating system after a start.
//!
//! A disk reads a whole file in order much faster than its pages at random. The load begins only
//! when reads miss the page cache, so an idle node causes none. It ends when the file is closed.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, Weak},
    thread,
};

/// The load begins after this many reads from the disk. The start itself needs fewer.
const MIN_MISSES: u64 = 256;

/// The size of one read. A miss of a request may wait behind it.
const PIECE_BYTES: usize = 128 * 1024;

/// The free memory of a system that does not tell it, such as a sandbox of systemd.
const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;

/// Loads a file at most once.
#[derive(Debug)]
pub(crate) struct Prewarm {
    path: PathBuf,
    misses_before: u64,
    /// The thread runs while this exists.
    running: OnceLock<Arc<()>>,
}

impl Prewarm {
    /// `misses` is the number of reads from the disk before the file was opened.
    pub(crate) fn new(path: &Path, misses: u64) -> Self {
        Self {
            path: path.to_owned(),
            misses_before: misses,
            running: OnceLock::new(),
        }
    }

    /// Begins the load if `misses` has risen enough.
    pub(crate) fn observe(&self, misses: u64) {
        if misses >= self.misses_before + MIN_MISSES {
            self.running.get_or_init(|| self.spawn());
        }
    }

    fn spawn(&self) -> Arc<()> {
        let running = Arc::new(());
        let path = self.path.clone();
        let owner = Arc::downgrade(&running);
        let max_bytes = available_memory().unwrap_or(ASSUMED_MEMORY_BYTES) / 2;
        let thread = thread::Builder::new().name("store-prewarm".to_owned());
        let _only_slower = thread.spawn(move || {
            let bytes = load(&path, max_bytes, &owner);
            tracing::debug!(?bytes, "loaded the data file into the page cache");
        });
        running
    }
}

/// Reads the beginning of a file while `owner` exists. Returns the number of bytes.
fn load(path: &Path, max_bytes: u64, owner: &Weak<()>) -> Result<usize, io::Error> {
    // A clone of the open file would keep its lock, and share its read-ahead with random reads.
    let mut file = File::open(path)?.take(max_bytes);
    let mut piece = vec![0; PIECE_BYTES];
    let mut loaded = 0;
    while owner.strong_count() > 0
        && let read @ 1.. = file.read(&mut piece)?
    {
        loaded += read;
    }
    Ok(loaded)
}

/// Returns the memory that the page cache can use, in bytes, if the system says so.
fn available_memory() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("MemAvailable:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes.saturating_mul(1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_ends_with_the_file_the_memory_or_the_store() -> Result<(), io::Error> {
        let file = tempfile::NamedTempFile::new()?;
        let owner = Arc::new(());
        file.as_file().set_len(1_000_000)?;
        let open = Arc::downgrade(&owner);
        assert_eq!(load(file.path(), u64::MAX, &open)?, 1_000_000);
        assert_eq!(load(file.path(), 300_000, &open)?, 300_000);
        drop(owner);
        assert_eq!(load(file.path(), u64::MAX, &open)?, 0);
        Ok(())
    }

    #[test]
    fn only_enough_misses_of_this_file_begin_a_load() {
        let prewarm = Prewarm::new(Path::new("missing"), 1_000);
        prewarm.observe(1_000 + MIN_MISSES - 1);
        assert!(prewarm.running.get().is_none());
        prewarm.observe(1_000 + MIN_MISSES);
        assert!(prewarm.running.get().is_some());
    }
}
