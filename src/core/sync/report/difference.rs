//! A [`CompactCut`] as a difference: it names single entries, and the receiver takes all others
//! from vectors that it already has. Its size depends on the writes, not on the members.
//!
//! Invariant: the result is exactly what the sender encoded, or nothing, because the hash decides.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{PARTITIONS, PartitionId};

use super::{CompactCut, Report, hash};
use crate::engine::{Backlog, KnownVector, Snapshot};

impl Report {
    /// Reads the cut of a short report.
    pub(crate) fn difference(&self) -> Difference<'_> {
        let ends: Vec<_> = self.links.iter().copied().chain([self.origin]).collect();
        self.cut.as_difference(&ends)
    }
}

impl CompactCut {
    /// Encodes `target` by the entries in which it differs from `base`.
    pub(crate) fn difference(base: &Snapshot, target: &Snapshot, open: Vec<PartitionId>) -> Self {
        let mut named = BTreeMap::<_, Vec<_>>::new();
        for (id, base) in PartitionId::all().zip(base.vectors.iter()) {
            let target = &target.vectors[id.index()];
            if base.hash() != target.hash() {
                for (replica, seq) in base.changes_to(target.vector()) {
                    named.entry(replica).or_default().push((id, seq));
                }
            }
        }
        Self {
            named: named.into_iter().collect(),
            open,
            writes: target.writes,
            hash: hash(target.vectors.iter().map(KnownVector::hash)),
        }
    }

    /// Names all entries that `replica` has in `vectors`.
    pub(crate) fn name_all(&mut self, replica: ReplicaId, vectors: &[KnownVector]) {
        let seqs = vectors.iter().map(|known| known.vector().get(replica));
        let entries = PartitionId::all().zip(seqs);
        let written = entries.filter(|(_, seq)| *seq > Seq::ZERO).collect();
        match self.named.binary_search_by_key(&replica, |named| named.0) {
            Ok(index) => self.named[index].1 = written,
            Err(index) => self.named.insert(index, (replica, written)),
        }
    }

    /// Returns the number of named entries.
    pub(crate) fn named_entries(&self) -> usize {
        self.named.iter().map(|(_, entries)| entries.len()).sum()
    }

    /// Reads the cut as a difference. The replicas in `complete` have no entries but the named
    /// ones.
    pub(crate) fn as_difference(&self, complete: &[ReplicaId]) -> Difference<'_> {
        let mut partitions = vec![Vec::new(); PARTITIONS];
        for (replica, entries) in &self.named {
            for (id, seq) in entries {
                partitions[id.index()].push((*replica, *seq));
            }
            if complete.contains(replica) {
                for partition in &mut partitions {
                    if partition.last().is_none_or(|(last, _)| last != replica) {
                        partition.push((*replica, Seq::ZERO));
                    }
                }
            }
        }
        Difference {
            cut: self,
            partitions,
        }
    }
}

/// A cut with its named entries by partition.
pub(crate) struct Difference<'a> {
    cut: &'a CompactCut,
    partitions: Vec<Vec<(ReplicaId, Seq)>>,
}

impl Difference<'_> {
    /// Returns the encoded vectors; `None` if an entry that is not named differs in `base`.
    pub(crate) fn apply(&self, base: &Snapshot) -> Option<Snapshot> {
        if self.unnamed_backlog(base) != Backlog::default() {
            return None;
        }
        let pairs = base.vectors.iter().zip(&self.partitions);
        let snapshot = Snapshot {
            vectors: pairs.map(|(base, entries)| base.with(entries)).collect(),
            writes: self.cut.writes,
        };
        (hash(snapshot.vectors.iter().map(KnownVector::hash)) == self.cut.hash).then_some(snapshot)
    }

    /// Compares the cut with `ours`. It counts too few writes if each side is ahead in an entry
    /// that is not named.
    pub(crate) fn backlog(&self, ours: &Snapshot) -> Backlog {
        let named = self
            .pairs(ours)
            .map(|(ours, theirs)| Backlog::between(ours, theirs));
        named.fold(self.unnamed_backlog(ours), Backlog::plus)
    }

    /// Compares the sums of the entries that are not named.
    pub(crate) fn unnamed_backlog(&self, ours: &Snapshot) -> Backlog {
        let mut our_rest = ours.writes;
        let mut their_rest = self.cut.writes;
        for (ours, theirs) in self.pairs(ours) {
            our_rest = our_rest.wrapping_sub(ours);
            their_rest = their_rest.wrapping_sub(theirs);
        }
        Backlog::between(our_rest, their_rest)
    }

    /// Returns our number and that of the cut, for each named entry.
    fn pairs(&self, ours: &Snapshot) -> impl Iterator<Item = (u64, u64)> {
        let partitions = ours.vectors.iter().zip(&self.partitions);
        partitions.flat_map(|(ours, entries)| {
            let entries = entries.iter();
            entries.map(move |(replica, seq)| (ours.vector().get(*replica).get(), seq.get()))
        })
    }
}
