//! The errors of the client.

use std::{error::Error, fmt::Display};

use super::{
    problem::{Problem, ProblemKind},
    tls_error::explain_tls_error,
};

/// The result of an operation of the client.
pub(crate) type Result<T, E = ClientError> = std::result::Result<T, E>;

/// An error of the client. [`ClientError::may_have_happened`] says whether a write may have
/// happened.
///
/// # Common errors
///
/// Each request can fail in these ways, after the client has tried all nodes that it safely can:
///
/// - [`Self::Unreachable`], [`Self::NoResponse`] or [`Self::Stopped`] if no node responds.
/// - [`Self::Problem`] if a node refuses: the access token lacks the right, an argument is invalid
///   or too large, or the node cannot serve it now. [`Self::is`] tests for a [`ProblemKind`].
/// - [`Self::Request`] if it cannot be encoded, and [`Self::Unexpected`] if the response cannot be
///   decoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The address of a node is not valid. Nothing was sent.
    #[error("{address} is not a valid node address: {why}")]
    Address {
        /// The rejected text, as the caller gave it.
        address: String,
        /// The problem, as a sentence for the user.
        why: &'static str,
    },
    /// The client has no node. Nothing was sent.
    #[error("no node address was given")]
    NoNode,
    /// The node inside this program has stopped. Nothing was sent.
    #[error("the node has stopped")]
    Stopped,
    /// A record cannot be updated, because it is [partial](crate::Record::Partial). Nothing was
    /// written.
    #[error("the record {key} does not decode: {reason}; replace or delete it")]
    PartialRecord {
        /// The key of its map.
        key: String,
        /// The error of `Deserialize`.
        reason: String,
    },
    /// The record with this key does not exist. Nothing was written.
    #[error("the record {0} does not exist; put it first")]
    MissingRecord(String),
    /// The record with this key does not exist, or does not name the requested file.
    #[error("the record {0} does not name this file")]
    MissingFile(String),
    /// The part with this key is missing. A record can arrive before its file, so try again later.
    #[error("the file is incomplete: {0} has not arrived yet, or was deleted")]
    IncompleteFile(String),
    /// The file with this key has another size or hash than its record says.
    #[error("the file {0} does not match the size and the hash in its record; attach it again")]
    CorruptFile(String),
    /// An option of the client is not valid. Nothing was sent.
    #[error("{0}")]
    Options(String),
    /// The request is not valid. Nothing was sent.
    #[error("the request is not valid: {0}")]
    Request(String),
    /// The body of the request cannot be read. A part of it may have been sent; nodes reject an
    /// incomplete body.
    #[error("cannot read {what}")]
    Source {
        /// The name of the file.
        what: String,
        /// The I/O error from opening or reading the file.
        source: std::io::Error,
    },
    /// The response of a node cannot be written to its target.
    #[error("cannot write the answer of the node")]
    Target {
        /// The I/O error from the destination of the download, for example a full disk.
        source: std::io::Error,
    },
    /// No node could be reached. Nothing was written.
    #[error("no node could be reached: {}", listed(tried))]
    Unreachable {
        /// The nodes that were tried, each with the reason.
        tried: Vec<(String, String)>,
    },
    /// A node was reached but did not answer. If the request was a write, it may or may not have
    /// happened.
    #[error(
        "{node} did not answer: {why}{}",
        if *write { "; it is unknown whether the write happened" } else { "" }
    )]
    NoResponse {
        /// The address of the node.
        node: String,
        /// The failure as text for the user, for example that the connection was closed.
        why: String,
        /// True if the request was a write.
        write: bool,
    },
    /// A node answered with an error. [`Problem::may_have_happened`] says whether a write may have
    /// happened.
    #[error("{0}")]
    Problem(Box<Problem>),
    /// The write is accepted as a hint, so it has no result yet. Only a write of a contact with
    /// [`WriteConcern::Any`](crate::WriteConcern::Any) returns this. Do not repeat it.
    #[error("no replica of {} can be reached; the write is stored as the hint {}", .0.key, .0.hint)]
    Hinted(grapevine_api::Hinted),
    /// The response has an unknown format: the server is not a Grapevine node, or has another
    /// version. A write may have happened.
    #[error("unexpected answer from {node}: {why}")]
    Unexpected {
        /// The address of the server.
        node: String,
        /// The problem, as a sentence for the user.
        why: String,
    },
}

impl ClientError {
    pub(crate) fn unexpected(node: &str, why: impl Display) -> Self {
        let node = node.to_owned();
        let why = why.to_string();
        Self::Unexpected { node, why }
    }

    pub(crate) fn no_response(node: &str, why: impl Display, write: bool) -> Self {
        let node = node.to_owned();
        let why = why.to_string();
        Self::NoResponse { node, why, write }
    }

    /// Returns the problem, if a node answered with one.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Problem(problem) => Some(problem),
            _ => None,
        }
    }

    /// Returns true if a node answered that the item does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.is(ProblemKind::NotFound)
            || matches!(self, Self::MissingRecord(_) | Self::MissingFile(_))
    }

    /// Returns true if a node answered with a problem of this kind.
    #[must_use]
    pub fn is(&self, kind: ProblemKind) -> bool {
        self.problem()
            .is_some_and(|problem| problem.kind == Some(kind))
    }

    /// Returns true if the same request may succeed later: no node answered, or a node is
    /// temporarily unable to.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::NoResponse { .. } | Self::IncompleteFile(_) => true,
            Self::Problem(problem) => problem.is_retryable(),
            Self::Address { .. }
            | Self::NoNode
            | Self::Stopped
            | Self::PartialRecord { .. }
            | Self::MissingRecord(_)
            | Self::MissingFile(_)
            | Self::CorruptFile(_)
            | Self::Options(_)
            | Self::Request(_)
            | Self::Source { .. }
            | Self::Target { .. }
            | Self::Hinted(_)
            | Self::Unexpected { .. } => false,
        }
    }

    /// Returns true if the request may have taken effect in spite of the error. False for reads.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        match self {
            Self::Address { .. }
            | Self::NoNode
            | Self::Stopped
            | Self::PartialRecord { .. }
            | Self::MissingRecord(_)
            | Self::MissingFile(_)
            | Self::IncompleteFile(_)
            | Self::CorruptFile(_)
            | Self::Options(_)
            | Self::Request(_)
            | Self::Source { .. }
            | Self::Target { .. }
            | Self::Unreachable { .. } => false,
            Self::NoResponse { write, .. } => *write,
            Self::Problem(problem) => problem.may_have_happened(),
            Self::Hinted(_) | Self::Unexpected { .. } => true,
        }
    }
}

fn listed(tried: &[(String, String)]) -> String {
    let tried = tried.iter().map(|(node, why)| format!("{node} ({why})"));
    tried.collect::<Vec<_>>().join(", ")
}

/// Returns the text of the innermost cause. The outer errors say only that there was an error.
pub(crate) fn root_cause(error: &(dyn Error + 'static)) -> String {
    let trust = "trust it or its authority with --ca (in Rust: `ClientOptions::authorities`)";
    if let Some(explanation) = explain_tls_error(error, trust) {
        return explanation;
    }
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Turns the problem "not found" into `None`.
pub(crate) fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}
