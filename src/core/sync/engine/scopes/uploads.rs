//! The user data that a hub takes from a scoped leaf: its own writes, in its write prefixes.
//!
//! A write of the leaf may have been replaced there by the write of another hub. This hub cannot
//! take that one from the leaf. So it must not claim the leaf's write either (invariant 1). A
//! partition is *clean* if the hub has all such writes, and all that the leaf has collected. Until
//! then, it stores the cells of the leaf unclaimed, so clients see them all the same.

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{CommitRecord, DeltaPage, LeafScope, PartitionId, PartitionSet};

use crate::engine::{View, cluster_state::ClusterState, step::Step};

/// Returns the scope that limits what this node takes from `sender` in a partition of user data.
fn scope_of(
    cluster: &ClusterState,
    sender: ReplicaId,
    partition: PartitionId,
) -> Option<&LeafScope> {
    let filter = cluster.projections.filter(sender)?;
    let applies = PartitionSet::USER.contains(partition) && cluster.config.rules.restricts_uploads;
    applies.then_some(&filter.scope)
}

/// Removes from a pushed record what this node does not take. Returns false if that is the whole
/// record.
pub(crate) fn admit_push(
    cluster: &ClusterState,
    sender: ReplicaId,
    record: &mut CommitRecord,
) -> bool {
    scope_of(cluster, sender, record.partition).is_none_or(|scope| {
        // Otherwise the leaf may have a write prefix that this hub lacks.
        let none = VersionVector::default();
        let is_complete = scope.is_clean(&none, &none, &record.entities);
        scope.retain_writable(&mut record.entities);
        scope.owns(record.replica) && is_complete
    })
}

/// Removes from a page what this node does not take. Returns false if the page shows that the
/// partition is not clean.
pub(crate) fn admit_page(
    step: &Step<'_>,
    cluster: &mut ClusterState,
    (sender, partition): (ReplicaId, PartitionId),
    page: &mut DeltaPage,
) -> bool {
    let Some(scope) = scope_of(cluster, sender, partition) else {
        return true;
    };
    let ours = cluster.link(step.view, sender).partition(partition);
    let frontier = page.frontier.as_mut().map_or_default(std::mem::take);
    let foreign = page.vector.raised_above(&ours.vector);
    let mut missing: VersionVector = foreign.filter(|(writer, _)| !scope.owns(*writer)).collect();
    let is_clean = ours.vector.includes(&frontier.vector)
        && scope.is_clean(&ours.vector, &page.vector, &page.entities);
    missing.extend(frontier.vector.raised_above(&ours.vector));
    scope.retain_writable(&mut page.entities);
    page.vector = scope.own_entries(&page.vector);
    if let Some(peer) = cluster.peers.up(sender) {
        peer.lost_writes
            .record_missing(partition, missing, step.now);
    }
    is_clean || !cluster.config.rules.claims_when_clean
}
