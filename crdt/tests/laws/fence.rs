//! The write of an earlier holder of a lease must not stand over that of a later one, in whatever
//! order they arrive and whatever was garbage-collected.

use grapevine_crdt::raw::{Entity, Fence, FieldCell, VersionVector};
use proptest::prelude::*;

use crate::{
    cases,
    world::{ENTITIES, World, collecting_steps, steps},
};

type Fenced = (Option<Fence>, Vec<FieldCell>);

/// The fences of the writes: none, two holders of one lease, the holder of another, and two fences
/// of a later epoch.
fn fence(number: u8) -> Option<Fence> {
    let mut all = [
        Fence::new("report", 1),
        Fence::new("report", 2),
        Fence::new("scan", 2),
        Fence::unbound(1),
        Fence::new("report", 1).in_epoch(1),
    ]
    .into_iter();
    all.nth(usize::from(number % 6).checked_sub(1)?)
}

fn merged<'a>(writes: impl IntoIterator<Item = &'a Fenced>) -> Entity {
    let mut entity = Entity::default();
    for (fence, cells) in writes {
        entity.merge_under(fence.as_ref(), cells.iter().cloned());
    }
    entity
}

proptest! {
    #![proptest_config(cases(256))]

    #[test]
    fn only_writes_under_the_greatest_fence_stay_in_any_order(
        steps in steps(),
        fences in prop::collection::vec(any::<u8>(), 64),
        keys in prop::collection::vec(any::<u32>(), 128),
        split in any::<prop::sample::Index>(),
    ) {
        let world = World::run(&steps, |_, _| ());
        for entity in 0..ENTITIES {
            let writes = world.writes.values().filter(|write| write.entity == entity);
            let writes: Vec<Fenced> =
                writes.zip(&fences).map(|(write, number)| (fence(*number), write.cells.clone())).collect();
            let mut order: Vec<_> = keys.iter().zip(writes.iter().chain(&writes)).collect();
            order.sort_by_key(|(key, _)| **key);
            let order: Vec<&Fenced> = order.into_iter().map(|(_, write)| write).collect();
            let greatest = writes.iter().map(|(fence, _)| fence).max();
            let expected = merged(writes.iter().filter(|(fence, _)| Some(fence) == greatest));
            prop_assert_eq!(&merged(order.iter().copied()), &expected);
            // Two halves that were merged on different replicas.
            let (one, other) = order.split_at(split.index(order.len() + 1));
            let one = merged(one.iter().copied());
            let other = merged(other.iter().copied());
            let mut left = one.clone();
            let mut right = other.clone();
            left.merge(&other);
            right.merge(&one);
            prop_assert_eq!(&left, &expected);
            prop_assert_eq!(&right, &expected);
        }
    }

    #[test]
    fn garbage_collection_leaves_the_fence(steps in collecting_steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        let stable: VersionVector = world.replicas[0].vector.clone();
        for stored in &world.replicas[0].entities {
            let cells = stored.delta(&VersionVector::default());
            let mut entity = merged([&(fence(2), cells)]);
            let was_visible = entity.is_visible();
            let had_cells = !entity.is_empty();
            entity.collect(&stable);
            prop_assert_eq!(entity.is_visible(), was_visible);
            prop_assert_eq!(!entity.is_empty(), had_cells);
            prop_assert!(!had_cells || !entity.merge_fence(fence(1).as_ref()));
            prop_assert!(entity.collect(&stable).is_empty(), "a second collection finds nothing");
            prop_assert!(was_visible || !entity.is_garbage());
        }
    }
}
