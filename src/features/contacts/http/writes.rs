//! Parses the writes to contacts in a batch, and renders the replies of all writes to contacts.

use grapevine_api::WriteBody;
use grapevine_contacts_model::ContactDraft;
use grapevine_http::{
    batch::{read, required},
    request::{outcome::WriteOutcome, to_json},
};
use grapevine_model::EntityId;
use grapevine_service::{Command, Reply, ServiceError};

use super::contact::{contact_id, new_id};
use crate::{ContactCommand, ContactReply};

pub(super) fn parse(
    collection: &str,
    op: &str,
    body: &mut WriteBody,
    key: Option<&str>,
) -> Result<Option<(EntityId, Command)>, ServiceError> {
    Ok(Some(match (collection, op) {
        ("contacts", "create") => {
            let contact = required("contact", body.contact.take())?;
            let request = key.map(|_| blake3::hash(contact.to_string().as_bytes()).into());
            let draft = Box::new(ContactDraft::new(None, read(contact)?)?);
            let command = ContactCommand::Create { draft, request };
            (new_id(key)?, command.into())
        }
        ("contacts", "put" | "patch" | "delete") => {
            let id = contact_id(&required("key", body.key.take())?)?;
            let command = match op {
                "put" => {
                    let contact = required("contact", body.contact.take())?;
                    let draft = ContactDraft::new(Some(id.key()), read(contact)?)?;
                    ContactCommand::Put(Box::new(draft))
                }
                "patch" => ContactCommand::Patch(required("patch", body.patch.take())?),
                _ => ContactCommand::Delete,
            };
            (id, command.into())
        }
        _ => return Ok(None),
    }))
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
