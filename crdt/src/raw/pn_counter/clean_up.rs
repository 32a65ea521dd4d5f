//! Removes what a deleted or expired counter leaves behind.

use std::collections::BTreeMap;

use super::{PnCounterView, view::corrections_key};
use crate::raw::{Dot, FieldCell, FieldKey, Origin, Timestamp, Value, VersionVector};

impl PnCounterView<'_> {
    /// Like [`OrMapView::clean_up_times`](crate::raw::OrMapView::clean_up_times), without external
    /// counts.
    #[must_use]
    pub fn clean_up_times(&self) -> BTreeMap<u64, usize> {
        let mut times = self.map.clean_up_times();
        if self.has_unused_corrections() {
            times.entry(0).or_default();
        }
        times
    }

    /// Returns the external counts that were deleted or have expired: their fields, and the times
    /// of that. Those of a counter that was reset stay until it is deleted, because their writers
    /// go on.
    pub fn deleted_tallies(&self) -> impl Iterator<Item = (&FieldKey, u64)> {
        let may_be_reset = !self.map.entries.is_empty();
        let slots = self.map.slots.iter().filter(move |stored| {
            stored.slot.owner == Origin::EXTERNAL && stored.slot.runs.is_empty() && !may_be_reset
        });
        slots.map(|stored| (stored.key, stored.cell.rank.time().unix_ms()))
    }

    /// Like [`OrMapView::clean_up`](crate::raw::OrMapView::clean_up), before the time of this view.
    /// It also forgets the external counts that were deleted before `forgotten_ms`.
    #[must_use]
    pub fn clean_up(
        &self,
        stable: &VersionVector,
        forgotten_ms: u64,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let mut write = self.map.write(dot, time, self.now_ms);
        for (key, _) in self
            .deleted_tallies()
            .filter(|(_, at_ms)| *at_ms < forgotten_ms)
        {
            write.replace(key.clone(), Value::Tombstone);
        }
        if self.has_unused_corrections() {
            write.replace(corrections_key(), Value::Tombstone);
        }
        let mut cells = write.finish();
        cells.retain(|change| change.cell.seen.iter().all(|dot| stable.covers(dot)));
        cells.extend(self.map.clean_up(stable, self.now_ms, dot, time));
        cells
    }

    fn has_unused_corrections(&self) -> bool {
        self.corrections().is_some_and(|corrections| {
            let mut all = corrections.settled.iter().chain(&corrections.pending);
            all.all(|correction| self.generation(correction).is_none())
        })
    }
}
