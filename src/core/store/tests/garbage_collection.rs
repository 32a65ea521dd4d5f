//! Garbage collection and rejoin in the kernel, over rows in memory. Several replicas have random
//! histories. Some of them collect garbage while others are away. In any order, all must end with
//! the same data, keep what nobody has deleted, and not bring back what was deleted.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, FieldKey, LwwMapView, ReplicaId, Timestamp, Value, VersionVector,
};
use grapevine_model::{
    Claim, Collection, EntityCells, EntityId, Frontier, Op, PartitionId, PartitionState, Rejoin,
    RejoinKind,
};
use proptest::prelude::*;

use super::fixture::{apply_commit, rows};
use crate::{
    DeltaBudget, Edit, MemoryRows, State, StoreError, Table, WriteBatch, indexed, read_delta,
    read_entity,
};

const PARTITION: PartitionId = PartitionId::new(3);
const NAMES: [&str; 3] = ["name", "organization", "groups/crew"];
/// Nodes 0 and 1 are one half of the cluster, nodes 2 and 3 the other.
const NODES: usize = 4;

#[derive(Clone, Debug)]
enum Step {
    /// Sets and unsets fields of a contact. Creates the contact if it is hidden.
    Put(usize, usize, BTreeMap<usize, u8>),
    Remove(usize, usize),
    Increment(usize, u8),
    /// The second node receives everything from the first, if the GC frontiers allow it.
    Pull(usize, usize),
    /// In each half, every node pulls from every other.
    Gather,
    /// Collects the garbage that all members of the node's half have received.
    Collect(usize),
    Restart(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let values = proptest::collection::btree_map(0..NAMES.len(), any::<u8>(), 1..=2);
    prop_oneof![
        5 => (0..NODES, 0..3usize, values).prop_map(|(node, key, values)| Step::Put(node, key, values)),
        3 => (0..NODES, 0..3usize).prop_map(|(node, key)| Step::Remove(node, key)),
        1 => (0..NODES, 1..9u8).prop_map(|(node, by)| Step::Increment(node, by)),
        3 => (0..NODES, 0..NODES).prop_map(|(from, to)| Step::Pull(from, to)),
        4 => Just(Step::Gather),
        3 => (0..NODES).prop_map(Step::Collect),
        1 => (0..NODES).prop_map(Step::Restart),
    ]
}

fn ids(collection: Collection, count: usize) -> Vec<EntityId> {
    (0..)
        .map(|number: u32| EntityId::new(collection, format!("c{number}")))
        .map(|id| id.expect("a valid key"))
        .filter(|id| id.partition() == PARTITION)
        .take(count)
        .collect()
}

struct Node {
    replica: ReplicaId,
    rows: MemoryRows,
    state: State,
}

impl Node {
    fn partition_state(&self) -> &PartitionState {
        self.state.partition(PARTITION)
    }

    fn entity(&self, id: &EntityId) -> Entity {
        read_entity(&self.rows, id)
            .expect("rows in memory can be read")
            .unwrap_or_default()
    }

    fn commit<T>(&mut self, take: impl FnOnce(&mut WriteBatch<'_>) -> Result<T, StoreError>) -> T {
        apply_commit(&mut self.rows, &mut self.state, take)
    }

    fn write(
        &mut self,
        id: &EntityId,
        now: u64,
        decide: impl FnOnce(&Edit<'_>) -> Vec<FieldCell>,
    ) -> Option<Dot> {
        let replica = self.replica;
        self.commit(|write_batch| {
            write_batch
                .write(id, replica, now, |edit| {
                    Ok::<_, core::convert::Infallible>(decide(&edit))
                })
                .map(|result| result.unwrap_or_else(|never| match never {}))
        })
    }

    fn collect(&mut self, stable: &VersionVector) {
        let digest = self.partition_state().digest;
        let found = indexed(&self.rows, Table::Garbage, PARTITION, None, 100);
        let op = Op {
            partition: PARTITION,
            entities: Vec::new(),
            claim: Claim::Collect {
                stable: stable.clone(),
                ids: found.expect("rows in memory can be read"),
            },
        };
        self.commit(|write_batch| write_batch.apply(op, Timestamp::ZERO));
        assert_eq!(
            self.partition_state().digest,
            digest,
            "garbage collection must not change the digest"
        );
    }

    /// Receives everything that `from` has, as an ordinary delta.
    fn pull(&mut self, from: &Self) {
        let budget = DeltaBudget {
            entities: usize::MAX,
            bytes: usize::MAX,
        };
        let theirs = from.partition_state();
        let ours = &self.partition_state().vector;
        let page = read_delta(&from.rows, PARTITION, theirs, ours, None, budget);
        let page = page.expect("rows in memory can be read");
        let op = Op {
            partition: PARTITION,
            entities: page.entities,
            claim: Claim::Absorb {
                vector: page.vector,
                frontier: page.frontier.expect("the last page has the GC frontier"),
            },
        };
        let announced = from.state.clock();
        for cells in &op.entities {
            cells
                .check(PARTITION, announced)
                .expect("the cells are valid");
        }
        self.commit(|write_batch| write_batch.apply(op, announced));
    }

    /// Takes over the whole state of `from`.
    fn rejoin(&mut self, from: &Self) {
        let ours = self.partition_state().clone();
        let mut entities = Vec::new();
        let mut cell_names = Vec::new();
        for (table, key, _) in rows(&from.rows) {
            if table != Table::Entities {
                continue;
            }
            let id = crate::row_format::parse_entity_key(&key).expect("a valid key");
            let entity = from.entity(&id);
            cell_names.push((id.clone(), grapevine_model::CellName::all(&entity)));
            let cells = entity.delta(&ours.vector);
            if !cells.is_empty() {
                entities.push(EntityCells {
                    id,
                    fence: None,
                    cells,
                });
            }
        }
        let announced = from.state.clock();
        let cells = Op {
            partition: PARTITION,
            entities,
            claim: Claim::Nothing,
        };
        self.commit(|write_batch| write_batch.apply(cells, announced));
        let theirs = from.partition_state();
        let rejoin = Rejoin {
            vector: theirs.vector.clone(),
            frontier: Frontier::clone(&theirs.frontier),
            stored: cell_names,
            rewrites_others: !theirs.vector.includes(&ours.frontier.vector),
            returning: false,
            kind: RejoinKind::Merge,
            rewrite: None,
        };
        let op = Op {
            partition: PARTITION,
            entities: Vec::new(),
            claim: Claim::Rejoin(Box::new(rejoin)),
        };
        let replica = self.replica;
        self.commit(|write_batch| write_batch.apply_as(op, announced, || replica));
    }

    /// Merges every cell of `from` again.
    fn repair(&mut self, from: &Self) {
        let nothing = VersionVector::default();
        let entities = rows(&from.rows)
            .into_iter()
            .filter(|(table, _, _)| *table == Table::Entities)
            .map(|(_, key, _)| {
                let id = crate::row_format::parse_entity_key(&key).expect("a valid key");
                let cells = from.entity(&id).delta(&nothing);
                EntityCells {
                    id,
                    fence: None,
                    cells,
                }
            });
        let op = Op {
            partition: PARTITION,
            entities: entities.collect(),
            claim: Claim::Repair,
        };
        let announced = from.state.clock();
        self.commit(|write_batch| write_batch.apply(op, announced));
    }

    /// Receives everything from `from`, by a pull or by a rejoin, as the GC frontiers require.
    fn meet(&mut self, from: &Self) {
        let covers = |holder: &Self, frontier: &Self| {
            holder
                .partition_state()
                .vector
                .includes(&frontier.partition_state().frontier.vector)
        };
        if covers(self, from) {
            if covers(from, self) {
                self.pull(from);
            }
        } else if covers(from, self) || self.replica < from.replica {
            self.rejoin(from);
        }
    }
}

struct World {
    nodes: Vec<Node>,
    contacts: Vec<EntityId>,
    counter: EntityId,
    now: u64,
    incarnations: u8,
    value: u64,
    counted: i128,
    /// The number of differences that had to be repaired.
    repairs: usize,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            nodes: Vec::new(),
            contacts: ids(Collection::Contacts, 3),
            counter: ids(Collection::Counters, 1).remove(0),
            now: 1_000,
            incarnations: 0,
            value: 0,
            counted: 0,
            repairs: 0,
        };
        for _ in 0..NODES {
            let replica = world.mint();
            world.nodes.push(Node {
                replica,
                rows: MemoryRows::default(),
                state: State::default(),
            });
        }
        world
    }

    fn mint(&mut self) -> ReplicaId {
        self.incarnations += 1;
        let mut bytes = [self.incarnations.wrapping_mul(37); 16];
        // The version of the UUID is that of a hub.
        bytes[6] = 0x70;
        ReplicaId::from_bytes(bytes)
    }

    fn pair(&mut self, from: usize, to: usize) -> (&Node, &mut Node) {
        let (low, high) = self.nodes.split_at_mut(from.max(to));
        if from < to {
            (&low[from], &mut high[0])
        } else {
            (&high[0], &mut low[to])
        }
    }

    fn meet(&mut self, from: usize, to: usize) {
        if from != to {
            let (from, to) = self.pair(from, to);
            to.meet(from);
        }
    }

    fn take(&mut self, step: Step, apart: bool) {
        // The clock of the second half is behind, as it can be on a node that was away.
        self.now += 1;
        let half = |node: usize| node / 2;
        match step {
            Step::Put(node, key, values) => {
                let id = self.contacts[key].clone();
                self.value += 1;
                let value = self.value;
                let now = self.now - 500 * half(node) as u64;
                self.nodes[node].write(&id, now, |edit| put(edit, &values, value));
            }
            Step::Remove(node, key) => {
                let id = self.contacts[key].clone();
                let now = self.now;
                self.nodes[node].write(&id, now, |edit| {
                    if edit.entity.is_visible() {
                        LwwMapView::new(edit.entity).remove(edit.dot)
                    } else {
                        Vec::new()
                    }
                });
            }
            Step::Increment(node, by) => {
                let id = self.counter.clone();
                let now = self.now;
                self.counted += i128::from(by);
                self.nodes[node].write(&id, now, |edit| {
                    let counter = grapevine_crdt::raw::PnCounterView::new(edit.entity, 0);
                    counter
                        .add(by.into(), None, edit.dot, edit.time)
                        .expect("the count is small")
                });
            }
            Step::Pull(from, to) => {
                if !apart || half(from) == half(to) {
                    self.meet(from, to);
                }
            }
            Step::Gather => {
                for from in 0..NODES {
                    for to in 0..NODES {
                        if !apart || half(from) == half(to) {
                            self.meet(from, to);
                        }
                    }
                }
            }
            Step::Collect(node) => {
                let members: Vec<usize> = (0..NODES)
                    .filter(|other| !apart || half(*other) == half(node))
                    .collect();
                self.collect(node, &members);
            }
            Step::Restart(node) => {
                self.nodes[node].replica = self.mint();
            }
        }
    }

    fn collect(&mut self, node: usize, members: &[usize]) {
        let reports: Vec<VersionVector> = members
            .iter()
            .map(|member| self.nodes[*member].partition_state().vector.clone())
            .collect();
        let ours = self.nodes[node].partition_state().vector.clone();
        if reports.iter().all(|report| ours.includes(report)) {
            let stable = reports
                .iter()
                .fold(ours, |stable, report| stable.meet(report));
            self.nodes[node].collect(&stable);
        }
    }

    /// All nodes sync with each other until their data is equal. A returning node may meet a member
    /// that has not collected garbage yet. Then it covers a GC frontier without a rejoin. That
    /// shows as a difference in the digests, and repair resolves it.
    fn heal(&mut self) {
        for _ in 0..4 {
            for from in 0..NODES {
                for to in 0..NODES {
                    self.now += 1;
                    self.meet(from, to);
                    self.repair(from, to);
                    self.repair(to, from);
                }
            }
        }
    }

    fn repair(&mut self, from: usize, to: usize) {
        if from == to {
            return;
        }
        let (from, to) = self.pair(from, to);
        let theirs = from.partition_state().summary();
        let ours = to.partition_state().summary();
        if theirs.open || ours.open || theirs.vector_hash != ours.vector_hash {
            return;
        }
        if theirs.digest != ours.digest {
            to.repair(from);
            self.repairs += 1;
        }
    }

    fn agree(&self) {
        let first = &self.nodes[0];
        for node in &self.nodes {
            assert_eq!(
                node.partition_state().vector,
                first.partition_state().vector,
                "vectors"
            );
            assert_eq!(node.partition_state().unclaimed, 0, "closed");
            for id in &self.contacts {
                assert_eq!(
                    visible_fields(&node.entity(id)),
                    visible_fields(&first.entity(id)),
                    "{:#?}\n{:#?}",
                    node.entity(id),
                    first.entity(id)
                );
            }
            assert_eq!(
                node.partition_state().digest,
                first.partition_state().digest,
                "digests"
            );
            let counter = node.entity(&self.counter);
            let count = grapevine_crdt::raw::PnCounterView::new(&counter, 0).value();
            assert_eq!(count, self.counted, "no increment is lost or counted twice");
        }
    }

    fn collect_all(&mut self) {
        for node in 0..NODES {
            self.collect(node, &[0, 1, 2, 3]);
        }
    }
}

/// Makes the cells of a contact edit as a node does: fields of a hidden contact are deleted, and a
/// clearing covers what was garbage-collected.
fn put(edit: &Edit<'_>, values: &BTreeMap<usize, u8>, value: u64) -> Vec<FieldCell> {
    let map = LwwMapView::new(edit.entity);
    let visible = edit.entity.is_visible();
    let touched = FieldKey::Attribute("touched".into());
    let mut cells = Vec::new();
    for (index, name) in NAMES.iter().enumerate() {
        let stored = edit.entity.field(&FieldKey::Attribute((*name).into()));
        match values.get(&index) {
            Some(chosen) if chosen % 3 > 0 || index == 0 => {
                cells.extend(map.set(name, format!("n{value}").as_bytes(), edit.dot, edit.time));
            }
            Some(_) if stored.is_some() => cells.extend(map.unset(name, edit.dot, edit.time)),
            None if stored.is_some() && !visible => {
                cells.extend(map.unset(name, edit.dot, edit.time));
            }
            Some(_) | None => {}
        }
    }
    let any_set = cells.iter().any(|cell| cell.cell.value != Value::Tombstone);
    if !any_set {
        cells.extend(map.set("touched", &[], edit.dot, edit.time));
    } else if !visible && edit.entity.field(&touched).is_some() {
        cells.extend(map.unset("touched", edit.dot, edit.time));
    }
    cells.extend(map.clear(&edit.frontier.vector, edit.dot));
    cells
}

type VisibleFields = Vec<(FieldKey, Option<Vec<u8>>, Vec<Vec<u8>>)>;

/// Returns what a reader sees, including conflicts.
fn visible_fields(entity: &Entity) -> VisibleFields {
    if !entity.is_visible() {
        return Vec::new();
    }
    let values = |cells: &[grapevine_crdt::raw::Cell]| {
        cells
            .iter()
            .filter_map(|cell| cell.bytes().map(<[u8]>::to_vec))
            .collect::<Vec<_>>()
    };
    entity
        .fields()
        .filter(|(key, _)| matches!(key, FieldKey::Attribute(_)))
        .map(|(key, field)| {
            let winner = field.winner().bytes().map(<[u8]>::to_vec);
            (key.clone(), winner, values(field.conflicts()))
        })
        .filter(|(_, winner, conflicts)| winner.is_some() || !conflicts.is_empty())
        .collect()
}

fn steps(max_steps: usize) -> impl Strategy<Value = Vec<Step>> {
    proptest::collection::vec(step(), 1..max_steps)
}

/// One member of each half collects garbage, or only one of the first half. These two members meet
/// first, and each rejoins from the other. Then the other members follow, by a pull or by a rejoin.
fn return_apart(together: Vec<Step>, apart: Vec<Step>, two_sided: bool) {
    let mut world = World::new();
    for step in together {
        let step = if let Step::Collect(_) = step {
            Step::Gather
        } else {
            step
        };
        world.take(step, false);
    }
    for step in apart {
        let step = match step {
            Step::Collect(node) if node < 2 || two_sided => Step::Collect(node / 2 * 2),
            Step::Collect(_) => Step::Gather,
            step => step,
        };
        world.take(step, true);
    }
    world.take(Step::Gather, true);
    world.take(Step::Gather, true);
    for _ in 0..2 {
        world.now += 1;
        world.meet(0, 2);
        world.meet(2, 0);
    }
    world.heal();
    world.agree();
    assert_eq!(world.repairs, 0);
    world.collect_all();
    world.agree();
}

#[test]
fn a_garbage_collected_field_does_not_return_with_its_write() {
    let both = BTreeMap::from([(0, 0), (2, 4)]);
    let later = BTreeMap::from([(2, 63)]);
    let together = vec![Step::Put(0, 0, both), Step::Gather];
    let apart = vec![Step::Put(3, 0, later), Step::Pull(3, 2), Step::Collect(2)];
    return_apart(together, apart, true);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn members_that_collect_at_different_times_end_alike(steps in steps(60)) {
        let mut world = World::new();
        for step in steps {
            world.take(step, false);
        }
        world.heal();
        world.agree();
        world.collect_all();
        world.agree();
        prop_assert_eq!(world.repairs, 0);
    }

    /// One member of each half collects garbage. These two meet first, and each rejoins from the
    /// other. Then the other members follow, by a pull or by a rejoin.
    #[test]
    fn a_rejoin_gives_the_same_data_with_any_member(
        together in steps(25),
        apart in steps(50),
        two_sided in any::<bool>(),
    ) {
        return_apart(together, apart, two_sided);
    }

    /// Two halves that evicted each other collect garbage separately, and then meet again.
    #[test]
    fn halves_that_evicted_each_other_agree_after_they_rejoin(
        together in steps(25),
        apart in steps(50),
        again in steps(10),
    ) {
        let mut world = World::new();
        for step in together {
            world.take(step, false);
        }
        for step in apart {
            world.take(step, true);
        }
        world.heal();
        world.agree();
        for step in again {
            world.take(step, false);
        }
        world.heal();
        world.agree();
        world.collect_all();
        world.agree();
    }
}
