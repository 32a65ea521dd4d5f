//! Maps.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::SchemaError;

/// A map, as lists and changes show it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(bound = "")]
pub struct MapEntry<F = Map<String, Value>> {
    /// The key.
    pub key: String,
    /// The fields.
    #[schema(value_type = Object)]
    pub fields: F,
    /// The number of conflicts.
    pub conflicts: u64,
    /// The ways in which the map breaks its schemas. Only lists have them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<SchemaError>,
    /// The time of the newest value that is no stamp (RFC 3339).
    pub updated_at: String,
    /// When the map expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at: Option<String>,
    /// The version, for offline edits.
    pub version: String,
}

/// A page of a list of maps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MapPage {
    /// The items of this page. An empty page may have a next page.
    pub items: Vec<MapEntry>,
    /// With `count=true`, the number of matches in this page. Add up those of all pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub count: Option<u64>,
    /// With `keys=true`, the keys of this page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub keys: Option<Vec<String>>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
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
