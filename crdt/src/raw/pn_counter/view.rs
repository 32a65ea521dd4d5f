//! Reads a counter.

use crate::raw::{
    Dot, Entity, FieldKey, OrMapView, Origin,
    or_map::{Content, Correction, Corrections, Generation, StoredSlot, content},
};

/// An external count, as a counter holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TallyCount<'a> {
    /// The writer's name.
    pub writer: &'a str,
    /// The greatest absolute count that the writer has sent.
    pub count: u64,
    /// The part of the count that was not reset, and has not expired.
    pub counted: u64,
}

/// A view of an entity as a counter, at one time.
///
/// ```
/// use grapevine_crdt::raw::{Dot, Entity, PnCounterView, ReplicaId, Seq, Timestamp};
///
/// let dot = |replica, seq| Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq));
/// let (at, mut here) = (Timestamp::from_unix_ms, Entity::default());
/// here.merge_under(None, PnCounterView::new(&here, 1).add(5, None, dot(1, 1), at(1))?);
/// // One replica resets the counter while the other counts down.
/// let mut there = here.clone();
/// here.merge_under(None, PnCounterView::new(&here, 2).reset(dot(1, 2), at(2)));
/// there.merge_under(None, PnCounterView::new(&there, 2).add(-2, None, dot(2, 1), at(2))?);
/// here.merge(&there);
/// assert_eq!(PnCounterView::new(&here, 3).value(), -2);
/// # Ok::<(), grapevine_crdt::raw::CounterError>(())
/// ```
#[derive(Clone, Debug)]
pub struct PnCounterView<'a> {
    pub(super) map: OrMapView<'a>,
    pub(super) now_ms: u64,
}

impl<'a> PnCounterView<'a> {
    /// Creates the counter that `entity` shows at `now_ms` (milliseconds since 1970).
    #[must_use]
    pub fn new(entity: &'a Entity, now_ms: u64) -> Self {
        let map = OrMapView::new(entity);
        Self { map, now_ms }
    }

    /// Returns the sum of the live counts; 0 if there are none.
    #[must_use]
    pub fn value(&self) -> i128 {
        let slots = self.map.slots.iter();
        let sums = slots.filter_map(|stored| stored.slot.sum(self.now_ms));
        let corrections = self.corrections().into_iter();
        corrections
            .flat_map(|corrections| corrections.settled.iter().chain(&corrections.pending))
            .filter(|correction| {
                self.generation(correction)
                    .is_some_and(|generation| generation.is_live(self.now_ms))
            })
            .map(|correction| correction.total)
            .fold(sums.fold(0, i128::saturating_add), i128::saturating_sub)
    }

    /// Returns false if the counter was never changed, was deleted, or has expired.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.map
            .generations()
            .any(|generation| generation.is_live(self.now_ms))
    }

    /// Returns when the counter expires, if it exists and has a lifetime.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        // The first count without a lifetime ends the search.
        let mut generations = self.map.generations();
        let latest_ms = generations.try_fold(0, |ms, generation| {
            Some(generation.deadline.unix_ms()?.max(ms))
        });
        latest_ms.filter(|ms| *ms > self.now_ms)
    }

    /// Returns the external counts, sorted by the names of their writers.
    pub fn tallies(&self) -> impl Iterator<Item = TallyCount<'a>> {
        self.external_slots().map(|stored| TallyCount {
            writer: stored.name,
            count: stored.slot.end().last.get(),
            counted: stored
                .slot
                .sum(self.now_ms)
                .and_then(|sum| sum.try_into().ok())
                .unwrap_or(0),
        })
    }

    /// Returns the external count of `writer`, if it has sent one.
    #[must_use]
    pub fn tally(&self, writer: &str) -> Option<TallyCount<'a>> {
        self.tallies().find(|tally| tally.writer == writer)
    }

    /// Returns true if the slot of its replica includes the count `dot`, even if a reset has
    /// cancelled it.
    #[must_use]
    pub fn has_count(&self, dot: Dot) -> bool {
        let stored = self.map.slot("", dot.replica.into());
        stored.is_some_and(|stored| stored.slot.end().last >= dot.seq)
    }

    pub(super) fn external_slots(&self) -> impl Iterator<Item = &StoredSlot<'a>> {
        let slots = self.map.slots.iter();
        slots.filter(|stored| stored.slot.owner == Origin::EXTERNAL)
    }

    /// Returns the corrections that apply. Of concurrent ones, these are the most settled.
    pub(super) fn corrections(&self) -> Option<&'a Corrections> {
        let cells = self.map.entity.cells_of(&corrections_key());
        let all = cells.filter_map(|cell| {
            let Content::Corrections(corrections) = content(cell)? else {
                return None;
            };
            Some((corrections.settled_until, cell.rank, &**corrections))
        });
        all.max().map(|(.., corrections)| corrections)
    }

    /// Returns the generation of the corrected counts; `None` if one is cancelled, or has not
    /// arrived.
    pub(super) fn generation(&self, correction: &Correction) -> Option<Generation> {
        let slot = self.map.slot("", correction.owner)?.slot;
        slot.generation_of(correction.last)
            .and(slot.generation_of(correction.first))
    }
}

pub(super) fn corrections_key() -> FieldKey {
    FieldKey::Attribute("corrections".into())
}
