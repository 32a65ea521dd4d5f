//! Patches: they change single fields and elements of a contact, so concurrent edits of other
//! fields stay.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, FieldOutcome, LwwMapView,
    OfflineWrite, Value as CellValue,
};
use grapevine_model::{EditOutcome, WinningEdit, merged, offline_edit::restore_hidden, rfc3339};
use serde_json::{Map, Value, json};

use super::{
    conflicts,
    draft::{ContactDraft, check_element_id, check_scalar, element, read_json, read_membership},
    edits::draft_attributes,
    partial_edit::PartialEdit,
};
use crate::{
    Region,
    fields::{
        attributes::{Attributes, GROUP_PREFIX, NAME, SCALARS, TOUCHED},
        element::{Element, Kind},
        entries::{Entry, StaleRead, complete_write, editable, is_entry},
        membership::Membership,
        name_parts::{NameParts, NamePartsExt as _},
        photo::view as photo,
        raw_property::RAW_PREFIX,
        rules::{InvalidField, MAX_ELEMENTS, checked},
    },
};

/// The change of one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    Set(Vec<u8>),
    EditElement(Kind, String, PartialEdit),
    EditNameParts(PartialEdit),
    Delete,
    /// A replacement lacks this attribute. A value that the client had not read stays.
    DeleteIfRead,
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
            Self::Delete | Self::DeleteIfRead | Self::Group(..) => (None, offline.seen.clone()),
            Self::EditElement(kind, id, edit) => {
                let (json, seen) = edit.apply(attribute, offline);
                let draft = element(&json, *kind, &format!("{}.{id}", kind.list()))?;
                let stored =
                    Element::from_attributes(LwwMapView::new(offline.entity).iter(), *kind);
                // An existing element keeps its position.
                let existing = stored.iter().find(|element| element.id == *id);
                let order = existing.map_or(position, |element| element.order);
                let edited =
                    Element::drafted((id.clone(), order), &draft, &stored, (*kind, region));
                (Some(edited.encode(*kind).1), seen)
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

/// The fields that a read shows, and that a write ignores.
const READ_ONLY: [&str; 8] = [
    "id",
    "photo",
    "created_at",
    "updated_at",
    "revived",
    "conflicts",
    "vcard",
    "version",
];
const GROUPS: &str = "groups";

/// The changes of a patch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContactPatch {
    /// By the names of their attributes.
    changes: Vec<(String, Change)>,
    /// The fields that are replaced as a whole by those of `draft`.
    replaced: Vec<String>,
    draft: Box<ContactDraft>,
}

impl ContactPatch {
    /// Reads a patch in the form that [`ContactDraft::patched`] takes. `base` has the shape of a
    /// patch, with the changed elements and the name as the client had read them.
    pub(crate) fn read(json: &Value, base: &Value) -> Result<Self, InvalidField> {
        let object = json
            .as_object()
            .ok_or_else(|| InvalidField::new("patch", "must be a JSON object"))?;
        let mut changes = Vec::new();
        let mut replaced = Vec::new();
        // A draft needs a name.
        let mut lists = json!({ NAME: "unused" });
        for (field, value) in object {
            let kind = Kind::from_list(field);
            if (kind.is_some() || field == GROUPS) && !value.is_object() {
                lists[field] = value.clone();
                replaced.push(field.clone());
            } else if let Some(kind) = kind {
                for (id, value) in bounded(field, value)? {
                    changes.push((kind.attribute(id), element_change(kind, id, value, base)?));
                }
            } else if field == GROUPS {
                for (group, value) in bounded(field, value)? {
                    let change = Change::Group(group.clone(), read_membership(group, value)?);
                    changes.push((format!("{GROUP_PREFIX}{group}"), change));
                }
            } else if !READ_ONLY.contains(&field.as_str()) {
                changes.push((field.clone(), field_change(field, value, base)?));
            }
        }
        let mut draft = Box::new(ContactDraft::from_json(None, &lists)?);
        draft.removes_photo = object.get(photo::FIELD).is_some_and(Value::is_null);
        Ok(Self {
            changes,
            replaced,
            draft,
        })
    }

    /// Returns the patch that replaces all fields by those of `draft`.
    pub(crate) fn replacing(draft: Box<ContactDraft>) -> Self {
        let fields = SCALARS
            .into_iter()
            .chain(Kind::ALL.map(Kind::list))
            .chain([NameParts::FIELD, GROUPS]);
        Self {
            changes: Vec::new(),
            replaced: fields.map(str::to_owned).collect(),
            draft,
        }
    }

    /// Returns the patch that sets these attributes.
    pub(crate) fn setting(attributes: Attributes) -> Self {
        let changes = attributes
            .into_iter()
            .map(|(name, bytes)| (name, Change::Set(bytes)));
        Self {
            changes: changes.collect(),
            ..Self::default()
        }
    }

    /// Returns true if the patch sets something, removes nothing, and changes no groups.
    pub(crate) fn only_sets(&self) -> bool {
        let sets = |change: &Change| !matches!(change, Change::Delete | Change::Group(..));
        self.replaced.is_empty()
            && !self.changes.is_empty()
            && self.changes.iter().all(|(_, change)| sets(change))
    }

    /// Returns the changes that replace whole fields of `entity`.
    fn replacements(&self, entity: &Entity, region: Option<Region>) -> Vec<(String, Change)> {
        let is_replaced = |attribute: &str| {
            let field = attribute.split('/').next();
            self.replaced
                .iter()
                .any(|replaced| Some(replaced.as_str()) == field)
        };
        let mut target = draft_attributes(entity, &self.draft, region);
        target.retain(|name, _| is_replaced(name));
        let mut changes: Vec<_> = entity
            .attributes("")
            .filter(|(name, field)| {
                is_replaced(name) && !target.contains_key(*name) && field.winner().bytes().is_some()
            })
            .map(|(name, _)| (name.to_owned(), Change::DeleteIfRead))
            .collect();
        if self.draft.removes_photo {
            changes.extend(photo::photos(entity).map(|name| (name, Change::DeleteIfRead)));
        }
        changes.extend(
            target
                .into_iter()
                .map(|(name, bytes)| (name, Change::Set(bytes))),
        );
        changes
    }

    /// Returns the changes, with the attributes of `entity` in place of the names of groups.
    fn changes(&self, entity: &Entity, region: Option<Region>) -> Vec<(String, Change)> {
        let mut changes = self.replacements(entity, region);
        for (name, change) in &self.changes {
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
    /// are read as in `region`. New elements get the position `position`. `own` has the writes that
    /// the client knew although its version lacks them.
    pub(crate) fn decide(
        &self,
        offline: &OfflineWrite<'_>,
        own: &BTreeSet<Dot>,
        position: i64,
        (dot, region): (Dot, Option<Region>),
    ) -> (Vec<FieldCell>, EditOutcome) {
        let entity = offline.entity;
        // The view differs only in its entries. A contact that comes back writes all of them.
        let needs_view = !entity.is_visible()
            || !self.replaced.is_empty()
            || self.changes.iter().any(|(name, _)| is_entry(name));
        let entries = if needs_view {
            Entry::read_seen(entity, offline.seen)
        } else {
            Vec::new()
        };
        let view = OfflineWrite {
            entity: &editable(entity, &entries),
            ..*offline
        };
        let (mut cells, mut outcome) = self.decide_in_view(&view, own, position, (dot, region));
        let read = StaleRead {
            seen: offline.seen,
            has_value: &|_, _| false,
        };
        complete_write(entity, &entries, &mut cells, Some(read));
        if let EditOutcome::Applied(later) = &mut outcome
            && !later.is_empty()
        {
            // A later edit of other parts of an entry has not won against this one.
            for entry in Entry::read_combined(&merged(entity, &cells)) {
                if entry.merged_cells().any(|cell| cell.dot == dot) {
                    let field = later_value(entry.attribute, entry.field.winner()).field;
                    later.retain(|winner| winner.field != field);
                }
            }
        }
        (cells, outcome)
    }

    fn decide_in_view(
        &self,
        offline: &OfflineWrite<'_>,
        own: &BTreeSet<Dot>,
        position: i64,
        (dot, region): (Dot, Option<Region>),
    ) -> (Vec<FieldCell>, EditOutcome) {
        let entity = offline.entity;
        // A client that had read nothing of the deleted contact must not bring it back.
        let is_known_gone = offline.seen.is_empty() || offline.knew_of_removal();
        if entity.is_empty() || (!entity.is_visible() && is_known_gone) {
            return (Vec::new(), EditOutcome::Gone);
        }
        let mut cells = Vec::new();
        let mut later = Vec::new();
        let mut any_set = false;
        for (index, (name, change)) in self.changes(entity, region).iter().enumerate() {
            let position = position.saturating_add_unsigned(index as u64);
            let (value, seen) = match change.apply(name, offline, (position, region)) {
                Ok(applied) => applied,
                Err(error) => return (Vec::new(), EditOutcome::Rejected(error.to_string())),
            };
            let is_removal = value == CellValue::Tombstone;
            any_set |= !is_removal;
            // `seen` cannot cover an own write that follows an unseen write of the same replica.
            // The edit must still win over it.
            let key = FieldKey::Attribute(name.into());
            let stored = entity.field(&key).into_iter().flat_map(Field::cells);
            let own_ranks = stored
                .filter(|cell| own.contains(&cell.dot))
                .map(|cell| cell.rank);
            let offline = OfflineWrite {
                seen: &seen,
                observed: own_ranks.fold(offline.observed, Ord::max),
                ..*offline
            };
            let is_read = |cell: &Cell| seen.covers(cell.dot) || own.contains(&cell.dot);
            let outcome = match entity.field(&key).map(Field::winner) {
                Some(winner) if *change == Change::DeleteIfRead && !is_read(winner) => {
                    FieldOutcome::Lost(winner)
                }
                _ => offline.decide(key, value, dot),
            };
            match outcome {
                FieldOutcome::Beaten(..) | FieldOutcome::Lost(_)
                    if is_removal && seen.is_empty() && own.is_empty() =>
                {
                    return (Vec::new(), EditOutcome::without_version());
                }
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
            let touched = FieldKey::Attribute(TOUCHED.into());
            let value = CellValue::Bytes(Vec::new());
            if let FieldOutcome::Written(cell) | FieldOutcome::Beaten(cell, _) =
                offline.decide(touched, value, dot)
            {
                cells.push(cell);
            }
        }
        // This comes last, because a write has only one cell for each field.
        if !cells.is_empty() && !entity.is_visible() {
            restore_hidden(entity, &mut cells, dot);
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
pub(crate) fn later_value(attribute: &str, winner: &Cell) -> WinningEdit {
    // The name and the value are as in a patch: `phones.3b1f…`.
    let field = match conflicts::split_named(attribute, winner.bytes().into_iter()) {
        (field, Some(element)) => format!("{field}.{element}"),
        (field, None) => field.to_owned(),
    };
    let value = match winner.bytes() {
        None => Value::Null,
        Some(_) if attribute.starts_with(GROUP_PREFIX) => Value::Bool(true),
        Some(bytes) if attribute.starts_with(RAW_PREFIX) => conflicts::json_value(attribute, bytes),
        Some(bytes) => conflicts::decoded(attribute, bytes).unwrap_or_default(),
    };
    WinningEdit {
        field,
        value,
        members: Vec::new(),
        at: Some(rfc3339(winner.rank.time())),
        by: Some(winner.dot.replica.to_string()),
    }
}

fn field_change(field: &str, value: &Value, base: &Value) -> Result<Change, InvalidField> {
    let invalid = |detail| Err(InvalidField::new(field, detail));
    match field {
        NameParts::FIELD if value.is_null() => Ok(Change::Delete),
        NameParts::FIELD => {
            PartialEdit::read(value, base.get(field), field).map(Change::EditNameParts)
        }
        _ if !SCALARS.contains(&field) => invalid("is not a field that can be edited"),
        _ => {
            let text = read_json(value, field)?;
            match checked(text, field, |text| check_scalar(field, text))? {
                Some(text) if field == NAME && text.trim().is_empty() => {
                    invalid("must not be blank")
                }
                Some(text) => Ok(Change::Set(text.into_bytes())),
                None if field == NAME => invalid("must not be deleted"),
                None => Ok(Change::Delete),
            }
        }
    }
}

fn element_change(
    kind: Kind,
    id: &str,
    json: &Value,
    base: &Value,
) -> Result<Change, InvalidField> {
    let at = format!("{}.{id}", kind.list());
    check_element_id(id).map_err(|detail| InvalidField::new(at.as_str(), detail))?;
    if json.is_null() {
        return Ok(Change::Delete);
    }
    if !json["id"].is_null() && json["id"] != id {
        let detail = "has another id inside: remove it, or make both equal";
        return Err(InvalidField::new(at, detail));
    }
    let edit = PartialEdit::read(json, base[kind.list()].get(id), &at)?;
    Ok(Change::EditElement(kind, id.to_owned(), edit))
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
