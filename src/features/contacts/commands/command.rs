//! The changes of contacts that clients ask for.

use grapevine_api::{CardData, GroupRename};
use grapevine_contacts_model::{
    ContactDraft, ImportId, NewPhoto, Settlement, membership::MembershipChange,
};
use grapevine_crdt::raw::Timestamp;
use grapevine_service::{ServiceError, Write};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ImportedCard, OtherContact, contact_id, steps::ContactStep};

/// A change of a contact.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ContactCommand {
    /// Creates the contact.
    Create {
        /// The fields that the client has given for the new contact.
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
    /// Changes the membership of the contact in the group with this id.
    Membership(String, MembershipChange),
    /// Renames the group with this id, without its members.
    RenameGroup(GroupRename),
    /// Adds a card of an imported file to the contact.
    Import(Box<ImportedCard>),
    /// Deletes the contact if this import created it, and nobody has changed it since.
    UndoImport(ImportId),
    /// Completes a change of another contact.
    Step(ContactStep),
    /// Merges another contact into this one, and then deletes the other. So the cluster always
    /// has at least one of the two.
    Merge(OtherContact),
    /// Undoes the merge of another contact into this one, and restores the other.
    Unmerge(OtherContact),
}

impl ContactCommand {
    pub(crate) const fn name(&self) -> &'static str {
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
            Self::Membership(..) => "contacts set group",
            Self::RenameGroup(_) => "contacts rename group",
            Self::Import(_) => "contacts import",
            Self::UndoImport(_) => "contacts undo import",
            Self::Step(_) => "contacts complete",
            Self::Merge(_) => "contacts merge",
            Self::Unmerge(_) => "contacts unmerge",
        }
    }
}

/// Returns the writes that change the membership of `contacts` in `group`.
pub fn membership_writes(
    group: &str,
    contacts: Vec<String>,
    change: &MembershipChange,
) -> Result<Vec<Write>, ServiceError> {
    let command = ContactCommand::Membership(group.to_owned(), change.clone());
    let write = |id| Ok(Write::new(contact_id(id)?, command.clone()));
    contacts.into_iter().map(write).collect()
}
