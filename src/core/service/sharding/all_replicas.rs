//! Lets a session observe the writes of all reachable replicas, not only those of the sources.

use std::time::Duration;

use grapevine_model::{PartitionId, PartitionSet};
use grapevine_positions::LOWER_AFTER;
use tokio::time::{Instant, sleep};

use super::Coordinator;

/// Maximum time for which a request waits until the known cut has dropped lost writes.
const MAX_LOWERING_WAIT: Duration = LOWER_AFTER.saturating_mul(3);
const LOWERING_CHECK_PERIOD: Duration = Duration::from_millis(100);

impl Coordinator<'_> {
    /// Raises the known cut to the writes of all reachable replicas. Only with a layout.
    pub async fn raise_known_cut(&self) {
        let known = &self.router.known;
        let (before, _) = known.state();
        let stored = self.writes_of_all_replicas(PartitionSet::USER).await;
        let cut = stored.to_cut();
        let is_missing =
            |id: &PartitionId| !cut.vector(*id).includes(&before.partition(*id).vector);
        // A moment that covers lost writes would block the session.
        let mut lagging: PartitionSet = PartitionId::user_partitions().filter(is_missing).collect();
        let deadline = Instant::now() + MAX_LOWERING_WAIT;
        while !lagging.is_empty() && Instant::now() < deadline {
            lagging = self.refresh(lagging).await.lagging;
            if !lagging.is_empty() {
                sleep(LOWERING_CHECK_PERIOD).await;
            }
        }
        for (partition, vector) in &stored.0 {
            known.join(*partition, vector);
        }
    }

    /// Returns true if the cluster has a layout, and this node can call the member `name`.
    #[must_use]
    pub fn is_connected_to(&self, name: &str) -> bool {
        let map = self.router.map();
        let mut nodes = map.iter().flat_map(|map| map.nodes.values());
        nodes.any(|node| node.is_up && node.name == name)
    }
}
