//! A chunk: some consecutive fields of an entity.
//!
//! The versions of an entity share the chunks that did not change. A chunk of a large entity
//! remembers the results that need all its cells, so a request visits few cells of other chunks.

use std::sync::{Arc, OnceLock};

use crate::raw::{CausalContext, Dot, Field, FieldKey, ReplicaId, or_map::ChunkSummary};

/// Consecutive fields of an entity, sorted by key. There is at least one. A clone shares them.
#[derive(Clone, Debug)]
pub struct Chunk(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    fields: Vec<(FieldKey, Field)>,
    index: OnceLock<Box<ChunkIndex>>,
}

/// The remembered results of a chunk.
#[derive(Debug)]
pub(crate) struct ChunkIndex {
    /// The dots of all cells, sorted.
    dots: Vec<Dot>,
    /// The last of `dots`. Replica ids rise with time, so it spares most searches for new writes.
    greatest: Option<Dot>,
    pub(crate) last_dots: CausalContext,
    pub(crate) summary: ChunkSummary,
}

impl ChunkIndex {
    pub(crate) fn has_dot(&self, dot: Dot) -> bool {
        Some(dot) <= self.greatest && self.dots.binary_search(&dot).is_ok()
    }

    pub(crate) fn last_dot(&self, replica: ReplicaId) -> Option<Dot> {
        self.greatest.filter(|dot| replica <= dot.replica)?;
        self.last_dots.get(replica)
    }
}

impl Chunk {
    pub(crate) fn new(fields: Vec<(FieldKey, Field)>) -> Self {
        let index = OnceLock::new();
        Self(Arc::new(Shared { fields, index }))
    }

    /// Returns the fields, sorted by key.
    #[must_use]
    #[inline]
    pub fn fields(&self) -> &[(FieldKey, Field)] {
        &self.0.fields
    }

    /// Returns the least key.
    #[must_use]
    pub fn first_key(&self) -> &FieldKey {
        &self.0.fields[0].0
    }

    /// Returns true if one chunk is a clone of the other, and neither has changed since.
    #[must_use]
    #[inline]
    pub fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns the fields for a change. It copies them if a clone exists.
    pub(crate) fn fields_mut(&mut self) -> &mut Vec<(FieldKey, Field)> {
        if self.is_shared() {
            *self = Self::new(self.0.fields.clone());
        }
        let shared = Arc::get_mut(&mut self.0).expect("no clone exists");
        shared.index.take();
        &mut shared.fields
    }

    pub(crate) fn index(&self) -> &ChunkIndex {
        self.0.index.get_or_init(|| {
            let cells = self.fields().iter().flat_map(|(_, field)| field.cells());
            let mut dots: Vec<Dot> = cells.map(|cell| cell.dot).collect();
            dots.sort_unstable();
            Box::new(ChunkIndex {
                greatest: dots.last().copied(),
                last_dots: dots.iter().copied().collect(),
                dots,
                summary: ChunkSummary::new(self.fields()),
            })
        })
    }
}
