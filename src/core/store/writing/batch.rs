//! A batch: several writes of this node that share one commit. They are decided one after
//! another, and each sees those before it. All of them become durable together, or none does.
//!
//! A write that is rejected changes nothing, and the other writes of the batch still happen.

use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_model::{EntityId, Mutation, Usage};
use grapevine_telemetry::traces::WriteSpans;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::queued_write::{CommitResult, Incarnation, QueuedWrite};
use crate::{
    Edit, LocalWrite, PrefetchedEntity, Rows, StoreError, UsageMeter, WriteBatch, error::WriteError,
};

/// A batch accepts no more writes once its operations and their rows have this many bytes.
const MAX_BATCH_BYTES: usize = 16 * 1024 * 1024;

/// Makes the writes of a batch.
pub struct BatchWriter<'a, 'w> {
    write_batch: &'a mut WriteBatch<'w>,
    incarnation: &'a mut Incarnation,
    pub(crate) now: u64,
    begun_at: usize,
    spans: &'a WriteSpans,
}

impl<'w> BatchWriter<'_, 'w> {
    /// Returns a writer to the same batch, with a shorter lifetime.
    pub const fn reborrow(&mut self) -> BatchWriter<'_, 'w> {
        BatchWriter {
            write_batch: self.write_batch,
            incarnation: self.incarnation,
            now: self.now,
            begun_at: self.begun_at,
            spans: self.spans,
        }
    }

    /// Lets `write` use `write_batch` as `replica`, without a writer thread. Only tests call it.
    #[doc(hidden)]
    pub fn scope<T>(
        write_batch: &mut WriteBatch<'_>,
        replica: grapevine_crdt::raw::ReplicaId,
        now: u64,
        write: impl FnOnce(&mut BatchWriter<'_, '_>) -> T,
    ) -> T {
        let mut incarnation = Incarnation::default();
        incarnation.replica = Some(replica);
        write(&mut BatchWriter {
            begun_at: write_batch.bytes(),
            write_batch,
            incarnation: &mut incarnation,
            now,
            spans: &WriteSpans::begin(),
        })
    }

    /// Returns the last change of an entity that this node remembers, including the changes of this
    /// batch.
    pub fn last_change<V: DeserializeOwned>(&self, id: &EntityId) -> Result<Option<V>, StoreError> {
        let now = Timestamp::from_unix_ms(self.now);
        self.write_batch.last_change(id, now)
    }

    /// Returns an entity, including the changes of this batch. It is empty if nothing is stored.
    pub fn entity(&self, id: &EntityId) -> Result<Entity, StoreError> {
        self.write_batch.entity(id)
    }

    /// Saves the next write the read of its entity, unless that may have changed since.
    pub fn offer(&self, entity: PrefetchedEntity) {
        self.write_batch.offer(entity);
    }

    /// Returns false if the disk is so full that only stored data can be deleted.
    #[must_use]
    pub const fn has_space(&self) -> bool {
        self.write_batch.has_space()
    }

    /// Returns the usage of a prefix, including the changes of this batch.
    pub fn usage(&mut self, meter: &UsageMeter) -> Usage {
        let changes = self.write_batch.usage.as_mut();
        meter.usage() + changes.map_or_else(Usage::default, |changes| changes.total(meter.prefix()))
    }

    /// Returns the difference that the current [`Self::atomically`] has made to that usage.
    #[must_use]
    pub fn usage_change(&self, meter: &UsageMeter) -> Usage {
        let changes = self.write_batch.usage.as_ref();
        changes.map_or_else(Usage::default, |changes| {
            changes.since_savepoint(meter.prefix())
        })
    }

    /// Returns all rows, including the changes of this batch.
    #[must_use]
    pub fn rows(&self) -> &impl Rows {
        &*self.write_batch
    }

    /// Returns [`StoreError::Overloaded`] if the batch has become too large. Check this before each
    /// series of writes that belong together, so that the batch never has only a part of them.
    pub fn check_space(&self) -> Result<(), StoreError> {
        if self.write_batch.bytes() - self.begun_at >= MAX_BATCH_BYTES {
            return Err(StoreError::Overloaded);
        }
        Ok(())
    }

    /// Returns the size of the whole commit so far in bytes, with the writes of other batches.
    #[must_use]
    pub const fn commit_bytes(&self) -> usize {
        self.write_batch.bytes()
    }

    /// Returns the size of the writes so far in bytes. [`Self::check_space`] no longer counts them.
    pub const fn take_size(&mut self) -> usize {
        let bytes = self.write_batch.bytes();
        bytes - core::mem::replace(&mut self.begun_at, bytes)
    }

    /// Makes writes that belong together. If `build` returns an error, none of them happens.
    pub fn atomically<T, E>(
        &mut self,
        build: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        self.write_batch.set_savepoint();
        let result = build(self);
        if result.is_ok() {
            self.write_batch.release_savepoint();
        } else {
            self.write_batch.roll_back_to_savepoint();
        }
        result
    }

    /// Undoes the writes that the current [`Self::atomically`] has made so far.
    pub fn roll_back(&mut self) {
        self.write_batch.roll_back_to_savepoint();
        self.write_batch.set_savepoint();
    }

    /// Supplies all index rows that `id` has after its next write, so the store need not compute
    /// them. Set `None` after that write, because it may have failed before it took them.
    pub fn set_index_rows(&mut self, id: &EntityId, rows: Option<BTreeSet<Bytes>>) {
        self.write_batch.prepared_index = rows.map(|rows| (id.clone(), rows));
    }

    /// Makes one write, like [`Store::write`](crate::Store::write). It is durable when the whole
    /// batch is answered.
    pub fn write<M: Into<Mutation>, T, E>(
        &mut self,
        id: &EntityId,
        edit: impl FnOnce(Edit<'_>) -> Result<(M, T), E>,
    ) -> Result<T, WriteError<E>> {
        let write = self.begin(id)?;
        let decided = catch_panic(|| edit(write.edit(self.rows())))?;
        let (cells, value) = decided.map_err(WriteError::Rejected)?;
        self.finish(write, cells.into())?;
        Ok(value)
    }

    /// Begins a write to `id`. No other write may happen before [`Self::finish`].
    pub fn begin<'i>(&mut self, id: &'i EntityId) -> Result<LocalWrite<'i>, StoreError> {
        let replica = self.incarnation.begin();
        self.write_batch.begin_write(id, replica, self.now)
    }

    /// Adds `write` to the batch, unless it has no cells.
    pub fn finish(&mut self, write: LocalWrite<'_>, mutation: Mutation) -> Result<(), StoreError> {
        let partition = write.id().partition();
        if let Some(dot) = self.write_batch.finish_write(write, mutation)? {
            self.spans.wrote(partition, dot);
        }
        Ok(())
    }
}

/// Runs the code that makes the cells of a write. Its panic fails only that write: the batch is
/// intact, because it changes only in [`BatchWriter::finish`].
pub fn catch_panic<T>(decide: impl FnOnce() -> T) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(decide)).map_err(|_panic| StoreError::Panicked)
}

/// A batch in the writer's queue.
pub(crate) struct Batch<T, F> {
    build: Option<F>,
    result: Result<T, StoreError>,
    reply: oneshot::Sender<Result<T, StoreError>>,
    spans: WriteSpans,
}

impl<T, F> Batch<T, F> {
    pub(crate) const fn new(
        build: F,
        reply: oneshot::Sender<Result<T, StoreError>>,
        spans: WriteSpans,
    ) -> Self {
        Self {
            build: Some(build),
            result: Err(StoreError::Closed),
            reply,
            spans,
        }
    }
}

impl<T, F> QueuedWrite for Batch<T, F>
where
    T: Send,
    F: FnOnce(&mut BatchWriter<'_, '_>) -> T + Send,
{
    fn decide(
        &mut self,
        write_batch: &mut WriteBatch<'_>,
        incarnation: &mut Incarnation,
        now: u64,
    ) {
        let Some(build) = self.build.take() else {
            return;
        };
        let mut writer = BatchWriter {
            begun_at: write_batch.bytes(),
            write_batch,
            incarnation,
            now,
            spans: &self.spans,
        };
        self.result = catch_panic(|| build(&mut writer));
    }

    fn is_local(&self) -> bool {
        true
    }

    fn complete(self: Box<Self>, commit_result: CommitResult<'_>) {
        let output = match commit_result {
            Ok(()) => self.result,
            Err(error) => Err(error()),
        };
        let _gone = self.reply.send(output);
    }
}
