//! Changes of maps.

use std::fmt::Debug;

use grapevine_api::FieldNumber;
use grapevine_crdt::raw::{Entity, OrMapView};
use grapevine_model::{
    EntityId, Mutation,
    conflict::Settlement,
    map::{self, Map, Patch},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map as Object, Value};

use crate::{
    CommandWriter, Lifetime, MapFields, Preconditions, RecordJudge, Reply, ServiceError, Tag,
    write::writer::map_edit,
};

/// The content of the reply to a write of a map (the preference `return` of RFC 7240).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnPreference {
    /// All fields of the map, which takes time in proportion to their number.
    #[default]
    Representation,
    /// No fields.
    Minimal,
}

/// A change of a map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum MapCommand {
    /// Replaces all fields, and sets when the map expires.
    Put {
        /// The whole new content. A field that is missing here is removed.
        fields: Object<String, Value>,
        /// The change of the deadline.
        lifetime: Lifetime,
        /// The content of the reply.
        returns: ReturnPreference,
    },
    /// Changes some fields, as a JSON merge patch (RFC 7396) says. Creates the map if it is
    /// missing.
    Patch {
        /// The changes. A null deletes its field.
        patch: Object<String, Value>,
        /// The change of the deadline.
        lifetime: Lifetime,
        /// The content of the reply.
        returns: ReturnPreference,
    },
    /// Adds to the number in a field. A missing field stands at 0.
    Add(String, i64, Lifetime),
    /// Deletes the map.
    Delete,
    /// Settles the conflict with this id, and all others of its path.
    Settle(String, Settlement, ReturnPreference),
}

impl MapCommand {
    /// Sets the content of the reply, if this command can return the whole map.
    pub const fn prefer(&mut self, preference: ReturnPreference) {
        match self {
            Self::Put { returns, .. }
            | Self::Patch { returns, .. }
            | Self::Settle(_, _, returns) => {
                *returns = preference;
            }
            Self::Add(..) | Self::Delete => {}
        }
    }

    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "maps put",
            Self::Patch { .. } => "maps patch",
            Self::Add(..) => "maps increment",
            Self::Delete => "maps delete",
            Self::Settle(..) => "maps settle",
        }
    }

    pub(crate) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        judge: &RecordJudge<'_>,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let is_limited = writer.context.scope().is_limited();
        let is_guard = writer.context.folders.is_guard(id);
        // These read the whole map anyway. Any other write settles the conflicts of its paths.
        let reads_all = matches!(self, Self::Put { .. } | Self::Settle(..))
            || (preconditions.if_match.is_some() && !preconditions.requires_only_existence());
        if is_guard && reads_all {
            writer.write_guard(id, |edit| map_edit(edit, now_ms).store_revocations())?;
        }
        let mut reply = writer.write(id, |edit| {
            let write = judge.map_edit(edit, now_ms);
            preconditions.check_write(|| {
                // Any tag matches, and that of a map needs all its fields.
                if preconditions.requires_only_existence() {
                    return Ok(write.exists().then(|| Tag::from_content(&[])));
                }
                let map = Map::read(edit.entity, now_ms);
                map.map(|map| Tag::from_json(&map.to_json())).transpose()
            })?;
            let is_new = !write.exists();
            let written = |cells, returns| {
                let cells = judge.admit(edit, cells)?;
                Ok(reply(edit.entity, cells, now_ms, is_new, returns))
            };
            let with_lifetime = |mut cells, lifetime: Lifetime| {
                lifetime.add_cells(&mut cells, edit, now_ms);
                cells
            };
            match self {
                Self::Put {
                    fields,
                    lifetime,
                    returns,
                } => {
                    let fields = read_fields(fields, is_limited)?;
                    let expires_ms =
                        lifetime.deadline_after(|| OrMapView::new(edit.entity).deadline(now_ms));
                    written(write.put(&fields, expires_ms), returns)
                }
                Self::Patch { patch, .. } if patch.is_empty() && is_new => Err(no_map()),
                Self::Patch {
                    patch,
                    lifetime,
                    returns,
                } => {
                    let patch = Patch::from_json(patch)?;
                    let cells = if is_guard {
                        write.patch_guard(&patch)
                    } else {
                        write.patch(&patch)
                    };
                    written(with_lifetime(cells, lifetime), returns)
                }
                Self::Settle(conflict, settlement, returns) => {
                    judge.check_settlement()?;
                    let cells = write
                        .settle(&conflict, settlement)
                        .ok_or_else(no_conflict)?;
                    Ok(reply(
                        edit.entity,
                        judge.admit(edit, cells)?,
                        now_ms,
                        false,
                        returns,
                    ))
                }
                Self::Add(name, by, lifetime) => {
                    map::check_field(&name)?;
                    let (cells, value) = if preconditions.if_match.is_some() {
                        write.add_to_existing(&name, by)?
                    } else {
                        write.add(&name, by)?
                    };
                    let number = FieldNumber {
                        key: id.key().to_owned(),
                        field: name,
                        value,
                    };
                    let cells = judge.admit(edit, with_lifetime(cells, lifetime))?;
                    Ok((cells, Reply::FieldNumber(number)))
                }
                Self::Delete => Ok((judge.admit(edit, write.delete())?, Reply::Deleted)),
            }
        })?;
        if is_guard
            && let Reply::Map {
                fields: Some(fields),
                ..
            } = &mut reply
        {
            *fields = MapFields::Guard(writer.batch.entity(id)?, now_ms);
        }
        Ok(reply)
    }
}

/// Reads the fields of a put. A token without a limit can put any map that fits, so that each dump
/// can be loaded.
pub(crate) fn read_fields(
    fields: Object<String, Value>,
    is_limited: bool,
) -> Result<Patch, ServiceError> {
    if fields.is_empty() {
        let detail = "a map has at least one field; to remove it, delete it";
        return Err(ServiceError::invalid("body", detail));
    }
    let patch = Patch::from_fields(fields)?;
    if is_limited {
        patch.check_path_count()?;
    }
    Ok(patch)
}

fn no_map() -> ServiceError {
    ServiceError::NotFound("there is no map with this key".to_owned())
}

fn no_conflict() -> ServiceError {
    ServiceError::NotFound("the map has no such conflict, or it is already settled".to_owned())
}

/// Returns `cells` and a reply with the changed map.
fn reply(
    entity: &Entity,
    cells: Mutation,
    now_ms: u64,
    is_new: bool,
    returns: ReturnPreference,
) -> (Mutation, Reply) {
    let after = cells.after(entity);
    // A map with a deadline has something to clean up.
    let is_needed =
        is_new || returns == ReturnPreference::Representation || after.may_need_clean_up();
    let map = is_needed.then(|| Map::read(after, now_ms)).flatten();
    let reply = Reply::Map {
        fields: (returns == ReturnPreference::Representation).then(|| {
            if after.is_large() {
                MapFields::Large(after.clone(), now_ms)
            } else {
                MapFields::Json(map.as_ref().map_or_default(Map::to_json))
            }
        }),
        is_new: is_new && map.is_some(),
        expires_ms: map.and_then(|map| map.expires_ms),
    };
    (cells, reply)
}
