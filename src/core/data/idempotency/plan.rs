//! Decides which counters to correct, and which idempotency records to delete.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    ops::ControlFlow,
};

use grapevine_crdt::raw::{Acceptance, Dot, FieldCell, PnCounterView, Timestamp, VersionVector};
use grapevine_model::{
    Claim, Collection, Cut, DuplicateRow, EntityId, IdempotencyRecord, Op, PartitionId,
    PartitionSet, RecordPool, RequestRow,
};
use grapevine_store::{Rows, State, StoreError, Table, break_if, read_entity};

use super::{
    corrected::arrived_counts,
    space::{ExcessBytes, divide_excess, is_old, scan_old_keys, scan_part},
};

/// Maximum number of requests that a plan deletes in one part of a pool, or under one prefix.
const MAX_DELETIONS: u64 = 10_000;
/// Maximum number of requests that one operation deletes. Other writes wait meanwhile.
const DELETIONS_PER_OP: usize = 500;

/// The work of one round. All corrections must be written before the first deletion.
#[derive(Debug, Default)]
pub struct RecordPlan {
    duplicates: BTreeMap<EntityId, Duplicates>,
    deletions: BTreeMap<PartitionId, Vec<EntityId>>,
    /// The requests that make room under their prefixes.
    old_keys: BTreeSet<EntityId>,
    /// The bytes that the next plan must still free under each prefix.
    pub full_prefixes: BTreeMap<String, u64>,
    /// The action for each pool that has records.
    pub pools: BTreeMap<RecordPool, PoolPlan>,
    /// True if an undated record stays because it has not aged yet.
    pub awaits_aging: bool,
}

/// The requests of one counter that several replicas have counted.
#[derive(Debug, Default)]
struct Duplicates {
    requests: Vec<Vec<Acceptance>>,
    /// The time of the first count that a member may lack.
    unstable_from: Option<Timestamp>,
    /// The time of the last count whose record is deleted.
    settle_until: Timestamp,
}

/// The deletions of one round in a pool of remembered requests.
#[derive(Debug, Default)]
pub struct PoolPlan {
    /// The number of requests that are deleted.
    pub deleted: u64,
    /// The size of these requests.
    pub deleted_bytes: u64,
    /// The number of those that are deleted only for their space. That is normal for a
    /// long-lived key after its first hour, so those do not count.
    pub evicted: u64,
    /// The age of the last one that is deleted.
    pub lifetime_ms: Option<u64>,
    /// The time at which the pool needs the next plan.
    pub due_ms: Option<u64>,
}

/// The data of a node, and what every member has of it.
struct Source<'a> {
    rows: &'a dyn Rows,
    state: &'a State,
    stable: &'a BTreeMap<PartitionId, VersionVector>,
    aged: [&'a Cut; 2],
    now_ms: u64,
}

impl Source<'_> {
    fn is_stable(&self, partition: PartitionId, dot: Dot) -> bool {
        self.stable
            .get(&partition)
            .is_some_and(|vector| vector.covers(dot))
    }
}

impl RecordPlan {
    /// Plans to delete the records that are `stable` and have expired at `now_ms`. Undated ones
    /// must also be in `aged`: the writes that this node has had for the lifetime of a short-lived
    /// key, and for that of a long-lived one. The oldest records go too, until `excess` is free.
    pub fn new(
        (rows, state): (&dyn Rows, &State),
        stable: &BTreeMap<PartitionId, VersionVector>,
        aged: [&Cut; 2],
        now_ms: u64,
        excess: &ExcessBytes,
    ) -> Result<Self, StoreError> {
        let source = Source {
            rows,
            state,
            stable,
            aged,
            now_ms,
        };
        let mut plan = Self::default();
        let mut next = RecordPool::REQUESTS;
        plan.read_duplicates(&source)?;
        for (prefix, bytes) in &excess.prefixes {
            plan.add_prefix(&source, prefix, *bytes)?;
        }
        while let Some(pool) = scan_requests(rows, next, |row| ControlFlow::Break(row.pool))? {
            let freed = plan.pools.entry(pool).or_default().deleted_bytes;
            let bytes = excess
                .pools
                .get(&pool)
                .map_or(0, |bytes| bytes.saturating_sub(freed));
            let [short, long] = divide_excess(rows, pool, bytes, now_ms)?;
            plan.add_part(&source, (pool, false), short)?;
            plan.add_part(&source, (pool, true), long)?;
            next = RecordPool(pool.0 + 1);
        }
        Ok(plan)
    }

    fn read_duplicates(&mut self, source: &Source<'_>) -> Result<(), StoreError> {
        let [from, to] = [[DuplicateRow::TAG], [DuplicateRow::TAG + 1]];
        let range = Table::Search.range(&from, &to);
        source.rows.scan(range, &mut |row, _| {
            if let Some(row) = DuplicateRow::read(row)
                && let Ok(id) = EntityId::new(Collection::Counters, row.counter)
            {
                let partition = id.partition();
                let duplicates = self.duplicates.entry(id).or_default();
                let unstable = row
                    .acceptances
                    .iter()
                    .filter(|acceptance| !source.is_stable(partition, acceptance.dot));
                let times = unstable
                    .map(|acceptance| acceptance.time)
                    .chain(duplicates.unstable_from);
                duplicates.unstable_from = times.min();
                duplicates.requests.push(row.acceptances);
            }
            ControlFlow::Continue(())
        })
    }

    /// Deletes old keys under `prefix`, until `excess_bytes` are free.
    fn add_prefix(
        &mut self,
        source: &Source<'_>,
        prefix: &str,
        mut excess_bytes: u64,
    ) -> Result<(), StoreError> {
        let mut deleted = 0;
        scan_old_keys(source.rows, prefix, source.now_ms, |row| {
            if deleted == MAX_DELETIONS {
                self.full_prefixes.insert(prefix.to_owned(), excess_bytes);
                return ControlFlow::Break(());
            }
            if let Ok(id) = EntityId::new(Collection::IdempotencyKeys, row.key)
                && let Some(request) = self.read_request(source, &id, source.aged[0])
                && request.is_claimed
            {
                let bytes = row.usage.record_bytes.unsigned_abs();
                excess_bytes = excess_bytes.saturating_sub(bytes);
                deleted += 1;
                self.delete(source, (id.clone(), bytes), &request);
                self.old_keys.insert(id);
            }
            break_if(excess_bytes == 0)
        })
    }

    /// Deletes the expired requests in one part of a pool, and more until `excess_bytes` are free.
    fn add_part(
        &mut self,
        source: &Source<'_>,
        (pool, is_long_lived): (RecordPool, bool),
        mut excess_bytes: u64,
    ) -> Result<(), StoreError> {
        let aged = source.aged[usize::from(is_long_lived)];
        // Undated records wait longer, and must not delay the others.
        let mut waiting = [PartitionSet::EMPTY; 2];
        let mut deleted = 0;
        let mut evicted = 0;
        let mut due_ms = None;
        scan_part(source.rows, (pool, is_long_lived), |row| {
            let has_expired = row.expires_ms <= source.now_ms;
            let needs_space = excess_bytes > 0;
            if deleted == MAX_DELETIONS || !(has_expired || needs_space) {
                due_ms = Some(if needs_space { 0 } else { row.expires_ms });
                return ControlFlow::Break(());
            }
            let waiting = &mut waiting[usize::from(row.is_undated)];
            if let Ok(id) = EntityId::new(Collection::IdempotencyKeys, row.key)
                && (needs_space || !waiting.contains(id.partition()))
                && let Some(request) = self.read_request(source, &id, aged)
            {
                let partition = id.partition();
                let awaits_aging = row.is_undated && !request.has_aged;
                self.awaits_aging |= awaits_aging;
                let is_obsolete =
                    has_expired && request.is_stable && request.can_settle && !awaits_aging;
                if !is_obsolete && !needs_space {
                    // Later records wait for the same reason, so they need not be read. But the
                    // records of a lost writer stay unclaimed for ever, and must delay no others.
                    if !source.stable.contains_key(&partition)
                        || (request.is_claimed && (awaits_aging || !request.is_stable))
                    {
                        waiting.insert(partition);
                    }
                    return ControlFlow::Continue(());
                }
                excess_bytes = excess_bytes.saturating_sub(row.bytes);
                // The store retains an unclaimed record. It must neither fill the plan, nor push
                // newer records out.
                if request.is_claimed {
                    let is_spare = is_long_lived && is_old(row.requested_ms, source.now_ms);
                    evicted += u64::from(!is_obsolete && !is_spare);
                    deleted += 1;
                    self.delete(source, (id, row.bytes), &request);
                }
            }
            ControlFlow::Continue(())
        })?;
        let plan = self.pools.entry(pool).or_default();
        plan.evicted += evicted;
        plan.due_ms = plan.due_ms.into_iter().chain(due_ms).min();
        Ok(())
    }

    fn delete(
        &mut self,
        source: &Source<'_>,
        (id, bytes): (EntityId, u64),
        request: &StoredRequest,
    ) {
        let plan = self.pools.entry(request.pool).or_default();
        plan.deleted += 1;
        plan.deleted_bytes += bytes;
        plan.lifetime_ms = Some(source.now_ms.saturating_sub(request.time.unix_ms()));
        let counter = request.counter.as_ref();
        if let Some(duplicates) = counter.and_then(|id| self.duplicates.get_mut(id)) {
            duplicates.settle_until = duplicates.settle_until.max(request.time);
        }
        self.deletions.entry(id.partition()).or_default().push(id);
    }

    /// Returns `None` for a damaged row, in a partition that is being copied or deleted, and for a
    /// request that the plan deletes already.
    fn read_request(
        &self,
        source: &Source<'_>,
        id: &EntityId,
        aged: &Cut,
    ) -> Option<StoredRequest> {
        if self.old_keys.contains(id) {
            return None;
        }
        let entity = read_entity(source.rows, id).ok()??;
        let partition = id.partition();
        let records = IdempotencyRecord::requests(&entity).concat();
        let times = records.iter().map(|record| match record.acceptance() {
            Some(acceptance) => acceptance.time,
            None => Timestamp::from_unix_ms(record.requested_ms),
        });
        let time = times.max()?;
        // The store retains an unclaimed record, and its count may still arrive. So it settles
        // nothing.
        let vector = &source.state.partition(partition).vector;
        let is_claimed = entity.cells().all(|(_, cell)| vector.covers(cell.dot));
        let duplicate = records.get(1).filter(|_| is_claimed);
        let count = duplicate.and_then(|record| record.count.as_ref());
        let counter =
            count.and_then(|count| EntityId::new(Collection::Counters, &count.counter).ok());
        let duplicates = counter.as_ref().and_then(|id| self.duplicates.get(id));
        let can_settle = duplicates
            .is_none_or(|duplicates| duplicates.unstable_from.is_none_or(|from| time < from));
        let mut dots = entity.cells().map(|(_, cell)| cell.dot);
        let aged = aged.vector(partition);
        Some(StoredRequest {
            pool: records.last()?.pool,
            time,
            is_claimed,
            has_aged: entity.cells().all(|(_, cell)| aged.covers(cell.dot)),
            can_settle,
            is_stable: dots.all(|dot| source.is_stable(partition, dot)),
            counter,
        })
    }

    /// Returns the cells that correct counters. They still need the dot and the time of their
    /// write.
    #[must_use]
    pub fn corrections(&mut self, rows: &dyn Rows, state: &State) -> Vec<(EntityId, FieldCell)> {
        let mut corrections = Vec::new();
        for (id, duplicates) in &self.duplicates {
            let settle_until = duplicates.settle_until;
            let vector = &state.partition(id.partition()).vector;
            let entity = read_entity(rows, id).map(Option::unwrap_or_default);
            let (Ok(entity), Some(any)) = (entity, duplicates.requests.iter().flatten().next())
            else {
                self.deletions.remove(&id.partition());
                continue;
            };
            let counter = PnCounterView::new(&entity, 0);
            let requests = arrived_counts(duplicates.requests.clone(), &counter, vector);
            let cells = counter.correct(&requests, settle_until, any.dot, any.time);
            corrections.extend(cells.into_iter().map(|cell| (id.clone(), cell)));
        }
        corrections
    }

    /// Returns the operations that delete the records. They keep a request that has got another
    /// record since `state`.
    #[must_use]
    pub fn deletions(&self, state: &State) -> Vec<Op> {
        let chunks = self
            .deletions
            .values()
            .flat_map(|ids| ids.chunks(DELETIONS_PER_OP));
        let ops = chunks.map(|ids| {
            let partition = ids[0].partition();
            let ids = ids.to_vec();
            let stable = state.partition(partition).vector.clone();
            Op::from_claim(partition, Claim::Collect { stable, ids })
        });
        ops.collect()
    }
}

/// The records of one request.
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
struct StoredRequest {
    pool: RecordPool,
    /// The time of its last count.
    time: Timestamp,
    /// True if the vector covers all its records.
    is_claimed: bool,
    /// True if this node has had all its records for the lifetime of a key.
    has_aged: bool,
    /// True if all earlier duplicates of its counter are stable, or it has only one count.
    can_settle: bool,
    /// True if no member can count it again, or reset only some of its counts.
    is_stable: bool,
    /// Its counter, if several replicas have counted it.
    counter: Option<EntityId>,
}

/// Visits the requests of the pools from `first` on, until `visit` breaks with a result.
pub fn scan_requests<T>(
    rows: &dyn Rows,
    first: RecordPool,
    mut visit: impl FnMut(RequestRow<'_>) -> ControlFlow<T>,
) -> Result<Option<T>, StoreError> {
    let [from, to] = [first, RecordPool(u32::MAX)].map(RequestRow::bound);
    let mut result = None;
    rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
        let flow = RequestRow::read(row).map_or(ControlFlow::Continue(()), &mut visit);
        flow.map_break(|value| result = Some(value))
    })?;
    Ok(result)
}

/// For each partition, the writes that every member has received.
pub type StableVectors = BTreeMap<PartitionId, VersionVector>;
