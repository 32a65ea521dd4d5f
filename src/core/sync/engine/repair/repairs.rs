//! Repair: when two complete partitions differ although both have the same writes, a delta does not
//! help.
//!
//! The peer lists its visible entities with their hashes. The driver compares them with ours, page
//! by page. Entities that differ are fetched with all their cells and merged, even if our vector
//! covers them ([`Claim::Repair`]). Both sides do this. A repair only adds cells: the peer itself
//! fetches what it lacks.
//!
//! Entities that the disk has damaged need no listing. They are fetched in the same way, from a peer
//! whose vector covers the writes that were lost ([`Claim::Restore`]).
//!
//! Invariants: a node does one repair at a time. A page of a listing is compared before the next
//! one is requested.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Claim, EntityCells, EntityId, ListingPage, Op, PartitionId};

use crate::{
    PageId,
    engine::{
        Comparison, Engine, EngineCommand, KnownVector,
        peers::violation::Violation,
        state::{
            evictions::Relation,
            repair::{RepairPhase, RepairSession},
            tickets::Purpose,
        },
        step::Step,
    },
};

impl Engine {
    /// Begins a repair, if none is running. Otherwise a later probe finds the same difference
    /// again.
    pub(crate) fn begin_repair(
        &mut self,
        step: &mut Step<'_>,
        peer: ReplicaId,
        partition: PartitionId,
    ) {
        if self.repair.is_some() || !self.accepts_from(peer, partition) {
            return;
        }
        self.repair = Some(RepairSession::new(self.pulls.next_id(), peer, partition));
        self.advance_repair(step);
    }

    /// Fetches damaged entities from a peer that has their lost writes. Each partition is tried
    /// with each peer, and again after a pause that grows.
    pub(crate) fn restore_damaged(&mut self, step: &mut Step<'_>) {
        let partitions = step.view.damaged();
        if partitions.is_empty() {
            self.restore_attempts.clear();
            return;
        }
        let now_ms = step.now.monotonic_ms;
        let peers = self.peers.all_up();
        self.restore_attempts
            .retain(|(peer, partition), _| peers.contains(peer) && partitions.contains(*partition));
        for peer in peers {
            for partition in partitions.iter() {
                if self.repair.is_some() || !self.accepts_from(peer, partition) {
                    continue;
                }
                if self
                    .restore_attempts
                    .entry((peer, partition))
                    .or_default()
                    .begin_if_due(now_ms)
                {
                    self.begin_restore(step, peer, partition);
                }
            }
        }
    }

    fn begin_restore(&mut self, step: &mut Step<'_>, peer: ReplicaId, partition: PartitionId) {
        let ids = self.restorable(step, peer, partition);
        if ids.is_empty() {
            // A probe brings the newest vector of the peer.
            if let Some(peer) = self.peers.up(peer) {
                peer.recheck = true;
            }
            return;
        }
        self.repair = Some(RepairSession {
            claim: Claim::Restore,
            is_listing_complete: true,
            ids,
            ..RepairSession::new(self.pulls.next_id(), peer, partition)
        });
        self.advance_repair(step);
    }

    /// Returns the damaged entities of which a peer is known to have all lost writes.
    fn restorable(
        &mut self,
        step: &Step<'_>,
        peer: ReplicaId,
        partition: PartitionId,
    ) -> Vec<EntityId> {
        let is_evicted = self.relation(peer) == Relation::PeerRejoins;
        let ours = step.view.partition(partition);
        let Some(theirs) = self.peers.vector(peer, partition).map(KnownVector::vector) else {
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

    /// Handles a page of a peer's visible entities.
    pub(crate) fn on_listing(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        listing: ListingPage,
    ) -> Result<(), Violation> {
        let repair = self.repair.as_mut();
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
    pub(crate) fn on_comparison(&mut self, step: &mut Step<'_>, id: u64, ids: Vec<EntityId>) {
        if let Some(repair) = &mut self.repair
            && repair.id == id
            && repair.phase == RepairPhase::Comparison
        {
            repair.ids = ids;
            self.advance_repair(step);
        }
    }

    /// Handles entities that were fetched from a peer.
    pub(crate) fn on_cells(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        page_id: PageId,
        announced: Timestamp,
        (handled, entities): (u32, Vec<EntityCells>),
    ) -> Result<(), Violation> {
        let repair = self.repair.as_mut();
        let Some(repair) =
            repair.filter(|repair| repair.awaits(sender, page_id, RepairPhase::Cells))
        else {
            return Ok(());
        };
        let handled = usize::try_from(handled).unwrap_or(usize::MAX);
        repair.check_cells(handled, &entities, announced, step)?;
        repair.ids.drain(..handled);
        if entities.is_empty() {
            self.advance_repair(step);
            return Ok(());
        }
        repair.phase = RepairPhase::Commit;
        let id = repair.id;
        let partition = repair.partition;
        let op = Op {
            partition,
            entities,
            claim: repair.claim.clone(),
        };
        self.apply(step, Purpose::Repair(id), op, announced);
        Ok(())
    }

    /// Records that fetched entities are durable.
    pub(crate) fn on_repair_applied(&mut self, step: &mut Step<'_>, id: u64) {
        if self.repair.as_ref().is_some_and(|repair| repair.id == id) {
            self.advance_repair(step);
        }
    }

    fn advance_repair(&mut self, step: &mut Step<'_>) {
        let Some(repair) = &mut self.repair else {
            return;
        };
        if repair.ids.is_empty() && repair.is_listing_complete {
            let id = repair.id;
            self.end_repair(step, id);
            return;
        }
        let message = repair.next_request(step.now);
        step.send(repair.peer, message);
    }

    /// Ends a repair, successful or not. The next probe shows whether it helped.
    pub(crate) fn end_repair(&mut self, step: &mut Step<'_>, id: u64) {
        let ended = self.repair.take_if(|repair| repair.id == id);
        if let Some(ended) = ended
            && let Some(peer) = self.peers.up(ended.peer)
        {
            peer.recheck = true;
            self.recheck(step);
        }
    }

    pub(crate) fn is_repairing(&self, partition: PartitionId) -> bool {
        let repair = self.repair.as_ref();
        repair.is_some_and(|repair| repair.partition == partition)
    }

    pub(crate) fn forget_repair(&mut self, peer: ReplicaId) {
        self.repair.take_if(|repair| repair.peer == peer);
    }
}
