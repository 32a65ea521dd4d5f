//! An entry as it is shown: the combined cells of its field, and its twins.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{CausalContext, Cell, Entity, Field};

use super::{
    parts::LABEL,
    revision::{Revision, Uniqueness},
};
use crate::fields::attributes::stored_field;

/// An entry that is not deleted.
#[derive(Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) attribute: &'a str,
    pub(crate) field: &'a Field,
    pub(super) revision: Revision,
    /// The cells that are conflicts, because a later one has changed the same part.
    pub(crate) lost: Vec<&'a Cell>,
    /// The hidden entries with the same content.
    pub(crate) twins: Vec<Self>,
}

impl<'a> Entry<'a> {
    /// Reads one entry of `entity`, without looking for twins.
    pub(crate) fn read(entity: &'a Entity, attribute: &'a str) -> Option<Self> {
        Self::from_field(attribute, stored_field(entity, attribute)?)
    }

    /// Begins with the latest cell, and adds each other one that fits.
    fn from_field(attribute: &'a str, field: &'a Field) -> Option<Self> {
        let mut revision = Revision::from_cell(attribute, field.winner())?;
        let values = field.conflicts().iter();
        let mut lost: Vec<&Cell> = values.filter(|cell| cell.bytes().is_some()).collect();
        // A cell can settle a conflict between two later ones. These fit in the second pass.
        for _pass in 0..2 {
            lost.retain(|cell| {
                let earlier = Revision::from_cell(attribute, cell);
                let Some(merged) = earlier.and_then(|earlier| revision.merge(&earlier)) else {
                    return true;
                };
                revision = merged;
                false
            });
        }
        Some(Self {
            attribute,
            field,
            revision,
            lost,
            twins: Vec::new(),
        })
    }

    /// Returns the entries that `entity` shows, or showed before it was deleted.
    ///
    /// Of twins, the one with the smallest id is shown. Edits do not change this choice, so two
    /// nodes never delete each other's twin.
    pub(crate) fn read_all(entity: &'a Entity) -> Vec<Self> {
        let mut stored: Vec<Self> = entity
            .fields()
            .filter_map(|(key, field)| Self::from_field(key.attribute()?, field))
            .collect();
        stored.sort_by_key(|entry| entry.revision.uniqueness());
        let mut entries: Vec<Self> = Vec::new();
        let mut indexes = BTreeMap::new();
        for entry in stored {
            let keys = entry.revision.parts.keys();
            let mut same = keys.iter().filter_map(|key| indexes.get(key).copied());
            if let Some(index) = same.find(|index: &usize| entries[*index].can_hide(&entry)) {
                entries[index].twins.push(entry);
            } else {
                indexes.extend(keys.into_iter().map(|key| (key, entries.len())));
                entries.push(entry);
            }
        }
        entries
    }

    /// Like [`Self::read_all`], for a writer that had `seen` only some writes. A twin that it had
    /// not seen is somebody else's addition, so it stays a separate entry. A writer without a
    /// version edits the entry as it is shown, unless that would settle a conflict.
    pub(crate) fn read_seen(entity: &'a Entity, seen: &CausalContext) -> Vec<Self> {
        let mut entries = Self::read_all(entity);
        let mut separate = Vec::new();
        for entry in entries.iter_mut().filter(|_| entity.is_visible()) {
            let source = entry.label_source();
            let agrees = |twin: &Self| twin.lost.is_empty() && !twin.has_other_label(source);
            if seen.is_empty() && entry.with_twins().all(agrees) {
                continue;
            }
            let is_known = entry.revision.is_content_seen(seen);
            separate.extend(
                entry
                    .twins
                    .extract_if(.., |twin| !is_known || !twin.is_seen(seen)),
            );
        }
        entries.extend(separate);
        entries
    }

    /// Returns true if `other`, which has the same content, is a twin.
    fn can_hide(&self, other: &Self) -> bool {
        other.revision.uniqueness() == Uniqueness::Unique
            && self.revision.uniqueness() == Uniqueness::Unique
    }

    fn label(&self) -> Option<&str> {
        self.revision.parts.texts[LABEL].as_deref()
    }

    /// Returns true if both have a label, and not the same.
    pub(crate) fn has_other_label(&self, other: &Self) -> bool {
        let labels = self.label().zip(other.label());
        labels.is_some_and(|(ours, theirs)| ours != theirs)
    }

    /// Returns this entry and its twins.
    pub(crate) fn with_twins(&self) -> impl Iterator<Item = &Self> {
        core::iter::once(self).chain(&self.twins)
    }

    /// Returns the one of [`Self::with_twins`] whose label is shown: the latest that has a label.
    pub(crate) fn label_source(&self) -> &Self {
        let latest = self.with_twins().max_by_key(|entry| {
            let winner = entry.field.winner();
            (entry.label().is_some(), winner.rank, winner.dot)
        });
        latest.unwrap_or(self)
    }

    /// Returns the value that is shown, without provenance.
    pub(crate) fn value(&self) -> Option<Vec<u8>> {
        let mut parts = self.revision.parts.clone();
        parts.copy_part(&self.label_source().revision.parts, LABEL);
        parts.encode()
    }

    /// Returns the value that would be shown without twins.
    pub(crate) fn own_value(&self) -> Option<Vec<u8>> {
        self.revision.parts.encode()
    }

    /// Returns the cells of the field whose changes are all in the value.
    pub(crate) fn merged_cells(&self) -> impl Iterator<Item = &'a Cell> {
        let is_lost = |cell: &Cell| self.lost.iter().any(|lost| lost.dot == cell.dot);
        let cells = self.field.cells();
        cells.filter(move |cell| cell.bytes().is_some() && !is_lost(cell))
    }

    /// Returns true if `seen` covers all values of the field.
    fn is_seen(&self, seen: &CausalContext) -> bool {
        let mut cells = self.field.cells();
        cells.all(|cell| cell.bytes().is_none() || seen.covers(cell.dot))
    }
}
