//! Repair: when two complete partitions differ although both have the same writes, a delta does not
//! help.
//!
//! The peer lists its visible entities with their hashes. The driver compares them with ours, page
//! by page. Entities that differ are fetched with all their cells and merged, even if our vector
//! covers them ([`Claim::Repair`]). Both sides do this. A repair only adds cells: the peer itself
//! fetches what it lacks.
//!
//! Entities that the disk has damaged need no listing. They are fetched in the same way, from a
//! peer whose vector covers the writes that were lost ([`Claim::Restore`]).
//!
//! The store ignores the copy of a counter until a transfer has brought its new counts with their
//! idempotency records. Each fresh copy of a busy counter has new counts, so the next attempt
//! begins with the copy of this one.
//!
//! Invariants: a node does one repair at a time. A page of a listing is compared before the next
//! one is requested.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{CausalContext, ReplicaId, Timestamp};
use grapevine_model::{Claim, EntityCells, EntityId, ListingPage, Op, PartitionId, PartitionSet};

use super::{
    bundles::BundleAlarms,
    divergence::{Attempts, Divergences},
    session::{RepairPhase, RepairSession},
};
use crate::{
    PageId,
    engine::{
        Comparison, EngineCommand, EngineConfig, KnownVector, View,
        apply_queue::Purpose,
        cluster_state::ClusterState,
        membership::{evictions::Relation, relation},
        peers::violation::Violation,
        step::Step,
        transfer::{probes, rejoins::Rejoins, scope},
    },
};

/// The running repair, and the partitions that need one.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    running: Option<RepairSession>,
    pub(crate) divergences: Divergences,
    pub(crate) bundles: BundleAlarms,
    /// The attempts to fetch the damaged entities of a partition from a peer.
    restore_attempts: BTreeMap<(ReplicaId, PartitionId), RestoreAttempts>,
}

#[derive(Debug, Default)]
struct RestoreAttempts {
    schedule: Attempts,
    /// True if the peer has sent all copies that it had at some attempt, and none was early.
    has_fetched: bool,
    /// True if a copy of the last attempt had counts that our vector did not cover.
    has_early_copy: bool,
    /// Such copies, each with the lost writes that it replaces.
    early_copies: Vec<(EntityCells, CausalContext)>,
    /// The clock of the peer when it sent them.
    announced: Timestamp,
}

impl Repairs {
    /// Begins to repair a partition that differs from the peer's copy, if one is due and no repair
    /// is running. Otherwise a later probe finds the same difference again.
    pub(crate) fn begin_if_due(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        peer: ReplicaId,
    ) {
        if self.running.is_none()
            && let Some(partition) = self.divergences.due(step, peer)
            && !step.is_paused(partition)
            && scope::may_copy(cluster, peer, partition)
        {
            let id = step.request_ids.allocate();
            self.running = Some(RepairSession::new(id, peer, partition));
            self.advance(step, cluster, rejoins);
        }
    }

    /// Fetches damaged entities from a peer that has their lost writes. Each partition is tried
    /// with each peer, and again after a pause that grows.
    pub(crate) fn restore_damaged(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
    ) {
        let partitions = step.view.damaged();
        if partitions.is_empty() {
            self.restore_attempts.clear();
            return;
        }
        let now_ms = step.now.monotonic_ms;
        let peers = cluster.peers.all_up();
        self.restore_attempts
            .retain(|(peer, partition), _| peers.contains(peer) && partitions.contains(*partition));
        for peer in peers {
            for partition in partitions.iter() {
                if self.running.is_some() || !scope::may_copy(cluster, peer, partition) {
                    continue;
                }
                if self
                    .restore_attempts
                    .entry((peer, partition))
                    .or_default()
                    .schedule
                    .begin_if_due(now_ms)
                {
                    self.begin_restore(step, cluster, rejoins, peer, partition);
                }
            }
        }
    }

    /// Returns true if a partition has damaged entities of which no peer that is up has a copy. A
    /// copy on another live member would have reached these peers.
    pub(crate) fn lacks_copy(&self, cluster: &ClusterState, view: &dyn View) -> bool {
        let has_no_copy = |peer: ReplicaId, partition| {
            if !scope::may_copy(cluster, peer, partition) {
                return cluster
                    .peers
                    .get(peer)
                    .is_some_and(|peer| peer.has_compared);
            }
            let Some(restore) = self.restore_attempts.get(&(peer, partition)) else {
                return false;
            };
            // On a slow link, attempts also fail because the vector of the peer is still unknown.
            restore.schedule.keeps_failing()
                && cluster.peers.vector(peer, partition).is_some()
                && (restore.has_fetched || restorable(view, cluster, peer, partition).is_empty())
        };
        view.damaged().iter().any(|partition| {
            let mut peers = cluster.peers.all_up().into_iter();
            peers.all(|peer| has_no_copy(peer, partition))
        })
    }

    fn begin_restore(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        peer: ReplicaId,
        partition: PartitionId,
    ) {
        let ids = restorable(step.view, cluster, peer, partition);
        if ids.is_empty() {
            // A probe brings the newest vector of the peer.
            if let Some(peer) = cluster.peers.up(peer) {
                peer.recheck = true;
            }
            return;
        }
        let restore = self.restore_attempts.entry((peer, partition)).or_default();
        restore.has_early_copy = false;
        let ours = step.view.partition(partition);
        let entities: Vec<_> = std::mem::take(&mut restore.early_copies)
            .into_iter()
            .filter(|(copy, lost)| ours.damaged.get(&copy.id) == Some(lost))
            .map(|(copy, _)| copy)
            .collect();
        let id = step.request_ids.allocate();
        self.running = Some(RepairSession {
            claim: Claim::Restore,
            phase: RepairPhase::Commit,
            is_listing_complete: true,
            ids,
            ..RepairSession::new(id, peer, partition)
        });
        if entities.is_empty() {
            self.advance(step, cluster, rejoins);
        } else {
            let op = Op {
                partition,
                entities,
                claim: Claim::Restore,
            };
            step.apply(Purpose::Repair(id), op, restore.announced);
        }
    }

    /// Retains the copies in `op` that the store may ignore, for the next attempt.
    fn retain_early_copies(
        &mut self,
        view: &dyn View,
        config: &EngineConfig,
        peer: ReplicaId,
        op: &Op,
        announced: Timestamp,
    ) {
        let mut bytes: usize = self
            .restore_attempts
            .values()
            .flat_map(|restore| &restore.early_copies)
            .map(|(copy, _)| copy.weight_with_key())
            .sum();
        let restore = self
            .restore_attempts
            .entry((peer, op.partition))
            .or_default();
        restore.announced = restore.announced.max(announced);
        let ours = view.partition(op.partition);
        for copy in &op.entities {
            if let Some(lost) = ours.damaged.get(&copy.id)
                && copy.has_counts_beyond(&ours.vector)
            {
                restore.has_early_copy = true;
                if bytes < config.max_withheld_bytes && config.rules.retains_copies {
                    bytes += copy.weight_with_key();
                    restore.early_copies.push((copy.clone(), lost.clone()));
                }
            }
        }
    }

    /// Handles a page of a peer's visible entities.
    pub(crate) fn on_listing(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        listing: ListingPage,
    ) -> Result<(), Violation> {
        let repair = self.running.as_mut();
        let Some(repair) =
            repair.filter(|repair| repair.awaits(sender, page_id, RepairPhase::Listing))
        else {
            return Ok(());
        };
        repair.check_listing(&listing)?;
        repair.phase = RepairPhase::Comparison;
        let after = std::mem::replace(&mut repair.cursor, listing.next.clone());
        repair.is_listing_complete = listing.next.is_none();
        step.commands.push(EngineCommand::Compare(Comparison {
            repair: repair.id,
            partition: repair.partition,
            after,
            upto: listing.next,
            theirs: listing.entries,
        }));
        Ok(())
    }

    /// Takes the ids of the entities that differ from a listing.
    pub(crate) fn on_comparison(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
        ids: Vec<EntityId>,
    ) {
        if let Some(repair) = &mut self.running
            && repair.id == id
            && repair.phase == RepairPhase::Comparison
        {
            repair.ids = ids;
            self.advance(step, cluster, rejoins);
        }
    }

    /// Handles entities that were fetched from a peer.
    pub(crate) fn on_cells(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        (sender, page_id): (ReplicaId, PageId),
        announced: Timestamp,
        (handled, mut entities): (u32, Vec<EntityCells>),
    ) -> Result<(), Violation> {
        let repair = self.running.as_mut();
        let Some(repair) =
            repair.filter(|repair| repair.awaits(sender, page_id, RepairPhase::Cells))
        else {
            return Ok(());
        };
        let handled = usize::try_from(handled).unwrap_or(usize::MAX);
        repair.check_cells(handled, &entities, announced, step)?;
        repair.ids.drain(..handled);
        if repair.claim == Claim::Repair {
            // New counts must come with their idempotency records, so a pull brings them.
            let ours = step.view.partition(repair.partition);
            entities.retain(|entity| !entity.has_counts_beyond(&ours.vector));
        }
        if entities.is_empty() {
            self.advance(step, cluster, rejoins);
            return Ok(());
        }
        repair.phase = RepairPhase::Commit;
        let op = Op {
            partition: repair.partition,
            entities,
            claim: repair.claim.clone(),
        };
        let id = repair.id;
        if op.claim == Claim::Restore {
            self.retain_early_copies(step.view, &cluster.config, sender, &op, announced);
        }
        step.apply(Purpose::Repair(id), op, announced);
        Ok(())
    }

    /// Records that fetched entities are durable.
    pub(crate) fn on_applied(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) {
        if self.running.as_ref().is_some_and(|repair| repair.id == id) {
            self.advance(step, cluster, rejoins);
        }
    }

    fn advance(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState, rejoins: &Rejoins) {
        let Some(repair) = &mut self.running else {
            return;
        };
        if repair.ids.is_empty() && repair.is_listing_complete {
            if repair.claim == Claim::Restore
                && let Some(restore) = self
                    .restore_attempts
                    .get_mut(&(repair.peer, repair.partition))
            {
                restore.has_fetched = !restore.has_early_copy;
            }
            let id = repair.id;
            self.end(step, cluster, rejoins, id);
            return;
        }
        let message = repair.next_request(step.now);
        step.send(repair.peer, message);
    }

    /// Ends a repair, successful or not. The next probe shows whether it helped.
    pub(crate) fn end(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        id: u64,
    ) {
        let ended = self.running.take_if(|repair| repair.id == id);
        if let Some(ended) = ended
            && let Some(peer) = cluster.peers.up(ended.peer)
        {
            peer.recheck = true;
            probes::recheck(step, cluster, rejoins.source());
        }
    }

    pub(crate) fn abandon(&mut self, peer: ReplicaId) {
        self.running.take_if(|repair| repair.peer == peer);
    }

    /// Forgets the repair and the divergences of a peer whose partitions are not in `scope`.
    pub(crate) fn restrict(&mut self, peer: ReplicaId, scope: PartitionSet) {
        self.running
            .take_if(|repair| repair.peer == peer && !scope.contains(repair.partition));
        self.divergences.retain(peer, scope);
    }

    pub(crate) fn is_repairing(&self, partition: PartitionId) -> bool {
        let repair = self.running.as_ref();
        repair.is_some_and(|repair| repair.partition == partition)
    }

    /// Returns the peer of the repair, if it has waited too long for a response.
    pub(crate) fn stalled(&self, is_stalled: impl Fn(ReplicaId, u64) -> bool) -> Option<ReplicaId> {
        let repair = self.running.as_ref()?;
        (repair.waits_for_peer() && is_stalled(repair.peer, repair.progress_ms))
            .then_some(repair.peer)
    }
}

/// Returns the damaged entities of which a peer is known to have all lost writes.
fn restorable(
    view: &dyn View,
    cluster: &ClusterState,
    peer: ReplicaId,
    partition: PartitionId,
) -> Vec<EntityId> {
    let is_evicted = relation::with_peer(cluster, peer) == Relation::PeerRejoins;
    let ours = view.partition(partition);
    let theirs = cluster.peers.vector(peer, partition);
    let Some(theirs) = theirs.map(KnownVector::vector) else {
        return Vec::new();
    };
    // Such peers could bring back what was deleted and garbage-collected here.
    if is_evicted || !theirs.includes(&ours.frontier.vector) {
        return Vec::new();
    }
    let lacking: BTreeSet<&EntityId> = ours.lost_after(theirs).collect();
    ours.damaged
        .keys()
        .filter(|id| !lacking.contains(id))
        .cloned()
        .collect()
}
