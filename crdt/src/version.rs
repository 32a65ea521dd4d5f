//! The set of writes that a copy has.

use serde::{Deserialize, Serialize};

use crate::raw::{Dot, ReplicaId, Seq, VersionVector};

/// Names the changes that a copy has: see [`Crdt::delta`](crate::Crdt::delta).
///
/// Unlike a version vector, it can have gaps. So a copy that has missed one delta, and merged the
/// next, still asks for the missing one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Version(Vec<Span>);

/// Consecutive writes of one writer. The spans of a version are sorted, and do not touch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Span {
    writer: ReplicaId,
    after: Seq,
    last: Seq,
}

impl Version {
    /// Returns the writes before the first gap of each writer.
    pub(crate) fn vector(&self) -> VersionVector {
        let complete = self.0.iter().filter(|span| span.after == Seq::ZERO);
        complete.map(|span| (span.writer, span.last)).collect()
    }

    /// Adds a write, and all that its writer made before.
    pub(crate) fn advance(&mut self, dot: Dot) {
        let writer = dot.replica;
        let after = Seq::ZERO;
        let last = dot.seq;
        self.join(&Self(vec![Span {
            writer,
            after,
            last,
        }]));
    }

    pub(crate) fn join(&mut self, other: &Self) {
        self.0.extend(&other.0);
        self.0.sort();
        self.0.dedup_by(|next, span| {
            let touches = next.writer == span.writer && next.after <= span.last;
            if touches {
                span.last = span.last.max(next.last);
            }
            touches
        });
    }

    /// Returns the writes that `vector` does not cover.
    pub(crate) fn above(&self, vector: &VersionVector) -> Self {
        let spans = self.0.iter().map(|span| Span {
            after: span.after.max(vector.get(span.writer)),
            ..*span
        });
        Self(spans.filter(|span| span.after < span.last).collect())
    }
}
