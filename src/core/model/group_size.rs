//! The number of entities in a group, by generation. So a reader knows the size of a set at any
//! time, without reading its members.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Entity, GenerationId};
use serde::{Deserialize, Serialize};

/// The generations in which one entity has values. Usually there is one.
pub type Generations = BTreeSet<GenerationId>;

/// Returns the generations of the values of `entity`.
#[must_use]
pub fn generations(entity: &Entity) -> Generations {
    let cells = entity.cells();
    let generations = cells.filter_map(|(_, cell)| GenerationId::from_cell(cell));
    generations.collect()
}

/// The numbers of the entities of a group that have values, expired ones included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGroupSize(BTreeMap<Generations, u64>);

impl KeyGroupSize {
    /// Counts an entity, unless it has no generation.
    pub fn add(&mut self, generations: Generations) {
        if !generations.is_empty() {
            *self.0.entry(generations).or_default() += 1;
        }
    }

    /// Undoes [`Self::add`].
    pub fn remove(&mut self, generations: &Generations) {
        match self.0.get_mut(generations) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(self.0.remove(generations)),
        }
    }

    /// Returns true if no entity is counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of entities with a value in a generation that `includes` accepts.
    pub fn count(&self, includes: impl Fn(GenerationId) -> bool) -> u64 {
        let counts = self.0.iter();
        let counts = counts.filter(|(generations, _)| generations.iter().copied().any(&includes));
        counts.map(|(_, count)| count).sum()
    }

    /// Returns all generations that have values.
    #[must_use]
    pub fn generations(&self) -> Generations {
        self.0.keys().flatten().copied().collect()
    }
}
