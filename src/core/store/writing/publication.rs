//! The only place that changes and publishes the current data of the store.
//!
//! The writer adds commits to the active memtable. The flusher freezes it, writes it to
//! `data.redb`, and replaces it by a new view of that file. Both work under one lock and publish a
//! snapshot before they release it. So a reader never misses a row that moves, and never sees an
//! old version of it. No other code gives a view to readers.

use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, Weak},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, EntityId, PartitionId, Usage};
use grapevine_util::mutex::lock;
use tokio::sync::{mpsc, watch};

use super::pacing::{FULL, Pacer};
use crate::{
    Changes, Snapshot, State,
    error::Fault,
    files::{
        data::{Mark, view::DataView},
        memtable::Memtable,
        space::{Backlog, Space},
    },
    maintenance::{disk_health::DiskHealth, reused_dots::ReusedDots},
    options::BatchLimits,
    snapshot::{Access, FrozenMemtable},
    stats::{StoreHistograms, StoreStats},
    usage::{
        changes::UsageChange,
        meters::{UsageMeter, UsageMeters},
    },
};

/// The current data, and the task of the flusher.
#[derive(Debug)]
pub(crate) struct LiveData {
    active: Arc<Memtable>,
    frozen: Option<Arc<FrozenMemtable>>,
    view: Arc<DataView>,
    /// The earlier views that readers may still have, the oldest first. Each has the size of the
    /// flushes since then, whose old pages it keeps in use.
    old_views: Vec<(Weak<DataView>, u64)>,

    /// The state that includes everything.
    state: State,
    /// The last published commit.
    mark: Mark,
    /// The last commit that changed data of users.
    changed: u64,
    /// The last commit that is durable in `data.redb`.
    applied: u64,
    committed_at: Instant,
    /// The start of the latest flush.
    frozen_at: Instant,
    pacer: Pacer,
    /// If the disk is nearly full, even a small batch is written while it still fits.
    space: Space,
    task: Task,
    /// Set by the flusher if it failed.
    flusher_failed: Option<Fault>,
}

/// The task of the flusher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    /// Write full memtables, and smaller ones when no commits come.
    Work,
    /// Write everything, then end.
    Drain,
    /// End at once.
    Stop,
}

/// The next job of the flusher.
#[derive(Debug)]
pub(crate) enum Work {
    /// Write this memtable.
    Apply(Arc<FrozenMemtable>),
    /// Replace the file, because a reader has met damage.
    Rebuild,
    /// End the thread.
    End,
}

impl LiveData {
    /// Creates the data at `mark`. `view` holds everything up to the commit `applied`, and `active`
    /// the rest.
    pub(crate) fn new(
        active: Arc<Memtable>,
        view: Arc<DataView>,
        state: State,
        mark: Mark,
        applied: u64,
    ) -> Self {
        Self {
            active,
            frozen: None,
            view,
            old_views: Vec::new(),

            state,
            applied,
            mark,
            changed: mark.number,
            committed_at: Instant::now(),
            frozen_at: Instant::now(),
            pacer: Pacer::default(),
            space: Space::UNLIMITED,
            task: Task::Work,
            flusher_failed: None,
        }
    }

    /// Returns the last published commit.
    pub(crate) const fn mark(&self) -> Mark {
        self.mark
    }

    /// Returns true if there are commits that the flusher has not begun to write. Such a commit can
    /// be without rows: a write can advance only a vector, and the write-ahead log keeps the commit
    /// until `data.redb` has the vector.
    fn has_unapplied(&self) -> bool {
        self.unapplied_commits() > 0
    }

    fn unapplied_commits(&self) -> u64 {
        let begun = self.frozen.as_ref();
        let begun = begun.map_or(self.applied, |frozen| frozen.mark.number);
        self.mark.number.saturating_sub(begun)
    }

    /// Returns true if the active memtable takes no further commit.
    fn is_full(&self, limits: &BatchLimits) -> bool {
        self.active.is_full(limits) || self.active.needs_all_of(self.space)
    }

    /// Returns true if these commits are large enough to be written when no commits come.
    fn has_idle_batch(&self, limits: &BatchLimits) -> bool {
        let bytes = self.active.idle_bytes() as u64 + self.unapplied_commits() * COMMIT_BYTES;
        self.has_unapplied() && (bytes >= limits.idle_apply_bytes as u64 || !self.space.is_ample())
    }

    /// Records that a flush of `flush_bytes` replaces the current view.
    fn retire_view(&mut self, flush_bytes: u64) {
        self.old_views.retain(|(view, _)| view.strong_count() > 0);
        self.old_views.push((Arc::downgrade(&self.view), 0));
        for (_, pinned_bytes) in &mut self.old_views {
            *pinned_bytes += flush_bytes;
        }
    }

    /// Returns true if the next flush must wait for the readers of an earlier view.
    fn waits_for_readers(&self) -> bool {
        self.old_views.iter().any(|(view, pinned_bytes)| {
            *pinned_bytes >= self.space.max_pinned_bytes && view.strong_count() > 0
        })
    }

    /// Returns true if readers have delayed the flush of a full memtable for too long.
    fn is_stuck(&self, limits: &BatchLimits) -> bool {
        self.frozen.is_none()
            && self.is_full(limits)
            && self.waits_for_readers()
            && self.committed_at.elapsed() >= MAX_READER_WAIT
    }

    /// Returns a snapshot of the current data.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            commit: self.mark.number,
            changed: self.changed,
            active: self.active.clone(),
            frozen: self.frozen.clone(),
            data: self.view.clone(),
            access: Access::Normal,
            state: self.state.clone(),
        })
    }
}

/// The data that the threads of a store and its handles share.
#[derive(Debug)]
pub(crate) struct Publication {
    live: Mutex<LiveData>,
    /// The flusher waits here for work.
    work: Condvar,
    /// The writer waits here for space in the memtable.
    space: Condvar,
    snapshot: ArcSwap<Snapshot>,
    limits: BatchLimits,
    replica: Mutex<Option<ReplicaId>>,
    /// The reason why writes are refused now.
    write_fault: Mutex<Option<Fault>>,
    subscribers: Mutex<Vec<mpsc::Sender<Arc<[CommitRecord]>>>>,
    watchers: Mutex<Vec<mpsc::Sender<Commit>>>,
    changes: watch::Sender<()>,
    stats: Mutex<StoreStats>,
    pub(crate) histograms: StoreHistograms,
    pub(crate) disk: DiskHealth,
    pub(crate) reused_dots: ReusedDots,
    /// Their usage changes under the lock of `live`, so it belongs to the published snapshot.
    pub(crate) meters: Mutex<UsageMeters>,
}

impl Publication {
    pub(crate) fn new(live: LiveData, limits: BatchLimits) -> Self {
        Self {
            snapshot: ArcSwap::new(live.snapshot()),
            changes: watch::Sender::new(()),
            live: Mutex::new(live),
            work: Condvar::new(),
            space: Condvar::new(),
            limits,
            replica: Mutex::new(None),
            write_fault: Mutex::new(None),
            subscribers: Mutex::new(Vec::new()),
            watchers: Mutex::new(Vec::new()),
            stats: Mutex::default(),
            histograms: StoreHistograms::default(),
            disk: DiskHealth::default(),
            reused_dots: ReusedDots::default(),
            meters: Mutex::default(),
        }
    }

    /// Returns the latest snapshot.
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }

    /// Sets a meter to zero. Returns the snapshot whose usage it then lacks.
    pub(crate) fn reset_meter(&self, meter: &UsageMeter) -> Arc<Snapshot> {
        let _guard = self.live();
        *lock(&meter.usage) = Usage::default();
        self.snapshot()
    }

    /// Returns the counters. Do not take another lock while you hold them.
    pub(crate) fn stats(&self) -> MutexGuard<'_, StoreStats> {
        self.stats.lock().expect(NOT_POISONED)
    }

    /// Returns the last published commit, and the last one that is durable in `data.redb`.
    pub(crate) fn progress(&self) -> (Mark, u64) {
        let live = self.live();
        (live.mark, live.applied)
    }

    /// Returns the rows that are not in `data.redb` yet, and the view of that file.
    pub(crate) fn backlog(&self) -> (Backlog, Arc<DataView>) {
        let live = self.live();
        let mut backlog = live.active.backlog();
        if let Some(frozen) = &live.frozen {
            backlog.rows += frozen.rows.len();
            backlog.bytes += frozen.rows.bytes();
        }
        (backlog, live.view.clone())
    }

    /// Tells the flusher how much space the disk has.
    pub(crate) fn set_space(&self, space: Space) {
        let mut live = self.live();
        live.space = space;
        if !space.is_ample() || live.is_full(&self.limits) {
            self.work.notify_one();
        }
    }

    /// Replaces all data after the files were reopened.
    pub(crate) fn replace(&self, new: LiveData) {
        let mut live = self.live();
        *live = new;
        *lock(&self.meters) = UsageMeters::default();
        self.snapshot.store(live.snapshot());
        drop(live);
        // The new data can include writes of a failed commit, which no watcher was told about. So
        // all watchers must begin again.
        self.watchers.lock().expect(NOT_POISONED).clear();
        self.send_change();
    }

    /// Waits until the active memtable has space for a commit. While the flusher is behind, it
    /// also makes a short pause before each commit. So writes become a little slower early, and do
    /// not stop later.
    pub(crate) fn wait_for_space(&self) -> Result<(), Fault> {
        let mut live = self.live();
        let pause = self.pause(&live);
        if !pause.is_zero() || live.is_full(&self.limits) {
            self.stats().waits_for_space += 1;
        }
        if !pause.is_zero() {
            live = self.space.wait_timeout(live, pause).expect(NOT_POISONED).0;
        }
        while live.is_full(&self.limits)
            && live.flusher_failed.is_none()
            && !live.is_stuck(&self.limits)
        {
            self.work.notify_one();
            live = self
                .space
                .wait_timeout(live, MAX_READER_WAIT)
                .expect(NOT_POISONED)
                .0;
        }
        live.flusher_failed.clone().map_or(Ok(()), Err)
    }

    /// Returns true if the memtable is full, and a long read keeps the disk from having space for
    /// its flush. Writes must then be refused, because the reader may be waiting for one of them.
    pub(crate) fn is_stuck(&self) -> bool {
        self.live().is_stuck(&self.limits)
    }

    /// Returns true if [`Self::wait_for_space`] would wait or fail now.
    pub(crate) fn delays_writes(&self) -> bool {
        let live = self.live();
        !self.pause(&live).is_zero() || live.is_full(&self.limits) || live.flusher_failed.is_some()
    }

    fn pause(&self, live: &LiveData) -> Duration {
        if live.frozen.is_none() {
            return Duration::ZERO;
        }
        let level = live.active.fill_level(&self.limits, FULL);
        live.pacer.pause(level, live.frozen_at.elapsed())
    }

    /// Returns the failure that ended the flusher, if there is one.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.live().flusher_failed.clone()
    }

    /// Publishes a commit that is durable in the write-ahead log.
    pub(crate) fn publish(&self, changes: Changes, usage: &[UsageChange], mark: Mark) {
        let mut live = self.live();
        let had_batch = live.has_idle_batch(&self.limits);
        // A moment names one cut, so a vector that advances without new cells is a change too.
        let has_advanced =
            |id| changes.state.partition(id).vector_hash != live.state.partition(id).vector_hash;
        if changes.is_of_users() || PartitionId::user_partitions().any(has_advanced) {
            live.changed = mark.number;
        }
        live.active.put(changes.rows, mark.number);
        lock(&self.meters).apply(usage);
        live.state = changes.state;
        live.mark = mark;
        live.committed_at = Instant::now();
        self.snapshot.store(live.snapshot());
        if (!had_batch && live.has_idle_batch(&self.limits)) || live.is_full(&self.limits) {
            self.work.notify_one();
        }
    }

    /// Waits until there is something to write to `data.redb`, and freezes it.
    pub(crate) fn next_work(&self) -> Work {
        let mut live = self.live();
        loop {
            let idle = live.committed_at.elapsed();
            let has_batch = live.has_idle_batch(&self.limits);
            let due = match live.task {
                Task::Stop => return Work::End,
                Task::Drain => live.has_unapplied(),
                Task::Work if live.view.alarm.is_corrupted() => return Work::Rebuild,
                Task::Work => {
                    live.is_full(&self.limits)
                        || (has_batch && idle >= self.limits.idle_apply_after)
                }
            };
            if due && live.task == Task::Work && live.waits_for_readers() {
                live = self
                    .work
                    .wait_timeout(live, READER_POLL_PERIOD)
                    .expect(NOT_POISONED)
                    .0;
                continue;
            }
            if due {
                let frozen = Arc::new(FrozenMemtable {
                    rows: core::mem::take(&mut live.active),
                    state: live.state.clone(),
                    mark: live.mark,
                });
                live.frozen = Some(frozen.clone());
                live.frozen_at = Instant::now();
                self.space.notify_one();
                return Work::Apply(frozen);
            }
            if live.task == Task::Drain {
                return Work::End;
            }
            live = if has_batch {
                let remaining = self.limits.idle_apply_after.saturating_sub(idle);
                let remaining = remaining.max(MIN_WAIT);
                self.work
                    .wait_timeout(live, remaining)
                    .expect(NOT_POISONED)
                    .0
            } else {
                self.work.wait(live).expect(NOT_POISONED)
            };
        }
    }

    /// Replaces the frozen memtable by `view`, which includes it.
    pub(crate) fn applied(&self, view: Arc<DataView>) {
        let mut live = self.live();
        if let Some(frozen) = live.frozen.take() {
            self.stats().applied_batches += 1;
            self.stats().applied_rows += frozen.rows.len() as u64;
            live.applied = frozen.mark.number;
            live.retire_view(frozen.rows.backlog().flush_bytes());
            let duration = live.frozen_at.elapsed();
            live.pacer.record_flush(duration);
            self.space.notify_one();
        }
        live.view = view;
        self.snapshot.store(live.snapshot());
    }

    /// Replaces the view of a failed file. The new view holds at least as much, because `data.redb`
    /// may have received more of the memtable.
    pub(crate) fn replace_view(&self, view: Arc<DataView>) {
        let mut live = self.live();
        live.view = view;
        self.snapshot.store(live.snapshot());
    }

    /// Makes the flusher look for work.
    pub(crate) fn wake_flusher(&self) {
        let _guard = self.live();
        self.work.notify_one();
    }

    /// Makes all later reads fail with [`StoreError::Unrepairable`](crate::StoreError).
    pub(crate) fn refuse_reads(&self, reason: &str) {
        let snapshot = Snapshot {
            access: Access::Refused(reason.into()),
            ..Snapshot::clone(&self.snapshot())
        };
        self.snapshot.store(Arc::new(snapshot));
    }

    /// Records that the flusher ends without having written the frozen memtable.
    pub(crate) fn flusher_failed(&self, fault: Fault) {
        self.live().flusher_failed = Some(fault);
        self.space.notify_one();
    }

    /// Tells the flusher to end: after it has written everything if `drain` is true, otherwise at
    /// once.
    pub(crate) fn end_flusher(&self, drain: bool) {
        self.live().task = if drain { Task::Drain } else { Task::Stop };
        self.work.notify_one();
    }

    /// Returns the replica id of this incarnation, once it has written.
    pub(crate) fn replica(&self) -> Option<ReplicaId> {
        *self.replica.lock().expect(NOT_POISONED)
    }

    pub(crate) fn set_replica(&self, replica: Option<ReplicaId>) {
        let mut current = self.replica.lock().expect(NOT_POISONED);
        if let Some(new) = replica.filter(|_| replica != *current) {
            self.reused_dots.follow(new, &self.snapshot());
        }
        *current = replica;
    }

    /// Returns the reason why writes are refused now, if they are.
    pub(crate) fn write_fault(&self) -> Option<Fault> {
        self.write_fault.lock().expect(NOT_POISONED).clone()
    }

    pub(crate) fn set_write_fault(&self, fault: Option<Fault>) {
        *self.write_fault.lock().expect(NOT_POISONED) = fault;
    }

    /// Returns a channel that changes after each commit.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(crate) fn send_change(&self) {
        let _nobody_waits = self.changes.send(());
    }

    /// Subscribes to local commits. At most `capacity` of them wait in the channel.
    pub(crate) fn subscribe(&self, capacity: usize) -> mpsc::Receiver<Arc<[CommitRecord]>> {
        let (sender, receiver) = mpsc::channel(capacity);
        let mut subscribers = self.subscribers.lock().expect(NOT_POISONED);
        subscribers.retain(|subscriber| !subscriber.is_closed());
        subscribers.push(sender);
        receiver
    }

    /// Sends local commits to the subscribers, without waiting. A full channel misses them.
    pub(crate) fn send_to_subscribers(&self, records: impl FnOnce() -> Arc<[CommitRecord]>) {
        let mut subscribers = self.subscribers.lock().expect(NOT_POISONED);
        let records = (!subscribers.is_empty()).then(records);
        let Some(records) = records.filter(|records| !records.is_empty()) else {
            return;
        };
        subscribers.retain(|subscriber| match subscriber.try_send(records.clone()) {
            Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => true,
            Err(mpsc::error::TrySendError::Closed(_)) => false,
        });
    }

    /// Subscribes to all commits. At most `capacity` of them wait in the channel. If it is full, or
    /// if a commit cannot be reported, the channel closes.
    pub(crate) fn watch(&self, capacity: usize) -> mpsc::Receiver<Commit> {
        let (sender, receiver) = mpsc::channel(capacity);
        self.watchers.lock().expect(NOT_POISONED).push(sender);
        receiver
    }

    /// Sends a commit to the watchers, without waiting.
    pub(crate) fn send_to_watchers(&self, commit: &Commit) {
        let mut watchers = self.watchers.lock().expect(NOT_POISONED);
        watchers.retain(|watcher| watcher.try_send(commit.clone()).is_ok());
    }

    fn live(&self) -> MutexGuard<'_, LiveData> {
        self.live.lock().expect(NOT_POISONED)
    }
}

/// The overhead of a commit besides its rows: about the size of a record without cells.
const COMMIT_BYTES: u64 = 128;

const NOT_POISONED: &str = "no thread panics while it holds the lock";

/// On a nearly full disk, writes wait this long for a reader that delays a flush.
const MAX_READER_WAIT: Duration = Duration::from_secs(2);
const READER_POLL_PERIOD: Duration = Duration::from_millis(5);

/// The shortest wait of the flusher, so that it cannot spin.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// One commit.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The entities that gained or lost a cell, each once.
    pub ids: Arc<[EntityId]>,
    /// The snapshot directly before this commit.
    pub previous: Arc<Snapshot>,
    /// The snapshot after this commit and before the next.
    pub snapshot: Arc<Snapshot>,
}
