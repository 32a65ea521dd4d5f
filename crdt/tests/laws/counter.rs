//! A counter counts each request once, and a reset removes only what it had seen.

use grapevine_crdt::raw::{
    Acceptance, CounterError, Deadline, Dot, Entity, FieldCell, MAX_DELETED_TALLIES, MAX_TALLIES,
    PnCounterView, Timestamp, VersionVector,
};
use proptest::prelude::*;

use crate::{
    cases,
    world::{COUNTER, World, counter_steps, dot},
};

proptest! {
    #![proptest_config(cases(192))]

    /// At every moment, on every replica but while it lacks a reset that another reset had had: the
    /// second does not raise again what the first had raised.
    #[test]
    fn the_value_is_what_was_counted_less_what_resets_had_had(steps in counter_steps()) {
        World::run(&steps, |world, replica| {
            if world.has_resets_of_resets(replica) {
                let value = PnCounterView::new(&replica.entities[COUNTER], 0).value();
                assert_eq!(value, world.count(replica));
            }
        });
    }

    #[test]
    fn replicas_that_have_everything_read_the_sum(steps in counter_steps()) {
        let mut world = World::run(&steps, |_, _| ());
        world.settle();
        for replica in &world.replicas {
            let value = PnCounterView::new(&replica.entities[COUNTER], 0).value();
            prop_assert_eq!(value, world.count(replica));
            let first = &world.replicas[0].entities[COUNTER];
            prop_assert!(replica.entities[COUNTER].digested().eq(first.digested()));
        }
    }

    #[test]
    fn whoever_resets_reads_zero_and_a_deleted_counter_leaves_only_external_counts(steps in counter_steps()) {
        for replica in World::run(&steps, |_, _| ()).replicas {
            let mut node = Node::new(255);
            node.entity = replica.entities[COUNTER].clone();
            let existed = node.counter().exists();
            node.reset();
            prop_assert_eq!((node.value(), node.counter().exists()), (0, existed));
            node.delete();
            prop_assert!(!node.counter().exists());
            let tallies = node.counter().tallies().count();
            node.collect(u64::MAX);
            prop_assert_eq!(node.counter().tallies().count(), tallies);
            prop_assert_eq!(node.entity == Entity::default(), tallies == 0);
        }
    }

    /// A replica corrects with some of the acceptances, and settles some of these. Then another
    /// does.
    #[test]
    fn a_request_never_counts_zero_times(rounds in prop::collection::vec((0..3_usize, any::<u16>(), 0..6_u64), 0..8)) {
        let mut nodes = [1, 2, 3].map(Node::new);
        let requests = [1, 10, 100, 1_000].map(|by| nodes.each_mut().map(|node| node.add(by)));
        for (index, known, settle_ms) in rounds {
            let peer = nodes[(index + 1) % 3].entity.clone();
            let counts = [0, 1, 2].map(|index| nodes[index].entity.delta(&VersionVector::default()));
            let slots = counts.concat().into_iter().filter(|change| change.cell.dot.seq.get() <= 4);
            let node = &mut nodes[index];
            node.entity.merge_under(None, slots);
            node.entity.merge(&peer);
            let mut bits = (0..16).map(|bit| known >> bit & 1 == 1);
            let known = requests.map(|all| all.into_iter().filter(|_| bits.next() == Some(true)).collect());
            node.write(|counter, dot, time| counter.correct(&known, Timestamp::from_unix_ms(settle_ms), dot, time));
            let digits = node.value().to_string();
            prop_assert!(digits.len() == 4 && digits.chars().all(|digit| "123".contains(digit)), "{}", digits);
        }
    }
}

/// A replica whose clock shows the number of its writes.
struct Node {
    id: u8,
    writes: u64,
    entity: Entity,
}

impl Node {
    fn new(id: u8) -> Self {
        Self {
            id,
            writes: 0,
            entity: Entity::default(),
        }
    }

    fn counter(&self) -> PnCounterView<'_> {
        PnCounterView::new(&self.entity, self.writes)
    }

    fn value(&self) -> i128 {
        self.counter().value()
    }

    fn stamp(&self) -> (Dot, Timestamp) {
        (
            dot(self.id, self.writes),
            Timestamp::from_unix_ms(self.writes),
        )
    }

    /// Returns true if anything was written.
    fn try_write(
        &mut self,
        cells: impl FnOnce(&PnCounterView<'_>, Dot, Timestamp) -> Result<Vec<FieldCell>, CounterError>,
    ) -> Result<bool, CounterError> {
        self.writes += 1;
        let (dot, time) = self.stamp();
        let cells = cells(&self.counter(), dot, time)?;
        Ok(self.entity.merge_under(None, cells))
    }

    fn write(
        &mut self,
        cells: impl FnOnce(&PnCounterView<'_>, Dot, Timestamp) -> Vec<FieldCell>,
    ) -> bool {
        self.try_write(|counter, dot, time| Ok(cells(counter, dot, time))) == Ok(true)
    }

    fn reset(&mut self) {
        self.try_write(|counter, dot, time| Ok(counter.reset(dot, time)))
            .expect("it cannot fail");
    }

    fn delete(&mut self) {
        self.try_write(|counter, dot, time| Ok(counter.delete(dot, time)))
            .expect("it cannot fail");
    }

    fn try_add(&mut self, by: i128) -> Result<bool, CounterError> {
        self.try_write(|counter, dot, time| counter.add(by, None, dot, time))
    }

    fn add(&mut self, by: i128) -> Acceptance {
        assert_eq!(self.try_add(by), Ok(true));
        let (dot, time) = self.stamp();
        Acceptance { time, dot, by }
    }

    fn tell(&mut self, writer: &str, count: u64) -> Result<bool, CounterError> {
        self.try_write(|counter, dot, time| counter.raise_tally(writer, count, dot, time))
    }

    fn correct(&mut self, requests: &[Vec<Acceptance>], settle_until: Timestamp) -> bool {
        self.write(|counter, dot, time| counter.correct(requests, settle_until, dot, time))
    }

    /// Cleans up and collects as if every member had everything.
    fn collect(&mut self, forgotten_ms: u64) {
        let all = (0..=255).map(|id| dot(id, u64::MAX));
        let all: VersionVector = all.map(|dot| (dot.replica, dot.seq)).collect();
        while self
            .write(|counter, dot, time| counter.clean_up(&all, &[].into(), forgotten_ms, dot, time))
        {
        }
        self.entity.collect(&all);
    }
}

#[test]
fn a_sum_that_would_leave_its_range_is_refused_and_one_that_merged_beyond_it_is_told_exactly() {
    let [mut here, mut there] = [1, 2].map(Node::new);
    let max = i128::from(u64::MAX);
    here.add(-max);
    assert_eq!(here.try_add(-1), Err(CounterError::OutOfRange));
    here.add(max);
    here.add(max);
    assert_eq!(here.try_add(1), Err(CounterError::OutOfRange));
    assert_eq!(here.tell("kiosk", 1), Err(CounterError::OutOfRange));
    there.add(max);
    here.entity.merge(&there.entity);
    assert_eq!(here.value(), 2 * max);
    assert_eq!(here.try_add(1), Err(CounterError::OutOfRange));
    here.add(-5);
    assert_eq!(here.value(), 2 * max - 5, "back is possible");
}

#[test]
fn the_state_of_repeated_requests_does_not_grow_and_ends_with_the_counts() {
    let [mut here, mut there] = [1, 2].map(Node::new);
    for round in 1..=50 {
        let requests: Vec<_> = (0..20).map(|_| vec![here.add(1), there.add(1)]).collect();
        here.entity.merge(&there.entity);
        assert!(here.correct(&requests, Timestamp::ZERO));
        assert!(
            !here.correct(&requests[5..], Timestamp::ZERO),
            "it knows less"
        );
        assert!(here.correct(&requests, there.stamp().1));
        assert_eq!(here.value(), 20 * round);
        there.writes = here.writes;
    }
    assert_eq!(
        format!("{:?}", here.entity).matches("Correction {").count(),
        1
    );
    here.reset();
    here.collect(0);
    assert_eq!((here.value(), here.entity.cells().count()), (0, 1));
}

#[test]
fn a_key_that_was_used_for_different_counts_stands_for_the_first() {
    let [mut here, mut there] = [1, 2].map(Node::new);
    let request = vec![there.add(-6), here.add(5)];
    here.entity.merge(&there.entity);
    here.correct(&[request], Timestamp::ZERO);
    assert_eq!(here.value(), 5);
}

#[test]
fn a_correction_expires_with_its_counts() {
    let [mut here, mut there] = [1, 2].map(Node::new);
    let request = vec![here.add(5), there.add(5)];
    here.entity.merge(&there.entity);
    here.correct(&[request], Timestamp::ZERO);
    here.write(|counter, dot, time| counter.expire(Deadline::At(10), dot, time));
    assert_eq!((here.value(), here.counter().expires_ms()), (5, Some(10)));
    here.writes = 10;
    assert_eq!((here.value(), here.counter().exists()), (0, false));
    here.add(1);
    assert_eq!((here.value(), here.counter().expires_ms()), (1, None));
}

#[test]
fn a_repeated_external_count_does_not_count_while_its_end_is_remembered() {
    for expires in [false, true] {
        let [mut here, mut there] = [1, 2].map(Node::new);
        assert_eq!(
            [here.tell("kiosk", 3), there.tell("kiosk", 3)],
            [Ok(true); 2]
        );
        if expires {
            here.write(|counter, dot, time| counter.expire(Deadline::At(0), dot, time));
        } else {
            here.delete();
        }
        here.collect(0);
        here.entity.merge(&there.entity);
        assert_eq!(here.tell("kiosk", 3), Ok(false));
        assert!(!here.counter().exists());
        assert_eq!((here.tell("kiosk", 4), here.value()), (Ok(true), 1));
        here.reset();
        here.collect(u64::MAX);
        assert_eq!(
            here.tell("kiosk", 4),
            Ok(false),
            "a reset is never forgotten"
        );
    }
}

#[test]
fn a_deleted_external_count_stays_until_the_deadline_of_its_counter_is_forgotten() {
    for (deadline, is_deleted) in [
        (Deadline::Never, true),
        (Deadline::At(50), true),
        (Deadline::At(50), false),
    ] {
        let mut node = Node::new(1);
        assert_eq!(node.tell("kiosk", 4_711), Ok(true));
        node.write(|counter, dot, time| counter.expire(deadline, dot, time));
        if is_deleted {
            node.delete();
        }
        node.writes = 100;
        node.collect(50);
        assert_eq!(node.tell("kiosk", 4_711), Ok(false), "{deadline:?}");
        node.collect(51);
        assert_eq!(node.entity.is_empty(), deadline != Deadline::Never);
    }
}

#[test]
fn a_counter_that_is_used_again_loses_its_earlier_deadline() {
    let mut node = Node::new(1);
    assert_eq!(node.tell("kiosk", 4_711), Ok(true));
    node.write(|counter, dot, time| counter.expire(Deadline::At(50), dot, time));
    node.delete();
    node.add(1);
    node.writes = 100;
    node.collect(u64::MAX);
    node.delete();
    node.collect(u64::MAX);
    assert_eq!((node.tell("kiosk", 4_712), node.value()), (Ok(true), 1));
}

#[test]
fn live_external_counts_have_a_limit_and_of_deleted_ones_the_oldest_go() {
    let mut node = Node::new(1);
    for round in 0..MAX_DELETED_TALLIES / MAX_TALLIES {
        for number in 1..MAX_TALLIES {
            let mut other = Node::new(2);
            assert_eq!(other.tell(&format!("{round} {number}"), 5), Ok(true));
            node.entity.merge(&other.entity);
        }
        assert_eq!(node.tell(&format!("last {round}"), 4), Ok(true));
        assert_eq!(node.tell(&format!("last {round}"), 5), Ok(true));
        let other = if round == 0 { "one more" } else { "last 0" };
        assert_eq!(node.tell(other, 6), Err(CounterError::TooManyTallies));
        node.delete();
    }
    assert_eq!((node.tell("last 0", 7), node.value()), (Ok(true), 2));
    node.delete();
    assert_eq!((node.tell("one more", 1), node.value()), (Ok(true), 1));
    let counter = node.counter();
    assert_eq!(counter.tallies().count(), MAX_DELETED_TALLIES);
    let oldest = counter
        .tallies()
        .filter(|tally| tally.writer.starts_with("0 "));
    assert_eq!(oldest.count(), MAX_TALLIES - 2);
}
