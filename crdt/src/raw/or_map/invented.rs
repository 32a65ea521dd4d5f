//! Protects later writes from the generation in a version that a client may have invented.

use super::{Deadline, GenerationId, OrMapWrite};
use crate::raw::Observation;

/// The longest lifetime that such a version can pass on: a hundred years.
const MAX_LIFETIME_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1_000;

impl OrMapWrite<'_> {
    /// Makes an `observation` that may be invented name a stored generation, or a new one.
    ///
    /// Old generations share a deadline by their range of times. So invented ones could give a
    /// deadline to generations that the client has never seen.
    pub fn limit_generation(&self, observation: &mut Observation) {
        let Some(generation) = &mut observation.generation else {
            return;
        };
        let id = generation.id;
        if self.map.stored_generations().all(|stored| stored.id != id) {
            *generation = self.map.lifetimes.resolve(*generation);
            generation.id = GenerationId::new(self.dot, self.time);
        }
        if let Deadline::At(deadline_ms) = &mut generation.deadline {
            *deadline_ms = (*deadline_ms).min(self.time.unix_ms() + MAX_LIFETIME_MS);
        }
    }
}
