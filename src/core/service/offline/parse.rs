//! Reads offline edits from JSON.
//!
//! The write in an edit becomes the same command as in a batch. This file chooses the operation
//! that merges such a command later, or says what to use if there is none.

use std::sync::Arc;

use grapevine_api::{EditBody, EditOptions, WriteBody};
use grapevine_model::{
    Collection, EntityId, EntityVersion, OfflineEdit, OfflineOperation,
    counter::OfflineCount,
    kv,
    map::{self, Patch},
    read_instant, set,
};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::v0_5;
use crate::{
    Command, CounterCommand, Features, KvCommand, MapCommand, ServiceError, SetCommand,
    data::maps::commands::read_fields,
    write::grammar::{check_all_used, check_schema, read, read_command, unknown},
};

/// An entity, and the operation that an edit applies to it.
pub type EntityOperation = (EntityId, Arc<dyn OfflineOperation>);

/// Returns the number of entities that the JSON of an edit changes. Each member of a set is one.
#[must_use]
pub fn count_edit_targets(edit: &Value) -> usize {
    let count = |list| edit["patch"][list].as_array().map_or(0, Vec::len);
    if edit["collection"] == "sets" {
        return (count("add") + count("remove")).max(1);
    }
    1
}

/// Reads an edit. Returns one part for each entity, with the JSON from which a replica reads it.
pub(super) fn read_parts(
    features: &Features,
    mut json: Value,
) -> Result<Vec<(OfflineEdit, Value)>, ServiceError> {
    if let Some(write) = json.as_object_mut() {
        v0_5::translate(write);
    }
    // This checks the whole edit, also if it returns only the first member of a set.
    let first = features.read_client_edit(&json)?;
    if count_edit_targets(&json) == 1 {
        return Ok(vec![(first, json)]);
    }
    if first.follows.is_some() || json["patch"]["remove"].get(1).is_some() {
        let detail = "each member of a set has its own version and its own earlier edits; send one \
                      edit for each member, in a group";
        return Err(ServiceError::invalid("patch", detail));
    }
    let mut parts = Vec::new();
    for (list, version) in [("remove", &json["version"]), ("add", &Value::Null)] {
        for member in json["patch"][list].as_array().into_iter().flatten() {
            let part = json!({
                "id": first.id, "at": first.at_ms, "not_after": first.not_after_ms,
                "collection": "sets", "key": json["key"], "op": "patch",
                "patch": { list: [member] }, "version": version,
            });
            parts.push((features.read_client_edit(&part)?, part));
        }
    }
    Ok(parts)
}

impl Features {
    /// Reads the JSON of an offline edit of one entity, and trusts its version.
    pub fn read_client_edit(&self, json: &Value) -> Result<OfflineEdit, ServiceError> {
        let mut body = read_body(json)?;
        check_is_mergeable(&body.write)?;
        let id = read_id("id", &body.options.id)?;
        let (target, operation) = self.read_operation(id, &mut body)?;
        let EditBody { write, options } = body;
        check_all_used(&write)?;
        if options.creates.is_some() || options.base.is_some() {
            let detail =
                "only a patch of a map has creates, and only a patch of a contact has base";
            return Err(ServiceError::invalid("op", detail));
        }
        let at_ms = read_time("at", &options.at)?;
        let mut edit = OfflineEdit::without_version(id, target, at_ms, operation);
        if let Some(time) = &options.not_after {
            edit.not_after_ms = Some(read_time("not_after", time)?);
        }
        if let Some(id) = &options.follows {
            edit.follows = Some(read_id("follows", id)?);
        }
        if let Some(version) = &options.version {
            let detail = "version must be a version that a node returned for this entity";
            edit.version = EntityVersion::from_text(version)
                .map_err(|_| ServiceError::invalid("version", detail))?;
        }
        Ok(edit)
    }

    fn read_operation(
        &self,
        id: Uuid,
        body: &mut EditBody,
    ) -> Result<EntityOperation, ServiceError> {
        let collection = Collection::from_user_name(&body.write.collection);
        if let Some(rules) = collection.and_then(|collection| self.collection(collection)) {
            return rules.read_edit(id, body);
        }
        // An edit has no lifetime, so the time does not matter.
        let (target, command) = read_command(&mut body.write, None, 0)?
            .ok_or_else(|| unknown(&body.write.collection, &body.write.op))?;
        let operation = match command {
            Command::Counter(CounterCommand::Count { by, .. }) => Arc::new(OfflineCount(by)),
            Command::Kv(KvCommand::Put(value, _)) => kv::offline_operation(Some(value)),
            Command::Kv(KvCommand::Delete) => kv::offline_operation(None),
            Command::Map(MapCommand::Put { fields, .. }) => {
                map::offline_put(read_fields(fields, true)?)
            }
            Command::Map(MapCommand::Patch { patch, .. }) => {
                map::offline_patch(Patch::from_json(patch)?, body.options.creates.take())
            }
            Command::Map(MapCommand::Delete) => map::offline_deletion(),
            Command::Set(SetCommand::Patch {
                key, add, remove, ..
            }) => {
                return match (remove.first(), add.first()) {
                    (Some(member), _) => Ok((key.member_id(member), set::offline_removal())),
                    (_, Some(member)) => {
                        Ok((key.member_id(member), set::offline_addition(&key, member)))
                    }
                    _ => Err(ServiceError::invalid(
                        "patch",
                        "patch must add or remove a member",
                    )),
                };
            }
            _ => return Err(unknown(&body.write.collection, &body.write.op)),
        };
        Ok((target, operation))
    }
}

fn read_body(json: &Value) -> Result<EditBody, ServiceError> {
    let Value::Object(mut write) = json.clone() else {
        return Err(ServiceError::invalid(
            "edits",
            "an edit must be a JSON object",
        ));
    };
    let options: Map<_, _> = EditOptions::NAMES
        .into_iter()
        .filter_map(|name| write.remove_entry(name))
        .collect();
    Ok(EditBody {
        options: read(options.into())?,
        write: check_schema(write.into())?,
    })
}

/// Refuses the writes that have no right result when they arrive late or twice.
fn check_is_mergeable(write: &WriteBody) -> Result<(), ServiceError> {
    const LIFETIME: &str = "change a lifetime; use /v1/batch";
    let problem = match (&*write.collection, &*write.op) {
        _ if write.if_match.is_some() || write.if_none_match.is_some() => {
            "have a condition; send the version that was read, or use /v1/batch"
        }
        ("kv" | "maps", "increment") => {
            "increment a field or a key-value; use the collection counters, or /v1/batch"
        }
        _ if write.ttl.is_some() || write.initial_ttl.is_some() => LIFETIME,
        ("kv" | "counters", "patch") => LIFETIME,
        ("counters", "reset" | "delete") => {
            "reset or delete a counter; use increment with a negative amount, or /v1/batch"
        }
        ("sets", "put" | "delete") => "change a whole set; use patch for its members, or /v1/batch",
        ("topics", "post") => "post a message; use /v1/batch with an Idempotency-Key",
        _ => return Ok(()),
    };
    Err(ServiceError::invalid(
        "op",
        format!("an offline edit cannot {problem}"),
    ))
}

fn read_id(name: &str, text: &str) -> Result<Uuid, ServiceError> {
    Uuid::try_parse(text).map_err(|_| ServiceError::invalid(name, format!("{name} must be a UUID")))
}

fn read_time(name: &str, json: &Value) -> Result<i64, ServiceError> {
    read_instant(json).ok_or_else(|| {
        let detail = format!("{name} must be a time: RFC 3339, or milliseconds since 1970");
        ServiceError::invalid(name, detail)
    })
}
