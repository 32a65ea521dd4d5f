//! Replies, and how they look in both versions of the protocol.

use std::borrow::Cow;

use bytes::Bytes;
use grapevine_service::ServiceError;

/// The version of the protocol that a client speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// RESP2, which every client understands.
    #[default]
    Resp2 = 2,
    /// RESP3, which a client asks for with `HELLO 3`.
    Resp3 = 3,
}

/// An error as Redis writes it: a word in capitals, and a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RedisError {
    pub(crate) text: Cow<'static, str>,
    /// True if Redis would not have run the command and failed. Such an error aborts a transaction,
    /// because its client does not expect the other commands to run alone.
    pub(crate) is_refusal: bool,
    /// See [`ServiceError::redact`].
    redacted_detail: Option<&'static str>,
}

impl RedisError {
    pub(crate) const SYNTAX: Self = Self::new("ERR syntax error");
    pub(crate) const NO_INTEGER: Self = Self::new("ERR value is not an integer or out of range");

    pub(crate) const fn new(text: &'static str) -> Self {
        Self {
            text: Cow::Borrowed(text),
            is_refusal: false,
            redacted_detail: None,
        }
    }

    /// Creates the error for a command that Redis accepts, and this node does not.
    pub(crate) const fn refusal(text: &'static str) -> Self {
        Self::new(text).into_refusal()
    }

    /// Returns this error as a [refusal](Self::refusal).
    pub(crate) const fn into_refusal(mut self) -> Self {
        self.is_refusal = true;
        self
    }

    /// Returns the reply to an `EXEC` that has changed nothing because of this error.
    pub(crate) fn aborted(&self) -> Self {
        let text = format!("EXECABORT Transaction discarded because of: {}", self.text);
        Self {
            redacted_detail: self.redacted_detail,
            ..Self::from(text).into_refusal()
        }
    }

    /// Replaces the text after the first word, if it is not meant for users.
    pub(crate) fn redact(&mut self) {
        if let Some(detail) = self.redacted_detail
            && let Some((word, _)) = self.text.split_once(' ')
        {
            self.text = format!("{word} {detail}").into();
        }
    }
}

impl From<String> for RedisError {
    fn from(text: String) -> Self {
        Self {
            text: Cow::Owned(text),
            is_refusal: false,
            redacted_detail: None,
        }
    }
}

impl From<ServiceError> for RedisError {
    fn from(mut error: ServiceError) -> Self {
        if let ServiceError::Internal(_) = error {
            tracing::error!(%error, "a Redis command failed");
        }
        let word = match error {
            ServiceError::Forbidden(_) => "NOPERM",
            ServiceError::QuotaExceeded { .. } => "OOM",
            ServiceError::SchemaViolation { .. } => "SCHEMA",
            ServiceError::NotReplica(_) | ServiceError::NoReplica(_) => "CLUSTERDOWN",
            ServiceError::TooFewReplicas { .. } => "NOREPLICAS",
            ServiceError::Unconfirmed { .. } => "UNCONFIRMED",
            ServiceError::Damaged(_) => "DAMAGED",
            ServiceError::CrossPartition => "CROSSSLOT",
            _ => "ERR",
        };
        let refusal = Self::from(format!("{word} {error}")).into_refusal();
        Self {
            redacted_detail: error.redact(),
            ..refusal
        }
    }
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// A short text of the server, such as `OK`.
    Status(&'static str),
    Error(RedisError),
    Integer(i64),
    /// Bytes, such as a value.
    Bytes(Bytes),
    /// A long text for people.
    Text(String),
    Nothing,
    Array(Vec<Self>),
    Map(Vec<(Self, Self)>),
    /// Items in no order.
    Set(Vec<Self>),
    /// A message that the client did not ask for now.
    Push(Vec<Self>),
    /// Several replies, one after another.
    Several(Vec<Self>),
}

impl From<Result<Self, RedisError>> for Reply {
    fn from(result: Result<Self, RedisError>) -> Self {
        result.unwrap_or_else(Self::Error)
    }
}

impl From<&'static str> for Reply {
    fn from(text: &'static str) -> Self {
        Self::Bytes(Bytes::from_static(text.as_bytes()))
    }
}

impl From<String> for Reply {
    fn from(text: String) -> Self {
        Self::Bytes(text.into())
    }
}

impl From<Vec<u8>> for Reply {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(bytes.into())
    }
}

/// Converts each item to a reply.
pub(crate) fn to_replies(items: impl IntoIterator<Item: Into<Reply>>) -> Vec<Reply> {
    items.into_iter().map(Into::into).collect()
}

impl Reply {
    pub(crate) const OK: Self = Self::Status("OK");

    /// A number that counts something.
    pub(crate) fn count(count: impl TryInto<i64>) -> Self {
        Self::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    pub(crate) const fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }

    /// Adds the reply to `out`, as the client understands it.
    pub(crate) fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        use Protocol::{Resp2, Resp3};
        match (self, protocol) {
            (Self::Status(text), _) => line(out, b'+', text),
            (Self::Error(RedisError { text, .. }), _) => {
                line(out, b'-', &text.replace(['\r', '\n'], " "));
            }
            (Self::Integer(value), _) => number(out, b':', *value),
            (Self::Bytes(bytes), _) => string(out, bytes),
            (Self::Text(text), Resp2) => string(out, text.as_bytes()),
            (Self::Text(text), Resp3) => {
                number(out, b'=', text.len() + 4);
                out.extend_from_slice(b"txt:");
                out.extend_from_slice(text.as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            (Self::Nothing, Resp2) => out.extend_from_slice(b"$-1\r\n"),
            (Self::Nothing, Resp3) => out.extend_from_slice(b"_\r\n"),
            (Self::Set(items), Resp3) => list(out, b'~', items, protocol),
            (Self::Array(items), _) | (Self::Push(items) | Self::Set(items), Resp2) => {
                list(out, b'*', items, protocol);
            }
            (Self::Push(items), Resp3) => list(out, b'>', items, protocol),
            (Self::Map(pairs), _) => {
                match protocol {
                    Resp2 => number(out, b'*', pairs.len() * 2),
                    Resp3 => number(out, b'%', pairs.len()),
                }
                for (key, value) in pairs {
                    key.encode(protocol, out);
                    value.encode(protocol, out);
                }
            }
            (Self::Several(replies), _) => {
                for reply in replies {
                    reply.encode(protocol, out);
                }
            }
        }
    }
}

fn list(out: &mut Vec<u8>, kind: u8, items: &[Reply], protocol: Protocol) {
    number(out, kind, items.len());
    for item in items {
        item.encode(protocol, out);
    }
}

fn string(out: &mut Vec<u8>, bytes: &[u8]) {
    number(out, b'$', bytes.len());
    // Otherwise the line break would double the buffer of a large value.
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn number(out: &mut Vec<u8>, kind: u8, value: impl itoa::Integer) {
    line(out, kind, itoa::Buffer::new().format(value));
}

fn line(out: &mut Vec<u8>, kind: u8, text: &str) {
    out.push(kind);
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b"\r\n");
}
