//! A removal must hide what its writer held and nothing else. An edit that the writer had not seen
//! revives the whole entity, and the entity says so.

use grapevine_crdt::raw::{CausalContext, Dot, Entity, FieldCell, FieldKey, LwwMapView, Timestamp};
use proptest::prelude::*;

use crate::{
    cases,
    world::{CONTACTS, COUNTER, ENTITIES, World, contact_steps, dot},
};

proptest! {
    #![proptest_config(cases(192))]

    /// Checked on every replica after every step.
    #[test]
    fn a_removal_covers_only_what_its_writer_had_received(steps in contact_steps()) {
        World::run(&steps, |world, replica| {
            for entity in CONTACTS {
                let removed = world.removed(replica, entity);
                let state = &replica.entities[entity];
                for (key, cell) in state.cells() {
                    let is_content = !matches!(
                        key,
                        FieldKey::Removal(_)
                            | FieldKey::Clearing(_)
                    );
                    let covered = is_content && state.removed().covers(cell.dot);
                    assert!(!covered || removed.contains(&cell.dot), "{key:?} {cell:?}");
                }
            }
        });
    }

    #[test]
    fn an_unseen_edit_makes_a_removed_entity_visible_and_revived(steps in contact_steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for replica in &world.replicas {
            for entity in CONTACTS {
                let visible = world.visible(replica, entity);
                let state = &replica.entities[entity];
                prop_assert_eq!(state.is_visible(), visible);
                prop_assert_eq!(state.is_revived(), world.revived(replica, entity));
            }
        }
    }

    /// A later removal replaces the earlier one of its replica, and must cover everything that it
    /// covered.
    #[test]
    fn removed_writes_stay_removed(steps in contact_steps()) {
        let mut removed = vec![CausalContext::default(); ENTITIES];
        let mut world = World::run(&steps, |_, replica| {
            for (entity, removed) in replica.entities.iter().zip(&mut removed) {
                removed.merge(&entity.removed());
            }
        });
        world.settle();
        for (entity, removed) in world.replicas[0].entities.iter().zip(removed) {
            prop_assert_eq!(entity.removed(), removed);
        }
    }

    #[test]
    fn a_removal_hides_the_entity_from_its_own_writer(steps in contact_steps()) {
        let world = World::run(&steps, |_, _| ());
        for entity in world.replicas.iter().flat_map(|replica| &replica.entities[..=COUNTER]) {
            let mut entity = entity.clone();
            take(&mut entity, |map| map.remove(dot(255, 1_000)));
            prop_assert!(!entity.is_visible());
            prop_assert!(!entity.is_revived());
        }
    }
}

fn take(entity: &mut Entity, deed: impl Fn(LwwMapView<'_>) -> Vec<FieldCell>) {
    for cell in deed(LwwMapView::new(entity)) {
        entity.merge_cell(cell);
    }
}

fn set(entity: &mut Entity, name: &str, dot: Dot, ms: u64) {
    take(entity, |map| {
        map.set(name, name.as_bytes(), dot, Timestamp::from_unix_ms(ms))
    });
}

/// Returns a contact with two fields, before and after replica 2 removed it with the write (2, 1).
fn removed() -> (Entity, Entity) {
    let mut before = Entity::default();
    set(&mut before, "name", dot(1, 1), 1);
    set(&mut before, "note", dot(1, 2), 2);
    let mut after = before.clone();
    take(&mut after, |map| map.remove(dot(2, 1)));
    (before, after)
}

#[test]
fn an_unseen_edit_of_one_field_brings_all_fields_back() {
    let (mut before, after) = removed();
    assert!(!after.is_visible());
    assert_eq!(LwwMapView::new(&after).get("name"), None);
    set(&mut before, "note", dot(3, 1), 3);
    before.merge(&after);
    assert!(before.is_visible());
    assert!(before.is_revived());
    assert_eq!(LwwMapView::new(&before).get("name"), Some(&b"name"[..]));
}

#[test]
fn an_unseen_edit_of_every_field_is_still_a_revival() {
    let (mut before, after) = removed();
    set(&mut before, "name", dot(3, 1), 3);
    set(&mut before, "note", dot(3, 2), 4);
    before.merge(&after);
    assert!(before.is_visible());
    assert!(before.is_revived());
}

/// Writes as a PUT on a removed id does: it sets one field and writes tombstones for the others.
fn put(entity: &mut Entity, name: &str, rest: &[&str], dot: Dot, ms: u64) {
    let time = Timestamp::from_unix_ms(ms);
    take(entity, |map| {
        let mut cells = map.set(name, name.as_bytes(), dot, time);
        cells.extend(rest.iter().flat_map(|name| map.unset(name, dot, time)));
        cells
    });
}

#[test]
fn a_put_on_a_removed_id_shows_only_its_own_fields() {
    let (_, mut after) = removed();
    put(&mut after, "name", &["note"], dot(2, 2), 3);
    assert!(after.is_visible());
    assert!(!after.is_revived(), "its writer knew of the removal");
    assert_eq!(LwwMapView::new(&after).iter().count(), 1);
}

#[test]
fn an_edit_unseen_by_a_put_on_a_removed_id_is_a_conflict() {
    let (mut before, mut after) = removed();
    set(&mut before, "note", dot(3, 1), 2);
    put(&mut after, "name", &["note"], dot(2, 2), 3);
    after.merge(&before);
    assert!(after.is_visible());
    assert!(!after.is_revived());
    let map = LwwMapView::new(&after);
    assert_eq!(map.get("note"), None);
    assert_eq!(map.conflicts("note").len(), 1);
}

#[test]
fn deleting_every_field_hides_the_entity_and_revives_nothing() {
    let (mut before, after) = removed();
    let time = Timestamp::from_unix_ms(3);
    take(&mut before, |map| {
        let mut cells = map.unset("name", dot(3, 1), time);
        cells.extend(map.unset("note", dot(3, 1), time));
        cells
    });
    assert!(!before.is_visible());
    assert!(LwwMapView::new(&before).iter().next().is_none());
    before.merge(&after);
    assert!(!before.is_visible());
    assert!(before.digested().next().is_none());
}

#[test]
fn an_edit_after_a_revival_confirms_it() {
    let (mut before, after) = removed();
    set(&mut before, "note", dot(3, 1), 3);
    before.merge(&after);
    set(&mut before, "name", dot(3, 2), 4);
    assert!(
        !before.is_revived(),
        "everything visible was written after the removal, one edit with knowledge of it"
    );
}

/// The remover holds an edit whose writer had seen a write that never reached the remover. The
/// removal must not cover that write's replica up to there, because the remover lacks other fields
/// of that replica.
#[test]
fn a_removal_does_not_cover_writes_that_only_others_had_seen() {
    let mut far = Entity::default();
    set(&mut far, "title", dot(4, 1), 1);
    set(&mut far, "name", dot(4, 2), 2);
    let mut relay = far.clone();
    let time = Timestamp::from_unix_ms(3);
    let pushed = LwwMapView::new(&relay).set("name", b"relay", dot(5, 1), time);
    take(&mut relay, |_| pushed.clone());
    // Only the relay's push reached the remover.
    let mut remover = Entity::default();
    take(&mut remover, |_| pushed.clone());
    take(&mut remover, |map| map.remove(dot(6, 1)));
    remover.merge(&far);
    assert!(remover.is_visible(), "the remover never saw the title");
    assert!(remover.is_revived());
}

/// The second remover received only the first removal, by a push. Its own removal must cover the
/// same writes.
#[test]
fn a_removal_covers_everything_that_earlier_removals_covered() {
    let (mut late, after) = removed();
    let mut second = Entity::default();
    let key = FieldKey::Removal(dot(2, 1).replica);
    let removal = after
        .field(&key)
        .expect("the contact was just removed")
        .winner()
        .clone();
    take(&mut second, |_| {
        vec![FieldCell {
            field: key.clone(),
            cell: removal.clone(),
        }]
    });
    let alone = LwwMapView::new(&second).remove(dot(7, 1));
    take(&mut late, |_| alone.clone());
    assert!(!late.is_visible());
    assert_eq!(late.removed(), after.removed());
}

#[test]
fn a_deleted_register_is_hidden_without_a_removal() {
    use grapevine_crdt::raw::{CausalContext, Cell, Rank, Value};
    let register = |value, seq| FieldCell {
        field: FieldKey::Register("value".into()),
        cell: Cell {
            rank: Rank::new(seq),
            dot: dot(1, seq),
            seen: CausalContext::default(),
            value,
        },
    };
    let mut entity = Entity::default();
    assert!(entity.is_empty() && !entity.is_visible());
    entity.merge_cell(register(Value::Bytes(b"x".to_vec()), 1));
    assert!(entity.is_visible());
    entity.merge_cell(register(Value::Tombstone, 2));
    assert!(!entity.is_visible() && !entity.is_empty());
}
