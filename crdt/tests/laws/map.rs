//! An edit that no later writer had seen must stay: it is visible or it is a conflict.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, Field, FieldCell, FieldKey, LwwMapView, Timestamp};
use proptest::prelude::*;

use crate::{
    cases,
    world::{CONTACTS, NAMES, REGISTER, World, contact_steps, dot, steps},
};

fn attribute(name: &str) -> FieldKey {
    FieldKey::Attribute(name.into())
}

proptest! {
    #![proptest_config(cases(192))]

    /// Checked on every replica after every step: the field keeps the known writes that no other
    /// known write had seen. This also proves that the highest `seq` of each replica is enough for
    /// a causal context.
    #[test]
    fn a_field_keeps_exactly_the_writes_that_no_other_write_had_seen(steps in contact_steps()) {
        World::run(&steps, |world, replica| {
            let fields = CONTACTS.into_iter().flat_map(|entity| NAMES.map(|name| (entity, name)));
            for (entity, name) in fields {
                let key = attribute(name);
                let field = replica.entities[entity].field(&key);
                let stored: BTreeSet<Dot> =
                    field.iter().flat_map(|field| field.cells()).map(|cell| cell.dot).collect();
                assert_eq!(stored, world.surviving(replica, entity, &key));
                let greatest = stored.iter().max_by_key(|dot| (world.rank(**dot, &key), **dot));
                assert_eq!(field.map(|field| &field.winner().dot), greatest);
            }
        });
    }

    #[test]
    fn the_register_shows_the_write_with_the_greatest_rank(steps in steps()) {
        World::run(&steps, |world, replica| {
            let field = replica.entities[REGISTER].field(&FieldKey::Register("".into()));
            assert_eq!(field.map(|field| field.winner().dot), world.latest(replica));
        });
    }

    #[test]
    fn the_map_view_agrees_with_the_fields(steps in contact_steps()) {
        World::run(&steps, |_, replica| {
            for entity in CONTACTS.map(|entity| &replica.entities[entity]) {
                let map = LwwMapView::new(entity);
                let visible = NAMES.iter().filter_map(|name| Some((*name, map.get(name)?)));
                assert!(map.iter().eq(visible));
                assert!(entity.is_visible() || map.iter().next().is_none());
                for name in NAMES {
                    let conflicts = entity.field(&attribute(name)).map(Field::conflicts);
                    assert_eq!(map.conflicts(name), conflicts.unwrap_or_default());
                }
            }
        });
    }
}

fn take(entity: &mut Entity, cells: Vec<FieldCell>) {
    for cell in cells {
        entity.merge_cell(cell);
    }
}

#[test]
fn an_edit_that_has_seen_both_values_resolves_the_conflict() {
    let at = Timestamp::from_unix_ms;
    let mut here = Entity::default();
    let mut there = Entity::default();
    let cells = LwwMapView::new(&here).set("name", b"Ada", dot(1, 1), at(1));
    take(&mut here, cells);
    let cells = LwwMapView::new(&there).set("name", b"Eva", dot(2, 1), at(2));
    take(&mut there, cells);
    here.merge(&there);
    let cells = LwwMapView::new(&here).set("name", b"Ada Eva", dot(1, 2), at(3));
    take(&mut here, cells);
    there.merge(&here);
    assert_eq!(LwwMapView::new(&there).get("name"), Some(&b"Ada Eva"[..]));
    assert_eq!(LwwMapView::new(&there).conflicts("name"), []);
}

/// An edit that was written with a slow clock must not lose to a write that it had seen.
#[test]
fn an_edit_replaces_a_write_that_it_had_seen_even_with_a_lower_rank() {
    let at = Timestamp::from_unix_ms;
    let mut entity = Entity::default();
    let cells = LwwMapView::new(&entity).set("name", b"fast clock", dot(1, 1), at(9));
    take(&mut entity, cells);
    let cells = LwwMapView::new(&entity).set("name", b"slow clock", dot(2, 1), at(1));
    take(&mut entity, cells);
    assert_eq!(
        LwwMapView::new(&entity).get("name"),
        Some(&b"slow clock"[..])
    );
    assert_eq!(LwwMapView::new(&entity).conflicts("name"), []);
}

#[test]
fn an_unseen_edit_is_shown_once_the_winner_is_replaced_by_a_lower_rank() {
    let at = Timestamp::from_unix_ms;
    let mut here = Entity::default();
    let mut there = Entity::default();
    let cells = LwwMapView::new(&here).set("name", b"greatest", dot(1, 1), at(9));
    take(&mut here, cells);
    let cells = LwwMapView::new(&there).set("name", b"unseen", dot(2, 1), at(5));
    take(&mut there, cells);
    let settled = LwwMapView::new(&here).set("name", b"slow clock", dot(3, 1), at(1));
    here.merge(&there);
    take(&mut here, settled);
    let map = LwwMapView::new(&here);
    assert_eq!(map.get("name"), Some(&b"unseen"[..]));
    assert_eq!(map.conflicts("name").len(), 1);
    assert_eq!(map.conflicts("name")[0].bytes(), Some(&b"slow clock"[..]));
}

#[test]
fn an_edit_that_a_deletion_had_not_seen_is_kept_as_a_conflict() {
    let at = Timestamp::from_unix_ms;
    let mut here = Entity::default();
    let cells = LwwMapView::new(&here).set("note", b"old", dot(1, 1), at(1));
    take(&mut here, cells);
    let mut there = here.clone();
    let cells = LwwMapView::new(&here).set("note", b"new", dot(1, 2), at(2));
    take(&mut here, cells);
    let cells = LwwMapView::new(&there).unset("note", dot(2, 1), at(3));
    take(&mut there, cells);
    here.merge(&there);
    let map = LwwMapView::new(&here);
    assert_eq!(map.get("note"), None);
    assert_eq!(map.conflicts("note")[0].bytes(), Some(&b"new"[..]));
}
