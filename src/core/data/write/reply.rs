//! The replies to writes.

use std::{any::Any, fmt::Debug, sync::Arc};

use grapevine_api::{
    Counter, FieldNumber, Hinted, Message, Number, RecoveryOutcome, SetChange, Tally, TopicSettings,
};
use grapevine_crdt::raw::Dot;
use grapevine_model::{Collection, EditOutcome, EntityId, EntityVersion, FAMILY_SEPARATOR};
use serde::{Deserialize, Serialize};

use crate::{MapFields, ServiceError, Tag};

/// The approximate size limit for all values that one command returns.
const MAX_RETURNED_BYTES: usize = 16 * 1_024 * 1_024;

/// The replies to writes, in the same order.
pub type Replies = Vec<Result<Reply, ServiceError>>;

/// The reply to a [`FeatureCommand`](crate::FeatureCommand).
pub trait FeatureReply: Any + Debug + Send + Sync + erased_serde::Serialize {
    /// Returns the approximate size in bytes. A reply that is always small may count as 0.
    fn bytes(&self) -> usize;

    /// Returns true if the command has only made room, and must run again before later writes. It
    /// is then the last write of its commit.
    fn is_unfinished(&self) -> bool {
        false
    }

    /// Returns true if the result of [`FeatureCommand::share`](crate::FeatureCommand::share) has
    /// succeeded with this reply.
    fn confirms_shared_write(&self) -> bool {
        false
    }
}

/// The reply to a write.
#[derive(Clone, Debug, Serialize, Deserialize)]
// `EncodedReply` uses the derived code, and adds the variants that it skips.
#[serde(remote = "Self")]
pub enum Reply {
    /// The entity, or its binding to a lease, does not exist any more.
    Deleted,
    /// The write has nothing to show.
    Done,
    /// The request was made before with its idempotency key. Nothing was written.
    #[serde(skip)]
    Replayed(Box<Reply>),
    /// The value is stored.
    Stored {
        /// The tag of the value, for a later `If-Match`.
        tag: Tag,
        /// The time when it expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// The number under a key after the write.
    Number {
        /// The sum, including the increments that this node has from others.
        number: Number,
        /// The tag of the value.
        tag: Tag,
        /// The time when it expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// The fields of a map after the write.
    Map {
        /// The whole map, also the fields that the write has not changed. `None` if the client
        /// prefers a minimal reply.
        fields: Option<MapFields>,
        /// The time when the map expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
        /// True if the write created the map.
        is_new: bool,
    },
    /// The number in a field after the write.
    FieldNumber(FieldNumber),
    /// The change of a set.
    Set {
        /// The set after the write.
        change: SetChange,
        /// Its tag; `None` if it has no members.
        tag: Option<Tag>,
        /// True if the write created the set.
        is_new: bool,
    },
    /// The counter after the write.
    Counter(Counter),
    /// The external count after the write.
    Tally(Tally),
    /// The new message.
    Message(Message),
    /// The retention of a topic after the write.
    Topic {
        /// The limits of the topic on the age and the number of its messages.
        settings: TopicSettings,
        /// True if the write created the topic.
        is_new: bool,
    },
    /// A part of a topic is deleted. The deletion must go on before this key.
    PartlyDeleted(String),
    /// The outcome of a recovery for the entity.
    Recovered(RecoveryOutcome),
    /// The replies to the writes of a transaction.
    #[serde(skip)]
    Transaction(Vec<Reply>),
    /// No replica could be reached, so this node has stored the write as a hint.
    Hinted(Hinted),
    /// The result of an edit that was made offline.
    Merged {
        /// The outcome of the edit.
        outcome: EditOutcome,
        /// The new version of the entity, for the client's next edit.
        version: EntityVersion,
        /// The writes that have applied the edit, now or before.
        writes: Vec<Dot>,
    },
    /// The reply to a command of a feature.
    #[serde(skip)]
    Feature(Arc<dyn FeatureReply>),
}

impl<T: FeatureReply> From<T> for Reply {
    fn from(reply: T) -> Self {
        Self::Feature(Arc::new(reply))
    }
}

impl Reply {
    /// Returns the reply of a feature, if it has the type `T`.
    #[must_use]
    pub fn as_feature<T: FeatureReply>(&self) -> Option<&T> {
        let Self::Feature(reply) = self else {
            return None;
        };
        (&**reply as &dyn Any).downcast_ref()
    }

    /// Like [`Self::as_feature`], and takes the reply.
    #[must_use]
    pub fn into_feature<T: FeatureReply + Clone>(self) -> Option<T> {
        let Self::Feature(reply) = self else {
            return None;
        };
        let reply: Arc<dyn Any + Send + Sync> = reply;
        reply.downcast().ok().map(Arc::unwrap_or_clone)
    }

    /// Returns the reply without the mark of a replay.
    #[must_use]
    pub fn original(&self) -> &Self {
        match self {
            Self::Replayed(first) => first,
            reply => reply,
        }
    }

    /// Returns the replies to the writes of a transaction, or else this reply.
    #[must_use]
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Transaction(replies) => replies,
            _ => std::slice::from_ref(self),
        }
    }

    /// Returns the entity of the message that was posted.
    #[must_use]
    pub fn message_id(&self) -> Option<EntityId> {
        let Self::Message(Message { topic, id, .. }) = self.original() else {
            return None;
        };
        EntityId::new(Collection::Topics, format!("{topic}{FAMILY_SEPARATOR}{id}")).ok()
    }

    /// Returns the approximate size of the reply in bytes. Replies that are always small count
    /// as 0.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Message(message) => message.author.len() + message.body.len(),
            Self::Map { fields, .. } => fields.as_ref().map_or(0, MapFields::bytes),
            Self::Feature(reply) => reply.bytes(),
            Self::Transaction(replies) => replies.iter().map(Self::bytes).sum(),
            Self::Merged { outcome, .. } => outcome
                .later()
                .iter()
                .map(|later| later.value.to_string().len())
                .sum(),
            Self::Replayed(first) => first.bytes(),
            Self::Deleted
            | Self::Done
            | Self::Stored { .. }
            | Self::Number { .. }
            | Self::FieldNumber(_)
            | Self::Set { .. }
            | Self::Counter(_)
            | Self::Tally(_)
            | Self::Topic { .. }
            | Self::PartlyDeleted(_)
            | Self::Recovered(_)
            | Self::Hinted(_) => 0,
        }
    }
}

/// Refuses a command whose values have too many `bytes` together.
pub fn check_reply_size(bytes: usize) -> Result<(), ServiceError> {
    if bytes > MAX_RETURNED_BYTES {
        let detail = format!(
            "the values have more than {MAX_RETURNED_BYTES} bytes together; ask for fewer keys at a time"
        );
        return Err(ServiceError::too_large(None, detail));
    }
    Ok(())
}
