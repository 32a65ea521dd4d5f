//! Changes of contacts.

use grapevine_api::CardData;
use grapevine_contacts::{
    Change, Contact, ContactDraft, ContactVersion, Creation, NewPhoto, PhotoContent, Region,
    Settlement, WriteStamp, card_data, cards::name_book, conflicts, edits, history, photo,
    read_contact, trash::is_deleted_group,
};
use grapevine_crdt::{Entity, FieldCell, Timestamp};
use grapevine_model::{EntityId, merged};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    CardCommand, ContactStep, ImportedCard, Reply, Writer,
    cards::{assign_stale_groups, card_tag},
    contact_merges::{OtherContact, run_merge, run_unmerge, undo_merge},
    trash,
};
use crate::{
    IDEMPOTENCY_KEY, Preconditions, ServiceError, Tag,
    address_book::contacts::{no_contact, no_photo},
};

/// A change of a contact.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ContactCommand {
    /// Creates the contact.
    Create {
        /// The contact.
        draft: Box<ContactDraft>,
        /// A hash of the request, if it has an idempotency key. Repeating such a request has no
        /// further effect.
        request: Option<[u8; 32]>,
    },
    /// Replaces or creates the contact. Its photo stays, and so does the data that is kept from an
    /// imported card.
    Put(Box<ContactDraft>),
    /// Changes some fields, as a JSON merge patch (RFC 7396) says.
    Patch(Value),
    /// Deletes the contact.
    Delete,
    /// Undoes the last change that this node received.
    Undo,
    /// Brings a deleted contact back as it was.
    Restore,
    /// Brings back a contact or a group, if it is in the trash.
    RestoreDeleted,
    /// The same, and the contact enters the groups that it left at this time or later.
    RestoreSince(Timestamp),
    /// Settles the conflict with this id, and all others of its field.
    Settle(String, Settlement),
    /// Replaces all photos by this one.
    SetPhoto(NewPhoto),
    /// Deletes all photos.
    DeletePhoto,
    /// Replaces the data of the card that no field holds.
    PutCardData(CardData),
    /// A change by an address book program.
    Card(CardCommand),
    /// Adds a card of an imported file to the contact.
    Import(Box<ImportedCard>),
    /// Completes a change of another contact.
    Step(ContactStep),
    /// Deletes the contact of a card.
    DeleteCard,
    /// Gives the address book a name, or takes it away.
    NameBook(Option<String>),
    /// Merges another contact into this one, and then deletes the other. So the cluster always
    /// has at least one of the two.
    Merge(OtherContact),
    /// Undoes the merge of another contact into this one, and restores the other.
    Unmerge(OtherContact),
}

impl ContactCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "contacts create",
            Self::Put(_) => "contacts put",
            Self::Patch(_) => "contacts patch",
            Self::Delete => "contacts delete",
            Self::Undo => "contacts undo",
            Self::Restore | Self::RestoreDeleted | Self::RestoreSince(_) => "contacts restore",
            Self::Settle(..) => "contacts settle",
            Self::SetPhoto(_) => "contacts put photo",
            Self::DeletePhoto => "contacts delete photo",
            Self::PutCardData(_) => "contacts put card",
            Self::Card(command) => command.name(),
            Self::Import(_) => "contacts import",
            Self::Step(_) => "contacts complete",
            Self::DeleteCard => "contacts delete card",
            Self::NameBook(_) => "contacts name book",
            Self::Merge(_) => "contacts merge",
            Self::Unmerge(_) => "contacts unmerge",
        }
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let region = writer.context.region;
        let check = |entity: &Entity| {
            preconditions.check_write(|| {
                read_contact(id.key(), entity)
                    .as_ref()
                    .map(Tag::from_json)
                    .transpose()
            })
        };
        match self {
            Self::Create { draft, request } => writer.write(id, |edit| {
                let cells = create(edit, &draft, request.as_ref(), region)?;
                changed(id, edit, cells, true)
            }),
            Self::Put(draft) => writer.write(id, |edit| {
                check(edit.entity)?;
                let (cells, change) = edits::put(edit.entity, &draft, stamp(edit, region));
                changed(id, edit, cells, change == Change::Created)
            }),
            Self::Patch(patch) => writer.write(id, |edit| {
                check(edit.entity)?;
                let draft = ContactDraft::patched(&visible_contact(id, edit)?, &patch)?;
                let (cells, _) = edits::put(edit.entity, &draft, stamp(edit, region));
                changed(id, edit, cells, false)
            }),
            Self::Delete => writer.write(id, |edit| {
                check(edit.entity)?;
                deleted(edit)
            }),
            Self::Undo | Self::Restore => {
                let is_undo = matches!(self, Self::Undo);
                let last: Option<ContactVersion> = writer.batch.last_change(id)?;
                if let Some(last) = last.as_ref().filter(|_| is_undo)
                    && let Some(reply) = undo_merge(id, last, &check, writer)?
                {
                    return Ok(reply);
                }
                writer.write(id, |edit| {
                    check(edit.entity)?;
                    revert(id, edit, last.as_ref(), is_undo)
                })
            }
            Self::RestoreDeleted => trash::restore(id, writer),
            Self::RestoreSince(since) => trash::restore_since(id, since, writer),
            Self::Settle(conflict, settlement) => writer.write(id, |edit| {
                check(edit.entity)?;
                visible_contact(id, edit)?;
                let cells =
                    conflicts::settle(edit.entity, &conflict, settlement, edit.dot, edit.time);
                let cells = cells.ok_or_else(|| {
                    let detail = "the contact has no such conflict, or it is already settled";
                    ServiceError::NotFound(detail.to_owned())
                })?;
                changed(id, edit, cells, false)
            }),
            Self::SetPhoto(photo) => writer.write(id, |edit| {
                check_photo(preconditions, edit.entity)?;
                set_photo(id, edit, &photo, region)
            }),
            Self::DeletePhoto => writer.write(id, |edit| {
                check_photo(preconditions, edit.entity)?;
                let cells = photo::remove(edit.entity, stamp(edit, region)).ok_or_else(no_photo)?;
                Ok((cells, Reply::Deleted))
            }),
            Self::PutCardData(data) => writer.write(id, |edit| {
                check(edit.entity)?;
                put_card_data(id, edit, data)
            }),
            Self::Card(command) => {
                writer.write(id, |edit| command.run(id, edit, preconditions, region))
            }
            Self::Import(card) => card.run(id, writer),
            Self::Step(step) => step.run(id, writer).map(|()| Reply::Deleted),
            Self::DeleteCard => writer.write(id, |edit| {
                preconditions.check_write(|| Ok(card_tag(edit.entity)))?;
                deleted(edit)
            }),
            Self::NameBook(name) => writer.write(id, |edit| {
                let cells = name_book(edit.entity, name.as_deref(), stamp(edit, region))?;
                Ok((cells, Reply::Card { is_new: false }))
            }),
            Self::Merge(OtherContact(other)) => run_merge([id, &other], &check, writer),
            Self::Unmerge(OtherContact(other)) => run_unmerge([id, &other], &check, writer),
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
    if !entity.is_visible() {
        return Err(no_contact());
    }
    preconditions.check_write(|| Ok(photo::content(entity).as_ref().map(photo_tag)))
}

/// Returns the stamp of a write to a contact that may have existed before.
pub(super) fn stamp<'a>(edit: &Edit<'a>, region: Option<Region>) -> WriteStamp<'a> {
    WriteStamp {
        dot: edit.dot,
        time: edit.time,
        collected: Some(&edit.frontier.vector),
        region,
    }
}

pub(super) fn visible_contact(id: &EntityId, edit: &Edit<'_>) -> Result<Contact, ServiceError> {
    read_contact(id.key(), edit.entity).ok_or_else(no_contact)
}

/// Deletes the contact.
fn deleted(edit: &Edit<'_>) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    let cells = edits::delete(edit.entity, stamp(edit, None));
    if cells.is_empty() {
        return Err(no_contact());
    }
    Ok((cells, Reply::Deleted))
}

fn create(
    edit: &Edit<'_>,
    draft: &ContactDraft,
    request: Option<&[u8; 32]>,
    region: Option<Region>,
) -> Result<Vec<FieldCell>, ServiceError> {
    let stamp = stamp(edit, region);
    let Some(request) = request else {
        let stamp = WriteStamp {
            collected: None,
            ..stamp
        };
        return Ok(edits::put(edit.entity, draft, stamp).0);
    };
    let refused = |detail: &str| ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail);
    match edits::create(edit.entity, draft, request, stamp) {
        Creation::Created(cells) => Ok(cells),
        Creation::Repeated => Ok(Vec::new()),
        Creation::Deleted => Err(refused(
            "the contact that was created with this key was deleted; use a new key",
        )),
        Creation::KeyReused => Err(refused(
            "this key was used for another request; use a new key",
        )),
    }
}

/// Returns `cells`, and a reply with the contact after these cells. The contact is always visible
/// then.
pub(super) fn changed(
    id: &EntityId,
    edit: &Edit<'_>,
    cells: Vec<FieldCell>,
    is_new: bool,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    let contact = edits::after(id.key(), edit.entity, &cells);
    let contact =
        contact.ok_or_else(|| ServiceError::internal("an edit made its contact invisible"))?;
    Ok((cells, reply(contact, is_new)))
}

fn reply(contact: Contact, is_new: bool) -> Reply {
    Reply::Contact {
        contact: Box::new(contact),
        is_new,
    }
}

/// Undoes the change `last`, or brings the contact back as it was before it was deleted.
fn revert(
    id: &EntityId,
    edit: &Edit<'_>,
    last: Option<&ContactVersion>,
    is_undo: bool,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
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
    trash::hide_deleted_groups(edit, &mut cells)?;
    assign_stale_groups(edit, &mut cells)?;
    let contact = edits::after(id.key(), edit.entity, &cells);
    let reply = contact.map_or(Reply::Deleted, |contact| reply(contact, false));
    Ok((cells, reply))
}

fn put_card_data(
    id: &EntityId,
    edit: &Edit<'_>,
    data: CardData,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    visible_contact(id, edit)?;
    let cells = card_data::replace(id.key(), edit.entity, data, stamp(edit, None))?;
    changed(id, edit, cells, false)
}

fn set_photo(
    id: &EntityId,
    edit: &Edit<'_>,
    photo: &NewPhoto,
    region: Option<Region>,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    let cells = photo::set(edit.entity, photo, stamp(edit, region))?;
    let after = merged(edit.entity, &cells);
    let photo = read_contact(id.key(), &after).and_then(|contact| contact.photo);
    let (Some(photo), Some(content)) = (photo, photo::content(&after)) else {
        return Err(ServiceError::internal(
            "a photo is missing after it was set",
        ));
    };
    let (tag, is_new) = (photo_tag(&content), !photo::has_photo(edit.entity));
    Ok((cells, Reply::Photo { photo, tag, is_new }))
}
