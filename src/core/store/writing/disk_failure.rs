//! The writer's handling of a failed or full disk.
//!
//! If a commit fails, none of its writes is acknowledged, and a new incarnation begins. The
//! writer reopens the files and replays the log, as after a crash. It does that at once, unless it
//! would only fail again, for example because the disk is full. Then it waits before it tries.
//! Meanwhile, writes are refused, and reads continue.

use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use grapevine_platform::open_for_sync;

use super::{
    queued_write::Incarnation,
    writer::{OpenStorage, Storage, Writer},
};
use crate::{
    StoreError,
    error::Fault,
    files::{
        data::Data,
        flusher::{Flusher, FlusherExit},
        opener::{Files, ReplayedState, WAL, close_damaged},
        space::Space,
    },
    kernel::ONLY_DELETIONS,
};

/// The shortest time between two attempts to reopen failed files, even if the options say less.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);

/// The reason for a refusal while the flush waits for a reader.
const LONG_READ: &str =
    "the disk is nearly full, so writes are refused until a long read such as a backup has ended";

/// After a rebuild, older snapshots can read the replaced file for this long.
const REPLACED_FILE_LIFETIME: Duration = Duration::from_secs(10);

impl Writer {
    /// Waits until a commit can be made, or returns the reason why none can.
    pub(super) fn prepare_commit(&mut self) -> Result<(), Fault> {
        Arc::clone(&self.publication).disk.time(|| {
            self.prepare_storage()?;
            self.refresh_space();
            if self.publication.is_stuck() {
                return Err(Fault::from(&StoreError::NoSpace(LONG_READ.to_owned())));
            }
            Ok(())
        })
    }

    /// Waits for space in the memtable, or reopens failed files if it is time for that.
    fn prepare_storage(&mut self) -> Result<(), Fault> {
        match &self.storage {
            Storage::Open(_) => {
                if let Err(fault) = self.publication.wait_for_space() {
                    self.handle_fault(fault);
                }
            }
            Storage::Failed { tried_at, .. } if self.is_due(*tried_at) => self.reopen(),
            Storage::Failed { .. } | Storage::Unrepairable(_) => {}
        }
        match &self.storage {
            Storage::Open(_) => Ok(()),
            Storage::Failed { fault, .. } | Storage::Unrepairable(fault) => Err(fault.clone()),
        }
    }

    /// Finds out whether the disk has space for new data, and reports a change.
    fn refresh_space(&mut self) -> bool {
        let was_ample = self.space.is_ample();
        let (backlog, view) = self.publication.backlog();
        self.space = self.opener.measure_space(&view, backlog, self.space);
        self.publication.set_space(self.space);
        let is_ample = self.space.is_ample();
        if is_ample && !was_ample {
            tracing::info!("the disk has space again");
            self.publication.set_write_fault(None);
        } else if was_ample && !is_ample {
            tracing::error!("the disk is nearly full: {ONLY_DELETIONS}");
            let fault = StoreError::NoSpace(ONLY_DELETIONS.to_owned());
            self.publication.set_write_fault(Some(Fault::from(&fault)));
            self.retry_later();
        }
        is_ample
    }

    /// Tests the disk without a write of a client: writes and syncs the metadata of the log.
    pub(super) fn probe_disk(&mut self) {
        if !matches!(self.storage, Storage::Open(_)) {
            return;
        }
        let synced = Arc::clone(&self.publication).disk.time(|| {
            self.refresh_space();
            // For example, the process has too many open files. That says nothing about the disk.
            let Ok(log) = open_for_sync(&self.opener.options.directory.join(WAL)) else {
                return Ok(());
            };
            let _best_effort = log
                .metadata()
                .and_then(|metadata| log.set_modified(metadata.modified()?));
            log.sync_all()
        });
        if let Err(error) = synced {
            self.handle_fault(Fault::from(&StoreError::storage(error)));
        }
    }

    /// Wakes the writer after a while.
    fn retry_later(&self) {
        let period = self.reopen_period().max(MIN_RETRY_DELAY);
        self.opener.alarm.retry_after(period);
    }

    /// Reacts to a failed read or flush, or to the end of the pause before the next attempt.
    pub(super) fn handle_alarm(&mut self) {
        let failed = self.opener.alarm.lower();
        // A reader may have met damage.
        self.publication.wake_flusher();
        match &self.storage {
            Storage::Open(_) if failed => {
                let fault = self.publication.fault();
                self.handle_fault(fault.unwrap_or_else(|| Fault::new("a read failed")));
            }
            Storage::Failed { tried_at, .. } if self.is_due(*tried_at) => self.reopen(),
            Storage::Open(_) if !self.space.is_ample() => {
                if !self.refresh_space() {
                    self.retry_later();
                }
            }
            // The storage is already open again, or it is too early for the next attempt.
            Storage::Open(_) | Storage::Failed { .. } | Storage::Unrepairable(_) => {}
        }
    }

    fn reopen_period(&self) -> Duration {
        Duration::from_millis(self.opener.options.reopen_period_ms)
    }

    /// Returns true if it is time to reopen the files again. The last attempt was at `tried_at`.
    fn is_due(&self, tried_at: Instant) -> bool {
        tried_at.elapsed() >= self.reopen_period()
    }

    /// Makes the next write begin a new incarnation. A commit failed, and it is unknown whether the
    /// write-ahead log has it.
    pub(super) fn end_incarnation(&mut self) {
        self.incarnation = Incarnation::new(self.store_id, self.opener.options.leaf);
        self.publication.set_replica(None);
    }

    /// Closes the failed files and reopens them: at once, unless it has just done that.
    pub(super) fn handle_fault(&mut self, fault: Fault) {
        let is_due = self.reopened_at.is_none_or(|time| self.is_due(time));
        let failed = Storage::Failed {
            fault: fault.clone(),
            data: None,
            tried_at: Instant::now(),
        };
        let previous = core::mem::replace(&mut self.storage, failed);
        let open_data = match previous {
            Storage::Open(OpenStorage { wal, flusher }) => {
                let exit = flusher.end(false);
                drop(wal);
                match exit {
                    Some(FlusherExit::Rebuilt(replaced)) => {
                        self.reopen();
                        return close_later(replaced);
                    }
                    Some(FlusherExit::Stopped(data)) => Some(data).filter(Data::is_good),
                    Some(FlusherExit::Failed(data)) => {
                        close_damaged(data.database);
                        None
                    }
                    None => None,
                }
            }
            Storage::Failed { data, .. } => data,
            Storage::Unrepairable(_) => None,
        };
        tracing::error!(%fault, "the storage failed");
        self.publication.disk.record(fault.condition());
        if is_due {
            if let Storage::Failed { data, .. } = &mut self.storage {
                *data = open_data;
            }
            self.reopen();
        } else {
            self.refuse_writes(fault, open_data);
        }
    }

    /// Refuses writes because of `fault` until the next attempt. Reads go on from `open_data`, or
    /// from a reopened `data.redb`. Acknowledged writes that are not in that file are in the
    /// memtable.
    fn refuse_writes(&mut self, fault: Fault, open_data: Option<Data>) {
        let tried_at = Instant::now();
        let data = open_data
            .filter(Data::is_good)
            .or_else(|| match self.reopen_for_reads() {
                Ok(data) => Some(data),
                Err(error) => {
                    tracing::error!(%error, "data.redb cannot be reopened, so reads fail too");
                    None
                }
            });
        self.opener.alarm.lower();
        self.publication.set_write_fault(Some(fault.clone()));
        self.storage = Storage::Failed {
            fault,
            data,
            tried_at,
        };
        self.retry_later();
    }

    fn reopen_for_reads(&self) -> Result<Data, StoreError> {
        let data = self.opener.open_for_reads(self.files_id)?;
        self.publication.replace_view(data.view()?);
        Ok(data)
    }

    /// Makes one attempt to reopen failed files.
    fn reopen(&mut self) {
        self.opener.alarm.lower();
        let Storage::Failed { data, fault, .. } = &mut self.storage else {
            return;
        };
        let open_data = data.take();
        let last_fault = fault.clone();
        let checked = if last_fault.is_no_space() {
            self.opener.release_reserve_if_full();
            self.opener.check_space()
        } else {
            Ok(())
        };
        let opened = match checked {
            // Only a closed file is rebuilt.
            Ok(()) if self.opener.rebuild().is_pending() => {
                drop(open_data);
                self.try_reopen(None)
            }
            Ok(()) => self.try_reopen(open_data.filter(Data::is_good)),
            Err(error) => Err((error, open_data)),
        };
        match opened {
            Ok(storage) => {
                self.storage = Storage::Open(storage);
                self.publication.set_write_fault(None);
                self.space = Space::UNLIMITED;
                self.reopened_at = Some(Instant::now());
                self.publication.stats().reopens += 1;
                tracing::info!("the storage is open again");
            }
            Err((
                ref error @ (StoreError::Unrepairable(ref reason)
                | StoreError::Unreadable(ref reason)),
                _,
            )) => {
                tracing::error!("{error}");
                let fault = Fault::from(error);
                self.publication.refuse_reads(reason);
                self.publication.set_write_fault(Some(fault.clone()));
                self.storage = Storage::Unrepairable(fault);
            }
            Err((error, mut open_data)) => {
                if matches!(error, StoreError::Corrupted(_))
                    && self.opener.rebuild().request().is_ok()
                {
                    open_data = None;
                }
                let fault = Fault::from(&error);
                if fault == last_fault {
                    tracing::debug!(%fault, "the storage still fails");
                } else {
                    tracing::error!(%fault, "the storage could not be reopened");
                }
                self.refuse_writes(fault, open_data);
            }
        }
    }

    /// Opens the files and replays the log. After an error, it returns `data.redb` if that is open.
    fn try_reopen(
        &self,
        open_data: Option<Data>,
    ) -> Result<OpenStorage, (StoreError, Option<Data>)> {
        let mut files = self.opener.reopen(open_data)?;
        let on_flush = |view| self.publication.replace_view(view);
        let replayed = match self.opener.replay_with(&mut files, on_flush) {
            Ok(replayed) => replayed,
            Err(error) => return Err((error, Some(files.data))),
        };
        let ReplayedState { live, base } = replayed;
        let Files { wal, data } = files;
        self.publication.replace(live);
        let flusher = Flusher::start(self.publication.clone(), data, base, self.opener.rebuild())
            .map_err(|error| (error, None))?;
        Ok(OpenStorage { wal, flusher })
    }
}

/// Closes a replaced file when the reads that use it have ended.
fn close_later(replaced: Data) {
    let timer = thread::Builder::new().name("store-close".to_owned());
    let _detached = timer.spawn(move || {
        thread::sleep(REPLACED_FILE_LIFETIME);
        close_damaged(replaced.database);
    });
}
