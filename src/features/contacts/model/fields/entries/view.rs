//! Views of an entity in which the winning cell of each entry has the value that is shown. A view
//! is never stored.

use std::borrow::Cow;

use grapevine_crdt::raw::{Cell, Entity, FieldCell, FieldKey, Value};
use serde_json::Value as Json;

use super::{Entry, is_entry, without_provenance};
use crate::fields::{attributes::Attributes, element::Kind};

impl<'a> Entry<'a> {
    /// Returns the entries that consist of several cells. Most contacts have none, and for most of
    /// those this decodes nothing.
    pub(crate) fn read_combined(entity: &'a Entity) -> Vec<Self> {
        if !may_have_combined(entity) {
            return Vec::new();
        }
        let mut entries = Self::read_all(entity);
        entries.retain(|entry| !entry.twins.is_empty() || !entry.field.conflicts().is_empty());
        entries
    }
}

/// Twins are elements of one list that come from different writes.
fn may_have_combined(entity: &Entity) -> bool {
    let mut previous = None;
    entity.fields().any(|(key, field)| {
        let name = key.attribute().unwrap_or_default();
        if !field.conflicts().is_empty() {
            return is_entry(name);
        }
        let dot = field.winner().dot;
        Kind::from_attribute(name).is_some_and(|(kind, _)| {
            let previous = previous.replace((kind, dot));
            previous.is_some_and(|(other_kind, other_dot)| other_kind == kind && other_dot != dot)
        })
    })
}

/// Returns the view for reading. Use [`plain_value`] before you compare or copy its bytes.
pub(crate) fn combined(entity: &Entity) -> Cow<'_, Entity> {
    editable(entity, &Entry::read_combined(entity))
}

/// Returns the attributes that `entity` shows.
pub(crate) fn visible(entity: &Entity) -> Attributes {
    if entity.is_visible() {
        last_values(entity)
    } else {
        Attributes::new()
    }
}

/// Returns the attributes that `entity` shows, or showed before it was deleted.
pub(crate) fn last_values(entity: &Entity) -> Attributes {
    let view = combined(entity);
    let values = view.fields().filter_map(|(key, field)| {
        let name = key.attribute()?;
        let bytes = field.winner().bytes()?;
        Some((name.to_owned(), plain_value(name, bytes).to_vec()))
    });
    values.collect()
}

/// Returns the value of any attribute without provenance.
pub(crate) fn plain_value<'a>(attribute: &str, bytes: &'a [u8]) -> &'a [u8] {
    if is_entry(attribute) {
        without_provenance(bytes)
    } else {
        bytes
    }
}

/// Returns the view from which an edit is computed. The cells of `entries` keep their dots and
/// times, but have no provenance, and all that are no conflicts have the value that is shown.
pub(crate) fn editable<'a>(entity: &'a Entity, entries: &[Entry<'_>]) -> Cow<'a, Entity> {
    if entries.is_empty() {
        return Cow::Borrowed(entity);
    }
    let mut view = entity.clone();
    view.retain(|key, cell| {
        let mut replaced = entries.iter().flat_map(Entry::with_twins);
        cell.bytes().is_none() || replaced.all(|entry| key.attribute() != Some(entry.attribute))
    });
    let mut insert = |field, cell: &Cell, bytes: Option<&[u8]>| {
        let mut cell = cell.clone();
        if let Some(bytes) = bytes {
            cell.value = Value::Bytes(bytes.to_vec());
        }
        view.merge_cell(FieldCell { field, cell });
    };
    for entry in entries {
        let key = FieldKey::Attribute(entry.attribute.into());
        let value = entry.value();
        for cell in entry.merged_cells() {
            insert(key.clone(), cell, value.as_deref());
        }
        for cell in &entry.lost {
            insert(key.clone(), cell, cell.bytes().map(without_provenance));
        }
        // A twin may be the edit that has revived the contact. As a register, it still keeps the
        // view visible, and is no attribute.
        let hidden = entry.twins.iter().flat_map(|twin| twin.field.cells());
        for (index, cell) in hidden.enumerate() {
            let key = FieldKey::Register(format!("{}/{index}", entry.attribute).into());
            insert(key, cell, None);
        }
    }
    Cow::Owned(view)
}

/// Returns a merge patch of a contact in which the ids of hidden twins are replaced by those of the
/// entries that are shown. A client may have read such an id before the twins met.
#[must_use]
pub fn with_visible_ids<'a>(entity: &Entity, patch: &'a Json) -> Cow<'a, Json> {
    let mut patch = Cow::Borrowed(patch);
    for entry in Entry::read_combined(entity) {
        for twin in &entry.twins {
            if let Some((list, id)) = entry.attribute.split_once('/')
                && let Some((_, hidden_id)) = twin.attribute.split_once('/')
                && let Some(Json::Object(changes)) = patch.to_mut().get_mut(list)
                && !changes.contains_key(id)
                && let Some(mut change) = changes.remove(hidden_id)
            {
                if change["id"] == hidden_id {
                    change["id"] = id.into();
                }
                changes.insert(id.to_owned(), change);
            }
        }
    }
    patch
}
