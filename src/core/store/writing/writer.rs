//! The writer: it decides and commits all writes, one group at a time.
//!
//! It takes the waiting writes from its queue as a group, and decides each one against the state
//! that includes the writes before it. Then it appends the group to the write-ahead log as one
//! record. Only when that record is durable does it publish the changes, answer the callers, and
//! send the local commits to the subscribers. All writes of a group share one commit.
//!
//! If a commit fails, no write of the group is acknowledged, and a new incarnation begins. The
//! writer reopens the failed files and replays the log, as after a crash. It does that at once,
//! unless it would only fail again, for example because the disk is full. Then it waits before it
//! tries. Meanwhile, writes are refused, and reads continue.

use std::{
    fs::File,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use grapevine_crdt::raw::Dot;
use grapevine_model::{Claim, CommitRecord, EntityId, PartitionId};
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    publication::Publication,
    queued_write::{Incarnation, QueuedWrite},
};
use crate::{
    Changes, Commit, CommitGroup, StoreError, Table, WriteBatch,
    error::Fault,
    files::{
        data::{Data, Mark},
        flusher::{Flusher, FlusherExit},
        recovery::{Files, Opener, RecoveredState, WAL, close_damaged},
        wal::Wal,
    },
    kernel::ONLY_DELETIONS,
    layout,
    maintenance::watched_clock::WatchedClock,
};

/// The maximum number of writes in one group.
const MAX_GROUP_WRITES: usize = 4_096;

/// A group accepts no more writes once its operations and their rows have about this many bytes.
/// One write may exceed the limit, but it is never larger than a frame or a request body.
const MAX_GROUP_BYTES: usize = 4 * 1024 * 1024;

/// The shortest time between two attempts to reopen failed files, even if the options say less.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);

/// The disk counts as fast while a commit takes less than this on average.
const FAST_COMMIT: Duration = Duration::from_millis(1);

/// After a rebuild, older snapshots can read the replaced file for this long.
const REPLACED_FILE_LIFETIME: Duration = Duration::from_secs(10);

/// The state of the writer.
pub(crate) struct Writer {
    /// The moving average of the time that the write-ahead log needs for a group.
    pub(crate) commit_time: Duration,
    pub(crate) publication: Arc<Publication>,
    pub(crate) clock: Arc<WatchedClock>,
    pub(crate) opener: Opener,
    pub(crate) storage: Storage,
    pub(crate) incarnation: Incarnation,
    pub(crate) store_id: Uuid,
    /// Whether the disk had space for new data when it was last checked.
    pub(crate) has_space: bool,
    /// The time when the files were last reopened.
    pub(crate) reopened_at: Option<Instant>,
    /// Becomes `true` once the files are closed.
    pub(crate) closed: watch::Sender<bool>,
}

/// The state of the files.
pub(crate) enum Storage {
    /// The files are open.
    Open(OpenStorage),
    /// The files failed and could not be reopened. `data.redb` may still serve reads.
    Failed {
        fault: Fault,
        data: Option<Data>,
        tried_at: Instant,
    },
    /// `data.redb` has damage that only an operator can remove. The store serves nothing.
    Unrepairable(Fault),
}

/// The write-ahead log, and the flusher, which owns `data.redb`.
pub(crate) struct OpenStorage {
    wal: Wal,
    flusher: Flusher,
}

impl OpenStorage {
    pub(crate) const fn new(wal: Wal, flusher: Flusher) -> Self {
        Self { wal, flusher }
    }
}

/// A group that is durable.
struct DurableGroup {
    group: CommitGroup,
    /// For each operation of the group, whether it is a write of this node.
    local: Vec<bool>,
    /// The entities that the group changed. They are collected even if there are no watchers: one
    /// that subscribes while the group is being published must get them.
    ids: Vec<EntityId>,
}

impl Writer {
    /// Returns true if the next commit will probably be short: the disk is fast, and the memtable
    /// has space.
    pub(super) fn is_quick(&self) -> bool {
        matches!(self.storage, Storage::Open(_))
            && self.commit_time < FAST_COMMIT
            && !self.publication.delays_writes()
    }

    /// Commits `first`, and as many writes from `more` as fit in the group.
    pub(super) fn commit_group(
        &mut self,
        first: Box<dyn QueuedWrite>,
        more: &mut dyn FnMut() -> Option<Box<dyn QueuedWrite>>,
    ) {
        let publication = Arc::clone(&self.publication);
        let prepare = || self.prepare_storage().map(|()| self.refresh_space());
        let has_space = match publication.disk.time(prepare) {
            Ok(has_space) => has_space,
            Err(fault) => return first.complete(Err(&|| fault.to_failed_error())),
        };
        let snapshot = self.publication.snapshot();
        let mut write_batch = WriteBatch::new(
            &*snapshot,
            snapshot.state().clone(),
            self.opener.options.schema,
        )
        .with_history(self.opener.options.history)
        .with_space(has_space);
        let (now, leapt) = self.clock.unix_ms();
        if leapt {
            tracing::warn!(
                "the time of day jumped: the machine slept, its clock was set, or it was restored to a snapshot; \
                 the next write begins a new incarnation"
            );
            self.incarnation.end_at_next_write();
        }
        let mut writes: Vec<Box<dyn QueuedWrite>> = Vec::new();
        let mut local = Vec::new();
        let mut next = Some(first);
        while let Some(mut write) = next.take() {
            let before = write_batch.steps();
            write_batch.observe(self.clock.observed());
            write.decide(&mut write_batch, &mut self.incarnation, now);
            local.resize(local.len() + write_batch.steps() - before, write.is_local());
            writes.push(write);
            if writes.len() < MAX_GROUP_WRITES && write_batch.bytes() < MAX_GROUP_BYTES {
                next = more();
            }
        }
        self.publication.stats().steps += writes.len() as u64;
        if write_batch.clashes() > 0 {
            let clashes = write_batch.clashes();
            self.publication.stats().clashes += clashes;
            tracing::error!(
                clashes,
                "a peer sent cells that differ from stored cells with the same dot"
            );
        }
        let collected = write_batch.collected();
        let result = if write_batch.is_empty() {
            Ok(None)
        } else {
            self.commit(write_batch, local).map(Some)
        };
        match result {
            Ok(committed) => {
                self.publication.stats().collected += collected;
                self.publication.set_replica(self.incarnation.replica());
                for write in writes {
                    write.complete(Ok(()));
                }
                if let Some(committed) = committed {
                    self.announce(committed);
                }
            }
            Err(error) => {
                self.publication.stats().failed_commits += 1;
                let fault = Fault::from(&error);
                for write in writes {
                    write.complete(Err(&|| fault.to_commit_error()));
                }
                if !matches!(error, StoreError::Codec(_)) {
                    self.end_incarnation();
                    self.recover(fault);
                }
            }
        }
    }

    /// Makes the group durable and then visible. After an error it is not visible, and may or may
    /// not be durable.
    fn commit(
        &mut self,
        write_batch: WriteBatch<'_>,
        local: Vec<bool>,
    ) -> Result<DurableGroup, StoreError> {
        let Storage::Open(storage) = &mut self.storage else {
            return Err(StoreError::Closed);
        };
        let (mark, applied) = self.publication.progress();
        let number = mark.number + 1;
        let (group, changes) = write_batch.finish(number);
        let steps = u32::try_from(local.len()).unwrap_or(u32::MAX);
        let began = Instant::now();
        let append = || storage.wal.append(&group, mark.chain, applied);
        let chain = self.publication.disk.time(append)?;
        let histograms = &self.publication.histograms;
        let took = began.elapsed();
        self.commit_time = (self.commit_time * 7 + took) / 8;
        histograms.commit_seconds.observe(took.as_secs_f64());
        histograms.commit_steps.observe(f64::from(steps));
        let mark = Mark {
            number,
            chain,
            clock: group.clock,
        };
        let ids = changed_ids(&changes);
        self.publication.publish(changes, mark);
        self.publication.stats().commits += 1;
        Ok(DurableGroup { group, local, ids })
    }

    /// Sends the commit to the watchers, and its local writes to the subscribers.
    fn announce(&self, committed: DurableGroup) {
        self.publication.send_to_watchers(&Commit {
            ids: committed.ids.into(),
            snapshot: self.publication.snapshot(),
        });
        self.publication
            .send_to_subscribers(|| records(committed.group, &committed.local));
        self.publication.send_change();
    }

    /// Waits until a group can be committed, or returns the reason why none can.
    fn prepare_storage(&mut self) -> Result<(), Fault> {
        match &self.storage {
            Storage::Open(_) => {
                if let Err(fault) = self.publication.wait_for_space() {
                    self.recover(fault);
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
        let before = self.has_space;
        self.has_space = self.opener.has_space(self.publication.pending_bytes());
        self.publication.set_has_space(self.has_space);
        if self.has_space && !before {
            tracing::info!("the disk has space again");
            self.publication.set_write_fault(None);
        } else if before && !self.has_space {
            tracing::error!("the disk is nearly full: {ONLY_DELETIONS}");
            let fault = StoreError::NoSpace(ONLY_DELETIONS.to_owned());
            self.publication.set_write_fault(Some(Fault::from(&fault)));
            self.retry_later();
        }
        self.has_space
    }

    /// Tests the disk without a write of a client: writes and syncs the metadata of the log.
    pub(super) fn probe_disk(&mut self) {
        if !matches!(self.storage, Storage::Open(_)) {
            return;
        }
        let synced = Arc::clone(&self.publication).disk.time(|| {
            self.refresh_space();
            // For example, the process has too many open files. That says nothing about the disk.
            let Ok(log) = File::open(self.opener.options.directory.join(WAL)) else {
                return Ok(());
            };
            let _not_the_owner = log
                .metadata()
                .and_then(|metadata| log.set_modified(metadata.modified()?));
            log.sync_all()
        });
        if let Err(error) = synced {
            self.recover(Fault::from(&StoreError::storage(error)));
        }
    }

    /// Wakes the writer after a while.
    fn retry_later(&self) {
        let period = self.reopen_period().max(MIN_RETRY_DELAY);
        self.opener.alarm.retry_after(period);
    }

    pub(super) fn handle_alarm(&mut self) {
        let failed = self.opener.alarm.lower();
        // A reader may have met damage.
        self.publication.wake_flusher();
        match &self.storage {
            Storage::Open(_) if failed => {
                let fault = self.publication.fault();
                self.recover(fault.unwrap_or_else(|| Fault::new("a read failed")));
            }
            Storage::Failed { tried_at, .. } if self.is_due(*tried_at) => self.reopen(),
            Storage::Open(_) if !self.has_space => {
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
    fn end_incarnation(&mut self) {
        self.incarnation = Incarnation::new(self.store_id);
        self.publication.set_replica(None);
    }

    /// Closes the failed files and reopens them: at once, unless that would only fail again.
    fn recover(&mut self, fault: Fault) {
        // The reserve can give a full disk space again.
        let at_once = self.reopened_at.is_none_or(|before| self.is_due(before))
            && (!fault.is_no_space()
                || !self.opener.has_space(0) && self.opener.check_space().is_ok());
        let failed = Storage::Failed {
            fault: fault.clone(),
            data: None,
            tried_at: Instant::now(),
        };
        let before = core::mem::replace(&mut self.storage, failed);
        let retained = match before {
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
        if at_once {
            if let Storage::Failed { data, .. } = &mut self.storage {
                *data = retained;
            }
            self.reopen();
        } else {
            self.refuse_writes(fault, retained);
        }
    }

    /// Refuses writes because of `fault` until the next attempt. Reads go on from `retained`, or
    /// from a reopened `data.redb`. Acknowledged writes that are not in that file are in the
    /// memtable.
    fn refuse_writes(&mut self, fault: Fault, retained: Option<Data>) {
        let tried_at = Instant::now();
        let data = retained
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
        let data = self.opener.open_for_reads(self.store_id)?;
        self.publication.replace_view(data.view()?);
        Ok(data)
    }

    fn reopen(&mut self) {
        self.opener.alarm.lower();
        let Storage::Failed { data, fault, .. } = &mut self.storage else {
            return;
        };
        let retained = data.take();
        let before = fault.clone();
        let checked = if before.is_no_space() {
            self.opener.check_space()
        } else {
            Ok(())
        };
        let opened = match checked {
            // Only a closed file is rebuilt.
            Ok(()) if self.opener.rebuild().is_pending() => {
                drop(retained);
                self.try_reopen(None)
            }
            Ok(()) => self.try_reopen(retained.filter(Data::is_good)),
            Err(error) => Err((error, retained)),
        };
        match opened {
            Ok(storage) => {
                self.storage = Storage::Open(storage);
                self.publication.set_write_fault(None);
                self.has_space = true;
                self.reopened_at = Some(Instant::now());
                self.publication.stats().recoveries += 1;
                tracing::info!("the storage is open again");
            }
            Err((ref error @ StoreError::Unrepairable(ref reason), _)) => {
                tracing::error!("{error}");
                let fault = Fault::from(error);
                self.publication.refuse_reads(reason);
                self.publication.set_write_fault(Some(fault.clone()));
                self.storage = Storage::Unrepairable(fault);
            }
            Err((error, mut retained)) => {
                if matches!(error, StoreError::Corrupted(_))
                    && self.opener.rebuild().request().is_ok()
                {
                    retained = None;
                }
                let fault = Fault::from(&error);
                if fault == before {
                    tracing::debug!(%fault, "the storage still fails");
                } else {
                    tracing::error!(%fault, "the storage could not be reopened");
                }
                self.refuse_writes(fault, retained);
            }
        }
    }

    fn try_reopen(
        &self,
        retained: Option<Data>,
    ) -> Result<OpenStorage, (StoreError, Option<Data>)> {
        let mut files = self.opener.reopen(retained)?;
        let recovered = match self.opener.recover(&mut files) {
            Ok(recovered) => recovered,
            Err(error) => return Err((error, Some(files.data))),
        };
        let RecoveredState { live, base } = recovered;
        let Files { wal, data } = files;
        self.publication.replace(live);
        let flusher = Flusher::start(self.publication.clone(), data, base, self.opener.rebuild())
            .map_err(|error| (error, None))?;
        Ok(OpenStorage::new(wal, flusher))
    }

    /// Writes the memtable to `data.redb` and closes the files.
    pub(super) fn end(self) {
        if let Storage::Open(OpenStorage { wal, flusher }) = self.storage {
            drop(flusher.end(true));
            drop(wal);
        }
        tracing::debug!("the store is closed");
        self.closed.send_replace(true);
    }
}

/// Closes a replaced file when the reads that use it have ended.
fn close_later(replaced: Data) {
    let timer = thread::Builder::new().name("store-close".to_owned());
    let _closed_now = timer.spawn(move || {
        thread::sleep(REPLACED_FILE_LIFETIME);
        close_damaged(replaced.database);
    });
}

/// Returns the local writes of a group: one record for each unbroken run of writes by one replica
/// to one partition, in order. A rejoin writes under the same replica id, but is not pushed to
/// peers.
fn records(group: CommitGroup, local: &[bool]) -> Arc<[CommitRecord]> {
    let ops = group.ops.into_iter().zip(local);
    let mut local_ops: Vec<_> = ops.filter_map(|(op, local)| local.then_some(op)).collect();
    local_ops.sort_by_cached_key(|op| op.partition);
    let mut runs: Vec<CommitRecord> = Vec::with_capacity(local_ops.len());
    for op in local_ops {
        let Claim::Advance {
            replica,
            after,
            upto,
            needs,
        } = op.claim
        else {
            continue;
        };
        match runs
            .last_mut()
            .filter(|run| (run.partition, run.replica, run.upto) == (op.partition, replica, after))
        {
            Some(run) => {
                run.upto = upto;
                let is_inside = |dot: &Dot| dot.replica == replica && dot.seq > run.after;
                let outside = needs.iter().filter(|dot| !is_inside(dot));
                run.needs.merge(&outside.collect());
                run.entities.extend(op.entities);
            }
            None => runs.push(CommitRecord {
                partition: op.partition,
                replica,
                after,
                upto,
                needs,
                entities: op.entities,
            }),
        }
    }
    runs.into()
}

/// Returns the entities of present partitions whose rows change, each once.
fn changed_ids(changes: &Changes) -> Vec<EntityId> {
    let present = changes.state.present();
    let is_present = |number: &u8| present.contains(PartitionId::new(*number));
    let rows = changes.rows.iter();
    rows.filter(|((table, key), _)| {
        *table == Table::Entities && key.first().is_some_and(is_present)
    })
    .filter_map(|((_, key), _)| layout::parse_entity_key(key).ok())
    .collect()
}
