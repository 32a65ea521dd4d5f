//! Reads the ids of contacts, and the writes to contacts in batches and offline edits.

use grapevine_api::{EditBody, WriteBody};
use grapevine_contacts_model::{ContactDraft, contact_key, offline};
use grapevine_model::EntityId;
use grapevine_service::{
    EntityOperation, ServiceError,
    write::grammar::{read, required, unknown},
};
use uuid::Uuid;

use crate::{ContactCommand, commands};

/// Returns the id of the contact that a request names.
pub(crate) fn contact_id(text: &str) -> Result<EntityId, ServiceError> {
    let key = contact_key(text);
    let key = key.map_err(|error| ServiceError::malformed("id", error.to_string()))?;
    commands::contact_id(key)
}

/// Reads an offline edit with the words of a batch.
pub(crate) fn read_edit(id: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
    let EditBody { write, options } = body;
    let op = write.op.clone();
    let mut request = [0; 32];
    if op == "create" {
        request = offline::creation_hash(id, required("contact", write.contact.as_ref())?);
        write.key.get_or_insert_with(|| offline::created_key(id));
    }
    let (target, command) = read_command(&op, write, false)?;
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

/// Reads a write of a batch. A creation with a random id cannot be repeated, so it needs no hash.
pub(crate) fn read_command(
    op: &str,
    body: &mut WriteBody,
    has_random_id: bool,
) -> Result<(EntityId, ContactCommand), ServiceError> {
    let id = contact_id(&required("key", body.key.take())?)?;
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
