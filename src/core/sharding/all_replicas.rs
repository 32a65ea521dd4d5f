//! Lets a session observe the writes of all reachable replicas. An ordinary request asks only one
//! replica of each partition, and that one can lack the latest writes of another.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_positions::LOWER_AFTER;
use grapevine_store::RequiredWrites;
use tokio::time::{Instant, sleep};

use crate::Coordinator;

/// Maximum time for which a request waits until the known cut has dropped lost writes.
const MAX_LOWERING_WAIT: Duration = LOWER_AFTER.saturating_mul(3);
const LOWERING_CHECK_PERIOD: Duration = Duration::from_millis(100);

impl Coordinator {
    /// Raises the known cut to the writes of all reachable replicas. Only with a layout. Returns
    /// the names of the members whose writes it now includes.
    pub async fn raise_known_cut(&self) -> BTreeSet<String> {
        let known = &self.router.known;
        let (before, _) = known.state();
        let (stored, responders) = self.writes_of_all_replicas(PartitionSet::USER).await;
        let cut = stored.to_cut();
        let is_missing =
            |id: &PartitionId| !cut.vector(*id).includes(&before.partition(*id).vector);
        self.wait_for_lost_writes(PartitionId::user_partitions().filter(is_missing).collect())
            .await;
        for (partition, vector) in &stored.0 {
            known.join(*partition, vector);
        }
        responders
    }

    /// Waits until a replica has the known writes to `lagging`, or the known cut has dropped them.
    ///
    /// For example, a replica has accepted a write, and has failed before it sent the write to
    /// another one. If a session token named that write, each later request would wait for it.
    async fn wait_for_lost_writes(&self, mut lagging: PartitionSet) {
        let deadline = Instant::now() + MAX_LOWERING_WAIT;
        while !lagging.is_empty() && Instant::now() < deadline {
            lagging = self.refresh(lagging).await.lagging;
            if !lagging.is_empty() {
                sleep(LOWERING_CHECK_PERIOD).await;
            }
        }
    }

    /// Returns the writes to `partitions` that any reachable replica has, and the names of the
    /// members that have no further ones. The writes of all other members are unknown.
    pub async fn writes_of_all_replicas(
        &self,
        partitions: PartitionSet,
    ) -> (RequiredWrites, BTreeSet<String>) {
        let map = self.router.map();
        let mut responders = BTreeSet::new();
        let mut names = Vec::new();
        let mut calls = Vec::new();
        for (store, node) in map.iter().flat_map(|map| &map.nodes) {
            if !node.is_up {
                continue;
            }
            let present = node.present.intersection(partitions);
            if node.is_evicted || present.is_empty() {
                responders.insert(node.name.clone());
            } else {
                names.push(node.name.clone());
                calls.push(self.fetch_reports(*store, present, false));
            }
        }
        let responses = join_all(calls).await;
        let mut writes = RequiredWrites::default();
        for (name, response) in names.into_iter().zip(responses) {
            if let Ok(reports) = response {
                responders.insert(name);
                for (partition, report) in reports {
                    writes.insert(partition, &report.vector);
                }
            }
        }
        (writes, responders)
    }
}
