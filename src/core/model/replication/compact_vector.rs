//! Compact vectors: a short encoding of a version vector for a peer that holds almost the same
//! vector.
//!
//! Vectors are long, because they have an entry for every past incarnation, but all nodes hold the
//! same entries of those. So a [`CompactVector`] names some entries and gives the sum of the hashes
//! of all others ([`vector_term`]). The receiver takes a vector that it knows, leaves out the named
//! entries, and compares the sums. If the sums are equal, the other entries are the same as in its
//! own vector. The two nodes need no earlier agreement, and keep no state for it. A receiver that
//! cannot resolve the compact vector asks again in another way.
//!
//! Law: [`CompactVector::resolve`] returns exactly the vector that the sender encoded, or nothing.
//! It never guesses: equal sums mean equal entries, except for a collision of 128-bit sums.
//!
//! If no known vector fits, the receiver answers with a [`Table`]: sums over ranges of its own
//! vector. The sender then names all entries in the ranges that differ (*spans*). One span over all
//! replicas is the whole vector, which every receiver can resolve.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use serde::{Deserialize, Serialize};

use crate::{PartitionState, partitioning::partition::joined, vector_term};

const LEAST: ReplicaId = ReplicaId::from_bytes([0; 16]);
const GREATEST: ReplicaId = ReplicaId::from_bytes([0xFF; 16]);

/// The maximum number of ranges of a table, and of spans of a compact vector.
pub(crate) const MAX_RANGES: usize = 1_024;

/// The maximum number of replicas that a table names as likely to differ.
pub(crate) const MAX_LIKELY: usize = 1_024;

/// The smallest number of entries in a range. In a long vector, a range has about the square root
/// of its length.
const MIN_RANGE: usize = 32;

/// A version vector with the sum of the hashes of its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashedVector {
    vector: VersionVector,
    /// The wrapping sum of [`vector_term`] over the entries.
    hash: u128,
}

impl HashedVector {
    /// Hashes every entry of `vector`.
    #[must_use]
    pub fn new(vector: VersionVector) -> Self {
        let hash = sum(vector.iter());
        Self { vector, hash }
    }

    /// Returns the vector that was hashed. It is read-only, so that the hash stays correct.
    #[must_use]
    pub const fn vector(&self) -> &VersionVector {
        &self.vector
    }

    /// Returns the sum of the hashes; 0 for an empty vector.
    #[must_use]
    pub const fn hash(&self) -> u128 {
        self.hash
    }

    /// Returns the vector without the hash.
    #[must_use]
    pub fn into_vector(self) -> VersionVector {
        self.vector
    }

    /// Raises this vector to the least vector that includes both. Hashes only the entries that
    /// rise.
    pub fn join(&mut self, other: &Self) {
        if self.vector.is_empty() {
            self.clone_from(other);
            return;
        }
        self.hash = joined(self.hash, &self.vector, &other.vector);
        self.vector.join(&other.vector);
    }

    /// Returns a copy in which these entries replace those of their replicas, which must differ
    /// from each other. Hashes only these entries.
    #[must_use]
    pub fn with(&self, entries: &[(ReplicaId, Seq)]) -> Self {
        let replaced = entries
            .iter()
            .map(|(replica, _)| (*replica, self.vector.get(*replica)));
        let rest = self.hash.wrapping_sub(sum(replaced));
        Self {
            vector: self.vector.with(entries.iter().copied()),
            hash: rest.wrapping_add(sum(entries.iter().copied())),
        }
    }

    /// Shares memory with `other`, a vector that is kept beside this one.
    pub fn share_settled(&mut self, other: &VersionVector) {
        self.vector.share_settled(other);
    }
}

impl PartitionState {
    /// Returns the vector of the partition with its hash.
    #[must_use]
    pub fn hashed(&self) -> HashedVector {
        HashedVector {
            vector: self.vector.clone(),
            hash: self.vector_hash,
        }
    }

    /// Returns the vector of the GC frontier with its hash.
    #[must_use]
    pub fn hashed_frontier(&self) -> HashedVector {
        HashedVector {
            vector: self.frontier.vector.clone(),
            hash: self.frontier_hash,
        }
    }
}

/// A range of replica ids, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Span {
    from: ReplicaId,
    upto: ReplicaId,
}

impl Span {
    const ALL: Self = Self {
        from: LEAST,
        upto: GREATEST,
    };

    fn contains(self, replica: ReplicaId) -> bool {
        self.from <= replica && replica <= self.upto
    }
}

/// The encoding of a vector: some entries, and one hash for all others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactVector {
    /// The sum of the hashes of the entries that are neither named nor within a span.
    rest: u128,
    /// Ranges in which every entry is named. They are sorted and do not overlap.
    spans: Vec<Span>,
    /// The named entries, sorted by replica, without duplicates. [`Seq::ZERO`] says that the vector
    /// has no entry for the replica. Within a span, such replicas are left out.
    named: Vec<(ReplicaId, Seq)>,
}

/// An error in a compact vector or a table that no correct peer sends. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCompactVector {
    /// Entries, spans or ranges are out of order, or a span has an entry with [`Seq::ZERO`].
    #[error("the entries or ranges of a compact vector are not in order")]
    Order,
    /// There are more entries, spans or ranges than allowed.
    #[error("a compact vector has too many entries or ranges")]
    Long,
}

impl CompactVector {
    /// Names all entries of a vector. Every receiver can resolve it.
    #[must_use]
    pub fn whole(vector: &VersionVector) -> Self {
        Self {
            rest: 0,
            spans: vec![Span::ALL],
            named: vector.iter().collect(),
        }
    }

    /// Names the entries of `replicas`.
    #[must_use]
    pub fn naming(vector: &HashedVector, replicas: impl IntoIterator<Item = ReplicaId>) -> Self {
        let replicas: BTreeSet<ReplicaId> = replicas.into_iter().collect();
        Self::build(vector, Vec::new(), &replicas)
    }

    /// Names the entries that differ from `known`. A receiver that holds `known` can resolve it.
    #[must_use]
    pub fn against(vector: &HashedVector, known: &HashedVector) -> Self {
        let above = vector.vector.raised_above(&known.vector);
        let below = known.vector.raised_above(&vector.vector);
        Self::naming(vector, above.chain(below).map(|(replica, _)| replica))
    }

    /// Encodes the vector for the peer that sent `table`. It names the entries of `replicas`, the
    /// entries that the table calls likely to differ, and all entries of each range with a
    /// different sum.
    #[must_use]
    pub fn beside(
        vector: &HashedVector,
        table: &Table,
        replicas: impl IntoIterator<Item = ReplicaId>,
    ) -> Self {
        let likely: BTreeSet<ReplicaId> = table.likely.iter().copied().collect();
        let mut spans: Vec<Span> = Vec::new();
        let mut from = Some(LEAST);
        for (upto, theirs) in &table.ranges {
            let Some(start) = from else { break };
            let entries = vector.vector.range(start, *upto);
            if sum(entries.filter(|(replica, _)| !likely.contains(replica))) != *theirs {
                join_span(&mut spans, start, *upto);
            }
            from = successor(*upto);
        }
        if let Some(start) = from {
            join_span(&mut spans, start, GREATEST);
        }
        let named = replicas.into_iter().chain(likely.iter().copied()).collect();
        Self::build(vector, spans, &named)
    }

    fn build(vector: &HashedVector, spans: Vec<Span>, replicas: &BTreeSet<ReplicaId>) -> Self {
        let spanned = |replica: &ReplicaId| spans.iter().any(|span| span.contains(*replica));
        let mut named: BTreeMap<ReplicaId, Seq> = spans
            .iter()
            .flat_map(|span| vector.vector.range(span.from, span.upto))
            .collect();
        for replica in replicas.iter().filter(|replica| !spanned(replica)) {
            named.insert(*replica, vector.vector.get(*replica));
        }
        let named: Vec<_> = named.into_iter().collect();
        let rest = vector.hash.wrapping_sub(sum(named.iter().copied()));
        Self { rest, spans, named }
    }

    /// Returns the number of named entries.
    #[must_use]
    pub fn named(&self) -> usize {
        self.named.len()
    }

    /// Checks the order and the limits that every correct peer keeps.
    pub fn check(&self, max_entries: usize) -> Result<(), InvalidCompactVector> {
        if self.named.len() > max_entries + MAX_LIKELY || self.spans.len() > MAX_RANGES {
            return Err(InvalidCompactVector::Long);
        }
        let sorted = self.named.is_sorted_by(|before, next| before.0 < next.0);
        let disjoint = self
            .spans
            .is_sorted_by(|before, next| before.upto < next.from);
        let valid = self.spans.iter().all(|span| span.from <= span.upto);
        let written = |(replica, seq): &(ReplicaId, Seq)| *seq > Seq::ZERO || !self.spans(*replica);
        let is_ordered = sorted && disjoint && valid && self.named.iter().all(written);
        is_ordered.then_some(()).ok_or(InvalidCompactVector::Order)
    }

    /// Returns true if `replica` is within a span.
    fn spans(&self, replica: ReplicaId) -> bool {
        let after = self.spans.partition_point(|span| span.upto < replica);
        self.spans
            .get(after)
            .is_some_and(|span| span.contains(replica))
    }

    /// Returns the encoded vector, or `None` if the entries that are not named differ from those of
    /// `known`. Call [`Self::check`] first.
    #[must_use]
    pub fn resolve(&self, known: &HashedVector) -> Option<HashedVector> {
        let vector = &known.vector;
        let spanned = || {
            let entries = |span: &Span| vector.range(span.from, span.upto);
            self.spans.iter().flat_map(entries)
        };
        let named = self.named.iter().map(|(replica, _)| *replica);
        let named = named.filter(|replica| !self.spans(*replica));
        let left_out = sum(named.map(|replica| (replica, vector.get(replica))));
        let rest = if self.spans == [Span::ALL] {
            0
        } else {
            known
                .hash
                .wrapping_sub(left_out)
                .wrapping_sub(sum(spanned()))
        };
        if rest != self.rest {
            return None;
        }
        let vector = if self.spans == [Span::ALL] {
            VersionVector::default().with(self.named.iter().copied())
        } else {
            let gone = spanned().map(|(replica, _)| (replica, Seq::ZERO));
            let mut entries: BTreeMap<ReplicaId, Seq> = gone.collect();
            entries.extend(self.named.iter().copied());
            vector.with(entries)
        };
        Some(HashedVector {
            vector,
            hash: self.rest.wrapping_add(sum(self.named.iter().copied())),
        })
    }
}

/// The response of a peer that could not resolve a compact vector: sums over ranges of its own
/// vector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// For each range, its last replica and the sum of the hashes of its entries, without the
    /// replicas in `likely`. A range begins after the end of the one before.
    ranges: Vec<(ReplicaId, u128)>,
    /// The replicas whose entries are likely to differ, sorted, without duplicates.
    likely: Vec<ReplicaId>,
}

impl Table {
    /// Creates the table of a vector. The table of an empty vector has no ranges.
    #[must_use]
    pub fn new(vector: &VersionVector, likely: impl IntoIterator<Item = ReplicaId>) -> Self {
        let likely: BTreeSet<ReplicaId> = likely.into_iter().take(MAX_LIKELY).collect();
        let size = vector
            .len()
            .isqrt()
            .max(MIN_RANGE)
            .max(vector.len() / (MAX_RANGES / 2));
        let mut ranges: Vec<(ReplicaId, u128)> = Vec::new();
        for (index, (replica, seq)) in vector.iter().enumerate() {
            if index % size == 0 {
                ranges.push((replica, 0));
            }
            let Some((upto, hash)) = ranges.last_mut() else {
                break;
            };
            *upto = replica;
            if !likely.contains(&replica) {
                *hash = hash.wrapping_add(vector_term(replica, seq));
            }
        }
        Self {
            ranges,
            likely: likely.into_iter().collect(),
        }
    }

    /// Returns true if the table is of an empty vector.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Checks the order and the limits that every correct peer keeps.
    pub fn check(&self) -> Result<(), InvalidCompactVector> {
        if self.ranges.len() > MAX_RANGES || self.likely.len() > MAX_LIKELY {
            return Err(InvalidCompactVector::Long);
        }
        let sorted = self.ranges.is_sorted_by(|before, next| before.0 < next.0)
            && self.likely.is_sorted_by(|before, next| before < next);
        sorted.then_some(()).ok_or(InvalidCompactVector::Order)
    }
}

/// Adds a span, or extends the last one if the new one follows it directly.
fn join_span(spans: &mut Vec<Span>, from: ReplicaId, upto: ReplicaId) {
    match spans.last_mut() {
        Some(last) if successor(last.upto) == Some(from) => last.upto = upto,
        Some(_) | None => spans.push(Span { from, upto }),
    }
}

/// Returns the next replica id, or `None` after the greatest.
fn successor(replica: ReplicaId) -> Option<ReplicaId> {
    let next = u128::from_be_bytes(*replica.as_bytes()).checked_add(1)?;
    Some(ReplicaId::from_bytes(next.to_be_bytes()))
}

fn sum(entries: impl Iterator<Item = (ReplicaId, Seq)>) -> u128 {
    entries
        .map(|(replica, seq)| vector_term(replica, seq))
        .fold(0, u128::wrapping_add)
}

#[cfg(test)]
mod tests;
