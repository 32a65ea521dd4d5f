//! Reset of user data: a leaf with a scope takes over its hub's state of a partition.
//!
//! The hub has sent all its cells in the scope. The leaf adds only what the hub will get: cells
//! with the leaf's own dots, and those that are on their way from another hub. Both are in its
//! write prefixes. So the two nodes have the same data once these cells have arrived.
//!
//! | the leaf has, in its write prefixes | the reset |
//! |---|---|
//! | its own write that the hub lacks | keeps it |
//! | a write of another node that may still arrive at the hub | keeps it, unclaimed |
//! | a *lost* value or deletion of another node | writes it again, under an own dot |
//! | lost increments of another node | drops them |
//! | collected a value that a restored hub still has | deletes the value again |
//!
//! A lost value may have replaced one of the leaf. Lost increments replace nothing, and their
//! client may have repeated them on another hub.
//!
//! A write counts as lost only if the hub has asked for the reset, or if the state is from a
//! bundle. Otherwise another hub may have replaced the write, and a new dot would undo that.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Cell, Entity, FieldCell, FieldKey, Origin, Rank, Seq, Value,
};
use grapevine_model::{
    CellRewrite, Deletions, EntityId, LeafId, LeafScope, PartitionState, Rejoin, RewriteKind,
    register_cell,
};

use super::{
    rewrite::{DotAllocator, TimePolicy, rewrite, tick_after},
    unseen_edits::Side,
};
use crate::StoreError;

/// The facts of one reset.
pub(super) struct ScopedReset<'a> {
    leaf: LeafId,
    scope: Option<&'a LeafScope>,
    rejoin: &'a Rejoin,
    rewrite: CellRewrite,
    /// Our partition before the reset.
    before: &'a PartitionState,
    /// Our incarnations, as slots name them.
    origins: BTreeSet<Origin>,
}

impl<'a> ScopedReset<'a> {
    pub(super) fn new(
        leaf: LeafId,
        scope: Option<&'a LeafScope>,
        rejoin: &'a Rejoin,
        rewrite: CellRewrite,
        before: &'a PartitionState,
    ) -> Self {
        let replicas = before.vector.iter().map(|(replica, _)| replica);
        Self {
            leaf,
            scope,
            rejoin,
            rewrite,
            before,
            origins: replicas
                .filter(|id| leaf.owns(*id))
                .map(Origin::from)
                .collect(),
        }
    }

    /// Returns the entity after the reset. `hub` is the hub's copy.
    pub(super) fn entity(
        &self,
        id: &EntityId,
        stored: &Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<Entity, StoreError> {
        let is_writable = self.scope.is_some_and(|scope| scope.may_write(id));
        let ours = if is_writable && self.rewrite.kind != RewriteKind::DropOnly {
            &self.with_rewrites(stored, hub, allocator)?
        } else {
            stored
        };
        // The records of batches exist only here, although the hub covers their dots.
        let is_record = id.collection().rules().deletions == Deletions::Local;
        let unsent = ours.cells().filter(|(_, cell)| {
            self.leaf.owns(cell.dot.replica) && (is_record || !self.rejoin.vector.covers(cell.dot))
        });
        let unsent: Vec<_> = unsent.map(to_field_cell).collect();
        let mut entity = hub.clone();
        if !unsent.is_empty() {
            entity.merge_under(ours.fence(), unsent);
        }
        // The read prefixes may be out of date here, but the write prefixes never change.
        let pending = stored
            .cells()
            .filter(|(_, cell)| is_writable && self.is_pending(cell));
        let pending: Vec<_> = pending.map(to_field_cell).collect();
        if !pending.is_empty() {
            entity.merge_under(stored.fence(), pending);
        }
        Ok(entity)
    }

    /// Returns true if `cell` is a foreign write that may still arrive at the hub.
    fn is_pending(&self, cell: &Cell) -> bool {
        !self.rejoin.rewrites_others
            && !self.leaf.owns(cell.dot.replica)
            && !self.rejoin.vector.covers(cell.dot)
    }

    /// Merges both copies, and adds the writes of the table above.
    fn with_rewrites(
        &self,
        stored: &Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<Entity, StoreError> {
        let hub_has =
            |field: &FieldKey, cell: &Cell| hub.cells_of(field).any(|other| other.dot == cell.dot);
        let is_missing = |field: &FieldKey, cell: &Cell| {
            !self.rejoin.vector.covers(cell.dot) && !hub_has(field, cell)
        };
        let is_lost = |field: &FieldKey, cell: &Cell| {
            is_missing(field, cell) && !self.leaf.owns(cell.dot.replica)
        };
        let mut entity = stored.clone();
        entity.retain(|field, cell| is_missing(field, cell) && !self.is_pending(cell));
        if entity.is_empty() {
            // The fence goes with the cells.
            entity = Entity::default();
        }
        self.replace_lost_cancellations(&mut entity, hub, allocator)?;
        entity.merge(hub);
        rewrite(&mut entity, allocator, TimePolicy::SAME, &is_lost)?;
        // Without this condition, a row that is missing by a fault would be deleted everywhere.
        if !self.rejoin.vector.includes(&self.before.frontier.vector) {
            self.repeat_deletions(&mut entity, stored, hub, allocator)?;
        }
        let collected = &self.rejoin.frontier.vector;
        let side = Side {
            has_seen: &hub_has,
            collected: &collected.with([(LeafScope::MARK, Seq::ZERO)]),
            min_time: self.rewrite.time,
        };
        side.prepare_unseen_edits(&mut entity, allocator)?;
        Ok(entity)
    }

    /// Writes lost markers again, and reduces the lost slots of other nodes to what they cancel.
    /// `entity` has only cells that the hub lacks.
    fn replace_lost_cancellations(
        &self,
        entity: &mut Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        let foreign = entity
            .cells()
            .filter(|(_, cell)| !self.leaf.owns(cell.dot.replica));
        for FieldCell { field, cell } in foreign.map(to_field_cell).collect::<Vec<_>>() {
            let (seen, value) = if cell.is_marker() {
                (cell.seen, Value::Tombstone)
            } else if let Some(slot) =
                cell.without_increments(|owner| self.origins.contains(&owner))
            {
                // It must not replace the hub's slot, which has the earlier increments.
                (CausalContext::default(), slot)
            } else {
                continue;
            };
            entity.retain(|key, other| (key, other.dot) != (&field, cell.dot));
            if hub.field(&field).is_some() {
                let dot = allocator.next_dot()?;
                entity.merge_cell(FieldCell::new(field, cell.rank, dot, seen, value));
            }
        }
        Ok(())
    }

    /// Deletes the cells of the hub that we once had, and that no stored cell replaces.
    fn repeat_deletions(
        &self,
        entity: &mut Entity,
        stored: &Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        if stored.fence() > hub.fence() {
            return Ok(());
        }
        let mut merged = stored.clone();
        for FieldCell { field, cell } in hub.cells().map(to_field_cell) {
            let was_deleted = field.is_timed()
                && cell.value != Value::Tombstone
                && self.before.vector.covers(cell.dot)
                && merged.merge_cell(to_field_cell((&field, &cell)));
            if !was_deleted {
                continue;
            }
            let dot = allocator.next_dot()?;
            let deletion = if field.attribute().is_some() {
                let mut seen = cell.seen;
                seen.insert(cell.dot);
                FieldCell::new(field, Rank::default(), dot, seen, Value::Tombstone)
            } else {
                let time = tick_after(cell.rank.time())?;
                allocator.latest = allocator.latest.max(time);
                register_cell(field, Value::Tombstone, dot, time)
            };
            entity.merge_cell(deletion);
        }
        Ok(())
    }
}

fn to_field_cell((field, cell): (&FieldKey, &Cell)) -> FieldCell {
    FieldCell {
        field: field.clone(),
        cell: cell.clone(),
    }
}
