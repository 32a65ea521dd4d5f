//! The state of a counter: one slot for each replica that has counted, and the resets.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Crdt, DocumentWriter, Version,
    primitives::{Count, Dot, ReplicaId},
    tombstones::{Tombstone, Tombstones},
};

#[derive(Default)]
pub(crate) struct Slots {
    /// A slot whose counts are all cancelled is removed.
    counts: BTreeMap<ReplicaId, Count>,
    resets: Tombstones<Count>,
}

impl Slots {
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

    /// Returns true if the sum depends on this reset, because it gives the baseline of a slot.
    fn needs(&self, reset: &Tombstone<Count>) -> bool {
        let replica = reset.target.replica;
        let count = self.counts.get(&replica);
        count.is_some_and(|count| self.baseline(replica, *count) == reset.baseline)
    }
}

impl Crdt for Slots {
    fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = self.resets.merge(other.resets);
        let is_live = |replica, count: Count| !self.resets.cancels(Dot::new(replica, count.last));
        if has_changed {
            self.counts
                .retain(|replica, count| is_live(*replica, *count));
        }
        for (replica, count) in other.counts {
            if is_live(replica, count) && Some(&count) > self.counts.get(&replica) {
                self.counts.insert(replica, count);
                has_changed = true;
            }
        }
        has_changed
    }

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

impl PartialEq for Slots {
    fn eq(&self, other: &Self) -> bool {
        self.sum() == other.sum()
    }
}

impl Eq for Slots {}

impl Serialize for Slots {
    /// Writes the slots as a list, because the keys of a JSON object must be strings.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (Vec::from_iter(&self.counts), &self.resets).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Slots {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (counts, resets): (Vec<_>, _) = Deserialize::deserialize(deserializer)?;
        Ok(Self {
            counts: BTreeMap::from_iter(counts),
            resets,
        })
    }
}
