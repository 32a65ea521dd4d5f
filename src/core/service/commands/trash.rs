//! Moves contacts and groups into the trash and out of it.

use grapevine_contacts::{
    cards::group_of_card,
    history,
    membership::{self, MembershipChange, left_groups},
    trash::{Deletion, before_deletion, is_deleted_group},
};
use grapevine_crdt::{FieldCell, Timestamp};
use grapevine_model::EntityId;
use grapevine_store::{Edit, read_entity};

use super::{Reply, Writer, contacts::stamp};
use crate::{ServiceError, address_book::group_cards::contact_id};

/// Restores the entity `id`. Changes nothing if it is not in the trash.
pub(super) fn restore(
    id: &EntityId,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    writer.write(id, |edit| {
        let cells = history::restore(edit.entity, None, stamp(edit, None));
        let is_group = is_deleted_group(edit.entity);
        let reply = Reply::Restored {
            contacts: u64::from(cells.is_some() && !is_group),
            groups: u64::from(cells.is_some() && is_group),
        };
        let mut cells = cells.unwrap_or_default();
        hide_deleted_groups(edit, &mut cells)?;
        Ok((cells, reply))
    })
}

/// Keeps a contact that `cells` bring back from showing groups that are in the trash.
pub(super) fn hide_deleted_groups(
    edit: &Edit<'_>,
    cells: &mut [FieldCell],
) -> Result<(), ServiceError> {
    membership::hide_deleted_groups(edit.entity, cells, |group| {
        let card = read_entity(edit.rows, &contact_id(group)?)?;
        Ok(card
            .as_ref()
            .and_then(Deletion::from_entity)
            .map(|it| it.at))
    })
}

/// Like [`restore`]. The contact also enters the groups that it left at `since` or later, because a
/// program may empty the cards of its groups before it deletes their members.
pub(super) fn restore_since(
    id: &EntityId,
    since: Timestamp,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let reply = restore(id, writer)?;
    if !matches!(reply, Reply::Restored { contacts: 1, .. }) {
        return Ok(reply);
    }
    for group in left_groups(&writer.entity(id)?, since) {
        let Ok(card) = contact_id(group.clone()) else {
            continue;
        };
        // If the group is deleted too, that happened later, and the same request restores it.
        let Some(name) = group_of_card(&before_deletion(&writer.other_entity(&card)?)) else {
            continue;
        };
        let enter = MembershipChange::Enter(name);
        writer.write(id, |edit| {
            Ok((enter.cells(edit.entity, &group, edit.dot, edit.time), ()))
        })?;
    }
    Ok(reply)
}
