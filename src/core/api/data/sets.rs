//! Sets.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// The maximum number of members that one request adds or removes.
pub const MAX_MEMBERS_PER_WRITE: usize = 1_000;

/// A set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetEntry {
    /// The key.
    pub key: String,
    /// The number of members.
    pub size: u64,
    /// The time at which the set expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at: Option<String>,
    /// All members, if the list has values and this set is small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub members: Option<Vec<Value>>,
}

/// Members to add and to remove, at most 1,000 together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SetPatch {
    /// Strings, or bytes such as `{"$base64": "AP8="}`.
    #[schema(max_items = 1000)]
    pub add: Vec<Value>,
    /// Members in the same form. None of them may be in `add`.
    #[schema(max_items = 1000)]
    pub remove: Vec<Value>,
}

/// All members of a set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MembersBody {
    /// Strings, or bytes such as `{"$base64": "AP8="}`.
    #[schema(min_items = 1, max_items = 1000)]
    pub members: Vec<Value>,
}

/// The result of a change of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetChange {
    /// The key.
    pub key: String,
    /// The number of members after the change.
    pub size: u64,
    /// The number of members that were not in the set before, or that are not any more.
    pub changed: u64,
    /// The time at which the set expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at: Option<String>,
}
