//! Invariant 38, on single entities: replicas that each get any prefix of a client's edits, at any
//! time, end like one replica that gets each edit once.

use std::collections::BTreeSet;

use grapevine_contacts::read_contact;
use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp, VersionVector};
use grapevine_model::{
    Collection, Frontier, MergeContext, OfflineEdit, merged,
    offline_edit::{cancel_duplicates, has_stale_duplicates},
};
use grapevine_test_support::edits;
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

const NOW_MS: u64 = 1_000_000;

/// Three replicas of one entity.
#[derive(Default)]
struct Replicas {
    entities: [Entity; 3],
    writes: u64,
}

impl Replicas {
    fn next_dot(&mut self, replica: usize) -> Dot {
        self.writes += 1;
        let id = ReplicaId::from_bytes([[1, 2, 3][replica]; 16]);
        Dot::new(id, Seq::new(self.writes))
    }

    fn apply(&mut self, replica: usize, edit: &OfflineEdit, delay_ms: i64) {
        let dot = self.next_dot(replica);
        let entity = &mut self.entities[replica];
        let (cells, _) = edit.apply(MergeContext {
            entity,
            frontier: &Frontier::default(),
            vector: &VersionVector::default(),
            dot,
            time: Timestamp::from_unix_ms(NOW_MS + self.writes),
            own: &BTreeSet::new(),
            forgotten: &Frontier::default(),
            edit_time: edit.adjusted_time(-delay_ms, NOW_MS),
            region: None,
            protected: None,
        });
        *entity = merged(entity, &cells);
    }

    fn merge(&mut self, collection: Collection, from: usize, to: usize) {
        let dot = self.next_dot(to);
        let other = self.entities[from].clone();
        let entity = &mut self.entities[to];
        entity.merge(&other);
        *entity = merged(entity, &cancel_duplicates(collection, entity, dot));
        assert!(!has_stale_duplicates(collection, entity));
    }

    /// Returns the values of the first replica that users can see, also as conflicts.
    fn values(&self) -> BTreeSet<String> {
        let cells = self.entities[0].digested();
        let values = cells.filter_map(|(key, cell)| {
            let is_time = matches!(key.attribute(), Some("created" | "touched"));
            let bytes = cell.bytes().filter(|_| !is_time)?;
            let name = key.attribute().unwrap_or_default();
            if name == "name_parts" || name.starts_with("emails/") {
                // The bytes of an entry also have dots, which differ between the replicas.
                let contact = read_contact("k", &self.entities[0])?;
                let entries = json!([contact.name_parts, contact.emails, contact.conflicts]);
                return Some(entries.to_string());
            }
            Some(format!("{key:?} {}", bytes.escape_ascii()))
        });
        values.collect()
    }
}

fn edit(client: u8, number: usize, collection: Collection, mut json: Value) -> OfflineEdit {
    json["id"] = format!("{client:08x}-0000-8000-8000-{number:012x}").into();
    json["at"] = (1_000 + number).into();
    json["collection"] = collection.name().into();
    json["key"] = "k".into();
    if collection == Collection::Kv {
        json["not_after"] = json["at"].clone();
    }
    edits::offline_edit(&json)
}

fn patch(patch: &Value) -> Value {
    json!({"op": "patch", "patch": patch})
}

/// Returns the edits that a person can make of an entity that `exists` or not.
fn choices(collection: Collection, exists: bool, text: &str) -> Vec<Value> {
    match collection.name() {
        "kv" => vec![json!({"op": "put", "text": text}), json!({"op": "delete"})],
        "sets" => ["add", "remove"]
            .map(|list| json!({"op": "patch", "patch": {list: ["m"]}}))
            .into(),
        "contacts" if !exists => ["create", "put"]
            .map(|op| json!({"op": op, "contact": {"name": text}}))
            .into(),
        "contacts" => {
            let mut edits = choices(Collection::Maps, exists, text);
            edits.extend([
                json!({"op": "put", "contact": {"name": text, "groups": [text]}}),
                patch(&json!({"groups": [text]})),
                patch(&json!({"emails": [{"address": text}]})),
            ]);
            edits
        }
        _ => vec![
            patch(&json!({"name": text})),
            patch(&json!({"note": text})),
            patch(&json!({"note": null})),
            patch(&json!({"name_parts": {"given": text}})),
            patch(&json!({"name_parts": {"family": text}})),
            patch(&json!({"name_parts": null})),
            json!({"op": "delete"}),
        ],
    }
}

proptest! {
    #[test]
    fn the_edits_of_one_client_end_as_on_one_node_without_losses(
        collection in prop::sample::select(
            &[Collection::Contacts, Collection::Maps, Collection::Kv, Collection::Sets][..]
        ),
        choices_made in vec((any::<prop::sample::Index>(), "[abc]"), 1..10),
        requests in vec((0..3_usize, 0..10_usize, 0..50_i64, 0..6_usize), 0..10),
    ) {
        let mut reference = Replicas::default();
        let mut edits = Vec::new();
        for (number, (index, text)) in choices_made.iter().enumerate() {
            let choices = choices(collection, reference.entities[0].is_visible(), text);
            edits.push(edit(1, number, collection, index.get(&choices).clone()));
            reference.apply(0, &edits[number], 0);
        }
        let mut replicas = Replicas::default();
        for (replica, count, delay_ms, peer) in requests.into_iter().chain([(0, 10, 0, 0)]) {
            for edit in edits.iter().take(count) {
                replicas.apply(replica, edit, delay_ms);
            }
            if peer < 3 {
                replicas.merge(collection, replica, peer);
            }
        }
        replicas.merge(collection, 1, 0);
        replicas.merge(collection, 2, 0);
        prop_assert_eq!(replicas.values(), reference.values(), "{:?}", edits);
    }
}

#[test]
fn cancelling_a_duplicate_keeps_the_edits_of_others() {
    let collection = Collection::Maps;
    let note = |client, number, text| edit(client, number, collection, patch(&json!({"n": text})));
    for order in [[0, 1], [1, 0]] {
        let mut replicas = Replicas::default();
        let edits = [note(1, 1, "first"), note(2, 1, "other")];
        for index in order {
            replicas.apply(1, &edits[index], 0);
        }
        replicas.apply(0, &edits[0], 0);
        replicas.apply(0, &note(1, 2, "second"), 0);
        replicas.merge(collection, 1, 0);
        let values = format!("{:?}", replicas.values());
        assert!(
            values.contains("other") && values.contains("second") && !values.contains("first"),
            "{values}"
        );
    }
}

#[test]
fn a_put_after_an_own_deletion_brings_back_nothing_of_a_duplicate_creation() {
    let collection = Collection::Contacts;
    let write = |number, op| {
        edit(
            1,
            number,
            collection,
            json!({"op": op, "contact": {"name": op}}),
        )
    };
    let mut replicas = Replicas::default();
    replicas.apply(1, &write(0, "create"), 0);
    replicas.apply(0, &write(0, "create"), 0);
    replicas.apply(0, &edit(1, 1, collection, json!({"op": "delete"})), 0);
    replicas.merge(collection, 1, 0);
    replicas.apply(0, &write(2, "put"), 0);
    assert_eq!(
        Vec::from_iter(replicas.values()),
        [r#"Attribute("name") put"#]
    );
}
