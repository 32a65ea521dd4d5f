//! The number of entities in a family, by generation. So a reader knows the size of a set at any
//! time, without reading its members.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Entity, GenerationId};
use serde::{Deserialize, Serialize};

use crate::short_hash;

/// The generations in which one entity has values. Usually there is one.
pub type Generations = BTreeSet<GenerationId>;

/// Returns the generations of the values of `entity`.
#[must_use]
pub fn generations(entity: &Entity) -> Generations {
    let cells = entity.cells();
    let generations = cells.filter_map(|(_, cell)| GenerationId::from_cell(cell));
    generations.collect()
}

/// The numbers of the entities of a family that have values, expired ones included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FamilySize(BTreeMap<Generations, Totals>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Totals {
    count: u64,
    /// The wrapping sum of the hashes of the keys.
    key_hash: u128,
}

impl FamilySize {
    /// Counts the entity with `key`, unless it has no generation.
    pub fn add(&mut self, key: &str, generations: Generations) {
        if !generations.is_empty() {
            let totals = self.0.entry(generations).or_default();
            totals.count += 1;
            totals.key_hash = totals.key_hash.wrapping_add(short_hash(key.as_bytes()));
        }
    }

    /// Undoes [`Self::add`].
    pub fn remove(&mut self, key: &str, generations: &Generations) {
        match self.0.get_mut(generations) {
            Some(totals) if totals.count > 1 => {
                totals.count -= 1;
                totals.key_hash = totals.key_hash.wrapping_sub(short_hash(key.as_bytes()));
            }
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
        self.totals(includes).map(|totals| totals.count).sum()
    }

    /// Returns a hash of the keys of the entities that [`Self::count`] counts.
    pub fn key_hash(&self, includes: impl Fn(GenerationId) -> bool) -> u128 {
        self.totals(includes)
            .map(|totals| totals.key_hash)
            .fold(0, u128::wrapping_add)
    }

    fn totals(&self, includes: impl Fn(GenerationId) -> bool) -> impl Iterator<Item = &Totals> {
        self.0
            .iter()
            .filter(move |(generations, _)| generations.iter().copied().any(&includes))
            .map(|(_, totals)| totals)
    }

    /// Returns all generations that have values.
    #[must_use]
    pub fn generations(&self) -> Generations {
        self.0.keys().flatten().copied().collect()
    }
}
