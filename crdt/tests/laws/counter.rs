//! A counter counts each request once, and a reset removes only what it had seen.

use grapevine_crdt::{
    CounterError, Direction, Dot, Entity, FieldCell, FieldKey, KeyedCount, LwwMap,
    MAX_DELETED_TALLIES, MAX_REQUESTS, MAX_TALLIES, PnCounter, RequestKey, Seq, Timestamp, Value,
    VersionVector,
};
use proptest::prelude::*;

use crate::{
    cases,
    world::{COUNTER, UserAction, World, counter_steps, dot, request},
};

proptest! {
    #![proptest_config(cases(192))]

    /// At every moment, on every replica but while it lacks a reset that another reset had had: the
    /// second does not raise again what the first had raised.
    #[test]
    fn the_value_is_what_was_counted_less_what_resets_had_had(steps in counter_steps()) {
        World::run(&steps, |world, replica| {
            if world.has_resets_of_resets(replica) {
                let value = PnCounter::new(&replica.entities[COUNTER]).value();
                assert_eq!(value, world.count(replica));
            }
        });
    }

    #[test]
    fn replicas_that_have_everything_read_the_sum(steps in counter_steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for replica in &world.replicas {
            let value = PnCounter::new(&replica.entities[COUNTER]).value();
            prop_assert_eq!(value, world.count(replica));
            // Without a reset nothing is forgotten.
            let plain = world.writes.values().all(|write| {
                !write.is_reset() && !matches!(write.deed, UserAction::CountOnce(..) | UserAction::Tell(..))
            });
            if plain {
                let counted: i128 = world.writes.values().map(|write| write.deed.counts_each()).sum();
                prop_assert_eq!(value, counted);
            }
        }
    }

    #[test]
    fn whoever_resets_reads_zero(steps in counter_steps()) {
        let world = World::run(&steps, |_, _| ());
        for replica in &world.replicas {
            let mut entity = replica.entities[COUNTER].clone();
            let cells = PnCounter::new(&entity).reset(dot(255, 1_000));
            take(&mut entity, cells);
            prop_assert_eq!(PnCounter::new(&entity).value(), 0);
            prop_assert!(PnCounter::new(&entity).reset(dot(255, 1_001)).is_empty());
        }
    }
}

fn take(entity: &mut Entity, cells: Vec<FieldCell>) {
    for cell in cells {
        entity.merge_cell(cell);
    }
}

fn add(entity: &mut Entity, by: u64, dot: Dot) {
    let cell = PnCounter::new(entity).increment(by, dot);
    entity.merge_cell(cell.expect("small counts"));
}

fn sub(entity: &mut Entity, by: u64, dot: Dot) {
    let cell = PnCounter::new(entity).decrement(by, dot);
    entity.merge_cell(cell.expect("small counts"));
}

#[test]
fn an_increment_unseen_by_a_reset_survives_it() {
    let mut here = Entity::default();
    add(&mut here, 5, dot(1, 1));
    let mut there = here.clone();
    add(&mut here, 2, dot(1, 2));
    let cells = PnCounter::new(&there).reset(dot(2, 1));
    take(&mut there, cells);
    assert_eq!(PnCounter::new(&there).value(), 0);
    here.merge(&there);
    assert_eq!(PnCounter::new(&here).value(), 2);
}

#[test]
fn two_resets_that_saw_different_counts_do_not_forget_twice() {
    let mut here = Entity::default();
    add(&mut here, 5, dot(1, 1));
    let mut there = here.clone();
    add(&mut here, 2, dot(1, 2));
    let cells = PnCounter::new(&there).reset(dot(2, 1));
    take(&mut there, cells);
    let cells = PnCounter::new(&here).reset(dot(1, 3));
    take(&mut here, cells);
    add(&mut here, 3, dot(1, 4));
    here.merge(&there);
    assert_eq!(PnCounter::new(&here).value(), 3);
}

#[test]
fn a_baseline_that_comes_before_its_slot_does_not_count_the_other_way() {
    let mut here = Entity::default();
    add(&mut here, 5, dot(1, 1));
    sub(&mut here, 7, dot(1, 2));
    let (mut none, mut some) = (Entity::default(), here.clone());
    add(&mut here, 1, dot(1, 3));
    sub(&mut here, 1, dot(1, 4));
    let reset = PnCounter::new(&here).reset(dot(2, 1));
    for early in [&mut none, &mut some] {
        take(early, reset.clone());
        assert_eq!(PnCounter::new(early).value(), 0);
        early.merge(&here);
        assert_eq!(PnCounter::new(early).value(), 0);
    }
}

#[test]
fn a_discarded_counter_is_hidden_until_somebody_counts_unseen() {
    let mut here = Entity::default();
    add(&mut here, 5, dot(1, 1));
    let mut there = here.clone();
    add(&mut there, 1, dot(1, 2));
    let cells = [
        PnCounter::new(&here).reset(dot(2, 1)),
        LwwMap::new(&here).remove(dot(2, 1)),
    ];
    take(&mut here, cells.concat());
    assert!(!here.is_visible());
    here.merge(&there);
    assert!(here.is_visible());
    assert_eq!(PnCounter::new(&here).value(), 1);
}

#[test]
fn a_slot_that_is_full_refuses_more_and_nothing_wraps() {
    let mut entity = Entity::default();
    add(&mut entity, u64::MAX, dot(1, 1));
    let before = entity.clone();
    let refused = PnCounter::new(&entity).increment(1, dot(1, 2));
    assert_eq!(refused, Err(CounterError::Overflow));
    assert_eq!(entity, before);
    let mut taken = PnCounter::new(&entity).decrement(u64::MAX, dot(1, 2));
    entity.merge_cell(taken.expect("an empty slot has room"));
    taken = PnCounter::new(&entity).decrement(1, dot(1, 3));
    assert_eq!(taken, Err(CounterError::Overflow));
    assert_eq!(PnCounter::new(&entity).value(), 0);
}

#[test]
fn a_sum_that_would_leave_its_range_is_refused_and_one_that_merged_beyond_it_is_told_exactly() {
    let mut here = Entity::default();
    add(&mut here, u64::MAX, dot(1, 1));
    let counter = PnCounter::new(&here);
    let refused = [
        counter.increment(1, dot(2, 1)).err(),
        counted_once(&here, 1, UP, 1, dot(2, 1)).err(),
        counter.raise_tally("kiosk", 1, dot(2, 1)).err(),
    ];
    assert_eq!(refused, [Some(CounterError::OutOfRange); 3]);
    let mut there = Entity::default();
    add(&mut there, u64::MAX, dot(2, 1));
    here.merge(&there);
    let max = i128::from(u64::MAX);
    assert_eq!(PnCounter::new(&here).value(), 2 * max);
    let refused = PnCounter::new(&here).increment(1, dot(3, 1));
    assert_eq!(refused, Err(CounterError::OutOfRange));
    sub(&mut here, 5, dot(3, 1));
    assert_eq!(
        PnCounter::new(&here).value(),
        2 * max - 5,
        "back is possible"
    );
    let mut low = Entity::default();
    sub(&mut low, u64::MAX, dot(1, 1));
    let refused = counted_once(&low, 1, Direction::Decrement, 1, dot(2, 1));
    assert_eq!(refused, Err(CounterError::OutOfRange));
}

const UP: Direction = Direction::Increment;

/// Returns the cells of a request that is never forgotten.
fn counted_once(
    entity: &Entity,
    key: u8,
    direction: Direction,
    by: u64,
    dot: Dot,
) -> Result<Vec<FieldCell>, CounterError> {
    let count = KeyedCount {
        direction,
        by,
        until: Timestamp::MAX,
    };
    PnCounter::new(entity).count_once(request(key), count, dot, Timestamp::ZERO)
}

fn once(entity: &mut Entity, key: u8, by: u64, dot: Dot) -> bool {
    let cells = counted_once(entity, key, UP, by, dot);
    let cells = cells.expect("the key is free or used for the same");
    let new = !cells.is_empty();
    take(entity, cells);
    new
}

fn tell(entity: &mut Entity, writer: &str, count: u64, dot: Dot) -> bool {
    let cell = PnCounter::new(entity).raise_tally(writer, count, dot);
    let cell = cell.expect("few writers");
    let new = cell.is_some();
    take(entity, cell.into_iter().collect());
    new
}

#[test]
fn one_request_through_two_replicas_that_are_cut_off_counts_once() {
    let (mut here, mut there) = (Entity::default(), Entity::default());
    assert!(once(&mut here, 1, 5, dot(1, 1)));
    assert!(!once(&mut here, 1, 5, dot(1, 2)));
    assert!(once(&mut there, 1, 5, dot(2, 1)));
    assert!(once(&mut there, 2, 7, dot(2, 2)));
    let ours = here.clone();
    here.merge(&there);
    there.merge(&ours);
    assert_eq!(here, there);
    assert_eq!(PnCounter::new(&here).value(), 12);
}

#[test]
fn a_key_used_for_another_count_is_refused_and_merges_to_the_greatest() {
    let mut here = Entity::default();
    once(&mut here, 1, 5, dot(1, 1));
    let other = counted_once(&here, 1, UP, 6, dot(1, 2));
    assert_eq!(other, Err(CounterError::KeyReused));
    let other = counted_once(&here, 1, Direction::Decrement, 5, dot(1, 2));
    assert_eq!(other, Err(CounterError::KeyReused));
    let mut there = Entity::default();
    once(&mut there, 1, 6, dot(2, 1));
    here.merge(&there);
    assert_eq!(PnCounter::new(&here).value(), 6);
}

#[test]
fn a_retry_after_a_deletion_that_knew_of_it_counts_nothing() {
    let mut here = Entity::default();
    once(&mut here, 1, 5, dot(1, 1));
    tell(&mut here, "kiosk", 3, dot(1, 2));
    let cells = [
        PnCounter::new(&here).reset(dot(3, 1)),
        LwwMap::new(&here).remove(dot(3, 1)),
    ];
    take(&mut here, cells.concat());
    assert!(!once(&mut here, 1, 5, dot(3, 2)));
    assert!(!here.is_visible());
    // Retries through replicas that were cut off from all that, under dots above and below.
    for replica in [0, 2] {
        let mut there = Entity::default();
        tell(&mut there, "kiosk", 3, dot(replica, 1));
        here.merge(&there);
        assert!(!here.is_visible(), "an external count brings nothing back");
    }
    for replica in [0, 2] {
        let mut there = Entity::default();
        once(&mut there, 1, 5, dot(replica, 2));
        here.merge(&there);
        assert_eq!(PnCounter::new(&here).value(), 0);
        assert!(here.is_visible(), "somebody counted again");
    }
    tell(&mut here, "kiosk", 4, dot(1, 3));
    assert_eq!(PnCounter::new(&here).value(), 1, "only what is new");
}

/// A request that can be repeated until the time 10.
fn brief(by: u64) -> KeyedCount {
    KeyedCount {
        direction: UP,
        by,
        until: Timestamp::from_unix_ms(10),
    }
}

#[test]
fn a_forgotten_request_is_refused_and_what_it_counted_stays() {
    let mut here = Entity::default();
    let (early, late) = (Timestamp::from_unix_ms(9), Timestamp::from_unix_ms(10));
    let counted = PnCounter::new(&here).count_once(request(1), brief(5), dot(1, 1), early);
    take(&mut here, counted.expect("an empty counter"));
    once(&mut here, 2, 7, dot(1, 2));
    assert_eq!(
        PnCounter::new(&here).forget_requests(dot(1, 3), early),
        None
    );
    let forgets = PnCounter::new(&here).forget_requests(dot(1, 3), late);
    take(&mut here, forgets.into_iter().collect());
    assert!(here.has_forgotten_requests());
    // While its record is there, a request is recognized.
    let again =
        |entity: &Entity| PnCounter::new(entity).count_once(request(1), brief(5), dot(1, 4), late);
    assert_eq!(again(&here), Ok(Vec::new()));
    let all_but = |seq| [(dot(1, 1).replica, Seq::new(seq))].into_iter().collect();
    assert!(
        here.collect_requests(&all_but(2)).is_empty(),
        "somebody may still accept it"
    );
    let digested = here.digested().count();
    let gone = here.collect_requests(&all_but(3));
    let gone: Vec<Dot> = gone.into_iter().map(|cell| cell.cell.dot).collect();
    assert_eq!(gone, [dot(1, 1)]);
    assert_eq!(here.digested().count(), digested);
    assert!(!here.has_forgotten_requests());
    assert_eq!(PnCounter::new(&here).value(), 12);
    assert_eq!(again(&here), Err(CounterError::ForgottenRequest));
    assert!(
        !once(&mut here, 2, 7, dot(1, 4)),
        "this one can always be repeated"
    );
    let cells = PnCounter::new(&here).reset(dot(2, 1));
    take(&mut here, cells);
    assert_eq!(PnCounter::new(&here).value(), 0);
}

#[test]
fn the_records_of_a_request_that_two_replicas_counted_stay_until_the_counter_is_removed() {
    let (mut here, mut there) = (Entity::default(), Entity::default());
    let late = Timestamp::from_unix_ms(10);
    for (entity, replica) in [(&mut here, 1), (&mut there, 2)] {
        let counted = PnCounter::new(entity);
        let counted = counted.count_once(request(1), brief(5), dot(replica, 1), Timestamp::ZERO);
        take(entity, counted.expect("an empty counter"));
    }
    here.merge(&there);
    let forgets = PnCounter::new(&here).forget_requests(dot(1, 2), late);
    take(&mut here, forgets.into_iter().collect());
    let all = [1, 2, 3].map(|replica| (dot(replica, 1).replica, Seq::new(9)));
    let all: VersionVector = all.into_iter().collect();
    assert!(here.collect_requests(&all).is_empty());
    assert_eq!(PnCounter::new(&here).value(), 5);
    let cells = [
        PnCounter::new(&here).reset(dot(3, 1)),
        LwwMap::new(&here).remove(dot(3, 1)),
    ];
    take(&mut here, cells.concat());
    assert_eq!(here.collect_requests(&all).len(), 2);
    add(&mut here, 3, dot(1, 3));
    assert_eq!(PnCounter::new(&here).value(), 3);
}

#[test]
fn a_keyed_count_or_a_tally_unseen_by_a_reset_survives_it() {
    let mut here = Entity::default();
    once(&mut here, 1, 5, dot(1, 1));
    tell(&mut here, "kiosk", 10, dot(1, 2));
    let mut there = here.clone();
    once(&mut here, 2, 7, dot(1, 3));
    tell(&mut here, "kiosk", 12, dot(1, 4));
    let cells = PnCounter::new(&there).reset(dot(2, 1));
    take(&mut there, cells);
    assert_eq!(PnCounter::new(&there).value(), 0);
    here.merge(&there);
    assert_eq!(PnCounter::new(&here).value(), 9);
}

#[test]
fn a_tally_only_rises_and_is_the_same_through_any_replica() {
    let (mut here, mut there) = (Entity::default(), Entity::default());
    assert!(tell(&mut here, "kiosk", 5, dot(1, 1)));
    assert!(!tell(&mut here, "kiosk", 5, dot(1, 2)));
    assert!(!tell(&mut here, "kiosk", 4, dot(1, 2)));
    assert!(tell(&mut there, "kiosk", 9, dot(2, 1)));
    assert!(tell(&mut there, "phone", 1, dot(2, 2)));
    here.merge(&there);
    assert_eq!(PnCounter::new(&here).value(), 10);
    let tallies: Vec<(&str, u64)> = PnCounter::new(&here)
        .tallies()
        .map(|tally| (tally.writer, tally.counted()))
        .collect();
    assert_eq!(tallies, [("kiosk", 9), ("phone", 1)]);
}

#[test]
fn a_writer_that_used_its_share_of_keys_is_refused_until_they_are_old() {
    let mut entity = Entity::default();
    let key = |number: usize, writer: u8| {
        let mut bytes = [0; 14];
        bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
        RequestKey::new(bytes, [writer; 2])
    };
    let share = MAX_REQUESTS / 2;
    let now = Timestamp::from_unix_ms(9);
    let mut seq = 0;
    for number in 0..share {
        seq += 1;
        let cells = PnCounter::new(&entity).count_once(key(number, 1), brief(1), dot(1, seq), now);
        take(&mut entity, cells.expect("there is room"));
    }
    let next = dot(1, seq + 1);
    let refused = PnCounter::new(&entity).count_once(key(share, 1), brief(1), next, now);
    assert_eq!(refused, Err(CounterError::TooManyRequests));
    let of_another = PnCounter::new(&entity).count_once(key(share, 2), brief(1), next, now);
    assert_eq!(
        of_another.map(|cells| cells.len()),
        Ok(2),
        "another writer has places"
    );
    for writer in [1, 2] {
        let known = PnCounter::new(&entity).count_once(key(7, writer), brief(1), next, now);
        assert_eq!(known, Ok(Vec::new()), "whoever retries it");
    }
    // A removal of the counter frees all slots.
    let mut removed = entity.clone();
    let cells = [
        PnCounter::new(&removed).reset(next),
        LwwMap::new(&removed).remove(next),
    ];
    take(&mut removed, cells.concat());
    let after = dot(1, seq + 2);
    let counted = PnCounter::new(&removed).count_once(key(share, 1), brief(1), after, now);
    assert_eq!(counted.map(|cells| cells.len()), Ok(2));
    // Later, the same writer has slots again, and its write forgets the old requests.
    let later = Timestamp::from_unix_ms(10);
    let new = KeyedCount {
        until: Timestamp::from_unix_ms(11),
        ..brief(1)
    };
    let cells = PnCounter::new(&entity).count_once(key(share, 1), new, next, later);
    let cells = cells.expect("the old requests do not count");
    assert_eq!(cells.len(), 3);
    take(&mut entity, cells);
    let stable = [(next.replica, next.seq)].into_iter().collect();
    assert_eq!(entity.collect_requests(&stable).len(), share);
    let all = i128::try_from(share + 1).expect("few");
    assert_eq!(PnCounter::new(&entity).value(), all);
}

#[test]
fn a_counter_takes_a_bounded_number_of_external_writers() {
    let mut entity = Entity::default();
    let mut seq = 0;
    for number in 0..MAX_TALLIES {
        seq += 1;
        let writer = format!("kiosk {number}");
        assert!(tell(&mut entity, &writer, 1, dot(1, seq)));
    }
    let next = dot(1, seq + 1);
    let refused = PnCounter::new(&entity).raise_tally("one more", 1, next);
    assert_eq!(refused, Err(CounterError::TooManyTallies));
    assert!(tell(&mut entity, "kiosk 7", 2, next));
}

#[test]
fn deleted_external_counts_have_a_limit_of_their_own_and_keep_their_baselines() {
    let (mut entity, mut seq) = (Entity::default(), 0);
    let mut next = || {
        seq += 1;
        dot(1, seq)
    };
    let raise = |entity: &Entity, writer: &str, count, dot| {
        PnCounter::new(entity).raise_tally(writer, count, dot)
    };
    for round in 0..MAX_DELETED_TALLIES / MAX_TALLIES {
        assert!(tell(&mut entity, &format!("first {round}"), 5, next()));
        for number in 1..MAX_TALLIES {
            let cell = raise(&Entity::default(), &format!("{round} {number}"), 5, next());
            entity.merge_cell(cell.expect("an empty counter").expect("a new count"));
        }
        if round > 0 {
            let returning = raise(&entity, "first 0", 6, next());
            assert_eq!(returning, Err(CounterError::TooManyTallies));
        }
        let deletion = next();
        let mut cells = PnCounter::new(&entity).reset(deletion);
        cells.extend(grapevine_crdt::LwwMap::new(&entity).remove(deletion));
        take(&mut entity, cells);
    }
    let refused = raise(&entity, "one more", 1, next());
    assert_eq!(refused, Err(CounterError::TooManyDeletedTallies));
    assert_eq!(raise(&entity, "first 0", 5, next()), Ok(None));
    assert!(tell(&mut entity, "first 0", 7, next()));
    assert_eq!(PnCounter::new(&entity).value(), 2);
}

#[test]
fn a_counter_that_is_not_visible_takes_new_external_writers() {
    let mut entity = Entity::default();
    assert!(tell(&mut entity, "deleted", 1, dot(1, 1)));
    let cells = grapevine_crdt::LwwMap::new(&entity).remove(dot(1, 2));
    take(&mut entity, cells);
    for (number, seq) in (0..MAX_TALLIES).zip(3..) {
        assert!(tell(
            &mut entity,
            &format!("kiosk {number}"),
            1,
            dot(1, seq)
        ));
    }
    // After a deletion, a reset hides the counter again, so nobody can delete these counts.
    let cells = PnCounter::new(&entity).reset(dot(2, 1));
    take(&mut entity, cells);
    assert!(!entity.is_visible());
    assert!(tell(&mut entity, "one more", 1, dot(2, 2)));
}

#[test]
fn a_counter_nobody_has_touched_reads_zero() {
    assert_eq!(PnCounter::new(&Entity::default()).value(), 0);
    assert!(
        PnCounter::new(&Entity::default())
            .reset(dot(1, 1))
            .is_empty()
    );
}

#[test]
fn an_increment_is_the_whole_slot_so_far() {
    let mut entity = Entity::default();
    add(&mut entity, 5, dot(1, 1));
    let cell = PnCounter::new(&entity).increment(2, dot(1, 2));
    let cell = cell.expect("small counts");
    assert_eq!(cell.field, FieldKey::Increments(dot(1, 1).replica));
    assert_eq!(
        (cell.cell.rank.get(), &cell.cell.value),
        (7, &Value::Counted)
    );
}

#[test]
fn old_keys_and_lasting_keys_leave_places_for_new_ones() {
    let at = Timestamp::from_unix_ms;
    let mut entity = Entity::default();
    let mut seq: u64 = 0;
    let mut counts = |writer: u8, until: Timestamp, now: Timestamp| {
        seq += 1;
        let mut name = [0; 14];
        name[..8].copy_from_slice(&seq.to_be_bytes());
        let (key, count) = (
            RequestKey::new(name, [writer; 2]),
            KeyedCount { until, ..brief(1) },
        );
        let cells = PnCounter::new(&entity).count_once(key, count, dot(1, seq), now);
        cells.map(|cells| take(&mut entity, cells)).is_ok()
    };
    // Each key is old as soon as the next one comes.
    let refused_ms = (1..10_000).find(|ms| !counts(1, at(*ms + 1), at(*ms)));
    let now = at(refused_ms.expect("the records are bounded"));
    assert!(counts(2, at(600_000), now), "another writer has places");
    assert!((0..MAX_REQUESTS).any(|_| !counts(2, Timestamp::MAX, now)));
    assert!(counts(2, at(600_000), now), "a key for ten minutes");
}
