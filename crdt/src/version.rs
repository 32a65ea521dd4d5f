//! The set of changes that a copy has.

use serde::{Deserialize, Deserializer, Serialize};

use crate::primitives::{Dot, ReplicaId, Seq};

/// Names the changes that a copy has: see [`Document::delta`](crate::Document::delta).
///
/// Unlike a version vector, it can have gaps. So a copy that has missed one delta, and merged the
/// next, still asks for the missing one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct Version {
    /// Sorted. No span is empty or touches another.
    spans: Vec<Span>,
}

/// Consecutive writes of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Span {
    replica: ReplicaId,
    after: Seq,
    last: Seq,
}

impl Version {
    /// Returns true if this version has the change `dot`.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        let span = self.spans_from(dot).next();
        span.is_some_and(|span| span.after < dot.seq)
    }

    /// Returns true if this version has all changes of `other`.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other.difference(self).is_empty()
    }

    /// Returns true if this version has no change. A delta with such a version need not be sent.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    pub(crate) fn from_dots(dots: impl Iterator<Item = Dot>) -> Self {
        let spans = dots.map(|dot| Span {
            replica: dot.replica,
            after: Seq::new(dot.seq.get().saturating_sub(1)),
            last: dot.seq,
        });
        Self::from_spans(spans.collect())
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.spans.iter().map(|span| span.replica)
    }

    /// Returns the last write of a replica before its first gap.
    pub(crate) fn prefix(&self, replica: ReplicaId) -> Seq {
        self.find_prefix(replica)
            .map_or(Seq::ZERO, |index| self.spans[index].last)
    }

    /// Returns the writes before the first gap of each replica.
    pub(crate) fn prefixes(&self) -> Self {
        let spans = self.spans.iter().filter(|span| span.after == Seq::ZERO);
        Self {
            spans: spans.copied().collect(),
        }
    }

    /// Adds the next write of a replica that has no gap, and returns its dot.
    pub(crate) fn increment(&mut self, replica: ReplicaId) -> Dot {
        let last = self
            .prefix(replica)
            .next()
            .expect("no program makes 2^64 writes");
        let span = Span {
            replica,
            after: Seq::ZERO,
            last,
        };
        match self.find_prefix(replica) {
            Ok(index) => self.spans[index] = span,
            Err(index) => self.spans.insert(index, span),
        }
        Dot::new(replica, last)
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self::from_spans(self.spans.iter().chain(&other.spans).copied().collect())
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// Returns the changes that `other` lacks.
    pub(crate) fn difference(&self, other: &Self) -> Self {
        let mut spans = Vec::new();
        for span in &self.spans {
            let mut rest = *span;
            let overlaps = other
                .spans_from(Dot::new(span.replica, span.after))
                .take_while(|overlap| overlap.after < span.last);
            for overlap in overlaps {
                spans.push(Span {
                    last: overlap.after,
                    ..rest
                });
                rest.after = overlap.last;
            }
            spans.push(rest);
        }
        Self::from_spans(spans)
    }

    fn from_spans(mut spans: Vec<Span>) -> Self {
        spans.retain(|span| span.after < span.last);
        spans.sort();
        spans.dedup_by(|next, span| {
            let touches = next.replica == span.replica && next.after <= span.last;
            if touches {
                span.last = span.last.max(next.last);
            }
            touches
        });
        Self { spans }
    }

    /// Returns the spans of the dot's replica that do not end before the dot.
    fn spans_from(&self, dot: Dot) -> impl Iterator<Item = &Span> {
        let index = self
            .spans
            .partition_point(|span| Dot::new(span.replica, span.last) < dot);
        self.spans[index..]
            .iter()
            .take_while(move |span| span.replica == dot.replica)
    }

    fn find_prefix(&self, replica: ReplicaId) -> Result<usize, usize> {
        self.spans
            .binary_search_by_key(&(replica, Seq::ZERO), |span| (span.replica, span.after))
    }
}

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from_spans)
    }
}
