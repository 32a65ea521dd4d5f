//! Hints: writes that a node stores until a replica can be reached.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The response to a write that was stored as a hint. No read sees the write yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hinted {
    /// The id of the hint.
    pub hint: String,
    /// The key of the key-value, or the id of the contact.
    pub key: String,
}

/// A write that has not reached a replica yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hint {
    /// The id of the hint.
    pub id: String,
    /// The collection: `kv` or `contacts`.
    pub collection: String,
    /// The key of the key-value, or the id of the contact.
    pub key: String,
    /// The operation: `put`, `delete`, `create` or `patch`.
    pub op: String,
    /// The id of the access token that made the write; null if it needed none.
    #[schema(required)]
    pub token: Option<String>,
    /// The partition of the key.
    pub partition: u8,
    /// The time of the write (RFC 3339).
    pub at: String,
    /// The stored size, in bytes.
    pub bytes: u64,
    /// The reason why a replica refused it last time; null if no replica has refused it.
    #[schema(required)]
    pub refusal: Option<String>,
}

/// The hints of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HintsSummary {
    /// The number of hints.
    pub count: u64,
    /// Their stored size, in bytes.
    pub bytes: u64,
    /// The age of the oldest hint, in milliseconds; null without hints.
    #[schema(required)]
    pub oldest_age_ms: Option<u64>,
}
