//! The errors of the service. Every protocol translates them, and has no errors of its own for what
//! the service decides.

use std::{convert::Infallible, fmt::Debug, io};

use grapevine_access::{AccessEnded, GrantError, LimitExceeded};
use grapevine_api::{InvalidField, Lease, SchemaError};
use grapevine_config::logging::LogLevelError;
use grapevine_crdt::raw::CounterError;
use grapevine_model::{
    EditOutcome, InvalidChannel, InvalidKey, InvalidMessage, InvalidTopic,
    kv::{AddError, InvalidValue},
    map::InvalidMap,
    set::InvalidSet,
};
use grapevine_store::{PositionError, StoreError, WriteError, bundle::BundleError, is_no_space};
use serde::{Deserialize, Serialize};

use crate::Tag;

/// The name of the idempotency key in errors.
pub const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

const MISSING_FEATURE: &str = "this node was built without the feature";

/// Why an operation failed. Unless a variant says otherwise, nothing was changed.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ServiceError {
    /// A part of the request cannot be read, such as a cursor or a key.
    #[error("{detail}")]
    Malformed {
        /// The part of the request.
        field: String,
        /// The problem, and the expected input.
        detail: String,
    },
    /// A part of the request can be read, but its value is not allowed.
    #[error("{detail}")]
    Invalid {
        /// The part of the request.
        field: String,
        /// The problem, and the expected input.
        detail: String,
    },
    /// The write breaks the schema of its record.
    #[error("{detail}")]
    SchemaViolation {
        /// The first errors, in words.
        detail: String,
        /// The paths and the reasons.
        errors: Vec<SchemaError>,
    },
    /// The access token does not allow the operation.
    #[error("{0}")]
    Forbidden(String),
    /// There is no such entity.
    #[error("{0}")]
    NotFound(String),
    /// A part of the request names an entity that does not exist.
    #[error("{detail}")]
    NoSuch {
        /// The part of the request.
        field: String,
        /// A description of the missing item.
        detail: String,
    },
    /// The stored data does not allow the operation.
    #[error("{detail}")]
    Conflict {
        /// The part of the request that causes the conflict, if a part does.
        field: Option<String>,
        /// Why the stored data does not allow the operation.
        detail: String,
    },
    /// The client does not hold a lease, or cannot get it.
    #[error("{detail}")]
    LeaseNotHeld {
        /// The reason, which names the holder if there is one.
        detail: String,
        /// The lease of the present holder, if there is one.
        lease: Option<Box<Lease>>,
    },
    /// Too few voters can be reached for leases. The request may still have an effect.
    #[error("{detail}")]
    NoMajority {
        /// Which voters do not answer, in words.
        detail: String,
        /// Their names.
        missing: Vec<String>,
    },
    /// A precondition does not hold.
    #[error("{}", match current { Some(tag) => format!("the current tag is {tag}"), None => "the entity does not exist".to_owned() })]
    PreconditionFailed {
        /// The name of the precondition.
        condition: String,
        /// The tag of the stored entity, if it exists.
        current: Option<Tag>,
    },
    /// The request or its result is too large.
    #[error("{detail}")]
    TooLarge {
        /// The part of the request that is too large, if it is only a part.
        field: Option<String>,
        /// A sentence for the client that names the limit.
        detail: String,
    },
    /// The node has too much to do. The same request may succeed in a moment.
    #[error("{0}")]
    Overloaded(String),
    /// The user has exceeded its rate or a share. The same request may succeed in a moment.
    #[error("{0}")]
    RateLimited(String),
    /// The node cannot do this now. Another node may.
    #[error("{0}")]
    Unavailable(String),
    /// The disk of this node has damaged data that the request needs. Another node may have it.
    #[error("{0}")]
    Damaged(String),
    /// This node does not have a partition. A coordinator then asks another replica.
    #[error("{0}")]
    NotReplica(String),
    /// No replica of a partition can be reached.
    #[error("{0}")]
    NoReplica(String),
    /// A replica did not respond. A write may have happened.
    #[error("{0}")]
    Timeout(String),
    /// The write concern needs more replicas than the cluster has.
    #[error("the write concern needs {required} replicas, but the data has only {copies}")]
    TooFewReplicas {
        /// The number of replicas that the concern needs.
        required: usize,
        /// The replication factor, or the number of members without a layout.
        copies: usize,
    },
    /// Too few replicas confirmed a write in time. The write has happened, and is not undone.
    #[error(
        "only {confirmed} of {required} replicas confirmed the write in time; it is not undone, and \
         reaches the others later"
    )]
    Unconfirmed {
        /// The number of replicas that the concern needs.
        required: usize,
        /// The number of replicas on which the write is durable.
        confirmed: usize,
    },
    /// The keys of a transaction, or of a command that needs them at once, are in several
    /// partitions, and the cluster has a layout.
    #[error(
        "the keys of this request are in several partitions; give them one hash tag, as in \
         {{user1}}.cart, or send a command for each, without a transaction (in redis-py: \
         pipeline(transaction=False))"
    )]
    CrossPartition,
    /// The write does not fit into the space of its prefix.
    #[error("{detail}")]
    QuotaExceeded {
        /// The prefix and its limit.
        detail: String,
        /// True if the limit is that for deletions or idempotency records.
        is_allowance: bool,
    },
    /// The disk of the node is full.
    #[error("{0}")]
    NoSpace(String),
    /// The clock of the node is wrong, so a write would get a wrong time.
    #[error("{0}")]
    ClockOff(String),
    /// Writes that the client's session token names have not reached this node yet.
    #[error("{detail}")]
    Behind {
        /// The part of the request that names the writes.
        field: String,
        /// How many writes are missing.
        detail: String,
    },
    /// The client's position is so old that the deletions since then were garbage-collected.
    #[error("{0}")]
    Gone(String),
    /// A counter did not reach the expected value in time.
    #[error("the counter stands at {value}, not at {expected}")]
    NotReached {
        /// The value of the counter.
        value: i128,
        /// The expected value.
        expected: i128,
    },
    /// Live members do not hold all data of this node yet.
    #[error("{0}")]
    NotConverged(String),
    /// The node had an internal error. Its log has the details.
    #[error("the node had an internal error: {0}")]
    Internal(String),
    /// A transaction of offline edits is not stored. Each of its edits gets this outcome.
    #[error("an edit of the group was refused")]
    #[serde(rename = "GroupRefused")]
    EditTransactionRefused(Box<EditOutcome>),
}

impl From<LimitExceeded> for ServiceError {
    fn from(error: LimitExceeded) -> Self {
        Self::RateLimited(error.to_string())
    }
}

impl ServiceError {
    /// Replaces a text that is meant for operators, because it can name members, addresses, files
    /// or the keys of others. Returns the text for users, if there is another one.
    pub fn redact(&mut self) -> Option<&'static str> {
        let (detail, text) = match self {
            Self::Unavailable(detail) if !detail.starts_with(MISSING_FEATURE) => (
                detail,
                "this node cannot complete the request now; try again, or use another node",
            ),
            Self::NotReplica(detail) | Self::NoReplica(detail) => {
                (detail, "no replica of this data can be reached")
            }
            Self::Timeout(detail) => (
                detail,
                "a replica did not respond; a write may have happened",
            ),
            Self::Behind { detail, .. } => (
                detail,
                "this node lacks writes that the request names; try again, or use another node",
            ),
            Self::Damaged(detail) => (detail, "this node has damaged data; use another node"),
            Self::NoSpace(detail) => (detail, "the disk of this node is full"),
            Self::ClockOff(detail) => (detail, "the clock of this node is wrong; use another node"),
            Self::Gone(detail) => (
                detail,
                "this position can no longer be used; read all data again",
            ),
            _ => return None,
        };
        text.clone_into(detail);
        Some(text)
    }

    /// The error for a JWT that arrives before its key.
    #[must_use]
    pub fn no_issuer_keys() -> Self {
        let detail = "this node has not loaded the key of this JWT from `jwt_keys` yet; try again, \
            or see its log";
        Self::Unavailable(detail.to_owned())
    }

    /// The error for an access token that arrives before the first sync of a new node.
    #[must_use]
    pub fn tokens_not_synced() -> Self {
        let detail = "this node has not met its cluster, so it cannot check access tokens yet; \
            /readyz says what the node waits for";
        Self::Unavailable(detail.to_owned())
    }

    /// A part of the request that cannot be read.
    pub fn malformed(field: &str, detail: impl Into<String>) -> Self {
        Self::Malformed {
            field: field.to_owned(),
            detail: detail.into(),
        }
    }

    /// A value that is not allowed.
    pub fn invalid(field: &str, detail: impl Into<String>) -> Self {
        Self::Invalid {
            field: field.to_owned(),
            detail: detail.into(),
        }
    }

    /// Stored data that does not allow the operation.
    pub fn conflict(field: Option<&str>, detail: impl Into<String>) -> Self {
        Self::Conflict {
            field: field.map(str::to_owned),
            detail: detail.into(),
        }
    }

    /// A request that is too large.
    pub fn too_large(field: Option<&str>, detail: impl Into<String>) -> Self {
        Self::TooLarge {
            field: field.map(str::to_owned),
            detail: detail.into(),
        }
    }

    /// A command of a limited token that has used its CPU time.
    #[must_use]
    pub fn too_slow() -> Self {
        Self::too_large(None, "this takes too long for a limited token; split it")
    }

    /// An error that only a bug explains.
    pub fn internal(error: impl std::fmt::Display) -> Self {
        Self::Internal(error.to_string())
    }

    /// A request needs the Cargo feature `name`, which this node lacks. The error is not "not
    /// found", because a client would conclude that its data is deleted.
    #[must_use]
    pub fn missing_feature(name: &str) -> Self {
        Self::Unavailable(format!(
            "{MISSING_FEATURE} `{name}`; use a node that has it"
        ))
    }

    /// A temporary file that cannot be written. `what` names it.
    #[must_use]
    pub fn file(what: &str, error: &io::Error) -> Self {
        let detail = format!("cannot write {what}: {error}");
        if is_no_space(error) {
            Self::NoSpace(detail)
        } else {
            Self::Unavailable(detail)
        }
    }

    /// A cursor that the list did not return.
    #[must_use]
    pub fn foreign_cursor() -> Self {
        let detail = "the cursor is not from this list; use the `next` of its last page";
        Self::malformed("cursor", detail)
    }

    /// This node is shutting down.
    #[must_use]
    pub fn closing() -> Self {
        Self::Unavailable("this node is shutting down; send the request to another node".to_owned())
    }

    /// A key that is not valid, in the part `field` of the request.
    #[must_use]
    pub fn key(field: &str, error: InvalidKey) -> Self {
        Self::malformed(field, error.to_string())
    }
}

impl From<InvalidField> for ServiceError {
    fn from(error: InvalidField) -> Self {
        Self::invalid(&error.field, error.to_string())
    }
}

impl From<InvalidKey> for ServiceError {
    fn from(error: InvalidKey) -> Self {
        Self::key("key", error)
    }
}

impl From<InvalidValue> for ServiceError {
    fn from(error: InvalidValue) -> Self {
        match error {
            InvalidValue::TooLarge => Self::too_large(Some("body"), error.to_string()),
            InvalidValue::ContentType => Self::invalid("Content-Type", error.to_string()),
        }
    }
}

impl From<AddError> for ServiceError {
    fn from(error: AddError) -> Self {
        let field = match error {
            AddError::NotANumber => None,
            _ => Some("by"),
        };
        Self::conflict(field, error.to_string())
    }
}

impl From<InvalidMap> for ServiceError {
    fn from(error: InvalidMap) -> Self {
        Self::invalid("field", error.to_string())
    }
}

impl From<InvalidSet> for ServiceError {
    fn from(error: InvalidSet) -> Self {
        match error {
            InvalidSet::Key => Self::malformed("key", error.to_string()),
            _ => Self::invalid("members", error.to_string()),
        }
    }
}

impl From<InvalidTopic> for ServiceError {
    fn from(error: InvalidTopic) -> Self {
        Self::malformed("key", error.to_string())
    }
}

impl From<InvalidChannel> for ServiceError {
    fn from(error: InvalidChannel) -> Self {
        Self::malformed("channel", error.to_string())
    }
}

impl From<InvalidMessage> for ServiceError {
    fn from(error: InvalidMessage) -> Self {
        let field = match error {
            InvalidMessage::Author => "author",
            InvalidMessage::Body | InvalidMessage::Payload => "body",
        };
        Self::invalid(field, error.to_string())
    }
}

impl From<CounterError> for ServiceError {
    fn from(error: CounterError) -> Self {
        let field = match error {
            CounterError::TooManyTallies => "writer",
            _ => "by",
        };
        Self::conflict(Some(field), error.to_string())
    }
}

impl From<PositionError> for ServiceError {
    fn from(error: PositionError) -> Self {
        match error {
            PositionError::Gone => Self::Gone(error.to_string()),
            PositionError::Store(error) => error.into(),
        }
    }
}

impl From<AccessEnded> for ServiceError {
    fn from(ended: AccessEnded) -> Self {
        Self::Forbidden(ended.to_string())
    }
}

impl From<Infallible> for ServiceError {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl From<StoreError> for ServiceError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Damaged(_) | StoreError::Corrupted(_) | StoreError::Unrepairable(_) => {
                Self::Damaged(error.to_string())
            }
            // A row with a right checksum that cannot be read is a bug.
            StoreError::Row { .. } | StoreError::Codec(_) | StoreError::Key(_) => {
                Self::internal(error)
            }
            StoreError::EntityTooLarge { .. } | StoreError::TooManyDeadlines(_) => {
                Self::too_large(None, error.to_string())
            }
            StoreError::OutOfScope(_) => Self::Forbidden(error.to_string()),
            StoreError::Overloaded => Self::Overloaded(error.to_string()),
            StoreError::Remote(error) => match error.downcast() {
                Ok(error) => *error,
                Err(error) => Self::internal(error),
            },
            StoreError::NotReplica(_) => Self::NotReplica(error.to_string()),
            // The store has logged this already.
            StoreError::NoSpace(_) => Self::NoSpace(error.to_string()),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl<E: Into<Self>> From<WriteError<E>> for ServiceError {
    fn from(error: WriteError<E>) -> Self {
        match error {
            WriteError::Rejected(error) => error.into(),
            WriteError::Store(error) => error.into(),
        }
    }
}

impl From<BundleError> for ServiceError {
    fn from(error: BundleError) -> Self {
        let detail = error.to_string();
        match error {
            BundleError::NotABundle
            | BundleError::OlderVersion
            | BundleError::NewerVersion
            | BundleError::CutOff
            | BundleError::Damaged(_)
            | BundleError::Impossible(_) => Self::malformed("body", detail),
            BundleError::Foreign { .. }
            | BundleError::Unsealed
            | BundleError::Untrusted
            | BundleError::LeafFile
            | BundleError::OtherRecipient
            | BundleError::Forged
            | BundleError::Scoped
            | BundleError::OtherSecret(_)
            | BundleError::Partial
            | BundleError::Clock { .. }
            | BundleError::Base { .. }
            | BundleError::Frontier { .. }
            | BundleError::Omission { .. }
            | BundleError::TooLarge { .. }
            | BundleError::ReaderEvicted
            | BundleError::WriterEvicted => Self::conflict(Some("body"), detail),
            BundleError::Store(error) => error.into(),
            BundleError::Io(_) | BundleError::Codec(_) => Self::Internal(detail),
        }
    }
}

impl From<LogLevelError> for ServiceError {
    fn from(error: LogLevelError) -> Self {
        let detail = error.to_string();
        match error {
            LogLevelError::NotAllowed(_) => Self::invalid("level", detail),
            LogLevelError::NotOurs => Self::conflict(None, detail),
        }
    }
}

impl From<GrantError> for ServiceError {
    fn from(error: GrantError) -> Self {
        match error {
            GrantError::Invalid(error) => Self::invalid("body", error.to_string()),
            GrantError::NotFirst
            | GrantError::TooMany
            | GrantError::Replaced(_)
            | GrantError::NotMadeAsFirst
            | GrantError::PeersUnguarded => Self::conflict(None, error.to_string()),
            GrantError::Unknown(_) => Self::NotFound(error.to_string()),
            GrantError::AccessEnded(ended) => ended.into(),
            GrantError::Store(error) => error.into(),
            GrantError::NoRandomness(_) => Self::internal(error),
        }
    }
}
