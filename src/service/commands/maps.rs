//! Changes of maps.

use std::collections::BTreeMap;

use grapevine_crdt::{Entity, FieldCell, LwwMap};
use serde_json::{Map as Object, Value};

use super::{Reply, Writer};
use crate::{
    api::FieldNumber,
    model::{
        EntityId,
        map::{self, FieldValue, Map, MapEdit, patched},
        merged,
    },
    service::{Preconditions, ServiceError, Tag, maps::no_field, maps::no_map},
    store::Edit,
};

/// A change of a map.
#[derive(Debug)]
pub enum MapCommand {
    /// Replaces all fields, and sets when the map expires.
    Put {
        /// The fields.
        fields: Object<String, Value>,
        /// When the map expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// Changes some fields, as a JSON merge patch (RFC 7396) says. Creates the map if it is missing.
    Patch(Object<String, Value>),
    /// Sets one field.
    PutField(String, Value),
    /// Deletes one field.
    DeleteField(String),
    /// Adds to the number in a field. A missing field stands at 0.
    Add(String, i64),
    /// Deletes the map.
    Delete,
}

impl MapCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "maps put",
            Self::Patch(_) => "maps patch",
            Self::PutField(..) => "maps put field",
            Self::DeleteField(_) => "maps delete field",
            Self::Add(..) => "maps increment",
            Self::Delete => "maps delete",
        }
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_, '_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        writer.write(id, |edit| {
            let write = write_of(edit, now_ms);
            let held = write.map();
            let of_map = || held.map(|map| Tag::of(&map.to_json())).transpose();
            let of_field = |name: &str| {
                let value = held.and_then(|map| map.get(name));
                value.map(|value| Tag::of(&value.to_json())).transpose()
            };
            let is_new = held.is_none();
            let written = |cells| Ok(reply(edit.entity, cells, now_ms, is_new));
            match self {
                Self::Put { fields, expires_ms } => {
                    preconditions.check_write(of_map)?;
                    let fields = values(fields)?;
                    if fields.is_empty() {
                        let detail = "a map has at least one field; to remove it, delete it";
                        return Err(ServiceError::invalid("body", detail));
                    }
                    written(write.put(&fields, expires_ms))
                }
                Self::Patch(patch) => {
                    preconditions.check_write(of_map)?;
                    let mut changes = BTreeMap::new();
                    for (name, change) in patch {
                        map::check_field(&name)?;
                        let before = held.and_then(|map| map.get(&name));
                        let after = match patched(before.map(|value| value.to_json()), change) {
                            Value::Null => None,
                            value => Some(FieldValue::of_json(value)?),
                        };
                        changes.insert(name, after);
                    }
                    written(write.change(&changes))
                }
                Self::PutField(name, value) => {
                    preconditions.check_write(|| of_field(&name))?;
                    map::check_field(&name)?;
                    let is_new = held.and_then(|map| map.get(&name)).is_none();
                    let value = FieldValue::of_json(value)?;
                    let json = value.to_json();
                    let cells = write.change(&[(name, Some(value))].into());
                    Ok((cells, Reply::Field { json, is_new }))
                }
                Self::DeleteField(name) => {
                    preconditions.check_write(|| of_field(&name))?;
                    if held.and_then(|map| map.get(&name)).is_none() {
                        return Err(no_field());
                    }
                    Ok((write.change(&[(name, None)].into()), Reply::Deleted))
                }
                Self::Add(name, by) => {
                    preconditions.check_write(|| of_field(&name))?;
                    map::check_field(&name)?;
                    let (cells, value) = write.add(&name, by)?;
                    let number = FieldNumber {
                        key: id.key().to_owned(),
                        field: name,
                        value,
                    };
                    Ok((cells, Reply::FieldNumber(number)))
                }
                Self::Delete => {
                    preconditions.check_write(of_map)?;
                    if is_new && preconditions.lease.as_ref() > edit.entity.fence() {
                        // An earlier holder of the lease may have written a map that has not arrived here yet.
                        return Ok((LwwMap::new(edit.entity).remove(edit.dot), Reply::Deleted));
                    }
                    if is_new {
                        return Err(no_map());
                    }
                    Ok((map::delete(edit.entity, edit.dot), Reply::Deleted))
                }
            }
        })
    }
}

/// Converts `edit` into a write to a map.
pub(super) fn write_of<'a>(edit: &Edit<'a>, now_ms: u64) -> MapEdit<'a> {
    MapEdit {
        entity: edit.entity,
        frontier: edit.frontier,
        dot: edit.dot,
        time: edit.time,
        now_ms,
    }
}

fn values(fields: Object<String, Value>) -> Result<BTreeMap<String, FieldValue>, ServiceError> {
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    present
        .map(|(name, value)| {
            map::check_field(&name)?;
            Ok((name, FieldValue::of_json(value)?))
        })
        .collect()
}

/// Returns `cells` and a reply with the changed map.
fn reply(
    entity: &Entity,
    cells: Vec<FieldCell>,
    now_ms: u64,
    is_new: bool,
) -> (Vec<FieldCell>, Reply) {
    let after = merged(entity, &cells);
    let map = Map::read(&after, now_ms);
    let reply = Reply::Map {
        fields: map.map(Map::to_json).unwrap_or_default(),
        expires_ms: map.and_then(|map| map.expires_ms),
        is_new,
    };
    (cells, reply)
}
