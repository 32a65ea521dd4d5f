//! Removes this node from the cluster for good.
//!
//! The order matters. First, the node refuses writes, so its data no longer changes. Then it waits
//! until all live hubs hold its data. Then it removes its entry from the member list, and waits
//! until they hold that too. Finally, it ends its links and its gossip. So a node that leaves in
//! time loses no data.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use grapevine_cluster::{ClusterView, LeaveError};
use grapevine_model::PartitionSet;
use grapevine_sync::engine::BarrierKind;

use crate::{context::NodeContext, status::barrier};

/// Makes the node a member again when dropped. The client's request may be cancelled before the
/// end.
struct LeaveAttempt<'a>(&'a AtomicBool);

impl Drop for LeaveAttempt<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl NodeContext {
    /// Leaves the cluster within `wait`.
    pub(crate) async fn leave(
        &self,
        view: &dyn ClusterView,
        wait: Duration,
    ) -> Result<(), LeaveError> {
        if self.leaving.swap(true, Ordering::SeqCst) {
            return Err(LeaveError::Leaving);
        }
        let attempt = LeaveAttempt(&self.leaving);
        let deadline = Instant::now() + wait;
        self.wait_for_departure(view, deadline).await?;
        let replica = self.store.replica().ok_or(LeaveError::Alone)?;
        let removed = self.member_list.remove(replica).await;
        removed.map_err(|error| LeaveError::MemberList(error.to_string()))?;
        // If this fails, `membership` adds the entry again.
        self.wait_for_departure(view, deadline).await?;
        // The node has left, so the flag stays set.
        std::mem::forget(attempt);
        self.driver.shutdown().await;
        self.gossip.shutdown().await;
        tracing::warn!(%replica, "this node has left its cluster");
        Ok(())
    }

    /// Refuses to leave with partitions, of which the other members may have no copy.
    fn check_partitions(&self) -> Result<(), LeaveError> {
        let Some(map) = self.driver.shards().borrow().clone() else {
            return Ok(());
        };
        let stored = map.nodes.get(&map.local);
        let stored = stored.map(|node| node.present.union(node.bootstrapping));
        let partitions = map
            .layout
            .partitions_of(map.local)
            .union(stored.unwrap_or_default());
        if partitions.intersection(PartitionSet::USER).is_empty() {
            Ok(())
        } else {
            Err(LeaveError::HasPartitions)
        }
    }

    /// Waits until every live hub has the writes that this node has now.
    async fn wait_for_departure(
        &self,
        view: &dyn ClusterView,
        deadline: Instant,
    ) -> Result<(), LeaveError> {
        let replica = self.store.replica().ok_or(LeaveError::Alone)?;
        if barrier::live_peers(view).await.is_empty() {
            return Err(LeaveError::Alone);
        }
        let within = deadline.saturating_duration_since(Instant::now());
        match barrier::wait(self, view, BarrierKind::Departure(replica), within).await {
            Ok(()) => self.check_partitions(),
            Err(behind) if behind.is_empty() => Err(LeaveError::Alone),
            Err(behind) => Err(LeaveError::Behind(
                behind.into_iter().map(|member| member.name).collect(),
            )),
        }
    }
}
