//! Edits by offline clients.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::{SchemaError, WriteBody};

/// The header in which a read gives the version of a map, a key-value or a contact.
pub const VERSION_HEADER: &str = "grapevine-version";

/// The offline edits of a client.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MergeBody {
    /// The time of the client's clock: RFC 3339, or milliseconds since 1970.
    #[schema(example = "2025-06-01T12:00:00Z")]
    pub now: Value,
    /// The edits. One that does not match the schema gets the status `rejected`.
    #[schema(value_type = Vec<EditBody>, max_items = 1000)]
    pub edits: Vec<Value>,
}

/// An offline edit: a write of a batch, with its id, its time and the version that was read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EditBody {
    /// The change.
    #[serde(flatten)]
    pub write: WriteBody,
    /// How the change merges.
    #[serde(flatten)]
    pub options: EditOptions,
}

/// The fields that an offline edit has beside its write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EditOptions {
    /// A new UUID for each edit. An edit takes effect once, however often it is sent.
    pub id: String,
    /// The time of the edit by the client's clock: RFC 3339, or milliseconds since 1970.
    pub at: Value,
    /// The time of the first request that has carried the edit, by the client's clock. Store it
    /// before that request leaves. The default is `at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_sent: Option<Value>,
    /// The version of the item that the client had read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// For a patch of a map: the paths of the objects that the client did not have. The empty path
    /// is the map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creates: Option<Vec<Vec<String>>>,
    /// For a patch of a contact: the changed entries and `name_parts`, as the client had read them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<Value>,
    /// The id of an earlier edit of the item, which the node must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<String>,
    /// The id of the client's first edit that the person saw beside `version`. Without it, all
    /// earlier edits of the client count as seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_since: Option<String>,
    /// In a map: true if another node may have an earlier edit of the client, which this node does
    /// not get. The client's edits then replace that one too. They need ids of UUID version 8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub supersedes: bool,
    /// The client's estimate of `at` by the clocks of the nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Value>,
    /// Edits that follow each other and have the same group are stored together, or not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

impl EditOptions {
    /// The names of the fields in JSON.
    pub const NAMES: [&str; 11] = [
        "id",
        "at",
        "first_sent",
        "version",
        "creates",
        "base",
        "follows",
        "own_since",
        "supersedes",
        "not_after",
        "group",
    ];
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
    /// True if the edit is rejected because its group has too much data, or takes too long. Smaller
    /// groups may pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub too_large: bool,
    /// The reason why the edit was rejected, is over the quota, or must wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub why: Option<String>,
    /// The paths and the reasons, if a schema has rejected the edit or its group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SchemaError>,
}

impl MergeResult {
    /// Returns true if the node has refused the edit, and so its whole group. An edit that loses
    /// against a later one is not refused.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        !matches!(&*self.status, "applied" | "already_there" | "lost" | "gone")
    }
}

/// The results of the edits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MergeResults {
    /// The time of this node's clock.
    pub now: String,
    /// The results, in the order of the edits.
    pub results: Vec<MergeResult>,
}
