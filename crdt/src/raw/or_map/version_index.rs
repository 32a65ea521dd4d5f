//! The index with which an offline edit compares its version with a large entity, without a visit
//! of all cells. Each field adds some *facts*, and a merge replaces those of its field.

use core::{cmp::Reverse, iter};
use std::{collections::BTreeMap, sync::Arc};

use super::{Content, Entry, Generation, Slot, keys::content};
use crate::raw::{
    Dot, Field, FieldKey, Origin, ReplicaId, Seq, Timestamp, cell_totals::Sign, tree::Tree,
};

/// The way in which a write occurs in an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DotKind {
    /// It has a cell that is not a marker.
    Replaceable,
    /// It has a cell that the digest of a visible entity covers.
    Digested,
    /// It has such a cell, or is in the causal context of one.
    Named,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fact {
    Dot(DotKind, Dot),
    /// A write has a value or a creation in this generation. `None` begins a search.
    Generation(Origin, Seq, Reverse<Option<Generation>>),
    /// The time of a value, or of the latest increment in a slot.
    Time(Timestamp),
}

/// A clone shares its trees.
#[derive(Clone, Debug)]
pub(crate) struct VersionIndex {
    /// A multiset, the greatest first.
    facts: Tree<Reverse<Fact>, usize>,
    /// Each write that has applied an offline edit, with the name of that edit's marker.
    edit_markers: Tree<(Dot, Arc<str>), ()>,
}

impl VersionIndex {
    pub(crate) fn new<'a>(fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>) -> Self {
        let mut counts = BTreeMap::new();
        let mut edit_markers = Vec::new();
        for (key, field) in fields {
            edit_markers.extend(marker_rows(key, field).map(|row| (row, ())));
            for_each_fact(key, field, |fact| {
                *counts.entry(Reverse(fact)).or_insert(0) += 1;
            });
        }
        edit_markers.sort_unstable();
        edit_markers.dedup();
        Self {
            facts: Tree::new(counts.into_iter().collect()),
            edit_markers: Tree::new(edit_markers),
        }
    }

    /// Adds or removes the facts of a field.
    pub(crate) fn count(&mut self, key: &FieldKey, field: &Field, sign: Sign) {
        for_each_fact(key, field, |fact| {
            self.facts.update(Reverse(fact), |_, count| match sign {
                Sign::Plus => Some(count.unwrap_or(0) + 1),
                Sign::Minus => Some(count? - 1).filter(|rest| *rest > 0),
            });
        });
        for row in marker_rows(key, field) {
            self.edit_markers
                .update(row, |_, _| matches!(sign, Sign::Plus).then_some(()));
        }
    }

    /// Returns the names of the edit markers that have a cell of the write `dot`.
    pub(crate) fn edit_markers(&self, dot: Dot) -> impl Iterator<Item = &str> {
        self.edit_markers
            .iter_from(&(dot, Arc::default()))
            .map_while(move |((other, name), ())| (*other == dot).then_some(&**name))
    }

    pub(super) fn contains(&self, kind: DotKind, dot: Dot) -> bool {
        self.facts.get(&Reverse(Fact::Dot(kind, dot))).is_some()
    }

    /// Returns the last dot of each replica.
    pub(super) fn last_dots(&self, kind: DotKind) -> impl Iterator<Item = Dot> {
        let greatest = Dot::new(ReplicaId::from_bytes([u8::MAX; 16]), Seq::new(u64::MAX));
        iter::successors(self.dots_from(kind, greatest).next(), move |last| {
            self.dots_from(kind, Dot::new(last.replica, Seq::ZERO))
                .find(|dot| dot.replica != last.replica)
        })
    }

    /// Returns the dots that `context` does not cover.
    pub(super) fn dots_after(
        &self,
        kind: DotKind,
        context: &BTreeMap<Origin, Seq>,
    ) -> impl Iterator<Item = Dot> {
        self.last_dots(kind).flat_map(move |last| {
            let covered = context.get(&Origin::from(last.replica)).copied();
            self.dots_from(kind, last)
                .take_while(move |dot| dot.replica == last.replica && Some(dot.seq) > covered)
        })
    }

    /// Returns the generations of the values of a write, with the deadlines that its writer knew.
    pub(super) fn generations(&self, write: (Origin, Seq)) -> impl Iterator<Item = Generation> {
        self.facts_from(Fact::Generation(write.0, write.1, Reverse(None)))
            .map_while(move |fact| match fact {
                Fact::Generation(origin, seq, generation) if (origin, seq) == write => generation.0,
                Fact::Generation(..) | Fact::Dot(..) | Fact::Time(_) => None,
            })
    }

    /// Returns the time of the latest value or increment, whatever cancellations hide.
    pub(super) fn latest_time(&self) -> Timestamp {
        match self.facts.iter().next() {
            Some((Reverse(Fact::Time(time)), _)) => *time,
            Some(_) | None => Timestamp::ZERO,
        }
    }

    /// Returns the dots from `first` downwards.
    fn dots_from(&self, kind: DotKind, first: Dot) -> impl Iterator<Item = Dot> {
        self.facts_from(Fact::Dot(kind, first))
            .map_while(move |fact| match fact {
                Fact::Dot(other, dot) => (other == kind).then_some(dot),
                Fact::Generation(..) | Fact::Time(_) => None,
            })
    }

    fn facts_from(&self, first: Fact) -> impl Iterator<Item = Fact> {
        self.facts
            .iter_from(&Reverse(first))
            .map(|(fact, _)| fact.0)
    }
}

/// Returns the keys that a field has in `edit_markers`.
fn marker_rows(key: &FieldKey, field: &Field) -> impl Iterator<Item = (Dot, Arc<str>)> {
    let name = key.attribute().filter(|_| key.is_edit_marker());
    field
        .cells()
        .map_while(move |cell| Some((cell.dot, Arc::from(name?))))
}

fn for_each_fact(key: &FieldKey, field: &Field, mut add: impl FnMut(Fact)) {
    for cell in field.cells() {
        if !cell.is_marker() {
            add(Fact::Dot(DotKind::Replaceable, cell.dot));
        }
        if field.is_digested(key, cell) {
            add(Fact::Dot(DotKind::Digested, cell.dot));
            for dot in cell.seen.iter().chain([cell.dot]) {
                add(Fact::Dot(DotKind::Named, dot));
            }
        }
        if let Some(entry) = Entry::new(key, cell) {
            let Dot { replica, seq } = cell.dot;
            let generation = Reverse(Some(entry.generation));
            add(Fact::Generation(replica.into(), seq, generation));
            add(Fact::Time(cell.rank.time()));
        }
    }
    if let Some(time) = latest_increment(field) {
        add(Fact::Time(time));
    }
}

/// Returns the time of the latest increment, if `field` is a slot that has one.
fn latest_increment(field: &Field) -> Option<Timestamp> {
    let mut slots = field.cells().filter_map(|cell| match content(cell)? {
        Content::Slot(slot) | Content::EditSlot(slot) => Some((cell, slot)),
        _ => None,
    });
    let (cell, first) = slots.next()?;
    let mut slot = Slot::clone(first);
    for (_, concurrent) in slots {
        slot.merge(concurrent);
    }
    let latest = slot.runs.iter().map(|run| run.time).max()?;
    // A repair of the clock corrects only the time of the cell.
    Some(latest.min(cell.rank.time()))
}
