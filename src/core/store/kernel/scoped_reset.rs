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
//! | a *lost* write of another node | writes it again, under an own dot |
//! | collected a value that a restored hub still has | deletes the value again |
//!
//! A lost value may have replaced one of the leaf. A lost count may be the one that stands for a
//! request, after a correction has subtracted the leaf's repetition of it. So counts are written
//! again too, with their idempotency records. They stay in the slot of their first writer, and so
//! count once if several nodes rescue them.
//!
//! A write counts as lost only if the hub has asked for the reset, or if the state is from a
//! bundle. Otherwise another hub may have replaced the write, and a new dot would undo that.
//!
//! Each entity is reset on its own. So the state can come in pages, and the vector changes last.

use std::{collections::BTreeMap, ops::ControlFlow};

use grapevine_crdt::raw::{Cell, Entity, FieldCell, FieldKey, Rank, Seq, Value};
use grapevine_model::{
    CellRewrite, Deletions, EntityCells, EntityId, EntityRange, IdempotencyRecord, LeafId,
    LeafScope, Limit, PartitionId, PartitionState, Rejoin, RejoinKind, RewriteKind,
    map::erase_members, register_cell,
};

use super::{
    ONLY_DELETIONS, WriteBatch,
    replace::PreviousRows,
    reset::with_own_entries,
    rewrite::{DotAllocator, TimePolicy, rewrite, tick_after},
    unseen_edits::Side,
};
use crate::{StoreError, Table, row_format, rows::try_scan};

/// Maximum number of entities that the hub lacks, and that one page changes in one commit. After a
/// change of the read prefixes, an empty page can stand for any amount of data.
const MAX_CHANGES: usize = 4_096;

impl WriteBatch<'_> {
    /// Applies a reset of user data, or a part of it. Returns true if anything changed.
    pub(super) fn reset_user_data(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        leaf: LeafId,
        rejoin: &Rejoin,
        rewrite: CellRewrite,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        let before = state.clone();
        let scope = self.state.scope_of(rewrite.replica).cloned();
        let reset = ScopedReset {
            leaf,
            scope: scope.as_deref(),
            rejoin,
            rewrite,
            before: &before,
            was_writable: (scope.iter())
                .flat_map(|scope| scope.writable_at(before.vector.get(LeafScope::MARK)))
                .collect(),
        };
        match &rejoin.kind {
            RejoinKind::ResetPage(_, range) => {
                let changed =
                    self.reset_range((partition, state), &reset, range, entities, MAX_CHANGES)?;
                if changed {
                    state.advance(LeafScope::MARK, reset.unfinished_mark());
                }
                return Ok(changed);
            }
            // Only the write-ahead log of 0.6.0 has a reset of user data in one operation.
            RejoinKind::Reset(_) => {
                let all = EntityRange::default();
                self.reset_range((partition, state), &reset, &all, entities, usize::MAX)?;
            }
            RejoinKind::ResetEnd(_) | RejoinKind::Merge | RejoinKind::OnBehalf => {}
        }
        let vector = with_own_entries(leaf, partition, &rejoin.vector, &state.vector);
        self.set_vector((partition, state), &vector, &rejoin.frontier)?;
        Ok(true)
    }

    /// Resets the entities in `range`, of which the hub has `entities`. It stops after
    /// `max_changes` of other entities. Returns true if anything changed.
    fn reset_range(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        reset: &ScopedReset<'_>,
        range: &EntityRange,
        entities: &[EntityCells],
        max_changes: usize,
    ) -> Result<bool, StoreError> {
        let hub: BTreeMap<_, _> = entities.iter().map(|cells| (&cells.id, cells)).collect();
        let mut changes = 0;
        let mut unread = range.clone();
        while let ids @ [.., last] = self.first_ids(partition, &unread)?.as_slice() {
            for id in ids.iter().filter(|id| !hub.contains_key(id)) {
                if changes == max_changes {
                    self.is_reset_partial = true;
                    return Ok(true);
                }
                let empty = Entity::default();
                changes += usize::from(self.reset_entity((partition, state), reset, id, &empty)?);
            }
            unread.after = Some(last.clone());
        }
        for (id, cells) in hub {
            let mut theirs = Entity::default();
            theirs.merge_under(cells.fence.as_ref(), cells.cells.iter().cloned());
            changes += usize::from(self.reset_entity((partition, state), reset, id, &theirs)?);
        }
        Ok(changes > 0)
    }

    /// Returns the first stored entities in `range`, in order.
    fn first_ids(
        &self,
        partition: PartitionId,
        range: &EntityRange,
    ) -> Result<Vec<EntityId>, StoreError> {
        let [from, end] = row_format::keys_after(partition, range.after.as_ref());
        let mut ids = Vec::new();
        let rows = Table::Entities.range_after(&from, &end);
        try_scan(self, rows, &mut |key, _| {
            let id = row_format::parse_entity_key(key)?;
            if ids.len() == MAX_CHANGES || range.upto.as_ref().is_some_and(|upto| id > *upto) {
                return Ok(ControlFlow::Break(()));
            }
            ids.push(id);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(ids)
    }

    /// Returns true if the entity changed.
    fn reset_entity(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        reset: &ScopedReset<'_>,
        id: &EntityId,
        hub: &Entity,
    ) -> Result<bool, StoreError> {
        let stored = self.load(partition, id)?;
        let replica = reset.rewrite.replica;
        let mut allocator = DotAllocator::new(replica, state.vector.get(replica));
        let entity = reset.entity(id, &stored.entity, hub, &mut allocator)?;
        if entity == stored.entity {
            return Ok(false);
        }
        if !self.has_space() && entity.data_bytes() > stored.entity.data_bytes() {
            return Err(StoreError::NoSpace(ONLY_DELETIONS.to_owned()));
        }
        state.advance(replica, allocator.last.seq);
        self.observe(allocator.latest);
        let old = PreviousRows::new(id, &stored, self);
        self.replace(partition, state, id, &old, &entity)?;
        self.has_reset_user_data |= id.collection().is_of_users();
        Ok(true)
    }
}

/// The facts of one reset.
struct ScopedReset<'a> {
    leaf: LeafId,
    scope: Option<&'a LeafScope>,
    rejoin: &'a Rejoin,
    rewrite: CellRewrite,
    /// Our partition before this operation.
    before: &'a PartitionState,
    /// The write prefixes whose data it has. The vector also covers that of a newly added one.
    was_writable: Vec<Limit>,
}

impl ScopedReset<'_> {
    /// Returns the scope mark that the partition has until the last page.
    ///
    /// The pages drop cells that our vector still covers. After a failover, the new hub may have
    /// our old scope, or the writes that were taken for lost. With a mark that no hub has, the
    /// reset is repeated there. Other causes of a reset remain by themselves.
    fn unfinished_mark(&self) -> Seq {
        let ours = self.before.vector.get(LeafScope::MARK);
        let theirs = self.rejoin.vector.get(LeafScope::MARK);
        if ours < theirs {
            Seq::new((ours.get() + 1).min(theirs.get() - 1))
        } else if self.rejoin.rewrites_others {
            Seq::new(theirs.get().saturating_add(1))
        } else {
            ours
        }
    }

    /// Returns the entity after the reset. `hub` is the hub's copy.
    fn entity(
        &self,
        id: &EntityId,
        stored: &Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<Entity, StoreError> {
        let is_record = id.collection().rules().deletions == Deletions::Local;
        let ours = if self.rewrite.kind == RewriteKind::DropOnly {
            stored
        } else if is_record {
            &self.with_lost_records(id, stored, hub, allocator)?
        } else if self.scope.is_some_and(|scope| scope.may_write(id)) {
            &self.with_rewrites(id, stored, hub, allocator)?
        } else {
            stored
        };
        // The records of batches exist only here, although the hub covers their dots.
        let unsent = ours.cells().filter(|(_, cell)| {
            self.leaf.owns(cell.dot.replica) && (is_record || !self.rejoin.vector.covers(cell.dot))
        });
        let unsent: Vec<_> = unsent.map(to_field_cell).collect();
        let mut entity = hub.clone();
        if !unsent.is_empty() {
            entity.merge_under(ours.fence(), unsent);
        }
        // The read prefixes may be out of date here, but the write prefixes never shrink.
        let pending = stored
            .cells()
            .filter(|(_, cell)| self.is_writable(id, cell) && self.is_pending(cell));
        let pending: Vec<_> = pending.map(to_field_cell).collect();
        if !pending.is_empty() {
            entity.merge_under(stored.fence(), pending);
        }
        // The hub has applied its masks to its values, but not to ours, and lacks our masks.
        entity.erase_masked(ours.fields().map(|(key, _)| key), erase_members);
        Ok(entity)
    }

    fn is_writable(&self, id: &EntityId, cell: &Cell) -> bool {
        let allows = |scope: &LeafScope| scope.may_write(id) || scope.may_write_record(id, cell);
        self.scope.is_some_and(allows)
    }

    /// Adds an own copy of each lost idempotency record.
    fn with_lost_records(
        &self,
        id: &EntityId,
        stored: &Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<Entity, StoreError> {
        let mut entity = stored.clone();
        for (_, cell) in stored.cells() {
            let is_lost = self.rejoin.rewrites_others
                && !self.leaf.owns(cell.dot.replica)
                && !self.rejoin.vector.covers(cell.dot)
                && !hub.has_dot(cell.dot);
            if is_lost
                && self.is_writable(id, cell)
                && let Some(record) = cell.bytes().and_then(IdempotencyRecord::decode)
            {
                entity.merge_cell(record.put(allocator.next_dot()?, cell.rank.time()));
            }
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
        id: &EntityId,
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
        self.rewrite_lost_markers(&mut entity, hub, allocator)?;
        entity.merge(hub);
        rewrite(&mut entity, allocator, TimePolicy::SAME, &is_lost)?;
        // Without this condition, a row that is missing by a fault would be deleted everywhere.
        if !self.rejoin.vector.includes(&self.before.frontier.vector)
            && self.was_writable.iter().any(|limit| limit.allows(id))
        {
            self.repeat_deletions(&mut entity, stored, hub, allocator)?;
        }
        let collected = &self.rejoin.frontier.vector;
        let side = Side {
            has_seen: &hub_has,
            collected: &collected.with([(LeafScope::MARK, Seq::ZERO)]),
            min_time: self.rewrite.time,
            keeps_times: self.rewrite.kind.keeps_time_of(id),
        };
        side.prepare_unseen_edits(&mut entity, allocator)?;
        Ok(entity)
    }

    /// Writes lost markers again. `entity` has only cells that the hub lacks.
    fn rewrite_lost_markers(
        &self,
        entity: &mut Entity,
        hub: &Entity,
        allocator: &mut DotAllocator,
    ) -> Result<(), StoreError> {
        let markers = entity
            .cells()
            .filter(|(_, cell)| cell.is_marker() && !self.leaf.owns(cell.dot.replica));
        for FieldCell { field, cell } in markers.map(to_field_cell).collect::<Vec<_>>() {
            entity.retain(|key, other| (key, other.dot) != (&field, cell.dot));
            if hub.field(&field).is_some() {
                let dot = allocator.next_dot()?;
                entity.merge_cell(FieldCell::new(field, cell.rank, dot, cell.seen, cell.value));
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
