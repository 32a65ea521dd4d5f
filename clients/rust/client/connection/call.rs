//! Requests and responses, without the choice of a node.

use std::{fmt::Display, time::Duration};

use bytes::Bytes;
use grapevine_api::{Ttl, VERSION_HEADER};
use hyper::{
    HeaderMap, Method, StatusCode,
    header::{self, HeaderName, HeaderValue},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::{address::NodeAddress, body::Payload};
use crate::{
    error::{ClientError, Result},
    problem::Problem,
};

/// The characters that are not escaped in a path segment or a parameter.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'@');

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const PREFER: HeaderName = HeaderName::from_static("prefer");

/// Escapes a path segment or the value of a parameter.
pub(crate) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, PLAIN).to_string()
}

/// Returns a new idempotency key for the client's own retries.
pub(crate) fn retry_key() -> String {
    format!("{}{}", grapevine_api::RETRY_KEY_PREFIX, Uuid::now_v7())
}

/// A condition for a write. The node that receives the write checks it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// No condition.
    #[default]
    None,
    /// The value still has this `ETag`.
    Unchanged(String),
    /// There is no value yet.
    Absent,
}

/// A request that any node can answer.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) payload: Payload,
    pub(crate) headers: HeaderMap,
    /// True if sending the request twice, also to two nodes, has the same effect as sending it
    /// once.
    pub(crate) idempotent: bool,
    /// True if a frozen node does no harm when it wakes up and runs the request. A late `PUT` would
    /// replace newer values, so it waits for the whole timeout.
    pub(crate) is_harmless_when_late: bool,
    /// Replaces the default timeout of the client.
    pub(crate) timeout: Option<Duration>,
    /// How many nodes after the preferred one the first attempt goes.
    pub(crate) skip: usize,
}

impl Call {
    /// Creates a request. It is idempotent unless it is a POST.
    fn new(method: Method, path: String) -> Self {
        let idempotent = method != Method::POST;
        Self {
            is_harmless_when_late: method.is_safe(),
            method,
            path,
            payload: Payload::Bytes(Bytes::new()),
            headers: HeaderMap::new(),
            idempotent,
            timeout: None,
            skip: 0,
        }
    }

    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path.into())
    }

    pub(crate) fn post(path: impl Into<String>) -> Self {
        Self::new(Method::POST, path.into())
    }

    pub(crate) fn put(path: impl Into<String>) -> Self {
        Self::new(Method::PUT, path.into())
    }

    pub(crate) fn patch(path: impl Into<String>) -> Self {
        Self::new(Method::PATCH, path.into())
    }

    pub(crate) fn delete(path: impl Into<String>) -> Self {
        Self::new(Method::DELETE, path.into())
    }

    /// Creates a request that changes only the lifetime of an item.
    pub(crate) fn expire(path: String, ttl: Ttl) -> Self {
        Self::patch(path).parameter("ttl", ttl).minimal()
    }

    pub(crate) fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Asks the node not to return the fields of a map.
    pub(crate) fn minimal(mut self) -> Self {
        self.headers
            .insert(PREFER, HeaderValue::from_static("return=minimal"));
        self
    }

    /// Marks a POST as idempotent.
    pub(crate) fn repeatable(mut self) -> Self {
        self.idempotent = true;
        self
    }

    /// Marks a request as not idempotent, whatever its method.
    pub(crate) fn unrepeatable(mut self) -> Self {
        self.idempotent = false;
        self
    }

    pub(crate) fn is_write(&self) -> bool {
        self.method != Method::GET && self.method != Method::HEAD
    }

    /// Returns true if the lease and the write concern of a client apply to the request.
    pub(crate) fn writes_user_data(&self) -> bool {
        let system = [
            "/v1/schemas",
            "/v1/admin",
            "/v1/bundle",
            "/v1/cluster",
            "/v1/leases",
            "/v1/tickets",
            "/v1/token",
        ];
        self.is_write() && !system.iter().any(|prefix| self.path.starts_with(prefix))
    }

    pub(crate) fn parameter(mut self, name: &str, value: impl Display) -> Self {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        self.path.push(separator);
        self.path.extend([name, "=", &escaped(&value.to_string())]);
        self
    }

    /// Adds a parameter, if it has a value.
    pub(crate) fn optional(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.parameter(name, value),
            None => self,
        }
    }

    pub(crate) fn body(mut self, content_type: &str, payload: Payload) -> Result<Self> {
        self.payload = payload;
        self.header(header::CONTENT_TYPE, content_type)
    }

    pub(crate) fn json(self, body: &impl Serialize) -> Result<Self> {
        let bytes =
            serde_json::to_vec(body).map_err(|error| ClientError::Request(error.to_string()))?;
        self.body("application/json", Payload::Bytes(bytes.into()))
    }

    pub(crate) fn header(mut self, name: HeaderName, value: &str) -> Result<Self> {
        let value = HeaderValue::try_from(value)
            .map_err(|_| ClientError::Request(format!("{name} cannot be {value:?}")))?;
        self.headers.insert(name, value);
        Ok(self)
    }

    /// Adds an idempotency key, so that a repeated request takes effect only once.
    pub(crate) fn with_idempotency_key(mut self, key: &str) -> Result<Self> {
        self.is_harmless_when_late = true;
        Ok(self.header(IDEMPOTENCY_KEY, key)?.repeatable())
    }

    /// Adds a condition. The write is then not idempotent: if it happened and its response was
    /// lost, its condition no longer holds.
    pub(crate) fn with_condition(self, condition: &Condition) -> Result<Self> {
        let call = match condition {
            Condition::None => return Ok(self),
            Condition::Unchanged(tag) => self.header(header::IF_MATCH, tag)?,
            Condition::Absent => self.header(header::IF_NONE_MATCH, "*")?,
        };
        Ok(call.unrepeatable())
    }
}

/// The response of a node.
#[derive(Debug)]
pub(crate) struct BufferedResponse {
    pub(crate) node: String,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl BufferedResponse {
    /// The response to a deletion that an earlier attempt has already done.
    pub(crate) fn for_deletion(node: &NodeAddress) -> Self {
        Self {
            node: node.to_string(),
            status: StatusCode::NO_CONTENT,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        }
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        if self.status == StatusCode::ACCEPTED
            && let Ok(hinted) = serde_json::from_slice(&self.body)
        {
            return Err(ClientError::Hinted(hinted));
        }
        serde_json::from_slice(&self.body)
            .map_err(|error| ClientError::unexpected(&self.node, error))
    }

    pub(crate) fn text_header(&self, name: &HeaderName) -> Option<String> {
        let value = self.headers.get(name)?.to_str().ok()?;
        Some(value.to_owned())
    }

    /// Returns the value with the `ETag` of the response.
    pub(crate) fn tagged<T: DeserializeOwned>(&self) -> Result<Tagged<T>> {
        Ok(Tagged {
            value: self.json()?,
            tag: self.text_header(&header::ETAG),
            version: self.text_header(&HeaderName::from_static(VERSION_HEADER)),
        })
    }

    /// Returns the value that `make` builds from the media type and the body, with its `ETag`.
    pub(crate) fn tagged_bytes<T>(self, make: fn(String, Bytes) -> T) -> Tagged<T> {
        let media_type = self.text_header(&header::CONTENT_TYPE);
        let media_type = media_type.unwrap_or_else(|| "application/octet-stream".to_owned());
        Tagged {
            tag: self.text_header(&header::ETAG),
            version: self.text_header(&HeaderName::from_static(VERSION_HEADER)),
            value: make(media_type, self.body),
        }
    }

    pub(crate) fn problem(&self) -> Problem {
        let retry_after = self
            .text_header(&header::RETRY_AFTER)
            .and_then(|seconds| seconds.parse().ok())
            .map(Duration::from_secs);
        Problem::read(self.status.as_u16(), &self.body, retry_after)
    }
}

/// A value with its tag, for conditional writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tagged<T> {
    /// The content of the response. `tag` and `version` come from its headers.
    pub value: T,
    /// Its `ETag`, for [`Condition::Unchanged`].
    pub tag: Option<String>,
    /// After a read of a map, a key-value or a contact: the version for an offline edit.
    pub version: Option<String>,
}

impl<T> Tagged<T> {
    /// Returns the condition that the value has not changed.
    #[must_use]
    pub fn unchanged(&self) -> Condition {
        self.tag
            .clone()
            .map_or(Condition::None, Condition::Unchanged)
    }
}
