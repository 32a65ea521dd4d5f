//! The expiry index skips an entity that needs no clean-up, so that shortcut must miss nothing.

use grapevine_crdt::raw::{
    Deadline, Dot, Entity, FieldCell, OrMapView, PnCounterView, Timestamp, VersionVector,
};
use proptest::prelude::*;

use crate::{
    cases,
    world::{COUNTER, World, counter_steps, dot},
};

fn check(entity: &Entity) {
    if entity.may_need_clean_up() {
        return;
    }
    assert!(OrMapView::new(entity).clean_up_times().is_empty());
    let counter = PnCounterView::new(entity, 0);
    assert!(counter.clean_up_times().is_empty());
    assert_eq!(counter.deleted_tallies().next(), None);
}

/// Returns the cells of one `kind` of write to a map or a counter.
fn write(entity: &Entity, kind: u8, dot: Dot, now_ms: u64) -> Vec<FieldCell> {
    let time = Timestamp::from_unix_ms(now_ms);
    let deadline = Deadline::At(now_ms + 3);
    let map = OrMapView::new(entity);
    let counter = PnCounterView::new(entity, now_ms);
    let mut write = map.write(dot, time, now_ms);
    match kind {
        0 => write.set("name", vec![1]).finish(),
        1 => write.add("", 1).finish(),
        2 => write.reset(deadline).set("name", vec![2]).finish(),
        3 => write.reset(deadline).add("", 1).finish(),
        4 => write.expire(deadline).finish(),
        5 => write.expire(Deadline::Never).finish(),
        6 => write.clear().finish(),
        7 => counter.reset(dot, time),
        8 => counter
            .raise_tally("kiosk", now_ms, dot, time)
            .expect("the count is small"),
        _ => {
            let dots = entity.last_dots();
            let stable: VersionVector = dots.iter().map(|dot| (dot.replica, dot.seq)).collect();
            map.clean_up(&stable, now_ms, dot, time)
        }
    }
}

proptest! {
    #![proptest_config(cases(256))]

    #[test]
    fn an_entity_that_needs_no_clean_up_has_nothing_due(
        steps in prop::collection::vec((0..2_u8, 0..10_u8, any::<bool>()), 0..12),
    ) {
        let mut entities = [Entity::default(), Entity::default()];
        for (now_ms, (replica, kind, pulls)) in (1..).zip(steps) {
            let peer = entities[usize::from(1 - replica)].clone();
            let entity = &mut entities[usize::from(replica)];
            let cells = write(entity, kind, dot(replica + 1, now_ms), now_ms);
            entity.merge_under(None, cells);
            check(entity);
            if pulls {
                entity.merge(&peer);
                check(entity);
            }
        }
    }

    #[test]
    fn a_counter_that_needs_no_clean_up_has_nothing_due(steps in counter_steps()) {
        World::run(&steps, |_, replica| check(&replica.entities[COUNTER]));
    }
}
