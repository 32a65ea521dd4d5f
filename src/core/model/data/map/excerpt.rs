//! The part of a map that one write can change. A check of the write reads only that part, so its
//! cost does not grow with the map.
//!
//! Law: outside its excerpt, a map shows the same before and after the write.

use std::{borrow::Cow, collections::BTreeSet};

use grapevine_crdt::raw::{Entity, FieldCell, LazyOrMap, OrMapView};
use serde_json::Value;

use super::Map;

/// The part of a map to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Excerpt {
    /// All fields.
    Whole,
    /// Only these fields.
    Fields(BTreeSet<String>),
    /// Only these members of the object in one field. They are sorted.
    Members(&'static str, Vec<String>),
}

impl Excerpt {
    /// Returns the fields that `cells` change in the map `before`, and the fields `others`.
    pub fn from_fields<'a>(
        before: &Entity,
        cells: &'a [FieldCell],
        others: impl Iterator<Item = &'a str>,
        now_ms: u64,
    ) -> Self {
        if !changes_only_named_paths(before, cells, now_ms) {
            return Self::Whole;
        }
        let written = cells.iter().filter_map(|cell| cell.field.map_field());
        Self::Fields(written.chain(others).map(str::to_owned).collect())
    }

    /// Returns the members of the object in `field` that `cells` change.
    pub(crate) fn from_members(
        field: &'static str,
        [before, after]: [&Entity; 2],
        cells: &[FieldCell],
        now_ms: u64,
    ) -> Self {
        let mut names = BTreeSet::new();
        let mut is_changed = false;
        let keys = cells.iter().map(|cell| &cell.field);
        for key in keys.filter(|key| key.map_field() == Some(field)) {
            is_changed = true;
            let path = key.map_path();
            match path.as_ref().and_then(|path| path.names().nth(1)) {
                Some(name) => drop(names.insert(name.to_owned())),
                None if key.is_creation() => {}
                None => return Self::Whole,
            }
        }
        let excerpt = Self::Members(field, names.into_iter().collect());
        // If the field becomes an object or stops being one, all its members appear or go.
        let has_object = |entity| {
            let map = Map::read(entity, now_ms);
            map.is_some_and(|map| !is_changed || map.excerpt(&excerpt)[field].is_object())
        };
        let is_exact = changes_only_named_paths(before, cells, now_ms)
            && before.fence() == after.fence()
            && has_object(before)
            && has_object(after);
        if is_exact { excerpt } else { Self::Whole }
    }

    /// Returns a view that has at least this part of `map`.
    pub fn view<'m, 'a>(&self, map: &'m LazyOrMap<'a>) -> Cow<'m, OrMapView<'a>> {
        match self {
            Self::Whole => Cow::Borrowed(map.whole()),
            Self::Fields(names) => map.partial(names.iter().map(String::as_str)),
            Self::Members(field, names) => Cow::Owned(map.members(field, names)),
        }
    }

    /// Removes the other members from the `value` of a field. A view of a small map has them, and
    /// that of a large one does not.
    pub(crate) fn trim(&self, value: &mut Value) {
        if let (Self::Members(_, names), Value::Object(members)) = (self, value) {
            members.retain(|name, _| names.binary_search(name).is_ok());
        }
    }

    /// Returns true if the field `name` belongs to this part.
    pub(super) fn has_field(&self, name: &str) -> bool {
        match self {
            Self::Whole => true,
            Self::Fields(names) => names.contains(name),
            Self::Members(field, _) => *field == name,
        }
    }
}

/// A creation of an absent map can reveal edits that have arrived early. A new lifetime, a
/// cancellation or a removal of the map concerns fields that its key does not name.
fn changes_only_named_paths(before: &Entity, cells: &[FieldCell], now_ms: u64) -> bool {
    let mut keys = cells.iter().map(|cell| &cell.field);
    keys.all(|key| key.map_field().is_some() || key.is_edit_marker() || key.is_creation())
        && Map::read(before, now_ms).is_some()
}
