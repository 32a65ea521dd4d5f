//! Protects later writes from the version of an offline edit, which its client may have invented.
//!
//! A replica cannot check a version that names writes which it lacks. But no client has read the
//! future. So the times of a version count only up to the write that stores the edit. And a replica
//! deletes a cancellation that names a write which it has not made yet.

use super::{Deadline, Generation, OrMapWrite, part::Cancellation};
use crate::raw::{FieldCell, Observation, Origin, Timestamp, Value};

/// The longest lifetime that a version can pass on: a hundred years.
const MAX_LIFETIME_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1_000;

impl OrMapWrite<'_> {
    /// Begins the cancellation of an edit that was made at `edit_time`; `None` if `observation` is
    /// known to be invented.
    pub(super) fn new_cancellation(
        &self,
        observation: &Observation,
        edit_time: Timestamp,
    ) -> Option<Cancellation> {
        if self.is_invented(observation) {
            return None;
        }
        let mut observation = observation.clone();
        if !observation.dots.is_empty() {
            observation.time = observation.time.max(edit_time);
        }
        observation.time = observation.time.min(self.time);
        Some(Cancellation {
            observation,
            fields: [].into(),
        })
    }

    /// Limits the times of the generation in a version. Old generations share a deadline by their
    /// range of times, so one from the future could make all later writes expire.
    pub(super) fn limit_generation(&self, mut generation: Generation) -> Generation {
        // A repair of the clock leaves the ids of generations as they are.
        let is_stored = |id| self.map.stored_generations().any(|stored| stored.id == id);
        if generation.id.time > self.time && !is_stored(generation.id) {
            generation.id.time = self.time;
        }
        if let Deadline::At(deadline_ms) = &mut generation.deadline {
            *deadline_ms = (*deadline_ms).min(self.time.unix_ms() + MAX_LIFETIME_MS);
        }
        generation
    }

    /// Returns the cells that delete the invented cancellations. These could hide an increment or
    /// an offline edit of this write, because neither is protected by its time.
    pub(super) fn delete_invented_cancellations(&self) -> Vec<FieldCell> {
        let cancellations = self.map.cancellations.iter();
        let invented: Vec<_> = cancellations
            .filter(|(_, cancellation)| self.is_invented(&cancellation.observation))
            .collect();
        if invented.is_empty() {
            return Vec::new();
        }
        // The writer has not observed the hidden data, so it must not come back.
        let map = self.map.completed();
        let mut write = map.write(self.dot, self.time, self.now_ms);
        map.remove_data(&mut write, &[], |_, _| false, |_| false);
        for (path, _) in map.masks.iter().filter(|(_, mask)| mask.is_dirty) {
            write.write_mask(path, &[]);
        }
        for (key, _) in invented {
            write.replace((*key).clone(), Value::Tombstone);
        }
        write.take_cells()
    }

    /// Returns true if `observation` names this write, or increments that its replica never made.
    fn is_invented(&self, observation: &Observation) -> bool {
        let origin = Origin::from(self.dot.replica);
        let has_future_count = (observation.counts.iter())
            .any(|(owner, count)| *owner == origin && count.epoch.max(count.last) >= self.dot.seq);
        let exceeds_slot = || {
            self.map.single_slots(None).any(|stored| {
                stored.slot.owner == origin
                    && stored.slot.count_in(observation) > Some(stored.slot.end())
            })
        };
        observation.covers(self.dot) || has_future_count || exceeds_slot()
    }
}
