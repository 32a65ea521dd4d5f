//! Writes the checkpoints that are due, deletes old ones, and tells sync which deletions may be
//! garbage-collected.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use grapevine_cluster::ClusterView;
use grapevine_config::NodeConfig;
use grapevine_model::{CheckpointRetention, Origin};
use grapevine_service::TombstoneRetention;
use grapevine_store::StoreError;
use tokio::time::{sleep, timeout};

use super::worker::{Worker, alive, is_chosen};
use crate::context::NodeContext;

/// Old checkpoints are cleaned up once in this many rounds.
const ROUNDS_PER_PRUNE: u64 = 6;
/// With more members, a leaf without a hub prunes only its own checkpoints. Otherwise all leaves
/// would write the same deletions and the same horizon during an outage. A leaf with a key never
/// prunes more, because its hub would refuse these writes.
const MAX_MEMBERS_PRUNED_BY_LEAF: usize = 10;
/// The least time between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The loop that maintains the checkpoints.
pub(crate) struct CheckpointWorker {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) cluster: Arc<dyn ClusterView>,
    pub(crate) rounds: AtomicU64,
}

/// Returns how long deletions are remembered, and how much space they may take. While clients get
/// new positions, the time between checkpoints is at most 10 s, unless there are many leaves.
pub(crate) fn tombstone_retention(config: &NodeConfig) -> TombstoneRetention {
    let position_ttl_ms = config.remember_deletions_s.saturating_mul(1_000);
    TombstoneRetention {
        checkpoints: CheckpointRetention {
            position_ttl_ms,
            period_ms: (position_ttl_ms / 10).min(10_000),
        },
        max_bytes: config.remember_deletions_mib.saturating_mul(1_024 * 1_024),
    }
}

impl Worker for CheckpointWorker {
    fn period(&self) -> Duration {
        Duration::from_millis(tombstone_retention(&self.node.config).checkpoints.period_ms)
    }

    async fn wait_for_work(&self) {
        sleep(MIN_PAUSE.min(self.period())).await;
        let _due = timeout(self.period(), self.node.checkpoints.wait_for_token_moment()).await;
    }

    fn failure(&self) -> &'static str {
        "cannot write a checkpoint"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let checkpoints = &self.node.checkpoints;
        // A checkpoint of a node that is still catching up would keep deletions from being
        // garbage-collected. But an unreachable seed or partition keeps it catching up, and its
        // clients need checkpoints.
        let is_cut_off = checkpoints.unreported_partitions() > 0 || self.cluster.unmet().is_some();
        let is_awaited = is_cut_off && checkpoints.is_awaited().await;
        if self.cluster.catching_up().is_none() || is_awaited {
            checkpoints.publish_if_due().await?;
        }
        let round = self.rounds.fetch_add(1, Ordering::Relaxed);
        if round.is_multiple_of(ROUNDS_PER_PRUNE)
            && let Some(ours) = self.node.store.replica()
        {
            let alive = alive(&*self.cluster).await;
            let prunes_all = !self.node.driver.local().is_leaf
                || (self.node.store.identity().leaf.is_none()
                    && self.node.known().incarnations.len() <= MAX_MEMBERS_PRUNED_BY_LEAF);
            let origin = Origin::from(ours).to_string();
            let is_chosen =
                |key: &str| (prunes_all || key == origin) && is_chosen(ours, &alive, key);
            checkpoints.prune(is_chosen).await?;
        }
        self.node
            .driver
            .gc
            .set_horizon(checkpoints.horizon()?)
            .await;
        Ok(())
    }
}
