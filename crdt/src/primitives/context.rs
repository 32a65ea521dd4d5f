//! A causal context: the dots of one field, or of one entity, that a writer had seen.
//!
//! For each replica it keeps only the highest `seq`. That is exact, because the cells of one entity
//! always travel together: a replica that holds a write to a field has also held the writer's
//! earlier writes to that field, or what replaced them. Do not read it as a
//! [`VersionVector`](crate::raw::VersionVector): it says nothing about other entities of the partition.

use std::cmp::Reverse;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use smallvec::SmallVec;

use super::{Dot, ReplicaId, Seq, pairs};

/// Maximum number of dots that a merge inserts one by one. Each insertion may move all other dots.
const MAX_INSERTED_DOTS: usize = 16;

/// The dots that a writer had seen of one field, or held of one entity: the highest `seq` for each
/// replica. No entry is [`Seq::ZERO`].
///
/// ```
/// use grapevine_crdt::raw::{CausalContext, Dot, ReplicaId, Seq};
///
/// let replica = ReplicaId::from_bytes([7; 16]);
/// let mut seen = CausalContext::default();
/// seen.insert(Dot::new(replica, Seq::new(3)));
/// assert!(seen.covers(Dot::new(replica, Seq::new(2))));
/// assert!(!seen.covers(Dot::new(replica, Seq::new(4))));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CausalContext(
    /// Sorted by replica. Every cell has a context, and nearly all have at most one dot.
    SmallVec<Dot, 1>,
);

impl CausalContext {
    /// Returns true if the writer had seen the write `dot`.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.get(dot.replica)
            .is_some_and(|stored| stored.seq >= dot.seq)
    }

    /// Returns the highest dot of `replica`.
    pub(crate) fn get(&self, replica: ReplicaId) -> Option<Dot> {
        self.find(replica).ok().map(|index| self.0[index])
    }

    /// Adds one dot. A `seq` of 0 names no write and changes nothing.
    pub fn insert(&mut self, dot: Dot) {
        match self.find(dot.replica) {
            Ok(index) => self.0[index] = self.0[index].max(dot),
            Err(index) if dot.seq > Seq::ZERO => self.0.insert(index, dot),
            Err(_) => {}
        }
    }

    /// Adds all dots of `other`.
    pub fn merge(&mut self, other: &Self) {
        // Callers merge many small contexts into one, which must not be rebuilt for each.
        if other.len() <= MAX_INSERTED_DOTS {
            other.iter().for_each(|dot| self.insert(dot));
        } else {
            *self = self.iter().chain(other.iter()).collect();
        }
    }

    /// Returns true if the context covers no dot.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of replicas in the context.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the highest dot of each replica, sorted by replica.
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().copied()
    }

    fn find(&self, replica: ReplicaId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&replica, |dot| dot.replica)
    }
}

impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        // Neighbours are mostly of one replica, and then need neither memory nor a sort.
        let mut highest = SmallVec::<Dot, 1>::new();
        for dot in dots.into_iter().filter(|dot| dot.seq > Seq::ZERO) {
            match highest.last_mut() {
                Some(last) if last.replica == dot.replica => *last = dot.max(*last),
                Some(_) | None => highest.push(dot),
            }
        }
        if highest.len() > 1 {
            highest.sort_by_key(|dot| (dot.replica, Reverse(dot.seq)));
            highest.dedup_by_key(|dot| dot.replica);
            highest.shrink_to_fit();
        }
        Self(highest)
    }
}

impl Serialize for CausalContext {
    /// Writes a map from replicas to sequence numbers.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|dot| (dot.replica, dot.seq)))
    }
}

impl<'de> Deserialize<'de> for CausalContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = pairs::deserialize(deserializer)?;
        if entries.iter().any(|(_, seq)| *seq == Seq::ZERO) {
            return Err(de::Error::custom("a write has the sequence number 0"));
        }
        let dots = entries
            .into_iter()
            .map(|(replica, seq)| Dot::new(replica, seq));
        Ok(dots.collect())
    }
}
