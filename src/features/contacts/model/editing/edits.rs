//! Edits of contacts: computes the cells of one write from the current and the wanted state. Only
//! what [differs](difference) is written.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, FieldCell, LwwMapView, Timestamp, VersionVector};
use grapevine_model::{Difference, difference, merged};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{
    conflicts::{lost_values, split_named},
    draft::ContactDraft,
    moved_conflicts::{self, unchanged_conflicts},
};
use crate::{
    Region,
    contact::{Contact, encode_time},
    fields::{
        attributes::{
            AUTHORS, Attributes, CREATED, REQUEST, SCALARS, SOURCE, is_bookkeeping, stored_field,
            with_edit_time,
        },
        element::{Element, Kind, arrange},
        entries::{Entry, combined, complete_write, editable, rewrite_removed_twins},
        membership::Membership,
        name_parts::{NameParts, NamePartsExt as _},
        photo::view::{PHOTO, photos},
        raw_property::RAW_PREFIX,
    },
    read_contact,
    undo::trash::deletion_tombstone,
};

/// The dot and the time of a write, and the data that its cells depend on.
#[derive(Clone, Copy, Debug)]
pub struct WriteStamp<'a> {
    /// The dot of the write.
    pub dot: Dot,
    /// The time of the write.
    pub time: Timestamp,
    /// The dots that were garbage-collected in the partition, if the contact may have existed
    /// before. The write then also clears them, so that no node brings back old fields. `None` for
    /// an id that was never used.
    pub collected: Option<&'a VersionVector>,
    /// The region whose rules are used to read local phone numbers.
    pub region: Option<Region>,
}

/// The effect of an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The contact was not visible before.
    Created,
    /// The contact was visible, and has changed.
    Updated,
    /// The contact already had these values. Nothing is written.
    Unchanged,
}

/// The cells of one write, and their effect.
pub type ContactEdit = (Vec<FieldCell>, Change);

/// The result of an idempotent request to create a contact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Creation {
    /// The contact is created with these cells.
    Created(Vec<FieldCell>),
    /// The same request created the contact before.
    Repeated,
    /// The contact was created before, and deleted since.
    Deleted,
    /// Another request with the same idempotency key created the contact.
    KeyReused,
}

/// Replaces the fields of the contact with `draft`. If the contact is visible, its photo and the
/// vCard properties that are kept for export stay, and so do the conflicts of unchanged values.
#[must_use]
pub fn put(entity: &Entity, draft: &ContactDraft, stamp: WriteStamp<'_>) -> ContactEdit {
    diff(
        entity,
        replaced_attributes(entity, draft, stamp.region),
        stamp,
    )
}

/// Like [`put`], for a `draft` that is the result of the merge patch `patch`. It also settles the
/// conflicts of each value that `patch` names, changed or not.
#[must_use]
pub fn patch(
    entity: &Entity,
    (draft, patch): (&ContactDraft, &Json),
    stamp: WriteStamp<'_>,
) -> Vec<FieldCell> {
    let target = replaced_attributes(entity, draft, stamp.region);
    let named: BTreeSet<String> = lost_values(entity)
        .into_iter()
        .filter(|value| {
            let (field, element) = split_named(&value.attribute, [&value.bytes[..]].into_iter());
            match (patch.get(field), element) {
                (Some(Json::Object(elements)), Some(element)) => elements.contains_key(&element),
                (change, _) => change.is_some() && value.attribute != PHOTO,
            }
        })
        .map(|value| value.attribute)
        .collect();
    diff_settling(entity, target, &named, stamp).0
}

fn replaced_attributes(
    entity: &Entity,
    draft: &ContactDraft,
    region: Option<Region>,
) -> Attributes {
    let mut target = draft_attributes(entity, draft, region);
    if entity.is_visible() {
        keep(entity, &mut target, &[RAW_PREFIX, SOURCE, REQUEST]);
        if draft.removes_photo {
            for name in photos(entity) {
                target.remove(&name);
            }
        }
    }
    target
}

/// Creates the contact once, however often the request is repeated. `request_hash` is a hash of the
/// request.
#[must_use]
pub fn create(
    entity: &Entity,
    draft: &ContactDraft,
    request_hash: &[u8],
    stamp: WriteStamp<'_>,
) -> Creation {
    if entity.is_visible() {
        return if LwwMapView::new(entity).get(REQUEST) == Some(request_hash) {
            Creation::Repeated
        } else {
            Creation::KeyReused
        };
    }
    if !entity.is_empty() {
        return Creation::Deleted;
    }
    let mut target = draft_attributes(entity, draft, stamp.region);
    target.insert(REQUEST.to_owned(), request_hash.to_vec());
    Creation::Created(diff(entity, target, stamp).0)
}

/// Deletes the contact in its current state. Returns no cells if it is not visible.
#[must_use]
pub fn delete(entity: &Entity, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    delete_merged(entity, None, stamp)
}

/// Like [`delete`], and records the contact that this one was merged into.
#[must_use]
pub fn delete_merged(
    entity: &Entity,
    merged_into: Option<&str>,
    stamp: WriteStamp<'_>,
) -> Vec<FieldCell> {
    if !entity.is_visible() {
        return Vec::new();
    }
    let mut cells = LwwMapView::new(entity).remove(stamp.dot);
    cells.extend(deletion_tombstone(
        entity,
        merged_into,
        stamp.dot,
        stamp.time,
    ));
    cells
}

/// Returns the contact that `entity` shows after `cells` are merged.
#[must_use]
pub fn after(id: &str, entity: &Entity, cells: &[FieldCell]) -> Option<Contact> {
    read_contact(id, &merged(entity, cells))
}

/// Returns the attributes that make `entity` show `draft`. Local phone numbers are read as in
/// `region`.
pub(crate) fn draft_attributes(
    entity: &Entity,
    draft: &ContactDraft,
    region: Option<Region>,
) -> Attributes {
    let mut target = Attributes::new();
    for field in SCALARS {
        if let Some(text) = draft.scalar(field) {
            target.insert(field.to_owned(), text.as_bytes().to_vec());
        }
    }
    if let Some(parts) = &draft.name_parts {
        target.insert(NameParts::FIELD.to_owned(), parts.encode());
    }
    let has_elements = |kind| !draft.elements(kind).is_empty();
    for kind in Kind::ALL.into_iter().filter(|kind| has_elements(*kind)) {
        let stored = Element::from_attributes(LwwMapView::new(&combined(entity)).iter(), kind);
        let arranged = arrange(&stored, draft.elements(kind), kind, region);
        target.extend(arranged.into_iter().map(|element| element.encode(kind)));
    }
    // The memberships in deleted groups stay, because a group can be restored.
    let stays = |membership: &Membership| {
        membership
            .name
            .text
            .iter()
            .all(|name| draft.groups.contains(name))
    };
    let stored = Membership::read_all(entity).filter(stays);
    let requested = draft
        .groups
        .iter()
        .map(|name| Membership::named(entity, name));
    target.extend(
        stored
            .chain(requested)
            .map(|membership| membership.encode()),
    );
    target
}

/// Adds to `target` the visible attributes whose names begin with one of `prefixes`, unless
/// `target` has them.
pub(crate) fn keep(entity: &Entity, target: &mut Attributes, prefixes: &[&str]) {
    for (name, bytes) in LwwMapView::new(entity).iter() {
        if prefixes.iter().any(|prefix| name.starts_with(prefix)) && !target.contains_key(name) {
            target.insert(name.to_owned(), bytes.to_vec());
        }
    }
}

/// Returns the cells of the write `stamp` after which `entity` shows only `target` and the
/// bookkeeping. The conflicts of unchanged values stay.
pub(crate) fn diff(entity: &Entity, target: Attributes, stamp: WriteStamp<'_>) -> ContactEdit {
    diff_settling(entity, target, &BTreeSet::new(), stamp)
}

/// Like [`diff`], and writes the attributes in `settled` even if they do not change.
fn diff_settling(
    entity: &Entity,
    target: Attributes,
    settled: &BTreeSet<String>,
    stamp: WriteStamp<'_>,
) -> ContactEdit {
    let entries = Entry::read_all(entity);
    let view = editable(entity, &entries);
    let map = LwwMapView::new(&view);
    let settling = settled.iter().flat_map(|name| match target.get(name) {
        Some(bytes) => map.set(name, bytes, stamp.dot, stamp.time),
        None => map.unset(name, stamp.dot, stamp.time),
    });
    let mut settling: Vec<_> = settling.collect();
    let (mut cells, change) = diff_view(&view, target, stamp);
    settling.retain(|new| cells.iter().all(|cell| cell.field != new.field));
    cells.extend(settling);
    if change == Change::Updated {
        rewrite_removed_twins(entity, &entries, &mut cells, stamp.dot);
    }
    complete_write(entity, &entries, &mut cells, None);
    let mut staying = unchanged_conflicts(entity, &cells, entity);
    staying.retain(|value| !settled.contains(&value.attribute));
    moved_conflicts::keep(entity, &mut cells, staying);
    (cells, change)
}

/// Like [`diff`], for an [`editable`] view. The caller must pass the cells to [`complete_write`].
pub(crate) fn diff_view(
    entity: &Entity,
    mut target: Attributes,
    stamp: WriteStamp<'_>,
) -> ContactEdit {
    let map = LwwMapView::new(entity);
    let visible = entity.is_visible();
    if visible {
        // The caller decides whether `source` and `request` stay.
        let is_retained = |name: &str| is_bookkeeping(name) && ![SOURCE, REQUEST].contains(&name);
        for (name, bytes) in map.iter().filter(|(name, _)| is_retained(name)) {
            target
                .entry(name.to_owned())
                .or_insert_with(|| bytes.to_vec());
        }
    } else {
        // A restored contact keeps the time of its creation.
        let created = target.entry(CREATED.to_owned());
        created.or_insert_with(|| encode_time(stamp.time));
        // The cell that names the author replaces this one, and must not change the version.
        if let Some(authors) = stored_field(entity, AUTHORS) {
            let bytes = authors.winner().bytes();
            target.extend(bytes.map(|bytes| (AUTHORS.to_owned(), bytes.to_vec())));
        }
    }
    let Difference { mut set, deleted } = difference(entity, &target, stamp.dot, stamp.time);
    set.extend(deleted);
    let mut cells = with_edit_time(entity, set);
    if let (false, Some(collected)) = (cells.is_empty(), stamp.collected) {
        cells.extend(map.clear(collected, stamp.dot));
    }
    let change = match (visible, cells.is_empty()) {
        (false, _) => Change::Created,
        (true, false) => Change::Updated,
        (true, true) => Change::Unchanged,
    };
    (cells, change)
}
