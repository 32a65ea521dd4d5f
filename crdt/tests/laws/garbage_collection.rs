//! Replicas collect garbage at different times. Nothing visible may depend on who has collected and
//! who has not.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, FieldKey, LwwMapView, Seq, Timestamp, VersionVector,
};
use proptest::prelude::*;

use crate::{
    cases,
    world::{ENTITIES, REPLICAS, World, Write, collecting_steps, dot},
};

fn with_cells<'a>(cells: impl IntoIterator<Item = &'a FieldCell>) -> Entity {
    let mut entity = Entity::default();
    for cell in cells {
        entity.merge_cell(cell.clone());
    }
    entity
}

/// Returns each cell twice, sorted by `keys` as far as collections allow it.
fn in_possible_order<'a>(writes: &[&'a Write], keys: &[u32]) -> Vec<&'a FieldCell> {
    let mut keys = keys.iter().cycle();
    // For each write, how many collections came before it, and the first and the last key of its
    // cells.
    let mut positions: BTreeMap<Dot, (usize, u32, u32)> = BTreeMap::new();
    while positions.len() < writes.len() {
        for write in writes {
            let before = writes.iter().map(|other| other.dot);
            let before = before.filter(|dot| write.collected.covers(*dot));
            let before: Option<Vec<_>> = before.map(|dot| positions.get(&dot).copied()).collect();
            if let (Some(before), false) = (before, positions.contains_key(&write.dot)) {
                let depth = before.iter().map(|(depth, ..)| depth + 1).max();
                let earliest = before.iter().map(|(.., last)| *last).max();
                let mut key = || *keys.next().expect("there are keys");
                let one = key();
                let other = key();
                let depth = depth.unwrap_or_default();
                let earliest = earliest.unwrap_or_default();
                let first = one.min(other).max(earliest);
                let last = one.max(other).max(earliest);
                positions.insert(write.dot, (depth, first, last));
            }
        }
    }
    let copies = writes.iter().flat_map(|write| {
        let (depth, first, last) = positions[&write.dot];
        let copy = |key| write.cells.iter().map(move |cell| ((key, depth), cell));
        copy(first).chain(copy(last))
    });
    let mut copies: Vec<_> = copies.collect();
    copies.sort_by_key(|(position, _)| *position);
    copies.into_iter().map(|(_, cell)| cell).collect()
}

fn visible_values(entity: &Entity) -> Vec<(&FieldKey, Option<&[u8]>)> {
    let visible = entity.is_visible();
    let fields = entity.fields().filter(|_| visible);
    let visible_values = fields.map(|(key, field)| (key, field.winner().bytes()));
    visible_values
        .filter(|(_, bytes)| bytes.is_some())
        .collect()
}

proptest! {
    #![proptest_config(cases(512))]

    #[test]
    fn replicas_show_the_same_whether_or_not_they_have_collected(
        steps in collecting_steps(),
        last in 0..REPLICAS,
    ) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for entity in 0..ENTITIES {
            let first = &world.replicas[0].entities[entity];
            for replica in &world.replicas {
                let other = &replica.entities[entity];
                prop_assert!(other.digested().eq(first.digested()), "{:?} {:?}", other, first);
                prop_assert_eq!(visible_values(other), visible_values(first));
            }
        }
        // This still holds after every replica has collected.
        for index in (0..REPLICAS).chain([last]) {
            for entity in 0..ENTITIES {
                world.collect(index, entity);
            }
        }
        for replica in &world.replicas {
            for (other, first) in replica.entities.iter().zip(&world.replicas[0].entities) {
                prop_assert!(other.digested().eq(first.digested()));
                prop_assert_eq!(visible_values(other), visible_values(first));
                prop_assert_eq!(other.has_conflicts(), first.has_conflicts());
            }
        }
    }

    #[test]
    fn garbage_collection_changes_nothing_visible(steps in collecting_steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for entity in 0..ENTITIES {
            let before = world.replicas[1].entities[entity].clone();
            let gone = world.collect(1, entity);
            let after = &world.replicas[1].entities[entity];
            prop_assert!(after.digested().eq(before.digested()));
            prop_assert_eq!(visible_values(after), visible_values(&before));
            prop_assert_eq!(gone.len() + after.cells().count(), before.cells().count());
            prop_assert!(before.is_garbage() || gone.is_empty());
            prop_assert!(world.collect(1, entity).is_empty(), "a second collection finds nothing");
        }
    }

    /// Checks histories in which some writes came after a collection. The collected cells had
    /// reached every replica before, so they come before these writes.
    #[test]
    fn writes_after_a_collection_converge_in_any_order(
        steps in collecting_steps(),
        keys in prop::collection::vec(any::<u32>(), 512),
    ) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for entity in 0..ENTITIES {
            let writes = world.writes.values().filter(|write| write.entity == entity);
            let writes: Vec<&Write> = writes.collect();
            let mixed = with_cells(in_possible_order(&writes, &keys));
            let in_turn = with_cells(in_possible_order(&writes, &[0]));
            prop_assert_eq!(&mixed, &in_turn);
            for replica in &world.replicas {
                prop_assert!(replica.entities[entity].digested().eq(in_turn.digested()), "{:?} {:?}", replica.entities[entity], in_turn);
            }
        }
    }
}

/// An unseen edit revived the contact. If that edit is undone, replicas that still hold the removal
/// would hide the contact again, and others would not.
#[test]
fn a_removal_is_kept_while_a_cell_that_it_covers_is_held() {
    let at = Timestamp::from_unix_ms;
    let mut entity = Entity::default();
    let set = |entity: &mut Entity, name: &str, dot| {
        for cell in LwwMapView::new(&entity.clone()).set(name, b"v", dot, at(dot.seq.get())) {
            entity.merge_cell(cell);
        }
    };
    set(&mut entity, "name", dot(1, 1));
    let removal = LwwMapView::new(&entity).remove(dot(2, 1));
    set(&mut entity, "note", dot(3, 1));
    for cell in removal {
        entity.merge_cell(cell);
    }
    let stable: VersionVector = entity
        .dots()
        .into_iter()
        .map(|dot| (dot.replica, dot.seq))
        .collect();
    assert!(entity.is_revived());
    assert_eq!(entity.collect(&stable), []);
    // Once the name is written again, the removal covers no cell that is held.
    set(&mut entity, "name", dot(3, 2));
    let gone = entity.collect(&VersionVector::from_iter([
        (dot(1, 1).replica, Seq::new(1)),
        (dot(2, 1).replica, Seq::new(1)),
        (dot(3, 1).replica, Seq::new(2)),
    ]));
    assert_eq!(gone.len(), 1);
    assert!(matches!(gone[0].field, FieldKey::Removal(_)));
}

/// A replica without the tombstone would show the value that lost to it.
#[test]
fn a_tombstone_that_hides_a_value_is_kept() {
    let at = Timestamp::from_unix_ms;
    let mut entity = Entity::default();
    let map = |entity: &Entity| entity.clone();
    let lost = LwwMapView::new(&Entity::default()).set("name", b"v", dot(1, 1), at(1));
    let unset = LwwMapView::new(&map(&entity)).unset("name", dot(2, 1), at(2));
    let other = LwwMapView::new(&map(&entity)).set("note", b"v", dot(3, 1), at(3));
    for cell in [lost, unset, other].concat() {
        entity.merge_cell(cell);
    }
    let stable: VersionVector = entity
        .dots()
        .into_iter()
        .map(|dot| (dot.replica, dot.seq))
        .collect();
    assert_eq!(entity.collect(&stable), []);
    assert_eq!(
        entity.digested().count(),
        3,
        "the digest differs on a replica that lacks one"
    );
}
