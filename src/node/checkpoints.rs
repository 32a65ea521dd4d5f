//! Writes the checkpoints that are due, deletes old ones, and tells sync which deletions may be
//! garbage-collected.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::{ClusterView, driver::Driver};
use grapevine_config::NodeConfig;
use grapevine_model::CheckpointRetention;
use grapevine_service::{Checkpoints, TombstoneRetention};
use grapevine_store::{Store, StoreError};
use grapevine_util::clock::WallClock;
use tokio::time::{sleep, timeout};

use super::worker::{Worker, alive, is_chosen};

/// Old checkpoints are cleaned up once in this many rounds.
const ROUNDS_PER_PRUNE: u64 = 6;

/// The loop that maintains the checkpoints.
pub(super) struct CheckpointWorker {
    pub(super) store: Store,
    pub(super) cluster: Arc<dyn ClusterView>,
    pub(super) driver: Driver,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) period: Duration,
    pub(super) rounds: AtomicU64,
}

impl CheckpointWorker {
    pub(super) fn new(
        config: &NodeConfig,
        checkpoints: &Arc<Checkpoints>,
        store: &Store,
        cluster: &Arc<dyn ClusterView>,
        driver: &Driver,
    ) -> Self {
        Self {
            store: store.clone(),
            cluster: Arc::clone(cluster),
            driver: driver.clone(),
            period: Duration::from_millis(tombstone_retention(config).keeping.period_ms),
            checkpoints: Arc::clone(checkpoints),
            rounds: AtomicU64::new(0),
        }
    }
}

/// Returns the checkpoints of a node.
pub(super) fn open(
    config: &NodeConfig,
    clock: &Arc<dyn WallClock>,
    store: &Store,
    driver: &Driver,
) -> Arc<Checkpoints> {
    let retention = tombstone_retention(config);
    let checkpoints = Checkpoints::new(store.clone(), Arc::clone(clock), retention);
    checkpoints.set_driver(driver);
    Arc::new(checkpoints)
}

/// Returns how long deletions are remembered, and how much space they may take. While clients get new
/// positions, the time between checkpoints is at most 10 s.
fn tombstone_retention(config: &NodeConfig) -> TombstoneRetention {
    let good_for_ms = config.remember_deletions_s.saturating_mul(1_000);
    TombstoneRetention {
        keeping: CheckpointRetention {
            good_for_ms,
            period_ms: (good_for_ms / 10).min(10_000),
        },
        max_bytes: config.remember_deletions_mib.saturating_mul(1_024 * 1_024),
    }
}

impl Worker for CheckpointWorker {
    fn period(&self) -> Duration {
        self.period
    }

    async fn wait_for_work(&self) {
        sleep(self.checkpoints.min_pause().min(self.period)).await;
        let _due = timeout(self.period, self.checkpoints.requested()).await;
    }

    fn failure(&self) -> &'static str {
        "cannot write a checkpoint"
    }

    async fn round(&self) -> Result<(), StoreError> {
        // A checkpoint of a node that is still catching up would keep deletions from being
        // garbage-collected. But an unreachable seed or partition keeps it catching up, and its
        // clients need checkpoints.
        let is_cut_off =
            self.checkpoints.unheard_partitions() > 0 || self.cluster.unmet().is_some();
        let is_awaited = is_cut_off && self.checkpoints.is_awaited().await;
        if self.cluster.catching_up().is_none() || is_awaited {
            self.checkpoints.publish_if_due().await?;
        }
        let round = self.rounds.fetch_add(1, Ordering::Relaxed);
        if let (true, Some(ours)) = (round.is_multiple_of(ROUNDS_PER_PRUNE), self.store.replica()) {
            let alive = alive(&*self.cluster).await;
            let is_chosen = |key: &str| is_chosen(ours, &alive, key);
            self.checkpoints.tidy(is_chosen).await?;
        }
        self.driver.set_horizon(self.checkpoints.horizon()?).await;
        Ok(())
    }
}
