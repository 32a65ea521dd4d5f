//! Changes of maps.

use grapevine_api::FieldNumber;
use grapevine_crdt::raw::{Entity, FieldCell};
use grapevine_model::{
    EntityId,
    map::{self, FieldChanges, FieldValue, Map, MapEdit},
    merged,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map as Object, Value};

use super::{Reply, Writer, map_edit};
use crate::{
    Preconditions, ServiceError, Tag,
    maps::{no_field, no_map},
};

/// A change of a map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MapCommand {
    /// Replaces all fields, and sets when the map expires.
    Put {
        /// The fields.
        fields: Object<String, Value>,
        /// When the map expires, if it does (milliseconds since 1970).
        expires_ms: Option<u64>,
    },
    /// Changes some fields, as a JSON merge patch (RFC 7396) says. Creates the map if it is
    /// missing.
    Patch {
        /// The changes. A null deletes its field.
        patch: Object<String, Value>,
        /// The new deadline (milliseconds since 1970); `None` keeps the lifetime.
        expires_ms: Option<u64>,
    },
    /// Replaces some fields, each as a whole. A null deletes its field.
    PutFields(Object<String, Value>),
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
            Self::Patch { .. } | Self::PutFields(_) => "maps patch",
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
        writer: &mut Writer<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let mut not_found = None;
        let reply = writer.write(id, |edit| {
            let write = map_edit(edit, now_ms);
            preconditions.check_write(|| match &self {
                Self::PutField(name, _) | Self::DeleteField(name) | Self::Add(name, _) => {
                    let value = write.get(name);
                    value
                        .map(|value| Tag::from_json(&value.to_json()))
                        .transpose()
                }
                Self::Put { .. } | Self::Patch { .. } | Self::PutFields(_) | Self::Delete => {
                    let map = Map::read(edit.entity, now_ms);
                    map.map(|map| Tag::from_json(&map.to_json())).transpose()
                }
            })?;
            let is_new = !write.exists();
            let written = |cells| Ok(reply(edit.entity, cells, now_ms, is_new));
            match self {
                Self::Put { fields, expires_ms } => {
                    let fields = values(fields)?;
                    if fields.is_empty() {
                        let detail = "a map has at least one field; to remove it, delete it";
                        return Err(ServiceError::invalid("body", detail));
                    }
                    written(write.put(&fields, expires_ms))
                }
                Self::Patch { patch, expires_ms } => {
                    let mut cells = write.change(&write.changes(patch)?);
                    if expires_ms.is_some() {
                        let after = merged(edit.entity, &cells);
                        cells.extend(
                            MapEdit::new(&after, edit.dot, edit.time, now_ms).expire(expires_ms),
                        );
                    }
                    written(cells)
                }
                Self::PutFields(fields) => {
                    let (deleted, set) = fields.into_iter().partition(|(_, value)| value.is_null());
                    let mut changes = write.changes(deleted)?;
                    changes.extend(values(set)?);
                    written(write.change(&changes))
                }
                Self::PutField(name, value) => {
                    map::check_field(&name)?;
                    let is_new = write.get(&name).is_none();
                    let value = FieldValue::from_json(value)?;
                    let json = value.to_json();
                    let cells = write.change(&[(name, Some(value))].into());
                    Ok((cells, Reply::Field { json, is_new }))
                }
                Self::DeleteField(name) => {
                    not_found = write.get(&name).is_none().then(no_field);
                    let cells = write.change(&[(name, None)].into());
                    if cells.is_empty() {
                        return Err(no_field());
                    }
                    Ok((cells, Reply::Deleted))
                }
                Self::Add(name, by) => {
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
                    // An earlier holder of the lease may have written a map that has not arrived
                    // here yet.
                    let holder = preconditions.lease.as_ref();
                    let is_new_holder =
                        holder.is_some_and(|holder| !edit.entity.is_bound_to(holder));
                    not_found = (is_new && !is_new_holder).then(no_map);
                    Ok((write.delete(), Reply::Deleted))
                }
            }
        });
        writer.not_found = not_found;
        reply
    }
}

fn values(fields: Object<String, Value>) -> Result<FieldChanges, ServiceError> {
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    present
        .map(|(name, value)| {
            map::check_field(&name)?;
            Ok((name, Some(FieldValue::from_json(value)?)))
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
        fields: map.as_ref().map(Map::to_json).unwrap_or_default(),
        expires_ms: map.and_then(|map| map.expires_ms),
        is_new,
    };
    (cells, reply)
}
