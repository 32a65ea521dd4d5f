//! The conflicts of a contact, and how they are resolved. A conflict is a value that lost a merge,
//! and that the writer of the winning value had not seen.
//!
//! Conflicts are read from the cells alone, in the order of the fields and then of the cells. So
//! every node that holds the same cells lists the same conflicts in the same order. A value that is
//! equal to the shown one is no conflict, because nothing is lost with it. A deletion that lost to
//! a later edit is no conflict either: each node garbage-collects its tombstone at another time,
//! and all nodes must list the same.
//!
//! Edits of different parts of an entry are no conflict.
//!
//! Resolving a conflict is an edit of the field that has seen all of its cells. So it resolves all
//! conflicts of the field, on every node.

use grapevine_crdt::raw::{Cell, Dot, Entity, FieldCell, LwwMapView, Timestamp, Value};
pub use grapevine_model::conflict::{Conflict, ConflictPosition, Settlement, Version};
use serde_json::{Value as Json, json};

use super::authors::author_of;
use crate::fields::{
    attributes::{is_bookkeeping, is_contact, stored_field, with_edit_time},
    element::{Element, Kind},
    entries::{Entry, complete_write, plain_value},
    membership::Membership,
    name_parts::{NameParts, NamePartsExt as _},
    photo::view::{self as photo, PHOTO},
    raw_property::{RAW_PREFIX, RawProperty},
};

/// Lists the conflicts of the contact that `entity` shows, sorted by position; none if it is
/// hidden.
#[must_use]
pub fn conflicts(entity: &Entity) -> Vec<Conflict> {
    if !is_contact(entity) {
        return Vec::new();
    }
    let entries = Entry::read_combined(entity);
    let mut found: Vec<Conflict> = entries
        .iter()
        .flat_map(|entry| entry_conflicts(entity, entry))
        .collect();
    for (key, field) in entity
        .fields()
        .filter(|(_, field)| !field.conflicts().is_empty())
    {
        let Some(name) = key.attribute().filter(|name| !is_bookkeeping(name)) else {
            continue;
        };
        if find_entry(&entries, name).is_some() {
            continue;
        }
        let (api_field, element) = split_named(name, field.cells().filter_map(Cell::bytes));
        let winner = read_version(entity, name, field.winner());
        for cell in field.conflicts() {
            let lost = read_version(entity, name, cell);
            // A membership loses only to a removal, and only if somebody had added it.
            let membership = cell
                .bytes()
                .and_then(|bytes| Membership::decode(name, bytes));
            let is_copy =
                membership.is_some_and(|membership| membership.former.is_some() || !winner.deleted);
            if lost.deleted
                || lost.value == winner.value
                || is_copy
                || is_line_of_element(name, cell)
            {
                continue;
            }
            let position = ConflictPosition::new(name, cell);
            found.push(Conflict {
                id: position.id(),
                position,
                field: api_field.to_owned(),
                members: Vec::new(),
                element: element.clone(),
                lost,
                winner: Some(winner.clone()),
            });
        }
    }
    found.sort_by(|one, other| one.position.cmp(&other.position));
    found
}

/// Returns true for the vCard line from which an element was read. The element has the conflict, if
/// there is one.
fn is_line_of_element(attribute: &str, cell: &Cell) -> bool {
    let field = cell
        .bytes()
        .and_then(|bytes| RawProperty::from_attribute(attribute, bytes)?.field);
    field.is_some_and(|field| Kind::from_list(&field).is_some())
}

/// Returns the entry that is shown for `attribute`, which may be that of a twin.
fn find_entry<'e, 'a>(entries: &'e [Entry<'a>], attribute: &str) -> Option<&'e Entry<'a>> {
    entries
        .iter()
        .find(|entry| entry.with_twins().any(|twin| twin.attribute == attribute))
}

/// Lists the cells that lost in an entry or in its twins, and the twins whose labels lost.
fn entry_conflicts(entity: &Entity, entry: &Entry<'_>) -> Vec<Conflict> {
    let name = entry.attribute;
    let version = |cell, value: Option<Vec<u8>>| Version {
        value: json_value(name, &value.unwrap_or_default()),
        ..read_version(entity, name, cell)
    };
    let (field, element) = split_named(name, core::iter::empty());
    let source = entry.label_source();
    let winner = version(source.field.winner(), entry.value());
    let mut found = Vec::new();
    for twin in entry.with_twins() {
        let label = twin.has_other_label(source).then(|| twin.field.winner());
        for cell in twin.lost.iter().copied().chain(label) {
            let position = ConflictPosition::new(twin.attribute, cell);
            found.push(Conflict {
                id: position.id(),
                position,
                field: field.to_owned(),
                members: Vec::new(),
                element: element.clone(),
                lost: version(cell, offered_value(entity, twin.attribute, cell)),
                winner: Some(winner.clone()),
            });
        }
    }
    found.retain(|conflict| conflict.lost.value != winner.value);
    found
}

/// Returns the value that a user gets by choosing `cell`. The winning cell of a twin stands for all
/// cells that are combined with it.
fn offered_value(entity: &Entity, attribute: &str, cell: &Cell) -> Option<Vec<u8>> {
    let is_winner = stored_field(entity, attribute)?.winner().dot == cell.dot;
    match is_winner.then(|| Entry::read(entity, attribute)).flatten() {
        Some(entry) => entry.own_value(),
        None => Some(plain_value(attribute, cell.bytes()?).to_vec()),
    }
}

/// Returns the cells of the write `dot` at `time` that resolves the conflict `id` and all others of
/// its field; `None` if there is no such conflict, for example because it was already resolved.
#[must_use]
pub fn settle(
    entity: &Entity,
    id: &str,
    settlement: Settlement,
    dot: Dot,
    time: Timestamp,
) -> Option<Vec<FieldCell>> {
    let conflict = conflicts(entity).into_iter().find(|found| found.id == id)?;
    let name = conflict.position.attribute;
    let field = stored_field(entity, &name)?;
    let chosen_dot = match settlement {
        Settlement::Choose => conflict.position.order.0.1,
        Settlement::Dismiss => field.winner().dot,
    };
    let chosen = field.cells().find(|cell| cell.dot == chosen_dot)?;
    let map = LwwMapView::new(entity);
    let entries = Entry::read_all(entity);
    let entry = find_entry(&entries, &name);
    let value = match entry.filter(|_| settlement == Settlement::Dismiss) {
        Some(entry) => entry.value(),
        None => offered_value(entity, &name, chosen),
    };
    let name = entry.map_or(name.as_str(), |entry| entry.attribute);
    let mut cells = match value {
        Some(bytes) => map.set(name, &bytes, dot, time),
        None => with_edit_time(entity, map.unset(name, dot, time)),
    };
    complete_write(entity, &entries, &mut cells, None);
    Some(cells)
}

fn read_version(entity: &Entity, attribute: &str, cell: &Cell) -> Version {
    Version {
        value: cell
            .bytes()
            .map_or(Json::Null, |bytes| json_value(attribute, bytes)),
        deleted: cell.value == Value::Tombstone,
        replica: cell.dot.replica,
        author: author_of(entity, cell.dot),
        at: cell.rank.time(),
    }
}

/// Splits the name of an attribute into field and element. The element of a membership is the name
/// of the group in its `values`.
pub(crate) fn split_named<'a, 'v>(
    attribute: &'a str,
    mut values: impl Iterator<Item = &'v [u8]>,
) -> (&'a str, Option<String>) {
    let (field, element) = match attribute.split_once('/') {
        _ if attribute == PHOTO => (photo::FIELD, None),
        Some((field, element)) => (field, Some(element)),
        None => (attribute, None),
    };
    let group = values.find_map(|bytes| Membership::decode(attribute, bytes)?.name.text);
    (field, group.or_else(|| element.map(str::to_owned)))
}

/// Returns the value of an attribute as the contact shows it. A value that cannot be decoded is
/// shown as text, so that it is not overlooked.
pub(crate) fn json_value(attribute: &str, bytes: &[u8]) -> Json {
    decoded(attribute, bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
}

/// Returns the value of an attribute as the contact shows it; `None` if it cannot be decoded.
pub(crate) fn decoded(attribute: &str, bytes: &[u8]) -> Option<Json> {
    Some(if let Some((kind, id)) = Kind::from_attribute(attribute) {
        let element = Element::decode(id, bytes)?;
        Json::Object(kind.to_json(element.label.as_deref(), &element.content))
    } else if attribute == NameParts::FIELD {
        json!(NameParts::decode(bytes)?)
    } else if let Some(membership) = Membership::decode(attribute, bytes) {
        membership.name.text.into()
    } else if attribute.starts_with(RAW_PREFIX) {
        let raw = RawProperty::decode(bytes)?;
        match attribute {
            PHOTO => photo::value(&raw),
            _ => Json::String(raw.line),
        }
    } else {
        String::from_utf8_lossy(bytes).into()
    })
}
