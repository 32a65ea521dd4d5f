//! The error responses of a node: problem documents (RFC 9457).

use std::{fmt, time::Duration};

use grapevine_api::SchemaError;
use serde::Deserialize;
use serde_json::Value;

pub use grapevine_api::ProblemKind;

/// An error answer of a node.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Problem {
    /// The kind of the problem. `None` stands for an unknown kind, from a newer node.
    pub kind: Option<ProblemKind>,
    /// The HTTP status.
    pub status: u16,
    /// The name of the kind, for people.
    pub title: String,
    /// The details of this problem.
    pub detail: String,
    /// The field, parameter, header or path segment that caused the problem.
    pub field: Option<String>,
    /// When to try again.
    pub retry_after: Option<Duration>,
    /// The complete problem document.
    pub body: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Members {
    #[serde(rename = "type")]
    kind: String,
    title: String,
    detail: String,
    field: Option<String>,
}

impl Problem {
    /// Reads a problem from `body`. A body in another format gives a problem with the status only.
    pub(super) fn read(status: u16, body: &[u8], retry_after: Option<Duration>) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let members = Members::deserialize(&body).unwrap_or_default();
        Self {
            kind: ProblemKind::from_urn(&members.kind),
            status,
            title: members.title,
            detail: members.detail,
            field: members.field,
            retry_after,
            body,
        }
    }

    /// Returns the paths and the reasons of a [`ProblemKind::SchemaViolation`].
    #[must_use]
    pub fn schema_errors(&self) -> Vec<SchemaError> {
        Vec::deserialize(&self.body["errors"]).unwrap_or_default()
    }

    /// Returns true if a write with this response may have happened.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        self.kind
            .map_or(self.status >= 500, ProblemKind::may_have_happened)
    }

    /// Returns true if the request may succeed on another node, or later.
    pub(super) fn is_retryable(&self) -> bool {
        // The node has already waited for the other members.
        let has_waited = [ProblemKind::NotConverged, ProblemKind::Unconfirmed].map(Some);
        self.is_throttled() || (self.status >= 500 && !has_waited.contains(&self.kind))
    }

    /// Returns true if the client must slow down. Waiting does not correct a bad access token.
    pub(super) fn is_throttled(&self) -> bool {
        self.status == 429 && self.kind != Some(ProblemKind::TooManyAttempts)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.title.as_str(), self.detail.as_str()) {
            ("", "") => write!(formatter, "the node answered with status {}", self.status),
            (title, "") => write!(formatter, "{title}"),
            ("", detail) => write!(formatter, "{detail}"),
            (title, detail) => write!(formatter, "{title}: {detail}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_problem_is_read_by_type_and_an_unknown_one_by_status() {
        let body = br#"{"type": "urn:problem-type:grapevine:invalid-field", "title": "A field is not valid",
            "status": 422, "detail": "by is a whole number", "field": "by"}"#;
        let problem = Problem::read(422, body, None);
        assert_eq!(problem.kind, Some(ProblemKind::InvalidField));
        assert_eq!(problem.field.as_deref(), Some("by"));
        assert!(!problem.may_have_happened());
        assert_eq!(
            problem.to_string(),
            "A field is not valid: by is a whole number"
        );
        let unknown = Problem::read(502, b"<html>", None);
        assert_eq!(unknown.kind, None);
        assert!(unknown.may_have_happened() && unknown.is_retryable());
        assert_eq!(unknown.to_string(), "the node answered with status 502");
    }
}
