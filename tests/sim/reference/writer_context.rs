//! A record of what the writer of a write had seen. The simulation keeps it apart from the cells,
//! so that its checks do not depend on what the cells say.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Dot, Entity, FieldKey, VersionVector};

#[derive(Clone, Debug, Default)]
pub(crate) struct WriterContext {
    /// The writes of the partition that the writer had received.
    vector: VersionVector,
    /// The cells of the entity that it held, claimed or not.
    stored: BTreeMap<FieldKey, BTreeSet<Dot>>,
}

impl WriterContext {
    pub(crate) fn new(vector: VersionVector, entity: &Entity) -> Self {
        let mut stored: BTreeMap<FieldKey, BTreeSet<Dot>> = BTreeMap::new();
        for (key, cell) in entity.cells() {
            stored.entry(key.clone()).or_default().insert(cell.dot);
        }
        Self { vector, stored }
    }

    /// The record of a writer that has received exactly what this vector covers.
    pub(crate) fn covering(vector: VersionVector) -> Self {
        Self {
            vector,
            stored: BTreeMap::new(),
        }
    }

    /// Adds the writes that these writes depend on.
    pub(crate) fn tell(&mut self, dots: impl Iterator<Item = Dot>) {
        for dot in dots {
            self.vector.advance(dot.replica, dot.seq);
        }
    }

    /// Returns true if the writer knew of the write `dot`.
    pub(crate) fn knew(&self, dot: Dot) -> bool {
        self.vector.covers(dot) || self.stored.values().any(|dots| dots.contains(&dot))
    }

    /// Returns true if the writer knew the count of the write `dot` in the slot of its replica.
    /// Later counts in the slot include it.
    pub(crate) fn counted(&self, slot: &FieldKey, dot: Dot) -> bool {
        let later = |stored: &Dot| stored.replica == dot.replica && stored.seq >= dot.seq;
        self.vector.covers(dot)
            || self
                .stored
                .get(slot)
                .is_some_and(|dots| dots.iter().any(later))
    }
}
