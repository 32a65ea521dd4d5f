//! The history of a contact, and how to undo a change.
//!
//! A version holds the attributes that one write changed, with their old values. So the history is
//! computed backwards from the current state. Undoing a change and restoring a deleted contact are
//! ordinary edits of the current state, and are merged with concurrent edits like any other.
//!
//! This module must not know where versions are stored, nor for how long.

use std::collections::BTreeMap;

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, Field, FieldCell, LwwMapView, ReplicaId};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::trash::{before_deletion, is_deleted_group};
use crate::{
    editing::{
        authors::author_of,
        conflicts::{json_value, split_named},
        edits::{WriteStamp, delete, diff},
        merge::MergeRecord,
        moved_conflicts::keep_unchanged,
    },
    fields::{
        attributes::{ADDED_PREFIX, AUTHORS, Attributes, NAME, is_bookkeeping},
        entries::{combined, last_values, plain_value, visible},
        membership::Membership,
        photo::view::{self as photo, PHOTO},
    },
};
pub use grapevine_api::{ChangeKind, FieldChange};

/// One change of a contact, with the values that it replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContactVersion {
    /// The replica id of the writer.
    pub by: ReplicaId,
    /// The name of the access token that made the change.
    pub author: Option<String>,
    was_visible: bool,
    is_visible: bool,
    /// The old values of the changed attributes; `None` if an attribute did not exist.
    before: BTreeMap<String, Option<Bytes>>,
}

impl ContactVersion {
    /// Returns the change from `before` to `after`; `None` if the user sees no difference, or if
    /// `before` is empty, because a new contact replaces nothing.
    #[must_use]
    pub(crate) fn between(before: &Entity, after: &Entity) -> Option<Self> {
        if before.is_empty() {
            return None;
        }
        let views = [before, after].map(combined);
        let [old, new] = views.each_ref().map(|view| LwwMapView::new(view));
        let values = |name| [old, new].map(|map| Some(plain_value(name, map.get(name)?)));
        let changed: BTreeMap<String, Option<Bytes>> = changed_names(old, new)
            .into_iter()
            .map(|name| (name, values(name)))
            .filter(|(name, [old, new])| *name != AUTHORS && old != new)
            // The name belongs to the group. After an undo, it would be written again.
            .filter(|(name, [old, new])| !Membership::is_rename(name, *old, *new))
            .map(|(name, [old, _])| (name.to_owned(), old.map(Bytes::copy_from_slice)))
            .collect();
        let is_hidden = |name: &String| is_bookkeeping(name) && !name.starts_with(ADDED_PREFIX);
        if changed.keys().all(is_hidden) {
            return None;
        }
        let old = before.dots();
        let mut dots = after.dots().into_iter();
        let newest = dots.rfind(|dot| old.binary_search(dot).is_err())?;
        Some(Self {
            by: newest.replica,
            author: author_of(after, newest),
            was_visible: before.is_visible(),
            is_visible: after.is_visible(),
            before: changed,
        })
    }

    /// If the change is a merge or the undo of one, returns the id of the other contact, and
    /// whether it was merged before the change.
    #[must_use]
    pub fn merged_contact(&self) -> Option<(&str, bool)> {
        let mut before = self.before.iter();
        let merged =
            before.find_map(|(name, old)| Some((name.strip_prefix(ADDED_PREFIX)?, old.is_some())));
        merged.filter(|_| self.kind() == ChangeKind::Edited)
    }

    /// Returns the changed attributes with their old values.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let before = self.before.iter();
        before.map(|(name, bytes)| (name.as_str(), bytes.as_deref()))
    }

    /// The kind of the change.
    #[must_use]
    pub const fn kind(&self) -> ChangeKind {
        match (self.was_visible, self.is_visible) {
            (true, false) => ChangeKind::Removed,
            (false, _) => ChangeKind::CameBack,
            (true, true) => ChangeKind::Edited,
        }
    }

    /// Returns the fields that changed. `visible` holds the attributes after the change, and is set
    /// back to those before it.
    fn step_back(&self, visible: &mut Attributes) -> Vec<FieldChange> {
        let mut fields = Vec::new();
        for (name, before) in &self.before {
            let after = match before {
                Some(bytes) => visible.insert(name.clone(), bytes.to_vec()),
                None => visible.remove(name),
            };
            let before = before.as_deref();
            let after = after.as_deref();
            if let (Some(other), ChangeKind::Edited) =
                (name.strip_prefix(ADDED_PREFIX), self.kind())
            {
                let name = |bytes: Option<&[u8]>| {
                    let record = bytes.and_then(MergeRecord::decode);
                    record.map_or(Json::Null, |record| record.name.into())
                };
                fields.push(FieldChange {
                    field: "merged".to_owned(),
                    element: Some(other.to_owned()),
                    before: name(before),
                    after: name(after),
                });
            }
            if is_bookkeeping(name) {
                continue;
            }
            let value = |bytes: Option<&[u8]>| match bytes {
                None => Json::Null,
                // A photo is shown without its bytes, because a history has many versions and
                // photos are large.
                Some(bytes) if name == PHOTO => photo::brief(json_value(name, bytes)),
                Some(bytes) => json_value(name, bytes),
            };
            let (field, element) = split_named(name, before.into_iter().chain(after));
            fields.push(FieldChange {
                field: field.to_owned(),
                element,
                before: value(before),
                after: value(after),
            });
        }
        fields
    }

    /// Returns the cells of the write `stamp` that undoes this change. It must be the last change
    /// of `entity`. The result is `None` if `entity` shows that it is not.
    #[must_use]
    pub fn undo(&self, entity: &Entity, stamp: WriteStamp<'_>) -> Option<Vec<FieldCell>> {
        if entity.is_visible() != self.is_visible {
            return None;
        }
        match self.kind() {
            ChangeKind::Removed => restore(entity, Some(self), stamp),
            ChangeKind::CameBack => Some(delete(entity, stamp)),
            ChangeKind::Edited => {
                let mut target = visible(entity);
                self.step_back(&mut target);
                Some(diff(entity, target, stamp).0)
            }
        }
    }
}

/// Returns the names whose bytes differ, in one pass over both sorted maps.
fn changed_names<'a>(old: LwwMapView<'a>, new: LwwMapView<'a>) -> Vec<&'a str> {
    let mut names = Vec::new();
    let mut old = old.iter().peekable();
    for (name, bytes) in new.iter() {
        while let Some((deleted, _)) = old.next_if(|(other, _)| *other < name) {
            names.push(deleted);
        }
        if old.next_if(|(other, _)| *other == name) != Some((name, bytes)) {
            names.push(name);
        }
    }
    names.extend(old.map(|(deleted, _)| deleted));
    names
}

/// Returns the fields that each of `versions` changed. `entity` is the current contact, and the
/// newest version comes first.
pub fn field_changes<'v>(
    entity: &Entity,
    versions: impl IntoIterator<Item = &'v ContactVersion>,
) -> impl Iterator<Item = Vec<FieldChange>> {
    let mut visible = visible(entity);
    let versions = versions.into_iter();
    versions.map(move |version| version.step_back(&mut visible))
}

/// Returns the cells of the write `stamp` that restores a deleted contact to its last state: from
/// the cells that `entity` still holds, with their conflicts, else from the `version` that deleted
/// it. `None` if neither has the state.
#[must_use]
pub fn restore(
    entity: &Entity,
    version: Option<&ContactVersion>,
    stamp: WriteStamp<'_>,
) -> Option<Vec<FieldCell>> {
    let remembered = version.filter(|version| version.kind() == ChangeKind::Removed);
    let mut target = last_values(entity);
    if let (false, Some(version)) = (target.contains_key(NAME), remembered) {
        let before = version.before.iter();
        target = before
            .filter_map(|(name, bytes)| Some((name.clone(), bytes.as_ref()?.to_vec())))
            .collect();
    }
    let known = target.contains_key(NAME) && !entity.is_visible();
    let mut cells = known.then(|| diff(entity, target, stamp).0)?;
    if is_deleted_group(entity) {
        // The members of a group follow the latest time of its name.
        return Some(cells);
    }
    // A restore does not edit the values. They keep their times, so that a concurrent edit wins.
    let view = combined(entity);
    for FieldCell { field, cell } in &mut cells {
        if let (Some(name), Some(stored)) =
            (field.attribute(), view.field(field).map(Field::winner))
            && let Some((old, new)) = stored.bytes().zip(cell.bytes())
            && plain_value(name, old) == plain_value(name, new)
        {
            cell.rank = stored.rank;
        }
    }
    keep_unchanged(entity, &mut cells, &before_deletion(entity));
    Some(cells)
}
