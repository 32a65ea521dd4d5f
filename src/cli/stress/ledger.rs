//! Records which writes were acknowledged, and which have an unknown result.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use grapevine_client::ClientError;
use hdrhistogram::Histogram;

use super::kind::Kind;

/// The longest latency that the histogram can record, in microseconds. Longer ones are recorded as
/// this.
const MAX_LATENCY_US: u64 = 600_000_000;
const SIGNIFICANT_DIGITS: u8 = 3;

/// A key or contact that only one connection writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) kind: Kind,
    pub(super) connection: u32,
    pub(super) slot: u32,
}

/// The expected value of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ExpectedCount {
    pub(super) acknowledged: i128,
    /// Increments without a response. Each may or may not have been counted.
    pub(super) unknown: i128,
}

impl ExpectedCount {
    pub(super) fn allows(self, value: i128) -> bool {
        (self.acknowledged..=self.acknowledged + self.unknown).contains(&value)
    }
}

/// The expected value of a target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExpectedValue {
    /// The last acknowledged number.
    pub(super) acknowledged: Option<u64>,
    /// Numbers without a response. The target may hold one of them instead.
    pub(super) unknown: Vec<u64>,
}

impl ExpectedValue {
    pub(super) fn allows(&self, value: Option<u64>) -> bool {
        value == self.acknowledged || value.is_some_and(|value| self.unknown.contains(&value))
    }
}

/// The expected messages of a topic. Their numbers increase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExpectedMessages {
    pub(super) acknowledged: BTreeSet<u64>,
    /// Messages without a response. Each may be missing or present.
    pub(super) unknown: BTreeSet<u64>,
}

impl ExpectedMessages {
    /// Returns the error of a topic that lists `numbers` in this order, or `None` if it is right.
    pub(super) fn wrong(&self, numbers: &[u64]) -> Option<String> {
        if !numbers.is_sorted_by(|one, next| one < next) {
            return Some("lists a message twice, or lists messages in the wrong order".to_owned());
        }
        let stored: BTreeSet<u64> = numbers.iter().copied().collect();
        let missing = self.acknowledged.difference(&stored).count();
        let known =
            |number: &&u64| self.acknowledged.contains(*number) || self.unknown.contains(*number);
        let unexpected = stored.len() - stored.iter().filter(known).count();
        (missing + unexpected > 0).then(|| {
            format!("acknowledged messages that are missing: {missing}; messages that were never posted: {unexpected}")
        })
    }
}

/// The results of the writes of one connection, or of all connections.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) counters: BTreeMap<u32, ExpectedCount>,
    pub(super) values: BTreeMap<Target, ExpectedValue>,
    /// The expected messages by connection number.
    pub(super) posted: BTreeMap<u32, ExpectedMessages>,
    pub(super) acknowledged: u64,
    pub(super) unanswered: u64,
    pub(super) errors: BTreeMap<String, u64>,
    pub(super) latency_us: Histogram<u64>,
}

impl Default for Ledger {
    fn default() -> Self {
        let latency_us = Histogram::new_with_bounds(1, MAX_LATENCY_US, SIGNIFICANT_DIGITS);
        Self {
            counters: BTreeMap::new(),
            values: BTreeMap::new(),
            posted: BTreeMap::new(),
            acknowledged: 0,
            unanswered: 0,
            errors: BTreeMap::new(),
            latency_us: latency_us.expect("the bounds are in order"),
        }
    }
}

impl Ledger {
    /// Records the response to an increment.
    pub(super) fn counted(&mut self, number: u32, result: &Result<(), ClientError>) {
        let counted = self.counters.entry(number).or_default();
        match result {
            Ok(()) => counted.acknowledged += 1,
            Err(error) if error.may_have_happened() => counted.unknown += 1,
            Err(_) => {}
        }
    }

    /// Records the response to a write of the value `number`.
    pub(super) fn put(&mut self, target: Target, number: u64, result: &Result<(), ClientError>) {
        let expected = self.values.entry(target).or_default();
        match result {
            Ok(()) => expected.acknowledged = Some(number),
            Err(error) if error.may_have_happened() => expected.unknown.push(number),
            Err(_) => {}
        }
    }

    /// Records the response to the message `number`.
    pub(super) fn posted(
        &mut self,
        connection: u32,
        number: u64,
        result: &Result<(), ClientError>,
    ) {
        let posted = self.posted.entry(connection).or_default();
        match result {
            Ok(()) => posted.acknowledged.insert(number),
            Err(error) if error.may_have_happened() => posted.unknown.insert(number),
            Err(_) => false,
        };
    }

    /// Records the latency or the error of any write.
    pub(super) fn record_result(&mut self, result: &Result<(), ClientError>, after: Duration) {
        match result {
            Ok(()) => {
                self.acknowledged += 1;
                let us = u64::try_from(after.as_micros()).unwrap_or(u64::MAX);
                self.latency_us.saturating_record(us.max(1));
            }
            Err(error) => {
                self.unanswered += u64::from(error.may_have_happened());
                *self.errors.entry(kind(error)).or_default() += 1;
            }
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        for (counter, counted) in other.counters {
            let all = self.counters.entry(counter).or_default();
            all.acknowledged += counted.acknowledged;
            all.unknown += counted.unknown;
        }
        self.values.extend(other.values);
        self.posted.extend(other.posted);
        self.acknowledged += other.acknowledged;
        self.unanswered += other.unanswered;
        for (kind, count) in other.errors {
            *self.errors.entry(kind).or_default() += count;
        }
        self.latency_us += other.latency_us;
    }
}

/// Returns the name under which an error is counted.
fn kind(error: &ClientError) -> String {
    match error {
        ClientError::Problem(problem) if problem.title.is_empty() => problem.status.to_string(),
        ClientError::Problem(problem) => problem.title.clone(),
        ClientError::Unreachable { .. } => "not reached".to_owned(),
        ClientError::NoResponse { .. } => "not answered".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_doubled_and_shuffled_messages_are_reported() {
        let posted = ExpectedMessages {
            acknowledged: BTreeSet::from([1, 2, 4]),
            unknown: BTreeSet::from([3, 5]),
        };
        for right in [&[1, 2, 4][..], &[1, 2, 3, 4], &[1, 2, 3, 4, 5]] {
            assert_eq!(posted.wrong(right), None, "{right:?}");
        }
        for wrong in [&[1, 2][..], &[1, 2, 2, 4], &[2, 1, 4], &[1, 2, 4, 6], &[]] {
            assert!(posted.wrong(wrong).is_some(), "{wrong:?}");
        }
    }

    #[test]
    fn only_unanswered_writes_may_or_may_not_be_present() {
        let unanswered = || {
            Err(ClientError::NoResponse {
                node: String::new(),
                why: String::new(),
                write: true,
            })
        };
        let unreachable = || Err(ClientError::Unreachable { tried: Vec::new() });
        let mut ledger = Ledger::default();
        let target = Target {
            kind: Kind::Kv,
            connection: 0,
            slot: 0,
        };
        for result in [Ok(()), Ok(()), unreachable(), unanswered()] {
            ledger.counted(7, &result);
        }
        for (number, result) in [Ok(()), Ok(()), unreachable(), unanswered()]
            .iter()
            .enumerate()
        {
            ledger.put(target, number as u64, result);
        }
        let counted = ledger.counters[&7];
        let allowed: Vec<i128> = (0..=5).filter(|value| counted.allows(*value)).collect();
        assert_eq!(allowed, [2, 3]);
        let expected = &ledger.values[&target];
        let allowed: Vec<u64> = (0..=5)
            .filter(|value| expected.allows(Some(*value)))
            .collect();
        assert_eq!(allowed, [1, 3]);
        assert!(!expected.allows(None));
    }
}
