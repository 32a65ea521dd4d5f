//! The merge of two contacts, and its undo. Each changes both contacts in one commit. With a
//! layout, the other contact changes in a second commit.

use grapevine_contacts_model::{ContactVersion, has_merged, merge_into, trash::Deletion, unmerge};
use grapevine_model::EntityId;
use grapevine_service::{Preconditions, Reply, ServiceError};
use serde::{Deserialize, Serialize};

use super::{
    ContactWriter, region, stamp,
    steps::{ContactStep, not_merged},
};

/// The contact that is merged into another. Only this crate makes it, after it has checked the
/// rights to both.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OtherContact(pub(crate) EntityId);

pub(super) fn run_merge(
    [id, other]: [&EntityId; 2],
    preconditions: &Preconditions,
    writer: &mut ContactWriter<'_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let region = region(writer.context);
    let other_entity = writer.other_entity(other)?;
    let reply = writer.edit(id, preconditions, |edit, _| {
        if !other_entity.is_visible() && !has_merged(edit.entity, other.key()) {
            return Err(no_other("other"));
        }
        let cells = merge_into(edit.entity, other.key(), &other_entity, stamp(edit, region))?;
        Ok(cells)
    })?;
    let into = id.key().to_owned();
    let dots = other_entity.dots().into_iter().collect();
    writer.then(other, ContactStep::DeleteMerged { into, dots })?;
    Ok(reply)
}

pub(super) fn run_unmerge(
    [id, other]: [&EntityId; 2],
    preconditions: &Preconditions,
    writer: &mut ContactWriter<'_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let other_entity = writer.other_entity(other)?;
    // With a layout, an earlier attempt may have ended after its first half.
    let deletion = Deletion::from_entity(&other_entity).filter(|_| writer.context.others.is_some());
    let mut was_merged =
        deletion.is_some_and(|deletion| deletion.merged_into.as_deref() == Some(id.key()));
    let reply = writer.edit(id, preconditions, |edit, _| {
        was_merged |= has_merged(edit.entity, other.key());
        Ok(unmerge(edit.entity, other.key(), stamp(edit, None)))
    })?;
    if !other_entity.is_visible() && (!was_merged || other_entity.is_empty()) {
        return Err(not_merged());
    }
    writer.then(other, ContactStep::RestoreMerged)?;
    Ok(reply)
}

/// Undoes the last change of the contact `id` if it is a merge, or the undo of one.
pub(super) fn undo_merge(
    id: &EntityId,
    last: &ContactVersion,
    preconditions: &Preconditions,
    writer: &mut ContactWriter<'_, '_, '_>,
) -> Result<Option<Reply>, ServiceError> {
    let Some((other, was_merged)) = last.merged_contact() else {
        return Ok(None);
    };
    let other = EntityId::new(id.collection(), other).map_err(ServiceError::internal)?;
    if !writer.may_write(&other) {
        let detail = "the last change is a merge with a contact that this token does not allow";
        return Err(ServiceError::Forbidden(detail.to_owned()));
    }
    let run = if was_merged { run_merge } else { run_unmerge };
    run([id, &other], preconditions, writer).map(Some)
}

pub(crate) fn no_other(field: &'static str) -> ServiceError {
    let detail = "the other contact does not exist".to_owned();
    let field = field.to_owned();
    ServiceError::NoSuch { field, detail }
}
