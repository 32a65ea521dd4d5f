//! Merges of two contacts: the preview, the merge, and its undo. A merge and its undo change both
//! contacts in one commit. With a layout, the other contact changes in a second commit.

use std::collections::BTreeSet;

use grapevine_contacts::{
    Contact, ContactVersion, WriteStamp, cards::stop_awaiting, edits, has_merged, history,
    merge_into, read_contact, release_merged, trash::Deletion, unmerge,
};
use grapevine_crdt::{Dot, Entity, ReplicaId, Seq, Timestamp};
use grapevine_model::{EntityId, Role, merged};
use serde::{Deserialize, Serialize};

use super::{
    Command, ContactCommand, Reply, Write, Writer,
    cards::assign_stale_groups,
    contacts::{changed, stamp, visible_contact},
    trash,
};
use crate::{
    Caller, Preconditions, Service, ServiceError, Session, address_book::contacts::no_contact,
    long_read,
};

/// Maximum number of other contacts in a preview.
const MAX_PREVIEWED: usize = 100;

/// The contact that is merged into another. Only this module makes it, after it has checked the
/// rights to both.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OtherContact(pub(super) EntityId);

/// The change of a second contact that completes a write. Only commands make it, after they have
/// checked the rights.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ContactStep(Step);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Step {
    /// Deletes the contact, which had the writes `dots` when it was merged.
    DeleteMerged { into: String, dots: BTreeSet<Dot> },
    /// Brings the contact back after the undo of its merge.
    RestoreMerged,
    /// Ends the merge of the contact with this id into this one.
    ReleaseMerged(String),
    /// Notes in the card of a group that the member with this `UID` has arrived.
    StopAwaiting(String),
}

impl ContactStep {
    pub(super) fn release_merged(id: &str) -> Self {
        Self(Step::ReleaseMerged(id.to_owned()))
    }

    pub(super) const fn stop_awaiting(uid: String) -> Self {
        Self(Step::StopAwaiting(uid))
    }

    /// Returns true if the request fails without this step. The others only tidy up.
    pub(super) const fn is_required(&self) -> bool {
        matches!(self.0, Step::DeleteMerged { .. } | Step::RestoreMerged)
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<(), ServiceError> {
        match self.0 {
            Step::DeleteMerged { into, dots } => writer.write(id, |edit| {
                let is_unchanged = edit.entity.dots().into_iter().eq(dots);
                if edit.entity.is_visible() && !is_unchanged {
                    let detail = "the other contact has changed meanwhile; merge them again";
                    return Err(ServiceError::conflict(Some("other"), detail));
                }
                let cells = edits::delete_merged(edit.entity, Some(&into), stamp(edit, None));
                Ok((cells, ()))
            }),
            Step::RestoreMerged => restore_merged(id, writer),
            Step::ReleaseMerged(other) => writer.write(id, |edit| {
                Ok((release_merged(edit.entity, &other, stamp(edit, None)), ()))
            }),
            Step::StopAwaiting(uid) => writer.write(id, |edit| {
                Ok((stop_awaiting(edit.entity, &uid, stamp(edit, None)), ()))
            }),
        }
    }
}

impl Service {
    /// Merges the contact `other` into the contact `id`, and deletes it.
    pub async fn merge_contacts(
        &self,
        caller: &Caller,
        session: Session,
        ids: [EntityId; 2],
        preconditions: Preconditions,
    ) -> Result<(Reply, String), ServiceError> {
        self.write_both(caller, session, ids, preconditions, ContactCommand::Merge)
            .await
    }

    /// Undoes a merge: restores the contact `other`, and removes from the contact `id` the values
    /// that it got and that nobody has changed since.
    pub async fn unmerge_contacts(
        &self,
        caller: &Caller,
        session: Session,
        ids: [EntityId; 2],
        preconditions: Preconditions,
    ) -> Result<(Reply, String), ServiceError> {
        self.write_both(caller, session, ids, preconditions, ContactCommand::Unmerge)
            .await
    }

    /// Returns the contact `id` as it would be after merging `others` into it. Writes nothing.
    pub async fn preview_merge(
        &self,
        caller: &Caller,
        session: &Session,
        id: EntityId,
        others: Vec<EntityId>,
    ) -> Result<Contact, ServiceError> {
        if others.len() > MAX_PREVIEWED || others.contains(&id) {
            let detail = format!("with must have the ids of 1 to {MAX_PREVIEWED} other contacts");
            return Err(ServiceError::malformed("with", detail));
        }
        let (reader, region) = (self.read(caller, session).await?, self.region);
        long_read(move || {
            let mut entity = reader.entity(&id)?;
            let current = read_contact(id.key(), &entity).ok_or_else(no_contact)?;
            for (seq, other) in (1..).zip(&others) {
                let other_entity = reader.entity(other)?;
                if !other_entity.is_visible() {
                    return Err(no_other("with"));
                }
                let stamp = WriteStamp {
                    // No node has this replica id.
                    dot: Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(seq)),
                    time: Timestamp::from_unix_ms(reader.now_ms),
                    collected: None,
                    region,
                };
                let cells = merge_into(&entity, other.key(), &other_entity, stamp)?;
                entity = merged(&entity, &cells);
            }
            let preview = read_contact(id.key(), &entity).ok_or_else(no_contact)?;
            Ok(Contact {
                version: current.version,
                ..preview
            })
        })
        .await
    }

    async fn write_both(
        &self,
        caller: &Caller,
        session: Session,
        [id, other]: [EntityId; 2],
        preconditions: Preconditions,
        command: fn(OtherContact) -> ContactCommand,
    ) -> Result<(Reply, String), ServiceError> {
        if id == other {
            let detail = "`other` must be the id of a different contact";
            return Err(ServiceError::malformed("other", detail));
        }
        caller.check(&other)?;
        // An earlier attempt may have changed the other contact.
        self.confirm_later(caller, other.partition().into())?;
        let command = command(OtherContact(other.clone()));
        let audited = caller.begin(Role::Write, command.name());
        let audited = audited.with_entity(&other);
        let write = Write {
            id,
            command: Command::Contact(command),
            preconditions,
        };
        let result = self.write(caller, session, write).await;
        audited.end(&result);
        result
    }
}

/// Checks the preconditions of a request against the remaining contact.
pub(super) type Check<'a> = &'a dyn Fn(&Entity) -> Result<(), ServiceError>;

pub(super) fn run_merge(
    [id, other]: [&EntityId; 2],
    check: Check<'_>,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let region = writer.context.region;
    let other_entity = writer.other_entity(other)?;
    let reply = writer.write(id, |edit| {
        check(edit.entity)?;
        visible_contact(id, edit)?;
        if !other_entity.is_visible() && !has_merged(edit.entity, other.key()) {
            return Err(no_other("other"));
        }
        let cells = merge_into(edit.entity, other.key(), &other_entity, stamp(edit, region))?;
        changed(id, edit, cells, false)
    })?;
    let (into, dots) = (
        id.key().to_owned(),
        other_entity.dots().into_iter().collect(),
    );
    writer.then(other, ContactStep(Step::DeleteMerged { into, dots }))?;
    Ok(reply)
}

pub(super) fn run_unmerge(
    [id, other]: [&EntityId; 2],
    check: Check<'_>,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let other_entity = writer.other_entity(other)?;
    let (reply, was_merged) = writer.write(id, |edit| {
        check(edit.entity)?;
        visible_contact(id, edit)?;
        let cells = unmerge(edit.entity, other.key(), stamp(edit, None));
        let (cells, reply) = changed(id, edit, cells, false)?;
        Ok((cells, (reply, has_merged(edit.entity, other.key()))))
    })?;
    // With a layout, an earlier attempt may have ended after its first half.
    let deletion = Deletion::from_entity(&other_entity).filter(|_| writer.context.others.is_some());
    let was_merged =
        was_merged || deletion.is_some_and(|it| it.merged_into.as_deref() == Some(id.key()));
    if !other_entity.is_visible() && (!was_merged || other_entity.is_empty()) {
        return Err(not_merged());
    }
    writer.then(other, ContactStep(Step::RestoreMerged))?;
    Ok(reply)
}

fn restore_merged(id: &EntityId, writer: &mut Writer<'_, '_, '_, '_>) -> Result<(), ServiceError> {
    let last: Option<ContactVersion> = writer.batch.last_change(id)?;
    writer.write(id, |edit| {
        if edit.entity.is_visible() {
            return Ok((Vec::new(), ()));
        }
        let cells = history::restore(edit.entity, last.as_ref(), stamp(edit, None));
        let mut cells = cells.ok_or_else(not_merged)?;
        trash::hide_deleted_groups(edit, &mut cells)?;
        assign_stale_groups(edit, &mut cells)?;
        Ok((cells, ()))
    })
}

fn not_merged() -> ServiceError {
    ServiceError::NoSuch {
        field: "other".to_owned(),
        detail: "the other contact was not merged into this one, or is forgotten".to_owned(),
    }
}

/// Undoes the last change of the contact `id` if it is a merge, or the undo of one.
pub(super) fn undo_merge(
    id: &EntityId,
    last: &ContactVersion,
    check: Check<'_>,
    writer: &mut Writer<'_, '_, '_, '_>,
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
    run([id, &other], check, writer).map(Some)
}

fn no_other(field: &'static str) -> ServiceError {
    let detail = "the other contact does not exist".to_owned();
    let field = field.to_owned();
    ServiceError::NoSuch { field, detail }
}
