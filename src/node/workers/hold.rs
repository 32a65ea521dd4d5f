//! Ends the hold for absent members before the deletions that it keeps get in anybody's way.
//!
//! While a member is absent, the horizon stands still, so deletions stay for longer than
//! `remember_deletions_s` (invariant 46). Each hub measures these *held* deletions. When they reach
//! a limit, it lets the horizon rise, and that can end the hold of the member that left first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use grapevine_cluster::registry::Registry;
use grapevine_crdt::raw::{OrMapView, Origin};
use grapevine_model::{Cut, EntityId, ExpiryRow, GarbageKind, PartitionId};
use grapevine_platform::disk_space;
use grapevine_service::{Allowances, QuotaLimits, Service};
use grapevine_store::{Store, StoreError, visit_deletions};
use grapevine_util::clock::WallClock;
use tokio::{sync::Mutex, time::Instant};

use super::{
    checkpoints::tombstone_retention,
    expiry::DueRowScan,
    worker::{Worker, blocking},
};
use crate::context::NodeContext;

/// The held deletions may take one of so many parts of `remember_deletions_mib`: 128 MiB by
/// default.
const SPACE_PARTS: u64 = 8;
/// They may take one of so many parts of the free disk space.
const DISK_PARTS: u64 = 4;
/// The limit for the tombstones and edit markers of one item. At twice as much, it refuses edits.
const MAX_ITEM_BYTES: u64 = 8 * 1_024 * 1_024;
/// The approximate size of an expired key or a baseline that waits for its clean-up.
const DELAYED_ROW_BYTES: u64 = 500;
/// A measurement reads all deletions. The pause after it is this many times as long as it took.
const PAUSE_FACTOR: u32 = 50;
/// The pause ends when deletions have grown by one of so many parts of an allowance.
const GROWTH_PARTS: u64 = 16;

/// The loop that measures the held deletions.
pub(crate) struct HoldWorker {
    node: Arc<NodeContext>,
    service: Arc<Service>,
    last: Mutex<Option<Measurement>>,
}

/// A measurement that found the hold within its limits.
struct Measurement {
    commit: u64,
    due: Arc<Cut>,
    held_bytes: u64,
    /// The next measurement waits for this time, or until all deletions have `next_bytes`.
    paused_until: Instant,
    next_bytes: u64,
}

/// The deletions under one prefix with a quota, or those under none.
#[derive(Default)]
struct Pool {
    bytes: u64,
    has_held: bool,
}

/// The sums of a measurement.
struct Totals {
    allowances: Allowances,
    /// The setting `remember_deletions_mib`, in bytes.
    max_bytes: u64,
    /// The incarnations whose baselines stay without a hold too.
    returning: BTreeSet<Origin>,
    held_bytes: u64,
    pools: BTreeMap<Option<String>, Pool>,
    /// True if held deletions share an item or a pool that is getting full.
    is_in_the_way: bool,
}

/// Returns how much of an allowance may be in use during a hold. The members of a shared folder are
/// refused at half of it, and garbage collection needs some time.
const fn within_allowance(bytes: u64) -> u64 {
    bytes / 8 * 3
}

impl Totals {
    /// Adds an entity with `bytes` of deletions, of which `held_bytes` stay only for the hold.
    fn add(&mut self, id: &EntityId, bytes: u64, held_bytes: u64) {
        self.held_bytes += held_bytes;
        self.is_in_the_way |= held_bytes > 0 && bytes >= MAX_ITEM_BYTES;
        let prefixes = self.allowances.for_entity(id);
        let mut limits: Vec<_> = prefixes
            .map(|(prefix, allowance)| (Some(prefix), within_allowance(allowance)))
            .collect();
        if limits.is_empty() {
            // Above `max_bytes`, the cluster would shorten `remember_deletions_s`.
            limits.push((None, self.max_bytes - self.max_bytes / SPACE_PARTS));
        }
        for (prefix, limit) in limits {
            let pool = self.pools.entry(prefix).or_default();
            pool.bytes += bytes;
            pool.has_held |= held_bytes > 0;
            self.is_in_the_way |= pool.has_held && pool.bytes >= limit;
        }
    }

    /// Adds the deletions of a partition. Without the hold, those in `due` would be collected.
    fn add_partition(
        &mut self,
        store: &Store,
        partition: PartitionId,
        horizon: &Cut,
        due: &Cut,
    ) -> Result<(), StoreError> {
        let snapshot = store.snapshot().without_damaged();
        let mut ids = Vec::new();
        visit_deletions(&snapshot, partition, &mut |id, _| ids.push(id.clone()))?;
        for id in ids {
            let mut entity = snapshot.entity(&id)?.unwrap_or_default();
            let mut bytes_after = |cut: &Cut| {
                entity.collect(cut.vector(partition));
                GarbageKind::new(&id, &entity).map_or(0, GarbageKind::bytes)
            };
            // What the horizon covers is about to go, so it must not end another hold.
            let bytes = bytes_after(horizon);
            self.add(&id, bytes, bytes.saturating_sub(bytes_after(due)));
        }
        Ok(())
    }

    /// Adds the keys whose clean-up is overdue.
    fn add_delayed(&mut self, store: &Store, rows: &[ExpiryRow]) -> Result<(), StoreError> {
        let snapshot = store.snapshot().without_damaged();
        for row in rows {
            let entity = snapshot.entity(&row.id)?.unwrap_or_default();
            // The end of a hold would free only the values of such a key.
            let stays =
                OrMapView::new(&entity).has_counts_of(|owner| self.returning.contains(&owner));
            let bytes = row.bytes + if stays { 0 } else { DELAYED_ROW_BYTES };
            self.add(&row.id, bytes, bytes);
        }
        Ok(())
    }
}

impl HoldWorker {
    pub(crate) fn new(node: &Arc<NodeContext>, service: &Arc<Service>) -> Self {
        Self {
            node: Arc::clone(node),
            service: Arc::clone(service),
            last: Mutex::default(),
        }
    }

    /// Returns the space that the held deletions may take.
    async fn max_held_bytes(&self) -> Result<u64, StoreError> {
        let directory = self.node.store.directory().to_owned();
        let space = blocking(move || Ok(disk_space(&directory))).await?;
        let free_bytes = space.map_or(u64::MAX, |(free, _)| free);
        let max_bytes = tombstone_retention(&self.node.config).max_bytes;
        Ok((max_bytes / SPACE_PARTS).min(free_bytes / DISK_PARTS))
    }

    /// Returns the size of the held deletions, or `None` if they exceed a limit.
    async fn measure(&self, due: &Arc<Cut>, limit: u64) -> Result<Option<u64>, StoreError> {
        let retention = tombstone_retention(&self.node.config);
        let horizon = self.node.checkpoints.horizon()?;
        let limits = QuotaLimits::from(&self.node.config).for_prefix(None);
        let record_bytes = self.service.idempotency.user_offline_bytes();
        let member_list = self.node.member_list.clone();
        let registry = Registry::new(self.node.store.clone(), self.node.keyring.clone());
        let returning = blocking(move || registry.returning(&member_list.read()?)).await?;
        let mut totals = Totals {
            allowances: self.service.quota_usage.quotas.allowances().await?,
            max_bytes: retention.max_bytes,
            returning: returning.into_iter().map(Origin::from).collect(),
            held_bytes: 0,
            pools: BTreeMap::new(),
            is_in_the_way: limits
                .is_some_and(|limits| record_bytes >= within_allowance(limits.max_record_bytes())),
        };
        let now_ms = self.node.store.confirmed_clock().unix_ms();
        let forgotten_ms = retention.checkpoints.valid_from_ms(now_ms);
        let mut delayed = DueRowScan(ExpiryRow::due(forgotten_ms, forgotten_ms).into());
        let state = self.node.store.snapshot().state().clone();
        let mut partitions =
            PartitionId::user_partitions().filter(|id| state.partition(*id).remembered > 0);
        while !totals.is_in_the_way && totals.held_bytes <= limit {
            let store = self.node.store.clone();
            totals = if let Some(partition) = partitions.next() {
                let horizon = Arc::clone(&horizon);
                let due = Arc::clone(due);
                blocking(move || {
                    totals.add_partition(&store, partition, &horizon.cut, &due)?;
                    Ok(totals)
                })
                .await?
            } else if let Some(rows) = delayed.next(&store).await? {
                blocking(move || totals.add_delayed(&store, &rows).map(|()| totals)).await?
            } else {
                return Ok(Some(totals.held_bytes));
            };
        }
        Ok(None)
    }
}

impl Worker for HoldWorker {
    fn period(&self) -> Duration {
        Duration::from_millis(tombstone_retention(&self.node.config).checkpoints.period_ms)
    }

    fn failure(&self) -> &'static str {
        "cannot measure the deletions that stay for absent members"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let Some(due) = self.node.checkpoints.held_cut() else {
            return Ok(());
        };
        let limit = self.max_held_bytes().await?;
        let commit = self.node.store.snapshot().commit_number();
        let bytes = self.node.store.snapshot().state().remembered_bytes();
        let began = Instant::now();
        let mut last = self.last.lock().await;
        let can_wait = last.as_ref().is_some_and(|last| {
            let is_unchanged = last.commit == commit && Arc::ptr_eq(&last.due, &due);
            let is_paused = began < last.paused_until && bytes < last.next_bytes;
            last.held_bytes <= limit && (is_unchanged || is_paused)
        });
        if can_wait {
            return Ok(());
        }
        let held_bytes = self.measure(&due, limit).await?;
        let allowance = QuotaLimits::from(&self.node.config).for_prefix(None);
        let allowance = allowance.map_or(u64::MAX, QuotaLimits::max_deletion_bytes);
        *last = held_bytes.map(|held_bytes| Measurement {
            commit,
            due,
            held_bytes,
            paused_until: began + began.elapsed() * PAUSE_FACTOR,
            next_bytes: bytes + (allowance / GROWTH_PARTS).min(MAX_ITEM_BYTES / 2),
        });
        if last.is_none() {
            self.node.checkpoints.relieve_hold().await?;
        }
        Ok(())
    }
}
