//! Compares our data with that of a peer, and schedules the transfers that the result calls for.
//!
//! A probe has the root digest of its sender. If the receiver has another one, it responds with a
//! summary of each partition. A partition with another vector is then pulled. A partition with the
//! same vector but another digest is repaired.

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{PartitionId, PartitionSet, PartitionSummary, Root};

use super::{scope, transfers::Transfers};
use crate::{
    Message,
    engine::{
        KnownVector, View,
        cluster_state::ClusterState,
        membership::{evictions::Relation, readmission, relation},
        peers::{peer::PullReason, validate, violation::Violation},
        step::Step,
    },
};

/// Answers a probe.
pub(crate) fn on_probe(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    sender: ReplicaId,
    root: Root,
) {
    if let Some(peer) = cluster.peers.up(sender) {
        peer.served_ms = None;
    }
    let ours = scope::root(cluster, step.view, sender);
    let scope = scope::partitions(cluster, sender);
    let link = cluster.link(step.view, sender);
    let response = if record_root(step, cluster, transfers, sender, root) {
        Message::InSync { root: ours }
    } else {
        let summary = |partition| {
            let shared = scope.contains(partition).then(|| link.summary(partition));
            shared.unwrap_or_default()
        };
        Message::Summaries {
            root: ours,
            partitions: PartitionId::all().map(summary).collect(),
        }
    };
    step.send(sender, response);
}

/// Handles the summaries of a peer whose root digest differs from ours. Pulls the partitions
/// that differ.
pub(crate) fn on_summaries(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    sender: ReplicaId,
    root: Root,
    partitions: &[PartitionSummary],
) -> Result<(), Violation> {
    validate::summaries(root, partitions)?;
    if record_response(step, cluster, transfers, sender, root) {
        return Ok(());
    }
    let relation = relation::with_peer(cluster, sender);
    if relation != Relation::Normal {
        readmission::on_summaries(
            step,
            cluster,
            &transfers.pulls,
            sender,
            relation,
            partitions,
        );
    }
    let is_catching_up = cluster.reports.is_catching_up(sender);
    let scope = scope::partitions(cluster, sender);
    let link = cluster.link(step.view, sender);
    let Some(peer) = cluster.peers.up(sender) else {
        return Ok(());
    };
    for (partition, theirs) in scope.iter().map(|id| (id, &partitions[id.index()])) {
        let ours = link.summary(partition);
        if ours.vector_hash == theirs.vector_hash {
            if ours != *theirs
                && let Some((mismatches, _)) = &mut peer.mismatches
            {
                mismatches.insert(partition);
            }
            peer.record_vector(partition, KnownVector::Ours(link.partition(partition)));
            // A peer that is catching up cannot claim its new cells yet. If this node pulled them
            // now, it would have to fetch them again after the claim.
            if relation != Relation::Normal || (theirs.open && is_catching_up) {
                continue;
            }
            // Without unclaimed cells, equal vectors must mean equal data. A pull would bring
            // nothing, so another digest needs a repair.
            if !ours.open && !theirs.open {
                let divergences = &mut transfers.repairs.divergences;
                if ours.digest == theirs.digest {
                    divergences.agree(sender, partition);
                } else {
                    divergences.differ(step, sender, partition);
                    // A hub never repairs system data from a leaf with a key. The leaf has to
                    // reset the partition instead.
                    if peer.leaf_id.is_some() && PartitionSet::SYSTEM.contains(partition) {
                        peer.refuse(partition, VersionVector::default(), step.now);
                    }
                }
                continue;
            }
        }
        if ours != *theirs && relation == Relation::Normal {
            peer.schedule_pull(partition, PullReason::Differs(*theirs));
        }
    }
    transfers
        .repairs
        .begin_if_due(step, cluster, &transfers.rejoins, sender);
    Ok(())
}

/// Compares our data with the report that a peer has just made.
pub(crate) fn on_report(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    origin: ReplicaId,
) {
    let Some(report) = cluster.reports.get(origin) else {
        return;
    };
    // The root digest in a report with a layout covers other partitions than ours.
    let root = if report.shards.is_some() {
        report
            .agrees(step.view)
            .then(|| scope::root(cluster, step.view, origin))
    } else {
        Some(report.root)
    };
    if let Some(root) = root {
        record_root(step, cluster, transfers, origin, root);
    } else if let Some(peer) = cluster.peers.up(origin) {
        peer.root = None;
    }
}

/// Records the response to a probe. Returns true if its root digest equals ours.
pub(crate) fn record_response(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    sender: ReplicaId,
    root: Root,
) -> bool {
    if let Some(peer) = cluster.peers.up(sender) {
        peer.mismatches = Some((PartitionSet::EMPTY, step.now.monotonic_ms));
    }
    if let Some(peer) = cluster.peers.up(sender)
        && !std::mem::replace(&mut peer.has_compared, true)
        && let Some(probed_ms) = peer.probed_ms
    {
        peer.window
            .record_response(step.now.monotonic_ms - probed_ms);
    }
    record_root(step, cluster, transfers, sender, root)
}

/// Records a peer's root digest. Returns true if it equals ours.
pub(super) fn record_root(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    sender: ReplicaId,
    root: Root,
) -> bool {
    let scope = scope::partitions(cluster, sender);
    let link = cluster.link(step.view, sender);
    let Some(peer) = cluster.peers.up(sender) else {
        return false;
    };
    let agrees = peer.record_root(root, &link, scope);
    if agrees {
        cluster.members.record_contact();
        transfers.repairs.divergences.forget_peer(sender);
        readmission::on_agreement(step, cluster, sender);
    }
    agrees
}
