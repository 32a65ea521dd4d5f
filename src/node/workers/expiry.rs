//! Cleans up expired key-values, maps, sets and counters, so that they can be garbage-collected.
//!
//! Reads hide an expired value at once, but the store must keep it for a while. For example, a key
//! expires at 12:00, and a node without a network has renewed it at 11:59. That renewal does not
//! carry the value, so we still need the value when the renewal arrives.
//!
//! 1. When 12:00 has passed on every clock, this node writes a *sentinel* into the key's partition:
//!    a write that changes no data.
//! 2. Later, the sentinel is *causally stable*: every member has it, and we have all that they
//!    wrote before. So no renewal is on its way, and we remove what had expired by then.
//!
//! A silent member stops step 2, and an evicted one delays it for the keys that it knew. If the
//! expired values then exceed `retain_expired_mib`, the oldest are removed without waiting.
//!
//! The baselines of a member that can return may stay for years. Their index rows are always due,
//! so only an occasional *sweep* reads the entities of old rows.
//!
//! The live replicas divide the keys among themselves: see [`WorkShare`].

mod evicted;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    convert::Infallible,
    ops::{ControlFlow, Range},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::{MemberView, registry::Registry};
use grapevine_crdt::raw::{Dot, FieldCell, OrMapView, Origin, VersionVector};
use grapevine_model::{ExpiryRow, PartitionId, set::SetKey};
use grapevine_service::{SetCleanUp, core_collection};
use grapevine_store::{Edit, Rows as _, Store, StoreError, Table, WriteError, WriteMode};
use grapevine_telemetry::metrics::{Exposition, to_f64};
use grapevine_util::clock::WallClock;
use tokio::sync::{Mutex, watch};

use self::evicted::EvictedMembers;
use super::worker::{WorkShare, Worker, blocking};
use crate::context::NodeContext;

/// The pause between two rounds. Data needs two of them: for its sentinel, and for its removal.
const EXPIRY_PERIOD: Duration = Duration::from_secs(30);
/// Maximum number of index rows in one step.
const ROWS_PER_STEP: usize = 500;
/// A commit ends after it has read values of this size, because other writes wait meanwhile.
const BYTES_PER_COMMIT: usize = 4 * 1_024 * 1_024;
/// A commit ends after it has read so many members of sets.
const MEMBERS_PER_COMMIT: usize = 2_000;
/// An older sentinel is written again, because a new holder of a lease can erase it.
const MAX_SENTINEL_AGE_MS: u64 = 6 * 60 * 60 * 1_000;
/// The pause between two sweeps, unless the evictions change.
const SWEEP_PERIOD_MS: u64 = 6 * 60 * 60 * 1_000;
/// The pause between two steps.
const STEP_PERIOD: Duration = Duration::from_millis(10);

/// The loop that cleans up expired data.
pub(crate) struct Expiry {
    store: Store,
    registry: Registry,
    cluster: Arc<dyn MemberView>,
    clock: Arc<dyn WallClock>,
    stable: watch::Receiver<BTreeMap<PartitionId, VersionVector>>,
    max_clock_skew_ms: u64,
    max_retained_bytes: u64,
    remember_deletions_ms: u64,
    metrics: Arc<ExpiryMetrics>,
    state: Mutex<ExpiryState>,
}

#[derive(Debug, Default)]
pub(crate) struct ExpiryMetrics {
    retained_bytes: AtomicU64,
    early_removals: AtomicU64,
}

#[derive(Default)]
struct ExpiryState {
    /// The sentinels that are not stable yet.
    sentinels: BTreeMap<PartitionId, Sentinel>,
    evicted: Arc<EvictedMembers>,
    /// The cutoff of the last sweep.
    swept_ms: Option<u64>,
    last_round: Option<RoundInput>,
}

impl ExpiryState {
    /// Returns the time before which deletions are forgotten when all clocks have passed
    /// `cutoff_ms`. During a hold, it stands still like the horizon.
    fn forgotten_ms(&self, cutoff_ms: u64, remember_ms: u64) -> u64 {
        let now_ms = cutoff_ms.min(self.evicted.held_since_ms.unwrap_or(u64::MAX));
        now_ms.saturating_sub(remember_ms)
    }

    /// Returns the time before which this round skips the rows without values; 0 for a sweep.
    fn plan_sweep(&mut self, cutoff_ms: u64, remember_ms: u64) -> u64 {
        let is_swept = |swept_ms| cutoff_ms.abs_diff(swept_ms) < SWEEP_PERIOD_MS.min(remember_ms);
        if !self.evicted.returning.is_empty() && self.swept_ms.is_some_and(is_swept) {
            return cutoff_ms.saturating_sub(remember_ms);
        }
        self.swept_ms = Some(cutoff_ms);
        for sentinel in self.sentinels.values_mut() {
            sentinel.skip_before_ms = 0;
        }
        0
    }
}

struct Sentinel {
    dot: Dot,
    /// Every clock had passed this time when the sentinel was written.
    cutoff_ms: u64,
    /// Its clean-up leaves the earlier rows without values to the next sweep.
    skip_before_ms: u64,
}

/// The inputs that decide the result of a round.
struct RoundInput {
    commit: u64,
    stable: BTreeMap<PartitionId, VersionVector>,
    share: WorkShare,
    cutoff_ms: u64,
}

impl Worker for Expiry {
    fn period(&self) -> Duration {
        EXPIRY_PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot clean up expired data"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let Some(share) = WorkShare::new(&self.store, &*self.cluster).await else {
            return Ok(());
        };
        // Even the slowest clock of a member has passed this time.
        let cutoff_ms = self.clock.unix_ms().saturating_sub(self.max_clock_skew_ms);
        let mut state = self.state.lock().await;
        let input = RoundInput {
            commit: self.store.snapshot().commit_number(),
            stable: self.stable.borrow().clone(),
            share: share.clone(),
            cutoff_ms,
        };
        if let Some(last) = &state.last_round
            && self.is_repetition(last, &input).await?
        {
            return Ok(());
        }
        self.read_evictions(&mut state).await?;
        self.clean_up(&mut state, &share).await?;
        state
            .sentinels
            .retain(|_, sentinel| sentinel.cutoff_ms.abs_diff(cutoff_ms) < MAX_SENTINEL_AGE_MS);
        let retained = self.write_sentinels(&mut state, cutoff_ms, &share).await?;
        self.metrics
            .retained_bytes
            .store(retained, Ordering::Relaxed);
        let excess = retained.saturating_sub(self.max_retained_bytes);
        self.remove_early(excess, cutoff_ms, &share).await?;
        state.last_round = Some(input);
        Ok(())
    }
}

impl Expiry {
    pub(crate) fn new(
        node: &NodeContext,
        cluster: Arc<dyn MemberView>,
        metrics: Arc<ExpiryMetrics>,
    ) -> Self {
        let config = &node.config;
        Self {
            store: node.store.clone(),
            registry: Registry::new(node.store.clone(), node.keyring.clone()),
            cluster,
            clock: node.store.confirmed_clock().clone(),
            stable: node.driver.gc.stable(),
            max_clock_skew_ms: config.max_clock_skew_ms,
            max_retained_bytes: config.retain_expired_mib.saturating_mul(1_024 * 1_024),
            remember_deletions_ms: config.remember_deletions_s.saturating_mul(1_000),
            metrics,
            state: Mutex::default(),
        }
    }

    /// Returns true if the last round had the same inputs, and nothing has expired since. While a
    /// member is absent, each round would otherwise read all waiting rows again.
    async fn is_repetition(&self, last: &RoundInput, now: &RoundInput) -> Result<bool, StoreError> {
        let recent =
            last.cutoff_ms..last.cutoff_ms + MAX_SENTINEL_AGE_MS.min(self.remember_deletions_ms);
        if (last.commit, &last.stable) != (now.commit, &now.stable)
            || !last.share.is_same(&now.share)
            || !recent.contains(&now.cutoff_ms)
        {
            return Ok(false);
        }
        let ranges = std::iter::zip(self.scan(last.cutoff_ms).0, self.scan(now.cutoff_ms).0);
        let ranges = ranges.map(|(last, now)| last.end..now.end);
        let mut newly_due = DueRowScan(ranges.filter(|range| !range.is_empty()).collect());
        while let Some(rows) = newly_due.next(&self.store).await? {
            if !rows.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns a scan of all that is due at `cutoff_ms`.
    fn scan(&self, cutoff_ms: u64) -> DueRowScan {
        let forgotten_ms = cutoff_ms.saturating_sub(self.remember_deletions_ms);
        DueRowScan(ExpiryRow::due(cutoff_ms, forgotten_ms).into())
    }

    async fn read_evictions(&self, state: &mut ExpiryState) -> Result<(), StoreError> {
        let store = self.store.clone();
        let registry = self.registry.clone();
        let evicted = blocking(move || EvictedMembers::read(&store, &registry)).await?;
        if evicted != *state.evicted {
            // They may have become stable without a member that has returned since.
            state.sentinels.clear();
            state.swept_ms = None;
            state.evicted = Arc::new(evicted);
        }
        Ok(())
    }

    /// Leaves out the rows whose clean-up waits for an evicted member.
    async fn without_delayed(
        &self,
        state: &ExpiryState,
        mut rows: Vec<ExpiryRow>,
    ) -> Result<Vec<ExpiryRow>, StoreError> {
        let evicted = Arc::clone(&state.evicted);
        let forgotten_ms = state.forgotten_ms(self.clock.unix_ms(), self.remember_deletions_ms);
        let snapshot = self.store.snapshot();
        blocking(move || {
            rows.retain(|row| !evicted.may_need(&snapshot, row, forgotten_ms));
            Ok(rows)
        })
        .await
    }

    /// Cleans up the partitions whose sentinels are stable, and forgets these sentinels.
    async fn clean_up(&self, state: &mut ExpiryState, share: &WorkShare) -> Result<(), StoreError> {
        let stable = self.stable.borrow().clone();
        // For each of these partitions, its stable vector and its sentinel.
        let mut ready = BTreeMap::new();
        for (partition, stable) in stable {
            if let Entry::Occupied(sentinel) = state.sentinels.entry(partition)
                && stable.covers(sentinel.get().dot)
            {
                ready.insert(partition, (stable, sentinel.remove()));
            }
        }
        let cutoffs = ready.values().map(|(_, sentinel)| sentinel.cutoff_ms);
        let Some(latest_ms) = cutoffs.clone().max() else {
            return Ok(());
        };
        // The earliest cutoff holds for all of these partitions.
        let forgotten_ms =
            state.forgotten_ms(cutoffs.min().unwrap_or(0), self.remember_deletions_ms);
        let ready = Arc::new(ready);
        let mut scan = self.scan(latest_ms);
        while let Some(mut rows) = scan.next(&self.store).await? {
            rows.retain(|row| {
                ready.get(&row.id.partition()).is_some_and(|(_, sentinel)| {
                    !waits_for_sweep(row, sentinel.skip_before_ms) && share.includes(&row.id)
                })
            });
            let mut rows = self.without_delayed(state, rows).await?;
            // A set has many rows, and is cleaned up as a whole.
            let sets: BTreeSet<_> = rows
                .iter()
                .filter_map(|row| SetKey::from_id(&row.id))
                .collect();
            rows.retain(|row| SetKey::from_id(&row.id).is_none());
            let sets = sets.into_iter().map(|set| {
                let (stable, sentinel) = &ready[&set.id().partition()];
                SetCleanUp::new(set, stable.clone(), sentinel.cutoff_ms)
            });
            self.clean_up_sets(sets.collect()).await?;
            let ready = Arc::clone(&ready);
            let evicted = Arc::clone(&state.evicted);
            let removed = self.write(rows, move |row, edit| {
                let (stable, sentinel) = &ready[&row.id.partition()];
                let returning = &evicted.returning;
                clean_up_entity(
                    row,
                    edit,
                    stable,
                    returning,
                    sentinel.cutoff_ms,
                    forgotten_ms,
                )
            });
            removed.await?;
        }
        Ok(())
    }

    async fn clean_up_sets(&self, mut sets: Vec<SetCleanUp>) -> Result<(), StoreError> {
        while !sets.is_empty() {
            let commit = self.store.write_batch(WriteMode::Background, move |batch| {
                let mut budget = MEMBERS_PER_COMMIT;
                while budget > 0
                    && let Some(mut set) = sets.pop()
                {
                    match set.step(batch, &mut budget) {
                        Ok(false) => sets.push(set),
                        // A damaged row or a released partition must not block the others.
                        Ok(true) | Err(StoreError::Damaged(_) | StoreError::NotReplica(_)) => {}
                        Err(error) => return Err(error),
                    }
                }
                Ok(sets)
            });
            sets = commit.await??;
        }
        Ok(())
    }

    /// Writes a sentinel into each partition that needs one. Returns the expired bytes.
    async fn write_sentinels(
        &self,
        state: &mut ExpiryState,
        cutoff_ms: u64,
        share: &WorkShare,
    ) -> Result<u64, StoreError> {
        let mut retained = 0;
        let skip_before_ms = state.plan_sweep(cutoff_ms, self.remember_deletions_ms);
        let mut scan = self.scan(cutoff_ms);
        while let Some(mut rows) = scan.next(&self.store).await? {
            retained += rows.iter().map(|row| row.bytes).sum::<u64>();
            rows.retain(|row| {
                !waits_for_sweep(row, skip_before_ms)
                    && !state.sentinels.contains_key(&row.id.partition())
                    && share.includes(&row.id)
            });
            let rows = self.without_delayed(state, rows).await?;
            let mut partitions = BTreeSet::new();
            let forgotten_ms = state.forgotten_ms(cutoff_ms, self.remember_deletions_ms);
            let evicted = Arc::clone(&state.evicted);
            let written = self.write(rows, move |row, edit| {
                let map = OrMapView::new(edit.entity);
                // Without this check, data that no clean-up changes would get sentinels for ever.
                let is_useless = || {
                    if let Some(set) = SetKey::from_id(&row.id) {
                        let clean_up = SetCleanUp::new(set, edit.vector.clone(), cutoff_ms);
                        return !clean_up.has_work(edit).unwrap_or(false);
                    }
                    let returning = &evicted.returning;
                    clean_up_entity(row, edit, edit.vector, returning, cutoff_ms, forgotten_ms)
                        .is_empty()
                };
                if partitions.contains(&row.id.partition()) || is_useless() {
                    return Vec::new();
                }
                partitions.insert(row.id.partition());
                map.write(edit.dot, edit.time, cutoff_ms).touch().finish()
            });
            for (row, dot) in written.await? {
                let sentinel = Sentinel {
                    dot,
                    cutoff_ms,
                    skip_before_ms,
                };
                state.sentinels.insert(row.id.partition(), sentinel);
            }
        }
        Ok(retained)
    }

    /// Removes this node's share of the oldest expired values that have `excess` bytes together.
    async fn remove_early(
        &self,
        mut excess: u64,
        cutoff_ms: u64,
        share: &WorkShare,
    ) -> Result<(), StoreError> {
        let mut keys = 0;
        let mut scan = self.scan(cutoff_ms);
        while excess > 0
            && let Some(mut rows) = scan.next(&self.store).await?
        {
            rows.retain(|row| {
                let is_excess = excess > 0 && row.bytes > 0;
                excess = excess.saturating_sub(row.bytes);
                is_excess && share.includes(&row.id)
            });
            let removed = self.write(rows, |row, edit| {
                OrMapView::new(edit.entity).remove_expired(row.due_ms, edit.dot, edit.time)
            });
            let removed = removed.await?.len();
            let early_removals = &self.metrics.early_removals;
            early_removals.fetch_add(removed as u64, Ordering::Relaxed);
            keys += removed;
        }
        if keys > 0 {
            tracing::warn!(
                keys,
                "expired values exceed retain_expired_mib; removed the oldest, whose late renewals are lost"
            );
        }
        Ok(())
    }

    /// Writes the cells that `decide` returns for each row. Returns the writes that were made.
    async fn write(
        &self,
        mut rows: Vec<ExpiryRow>,
        mut decide: impl FnMut(&ExpiryRow, &Edit<'_>) -> Vec<FieldCell> + Send + 'static,
    ) -> Result<Vec<(ExpiryRow, Dot)>, StoreError> {
        let mut written = Vec::new();
        while !rows.is_empty() {
            let commit = self.store.write_batch(WriteMode::Background, move |batch| {
                let mut bytes = 0;
                while bytes < BYTES_PER_COMMIT
                    && let Some(row) = rows.pop()
                {
                    let dot = batch.write(&row.id, |edit| {
                        bytes += edit
                            .entity
                            .cells()
                            .map(|(_, cell)| cell.value.size())
                            .sum::<usize>();
                        let cells = decide(&row, &edit);
                        let dot = (!cells.is_empty()).then_some(edit.dot);
                        Ok::<_, Infallible>((cells, dot))
                    });
                    match dot {
                        Ok(dot) => written.extend(dot.map(|dot| (row, dot))),
                        // A damaged row or a released partition must not block the others.
                        Err(WriteError::Store(
                            StoreError::Damaged(_) | StoreError::NotReplica(_),
                        )) => {}
                        Err(WriteError::Store(error)) => return Err(error),
                    }
                }
                Ok((rows, decide, written))
            });
            (rows, decide, written) = commit.await??;
        }
        Ok(written)
    }
}

/// Returns true for an old row without values, which is most likely that of a baseline that stays.
const fn waits_for_sweep(row: &ExpiryRow, skip_before_ms: u64) -> bool {
    row.bytes == 0 && row.due_ms < skip_before_ms
}

/// Returns the cells that clean up a key-value, a map or a counter.
fn clean_up_entity(
    row: &ExpiryRow,
    edit: &Edit<'_>,
    stable: &VersionVector,
    returning: &BTreeSet<Origin>,
    cutoff_ms: u64,
    forgotten_ms: u64,
) -> Vec<FieldCell> {
    core_collection(row.id.collection()).map_or_else(Vec::new, |rules| {
        rules.clean_up(edit, stable, returning, cutoff_ms, forgotten_ms)
    })
}

/// Reads the index rows that are due, the oldest first. It has the ranges that are left.
pub(crate) struct DueRowScan(pub(crate) Vec<Range<Vec<u8>>>);

impl DueRowScan {
    pub(crate) async fn next(
        &mut self,
        store: &Store,
    ) -> Result<Option<Vec<ExpiryRow>>, StoreError> {
        let Some(Range { start: after, end }) = self.0.pop() else {
            return Ok(None);
        };
        let snapshot = store.snapshot();
        let page = blocking(move || {
            let mut rows = Vec::new();
            let mut cursor = None;
            snapshot.scan(Table::Search.range_after(&after, &end), &mut |row, _| {
                rows.extend(ExpiryRow::read(row));
                if rows.len() < ROWS_PER_STEP {
                    return ControlFlow::Continue(());
                }
                cursor = Some(row.to_vec()..end.clone());
                ControlFlow::Break(())
            })?;
            // A partition that is being copied or deleted has rows too.
            let present = snapshot.state().present();
            rows.retain(|row| present.contains(row.id.partition()));
            Ok((rows, cursor))
        });
        let (rows, cursor) = page.await?;
        if let Some(rest) = cursor {
            self.0.push(rest);
            tokio::time::sleep(STEP_PERIOD).await;
        }
        Ok(Some(rows))
    }
}

impl ExpiryMetrics {
    pub(crate) fn export(&self, out: &mut Exposition) {
        out.gauge(
            "grapevine_expired_retained_bytes",
            "Expired values that stay until no member can have renewed them",
            to_f64(self.retained_bytes.load(Ordering::Relaxed)),
        );
        out.count(
            "grapevine_expired_early_removals",
            "Expired keys that were removed without waiting for a member, above retain_expired_mib",
            self.early_removals.load(Ordering::Relaxed),
        );
    }
}

#[cfg(test)]
mod tests;
