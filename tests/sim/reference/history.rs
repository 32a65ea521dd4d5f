//! Every write that became durable on some node, whether it was acknowledged or not.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Dot, Fence, FieldCell, ReplicaId, Timestamp, Value, VersionVector};
use grapevine_model::{Claim, EntityId, Op, PartitionId, Transition};
use grapevine_store::State;
use uuid::Uuid;

use crate::{
    clients::client::LocalEdit,
    reference::{counts::Counts, writer_context::WriterContext},
};

/// The writes to one partition.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    pub(crate) entities: BTreeMap<EntityId, BTreeMap<Dot, Vec<FieldCell>>>,
    pub(crate) dots: BTreeMap<Dot, EntityId>,
    pub(crate) vector: VersionVector,
    /// The lease under which each write was made.
    pub(crate) fences: BTreeMap<Dot, Option<Fence>>,
    /// For each write, what its writer had received of the partition.
    pub(crate) contexts: BTreeMap<Dot, VersionVector>,
    /// The tombstones and removed values that an evicted site had collected before it returned by a
    /// bundle. They never meet the edits of the other site, so they neither hide one nor come back.
    pub(crate) unsent_garbage: BTreeSet<FieldCell>,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) partitions: BTreeMap<PartitionId, Writes>,
    pub(crate) acknowledged: BTreeSet<(PartitionId, Dot)>,
    pub(crate) counts: Counts,
    /// The writes of each offline edit.
    pub(crate) decided: BTreeMap<Uuid, Vec<Dot>>,
    /// The dots given to offline edits, whether they became durable or not.
    pub(crate) offline_edit: BTreeSet<(PartitionId, Dot)>,
    /// The writes that a rejoin has made, and no client.
    pub(crate) rewritten: BTreeSet<(PartitionId, Dot)>,
    /// The causal context of each write.
    pub(crate) seen: BTreeMap<(PartitionId, Dot), WriterContext>,
    /// For each node the greatest timestamp that it gave to a write, in all its incarnations.
    pub(crate) times: BTreeMap<usize, Timestamp>,
    /// The writes of which some node has collected a cell.
    pub(crate) collected: BTreeSet<(PartitionId, Dot)>,
    /// The GC frontiers of released copies.
    pub(crate) released_frontiers: BTreeMap<PartitionId, VersionVector>,
    /// Writes that were on no disk any more when a node lost a part of its past.
    pub(crate) lost: BTreeSet<(PartitionId, Dot)>,
}

impl History {
    /// The cells of a write.
    pub(crate) fn write(
        &self,
        partition: PartitionId,
        dot: Dot,
    ) -> Option<(&EntityId, &[FieldCell])> {
        let writes = self.partitions.get(&partition)?;
        let id = writes.dots.get(&dot)?;
        Some((id, writes.entities.get(id)?.get(&dot)?))
    }

    /// The writes to an entity, each with what its writer had received.
    pub(crate) fn contexts(&self, id: &EntityId) -> impl Iterator<Item = (Dot, &VersionVector)> {
        let writes = self.partitions.get(&id.partition());
        writes.into_iter().flat_map(|writes| {
            let of = writes.entities.get(id);
            of.into_iter()
                .flat_map(|of| of.keys())
                .filter_map(|dot| Some((*dot, writes.contexts.get(dot)?)))
        })
    }

    /// Records what a rejoin wrote again.
    pub(crate) fn remember_issued(
        &mut self,
        partition: PartitionId,
        (id, fence): (&EntityId, Option<&Fence>),
        cell: &FieldCell,
        context: &VersionVector,
    ) {
        let dot = cell.cell.dot;
        self.rewritten.insert((partition, dot));
        // No client made this write: it has seen what its cells say.
        let seen = self.seen.entry((partition, dot)).or_default();
        seen.tell(cell.cell.seen.iter());
        let writes = self.partitions.entry(partition).or_default();
        writes.dots.insert(dot, id.clone());
        writes.fences.insert(dot, fence.cloned());
        writes.vector.advance(dot.replica, dot.seq);
        writes
            .contexts
            .entry(dot)
            .or_insert_with(|| context.clone());
        let cells = writes.entities.entry(id.clone()).or_default();
        let cells = cells.entry(dot).or_default();
        if !cells.contains(cell) {
            cells.push(cell.clone());
        }
    }

    /// Records the writes of a durable commit that `incarnation` made itself.
    pub(crate) fn remember(&mut self, incarnation: ReplicaId, ops: &[Op], before: &State) {
        let mut vectors: BTreeMap<PartitionId, VersionVector> = BTreeMap::new();
        for op in ops {
            let vector = vectors
                .entry(op.partition)
                .or_insert_with(|| before.partition(op.partition).vector.clone());
            if is_local(op, incarnation) {
                self.remember_write(op, vector);
            }
            match &op.claim {
                Claim::Advance { replica, upto, .. } => vector.advance(*replica, *upto),
                Claim::Absorb { vector: taken, .. }
                | Claim::Transition(Transition::Complete { vector: taken, .. }) => {
                    vector.join(taken);
                }
                Claim::Rejoin(rejoin) => vector.join(&rejoin.vector),
                Claim::Transition(Transition::Release(_)) => *vector = VersionVector::default(),
                Claim::Nothing
                | Claim::Repair
                | Claim::Restore
                | Claim::Index(_)
                | Claim::Collect { .. }
                | Claim::Transition(_) => {}
            }
        }
    }

    fn remember_write(&mut self, op: &Op, context: &VersionVector) {
        let writes = self.partitions.entry(op.partition).or_default();
        for entity in &op.entities {
            for cell in &entity.cells {
                let dot = cell.cell.dot;
                writes.dots.insert(dot, entity.id.clone());
                writes.fences.insert(dot, entity.fence.clone());
                writes.vector.advance(dot.replica, dot.seq);
                writes.contexts.insert(dot, context.clone());
                let cells = writes.entities.entry(entity.id.clone()).or_default();
                cells.entry(dot).or_default().push(cell.clone());
            }
        }
    }

    /// Records that a node went back from `now` to `then`: its writes in between, and everything
    /// else it had received, may be on no disk any more.
    pub(crate) fn lose(&mut self, now: &State, then: &State) {
        for (partition, writes) in &self.partitions {
            let had = now.partition(*partition);
            let has = then.partition(*partition);
            let gone = writes
                .dots
                .keys()
                .filter(|dot| had.vector.covers(**dot) && !has.vector.covers(**dot));
            self.lost.extend(gone.map(|dot| (*partition, *dot)));
        }
    }

    /// Records the edits of clients, and what each had seen.
    pub(crate) fn record_edits(&mut self, edits: &[LocalEdit]) {
        for LocalEdit {
            id,
            count,
            offline_edit,
            dot,
            seen,
        } in edits
        {
            if let Some(edit) = offline_edit {
                self.decided.entry(*edit).or_default().push(*dot);
            }
            self.seen.insert((id.partition(), *dot), seen.clone());
            if let Some(count) = count {
                self.counts.add(id, *dot, count.clone(), seen.clone());
            }
        }
    }
}

/// Returns the writes to the same field that had seen `cell`, and so replace it. Merging all cells
/// would not find them: the context of a write need not include the context of an earlier write
/// that was collected.
pub(crate) fn seen_by<'a>(
    written: &'a BTreeMap<Dot, Vec<FieldCell>>,
    cell: &'a FieldCell,
) -> impl Iterator<Item = Dot> + 'a {
    let dot = cell.cell.dot;
    let cells = written.values().flatten();
    cells
        .filter(move |by| by.field == cell.field && by.cell.seen.covers(dot))
        .map(|by| by.cell.dot)
}

/// Returns true if a removal or a clearing had seen the write `dot`.
pub(crate) fn was_removed(written: &BTreeMap<Dot, Vec<FieldCell>>, dot: Dot) -> bool {
    written
        .values()
        .flatten()
        .any(|cell| match &cell.cell.value {
            Value::Dots(dots) => dots.covers(dot),
            Value::Bytes(_) | Value::Tombstone | Value::Part(_) => false,
        })
}

/// Returns true if the operation is a write of this incarnation.
pub(crate) fn is_local(op: &Op, incarnation: ReplicaId) -> bool {
    matches!(&op.claim, Claim::Advance { replica, .. } if *replica == incarnation)
}
