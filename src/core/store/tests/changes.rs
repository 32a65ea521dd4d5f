//! A client reads changes page by page from nodes that continue to write. In the end it has the
//! same entities as they.

mod folders;
mod listing;
mod ranges;

use std::{collections::BTreeMap, convert::Infallible};

use grapevine_crdt::raw::{Entity, LwwMapView, ReplicaId};
use grapevine_model::{Claim, Cut, EntityId, KeyRanges, Op, PartitionId};
use proptest::prelude::*;

use super::{fixture::kv, hooks::STORE_HOOKS};
use crate::{
    ChangesCursor, ChangesPage, DeltaBudget, MemoryRows, State, WriteBatch, read_changes,
    read_delta, read_entity,
};

const NODES: usize = 2;
const KEYS: usize = 5;

#[derive(Clone, Debug)]
enum Step {
    /// A node writes a key. A second write replaces the value that the writer sees.
    Write { node: usize, key: usize },
    /// A node removes a key.
    Remove { node: usize, key: usize },
    /// A node receives everything from another node.
    Sync { from: usize, to: usize },
    /// The client reads a page from a node.
    Fetch { node: usize, entities: usize },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..NODES, 0..KEYS).prop_map(|(node, key)| Step::Write { node, key }),
        1 => (0..NODES, 0..KEYS).prop_map(|(node, key)| Step::Remove { node, key }),
        1 => (0..NODES, 0..NODES).prop_map(|(from, to)| Step::Sync { from, to }),
        3 => (0..NODES, 1_usize..4).prop_map(|(node, entities)| Step::Fetch { node, entities }),
    ]
}

#[derive(Default)]
struct Node {
    rows: MemoryRows,
    state: State,
    commits: u64,
}

impl Node {
    fn commit(&mut self, act: impl FnOnce(&mut WriteBatch<'_>)) {
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        act(&mut write_batch);
        self.commits += 1;
        let (_, changes) = write_batch.finish(self.commits);
        self.state = changes.state;
        self.rows.apply(changes.rows);
    }

    fn write(&mut self, number: usize, id: &EntityId, is_removal: bool) {
        let replica = ReplicaId::from_bytes([u8::try_from(number).expect("few nodes") + 1; 16]);
        self.commit(|write_batch| {
            let written = write_batch.write(id, replica, 1, |edit| {
                let value = edit.time.as_u64().to_be_bytes();
                let stored = LwwMapView::new(edit.entity);
                let cells = if is_removal {
                    stored.remove(edit.dot)
                } else {
                    stored.set("x", &value, edit.dot, edit.time)
                };
                Ok::<_, Infallible>(cells)
            });
            written
                .expect("rows in memory can be read")
                .expect("the edit never refuses");
        });
    }

    fn take_in(&mut self, other: &Self) {
        let clock = other.state.clock();
        for partition in PartitionId::all() {
            let base = self.state.partition(partition).vector.clone();
            let theirs = other.state.partition(partition);
            if base.includes(&theirs.vector) {
                continue;
            }
            let all = DeltaBudget {
                entities: usize::MAX,
                bytes: usize::MAX,
            };
            let page = read_delta(&other.rows, partition, theirs, &base, None, all);
            let page = page.expect("rows in memory can be read");
            let op = Op {
                partition,
                entities: page.entities,
                claim: Claim::Absorb {
                    vector: page.vector,
                    frontier: page.frontier.unwrap_or_default(),
                },
            };
            self.commit(|write_batch| {
                let taken = write_batch.apply(op, clock);
                taken.expect("rows in memory can be read");
            });
        }
    }
}

/// The client's progress between two pages of one node.
struct ReadProgress {
    node: usize,
    upto: Cut,
    cursor: ChangesCursor,
}

#[derive(Default)]
struct Client {
    since: Option<Cut>,
    reading: Option<ReadProgress>,
    stored: BTreeMap<EntityId, Entity>,
}

impl Client {
    /// Reads a page of a node. Returns true if another page follows.
    fn fetch(&mut self, number: usize, node: &Node, entities: usize) -> bool {
        let reading = self.reading.take().filter(|reading| reading.node == number);
        if reading.is_none() && self.since.is_none() {
            // A client without a position begins again with nothing.
            self.stored.clear();
        }
        let ReadProgress { upto, cursor, .. } = reading.unwrap_or_else(|| ReadProgress {
            node: number,
            upto: node.state.cut(),
            cursor: ChangesCursor::START,
        });
        let budget = DeltaBudget {
            entities,
            bytes: usize::MAX,
        };
        let since = self.since.as_ref();
        let all = KeyRanges::with_prefix(None, "");
        let page = read_changes(
            &node.rows,
            &node.state,
            since,
            cursor,
            budget,
            &(&all).into(),
        );
        let ChangesPage { entities, next } = page.expect("rows in memory can be read");
        self.stored.extend(entities);
        let Some(cursor) = next else {
            self.since = Some(upto);
            return false;
        };
        self.reading = Some(ReadProgress {
            node: number,
            upto,
            cursor,
        });
        true
    }
}

/// Returns keys in two partitions.
fn keys() -> Vec<EntityId> {
    let first = kv("0").partition();
    let all = || (0..).map(|number: u32| kv(&number.to_string()));
    let here = all().filter(|id| id.partition() == first).take(KEYS - 1);
    let there = all().filter(|id| id.partition() != first).take(1);
    here.chain(there).collect()
}

fn visible(entity: Option<&Entity>) -> Option<&Entity> {
    entity.filter(|entity| entity.is_visible())
}

proptest! {
    #[test]
    fn a_client_that_reads_all_pages_has_what_the_nodes_have(
        steps in prop::collection::vec(step(), 1..60),
        last in 0..NODES,
    ) {
        let keys = keys();
        let mut nodes = [Node::default(), Node::default()];
        let mut client = Client::default();
        for step in steps {
            match step {
                Step::Write { node, key } => nodes[node].write(node, &keys[key], false),
                Step::Remove { node, key } => nodes[node].write(node, &keys[key], true),
                Step::Sync { from, to } if from != to => {
                    let [first, second] = &mut nodes;
                    let (from, to) = if from == 0 { (first, second) } else { (second, first) };
                    to.take_in(from);
                }
                Step::Sync { .. } => {}
                Step::Fetch { node, entities } => {
                    client.fetch(node, &nodes[node], entities);
                }
            }
        }
        let [first, second] = &mut nodes;
        first.take_in(second);
        second.take_in(first);
        // Writes during the last reading come with another pass.
        for _round in 0..2 {
            while client.fetch(last, &nodes[last], 2) {}
        }
        for id in &keys {
            let stored = read_entity(&nodes[last].rows, id).expect("rows in memory can be read");
            prop_assert_eq!(visible(client.stored.get(id)), visible(stored.as_ref()), "{}", id);
        }
        // Without new writes there are no more changes.
        let received = client.stored.len();
        client.stored.clear();
        prop_assert!(!client.fetch(last, &nodes[last], 1));
        prop_assert_eq!((client.stored.len(), received <= KEYS), (0, true));
    }
}

#[test]
fn a_new_client_gets_no_removed_entities() {
    let mut node = Node::default();
    for id in &keys() {
        node.write(0, id, false);
        node.write(0, id, true);
    }
    let mut client = Client::default();
    while client.fetch(0, &node, 1) {}
    assert!(client.stored.is_empty());
}
