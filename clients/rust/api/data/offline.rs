//! Edits by offline clients.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::SchemaError;

/// The offline edits of a client.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeBody {
    /// The time of the client's clock: RFC 3339, or milliseconds since 1970.
    #[schema(example = "2025-06-01T12:00:00Z")]
    pub now: Value,
    /// At most 1,000 edits. Each has an `id`, `at`, `collection` and `op`, and the fields of that
    /// operation. `version` is the version that the client had read. Edits that follow each other
    /// and have the same string as `group` are stored together, or not at all.
    #[schema(max_items = 1000)]
    pub edits: Vec<Value>,
}

/// A later edit that the client had not seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WinningEdit {
    /// The field, as in a patch.
    pub field: String,
    /// The name of the field, and in a map the names that lead from it to a nested value.
    pub path: Vec<String>,
    /// The current value; null if the field was deleted.
    pub value: Value,
    /// The time of the later edit (RFC 3339). Null for a removal in a map.
    pub at: Option<String>,
    /// The replica that made it. Null for a removal in a map.
    pub by: Option<String>,
}

/// The result of an edit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MergeResult {
    /// The id of the edit.
    pub id: Value,
    /// The key of the entity, if the edit could be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// `applied`, `already_there`, `lost`, `gone`, `behind`, `too_old`, `over_quota` or `rejected`.
    pub status: String,
    /// The new version of the entity, for the client's next edit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<String>,
    /// The later edits that won against this one. For a contact or a map, this edit is then kept
    /// as a conflict.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub later: Option<Vec<WinningEdit>>,
    /// True if later edits won, but `later` is left out because the results before this one already
    /// have 8 MiB of later edits. Read the entity to see its value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub leaves_out_later: Option<bool>,
    /// True if somebody else has deleted the map. It stays absent, and the values of this edit are
    /// its conflicts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    /// The reason why the edit was rejected, or is over the quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub why: Option<String>,
    /// The paths and the reasons, if a schema has rejected the edit or its group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SchemaError>,
}

/// The results of the edits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MergeResults {
    /// The time of this node's clock.
    pub now: String,
    /// The results, in the order of the edits.
    pub results: Vec<MergeResult>,
}
