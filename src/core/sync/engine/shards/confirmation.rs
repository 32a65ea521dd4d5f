//! Confirmations: an owner tells a former owner that it durably has all its data of a partition.
//!
//! Equal vectors prove this only if the former owner has no unclaimed cells (invariant 16 in
//! `docs/design/invariants.md`). In all other cases, the owner pulls the partition from it first.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LayoutId, PartitionId, PartitionSummary};

use crate::{
    Message,
    engine::{
        cluster_state::ClusterState,
        peers::peer::PullReason,
        step::Step,
        transfer::{scope, transfers::Transfers},
    },
};

/// A request for a confirmation that waits for a pull.
#[derive(Clone, Copy, Debug)]
struct Confirmation {
    /// The id of the request.
    release: u64,
    /// The id of the first pull that counts.
    min_pull_id: u64,
}

/// The releases of peers that wait for this node.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    /// By the releasing peer and the partition.
    waiting: BTreeMap<(ReplicaId, PartitionId), Confirmation>,
}

impl Confirmations {
    /// Handles the request of a node that releases a partition with the summary `theirs`.
    pub(crate) fn on_confirm(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        (release, layout, partition): (u64, LayoutId, PartitionId),
        theirs: PartitionSummary,
    ) {
        if cluster.shards.layout_id() != Some(layout) || !may_confirm(cluster, sender, partition) {
            return;
        }
        let is_closed = !theirs.open || !cluster.config.rules.confirms_unclaimed;
        let ours = step.view.summary(partition);
        // The hash of an empty vector is 0.
        let has_all = is_closed && [0, ours.vector_hash].contains(&theirs.vector_hash);
        let key = (sender, partition);
        if has_all
            || self
                .waiting
                .get(&key)
                .is_none_or(|confirmation| confirmation.release != release)
        {
            let min_pull_id = step.request_ids.allocate();
            self.waiting.insert(
                key,
                Confirmation {
                    release,
                    min_pull_id,
                },
            );
            if !has_all {
                cluster.shards.wake();
            }
        }
        if has_all {
            self.respond(step, cluster, sender, partition, true);
        }
    }

    pub(super) fn advance(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
    ) {
        for ((releaser, partition), confirmation) in self.waiting.clone() {
            if !may_confirm(cluster, releaser, partition) {
                self.waiting.remove(&(releaser, partition));
            } else if cluster
                .peers
                .has_pulled_since(releaser, partition, confirmation.min_pull_id)
            {
                self.respond(step, cluster, releaser, partition, true);
            } else if !transfers.rejoins.is_rejoining(partition)
                && let Some(peer) = cluster.peers.up(releaser)
                && !peer.pulls.contains_key(&partition)
            {
                peer.schedule_pull(partition, PullReason::Gap);
            }
        }
    }

    /// Responds to a peer that waits for a confirmation, if there is one. The response is negative
    /// if one of the two nodes is behind the GC frontier of the other.
    pub(crate) fn respond(
        &mut self,
        step: &mut Step<'_>,
        cluster: &ClusterState,
        releaser: ReplicaId,
        partition: PartitionId,
        is_confirmed: bool,
    ) {
        let confirmation = self.waiting.remove(&(releaser, partition));
        if let (Some(confirmation), Some(layout)) = (confirmation, cluster.shards.layout_id()) {
            let response = Message::Confirmed {
                release: confirmation.release,
                layout,
                partition,
                is_confirmed,
            };
            step.send(releaser, response);
        }
    }

    pub(super) fn forget_peer(&mut self, peer: ReplicaId) {
        self.waiting.retain(|(releaser, _), _| *releaser != peer);
    }
}

fn may_confirm(cluster: &ClusterState, releaser: ReplicaId, partition: PartitionId) -> bool {
    let us = cluster.config.store;
    cluster.members.is_known()
        && !cluster.is_excluded(us)
        && cluster.shards.owned_by(us).contains(partition)
        && scope::partitions(cluster, releaser).contains(partition)
        && (cluster.peers.get(releaser)).is_some_and(|peer| !cluster.is_excluded(peer.store))
}
