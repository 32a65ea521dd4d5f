//! Totals over all cells of an entity. It updates them with each merged cell, so a change of one
//! field visits no other.

use std::collections::BTreeMap;

use crate::raw::{
    CausalContext, Dot, Field, FieldKey, ReplicaId, Seq, Value,
    or_map::{Content, Generation, content, value_generation},
};

/// The totals that every write needs, also for a small entity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CellTotals {
    pub(crate) value_bytes: usize,
    /// The number of tombstones, removals and clearings.
    pub(crate) deletions: usize,
    /// The number of values that lost in an attribute.
    pub(crate) conflicts: usize,
    /// The number of cells that a user wrote, without tombstones.
    pub(crate) contents: usize,
    /// The number of cells that a clean-up of a map may remove.
    pub(crate) temporary: usize,
}

/// The cells of a large entity, by dot and by generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CellIndex {
    /// The number of cells of each write.
    dots: BTreeMap<Dot, usize>,
    /// The number and the bytes of the ordinary values of a map, for each generation.
    generations: BTreeMap<Generation, (usize, usize)>,
}

/// The direction of a change of the totals.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    Plus,
    Minus,
}

impl Sign {
    const fn apply(self, total: &mut usize, amount: usize) {
        match self {
            Self::Plus => *total += amount,
            Self::Minus => *total -= amount,
        }
    }
}

impl CellTotals {
    pub(crate) fn new(fields: &BTreeMap<FieldKey, Field>) -> Self {
        let mut totals = Self::default();
        for (key, field) in fields {
            totals.count(key, field, Sign::Plus);
        }
        totals
    }

    pub(crate) fn count(&mut self, key: &FieldKey, field: &Field, sign: Sign) {
        let is_removal = matches!(key, FieldKey::Removal(_) | FieldKey::Clearing(_));
        for (index, cell) in field.cells().enumerate() {
            let is_tombstone = matches!(cell.value, Value::Tombstone);
            let is_conflict = index > 0 && !is_tombstone && key.attribute().is_some();
            let is_temporary = content(cell).is_some_and(Content::is_temporary);
            sign.apply(&mut self.value_bytes, cell.value.size());
            sign.apply(&mut self.deletions, (is_removal || is_tombstone).into());
            sign.apply(&mut self.conflicts, is_conflict.into());
            sign.apply(
                &mut self.contents,
                (key.is_content() && !is_tombstone).into(),
            );
            sign.apply(&mut self.temporary, is_temporary.into());
        }
    }
}

impl CellIndex {
    pub(crate) fn new(fields: &BTreeMap<FieldKey, Field>) -> Self {
        let mut index = Self::default();
        for (key, field) in fields {
            index.count(key, field, Sign::Plus);
        }
        index
    }

    /// Adds the cells of a field, or subtracts those that were added before.
    pub(crate) fn count(&mut self, key: &FieldKey, field: &Field, sign: Sign) {
        for cell in field.cells() {
            let cells = self.dots.entry(cell.dot).or_default();
            sign.apply(cells, 1);
            if *cells == 0 {
                self.dots.remove(&cell.dot);
            }
            if let Some(generation) = value_generation(key, cell) {
                let (values, bytes) = self.generations.entry(generation).or_default();
                sign.apply(values, 1);
                sign.apply(bytes, cell.value.size());
                if *values == 0 {
                    self.generations.remove(&generation);
                }
            }
        }
    }

    pub(crate) fn has_dot(&self, dot: Dot) -> bool {
        self.dots.contains_key(&dot)
    }

    pub(crate) fn last_dot(&self, replica: ReplicaId) -> Option<Dot> {
        let all = Dot::new(replica, Seq::ZERO)..=Dot::new(replica, Seq::new(u64::MAX));
        self.dots.range(all).next_back().map(|(dot, _)| *dot)
    }

    pub(crate) fn last_dots(&self) -> CausalContext {
        let of_previous_replica = |dot: &Dot| {
            let mut earlier = self.dots.range(..Dot::new(dot.replica, Seq::ZERO));
            earlier.next_back().map(|(dot, _)| *dot)
        };
        let last = self.dots.keys().next_back().copied();
        core::iter::successors(last, of_previous_replica).collect()
    }

    /// Returns the generations of the ordinary values of a map, each with the bytes of its values.
    pub(crate) fn generations(&self) -> impl Iterator<Item = (Generation, usize)> {
        let generations = self.generations.iter();
        generations.map(|(generation, (_, bytes))| (*generation, *bytes))
    }
}
