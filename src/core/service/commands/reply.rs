//! The replies to writes.

use grapevine_api::{
    Counter, FieldNumber, Hinted, Message, Number, RecoveryOutcome, SetChange, Tally, TopicSettings,
};
use grapevine_contacts::{Change, Contact, Photo};
use grapevine_model::{Collection, EditOutcome, EntityId, EntityVersion, GROUP_SEPARATOR};
use serde::{Deserialize, Serialize};

use super::{KeyReply, KeysCommand};
use crate::Tag;

/// The reply to a write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// The entity does not exist any more.
    Deleted,
    /// The value is stored.
    Stored {
        /// Its tag.
        tag: Tag,
        /// The time when it expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// The number under a key after the write.
    Number {
        /// The number.
        number: Number,
        /// The tag of the value.
        tag: Tag,
        /// The time when it expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// The fields of a map after the write.
    Map {
        /// The fields.
        fields: serde_json::Map<String, serde_json::Value>,
        /// The time when the map expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
        /// True if the write created the map.
        is_new: bool,
    },
    /// The value of a field after the write.
    Field {
        /// The value.
        json: serde_json::Value,
        /// True if the write created the field.
        is_new: bool,
    },
    /// The number in a field after the write.
    FieldNumber(FieldNumber),
    /// The change of a set.
    Set(SetChange),
    /// The counter after the write.
    Counter(Counter),
    /// The external count after the write.
    Tally(Tally),
    /// The new message.
    Message(Message),
    /// The retention of a topic after the write.
    Topic(TopicSettings),
    /// The contact after the write.
    Contact {
        /// The contact.
        contact: Box<Contact>,
        /// True if the write created it.
        is_new: bool,
    },
    /// A card was written.
    Card {
        /// True if the write created the contact.
        is_new: bool,
    },
    /// The effect of an imported card on its contact.
    Imported(Change),
    /// The entries that a write restored from the trash.
    Restored {
        /// The number of contacts.
        contacts: u64,
        /// The number of groups.
        groups: u64,
    },
    /// The outcome of a recovery for the entity.
    Recovered(RecoveryOutcome),
    /// The photo of a contact after the write.
    Photo {
        /// The photo.
        photo: Photo,
        /// Its tag.
        tag: Tag,
        /// True if the contact had none before.
        is_new: bool,
    },
    /// The results of a [`KeysCommand`](super::KeysCommand), one for each operation.
    Keys(Vec<KeyReply>),
    /// A command on keys has removed a part of a large set, and has done nothing else. It must run
    /// again in this form, before later writes.
    Unfinished(KeysCommand),
    /// The replies to the writes of a transaction.
    Transaction(Vec<Reply>),
    /// No replica could be reached, so this node has stored the write as a hint.
    Hinted(Hinted),
    /// The result of an edit that was made offline.
    Merged {
        /// The outcome of the edit.
        outcome: EditOutcome,
        /// The new version of the entity, for the client's next edit.
        version: EntityVersion,
    },
}

impl Reply {
    /// Returns the entity of the message that was posted.
    pub(super) fn message_id(&self) -> Option<EntityId> {
        let Self::Message(Message { topic, id, .. }) = self else {
            return None;
        };
        EntityId::new(Collection::Topics, format!("{topic}{GROUP_SEPARATOR}{id}")).ok()
    }

    /// Returns the approximate size of the reply in bytes. Replies that are always small count
    /// as 0.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Message(message) => message.author.len() + message.body.len(),
            Self::Contact { contact, .. } => {
                serde_json::to_vec(contact).map_or(0, |json| json.len())
            }
            Self::Map { fields, .. } => serde_json::to_vec(fields).map_or(0, |json| json.len()),
            Self::Field { json, .. } => json.to_string().len(),
            Self::Keys(replies) => replies.iter().map(KeyReply::bytes).sum(),
            Self::Transaction(replies) => replies.iter().map(Self::bytes).sum(),
            Self::Merged { outcome, .. } => outcome
                .later()
                .iter()
                .map(|later| later.value.to_string().len())
                .sum(),
            Self::Deleted
            | Self::Stored { .. }
            | Self::Number { .. }
            | Self::FieldNumber(_)
            | Self::Set(_)
            | Self::Counter(_)
            | Self::Tally(_)
            | Self::Topic(_)
            | Self::Card { .. }
            | Self::Imported(_)
            | Self::Restored { .. }
            | Self::Recovered(_)
            | Self::Hinted(_)
            | Self::Unfinished(_)
            | Self::Photo { .. } => 0,
        }
    }
}
