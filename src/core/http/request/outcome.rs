//! The result of a write. It is the same for a single request and in a batch.

use axum::{
    http::{HeaderMap, HeaderValue, StatusCode},
    response::Response,
};
use grapevine_api::{
    Contact, Counter, FieldNumber, Hinted, Message, Number, Photo, SetChange, Tally, TopicSettings,
};
use grapevine_crdt::Timestamp;
use grapevine_model::rfc3339;
use grapevine_service::{Reply, ServiceError, Tag, message_tag};
use serde::Serialize;
use serde_json::{Map, Value};

use super::{
    body::{empty, json_bytes, to_json, with_token},
    conditions::set_tag,
};
use crate::problem::Problem;

/// The header with the time at which a value expires.
const EXPIRES: &str = "grapevine-expires";

/// The result of a write.
pub(crate) struct Outcome<'a> {
    pub(crate) status: StatusCode,
    /// The entity tag, unless the entity was deleted.
    pub(crate) tag: Option<Tag>,
    /// The new value, if the response shows it.
    pub(crate) value: Option<ResponseValue<'a>>,
    /// The same as JSON.
    json: Vec<u8>,
}

/// A value after a write.
#[derive(Clone, Copy, Serialize)]
#[serde(untagged)]
pub(crate) enum ResponseValue<'a> {
    Number(&'a Number),
    Map(&'a Map<String, Value>),
    Field(&'a Value),
    FieldNumber(&'a FieldNumber),
    Set(&'a SetChange),
    Counter(&'a Counter),
    Tally(&'a Tally),
    Topic(&'a TopicSettings),
    Contact(&'a Contact),
    Photo(&'a Photo),
    Message(&'a Message),
    Hinted(&'a Hinted),
}

impl<'a> Outcome<'a> {
    pub(crate) fn from_reply(reply: &'a Reply) -> Result<Self, ServiceError> {
        let (value, is_new, tag) = match reply {
            Reply::Deleted
            | Reply::Keys(_)
            | Reply::Unfinished(_)
            | Reply::Transaction(_)
            | Reply::Merged { .. }
            | Reply::Restored { .. }
            | Reply::Recovered(_)
            | Reply::Imported(_) => (None, false, None),
            Reply::Stored { tag, .. } => (None, false, Some(tag.clone())),
            Reply::Number { number, tag, .. } => (
                Some(ResponseValue::Number(number)),
                false,
                Some(tag.clone()),
            ),
            Reply::Map { fields, is_new, .. } => (Some(ResponseValue::Map(fields)), *is_new, None),
            Reply::Field { json, is_new } => (Some(ResponseValue::Field(json)), *is_new, None),
            Reply::FieldNumber(number) => {
                let tag = Tag::from_json(&number.value)?;
                (Some(ResponseValue::FieldNumber(number)), false, Some(tag))
            }
            Reply::Set(change) => (Some(ResponseValue::Set(change)), false, None),
            Reply::Counter(counter) => (Some(ResponseValue::Counter(counter)), false, None),
            Reply::Tally(tally) => (Some(ResponseValue::Tally(tally)), false, None),
            Reply::Topic(topic) => (Some(ResponseValue::Topic(topic)), false, None),
            Reply::Contact { contact, is_new } => {
                (Some(ResponseValue::Contact(contact)), *is_new, None)
            }
            Reply::Hinted(hinted) => {
                return Ok(Self {
                    status: StatusCode::ACCEPTED,
                    tag: None,
                    value: Some(ResponseValue::Hinted(hinted)),
                    json: to_json(hinted)?,
                });
            }
            Reply::Card { is_new } => (None, *is_new, None),
            Reply::Photo { photo, tag, is_new } => (
                Some(ResponseValue::Photo(photo)),
                *is_new,
                Some(tag.clone()),
            ),
            Reply::Message(message) => {
                let tag = message_tag(message);
                (Some(ResponseValue::Message(message)), true, Some(tag))
            }
        };
        let json = value.map_or(Ok(Vec::new()), |value| to_json(&value))?;
        Ok(Self {
            status: match value {
                None => StatusCode::NO_CONTENT,
                Some(_) if is_new => StatusCode::CREATED,
                Some(_) => StatusCode::OK,
            },
            tag: tag.or_else(|| value.map(|_| Tag::from_content(&json))),
            value,
            json,
        })
    }
}

/// Answers a write. `token` is the new session token.
pub(crate) fn respond(reply: &Reply, token: &str) -> Result<Response, Problem> {
    let outcome = Outcome::from_reply(reply)?;
    let mut response = match outcome.value {
        None => empty(outcome.status),
        Some(_) => json_bytes(outcome.status, outcome.json),
    };
    if let Some(tag) = &outcome.tag {
        set_tag(&mut response, tag);
    }
    if let Reply::Stored { expires_ms, .. }
    | Reply::Number { expires_ms, .. }
    | Reply::Map { expires_ms, .. } = reply
    {
        set_expiry(response.headers_mut(), *expires_ms);
    }
    Ok(with_token(response, token))
}

/// Sets the header with the time at which a value expires.
pub(crate) fn set_expiry(headers: &mut HeaderMap, expires_ms: Option<u64>) {
    let expires = expires_ms.map(|expires| rfc3339(Timestamp::from_unix_ms(expires)));
    if let Some(Ok(value)) = expires.map(HeaderValue::try_from) {
        headers.insert(EXPIRES, value);
    }
}
