//! Key-values: bytes with a content type, or a number. Of concurrent writes, the latest stays.
//!
//! Commands run one at a time. Each reads the stored entity, checks the preconditions, and
//! returns the cells of its change. No other write can come between these steps.

use std::fmt::Debug;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_api::{EditBody, Number, WriteBody};
use grapevine_crdt::raw::{Entity, FieldCell, OrMapView};
use grapevine_model::{
    Collection, EntityId, IdempotencyKey, file,
    kv::{self, DEFAULT_CONTENT_TYPE, EncodedValue, KeyValue},
    kv_json, merged,
};
use grapevine_store::{Edit, Snapshot};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::has_or_map_data;
use crate::{
    ChangeFormat, CollectionType, Command, CommandWriter, Comparison, EntityOperation, Lifetime,
    Metadata, Preconditions, RawChange, Reader, RecoverCommand, Reply, ServiceError, Tag,
    metadata::{key_metadata, load_key_metadata},
    offline::parse::{INCREMENT, LIFETIME, not_mergeable},
    raw_change,
    recovery::no_backup_value,
    write::grammar::{amount, required, take_by, take_lifetime, unknown},
};

/// A change of a key-value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum KvCommand {
    /// Replaces the value. Its own `expires_ms` is ignored: the [`Lifetime`] sets it.
    Put(EncodedValue, Lifetime),
    /// Changes only the lifetime.
    Expire(Lifetime),
    /// Deletes the value.
    Delete,
    /// Adds to the number, which may be negative. A key without a value stands at 0.
    Add(i64, Lifetime),
}

impl KvCommand {
    /// Returns the name of the command in the audit log.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Put(..) => "kv put",
            Self::Expire(_) => "kv expire",
            Self::Delete => "kv delete",
            Self::Add(..) => "kv increment",
        }
    }

    /// Adds the write of this command to the current commit.
    pub(crate) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let check_preconditions = |entity: &Entity| {
            // An expired value counts as missing.
            preconditions.check_write(|| Ok(KeyValue::read(entity, now_ms).as_ref().map(value_tag)))
        };
        match self {
            Self::Put(mut value, lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                value.expires_ms =
                    lifetime.deadline_after(|| OrMapView::new(edit.entity).deadline(now_ms));
                // A new write of a repeated part would cross every link again.
                if file::is_part(id)
                    && preconditions.lease.is_none()
                    && let Some(stored) = KeyValue::read(edit.entity, now_ms)
                    && value.is_same_as(&stored)
                {
                    let tag = value_tag(&stored);
                    let expires_ms = stored.expires_ms;
                    return Ok((Vec::new(), Reply::Stored { tag, expires_ms }));
                }
                let reply = Reply::Stored {
                    tag: Tag::from_dot(edit.dot),
                    expires_ms: value.expires_ms,
                };
                let cells = kv::put(edit.entity, value, edit.dot, edit.time);
                Ok((cells, reply))
            }),
            Self::Delete => {
                delete_value(id, writer, check_preconditions)?;
                Ok(Reply::Deleted)
            }
            Self::Expire(lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                let (cells, tag, expires_ms) =
                    update(edit, Vec::new(), lifetime, preconditions, now_ms)?;
                Ok((cells, Reply::Stored { tag, expires_ms }))
            }),
            Self::Add(amount, lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                let (cells, sum) = kv::add(edit.entity, amount, now_ms, edit.dot, edit.time)?;
                let (cells, tag, expires_ms) =
                    update(edit, cells, lifetime, preconditions, now_ms)?;
                let number = Number {
                    key: id.key().to_owned(),
                    value: sum,
                };
                Ok((
                    cells,
                    Reply::Number {
                        number,
                        tag,
                        expires_ms,
                    },
                ))
            }),
        }
    }
}

/// Completes the `cells` of a write that does not replace the value. Returns them with the new tag
/// and the new deadline.
fn update(
    edit: &Edit<'_>,
    mut cells: Vec<FieldCell>,
    lifetime: Lifetime,
    preconditions: &Preconditions,
    now_ms: u64,
) -> Result<(Vec<FieldCell>, Tag, Option<u64>), ServiceError> {
    let new_entity = merged(edit.entity, &cells);
    let value = KeyValue::read(&new_entity, now_ms)
        .ok_or_else(|| ServiceError::NotFound("there is no value for this key".to_owned()))?;
    let expires_ms = lifetime.deadline_after(|| OrMapView::new(edit.entity).deadline(now_ms));
    if preconditions.lease.is_some() {
        // The holder of a lease is the only writer, so no other change must merge with this one.
        // The result is stored as an ordinary value.
        let encoded = kv::encode(value.content_type, &value.bytes, expires_ms)?;
        let cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
        return Ok((cells, Tag::from_dot(edit.dot), expires_ms));
    }
    lifetime.add_cells(&mut cells, edit, now_ms);
    Ok((cells, value_tag(&value), expires_ms))
}

/// Deletes a key-value if it passes `check`.
///
/// A key that this node does not have gets a tombstone too, because another node may have it. That
/// tombstone needs new space, so a write without a lease leaves it out while the disk is full,
/// or its prefix is exhausted.
pub fn delete_value(
    id: &EntityId,
    writer: &mut CommandWriter<'_, '_>,
    check: impl FnOnce(&Entity) -> Result<(), ServiceError>,
) -> Result<(), ServiceError> {
    let is_disk_full = !writer.batch.has_space();
    let is_exhausted = writer.is_prefix_exhausted(id);
    let has_lease = writer.fence.is_some();
    writer.write(id, |edit| {
        check(edit.entity)?;
        let lacks_space =
            (is_disk_full && edit.entity.is_empty()) || (is_exhausted && !edit.entity.is_visible());
        if lacks_space && !has_lease {
            return Ok((Vec::new(), ()));
        }
        Ok((kv::delete(edit.entity, edit.dot, edit.time), ()))
    })
}

/// Returns the `ETag` of a value: the dot of its write, and the sum of the later increments. It is
/// the same on every node.
#[must_use]
pub fn value_tag(value: &KeyValue<'_>) -> Tag {
    match value.counted {
        0 => Tag::from_dot(value.dot),
        counted => Tag::new(format!("{}{counted:+}", Tag::from_dot(value.dot).text())),
    }
}

/// The rules of the collection `kv`.
pub(super) struct KeyValues;

impl CollectionType for KeyValues {
    fn read_write(
        &self,
        body: &mut WriteBody,
        _: Option<IdempotencyKey>,
        now_ms: u64,
    ) -> Result<Option<(EntityId, Command)>, ServiceError> {
        let (id, command) = parse_write(body, now_ms)?;
        Ok(Some((id, command.into())))
    }

    fn read_edit(&self, _: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
        let (id, command) = parse_write(&mut body.write, 0)?;
        let value = match command {
            KvCommand::Put(value, _) => Some(value),
            KvCommand::Delete => None,
            KvCommand::Add(..) => return Err(not_mergeable(INCREMENT)),
            KvCommand::Expire(_) => return Err(not_mergeable(LIFETIME)),
        };
        Ok((id, kv::offline_operation(value)))
    }

    fn change(
        &self,
        id: &EntityId,
        entity: &Entity,
        format: &ChangeFormat<'_>,
    ) -> Option<RawChange> {
        let mut value = kv_json(entity, format.now_ms, format.max_value_bytes);
        if let Some(json) = &mut value {
            format.signer.sign_json(id, json);
        }
        Some(raw_change(id, value))
    }

    fn compare(
        &self,
        _: &EntityId,
        backup: &Entity,
        current: &Entity,
        now_ms: u64,
    ) -> Option<Comparison> {
        if !OrMapView::new(backup).has_data() {
            return None;
        }
        let read = |entity| {
            let value = KeyValue::read(entity, now_ms)?;
            Some((value.content_type, value.bytes, value.expires_ms))
        };
        Some(Comparison::new(read(backup), read(current)))
    }

    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let value =
            KeyValue::read(&command.backup, writer.context.now_ms).ok_or_else(no_backup_value)?;
        let encoded = kv::encode(value.content_type, &value.bytes, value.expires_ms)?;
        writer.write(id, |edit| {
            let old = (encoded, value.updated);
            let partition = (edit.vector, edit.frontier);
            let cells = kv::recover(edit.entity, old, partition, edit.dot, edit.time);
            Ok((cells, ()))
        })
    }

    fn metadata(
        &self,
        id: &EntityId,
        entity: &Entity,
        reader: &Reader,
        local: &Snapshot,
    ) -> Result<Option<Metadata>, ServiceError> {
        key_metadata(reader, local, id, entity)
    }

    fn load_metadata(
        &self,
        id: &EntityId,
        metadata: Metadata,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        load_key_metadata(id, metadata, writer)
    }

    fn has_data(&self, _: &EntityId, entity: &Entity) -> bool {
        has_or_map_data(entity)
    }

    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        writer.purge(id, |edit| kv::delete(edit.entity, edit.dot, edit.time))
    }
}

/// Reads a write of a batch, or an offline edit. Lifetimes begin at `now_ms`.
fn parse_write(body: &mut WriteBody, now_ms: u64) -> Result<(EntityId, KvCommand), ServiceError> {
    let command = match &*body.op.clone() {
        "put" => {
            let bytes = match (body.text.take(), body.base64.take()) {
                (Some(text), None) => text.into_bytes(),
                (None, Some(text)) => STANDARD.decode(text).map_err(|_| {
                    let detail = "base64 is not valid base64 (RFC 4648, section 4)";
                    ServiceError::invalid("base64", detail)
                })?,
                _ => {
                    let detail = "a write to kv must have either text or base64";
                    return Err(ServiceError::invalid("text", detail));
                }
            };
            let content_type = body.content_type.take();
            let content_type = content_type.as_deref().unwrap_or(DEFAULT_CONTENT_TYPE);
            let value = kv::encode(content_type, &bytes, None)?;
            KvCommand::Put(value, take_lifetime(now_ms, body)?.or_remove())
        }
        "patch" => KvCommand::Expire(take_lifetime(now_ms, body)?),
        "increment" => KvCommand::Add(amount(take_by(body))?, take_lifetime(now_ms, body)?),
        "delete" => KvCommand::Delete,
        op => return Err(unknown("kv", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Kv, key)?, command))
}
