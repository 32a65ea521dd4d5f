//! The expected values of counters: the sum of all increments, each request once, without what a
//! reset had seen. They follow from the requests of clients and from what each reset had seen, not
//! from slots or baselines.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Dot, FieldKey, Origin};
use grapevine_model::{Direction, EntityId};
use uuid::Uuid;

use crate::reference::writer_context::WriterContext;

/// The name of a request that counts once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Request {
    Key(u32),
    Offline(Uuid),
}

/// The effect of a write on a counter.
#[derive(Clone, Debug)]
pub(crate) enum Count {
    Up(u64),
    Down(u64),
    Once(Request, Direction, u64),
    Tally(u8, u64),
    Reset,
    Delete,
}

#[derive(Debug)]
struct CounterWrite {
    dot: Dot,
    count: Count,
    seen: WriterContext,
}

/// Every durable write to a counter.
#[derive(Debug, Default)]
pub(crate) struct Counts(BTreeMap<EntityId, Vec<CounterWrite>>);

/// The value that a counter must show.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CounterState {
    pub(crate) value: i128,
    pub(crate) visible: bool,
}

impl Counts {
    pub(crate) fn add(&mut self, id: &EntityId, dot: Dot, count: Count, seen: WriterContext) {
        let counted = self.0.entry(id.clone()).or_default();
        counted.push(CounterWrite { dot, count, seen });
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&EntityId, CounterState)> {
        self.0
            .iter()
            .map(|(id, counted)| (id, expected_state(counted)))
    }
}

fn expected_state(counted: &[CounterWrite]) -> CounterState {
    let mut state = CounterState {
        value: 0,
        visible: false,
    };
    let mut requests = BTreeSet::new();
    let mut writers = BTreeSet::new();
    for write in counted {
        match &write.count {
            Count::Up(by) => {
                let left = state.see(counted, write.dot);
                state.value += i128::from(*by) * i128::from(left);
            }
            Count::Down(by) => {
                let left = state.see(counted, write.dot);
                state.value -= i128::from(*by) * i128::from(left);
            }
            Count::Once(request, direction, by) => {
                state.see(counted, write.dot);
                let copies = counted
                    .iter()
                    .filter(|other| matches!(&other.count, Count::Once(of, ..) if of == request));
                let mut dots = copies.map(|copy| copy.dot);
                let is_left = dots.all(|dot| !is_reset(counted, dot));
                if requests.insert(request) && is_left {
                    state.value += match direction {
                        Direction::Increment => i128::from(*by),
                        Direction::Decrement => -i128::from(*by),
                    };
                }
            }
            Count::Tally(writer, _) => {
                if writers.insert(*writer) {
                    let left = tally(counted, *writer);
                    state.value += i128::from(left.unwrap_or(0));
                    state.visible |= left.is_some();
                }
            }
            Count::Reset => {
                state.visible |= !forgets(counted).any(|forget| forget.seen.knew(write.dot));
            }
            Count::Delete => {}
        }
    }
    state
}

impl CounterState {
    /// Takes a count of the write `dot`. Returns true if no reset had seen it.
    fn see(&mut self, counted: &[CounterWrite], dot: Dot) -> bool {
        let is_left = !is_reset(counted, dot);
        self.visible |= is_left;
        is_left
    }
}

fn is_reset(counted: &[CounterWrite], dot: Dot) -> bool {
    let slot = FieldKey::Attribute(format!("+{}", Origin::from(dot.replica)).into());
    forgets(counted).any(|write| write.seen.counted(&slot, dot))
}

fn forgets(counted: &[CounterWrite]) -> impl Iterator<Item = &CounterWrite> {
    counted
        .iter()
        .filter(|write| matches!(write.count, Count::Reset | Count::Delete))
}

/// The highest count that a writer reported, without what a reset had already seen of it.
fn tally(counted: &[CounterWrite], writer: u8) -> Option<u64> {
    let reported: Vec<(Dot, u64)> = counted
        .iter()
        .filter_map(|write| match write.count {
            Count::Tally(of, count) if of == writer => Some((write.dot, count)),
            Count::Tally(..)
            | Count::Up(_)
            | Count::Down(_)
            | Count::Once(..)
            | Count::Reset
            | Count::Delete => None,
        })
        .collect();
    let greatest = reported.iter().map(|(_, count)| *count).max().unwrap_or(0);
    let heard = reported
        .iter()
        .filter(|(dot, _)| forgets(counted).any(|by| by.seen.knew(*dot)));
    let forgotten = heard.map(|(_, count)| *count).max();
    (forgotten < Some(greatest)).then(|| greatest - forgotten.unwrap_or(0))
}

#[test]
fn a_reset_subtracts_what_it_had_seen_and_a_request_counts_once() {
    use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};

    let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq));
    let seen = |dots: &[Dot]| {
        let mut vector = VersionVector::default();
        for dot in dots {
            vector.advance(dot.replica, dot.seq);
        }
        WriterContext::covering(vector)
    };
    let write = |dot, count, dots: &[Dot]| CounterWrite {
        dot,
        count,
        seen: seen(dots),
    };
    let once = |dot| {
        write(
            dot,
            Count::Once(Request::Key(1), Direction::Increment, 50),
            &[],
        )
    };
    let mut counted = vec![
        write(dot(1, 1), Count::Up(5), &[]),
        write(dot(2, 1), Count::Down(2), &[]),
        once(dot(1, 2)),
        once(dot(2, 2)),
        write(dot(1, 3), Count::Tally(0, 7), &[]),
    ];
    let state = |value, visible| CounterState { value, visible };
    assert_eq!(expected_state(&counted), state(60, true));
    counted.push(write(dot(3, 1), Count::Delete, &[dot(1, 3)]));
    assert_eq!(expected_state(&counted), state(-2, true));
    counted.push(write(dot(3, 2), Count::Delete, &[dot(2, 2)]));
    assert_eq!(expected_state(&counted), state(0, false));
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn the_check_finds_a_retry_that_counts_again_and_a_reset_that_subtracts_too_much() {
    use crate::{random::assert_found_at_the_end, world::fault::Fault};

    assert_found_at_the_end(Fault::CountsRetries, "instead of CounterState");
    assert_found_at_the_end(Fault::ForgetsTooMuch, "instead of CounterState");
}
