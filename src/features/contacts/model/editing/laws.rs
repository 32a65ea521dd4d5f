//! The laws of editing contacts, as property tests.

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, FieldKey, ReplicaId, Seq, Timestamp, VersionVector,
};
use proptest::{collection::vec, option, prelude::*};
use serde_json::{Value, json};

use super::edits;
use crate::{Change, ContactDraft, Region, WriteStamp, read_contact};

const ID: &str = "ada";

fn stamp(replica: u8, seq: u64) -> WriteStamp<'static> {
    WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq)),
        time: Timestamp::from_unix_ms(1_000 + seq),
        collected: None,
        region: None,
    }
}

fn merge(entity: &mut Entity, cells: &[FieldCell]) {
    for cell in cells {
        entity.merge_cell(cell.clone());
    }
}

fn draft(json: &Value) -> ContactDraft {
    ContactDraft::from_json(Some(ID), json).expect("the generated contacts are valid")
}

fn put(entity: &mut Entity, json: &Value, stamp: WriteStamp<'_>) -> Change {
    let (cells, change) = edits::put(entity, &draft(json), stamp);
    assert!(cells.iter().all(|cell| cell.cell.dot == stamp.dot));
    merge(entity, &cells);
    change
}

fn read(entity: &Entity) -> Value {
    let contact = read_contact(ID, entity).expect("the contact is visible");
    serde_json::to_value(contact).expect("a contact is JSON")
}

/// Returns the fields that a client wrote, without the ids that the server chose.
fn visible_fields(contact: &Value) -> Value {
    let mut visible_fields = json!({});
    for field in [
        "name",
        "name_parts",
        "organization",
        "title",
        "note",
        "groups",
    ] {
        visible_fields[field] = contact[field].clone();
    }
    for (list, content) in [("phones", "number"), ("emails", "address"), ("urls", "url")] {
        let items = contact[list].as_array().cloned().unwrap_or_default();
        let bare = |item: Value| json!({"label": item["label"], "content": item[content]});
        visible_fields[list] = items.into_iter().map(bare).collect();
    }
    let addresses = contact["addresses"].as_array().cloned().unwrap_or_default();
    let bare = |item: Value| json!([item["label"], item["street"], item["country"]]);
    visible_fields["addresses"] = addresses.into_iter().map(bare).collect();
    visible_fields
}

/// Only a few texts, so that equal texts are frequent and elements are matched.
fn text() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "c", "é", "Nguyễn", "x\"y"]).prop_map(str::to_owned)
}

fn items(content: &'static str) -> impl Strategy<Value = Value> {
    let item = (option::of(text()), text())
        .prop_map(move |(label, text)| json!({"label": label, content: text}));
    vec(item, 0..6).prop_map(Value::Array)
}

fn contact() -> impl Strategy<Value = Value> {
    let parts = option::of((text(), option::of(text())).prop_map(|(family, given)| {
        json!({"family": family, "given": given, "additional": null, "prefix": null, "suffix": null})
    }));
    let scalars = (
        text(),
        parts,
        option::of(text()),
        option::of(text()),
        option::of(text()),
    );
    let groups = prop::collection::btree_set(text(), 0..4);
    let addresses = (option::of(text()), text(), option::of(text())).prop_map(
        |(label, street, country)| json!({"label": label, "street": street, "country": country}),
    );
    let addresses = vec(addresses, 0..4);
    (
        scalars,
        items("number"),
        items("address"),
        items("url"),
        addresses,
        groups,
    )
        .prop_map(
            |((name, parts, organization, title, note), phones, emails, urls, addresses, groups)| {
                json!({
                    "name": name, "name_parts": parts, "organization": organization, "title": title, "note": note,
                    "phones": phones, "emails": emails, "urls": urls,
                    "addresses": addresses, "groups": groups,
                })
            },
        )
}

proptest! {
    #[test]
    fn a_contact_is_read_as_it_was_written(puts in vec((contact(), any::<bool>()), 1..6)) {
        let mut entity = Entity::default();
        let mut seq = 0;
        for (target, remove_first) in puts {
            seq += 1;
            if remove_first {
                let cells = edits::delete(&entity, stamp(1, seq));
                merge(&mut entity, &cells);
                prop_assert!(read_contact(ID, &entity).is_none());
                seq += 1;
            }
            let visible = entity.is_visible();
            let before = visible.then(|| read(&entity));
            let change = put(&mut entity, &target, stamp(1, seq));
            let after = read(&entity);
            prop_assert_eq!(visible_fields(&after), visible_fields(&target));
            prop_assert_eq!(&after["revived"], &json!(false));
            prop_assert_eq!(change == Change::Created, !visible);
            prop_assert_eq!(change == Change::Unchanged, before.as_ref() == Some(&after));
            prop_assert_eq!(put(&mut entity, &after, stamp(1, seq + 1)), Change::Unchanged);
        }
    }

    #[test]
    fn concurrent_edits_of_different_fields_are_both_kept(
        base in contact(), title in text(), number in text(),
    ) {
        let mut here = Entity::default();
        put(&mut here, &base, stamp(1, 1));
        let mut there = here.clone();
        let patch = |entity: &Entity, patch: &Value| {
            let current = read_contact(ID, entity).expect("the contact is visible");
            ContactDraft::patched(&current, patch).expect("the patch is valid")
        };
        let retitled = patch(&here, &json!({"title": format!("new {title}")}));
        let (cells, _) = edits::put(&here, &retitled, stamp(2, 1));
        merge(&mut here, &cells);
        let mut phones = read(&there)["phones"].as_array().expect("phones are an array").clone();
        phones.push(json!({"number": format!("new {number}")}));
        let dialled = patch(&there, &json!({"phones": phones}));
        let (cells, _) = edits::put(&there, &dialled, stamp(3, 1));
        merge(&mut there, &cells);
        let mut merged = here.clone();
        merged.merge(&there);
        there.merge(&here);
        prop_assert_eq!(&merged, &there);
        let contact = read(&merged);
        prop_assert_eq!(&contact["title"], &json!(format!("new {title}")));
        let numbers = contact["phones"].as_array().expect("phones are an array");
        let last = numbers.last().expect("a phone was added");
        prop_assert_eq!(&last["number"], &json!(format!("new {number}")));
        prop_assert_eq!(&contact["conflicts"], &json!(0));
    }

    #[test]
    fn the_same_contact_created_on_two_nodes_has_no_conflicts(target in contact()) {
        let mut here = Entity::default();
        let mut there = Entity::default();
        put(&mut here, &target, stamp(1, 1));
        put(&mut there, &target, stamp(2, 1));
        here.merge(&there);
        let contact = read(&here);
        prop_assert_eq!(visible_fields(&contact), visible_fields(&target));
        prop_assert_eq!(&contact["conflicts"], &json!(0));
    }
}

#[test]
fn an_edit_unseen_by_the_deletion_revives_the_contact_and_is_reported() {
    let mut here = Entity::default();
    put(&mut here, &json!({"name": "Ada", "note": "n"}), stamp(1, 1));
    let mut there = here.clone();
    let cells = edits::delete(&here, stamp(1, 2));
    merge(&mut here, &cells);
    put(
        &mut there,
        &json!({"name": "Ada", "note": "m"}),
        stamp(2, 1),
    );
    here.merge(&there);
    let contact = read(&here);
    assert_eq!(contact["note"], "m");
    assert_eq!(contact["name"], "Ada");
    assert_eq!(contact["revived"], true);
    put(&mut here, &json!({"name": "Ada", "note": "m"}), stamp(1, 3));
    assert_eq!(
        read(&here)["revived"],
        false,
        "the contact was written again after the deletion"
    );
}

#[test]
fn concurrent_edits_of_one_field_are_a_conflict_on_every_node() {
    let mut here = Entity::default();
    put(&mut here, &json!({"name": "Ada"}), stamp(1, 1));
    let mut there = here.clone();
    put(&mut here, &json!({"name": "Ada L."}), stamp(2, 5));
    put(&mut there, &json!({"name": "Augusta"}), stamp(3, 9));
    let ours = here.clone();
    here.merge(&there);
    there.merge(&ours);
    assert_eq!(read(&here), read(&there));
    assert_eq!(read(&here)["name"], "Augusta");
    assert_eq!(read(&here)["conflicts"], 1);
}

#[test]
fn deleting_a_field_changes_the_time_of_the_last_edit() {
    let mut entity = Entity::default();
    put(
        &mut entity,
        &json!({"name": "Ada", "note": "n"}),
        stamp(1, 1),
    );
    let before = read(&entity);
    put(&mut entity, &json!({"name": "Ada"}), stamp(1, 50));
    let after = read(&entity);
    assert_ne!(before["updated_at"], after["updated_at"]);
    assert_eq!(before["created_at"], after["created_at"]);
}

/// One node has garbage-collected the deleted contact, another has not.
#[test]
fn a_contact_written_after_garbage_collection_has_no_old_fields_on_any_node() {
    let mut here = Entity::default();
    put(
        &mut here,
        &json!({"name": "Ada", "note": "old"}),
        stamp(1, 1),
    );
    let removal = edits::delete(&here, stamp(1, 2));
    merge(&mut here, &removal);
    let mut there = here.clone();
    let collected = VersionVector::from_iter([(stamp(1, 2).dot.replica, Seq::new(2))]);
    assert_ne!(here.collect(&collected), []);
    assert!(here.is_empty());
    let again = WriteStamp {
        collected: Some(&collected),
        ..stamp(1, 3)
    };
    let (cells, change) = edits::put(&here, &draft(&json!({"name": "Bob"})), again);
    assert_eq!(change, Change::Created);
    merge(&mut here, &cells);
    merge(&mut there, &cells);
    assert_eq!(read(&there), read(&here));
    assert!(there.digested().eq(here.digested()));
    // The new fields already say what the writer had seen, so no clearing is needed.
    let again = WriteStamp {
        collected: Some(&collected),
        ..stamp(1, 4)
    };
    let (cells, _) = edits::put(&here, &draft(&json!({"name": "Eva"})), again);
    assert!(
        cells
            .iter()
            .all(|cell| !matches!(cell.field, FieldKey::Clearing(_)))
    );
}

/// A contact was revived. One node edits a field of it, while another node has edited a different
/// field.
#[test]
fn editing_one_field_after_a_revival_keeps_a_concurrent_edit_of_another() {
    let mut here = Entity::default();
    let old = json!({"name": "old", "note": "old", "title": "old"});
    put(&mut here, &old, stamp(1, 1));
    let mut remover = here.clone();
    let mut elsewhere = here.clone();
    let noted = json!({"name": "old", "note": "seen", "title": "old"});
    put(&mut here, &noted, stamp(1, 2));
    let removal = edits::delete(&remover, stamp(2, 3));
    merge(&mut remover, &removal);
    let new = json!({"name": "new", "note": "old", "title": "old"});
    put(&mut elsewhere, &new, stamp(3, 4));
    here.merge(&remover);
    assert_eq!(read(&here)["revived"], true);
    let titled = json!({"name": "old", "note": "seen", "title": "mine"});
    put(&mut here, &titled, stamp(1, 5));
    assert_eq!(read(&here)["revived"], false);
    here.merge(&elsewhere);
    let contact = read(&here);
    assert_eq!(
        (&contact["name"], &contact["title"]),
        (&json!("new"), &json!("mine"))
    );
}

#[test]
fn nodes_in_different_regions_show_the_same_e164_number() {
    let region = |code: &str| Region::from_name(code);
    let french = WriteStamp {
        region: region("FR"),
        ..stamp(1, 1)
    };
    let mut here = Entity::default();
    let number = json!({"name": "Ada", "phones": [{"number": "01 23 45 67 89"}]});
    put(&mut here, &number, french);
    let mut there = here.clone();
    for (entity, code, replica) in [(&mut here, "FR", 1), (&mut there, "US", 2)] {
        let edited = WriteStamp {
            region: region(code),
            ..stamp(replica, 2)
        };
        let current = read_contact(ID, entity).expect("the contact is visible");
        let patch = json!({ "note": code });
        let patched = ContactDraft::patched(&current, &patch).expect("the patch is valid");
        let (cells, _) = edits::put(entity, &patched, edited);
        assert_eq!(cells.len(), 1, "only the note is written in {code}");
        merge(entity, &cells);
    }
    let met = here.clone();
    here.merge(&there);
    there.merge(&met);
    assert_eq!(read(&here), read(&there));
    assert_eq!(read(&here)["phones"][0]["e164"], "+33123456789");
    let same_time_there = WriteStamp {
        region: region("US"),
        ..stamp(2, 1)
    };
    let mut apart = Entity::default();
    let mut other = Entity::default();
    put(&mut apart, &number, french);
    put(&mut other, &number, same_time_there);
    let stored = apart.clone();
    apart.merge(&other);
    other.merge(&stored);
    assert_eq!(read(&apart), read(&other));
}
