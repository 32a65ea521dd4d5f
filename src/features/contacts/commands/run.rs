//! Runs the commands on contacts.

use std::sync::Arc;

use grapevine_contacts_model::{
    Change, ContactDraft, ContactVersion, Creation, IndexList, NewPhoto, PhotoContent, WriteStamp,
    card_data, cards::rename_group, conflicts, edits, history, offline, photo, read_contact,
    trash::is_deleted_group, with_visible_ids,
};
use grapevine_crdt::raw::{Entity, FieldCell};
use grapevine_model::{Collection, EntityId, FeatureName, PartitionId, merged};
use grapevine_service::{
    Caller, CommandWriter, FeatureCommand, HintedChange, IDEMPOTENCY_KEY, Preconditions, Reply,
    RequestContext, ServiceError, Tag,
};
use grapevine_store::{Edit, Rows};

use super::{
    ContactCommand, ContactReply, ContactWriter, assign_stale_groups,
    common::{EditResult, changed, check_contact, reply},
    hide_deleted_groups,
    imports::undo_import,
    merges::{OtherContact, run_merge, run_unmerge, undo_merge},
    no_contact,
    prepared::PreparedCreation,
    region, stamp,
};
use crate::search::has_rows;

impl FeatureCommand for ContactCommand {
    fn feature(&self) -> FeatureName {
        FeatureName::Contacts
    }

    fn changes(&self, id: &EntityId) -> Vec<(EntityId, &'static str)> {
        match self {
            // An import has one entry for the whole file.
            Self::Import(_) | Self::UndoImport(_) => Vec::new(),
            command => vec![(id.clone(), command.name())],
        }
    }

    fn run(
        self: Arc<Self>,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let command = Arc::unwrap_or_clone(self);
        ContactWriter::scope(writer, |writer| command.write(id, preconditions, writer))
    }

    fn can_prepare(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Put(_))
            || matches!(self, Self::Import(card) if card.planned_creation.is_some())
    }

    fn prepare(
        self: Arc<Self>,
        id: &EntityId,
        rows: &dyn Rows,
        context: &RequestContext,
    ) -> Option<Arc<dyn FeatureCommand>> {
        Some(Arc::new(PreparedCreation::new(self, id, rows, context)?))
    }

    fn authorize(&self, id: &EntityId, caller: &Caller) -> Result<(), ServiceError> {
        let rights = caller.rights();
        match self {
            // The node chose the id, so the id does not say whether the client may write it.
            Self::Create { .. } => rights.check_all_for(self.role(), Collection::Contacts, ""),
            _ => rights.check_for(self.role(), id),
        }
    }

    fn other_partitions(&self) -> Vec<PartitionId> {
        match self {
            Self::Merge(other) | Self::Unmerge(other) => vec![other.0.partition()],
            _ => Vec::new(),
        }
    }

    fn read_ahead(&self, rows: &dyn Rows) {
        if let Self::Create { .. } | Self::Import(_) = self {
            let _speculative = has_rows(rows, IndexList::AwaitedMembers);
        }
    }

    fn follow_up_failed(&self, error: ServiceError) -> Option<ServiceError> {
        let is_required = matches!(self, Self::Step(step) if step.is_required());
        let detail = format!("only the first of the two contacts was changed: {error}");
        is_required.then_some(match error {
            ServiceError::Conflict { field, .. } => ServiceError::Conflict { field, detail },
            _ => ServiceError::Unavailable(detail),
        })
    }

    fn hint(&self) -> Option<HintedChange> {
        match self {
            Self::Create { draft, request } => {
                let draft = ciborium::Value::serialized(draft).ok()?;
                Some(HintedChange::Create(draft, *request))
            }
            Self::Put(draft) => ciborium::Value::serialized(draft)
                .ok()
                .map(HintedChange::Upsert),
            Self::Patch(patch) => {
                offline::hinted_patch(patch).map(|_| HintedChange::Patch(patch.clone()))
            }
            _ => None,
        }
    }
}

impl ContactCommand {
    fn write(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut ContactWriter<'_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let region = region(writer.context);
        match self {
            Self::Create { draft, request } => {
                let mut is_replay = false;
                let reply = writer.write(id, |edit| {
                    let cells = create(edit, &draft, request.as_ref(), stamp(edit, region))?;
                    is_replay = cells.is_empty();
                    changed(id, edit, cells, true)
                });
                writer.is_replay = is_replay;
                // Without an idempotency key the id is random, so no other entity can refer to it.
                if request.is_none() {
                    writer.arrivals.clear();
                }
                reply
            }
            Self::Put(draft) => writer.write(id, |edit| {
                check_contact(id, edit, preconditions)?;
                let (cells, change) = edits::put(edit.entity, &draft, stamp(edit, region));
                changed(id, edit, cells, change == Change::Created)
            }),
            Self::Patch(patch) => writer.edit(id, preconditions, |edit, current| {
                let patch = with_visible_ids(edit.entity, &patch);
                let draft = ContactDraft::patched(&current, &patch)?;
                Ok(edits::patch(
                    edit.entity,
                    (&draft, &patch),
                    stamp(edit, region),
                ))
            }),
            Self::Delete => writer.write(id, |edit| {
                check_contact(id, edit, preconditions)?;
                Ok((
                    edits::delete(edit.entity, stamp(edit, None)),
                    Reply::Deleted,
                ))
            }),
            Self::Undo | Self::Restore => {
                let is_undo = matches!(self, Self::Undo);
                let last: Option<ContactVersion> = writer.batch.last_change(id)?;
                if let Some(last) = last.as_ref().filter(|_| is_undo)
                    && let Some(reply) = undo_merge(id, last, preconditions, writer)?
                {
                    return Ok(reply);
                }
                writer.write(id, |edit| {
                    check_contact(id, edit, preconditions)?;
                    revert(id, edit, last.as_ref(), is_undo)
                })
            }
            Self::RestoreDeleted => writer.restore(id).map(Reply::from),
            Self::RestoreSince(since) => writer.restore_since(id, since).map(Reply::from),
            Self::Settle(conflict, settlement) => writer.edit(id, preconditions, |edit, _| {
                let cells =
                    conflicts::settle(edit.entity, &conflict, settlement, edit.dot, edit.time);
                cells.ok_or_else(|| {
                    let detail = "the contact has no such conflict, or it is already settled";
                    ServiceError::NotFound(detail.to_owned())
                })
            }),
            Self::SetPhoto(photo) => writer.write(id, |edit| {
                if !edit.entity.is_visible() {
                    return Err(no_contact());
                }
                check_photo(preconditions, edit.entity)?;
                set_photo(id, edit, &photo)
            }),
            Self::DeletePhoto => writer.write(id, |edit| {
                check_photo(preconditions, edit.entity)?;
                let cells = photo::remove(edit.entity, stamp(edit, region))
                    .filter(|_| edit.entity.is_visible())
                    .unwrap_or_default();
                Ok((cells, Reply::Deleted))
            }),
            Self::PutCardData(data) => writer.edit(id, preconditions, |edit, _| {
                let stamp = stamp(edit, None);
                Ok(card_data::replace(id.key(), edit.entity, data, stamp)?)
            }),
            Self::RenameGroup(rename) => writer.write(id, |edit| {
                let cells = rename_group(edit.entity, &rename, stamp(edit, None))?;
                Ok((cells, ContactReply::Card { is_new: false }.into()))
            }),
            Self::Membership(group, change) => writer.change_membership(id, &group, &change),
            Self::Import(card) => card.run(id, writer),
            Self::UndoImport(import) => writer.write(id, |edit| Ok(undo_import(edit, import))),
            Self::Step(step) => writer.run_step(id, step).map(|()| Reply::Deleted),
            Self::Merge(OtherContact(other)) => run_merge([id, &other], preconditions, writer),
            Self::Unmerge(OtherContact(other)) => run_unmerge([id, &other], preconditions, writer),
        }
    }
}

/// Returns the tag of a photo. A photo that cannot be served has a tag too, because a precondition
/// may refer to it.
#[must_use]
pub fn photo_tag(photo: &PhotoContent) -> Tag {
    let (kind, bytes) = match photo {
        PhotoContent::Inline { media_type, bytes } => (media_type.as_str(), bytes.as_slice()),
        PhotoContent::Elsewhere(uri) => ("uri", uri.as_bytes()),
        PhotoContent::Unreadable(problem) => ("problem", problem.as_bytes()),
    };
    Tag::from_content(&[kind.as_bytes(), b"\n", bytes].concat())
}

fn check_photo(preconditions: &Preconditions, entity: &Entity) -> Result<(), ServiceError> {
    preconditions.check_write(|| {
        let photo = photo::content(entity).filter(|_| entity.is_visible());
        Ok(photo.as_ref().map(photo_tag))
    })
}

fn create(
    edit: &Edit<'_>,
    draft: &ContactDraft,
    request: Option<&[u8; 32]>,
    mut stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, ServiceError> {
    let Some(request) = request else {
        stamp.collected = None;
        return Ok(edits::put(edit.entity, draft, stamp).0);
    };
    let detail = match edits::create(edit.entity, draft, request, stamp) {
        Creation::Created(cells) => return Ok(cells),
        Creation::Repeated => return Ok(Vec::new()),
        Creation::Deleted => {
            "the contact that was created with this key was deleted; use a new key"
        }
        Creation::KeyReused => "this key was used for another request; use a new key",
    };
    Err(ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail))
}

/// Undoes the change `last`, or brings the contact back as it was before it was deleted.
fn revert(
    id: &EntityId,
    edit: &Edit<'_>,
    last: Option<&ContactVersion>,
    is_undo: bool,
) -> EditResult {
    // No region: the phone numbers were parsed when they were first written.
    let stamp = stamp(edit, None);
    if !is_undo && is_deleted_group(edit.entity) {
        return Err(no_contact());
    }
    let cells = if is_undo {
        last.and_then(|last| last.undo(edit.entity, stamp))
    } else if edit.entity.is_visible() {
        Some(Vec::new())
    } else {
        history::restore(edit.entity, last, stamp)
    };
    let mut cells = cells.ok_or_else(|| {
        let detail = "this node has no earlier version of this contact";
        ServiceError::NotFound(detail.to_owned())
    })?;
    hide_deleted_groups(edit, &mut cells)?;
    assign_stale_groups(edit, &mut cells)?;
    let contact = edits::after(id.key(), edit.entity, &cells);
    let reply = contact.map_or(Reply::Deleted, |contact| reply(contact, false));
    Ok((cells, reply))
}

fn set_photo(id: &EntityId, edit: &Edit<'_>, photo: &NewPhoto) -> EditResult {
    let cells = photo::set(edit.entity, photo, stamp(edit, None))?;
    let after = merged(edit.entity, &cells);
    let photo = read_contact(id.key(), &after).and_then(|contact| contact.photo);
    let (Some(photo), Some(content)) = (photo, photo::content(&after)) else {
        return Err(ServiceError::internal(
            "a photo is missing after it was set",
        ));
    };
    let tag = photo_tag(&content);
    let is_new = !photo::has_photo(edit.entity);
    Ok((cells, ContactReply::Photo { photo, tag, is_new }.into()))
}
