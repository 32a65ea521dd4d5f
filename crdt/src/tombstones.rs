//! The record of the writes to one register or counter that were cancelled.
//!
//! Each tombstone has the dot of the change that made it. So a delta has only the new tombstones,
//! however many replicas have written before.

use serde::{Deserialize, Deserializer, Serialize};

use crate::{
    Version,
    primitives::{Dot, ReplicaId},
};

/// Cancels a write, and the earlier writes of its replica to the same register or counter.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Tombstone<B> {
    pub(crate) target: Dot,
    pub(crate) cancelled_by: Dot,
    /// A counter stores here how much was cancelled.
    pub(crate) baseline: B,
}

impl<B> Tombstone<B> {
    /// Returns true if a copy with this version has both the write and this tombstone.
    pub(crate) fn is_in(&self, version: &Version) -> bool {
        version.contains(self.target) && version.contains(self.cancelled_by)
    }

    fn replicas(&self) -> (ReplicaId, ReplicaId) {
        (self.target.replica, self.cancelled_by.replica)
    }
}

/// The latest tombstone for each pair of a writing and a cancelling replica, sorted by that pair.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Tombstones<B = ()>(Vec<Tombstone<B>>);

impl<B: Copy> Tombstones<B> {
    /// Returns true if the tombstone was new.
    pub(crate) fn insert(&mut self, tombstone: Tombstone<B>) -> bool {
        match self
            .0
            .binary_search_by_key(&tombstone.replicas(), Tombstone::replicas)
        {
            Ok(index) if self.0[index].cancelled_by >= tombstone.cancelled_by => return false,
            Ok(index) => self.0[index] = tombstone,
            Err(index) => self.0.insert(index, tombstone),
        }
        true
    }

    /// Returns true if any tombstone was new.
    pub(crate) fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = false;
        for tombstone in other.0 {
            has_changed |= self.insert(tombstone);
        }
        has_changed
    }

    /// Returns the tombstones that cancel writes of this replica.
    pub(crate) fn for_replica(&self, replica: ReplicaId) -> impl Iterator<Item = &Tombstone<B>> {
        let index = self
            .0
            .partition_point(|tombstone| tombstone.target.replica < replica);
        self.0[index..]
            .iter()
            .take_while(move |tombstone| tombstone.target.replica == replica)
    }

    pub(crate) fn cancels(&self, write: Dot) -> bool {
        self.for_replica(write.replica)
            .any(|tombstone| tombstone.target >= write)
    }

    pub(crate) fn filter(&self, keep: impl Fn(&Tombstone<B>) -> bool) -> Self {
        Self(self.0.iter().copied().filter(keep).collect())
    }

    pub(crate) fn delta(&self, since: &Version) -> Self {
        self.filter(|tombstone| !tombstone.is_in(since))
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> {
        self.0
            .iter()
            .flat_map(|tombstone| [tombstone.target, tombstone.cancelled_by])
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'de, B: Deserialize<'de>> Deserialize<'de> for Tombstones<B> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let tombstones = Vec::<Tombstone<B>>::deserialize(deserializer)?;
        if tombstones.is_sorted_by(|first, second| first.replicas() < second.replicas()) {
            Ok(Self(tombstones))
        } else {
            Err(serde::de::Error::custom("the tombstones are not sorted"))
        }
    }
}
