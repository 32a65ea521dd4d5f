//! The fields of an entity, in a [persistent tree](tree).
//!
//! A clone costs no copy, and a change of a clone copies only the leaf with the changed field.

use core::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeMap as _};

use crate::raw::{
    Cell, Field, FieldKey,
    cell_totals::{CellTotals, Sign},
    dot_index::DotIndex,
    or_map::{
        Chunk, ChunkSummary, MapSummary, MaskCandidates, VersionIndex, further_slot_bytes,
        further_slots_bytes,
    },
    pairs, tree,
};

/// The number of fields from which an entity is *large*.
pub const LARGE_ENTITY_FIELDS: usize = 256;

pub(crate) type Iter<'a> = tree::Iter<'a, FieldKey, Field, ChunkSummary>;

/// A copy-on-write map of fields. An empty one needs no allocation.
#[derive(Clone, Default)]
pub(crate) struct SharedFields(Option<Arc<Shared>>);

#[derive(Clone)]
struct Shared {
    root: Chunk,
    totals: CellTotals,
    /// These three are computed at their first use. Then each merge updates them.
    dots: OnceLock<DotIndex>,
    versions: OnceLock<VersionIndex>,
    further_slots_bytes: OnceLock<usize>,
    summary: OnceLock<Box<MapSummary>>,
    mask_candidates: MaskCandidates,
}

impl SharedFields {
    /// `fields` must be sorted by key, and have each key once.
    pub(crate) fn new(mut fields: Vec<(FieldKey, Field)>) -> Self {
        if fields.is_empty() {
            return Self(None);
        }
        fields.shrink_to_fit();
        Self(Some(Arc::new(Shared {
            totals: CellTotals::new(&fields),
            root: Chunk::new(fields),
            dots: OnceLock::new(),
            versions: OnceLock::new(),
            further_slots_bytes: OnceLock::new(),
            summary: OnceLock::new(),
            mask_candidates: MaskCandidates::default(),
        })))
    }

    /// A repair saves the cells of a damaged row, so a wrong order is no error.
    pub(crate) fn from_unsorted(mut fields: Vec<(FieldKey, Field)>) -> Self {
        if !fields.is_sorted_by(|(one, _), (next, _)| one < next) {
            fields.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            fields.dedup_by(|(one, _), (other, _)| one == other);
        }
        Self::new(fields)
    }

    /// Returns true if a clone exists.
    pub(crate) fn is_shared(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|shared| Arc::strong_count(shared) > 1)
    }

    /// Removes all fields and returns them. It copies them if a clone exists.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = (FieldKey, Field)> + use<> {
        let shared = self.0.take().map(Arc::unwrap_or_clone);
        shared
            .map_or_default(|shared| shared.root.into_entries())
            .into_iter()
    }

    #[inline]
    pub(crate) fn totals(&self) -> CellTotals {
        self.0.as_ref().map_or_default(|shared| shared.totals)
    }

    #[inline]
    pub(crate) fn root(&self) -> Option<&Chunk> {
        self.0.as_ref().map(|shared| &shared.root)
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_> {
        self.root().map_or_default(Chunk::iter)
    }

    /// Returns the fields from `first` on.
    pub(crate) fn iter_from(&self, first: &FieldKey) -> Iter<'_> {
        self.root().map_or_default(|root| root.iter_from(first))
    }

    pub(crate) fn get(&self, key: &FieldKey) -> Option<(&FieldKey, &Field)> {
        self.root()?.get(key)
    }

    /// Merges a cell into its field. Returns true if the field changed.
    pub(crate) fn merge(&mut self, key: FieldKey, cell: Cell) -> bool {
        self.update(key, cell, true)
    }

    /// Replaces the stored cell that has the dot of `cell`. They must differ only in their bytes.
    pub(crate) fn overwrite(&mut self, key: FieldKey, cell: Cell) {
        self.update(key, cell, false);
    }

    fn update(&mut self, key: FieldKey, cell: Cell, is_merge: bool) -> bool {
        let Some(shared) = self.0.as_mut().map(Arc::make_mut) else {
            *self = Self::new(vec![(key, Field::new(cell))]);
            return true;
        };
        if let Some(summary) = shared.summary.take() {
            shared.mask_candidates = summary.outdated_masks;
        }
        if is_merge {
            shared.mask_candidates.add_key(&key);
        }
        if let Some(bytes) = shared.further_slots_bytes.get_mut() {
            *bytes += further_slot_bytes(&shared.root, &key);
        }
        let mut count = |key: &FieldKey, field: &Field, sign| {
            shared.totals.count(key, field, sign);
            if let Some(versions) = shared.versions.get_mut() {
                versions.count(key, field, sign);
            }
            if let Some(dots) = shared.dots.get_mut() {
                field.cells().for_each(|cell| match sign {
                    Sign::Plus => dots.insert(cell.dot),
                    Sign::Minus => dots.remove(cell.dot),
                });
            }
        };
        let mut changed = true;
        shared.root.update(key, |key, stored| {
            let field = match stored {
                Some(mut field) => {
                    count(key, &field, Sign::Minus);
                    if is_merge {
                        changed = field.merge(key.rule(), cell);
                    } else {
                        field.overwrite(cell);
                    }
                    field
                }
                None => Field::new(cell),
            };
            count(key, &field, Sign::Plus);
            Some(field)
        });
        changed
    }

    /// Returns the dots of a large entity. A small one is faster without an index.
    pub(crate) fn dot_index(&self) -> Option<&DotIndex> {
        let shared = self.0.as_ref()?;
        let compute = || {
            let cells = self.iter().flat_map(|(_, field)| field.cells());
            DotIndex::new(cells.map(|cell| cell.dot).collect())
        };
        (shared.totals.fields >= LARGE_ENTITY_FIELDS).then(|| shared.dots.get_or_init(compute))
    }

    /// Like [`Self::dot_index`], for versions. Only offline edits build this index.
    pub(crate) fn version_index(&self) -> Option<&VersionIndex> {
        let shared = self.0.as_ref()?;
        let compute = || VersionIndex::new(self.iter());
        (shared.totals.fields >= LARGE_ENTITY_FIELDS).then(|| shared.versions.get_or_init(compute))
    }

    /// Returns the index if it is built already.
    pub(crate) fn existing_version_index(&self) -> Option<&VersionIndex> {
        self.0.as_ref()?.versions.get()
    }

    pub(crate) fn further_slots_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |shared| {
            *shared
                .further_slots_bytes
                .get_or_init(|| further_slots_bytes(&shared.root))
        })
    }

    /// Returns the summary of the fields as a map. `compute` must depend only on them.
    pub(crate) fn map_summary(
        &self,
        compute: impl FnOnce(&MaskCandidates) -> MapSummary,
    ) -> Option<&MapSummary> {
        let shared = self.0.as_ref()?;
        Some(
            shared
                .summary
                .get_or_init(|| Box::new(compute(&shared.mask_candidates))),
        )
    }
}

impl PartialEq for SharedFields {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for SharedFields {}

impl fmt::Debug for SharedFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for SharedFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.totals().fields))?;
        for (key, field) in self.iter() {
            map.serialize_entry(key, field)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for SharedFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        pairs::deserialize(deserializer).map(Self::from_unsorted)
    }
}
