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
//! Resolving a conflict is an edit of the field that has seen all of its cells. The other conflicts
//! of the field stay: see `moved_conflicts`.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldCell, HiddenValues, LwwMapView, Timestamp, Value,
};
use grapevine_model::conflict::DuplicateFilter;
pub use grapevine_model::conflict::{Conflict, ConflictPosition, Settlement, Version};
use serde_json::{Value as Json, json};

use super::{
    authors::Authors,
    moved_conflicts::{self, LostValue},
};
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
    let entries = Entry::read_combined(entity);
    let authors = Authors::new(entity);
    distinct(&lost_values(entity))
        .map(|value| describe(entity, &authors, &entries, value))
        .collect()
}

/// Returns the values that users see: an edit that two nodes have applied is one conflict.
pub(crate) fn distinct(values: &[LostValue]) -> impl Iterator<Item = &LostValue> {
    let mut filter = DuplicateFilter::default();
    values
        .iter()
        .filter(move |value| filter.is_first(value.position(), || value.bytes.clone()))
}

/// Names these values for a version.
pub(crate) fn hidden_values(values: &[LostValue]) -> HiddenValues {
    let mut hidden = HiddenValues::default();
    for value in values {
        hidden.insert(value.dot, [&*value.attribute]);
    }
    hidden
}

/// Returns the values of the [`conflicts`], with their duplicates.
pub(crate) fn lost_values(entity: &Entity) -> Vec<LostValue> {
    if !is_contact(entity) {
        return Vec::new();
    }
    let entries = Entry::read_combined(entity);
    let authors = Authors::new(entity);
    let mut found: Vec<_> = entries
        .iter()
        .flat_map(|entry| lost_in_entry(entity, &authors, entry))
        .collect();
    for (key, field) in entity.concurrent_fields() {
        let Some(name) = key.attribute().filter(|name| !is_bookkeeping(name)) else {
            continue;
        };
        if find_entry(&entries, name).is_some() {
            continue;
        }
        for cell in field.conflicts() {
            // A membership loses only to a removal, and only if somebody had added it.
            let is_copy = cell
                .bytes()
                .and_then(|bytes| Membership::decode(name, bytes))
                .is_some_and(|membership| {
                    membership.former.is_some() || field.winner().bytes().is_some()
                });
            if !is_copy && !is_line_of_element(name, cell) {
                found.extend(lost_value(entity, &authors, name, name, cell));
            }
        }
    }
    found.extend(moved_conflicts::read_all(entity).map(|(value, _)| value));
    let mut winners = BTreeMap::new();
    found.retain(|value| {
        let winner = winners.entry(value.attribute.clone()).or_insert_with(|| {
            visible_version(entity, &authors, &entries, value)
                .filter(|winner| !winner.value.is_null())
        });
        winner
            .as_ref()
            .is_none_or(|winner| winner.value != json_value(&value.attribute, &value.bytes))
    });
    found.sort_by_cached_key(LostValue::position);
    found.dedup_by_key(|value| value.position());
    found
}

fn lost_value(
    entity: &Entity,
    authors: &Authors<'_>,
    attribute: &str,
    source: &str,
    cell: &Cell,
) -> Option<LostValue> {
    Some(LostValue {
        bytes: offered_value(entity, source, cell)?,
        attribute: attribute.to_owned(),
        source: source.to_owned(),
        rank: cell.rank,
        dot: cell.dot,
        author: authors.get(cell.dot),
    })
}

fn describe(
    entity: &Entity,
    authors: &Authors<'_>,
    entries: &[Entry<'_>],
    value: &LostValue,
) -> Conflict {
    let (field, element) = split_named(&value.attribute, core::iter::once(&value.bytes[..]));
    let winner = visible_version(entity, authors, entries, value);
    Conflict {
        id: value.position().id_beside(winner.as_ref()),
        position: value.position(),
        field: field.to_owned(),
        members: Vec::new(),
        element,
        lost: Version {
            value: json_value(&value.attribute, &value.bytes),
            deleted: false,
            replica: value.dot.replica,
            author: value.author.clone(),
            at: value.rank.time(),
        },
        winner,
    }
}

/// Returns the write that is shown in the place of `lost`.
fn visible_version(
    entity: &Entity,
    authors: &Authors<'_>,
    entries: &[Entry<'_>],
    lost: &LostValue,
) -> Option<Version> {
    let name = &lost.attribute;
    if let Some(entry) = find_entry(entries, name) {
        return Some(Version {
            value: json_value(name, &entry.value().unwrap_or_default()),
            ..read_version(authors, name, entry.label_source().field.winner())
        });
    }
    let winner = stored_field(entity, name)?.winner();
    // A tombstone that hides no cell may be garbage-collected on other nodes.
    (winner.bytes().is_some() || lost.has_cell(entity)).then(|| read_version(authors, name, winner))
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
fn lost_in_entry(entity: &Entity, authors: &Authors<'_>, entry: &Entry<'_>) -> Vec<LostValue> {
    let mut found = Vec::new();
    for twin in entry.with_twins() {
        let label = twin
            .has_other_label(entry.label_source())
            .then(|| twin.field.winner());
        for cell in twin.lost.iter().copied().chain(label) {
            found.extend(lost_value(
                entity,
                authors,
                entry.attribute,
                twin.attribute,
                cell,
            ));
        }
    }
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

/// Returns the cells of the write `dot` at `time` that resolves the conflict `id`; `None` if
/// there is no such conflict, for example because it was already resolved.
#[must_use]
pub fn settle(
    entity: &Entity,
    id: &str,
    settlement: Settlement,
    dot: Dot,
    time: Timestamp,
) -> Option<Vec<FieldCell>> {
    let mut staying = lost_values(entity);
    let lost = staying
        .iter()
        .find(|value| value.position().has_id(id))?
        .clone();
    let entries = Entry::read_all(entity);
    let authors = Authors::new(entity);
    let conflict = describe(entity, &authors, &entries, &lost);
    staying.retain(|other| {
        other.attribute != lost.attribute
            || json_value(&other.attribute, &other.bytes) != conflict.lost.value
    });
    let entry = find_entry(&entries, &lost.attribute);
    let name = entry.map_or(&*lost.attribute, |entry| entry.attribute);
    let visible = stored_field(entity, name)
        .and_then(|field| lost_value(entity, &authors, name, name, field.winner()));
    let value = match settlement {
        Settlement::Choose => {
            // If the visible value has changed, the person has not decided against it.
            staying.extend(visible.filter(|_| conflict.id != id));
            Some(lost.bytes.clone())
        }
        Settlement::Dismiss => entry.map_or(visible.map(|value| value.bytes), Entry::value),
    };
    let map = LwwMapView::new(entity);
    let mut cells = match value {
        Some(bytes) => map.set(name, &bytes, dot, time),
        None => with_edit_time(entity, map.unset(name, dot, time)),
    };
    complete_write(entity, &entries, &mut cells, None);
    moved_conflicts::cancel_moved(entity, &mut cells, &[lost], dot);
    moved_conflicts::keep(entity, &mut cells, staying);
    Some(cells)
}

fn read_version(authors: &Authors<'_>, attribute: &str, cell: &Cell) -> Version {
    Version {
        value: cell
            .bytes()
            .map_or(Json::Null, |bytes| json_value(attribute, bytes)),
        deleted: cell.value == Value::Tombstone,
        replica: cell.dot.replica,
        author: authors.get(cell.dot),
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
