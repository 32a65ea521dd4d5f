//! Changes of topics and their messages.
//!
//! The id of a message is the hybrid logical time at which it was posted, later than every time
//! that this node knows. With an idempotency key, the node first stores the id in a record for the
//! key, where a retry finds it. Two nodes that do not know of each other's record may each post a
//! message; then the record decides which one is listed.

use std::fmt::Debug;

use grapevine_api::{Message, MessageBody};
use grapevine_crdt::raw::LwwMapView;
use grapevine_model::{
    Channel, EntityId, MessageDraft, MessageId, PostRecord, Retention, Topic, TopicEntity,
    read_topic_key,
};
use grapevine_store::break_if;
use serde::{Deserialize, Serialize};

use super::rows::{MAX_SKIPPED_MESSAGES, list_newest_first, topic_exists};
use crate::{CommandWriter, IDEMPOTENCY_KEY, Preconditions, Reply, ServiceError, Tag, to_api};

/// Maximum number of messages that the deletion of a topic visits in one commit.
const MAX_DELETIONS_PER_COMMIT: usize = 1_000;

/// A change of a topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum TopicCommand {
    /// Posts a message: see `Posts::post_message`.
    Post {
        /// The message as the client has sent it, still without an id.
        draft: MessageDraft,
        /// The digest of the idempotency key, if the request has one. The message is then posted
        /// once.
        request: Option<[u8; 16]>,
        /// True if it is kept only for a short time, unless the topic has a retention of its own.
        is_transient: bool,
    },
    /// Deletes a message.
    Delete,
    /// Sets how many messages the topic keeps, and for how long.
    SetRetention {
        /// The new limits: see `Posts::check_retention`.
        retention: Retention,
        /// True if the stored number of messages stays.
        keeps_count: bool,
        /// True if the stored age stays.
        keeps_seconds: bool,
    },
    /// One step of `LargeDeletions::delete_topic`.
    DeleteTopic {
        /// The key in the reply to the previous step.
        before: Option<String>,
    },
}

impl TopicCommand {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Post { .. } => "topics post",
            Self::Delete => "topics delete",
            Self::SetRetention { .. } => "topics put",
            Self::DeleteTopic { .. } => "topics delete topic",
        }
    }

    pub(crate) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        match self {
            Self::Post {
                draft,
                request,
                is_transient,
            } => post(id, draft, request, is_transient, writer).map(Reply::Message),
            Self::Delete => delete(id, preconditions, writer),
            Self::SetRetention {
                mut retention,
                keeps_count,
                keeps_seconds,
            } => {
                let (topic, _) = read_topic_key(id.key()).ok_or_else(no_message)?;
                let tag = topic_tag(&topic, writer)?;
                let is_new = tag.is_none();
                preconditions.check_write(|| Ok(tag))?;
                writer.write(id, |edit| {
                    let stored = Retention::read(edit.entity);
                    if keeps_count {
                        retention.count = stored.count;
                    }
                    if keeps_seconds {
                        retention.seconds = stored.seconds;
                    }
                    let settings = to_api::topic_settings(retention, &topic);
                    let cell = retention.put(edit.dot, edit.time);
                    Ok((vec![cell], Reply::Topic { settings, is_new }))
                })
            }
            Self::DeleteTopic { before } => {
                let (topic, _) = read_topic_key(id.key()).ok_or_else(no_message)?;
                preconditions.check_write(|| topic_tag(&topic, writer))?;
                delete_topic(&topic, before.as_deref(), writer)
            }
        }
    }
}

/// Returns the tag of the settings of a topic, or `None` if the topic does not exist.
fn topic_tag(
    topic: &Topic,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Option<Tag>, ServiceError> {
    let mut budget = MAX_SKIPPED_MESSAGES;
    if !topic_exists(writer.batch.rows(), topic, &mut budget)? {
        return Ok(None);
    }
    let retention = Retention::read(&writer.entity(&topic.settings_id())?);
    Tag::from_json(&to_api::topic_settings(retention, topic)).map(Some)
}

/// Deletes the messages below the key `before`, as many as fit in one commit, and at last the
/// settings. It begins with the newest, so it comes to an end while clients go on posting.
fn delete_topic(
    topic: &Topic,
    before: Option<&str>,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let settings_id = topic.settings_id();
    let mut messages = Vec::new();
    list_newest_first(writer.batch.rows(), topic, before, &mut |id, _| {
        if id != settings_id {
            messages.push(id);
        }
        break_if(messages.len() == MAX_DELETIONS_PER_COMMIT)
    })?;
    for (count, id) in (1..).zip(messages) {
        delete(&id, &Preconditions::default(), writer)?;
        if count == MAX_DELETIONS_PER_COMMIT || writer.batch.check_space().is_err() {
            return Ok(Reply::PartlyDeleted(id.key().to_owned()));
        }
    }
    writer.write(&settings_id, |edit| {
        let cells = Retention::remove(edit.entity, edit.dot, edit.time);
        Ok((cells, Reply::Deleted))
    })
}

/// Posts a message. If it has an idempotency key, writes the key's record first.
fn post(
    id: &EntityId,
    mut draft: MessageDraft,
    request: Option<[u8; 16]>,
    is_transient: bool,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Message, ServiceError> {
    let (topic, mut id) = message_id(id)?;
    if let Some(request) = request {
        let ours = PostRecord {
            id,
            digest: draft.digest(),
        };
        id = writer.write(&topic.request_id(&request), |edit| {
            match PostRecord::read(edit.entity) {
                Some(stored) if stored.digest == ours.digest => Ok((Vec::new(), stored.id)),
                Some(_) => Err(refused("this idempotency key was used for another message")),
                None if edit.entity.is_empty() => {
                    Ok((vec![ours.put(edit.dot, edit.time)], ours.id))
                }
                None => Err(deleted()),
            }
        })?;
        writer.is_replay = id != ours.id;
        draft.request = Some(request);
    }
    let is_transient = is_transient
        && Retention::read(&writer.entity(&topic.settings_id())?) == Retention::default();
    writer.write(&topic.message_id(&id), |edit| {
        if edit.entity.is_empty() {
            let mut cells = vec![draft.post(edit.dot, edit.time)];
            cells.extend(is_transient.then(|| MessageDraft::mark_transient(edit.dot, edit.time)));
            Ok((cells, ()))
        } else if MessageDraft::read(edit.entity).as_ref() == Some(&draft) {
            Ok((Vec::new(), ()))
        } else {
            Err(deleted())
        }
    })?;
    Ok(to_api::message(draft, &topic, id))
}

/// Deletes a message, and the record of its idempotency key.
fn delete(
    id: &EntityId,
    preconditions: &Preconditions,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let (topic, message) = message_id(id)?;
    let request = writer.write(id, |edit| {
        let draft = MessageDraft::read(edit.entity);
        let current = draft
            .clone()
            .map(|draft| to_api::message(draft, &topic, message));
        preconditions.check_write(|| Ok(current.as_ref().map(message_tag)))?;
        let Some(draft) = draft else {
            return Ok((Vec::new(), None));
        };
        Ok((
            LwwMapView::new(edit.entity).erase(edit.dot, edit.time),
            draft.request,
        ))
    })?;
    if let Some(request) = request {
        writer.write(&topic.request_id(&request), |edit| {
            let is_there = edit.entity.is_visible();
            let cells = is_there.then(|| LwwMapView::new(edit.entity).erase(edit.dot, edit.time));
            Ok((cells.unwrap_or_default(), ()))
        })?;
    }
    Ok(Reply::Deleted)
}

/// Returns the tag of a message. It never changes.
#[must_use]
pub fn message_tag(message: &Message) -> Tag {
    Tag::new(message.id.clone())
}

/// Reads the topic and the message from a key. Fails with "not found" for the other keys of a
/// topic.
pub fn message_id(id: &EntityId) -> Result<(Topic, MessageId), ServiceError> {
    match read_topic_key(id.key()) {
        Some((topic, TopicEntity::Message(message))) => Ok((topic, message)),
        Some((_, TopicEntity::Settings | TopicEntity::Request)) | None => Err(no_message()),
    }
}

pub(crate) fn no_message() -> ServiceError {
    ServiceError::NotFound("there is no message with this id in this topic".to_owned())
}

fn refused(detail: &str) -> ServiceError {
    ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail)
}

fn deleted() -> ServiceError {
    refused("the message that was posted with this idempotency key was deleted")
}

/// Checks a new message. With an encoding or a channel, it is stored like a published one.
pub fn message_draft(topic: &Topic, message: MessageBody) -> Result<MessageDraft, ServiceError> {
    let payload = match (message.encoding.as_deref(), &message.channel) {
        (None, None) => return Ok(MessageDraft::new(message.author, message.body)?),
        (encoding @ (None | Some("base64")), _) => {
            MessageDraft::payload(message.body, encoding.is_some())
        }
        _ => return Err(ServiceError::invalid("encoding", "encoding must be base64")),
    };
    let payload = payload.ok_or_else(|| ServiceError::invalid("body", "body must be base64"))?;
    let name = Channel::name_in(topic.name(), message.channel.as_deref());
    let channel = Channel::new(&name)?;
    if channel.topic() != *topic {
        let detail = format!("channel belongs to the topic {}", channel.topic().name());
        return Err(ServiceError::invalid("channel", detail));
    }
    Ok(MessageDraft::published(message.author, channel, &payload)?)
}
