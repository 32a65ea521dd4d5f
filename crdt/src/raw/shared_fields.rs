//! The fields of an entity: a sorted list, in [chunks](Chunk). Most entities have one chunk.
//!
//! A clone costs no copy, and a change of a clone copies only the chunk with the changed field.

use core::{fmt, mem, ops::Range, slice};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::SerializeMap as _};

use crate::raw::{
    Cell, Chunk, Field, FieldKey,
    cell_totals::{CellTotals, Sign},
    or_map::MapSummary,
    pairs,
};

/// The number of fields from which an entity is *large*.
pub const LARGE_ENTITY_FIELDS: usize = 256;

/// A chunk with more fields is split.
const MAX_CHUNK_FIELDS: usize = 64;

/// The same for a chunk of a large entity that a change has to copy. So a field that changes often,
/// such as the slot of a running node, soon has a short chunk.
const MAX_COPIED_FIELDS: usize = 4;

/// A copy-on-write map of fields. An empty one needs no allocation.
#[derive(Clone, Default)]
pub(crate) struct SharedFields(Option<Arc<Shared>>);

#[derive(Clone)]
struct Shared {
    chunks: Vec<Chunk>,
    totals: CellTotals,
    summary: OnceLock<Box<MapSummary>>,
    counter: OnceLock<Box<CounterSummary>>,
}

/// The value and the deadline of a counter, with the times at which it has them.
type CounterSummary = ((i128, Option<u64>), Range<u64>);

impl SharedFields {
    /// `fields` must be sorted by key, and have each key once.
    pub(crate) fn new(mut fields: Vec<(FieldKey, Field)>) -> Self {
        if fields.is_empty() {
            return Self(None);
        }
        let totals = CellTotals::new(&fields);
        let mut chunks = Vec::with_capacity(fields.len().div_ceil(MAX_CHUNK_FIELDS));
        while fields.len() > MAX_CHUNK_FIELDS {
            let last = fields.split_off(fields.len() - MAX_CHUNK_FIELDS);
            chunks.push(Chunk::new(last));
        }
        fields.shrink_to_fit();
        chunks.push(Chunk::new(fields));
        chunks.reverse();
        Self(Some(Arc::new(Shared {
            chunks,
            totals,
            summary: OnceLock::new(),
            counter: OnceLock::new(),
        })))
    }

    /// Removes all fields and returns them. It copies them if a clone exists.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = (FieldKey, Field)> + use<> {
        let shared = self.0.take().map(Arc::unwrap_or_clone);
        let chunks = shared.into_iter().flat_map(|shared| shared.chunks);
        chunks.flat_map(|mut chunk| mem::take(chunk.fields_mut()))
    }

    #[inline]
    pub(crate) fn totals(&self) -> CellTotals {
        self.0
            .as_ref()
            .map(|chunk| chunk.totals)
            .unwrap_or_default()
    }

    #[inline]
    pub(crate) fn chunks(&self) -> &[Chunk] {
        self.0.as_ref().map_or(&[], |shared| &shared.chunks)
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_> {
        Iter([].iter(), self.chunks().iter())
    }

    /// Returns the fields from `first` on.
    pub(crate) fn iter_from(&self, first: &FieldKey) -> Iter<'_> {
        let mut chunks = self.chunks()[self.chunk_index(first)..].iter();
        let fields = chunks.next().map(Chunk::fields).unwrap_or_default();
        let start = fields.partition_point(|(key, _)| key < first);
        Iter(fields[start..].iter(), chunks)
    }

    pub(crate) fn get(&self, key: &FieldKey) -> Option<(&FieldKey, &Field)> {
        let fields = self.chunks().get(self.chunk_index(key))?.fields();
        let (key, field) = &fields[fields
            .binary_search_by(|(stored, _)| stored.cmp(key))
            .ok()?];
        Some((key, field))
    }

    /// Returns the index of the chunk that has `key`, or would get it.
    fn chunk_index(&self, key: &FieldKey) -> usize {
        let later = self.chunks().get(1..).unwrap_or_default();
        later.partition_point(|chunk| chunk.first_key() <= key)
    }

    /// Merges a cell into its field. Returns true if the field changed.
    pub(crate) fn merge(&mut self, key: FieldKey, cell: Cell) -> bool {
        let chunk = self.chunk_index(&key);
        let Some(shared) = self.0.as_mut().map(Arc::make_mut) else {
            *self = Self::new(vec![(key, Field::new(cell))]);
            return true;
        };
        shared.summary.take();
        shared.counter.take();
        let is_hot =
            shared.totals.fields >= LARGE_ENTITY_FIELDS && shared.chunks[chunk].is_shared();
        let fields = shared.chunks[chunk].fields_mut();
        let (changed, max_fields) = match fields.binary_search_by(|(stored, _)| stored.cmp(&key)) {
            Ok(index) => {
                let (_, field) = &mut fields[index];
                shared.totals.count(&key, field, Sign::Minus);
                let changed = field.merge(key.rule(), cell);
                shared.totals.count(&key, field, Sign::Plus);
                (
                    changed,
                    if is_hot {
                        MAX_COPIED_FIELDS
                    } else {
                        MAX_CHUNK_FIELDS
                    },
                )
            }
            Err(index) => {
                let field = Field::new(cell);
                shared.totals.count(&key, &field, Sign::Plus);
                fields.insert(index, (key, field));
                (true, MAX_CHUNK_FIELDS)
            }
        };
        if fields.len() > max_fields {
            let upper = Chunk::new(fields.split_off(fields.len() / 2));
            fields.shrink_to_fit();
            shared.chunks.insert(chunk + 1, upper);
        }
        changed
    }

    /// Returns the summary of the fields as a map. `compute` must depend only on them.
    pub(crate) fn map_summary(&self, compute: impl FnOnce() -> MapSummary) -> Option<&MapSummary> {
        Some(self.0.as_ref()?.summary.get_or_init(|| Box::new(compute())))
    }

    /// Returns the first result of `compute` since the last change of the fields.
    pub(crate) fn counter_summary(
        &self,
        compute: impl FnOnce() -> CounterSummary,
    ) -> Option<&CounterSummary> {
        Some(self.0.as_ref()?.counter.get_or_init(|| Box::new(compute())))
    }
}

/// Iterates over the rest of one chunk, and then over the later chunks.
#[derive(Default)]
pub(crate) struct Iter<'a>(slice::Iter<'a, (FieldKey, Field)>, slice::Iter<'a, Chunk>);

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a FieldKey, &'a Field);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let Self(fields, chunks) = self;
        if fields.as_slice().is_empty() {
            *fields = chunks.next()?.fields().iter();
        }
        fields.next().map(|(key, field)| (key, field))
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
        let mut fields: Vec<(FieldKey, Field)> = pairs::deserialize(deserializer)?;
        // A repair saves the cells of a damaged row, so a wrong order is no error.
        if !fields.is_sorted_by(|(one, _), (next, _)| one < next) {
            fields.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            fields.dedup_by(|(one, _), (other, _)| one == other);
        }
        Ok(Self::new(fields))
    }
}
