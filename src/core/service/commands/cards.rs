//! Changes of contacts and groups by address book programs, which send whole cards.

use grapevine_contacts::{
    Change, Region,
    cards::{CardTag, CardWrite, GroupWrite, has_uid},
    membership::{MembershipChange, assign_groups},
};
use grapevine_crdt::{Entity, FieldCell, Timestamp, VersionVector};
use grapevine_model::EntityId;
use grapevine_store::{Edit, StoreError};
use serde::{Deserialize, Serialize};

use super::{Reply, contacts::stamp, trash::hide_deleted_groups};
use crate::{Preconditions, ServiceError, Tag, Tags, search::find_group};

/// The time for which a former name still stands for a group, in the edits of a client that may not
/// know of the rename (milliseconds; 30 days).
const FORMER_NAME_LIFETIME_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

/// A change by an address book program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CardCommand(pub(crate) CardOperation);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CardOperation {
    /// Adds or replaces the card of a contact. If the flag is false, an edit of an earlier version
    /// is refused, as RFC 9110 says.
    Put(Box<CardWrite>, bool),
    /// Adds or replaces the card of a group, without its members.
    PutGroup(Box<GroupWrite>),
    /// Changes the membership of the contact in the group with this id.
    Membership(String, MembershipChange),
}

impl CardCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self.0 {
            CardOperation::Put(..) => "contacts put card",
            CardOperation::PutGroup(_) => "contacts put group card",
            CardOperation::Membership(..) => "contacts set group",
        }
    }

    /// Counts the writes that the program had read and that `vector` does not cover.
    pub(super) fn lacking(&self, vector: &VersionVector) -> u64 {
        let sender = match &self.0 {
            CardOperation::Put(write, _) => &write.sender,
            CardOperation::PutGroup(write) => &write.sender,
            CardOperation::Membership(..) => return 0,
        };
        sender.tags().map(|tag| tag.version().lacking(vector)).sum()
    }

    pub(super) fn run(
        &self,
        id: &EntityId,
        edit: &Edit<'_>,
        preconditions: &Preconditions,
        region: Option<Region>,
    ) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
        let (key, entity, stamp) = (id.key(), edit.entity, stamp(edit, region));
        let (cells, change) = match &self.0 {
            CardOperation::Put(write, merges) => {
                if !merges {
                    check_strictly(key, entity, write, preconditions)?;
                }
                let (mut cells, change) = write.cells(key, entity, stamp);
                // The groups on a new card are meant, also if deleted ones have these names.
                if write.sender.tags().next().is_some() {
                    hide_deleted_groups(edit, &mut cells)?;
                }
                assign_stale_groups(edit, &mut cells)?;
                (cells, change)
            }
            CardOperation::PutGroup(write) => write.cells(key, entity, stamp),
            CardOperation::Membership(group, change) => {
                let cells = change.cells(entity, group, edit.dot, edit.time);
                (cells, Change::Updated)
            }
        };
        let is_new = change == Change::Created;
        Ok((cells, Reply::Card { is_new }))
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
        return Err(ServiceError::conflict(Some("UID"), detail));
    }
    Ok(())
}

/// Puts the memberships that `cells` add into the groups that have these names now.
pub(super) fn assign_current_groups(
    edit: &Edit<'_>,
    cells: &mut Vec<FieldCell>,
) -> Result<(), StoreError> {
    assign_groups_at(edit, cells, Timestamp::MAX)
}

/// Like [`assign_current_groups`], for a writer that may not know of recent renames.
pub(super) fn assign_stale_groups(
    edit: &Edit<'_>,
    cells: &mut Vec<FieldCell>,
) -> Result<(), StoreError> {
    let since = edit.time.unix_ms().saturating_sub(FORMER_NAME_LIFETIME_MS);
    assign_groups_at(edit, cells, Timestamp::from_unix_ms(since))
}

/// Like [`assign_current_groups`], for a writer that knows of the renames before `time`.
pub(super) fn assign_groups_at(
    edit: &Edit<'_>,
    cells: &mut Vec<FieldCell>,
    time: Timestamp,
) -> Result<(), StoreError> {
    let find = |name: &str| find_group(edit.rows, name, time);
    assign_groups(edit.entity, cells, find)
}

/// Returns the tag of a card in a precondition.
pub(crate) fn sent_tag(preconditions: &Preconditions) -> Option<CardTag> {
    let tags = match &preconditions.if_match {
        Some(Tags::Listed(tags)) => tags.as_slice(),
        Some(Tags::Any) | None => &[],
    };
    let mut tags = tags.iter();
    tags.find_map(|tag| CardTag::from_text(&tag.text))
}

/// Returns `tag` as it is sent in a header.
pub(crate) fn header_tag(tag: &CardTag) -> Tag {
    Tag::new(tag.compact().to_text())
}

/// Returns the tag of the card that `entity` shows, if it shows one.
pub(super) fn card_tag(entity: &Entity) -> Option<Tag> {
    let tag = || header_tag(&CardTag::from_entity(entity));
    entity.is_visible().then(tag)
}
