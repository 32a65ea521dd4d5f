//! The result of a write. It is the same for a single request and in a batch.

use axum::{
    http::{HeaderMap, HeaderValue, StatusCode},
    response::Response,
};
use grapevine_api::{
    Counter, FieldNumber, Hinted, Message, Number, SetChange, Tally, TopicSettings,
};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::rfc3339;
use grapevine_service::{Reply, ServiceError, Tag, message_tag};
use serde::Serialize;
use serde_json::{Map, Value};

use super::{
    body::{empty, json_bytes, to_json, with_token},
    conditions::set_tag,
};

/// The header with the time at which a value expires.
const EXPIRES: &str = "grapevine-expires";

/// Returns the result of a write of a feature, or `None` if the feature did not make the reply.
pub type RenderReply = fn(&Reply) -> Result<Option<WriteOutcome<'static>>, ServiceError>;

/// The result of a write.
pub struct WriteOutcome<'a> {
    pub(crate) status: StatusCode,
    /// The entity tag, unless the entity was deleted.
    pub(crate) tag: Option<Tag>,
    /// The new value as JSON, if the response shows it.
    json: Option<Vec<u8>>,
    /// The same, if the core knows its type.
    value: Option<ResponseValue<'a>>,
}

/// A value after a write.
#[derive(Clone, Copy, Serialize)]
#[serde(untagged)]
enum ResponseValue<'a> {
    Number(&'a Number),
    Map(&'a Map<String, Value>),
    Field(&'a Value),
    FieldNumber(&'a FieldNumber),
    Set(&'a SetChange),
    Counter(&'a Counter),
    Tally(&'a Tally),
    Topic(&'a TopicSettings),
    Message(&'a Message),
    Hinted(&'a Hinted),
}

impl<'a> WriteOutcome<'a> {
    /// A write whose response shows `json`, or has no body. Without `tag`, the entity tag is that
    /// of `json`.
    #[must_use]
    pub fn new(json: Option<Vec<u8>>, is_new: bool, tag: Option<Tag>) -> Self {
        Self {
            status: match json {
                None => StatusCode::NO_CONTENT,
                Some(_) if is_new => StatusCode::CREATED,
                Some(_) => StatusCode::OK,
            },
            tag: tag.or_else(|| json.as_deref().map(Tag::from_content)),
            json,
            value: None,
        }
    }

    pub(crate) fn from_reply(reply: &'a Reply) -> Result<Self, ServiceError> {
        let (value, is_new, tag) = match reply {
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
            Reply::Hinted(hinted) => {
                return Ok(Self {
                    status: StatusCode::ACCEPTED,
                    tag: None,
                    value: Some(ResponseValue::Hinted(hinted)),
                    json: Some(to_json(hinted)?),
                });
            }
            Reply::Message(message) => {
                let tag = message_tag(message);
                (Some(ResponseValue::Message(message)), true, Some(tag))
            }
            Reply::Deleted
            | Reply::Recovered(_)
            | Reply::Transaction(_)
            | Reply::Merged { .. }
            | Reply::Feature(_) => (None, false, None),
        };
        let json = value.as_ref().map(to_json).transpose()?;
        Ok(Self {
            value,
            ..Self::new(json, is_new, tag)
        })
    }

    /// Returns the new value, if the response shows it.
    pub(crate) fn to_value(&self) -> Result<Option<Value>, ServiceError> {
        let value = match self.value {
            Some(ResponseValue::Counter(counter)) => Some(Ok(counter.to_json())),
            Some(value) => Some(serde_json::to_value(value)),
            None => self.json.as_deref().map(serde_json::from_slice),
        };
        value.transpose().map_err(ServiceError::internal)
    }

    /// Returns the response to the single write that made `reply`.
    pub(crate) fn into_response(self, reply: &Reply, token: &str) -> Response {
        let mut response = match self.json {
            None => empty(self.status),
            Some(json) => json_bytes(self.status, json),
        };
        if let Some(tag) = &self.tag {
            set_tag(&mut response, tag);
        }
        if let Reply::Stored { expires_ms, .. }
        | Reply::Number { expires_ms, .. }
        | Reply::Map { expires_ms, .. } = reply
        {
            set_expiry(response.headers_mut(), *expires_ms);
        }
        with_token(response, token)
    }
}

/// Sets the header with the time at which a value expires.
pub(crate) fn set_expiry(headers: &mut HeaderMap, expires_ms: Option<u64>) {
    let expires = expires_ms.map(|expires| rfc3339(Timestamp::from_unix_ms(expires)));
    if let Some(Ok(value)) = expires.map(HeaderValue::try_from) {
        headers.insert(EXPIRES, value);
    }
}
