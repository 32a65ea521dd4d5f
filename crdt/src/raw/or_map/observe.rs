//! Makes an [`Observation`] of an entity, and compares the two.

use core::iter;
use std::collections::{BTreeMap, BTreeSet};

use super::{Count, Generation, MapSummary, VersionIndex, keys::content, version_index::DotKind};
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
        let (dots, generation, time): (CausalContext, _, _) =
            if let Some(index) = usable_index(entity) {
                let generation = MapSummary::of_large(entity).and_then(|summary| summary.latest);
                (
                    index.last_dots(DotKind::Named).collect(),
                    generation,
                    index.latest_time(),
                )
            } else {
                let dots = entity
                    .digested()
                    .flat_map(|(_, cell)| cell.seen.iter().chain([cell.dot]));
                let map = OrMapView::new(entity);
                (dots.collect(), map.generations().max(), map.latest_time())
            };
        let mut context = BTreeMap::new();
        for dot in dots.iter() {
            let seq: &mut Seq = context.entry(Origin::from(dot.replica)).or_default();
            *seq = dot.seq.max(*seq);
        }
        Self {
            context,
            dots: BTreeSet::new(),
            counts: counts(entity).take(MAX_COUNTS).collect(),
            generation,
            time,
        }
    }

    /// Returns true if the client had observed all values and increments of `entity`.
    #[must_use]
    pub fn covers_all(&self, entity: &Entity) -> bool {
        let covers_cells = match entity.fields.existing_version_index() {
            _ if !entity.is_visible() => true,
            Some(index) => index
                .dots_after(DotKind::Digested, &self.context)
                .all(|dot| self.covers(dot)),
            None => entity.digested().all(|(_, cell)| self.covers(cell.dot)),
        };
        covers_cells && counts(entity).all(|count| self.counts.contains(&count))
    }

    /// Returns those of the `candidates` that the client had not observed, and of which `entity`
    /// has more than markers. `is_candidate` must be true for exactly the `candidates`.
    ///
    /// In a large entity, it visits about as many candidates as there are such unobserved writes.
    pub fn unobserved_among(
        &self,
        entity: &Entity,
        candidates: impl Iterator<Item = Dot>,
        is_candidate: impl Fn(Dot) -> bool,
    ) -> BTreeSet<Dot> {
        let Some(index) = entity.fields.version_index() else {
            let unobserved: BTreeSet<_> = candidates.filter(|dot| !self.covers(*dot)).collect();
            return entity
                .cells()
                .filter(|(_, cell)| !cell.is_marker() && unobserved.contains(&cell.dot))
                .map(|(_, cell)| cell.dot)
                .collect();
        };
        let unobserved = || {
            let dots = index.dots_after(DotKind::Replaceable, &self.context);
            dots.filter(|dot| !self.covers(*dot))
        };
        // Either list can be long: the client has saved one field often, or others have written
        // many fields. So both advance in step, and the shorter one gives the result.
        let mut rest = unobserved();
        let mut found = BTreeSet::new();
        for dot in candidates {
            if rest.next().is_none() {
                return unobserved().filter(|dot| is_candidate(*dot)).collect();
            }
            if !self.covers(dot) && index.contains(DotKind::Replaceable, dot) {
                found.insert(dot);
            }
        }
        found
    }

    /// Returns the generations of the values that the client's own edits have in the whole map.
    pub(super) fn own_generations(&self, map: &OrMapView<'_>) -> Vec<Generation> {
        if self.dots.is_empty() {
            return Vec::new();
        }
        if let Some(index) = usable_index(map.entity) {
            let stored = self.dots.iter().flat_map(|dot| index.generations(*dot));
            return stored
                .map(|generation| map.lifetimes.resolve(generation))
                .collect();
        }
        map.completed()
            .all_entries()
            .filter(|entry| self.is_own(entry.cell.dot))
            .map(|entry| entry.generation)
            .collect()
    }

    /// Returns true if this can be a version of `entity`: it is empty, or it names a write that the
    /// entity holds or replaced.
    #[must_use]
    pub fn is_of(&self, entity: &Entity) -> bool {
        self.is_empty() || entity.is_empty() || !self.context(entity).is_empty()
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

impl OrMapView<'_> {
    /// Returns the time of the latest value, creation or increment, even if it has expired.
    pub(super) fn latest_time(&self) -> Timestamp {
        let of_entries = self.all_entries().map(|entry| entry.cell.rank.time());
        let of_runs = self.runs().map(|run| run.time);
        of_entries.chain(of_runs).max().unwrap_or_default()
    }
}

/// Returns the index, unless a removal or a cancellation hides cells: it knows nothing of these.
fn usable_index(entity: &Entity) -> Option<&VersionIndex> {
    let index = entity.fields.existing_version_index()?;
    let metadata = OrMapView::from_fields(entity, OrMapView::metadata_fields(entity));
    (metadata.cancellations.is_empty() && entity.removed().is_empty()).then_some(index)
}

/// Returns the end of each slot that has increments. It reads the slots in steps, because the
/// callers need only the first ones.
fn counts(entity: &Entity) -> impl Iterator<Item = (Origin, Count)> {
    let mut slots = entity
        .fields_with_prefix("+")
        .filter(|(_, field)| field.cells().any(|cell| content(cell).is_some()))
        .peekable();
    let steps = iter::from_fn(move || {
        slots.peek()?;
        let fields = slots
            .by_ref()
            .take(MAX_COUNTS)
            .chain(OrMapView::metadata_fields(entity));
        Some(
            OrMapView::from_fields(entity, fields)
                .counts()
                .collect::<Vec<_>>(),
        )
    });
    steps.flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raw::{EDIT_MARKER_PREFIX, FieldCell, FieldKey, Rank, ReplicaId, Value};

    #[test]
    fn a_save_visits_few_of_the_earlier_saves_of_its_field() {
        let dot = |seq| Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
        let mut entity = Entity::default();
        for seq in 1..=400 {
            let map = OrMapView::new(&entity);
            let mut write = map.write(dot(seq), Timestamp::from_unix_ms(seq), seq);
            let name = if seq == 1 { "title" } else { "text" };
            let mut cells = write.set(name, Vec::new()).finish();
            if seq > 1 {
                let key = FieldKey::Attribute(format!("{EDIT_MARKER_PREFIX}{seq}").into());
                let seen = CausalContext::default();
                cells.push(FieldCell::new(
                    key,
                    Rank::default(),
                    dot(seq),
                    seen,
                    Value::Tombstone,
                ));
            }
            entity.merge_under(None, cells);
            // The title is from somebody else, so no search among the saves finds it.
            let mut visited = 0;
            let saves = (2..=seq).map(dot).inspect(|_| visited += 1);
            let is_save = |dot| !entity.edit_markers_of(dot).is_empty();
            let found = Observation::default().unobserved_among(&entity, saves, is_save);
            assert_eq!(found, (seq > 1).then(|| dot(seq)).into_iter().collect());
            assert!(!entity.is_large() || visited <= 3, "{visited} of {seq}");
        }
    }
}
