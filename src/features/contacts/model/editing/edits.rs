//! Edits of contacts: computes the cells of one write from the current and the wanted state. Only
//! what [differs](difference) is written.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, LwwMapView, Timestamp, VersionVector};
use grapevine_model::{Difference, difference, merged};
use serde::{Deserialize, Serialize};

use super::draft::ContactDraft;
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
        photo::view::photos,
        raw_property::RAW_PREFIX,
    },
    read_contact,
    undo::trash::deletion_mark,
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
/// vCard properties that are kept for export stay.
#[must_use]
pub fn put(entity: &Entity, draft: &ContactDraft, stamp: WriteStamp<'_>) -> ContactEdit {
    let mut target = draft_attributes(entity, draft, stamp.region);
    if entity.is_visible() {
        keep(entity, &mut target, &[RAW_PREFIX, SOURCE, REQUEST]);
        if draft.removes_photo {
            for name in photos(entity) {
                target.remove(&name);
            }
        }
    }
    diff(entity, target, stamp)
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
    cells.extend(deletion_mark(entity, merged_into, stamp.dot, stamp.time));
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
/// bookkeeping.
pub(crate) fn diff(entity: &Entity, target: Attributes, stamp: WriteStamp<'_>) -> ContactEdit {
    let entries = Entry::read_all(entity);
    let (mut cells, change) = diff_view(&editable(entity, &entries), target, stamp);
    if change == Change::Updated {
        rewrite_removed_twins(entity, &entries, &mut cells, stamp.dot);
    }
    complete_write(entity, &entries, &mut cells, None);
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
