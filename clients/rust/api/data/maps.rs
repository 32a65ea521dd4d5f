//! Maps.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// A map, as lists and changes show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapEntry {
    /// The key.
    pub key: String,
    /// The fields.
    #[schema(value_type = Object)]
    pub fields: Map<String, Value>,
    /// The number of conflicts.
    pub conflicts: u64,
    /// The time of the newest value (RFC 3339).
    pub updated_at: String,
    /// When the map expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at: Option<String>,
    /// The version, for offline edits.
    pub version: String,
}

/// The number in a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldNumber {
    /// The key of the map.
    pub key: String,
    /// The field.
    pub field: String,
    /// The number.
    pub value: i64,
}
