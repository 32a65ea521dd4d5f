//! The dots of a large entity. Each write asks for them, and must not visit all cells for that.

use core::cmp::Reverse;

use crate::raw::{CausalContext, Dot, ReplicaId, Seq, VersionVector, tree::Tree};

/// A multiset of dots. A clone shares them.
#[derive(Clone, Debug)]
pub(crate) struct DotIndex {
    /// The number of cells with each dot, the greatest dot first.
    cells: Tree<Reverse<Dot>, usize>,
    last: Tree<ReplicaId, Seq>,
}

impl DotIndex {
    pub(crate) fn new(mut dots: Vec<Dot>) -> Self {
        dots.sort_unstable();
        let cells = dots
            .chunk_by(Dot::eq)
            .rev()
            .map(|equal| (Reverse(equal[0]), equal.len()));
        let last = dots
            .chunk_by(|one, next| one.replica == next.replica)
            .filter_map(<[Dot]>::last)
            .map(|dot| (dot.replica, dot.seq));
        Self {
            cells: Tree::new(cells.collect()),
            last: Tree::new(last.collect()),
        }
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.cells.get(&Reverse(dot)).is_some()
    }

    /// Returns each dot once, sorted.
    pub(crate) fn dots(&self) -> Vec<Dot> {
        let mut dots: Vec<_> = self.cells.iter().map(|(dot, _)| dot.0).collect();
        dots.reverse();
        dots
    }

    /// Like [`Self::dots`], without a visit of those that `vector` covers.
    pub(crate) fn uncovered_dots(&self, vector: &VersionVector) -> Vec<Dot> {
        let mut dots = Vec::new();
        for (&replica, &seq) in self.last.iter() {
            let downwards = self.cells.iter_from(&Reverse(Dot::new(replica, seq)));
            let downwards = downwards.map(|(dot, _)| dot.0);
            dots.extend(downwards.take_while(|dot| dot.replica == replica && !vector.covers(*dot)));
        }
        dots.sort_unstable();
        dots
    }

    pub(crate) fn last_dot(&self, replica: ReplicaId) -> Option<Dot> {
        self.last
            .get(&replica)
            .map(|(_, seq)| Dot::new(replica, *seq))
    }

    pub(crate) fn last_dots(&self) -> CausalContext {
        self.last
            .iter()
            .map(|(replica, seq)| Dot::new(*replica, *seq))
            .collect()
    }

    pub(crate) fn insert(&mut self, dot: Dot) {
        self.cells
            .update(Reverse(dot), |_, count| Some(count.unwrap_or(0) + 1));
        self.last
            .update(dot.replica, |_, seq| seq.max(Some(dot.seq)));
    }

    pub(crate) fn remove(&mut self, dot: Dot) {
        self.cells.update(Reverse(dot), |_, count| {
            Some(count? - 1).filter(|rest| *rest > 0)
        });
        if self.last_dot(dot.replica) == Some(dot) {
            let next = self.cells.iter_from(&Reverse(dot)).next();
            let seq = next
                .and_then(|(Reverse(next), _)| (next.replica == dot.replica).then_some(next.seq));
            self.last.update(dot.replica, |_, _| seq);
        }
    }
}
