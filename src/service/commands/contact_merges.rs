//! Merges of two contacts: the preview, the merge, and its undo. A merge and its undo change both
//! contacts in one commit, so a node always has at least one of the two.

use grapevine_contacts::{
    Contact, ContactVersion, WriteStamp, has_merged, history, merge_into, read_contact, unmerge,
};
use grapevine_crdt::{Dot, Entity, ReplicaId, Seq, Timestamp};
use grapevine_model::{EntityId, Role, merged};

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
#[derive(Debug)]
pub struct OtherContact(pub(super) EntityId);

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
        let _writing = self.begin_writing()?;
        let partitions = [id.partition(), other.partition()].into();
        self.wait_for_writes(caller, &session, &partitions).await?;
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
    let other_entity = writer.write(other, |edit| Ok((Vec::new(), edit.entity.clone())))?;
    let reply = writer.write(id, |edit| {
        check(edit.entity)?;
        visible_contact(id, edit)?;
        if !other_entity.is_visible() && !has_merged(edit.entity, other.key()) {
            return Err(no_other("other"));
        }
        let cells = merge_into(edit.entity, other.key(), &other_entity, stamp(edit, region))?;
        changed(id, edit, cells, false)
    })?;
    trash::delete_merged(other, id, writer)?;
    Ok(reply)
}

pub(super) fn run_unmerge(
    [id, other]: [&EntityId; 2],
    check: Check<'_>,
    writer: &mut Writer<'_, '_, '_, '_>,
) -> Result<Reply, ServiceError> {
    let (reply, was_merged) = writer.write(id, |edit| {
        check(edit.entity)?;
        visible_contact(id, edit)?;
        let cells = unmerge(edit.entity, other.key(), stamp(edit, None));
        let (cells, reply) = changed(id, edit, cells, false)?;
        Ok((cells, (reply, has_merged(edit.entity, other.key()))))
    })?;
    let last: Option<ContactVersion> = writer.batch.last_change(other)?;
    writer.write(other, |edit| {
        if edit.entity.is_visible() {
            return Ok((Vec::new(), ()));
        }
        let cells = history::restore(edit.entity, last.as_ref(), stamp(edit, None));
        let mut cells = cells.filter(|_| was_merged).ok_or(ServiceError::NoSuch {
            field: "other".to_owned(),
            detail: "the other contact was not merged into this one, or is forgotten".to_owned(),
        })?;
        trash::hide_deleted_groups(edit, &mut cells)?;
        assign_stale_groups(edit, &mut cells)?;
        Ok((cells, ()))
    })?;
    Ok(reply)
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
