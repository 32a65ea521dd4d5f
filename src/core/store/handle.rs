//! The handle through which the layers above use the store.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use grapevine_crdt::raw::{FieldCell, ReplicaId, Timestamp};
use grapevine_model::{CommitRecord, Condition, EntityId, LeafId, LeafScope, Op, StoreHooks};
use grapevine_platform::{allocated_bytes, disk_space};
use grapevine_telemetry::{
    metrics::{Exposition, to_f64},
    traces::WriteSpans,
};
use grapevine_util::{clock::WallClock, future::BoxFuture, mutex::lock};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

use super::{
    BatchWriter, Commit, Edit, HistoryLimits, Identity, Outcome, ReusedDots, Snapshot, StoreError,
    StoreOptions, StoreStats,
    files::{
        disk::{Disk, FileSystem},
        flusher::Flusher,
        opener::{DATA, Files, Opener, ReplayedState, WAL},
        space::Space,
    },
    kernel::ItemChange,
    maintenance::{alarm::Alarm, confirmed_clock::ConfirmedClock, watched_clock::WatchedClock},
    writing::{
        batch::Batch,
        handover::{ResumeIncarnation, StoreFingerprint, SuspendedIncarnation},
        publication::Publication,
        queued_write::{
            BundleOperation, EndIncarnation, Incarnation, PeerOperation, QueuedWrite,
            RenewIncarnation,
        },
        writer::{OpenStorage, Storage, Writer},
        writer_thread::{Job, WriterThread},
    },
};
use crate::{
    UsageMeter, bundle::LossyReset, error::WriteError, files::data::disk_reads::DiskReads,
    run_blocking, runtime::Erased, scan_usage,
};

/// The way in which a batch is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// On the writer thread. The calling thread is free meanwhile.
    Queued,
    /// On the calling thread, if the writer thread is idle, the disk is fast and the memtable has
    /// space. Otherwise like `Queued`. This is faster, but the calling thread waits for the disk:
    /// it must not be one that serves peers.
    Inline,
    /// Like `Queued`, for writes that no client has asked for. They do not move the logical clock
    /// beyond confirmed time, so a wall clock that is ahead has no lasting effect.
    Background,
}

/// An open store. Cheap to clone; all clones are one store. The store closes soon after the last
/// clone is dropped. [`Store::close`] waits until it is closed.
#[derive(Clone, Debug)]
pub struct Store {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    identity: Identity,
    hooks: &'static StoreHooks,
    history: HistoryLimits,
    directory: PathBuf,
    queue: mpsc::Sender<Job>,
    queue_wait: Duration,
    writer: WriterThread,
    publication: Arc<Publication>,
    reads: Arc<DiskReads>,
    alarm: Arc<Alarm>,
    clock: Arc<WatchedClock>,
    confirmed_clock: Arc<ConfirmedClock>,
    suspended: Arc<Mutex<Option<SuspendedIncarnation>>>,
    closed: watch::Receiver<bool>,
    /// The number of reopens and of changes to the partition of the schemas, at the last comparison
    /// of the indexes with the schemas. A reopen counts because a rebuild copies no index.
    reconciled: tokio::sync::Mutex<Option<(u64, u64)>>,
    /// The last reset whose lost writes were saved. Its further pages need not look for them.
    saved_reset: Mutex<Option<LossyReset>>,
}

impl Store {
    /// Returns the scope of this node, if it is a scoped leaf and has received it.
    #[must_use]
    pub fn own_scope(&self) -> Option<Arc<LeafScope>> {
        if !self.identity().is_scoped() {
            return None;
        }
        // A scoped leaf stores no other scope.
        self.snapshot().state().scopes()?.iter().next().cloned()
    }

    /// Opens the store in `options.directory`, or creates one there. This reads and writes files,
    /// so do not call it on a thread of the async executor.
    pub fn open(options: StoreOptions, clock: Arc<dyn WallClock>) -> Result<Self, StoreError> {
        Self::open_on(options, clock, Box::<FileSystem>::default())
    }

    /// Returns the hooks with which the store was opened.
    #[must_use]
    pub fn hooks(&self) -> &'static StoreHooks {
        self.inner.hooks
    }

    /// Returns the limits of the history of entities.
    #[must_use]
    pub fn history_limits(&self) -> HistoryLimits {
        self.inner.history
    }

    pub(super) fn open_on(
        options: StoreOptions,
        clock: Arc<dyn WallClock>,
        disk: Box<dyn Disk>,
    ) -> Result<Self, StoreError> {
        let limits = options.batch();
        let hooks = options.hooks;
        let history = options.history;
        let queue_wait = Duration::from_millis(options.queue_wait_ms);
        let directory = options.directory.clone();
        let (queue, receiver) = mpsc::channel(options.queue_length.max(1));
        let weak_queue = queue.downgrade();
        let alarm = Arc::new(Alarm::new(move || {
            // A full queue holds writes, which wake the writer too.
            let _full = weak_queue.upgrade().map(|queue| queue.try_send(Job::Wake));
        }));
        let reads = disk.reads();
        let opener = Opener {
            options,
            disk,
            alarm: alarm.clone(),
        };
        let (Files { wal, data }, ReplayedState { live, base }) = opener.start()?;
        let leaf = opener.options.leaf;
        let stored_id = data.current_id()?;
        if opener.options.renew_id || leaf.is_some_and(|leaf| !leaf.owns_store(stored_id)) {
            // A part of the data never passes for the whole.
            let is_scoped = opener.options.is_scoped || LeafId::is_scoped_store(stored_id);
            data.renew_id(leaf, is_scoped)?;
        }
        let identity = Identity {
            store_id: data.current_id()?,
            boots: data.count_boot()?,
            leaf,
        };
        let publication = Arc::new(Publication::new(live, limits));
        let flusher = Flusher::start(publication.clone(), data, base, opener.rebuild())?;
        let (closed, is_closed) = watch::channel(false);
        let confirmed_clock = Arc::new(ConfirmedClock::new(clock.clone(), &directory));
        let clock = Arc::new(WatchedClock::new(clock));
        let suspended = Arc::default();
        let writer = Writer {
            commit_time: Duration::ZERO,
            publication: publication.clone(),
            clock: clock.clone(),
            confirmed_clock: confirmed_clock.clone(),
            opener,
            files_id: wal.store_id(),
            storage: Storage::Open(OpenStorage { wal, flusher }),
            incarnation: Incarnation::new(identity.store_id, leaf),
            store_id: identity.store_id,
            space: Space::UNLIMITED,
            reopened_at: None,
            suspended: Arc::clone(&suspended),
            closed,
        };
        let writer = WriterThread::start(writer, receiver)?;
        Ok(Self {
            inner: Arc::new(Inner {
                identity,
                hooks,
                history,
                directory,
                queue,
                queue_wait,
                writer,
                reads,
                alarm,
                publication,
                clock,
                confirmed_clock,
                suspended,
                closed: is_closed,
                reconciled: tokio::sync::Mutex::default(),
                saved_reset: Mutex::default(),
            }),
        })
    }

    /// Returns the identity of this store.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.inner.identity
    }

    /// Returns the data directory, in which other parts of a node have small files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.inner.directory
    }

    /// Returns the replica id of this incarnation; `None` before its first write.
    #[must_use]
    pub fn replica(&self) -> Option<ReplicaId> {
        self.inner.publication.replica()
    }

    /// Returns the latest committed snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.inner.publication.snapshot()
    }

    /// Returns the counters since the store was opened.
    #[must_use]
    pub fn stats(&self) -> StoreStats {
        let mut stats = *self.inner.publication.stats();
        (stats.disk_reads, stats.disk_read_time) = self.inner.reads.totals();
        stats.corruptions = self.inner.alarm.corruptions.load(Ordering::Relaxed);
        stats.clashes = self.reused_dots().count();
        stats
    }

    /// Returns the entities whose writes share a dot with other writes.
    #[must_use]
    pub fn reused_dots(&self) -> &ReusedDots {
        &self.inner.publication.reused_dots
    }

    /// Adds the metrics of the store.
    pub fn measure(&self, out: &mut Exposition) {
        let stats = self.stats();
        stats.measure(out);
        stats.measure_others(out);
        self.inner.publication.histograms.measure(out);
        let (waiting, limit) = self.queue();
        let help = "Writes that wait for the writer thread";
        out.gauge("grapevine_store_queue_steps", help, to_f64(waiting));
        let help = "The most writes that may wait for the writer thread";
        out.gauge("grapevine_store_queue_limit_steps", help, to_f64(limit));
        let rows = self.snapshot().memtable_rows();
        let help = "Rows in the write-ahead log that are not in data.redb yet";
        out.gauge("grapevine_store_memtable_rows", help, to_f64(rows));
        let damaged = self.snapshot().state().damaged().len();
        let help = "Damaged entities that wait for a copy from a peer";
        out.gauge("grapevine_store_damaged_entities", help, to_f64(damaged));
        self.snapshot().state().indexes().measure(out);
        let is_writable = self.disk_fault().is_none();
        let help = "1 if the store accepts writes";
        out.flag("grapevine_store_writable", help, is_writable);
        let sizes = [WAL, DATA].map(|name| {
            let file = self.inner.directory.join(name).metadata();
            let bytes = file.map_or(0, |file| file.len());
            (vec![("file", name.to_owned())], to_f64(bytes))
        });
        let help = "Size of the files of the store";
        out.gauges("grapevine_store_file_bytes", help, sizes);
        if let Ok((free, total)) = disk_space(&self.inner.directory) {
            let help = "Free space that the node can use on the file system of its data";
            out.gauge("grapevine_disk_free_bytes", help, to_f64(free));
            let help = "Size of the file system with the data";
            out.gauge("grapevine_disk_size_bytes", help, to_f64(total));
        }
    }

    /// Returns the number of writes in the writer's queue, and the length of the queue.
    #[must_use]
    pub fn queue(&self) -> (usize, usize) {
        let capacity = self.inner.queue.max_capacity();
        (capacity - self.inner.queue.capacity(), capacity)
    }

    /// Returns the size of the file system with the data, in bytes; `None` if it cannot be read.
    #[must_use]
    pub fn disk_size_bytes(&self) -> Option<u64> {
        disk_space(&self.inner.directory)
            .ok()
            .map(|(_, total)| total)
    }

    /// Returns the disk space of `data.redb` plus the free space of its file system, in bytes;
    /// `None` if they cannot be read.
    #[must_use]
    pub fn capacity_bytes(&self) -> Option<u64> {
        let (free, _) = disk_space(&self.inner.directory).ok()?;
        let file = self.inner.directory.join(DATA).metadata().ok()?;
        Some(free.saturating_add(allocated_bytes(&file)))
    }

    /// Returns true if the store was closed, or its threads have ended. It accepts no more writes.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.inner.queue.is_closed()
    }

    /// Returns the reason why writes are refused now, if they are: the disk is full, a file failed,
    /// or the store is closed.
    #[must_use]
    pub fn write_fault(&self) -> Option<String> {
        if self.has_ended() {
            return Some(StoreError::Closed.to_string());
        }
        self.inner
            .publication
            .write_fault()
            .map(|fault| fault.to_string())
    }

    /// Returns what is wrong with the disk now, or was in the last seconds. It never waits for the
    /// disk.
    #[must_use]
    pub fn disk_fault(&self) -> Option<Condition> {
        let publication = &self.inner.publication;
        let refusal = publication.write_fault().map(|fault| fault.condition());
        let ended = self.has_ended().then_some(Condition::DiskFailed);
        publication.disk.fault().max(refusal).max(ended)
    }

    /// Lets an idle writer test the disk, so that [`Self::disk_fault`] shows a fault before a
    /// client meets it.
    pub fn probe_disk(&self) {
        if self.queue().0 == 0 {
            let _busy = self.inner.queue.try_send(Job::Probe);
        }
    }

    /// Makes one local write and waits until it is durable. `edit` runs on the writer's thread,
    /// against the current state. It returns the cells to write, and a value for the caller.
    /// Without cells, nothing is written.
    ///
    /// All cells must carry the dot that `edit` receives. Once the write is in the writer's queue
    /// it happens, even if the future is dropped.
    ///
    /// Returns [`StoreError::Overloaded`] if the writer's queue stays full for too long.
    pub async fn write<T, E, F>(
        &self,
        mode: WriteMode,
        id: EntityId,
        edit: F,
    ) -> Result<T, WriteError<E>>
    where
        T: Send + 'static,
        E: Send + 'static,
        F: FnOnce(Edit<'_>) -> Result<(Vec<FieldCell>, T), E> + Send + 'static,
    {
        self.write_batch(mode, move |batch| batch.write(&id, edit))
            .await?
    }

    /// Makes several local writes that share one commit, and waits until it is durable.
    /// Either all of them become durable, or none does. `build` runs on the writer's thread and
    /// makes them one after another. Each write sees the earlier ones. The value that `build`
    /// returns goes to the caller.
    ///
    /// As with [`Self::write`], the writes happen even if the future is dropped.
    pub async fn write_batch<T, F>(&self, mode: WriteMode, build: F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: FnOnce(&mut BatchWriter<'_, '_>) -> T + Send + 'static,
    {
        let written = self.write_erased(mode, Box::new(|batch| Erased::new(build(batch))));
        written.await.map(Erased::into_inner)
    }

    /// The result has no type here, so that this function is compiled only once.
    fn write_erased(
        &self,
        mode: WriteMode,
        build: Box<dyn FnOnce(&mut BatchWriter<'_, '_>) -> Erased + Send>,
    ) -> BoxFuture<'_, Result<Erased, StoreError>> {
        let background_ms =
            (mode == WriteMode::Background).then(|| self.confirmed_clock().background_ms());
        let build = move |batch: &mut BatchWriter<'_, '_>| {
            batch.now = background_ms.unwrap_or(batch.now);
            build(batch)
        };
        Box::pin(async move {
            let (reply, receiver) = oneshot::channel();
            let spans = WriteSpans::begin();
            let batch: Box<dyn QueuedWrite> = Box::new(Batch::new(build, reply, spans.clone()));
            let committed = if mode == WriteMode::Inline && self.queue().0 == 0 && !self.has_ended()
            {
                self.inner.writer.try_commit(batch)
            } else {
                Err(batch)
            };
            if let Err(batch) = committed {
                self.enqueue_local(batch).await?;
            }
            let value = receiver.await.map_err(|_gone| StoreError::Closed)??;
            spans.durable();
            Ok(value)
        })
    }

    /// Puts a local write into the writer's queue, and waits for a slot for a limited time.
    async fn enqueue_local(&self, write: Box<dyn QueuedWrite>) -> Result<(), StoreError> {
        let permit = match self.inner.queue.try_reserve() {
            Ok(permit) => permit,
            Err(mpsc::error::TrySendError::Closed(())) => return Err(StoreError::Closed),
            Err(mpsc::error::TrySendError::Full(())) => {
                timeout(self.inner.queue_wait, self.inner.queue.reserve())
                    .await
                    .map_err(|_full| StoreError::Overloaded)?
                    .map_err(|_closed| StoreError::Closed)?
            }
        };
        permit.send(Job::QueuedWrite(write));
        Ok(())
    }

    /// Puts an operation of a peer into the writer's queue, in the order of the calls. It waits
    /// only for a slot in the queue. The receiver gets the result when the operation is durable.
    /// `announced` is the clock of the sender.
    pub async fn enqueue(
        &self,
        op: Op,
        announced: Timestamp,
    ) -> Result<oneshot::Receiver<Result<Outcome, StoreError>>, StoreError> {
        self.save_lost_writes(&op).await?;
        let (reply, outcome) = oneshot::channel();
        let job = Job::QueuedWrite(Box::new(PeerOperation::new(op, announced, reply)));
        let sent = self.inner.queue.send(job).await;
        sent.map_err(|_closed| StoreError::Closed)?;
        Ok(outcome)
    }

    /// Like [`Self::enqueue`], but also sends the changes that users see to `changes`.
    pub(crate) async fn enqueue_from_bundle(
        &self,
        op: Op,
        announced: Timestamp,
        changes: oneshot::Sender<Vec<ItemChange>>,
    ) -> Result<oneshot::Receiver<Result<Outcome, StoreError>>, StoreError> {
        self.save_lost_writes(&op).await?;
        let (reply, outcome) = oneshot::channel();
        let job = Job::QueuedWrite(Box::new(BundleOperation {
            operation: PeerOperation::new(op, announced, reply),
            changes: Vec::new(),
            reply: changes,
        }));
        let sent = self.inner.queue.send(job).await;
        sent.map_err(|_closed| StoreError::Closed)?;
        Ok(outcome)
    }

    /// Saves the records of which `op` would drop the last copy. If that fails, the reset waits.
    async fn save_lost_writes(&self, op: &Op) -> Result<(), StoreError> {
        let Some(reset) = LossyReset::new(self, op) else {
            return Ok(());
        };
        if lock(&self.inner.saved_reset).as_ref() == Some(&reset) {
            return Ok(());
        }
        let store = self.clone();
        let saving = run_blocking(move || reset.save(&store).map(|()| reset));
        let reset = saving.await.map_err(|_| StoreError::Closed)?;
        let reset = reset.map_err(|error| {
            StoreError::NoSpace(format!(
                "cannot save the writes that the hubs have lost: {error}"
            ))
        })?;
        *lock(&self.inner.saved_reset) = Some(reset);
        Ok(())
    }

    /// Applies operations that have no timestamps, and waits until all are durable.
    pub async fn apply_all(&self, ops: Vec<Op>) -> Result<(), StoreError> {
        let mut outcomes = Vec::new();
        for op in ops {
            outcomes.push(self.enqueue(op, Timestamp::ZERO).await?);
        }
        for outcome in outcomes {
            outcome.await.unwrap_or(Err(StoreError::Closed))?;
        }
        Ok(())
    }

    pub(crate) fn reconciled(&self) -> &tokio::sync::Mutex<Option<(u64, u64)>> {
        &self.inner.reconciled
    }

    /// Returns the meter of a prefix. The first call scans the prefix, while writes go on.
    pub fn usage_meter(&self, prefix: &str) -> BoxFuture<'_, Result<Arc<UsageMeter>, StoreError>> {
        let meter = lock(&self.inner.publication.meters).get_or_insert(prefix);
        Box::pin(async move {
            let mut is_complete = Arc::clone(&meter.is_complete).lock_owned().await;
            if *is_complete {
                return Ok(meter);
            }
            // A commit that began before the first meter does not report its changes.
            self.write_batch(WriteMode::Queued, |_| ()).await?;
            let publication = Arc::clone(&self.inner.publication);
            // The scan completes even if its request is cancelled, so a client cannot repeat it.
            let scan = run_blocking(move || -> Result<_, StoreError> {
                let usage = scan_usage(&*publication.reset_meter(&meter), meter.prefix())?;
                *lock(&meter.usage) += usage;
                *is_complete = true;
                Ok(meter)
            });
            scan.await.unwrap_or(Err(StoreError::Closed))
        })
    }

    /// Waits until the snapshot meets `condition`.
    pub async fn wait_for(&self, condition: impl Fn(&Snapshot) -> bool) {
        let mut commits = self.changes();
        while !condition(&self.snapshot()) && commits.changed().await.is_ok() {}
    }

    /// Returns the logical time: the greatest that this store has issued, received or observed.
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        let stored = self.snapshot().state().clock();
        stored.max(self.inner.clock.observed())
    }

    /// Returns the clock for all deletions by age (invariant 41).
    #[must_use]
    pub fn confirmed_clock(&self) -> &Arc<ConfirmedClock> {
        &self.inner.confirmed_clock
    }

    /// Notes the logical time of another node. Later writes get later times.
    pub fn observe(&self, time: Timestamp) {
        self.inner.clock.observe(time);
    }

    /// Ends the incarnation under which this store writes. The next write begins a new one. Nothing
    /// happens if the store gave up an incarnation a moment ago, or if the writer's queue is full:
    /// the caller will ask again.
    pub fn begin_new_incarnation(&self) {
        let _full = self
            .inner
            .queue
            .try_send(Job::QueuedWrite(Box::new(EndIncarnation)));
    }

    /// Begins a new incarnation if `replica` is still the current one. Nothing happens if the
    /// writer's queue is full: the caller will ask again.
    pub fn renew_incarnation(&self, replica: ReplicaId) {
        let renewal = Job::QueuedWrite(Box::new(RenewIncarnation(replica)));
        let _full = self.inner.queue.try_send(renewal);
    }

    /// Returns the fingerprint of the store after its latest commit.
    #[must_use]
    pub fn fingerprint(&self) -> StoreFingerprint {
        StoreFingerprint::new(self.inner.identity.store_id, &self.inner.publication)
    }

    /// Returns the incarnation of a closed store, at most once. `None` if it cannot continue.
    #[must_use]
    pub fn take_suspended_incarnation(&self) -> Option<SuspendedIncarnation> {
        lock(&self.inner.suspended).take()
    }

    /// Continues a suspended incarnation. The caller must know that it had the fingerprint of this
    /// store, and that no other process continues it. Returns false after the first write.
    pub async fn resume_incarnation(&self, replica: ReplicaId) -> bool {
        let (reply, result) = oneshot::channel();
        let resume = ResumeIncarnation {
            replica,
            is_resumed: false,
            reply,
        };
        self.enqueue_local(Box::new(resume)).await.is_ok() && result.await.unwrap_or(false)
    }

    /// Checks whether the time of day has jumped against the monotonic clock, as it does after the
    /// machine was restored to a snapshot. If so, the next write begins a new incarnation. Every
    /// write checks it too. Call this often, so that a slow drift does not look like a jump.
    pub fn watch_clock(&self) {
        self.inner.clock.sample();
    }

    /// Returns a channel with the local writes of all later commits. At most `capacity` commits
    /// wait in it, and further ones are not delivered (peers find them by anti-entropy).
    #[must_use]
    pub fn subscribe(&self, capacity: usize) -> mpsc::Receiver<Arc<[CommitRecord]>> {
        self.inner.publication.subscribe(capacity)
    }

    /// Returns a channel with all later commits, local or not. At most `capacity` of them wait in
    /// it. If the receiver is too slow, the channel closes. It also closes when the files were
    /// reopened after a failure, because the store may then have changes that were not reported.
    #[must_use]
    pub fn watch(&self, capacity: usize) -> mpsc::Receiver<Commit> {
        self.inner.publication.watch(capacity)
    }

    /// Returns a channel that changes after each commit, local or not.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<()> {
        self.inner.publication.changes()
    }

    /// Closes the store: refuses new writes, answers those in the queue, writes everything to
    /// `data.redb`, and closes the files. Snapshots cannot be read after that.
    pub async fn close(&self) {
        let _closing = self.inner.queue.send(Job::Close).await;
        let mut closed = self.inner.closed.clone();
        let _gone = closed.wait_for(|closed| *closed).await;
    }
}
