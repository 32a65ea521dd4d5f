//! Topics and their messages.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::duration::{self, DurationSchema};

/// A message. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Message {
    /// The id. The messages of a topic are sorted by id, in the same order on every node.
    pub id: String,
    /// The topic.
    pub topic: String,
    /// The author.
    pub author: String,
    /// The text.
    pub body: String,
    /// The time at which it was posted (RFC 3339).
    pub at: String,
    /// `base64` if a Redis client has published bytes that are not a text. `body` has them in this
    /// encoding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<String>,
    /// The channel in which a Redis client has published it, percent-encoded, if the topic has
    /// another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub channel: Option<String>,
}

/// A new message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MessageBody {
    /// 1 to 256 bytes without control characters. The node replaces it by the `sub` of a JWT, or by
    /// the name of a limited token that is not public.
    #[schema(
        min_length = 1,
        max_length = 64,
        pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$"
    )]
    pub author: String,
    /// 1 to 262,144 bytes. With `encoding` or `channel`, it can be empty.
    #[schema(max_length = 65536)]
    pub body: String,
    /// `base64` if `body` has the bytes of the message in this encoding.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^base64$")]
    pub encoding: Option<String>,
    /// The channel for Redis subscribers, percent-encoded, if its topic has another name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
}

impl MessageBody {
    /// Creates a message with a text.
    pub fn new(author: impl Into<String>, body: impl Into<String>) -> Self {
        Self {
            author: author.into(),
            body: body.into(),
            encoding: None,
            channel: None,
        }
    }
}

/// The order in which messages are listed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MessageOrder {
    /// Oldest first.
    #[default]
    Oldest,
    /// Newest first.
    Newest,
}

/// The retention of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSettings {
    /// The name of the topic.
    pub key: String,
    /// The maximum number of messages that the topic keeps; null for the limit of the node. By
    /// default, a node has none.
    pub retain_count: Option<u64>,
    /// How many seconds a message is kept; null for the limit of the node. By default, a node has
    /// none.
    pub retain_seconds: Option<u64>,
    /// All messages, oldest first, if the list has values and this topic is small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub messages: Option<Vec<Message>>,
}

/// The retention to set, at most the limits of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetentionBody {
    /// The maximum number of messages to keep.
    #[schema(minimum = 1)]
    pub retain_count: Option<u64>,
    /// How many seconds to keep a message.
    #[serde(default, deserialize_with = "duration::optional_seconds")]
    #[schema(value_type = Option<DurationSchema>)]
    pub retain_seconds: Option<u64>,
}
