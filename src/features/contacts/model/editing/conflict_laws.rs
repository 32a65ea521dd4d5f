//! The laws of conflicts: no unseen value is lost silently, every node lists the same conflicts,
//! and resolving or trimming conflicts takes effect on every node.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, Rank, ReplicaId, Seq, Timestamp, Value,
};
use grapevine_model::{MAX_CONFLICT_AGE_MS, MAX_CONFLICTS_PER_FIELD, trim};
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
    Trim(usize),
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
        1 => (replica.clone(), any::<prop::sample::Index>(), any::<bool>())
            .prop_map(|(replica, which, choose)| Step::Settle(replica, which, choose)),
        1 => replica.prop_map(Step::Trim),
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
            Step::Trim(replica) => {
                let far = Timestamp::from_unix_ms(2 * MAX_CONFLICT_AGE_MS);
                (
                    replica,
                    trim(&entities[replica], written(replica, seq).dot, far),
                )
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
            (Settlement::Dismiss, &chosen.winner.clone().map(|winner| winner.value).unwrap_or_default()),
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

/// Returns a contact whose note was edited by `edits` nodes, none of which had seen another edit.
fn conflicted(edits: u8) -> Entity {
    let mut base = Entity::default();
    put(&mut base, &json!({"name": "Ada"}), stamp(200, 1));
    let mut all = base.clone();
    for replica in 1..=edits {
        let mut here = base.clone();
        let note = format!("note {replica}");
        put(
            &mut here,
            &json!({"name": "Ada", "note": note}),
            stamp(replica, u64::from(replica)),
        );
        all.merge(&here);
    }
    all
}

const NOW: Timestamp = Timestamp::from_unix_ms(10_000);

#[test]
fn two_nodes_that_trim_at_the_same_time_keep_the_same_latest_conflicts() {
    let original = conflicted(40);
    assert_eq!(count(&original), 39);
    let visible = read_contact(ID, &original).expect("the contact is visible");
    let trims = [201, 202].map(|replica| trim(&original, stamp(replica, 9).dot, NOW));
    let mut nodes = [original.clone(), original.clone()];
    for (node, cells) in nodes.iter_mut().zip(&trims) {
        merge(node, cells);
        assert_eq!(count(node), MAX_CONFLICTS_PER_FIELD);
        assert_eq!(trim(node, stamp(201, 10).dot, NOW), []);
    }
    let [one, other] = nodes;
    let forth = merged(&one, &other);
    let back = merged(&other, &one);
    assert_eq!(forth, back);
    assert_eq!(
        conflicts(&forth),
        conflicts(&original)[..MAX_CONFLICTS_PER_FIELD]
    );
    assert_eq!(trim(&forth, stamp(201, 11).dot, NOW), []);
    let after = read_contact(ID, &forth).expect("the contact is visible");
    assert_eq!(after.note, visible.note);
    assert_eq!(after.updated_at, visible.updated_at, "trimming is no edit");
    // A node that still holds the trimmed values does not bring them back.
    assert_eq!(merged(&forth, &original), forth);
    // The next edit also removes the markers of the trimming.
    let mut edited = forth;
    put(
        &mut edited,
        &json!({"name": "Ada", "note": "settled"}),
        stamp(203, 99),
    );
    assert_eq!(count(&edited), 0);
    let note = FieldKey::Attribute("note".to_owned());
    assert_eq!(
        edited
            .field(&note)
            .expect("the field was written")
            .cells()
            .count(),
        1
    );
}

#[test]
fn old_conflicts_are_trimmed_and_newer_ones_stay() {
    let original = conflicted(4);
    let at = |note: u64| Timestamp::from_unix_ms(1_000 + note + MAX_CONFLICT_AGE_MS);
    assert_eq!(trim(&original, stamp(201, 1).dot, at(1)), []);
    let mut node = original.clone();
    let cells = trim(&original, stamp(201, 1).dot, at(3));
    merge(&mut node, &cells);
    let retained: Vec<Json> = conflicts(&node)
        .into_iter()
        .map(|conflict| conflict.lost.value)
        .collect();
    assert_eq!(retained, [json!("note 3")]);
}

#[test]
fn trimming_does_not_revive_a_contact_or_override_an_unseen_edit() {
    let original = conflicted(40);
    let trimming = trim(&original, stamp(201, 1).dot, NOW);
    let mut deleted = original.clone();
    let cells = edits::delete(&deleted, stamp(202, 1));
    merge(&mut deleted, &cells);
    merge(&mut deleted, &trimming);
    assert!(!deleted.is_visible());
    let mut edited = original;
    put(
        &mut edited,
        &json!({"name": "Ada", "note": "later"}),
        stamp(202, 41),
    );
    merge(&mut edited, &trimming);
    let contact = read_contact(ID, &edited).expect("the contact is visible");
    assert_eq!(contact.note.as_deref(), Some("later"));
    assert_eq!(contact.conflicts, 0);
}

/// A client can send an edit without having seen an earlier write of the same replica. A context
/// that covers the later write covers the earlier one too, so they can only be trimmed together.
#[test]
fn a_conflict_stays_if_trimming_it_would_also_trim_a_newer_one() {
    let mut entity = Entity::default();
    put(&mut entity, &json!({"name": "Ada"}), stamp(200, 1));
    let note = |replica: u8, seq: u64, rank_ms: u64| FieldCell {
        field: FieldKey::Attribute("note".to_owned()),
        cell: Cell {
            rank: Rank::at(Timestamp::from_unix_ms(rank_ms)),
            dot: stamp(replica, seq).dot,
            seen: CausalContext::default(),
            value: Value::Bytes(format!("{replica}/{seq}").into_bytes()),
        },
    };
    let now = Timestamp::from_unix_ms(3 * MAX_CONFLICT_AGE_MS);
    let fresh = now.unix_ms() - 1;
    // The first two are recent: the winning value and a conflict. The others are old: three of the
    // same replicas, before and after the recent writes, and one of another replica.
    let cells = [
        note(1, 3, fresh),
        note(2, 3, fresh - 1),
        note(1, 2, 5),
        note(1, 7, 6),
        note(2, 9, 7),
        note(3, 1, 8),
    ];
    merge(&mut entity, &cells);
    let trimming = trim(&entity, stamp(2, 20).dot, now);
    merge(&mut entity, &trimming);
    let left: Vec<Json> = conflicts(&entity)
        .into_iter()
        .map(|conflict| conflict.lost.value)
        .collect();
    assert_eq!(left, [json!("2/3"), json!("2/9"), json!("1/7")]);
    assert_eq!(
        read_contact(ID, &entity)
            .expect("the contact is visible")
            .note
            .as_deref(),
        Some("1/3")
    );
    assert_eq!(trim(&entity, stamp(2, 21).dot, now), []);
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
