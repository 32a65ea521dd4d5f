//! The laws of conflicts: no unseen value is lost silently, every node lists the same conflicts,
//! and resolving conflicts takes effect on every node.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp, Value};
use proptest::{collection::vec, prelude::*};
use serde_json::{Value as Json, json};

use super::{
    conflicts::{conflicts, settle},
    edits,
};
use crate::{
    Conflict, ContactDraft, Settlement, WriteStamp, fields::attributes::is_bookkeeping,
    read_contact,
};

const ID: &str = "ada";
const REPLICAS: usize = 3;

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
        cell.check().expect("the cell is valid");
        entity.merge_cell(cell.clone());
    }
}

fn merged(entity: &Entity, other: &Entity) -> Entity {
    let mut entity = entity.clone();
    entity.merge(other);
    entity
}

fn put(entity: &mut Entity, json: &Json, stamp: WriteStamp) -> Vec<FieldCell> {
    let draft = ContactDraft::from_json(Some(ID), json).expect("the contact is valid");
    let (cells, _) = edits::put(entity, &draft, stamp);
    merge(entity, &cells);
    cells
}

fn settled(
    entity: &Entity,
    id: &str,
    settlement: Settlement,
    stamp: WriteStamp,
) -> Option<Vec<FieldCell>> {
    settle(entity, id, settlement, stamp.dot, stamp.time)
}

fn count(entity: &Entity) -> usize {
    read_contact(ID, entity).map_or(0, |contact| contact.conflicts)
}

#[derive(Clone, Debug)]
enum Step {
    Put(usize, Json),
    Delete(usize),
    Merge(usize, usize),
    Settle(usize, prop::sample::Index, bool),
}

fn step() -> impl Strategy<Value = Step> {
    let text = || prop::sample::select(vec![None, Some("a"), Some("b"), Some("c")]);
    let contact =
        (text(), text(), text(), any::<bool>()).prop_map(|(note, title, number, group)| {
            let phones = number.map(|number| json!([{"id": "home", "number": number}]));
            let groups = if group { json!(["crew"]) } else { json!([]) };
            json!({"name": "Ada", "note": note, "title": title, "phones": phones, "groups": groups})
        });
    let replica = 0..REPLICAS;
    prop_oneof![
        6 => (replica.clone(), contact).prop_map(|(replica, contact)| Step::Put(replica, contact)),
        1 => replica.clone().prop_map(Step::Delete),
        2 => (replica.clone(), replica.clone()).prop_map(|(from, to)| Step::Merge(from, to)),
        1 => (replica, any::<prop::sample::Index>(), any::<bool>())
            .prop_map(|(replica, which, choose)| Step::Settle(replica, which, choose)),
    ]
}

/// Runs `steps`. Returns the entity of each replica, and all writes in the order in which they were
/// made.
fn run(steps: Vec<Step>) -> ([Entity; REPLICAS], Vec<Vec<FieldCell>>) {
    let mut entities: [Entity; REPLICAS] = Default::default();
    let mut writes = Vec::new();
    for (seq, step) in (1..).zip(steps) {
        let (replica, cells) = match step {
            Step::Merge(from, to) => {
                entities[to] = merged(&entities[to], &entities[from]);
                continue;
            }
            Step::Put(replica, contact) => {
                let draft =
                    ContactDraft::from_json(Some(ID), &contact).expect("the contact is valid");
                (
                    replica,
                    edits::put(&entities[replica], &draft, written(replica, seq)).0,
                )
            }
            Step::Delete(replica) => (
                replica,
                edits::delete(&entities[replica], written(replica, seq)),
            ),
            Step::Settle(replica, which, choose) => {
                let found = conflicts(&entities[replica]);
                if found.is_empty() {
                    continue;
                }
                let settlement = if choose {
                    Settlement::Choose
                } else {
                    Settlement::Dismiss
                };
                let id = &which.get(&found).id;
                let cells = settled(&entities[replica], id, settlement, written(replica, seq));
                (replica, cells.expect("the conflict was just listed"))
            }
        };
        merge(&mut entities[replica], &cells);
        writes.push(cells);
    }
    (entities, writes)
}

fn written(replica: usize, seq: u64) -> WriteStamp<'static> {
    stamp(
        u8::try_from(replica).expect("there are only three replicas") + 1,
        seq,
    )
}

fn check_unseen_values(steps: Vec<Step>) {
    let (entities, writes) = run(steps);
    let all = entities
        .iter()
        .fold(Entity::default(), |all, entity| merged(&all, entity));
    let cells: Vec<&FieldCell> = writes.iter().flatten().collect();
    let listed = conflicts(&all);
    for cell in &cells {
        let Some(name) = cell.field.attribute().filter(|name| !is_bookkeeping(name)) else {
            continue;
        };
        let seen = cells
            .iter()
            .any(|other| other.field == cell.field && other.cell.seen.covers(cell.cell.dot));
        let winner = all
            .field(&cell.field)
            .expect("the field was written")
            .winner();
        let same = winner.value == cell.cell.value;
        let deleted = cell.cell.value == Value::Tombstone;
        if seen || same || deleted || !all.is_visible() {
            continue;
        }
        let value_is_listed = listed.iter().any(|conflict| {
            conflict.lost.replica == cell.cell.dot.replica
                && conflict.lost.at == cell.cell.rank.time()
                && name.starts_with(&conflict.field)
        });
        // A phone with another position in the list, but the same content, is no conflict.
        assert!(value_is_listed || name.starts_with("phones/"), "{cell:?}");
    }
}

#[test]
fn a_note_is_shown_or_listed_although_another_node_has_removed_an_equal_one() {
    let put = |node, note: Option<&str>| Step::Put(node, json!({"name": "Ada", "note": note}));
    check_unseen_values(vec![put(2, Some("a")), put(2, None), put(0, Some("a"))]);
}

proptest! {
    #[test]
    fn the_list_of_conflicts_does_not_depend_on_the_order_of_delivery(
        steps in vec(step(), 1..40),
        order in any::<prop::sample::Index>(),
    ) {
        let (entities, writes) = run(steps);
        let forth = entities.iter().fold(Entity::default(), |all, entity| merged(&all, entity));
        let back = entities.iter().rev().fold(Entity::default(), |all, entity| merged(&all, entity));
        let mut turned = writes.clone();
        if !turned.is_empty() {
            let index = order.index(turned.len());
            turned.rotate_left(index);
            turned.reverse();
        }
        let mut pushed = Entity::default();
        for write in &turned {
            merge(&mut pushed, write);
            merge(&mut pushed, write);
        }
        let listed = conflicts(&forth);
        prop_assert_eq!(&conflicts(&back), &listed);
        prop_assert_eq!(&conflicts(&pushed), &listed);
        prop_assert_eq!(count(&forth), listed.len());
        prop_assert!(listed.is_sorted_by(|one, next| one.position < next.position));
        let ids: BTreeSet<&str> = listed.iter().map(|conflict| conflict.id.as_str()).collect();
        prop_assert_eq!(ids.len(), listed.len());
    }

    /// Computed from the writes alone, not from the merged fields.
    #[test]
    fn a_value_that_no_later_writer_saw_is_shown_or_listed(steps in vec(step(), 1..40)) {
        check_unseen_values(steps);
    }

    #[test]
    fn resolving_a_conflict_resolves_only_that_value_on_every_node(
        steps in vec(step(), 1..40), which in any::<prop::sample::Index>(),
    ) {
        let (entities, _) = run(steps);
        let all = entities.iter().fold(Entity::default(), |all, entity| merged(&all, entity));
        let listed = conflicts(&all);
        prop_assume!(!listed.is_empty());
        let chosen: &Conflict = which.get(&listed);
        for (settlement, expected) in [
            (Settlement::Choose, &chosen.lost.value),
            (Settlement::Dismiss, &chosen.winner.clone().map_or_default(|winner| winner.value)),
        ] {
            let cells = settled(&all, &chosen.id, settlement, stamp(9, 1_000)).expect("the conflict was just listed");
            for node in [&all, &entities[0], &entities[1], &entities[2]] {
                let mut node = node.clone();
                merge(&mut node, &cells);
                node.merge(&all);
                let left = conflicts(&node);
                let same_value = |other: &&Conflict| {
                    other.field == chosen.field && other.element == chosen.element
                        && other.lost.value == chosen.lost.value
                };
                prop_assert_eq!(left.iter().find(same_value), None);
                let others = |list: &[Conflict]| -> Vec<String> {
                    let others = list.iter().filter(|other| !same_value(other));
                    others.map(|other| other.position.id()).collect()
                };
                prop_assert_eq!(others(&left), others(&listed));
                let cell = cells[0].field.clone();
                let winner = node.field(&cell).expect("the field was written").winner();
                prop_assert_eq!(winner.value == Value::Tombstone, expected.is_null());
                prop_assert_eq!(winner.dot, stamp(9, 1_000).dot);
                prop_assert_eq!(settled(&node, &chosen.id, settlement, stamp(9, 1_001)), None);
            }
        }
    }
}

/// Each node garbage-collects the tombstone at another time, so no node may list it.
#[test]
fn a_deletion_that_lost_a_merge_is_no_conflict() {
    let mut here = Entity::default();
    let with_phone = json!({"name": "Ada", "phones": [{"id": "home", "number": "1"}]});
    put(&mut here, &with_phone, stamp(1, 1));
    let mut there = here.clone();
    put(&mut there, &json!({"name": "Ada"}), stamp(2, 5));
    let changed = json!({"name": "Ada", "phones": [{"id": "home", "number": "2"}]});
    put(&mut here, &changed, stamp(3, 9));
    here.merge(&there);
    assert_eq!((conflicts(&here), count(&here)), (Vec::new(), 0));
}

#[test]
fn the_same_value_written_on_two_nodes_is_no_conflict() {
    let mut base = Entity::default();
    put(&mut base, &json!({"name": "Ada"}), stamp(1, 1));
    let mut here = base.clone();
    let mut there = base;
    put(&mut here, &json!({"name": "Ada", "note": "n"}), stamp(2, 2));
    put(
        &mut there,
        &json!({"name": "Ada", "note": "n"}),
        stamp(3, 3),
    );
    here.merge(&there);
    assert_eq!(conflicts(&here), []);
    assert_eq!(count(&here), 0);
}

#[test]
fn conflicts_show_names_and_addresses_in_the_same_shape_as_the_contact() {
    let mut here = Entity::default();
    let ada = |given: &str, street: &str| {
        json!({"name": "Ada", "name_parts": {"given": given, "family": "L"},
            "addresses": [{"id": "home", "street": street}]})
    };
    put(&mut here, &ada("Ada", "1"), stamp(1, 1));
    let mut there = here.clone();
    put(&mut here, &ada("Augusta", "2"), stamp(2, 5));
    put(&mut there, &ada("A.", "3"), stamp(3, 9));
    let found = conflicts(&merged(&here, &there));
    let lost: Vec<(&str, Option<&str>, &Json)> = found
        .iter()
        .map(|conflict| {
            (
                conflict.field.as_str(),
                conflict.element.as_deref(),
                &conflict.lost.value,
            )
        })
        .collect();
    let address = json!({"label": null, "po_box": null, "extended": null, "street": "2", "locality": null,
        "region": null, "postal_code": null, "country": null});
    let name = json!({"family": "L", "given": "Augusta", "additional": null, "prefix": null, "suffix": null});
    assert_eq!(
        lost,
        [
            ("addresses", Some("home"), &address),
            ("name_parts", None, &name)
        ]
    );
}
