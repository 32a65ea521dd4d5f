//! A write of this node: it gets its dot and its time, and becomes an operation.
//!
//! The operation has the same form as one that a peer sends. So both take the same path into the
//! store, and give the same result.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, FieldCell, HybridClock, PnCounterView, ReplicaId, Timestamp, Value,
};
use grapevine_model::{Claim, EntityCells, EntityId, Mutation, Op, PartitionState};

use super::{
    Edit, WriteBatch, merge::LoadedEntity, origin::CellOrigin, replace::MAX_ASSERTED_BYTES,
};
use crate::{Rows, StoreError, StoredEntity, require_intact, rows::require};

/// A local write that has its dot and its time, but no cells yet. If it is dropped, the next write
/// gets the same dot.
#[derive(Debug)]
pub struct LocalWrite<'a> {
    id: &'a EntityId,
    stored: StoredEntity,
    partition: Arc<PartitionState>,
    dot: Dot,
    time: Timestamp,
}

impl<'i> LocalWrite<'i> {
    /// Returns the entity that it changes.
    #[must_use]
    pub const fn id(&self) -> &'i EntityId {
        self.id
    }

    /// Returns what a command needs to make its cells.
    #[must_use]
    pub fn edit<'a>(&'a self, rows: &'a dyn Rows) -> Edit<'a> {
        Edit {
            entity: &self.stored.entity,
            dot: self.dot,
            time: self.time,
            frontier: &self.partition.frontier,
            vector: &self.partition.vector,
            rows,
        }
    }
}

impl WriteBatch<'_> {
    /// Makes one local write under `replica`, with the cells that `decide` returns. The inner error
    /// is that of `decide`, and the outer one that of the store.
    pub fn write<M: Into<Mutation>, E>(
        &mut self,
        id: &EntityId,
        replica: ReplicaId,
        now_unix_ms: u64,
        decide: impl FnOnce(Edit<'_>) -> Result<M, E>,
    ) -> Result<Result<Option<Dot>, E>, StoreError> {
        let write = self.begin_write(id, replica, now_unix_ms)?;
        match decide(write.edit(self)) {
            Ok(cells) => self.finish_write(write, cells.into()).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Reads the entity `id`, and gives the next write of `replica` its dot and its time.
    pub(crate) fn begin_write<'a>(
        &mut self,
        id: &'a EntityId,
        replica: ReplicaId,
        now_unix_ms: u64,
    ) -> Result<LocalWrite<'a>, StoreError> {
        require(self, id.partition())?;
        require_intact(self, |damaged| damaged == id)?;
        let stored = self.load(id.partition(), id)?;
        let partition = Arc::clone(self.state.partition(id.partition()));
        // The dot is the name of the write: this replica, and its next number in this partition.
        let seq = partition.vector.get(replica).next();
        let dot = Dot::new(replica, seq.ok_or(StoreError::Exhausted)?);
        // The time is later than all that this node has seen, even if its own clock is behind.
        let time = HybridClock::resume(self.state.clock())
            .tick(now_unix_ms)
            .map_err(|_| StoreError::Exhausted)?;
        Ok(LocalWrite {
            id,
            stored,
            partition,
            dot,
            time,
        })
    }

    /// Stores the cells of `write`, and advances the vector. An entity with a fence keeps it.
    /// Without cells, nothing changes, and the result is `None`.
    pub(crate) fn finish_write(
        &mut self,
        write: LocalWrite<'_>,
        mutation: Mutation,
    ) -> Result<Option<Dot>, StoreError> {
        let LocalWrite {
            id,
            stored,
            partition,
            dot,
            time,
        } = write;
        let (cells, fence, merged) = mutation.into_parts();
        if cells.is_empty() {
            return Ok(None);
        }
        let replica = dot.replica;
        self.state.require_writable(replica, id)?;
        let fence = fence.or_else(|| stored.entity.fence().cloned());
        debug_assert!(fence.as_ref() >= stored.entity.fence());
        debug_assert!(is_one_write(&cells, dot));
        debug_assert!(
            Arc::ptr_eq(&partition, self.state.partition(id.partition())),
            "another write has taken the dot"
        );
        // The command has merged with the stored fence, and has not looked for a clash. A peer can
        // have sent a cell with our dot only if there are unclaimed cells.
        let merged =
            merged.filter(|_| fence.as_ref() == stored.entity.fence() && partition.unclaimed == 0);
        debug_assert!(
            merged
                .as_ref()
                .filter(|_| stored.row_bytes <= MAX_ASSERTED_BYTES)
                .is_none_or(|merged| *merged == grapevine_model::merged(&stored.entity, &cells))
        );

        let op = Op {
            partition: id.partition(),
            claim: Claim::Advance {
                replica,
                after: partition.vector.get(replica),
                upto: dot.seq,
                needs: dependencies(id, &stored.entity, &cells, replica),
            },
            entities: vec![EntityCells {
                id: id.clone(),
                fence,
                cells,
            }],
        };
        self.origin = CellOrigin::Local;
        self.execute(op, Some(LoadedEntity { stored, merged }))?;
        self.state.observe(time);
        Ok(Some(dot))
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
