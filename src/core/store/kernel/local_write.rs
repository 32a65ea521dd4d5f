//! A write of this node: it gets its dot and its time, and becomes an operation.
//!
//! The operation has the same form as one that a peer sends. So both take the same path into the
//! store, and give the same result.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, Fence, FieldCell, HybridClock, PnCounterView, ReplicaId, Value,
};
use grapevine_model::{Claim, EntityCells, EntityId, Op};

use super::{Edit, WriteBatch, origin::CellOrigin};
use crate::{StoreError, require_intact, rows::require};

impl WriteBatch<'_> {
    /// Makes one local write under `replica`: asks `decide` for the cells, merges them, and
    /// advances the vector. An entity with a fence keeps it.
    ///
    /// If `decide` returns an error or no cells, nothing changes and the next write gets the same
    /// dot. The result for no cells is `Ok(None)`. The inner error is that of `decide`, and the
    /// outer one that of the store.
    pub fn write<E>(
        &mut self,
        id: &EntityId,
        replica: ReplicaId,
        now_unix_ms: u64,
        decide: impl FnOnce(Edit<'_>) -> Result<Vec<FieldCell>, E>,
    ) -> Result<Result<Option<Dot>, E>, StoreError> {
        self.write_under(None, id, replica, now_unix_ms, decide)
    }

    /// Like [`Self::write`], with the fence of a lease, if any. It must not be below that of the
    /// entity. A greater fence removes the stored cells, so `decide` must then return the whole
    /// entity.
    pub fn write_under<E>(
        &mut self,
        fence: Option<&Fence>,
        id: &EntityId,
        replica: ReplicaId,
        now_unix_ms: u64,
        decide: impl FnOnce(Edit<'_>) -> Result<Vec<FieldCell>, E>,
    ) -> Result<Result<Option<Dot>, E>, StoreError> {
        let partition = id.partition();
        require(self, partition)?;
        require_intact(self, |damaged| damaged == id)?;
        let stored = self.load(partition, id)?;
        let state = self.state.partition(partition);

        // The dot is the name of the write: this replica, and its next number in this partition.
        let last_seq = state.vector.get(replica);
        let dot = Dot::new(replica, last_seq.next().ok_or(StoreError::Exhausted)?);
        // The time is later than all that this node has seen, even if its own clock is behind.
        let time = HybridClock::resume(self.state.clock())
            .tick(now_unix_ms)
            .map_err(|_| StoreError::Exhausted)?;

        let edit = Edit {
            entity: &stored.entity,
            dot,
            time,
            frontier: &state.frontier,
            vector: &state.vector,
            rows: &*self,
        };
        let cells = match decide(edit) {
            Ok(cells) if cells.is_empty() => return Ok(Ok(None)),
            Ok(cells) => cells,
            Err(error) => return Ok(Err(error)),
        };
        self.state.require_writable(replica, id)?;
        let fence = fence.or(stored.entity.fence());
        debug_assert!(fence >= stored.entity.fence());
        debug_assert!(is_one_write(&cells, dot));

        let op = Op {
            partition,
            claim: Claim::Advance {
                replica,
                after: last_seq,
                upto: dot.seq,
                needs: dependencies(id, &stored.entity, &cells, replica),
            },
            entities: vec![EntityCells {
                id: id.clone(),
                fence: fence.cloned(),
                cells,
            }],
        };
        self.origin = CellOrigin::Local;
        self.execute(op, Some(stored))?;
        self.state.observe(time);
        Ok(Ok(Some(dot)))
    }
}

/// Returns true if all cells have `dot`, and no two have the same field.
fn is_one_write(cells: &[FieldCell], dot: Dot) -> bool {
    let mut fields = BTreeSet::new();
    cells
        .iter()
        .all(|change| change.cell.dot == dot && fields.insert(&change.field))
}

/// Returns the writes that a peer must have before it applies `cells`, a write of `replica`.
/// `stored` is the entity before the write.
fn dependencies(
    id: &EntityId,
    stored: &Entity,
    cells: &[FieldCell],
    replica: ReplicaId,
) -> CausalContext {
    let rules = id.collection().rules();
    if rules.keeps_conflicts {
        // An edit replaces the cells that its writer had seen, from any replica.
        stored.last_dots()
    } else if rules.has_independent_counts && PnCounterView::is_plain_count(cells) {
        // Many nodes count at the same time. A count changes only the slot of its own replica, so
        // it does not wait for the others.
        cells
            .iter()
            .flat_map(|change| change.cell.seen.iter())
            .chain(stored.last_dot(replica))
            .collect()
    } else if has_parts(stored, cells) {
        stored.last_dots()
    } else {
        stored.last_dot(replica).into_iter().collect()
    }
}

/// Returns true if several cells together make up a value, such as a number and its increments, or
/// a value and its changed lifetime.
fn has_parts(stored: &Entity, cells: &[FieldCell]) -> bool {
    cells
        .iter()
        .map(|change| (&change.field, &change.cell))
        .chain(stored.cells())
        .any(|(key, cell)| key.attribute().is_some() && matches!(cell.value, Value::Part(_)))
}
