//! Reset: a leaf with a key takes over its hub's state of a partition of the system.
//!
//! An ordinary rejoin keeps all cells that the peer has not seen. But a hub takes only the leaf's
//! own entries. So a reset drops all other such cells, and lowers the vector and the GC frontier to
//! those of the hub. The leaf keeps its own entries of the vector, so it uses no dot twice.
//!
//! A leaf with a scope resets its user data too. `scoped_reset` has the rules for those entities.
//!
//! After a reset of system data, the leaf's vector still covers an own write that the hub refuses,
//! or that a dropped cell had replaced. That is the one exception to invariant 1. If another hub
//! has such a write, equal vectors have different digests. The hubs then repair each other, and
//! reset their leaves again.
//!
//! A dropped cell may have replaced one that the hub still has. So members and access tokens travel
//! whole, and change in one commit. Checkpoints are larger, so the leaf fetches them all only if it
//! finds such a cell.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use grapevine_crdt::raw::{Cell, Entity, FieldKey, Value, VersionVector};
use grapevine_model::{
    CellName, CellRewrite, EntityCells, EntityId, Frontier, LeafId, PartitionId, PartitionState,
    Rejoin, RewriteKind, register_cell,
};

use super::{
    WriteBatch,
    frontier::raise_frontier,
    replace::PreviousRows,
    rewrite::{DotAllocator, tick_after},
    unseen_edits::Side,
};
use crate::{StoreError, Table, row_format, rows::try_scan};

/// The hub's state of one entity.
#[derive(Default)]
struct HubEntity<'a> {
    names: &'a [CellName],
    cells: Option<&'a EntityCells>,
}

impl HubEntity<'_> {
    fn has(&self, field: &FieldKey, cell: &Cell) -> bool {
        self.names.contains(&CellName::new(field, cell))
    }

    /// Returns true if `entity` has each cell of the hub, or a replacement. The system has only
    /// registers, so a field has one cell.
    fn is_included_in(&self, entity: &Entity) -> bool {
        let stored = CellName::all(entity);
        self.names.iter().all(|name| {
            stored
                .iter()
                .any(|other| other.field_hash() == name.field_hash())
        })
    }
}

struct Reset<'a> {
    leaf: LeafId,
    rejoin: &'a Rejoin,
    rewrite: CellRewrite,
    /// Our vector before the reset.
    before: VersionVector,
    allocator: DotAllocator,
}

impl WriteBatch<'_> {
    /// Resets a partition. `entities` are cells of the hub that our vector may cover.
    pub(super) fn reset(
        &mut self,
        (partition, state): (PartitionId, &mut PartitionState),
        leaf: LeafId,
        rejoin: &Rejoin,
        rewrite: CellRewrite,
        entities: &[EntityCells],
    ) -> Result<(), StoreError> {
        let mut all = BTreeMap::<EntityId, HubEntity<'_>>::new();
        for id in self.ids(partition)? {
            all.entry(id).or_default();
        }
        for (id, names) in &rejoin.stored {
            all.entry(id.clone()).or_default().names = names;
        }
        for cells in entities {
            all.entry(cells.id.clone()).or_default().cells = Some(cells);
        }
        let mut vector = with_own_entries(leaf, partition, &rejoin.vector, &state.vector);
        let mut reset = Reset {
            leaf,
            rejoin,
            rewrite,
            before: state.vector.clone(),
            allocator: DotAllocator::new(rewrite.replica, vector.get(rewrite.replica)),
        };
        let mut is_complete = true;
        for (id, theirs) in &all {
            let stored = self.load(partition, id)?;
            let entity = reset.entity(id, &stored.entity, theirs)?;
            is_complete &= theirs.is_included_in(&entity);
            if entity != stored.entity {
                let old = PreviousRows::new(id, &stored, self);
                self.replace(partition, state, id, &old, &entity)?;
            }
        }
        if !is_complete {
            // A dropped cell had replaced one of the hub, which may have replaced any other. So we
            // claim only our own writes, and the next transfer brings the whole partition.
            vector = vector
                .iter()
                .filter(|(replica, _)| leaf.may_be_ahead(partition, *replica))
                .collect();
        }
        vector.advance(rewrite.replica, reset.allocator.last.seq);
        self.observe(reset.allocator.latest);
        self.set_vector((partition, state), &vector, &rejoin.frontier)
    }

    /// Replaces the vector and the GC frontier, and counts the unclaimed cells again.
    pub(super) fn set_vector(
        &self,
        (partition, state): (PartitionId, &mut PartitionState),
        vector: &VersionVector,
        frontier: &Frontier,
    ) -> Result<(), StoreError> {
        state.vector = VersionVector::default();
        state.vector_hash = 0;
        state.join(vector);
        state.frontier = Arc::default();
        state.frontier_hash = 0;
        raise_frontier(state, frontier);
        state.unclaimed = 0;
        state.unclaimed_hash = 0;
        let [from, end] = row_format::keys_after(partition, None);
        try_scan(self, Table::Log.range(&from, &end), &mut |key, _| {
            let dot = row_format::parse_log_key(key)?;
            if !state.vector.covers(dot) {
                state.unclaimed += 1;
                state.unclaimed_hash = state.unclaimed_hash.wrapping_add(state.unclaimed_term(dot));
            }
            Ok(ControlFlow::Continue(()))
        })
    }
}

impl Reset<'_> {
    /// Returns the hub's entity, with those of our own writes that the hub has not seen.
    fn entity(
        &mut self,
        id: &EntityId,
        stored: &Entity,
        theirs: &HubEntity<'_>,
    ) -> Result<Entity, StoreError> {
        let hub = &self.rejoin.vector;
        let is_own = |field: &FieldKey, cell: &Cell| {
            self.leaf.may_write(id, field, cell, [&self.before, hub])
        };
        let mut entity = stored.clone();
        entity.retain(|field, cell| {
            theirs.has(field, cell) || (!hub.covers(cell.dot) && is_own(field, cell))
        });
        if entity.cells().next().is_none() {
            // The fence goes with the cells.
            entity = Entity::default();
        }
        if let Some(cells) = theirs.cells {
            entity.merge_under(cells.fence.as_ref(), cells.cells.iter().cloned());
        }
        if self.rewrite.kind == RewriteKind::DropOnly {
            return Ok(entity);
        }
        // A restored hub can have an entry of ours whose tombstone we have collected since.
        let revived = entity.cells().filter(|(field, cell)| {
            let was_deleted = self.before.covers(cell.dot) && !stored.has_dot(cell.dot);
            was_deleted && cell.bytes().is_some() && is_own(field, cell)
        });
        let revived: Vec<_> = revived
            .map(|(field, cell)| (field.clone(), cell.rank.time()))
            .collect();
        for (field, time) in revived {
            let time = tick_after(time)?;
            self.allocator.latest = self.allocator.latest.max(time);
            let dot = self.allocator.next_dot()?;
            entity.merge_cell(register_cell(field, Value::Tombstone, dot, time));
        }
        let side = Side {
            has_seen: &|field, cell| theirs.has(field, cell),
            collected: &self.rejoin.frontier.vector,
            min_time: self.rewrite.time,
            keeps_times: self.rewrite.kind.keeps_time_of(id),
        };
        side.prepare_unseen_edits(&mut entity, &mut self.allocator)?;
        Ok(entity)
    }
}

/// Returns the vector of the hub, with those entries of `ours` in which the leaf may be ahead.
pub(super) fn with_own_entries(
    leaf: LeafId,
    partition: PartitionId,
    hub: &VersionVector,
    ours: &VersionVector,
) -> VersionVector {
    let mut vector = hub.clone();
    for (replica, seq) in ours.raised_above(hub) {
        if leaf.may_be_ahead(partition, replica) {
            vector.advance(replica, seq);
        }
    }
    vector
}
