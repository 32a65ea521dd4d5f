//! Moves contacts and groups into the trash and out of it.

use grapevine_contacts::{edits, history, trash::is_deleted_group};
use grapevine_model::EntityId;

use super::{Reply, Writer, contacts::stamp};
use crate::ServiceError;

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
        Ok((cells.unwrap_or_default(), reply))
    })
}

/// Deletes the contact `id`, which was merged into the contact `into`.
pub(super) fn delete_merged(
    id: &EntityId,
    into: &EntityId,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<(), ServiceError> {
    writer.write(id, |edit| {
        let cells = edits::delete_merged(edit.entity, Some(into.key()), stamp(edit, None));
        Ok((cells, ()))
    })
}
