//! Selects the fields for a view of a large map. It takes the sum of a chunk instead of its slots,
//! where that gives the same results.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    keys::{KeyRange, PATH_PREFIX, key_length, value_key},
    lifetimes::Lifetimes,
    path::Path,
    summary::{Chunk, SlotSum},
};
use crate::raw::{Entity, Field, FieldKey};

/// The objects of which a view has only some members, by the text of their paths.
pub(super) type SelectedMembers = BTreeMap<String, BTreeSet<String>>;

/// The input of a view.
pub(super) struct Selection<'a> {
    /// `None` if sums are not allowed, because an offline edit cancels single slots.
    lifetimes: Option<Lifetimes>,
    pub(super) fields: Vec<(&'a FieldKey, &'a Field)>,
    pub(super) sums: Vec<(&'a Chunk, &'a SlotSum)>,
}

impl<'a> Selection<'a> {
    pub(super) const fn new(lifetimes: Option<Lifetimes>) -> Self {
        Self {
            lifetimes,
            fields: Vec::new(),
            sums: Vec::new(),
        }
    }

    /// Adds all of `chunk`, except the subtrees for which `skip` returns true.
    pub(super) fn add(&mut self, chunk: &'a Chunk, skip: &mut impl FnMut(&'a Chunk) -> bool) {
        if !chunk.summary().has_content || skip(chunk) || self.add_sum(chunk) {
            return;
        }
        self.fields
            .extend(chunk.entries().iter().map(|(key, field)| (key, field)));
        for child in chunk.children() {
            self.add(child, skip);
        }
    }

    /// Adds the values, creations and masks at `paths`, below them and above them. Returns the
    /// members that it has selected in the objects above.
    pub(super) fn add_paths(
        &mut self,
        entity: &'a Entity,
        paths: &BTreeSet<Path<'_>>,
    ) -> SelectedMembers {
        let mut selected = SelectedMembers::new();
        let mut paths: Vec<_> = paths.iter().collect();
        paths.dedup_by(|later, earlier| later.starts_with(earlier));
        for same_field in paths.chunk_by(|one, other| one.field == other.field) {
            let name = same_field[0].field;
            self.fields.extend(entity.fields.get(&value_key(name)));
            if let Some(root) = entity.fields.root() {
                self.add_range(root, &KeyRange::single_values(name));
            }
        }
        for path in paths {
            self.fields.extend(entity.nested_fields(path));
            for (object, name) in path.steps() {
                selected
                    .entry(object.to_string())
                    .or_default()
                    .insert(name.to_owned());
            }
        }
        for object in selected.keys() {
            for kind in ['-', '=', '{'] {
                self.fields
                    .extend(entity.fields_with_prefix(&format!("{PATH_PREFIX}{object}{kind}")));
            }
        }
        selected
    }

    /// Adds the fields of `chunk` that are in `range`.
    pub(super) fn add_range(&mut self, chunk: &'a Chunk, range: &KeyRange) {
        let has_only_longer_names = chunk.summary().min_key_length > key_length(&range.first);
        if has_only_longer_names || (range.contains(&chunk.first().0) && self.add_sum(chunk)) {
            return;
        }
        let fields = chunk.entries().iter().map(|(key, field)| (key, field));
        self.fields
            .extend(fields.filter(|(key, _)| range.contains(key)));
        let indexes = chunk.child_index(&range.first)..=chunk.child_index(&range.last);
        for child in chunk.children().get(indexes).unwrap_or_default() {
            self.add_range(child, range);
        }
    }

    /// Returns false if no sum can stand for `chunk`.
    fn add_sum(&mut self, chunk: &'a Chunk) -> bool {
        if let (Some(sum), Some(lifetimes)) = (&chunk.summary().slots, &self.lifetimes)
            && sum.expires_together(lifetimes)
        {
            self.sums.push((chunk, sum));
            return true;
        }
        false
    }
}
