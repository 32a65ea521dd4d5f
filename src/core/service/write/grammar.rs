//! Turns a [`WriteBody`] into a [`Command`]. Batches and offline edits both use it, so they accept
//! the same words.
//!
//! Each function takes the fields that it uses out of the body. [`check_all_used`] refuses the rest.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_api::{InvalidField, MAX_MEMBERS_PER_WRITE, SetPatch, WriteBody};
use grapevine_model::{
    Collection, EntityId, IdempotencyKey, MessageDraft,
    kv::{self, DEFAULT_CONTENT_TYPE},
    set::{SetKey, member_of_json},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Command, CounterCommand, KvCommand, Lifetime, MapCommand, ServiceError, SetCommand};

/// The field by which [`InvalidField`] names a whole JSON text.
pub const WHOLE_WRITE: &str = "body";

/// Checks one write against the schema of [`WriteBody`], which is stricter than serde.
pub fn check_schema(write: Value) -> Result<WriteBody, InvalidField> {
    let Some(fields) = write.as_object() else {
        return Err(InvalidField::new(WHOLE_WRITE, "must be an object"));
    };
    for (name, value) in fields {
        let detail = match name.as_str() {
            "contact" | "patch" | "fields" | "message" if !value.is_object() => "must be an object",
            "collection"
                if value
                    .as_str()
                    .and_then(Collection::from_user_name)
                    .is_none() =>
            {
                &format!("must be one of: {}", Collection::names_of_users())
            }
            name if !name.ends_with("ttl") && value.is_null() => "must not be null; remove it",
            _ => continue,
        };
        return Err(InvalidField::new(name, detail));
    }
    let body: WriteBody = serde_path_to_error::deserialize(write)?;
    if let Some(message) = body.message.clone()
        && message.encoding.is_none()
        && message.channel.is_none()
    {
        let invalid = |error| InvalidField::new("message", format!("is not valid: {error}"));
        MessageDraft::new(message.author, message.body).map_err(invalid)?;
    }
    Ok(body)
}

/// Reads a write to a counter, a key-value, a map or a set. Returns `None` for other collections.
/// Lifetimes begin at `now_ms`.
pub fn read_command(
    body: &mut WriteBody,
    count_key: Option<IdempotencyKey>,
    now_ms: u64,
) -> Result<Option<(EntityId, Command)>, ServiceError> {
    let op = &body.op.clone();
    Ok(Some(match &*body.collection {
        "counters" => counter(now_ms, op, body, count_key)?,
        "kv" => key_value(now_ms, op, body)?,
        "maps" => map(now_ms, op, body)?,
        "sets" => set(now_ms, op, body)?,
        _ => return Ok(None),
    }))
}

fn key_value(
    now_ms: u64,
    op: &str,
    body: &mut WriteBody,
) -> Result<(EntityId, Command), ServiceError> {
    let command = match op {
        "put" => {
            let bytes = match (body.text.take(), body.base64.take()) {
                (Some(text), None) => text.into_bytes(),
                (None, Some(text)) => STANDARD.decode(text).map_err(|_| {
                    let detail = "base64 is not valid base64 (RFC 4648, section 4)";
                    ServiceError::invalid("base64", detail)
                })?,
                _ => {
                    let detail = "a write to kv must have either text or base64";
                    return Err(ServiceError::invalid("text", detail));
                }
            };
            let content_type = body.content_type.take();
            let content_type = content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE);
            let value = kv::encode(content_type, &bytes, None)?;
            KvCommand::Put(value, take_lifetime(now_ms, body)?.or_remove())
        }
        "patch" => KvCommand::Expire(take_lifetime(now_ms, body)?),
        "increment" => KvCommand::Add(amount(take_by(body))?, take_lifetime(now_ms, body)?),
        "delete" => KvCommand::Delete,
        _ => return Err(unknown("kv", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Kv, key)?, command.into()))
}

fn map(now_ms: u64, op: &str, body: &mut WriteBody) -> Result<(EntityId, Command), ServiceError> {
    let command = match op {
        "put" => MapCommand::Put {
            fields: read(required("fields", body.fields.take())?)?,
            lifetime: take_lifetime(now_ms, body)?.or_remove(),
        },
        "patch" => MapCommand::Patch {
            patch: take_patch(body)?,
            lifetime: take_lifetime(now_ms, body)?,
        },
        "increment" => {
            let field = required("field", body.field.take())?;
            MapCommand::Add(field, amount(take_by(body))?, take_lifetime(now_ms, body)?)
        }
        "delete" => MapCommand::Delete,
        _ => return Err(unknown("maps", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Maps, key)?, command.into()))
}

fn counter(
    now_ms: u64,
    op: &str,
    body: &mut WriteBody,
    count_key: Option<IdempotencyKey>,
) -> Result<(EntityId, Command), ServiceError> {
    let command = match op {
        "increment" => CounterCommand::Count {
            by: take_by(body),
            key: count_key,
            lifetime: take_lifetime(now_ms, body)?,
        },
        "patch" => CounterCommand::Expire(take_lifetime(now_ms, body)?),
        "reset" => CounterCommand::Reset,
        "delete" => CounterCommand::Delete,
        _ => return Err(unknown("counters", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Counters, key)?, command.into()))
}

fn set(now_ms: u64, op: &str, body: &mut WriteBody) -> Result<(EntityId, Command), ServiceError> {
    let key = SetKey::new(required("key", body.key.take())?)?;
    let id = key.id();
    let command = match op {
        "put" => {
            let members = required("members", body.members.take())?;
            set_put(key, members, take_lifetime(now_ms, body)?)?
        }
        "patch" => set_patch(key, take_patch(body)?, take_lifetime(now_ms, body)?)?,
        "delete" => SetCommand::Delete(key),
        _ => return Err(unknown("sets", op)),
    };
    Ok((id, command.into()))
}

/// Returns the command that replaces the members of a set.
pub fn set_put(
    key: SetKey,
    members: Vec<Value>,
    lifetime: Lifetime,
) -> Result<SetCommand, ServiceError> {
    if !(1..=MAX_MEMBERS_PER_WRITE).contains(&members.len()) {
        let detail = format!("members must be a list of 1 to {MAX_MEMBERS_PER_WRITE} members");
        return Err(ServiceError::invalid("members", detail));
    }
    Ok(SetCommand::Put {
        key,
        members: parse_members(members)?,
        lifetime: lifetime.or_remove(),
    })
}

/// Returns the command that adds and removes members of a set.
pub fn set_patch(
    key: SetKey,
    patch: SetPatch,
    lifetime: Lifetime,
) -> Result<SetCommand, ServiceError> {
    if patch.add.len() + patch.remove.len() > MAX_MEMBERS_PER_WRITE {
        let detail = format!("add and remove may have {MAX_MEMBERS_PER_WRITE} members together");
        return Err(ServiceError::invalid("body", detail));
    }
    let add = parse_members(patch.add)?;
    let remove = parse_members(patch.remove)?;
    let removals: BTreeSet<_> = remove.iter().collect();
    if add.iter().any(|member| removals.contains(member)) {
        let detail = "a member must not be in both add and remove";
        return Err(ServiceError::invalid("remove", detail));
    }
    Ok(SetCommand::Patch {
        key,
        add,
        remove,
        lifetime,
    })
}

fn parse_members(members: Vec<Value>) -> Result<Vec<Vec<u8>>, ServiceError> {
    members
        .into_iter()
        .map(|member| Ok(member_of_json(member)?))
        .collect()
}

/// Checks the amount to add to the number under a key or in a field.
pub fn amount(by: i128) -> Result<i64, ServiceError> {
    i64::try_from(by).map_err(|_| {
        let detail = format!("by must be from {} to {}", i64::MIN, i64::MAX);
        ServiceError::invalid("by", detail)
    })
}

fn take_by(body: &mut WriteBody) -> i128 {
    body.by.take().unwrap_or(1)
}

/// Takes the patch. A write without one changes only the lifetime.
fn take_patch<T: DeserializeOwned + Default>(body: &mut WriteBody) -> Result<T, ServiceError> {
    body.patch.take().map_or_else(|| Ok(T::default()), read)
}

fn take_lifetime(now_ms: u64, body: &mut WriteBody) -> Result<Lifetime, ServiceError> {
    Lifetime::new(body.ttl.take(), body.initial_ttl.take(), now_ms)
}

/// Returns the error for an operation that a collection does not have.
#[must_use]
pub fn unknown(collection: &str, op: &str) -> ServiceError {
    let detail = format!("{op} is not an operation of {collection}");
    ServiceError::invalid("op", detail)
}

/// Refuses a field that belongs to another operation. `rest` is what was not used.
pub fn check_all_used(rest: &WriteBody) -> Result<(), ServiceError> {
    let rest = serde_json::to_value(rest).map_err(ServiceError::internal)?;
    let unused = rest.as_object().and_then(|rest| {
        let mut names = rest.keys();
        names.find(|name| !matches!(name.as_str(), "collection" | "op"))
    });
    match unused {
        None => Ok(()),
        Some(name) => {
            let detail = format!("{name} is not a field of this write; remove it");
            Err(ServiceError::invalid(name, detail))
        }
    }
}

/// Returns the field `name` of a write, or an error if it is missing.
pub fn required<T>(name: &str, value: Option<T>) -> Result<T, ServiceError> {
    value.ok_or_else(|| ServiceError::invalid(name, format!("{name} is missing")))
}

/// Parses a field of a write. An error names the part that is wrong.
pub fn read<T: DeserializeOwned>(value: Value) -> Result<T, ServiceError> {
    let read = serde_path_to_error::deserialize(value);
    Ok(read.map_err(InvalidField::from)?)
}
