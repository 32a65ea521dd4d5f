//! The handover of a lease in a cluster with a layout.
//!
//! The last holder may have written through any replica. So the node asks all replicas of each
//! partition, not only its source. The last release counts only for the writes of live members
//! that this node has no connection to.
//!
//! Invariant: nothing waits for writes that only a member has which is not alive.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::BoxFuture;
use grapevine_crdt::{Dot, Origin};
use grapevine_model::{PartitionId, PartitionSet, SessionToken};
use grapevine_positions::{LOWER_AFTER, RequiredWrites};
use tokio::time::{Instant, sleep};

use crate::{Caller, Service};

/// Maximum time for which a new holder waits until the known cut has dropped lost writes.
const MAX_LOWERING_WAIT: Duration = LOWER_AFTER.saturating_mul(3);
const LOWERING_CHECK_PERIOD: Duration = Duration::from_millis(100);

impl Service {
    /// Raises the known cut to the writes of all reachable replicas. Returns the further writes of
    /// the last holder, whose release has recorded `released`.
    pub(crate) async fn gather_for_new_holder(
        &self,
        caller: &Caller,
        released: Option<String>,
    ) -> SessionToken {
        let known = &self.router.known;
        let (before, _) = known.state();
        let stored = self.writes_of_all_replicas(PartitionSet::USER).await;
        let cut = stored.to_cut();
        let is_missing =
            |id: &PartitionId| !cut.vector(*id).includes(&before.partition(*id).vector);
        // A moment that covers lost writes would block the holder.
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
        let released = Box::pin(async { released });
        self.released_elsewhere(caller, released, PartitionSet::USER)
            .await
    }

    /// Returns the writes to `partitions` that earlier holders may have made.
    pub(crate) async fn writes_of_earlier_holders(
        &self,
        caller: &Caller,
        released: BoxFuture<'_, Option<String>>,
        partitions: PartitionSet,
    ) -> RequiredWrites {
        let mut writes = self.writes_of_all_replicas(partitions).await;
        let elsewhere = self.released_elsewhere(caller, released, partitions).await;
        for (partition, vector) in elsewhere.writes() {
            writes.insert(partition, vector);
        }
        writes
    }

    /// Returns the writes in the last release that live members made which this node cannot ask.
    fn released_elsewhere<'a>(
        &'a self,
        caller: &'a Caller,
        released: BoxFuture<'a, Option<String>>,
        partitions: PartitionSet,
    ) -> BoxFuture<'a, SessionToken> {
        Box::pin(async move {
            let mut members = self.cluster.members().await;
            members.retain(|member| member.alive);
            let alive: BTreeSet<Origin> = members.iter().map(|it| it.replica.into()).collect();
            let map = self.router.map();
            let nodes = || map.iter().flat_map(|map| map.nodes.values());
            members.retain(|member| !nodes().any(|node| node.is_up && node.name == member.name));
            let mut token = SessionToken::default();
            if members.is_empty() {
                return token;
            }
            let released = released.await;
            let released = released.and_then(|text| SessionToken::from_text(&text).ok());
            let mut released = released.unwrap_or_default();
            released.retain(|origin| alive.contains(&origin));
            let writes = self.resolve(caller, &released, partitions).await;
            for (partition, vector) in writes.unwrap_or_default().0 {
                for (writer, seq) in vector.iter() {
                    if members.iter().any(|member| member.replica == writer) {
                        token.insert(partition, Dot::new(writer, seq));
                    }
                }
            }
            token
        })
    }
}
