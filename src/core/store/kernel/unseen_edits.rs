//! Makes the result of a rejoin the same on all nodes, whatever each has garbage-collected.
//!
//! Garbage collection did not wait for the edits that a rejoin brings. So one node may still have a
//! deletion that such an edit meets, while another has collected it. The rejoin has compared the
//! edit with one node. This file adds the writes that give the others the same result:
//!
//! | that node has | another node may have | so the rejoin |
//! |---|---|---|
//! | collected a tombstone | the tombstone | deletes it for an older edit, as for that of a device |
//! | collected a removed map | its fields | clears them, and writes its own copy again |
//! | a tombstone that hides the edit | collected it | writes the tombstone again |
//! | a removed map, which the edit revives | collected it | writes the map again |
//!
//! The edits of users keep their times. So they merge as they would without a rejoin (invariant
//! 32), also with those of a member that returns later.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, LwwMapView, Rank, Timestamp, Value,
    VersionVector,
};
use grapevine_model::offline_edit::{ForgottenTombstones, register_clearing};

use super::rewrite::{DotAllocator, TimePolicy, rewrite};
use crate::StoreError;

/// One of the two nodes of a rejoin. It stands for all nodes that collected garbage together with
/// it.
pub(super) struct Side<'a> {
    /// Returns true for the cells that the node had before the rejoin.
    pub(super) has_seen: &'a dyn Fn(&FieldKey, &Cell) -> bool,
    /// Its GC frontier.
    pub(super) collected: &'a VersionVector,
    /// A time after all cells that it has collected.
    pub(super) min_time: Timestamp,
    /// False if older edits are raised to `min_time`.
    pub(super) keeps_times: bool,
}

impl Side<'_> {
    /// Adds the writes that the nodes of this side need with the edits that they have not seen.
    pub(super) fn prepare_unseen_edits(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        if entity.cells().all(|(key, cell)| (self.has_seen)(key, cell)) {
            return Ok(());
        }
        if self.keeps_times {
            self.clear_for_late_register(entity, allocator)?;
        }
        if !entity.is_visible() {
            return Ok(());
        }
        let mut seen = entity.clone();
        seen.retain(self.has_seen);
        if !self.keeps_times {
            self.raise_old_edits(entity, allocator)?;
        }
        if !is_lww_map(entity) {
            return Ok(());
        }
        if seen.is_visible() {
            self.rewrite_tombstones(entity, allocator)?;
            if self.keeps_times {
                self.replace_collected_tombstones(entity, allocator)?;
            }
            return Ok(());
        }
        self.rewrite_removed_map(entity, allocator)?;
        if !self.collected.is_empty() {
            let clearing = LwwMapView::new(entity).clearing(self.collected, allocator.next_dot()?);
            entity.merge_cell(clearing);
        }
        Ok(())
    }

    /// This side has collected a removed map. If an unseen edit revives it, this writes all its
    /// fields again from our copy, as if the removal were still there. Returns false if there is
    /// nothing to bring back.
    pub(super) fn revive_collected_map(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<bool, StoreError> {
        let old = entity
            .cells()
            .filter(|(key, cell)| (self.has_seen)(key, cell));
        let mut removed: CausalContext = old.map(|(_, cell)| cell.dot).collect();
        if removed.is_empty() || !is_lww_map(entity) {
            return Ok(false);
        }
        removed.merge(&entity.removed());
        if values_outside(entity, &removed).is_empty() {
            return Ok(false);
        }
        add_removal(entity, &removed, allocator)?;
        self.rewrite_removed_map(entity, allocator)?;
        // No collected cell can win after this clearing, so all fields keep their times.
        let clearing = LwwMapView::new(entity).clearing(self.collected, allocator.next_dot()?);
        entity.merge_cell(clearing);
        Ok(true)
    }

    /// Writes a late put or delete again, together with a clearing. In two writes, a node could
    /// drop the edit for its tombstone before the clearing arrives.
    ///
    /// A delete needs that too. Otherwise it would vanish on the nodes that have the tombstone, and
    /// a still earlier put would win only there.
    fn clear_for_late_register(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        let is_register = |key: &FieldKey, _: &Cell| matches!(key, FieldKey::Register(_));
        let is_late = entity.cells().any(|(key, cell)| {
            is_register(key, cell)
                && cell.rank.time() < self.min_time
                && !(self.has_seen)(key, cell)
        });
        if !is_late || self.collected.is_empty() {
            return Ok(());
        }
        // The deletion of a number also writes a baseline, which can outlive the tombstone. Under a
        // new dot, it is out of the clearing's way.
        rewrite(entity, allocator, TimePolicy::SAME, &|key, cell| {
            key.attribute().is_some() && self.collected.covers(cell.dot)
        })?;
        rewrite(entity, allocator, TimePolicy::SAME, &is_register)?;
        if let Some(clearing) = register_clearing(entity, self.collected, allocator.last) {
            entity.merge_cell(clearing);
        }
        Ok(())
    }

    /// Replaces the collected tombstones that could hide a late value of a contact.
    fn replace_collected_tombstones(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        // Beside a value that this side has, a collected tombstone has lost already.
        let late = entity.fields().filter(|(key, field)| {
            let values = || field.cells().filter(|cell| cell.bytes().is_some());
            field.winner().rank.time() < self.min_time
                && values().next().is_some()
                && values().all(|cell| !(self.has_seen)(key, cell))
        });
        let late: Vec<FieldKey> = late.map(|(key, _)| key.clone()).collect();
        if late.is_empty() || self.collected.is_empty() {
            return Ok(());
        }
        let dot = allocator.next_dot()?;
        let before = entity.clone();
        let forgotten = ForgottenTombstones::new(&before, self.collected);
        for key in late {
            let seen = forgotten.context(&key);
            let marker = FieldCell::new(key, Rank::default(), dot, seen, Value::Tombstone);
            entity.merge_cell(marker);
        }
        Ok(())
    }

    /// Raises the unseen edits that win their field, but could lose to a collected cell.
    fn raise_old_edits(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        // The tombstones in the attributes of an observed-remove map have no time.
        let are_attributes_timed = is_lww_map(entity);
        let old = entity.fields().filter(|(key, field)| {
            (key.attribute().is_none() || are_attributes_timed)
                && field.winner().rank.time() < self.min_time
                && !(self.has_seen)(key, field.winner())
                && field.cells().any(|cell| cell.value != Value::Tombstone)
        });
        let old: BTreeSet<FieldKey> = old.map(|(key, _)| key.clone()).collect();
        let times = TimePolicy::AtLeast(self.min_time);
        rewrite(entity, allocator, times, &|key, cell| {
            old.contains(key) && !(self.has_seen)(key, cell)
        })
    }

    /// Writes the tombstones again that hide an unseen value.
    fn rewrite_tombstones(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        let is_seen_tombstone = |key: &FieldKey, cell: &Cell| {
            cell.value == Value::Tombstone && (self.has_seen)(key, cell)
        };
        let hiding = entity.fields().filter(|(key, field)| {
            let is_unseen_value =
                |cell: &Cell| cell.bytes().is_some() && !(self.has_seen)(key, cell);
            is_seen_tombstone(key, field.winner()) && field.cells().any(is_unseen_value)
        });
        let hiding: BTreeSet<FieldKey> = hiding.map(|(key, _)| key.clone()).collect();
        rewrite(entity, allocator, TimePolicy::SAME, &|key, cell| {
            hiding.contains(key) && is_seen_tombstone(key, cell)
        })
    }

    /// Writes the fields of a map again that this side has removed, and that an unseen edit has
    /// revived. A new removal keeps it marked as revived.
    fn rewrite_removed_map(
        &self,
        entity: &mut Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        let is_revived = entity.is_revived();
        let mut removed = entity.removed();
        let reviving = values_outside(entity, &removed);
        if entity
            .digested()
            .any(|(key, cell)| (self.has_seen)(key, cell))
        {
            rewrite(entity, allocator, TimePolicy::SAME, self.has_seen)?;
            // The removal covers the new cells, as it covered the old ones. But it would cover all
            // earlier writes of our replica with them, and these may be the reviving edits.
            let mut extended = removed.clone();
            extended.insert(allocator.last);
            if values_outside(entity, &extended) == reviving {
                removed = extended;
            }
        }
        if is_revived {
            add_removal(entity, &removed, allocator)?;
        }
        Ok(())
    }
}

fn add_removal(
    entity: &mut Entity,
    removed: &CausalContext,
    allocator: &mut DotAllocator,
) -> Result<(), StoreError> {
    for mut removal in LwwMapView::new(entity).remove(allocator.next_dot()?) {
        removal.cell.value = Value::Dots(removed.clone());
        entity.merge_cell(removal);
    }
    Ok(())
}

/// Returns the dots of the values that `removed` does not cover.
fn values_outside(entity: &Entity, removed: &CausalContext) -> Vec<Dot> {
    let values = entity.cells().filter(|(_, cell)| cell.bytes().is_some());
    let dots = values.map(|(_, cell)| cell.dot);
    dots.filter(|dot| !removed.covers(*dot)).collect()
}

/// Returns true if deletions can hide values of the entity. An observed-remove map hides none.
fn is_lww_map(entity: &Entity) -> bool {
    entity.cells().any(|(key, _)| key.attribute().is_some())
        && !entity
            .cells()
            .any(|(_, cell)| matches!(cell.value, Value::Part(_)))
}
