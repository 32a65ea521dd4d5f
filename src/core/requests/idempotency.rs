//! The settings and metrics of idempotency keys, and the rounds that carry out a [`RecordPlan`].
//!
//! In each round, every node corrects the counters whose requests several replicas have counted,
//! and deletes its old records.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fmt::Debug,
    ops::ControlFlow,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use grapevine_crdt::raw::Rank;
use grapevine_data::{
    ExcessBytes, FullPrefixes, RecordPlan, StableVectors, fair_limit, scan_old_keys, scan_requests,
};
use grapevine_model::{Cut, RETRY_LIFETIME_MS, RecordPool};
use grapevine_store::{Snapshot, State, Store, StoreError, WriteError, WriteMode};
use grapevine_telemetry::metrics::{Exposition, to_f64};
use grapevine_util::mutex::lock;

use crate::worker::blocking;

/// The records are counted again after a number of writes that is this part of their number.
const RECOUNT_DIVISOR: u64 = 10;
/// The keys of requests take at most one of so many parts of the disk.
const DISK_PARTS: u64 = 8;
/// The number of corrections that are written at the same time.
const CONCURRENT_WRITES: usize = 256;

/// The idempotency keys of the counters on this node.
#[derive(Debug, Default)]
pub struct IdempotencyKeys {
    /// For how long a key is remembered, unless it is short-lived.
    pub lifetime_ms: u64,
    pub(crate) full_prefixes: Arc<FullPrefixes>,
    /// The space of each pool. Those of public tokens divide it among them.
    max_bytes: u64,
    state: Mutex<KeysState>,
    /// A round locks it until its end, because the next one must see its corrections. The first
    /// is for short-lived keys.
    aging: tokio::sync::Mutex<[Aging; 2]>,
}

#[derive(Debug, Default)]
struct KeysState {
    usage: BTreeMap<RecordPool, PoolUsage>,
    /// The bytes that each pool must still free.
    excess: BTreeMap<RecordPool, u64>,
    /// The state of the store in which `usage` was counted.
    counted: State,
    corrections: u64,
    /// The metrics of deletions, by the name of the pool.
    evictions: BTreeMap<&'static str, u64>,
    lifetimes_ms: BTreeMap<&'static str, u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PoolUsage {
    requests: u64,
    bytes: u64,
}

impl IdempotencyKeys {
    /// Remembers keys for `lifetime_s` seconds, in `max_mib` for each pool.
    #[must_use]
    pub fn new(lifetime_s: u64, max_mib: u64) -> Self {
        Self {
            lifetime_ms: lifetime_s.saturating_mul(1_000),
            max_bytes: max_mib.saturating_mul(1_024 * 1_024),
            ..Self::default()
        }
    }

    /// Returns true if the last round has left no key.
    pub fn is_empty(&self) -> bool {
        lock(&self.state)
            .usage
            .values()
            .all(|usage| usage.requests == 0)
    }

    /// Returns the size of the records of all users' offline counts. Only their age frees them.
    pub fn user_offline_bytes(&self) -> u64 {
        let state = lock(&self.state);
        let usage = state.usage.get(&RecordPool::USER_OFFLINE);
        usage.map_or(0, |usage| usage.bytes)
    }

    /// Returns the number of corrections that this node has written since its start.
    pub fn corrections(&self) -> u64 {
        lock(&self.state).corrections
    }

    /// Corrects counters, and deletes old records. Returns how long it took to read the store, and
    /// when the next round is due if neither the data nor `stable` change.
    pub async fn round(
        self: &Arc<Self>,
        store: &Store,
        stable: StableVectors,
        now_ms: u64,
    ) -> Result<(Duration, Option<u64>), StoreError> {
        let mut aging = self.aging.lock().await;
        let keys = Arc::clone(self);
        let snapshot = store.snapshot();
        let [short, long] = &mut *aging;
        let short_ms = self.lifetime_ms.min(RETRY_LIFETIME_MS);
        let (short, short_pause) = short.advance(snapshot.state(), short_ms);
        let (long, long_pause) = long.advance(snapshot.state(), self.lifetime_ms);
        let aging_pause = short_pause.min(long_pause);
        let disk = store.clone();
        let started = Instant::now();
        let (plan, mut corrections, deletions) = blocking(move || {
            let excess = keys.excess_bytes(&snapshot, &disk, now_ms)?;
            let state = snapshot.state();
            let aged = [&*short, &*long];
            let mut plan = RecordPlan::new((&*snapshot, state), &stable, aged, now_ms, &excess)?;
            let corrections = plan.corrections(&*snapshot, state);
            let deletions = plan.deletions(state);
            Ok((plan, corrections, deletions))
        })
        .await?;
        let elapsed = started.elapsed();
        // A hub corrects the counters that a scoped leaf only reads.
        if let Some(scope) = store.own_scope() {
            corrections.retain(|(id, _)| scope.may_write(id));
        }
        let corrected = corrections.len() as u64;
        let writes = corrections.into_iter().map(|(id, mut correction)| {
            store.write(WriteMode::Background, id, move |edit| {
                correction.cell.dot = edit.dot;
                correction.cell.rank = Rank::at(edit.time);
                Ok::<_, Infallible>((vec![correction], ()))
            })
        });
        let written = stream::iter(writes).buffer_unordered(CONCURRENT_WRITES);
        if let Err(WriteError::Store(error)) = written.try_collect::<()>().await {
            return Err(error);
        }
        lock(&self.state).corrections += corrected;
        self.record(&plan);
        store.apply_all(deletions).await?;
        let due_ms = plan.pools.values().filter_map(|pool| pool.due_ms);
        let pause_ms = u64::try_from(aging_pause.as_millis()).unwrap_or(u64::MAX);
        let aged_ms = plan.awaits_aging.then_some(now_ms.saturating_add(pause_ms));
        let unfinished = (!plan.full_prefixes.is_empty()).then_some(0);
        Ok((elapsed, due_ms.chain(aged_ms).chain(unfinished).min()))
    }

    /// Returns by how much each pool and each prefix exceeds its space.
    fn excess_bytes(
        &self,
        snapshot: &Snapshot,
        store: &Store,
        now_ms: u64,
    ) -> Result<ExcessBytes, StoreError> {
        if lock(&self.state).needs_recount(snapshot.state()) {
            let mut usage: BTreeMap<RecordPool, PoolUsage> = BTreeMap::new();
            scan_requests(snapshot, RecordPool::REQUESTS, |row| {
                let pool = usage.entry(row.pool).or_default();
                pool.requests += 1;
                pool.bytes += row.bytes;
                ControlFlow::<()>::Continue(())
            })?;
            let mut excess = self.pool_excess(&usage, store.disk_size_bytes());
            // No key of a user is forgotten in its first hour: the allowances bound these.
            if let Some(bytes @ 1..) = excess.remove(&RecordPool::USER_REQUESTS) {
                self.limit_users(snapshot, bytes, now_ms)?;
            }
            let mut state = lock(&self.state);
            (state.usage, state.excess) = (usage, excess);
            state.counted = snapshot.state().clone();
        }
        Ok(ExcessBytes {
            pools: lock(&self.state).excess.clone(),
            prefixes: self.full_prefixes.take(),
        })
    }

    fn pool_excess(
        &self,
        usage: &BTreeMap<RecordPool, PoolUsage>,
        disk_bytes: Option<u64>,
    ) -> BTreeMap<RecordPool, u64> {
        let public_pools = usage.keys().filter(|pool| pool.is_public()).count() as u64;
        let max_bytes = |pool| match pool {
            // Allowances bound this pool, so that no user evicts the edits of another.
            RecordPool::USER_OFFLINE => u64::MAX,
            pool if pool.is_public() => self.max_bytes / public_pools,
            _ => self.max_bytes,
        };
        let requests = usage.iter().filter(|(pool, _)| !pool.is_offline());
        let sizes = requests.map(|(pool, usage)| usage.bytes.min(max_bytes(*pool)));
        let on_disk = disk_bytes.map_or(u64::MAX, |bytes| fair_limit(sizes, bytes / DISK_PARTS));
        let excess = usage.iter().map(|(pool, usage)| {
            let on_disk = if pool.is_offline() { u64::MAX } else { on_disk };
            (
                *pool,
                usage.bytes.saturating_sub(max_bytes(*pool).min(on_disk)),
            )
        });
        excess.collect()
    }

    /// Frees `excess_bytes` in the pool of users. The prefixes with the most old keys lose them, so
    /// a busy user does not push out the keys of a modest one.
    fn limit_users(
        &self,
        snapshot: &Snapshot,
        excess_bytes: u64,
        now_ms: u64,
    ) -> Result<(), StoreError> {
        let mut sizes: Vec<(String, u64)> = Vec::new();
        scan_old_keys(snapshot, "", now_ms, |row| {
            let bytes = row.usage.record_bytes.unsigned_abs();
            match sizes.last_mut() {
                Some((prefix, size)) if prefix == row.prefix => *size += bytes,
                _ => sizes.push((row.prefix.to_owned(), bytes)),
            }
            ControlFlow::Continue(())
        })?;
        let bytes = || sizes.iter().map(|(_, bytes)| *bytes);
        let limit = fair_limit(bytes(), bytes().sum::<u64>().saturating_sub(excess_bytes));
        for (prefix, bytes) in sizes.iter().filter(|(_, bytes)| *bytes > limit) {
            self.full_prefixes.insert(prefix, bytes - limit);
        }
        Ok(())
    }

    /// Notes the deletions of `plan`, before they happen.
    fn record(&self, plan: &RecordPlan) {
        for (prefix, bytes) in &plan.full_prefixes {
            self.full_prefixes.insert(prefix, *bytes);
        }
        let mut state = lock(&self.state);
        for (pool, plan) in &plan.pools {
            if let Some(excess) = state.excess.get_mut(pool) {
                *excess = excess.saturating_sub(plan.deleted_bytes);
            }
            let usage = state.usage.entry(*pool).or_default();
            usage.requests = usage.requests.saturating_sub(plan.deleted);
            usage.bytes = usage.bytes.saturating_sub(plan.deleted_bytes);
            *state.evictions.entry(pool.name()).or_default() += plan.evicted;
            state
                .lifetimes_ms
                .extend(plan.lifetime_ms.map(|ms| (pool.name(), ms)));
        }
    }

    /// Adds the metrics of the remembered idempotency keys.
    pub fn measure(&self, out: &mut Exposition) {
        let state = lock(&self.state);
        let pools = || RecordPool::NAMES.map(|name| (vec![("pool", name.to_owned())], name));
        let total = |amount: fn(&PoolUsage) -> u64| {
            pools().map(|(labels, name)| {
                let usage = state.usage.iter().filter(|(pool, _)| pool.name() == name);
                (
                    labels,
                    to_f64(usage.map(|(_, usage)| amount(usage)).sum::<u64>()),
                )
            })
        };
        let help = "Writes that subtract requests which several nodes have counted";
        out.count("grapevine_counter_corrections", help, state.corrections);
        let help = "Idempotency keys of counters that this node remembers, to within a tenth";
        out.gauges(
            "grapevine_idempotency_keys",
            help,
            total(|usage| usage.requests),
        );
        let help = "Their approximate size, which idempotency_keys_mib and the quotas limit";
        out.gauges(
            "grapevine_idempotency_keys_bytes",
            help,
            total(|usage| usage.bytes),
        );
        out.counts(
            "grapevine_idempotency_key_evictions",
            "Idempotency keys that a full pool forgot early, except those of programs after an hour",
            pools().map(|(labels, name)| (labels, *state.evictions.get(name).unwrap_or(&0))),
        );
        let lifetime =
            |(labels, name)| Some((labels, to_f64(*state.lifetimes_ms.get(name)?) / 1e3));
        out.gauges(
            "grapevine_idempotency_key_lifetime_seconds",
            "Age of the idempotency key that was forgotten last",
            pools().into_iter().filter_map(lifetime),
        );
    }
}

impl KeysState {
    fn needs_recount(&self, now: &State) -> bool {
        let requests: u64 = self.usage.values().map(|usage| usage.requests).sum();
        let mut partitions = now.partitions();
        let writes_left =
            partitions.try_fold(requests / RECOUNT_DIVISOR, |left, (id, partition)| {
                left.checked_sub(
                    self.counted
                        .partition(id)
                        .vector
                        .lag_behind(&partition.vector),
                )
            });
        writes_left.is_none() || now.present() != self.counted.present()
    }
}

/// Measures the age of undated records by the running time of this node, whatever any clock shows.
/// A restart begins the measurement again, which only delays deletions.
///
/// It has two cuts of the store. A write is in the older one after one to two lifetimes of a key.
#[derive(Debug, Default)]
struct Aging {
    aged: Arc<Cut>,
    /// The next value of `aged`, with the time at which it is due.
    next: Option<(Cut, Instant)>,
}

impl Aging {
    /// Returns writes that this node has had for `lifetime_ms`, and the time until more follow.
    fn advance(&mut self, state: &State, lifetime_ms: u64) -> (Arc<Cut>, Duration) {
        let now = Instant::now();
        if let Some((cut, _)) = self.next.take_if(|(_, due)| *due <= now) {
            self.aged = Arc::new(cut);
        }
        let (_, due) = self
            .next
            .get_or_insert_with(|| (state.cut(), now + Duration::from_millis(lifetime_ms)));
        (Arc::clone(&self.aged), due.duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_requests_take_an_eighth_of_a_small_disk() {
        let usage = [
            (RecordPool::REQUESTS, 900),
            (RecordPool::OFFLINE, 900),
            (RecordPool::USER_REQUESTS, 100),
        ];
        let usage = usage.map(|(pool, bytes)| (pool, PoolUsage { requests: 1, bytes }));
        let excess = IdempotencyKeys::new(1, 1).pool_excess(&usage.into(), Some(4_000));
        assert_eq!(excess.into_values().collect::<Vec<_>>(), [500, 0, 0]);
    }
}
