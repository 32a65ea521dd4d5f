//! Maps: JSON objects whose fields merge one by one.

pub(crate) mod commands;
pub(crate) mod fields;
pub(crate) mod query;
pub(crate) mod reads;

use grapevine_api::{EditBody, WriteBody};
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, IdempotencyKey,
    map::{self, Map, MapConflicts, Patch},
};
use grapevine_store::Snapshot;
use serde_json::Map as Object;
use uuid::Uuid;

use super::{
    has_or_map_data,
    maps::{commands::read_fields, reads::map_entry},
    purge_or_map,
};
use crate::{
    ChangeFormat, CollectionType, Command, CommandWriter, Comparison, EntityOperation, Lifetime,
    MAX_TTL_S, MapCommand, Metadata, Preconditions, RawChange, Reader, RecordJudge, RecoverCommand,
    ReturnPreference, ServiceError,
    metadata::{key_metadata, load_key_metadata},
    offline::parse::{INCREMENT, not_mergeable},
    raw_change,
    write::{
        grammar::{amount, read_object, required, take_by, take_lifetime, unknown},
        writer::map_edit,
    },
};

/// The rules of the collection `maps`.
pub(super) struct Maps;

impl CollectionType for Maps {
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
        let operation = match command {
            MapCommand::Put { fields, .. } => map::offline_put(read_fields(fields, true)?),
            MapCommand::Patch { patch, .. } => {
                map::offline_patch(Patch::from_json(patch)?, body.options.creates.take())
            }
            MapCommand::Delete => map::offline_deletion(),
            MapCommand::Add(..) | MapCommand::Settle(..) => return Err(not_mergeable(INCREMENT)),
        };
        Ok((id, operation))
    }

    fn change(
        &self,
        id: &EntityId,
        entity: &Entity,
        format: &ChangeFormat<'_>,
    ) -> Option<RawChange> {
        let map = Map::read(entity, format.now_ms);
        let entry = map.map(|map| map_entry(format.signer, id, entity, &map, map.to_response()));
        let conflicts = match &entry {
            Some(entry) => entry.conflicts,
            None => MapConflicts::new(entity, format.now_ms).count() as u64,
        };
        Some(RawChange {
            conflicts: (conflicts > 0).then_some(conflicts),
            ..raw_change(id, entry)
        })
    }

    fn compare(
        &self,
        _: &EntityId,
        backup: &Entity,
        current: &Entity,
        now_ms: u64,
    ) -> Option<Comparison> {
        // No deadline has passed at the time 0.
        Map::read(backup, 0)?;
        let Some(backup) = Map::read(backup, now_ms) else {
            return Some(Comparison::Expired);
        };
        let Some(current) = Map::read(current, now_ms) else {
            return Some(Comparison::Missing);
        };
        Some(
            if backup.fields().any(|(name, _)| current.get(name).is_none()) {
                Comparison::Incomplete
            } else if backup.expires_ms == current.expires_ms
                && backup.fields().eq(current.fields())
            {
                Comparison::Equal
            } else {
                Comparison::Different
            },
        )
    }

    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let now_ms = writer.context.now_ms;
        writer.write(id, |edit| {
            let write = map_edit(edit, now_ms);
            Ok((write.recover(&command.backup, command.overwrite), ()))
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
        let returns = ReturnPreference::Minimal;
        let command = match metadata {
            Metadata::Map { fields, ttl_s } => {
                let deadline = |ttl_s: u64| writer.context.now_ms + ttl_s.min(MAX_TTL_S) * 1_000;
                let lifetime = Lifetime::Set(ttl_s.map(deadline));
                MapCommand::Put {
                    fields,
                    lifetime,
                    returns,
                }
            }
            Metadata::Fields(patch) => {
                let lifetime = Lifetime::Keep;
                MapCommand::Patch {
                    patch,
                    lifetime,
                    returns,
                }
            }
            other => return load_key_metadata(id, other, writer),
        };
        let no_schema = RecordJudge::default();
        command
            .run(id, &Preconditions::default(), &no_schema, writer)
            .map(drop)
    }

    fn has_data(&self, _: &EntityId, entity: &Entity) -> bool {
        has_or_map_data(entity)
    }

    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        purge_or_map(id, writer)
    }
}

/// Reads a write of a batch, or an offline edit. Lifetimes begin at `now_ms`.
fn parse_write(body: &mut WriteBody, now_ms: u64) -> Result<(EntityId, MapCommand), ServiceError> {
    let command = match &*body.op.clone() {
        "put" => MapCommand::Put {
            fields: read_object(required("fields", body.fields.take())?)?,
            lifetime: take_lifetime(now_ms, body)?.or_remove(),
            returns: ReturnPreference::default(),
        },
        "patch" => MapCommand::Patch {
            patch: body
                .patch
                .take()
                .map_or_else(|| Ok(Object::new()), read_object)?,
            lifetime: take_lifetime(now_ms, body)?,
            returns: ReturnPreference::default(),
        },
        "increment" => {
            let field = required("field", body.field.take())?;
            MapCommand::Add(field, amount(take_by(body))?, take_lifetime(now_ms, body)?)
        }
        "delete" => MapCommand::Delete,
        op => return Err(unknown("maps", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Maps, key)?, command))
}
