//! Counters.

use serde::{Deserialize, Serialize};
use serde_json::{Number, Value, json};
use utoipa::ToSchema;

/// A counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Counter {
    /// The name of the counter.
    pub key: String,
    /// The exact value. It may need more than 64 bits, because separated nodes count independently.
    pub value: i128,
    /// When the counter expires, if it does (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

impl Counter {
    /// Returns the counter for changes, batches and dumps. A value that does not fit in 64 bits is
    /// a string of digits there, because [`Value`] has no larger integers.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let number = Number::from_i128(self.value);
        let value = number.map_or_else(|| self.value.to_string().into(), Value::Number);
        let mut json = json!({ "key": self.key, "value": value });
        if let Some(expires_at) = &self.expires_at {
            json["expires_at"] = json!(expires_at);
        }
        json
    }
}

/// The external count of a writer that is not a node, such as a kiosk or a phone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tally {
    /// The name of the writer.
    pub writer: String,
    /// The greatest absolute count that the writer has sent.
    pub value: u64,
    /// The part of `value` that the counter includes: what was not reset.
    pub counted: u64,
}

/// The absolute count of a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TallyBody {
    /// The count, from 0.
    pub value: u64,
}
