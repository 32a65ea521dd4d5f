//! Garbage collection: deletes the cells that every member has received and that nobody needs any
//! more, and raises the GC frontier so that it covers them.
//!
//! The entity, the stable vector and our own vector alone determine which cells are deleted. So a
//! replay deletes the same cells.
//!
//! Law: garbage collection does not change the digest.

use std::ops::AddAssign;

use grapevine_crdt::raw::{CausalContext, Cell, Dot, Entity, FieldCell, Seq, Value, VersionVector};
use grapevine_model::{
    Deletions, EntityId, Frontier, LeafId, LeafScope, PartitionId, PartitionState,
};

use super::{WriteBatch, frontier::raise_frontier, replace::PreviousRows};
use crate::StoreError;

impl WriteBatch<'_> {
    /// Deletes the cells of the entities `ids` that are no longer needed. Returns true if it
    /// deleted any.
    pub(super) fn collect(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        stable: &VersionVector,
        ids: &[EntityId],
    ) -> Result<bool, StoreError> {
        let stable = stable.meet(&state.vector);
        let mut frontier = Frontier::default();
        let mut collected = GcStats::default();
        let mut changed = false;
        for id in ids {
            if id.partition() != partition || state.damaged.contains_key(id) {
                continue;
            }
            let stored = self.load(partition, id)?;
            let old = PreviousRows::new(id, &stored, self);
            let mut entity = stored.entity;
            if !old.dots.iter().all(|dot| state.vector.covers(*dot)) {
                continue;
            }
            if id.collection().rules().deletions == Deletions::Local {
                // Nothing can depend on such an entity, so the GC frontier need not cover it.
                if !entity.is_empty() && old.dots.iter().all(|dot| stable.covers(*dot)) {
                    self.replace(partition, state, id, &old, &Entity::default())?;
                    collected.requests += 1;
                    changed = true;
                }
                continue;
            }
            if old.deleted.is_none() {
                continue;
            }
            let gone = entity.collect(&with_hidden_writers(&stable, &entity, state));
            if gone.is_empty() {
                continue;
            }
            for gone in &gone {
                add(&mut frontier, id, gone);
                collected.add(&gone.cell);
            }
            let digest = state.digest;
            self.replace(partition, state, id, &old, &entity)?;
            debug_assert_eq!(state.digest, digest, "what goes is in no digest");
            changed = true;
        }
        raise_frontier(state, &frontier);
        self.collected += collected;
        Ok(changed)
    }
}

/// A clearing names the whole GC frontier of its writer. That can have the scope mark, or leaves
/// that are hidden from this one. No such entry ever becomes stable here, so it counts as stable.
fn with_hidden_writers(
    stable: &VersionVector,
    entity: &Entity,
    state: &PartitionState,
) -> VersionVector {
    let is_hidden = |dot: &Dot| {
        dot.replica == LeafScope::MARK
            || (LeafId::is_scoped(dot.replica) && state.vector.get(dot.replica) == Seq::ZERO)
    };
    let hidden = entity
        .clearings()
        .flat_map(CausalContext::iter)
        .filter(is_hidden);
    let mut stable = stable.clone();
    stable.extend(hidden.map(|dot| (dot.replica, dot.seq)));
    stable
}

/// Adds a deleted cell to the GC frontier, with all dots that the cell names. A later writer of the
/// entity must be able to exclude every write that the deleted cell had replaced or hidden.
fn add(frontier: &mut Frontier, id: &EntityId, FieldCell { field, cell }: &FieldCell) {
    for dot in cell.named_dots() {
        frontier.vector.advance(dot.replica, dot.seq);
    }
    if field.is_timed() && id.collection().raises_frontier_time() {
        frontier.rank = frontier.rank.max(cell.rank);
    }
}

/// The number of garbage-collected cells of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcStats {
    /// Deleted fields.
    pub tombstones: u64,
    /// Removals of whole entities.
    pub removals: u64,
    /// Values and counts of removed entities.
    pub values: u64,
    /// Records of requests that counters have forgotten.
    pub requests: u64,
}

impl GcStats {
    pub(super) fn add(&mut self, cell: &Cell) {
        let number = match cell.value {
            Value::Tombstone => &mut self.tombstones,
            Value::Dots(_) => &mut self.removals,
            Value::Bytes(_) | Value::Part(_) => &mut self.values,
        };
        *number += 1;
    }
}

impl AddAssign for GcStats {
    fn add_assign(&mut self, more: Self) {
        self.tombstones += more.tombstones;
        self.removals += more.removals;
        self.values += more.values;
        self.requests += more.requests;
    }
}
