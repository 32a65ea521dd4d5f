//! A cut: the writes that a node or a client holds, as one version vector for each partition.
//!
//! A cut means the same on every node. The token of a bundle contains a cut as text. The positions
//! of clients are short names of cuts ([`Position`](crate::Position)).

use std::collections::BTreeSet;

use grapevine_consistency::session::token_text::{self, InvalidOpaqueToken, PackedVectors};
use grapevine_crdt::raw::{ReplicaId, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{PARTITIONS, PartitionId};

const FORMAT: u8 = 2;

/// The maximum length of the text of a cut, in bytes before base64: enough for 8 million entries.
pub const MAX_CUT_BYTES: usize = 64 * 1_024 * 1_024;

/// One version vector for each partition. The default covers nothing.
///
/// ```
/// use grapevine_model::{Cut, PartitionId};
/// use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
///
/// let vector: VersionVector = [(ReplicaId::from_bytes([1; 16]), Seq::new(3))].into_iter().collect();
/// let mut cut = Cut::default();
/// cut.set(PartitionId::new(7), vector);
/// assert!(cut.includes(&Cut::default()));
/// assert_eq!(Cut::from_text(&cut.to_text()), Ok(cut));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "PackedVectors", try_from = "PackedVectors")]
pub struct Cut(Vec<VersionVector>);

impl Default for Cut {
    fn default() -> Self {
        Self(vec![VersionVector::default(); PARTITIONS])
    }
}

impl Cut {
    /// Creates a cut from these vectors. All other partitions are empty.
    pub fn from_vectors<'a>(
        vectors: impl IntoIterator<Item = (PartitionId, &'a VersionVector)>,
    ) -> Self {
        let mut cut = Self::default();
        for (partition, vector) in vectors {
            cut.set(partition, vector.clone());
        }
        cut
    }

    /// Returns the vector of a partition.
    #[must_use]
    pub fn vector(&self, partition: PartitionId) -> &VersionVector {
        &self.0[partition.index()]
    }

    /// Sets the vector of a partition.
    pub fn set(&mut self, partition: PartitionId, vector: VersionVector) {
        self.0[partition.index()] = vector;
    }

    /// Returns true if this cut covers everything that `other` covers.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let mut pairs = self.0.iter().zip(&other.0);
        pairs.all(|(ours, theirs)| ours.includes(theirs))
    }

    /// Raises the cut to include `other`.
    pub fn join(&mut self, other: &Self) {
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            ours.join(theirs);
        }
    }

    /// Counts the writes of `replica` that the cut covers.
    #[must_use]
    pub fn writes_of(&self, replica: ReplicaId) -> u64 {
        let writes = self.0.iter().map(|vector| vector.get(replica).get());
        writes.fold(0, u64::saturating_add)
    }

    /// Returns the replicas of which the two cuts cover different writes.
    #[must_use]
    pub fn differing_replicas(&self, other: &Self) -> BTreeSet<ReplicaId> {
        let pairs = self.0.iter().zip(&other.0);
        let raised = pairs
            .flat_map(|(ours, theirs)| ours.raised_above(theirs).chain(theirs.raised_above(ours)));
        // Most replicas come once for each partition, and `collect` would first sort a list of all.
        let mut replicas = BTreeSet::new();
        replicas.extend(raised.map(|(replica, _)| replica));
        replicas
    }

    /// Reads the text that [`Self::to_text`] writes.
    pub fn from_text(text: &str) -> Result<Self, InvalidOpaqueToken> {
        let packed: PackedVectors = token_text::read(FORMAT, text, MAX_CUT_BYTES)?;
        packed.try_into()
    }

    /// Writes the cut as text, in visible ASCII that needs no escaping in a URL.
    #[must_use]
    pub fn to_text(&self) -> String {
        token_text::write(FORMAT, &PackedVectors::from(self.clone()))
    }
}

impl From<Cut> for PackedVectors {
    fn from(Cut(vectors): Cut) -> Self {
        let named = (0..=u8::MAX).map(PartitionId::new).zip(&vectors);
        let named = named.filter(|(_, vector)| !vector.is_empty());
        Self::pack(named.map(|(partition, vector)| (partition, vector.iter())))
    }
}

impl TryFrom<PackedVectors> for Cut {
    type Error = InvalidOpaqueToken;

    fn try_from(packed: PackedVectors) -> Result<Self, InvalidOpaqueToken> {
        let mut cut = Self::default();
        for (partition, dots) in packed.unpack()? {
            cut.set(partition, dots.map(|dot| (dot.replica, dot.seq)).collect());
        }
        Ok(cut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use grapevine_crdt::raw::Seq;

    #[test]
    fn the_text_format_of_a_cut_does_not_change() {
        let replica = ReplicaId::from_bytes([1; 16]);
        let vector: VersionVector = [(replica, Seq::new(300))].into_iter().collect();
        let cut = Cut::from_vectors([(PartitionId::new(1), &vector)]);
        assert_eq!(cut.to_text(), "AgEBAQEBAQEBAQEBAQEBAQEBAQEBAPssAQ");
        assert_eq!(Cut::from_text(&cut.to_text()), Ok(cut.clone()));
        assert_eq!(cut.writes_of(replica), 300);
    }

    #[test]
    fn a_session_token_is_refused_as_a_cut() {
        let session = crate::SessionToken::default().to_text();
        assert!(Cut::from_text(&session).is_err());
    }
}
