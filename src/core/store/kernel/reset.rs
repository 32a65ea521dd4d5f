//! Reset: a leaf with a key takes over its hub's state of a partition of the system.
//!
//! An ordinary rejoin keeps all cells that the peer has not seen. But a hub takes only the leaf's
//! own entries. So a reset drops all other such cells, and lowers the vector and the GC frontier to
//! those of the hub. The leaf keeps its own entries of the vector, so it uses no dot twice.
//!
//! A leaf with a scope resets its user data too. `scoped_reset` has the rules for those entities.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{Cell, Dot, Entity, FieldKey, Value, VersionVector};
use grapevine_model::{
    CellName, CellRewrite, EntityCells, EntityId, LeafId, PartitionId, PartitionSet,
    PartitionState, Rejoin, RewriteKind, register_cell,
};

use super::{
    WriteBatch,
    frontier::raise_frontier,
    replace::PreviousRows,
    rewrite::{DotAllocator, tick_after},
    scoped_reset::ScopedReset,
    unseen_edits::Side,
};
use crate::StoreError;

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

    /// Returns the entity, if the hub has sent all its cells.
    fn to_entity(&self) -> Entity {
        let mut entity = Entity::default();
        if let Some(cells) = self.cells {
            entity.merge_under(cells.fence.as_ref(), cells.cells.iter().cloned());
        }
        entity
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
        let mut vector = rejoin.vector.clone();
        for (replica, seq) in state.vector.raised_above(&rejoin.vector) {
            if leaf.may_be_ahead(partition, replica) {
                vector.advance(replica, seq);
            }
        }
        let mut reset = Reset {
            leaf,
            rejoin,
            rewrite,
            before: state.vector.clone(),
            allocator: DotAllocator::new(rewrite.replica, vector.get(rewrite.replica)),
        };
        let before = state.clone();
        let scope = self.state.scope_of(rewrite.replica).cloned();
        let scoped = PartitionSet::USER
            .contains(partition)
            .then(|| ScopedReset::new(leaf, scope.as_deref(), rejoin, rewrite, &before));
        let mut dots = Vec::new();
        let mut is_complete = true;
        for (id, theirs) in &all {
            let stored = self.load(partition, id)?;
            let entity = if let Some(scoped) = &scoped {
                scoped.entity(
                    id,
                    &stored.entity,
                    &theirs.to_entity(),
                    &mut reset.allocator,
                )?
            } else {
                reset.entity(id, &stored.entity, theirs)?
            };
            is_complete &= scoped.is_some() || theirs.is_included_in(&entity);
            dots.extend(entity.dots());
            if entity != stored.entity {
                let old = PreviousRows::new(id, &stored, self);
                self.replace(partition, state, id, &old, &entity)?;
                self.has_reset_user_data |= id.collection().is_of_users();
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
        set_vector(state, &vector, reset.allocator.last, dots);
        raise_frontier(state, &rejoin.frontier);
        self.observe(reset.allocator.latest);
        Ok(())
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
        };
        side.prepare_unseen_edits(&mut entity, &mut self.allocator)?;
        Ok(entity)
    }
}

/// Replaces the vector by `vector` with our `last` write, and empties the GC frontier. `dots` are
/// those of all stored cells.
fn set_vector(state: &mut PartitionState, vector: &VersionVector, last: Dot, mut dots: Vec<Dot>) {
    state.vector = VersionVector::default();
    state.vector_hash = 0;
    state.join(vector);
    state.advance(last.replica, last.seq);
    state.frontier = Arc::default();
    state.frontier_hash = 0;
    dots.retain(|dot| !state.vector.covers(*dot));
    state.unclaimed = dots.len() as u64;
    let terms = dots.iter().map(|dot| state.unclaimed_term(*dot));
    state.unclaimed_hash = terms.fold(0, u128::wrapping_add);
}
