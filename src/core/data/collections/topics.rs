//! Topics: each has its settings, its messages, and the records of their idempotency keys.

pub(crate) mod commands;
pub(crate) mod cutoffs;
pub(crate) mod reads;
pub(crate) mod rows;

use grapevine_api::EditBody;
use grapevine_crdt::raw::{Cell, Entity, FieldCell, LwwMapView, Rank};
use grapevine_model::{EntityId, MessageDraft, PostRecord, Retention, TopicEntity, read_topic_key};
use grapevine_store::Snapshot;
use serde_json::json;
use uuid::Uuid;

use crate::{
    ChangeFormat, CollectionType, CommandWriter, Comparison, EntityOperation, Metadata, RawChange,
    Reader, RecoverCommand, ServiceError, invalid_metadata, message_draft, message_id,
    offline::parse::not_mergeable, raw_change, to_api, write::grammar::unknown,
};

/// The rules of the collection `topics`.
pub(super) struct Topics;

impl CollectionType for Topics {
    fn read_edit(&self, _: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
        Err(match &*body.write.op {
            "post" => not_mergeable("post a message; use /v1/batch with an Idempotency-Key"),
            op => unknown("topics", op),
        })
    }

    fn change(&self, id: &EntityId, entity: &Entity, _: &ChangeFormat<'_>) -> Option<RawChange> {
        let value = match read_topic_key(id.key())? {
            (topic, TopicEntity::Message(id)) => {
                MessageDraft::read(entity).map(|draft| json!(to_api::message(draft, &topic, id)))
            }
            (topic, TopicEntity::Settings) => entity
                .is_visible()
                .then(|| json!(to_api::topic_settings(Retention::read(entity), &topic))),
            (_, TopicEntity::Request) => return None,
        };
        Some(raw_change(id, value))
    }

    fn compare(
        &self,
        id: &EntityId,
        backup: &Entity,
        current: &Entity,
        _: u64,
    ) -> Option<Comparison> {
        let is_equal = match read_topic_key(id.key())?.1 {
            TopicEntity::Settings => Retention::read(backup) == Retention::read(current),
            TopicEntity::Message(_) | TopicEntity::Request => true,
        };
        Comparison::without_deadlines(backup, current, is_equal)
    }

    /// Messages, settings and records are one register each.
    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        writer.write(id, |edit| {
            let values = command
                .backup
                .cells()
                .filter(|(_, cell)| cell.bytes().is_some());
            let cells = values.map(|(field, cell)| FieldCell {
                field: field.clone(),
                cell: Cell {
                    rank: Rank::at(edit.time),
                    dot: edit.dot,
                    ..cell.clone()
                },
            });
            Ok((cells.collect::<Vec<_>>(), ()))
        })
    }

    fn metadata(
        &self,
        _: &EntityId,
        entity: &Entity,
        _: &Reader,
        _: &Snapshot,
    ) -> Result<Option<Metadata>, ServiceError> {
        Ok(post_metadata(entity))
    }

    fn load_metadata(
        &self,
        id: &EntityId,
        metadata: Metadata,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        match metadata {
            Metadata::Message(message) => {
                let draft = message_draft(&message_id(id)?.0, message)?;
                if !writer.entity(id)?.is_empty() {
                    return Ok(());
                }
                writer.write(id, |edit| Ok((vec![draft.post(edit.dot, edit.time)], ())))
            }
            Metadata::Post {
                request,
                is_transient,
            } => load_post(id, request, is_transient, writer),
            _ => Err(invalid_metadata()),
        }
    }

    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        writer.purge(id, |edit| match read_topic_key(id.key()) {
            Some((_, TopicEntity::Settings)) => Retention::remove(edit.entity, edit.dot, edit.time),
            _ => LwwMapView::new(edit.entity).erase(edit.dot, edit.time),
        })
    }
}

fn post_metadata(entity: &Entity) -> Option<Metadata> {
    let request = MessageDraft::read(entity)?.request;
    let is_transient = MessageDraft::transient_since_ms(entity).is_some();
    (request.is_some() || is_transient).then_some(Metadata::Post {
        request,
        is_transient,
    })
}

fn load_post(
    id: &EntityId,
    request: Option<[u8; 16]>,
    is_transient: bool,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let entity = writer.entity(id)?;
    // The dump lacks a message that was posted while it ran.
    let Some(mut draft) = MessageDraft::read(&entity) else {
        return Ok(());
    };
    if is_transient && MessageDraft::transient_since_ms(&entity).is_none() {
        writer.write(id, |edit| {
            Ok((vec![MessageDraft::mark_transient(edit.dot, edit.time)], ()))
        })?;
    }
    let (topic, message) = message_id(id)?;
    if let Some(record_id) = request.map(|request| topic.request_id(&request))
        && writer.entity(&record_id)?.is_empty()
    {
        let record = PostRecord {
            id: message,
            digest: draft.digest(),
        };
        writer.write(&record_id, |edit| {
            Ok((vec![record.put(edit.dot, edit.time)], ()))
        })?;
        draft.request = request;
        writer.write(id, |edit| Ok((vec![draft.post(edit.dot, edit.time)], ())))?;
    }
    Ok(())
}
