//! The writes that a replica must have before it runs a call, as version vectors.
//!
//! In an old cluster, a vector has thousands of entries that are the same on all nodes. So a call
//! names only the recent ones, and the replica takes the others from its own vector. If their hash
//! differs there, the coordinator sends the call again with whole vectors.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_model::{
    CompactVector, Cut, HashedVector, MAX_VECTOR_ENTRIES, PartitionId, PartitionSet, PartitionState,
};
use serde::{Deserialize, Serialize};

use crate::{Snapshot, State};

/// A vector of at most this length is always sent whole.
const SHORT_VECTOR_ENTRIES: usize = 64;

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

    /// Adds single writes.
    pub fn add(&mut self, writes: impl Iterator<Item = (PartitionId, Dot)>) {
        for (partition, Dot { replica, seq }) in writes {
            self.0.entry(partition).or_default().advance(replica, seq);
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

    /// Removes the vectors that are too long to be sent whole, and returns them.
    #[must_use]
    pub fn take_long(&mut self) -> Self {
        let (short, long) = std::mem::take(&mut self.0)
            .into_iter()
            .partition(|(_, vector)| vector.len() <= SHORT_VECTOR_ENTRIES);
        self.0 = short;
        Self(long)
    }
}

/// [`RequiredWrites`] without the old entries of their vectors.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CompactWrites(BTreeMap<PartitionId, CompactVector>);

impl CompactWrites {
    /// Names the entries that are recent in `writes`, or in the vectors that the sender knows.
    #[must_use]
    pub fn new(writes: &RequiredWrites, known: &State) -> Self {
        let vectors = writes.0.iter().map(|(id, vector)| {
            let known = known.partition(*id);
            let named = vector.recent().chain(known.vector.recent());
            let hashed = hash_incrementally(vector, known);
            (*id, CompactVector::naming(&hashed, named))
        });
        Self(vectors.collect())
    }

    /// Takes the other entries from `ours`. Returns `None` if they differ from those of the sender.
    #[must_use]
    pub fn resolve(&self, ours: &State) -> Option<RequiredWrites> {
        let vectors = self.0.iter().map(|(id, compact)| {
            compact.check(MAX_VECTOR_ENTRIES).ok()?;
            let ours = ours.partition(*id);
            // Our vector may have new incarnations that the coordinator does not know yet. Then
            // the hash differs, so the second attempt leaves out our recent entries.
            let without_recent =
                || compact.resolve(&hash_incrementally(&ours.vector.settled(), ours));
            let vector = compact.resolve(&ours.hashed()).or_else(without_recent)?;
            Some((*id, vector.into_vector()))
        });
        vectors.collect::<Option<_>>().map(RequiredWrites)
    }
}

/// Returns `vector` with its hash. To save work, it starts from the hash of `similar` and updates
/// only the entries that differ.
fn hash_incrementally(vector: &VersionVector, similar: &PartitionState) -> HashedVector {
    let differing = vector
        .raised_above(&similar.vector)
        .chain(similar.vector.raised_above(vector));
    let entries: Vec<_> = differing
        .map(|(replica, _)| (replica, vector.get(replica)))
        .collect();
    similar.hashed().with(&entries)
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};
    use grapevine_util::codec;

    use super::*;

    #[test]
    fn a_long_vector_arrives_exactly_or_not_at_all() {
        let entry =
            |replica: u128, seq| (ReplicaId::from_bytes(replica.to_be_bytes()), Seq::new(seq));
        let (id, old): (_, VersionVector) = (
            PartitionId::new(7),
            (1..5_000).map(|number| entry(number, 3)).collect(),
        );
        let state = |entries: &[_]| {
            let mut state = State::default();
            let mut partition = PartitionState::default();
            partition.join(&old.with(entries.iter().copied()));
            state.set(id, partition);
            state
        };
        let sent = RequiredWrites([(id, old.with([entry(9_000, 5)]))].into());
        let compact = CompactWrites::new(&sent.clone().take_long(), &state(&[entry(9_000, 8)]));
        let bytes = codec::encode(&compact).expect("it can be encoded");
        assert!(bytes.len() < 100);
        let received: CompactWrites = codec::decode(&bytes).expect("it can be decoded");
        let receive = |entries| received.resolve(&state(entries));
        let ahead = [entry(9_000, 9), entry(9_001, 1)];
        let behind = [entry(17, 2)];
        assert_eq!(
            [receive(&[]), receive(&ahead), receive(&behind)],
            [Some(sent.clone()), Some(sent), None]
        );
    }
}
