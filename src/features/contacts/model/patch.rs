//! Patches: they change single fields and elements of a contact, so concurrent edits of other
//! fields stay.

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, FieldOutcome, OfflineWrite,
    Value as CellValue,
};
use grapevine_model::{EditOutcome, WinningEdit, offline_edit::bring_back, rfc3339};
use serde_json::{Map, Value};

use super::{
    Region,
    attributes::{Attributes, GROUP_PREFIX, NAME, SCALARS, TOUCHED},
    conflicts,
    draft::{check_element_id, check_group, check_scalar, element, read_json},
    element::{Element, ElementDraft, Kind},
    membership::Membership,
    name_parts::NameParts,
    partial_edit::PartialEdit,
    raw_property::RAW_PREFIX,
    rules::{InvalidField, MAX_ELEMENTS, checked},
};
use crate::name_parts::NamePartsExt as _;

/// The change of one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    Set(Vec<u8>),
    EditElement(Kind, String, PartialEdit),
    EditNameParts(PartialEdit),
    Delete,
    /// Enters or leaves the group with this name. The contact decides which attribute that is.
    Group(String, bool),
}

impl Change {
    /// Returns the new value of `attribute`, and the causal context of its cell.
    fn apply(
        &self,
        attribute: &str,
        offline: &OfflineWrite<'_>,
        (position, region): (i64, Option<Region>),
    ) -> Result<(CellValue, CausalContext), InvalidField> {
        let (bytes, seen) = match self {
            Self::Set(bytes) => (Some(bytes.clone()), offline.seen.clone()),
            Self::Delete | Self::Group(..) => (None, offline.seen.clone()),
            Self::EditElement(kind, id, edit) => {
                let (json, seen) = edit.apply(attribute, offline);
                let draft = ElementDraft {
                    id: Some(id.clone()),
                    ..element(&json, *kind, &format!("{}.{id}", kind.list()))?
                };
                let bytes = encode_element(offline.entity, (*kind, region), &draft, position);
                (Some(bytes), seen)
            }
            Self::EditNameParts(edit) => {
                let (json, seen) = edit.apply(attribute, offline);
                let parts = read_json::<NameParts>(&json, attribute)?.checked()?;
                (parts.map(|parts| parts.encode()), seen)
            }
        };
        Ok((bytes.map_or(CellValue::Tombstone, CellValue::Bytes), seen))
    }
}

/// The changes of a patch, by the names of their attributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ContactPatch(Vec<(String, Change)>);

impl ContactPatch {
    /// Reads a patch: scalars (a text, or `null` to delete), the changed parts of the name and of
    /// elements by id (`null` to delete), and groups by name (`null` or `false` to delete). `base`
    /// has the shape of a patch, with these elements and the name as the client had read them.
    pub(crate) fn read(json: &Value, base: &Value) -> Result<Self, InvalidField> {
        let object = json
            .as_object()
            .ok_or_else(|| InvalidField::new("patch", "must be a JSON object"))?;
        let mut changes = Vec::new();
        for (field, value) in object {
            match field.as_str() {
                "phones" => elements(Kind::Phone, value, base, &mut changes)?,
                "emails" => elements(Kind::Email, value, base, &mut changes)?,
                "urls" => elements(Kind::Url, value, base, &mut changes)?,
                "addresses" => elements(Kind::Address, value, base, &mut changes)?,
                "groups" => groups(value, &mut changes)?,
                NameParts::FIELD if value.is_null() => {
                    changes.push((field.clone(), Change::Delete));
                }
                NameParts::FIELD => {
                    let edit = PartialEdit::read(value, base.get(field), field)?;
                    changes.push((field.clone(), Change::EditNameParts(edit)));
                }
                name if SCALARS.contains(&name) => {
                    let check = |text: &str| check_scalar(name, text);
                    let change = match checked(read_json(value, name)?, name, check)? {
                        Some(text) if name == NAME && text.trim().is_empty() => {
                            return Err(InvalidField::new(NAME, "must not be blank"));
                        }
                        Some(text) => Change::Set(text.into_bytes()),
                        None if name == NAME => {
                            return Err(InvalidField::new(NAME, "must not be deleted"));
                        }
                        None => Change::Delete,
                    };
                    changes.push((name.to_owned(), change));
                }
                other => {
                    return Err(InvalidField::new(
                        other,
                        "is not a field that can be edited",
                    ));
                }
            }
        }
        if changes.is_empty() {
            return Err(InvalidField::new("patch", "must change at least one field"));
        }
        Ok(Self(changes))
    }

    /// Returns the patch that sets these attributes.
    pub(crate) fn setting(attributes: Attributes) -> Self {
        let changes = attributes
            .into_iter()
            .map(|(name, bytes)| (name, Change::Set(bytes)));
        Self(changes.collect())
    }

    /// Returns true if the patch removes nothing, and changes no groups.
    pub(crate) fn only_sets(&self) -> bool {
        let sets = |change: &Change| !matches!(change, Change::Delete | Change::Group(..));
        self.0.iter().all(|(_, change)| sets(change))
    }

    /// Returns the changes, with the attributes of `entity` in place of the names of groups.
    fn changes(&self, entity: &Entity) -> Vec<(String, Change)> {
        let mut changes: Vec<(String, Change)> = Vec::new();
        for (name, change) in &self.0 {
            let Change::Group(group, is_member) = change else {
                changes.push((name.clone(), change.clone()));
                continue;
            };
            if *is_member {
                let (attribute, bytes) = Membership::named(entity, group).encode();
                changes.retain(|(other, _)| *other != attribute);
                changes.push((attribute, Change::Set(bytes)));
                continue;
            }
            for attribute in Membership::to_leave(entity, group) {
                if changes.iter().all(|(other, _)| *other != attribute) {
                    changes.push((attribute, Change::Delete));
                }
            }
        }
        changes
    }

    /// Applies the patch as the write `dot`, and returns the cells and the result. Phone numbers
    /// are read as in `region`. New elements get the position `position`.
    pub(crate) fn decide(
        &self,
        offline: &OfflineWrite<'_>,
        position: i64,
        (dot, region): (Dot, Option<Region>),
    ) -> (Vec<FieldCell>, EditOutcome) {
        let entity = offline.entity;
        // A client that had read nothing of the deleted contact must not bring it back.
        let is_known_gone = offline.seen.is_empty() || offline.knew_of_removal();
        if entity.is_empty() || (!entity.is_visible() && is_known_gone) {
            return (Vec::new(), EditOutcome::Gone);
        }
        let (mut cells, mut later, mut any_set) = (Vec::new(), Vec::new(), false);
        for (index, (name, change)) in self.changes(entity).iter().enumerate() {
            let position = position.saturating_add_unsigned(index as u64);
            let (value, seen) = match change.apply(name, offline, (position, region)) {
                Ok(applied) => applied,
                Err(error) => return (Vec::new(), EditOutcome::Rejected(error.to_string())),
            };
            any_set |= value != CellValue::Tombstone;
            let offline = OfflineWrite {
                seen: &seen,
                ..*offline
            };
            match offline.decide(FieldKey::Attribute(name.clone()), value, dot) {
                FieldOutcome::Written(cell) => cells.push(cell),
                FieldOutcome::Beaten(cell, winner) => {
                    cells.push(cell);
                    later.push(later_value(name, winner));
                }
                FieldOutcome::Unchanged => {}
                FieldOutcome::Lost(winner) => later.push(later_value(name, winner)),
            }
        }
        if !cells.is_empty() && !any_set {
            // Tombstones are garbage-collected, so `touched` records the time of the edit.
            let touched = FieldKey::Attribute(TOUCHED.to_owned());
            let value = CellValue::Bytes(Vec::new());
            if let FieldOutcome::Written(cell) | FieldOutcome::Beaten(cell, _) =
                offline.decide(touched, value, dot)
            {
                cells.push(cell);
            }
        }
        // This comes last, because a write has only one cell for each field.
        if !cells.is_empty() && !entity.is_visible() {
            bring_back(entity, &mut cells, dot);
        }
        let outcome = if !cells.is_empty() {
            EditOutcome::Applied(later)
        } else if entity.is_visible() {
            EditOutcome::AlreadyThere
        } else {
            EditOutcome::Gone
        };
        (cells, outcome)
    }
}

/// Describes the value that is shown instead of the one in the edit.
pub(super) fn later_value(attribute: &str, winner: &Cell) -> WinningEdit {
    // The name is as in a patch: `phones.3b1f…`.
    let field = match conflicts::split_named(attribute, winner.bytes().into_iter()) {
        (field, Some(element)) => format!("{field}.{element}"),
        (field, None) => field.to_owned(),
    };
    WinningEdit {
        field,
        value: json_value(attribute, winner.bytes()),
        at: rfc3339(winner.rank.time()),
        by: winner.dot.replica.to_string(),
    }
}

/// Returns the value of an element's attribute. An existing element keeps its position.
fn encode_element(
    entity: &Entity,
    (kind, region): (Kind, Option<Region>),
    draft: &ElementDraft,
    position: i64,
) -> Vec<u8> {
    let id = draft.id.clone().unwrap_or_default();
    let stored = Element::read_all(entity, kind);
    let order = stored.iter().find(|element| element.id == id);
    let order = order.map_or(position, |element| element.order);
    Element::drafted((id, order), draft, &stored, (kind, region))
        .encode(kind)
        .1
}

fn elements(
    kind: Kind,
    json: &Value,
    base: &Value,
    changes: &mut Vec<(String, Change)>,
) -> Result<(), InvalidField> {
    for (id, value) in bounded(kind.list(), json)? {
        let at = format!("{}.{id}", kind.list());
        check_element_id(id).map_err(|detail| InvalidField::new(at.as_str(), detail))?;
        let name = format!("{}{id}", kind.prefix());
        let change = if value.is_null() {
            Change::Delete
        } else {
            if value
                .get("id")
                .is_some_and(|given| !given.is_null() && given != id)
            {
                return Err(InvalidField::new(
                    at,
                    "has another id inside: remove it, or make both equal",
                ));
            }
            let edit = PartialEdit::read(value, base[kind.list()].get(id), &at)?;
            Change::EditElement(kind, id.clone(), edit)
        };
        changes.push((name, change));
    }
    Ok(())
}

fn groups(json: &Value, changes: &mut Vec<(String, Change)>) -> Result<(), InvalidField> {
    for (group, value) in bounded("groups", json)? {
        let at = || format!("groups.{group}");
        check_group(group).map_err(|detail| InvalidField::new(at(), detail))?;
        let change = match value {
            Value::Bool(is_member) => Change::Group(group.clone(), *is_member),
            Value::Null => Change::Group(group.clone(), false),
            Value::Number(_) | Value::String(_) | Value::Array(_) | Value::Object(_) => {
                return Err(InvalidField::new(at(), "must be true, false or null"));
            }
        };
        changes.push((format!("{GROUP_PREFIX}{group}"), change));
    }
    Ok(())
}

fn bounded<'a>(field: &str, json: &'a Value) -> Result<&'a Map<String, Value>, InvalidField> {
    let object = json.as_object();
    let object = object.ok_or_else(|| InvalidField::new(field, "must be an object"))?;
    if object.len() > MAX_ELEMENTS {
        let detail = format!("has more than {MAX_ELEMENTS} members");
        return Err(InvalidField::new(field, detail));
    }
    Ok(object)
}

/// Returns the value of an attribute as in a patch.
fn json_value(attribute: &str, bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else {
        return Value::Null;
    };
    if attribute.starts_with(GROUP_PREFIX) {
        Value::Bool(true)
    } else if attribute.starts_with(RAW_PREFIX) {
        conflicts::json_value(attribute, bytes)
    } else {
        conflicts::decoded(attribute, bytes).unwrap_or_default()
    }
}
