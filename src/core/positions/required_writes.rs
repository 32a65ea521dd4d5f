//! The writes that a replica must have before it runs a call, as version vectors.
//!
//! In an old cluster, a vector has thousands of entries that are the same on all nodes. So a call
//! names only the recent ones, and the replica takes the others from its own vector. If their hash
//! differs there, the coordinator sends the call again with whole vectors.

use std::{cell::RefCell, collections::BTreeMap};

use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_model::{
    CompactVector, Cut, HashedVector, MAX_VECTOR_ENTRIES, PartitionId, PartitionSet, PartitionState,
};
use grapevine_store::{Snapshot, State};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// A vector of at most this length is always sent whole.
const SHORT_VECTOR_ENTRIES: usize = 64;

thread_local! {
    /// The reference state of [`RequiredWrites::with_reference`], and whether a vector has used it.
    /// It is thread-local because serde cannot pass an argument to `serialize` or `deserialize`.
    static REFERENCE: RefCell<Option<(State, bool)>> = const { RefCell::new(None) };
}

/// The writes that a replica must have before it runs a call, for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredWrites(pub BTreeMap<PartitionId, VersionVector>);

impl RequiredWrites {
    /// Runs `code`, which encodes or decodes a call, with `state` as the reference for long
    /// vectors. The encoder leaves out their old entries, and the decoder takes these from `state`.
    /// Returns the result of `code`, and true if a vector used the reference.
    pub fn with_reference<T>(state: State, code: impl FnOnce() -> T) -> (T, bool) {
        REFERENCE.set(Some((state, false)));
        (code(), REFERENCE.take().is_some_and(|(_, is_used)| is_used))
    }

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
}

#[derive(Serialize, Deserialize)]
enum EncodedVector {
    Whole(VersionVector),
    Compact(CompactVector),
}

impl Serialize for RequiredWrites {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(id, vector)| {
            let compact = |known: &PartitionState| {
                let named = vector.recent().chain(known.vector.recent());
                Some(CompactVector::naming(
                    &hash_incrementally(vector, known),
                    named,
                ))
            };
            let compact =
                (vector.len() > SHORT_VECTOR_ENTRIES).then(|| read_reference(*id, compact));
            let whole = || EncodedVector::Whole(vector.clone());
            (
                id,
                compact.flatten().map_or_else(whole, EncodedVector::Compact),
            )
        }))
    }
}

impl<'de> Deserialize<'de> for RequiredWrites {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decode = |(id, encoded)| match encoded {
            EncodedVector::Whole(vector) => Some((id, vector)),
            EncodedVector::Compact(compact) => read_reference(id, |ours| {
                compact.check(MAX_VECTOR_ENTRIES).ok()?;
                // Our vector may have new incarnations that the coordinator does not know yet. Then
                // the hash differs, so the second attempt leaves out our recent entries.
                let without_recent =
                    || compact.resolve(&hash_incrementally(&ours.vector.settled(), ours));
                Some((
                    id,
                    compact
                        .resolve(&ours.hashed())
                        .or_else(without_recent)?
                        .into_vector(),
                ))
            }),
        };
        let vectors: Option<_> = BTreeMap::deserialize(deserializer)?
            .into_iter()
            .map(decode)
            .collect();
        vectors
            .map(Self)
            .ok_or_else(|| D::Error::custom("a compact vector cannot be resolved"))
    }
}

fn read_reference<T>(
    id: PartitionId,
    read: impl FnOnce(&PartitionState) -> Option<T>,
) -> Option<T> {
    REFERENCE.with_borrow_mut(|reference| {
        let (state, is_used) = reference.as_mut()?;
        *is_used = true;
        read(state.partition(id))
    })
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
        let (bytes, _) =
            RequiredWrites::with_reference(state(&[entry(9_000, 8)]), || codec::encode(&sent));
        let bytes = bytes.expect("it can be encoded");
        assert!(bytes.len() < 100);
        let receive = |entries| {
            RequiredWrites::with_reference(state(entries), || codec::decode(&bytes).ok()).0
        };
        let ahead = [entry(9_000, 9), entry(9_001, 1)];
        let behind = [entry(17, 2)];
        assert_eq!(
            [receive(&[]), receive(&ahead), receive(&behind)],
            [Some(sent.clone()), Some(sent), None]
        );
    }
}
