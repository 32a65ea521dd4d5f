//! The JSON Schemas of records, and the errors that they find.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// The schema of the maps under a prefix.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SchemaEntry {
    /// The prefix, such as `acme/orders/`. A `*` stands for one segment.
    pub prefix: String,
    /// The JSON Schema, as it was stored.
    #[schema(value_type = Object)]
    pub schema: Box<RawValue>,
    /// The fields in `x-indexes`.
    pub indexes: Vec<IndexStatus>,
}

/// The state of an index on the node that responds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IndexStatus {
    /// The indexed field, such as `site.floor`.
    pub field: String,
    /// False while the node builds the index.
    pub ready: bool,
}

/// A part of a record that breaks a schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct SchemaError {
    /// A JSON pointer, such as `/status`. It is empty for the whole record.
    pub path: String,
    /// The broken rule, such as `must be a string`.
    pub reason: String,
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => write!(f, "the record {}", self.reason),
            path => write!(f, "{path} {}", self.reason),
        }
    }
}

/// A stored record that breaks a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InvalidRecord {
    /// The key of the map.
    pub key: String,
    /// The first errors.
    pub errors: Vec<SchemaError>,
}
