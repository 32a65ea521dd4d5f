//! The differences in usage that one commit makes.

use std::collections::BTreeMap;

use grapevine_model::{Collection, Usage, counts_for};

/// The difference that one change of an entity makes.
#[derive(Debug)]
pub(crate) struct UsageChange {
    pub(crate) collection: Collection,
    /// The key of the entity. An idempotency record has the prefix for which it counts.
    pub(crate) key: String,
    pub(crate) difference: Usage,
}

/// The changes of a write batch, in their order.
#[derive(Debug, Default)]
pub(crate) struct UsageChanges {
    pub(crate) list: Vec<UsageChange>,
    /// The number of changes before the savepoint. They cannot be undone any more.
    settled: usize,
    /// For each prefix: a number of settled changes, and their sum.
    sums: BTreeMap<String, (usize, Usage)>,
}

impl UsageChanges {
    pub(crate) const fn set_savepoint(&mut self) {
        self.settled = self.list.len();
    }

    /// Returns the difference under `prefix` since the savepoint.
    pub(crate) fn since_savepoint(&self, prefix: &str) -> Usage {
        sum(&self.list[self.settled..], prefix)
    }

    /// Returns the difference under `prefix` since the last commit.
    pub(crate) fn total(&mut self, prefix: &str) -> Usage {
        let unsettled = self.since_savepoint(prefix);
        let (count, usage) = self.sums.entry(prefix.to_owned()).or_default();
        *usage += sum(&self.list[*count..self.settled], prefix);
        *count = self.settled;
        *usage + unsettled
    }
}

fn sum(changes: &[UsageChange], prefix: &str) -> Usage {
    changes
        .iter()
        .filter(|change| counts_for(prefix, change.collection, &change.key))
        .fold(Usage::default(), |sum, change| sum + change.difference)
}
