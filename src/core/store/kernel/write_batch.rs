//! A write batch: operations that are applied one after another on top of the stored rows.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use bytes::Bytes;
use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    CellRewrite, Claim, Collection, EntityId, LeafId, Op, Outcome, PartitionId, PartitionState,
    PrefixRow, ResetMark, RewriteKind, StoreHooks, Usage,
};

use super::{
    Changes, GcStats, HistoryLimits, ItemChanges, WalEntry,
    frontier::{raise_frontier, without_known_entries},
    merge::LoadedEntity,
    origin::CellOrigin,
    rewrite::tick_after,
    weight::op_bytes,
};
use crate::{
    RowValue, Rows, State, StoreError, StoredEntity, Table,
    files::space::{Backlog, SpaceLevel},
    prefetch::HistoryKeys,
    row_format,
    usage::changes::{UsageChange, UsageChanges},
};

/// The stored rows and state, with the operations of one commit on top.
pub struct WriteBatch<'a> {
    pub(super) rows: &'a dyn Rows,
    pub(super) hooks: &'static StoreHooks,
    /// The changed rows of each table; `None` for a deleted row.
    pub(super) dirty: [BTreeMap<Vec<u8>, Option<RowValue>>; Table::ALL.len()],
    /// The entity of `rows` that a command has read last, with its key. A write to it often
    /// follows, and need not find and decode the row again.
    pub(super) last_read: Cell<Option<(Vec<u8>, Option<StoredEntity>)>>,
    /// The key of the last prefetched entity, and its history in `rows`.
    pub(super) prefetched_history: Cell<Option<(Vec<u8>, HistoryKeys)>>,
    /// The undo log of the current operation or transaction. One that fails changes nothing.
    undo: Vec<Undo>,
    savepoint: Option<Savepoint>,
    bytes: usize,
    pub(super) state: State,
    ops: Vec<Op>,
    /// The origin of the current operation.
    pub(super) origin: CellOrigin,
    /// The entities with a received or a stored cell whose dot names two different writes.
    pub(crate) clashes: BTreeSet<EntityId>,
    /// The number of cells that garbage collection deleted.
    pub(crate) collected: GcStats,
    /// The limits of the history of entities.
    pub(super) history: HistoryLimits,
    /// The clock before the first operation, or confirmed time if that is earlier.
    pub(super) start_time: Timestamp,
    /// The last row of the history that this batch has deleted because of its age.
    pub(super) history_cursor: Vec<u8>,
    /// The writes that the disk has space for.
    pub(crate) space: SpaceLevel,
    /// The differences in usage; `None` if no prefix has a meter.
    pub(crate) usage: Option<UsageChanges>,
    /// The visible changes of the current operation, if its caller wants them.
    pub(crate) item_changes: Option<ItemChanges>,
    /// The index rows that an entity has after its next write, if the caller has computed them.
    pub(crate) prepared_index: Option<(EntityId, BTreeSet<Bytes>)>,
    /// True if the current operation is a reset, and has changed an entity of a user.
    pub(super) has_reset_user_data: bool,
    /// True if the current operation is the page of a reset, and has stopped before its end.
    pub(super) is_reset_partial: bool,
}

/// The size of the batch at the beginning of a transaction.
#[derive(Clone, Copy, Debug)]
struct Savepoint {
    ops: usize,
    bytes: usize,
}

/// The way to undo one change.
#[derive(Debug)]
enum Undo {
    /// The partition had this state.
    State(PartitionId, Arc<PartitionState>),
    /// `usage` did not have its last change.
    Usage,
    /// `dirty` did not have the row.
    Remove(Table, Vec<u8>),
    /// `dirty` had this value.
    Restore(Table, Vec<u8>, Option<RowValue>),
}

impl<'a> WriteBatch<'a> {
    /// Creates a write batch over `rows`. `state` must be the state of these rows.
    #[must_use]
    pub fn new(rows: &'a dyn Rows, state: State, hooks: &'static StoreHooks) -> Self {
        Self {
            rows,
            hooks,
            dirty: [const { BTreeMap::new() }; Table::ALL.len()],
            last_read: Cell::new(None),
            prefetched_history: Cell::new(None),
            undo: Vec::new(),
            savepoint: None,
            bytes: 0,
            state,
            ops: Vec::new(),
            origin: CellOrigin::Wal,
            clashes: BTreeSet::new(),
            collected: GcStats::default(),
            history: HistoryLimits {
                versions: 0,
                age_ms: 0,
            },
            start_time: Timestamp::ZERO,
            history_cursor: Vec::new(),
            space: SpaceLevel::Ample,
            usage: None,
            item_changes: None,
            prepared_index: None,
            has_reset_user_data: false,
            is_reset_partial: false,
        }
    }

    /// Returns true if the disk has space for new data.
    pub(crate) const fn has_space(&self) -> bool {
        matches!(self.space, SpaceLevel::Ample)
    }

    /// Returns its size, for the rules of a full disk.
    pub(crate) fn backlog(&self) -> Backlog {
        Backlog {
            rows: self.dirty.iter().map(BTreeMap::len).sum(),
            bytes: self.bytes,
        }
    }

    /// Turns on the history of entities, with `limits`. The default is no history.
    #[must_use]
    pub(crate) fn with_history(mut self, limits: HistoryLimits) -> Self {
        self.history = limits;
        self.start_time = self.state.clock();
        self
    }

    /// Retains the versions that are not too old at `confirmed`, even if a write with a wrong clock
    /// has moved the logical clock beyond that time.
    pub(crate) fn limit_history_time(&mut self, confirmed: Timestamp) {
        self.start_time = self.start_time.min(confirmed);
    }

    /// Returns true if no operation has changed anything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Returns the number of operations that changed something.
    #[must_use]
    pub(crate) const fn op_count(&self) -> usize {
        self.ops.len()
    }

    /// Returns the approximate size of the operations and their rows in bytes. A row that changes
    /// twice counts twice.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the state after the operations so far.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Begins a transaction: operations of which all stay, or none.
    pub(crate) fn set_savepoint(&mut self) {
        self.undo.clear();
        if let Some(usage) = &mut self.usage {
            usage.set_savepoint();
        }
        self.savepoint = Some(Savepoint {
            ops: self.ops.len(),
            bytes: self.bytes,
        });
    }

    /// Ends the transaction, and keeps its operations.
    pub(crate) const fn release_savepoint(&mut self) {
        self.savepoint = None;
    }

    /// Ends the transaction, and undoes its operations.
    pub(crate) fn roll_back_to_savepoint(&mut self) {
        if let Some(savepoint) = self.savepoint.take() {
            self.roll_back(0);
            self.ops.truncate(savepoint.ops);
            self.bytes = savepoint.bytes;
        }
    }

    /// Applies an operation from a peer. `announced` is the clock of the sender, and no time in the
    /// operation is later. If our clock is behind `announced`, it moves forward to it.
    ///
    /// If a page does not fit on the disk, its deletions are stored in spite of the error.
    pub fn apply(&mut self, op: Op, announced: Timestamp) -> Result<Outcome, StoreError> {
        self.admit(&op)?;
        let ours = &self.state.partition(op.partition).vector;
        match &op.claim {
            Claim::Advance {
                replica,
                after,
                upto,
                needs,
            } => {
                let last_seq = ours.get(*replica);
                if last_seq >= *upto {
                    return Ok(Outcome::Covered);
                }
                if last_seq < *after || !needs.iter().all(|dot| ours.covers(dot)) {
                    return Ok(Outcome::Gap);
                }
            }
            Claim::Absorb { .. }
            | Claim::Nothing
            | Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Rejoin(_)
            | Claim::Transition(_) => {}
        }
        if let Claim::Rejoin(rejoin) = &op.claim {
            self.state.observe(rejoin.frontier.rank.time());
        }
        self.origin = CellOrigin::Peer;
        let is_page = matches!(op.claim, Claim::Nothing | Claim::Absorb { .. });
        let page = (is_page && !self.has_space()).then(|| op.clone());
        let result = self.execute(op, None);
        if let (Err(StoreError::NoSpace(_)), Some(page)) = (&result, page) {
            self.state.observe(announced);
            self.apply_deletions(page)?;
        }
        let changed = result?;
        self.state.observe(announced);
        Ok(if changed {
            Outcome::Applied
        } else {
            Outcome::Covered
        })
    }

    /// Merges those entities of `page` that need no space, and claims nothing. It leaves out the
    /// counters, because a count must not arrive without its idempotency record.
    fn apply_deletions(&mut self, page: Op) -> Result<(), StoreError> {
        for entity in page.entities {
            if entity.has_counts_beyond(&self.state.partition(page.partition).vector) {
                continue;
            }
            let op = Op {
                partition: page.partition,
                entities: vec![entity],
                claim: Claim::Nothing,
            };
            match self.execute(op, None) {
                Ok(_) | Err(StoreError::NoSpace(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Like [`Self::apply`], but gives dots and times to the cells that a [`Claim::Rejoin`]
    /// rewrites. The dots are those of the next writes of `replica`, and the times are greater than
    /// every garbage-collected time of both nodes. A writer calls this for every operation that is
    /// not its own write.
    pub fn apply_as(
        &mut self,
        mut op: Op,
        announced: Timestamp,
        replica: impl FnOnce() -> ReplicaId,
    ) -> Result<Outcome, StoreError> {
        let Claim::Rejoin(rejoin) = &mut op.claim else {
            return self.apply(op, announced);
        };
        let replica = replica();
        let ours = self.state.partition(op.partition).frontier.rank;
        let now = tick_after(self.state.clock().max(announced))?;
        rejoin.rewrite = Some(CellRewrite {
            replica,
            time: tick_after(ours.max(rejoin.frontier.rank).time())?,
            kind: RewriteKind::Rejoin { now },
        });
        self.has_reset_user_data = false;
        self.is_reset_partial = false;
        let outcome = self.apply(op, announced)?;
        if self.has_reset_user_data {
            // In the same commit, so that no crash keeps the old positions valid.
            let Ok(_) = self.write(&ResetMark::id(), replica, 0, |edit| {
                let checkpoints = edit.vector.clone();
                Ok::<_, Infallible>(vec![ResetMark { checkpoints }.put(edit.dot, edit.time)])
            })?;
        }
        Ok(if self.is_reset_partial {
            Outcome::Partial
        } else {
            outcome
        })
    }

    /// Returns the operations as the commit `number`, and the changes that they make.
    #[must_use]
    pub fn finish(mut self, number: u64) -> (WalEntry, Changes) {
        self.stamp_history();
        let commit = WalEntry {
            number,
            clock: self.state.clock(),
            ops: self.ops,
        };
        let mut rows = Vec::with_capacity(self.dirty.iter().map(BTreeMap::len).sum());
        for (table, dirty) in Table::ALL.into_iter().zip(self.dirty) {
            rows.extend(dirty.into_iter().map(|(key, value)| ((table, key), value)));
        }
        let state = self.state;
        (commit, Changes { rows, state })
    }

    /// Applies a commit from the write-ahead log again.
    pub fn replay(&mut self, commit: WalEntry) -> Result<(), StoreError> {
        self.origin = CellOrigin::Wal;
        for op in commit.ops {
            self.execute(op, None)?;
        }
        self.state.observe(commit.clock);
        Ok(())
    }

    /// Applies one operation completely, or not at all if it returns an error. Returns true if
    /// anything changed. `loaded` is the first entity of the operation, if it was already read.
    ///
    /// An operation that changes nothing is not logged. Otherwise two peers could send each other
    /// the same cells for ever.
    pub(super) fn execute(
        &mut self,
        mut op: Op,
        loaded: Option<LoadedEntity>,
    ) -> Result<bool, StoreError> {
        if self.savepoint.is_none() {
            self.undo.clear();
        }
        let undo_length = self.undo.len();
        let mut result = self.try_execute(&op, loaded);
        while let Err(StoreError::TwoEntities { dot, entities }) = &result {
            self.clashes.extend(entities.iter().cloned());
            // A stolen leaf can give one dot to different keys on two hubs. That must spoil only
            // these keys, which are in its scope, and not stop the sync of the partition.
            if !LeafId::is_scoped(dot.replica) {
                break;
            }
            self.roll_back(undo_length);
            for entity in op.entities.iter_mut().filter(|new| new.id == entities[1]) {
                entity.cells.retain(|new| new.cell.dot != *dot);
            }
            result = self.try_execute(&op, None);
        }
        match result {
            Ok(Some(partition)) => {
                let id = op.partition;
                let before = Arc::clone(self.state.partition(id));
                self.undo.push(Undo::State(id, before));
                let op = without_known_entries(op, self.state.partition(id));
                self.bytes += op_bytes(&op);
                self.state.set(id, partition);
                self.ops.push(op);
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(error) => {
                self.roll_back(undo_length);
                Err(error)
            }
        }
    }

    /// Changes the rows, and returns the new state of the partition; `None` if nothing changed.
    fn try_execute(
        &mut self,
        op: &Op,
        loaded: Option<LoadedEntity>,
    ) -> Result<Option<PartitionState>, StoreError> {
        let id = op.partition;
        let before = self.state.partition(id).clone();
        let mut state = PartitionState::clone(&before);
        let mut changed = match &op.claim {
            Claim::Nothing => false,
            Claim::Advance { replica, upto, .. } if state.unclaimed == 0 => {
                state.advance(*replica, *upto);
                false
            }
            Claim::Advance { replica, upto, .. } => {
                self.claim(id, &mut state, &[(*replica, *upto)].into_iter().collect())?;
                false
            }
            Claim::Absorb { frontier, .. }
                if !before.vector.is_empty() && !before.vector.includes(&frontier.vector) =>
            {
                // The caller had checked that this node lacks nothing that was garbage-collected.
                // Since then, a write has arrived, so the check is no longer valid.
                return Err(StoreError::BelowFrontier {
                    partition: id.get(),
                });
            }
            Claim::Absorb { vector, frontier } => {
                self.claim(id, &mut state, vector)?;
                raise_frontier(&mut state, frontier)
            }
            Claim::Repair => self.repair(id, &mut state, &op.entities)?,
            Claim::Index(step) => return Ok(self.step_indexes(*step)?.then_some(state)),
            Claim::Restore => self.restore(id, &mut state, &op.entities)?,
            Claim::Collect { stable, ids } => self.collect(id, &mut state, stable, ids)?,
            Claim::Rejoin(rejoin) => self.rejoin(id, &mut state, rejoin, &op.entities)?,
            Claim::Transition(transition) => {
                self.transition(id, &mut state, transition, &op.entities)?
            }
        };
        match op.claim {
            Claim::Nothing | Claim::Advance { .. } | Claim::Absorb { .. } => {
                changed |= self.merge_all(id, &before, &mut state, &op.entities, loaded)?;
            }
            Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Rejoin(_)
            | Claim::Transition(_) => {}
        }
        changed |= state.vector_hash != before.vector_hash;
        state.change_count += u64::from(changed);
        Ok(changed.then_some(state))
    }

    /// Undoes the changes after the first `retained` ones, the last one first.
    fn roll_back(&mut self, retained: usize) {
        for undo in self.undo.drain(retained..).rev() {
            match undo {
                Undo::State(id, state) => self.state.set(id, PartitionState::clone(&state)),
                Undo::Usage => {
                    if let Some(usage) = &mut self.usage {
                        usage.list.pop();
                    }
                }
                Undo::Remove(table, key) => {
                    self.dirty[table.index()].remove(&key);
                }
                Undo::Restore(table, key, value) => {
                    self.dirty[table.index()].insert(key, value);
                }
            }
        }
    }

    pub(super) fn add_usage(&mut self, collection: Collection, key: &str, difference: Usage) {
        if let Some(usage) = &mut self.usage
            && difference != Usage::default()
        {
            usage.list.push(UsageChange {
                collection,
                key: key.to_owned(),
                difference,
            });
            self.undo.push(Undo::Usage);
        }
    }

    /// Adds a new row to the search index, or deletes a stored one.
    pub(super) fn put_index_row(&mut self, row: &[u8], value: Option<Bytes>) {
        if let Some(PrefixRow { prefix, usage, .. }) = PrefixRow::read(row) {
            let difference = if value.is_some() {
                usage
            } else {
                Usage::default() - usage
            };
            self.add_usage(PrefixRow::COLLECTION, prefix, difference);
        }
        self.put(Table::Search, row.to_vec(), value);
    }

    pub(super) fn put(&mut self, table: Table, key: Vec<u8>, value: Option<Bytes>) {
        self.put_value(table, key, value.map(RowValue::Bytes));
    }

    pub(super) fn put_value(&mut self, table: Table, key: Vec<u8>, value: Option<RowValue>) {
        self.bytes += key.len();
        self.bytes += match &value {
            Some(RowValue::Bytes(bytes)) => row_format::plain_value_length(table, bytes),
            Some(RowValue::Large(large)) => large.work_bytes,
            None => 0,
        };
        let before = self.dirty[table.index()].insert(key.clone(), value);
        self.undo.push(match before {
            None => Undo::Remove(table, key),
            Some(value) => Undo::Restore(table, key, value),
        });
    }

    /// Raises the clock's high-water mark.
    pub(crate) fn observe(&mut self, time: Timestamp) {
        self.state.observe(time);
    }
}
