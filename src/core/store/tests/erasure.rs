//! A member that a patch removes from a stored object leaves no bytes, in any order of arrival.

use grapevine_crdt::raw::{Entity, LARGE_ENTITY_FIELDS, ReplicaId, VersionVector};
use grapevine_model::{
    Claim, Collection, EntityCells, EntityId, Op,
    map::{Map, MapEdit, Patch},
};
use serde_json::{Value, json};

use super::fixture::{TestResult, apply_commit};
use crate::{Edit, MemoryRows, State, read_entity};

const CARD: &str = "4111 1111 1111 1111";

#[derive(Clone, Default)]
struct Node {
    rows: MemoryRows,
    state: State,
}

fn id() -> EntityId {
    EntityId::new(Collection::Maps, "order").expect("the key is valid")
}

impl Node {
    /// Returns the cells of the write.
    fn patch(&mut self, replica: u8, json: Value) -> Entity {
        let patch = serde_json::from_value(json).map(Patch::from_json);
        let patch = patch.expect("an object").expect("a valid patch");
        let mut written = Entity::default();
        let write = |edit: Edit<'_>| {
            let cells = MapEdit::new(edit.entity, edit.dot, edit.time, 1).patch(&patch);
            written.merge_under(None, cells.clone());
            Ok::<_, ()>(cells)
        };
        let result = apply_commit(&mut self.rows, &mut self.state, |batch| {
            batch.write(&id(), ReplicaId::from_bytes([replica; 16]), 1, write)
        });
        result.expect("the edit refuses nothing");
        written
    }

    /// Merges all cells of `entity`, also those that this node has.
    fn repair(&mut self, entity: &Entity) {
        let op = Op {
            partition: id().partition(),
            entities: vec![EntityCells::delta(id(), entity, &VersionVector::default())],
            claim: Claim::Repair,
        };
        let clock = self.state.clock();
        let clashes = apply_commit(&mut self.rows, &mut self.state, |batch| {
            batch.apply(op, clock).map(|_| batch.clashes.len())
        });
        assert_eq!(clashes, 0);
    }

    fn entity(&self) -> Entity {
        read_entity(&self.rows, &id())
            .expect("the row is valid")
            .unwrap_or_default()
    }

    fn digest(&self) -> u128 {
        self.state.partition(id().partition()).digest
    }

    fn stores(&self, text: &str) -> bool {
        let entity = self.entity();
        let mut values = entity.cells().filter_map(|(_, cell)| cell.bytes());
        values.any(|bytes| String::from_utf8_lossy(bytes).contains(text))
    }
}

#[test]
fn replicas_erase_a_masked_member_and_keep_equal_digests() -> TestResult {
    for other_fields in [0, LARGE_ENTITY_FIELDS] {
        let payment = json!({"card": {"number": CARD, "bank": "B"}, "pin": "7351", "sum": 5});
        let mut order = json!({"payment": {"$replace": payment}});
        for number in 0..other_fields {
            order[number.to_string()] = json!(number);
        }
        let mut first = Node::default();
        let put = first.patch(1, order);
        let mut second = first.clone();
        assert!(first.stores(CARD));
        let removal = first.patch(1, json!({"payment": {"card": {"number": null}}}));
        let change = second.patch(2, json!({"payment": {"pin": "new"}}));
        assert!(!first.stores(CARD) && !second.stores("7351"));

        // A hub takes only the own writes of a leaf, so a value can come without its mask.
        let mut value = first.entity();
        value.retain(|key, _| !key.is_mask());
        let map = Map::read(&value, 1).ok_or("the map is absent")?.to_json();
        assert_eq!(map["payment"]["card"], json!({"bank": "B"}));

        // Both versions of the value have the same dot, and lack another member.
        let [of_first, of_second] = [&first, &second].map(Node::entity);
        first.repair(&of_second);
        second.repair(&of_first);
        first.repair(&put);
        let mut late_value = Node::default();
        for cells in [&removal, &change, &put] {
            late_value.repair(cells);
        }

        for node in [&first, &second, &late_value] {
            assert!(!node.stores(CARD) && !node.stores("7351"));
            assert_eq!(node.digest(), first.digest());
            let entity = node.entity();
            let map = Map::read(&entity, 1).ok_or("the map is absent")?.to_json();
            let expected = json!({"card": {"bank": "B"}, "pin": "new", "sum": 5});
            assert_eq!(map["payment"], expected);
        }
    }
    Ok(())
}
