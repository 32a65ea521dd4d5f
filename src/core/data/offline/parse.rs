//! Reads offline edits from JSON.
//!
//! The write in an edit becomes the same command as in a batch. Its collection then chooses the
//! operation that merges such a command later, or says what to use if there is none.

use std::sync::Arc;

use grapevine_api::{EditBody, EditOptions, WriteBody};
use grapevine_model::{
    Collection, EntityId, EntityVersion, OfflineEdit, OfflineOperation, read_instant,
};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::{
    Features, ServiceError,
    write::grammar::{check_all_used, check_schema, read, unknown},
};

/// Two actions for [`not_mergeable`] that several collections refuse.
pub(crate) const LIFETIME: &str = "change a lifetime; use /v1/batch";
pub(crate) const INCREMENT: &str =
    "increment a field or a key-value; use the collection counters, or /v1/batch";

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
pub fn read_parts(
    features: &Features,
    json: Value,
) -> Result<Vec<(OfflineEdit, Value)>, ServiceError> {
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
                "first_sent": first.first_sent_ms,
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
        if let Some(time) = &options.first_sent {
            edit.first_sent_ms = Some(read_time("first_sent", time)?);
        }
        if let Some(time) = &options.not_after {
            edit.not_after_ms = Some(read_time("not_after", time)?);
        }
        if let Some(id) = &options.follows {
            edit.follows = Some(read_id("follows", id)?);
        }
        if let Some(id) = &options.own_since {
            edit.own_since = Some(read_id("own_since", id)?);
        }
        edit.supersedes = options.supersedes;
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
        match collection.and_then(|collection| self.collection_type(collection)) {
            Some(collection) => collection.read_edit(id, body),
            None => Err(unknown(&body.write.collection, &body.write.op)),
        }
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

/// Refuses the options that have no right result when an edit arrives late or twice.
fn check_is_mergeable(write: &WriteBody) -> Result<(), ServiceError> {
    if write.if_match.is_some() || write.if_none_match.is_some() {
        return Err(not_mergeable(
            "have a condition; send the version that was read, or use /v1/batch",
        ));
    }
    if write.ttl.is_some() || write.initial_ttl.is_some() {
        return Err(not_mergeable(LIFETIME));
    }
    Ok(())
}

/// Returns the error for a write that cannot be an offline edit. `action` says what to use instead.
pub(crate) fn not_mergeable(action: &str) -> ServiceError {
    ServiceError::invalid("op", format!("an offline edit cannot {action}"))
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
