//! The expected contents of every node at the end: the merge of all durable writes, without the
//! kernel and without garbage collection. So a difference shows that something was collected that
//! is still needed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use grapevine_crdt::raw::{Dot, Entity, FieldCell, FieldKey, PnCounterView, Seq, Timestamp, Value};
use grapevine_model::{Collection, EntityId, PartitionId, map::erase_members};

use crate::{
    clients::records,
    reference::{
        counts::CounterState,
        history::{Writes, seen_by, was_removed},
        partition_contents::PartitionContents,
    },
    world::World,
};

/// Returns `entity` without the members that its masks cancel, as a store has it.
pub(crate) fn erased(mut entity: Entity) -> Entity {
    let keys: Vec<_> = entity.fields().map(|(key, _)| key.clone()).collect();
    entity.erase_masked(keys.iter(), erase_members);
    entity
}

/// Merges the writes for which `retain` is true.
fn fold(writes: &Writes, retain: impl Fn(Dot) -> bool) -> BTreeMap<EntityId, Entity> {
    let entities = writes.entities.iter().map(|(id, of)| {
        let mut entity = Entity::default();
        // Merge backwards, because the writes hardly ever arrived in this order.
        for (dot, cells) in of.iter().rev().filter(|(dot, _)| retain(**dot)) {
            let cells = cells.iter().filter(|cell| !seen_by(of, cell).any(&retain));
            let cells = cells.filter(|cell| !writes.unsent_garbage.contains(cell));
            entity.merge_under(writes.fences[dot].as_ref(), cells.cloned());
        }
        (id.clone(), erased(entity))
    });
    entities.collect()
}

/// The fields of an entity that users see, with its conflicts.
fn visible_cells(entity: Option<&Entity>) -> Vec<FieldCell> {
    let digested = entity.into_iter().flat_map(Entity::digested);
    let mut cells: Vec<FieldCell> = digested
        .map(|(field, cell)| FieldCell {
            field: field.clone(),
            cell: cell.clone(),
        })
        .collect();
    cells.sort();
    cells
}

/// The visible values of an entity, without the dots and the times of their writes.
fn visible_values(entity: Option<&Entity>) -> Vec<(&FieldKey, &Value)> {
    let visible = entity.filter(|entity| entity.is_visible());
    let fields = visible.into_iter().flat_map(Entity::fields);
    let values = fields.map(|(key, field)| (key, &field.winner().value));
    values
        .filter(|(_, value)| matches!(value, Value::Bytes(_) | Value::Part(_)))
        .collect()
}

impl World {
    /// Compares the data of users with the merge of what clients have written. That model has no
    /// timer, no garbage collection, and none of the writes of a rejoin.
    pub(crate) fn compare_with_client_writes(&self) -> Result<(), String> {
        self.compare_without_timers(|id, _| id.collection().is_of_users())
    }

    /// Checks what still holds when deletions are forgotten: a deleted key-value can be back, but a
    /// put that is the last write of its key is visible.
    pub(crate) fn compare_order_of_puts(&self) -> Result<(), String> {
        self.compare_without_timers(|id, expected| {
            id.collection() == Collection::Kv && expected.is_visible()
        })
    }

    fn compare_without_timers(
        &self,
        is_compared: impl Fn(&EntityId, &Entity) -> bool,
    ) -> Result<(), String> {
        for (partition, writes) in &self.history.partitions {
            let is_of_client = |dot| !self.history.rewritten.contains(&(*partition, dot));
            let stored = PartitionContents::from_rows(&self.nodes[0].rows, *partition);
            for (id, expected) in fold(writes, is_of_client) {
                let is = visible_values(stored.entities.get(&id));
                let should = visible_values(Some(&expected));
                if is_compared(&id, &expected) && is != should {
                    return Err(format!(
                        "{id} shows {is:?}, but without timers {should:?}; all that was written is {:?}",
                        writes.entities.get(&id)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Compares every node with the expected contents and with every other node.
    pub(crate) fn compare(&self) -> Result<(), String> {
        for partition in PartitionId::all() {
            self.compare_partition(partition)?;
        }
        self.compare_digests()?;
        self.compare_acknowledged()?;
        self.compare_conflicts()?;
        self.compare_counts()
    }

    /// Describes the differences between nodes, to help find the cause of a failure.
    pub(crate) fn differences(&self) -> String {
        let mut report = String::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let jobs = node.jobs.len();
            let sees = node.sees.len();
            let up = node.up;
            let staged = node.staged.is_some();
            let _infallible = write!(
                report,
                "node {number}: up {up}, staged {staged}, {jobs} jobs, sees {sees}"
            );
            let evicted = self.evictions(number);
            let _infallible = write!(report, ", store {}, evicted {evicted:?}", node.store);
            for partition in PartitionId::all() {
                let ours = node.state.partition(partition);
                let first = self.nodes[0].state.partition(partition);
                if ours.summary() != first.summary() {
                    let vector = &ours.vector;
                    let unclaimed = ours.unclaimed;
                    let frontier = &ours.frontier;
                    let _infallible = write!(
                        report,
                        "; {partition}: {vector:?}, {unclaimed} unclaimed, GC frontier {:?} instead of {:?}, {} unclaimed, GC frontier {:?}",
                        frontier.vector, first.vector, first.unclaimed, first.frontier.vector
                    );
                }
            }
            report.push('\n');
        }
        report
    }

    /// Describes what nodes know of each other, to help find the cause of a failure.
    pub(crate) fn knowledge(&self) -> String {
        let mut report = String::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let peers = node.engine.peers(&node.view(), self.now(number));
            let unsure = peers.iter().filter(|peer| peer.up && !peer.agrees);
            let unsure: Vec<_> = unsure.map(|peer| self.owners.get(&peer.replica)).collect();
            let up = peers.iter().filter(|peer| peer.up).count();
            let _infallible = writeln!(report, "node {number}: {up} up, unsure of {unsure:?}");
        }
        report
    }

    /// Returns true if a write is on no disk any more because a node lost a part of its past.
    pub(crate) fn is_lost(&self, partition: PartitionId, dot: Dot) -> bool {
        if !self.history.lost.contains(&(partition, dot)) {
            return false;
        }
        let node = &self.nodes[self.replica(partition)];
        let covered = node.state.partition(partition).vector.covers(dot);
        !covered
            && !PartitionContents::from_rows(&node.rows, partition)
                .log
                .contains_key(&dot)
    }

    fn expected(&self, partition: PartitionId) -> BTreeMap<EntityId, Entity> {
        let nothing = Writes::default();
        let writes = self.history.partitions.get(&partition).unwrap_or(&nothing);
        fold(writes, |dot| !self.is_lost(partition, dot))
    }

    fn compare_partition(&self, partition: PartitionId) -> Result<(), String> {
        let expected = self.expected(partition);
        let nothing = Writes::default();
        let writes = self.history.partitions.get(&partition).unwrap_or(&nothing);
        for (number, node) in self.replicas(partition) {
            let at = |what: &str| format!("node {number}, partition {partition}: {what}");
            let stored = PartitionContents::from_rows(&node.rows, partition);
            let ids: BTreeSet<&EntityId> = expected.keys().chain(stored.entities.keys()).collect();
            for id in ids {
                if !stored.entities.contains_key(id) && self.may_lack_record(number, id) {
                    continue;
                }
                let is = visible_cells(stored.entities.get(id));
                let should = visible_cells(expected.get(id));
                let removed = |cell: &FieldCell| {
                    let written = writes.entities.get(id);
                    written.is_some_and(|written| was_removed(written, cell.cell.dot))
                };
                let mut missing = should.iter().filter(|cell| !is.contains(cell));
                // A removal had seen this cell. An edit by a writer who did not know of the
                // removal, or a new contact under the same id, brings the cell back where it is
                // still held.
                let excused = self.disturbed
                    && is.iter().all(|cell| should.contains(cell))
                    && missing.all(removed);
                if is != should && !excused {
                    return Err(at(&format!(
                        "shows {is:?} of {id} instead of {should:?}; it holds {:?}; all that was written is {:?}",
                        stored.entities.get(id),
                        writes.entities.get(id),
                    )));
                }
            }
            let state = node.state.partition(partition);
            stored.check_state(state).map_err(|what| at(&what))?;
            if self.history.lost.is_empty() {
                if state.vector != writes.vector {
                    return Err(at(&format!(
                        "has the vector {:?} instead of {:?}",
                        state.vector, writes.vector
                    )));
                }
                if state.unclaimed != 0 {
                    return Err(at("still has unclaimed cells"));
                }
            }
        }
        Ok(())
    }

    fn compare_digests(&self) -> Result<(), String> {
        if self.is_sharded() {
            let agree = self.shards_converged().then_some(());
            return agree.ok_or_else(|| "the replicas differ".to_owned());
        }
        for (number, node) in self.nodes.iter().enumerate() {
            if node.state.root() != self.nodes[0].state.root() {
                return Err(format!("node {number} has another root digest than node 0"));
            }
        }
        Ok(())
    }

    fn compare_acknowledged(&self) -> Result<(), String> {
        for (partition, dot) in &self.history.acknowledged {
            if self.history.write(*partition, *dot).is_none() {
                return Err(format!("{dot:?} was acknowledged and is lost"));
            }
        }
        Ok(())
    }

    /// Checks that everything that was deleted long ago is collected.
    pub(crate) fn compare_garbage(&self) -> Result<(), String> {
        for partition in PartitionId::all() {
            for (number, node) in self.nodes.iter().enumerate() {
                let stored = PartitionContents::from_rows(&node.rows, partition);
                let mut entities = stored.entities.iter();
                let hidden = entities.find(|(id, entity)| {
                    let is_retained =
                        id.collection() == Collection::Counters || !entity.is_garbage();
                    !is_retained && !entity.is_visible()
                });
                if let Some((id, entity)) = hidden {
                    let by = node.engine.gc_status(&node.view(), self.now(number));
                    return Err(format!(
                        "node {number} still holds {id}: {entity:?}; collection is blocked by {by:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn compare_counts(&self) -> Result<(), String> {
        for (id, should) in self.history.counts.iter() {
            let partition = id.partition();
            let lost = self.history.lost.iter().any(|(of, dot)| {
                let write = self.history.write(*of, *dot);
                *of == partition && write.is_some_and(|(written, _)| written == id)
            });
            if lost {
                continue;
            }
            // A real node corrects a counter whenever a record arrives.
            let node = &self.nodes[self.replica(partition)];
            let mut entity = self.entity(self.replica(partition), id);
            let stamp = (
                Dot::new(node.incarnation, Seq::new(u64::MAX)),
                Timestamp::MAX,
            );
            entity.merge_under(
                None,
                records::correction(&node.rows, &node.state, id, stamp),
            );
            let counter = PnCounterView::new(&entity, 0);
            let is = CounterState {
                value: counter.value(),
                visible: counter.exists(),
            };
            if is != should {
                let writes = self.history.partitions.get(&partition);
                return Err(format!(
                    "{id} is {is:?} instead of {should:?}: {entity:?}; all that was written is {:?}",
                    writes.and_then(|writes| writes.entities.get(id)),
                ));
            }
        }
        Ok(())
    }
}
