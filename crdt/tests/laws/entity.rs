//! Replicas that received the same writes must hold the same entity, in whatever order the writes
//! arrived.

use grapevine_crdt::raw::{Entity, FieldCell, FieldKey, Value, VersionVector};
use proptest::prelude::*;

use crate::{
    cases,
    world::{ENTITIES, World, steps, three_states},
};

fn merged(first: &Entity, second: &Entity) -> Entity {
    let mut merged = first.clone();
    let changed = merged.merge(second);
    assert_eq!(
        changed,
        merged != *first,
        "merge must return whether the entity changed"
    );
    merged
}

fn with_cells<'a>(entity: &Entity, cells: impl IntoIterator<Item = &'a FieldCell>) -> Entity {
    let mut entity = entity.clone();
    for cell in cells {
        entity.merge_cell(cell.clone());
    }
    entity
}

proptest! {
    #![proptest_config(cases(128))]

    #[test]
    fn merging_is_commutative_associative_and_idempotent([a, b, c] in three_states()) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(&merged(&a, &a), &a);
        prop_assert_eq!(merged(&merged(&a, &b), &b), merged(&a, &b));
        prop_assert_eq!(&merged(&a, &Entity::default()), &a);
    }

    #[test]
    fn merging_the_delta_equals_merging_the_whole_state(steps in steps()) {
        let world = World::run(&steps, |_, _| ());
        for from in &world.replicas {
            for (to, entity) in world.replicas.iter().flat_map(|to| (0..ENTITIES).map(move |e| (to, e))) {
                let theirs = &from.entities[entity];
                let ours = &to.entities[entity];
                let delta = theirs.delta(&to.vector);
                prop_assert_eq!(with_cells(ours, &delta), merged(ours, theirs));
                prop_assert!(delta.iter().all(|cell| !to.vector.covers(cell.cell.dot)));
                let rest = theirs.cells().filter(|(_, cell)| to.vector.covers(cell.dot)).count();
                prop_assert_eq!(rest + delta.len(), theirs.cells().count());
            }
        }
    }

    #[test]
    fn the_delta_against_an_empty_vector_is_the_whole_state([entity, _, _] in three_states()) {
        let delta = entity.delta(&VersionVector::default());
        prop_assert_eq!(delta.len(), entity.cells().count());
        prop_assert_eq!(with_cells(&Entity::default(), &delta), entity);
    }

    #[test]
    fn writes_converge_in_any_order_repetition_and_grouping(
        steps in steps(),
        keys in prop::collection::vec(any::<u32>(), 512),
        group in 1..8_usize,
    ) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for entity in 0..ENTITIES {
            let writes = world.writes.values().filter(|write| write.entity == entity);
            let cells: Vec<&FieldCell> = writes.flat_map(|write| &write.cells).collect();
            let mut order: Vec<(u32, &FieldCell)> =
                keys.iter().copied().zip(cells.iter().chain(&cells).copied()).collect();
            order.sort_by_key(|(key, _)| *key);
            let order: Vec<&FieldCell> = order.into_iter().map(|(_, cell)| cell).collect();
            let one_by_one = with_cells(&Entity::default(), order.iter().copied());
            let mut grouped = Entity::default();
            for group in order.chunks(group) {
                let group = with_cells(&Entity::default(), group.iter().copied());
                grouped = merged(&group, &grouped);
            }
            prop_assert_eq!(&one_by_one, &grouped);
            for replica in &world.replicas {
                prop_assert_eq!(&replica.entities[entity], &one_by_one);
            }
        }
    }

    #[test]
    fn replicas_converge_in_state_vector_conflicts_and_digest(steps in steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        let first = &world.replicas[0];
        for replica in &world.replicas {
            prop_assert_eq!(&replica.vector, &first.vector);
            for entity in 0..ENTITIES {
                let theirs = &replica.entities[entity];
                let ours = &first.entities[entity];
                prop_assert_eq!(theirs, ours);
                prop_assert!(theirs.digested().eq(ours.digested()));
                prop_assert_eq!(theirs.dots(), ours.dots());
            }
        }
    }

    /// Replicas collect tombstones and removals at different times, so the digest must not depend
    /// on them.
    #[test]
    fn the_digest_ignores_everything_that_can_be_collected(steps in steps()) {
        let world = World::run(&steps, |_, _| ());
        for entity in world.replicas.iter().flat_map(|replica| &replica.entities) {
            let digested: Vec<_> = entity.digested().collect();
            let lasting = |value: &Value| !matches!(value, Value::Tombstone | Value::Dots(_));
            let hides = |key: &FieldKey| {
                let field = entity.field(key).expect("the key has a cell");
                field.conflicts().iter().any(|lost| lost.value != Value::Tombstone)
            };
            let winner = |key: &FieldKey| entity.field(key).expect("the key has a cell").winner().dot;
            let retained = entity.cells().filter(|(key, cell)| {
                lasting(&cell.value)
                    || (cell.value == Value::Tombstone && cell.dot == winner(key) && hides(key))
            });
            let retained = retained.filter(|_| entity.is_visible());
            prop_assert_eq!(digested, retained.collect::<Vec<_>>());
        }
    }

    /// Cells from peers must pass this check.
    #[test]
    fn cells_of_honest_writers_pass_the_check(steps in steps()) {
        let world = World::run(&steps, |_, _| ());
        for cell in world.writes.values().flat_map(|write| &write.cells) {
            prop_assert_eq!(cell.check(), Ok(()));
        }
    }
}
