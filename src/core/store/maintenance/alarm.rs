//! The alarm for storage failures. Any thread that sees the storage fail raises it. The writer
//! answers by reopening the files.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

/// An open file has failed.
const FAILED: u8 = 1;
/// A closed file may be opened again.
const RETRY: u8 = 2;

/// The alarm, shared by all threads of a store.
pub(crate) struct Alarm {
    raised: AtomicU8,
    /// The number of files that were opened for readers so far.
    files: AtomicU64,
    wake_writer: Box<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Alarm").finish_non_exhaustive()
    }
}

/// The number of a file for readers. Each reopened file gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileNumber(u64);

impl Alarm {
    pub(crate) fn new(wake_writer: impl Fn() + Send + Sync + 'static) -> Self {
        Self {
            raised: AtomicU8::new(0),
            files: AtomicU64::new(0),
            wake_writer: Box::new(wake_writer),
        }
    }

    /// Returns the number for a file that readers use from now on.
    pub(crate) fn next_file(&self) -> FileNumber {
        FileNumber(self.files.fetch_add(1, Ordering::AcqRel) + 1)
    }

    /// Wakes the writer, because an open file has failed.
    pub(crate) fn raise(&self) {
        self.notify(FAILED | RETRY);
    }

    /// Wakes the writer because `file` cannot be read. If a newer file has replaced it, the open
    /// file has not failed.
    pub(crate) fn raise_for(&self, file: FileNumber) {
        if file.0 == self.files.load(Ordering::Acquire) {
            self.raise();
        } else {
            self.notify(RETRY);
        }
    }

    /// Wakes the writer after `delay`, so that a failed storage is tried again even if nobody uses
    /// it.
    pub(crate) fn retry_after(self: &Arc<Self>, delay: Duration) {
        let alarm = self.clone();
        let timer = thread::Builder::new().name("store-retry".to_owned());
        let started = timer.spawn(move || {
            thread::sleep(delay);
            alarm.notify(RETRY);
        });
        if let Err(error) = started {
            // The next write tries it too.
            tracing::debug!(%error, "cannot start a timer to reopen the storage; the next write tries it");
        }
    }

    fn notify(&self, why: u8) {
        if self.raised.fetch_or(why, Ordering::AcqRel) == 0 {
            (self.wake_writer)();
        }
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.raised.load(Ordering::Acquire) != 0
    }

    /// Clears the alarm. Returns true if an open file has failed.
    pub(crate) fn lower(&self) -> bool {
        self.raised.swap(0, Ordering::AcqRel) & FAILED != 0
    }
}
