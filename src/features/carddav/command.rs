//! Changes of contacts and groups by address book programs, which send whole cards.

use std::sync::Arc;

use grapevine_contacts::{
    Change, ContactReply,
    cards::{CardTag, CardWrite, GroupCardWrite, has_uid, name_book},
    commands::{ContactWriter, assign_stale_groups, deleted, hide_deleted_groups, region, stamp},
};
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{EntityId, FeatureName};
use grapevine_service::{
    CommandWriter, Feature, FeatureCommand, Preconditions, Reply, ServiceError, Tag, Tags, cbor,
};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

/// The hooks of `CardDAV`, for the service.
pub const FEATURE: &dyn Feature = &Hooks;

#[derive(Debug)]
struct Hooks;

impl Feature for Hooks {
    fn name(&self) -> FeatureName {
        FeatureName::CardDav
    }

    fn decode_command(&self, bytes: &[u8]) -> Result<Arc<dyn FeatureCommand>, ServiceError> {
        Ok(Arc::new(cbor::decode::<CardCommand>(bytes)?))
    }
}

/// A change by an address book program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CardCommand {
    /// Adds or replaces the card of a contact. If the flag is false, an edit of an earlier version
    /// is refused, as RFC 9110 says.
    Put(Box<CardWrite>, bool),
    /// Adds or replaces the card of a group, without its members.
    PutGroup(Box<GroupCardWrite>),
    /// Deletes the contact of a card.
    DeleteCard,
    /// Gives the address book a name, or takes it away.
    NameBook(Option<String>),
}

impl FeatureCommand for CardCommand {
    fn feature(&self) -> FeatureName {
        FeatureName::CardDav
    }

    fn changes(&self, id: &EntityId) -> Vec<(EntityId, &'static str)> {
        let name = match self {
            Self::Put(..) => "contacts put card",
            Self::PutGroup(_) => "contacts put group card",
            Self::DeleteCard => "contacts delete card",
            Self::NameBook(_) => "contacts name book",
        };
        vec![(id.clone(), name)]
    }

    fn run(
        self: Arc<Self>,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let region = region(writer.context);
        let reply = |is_new| Reply::from(ContactReply::Card { is_new });
        let make_cells = |edit: &Edit<'_>| match &*self {
            Self::Put(write, merges) => {
                if !merges {
                    check_strictly(id.key(), edit.entity, write, preconditions)?;
                }
                let (mut cells, change) = write.cells(id.key(), edit.entity, stamp(edit, region));
                // The groups on a new card are meant, also if deleted ones have these names.
                if write.sender.tags().next().is_some() {
                    hide_deleted_groups(edit, &mut cells)?;
                }
                assign_stale_groups(edit, &mut cells)?;
                Ok((cells, reply(change == Change::Created)))
            }
            Self::PutGroup(write) => {
                let (cells, change) = write.cells(id.key(), edit.entity, stamp(edit, region));
                Ok((cells, reply(change == Change::Created)))
            }
            Self::DeleteCard => {
                preconditions.check_write(|| Ok(card_tag(edit.entity)))?;
                deleted(edit)
            }
            Self::NameBook(name) => {
                let cells = name_book(edit.entity, name.as_deref(), stamp(edit, region))?;
                Ok((cells, reply(false)))
            }
        };
        ContactWriter::scope(writer, |writer| writer.write(id, make_cells))
    }

    fn lacking(&self, vector: &VersionVector) -> u64 {
        let sender = match self {
            Self::Put(write, _) => &write.sender,
            Self::PutGroup(write) => &write.sender,
            Self::DeleteCard | Self::NameBook(_) => return 0,
        };
        sender.lacking(vector)
    }
}

/// Refuses a card as the RFCs say.
fn check_strictly(
    id: &str,
    entity: &Entity,
    write: &CardWrite,
    preconditions: &Preconditions,
) -> Result<(), ServiceError> {
    preconditions.check_write(|| Ok(card_tag(entity)))?;
    let is_other = |uid| entity.is_visible() && !has_uid(id, entity, uid);
    if write.sent.uid().is_some_and(is_other) {
        let detail = "another contact has this card; its UID must not change";
        return Err(ServiceError::conflict(None, detail));
    }
    Ok(())
}

/// Returns the tag of a card in a precondition.
pub(crate) fn sent_tag(preconditions: &Preconditions) -> Option<CardTag> {
    let Some(Tags::Listed(tags)) = &preconditions.if_match else {
        return None;
    };
    tags.iter().find_map(|tag| CardTag::from_text(tag))
}

/// Returns `tag` as it is sent in a header.
pub(crate) fn header_tag(tag: &CardTag) -> Tag {
    Tag::new(tag.compact().to_text())
}

/// Returns the tag of the card that `entity` shows, if it shows one.
fn card_tag(entity: &Entity) -> Option<Tag> {
    let tag = || header_tag(&CardTag::from_entity(entity));
    entity.is_visible().then(tag)
}
