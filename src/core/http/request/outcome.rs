//! The result of a write. It is the same for a single request and in a batch.

use axum::{
    http::{HeaderMap, HeaderValue, StatusCode},
    response::Response,
};
use grapevine_api::{Counter, SetChange, VERSION_HEADER};
use grapevine_crdt::raw::Timestamp;
use grapevine_model::rfc3339;
use grapevine_service::{Reply, ServiceError, Tag, message_tag};

use super::{
    body::{empty, json_bytes, to_json, with_token},
    conditions::set_tag,
    idempotency::mark_replay,
};

/// The header with the time at which a value expires.
const EXPIRES: &str = "grapevine-expires";
/// By default, nginx refuses a response with more than 4 KiB of headers.
const MAX_VERSION_HEADER_BYTES: usize = 2_048;

/// Returns the result of a write of a feature, or `None` if the feature did not make the reply.
pub type RenderReply = fn(&Reply) -> Result<Option<WriteOutcome>, ServiceError>;

/// The result of a write.
pub struct WriteOutcome {
    pub(crate) status: StatusCode,
    /// The entity tag, unless the entity was deleted.
    pub(crate) tag: Option<Tag>,
    /// The new value as JSON, if the response shows it.
    pub(crate) json: Option<Vec<u8>>,
}

impl WriteOutcome {
    /// A write whose response shows `json`, or has no body. Without `tag`, the entity tag is that
    /// of `json`.
    #[must_use]
    pub fn new(json: Option<Vec<u8>>, is_new: bool, tag: Option<Tag>) -> Self {
        Self {
            status: match json {
                _ if is_new => StatusCode::CREATED,
                None => StatusCode::NO_CONTENT,
                Some(_) => StatusCode::OK,
            },
            tag: tag.or_else(|| json.as_deref().map(Tag::from_content)),
            json,
        }
    }

    pub(crate) fn from_reply(reply: &Reply) -> Result<Self, ServiceError> {
        let (json, is_new, tag) = match reply {
            Reply::Stored { tag, .. } => (None, false, Some(tag.clone())),
            Reply::Number { number, tag, .. } => (Some(to_json(number)?), false, Some(tag.clone())),
            Reply::Map { fields, is_new, .. } => {
                (fields.as_ref().map(to_json).transpose()?, *is_new, None)
            }
            Reply::FieldNumber(number) => {
                // The tag of the map would need all its fields.
                let outcome = Self::new(Some(to_json(number)?), false, None);
                return Ok(Self {
                    tag: None,
                    ..outcome
                });
            }
            Reply::Set {
                change,
                tag,
                is_new,
            } => {
                let outcome = Self::new(Some(to_json(change)?), *is_new, None);
                return Ok(Self {
                    tag: tag.clone(),
                    ..outcome
                });
            }
            Reply::Counter(counter) => (Some(to_json(counter)?), false, None),
            Reply::Tally(tally) => (Some(to_json(tally)?), false, None),
            Reply::Topic { settings, is_new } => (Some(to_json(settings)?), *is_new, None),
            Reply::Hinted(hinted) => {
                return Ok(Self {
                    status: StatusCode::ACCEPTED,
                    tag: None,

                    json: Some(to_json(hinted)?),
                });
            }
            Reply::Message(message) => {
                let tag = message_tag(message);
                (Some(to_json(message)?), true, Some(tag))
            }
            Reply::Replayed(first) => return Self::from_reply(first),
            Reply::Deleted
            | Reply::PartlyDeleted(_)
            | Reply::Done
            | Reply::Recovered(_)
            | Reply::Transaction(_)
            | Reply::Merged { .. }
            | Reply::Feature(_) => (None, false, None),
        };
        Ok(Self::new(json, is_new, tag))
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
        if let Reply::Counter(Counter { expires_at, .. })
        | Reply::Set {
            change: SetChange { expires_at, .. },
            ..
        } = reply.original()
        {
            set_expires_at(response.headers_mut(), expires_at.as_deref());
        }
        mark_replay(&mut response, matches!(reply, Reply::Replayed(_)));
        with_token(response, token)
    }
}

/// Sets the header with the time at which a value expires.
pub(crate) fn set_expiry(headers: &mut HeaderMap, expires_ms: Option<u64>) {
    let expires = expires_ms.map(|expires| rfc3339(Timestamp::from_unix_ms(expires)));
    set_expires_at(headers, expires.as_deref());
}

/// Like [`set_expiry`], for a time in RFC 3339.
pub(crate) fn set_expires_at(headers: &mut HeaderMap, expires_at: Option<&str>) {
    if let Some(Ok(value)) = expires_at.map(HeaderValue::try_from) {
        headers.insert(EXPIRES, value);
    }
}

/// Sets the header with the version for offline edits, unless that is too long for a header.
pub fn set_version(headers: &mut HeaderMap, version: String) {
    if version.len() <= MAX_VERSION_HEADER_BYTES
        && let Ok(value) = HeaderValue::try_from(version)
    {
        headers.insert(VERSION_HEADER, value);
    }
}
