//! Moves contacts and groups into the trash and out of it.

use grapevine_contacts_model::{
    cards::group_of_card,
    history,
    membership::{MembershipChange, left_groups},
    trash::{before_deletion, is_deleted_group},
};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::EntityId;
use grapevine_service::ServiceError;

use super::{ContactReply, ContactWriter, contact_id, hide_deleted_groups, stamp};

impl ContactWriter<'_, '_, '_> {
    /// Restores the entity `id`. Changes nothing if it is not in the trash.
    pub(crate) fn restore(&mut self, id: &EntityId) -> Result<ContactReply, ServiceError> {
        self.write(id, |edit| {
            let cells = history::restore(edit.entity, None, stamp(edit, None));
            let is_group = is_deleted_group(edit.entity);
            let reply = ContactReply::Restored {
                contacts: u64::from(cells.is_some() && !is_group),
                groups: u64::from(cells.is_some() && is_group),
            };
            let mut cells = cells.unwrap_or_default();
            hide_deleted_groups(edit, &mut cells)?;
            Ok((cells, reply))
        })
    }

    /// Like [`Self::restore`]. The contact also enters the groups that it left at `since` or later,
    /// because a program may empty the cards of its groups before it deletes their members.
    pub(super) fn restore_since(
        &mut self,
        id: &EntityId,
        since: Timestamp,
    ) -> Result<ContactReply, ServiceError> {
        let reply = self.restore(id)?;
        if !matches!(reply, ContactReply::Restored { contacts: 1, .. }) {
            return Ok(reply);
        }
        for group in left_groups(&self.entity(id)?, since) {
            let Ok(card) = contact_id(group.clone()) else {
                continue;
            };
            // If the group is deleted too, that happened later, and the same request restores it.
            let Some(name) = group_of_card(&before_deletion(&self.other_entity(&card)?)) else {
                continue;
            };
            self.change_membership(id, &group, &MembershipChange::Enter(name))?;
        }
        Ok(reply)
    }
}
