//! The writer: it decides and commits all writes, many at a time.
//!
//! It takes the waiting writes from its queue, and decides each one against the state
//! that includes the writes before it. Then it appends them to the write-ahead log as one
//! record. Only when that record is durable does it publish the changes, reply to the callers, and
//! send the local commits to the subscribers. So many writes share one sync of the disk.
//!
//! The module `disk_failure` handles a commit that fails.

use std::{
    iter,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use grapevine_crdt::raw::Dot;
use grapevine_model::{Claim, CommitRecord, EntityId, PartitionId};
use grapevine_util::mutex::lock;
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    handover::{StoreFingerprint, SuspendedIncarnation},
    publication::Publication,
    queued_write::{Incarnation, QueuedWrite},
};
use crate::{
    Changes, Commit, Snapshot, StoreError, Table, WalEntry, WriteBatch,
    error::Fault,
    files::{
        data::{Data, Mark},
        flusher::Flusher,
        opener::Opener,
        space::Space,
        wal::Wal,
    },
    maintenance::{confirmed_clock::ConfirmedClock, watched_clock::WatchedClock},
    row_format,
    usage::changes::UsageChanges,
};

/// The maximum number of writes in one commit.
const MAX_COMMIT_WRITES: usize = 4_096;

/// A commit accepts no more writes once its operations and their rows have about this many bytes.
/// One write may exceed the limit, but it is never larger than a frame or a request body.
const MAX_COMMIT_BYTES: usize = 4 * 1024 * 1024;

/// The disk counts as fast while a commit takes less than this on average.
const FAST_COMMIT: Duration = Duration::from_millis(1);

/// The state of the writer.
pub(crate) struct Writer {
    /// The moving average of the time that the write-ahead log needs for a commit.
    pub(crate) commit_time: Duration,
    pub(crate) publication: Arc<Publication>,
    pub(crate) clock: Arc<WatchedClock>,
    pub(crate) confirmed_clock: Arc<ConfirmedClock>,
    pub(crate) opener: Opener,
    pub(crate) storage: Storage,
    pub(crate) incarnation: Incarnation,
    pub(crate) store_id: Uuid,
    /// The store id with which the files were created.
    pub(crate) files_id: Uuid,
    /// The space of the disk when it was last measured.
    pub(crate) space: Space,
    /// The time when the files were last reopened.
    pub(crate) reopened_at: Option<Instant>,
    /// Gets the incarnation when the store closes, if it can continue.
    pub(crate) suspended: Arc<Mutex<Option<SuspendedIncarnation>>>,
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
    pub(crate) wal: Wal,
    pub(crate) flusher: Flusher,
}

/// The writes that share one commit.
#[derive(Default)]
struct DecidedWrites {
    writes: Vec<Box<dyn QueuedWrite>>,
    /// For each operation that the writes made, whether it is a write of this node.
    is_local: Vec<bool>,
}

/// A commit that is durable.
struct DurableCommit {
    commit: WalEntry,
    /// The entities that the commit changed. They are collected even if there are no watchers: one
    /// that subscribes while the commit is being published must get them.
    ids: Vec<EntityId>,
    previous: Arc<Snapshot>,
}

impl Writer {
    /// Returns true if the next commit will probably be short: the disk is fast, and the memtable
    /// has space.
    pub(super) fn commits_quickly(&self) -> bool {
        matches!(self.storage, Storage::Open(_))
            && self.commit_time < FAST_COMMIT
            && !self.publication.delays_writes()
    }

    /// Commits `first`, and as many writes from `queue` as fit in the commit.
    pub(super) fn commit_writes(
        &mut self,
        first: Box<dyn QueuedWrite>,
        queue: impl Iterator<Item = Box<dyn QueuedWrite>>,
    ) {
        if let Err(fault) = self.prepare_commit() {
            first.complete(Err(&|| fault.to_failed_error()));
            return;
        }
        let snapshot = self.publication.snapshot();
        let options = &self.opener.options;
        let mut batch = WriteBatch::new(&*snapshot, snapshot.state().clone(), options.hooks)
            .with_history(options.history);
        if let Some(confirmed) = self.confirmed_clock.age_limit() {
            batch.limit_history_time(confirmed);
        }
        batch.space = self.space.level;
        batch.usage = (!lock(&self.publication.meters).is_empty()).then(UsageChanges::default);

        let decided = self.fill_batch(&mut batch, iter::once(first).chain(queue));
        if batch.is_empty() {
            self.acknowledge(decided.writes);
            return;
        }
        match self.commit(batch) {
            Ok(durable) => {
                let written = local_dots(&durable.commit, &decided.is_local);
                self.publication.reused_dots.note_written(written);
                self.acknowledge(decided.writes);
                self.announce(durable, &decided.is_local);
            }
            Err(error) => self.fail(decided.writes, &error),
        }
    }

    /// Runs writes from `queue` until the batch is full. Each one sees the changes of those before
    /// it, but readers see none of them yet.
    fn fill_batch(
        &mut self,
        batch: &mut WriteBatch<'_>,
        queue: impl Iterator<Item = Box<dyn QueuedWrite>>,
    ) -> DecidedWrites {
        let now_ms = self.read_clock();
        let mut decided = DecidedWrites::default();
        for mut write in queue.take(MAX_COMMIT_WRITES) {
            batch.observe(self.clock.observed());
            write.decide(batch, &mut self.incarnation, now_ms);
            decided.is_local.resize(batch.op_count(), write.is_local());
            decided.writes.push(write);
            // A flush cannot split a commit, so a commit must be small if the disk is nearly full.
            let needs_flush = batch.backlog().flush_bytes() >= self.space.max_flush_bytes / 2;
            if batch.bytes() >= MAX_COMMIT_BYTES || needs_flush {
                break;
            }
        }
        self.publication.stats().steps += decided.writes.len() as u64;
        let clashes = std::mem::take(&mut batch.clashes);
        self.publication.reused_dots.report(clashes);
        decided
    }

    /// Returns the time in milliseconds since 1970.
    ///
    /// After a jump of the clock, this process may be the restored snapshot of a virtual machine.
    /// Its next dots may then be in use already, so the incarnation ends.
    fn read_clock(&mut self) -> u64 {
        let (now_ms, has_jumped) = self.clock.unix_ms();
        if has_jumped {
            tracing::warn!(
                "the time of day jumped: the machine slept, its clock was set, or it was restored \
                 to a snapshot; the next write begins a new incarnation"
            );
            self.incarnation.end_at_next_write();
        }
        self.confirmed_clock.request_ms(now_ms)
    }

    /// Makes the commit durable and then visible. After an error it is not visible, and may or may
    /// not be durable.
    fn commit(&mut self, mut batch: WriteBatch<'_>) -> Result<DurableCommit, StoreError> {
        let Storage::Open(storage) = &mut self.storage else {
            return Err(StoreError::Closed);
        };
        let (previous, last_flushed) = self.publication.progress();
        let gc_stats = batch.collected;
        let usage = batch.usage.take().unwrap_or_default();
        let (commit, changes) = batch.finish(previous.number + 1);

        let start = Instant::now();
        let append = || storage.wal.append(&commit, previous.chain, last_flushed);
        let chain = self.publication.disk.time(append)?;
        self.record_commit_time(start.elapsed(), commit.ops.len());

        let mark = Mark {
            number: commit.number,
            chain,
            clock: commit.clock,
        };
        let ids = changed_ids(&changes);
        let previous = self.publication.snapshot();
        self.publication.publish(changes, &usage.list, mark);
        self.publication.stats().commits += 1;
        self.publication.stats().collected += gc_stats;
        Ok(DurableCommit {
            commit,
            ids,
            previous,
        })
    }

    fn record_commit_time(&mut self, duration: Duration, op_count: usize) {
        self.commit_time = (self.commit_time * 7 + duration) / 8;
        let op_count = u32::try_from(op_count).unwrap_or(u32::MAX);
        let histograms = &self.publication.histograms;
        histograms.commit_seconds.observe(duration.as_secs_f64());
        histograms.commit_steps.observe(f64::from(op_count));
    }

    /// Sends each caller the result of its write.
    fn acknowledge(&self, writes: Vec<Box<dyn QueuedWrite>>) {
        self.publication.set_replica(self.incarnation.replica());
        for write in writes {
            write.complete(Ok(()));
        }
    }

    /// Sends the commit to the watchers, and its local writes to the subscribers. The sync engine
    /// is a subscriber.
    fn announce(&self, durable: DurableCommit, is_local: &[bool]) {
        self.publication.send_to_watchers(&Commit {
            ids: durable.ids.into(),
            previous: durable.previous,
            snapshot: self.publication.snapshot(),
        });
        self.publication
            .send_to_subscribers(|| local_records(durable.commit, is_local));
        self.publication.send_change();
    }

    /// Sends each caller the error of the commit, and reopens the files.
    fn fail(&mut self, writes: Vec<Box<dyn QueuedWrite>>, error: &StoreError) {
        self.publication.stats().failed_commits += 1;
        let fault = Fault::from(error);
        for write in writes {
            write.complete(Err(&|| fault.to_commit_error()));
        }
        // A commit that cannot be encoded never reaches the files.
        if !matches!(error, StoreError::Codec(_)) {
            self.end_incarnation();
            self.handle_fault(fault);
        }
    }

    /// Writes the memtable to `data.redb` and closes the files.
    pub(super) fn end(mut self) {
        self.read_clock();
        if let Storage::Open(OpenStorage { wal, flusher }) = self.storage {
            let fingerprint = StoreFingerprint::new(self.store_id, &self.publication);
            drop(flusher.end(true));
            drop(wal);
            let replica = self.incarnation.resumable();
            *lock(&self.suspended) = replica.map(|replica| SuspendedIncarnation {
                replica,
                fingerprint,
            });
        } else {
            // A failed store can still have `data.redb` open for reads.
            drop(self.storage);
        }
        tracing::debug!("the store is closed");
        self.closed.send_replace(true);
    }
}

/// Returns the last dot of each local write of a commit.
fn local_dots(commit: &WalEntry, is_local: &[bool]) -> impl Iterator<Item = (PartitionId, Dot)> {
    iter::zip(&commit.ops, is_local).filter_map(|(op, is_local)| match op.claim {
        Claim::Advance { replica, upto, .. } if *is_local => {
            Some((op.partition, Dot::new(replica, upto)))
        }
        _ => None,
    })
}

/// Returns the local writes of a commit: one record for each unbroken run of writes by one replica
/// to one partition, in order. A rejoin writes under the same replica id, but is not pushed to
/// peers.
fn local_records(commit: WalEntry, is_local: &[bool]) -> Arc<[CommitRecord]> {
    let mut local_ops: Vec<_> = iter::zip(commit.ops, is_local)
        .filter_map(|(op, is_local)| is_local.then_some(op))
        .collect();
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
                // A peer applies the run at once, so it needs none of its writes beforehand.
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
    changes
        .rows
        .iter()
        .filter(|((table, key), _)| {
            *table == Table::Entities && key.first().is_some_and(is_present)
        })
        .filter_map(|((_, key), _)| row_format::parse_entity_key(key).ok())
        .collect()
}
