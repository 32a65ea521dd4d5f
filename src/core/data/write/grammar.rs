//! Turns a [`WriteBody`] into a [`Command`]. Batches and offline edits both use it, so they accept
//! the same words.
//!
//! Each function takes the fields that it uses out of the body. [`check_all_used`] refuses the
//! rest.

use grapevine_api::{InvalidField, WriteBody};
use grapevine_model::{Collection, EntityId, IdempotencyKey, MessageDraft};
use serde::de::DeserializeOwned;
use serde_json::{Map as Object, Value};

use crate::{Command, Lifetime, ServiceError, core_collection};

/// The field by which [`InvalidField`] names a whole JSON text.
pub const WHOLE_WRITE: &str = "body";

/// Checks one write against the schema of [`WriteBody`], which is stricter than serde.
pub fn check_schema(write: Value) -> Result<WriteBody, InvalidField> {
    let Value::Object(mut fields) = write else {
        return Err(InvalidField::new(WHOLE_WRITE, "must be an object"));
    };
    for (name, value) in &fields {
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
    // These are most of a write, and serde would build each of their members again.
    let body = WriteBody {
        contact: fields.remove("contact"),
        patch: fields.remove("patch"),
        fields: fields.remove("fields"),
        ..serde_path_to_error::deserialize(Value::Object(fields))?
    };
    if let Some(message) = body.message.clone()
        && message.encoding.is_none()
        && message.channel.is_none()
    {
        let invalid = |error| InvalidField::new("message", format!("is not valid: {error}"));
        MessageDraft::new(message.author, message.body).map_err(invalid)?;
    }
    Ok(body)
}

/// Reads a write with [`CollectionType::read_write`](crate::CollectionType::read_write).
pub fn read_command(
    body: &mut WriteBody,
    count_key: Option<IdempotencyKey>,
    now_ms: u64,
) -> Result<Option<(EntityId, Command)>, ServiceError> {
    match Collection::from_user_name(&body.collection).and_then(core_collection) {
        Some(collection) => collection.read_write(body, count_key, now_ms),
        None => Ok(None),
    }
}

/// Checks the amount to add to the number under a key or in a field.
pub fn amount(by: i128) -> Result<i64, ServiceError> {
    i64::try_from(by).map_err(|_| {
        let detail = format!("by must be from {} to {}", i64::MIN, i64::MAX);
        ServiceError::invalid("by", detail)
    })
}

pub(crate) fn take_by(body: &mut WriteBody) -> i128 {
    body.by.take().unwrap_or(1)
}

/// Takes the patch. A write without one changes only the lifetime.
pub(crate) fn take_patch<T: DeserializeOwned + Default>(
    body: &mut WriteBody,
) -> Result<T, ServiceError> {
    body.patch.take().map_or_else(|| Ok(T::default()), read)
}

pub(crate) fn take_lifetime(now_ms: u64, body: &mut WriteBody) -> Result<Lifetime, ServiceError> {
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

/// Like [`read`], for an object with any members. It does not build them again.
pub fn read_object(value: Value) -> Result<Object<String, Value>, ServiceError> {
    match value {
        Value::Object(members) => Ok(members),
        other => read(other),
    }
}
