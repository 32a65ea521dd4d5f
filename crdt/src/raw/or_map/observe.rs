//! Makes an [`Observation`] of an entity, and compares the two.

use std::collections::{BTreeMap, BTreeSet};

use crate::raw::{
    CausalContext, Dot, Entity, OrMapView, Origin, Seq, Timestamp, observation::Observation,
};

/// Maximum number of slots whose counts an observation has. Of a further slot, an edit cancels
/// nothing that its replica has added to since.
const MAX_COUNTS: usize = 256;

impl Observation {
    /// Returns what a client observes when it reads `entity`.
    #[must_use]
    pub fn new(entity: &Entity) -> Self {
        let mut context = BTreeMap::new();
        for (_, cell) in entity.digested() {
            for dot in cell.seen.iter().chain([cell.dot]) {
                let seq: &mut Seq = context.entry(Origin::from(dot.replica)).or_default();
                *seq = dot.seq.max(*seq);
            }
        }
        let map = OrMapView::new(entity);
        Self {
            context,
            dots: BTreeSet::new(),
            counts: map.counts().take(MAX_COUNTS).collect(),
            generation: map.generations().max(),
            time: map
                .all_entries()
                .map(|entry| entry.cell.rank.time())
                .fold(map.updated(0), Ord::max),
        }
    }

    /// Returns the latest time of a write that the client had read.
    #[must_use]
    pub fn latest_time(&self) -> Timestamp {
        let start = self.generation.map(|generation| generation.id.time);
        self.time.max(start.unwrap_or_default())
    }

    /// Returns true if the client had observed all values and increments of `entity`.
    #[must_use]
    pub fn covers_all(&self, entity: &Entity) -> bool {
        entity.digested().all(|(_, cell)| self.covers(cell.dot))
            && OrMapView::new(entity)
                .counts()
                .all(|count| self.counts.contains(&count))
    }

    /// Returns what the client had read, up to the writes that `entity` still names. A removal
    /// with an invented sequence number would otherwise cover all later writes.
    #[must_use]
    pub fn context(&self, entity: &Entity) -> CausalContext {
        let dots = entity
            .cells()
            .flat_map(|(_, cell)| cell.seen.iter().chain([cell.dot]));
        let read = |dot: Dot| {
            Some(Dot::new(
                dot.replica,
                dot.seq.min(*self.context.get(&dot.replica.into())?),
            ))
        };
        dots.filter_map(read).collect()
    }
}
