//! Updates other entities when a contact is created or comes back.

use std::collections::BTreeSet;

use grapevine_contacts::{
    cards::{group_of_card, uid_of_card},
    identity::id_of_uid,
    membership::MembershipChange,
};
use grapevine_model::EntityId;
use grapevine_store::{Rows, StoreError};

use super::{ContactStep, Writer};
use crate::{
    ServiceError,
    address_book::group_cards::contact_id,
    search::{awaiting_groups, merged_into},
};

/// A contact that a command wrote while it was not visible.
pub(super) struct Arrival {
    pub(super) id: EntityId,
    /// True if it had been merged into another contact.
    pub(super) was_merged: bool,
}

impl Arrival {
    /// Ends the merge of the contact, and adds it to the groups whose cards wait for it.
    pub(super) fn complete(&self, writer: &mut Writer<'_, '_, '_, '_>) -> Result<(), ServiceError> {
        let (key, entity) = (self.id.key(), writer.entity(&self.id)?);
        // A write under a lease would bind the other entities to it.
        if !entity.is_visible() || group_of_card(&entity).is_some() || writer.fence.is_some() {
            return Ok(());
        }
        if self.was_merged
            && let Some((into, _)) = merged_into(writer.all_rows(), key)?
        {
            let into = contact_id(into)?;
            if writer.may_write(&into) {
                writer.then(&into, ContactStep::release_merged(key))?;
            }
        }
        for (group, uid) in waiting_groups(writer.all_rows(), &uid_of_card(key, &entity))? {
            let card = contact_id(group)?;
            let Some(name) = group_of_card(&writer.other_entity(&card)?) else {
                continue;
            };
            let enter = MembershipChange::Enter(name);
            writer.write(&self.id, |edit| {
                Ok((
                    enter.cells(edit.entity, card.key(), edit.dot, edit.time),
                    (),
                ))
            })?;
            if writer.may_write(&card) {
                writer.then(&card, ContactStep::stop_awaiting(uid))?;
            }
        }
        Ok(())
    }
}

/// Returns the ids of the groups that wait for `uid`, each with its own spelling of the `UID`.
fn waiting_groups(rows: &dyn Rows, uid: &str) -> Result<Vec<(String, String)>, StoreError> {
    let uid = uid.strip_prefix("urn:uuid:").unwrap_or(uid);
    let spellings = BTreeSet::from([uid.to_owned(), uid.to_lowercase(), uid.to_uppercase()]);
    let (id, mut groups) = (id_of_uid(uid), Vec::new());
    for spelling in spellings.iter().filter(|it| id_of_uid(it) == id) {
        let waiting = awaiting_groups(rows, spelling)?.into_iter();
        groups.extend(waiting.map(|group| (group, spelling.clone())));
    }
    Ok(groups)
}
