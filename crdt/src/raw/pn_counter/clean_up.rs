//! Removes what a deleted or expired counter leaves behind.
//!
//! An external writer repeats its whole count, however long it was silent. So its baseline stays
//! after a deletion, as after a reset, until the deadline of the counter has passed.

use std::collections::{BTreeMap, BTreeSet};

use super::{PnCounterView, view::corrections_key};
use crate::raw::{
    Deadline, Dot, FieldCell, FieldKey, OrMapWrite, Origin, Timestamp, Value, VersionVector,
    or_map::{Content, content},
};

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

    /// Returns the deadline of the external counts that a deleted or expired counter has left;
    /// `None` if it has left none, or if it still stores data.
    #[must_use]
    pub fn tallies_deadline(&self) -> Option<Deadline> {
        if self.map.has_data() {
            return None;
        }
        self.external_slots().next()?;
        let cells = self.map.entity.cells_of(&deadline_key());
        let deadlines = cells.filter_map(|cell| {
            let Content::LastDeadline(deadline) = content(cell)? else {
                return None;
            };
            Some(*deadline)
        });
        // Of concurrent deletions, the longest lifetime wins. In doubt, the counts stay.
        Some(deadlines.max().unwrap_or(Deadline::Never))
    }

    /// Adds the deadline of the counter to a `write` that cancels all its data, if external counts
    /// will be left.
    pub(super) fn keep_deadline(&self, write: &mut OrMapWrite<'_>) {
        if self.external_slots().next().is_some()
            && let Some(latest) = self.map.generations().max()
        {
            write.replace(
                deadline_key(),
                Content::LastDeadline(latest.deadline).into(),
            );
        }
    }

    /// Like [`OrMapView::clean_up`](crate::raw::OrMapView::clean_up), before the time of this view.
    /// It also forgets the external counts whose deadline was before `forgotten_ms`.
    #[must_use]
    pub fn clean_up(
        &self,
        stable: &VersionVector,
        returning: &BTreeSet<Origin>,
        forgotten_ms: u64,
        dot: Dot,
        time: Timestamp,
    ) -> Vec<FieldCell> {
        let is_stable = |key: &FieldKey| {
            let mut cells = self.map.entity.cells_of(key);
            cells.all(|cell| stable.covers(cell.dot))
        };
        let mut cells = self.map.clean_up(stable, returning, self.now_ms, dot, time);
        let mut write = self.map.write(dot, time, self.now_ms);
        if !cells.is_empty() && !self.exists() {
            self.keep_deadline(&mut write);
        }
        if self
            .tallies_deadline()
            .is_some_and(|deadline| deadline < Deadline::At(forgotten_ms))
        {
            let slots = self.external_slots().map(|stored| stored.key.clone());
            let keys: Vec<_> = slots.chain([deadline_key()]).collect();
            // They go together, because a count without the deadline would stay for ever.
            if keys.iter().all(is_stable) {
                for key in keys {
                    write.replace(key, Value::Tombstone);
                }
            }
        }
        if self.has_unused_corrections() && is_stable(&corrections_key()) {
            write.replace(corrections_key(), Value::Tombstone);
        }
        cells.extend(write.finish());
        cells
    }

    fn has_unused_corrections(&self) -> bool {
        self.corrections().is_some_and(|corrections| {
            let mut all = corrections.settled.iter().chain(&corrections.pending);
            all.all(|correction| self.generation(correction).is_none())
        })
    }
}

fn deadline_key() -> FieldKey {
    FieldKey::Attribute("deadline".into())
}
