//! The grow-only counter.
//!
//! Each replica has a *slot*, and adds only to that one. The value is the sum of the slots. A merge
//! keeps the later copy of each slot, which is also the greater one:
//!
//! | | slot of Ann | slot of Bob | value |
//! |---|--:|--:|--:|
//! | Ann's copy | 5 | 1 | 6 |
//! | Bob's copy | 2 | 3 | 5 |
//! | merged | 5 | 3 | 8 |
//!
//! A maximum is the same in any order, and however often a copy arrives. So all copies end with the
//! same value, and no increment counts twice.
//!
//! Source: Shapiro, Preguiça, Baquero, Zawirski, "A comprehensive study of Convergent and
//! Commutative Replicated Data Types" (INRIA RR-7506, 2011), section 3.1.2. We add resets, so that
//! a map can remove a counter. A reset remembers how much of each slot it has cancelled.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Crdt, DocumentWriter, Version,
    primitives::{Count, Dot, ReplicaId},
    tombstones::{Tombstone, Tombstones},
};

/// A counter that only rises. Each replica counts in its own slot, and the value is their sum.
///
/// It begins at 0 again only by [`Crdt::clear`], as when a map removes its key.
///
/// ```
/// use grapevine_crdt::{Document, GCounter, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<GCounter>::new();
/// let mut there = here.clone();
/// here.edit(&mut ann, |visits, writer| visits.increment(writer, 5));
/// there.edit(&mut bob, |visits, writer| visits.increment(writer, 2));
/// here.merge(&there);
/// assert_eq!(here.value(), 7);
/// ```
#[derive(Default)]
pub struct GCounter {
    /// The slots. One whose counts are all cancelled is removed.
    counts: BTreeMap<ReplicaId, Count>,
    resets: Tombstones<Count>,
}

impl GCounter {
    /// Adds `by`.
    pub fn increment(&mut self, writer: &mut DocumentWriter<'_>, by: u64) {
        self.add(writer, by.into());
    }

    /// Returns the sum of all counts.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.sum().try_into().unwrap_or(0)
    }

    /// Adds `by` to the slot of the writer. Only a [`PnCounter`](crate::PnCounter) passes a
    /// negative amount.
    pub(crate) fn add(&mut self, writer: &mut DocumentWriter<'_>, by: i128) {
        let Dot { replica, seq } = writer.next_dot();
        let count = self.counts.entry(replica).or_insert(Count::start(seq));
        *count = count.plus(by, seq);
    }

    pub(crate) fn sum(&self) -> i128 {
        self.counts
            .iter()
            .map(|(replica, count)| count.sum_after(self.baseline(*replica, *count)))
            .fold(0, i128::saturating_add)
    }

    /// Returns the part of a replica's `count` that resets have cancelled. If it has added 5, then
    /// was reset, and has added 2, the count is 7 and the baseline is 5.
    fn baseline(&self, replica: ReplicaId, count: Count) -> Count {
        let baselines = self.resets.for_replica(replica).map(|reset| reset.baseline);
        baselines.fold(Count::start(count.epoch), Count::max)
    }

    /// Adds the resets of another copy, and removes the slots that they cancel completely. Returns
    /// true if any reset was new.
    fn merge_resets(&mut self, resets: Tombstones<Count>) -> bool {
        let has_changed = self.resets.merge(resets);
        if has_changed {
            self.counts
                .retain(|replica, count| !self.resets.cancels(Dot::new(*replica, count.last)));
        }
        has_changed
    }

    /// Returns true if the sum depends on this reset, because it gives the baseline of a slot.
    fn needs(&self, reset: &Tombstone<Count>) -> bool {
        let replica = reset.target.replica;
        let count = self.counts.get(&replica);
        count.is_some_and(|count| self.baseline(replica, *count) == reset.baseline)
    }
}

impl Crdt for GCounter {
    /// Keeps the later copy of each slot.
    fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = self.merge_resets(other.resets);
        for (replica, theirs) in other.counts {
            // Only `replica` adds to this slot, so the later copy contains the earlier one. Adding
            // the two would count those increments twice.
            let is_later = self.counts.get(&replica).is_none_or(|ours| theirs > *ours);
            // A copy that has not heard of a reset must not bring the slot back.
            let is_cancelled = self.resets.cancels(Dot::new(replica, theirs.last));
            if is_later && !is_cancelled {
                self.counts.insert(replica, theirs);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns the slots whose last increment `since` lacks.
    fn delta(&self, since: &Version) -> Self {
        let counts = self
            .counts
            .iter()
            .map(|(replica, count)| (*replica, *count))
            .filter(|(replica, count)| !since.contains(Dot::new(*replica, count.last)));
        Self {
            counts: counts.collect(),
            resets: self.resets.delta(since),
        }
    }

    fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
        for (replica, count) in std::mem::take(&mut self.counts) {
            self.resets.insert(Tombstone {
                target: Dot::new(replica, count.last),
                cancelled_by: writer.next_dot(),
                baseline: count,
            });
        }
    }

    fn is_cleared(&self) -> bool {
        self.counts.is_empty()
    }

    fn compact(&mut self, stable: &Version) {
        self.resets = self
            .resets
            .filter(|reset| !reset.is_in(stable) || self.needs(reset));
    }

    fn dots(&self) -> impl Iterator<Item = Dot> {
        let counts = self
            .counts
            .iter()
            .map(|(replica, count)| Dot::new(*replica, count.last));
        counts.chain(self.resets.dots())
    }
}

impl fmt::Debug for GCounter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(formatter)
    }
}

impl PartialEq for GCounter {
    fn eq(&self, other: &Self) -> bool {
        self.sum() == other.sum()
    }
}

impl Eq for GCounter {}

impl Serialize for GCounter {
    /// Writes the slots as a list, because the keys of a JSON object must be strings.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (Vec::from_iter(&self.counts), &self.resets).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for GCounter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (counts, resets): (Vec<_>, _) = Deserialize::deserialize(deserializer)?;
        Ok(Self {
            counts: BTreeMap::from_iter(counts),
            resets,
        })
    }
}
