//! Writes values with other times than that of their write.

use super::{
    Content, Deadline, Entry, Generation, OrMapView, OrMapWrite, Path,
    keys::{content, creation_keys, value_keys},
    part::TaggedValue,
};
use crate::raw::{
    CausalContext, Cell, Dot, FieldCell, MAX_CONFLICTS, Observation, Rank, Timestamp,
};

/// A value that returns to a map.
#[derive(Clone, Debug)]
pub struct RestoredValue<'a> {
    /// The path at which it was written.
    pub path: Path<'a>,
    /// The time of that write.
    pub time: Timestamp,
    /// `None` for the creation of an object.
    pub bytes: Option<Vec<u8>>,
}

impl OrMapWrite<'_> {
    /// Like [`Self::reset`], but it cancels nothing.
    pub fn begin_generation(&mut self, deadline: Deadline) -> &mut Self {
        self.generation = Some(self.new_generation(deadline));
        self
    }

    /// Cancels the entries for which `is_replaced` is true, and stores `values` beside the others.
    /// A path can get one value and one creation.
    pub fn restore(
        &mut self,
        values: Vec<RestoredValue<'_>>,
        is_replaced: impl Fn(&Entry<'_>) -> bool,
    ) -> &mut Self {
        let generation = self.join();
        self.cancel_values(&self.map.entries, &is_replaced);
        let now = self.time;
        for RestoredValue { path, time, bytes } in values {
            let mut entries = self.map.entries_at(&path).to_vec();
            entries.retain(|entry| entry.is_creation() == bytes.is_none());
            let staying = entries.iter().filter(|entry| !is_replaced(entry));
            let staying: Vec<_> = staying.take(MAX_CONFLICTS).copied().collect();
            // A backup can be from a cluster whose clocks were ahead.
            self.time = time.min(now);
            if let Some(bytes) = bytes {
                let content = if path.is_field() {
                    Content::Value(generation, bytes.into())
                } else {
                    edited_value(generation, bytes)
                };
                self.store(value_keys(&path, self.dot), content, &entries, &staying);
            } else {
                let keys = creation_keys(Some(&path), self.dot);
                self.store(keys, Content::Creation(generation), &entries, &staying);
            }
        }
        self.time = now;
        self
    }

    /// Cancels the increments that have expired, and those that `observation` has.
    pub fn cancel_increments_of(&mut self, observation: &Observation) -> &mut Self {
        for stored in self.map.single_slots(None) {
            let mut slot = stored.slot.into_owned();
            let expired = slot.prefix(|run| !run.generation.is_live(self.now_ms));
            if slot.cancel(expired.max(slot.observed_by(observation))) {
                self.replace_slot(stored.key, slot);
            }
        }
        self
    }
}

impl OrMapView<'_> {
    /// Returns a cell of the write `dot` that makes `bytes` the latest value of the nested `path`,
    /// and cancels nothing. It expires with the value in `source`; `None` if that has no value.
    #[must_use]
    pub fn overriding_cell(
        &self,
        path: &Path<'_>,
        bytes: Vec<u8>,
        source: &Cell,
        dot: Dot,
    ) -> Option<FieldCell> {
        let generation = match content(source)? {
            Content::Value(generation, _) => *generation,
            Content::TaggedValue(value) => value.generation,
            _ => return None,
        };
        let others = self.values_above(path);
        let others = others.iter().chain(self.entries_at(path));
        let latest = others.map(|entry| entry.cell.rank).max()?;
        // In a field of its own, no causal context can replace the cell.
        let key = value_keys(path, dot).find(|key| self.entity.field(key).is_none())?;
        Some(FieldCell::new(
            key,
            Rank::new(latest.get().saturating_add(1)),
            dot,
            CausalContext::default(),
            edited_value(generation, bytes).into(),
        ))
    }
}

/// Returns a value that does not create its map.
fn edited_value(generation: Generation, bytes: Vec<u8>) -> Content {
    Content::TaggedValue(Box::new(TaggedValue {
        generation,
        creates_map: false,
        id: None,
        bytes: bytes.into(),
    }))
}
