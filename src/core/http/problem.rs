//! Errors as clients get them: RFC 9457 problems. They are made only here.
//!
//! `type` is a stable name for programs, `title` says it in words, `detail` says what happened this
//! time, and `field` names the part of the request that is wrong.

use std::sync::LazyLock;

use axum::{
    body::Body,
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use grapevine_api::{InvalidField, WriteConcern};
use grapevine_model::{InvalidKey, InvalidTopic, set::InvalidSet};
use grapevine_service::ServiceError;
use grapevine_util::warnings::Warnings;
use serde_json::{Map, Value, json};

use crate::server::request_id;

pub use grapevine_api::ProblemKind;

const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/problem+json");
/// The seconds after which a client should retry after a 429 or a 503.
const RETRY_AFTER_S: HeaderValue = HeaderValue::from_static("1");

/// RFC 6750, section 3.
const INSUFFICIENT_SCOPE: HeaderValue =
    HeaderValue::from_static("Bearer realm=\"grapevine\", error=\"insufficient_scope\"");
/// Each 401 needs a challenge (RFC 9110, section 15.5.2). This is the default.
pub(crate) const INVALID_TOKEN: HeaderValue =
    HeaderValue::from_static("Bearer realm=\"grapevine\", error=\"invalid_token\"");

/// An extension of the response to a wrong body or method: its JSON, which gets a suggestion.
#[derive(Clone)]
pub(crate) struct WrongRequest(pub(crate) Value);

/// An extension of an error response: the JSON that a user gets in place of its body.
#[derive(Clone)]
pub(crate) struct RedactedProblem(pub(crate) Value);

/// An error response.
#[derive(Debug)]
#[must_use]
pub struct Problem {
    /// The kind, which decides the status.
    pub kind: ProblemKind,
    /// A description of this occurrence, for a person.
    pub detail: String,
    /// See [`ServiceError::redact`].
    redacted_detail: Option<&'static str>,
    field: Option<String>,
    more: Map<String, Value>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Problem {
    /// `detail` says what happened this time.
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            detail: detail.into(),
            redacted_detail: None,
            field: None,
            more: Map::new(),
            headers: Vec::new(),
        }
    }

    /// 400, because of `field`.
    pub fn malformed(field: &str, detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::MalformedRequest, detail).about(field)
    }

    /// 422, because of `field`.
    pub fn invalid(field: &str, detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::InvalidField, detail).about(field)
    }

    /// 404.
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::NotFound, detail)
    }

    /// 413.
    pub fn too_large(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::TooLarge, detail)
    }

    pub(crate) const fn status(&self) -> StatusCode {
        self.kind.status()
    }

    /// 500. The error goes to the log, and not to the client.
    pub fn internal(error: &dyn std::fmt::Display) -> Self {
        tracing::error!(request_id = request_id::current(), %error, "a request failed");
        Self::new(
            ProblemKind::Internal,
            "the node had an internal error; its log has the details",
        )
    }

    /// Adds to the detail what the request had already done, or what to do instead.
    pub fn after(mut self, so_far: &str) -> Self {
        self.detail = format!("{}; {so_far}", self.detail);
        self
    }

    /// Names the part of the request that is wrong.
    pub fn about(mut self, field: &str) -> Self {
        self.field = Some(field.to_owned());
        self
    }

    /// Names the part of the request that is wrong, if there is one.
    fn about_any(mut self, field: Option<String>) -> Self {
        self.field = field;
        self
    }

    /// Adds a member to the JSON.
    pub fn with(mut self, name: &str, value: Value) -> Self {
        self.more.insert(name.to_owned(), value);
        self
    }

    /// Sets a header of the response.
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.retain(|(existing, _)| *existing != name);
        self.headers.push((name, value));
        self
    }

    /// Returns the status and the JSON.
    #[must_use]
    pub fn into_parts(self) -> (StatusCode, Value) {
        let status = self.kind.status();
        let title = self.kind.title();
        let request_id = request_id::current();
        tracing::debug!(request_id, %status, detail = self.detail, field = self.field, "a problem is answered");
        let mut body = json!({
            "type": self.kind.urn(),
            "title": title,
            "status": status.as_u16(),
            "detail": self.detail,
        });
        if let Some(field) = self.field {
            body["field"] = Value::String(field);
        }
        for (name, value) in self.more {
            body[name] = value;
        }
        (status, body)
    }
}

impl IntoResponse for Problem {
    fn into_response(mut self) -> Response {
        let own_headers = std::mem::take(&mut self.headers);
        let redacted_detail = self.redacted_detail;
        // The example of the route would not fit the schema either.
        let has_example = self.kind != ProblemKind::SchemaViolation;
        let (status, mut body) = self.into_parts();
        let id = request_id::current();
        if let Some(id) = &id {
            body["request_id"] = id.as_str().into();
        }
        let mut response = Response::new(Body::from(body.to_string()));
        *response.status_mut() = status;
        if let Some(detail) = redacted_detail {
            body["detail"] = detail.into();
            response.extensions_mut().insert(RedactedProblem(body));
        } else if has_example
            && matches!(
                (status.as_u16(), body["field"].as_str()),
                (405 | 415 | 422, _) | (400, Some("body"))
            )
        {
            response.extensions_mut().insert(WrongRequest(body));
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, MEDIA_TYPE);
        if matches!(
            status,
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS
        ) {
            headers.insert(header::RETRY_AFTER, RETRY_AFTER_S);
        }
        headers.extend(own_headers);
        if status == StatusCode::UNAUTHORIZED {
            headers
                .entry(header::WWW_AUTHENTICATE)
                .or_insert(INVALID_TOKEN);
        }
        if let Some(id) = id {
            request_id::put(&id, headers);
        }
        response
    }
}

fn log_refusal(detail: &str) {
    static WARNINGS: LazyLock<Warnings> = LazyLock::new(Warnings::default);
    if let Some(repeated) = WARNINGS.due(detail) {
        tracing::warn!(
            request_id = request_id::current(),
            detail,
            repeated,
            "a request was refused"
        );
    }
}

impl From<ServiceError> for Problem {
    // The lint asks for an arm when the service gets a new variant.
    #[deny(clippy::wildcard_enum_match_arm)]
    #[allow(clippy::match_same_arms, reason = "see above")]
    fn from(mut error: ServiceError) -> Self {
        let detail = error.to_string();
        let redacted_detail = error.redact();
        let problem = match error {
            ServiceError::Malformed { field, .. } => Self::malformed(&field, detail),
            ServiceError::Invalid { field, .. } => Self::invalid(&field, detail),
            ServiceError::SchemaViolation { errors, .. } => {
                Self::new(ProblemKind::SchemaViolation, detail).with("errors", json!(errors))
            }
            ServiceError::Forbidden(_) => {
                let problem = Self::new(ProblemKind::Forbidden, detail);
                problem.with_header(header::WWW_AUTHENTICATE, INSUFFICIENT_SCOPE)
            }
            ServiceError::NotFound(_) => Self::not_found(detail),
            ServiceError::NoSuch { field, .. } => Self::not_found(detail).about(&field),
            ServiceError::Conflict { field, .. } => {
                Self::new(ProblemKind::Conflict, detail).about_any(field)
            }
            ServiceError::LeaseNotHeld { lease, .. } => {
                Self::new(ProblemKind::LeaseNotHeld, detail).with("lease", json!(lease))
            }
            ServiceError::NoMajority { missing, .. } => {
                Self::new(ProblemKind::NoMajority, detail).with("missing", json!(missing))
            }
            ServiceError::PreconditionFailed { condition, .. } => {
                Self::new(ProblemKind::PreconditionFailed, detail).about(&condition)
            }
            ServiceError::TooLarge { field, .. } => Self::too_large(detail).about_any(field),
            ServiceError::Damaged(_) => Self::new(ProblemKind::Damaged, detail),
            ServiceError::RateLimited(_) => Self::new(ProblemKind::RateLimited, detail),
            ServiceError::Overloaded(_) => Self::new(ProblemKind::Overloaded, detail),
            ServiceError::Unavailable(_) => {
                log_refusal(&detail);
                Self::new(ProblemKind::Unavailable, detail)
            }
            ServiceError::NotReplica(_) | ServiceError::NoReplica(_) => {
                Self::new(ProblemKind::NoReplica, detail)
            }
            ServiceError::Timeout(_) => Self::new(ProblemKind::Timeout, detail),
            ServiceError::TooFewReplicas { .. } => {
                Self::new(ProblemKind::TooFewReplicas, detail).about(WriteConcern::HEADER)
            }
            ServiceError::Unconfirmed {
                required,
                confirmed,
            } => Self::new(ProblemKind::Unconfirmed, detail)
                .with("required", required.into())
                .with("confirmed", confirmed.into()),
            ServiceError::CrossPartition => Self::new(ProblemKind::Conflict, detail),
            ServiceError::QuotaExceeded { .. } => Self::new(ProblemKind::QuotaExceeded, detail),
            ServiceError::NoSpace(_) => Self::new(ProblemKind::NoSpace, detail),
            ServiceError::ClockOff(_) => Self::new(ProblemKind::ClockOff, detail),
            ServiceError::Behind { field, .. } => {
                Self::new(ProblemKind::Behind, detail).about(&field)
            }
            ServiceError::Gone(_) => Self::new(ProblemKind::Gone, detail).about("since"),
            ServiceError::NotConverged(_) => Self::new(ProblemKind::NotConverged, detail),
            ServiceError::NotReached { value, .. } => {
                let value = serde_json::from_str(&value.to_string()).unwrap_or(Value::Null);
                let problem = Self::new(ProblemKind::NotReached, detail).about("at-least");
                problem.with("value", value)
            }
            ServiceError::Internal(_) | ServiceError::EditTransactionRefused(_) => {
                Self::internal(&detail)
            }
            _ => Self::internal(&detail),
        };
        Self {
            redacted_detail,
            ..problem
        }
    }
}

/// Makes problems of errors that the service also has: each becomes a `ServiceError` first.
macro_rules! problem_from {
    ($($error:ty),+) => {$(
        impl From<$error> for Problem {
            fn from(error: $error) -> Self {
                ServiceError::from(error).into()
            }
        }
    )+};
}

problem_from!(InvalidField, InvalidKey, InvalidSet, InvalidTopic);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_401_has_a_challenge() {
        let response = Problem::new(ProblemKind::Unauthorized, "revoked").into_response();
        assert!(response.headers().contains_key(header::WWW_AUTHENTICATE));
    }
}
