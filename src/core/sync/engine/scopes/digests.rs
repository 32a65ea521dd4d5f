//! Checks that a scoped leaf has exactly its part of the data (invariant 10).
//!
//! A hub has no digest for each scope, and must read the scope to compute one. So a leaf asks for
//! only a few partitions in each refresh period. If one differs, the leaf resets it.
//!
//! It also asks for each partition in which it has unclaimed cells. No vector shows that the hubs
//! have lost those.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use crate::{
    Message, ScopeDigest,
    engine::{
        EngineCommand, Request, cluster_state::ClusterState, step::Step,
        transfer::transfers::Transfers,
    },
};

/// With the default refresh period, a round through all partitions takes about ten hours.
const PARTITIONS_PER_PERIOD: usize = 4;

/// The schedule of the checks at a scoped leaf.
#[derive(Debug, Default)]
pub(crate) struct DigestChecks {
    round_ms: u64,
    open_ms: u64,
}

impl DigestChecks {
    /// Asks the hub for the digests that are due.
    pub(crate) fn request_due(
        &mut self,
        step: &mut Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
    ) {
        let now_ms = step.now.monotonic_ms;
        let config = &cluster.config;
        if !config.is_scoped
            || now_ms < self.open_ms + config.metered_period_ms
            || transfers.is_fetching()
        {
            return;
        }
        let Some(hub) = cluster.peers.all_up().pop() else {
            return;
        };
        self.open_ms = now_ms;
        let is_open = |id: &PartitionId| step.view.partition(*id).unclaimed > 0;
        let mut due: PartitionSet = PartitionId::user_partitions().filter(is_open).collect();
        if now_ms >= self.round_ms + config.refresh_period_ms {
            self.round_ms = now_ms;
            // The wall clock chooses them, so that a leaf which restarts daily checks all.
            let period = step.now.unix_ms / config.refresh_period_ms.max(1);
            let first = usize::try_from(period % PartitionSet::USER.len() as u64).unwrap_or(0);
            let all = PartitionId::user_partitions().chain(PartitionId::user_partitions());
            let skipped = first * PARTITIONS_PER_PERIOD % PartitionSet::USER.len();
            due = due.union(all.skip(skipped).take(PARTITIONS_PER_PERIOD).collect());
        }
        for partition in due.iter() {
            step.send(hub, Message::DigestRequest(partition));
        }
    }
}

/// At a hub: lets the driver compute the digest of a leaf's scope.
pub(crate) fn on_request(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    leaf: ReplicaId,
    partition: PartitionId,
) {
    if let Some(filter) = cluster.projections.filter(leaf)
        && PartitionSet::USER.contains(partition)
    {
        step.serve(leaf, Request::Digest(partition, filter.clone()));
    }
}

/// At a leaf: compares the response with its own partition, unless one side has other writes.
pub(crate) fn on_digest(
    step: &mut Step<'_>,
    cluster: &ClusterState,
    hub: ReplicaId,
    theirs: ScopeDigest,
) {
    let partition = theirs.partition;
    let ours = step.view.partition(partition);
    let has_same_writes = cluster.peers.connected(hub).is_some_and(|peer| {
        let has_unclaimed = |hash| peer.has_pulled_unclaimed(partition, hash);
        ours.vector_hash == theirs.vector_hash
            && !peer.pulls.contains_key(&partition)
            && theirs.unclaimed_hash.is_none_or(has_unclaimed)
    });
    if !cluster.config.is_scoped
        || !has_same_writes
        || !ours.damaged.is_empty()
        || ours.digest == theirs.digest
    {
        return;
    }
    if ours.unclaimed == 0 && theirs.unclaimed_hash.is_none() {
        step.commands.push(EngineCommand::Diverged(hub, partition));
    }
    step.send(hub, Message::Reset(partition));
}
