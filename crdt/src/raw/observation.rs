//! The version of one entity that a client had read. An offline edit cancels exactly this.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::raw::{
    Dot, Origin, Seq, Timestamp, VersionVector,
    or_map::{Count, Generation},
};

/// Maximum number of single writes beside the causal context.
const MAX_DOTS: usize = 64;

/// The writes to one entity that a client had read or made. The default has none.
///
/// It depends only on the digested cells, so replicas with equal vectors return the same one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Observation {
    /// The last write of each replica. It stands for the earlier ones too.
    pub(crate) context: BTreeMap<Origin, Seq>,
    /// The client's own edits. They do not stand for earlier writes of their replicas.
    pub(crate) dots: BTreeSet<(Origin, Seq)>,
    /// The state of each slot of an [`crate::raw::OrMapView`].
    pub(crate) counts: BTreeSet<(Origin, Count)>,
    /// The generation that a write to an [`crate::raw::OrMapView`] would have joined.
    pub(crate) generation: Option<Generation>,
    /// The time of the latest value or increment of an [`crate::raw::OrMapView`].
    pub(crate) time: Timestamp,
}

impl Observation {
    /// Returns true if the client had observed nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has_read() && self.dots.is_empty()
    }

    /// Returns the time of the latest value or increment that the client had read.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        self.time
    }

    /// Returns true if the client had read the entity, and not only written to it.
    pub(crate) fn has_read(&self) -> bool {
        !self.context.is_empty()
    }

    /// Returns true if the write `dot` is an edit that the client made after its reading.
    pub(crate) fn is_own(&self, dot: Dot) -> bool {
        self.dots.contains(&(dot.replica.into(), dot.seq))
    }

    /// Returns true if the client had observed the write `dot`.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.covers_seq(dot.replica.into(), dot.seq)
    }

    /// Returns true if the reading itself had the write `dot`.
    pub(crate) fn has_read_write(&self, dot: Dot) -> bool {
        let last = self.context.get(&dot.replica.into());
        last.is_some_and(|last| *last >= dot.seq)
    }

    pub(crate) fn covers_seq(&self, origin: Origin, seq: Seq) -> bool {
        self.context.get(&origin).is_some_and(|last| *last >= seq)
            || self.dots.contains(&(origin, seq))
    }

    /// Adds single writes, without the earlier writes of their replicas.
    pub fn extend(&mut self, dots: impl IntoIterator<Item = Dot>) {
        // Each edit of a request adds all earlier ones. They are sorted, so this needs no search.
        let dots = dots
            .into_iter()
            .map(|dot| (Origin::from(dot.replica), dot.seq));
        self.dots.append(&mut dots.collect());
    }

    /// Forgets single writes beyond a limit, so that the observation fits into a token.
    pub fn truncate(&mut self) {
        while self.dots.len() > MAX_DOTS {
            self.dots.pop_first();
        }
    }

    /// Counts the observed writes that `vector`, that of the entity's partition, does not cover.
    #[must_use]
    pub fn missing(&self, vector: &VersionVector) -> u64 {
        if self.is_empty() {
            return 0;
        }
        let known: BTreeMap<Origin, Seq> =
            vector.iter().map(|(id, seq)| (id.into(), seq)).collect();
        let observed = self
            .context
            .iter()
            .chain(self.dots.iter().map(|(origin, seq)| (origin, seq)));
        observed
            .filter(|(origin, seq)| known.get(origin).is_none_or(|last| last < seq))
            .count() as u64
    }

    /// Returns the number of its entries.
    pub(crate) fn len(&self) -> usize {
        self.context.len() + self.dots.len() + self.counts.len()
    }
}
