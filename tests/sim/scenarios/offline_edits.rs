//! Offline edits that arrive twice or late: schedules that random runs found.

use std::sync::Arc;

use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId};
use grapevine_store::read_entity;
use grapevine_test_support::edits;
use serde_json::{Value, json};

use crate::{
    clients::{
        client::Change,
        offline_client::{IncomingEdit, Read},
    },
    scenarios::transfers::{ids_in_one_partition, world},
    world::{World, node::Job},
};

impl World {
    /// Sends an edit of `id` to a node. A client that had seen `seen` made it when the node's clock
    /// showed `at_ms`.
    fn apply_offline_edit(
        &mut self,
        number: usize,
        id: &EntityId,
        edit: &Value,
        (read, at_ms): (&Read, u64),
    ) {
        let mut json = edit.clone();
        if json.get("id").is_none() {
            json["id"] = "7d1c2f8e-5b1a-4c59-8a55-0d4e6a3f2b10".into();
        }
        json["at"] = at_ms.into();
        json["version"] = read.version.to_text().into();
        json["collection"] = id.collection().name().into();
        json["key"] = id.key().into();
        let edit = edits::offline_edit(&json);
        let edit_time = edit.adjusted_time(0, self.wall_ms(number));
        let incoming = IncomingEdit {
            client: 0,
            edit: Arc::new(edit),
            count: None,
            read: Arc::new(read.clone()),
            edit_time,
        };
        let job = Job::Bring(Box::new(incoming));
        self.nodes[number].jobs.push_back(job);
        self.kick(number);
        self.sync(number);
    }

    fn stored(&self, number: usize, id: &EntityId) -> Entity {
        let stored = read_entity(&self.nodes[number].rows, id).expect("rows can be read");
        stored.unwrap_or_default()
    }

    fn read(&self, number: usize, id: &EntityId) -> Read {
        Read::from_entity(&self.stored(number, id))
    }
}

#[test]
fn an_edit_that_is_sent_again_to_a_faster_clock_does_not_win_over_its_replacement() {
    let mut world = world(2, None);
    let id = ids_in_one_partition(Collection::Kv, 1).remove(0);
    let put = json!({ "op": "put", "text": "offline" });
    world.now_ms += 60_000;
    let at_ms = world.true_ms() - 1_000;
    let nothing = Read::default();
    world.apply_offline_edit(0, &id, &put, (&nothing, at_ms));
    world.write_durably(0, &id, Change::Put(7));
    world.converge();
    // To the second node, the edit seems to have been made later.
    world.apply_offline_edit(1, &id, &put, (&nothing, at_ms + 30_000));
    world.converge();
    assert!(world.all_show(&id, &[("value", 7)]));
}

#[test]
fn an_edit_that_brings_a_contact_back_shows_the_same_where_it_was_collected() {
    let mut world = world(2, None);
    world.gather();
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    world.write_durably(0, &id, Change::Set("name", 1));
    world.write_durably(0, &id, Change::Set("note", 2));
    world.agree();
    let seen = world.read(0, &id);
    world.write_durably(0, &id, Change::Remove);
    world.agree();
    // Node 0 collects the removed contact. Node 1 still holds it, and the client has not heard of
    // the removal.
    world.collect_at(0);
    assert!(world.stored(0, &id).is_empty() && !world.stored(1, &id).is_empty());
    let at_ms = world.true_ms();
    let patch = json!({ "op": "patch", "patch": { "note": "back" } });
    world.apply_offline_edit(1, &id, &patch, (&seen, at_ms));
    world.converge();
    let visible = |number: usize| {
        let entity = world.stored(number, &id);
        entity
            .digested()
            .map(|(key, cell)| (key.clone(), cell.clone()))
            .collect::<Vec<_>>()
    };
    assert_eq!(visible(0), visible(1));
    assert_eq!(visible(0).len(), 2, "the name comes back with the note");
}

#[test]
fn a_deletion_that_brings_a_contact_back_writes_each_field_once() {
    let mut world = world(2, None);
    world.gather();
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    for (name, value) in [("name", 1), ("note", 2), ("title", 3)] {
        world.write_durably(0, &id, Change::Set(name, value));
    }
    let seen = world.read(0, &id);
    let at_ms = world.true_ms();
    // The deletion of a field is recorded in another field.
    let patch = json!({ "op": "patch", "patch": { "note": null } });
    world.apply_offline_edit(0, &id, &patch, (&seen, at_ms));
    world.write_durably(0, &id, Change::Remove);
    let mut patch = json!({ "op": "patch", "patch": { "title": null } });
    patch["id"] = "7d1c2f8e-5b1a-4c59-8a55-0d4e6a3f2b11".into();
    world.apply_offline_edit(0, &id, &patch, (&seen, at_ms));
    world.converge();
    assert!(
        world.stored(0, &id).is_visible(),
        "the removal had not seen the edit"
    );
    assert_eq!(world.stored(0, &id), world.stored(1, &id));
}

/// Returns two nodes and a time before `changes`. Only node 0 has collected their tombstones.
fn collected_on_one_node(id: &EntityId, changes: &[Change]) -> (World, u64) {
    let mut world = world(2, None);
    world.gather();
    let before_ms = world.true_ms() - 60_000;
    for change in changes {
        world.write_durably(0, id, change.clone());
        world.agree();
    }
    world.collect_at(0);
    assert!(!world.stored(0, id).is_garbage() && world.stored(1, id).is_garbage());
    (world, before_ms)
}

/// Sends the edits of two clients that had read nothing, in both orders. The later edit must win.
fn check_two_late_devices(id: &EntityId, changes: &[Change], edit: fn(&str) -> Value) {
    for order in [[0, 20], [20, 0]] {
        let (mut world, before_ms) = collected_on_one_node(id, changes);
        for day in order {
            let mut edit = edit(&format!("day {day}"));
            edit["id"] = format!("7d1c2f8e-5b1a-4c59-8a55-0d4e6a3f2b{day:02}").into();
            world.apply_offline_edit(0, id, &edit, (&Read::default(), before_ms + day));
        }
        world.converge();
        assert_eq!(world.compare(), Ok(()));
        for number in 0..2 {
            let entity = world.stored(number, id);
            let mut winners = entity
                .fields()
                .filter_map(|(_, field)| field.winner().bytes());
            assert!(
                winners.any(|bytes| bytes.ends_with(b"day 20")),
                "{entity:?}"
            );
        }
    }
}

#[test]
fn two_late_puts_keep_their_order_also_where_the_deletion_is_not_collected() {
    let id = ids_in_one_partition(Collection::Kv, 1).remove(0);
    let put = |text: &str| json!({ "op": "put", "text": text });
    check_two_late_devices(&id, &[Change::Put(1), Change::Delete], put);
}

#[test]
fn two_late_notes_keep_their_order_also_where_the_removal_of_the_field_is_not_collected() {
    let id = ids_in_one_partition(Collection::Contacts, 1).remove(0);
    let changes = [
        Change::Set("name", 1),
        Change::Set("note", 2),
        Change::Unset("note"),
    ];
    let patch = |text: &str| json!({ "op": "patch", "patch": { "note": text } });
    check_two_late_devices(&id, &changes, patch);
}
