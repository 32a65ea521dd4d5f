//! In a sharded cluster, a node that replaces a member takes over its partitions.
//!
//! `membership` removes the member that had this node's name and address. This module then stores a
//! layout with this node in its place. If another change of the layout wins, it does so again.
//!
//! Invariant: after its start, and after it became an owner, a node is not ready until it has all
//! its partitions. So an upgrade that waits for `/readyz` never destroys the last copy. Further
//! partitions do not count, because a rebalance must not make all nodes unready at once.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_api::{RebalanceBody, Replacement};
use grapevine_cluster::ShardMap;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_service::Service;
use grapevine_util::{backoff::Backoff, mutex::lock};
use tokio::time::{Instant, sleep};

/// The pause after a refused takeover doubles from the first value to the second.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Members dial the address of a lost member at least once in this time.
const REDIAL_TIME: Duration = Duration::from_secs(7);

/// The progress of this node towards having its partitions.
#[derive(Debug)]
pub(crate) struct Takeover {
    /// False for a node of weight 0, which takes nothing over.
    can_own: bool,
    /// When the node started, if its disk was empty and the operator has not asked for a new
    /// cluster.
    empty_start: Option<Instant>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// True if this node owns partitions, and has had all of them at some time.
    was_complete: bool,
    /// The reason why the last attempt was refused.
    refusal: Option<String>,
}

impl Takeover {
    pub(crate) fn new(weight: u16, may_replace: bool) -> Arc<Self> {
        Arc::new(Self {
            can_own: weight > 0,
            empty_start: may_replace.then(Instant::now),
            progress: Mutex::default(),
        })
    }

    /// Follows the shard map until the driver stops.
    pub(crate) async fn run(self: Arc<Self>, service: Arc<Service>) {
        let mut maps = service.router.shard_maps();
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            let map = maps.borrow_and_update().clone();
            if let Some(name) = map.and_then(|map| self.follow(&map)) {
                let replace = Some(Replacement {
                    old: name.clone(),
                    new: name,
                });
                let body = RebalanceBody {
                    replace,
                    ..RebalanceBody::default()
                };
                let result = service
                    .layouts
                    .rebalance(&service.clients.admit_owner(), &body)
                    .await;
                if let Err(error) = result {
                    tracing::warn!(%error, "cannot take over the partitions of the replaced member yet");
                    lock(&self.progress).refusal = Some(error.to_string());
                    sleep(backoff.next_delay()).await;
                }
            } else if maps.changed().await.is_err() {
                return;
            }
        }
    }

    /// Notes the progress. Returns the name of this node if it has to take over now.
    fn follow(&self, map: &ShardMap) -> Option<String> {
        let mut progress = lock(&self.progress);
        let is_owner = !map.layout.partitions_of(map.local).is_empty();
        progress.was_complete = is_owner && (progress.was_complete || missing(map).is_empty());
        let predecessor = map.predecessor().filter(|_| self.can_own)?;
        (!map.nodes.contains_key(&predecessor.store)).then(|| predecessor.name.clone())
    }

    /// Returns why a node that knows no other member is not ready. Without seeds, it learns only
    /// from a call of the others that it has the address of a lost member.
    pub(crate) fn awaited_members(&self) -> Option<String> {
        let reason = "this node is new, and waits a few seconds to learn whether it replaces a \
                      member; --new-cluster skips that";
        (self.empty_start?.elapsed() < REDIAL_TIME).then(|| reason.to_owned())
    }

    /// Returns why this node is not ready.
    pub(crate) fn missing_partitions(&self, map: &ShardMap) -> Option<String> {
        let progress = lock(&self.progress);
        if self.can_own && map.predecessor().is_some() {
            let reason = "this node replaces a member, and has not taken over its partitions yet";
            return Some(match &progress.refusal {
                Some(refusal) => format!("{reason}: {refusal}"),
                None => reason.to_owned(),
            });
        }
        let missing = Some(missing(map))
            .filter(|partitions| !partitions.is_empty() && !progress.was_complete)?;
        let sourceless = missing
            .iter()
            .filter(|partition| map.live_replicas(*partition).next().is_none());
        let sourceless: Vec<u8> = sourceless.map(PartitionId::get).collect();
        if sourceless.is_empty() {
            return Some(format!(
                "this node still copies {} of its partitions",
                missing.len()
            ));
        }
        Some(format!(
            "no live member has the partitions {sourceless:?}; start a node with their data, \
             restore a backup, or give them up with `grapevine cluster rebalance --accept-loss`"
        ))
    }
}

/// Returns the partitions that this node owns and does not have.
fn missing(map: &ShardMap) -> PartitionSet {
    let present = map.nodes.get(&map.local).map(|node| node.present);
    map.layout
        .partitions_of(map.local)
        .difference(present.unwrap_or_default())
}
