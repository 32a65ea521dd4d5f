//! The expiry index skips an entity that needs no clean-up, so that shortcut must miss nothing.

use grapevine_crdt::raw::{
    Deadline, Dot, Entity, FieldCell, OrMapView, Origin, PnCounterView, Timestamp, VersionVector,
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
    assert_eq!(counter.tallies_deadline(), None);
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
            map.clean_up(&stable, &[].into(), now_ms, dot, time)
        }
    }
}

#[test]
fn a_clean_up_keeps_what_a_returning_replica_needs_and_nothing_of_the_others() {
    let (shop, office) = (1, 2);
    let at = Timestamp::from_unix_ms;
    let clean_up = |entity: &mut Entity, seq| {
        let dots = entity.last_dots();
        let stable: VersionVector = dots.iter().map(|dot| (dot.replica, dot.seq)).collect();
        let returning = [Origin::from(dot(shop, 1).replica)].into();
        let map = OrMapView::new(entity);
        let cells = map.clean_up(&stable, &returning, 50, dot(office, seq), at(50));
        entity.merge_under(None, cells)
    };
    // The office deletes the number, or lets it expire. The late increment expires with it.
    for (kind, expected) in [(6, Some(1)), (4, None)] {
        let mut entity = Entity::default();
        entity.merge_under(None, write(&entity, 1, dot(shop, 1), 1));
        let mut in_shop = entity.clone();
        in_shop.merge_under(None, write(&in_shop, 1, dot(shop, 2), 2));
        entity.merge_under(None, write(&entity, 1, dot(office, 1), 2));
        entity.merge_under(None, write(&entity, kind, dot(office, 2), 3));
        assert!(clean_up(&mut entity, 3));
        assert!(!clean_up(&mut entity, 4), "nothing is left to do");
        let of_office = Origin::from(dot(office, 1).replica);
        assert!(!OrMapView::new(&entity).has_counts_of(|owner| owner == of_office));
        entity.merge(&in_shop);
        let number = OrMapView::new(&entity).get("", 50);
        assert_eq!(number.map(|number| number.sum), expected);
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
