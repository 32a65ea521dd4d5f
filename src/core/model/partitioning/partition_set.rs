//! A set of partitions.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{PARTITIONS, PartitionId};

const WORD_BITS: usize = 64;

/// A set of partitions, with one bit for each.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionSet([u64; PARTITIONS / WORD_BITS]);

impl PartitionSet {
    /// No partition.
    pub const EMPTY: Self = Self([0; 4]);
    /// All 256 partitions.
    pub const ALL: Self = Self([u64::MAX; 4]);
    /// The 253 partitions of user data, which a layout spreads over the members.
    pub const USER: Self = Self([u64::MAX, u64::MAX, u64::MAX, u64::MAX >> 3]);
    /// The three partitions of the system, which every node has.
    pub const SYSTEM: Self = Self([0, 0, 0, !(u64::MAX >> 3)]);

    /// Returns true if `partition` is in the set.
    #[must_use]
    pub const fn contains(self, partition: PartitionId) -> bool {
        self.0[partition.index() / WORD_BITS] >> (partition.index() % WORD_BITS) & 1 == 1
    }

    /// Adds a partition.
    pub const fn insert(&mut self, partition: PartitionId) {
        self.0[partition.index() / WORD_BITS] |= 1 << (partition.index() % WORD_BITS);
    }

    /// Removes a partition.
    pub const fn remove(&mut self, partition: PartitionId) {
        self.0[partition.index() / WORD_BITS] &= !(1 << (partition.index() % WORD_BITS));
    }

    /// Returns the partitions that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(core::array::from_fn(|word| self.0[word] | other.0[word]))
    }

    /// Returns the partitions that are in both sets.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self(core::array::from_fn(|word| self.0[word] & other.0[word]))
    }

    /// Returns the partitions that are not in `other`.
    #[must_use]
    pub fn difference(self, other: Self) -> Self {
        Self(core::array::from_fn(|word| self.0[word] & !other.0[word]))
    }

    /// Returns true if every partition of `other` is in this set.
    #[must_use]
    pub fn includes(self, other: Self) -> bool {
        other.difference(self).is_empty()
    }

    /// Returns the number of partitions, from 0 to 256.
    #[must_use]
    pub fn len(self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns true if the set has no partition.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self == Self::EMPTY
    }

    /// Returns the partitions in ascending order.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = PartitionId> {
        // Most sets are small, so only words with a partition are searched.
        let words = (0..=u8::MAX)
            .step_by(WORD_BITS)
            .zip(self.0)
            .filter(|(_, word)| *word != 0);
        let candidates = words
            .flat_map(|(first, _)| first..=first + 63)
            .map(PartitionId::new);
        candidates.filter(move |partition| self.contains(*partition))
    }
}

impl From<PartitionId> for PartitionSet {
    fn from(partition: PartitionId) -> Self {
        Self::from_iter([partition])
    }
}

impl FromIterator<PartitionId> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> Self {
        let mut set = Self::EMPTY;
        partitions
            .into_iter()
            .for_each(|partition| set.insert(partition));
        set
    }
}

impl fmt::Debug for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = self.iter().map(PartitionId::get);
        f.debug_set().entries(numbers).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_partitions_and_those_of_the_system_are_all() {
        assert_eq!(PartitionSet::USER, PartitionId::user_partitions().collect());
        let system: Vec<_> = PartitionSet::SYSTEM.iter().map(PartitionId::get).collect();
        assert_eq!(system, [253, 254, 255]);
        assert_eq!(
            PartitionSet::USER.union(PartitionSet::SYSTEM),
            PartitionSet::ALL
        );
    }
}
