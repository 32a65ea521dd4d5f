//! The writes that a replica must have before it runs a call, as version vectors.

use std::collections::BTreeMap;

use grapevine_crdt::VersionVector;
use grapevine_model::{Cut, PartitionId, PartitionSet};
use grapevine_store::{Snapshot, State};
use serde::{Deserialize, Serialize};

/// The writes that a replica must have before it runs a call, for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequiredWrites(pub BTreeMap<PartitionId, VersionVector>);

impl RequiredWrites {
    /// Collects the vectors of `partitions`.
    pub fn from_vectors<'a>(
        partitions: PartitionSet,
        vector: impl Fn(PartitionId) -> &'a VersionVector,
    ) -> Self {
        let vectors = partitions.iter().map(|id| (id, vector(id)));
        let vectors = vectors.filter(|(_, vector)| !vector.is_empty());
        Self(vectors.map(|(id, vector)| (id, vector.clone())).collect())
    }

    /// Adds writes to one partition.
    pub fn insert(&mut self, partition: PartitionId, vector: &VersionVector) {
        if !vector.is_empty() {
            self.0.entry(partition).or_default().join(vector);
        }
    }

    /// Returns the same vectors as a cut.
    #[must_use]
    pub fn to_cut(&self) -> Cut {
        Cut::from_vectors(self.0.iter().map(|(id, vector)| (*id, vector)))
    }

    /// Returns the part that concerns `partitions`.
    #[must_use]
    pub fn within(&self, partitions: PartitionSet) -> Self {
        let entries = self.0.iter().filter(|(id, _)| partitions.contains(**id));
        Self(entries.map(|(id, vector)| (*id, vector.clone())).collect())
    }

    /// Returns the partitions that have an entry.
    #[must_use]
    pub fn partitions(&self) -> PartitionSet {
        self.0.keys().copied().collect()
    }

    /// Adds the writes of `other`.
    pub fn join(&mut self, other: &Self) {
        for (partition, vector) in &other.0 {
            self.0.entry(*partition).or_default().join(vector);
        }
    }

    /// Counts the writes that are missing in `snapshot`.
    #[must_use]
    pub fn lacking(&self, snapshot: &Snapshot) -> u64 {
        self.lacking_in(snapshot.state())
    }

    /// Counts the writes that the vectors of `state` do not cover.
    #[must_use]
    pub fn lacking_in(&self, state: &State) -> u64 {
        let lag = |(id, vector): (&PartitionId, _)| state.partition(*id).vector.lag_behind(vector);
        self.0.iter().map(lag).fold(0, u64::saturating_add)
    }
}
