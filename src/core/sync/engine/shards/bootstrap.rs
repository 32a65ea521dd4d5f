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

use crate::engine::{Engine, EngineCommand, peers::peer::PullReason, step::Step};

/// The time for which an interrupted bootstrap waits for its source, in milliseconds.
const RESUMED_WITHIN_MS: u64 = 5_000;

/// A peer from which partitions can be bootstrapped.
struct BootstrapSource {
    replica: ReplicaId,
    partitions: PartitionSet,
    /// The partitions in which it has no data. It may only be lagging.
    empty: PartitionSet,
}

impl Engine {
    /// Returns the partitions that this node may bootstrap from a peer.
    pub(in crate::engine) fn bootstrap_source(&self, replica: ReplicaId) -> PartitionSet {
        let peer = self.peers.get(replica).filter(|peer| peer.up);
        let (Some(peer), Some(status)) = (peer, self.matching_status(replica)) else {
            return PartitionSet::EMPTY;
        };
        if self.is_excluded(peer.store) || self.is_excluded(self.config.store) {
            return PartitionSet::EMPTY;
        }
        let mut theirs = status.whole().difference(status.releasing);
        if !self.config.rules.serves_whole_partitions {
            theirs = theirs.union(status.bootstrapping);
        }
        theirs.intersection(self.shards.owned_by(self.config.store))
    }

    pub(super) fn advance_bootstraps(&mut self, step: &mut Step<'_>) {
        let inventory = self.shards.inventory;
        let missing = inventory
            .absent()
            .intersection(self.shards.owned_by(self.config.store));
        let unfinished = missing.union(inventory.bootstrapping);
        if unfinished.is_empty() || step.now.monotonic_ms < self.shards.retry_ms {
            return;
        }
        let idle = unfinished.difference(self.transferring().union(self.shards.committing));
        let sources = self.sources();
        for partition in idle.intersection(inventory.bootstrapping).iter() {
            self.continue_bootstrap(step, partition, &sources);
        }
        if !step.view.has_space() {
            return;
        }
        let available = sources.iter().map(|source| source.partitions);
        let available = available.fold(PartitionSet::EMPTY, PartitionSet::union);
        let lost = self.accepted_losses().difference(available);
        let ready = idle
            .intersection(missing)
            .intersection(available.union(lost));
        if !self.has_fresh_incarnation(step, ready) {
            return;
        }
        for partition in ready.iter() {
            self.commit_transition(step, partition, Transition::Bootstrap);
            if lost.contains(partition) {
                let empty = Transition::Complete {
                    vector: VersionVector::default(),
                    frontier: Frontier::default(),
                };
                self.commit_transition(step, partition, empty);
            }
        }
    }

    /// Makes the partial partitions whole that lack nothing any more (invariant 31).
    pub(super) fn complete_partial(&mut self, step: &mut Step<'_>) {
        let partial = (self.shards.inventory.partial).difference(self.shards.committing);
        if partial.is_empty() || step.now.monotonic_ms < self.shards.retry_ms {
            return;
        }
        let whole = self
            .copied_from_replicas(step)
            .union(self.accepted_losses());
        for partition in partial.intersection(whole).iter() {
            self.commit_transition(step, partition, Transition::MarkWhole);
        }
    }

    /// Returns the partitions that this node owns, and of which it has all that a replica reports.
    fn copied_from_replicas(&self, step: &Step<'_>) -> PartitionSet {
        let mut copied = PartitionSet::EMPTY;
        for replica in self.peers.all_up() {
            let report = self.reports.stored.get(&replica);
            let Some(vectors) = report.and_then(|stored| stored.current_vectors()) else {
                continue;
            };
            for partition in self.bootstrap_source(replica).iter() {
                let theirs = vectors[partition.index()].vector();
                if step.view.partition(partition).vector.includes(theirs) {
                    copied.insert(partition);
                }
            }
        }
        copied
    }

    /// Returns the partitions that are fetched from some peer, or have to be.
    pub(super) fn transferring(&mut self) -> PartitionSet {
        let peers = self.peers.iter_up().map(|peer| &*peer);
        let partitions = peers.flat_map(|peer| {
            let pulls = peer.pending.keys().chain(peer.pulls.keys());
            pulls.chain(peer.rejoins.keys()).copied()
        });
        partitions.collect()
    }

    fn sources(&self) -> Vec<BootstrapSource> {
        let source = |replica| {
            let report = self.reports.get(replica)?.shards.as_ref()?;
            let partitions = self.bootstrap_source(replica);
            (!partitions.is_empty()).then(|| BootstrapSource {
                replica,
                partitions,
                empty: report.empty(),
            })
        };
        self.peers.all_up().into_iter().filter_map(source).collect()
    }

    /// Returns the partitions that this node begins empty: it is their primary, the operator gave
    /// them up, and no reachable node has them. A replica that comes back later merges as old data.
    fn accepted_losses(&self) -> PartitionSet {
        let (Some(stored), us) = (&self.shards.layout, self.config.store) else {
            return PartitionSet::EMPTY;
        };
        let layout = &stored.layout;
        if layout.accepted_loss.is_empty() || self.is_excluded(us) {
            return PartitionSet::EMPTY;
        }
        let stored = self.stored_by(self.topology.reachable());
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

    /// Returns true if this incarnation has released none of its writes to these partitions. If it
    /// has, a new one begins.
    fn has_fresh_incarnation(&self, step: &mut Step<'_>, partitions: PartitionSet) -> bool {
        let Some(us) = step.view.replica() else {
            return false;
        };
        let mut released = self.shards.released_by.iter();
        let has_released = released.any(|(id, by)| *by == us && partitions.contains(*id));
        if has_released && self.config.rules.renews_incarnation {
            step.commands.push(EngineCommand::RenewIncarnation(us));
            return false;
        }
        true
    }

    /// Begins or resumes the pull of a bootstrapping partition, or else gives the bootstrap up.
    fn continue_bootstrap(
        &mut self,
        step: &mut Step<'_>,
        partition: PartitionId,
        sources: &[BootstrapSource],
    ) {
        if self.is_applying(partition) {
            return;
        }
        let mut sources = sources
            .iter()
            .filter(|source| source.partitions.contains(partition));
        let source = if let Some(pull) = self.pulls.interrupted.get(&partition) {
            let source = sources.find(|source| source.replica == pull.peer);
            if source.is_none() && step.now.monotonic_ms < pull.requested_ms + RESUMED_WITHIN_MS {
                return;
            }
            source
        } else if self.holds_nothing(step.view, partition) {
            let load = |source: &BootstrapSource| {
                self.peers
                    .get(source.replica)
                    .map(|peer| (peer.is_unresponsive, peer.transfers()))
            };
            sources.min_by_key(|source| (source.empty.contains(partition), load(source)))
        } else {
            None
        };
        let source = source.filter(|_| step.view.has_space());
        if let Some(peer) = source.and_then(|source| self.peers.up(source.replica)) {
            peer.schedule_pull(partition, PullReason::Bootstrap);
        } else {
            self.pulls.forget_interrupted(partition);
            self.commit_transition(step, partition, Transition::Abort);
        }
    }
}
