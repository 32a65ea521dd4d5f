//! Bootstraps: an owner's first copy of a partition.
//!
//! A bootstrap is one fresh pull from one replica. It goes on after a reconnect to the same
//! incarnation. Otherwise its rows are deleted and it starts again: pages of two sources could each
//! bring what the other has garbage-collected.
//!
//! A new node may have written to a partition before it met its cluster. It keeps this *partial*
//! partition, and completes it by the usual sync.
//!
//! Invariant 18: an incarnation that has written to a partition and released it does not bootstrap
//! it. The source may lack its last writes, and it would use their dots again.

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::{Frontier, PartitionId, PartitionSet, Transition};

use super::{release::Releases, replicas};
use crate::engine::{
    cluster_state::ClusterState, peers::peer::PullReason, step::Step,
    transfer::transfers::Transfers,
};

/// The time for which an interrupted bootstrap waits for its source, in milliseconds.
const RESUMED_WITHIN_MS: u64 = 5_000;

/// A peer from which partitions can be bootstrapped.
struct BootstrapSource {
    replica: ReplicaId,
    partitions: PartitionSet,
    /// The partitions in which it has no data. It may only be lagging.
    empty: PartitionSet,
}

pub(super) fn advance(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    releases: &Releases,
) {
    let inventory = cluster.shards.inventory();
    let missing = inventory.absent().intersection(cluster.owned_partitions());
    let unfinished = missing.union(inventory.bootstrapping);
    if unfinished.is_empty() || cluster.shards.is_delayed(step.now) {
        return;
    }
    let idle = unfinished.difference(
        cluster
            .peers
            .transferring()
            .union(cluster.shards.committing()),
    );
    let sources = sources(cluster);
    for partition in idle.intersection(inventory.bootstrapping).iter() {
        continue_bootstrap(step, cluster, transfers, partition, &sources);
    }
    if !step.view.has_space() {
        return;
    }
    let available = sources.iter().map(|source| source.partitions);
    let available = available.fold(PartitionSet::EMPTY, PartitionSet::union);
    let lost = accepted_losses(cluster).difference(available);
    let ready = idle
        .intersection(missing)
        .intersection(available.union(lost));
    if !releases.has_fresh_incarnation(step, cluster, ready) {
        return;
    }
    for partition in ready.iter() {
        cluster
            .shards
            .commit_transition(step, partition, Transition::Bootstrap);
        if lost.contains(partition) {
            let empty = Transition::Complete {
                vector: VersionVector::default(),
                frontier: Frontier::default(),
            };
            cluster.shards.commit_transition(step, partition, empty);
        }
    }
}

/// Makes the partial partitions whole that lack nothing any more (invariant 31).
pub(super) fn complete_partial(step: &mut Step<'_>, cluster: &mut ClusterState) {
    let partial = cluster
        .shards
        .inventory()
        .partial
        .difference(cluster.shards.committing());
    if partial.is_empty() || cluster.shards.is_delayed(step.now) {
        return;
    }
    let whole = copied_from_replicas(step, cluster).union(accepted_losses(cluster));
    for partition in partial.intersection(whole).iter() {
        cluster
            .shards
            .commit_transition(step, partition, Transition::MarkWhole);
    }
}

/// Returns the partitions that this node owns, and of which it has all that a replica reports.
fn copied_from_replicas(step: &Step<'_>, cluster: &ClusterState) -> PartitionSet {
    let mut copied = PartitionSet::EMPTY;
    for replica in cluster.peers.all_up() {
        let report = cluster.reports.stored(replica);
        let Some(vectors) = report.and_then(|stored| stored.current_vectors()) else {
            continue;
        };
        for partition in replicas::available_from(cluster, replica).iter() {
            let theirs = vectors[partition.index()].vector();
            if step.view.partition(partition).vector.includes(theirs) {
                copied.insert(partition);
            }
        }
    }
    copied
}

fn sources(cluster: &ClusterState) -> Vec<BootstrapSource> {
    let source = |replica| {
        let report = cluster.reports.get(replica)?.shards.as_ref()?;
        let partitions = replicas::available_from(cluster, replica);
        (!partitions.is_empty()).then(|| BootstrapSource {
            replica,
            partitions,
            empty: report.empty(),
        })
    };
    cluster
        .peers
        .all_up()
        .into_iter()
        .filter_map(source)
        .collect()
}

/// Returns the partitions that this node begins empty: it is their primary, the operator gave
/// them up, and no reachable node has them. A replica that comes back later merges as old data.
fn accepted_losses(cluster: &ClusterState) -> PartitionSet {
    let (Some(stored), us) = (cluster.shards.layout(), cluster.config.store) else {
        return PartitionSet::EMPTY;
    };
    let layout = &stored.layout;
    if layout.accepted_loss.is_empty() || cluster.is_excluded(us) {
        return PartitionSet::EMPTY;
    }
    let stored = replicas::stored_by(cluster, cluster.reports.topology().reachable());
    let lost = layout
        .accepted_loss
        .difference(stored.unwrap_or(PartitionSet::ALL));
    let is_primary = |id: &PartitionId| {
        layout
            .owners(*id)
            .next()
            .is_some_and(|owner| owner.store == us)
    };
    lost.iter().filter(is_primary).collect()
}

/// Begins or resumes the pull of a bootstrapping partition, or else gives the bootstrap up.
fn continue_bootstrap(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    partition: PartitionId,
    sources: &[BootstrapSource],
) {
    if step.queue.has_cells(partition) {
        return;
    }
    let mut sources = sources
        .iter()
        .filter(|source| source.partitions.contains(partition));
    let source = if let Some(pull) = transfers.pulls.interrupted(partition) {
        let source = sources.find(|source| source.replica == pull.peer);
        if source.is_none() && step.now.monotonic_ms < pull.requested_ms + RESUMED_WITHIN_MS {
            return;
        }
        source
    } else if transfers.pulls.holds_nothing(step, partition) {
        let load = |source: &BootstrapSource| {
            cluster
                .peers
                .get(source.replica)
                .map(|peer| (peer.is_unresponsive, peer.transfers()))
        };
        sources.min_by_key(|source| (source.empty.contains(partition), load(source)))
    } else {
        None
    };
    let source = source.filter(|_| step.view.has_space());
    if let Some(peer) = source.and_then(|source| cluster.peers.up(source.replica)) {
        peer.schedule_pull(partition, PullReason::Bootstrap);
    } else {
        transfers.pulls.forget_interrupted(partition);
        cluster
            .shards
            .commit_transition(step, partition, Transition::Abort);
    }
}
