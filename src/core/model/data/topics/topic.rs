//! Topics: their names, their settings, and the keys of everything that belongs to a topic.
//!
//! All entities of a topic are in one partition, with its name as the prefix of their keys:
//! `topic/!` holds the settings, `topic/<id>` a message, and `topic/~<hash>` says which message was
//! posted under an idempotency key. Message ids begin with the hexadecimal digits of their time, so
//! the keys have the order of the messages. `!` sorts before them and `~` after them.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    Collection, EntityId, FAMILY_SEPARATOR, MessageId, PartitionId, data::register::Register,
};

/// The maximum length of the name of a topic, in bytes.
pub(crate) const MAX_TOPIC_BYTES: usize = 128;

const SETTINGS: Register = Register::new("retention");
const SETTINGS_KEY: &str = "!";
const REQUEST_MARK: &str = "~";

/// The reason why a text is refused as the name of a topic. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name of a topic must have 1 to {MAX_TOPIC_BYTES} bytes, without `/` and control characters"
)]
pub struct InvalidTopic;

/// The name of a topic: 1 to `MAX_TOPIC_BYTES` bytes without `/` and control characters.
///
/// ```
/// use grapevine_model::Topic;
///
/// let topic = Topic::new("news")?;
/// assert_eq!(topic.settings_id().partition(), topic.request_id(&[0; 16]).partition());
/// assert!(Topic::new("a/b").is_err());
/// # Ok::<(), grapevine_model::InvalidTopic>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Topic(String);

impl Topic {
    /// Checks the name of a topic.
    pub fn new(name: impl Into<String>) -> Result<Self, InvalidTopic> {
        let name = name.into();
        let good = (1..=MAX_TOPIC_BYTES).contains(&name.len())
            && !name
                .chars()
                .any(|c| c == FAMILY_SEPARATOR || c.is_control());
        good.then_some(Self(name)).ok_or(InvalidTopic)
    }

    /// Returns the name: 1 to 128 bytes, without a slash or a control character.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the prefix of the keys of everything that belongs to the topic.
    #[must_use]
    pub fn prefix(&self) -> String {
        format!("{}{FAMILY_SEPARATOR}", self.0)
    }

    /// Returns the entity of a message.
    #[must_use]
    pub fn message_id(&self, message: &MessageId) -> EntityId {
        self.entity(&message.to_string())
    }

    /// Returns the entity of the settings.
    #[must_use]
    pub fn settings_id(&self) -> EntityId {
        self.entity(SETTINGS_KEY)
    }

    /// Returns the partition that has all entities of the topic.
    #[must_use]
    pub fn partition(&self) -> PartitionId {
        self.settings_id().partition()
    }

    /// Returns the entity that says which message the request with this digest posted.
    #[must_use]
    pub fn request_id(&self, request: &[u8; 16]) -> EntityId {
        let digest = u128::from_be_bytes(*request);
        self.entity(&format!("{REQUEST_MARK}{digest:032x}"))
    }

    fn entity(&self, rest: &str) -> EntityId {
        EntityId::new(Collection::Topics, format!("{}{rest}", self.prefix()))
            .expect("the name of a topic is much shorter than a key can be")
    }
}

/// The kind of an entity of [`Collection::Topics`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicEntity {
    /// The settings of the topic.
    Settings,
    /// One message of the topic, with the id that its key contains.
    Message(MessageId),
    /// The record of the message that was posted under an idempotency key.
    Request,
}

/// Reads a key of [`Collection::Topics`]: the topic, and the kind of the entity. Returns `None` for
/// a key that no node writes.
#[must_use]
pub fn read_topic_key(key: &str) -> Option<(Topic, TopicEntity)> {
    let (topic, rest) = key.split_once(FAMILY_SEPARATOR)?;
    let topic = Topic::new(topic).ok()?;
    let entity = match rest {
        SETTINGS_KEY => TopicEntity::Settings,
        _ if rest.starts_with(REQUEST_MARK) => TopicEntity::Request,
        _ => TopicEntity::Message(MessageId::parse(rest)?),
    };
    Some((topic, entity))
}

/// How many messages of a topic are kept, and for how long. Messages beyond either limit are
/// removed some seconds later, the oldest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The maximum number of messages; `None` for the limit of the node.
    pub count: Option<u64>,
    /// The maximum age of a message, in seconds; `None` for the limit of the node.
    pub seconds: Option<u64>,
}

impl Retention {
    /// Reads the settings. Returns the default if there are none.
    #[must_use]
    pub fn read(entity: &Entity) -> Self {
        SETTINGS.read(entity).unwrap_or_default()
    }

    /// Returns the cell of the write `dot` at `time` that stores the settings.
    #[must_use]
    pub fn put(self, dot: Dot, time: Timestamp) -> FieldCell {
        SETTINGS.put(&self, dot, time)
    }

    /// Returns the cells of the write `dot` at `time` that deletes the settings, if there are any.
    #[must_use]
    pub fn remove(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        SETTINGS.remove(entity, dot, time)
    }

    /// Returns the settings, lowered to at most `max`.
    #[must_use]
    pub fn within(self, max: Self) -> Self {
        let less = |own: Option<u64>, max: Option<u64>| own.into_iter().chain(max).min();
        Self {
            count: less(self.count, max.count),
            seconds: less(self.seconds, max.seconds),
        }
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};

    use super::*;

    #[test]
    fn the_format_of_the_keys_does_not_change() {
        let topic = Topic::new("news").expect("the name is valid");
        let id = MessageId::new(Timestamp::from_u64(0x0123_4567_89ab_cdef), 0);
        let key = "news/01234567-89ab-7cde-bc00-000000000000";
        assert_eq!(topic.message_id(&id).key(), key);
        assert_eq!(
            read_topic_key(key),
            Some((topic.clone(), TopicEntity::Message(id)))
        );
        assert_eq!(topic.settings_id().key(), "news/!");
        assert_eq!(
            topic.request_id(&[1; 16]).key(),
            "news/~01010101010101010101010101010101"
        );
        for foreign in ["news", "news/", "news/x", "/!", "a/b/!"] {
            assert_eq!(read_topic_key(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn a_topic_is_in_one_partition() {
        let topic = Topic::new("news").expect("the name is valid");
        let partition = topic.settings_id().partition();
        for number in 0..50 {
            let id = MessageId::new(Timestamp::from_u64(number << 20), number);
            assert_eq!(topic.message_id(&id).partition(), partition);
        }
    }

    #[test]
    fn settings_are_read_back_and_bounded() {
        let set = Retention {
            count: Some(10),
            seconds: None,
        };
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let mut entity = Entity::default();
        let cell = set.put(dot, Timestamp::from_u64(9));
        assert_eq!(cell.cell.bytes(), Some(&[1, 1, 10, 0][..]));
        entity.merge_cell(cell);
        assert_eq!(Retention::read(&entity), set);
        let max = Retention {
            count: Some(7),
            seconds: Some(60),
        };
        assert_eq!(set.within(max), max);
    }
}
