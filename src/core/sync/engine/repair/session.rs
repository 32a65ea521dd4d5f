//! A running repair: its next request, and the checks of the responses.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Claim, EntityCells, EntityId, ListingPage, PartitionId};

use crate::{
    Message, PageId,
    engine::{
        Now,
        peers::{
            validate::{self, MAX_IDS_FETCHED},
            violation::Violation,
        },
        step::Step,
    },
};

/// Maximum number of entries in one page of a listing.
pub const MAX_ENTRIES_LISTED: usize = 10_000;

/// The event that a repair waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairPhase {
    Listing,
    Comparison,
    Cells,
    Commit,
}

/// A running repair.
#[derive(Debug)]
pub(crate) struct RepairSession {
    pub(super) id: u64,
    pub(super) peer: ReplicaId,
    pub(super) partition: PartitionId,
    /// The claim under which the fetched entities are stored.
    pub(super) claim: Claim,
    /// The number of requests sent.
    pub(super) next_page: u32,
    pub(super) phase: RepairPhase,
    /// The time of its last progress.
    pub(super) progress_ms: u64,
    /// The entity after which the listing goes on.
    pub(super) cursor: Option<EntityId>,
    /// True if the last page of the listing has arrived.
    pub(super) is_listing_complete: bool,
    /// The entities to fetch, in order.
    pub(super) ids: Vec<EntityId>,
    /// How many of them the last request named.
    pub(super) ids_requested: usize,
}

impl RepairSession {
    /// Returns a repair that compares a whole partition.
    pub(crate) const fn new(id: u64, peer: ReplicaId, partition: PartitionId) -> Self {
        Self {
            id,
            peer,
            partition,
            claim: Claim::Repair,
            next_page: 0,
            phase: RepairPhase::Listing,
            progress_ms: 0,
            cursor: None,
            is_listing_complete: false,
            ids: Vec::new(),
            ids_requested: 0,
        }
    }

    pub(crate) fn awaits(&self, peer: ReplicaId, id: PageId, phase: RepairPhase) -> bool {
        self.phase == phase
            && self.peer == peer
            && id.is_last_of(self.id, self.next_page, self.partition)
    }

    pub(crate) const fn waits_for_peer(&self) -> bool {
        matches!(self.phase, RepairPhase::Listing | RepairPhase::Cells)
    }

    /// Returns the next request.
    pub(crate) fn next_request(&mut self, now: Now) -> Message {
        let id = PageId::new(self.id, self.next_page, self.partition);
        self.next_page = id.page.saturating_add(1);
        self.progress_ms = now.monotonic_ms;
        if self.ids.is_empty() {
            self.phase = RepairPhase::Listing;
            return Message::List {
                id,
                cursor: self.cursor.clone(),
            };
        }
        self.phase = RepairPhase::Cells;
        self.ids_requested = self.ids.len().min(MAX_IDS_FETCHED);
        Message::Fetch {
            id,
            ids: self.ids[..self.ids_requested].to_vec(),
        }
    }

    pub(crate) fn check_listing(&self, listing: &ListingPage) -> Result<(), Violation> {
        let partition = self.partition;
        if listing.entries.len() > MAX_ENTRIES_LISTED {
            return Err(Violation::LongListing(partition));
        }
        let mut after = self.cursor.as_ref();
        for (id, _) in &listing.entries {
            validate::cursor(partition, Some(id))?;
            validate::ascending(&mut after, id)?;
        }
        match &listing.next {
            Some(next) if after != Some(next) || listing.entries.is_empty() => {
                Err(Violation::Cursor(partition))
            }
            Some(_) | None => Ok(()),
        }
    }

    pub(crate) fn check_cells(
        &self,
        handled: usize,
        entities: &[EntityCells],
        announced: Timestamp,
        step: &Step<'_>,
    ) -> Result<(), Violation> {
        validate::clock(announced, step.now)?;
        if handled == 0 || handled > self.ids_requested {
            return Err(Violation::Cursor(self.partition));
        }
        let requested: BTreeSet<&EntityId> = self.ids[..handled].iter().collect();
        let mut after = None;
        for entity in entities {
            validate::ascending(&mut after, &entity.id)?;
            if !requested.contains(&entity.id) {
                return Err(Violation::NotRequested(entity.id.clone()));
            }
            if !entity.cells.is_empty() {
                validate::entity(self.partition, entity, announced, step.view)?;
            }
        }
        Ok(())
    }
}
