//! Key-values.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number under a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Number {
    /// The key.
    pub key: String,
    /// The number.
    pub value: i64,
}

/// The amount to add to a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AddBody {
    /// The amount, which may be negative. The default is 1.
    pub by: i64,
}

impl Default for AddBody {
    fn default() -> Self {
        Self { by: 1 }
    }
}

/// A key in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyEntry {
    /// The key.
    pub key: String,
    /// The media type of the value.
    pub content_type: String,
    /// The size of the value in bytes.
    pub size: u64,
    /// The time of the last write (RFC 3339).
    pub updated_at: String,
    /// When the value expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at: Option<String>,
    /// The value, if the list has values and this one is UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub text: Option<String>,
    /// The value in base64, if the list has values and this one is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub base64: Option<String>,
}
