//! Edits of contacts that clients made offline.

use std::sync::Arc;

use grapevine_crdt::raw::{Cell, Dot, Entity, FieldKey, OfflineWrite};
use grapevine_model::{
    DELETION_PREFIX, EditOutcome, EntityId, MergeContext, Mutation, OfflineEdit, OfflineOperation,
    offline_edit::{PreparedOperation, apply_once, has_edit_marker, remove},
};
use serde_json::Value;
use uuid::Uuid;

use super::{
    conflicts::{hidden_values, lost_values},
    edits,
    moved_conflicts::complete_edit,
    patch::{self, ContactPatch},
};
use crate::{
    ContactDraft, Creation, NewContact, Region, WriteStamp,
    fields::{attributes::NAME, entries::part_writes, rules::InvalidField},
    identity::uid::{derived, first},
    undo::trash::deletion_tombstone,
};

/// An offline edit of a contact.
#[derive(Debug)]
enum Operation {
    /// Creates the contact. The hash identifies the request.
    Create(Box<ContactDraft>, [u8; 32]),
    Put(Box<ContactDraft>),
    Patch(ContactPatch),
    /// Creates the contact, or sets the fields that the draft has.
    Upsert(Box<ContactDraft>),
    Delete,
}

/// Returns the operation that creates a contact. `request` identifies the request that asked for
/// it.
#[must_use]
pub fn creation(draft: Box<ContactDraft>, request: [u8; 32]) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Create(draft, request))
}

/// Returns the operation for a `PUT` whose client has no version. It removes no field, because it
/// cannot say which values the client has seen.
#[must_use]
pub fn upsert(draft: Box<ContactDraft>) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Upsert(draft))
}

/// Returns the operation for a JSON merge patch that only sets fields or entries; otherwise `None`.
/// Without a version, a removal could not say which values it removes.
#[must_use]
pub fn hinted_patch(patch: &Value) -> Option<Arc<dyn OfflineOperation>> {
    let read = ContactPatch::read(patch, &Value::Null).ok()?;
    (read.only_sets() && !has_null(patch)).then(|| Arc::new(Operation::Patch(read)) as _)
}

fn has_null(json: &Value) -> bool {
    let members = json.as_object();
    json.is_null() || members.is_some_and(|members| members.values().any(has_null))
}

/// Returns the operation that replaces or creates a contact.
#[must_use]
pub fn put(draft: Box<ContactDraft>) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Put(draft))
}

/// Returns the operation for a merge patch. `base` has the entries that the client had read.
pub fn patch(patch: &Value, base: &Value) -> Result<Arc<dyn OfflineOperation>, InvalidField> {
    Ok(Arc::new(Operation::Patch(ContactPatch::read(patch, base)?)))
}

/// Returns the operation that deletes a contact.
#[must_use]
pub fn deletion() -> Arc<dyn OfflineOperation> {
    Arc::new(Operation::Delete)
}

/// Identifies the request of the edit `id`, which creates `contact`.
#[must_use]
pub fn creation_hash(id: Uuid, contact: &Value) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("grapevine 2025 offline creation");
    hasher.update(id.as_bytes());
    hasher.update(contact.to_string().as_bytes());
    hasher.finalize().into()
}

/// Returns the key of a contact that the edit `id` creates without giving one.
#[must_use]
pub fn created_key(id: Uuid) -> String {
    let hash = blake3::derive_key("grapevine 2025 offline contact", id.as_bytes());
    derived(u128::from_be_bytes(first(&hash.into())))
}

/// Returns the writes that have deleted the contact.
fn deletions(entity: &Entity) -> impl Iterator<Item = Dot> {
    let tombstones = entity.attributes(DELETION_PREFIX);
    tombstones
        .flat_map(|(_, field)| field.cells())
        .map(|cell| cell.dot)
}

/// Returns true if the contact is deleted, and not by an offline edit. That could be a later edit
/// of the same client.
fn is_deleted_online(entity: &Entity) -> bool {
    !entity.is_visible() && !deletions(entity).any(|dot| has_edit_marker(entity, dot))
}

/// Returns true if somebody else has deleted the contact after the time of the edit.
fn is_deleted_later(offline: &OfflineWrite<'_>, context: MergeContext<'_>) -> bool {
    let tombstones = offline.entity.attributes(DELETION_PREFIX);
    tombstones
        .flat_map(|(_, field)| field.cells())
        .any(|tombstone| {
            let is_known =
                context.own.contains(&tombstone.dot) || offline.seen.covers(tombstone.dot);
            !is_known && tombstone.rank.time().unix_ms() > context.edit_time.unix_ms()
        })
}

fn stamp<'a>(offline: &OfflineWrite<'_>, context: MergeContext<'a>) -> WriteStamp<'a> {
    WriteStamp {
        dot: context.dot,
        time: offline.rank(&FieldKey::Attribute(NAME.into())).time(),
        // Fields that were collected under the same key must not come back.
        collected: Some(&context.frontier.vector),
        region: context.region.and_then(Region::from_name),
    }
}

/// An [`Operation::Create`] with the cells that it writes to an empty entity.
#[derive(Debug)]
struct OfflineCreation {
    operation: Arc<Operation>,
    contact: NewContact,
}

impl OfflineOperation for OfflineCreation {
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        if !offline.entity.is_empty() {
            return self.operation.decide(edit, offline, context);
        }
        let marker = FieldKey::Attribute(edit.marker().into());
        let result = apply_once(offline, marker, context.dot, || {
            let cells = self.contact.clone().finish(stamp(offline, context), None);
            (cells, EditOutcome::Applied(Vec::new()))
        });
        debug_assert_eq!(result, self.operation.decide(edit, offline, context));
        result
    }
}

impl OfflineOperation for Operation {
    fn carried_writes(&self, key: &FieldKey, cell: &Cell) -> Vec<Dot> {
        key.attribute()
            .map_or_else(Vec::new, |attribute| part_writes(attribute, cell))
    }

    fn prepare_creation(
        self: Arc<Self>,
        id: &EntityId,
        region: Option<&str>,
    ) -> Option<PreparedOperation> {
        let Self::Create(draft, hash) = &*self else {
            return None;
        };
        let cells = NewContact::plan(draft, Some(*hash), region.and_then(Region::from_name));
        let (mut contact, _) = NewContact::new(id, cells)?;
        // The rows of groups depend on other entities.
        let index_rows = contact
            .index_rows
            .take()
            .filter(|_| draft.groups.is_empty());
        let operation = Arc::new(OfflineCreation {
            operation: self,
            contact,
        });
        Some(PreparedOperation {
            operation,
            index_rows,
        })
    }

    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        let dot = context.dot;
        let stamp = stamp(offline, context);
        let region = stamp.region;
        let marker = FieldKey::Attribute(edit.marker().into());
        let is_repeated = offline.entity.field(&marker).is_some();
        if is_repeated && !matches!(self, Self::Delete) && is_deleted_online(offline.entity) {
            return (Mutation::default(), EditOutcome::Gone);
        }
        let is_change = matches!(self, Self::Patch(_) | Self::Put(_)) && !is_repeated;
        if is_change && edit.needs_entity(context) && !offline.entity.is_visible() {
            return (Mutation::default(), EditOutcome::Gone);
        }
        let is_own = |dot| context.own.contains(&dot);
        let apply = |patch: &ContactPatch| {
            let entity = offline.entity;
            let (mut cells, outcome) =
                patch.decide(offline, context.own, edit.at_ms, (dot, region));
            let hidden = edit.hidden_values(context, || hidden_values(&lost_values(entity)));
            complete_edit(entity, &mut cells, &hidden, &edit.observed_writes(context));
            (cells, outcome)
        };
        match self {
            Self::Create(draft, hash) => apply_once(offline, marker, dot, || {
                match edits::create(offline.entity, draft, hash, stamp) {
                    Creation::Created(cells) => (cells, EditOutcome::Applied(Vec::new())),
                    Creation::Repeated => (Vec::new(), EditOutcome::AlreadyThere),
                    Creation::Deleted if deletions(offline.entity).any(is_own) => {
                        let (cells, _) = edits::put(offline.entity, draft, stamp);
                        (cells, EditOutcome::Applied(Vec::new()))
                    }
                    Creation::Deleted => (Vec::new(), EditOutcome::Gone),
                    Creation::KeyReused => {
                        let why = "another contact has this key".to_owned();
                        (Vec::new(), EditOutcome::Rejected(why))
                    }
                }
            }),
            Self::Patch(patch) => apply_once(offline, marker, dot, || apply(patch)),
            Self::Put(draft) => apply_once(offline, marker, dot, || {
                // After its own deletion, the client wants a new contact, without the old photo.
                if offline.entity.is_visible() || !deletions(offline.entity).any(is_own) {
                    let patch = ContactPatch::replacing(draft.clone());
                    let result = apply(&patch);
                    if result.1 != EditOutcome::Gone || is_deleted_later(offline, context) {
                        return result;
                    }
                }
                // The new fields must win over those of a deleted contact.
                let time = if offline.entity.is_empty() {
                    stamp.time
                } else {
                    context.time
                };
                let (cells, _) = edits::put(offline.entity, draft, WriteStamp { time, ..stamp });
                (cells, EditOutcome::Applied(Vec::new()))
            }),
            Self::Upsert(draft) => apply_once(offline, marker, dot, || {
                let entity = offline.entity;
                if entity.is_visible() {
                    let patch =
                        ContactPatch::setting(edits::draft_attributes(entity, draft, region));
                    return apply(&patch);
                }
                // The contact was deleted after this edit.
                if entity
                    .cells()
                    .any(|(_, cell)| cell.rank.time() >= stamp.time)
                {
                    return (Vec::new(), EditOutcome::Gone);
                }
                let (cells, _) = edits::put(entity, draft, stamp);
                (cells, EditOutcome::Applied(Vec::new()))
            }),
            // With an edit marker, an unused key would look like that of a deleted contact.
            Self::Delete if offline.entity.is_empty() => {
                (Mutation::default(), EditOutcome::AlreadyThere)
            }
            Self::Delete => apply_once(offline, marker, dot, || {
                if !offline.entity.is_visible() {
                    return (Vec::new(), EditOutcome::AlreadyThere);
                }
                let (mut cells, outcome) = remove(offline, dot, &patch::later_value);
                if !cells.is_empty() {
                    // The trash shows when the contact disappeared for everybody else.
                    cells.extend(deletion_tombstone(offline.entity, None, dot, context.time));
                }
                (cells, outcome)
            }),
        }
    }
}
