//! Batches.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::kv::whole_number;
use crate::{ApiDuration, MessageBody, Ttl, duration::DurationSchema};

/// The start of an idempotency key that a client makes for its own retries. A node remembers such a
/// key only for an hour.
pub const RETRY_KEY_PREFIX: &str = "retry-";

/// Writes that become durable together.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BatchBody {
    /// The writes. If one does not match the schema, the whole batch is refused. A write that fails
    /// for another reason does not stop the others.
    #[schema(value_type = Vec<WriteBody>, min_items = 1, max_items = 1000)]
    pub writes: Vec<Value>,
}

/// One write of a batch or of an offline edit. The other fields depend on `op`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WriteBody {
    /// The collection.
    #[schema(pattern = "^(contacts|counters|kv|maps|sets|topics)$")]
    pub collection: String,
    /// The operation. Kv and maps: `put`, `patch`, `increment`, `delete`. Counters: `increment`,
    /// `patch`, `reset`, `delete`. Sets: `put`, `patch`, `delete`. Topics: `post`. Contacts:
    /// `create`, `put`, `patch`, `delete`.
    pub op: String,
    /// The key of the entity. With `create`, the node chooses one if it is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// The contact, for `create` and `put`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub contact: Option<Value>,
    /// For `patch`: a merge patch (RFC 7396), or the lists `add` and `remove` of a set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub patch: Option<Value>,
    /// The fields of the map, for `put`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub fields: Option<Value>,
    /// The field of a map to count in.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub field: Option<String>,
    /// The members of the set, for `put`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub members: Option<Vec<Value>>,
    /// The amount to add, which may be negative. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    #[serde(default, deserialize_with = "some_whole_number")]
    pub by: Option<i128>,
    /// The value to store, as text. Give either this or `base64`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub text: Option<String>,
    /// The value to store, as base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub base64: Option<String>,
    /// The media type of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub content_type: Option<String>,
    /// The new lifetime, or `none` to remove it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DurationSchema>)]
    pub ttl: Option<Ttl>,
    /// The lifetime, if this write creates the item.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DurationSchema>)]
    pub initial_ttl: Option<ApiDuration>,
    /// The message, for `post`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub message: Option<MessageBody>,
    /// Same as the header `If-Match`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub if_match: Option<String>,
    /// Same as the header `If-None-Match`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub if_none_match: Option<String>,
}

impl WriteBody {
    /// Returns true if a batch with an idempotency key may have this kind of write. These take
    /// effect once, even if two nodes that are cut off from each other accept them.
    #[must_use]
    pub fn accepts_idempotency_key(collection: &str, op: &str) -> bool {
        matches!(
            (collection, op),
            ("counters", "increment") | ("topics", "post") | ("contacts", "create")
        )
    }
}

fn some_whole_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i128>, D::Error> {
    whole_number(deserializer).map(Some)
}

/// The result of one write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WriteResult {
    /// The status that the same request has outside of a batch.
    pub status: u16,
    /// The entity tag of the new value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub etag: Option<String>,
    /// The new value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub value: Option<Value>,
    /// Why the write failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub problem: Option<Value>,
}

/// The results of a batch, in the order of the writes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BatchResults {
    /// The results.
    pub results: Vec<WriteResult>,
}

impl WriteResult {
    /// Returns true if the write succeeded.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        self.status < 400
    }
}
