//! The replies of commands on contacts, and what all of these commands need.

use grapevine_contacts_model::{Change, Contact, Photo, Region, WriteStamp, edits, read_contact};
use grapevine_crdt::raw::FieldCell;
use grapevine_model::{Collection, EntityId};
use grapevine_service::{FeatureReply, Preconditions, Reply, RequestContext, ServiceError, Tag};
use grapevine_store::Edit;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

/// The cells of one write, and the reply to its command.
pub(super) type EditResult = Result<(Vec<FieldCell>, Reply), ServiceError>;

/// The reply to a command on a contact, unless the command has deleted something.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ContactReply {
    /// The contact after the write.
    Contact {
        /// The contact as readers now see it. It becomes the body of the response.
        contact: Box<Contact>,
        /// True if the write created it.
        is_new: bool,
    },
    /// A card was written.
    Card {
        /// True if the write created the contact.
        is_new: bool,
    },
    /// The effect of an imported card on its contact.
    Imported(Change),
    /// The undo of an import has kept the contact, because somebody has changed it.
    Kept {
        /// Its full name.
        name: String,
    },
    /// The entries that a write restored from the trash.
    Restored {
        /// The number of contacts.
        contacts: u64,
        /// The number of groups.
        groups: u64,
    },
    /// The photo of a contact after the write.
    Photo {
        /// The description of the photo, with its address but without its bytes.
        photo: Photo,
        /// The `ETag` of the photo. It depends on the photo alone, not on the rest of the contact.
        tag: Tag,
        /// True if the contact had none before.
        is_new: bool,
    },
}

impl FeatureReply for ContactReply {
    fn bytes(&self) -> usize {
        match self {
            Self::Contact { contact, .. } => codec::encoded_len(contact).unwrap_or(0),
            Self::Card { .. }
            | Self::Imported(_)
            | Self::Kept { .. }
            | Self::Restored { .. }
            | Self::Photo { .. } => 0,
        }
    }
}

/// Returns the region whose format is assumed for phone numbers without a country code.
#[must_use]
pub fn region(context: &RequestContext) -> Option<Region> {
    context.region.as_deref().and_then(Region::from_name)
}

/// Returns the stamp of a write to a contact that may have existed before.
#[must_use]
pub fn stamp<'a>(edit: &Edit<'a>, region: Option<Region>) -> WriteStamp<'a> {
    WriteStamp {
        dot: edit.dot,
        time: edit.time,
        collected: Some(&edit.frontier.vector),
        region,
    }
}

/// Checks the preconditions of a request against the contact `id`.
pub(super) fn check_contact(
    id: &EntityId,
    edit: &Edit<'_>,
    preconditions: &Preconditions,
) -> Result<(), ServiceError> {
    let contact = || read_contact(id.key(), edit.entity);
    preconditions.check_write(|| contact().as_ref().map(Tag::from_json).transpose())
}

/// Deletes the contact.
pub fn deleted(edit: &Edit<'_>) -> EditResult {
    let cells = edits::delete(edit.entity, stamp(edit, None));
    if cells.is_empty() {
        return Err(no_contact());
    }
    Ok((cells, Reply::Deleted))
}

/// Returns `cells`, and a reply with the contact after these cells. The contact is always visible
/// then.
pub(super) fn changed(
    id: &EntityId,
    edit: &Edit<'_>,
    cells: Vec<FieldCell>,
    is_new: bool,
) -> EditResult {
    let contact = edits::after(id.key(), edit.entity, &cells);
    let contact =
        contact.ok_or_else(|| ServiceError::internal("an edit made its contact invisible"))?;
    Ok((cells, reply(contact, is_new)))
}

pub(super) fn reply(contact: Contact, is_new: bool) -> Reply {
    let contact = Box::new(contact);
    ContactReply::Contact { contact, is_new }.into()
}

/// Returns the entity of the contact with this id.
pub fn contact_id(key: String) -> Result<EntityId, ServiceError> {
    EntityId::new(Collection::Contacts, key).map_err(|error| ServiceError::key("id", error))
}

pub(crate) fn no_contact() -> ServiceError {
    ServiceError::NotFound("there is no contact with this id".to_owned())
}

pub(crate) fn no_photo() -> ServiceError {
    ServiceError::NotFound("the contact has no photo".to_owned())
}
