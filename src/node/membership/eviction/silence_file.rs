//! Keeps the measured silence of members across restarts, in a file of the data directory.
//!
//! The file is not replicated, and it is not synced to the disk. If it is lost or damaged, the
//! measurements begin again, which only delays an eviction. It does not exist while all members
//! are alive.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use grapevine_store::{run_blocking, small_file};
use grapevine_sync::engine::Silences;

const FILE_NAME: &str = "silence";
const FORMAT: u8 = 1;

/// The file and its last content.
#[derive(Debug)]
pub(crate) struct SilenceFile {
    path: PathBuf,
    saved: Silences,
    saved_at: Instant,
}

impl SilenceFile {
    pub(crate) async fn open(directory: &Path) -> Self {
        let path = directory.join(FILE_NAME);
        let source = path.clone();
        let saved = run_blocking(move || small_file::read(&source, FORMAT)).await;
        Self {
            path,
            saved: saved.ok().flatten().unwrap_or_default(),
            saved_at: Instant::now(),
        }
    }

    pub(crate) const fn saved(&self) -> &Silences {
        &self.saved
    }

    /// Saves longer silences once in `period`. The end of a silence is saved at once, because a
    /// crash must not bring it back.
    pub(crate) async fn save(&mut self, silences: &Silences, period: Duration) {
        let has_ended = self.saved.iter().any(|(member, saved)| {
            let current = silences.get(member);
            current.is_none_or(|current| current.total + period < saved.total)
        });
        if *silences == self.saved || (!has_ended && self.saved_at.elapsed() < period) {
            return;
        }
        self.saved.clone_from(silences);
        self.saved_at = Instant::now();
        let path = self.path.clone();
        let silences = silences.clone();
        if let Ok(Err(error)) = run_blocking(move || write(&path, &silences)).await {
            tracing::warn!(%error, "cannot save how long members have been silent");
        }
    }
}

fn write(path: &Path, silences: &Silences) -> io::Result<()> {
    if silences.is_empty() {
        return fs::remove_file(path);
    }
    small_file::write(path, FORMAT, silences)
}
