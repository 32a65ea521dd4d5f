//! Parses the writes to contacts in batches and offline edits, and renders the replies of writes.

use grapevine_api::{EditBody, WriteBody};
use grapevine_contacts_model::{ContactDraft, offline};
use grapevine_http::request::{outcome::WriteOutcome, to_json};
use grapevine_model::EntityId;
use grapevine_service::{
    Command, EntityOperation, Reply, ServiceError,
    write::grammar::{read, required, unknown},
};
use uuid::Uuid;

use super::contact::{contact_id, new_id};
use crate::{ContactCommand, ContactReply};

pub(super) fn parse(
    collection: &str,
    op: &str,
    body: &mut WriteBody,
    key: Option<&str>,
) -> Result<Option<(EntityId, Command)>, ServiceError> {
    if collection != "contacts" {
        return Ok(None);
    }
    let (id, command) = read_command(op, body, key)?;
    Ok(Some((id, command.into())))
}

/// Reads an offline edit with the words of a batch.
pub(crate) fn read_edit(id: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
    let EditBody { write, options } = body;
    let op = write.op.clone();
    let mut request = [0; 32];
    if let ("create", Some(contact)) = (&*op, &write.contact) {
        request = offline::creation_hash(id, contact);
        write.key.get_or_insert_with(|| offline::created_key(id));
    }
    let (target, command) = read_command(&op, write, None)?;
    let operation = match command {
        ContactCommand::Create { draft, .. } => offline::creation(draft, request),
        ContactCommand::Put(draft) => offline::put(draft),
        ContactCommand::Patch(patch) => {
            offline::patch(&patch, &options.base.take().unwrap_or_default())?
        }
        ContactCommand::Delete => offline::deletion(),
        _ => return Err(unknown("contacts", &op)),
    };
    Ok((target, operation))
}

fn read_command(
    op: &str,
    body: &mut WriteBody,
    idempotency_key: Option<&str>,
) -> Result<(EntityId, ContactCommand), ServiceError> {
    let has_random_id = body.key.is_none() && idempotency_key.is_none();
    let id = match body.key.take() {
        None if op == "create" => new_id(idempotency_key)?,
        key => contact_id(&required("key", key)?)?,
    };
    let command = match op {
        "create" => {
            let contact = required("contact", body.contact.take())?;
            let request =
                (!has_random_id).then(|| blake3::hash(contact.to_string().as_bytes()).into());
            let draft = Box::new(ContactDraft::new(None, read(contact)?)?);
            ContactCommand::Create { draft, request }
        }
        "put" => {
            let contact = read(required("contact", body.contact.take())?)?;
            ContactCommand::Put(Box::new(ContactDraft::new(Some(id.key()), contact)?))
        }
        "patch" => ContactCommand::Patch(required("patch", body.patch.take())?),
        "delete" => ContactCommand::Delete,
        _ => return Err(unknown("contacts", op)),
    };
    Ok((id, command))
}

pub(super) fn render(reply: &Reply) -> Result<Option<WriteOutcome>, ServiceError> {
    Ok(Some(match reply.as_feature() {
        Some(ContactReply::Contact { contact, is_new }) => {
            WriteOutcome::new(Some(to_json(contact)?), *is_new, None)
        }
        Some(ContactReply::Photo { photo, tag, is_new }) => {
            WriteOutcome::new(Some(to_json(photo)?), *is_new, Some(tag.clone()))
        }
        _ => return Ok(None),
    }))
}
