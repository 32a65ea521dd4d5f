//! Parses the writes to contacts in batches, and renders the replies of writes.

use grapevine_api::WriteBody;
use grapevine_http::request::{outcome::WriteOutcome, to_json};
use grapevine_model::EntityId;
use grapevine_service::{Command, Reply, ServiceError};

use super::contact::new_id;
use crate::{ContactReply, grammar::read_command};

pub(super) fn parse(
    collection: &str,
    op: &str,
    body: &mut WriteBody,
    key: Option<&str>,
) -> Result<Option<(EntityId, Command)>, ServiceError> {
    if collection != "contacts" {
        return Ok(None);
    }
    let has_random_id = body.key.is_none() && key.is_none();
    if op == "create" && body.key.is_none() {
        body.key = Some(new_id(key)?.key().to_owned());
    }
    let (id, command) = read_command(op, body, has_random_id)?;
    Ok(Some((id, command.into())))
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
