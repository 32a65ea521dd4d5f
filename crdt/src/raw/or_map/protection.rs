//! Keeps a write away from some fields, also from their values that have not arrived yet.
//!
//! Such a value needs more than its own cell to stay visible: the map must remain created, and must
//! not expire earlier. So a *protecting* write cancels no creation, and chooses no deadline.

use super::{
    Content, Deadline, Generation, OrMapView, OrMapWrite, Part,
    keys::{cancellation_key, cancelled_edits, field_name, is_nested_cancellation, lifetimes_key},
    masks::cancelled_path,
};
use crate::raw::{FieldCell, FieldKey, Value};

impl<'a> OrMapWrite<'a> {
    /// Makes [`Self::clear`] keep these fields, the creations of the map, and its deadline.
    pub fn protect(&mut self, fields: &'a [String]) -> &mut Self {
        self.protected = Some(fields);
        if self.map.exists(self.now_ms) {
            self.generation = self.map.generations().max();
        } else if self.generation.is_some_and(|generation| {
            generation.deadline != Deadline::Never && generation.is_live(self.now_ms)
        }) {
            // The deadline is from the version of a client, which can be invented.
            self.generation = Some(self.new_generation(Deadline::Never));
        }
        self
    }

    /// Makes this a further edit of a write whose other cells the map has already.
    pub fn resume(&mut self) -> &mut Self {
        let mut entries = self.map.all_entries();
        let own = entries.find(|entry| entry.cell.dot == self.dot);
        self.generation = own
            .map(|entry| entry.generation)
            .or_else(|| self.map.generations().max());
        self.edit()
    }

    /// Makes the data of this write live as long as any other data of the map. Returns true if it
    /// would have expired earlier.
    pub fn outlive_others(&mut self) -> bool {
        let own = self.generation;
        self.generation = own.max(self.map.generations().max());
        let deadline = |generation: Option<Generation>| generation.map(|of| of.deadline);
        deadline(own) < deadline(self.generation)
    }

    /// Cancels the observed data of all fields but the `protected` ones.
    pub(super) fn cancel_except(&mut self, map: &OrMapView<'_>, protected: &[String]) {
        let is_free = |name: &str| protected.iter().all(|field| field != name);
        for name in map.names(0).into_iter().filter(|name| is_free(name)) {
            self.cancel_increments_in(map, Some(name));
        }
        let is_observed = self.is_observed();
        self.cancel_values(&map.entries, |entry| {
            is_free(entry.name) && is_observed(entry)
        });
    }
}

impl FieldKey {
    /// Returns the field of a map to which the values, increments or masks under this key belong.
    #[must_use]
    pub fn map_field(&self) -> Option<&str> {
        if self.attribute()?.starts_with('+') {
            return Some(field_name(self));
        }
        self.map_path().map(|path| path.field())
    }

    /// Returns true for the key of the changed deadlines of a map.
    #[must_use]
    pub fn is_lifetimes(&self) -> bool {
        *self == lifetimes_key()
    }
}

impl OrMapWrite<'_> {
    /// Removes the changes of the fields `names` from the `cells` of a write.
    pub fn omit_fields(cells: &mut Vec<FieldCell>, names: &[String]) {
        let is_selected = |name: &str| names.iter().any(|other| other == name);
        cells.retain_mut(|FieldCell { field, cell }| {
            if let Value::Part(Part(Content::Cancellation(cancellation))) = &mut cell.value {
                cancellation.fields.retain(|scope| {
                    let scope = scope.as_deref();
                    scope.is_none_or(|text| !is_selected(cancelled_path(field, text).field()))
                });
                let Some(mut edits) = cancelled_edits(field) else {
                    return !cancellation.fields.is_empty();
                };
                edits.exempt_fields = names.to_vec();
                *field = cancellation_key(cell.dot, Some(&edits), is_nested_cancellation(field));
                return true;
            }
            !field.map_field().is_some_and(is_selected)
        });
    }
}
