//! Examples of concurrent edits of entries, through each way to write.

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, OfflineWrite, Rank, ReplicaId, Seq, Timestamp, VersionVector,
};
use grapevine_model::{EditOutcome, EntityVersion, merged};
use serde_json::{Value as Json, json};

use super::with_visible_ids;
use crate::{
    CardVersion, ContactDraft, ContactVersion, Settlement, WriteStamp,
    cards::{CardCondition, CardSender, CardTag, CardWrite, Program, SentCard, served_card},
    editing::{
        conflicts::{conflicts, settle},
        edits,
        patch::ContactPatch,
    },
    read_contact,
    search::index::contact_rows,
    undo::history,
};

const ID: &str = "ada";

/// Each write has its own replica, and a greater `time` is later.
pub(super) fn at(time: u8) -> WriteStamp<'static> {
    WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([time; 16]), Seq::new(time.into())),
        time: Timestamp::from_unix_ms(u64::from(time) * 1_000),
        collected: None,
        region: None,
    }
}

pub(super) fn read(entity: &Entity) -> Json {
    json!(read_contact(ID, entity).expect("the contact is visible"))
}

fn put(entity: &Entity, contact: &Json, stamp: WriteStamp<'_>) -> Entity {
    let draft = ContactDraft::from_json(Some(ID), contact).expect("the contact is valid");
    merged(entity, &edits::put(entity, &draft, stamp).0)
}

pub(super) fn base() -> Entity {
    let contact = json!({
        "name": "Ada", "name_parts": {"given": "Ada", "family": "Byron"},
        "phones": [{"id": "p", "label": "home", "number": "+44 20 7946 0001"}],
        "emails": [{"id": "e", "label": "home", "address": "old@example.org"}],
        "urls": [{"id": "u", "label": "home", "url": "https://old.example"}],
        "addresses": [{"id": "a", "street": "Old 1", "postal_code": "1000"}],
    });
    put(&Entity::default(), &contact, at(1))
}

pub(super) fn patch(entity: &Entity, patch: &Json, stamp: WriteStamp<'_>) -> Entity {
    let current = read_contact(ID, entity).expect("the contact is visible");
    let draft = ContactDraft::patched(&current, &with_visible_ids(entity, patch));
    merged(
        entity,
        &edits::put(entity, &draft.expect("the patch is valid"), stamp).0,
    )
}

/// A client that had read `old` sends an offline edit to a node that has `entity`.
pub(super) fn offline(old: &Entity, entity: &Entity, edit: &Json, stamp: WriteStamp<'_>) -> Entity {
    let mut base = read(old);
    for list in ["phones", "emails", "urls", "addresses"] {
        let entries = base[list].as_array().expect("a list").iter();
        let by_id = |entry: &Json| {
            (
                entry["id"].as_str().expect("an id").to_owned(),
                entry.clone(),
            )
        };
        base[list] = entries.map(by_id).collect();
    }
    merged(entity, &decide(old, entity, (edit, &base), stamp).0)
}

fn decide(
    old: &Entity,
    entity: &Entity,
    (edit, base): (&Json, &Json),
    stamp: WriteStamp<'_>,
) -> (Vec<FieldCell>, EditOutcome) {
    let offline = OfflineWrite {
        entity,
        seen: &EntityVersion::from_entity(old).seen(entity),
        observed: Rank::default(),
        edit_time: stamp.time,
        latest: at(u8::MAX).time,
        mark: 7,
    };
    let edit = ContactPatch::read(edit, base).expect("the patch is valid");
    edit.decide(&offline, &[].into(), 1 << 30, (stamp.dot, None))
}

/// Like [`offline`], for a program that sends the whole card.
pub(super) fn card(old: &Entity, entity: &Entity, edit: &Json, stamp: WriteStamp<'_>) -> Entity {
    let tag = CardTag::from_entity(old);
    let text = served_card(ID, &patch(old, edit, stamp), &tag, CardVersion::V3).expect("a card");
    let write = CardWrite {
        name: None,
        sender: CardSender {
            program: Program::default(),
            condition: CardCondition::Replaces(tag.clone()),
            returned: Some(tag),
        },
        sent: SentCard::read(text.as_bytes()).expect("the card is valid"),
        foreign_read: None,
    };
    merged(entity, &write.cells(ID, entity, stamp).0)
}

/// Like [`offline`], for another node.
fn peer(old: &Entity, entity: &Entity, edit: &Json, stamp: WriteStamp<'_>) -> Entity {
    join(entity, &patch(old, edit, stamp))
}

type Way = fn(&Entity, &Entity, &Json, WriteStamp<'_>) -> Entity;
const WAYS: [Way; 3] = [peer, offline, card];

fn join(one: &Entity, other: &Entity) -> Entity {
    merged(one, &other.delta(&VersionVector::default()))
}

/// Collects the garbage.
pub(super) fn aged(entity: &Entity) -> Entity {
    let mut entity = entity.clone();
    let stable = (0..=u8::MAX).map(|time| (at(time).dot.replica, Seq::new(1_000)));
    entity.collect(&stable.collect());
    entity
}

fn summary(entity: &Entity) -> [Json; 6] {
    let contact = read(entity);
    let fields = [
        "name_parts",
        "phones",
        "emails",
        "urls",
        "addresses",
        "conflicts",
    ];
    fields.map(|field| contact[field].clone())
}

fn office() -> Json {
    json!({
        "name_parts": {"family": "Lovelace"}, "phones": {"p": {"number": "+44 20 7946 0002"}},
        "emails": {"e": {"address": "new@example.org"}},
        "urls": {"u": {"url": "https://new.example"}}, "addresses": {"a": {"street": "New 2"}},
    })
}

fn ship() -> Json {
    json!({
        "name_parts": {"given": "Augusta"}, "phones": {"p": {"label": "work"}},
        "emails": {"e": {"label": "work"}}, "urls": {"u": {"label": "work"}},
        "addresses": {"a": {"postal_code": "2000"}},
    })
}

/// The two edits one after the other.
fn sequential() -> Entity {
    patch(&patch(&base(), &office(), at(2)), &ship(), at(3))
}

fn concurrent() -> Entity {
    peer(&base(), &patch(&base(), &office(), at(2)), &ship(), at(3))
}

#[test]
fn edits_of_different_parts_both_stay() {
    for (first, second) in [(office(), ship()), (ship(), office())] {
        for way in WAYS {
            let both = way(&base(), &patch(&base(), &first, at(2)), &second, at(3));
            assert_eq!(summary(&both), summary(&sequential()));
            assert_eq!(summary(&aged(&both)), summary(&both));
            assert_eq!(contact_rows(ID, &both), contact_rows(ID, &sequential()));
        }
    }
}

#[test]
fn an_offline_edit_without_a_base_does_not_lose_to_a_later_edit_of_other_parts() {
    let entity = patch(&base(), &office(), at(3));
    let (cells, outcome) = decide(&base(), &entity, (&ship(), &Json::Null), at(2));
    assert_eq!(outcome, EditOutcome::Applied(Vec::new()));
    assert_eq!(summary(&merged(&entity, &cells)), summary(&sequential()));
}

#[test]
fn a_card_that_edits_a_value_that_has_lost_keeps_both_sides() {
    let street = |text| json!({"addresses": {"a": {"street": text}}});
    let ours = patch(&base(), &street("Ours 2"), at(2));
    let both = peer(&base(), &ours, &street("Theirs 3"), at(3));
    let edited = card(&ours, &both, &ship(), at(4));
    assert_eq!(read(&edited)["addresses"][0]["street"], "Ours 2");
    assert_eq!(conflicts(&edited)[0].lost.value["street"], "Theirs 3");
}

/// A rejoin and a clock repair give cells new dots and times.
#[test]
fn a_cell_that_is_written_again_merges_as_before() {
    let edited = patch(&base(), &ship(), at(2));
    let mut cells = edited.delta(&VersionVector::default());
    for FieldCell { cell, .. } in &mut cells {
        cell.seen.insert(cell.dot);
        cell.dot = at(9).dot;
        cell.rank = Rank::at(at(9).time);
    }
    for old in [&base(), &edited] {
        let both = peer(old, &merged(&edited, &cells), &office(), at(3));
        assert_eq!(summary(&both), summary(&sequential()));
    }
}

#[test]
fn a_conflict_offers_both_whole_entries() {
    let moved = json!({"addresses": {"a": {"street": "Far 9", "postal_code": "9000"}}});
    let corrected = json!({"addresses": {"a": {"street": "Old 11"}}});
    for way in WAYS {
        let both = way(&base(), &patch(&base(), &moved, at(2)), &corrected, at(3));
        let [conflict] = &conflicts(&both)[..] else {
            panic!("one conflict: {}", read(&both))
        };
        for (settlement, edit) in [
            (Settlement::Choose, &moved),
            (Settlement::Dismiss, &corrected),
        ] {
            let cells = settle(&both, &conflict.id, settlement, at(4).dot, at(4).time);
            let settled = merged(&both, &cells.expect("the conflict is listed"));
            assert_eq!(summary(&settled), summary(&patch(&base(), edit, at(2))));
        }
    }
}

#[test]
fn two_edits_that_would_leave_an_empty_address_are_a_conflict() {
    let clear = |part: &str| json!({"addresses": {"a": {part: null}}});
    let first = patch(&base(), &clear("street"), at(2));
    let both = read(&peer(&base(), &first, &clear("postal_code"), at(3)));
    assert_eq!(both["addresses"][0]["street"], "Old 1");
    assert_eq!(both["conflicts"], 1);
}

#[test]
fn combined_entries_survive_a_deletion_of_the_contact() {
    let both = concurrent();
    let deleted = merged(&both, &edits::delete(&both, at(4)));
    let note = json!({"note": "back"});
    let restore = history::restore(&deleted, None, at(5)).expect("the contact is in the trash");
    assert_eq!(summary(&merged(&deleted, &restore)), summary(&both));
    for way in WAYS {
        let edited = patch(&way(&both, &deleted, &note, at(5)), &note, at(6));
        assert_eq!(summary(&aged(&edited)), summary(&both));
    }
}

#[test]
fn undo_takes_back_only_the_parts_that_arrived_last() {
    let before = patch(&base(), &ship(), at(3));
    let both = concurrent();
    assert_eq!(put(&both, &read(&both), at(4)), both);
    let version = ContactVersion::between(&before, &both).expect("the contact has changed");
    let cells = version.undo(&both, at(4)).expect("it is the last change");
    assert_eq!(summary(&merged(&both, &cells)), summary(&before));
}

/// Two people add one number. The first labels it `work`.
fn twins(way: Way, label: &str) -> Entity {
    let old = patch(&base(), &json!({"phones": []}), at(2));
    let first = json!({"phones": {"x": {"label": "work", "number": "+47 22 33 44 55"}}});
    let second = json!({"phones": {"y": {"label": label, "number": "004722334455"}}});
    way(&old, &patch(&old, &first, at(3)), &second, at(4))
}

fn numbers(entity: &Entity) -> Vec<String> {
    let phones = read_contact(ID, entity).expect("a contact").phones;
    phones.into_iter().map(|phone| phone.number).collect()
}

#[test]
fn a_twin_stays_hidden_after_an_edit_or_a_removal() {
    for add in WAYS {
        let both = aged(&twins(add, ""));
        let contact = read(&both);
        assert_eq!((numbers(&both).len(), conflicts(&both).len()), (1, 0));
        assert_eq!(contact["phones"][0]["label"], "work");
        let id = contact["phones"][0]["id"].as_str().expect("an id");
        for way in WAYS {
            for (edit, expected) in [(json!({"number": "5"}), vec!["5"]), (Json::Null, vec![])] {
                let edited = way(&both, &both, &json!({"phones": {id: edit}}), at(5));
                assert_eq!(conflicts(&edited), []);
                assert_eq!(numbers(&aged(&edited)), expected);
            }
        }
    }
}

#[test]
fn the_id_of_a_hidden_twin_still_names_the_entry() {
    let both = twins(peer, "work");
    for phones in [
        json!({"y": {"number": "5"}}),
        json!([{"id": "y", "number": "5"}]),
    ] {
        let edited = patch(&both, &json!({"phones": phones}), at(5));
        assert_eq!(numbers(&edited), ["5"]);
        assert_eq!(conflicts(&edited), []);
    }
}

#[test]
fn twins_with_different_labels_are_a_conflict() {
    for way in WAYS {
        let both = aged(&twins(way, "home"));
        assert!(both.has_conflicts(), "the store can list it");
        assert_eq!(read(&both)["phones"][0]["label"], "home");
        let id = &conflicts(&both)[0].id;
        for (settlement, label) in [(Settlement::Choose, "work"), (Settlement::Dismiss, "home")] {
            let cells = settle(&both, id, settlement, at(5).dot, at(5).time);
            let settled = merged(&both, &cells.expect("the conflict is listed"));
            assert_eq!((numbers(&settled).len(), conflicts(&settled).len()), (1, 0));
            assert_eq!(read(&settled)["phones"][0]["label"], label);
        }
    }
}

#[test]
fn only_equal_contents_that_were_added_apart_are_twins() {
    for (list, part, first, second, count) in [
        ("phones", "number", "555-0100", "555 0100", 1),
        ("phones", "number", "+4722334455 x1", "+4722334455 x2", 2),
        ("emails", "address", "Bo@X.org", "bo@x.org", 1),
        ("emails", "address", "bö@x.org", "bo@x.org", 2),
        ("urls", "url", "https://X.org/", "https://x.org", 1),
        ("urls", "url", "https://x.org/A", "https://x.org/a", 2),
        ("addresses", "street", "Main  St", "main st", 1),
    ] {
        let added = |entity: Entity| read(&entity)[list].as_array().expect("a list").len() - 1;
        let one = patch(&base(), &json!({list: {"x": {part: first}}}), at(2));
        let edit = json!({list: {"y": {part: second}}});
        for way in WAYS {
            assert_eq!(added(way(&base(), &one, &edit, at(3))), count, "{first}");
            assert_eq!(added(way(&one, &one, &edit, at(3))), 2, "{first}");
        }
    }
}
