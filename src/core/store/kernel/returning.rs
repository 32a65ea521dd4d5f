//! Merges an entity when an evicted member rejoins.
//!
//! The peer may still hold cells that other nodes have garbage-collected: a removal with the cells
//! that it hides, or a tombstone. The result must be the same with both kinds of peers. So
//! everything that the peer hides counts as garbage-collected. Only edits that the cluster has not
//! seen are kept. They are rewritten, with a clearing of the cells that hid them, so that those
//! cells disappear on every node. Such an edit also wins over a tombstone of its field, because it
//! wins on every node that has garbage-collected the tombstone.
//!
//! If the returning member has no unseen edit of an entity, the entity stays as the peer has it:
//! other nodes may still know better.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::{
    CausalContext, Cell, Entity, Field, FieldCell, FieldKey, Timestamp, Value, VersionVector,
};

use super::rejoin::{DotAllocator, Sides, TimePolicy, can_hide_values, reissue};
use crate::StoreError;

impl Sides<'_> {
    /// Like [`Sides::merge_entity`], for an evicted member. `deletions` are the peer's tombstones
    /// of registers.
    pub(super) fn merge_entity_of_evicted(
        &self,
        entity: &mut Entity,
        deletions: &[FieldCell],
        allocator: &mut DotAllocator,
        frontier: &VersionVector,
    ) -> Result<(), StoreError> {
        let we_had_none = entity.dots().iter().all(|dot| !self.ours.covers(*dot));
        self.drop_collected(entity);
        let one_holds_none = self.theirs.is_empty() || (self.refreshes_theirs && we_had_none);
        let can_hide = can_hide_values(entity);
        let dropped = if can_hide {
            self.drop_hidden_cells(entity)
        } else {
            CausalContext::default()
        };
        let above = self.merge_deletions(entity, deletions)?;
        if !entity.is_visible() {
            return Ok(());
        }
        if can_hide && (!dropped.is_empty() || (one_holds_none && !frontier.is_empty())) {
            let mut collected = frontier.clone();
            collected.extend(dropped.iter().map(|dot| (dot.replica, dot.seq)));
            reissue(
                entity,
                allocator,
                &TimePolicy::Above(&above),
                Some(&collected),
                |_, _| true,
            )?;
            return Ok(());
        }
        let winning: BTreeSet<FieldKey> = entity
            .fields()
            .filter(|(key, field)| {
                let counted = field
                    .cells()
                    .filter(|cell| !self.is_their_deletion(key, cell));
                let best = counted.max_by_key(|cell| (cell.rank, cell.dot));
                best.is_some_and(|best| self.is_one_sided(key, best))
            })
            .map(|(key, _)| key.clone())
            .collect();
        reissue(
            entity,
            allocator,
            &TimePolicy::Above(&above),
            None,
            |key, cell| {
                winning.contains(key)
                    && self.is_one_sided(key, cell)
                    && !self.is_their_deletion(key, cell)
            },
        )?;
        Ok(())
    }

    fn is_their_deletion(&self, key: &FieldKey, cell: &Cell) -> bool {
        cell.value == Value::Tombstone && self.is_theirs(key, cell)
    }

    /// If one node hides the entity, and the other has visible cells that the first has never seen,
    /// drops the cells of the first. Returns the dots of the dropped cells, and all dots that those
    /// cells name.
    fn drop_hidden_cells(&self, entity: &mut Entity) -> CausalContext {
        let theirs = part(entity, |key, cell| self.is_theirs(key, cell));
        let ours_alone = part(entity, |key, cell| !self.is_theirs(key, cell));
        let mut dropped = CausalContext::default();
        if !theirs.is_visible() && ours_alone.is_visible() {
            entity.retain(|key, cell| {
                let drops = self.is_theirs(key, cell) && self.rejoin.vector.covers(cell.dot);
                if drops {
                    add_dots(&mut dropped, cell);
                }
                !drops
            });
            return dropped;
        }
        let ours = part(entity, |_, cell| self.ours.covers(cell.dot));
        let theirs_alone = part(entity, |_, cell| !self.ours.covers(cell.dot));
        if self.refreshes_theirs && !ours.is_visible() && theirs_alone.is_visible() {
            entity.retain(|_, cell| {
                let drops = self.ours.covers(cell.dot);
                if drops {
                    add_dots(&mut dropped, cell);
                }
                !drops
            });
        }
        dropped
    }

    /// Merges the peer's deletions, except where we keep an edit that the peer has never seen.
    /// Returns, for each field with a tombstone of the peer, the least time with which a rewritten
    /// edit wins over it.
    fn merge_deletions(
        &self,
        entity: &mut Entity,
        deletions: &[FieldCell],
    ) -> Result<BTreeMap<FieldKey, Timestamp>, StoreError> {
        let mut above = BTreeMap::new();
        let stored = entity
            .cells()
            .filter(|(key, cell)| key.is_timed() && self.is_their_deletion(key, cell))
            .map(|(key, cell)| (key.clone(), cell.rank.time()));
        for (key, time) in stored {
            raise(&mut above, key, time)?;
        }
        for deletion in deletions {
            let stored = entity.field(&deletion.field).map(Field::winner);
            let stays = stored.is_some_and(|stored| {
                stored.value != Value::Tombstone && !self.is_theirs(&deletion.field, stored)
            });
            if stays {
                raise(
                    &mut above,
                    deletion.field.clone(),
                    deletion.cell.rank.time(),
                )?;
            } else {
                entity.merge_cell(deletion.clone());
            }
        }
        Ok(above)
    }
}

fn raise(
    above: &mut BTreeMap<FieldKey, Timestamp>,
    key: FieldKey,
    time: Timestamp,
) -> Result<(), StoreError> {
    let next = time.as_u64().checked_add(1).ok_or(StoreError::Exhausted)?;
    let least = above.entry(key).or_insert(Timestamp::ZERO);
    *least = (*least).max(Timestamp::from_u64(next));
    Ok(())
}

/// Returns the part of an entity that `keep` accepts.
fn part(entity: &Entity, keep: impl FnMut(&FieldKey, &Cell) -> bool) -> Entity {
    let mut part = entity.clone();
    part.retain(keep);
    part
}

/// Adds the dot of `cell` and all dots that the cell names.
fn add_dots(dots: &mut CausalContext, cell: &Cell) {
    dots.insert(cell.dot);
    dots.merge(&cell.seen);
    if let Value::Dots(removed) = &cell.value {
        dots.merge(removed);
    }
}
