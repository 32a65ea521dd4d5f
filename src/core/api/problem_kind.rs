//! The kinds of problems (RFC 9457) that a node answers with.

use http::StatusCode;

/// Defines the kinds. Each has a status, the last part of its `type`, its `title`, and whether a
/// write may have happened.
macro_rules! problem_kinds {
    ($($(#[$about:meta])+ $kind:ident: $status:ident, $slug:literal, $title:literal, $maybe:literal;)+) => {
        /// The kind of a problem. `docs/reference/http.md` describes each kind.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum ProblemKind {
            $($(#[$about])+ $kind,)+
        }

        impl ProblemKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// Returns the HTTP status.
            #[must_use]
            pub const fn status(self) -> StatusCode {
                match self { $(Self::$kind => StatusCode::$status,)+ }
            }

            /// Returns the last part of the `type`.
            #[must_use]
            pub const fn slug(self) -> &'static str {
                match self { $(Self::$kind => $slug,)+ }
            }

            /// Returns the `title`.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Self::$kind => $title,)+ }
            }

            /// Returns true if a write with this answer may have happened.
            #[must_use]
            pub const fn may_have_happened(self) -> bool {
                match self { $(Self::$kind => $maybe,)+ }
            }
        }
    };
}

problem_kinds! {
    /// The request cannot be read: it is not JSON or not UTF-8, or has an unknown parameter or a
    /// broken cursor.
    MalformedRequest: BAD_REQUEST, "malformed-request", "The request is malformed", false;
    /// The request can be read, but a value is out of range or a field is unknown.
    InvalidField: UNPROCESSABLE_ENTITY, "invalid-field", "A field is invalid", false;
    /// The write breaks the schema of its record. Nothing was written.
    SchemaViolation: UNPROCESSABLE_ENTITY, "schema-violation", "The schema does not allow this write", false;
    /// The access token is missing or not valid.
    Unauthorized: UNAUTHORIZED, "unauthorized", "A valid access token is needed", false;
    /// The access token does not allow this request.
    Forbidden: FORBIDDEN, "forbidden", "This is not allowed", false;
    /// The write exceeds the quota or the allowance of its prefix. Nothing was written.
    QuotaExceeded: FORBIDDEN, "quota-exceeded", "The quota is used up", false;
    /// The request names a host that this node does not know as its own.
    Misdirected: MISDIRECTED_REQUEST, "misdirected-request", "The request names a host that is not this node", false;
    /// The item does not exist.
    NotFound: NOT_FOUND, "not-found", "Not found", false;
    /// The path does not support this method.
    MethodNotAllowed: METHOD_NOT_ALLOWED, "method-not-allowed", "This path does not support the method", false;
    /// The request conflicts with the stored data.
    Conflict: CONFLICT, "conflict", "The stored data does not allow this", false;
    /// The client does not hold the lease, or cannot get it.
    LeaseNotHeld: CONFLICT, "lease-not-held", "You do not hold this lease", false;
    /// The condition does not hold. Nothing was written.
    PreconditionFailed: PRECONDITION_FAILED, "precondition-failed", "A condition of the request is not met", false;
    /// The body or a part of it is too large.
    TooLarge: PAYLOAD_TOO_LARGE, "too-large", "The request is too large", false;
    /// The client sent too many wrong access tokens.
    TooManyAttempts: TOO_MANY_REQUESTS, "too-many-attempts", "Too many attempts have failed", false;
    /// The user has exceeded its rate, or its share of the node. Nothing was stored.
    RateLimited: TOO_MANY_REQUESTS, "rate-limited", "The user sends too much", false;
    /// The path does not support this content type.
    UnsupportedMediaType: UNSUPPORTED_MEDIA_TYPE, "unsupported-media-type", "This content type is not supported here", false;
    /// The node had an internal error. A write may have happened.
    Internal: INTERNAL_SERVER_ERROR, "internal", "The node had an internal error", true;
    /// The node is temporarily unable to do this. A write may have happened.
    Unavailable: SERVICE_UNAVAILABLE, "unavailable", "The node cannot do this now", true;
    /// The disk of the node has damaged data that the request needs. Nothing was written.
    Damaged: SERVICE_UNAVAILABLE, "damaged", "The data is damaged on this node", false;
    /// Too few voters can be reached for leases. A lease may have been acquired.
    NoMajority: SERVICE_UNAVAILABLE, "no-majority", "Too few voters can be reached", true;
    /// No replica of a partition can be reached. Nothing was written to that partition.
    NoReplica: SERVICE_UNAVAILABLE, "no-replica", "No replica of the data can be reached", false;
    /// The disk of the node is full. A write may have happened.
    NoSpace: INSUFFICIENT_STORAGE, "insufficient-storage", "The disk of the node is full", true;
    /// The node is overloaded. Nothing was written.
    Overloaded: SERVICE_UNAVAILABLE, "overloaded", "The node is overloaded", false;
    /// The clock of the node is wrong, so it refuses writes.
    ClockOff: SERVICE_UNAVAILABLE, "clock-off", "The clock of the node is wrong", false;
    /// The request took too long. A write may have happened.
    Timeout: SERVICE_UNAVAILABLE, "timeout", "The request took too long", true;
    /// Some live members do not have the same data yet.
    NotConverged: GATEWAY_TIMEOUT, "not-converged", "The members are not known to hold the same data", false;
    /// Too few replicas confirmed the write in time. It has happened, and is not undone.
    Unconfirmed: GATEWAY_TIMEOUT, "unconfirmed", "Too few replicas have confirmed the write", true;
    /// The write concern needs more replicas than the cluster has. Nothing was written.
    TooFewReplicas: UNPROCESSABLE_ENTITY, "too-few-replicas", "The cluster has too few replicas for this write concern", false;
    /// A counter did not reach the expected value in time.
    NotReached: CONFLICT, "not-reached", "The counter did not reach the value in time", false;
    /// The node has not yet received the writes of the session. Nothing was written.
    Behind: SERVICE_UNAVAILABLE, "behind", "Your earlier writes have not reached this node yet", false;
    /// The client's position is so old that the deletions since then were garbage-collected.
    Gone: GONE, "gone", "The position is too old: later deletions were garbage-collected", false;
}

impl ProblemKind {
    const TYPE_PREFIX: &str = "urn:problem-type:grapevine:";

    /// Returns the `type`, a URN.
    #[must_use]
    pub fn urn(self) -> String {
        format!("{}{}", Self::TYPE_PREFIX, self.slug())
    }

    /// Returns the kind with this `type`. `None` stands for a kind of a newer node.
    #[must_use]
    pub fn from_urn(urn: &str) -> Option<Self> {
        let slug = urn.strip_prefix(Self::TYPE_PREFIX)?;
        Self::ALL.iter().copied().find(|kind| kind.slug() == slug)
    }
}
