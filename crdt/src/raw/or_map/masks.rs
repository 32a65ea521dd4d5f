//! Cancels data that a tombstone cannot cancel. A view applies both kinds of cells when it reads.
//!
//! - A *mask* cancels a part of a value. For example, `{"a":1,"b":2}` is one cell, and a patch
//!   removes `a`. To write the rest again would be a new write, which a concurrent removal has not
//!   observed. So the cell stays, and a mask at `a` names it. `erasure` removes the bytes of `a`.
//! - A *cancellation* cancels writes that had not arrived when their node merged an offline edit.
//!   The clean-up replaces it by tombstones and masks.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{
    Content, Entry, OrMapView, OrMapWrite, Path,
    keys::{EarlierEdits, cancelled_edits, content, is_nested_cancellation, mask_key},
    part::{TaggedValue, ValueId},
    path,
    view::Mask,
};
use crate::raw::{Cell, Dot, Entity, FieldKey, Observation, Rank, Value};

impl<'a> OrMapView<'a> {
    /// Returns the members of the value of `entry` that are cancelled. Each is a list of names that
    /// begins inside that value.
    pub fn masked_members(&self, entry: &Entry<'a>) -> impl Iterator<Item = Vec<&str>> {
        self.masks
            .range(entry.path()..)
            .take_while(|(path, _)| path.starts_with(&entry.path()))
            .filter(|(_, mask)| mask.values.contains(&entry.id()))
            .filter_map(|(path, _)| path.members.strip_prefix(entry.members))
            .map(|members| path::names(members).collect())
    }

    /// Returns true if a part of a value of the field `name` may be cancelled.
    #[must_use]
    pub fn has_masks(&self, name: &str) -> bool {
        let masks: &BTreeMap<Path<'_>, Mask> = &self.masks;
        masks
            .range(Path::from(name)..)
            .next()
            .is_some_and(|(path, _)| path.field == name)
    }

    /// Returns the values that a mask at `path` can name: those at the path and above it.
    pub(super) fn values_above(&self, path: &Path<'_>) -> Vec<Entry<'a>> {
        let mut above = Path::from(path.field);
        let mut values = self.entries_at(&above).to_vec();
        for name in path::names(&path.members) {
            above = above.join(name);
            values.extend(self.entries_at(&above));
        }
        values.retain(|entry| !entry.is_creation());
        values
    }

    /// Returns the values that are masked at `path`, and are still stored.
    pub(super) fn masked_values(&self, path: &Path<'_>) -> BTreeSet<ValueId> {
        let masks: &BTreeMap<Path<'_>, Mask> = &self.masks;
        let Some(mask) = masks.get(path) else {
            return BTreeSet::new();
        };
        let stored = self.values_above(path).into_iter().map(|entry| entry.id());
        stored.filter(|id| mask.values.contains(id)).collect()
    }

    /// Returns the paths whose cells differ from [`Self::masked_values`].
    pub(super) fn outdated_masks(&self) -> impl Iterator<Item = &Path<'a>> {
        self.masks
            .iter()
            .filter(|(path, mask)| mask.is_dirty || self.masked_values(path) != mask.values)
            .map(|(path, _)| path)
    }

    pub(super) fn apply_cancellations(&mut self) {
        let mut cancelled = BTreeSet::new();
        for (key, cancellation) in self.cancellations.clone() {
            let observation = &cancellation.observation;
            let (own, exempt) = cancelled_edits(key)
                .map_or_default(|edits| (edit_writes(self.entity, &edits), edits.exempt_fields));
            // The time protects later writes from a version that names dots of the future.
            let is_observed = |entry: &Entry<'_>| {
                let Cell { dot, rank, .. } = entry.cell;
                (own.contains(dot) && exempt.iter().all(|name| name != entry.name))
                    || (observation.covers(*dot) && rank.time() <= observation.time)
            };
            for scope in &cancellation.fields {
                let path = scope.as_deref().map(|text| cancelled_path(key, text));
                self.cancel_observed_increments(path.as_ref(), observation);
                let entries = self.observed_entries(path, is_observed);
                cancelled.extend(entries.iter().map(|entry| (entry.key, entry.cell.dot)));
            }
        }
        for entries in [&mut self.entries, &mut self.creations] {
            let is_cancelled =
                |entry: &mut Entry<'a>| cancelled.contains(&(entry.key, entry.cell.dot));
            self.cancelled.extend(entries.extract_if(.., is_cancelled));
        }
    }

    /// Returns the entries that a client cancels at `path`, or in the whole map. Masks the values
    /// above `path`, which stay stored.
    fn observed_entries(
        &mut self,
        path: Option<Path<'a>>,
        is_observed: impl Fn(&Entry<'_>) -> bool,
    ) -> Vec<Entry<'a>> {
        let Some(path) = path else {
            return self.all_entries().copied().filter(is_observed).collect();
        };
        let mut masked = self.values_above(&path);
        masked.retain(|entry| is_observed(entry) && entry.path() != path);
        let mut entries = self.entries_below(&path).to_vec();
        entries.retain(|entry| is_observed(entry) && !masked.contains(entry));
        for entry in masked {
            let mask = self.masks.entry(path.clone()).or_default();
            mask.is_dirty |= mask.values.insert(entry.id());
        }
        entries
    }

    fn cancel_observed_increments(&mut self, path: Option<&Path<'_>>, observation: &Observation) {
        let start = path.map_or(0, |path| {
            self.slots
                .partition_point(|stored| stored.name < path.field)
        });
        let slots = self.slots[start..].iter_mut();
        for stored in slots.take_while(|stored| path.is_none_or(|path| *path == stored.name.into()))
        {
            let observed = stored.slot.observed_by(observation);
            stored.is_dirty |= stored.slot.to_mut().cancel(observed);
        }
    }
}

/// Reads one of the fields or paths of the cancellation with this `key`.
pub(super) fn cancelled_path<'a>(key: &FieldKey, text: &'a str) -> Path<'a> {
    let nested = path::parse(text).filter(|_| is_nested_cancellation(key));
    nested.map_or(text.into(), |(field, members)| Path::new(field, members))
}

impl OrMapWrite<'_> {
    /// Writes the mask at `path` again, with `more` values.
    ///
    /// The mask of another replica can arrive before a value that it names. So its cell stays,
    /// unless `is_stable` says that nothing is on its way any more.
    pub(super) fn write_mask(&mut self, path: &Path<'_>, more: &[Entry<'_>], is_stable: bool) {
        let mut values = self.map.masked_values(path);
        let key = mask_key(path);
        let seen = self.map.entity.field(&key).map_or_default(|field| {
            let is_early = |cell: &&Cell| {
                !is_stable
                    && cell.dot.replica != self.dot.replica
                    && matches!(content(cell), Some(Content::Mask(named)) if !named.is_subset(&values))
            };
            field.seen_except(field.cells().filter(is_early).map(|cell| cell.dot))
        });
        values.extend(more.iter().map(Entry::id));
        if values.is_empty() {
            self.push(key, Rank::default(), seen, Value::Tombstone);
        } else {
            self.push(key, Rank::at(self.time), seen, Content::Mask(values).into());
        }
    }
}

impl Entity {
    /// Returns the fields of a map to which cancellations apply; `None` if that is all of them.
    #[must_use]
    pub fn cancelled_fields(&self) -> Option<BTreeSet<&str>> {
        let metadata = OrMapView::from_fields(self, OrMapView::metadata_fields(self));
        let mut names = BTreeSet::new();
        for (key, cancellation) in metadata.cancellations {
            for scope in &cancellation.fields {
                names.insert(cancelled_path(key, scope.as_deref()?).field);
            }
        }
        Some(names)
    }

    /// Returns the value with which `cell` is written again under another dot. Masks know a value
    /// by its first dot, so it takes that along, also for masks that have not arrived.
    #[must_use]
    pub fn rewritten_value(key: &FieldKey, cell: &Cell) -> Value {
        let can_be_masked = |entry: &Entry<'_>| !entry.is_creation() && key.map_path().is_some();
        let Some(entry) = Entry::new(key, cell).filter(can_be_masked) else {
            return cell.value.clone();
        };
        Content::TaggedValue(Box::new(TaggedValue {
            generation: entry.generation,
            creates_map: entry.creates_map,
            id: Some(entry.id()),
            bytes: entry.bytes.into(),
        }))
        .into()
    }
}

/// Returns the writes that have applied `edits`.
fn edit_writes(entity: &Entity, edits: &EarlierEdits) -> BTreeSet<Dot> {
    let client = &edits.client;
    let Range { start, end } = &edits.numbers;
    entity
        .attributes_in(format!("{client}{start}")..format!("{client}{end}"))
        .flat_map(|(_, marker)| marker.cells().map(|cell| cell.dot))
        .collect()
}
