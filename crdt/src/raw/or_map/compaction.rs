//! Frees a map that is full of tombstones.
//!
//! Each removed field leaves a tombstone with its name, for as long as deletions are remembered.
//! After a write that cancels the whole map, one *clearing* can stand for all of them. Each replica
//! must then index the whole map again, so this is only for maps that would soon refuse writes.

use std::collections::BTreeMap;

use super::{Content, OrMapView, keys::content};
use crate::raw::{CausalContext, Cell, Dot, FieldCell, FieldKey, Value};

impl OrMapView<'_> {
    /// This must be the view of a map after the write `dot`. Returns other cells for that write,
    /// which leave no tombstones but edit markers. Returns `None` if an earlier value is left.
    ///
    /// Law: replicas show the same with these cells, also after merges with concurrent writes.
    #[must_use]
    pub fn compacted_write(&self, dot: Dot) -> Option<Vec<FieldCell>> {
        if self.all_entries().any(|entry| entry.cell.dot != dot) {
            return None;
        }
        let mut cells = BTreeMap::new();
        let mut retain = |key: &FieldKey, cell: &Cell, value: Value| {
            let cell = FieldCell::new(key.clone(), cell.rank, dot, CausalContext::default(), value);
            cells.entry(key.clone()).or_insert(cell);
        };
        for entry in self.all_entries() {
            retain(entry.key, entry.cell, entry.cell.value.clone());
        }
        // Concurrent writes still need the baselines, the deadlines and the cancellations.
        for stored in self.single_slots(None) {
            let slot = Box::new(stored.slot.into_owned());
            let content = if stored.creates_map {
                Content::Slot(slot)
            } else {
                Content::EditSlot(slot)
            };
            retain(stored.key, stored.cell, content.into());
        }
        for (key, cell) in &self.metadata {
            let value = if let Some(Content::Lifetimes(_)) = content(cell) {
                Content::Lifetimes(Box::new(self.lifetimes.clone().into_owned())).into()
            } else {
                cell.value.clone()
            };
            retain(key, cell, value);
        }
        let earlier = self
            .entity
            .cells()
            .flat_map(|(_, cell)| cell.named_dots())
            .filter(|other| *other != dot);
        let clearing =
            FieldCell::from_dots(FieldKey::Clearing(dot.replica), dot, earlier.collect());
        Some(cells.into_values().chain([clearing]).collect())
    }
}
