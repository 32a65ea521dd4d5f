//! The kernel over rows in memory: random writes, and pages of deltas and pushes between several
//! nodes, in any order. The state is checked after every step. In the end, all nodes must have the
//! same data as an oracle that merges all writes.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, LwwMapView, PnCounterView, Rank,
    ReplicaId, Timestamp, Value, VersionVector,
};
use grapevine_model::{
    Claim, Collection, CommitRecord, Cursor, DeltaPage, EntityCells, EntityId, Frontier, Op,
    PartitionId,
};
use proptest::prelude::*;

use super::{
    fixture::{apply_commit, rows},
    hooks::STORE_HOOKS,
};
use crate::{
    DeltaBudget, Edit, MemoryRows, Outcome, State, StoreError, WriteBatch, read_delta, read_entity,
};

const NODES: usize = 3;
const PARTITIONS: [PartitionId; 2] = [PartitionId::new(3), PartitionId::new(200)];
const KEYS_PER_PARTITION: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Write {
        node: usize,
        key: usize,
        kind: Kind,
    },
    /// Sends one page of a partition from one node to another.
    Page {
        from: usize,
        to: usize,
        partition: usize,
        entities: usize,
    },
    /// Sends a local commit of one node to another: late, repeatedly, or out of order.
    Push {
        from: usize,
        to: usize,
        commit: usize,
    },
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Register(u8),
    Attribute(u8),
    Remove,
    Increment(u8),
    Reset,
}

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![
        any::<u8>().prop_map(Kind::Register),
        any::<u8>().prop_map(Kind::Attribute),
        Just(Kind::Remove),
        (1..9u8).prop_map(Kind::Increment),
        Just(Kind::Reset),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let keys = PARTITIONS.len() * KEYS_PER_PARTITION;
    prop_oneof![
        4 => (0..NODES, 0..keys, kind())
            .prop_map(|(node, key, kind)| Step::Write { node, key, kind }),
        5 => (0..NODES, 0..NODES, 0..PARTITIONS.len(), 1..3usize).prop_map(
            |(from, to, partition, entities)| Step::Page { from, to, partition, entities }
        ),
        2 => (0..NODES, 0..NODES, 0..40usize)
            .prop_map(|(from, to, commit)| Step::Push { from, to, commit }),
    ]
}

/// Returns the keys of the test, the same number in each partition.
fn keys() -> Vec<EntityId> {
    let mut found: Vec<EntityId> = Vec::new();
    for partition in PARTITIONS {
        let here = (0..)
            .map(|number: u32| EntityId::new(Collection::Contacts, format!("c{number}")))
            .map(|id| id.expect("a valid key"))
            .filter(|id| id.partition() == partition)
            .take(KEYS_PER_PARTITION);
        found.extend(here);
    }
    found
}

/// The progress of one node with the pages of one partition from another. It advances its vector
/// after a whole pass over the same content (one change count). Otherwise it makes another pass
/// from the vector with which the last pass began.
struct Pull {
    base: VersionVector,
    began_with: VersionVector,
    change_count: u64,
    cursor: Option<Cursor>,
    stable: bool,
}

struct Node {
    replica: ReplicaId,
    rows: MemoryRows,
    state: State,
    commits: Vec<CommitRecord>,
    pulls: BTreeMap<(usize, usize), Pull>,
}

impl Node {
    fn new(number: usize) -> Self {
        let byte = u8::try_from(number).expect("few nodes");
        Self {
            replica: ReplicaId::from_bytes([7 - byte; 16]),
            rows: MemoryRows::default(),
            state: State::default(),
            commits: Vec::new(),
            pulls: BTreeMap::new(),
        }
    }

    fn commit<T>(&mut self, take: impl FnOnce(&mut WriteBatch<'_>) -> Result<T, StoreError>) -> T {
        apply_commit(&mut self.rows, &mut self.state, take)
    }

    fn write(&mut self, id: &EntityId, kind: Kind, now: u64) -> Vec<FieldCell> {
        let replica = self.replica;
        let mut written = Vec::new();
        let mut needs = CausalContext::default();
        let after = self.state.partition(id.partition()).vector.get(replica);
        let dot = self.commit(|write_batch| {
            write_batch
                .write(id, replica, now, |edit| {
                    if id.collection() == Collection::Contacts {
                        let stored = edit.entity.dots().into_iter();
                        needs = stored.filter(|dot| dot.replica != replica).collect();
                    }
                    written = cells(&edit, kind);
                    Ok::<_, core::convert::Infallible>(written.clone())
                })
                .map(|result| result.unwrap_or_else(|never| match never {}))
        });
        if let Some(Dot { seq, .. }) = dot {
            self.commits.push(CommitRecord {
                partition: id.partition(),
                replica,
                after,
                upto: seq,
                needs,
                entities: vec![EntityCells {
                    id: id.clone(),
                    fence: None,
                    cells: written.clone(),
                }],
            });
        }
        written
    }

    fn vector(&self, partition: PartitionId) -> VersionVector {
        self.state.partition(partition).vector.clone()
    }

    fn page(&self, partition: PartitionId, pull: &Pull, entities: usize) -> DeltaPage {
        let budget = DeltaBudget {
            entities,
            bytes: usize::MAX,
        };
        read_delta(
            &self.rows,
            partition,
            self.state.partition(partition),
            &pull.base,
            pull.cursor,
            budget,
        )
        .expect("rows in memory do not fail")
    }

    /// Applies one page. Returns true if the pull is complete.
    fn take_page(&mut self, from: &Self, source: usize, index: usize, entities: usize) -> bool {
        let partition = PARTITIONS[index];
        let mut pull = self.pulls.remove(&(source, index)).unwrap_or_else(|| Pull {
            base: self.vector(partition),
            began_with: from.vector(partition),
            change_count: from.state.partition(partition).change_count,
            cursor: None,
            stable: true,
        });
        let page = from.page(partition, &pull, entities);
        pull.stable &= page.change_count == pull.change_count;
        let last = page.next.is_none();
        let complete = last && pull.stable;
        let claim = if complete {
            Claim::Absorb {
                vector: page.vector,
                frontier: page.frontier.unwrap_or_default(),
            }
        } else {
            Claim::Nothing
        };
        let op = Op {
            partition,
            entities: page.entities,
            claim,
        };
        let announced = from.state.clock();
        for cells in &op.entities {
            cells
                .check(partition, announced)
                .expect("the cells are valid");
        }
        self.commit(|write_batch| write_batch.apply(op, announced));
        if !complete {
            if last {
                pull.base = pull.began_with;
                pull.began_with = from.vector(partition);
                pull.change_count = from.state.partition(partition).change_count;
                pull.stable = true;
            }
            pull.cursor = page.next;
            self.pulls.insert((source, index), pull);
        }
        complete
    }

    fn take_push(&mut self, record: CommitRecord, announced: Timestamp) {
        let ours = self.vector(record.partition);
        let have = ours.get(record.replica);
        let expected = if have >= record.upto {
            Outcome::Covered
        } else if have < record.after || !record.needs.iter().all(|dot| ours.covers(dot)) {
            Outcome::Gap
        } else {
            Outcome::Applied
        };
        let outcome = self.commit(|write_batch| write_batch.apply(record.into_op(), announced));
        assert_eq!(outcome, expected);
    }
}

fn cells(edit: &Edit<'_>, kind: Kind) -> Vec<FieldCell> {
    let map = LwwMapView::new(edit.entity);
    let counter = PnCounterView::new(edit.entity, 0);
    match kind {
        Kind::Register(value) => vec![FieldCell {
            field: FieldKey::Register("r".into()),
            cell: Cell {
                rank: Rank::at(edit.time),
                dot: edit.dot,
                seen: grapevine_crdt::raw::CausalContext::default(),
                value: Value::Bytes(vec![value]),
            },
        }],
        Kind::Attribute(value) => {
            let mut cells = map.set("name", &[b'a' + value % 8], edit.dot, edit.time);
            // Two cells of one write have the same dot.
            if value % 2 == 0 {
                cells.extend(map.unset("organization", edit.dot, edit.time));
            }
            cells
        }
        Kind::Remove => map.remove(edit.dot),
        Kind::Increment(by) => counter
            .add(by.into(), None, edit.dot, edit.time)
            .unwrap_or_default(),
        Kind::Reset => counter.reset(edit.dot, edit.time),
    }
}

fn pair(nodes: &mut [Node], from: usize, to: usize) -> Option<(&Node, &mut Node)> {
    if from == to {
        return None;
    }
    let (low, high) = nodes.split_at_mut(from.max(to));
    Some(if from < to {
        (&low[from], &mut high[0])
    } else {
        (&high[0], &mut low[to])
    })
}

fn run(steps: Vec<Step>) {
    let keys = keys();
    let mut nodes: Vec<Node> = (0..NODES).map(Node::new).collect();
    let mut oracle = BTreeMap::<EntityId, Entity>::new();
    for (index, step) in steps.into_iter().enumerate() {
        match step {
            Step::Write { node, key, kind } => {
                let id = &keys[key];
                let now = 1_000 + (index as u64 * 7) % 5;
                let written = nodes[node].write(id, kind, now);
                if !written.is_empty() {
                    let entity = oracle.entry(id.clone()).or_default();
                    for cell in written {
                        entity.merge_cell(cell);
                    }
                }
            }
            Step::Page {
                from,
                to,
                partition,
                entities,
            } => {
                if let Some((source, target)) = pair(&mut nodes, from, to) {
                    target.take_page(source, from, partition, entities);
                }
            }
            Step::Push { from, to, commit } => {
                if let Some((source, target)) = pair(&mut nodes, from, to)
                    && let Some(record) = source.commits.get(commit)
                {
                    target.take_push(record.clone(), source.state.clock());
                }
            }
        }
    }
    heal(&mut nodes);
    compare(&nodes, &oracle);
}

/// Every node pulls everything from every other, twice.
fn heal(nodes: &mut [Node]) {
    for _ in 0..2 {
        for from in 0..NODES {
            for to in 0..NODES {
                for index in 0..PARTITIONS.len() {
                    if let Some((source, target)) = pair(nodes, from, to) {
                        while !target.take_page(source, from, index, 1) {}
                    }
                }
            }
        }
    }
}

fn compare(nodes: &[Node], oracle: &BTreeMap<EntityId, Entity>) {
    for node in nodes {
        assert_eq!(node.state.root(), nodes[0].state.root(), "roots");
        assert_eq!(rows(&node.rows), rows(&nodes[0].rows), "rows");
        for partition in PARTITIONS {
            assert_eq!(node.state.partition(partition).unclaimed, 0, "closed");
        }
        for (id, entity) in oracle {
            let stored = read_entity(&node.rows, id)
                .expect("the row can be read")
                .unwrap_or_default();
            assert_eq!(&stored, entity, "the merge of all writes");
        }
    }
}

proptest! {
    #[test]
    fn replicas_with_the_same_writes_are_equal(
        steps in proptest::collection::vec(step(), 1..90),
    ) {
        run(steps);
    }
}

/// Directed test: a write that sorts before the cursor replaces the cell after the cursor.
#[test]
fn a_cell_that_changes_while_its_delta_is_read_is_still_sent() {
    let keys = keys();
    let mut nodes: Vec<Node> = (0..NODES).map(Node::new).collect();
    // Node 0 has the greatest replica id and node 2 the least. A delta is read in the order of the
    // replicas.
    nodes[0].write(&keys[0], Kind::Register(1), 1);
    nodes[0].write(&keys[1], Kind::Register(1), 1);
    let source = &nodes[0];
    let mut pull = Pull {
        base: VersionVector::default(),
        began_with: source.vector(PARTITIONS[0]),
        change_count: source.state.partition(PARTITIONS[0]).change_count,
        cursor: None,
        stable: true,
    };
    let first = source.page(PARTITIONS[0], &pull, 1);
    assert_eq!(first.entities[0].id, keys[0]);
    pull.cursor = first.next;
    let record = {
        let write = nodes[2].write(&keys[1], Kind::Register(2), 5);
        assert_ne!(write, []);
        nodes[2].commits[0].clone()
    };
    nodes[0].take_push(record, Timestamp::MAX);
    let second = nodes[0].page(PARTITIONS[0], &pull, 1);
    assert!(
        second.entities.is_empty(),
        "the cell is now before the cursor"
    );
    assert_ne!(
        second.change_count, pull.change_count,
        "the count must show the change"
    );
    pull.base = pull.began_with.clone();
    pull.cursor = None;
    let again = nodes[0].page(PARTITIONS[0], &pull, 1);
    assert_eq!(again.entities[0].id, keys[1]);
}

/// An operation that fails halfway must not leave rows without the matching vector.
#[test]
fn a_failed_operation_changes_nothing() {
    let keys = keys();
    let mut node = Node::new(0);
    node.write(&keys[0], Kind::Register(1), 1);
    // The row of the second entity cannot be read.
    let broken = crate::row_format::entity_key(PARTITIONS[0], &keys[1]);
    let key = (crate::Table::Entities, broken);
    node.rows.apply([(
        key,
        Some(crate::RowValue::Bytes(bytes::Bytes::from_static(&[9]))),
    )]);
    let other = ReplicaId::from_bytes([1; 16]);
    let cell = |seq: u64| FieldCell {
        field: FieldKey::Register("r".into()),
        cell: Cell {
            rank: Rank::new(1),
            dot: Dot::new(other, grapevine_crdt::raw::Seq::new(seq)),
            seen: grapevine_crdt::raw::CausalContext::default(),
            value: Value::Tombstone,
        },
    };
    let op = Op {
        partition: PARTITIONS[0],
        entities: vec![
            EntityCells {
                id: keys[0].clone(),
                fence: None,
                cells: vec![cell(1)],
            },
            EntityCells {
                id: keys[2].clone(),
                fence: None,
                cells: vec![cell(2)],
            },
            EntityCells {
                id: keys[1].clone(),
                fence: None,
                cells: vec![cell(3)],
            },
        ],
        claim: Claim::Absorb {
            vector: [(other, grapevine_crdt::raw::Seq::new(3))]
                .into_iter()
                .collect(),
            frontier: Frontier::default(),
        },
    };
    let mut write_batch = WriteBatch::new(&node.rows, node.state.clone(), STORE_HOOKS);
    assert!(matches!(
        write_batch.apply(op, Timestamp::MAX),
        Err(StoreError::Row { .. })
    ));
    assert!(write_batch.is_empty());
    let (_, changes) = write_batch.finish(1);
    assert!(changes.rows.is_empty());
    assert_eq!(changes.state, node.state);
}

#[test]
fn a_unit_that_does_not_stay_changes_nothing() {
    let [first, second, ..] = &keys()[..] else {
        panic!("the test has several keys");
    };
    let rows = MemoryRows::default();
    let replica = ReplicaId::from_bytes([1; 16]);
    let finished = |has_failed_unit: bool| {
        let mut write_batch = WriteBatch::new(&rows, State::default(), STORE_HOOKS);
        let write = |batch: &mut WriteBatch<'_>, id: &EntityId, value: u8| {
            let decide = |edit: Edit<'_>| Ok::<_, ()>(cells(&edit, Kind::Attribute(value)));
            let written = batch.write(id, replica, 1, decide);
            written.expect("the rows can be read").expect("it writes");
        };
        write(&mut write_batch, first, 1);
        if has_failed_unit {
            write_batch.set_savepoint();
            write(&mut write_batch, first, 2);
            write(&mut write_batch, second, 3);
            write_batch.roll_back_to_savepoint();
        }
        write_batch.set_savepoint();
        write(&mut write_batch, second, 4);
        write_batch.release_savepoint();
        let (commit, changes) = write_batch.finish(1);
        let dots = commit.ops.iter().flat_map(|op| &op.entities);
        let dots = dots.flat_map(|entity| entity.cells.iter().map(|cell| cell.cell.dot));
        let partitions = changes.state.partitions();
        let vectors = partitions.map(|(_, state)| state.vector.clone());
        (
            dots.collect::<Vec<_>>(),
            vectors.collect::<Vec<_>>(),
            changes.rows.len(),
        )
    };
    assert_eq!(finished(true), finished(false));
}
