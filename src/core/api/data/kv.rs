//! Key-values.

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use utoipa::ToSchema;

/// The number under a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Number {
    /// The key.
    pub key: String,
    /// The number.
    pub value: i64,
}

/// The amount to add to a counter or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AddBody {
    /// The amount, which may be negative. The default is 1.
    #[serde(deserialize_with = "whole_number")]
    pub by: i128,
}

impl Default for AddBody {
    fn default() -> Self {
        Self { by: 1 }
    }
}

/// Reads an `i128`. Without this, `serde_json` reports any other value as a syntax error.
pub(crate) fn whole_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i128, D::Error> {
    serde_json::Number::deserialize(deserializer)?
        .as_i128()
        .ok_or_else(|| D::Error::custom("must be a whole number of at most 64 bits"))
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
    /// The version, for offline edits.
    pub version: String,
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
