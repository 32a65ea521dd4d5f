//! Reads of maps.

use grapevine_api::{MapEntry, SchemaError};
use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, json_size::MAX_ITEM_BYTES, map::Map, rfc3339};

use crate::{MAX_REPORTED_ERRORS, RecordSchemas, ServiceError, VersionSigner, to_api};

/// Returns the JSON of a map in a list, with the errors that its schemas find. A user gets no
/// fields of a map that is too large for a response, so that the list can go on.
pub fn listed_entry(
    signer: &VersionSigner,
    schemas: &RecordSchemas,
    id: &EntityId,
    entity: &Entity,
    map: &Map<'_>,
    is_user: bool,
) -> Result<Vec<u8>, ServiceError> {
    let mut entry = map_entry(signer, id, entity, map, map.to_response());
    if schemas.applies_to(id.key()) {
        // A damaged schema must not make its records unreadable.
        let errors = schemas.errors(id.key(), &map.to_json().into());
        entry.errors = errors.unwrap_or_default();
        entry.errors.truncate(MAX_REPORTED_ERRORS);
    }
    let json = to_api::json(&entry)?;
    if !is_user || json.len() <= MAX_ITEM_BYTES {
        return Ok(json);
    }
    entry.fields.clear();
    entry.version.clear();
    let reason = "is too large to be read; remove some of its fields".to_owned();
    entry.errors = vec![SchemaError {
        path: String::new(),
        reason,
    }];
    to_api::json(&entry)
}

/// Returns `map`, which `entity` shows, with everything that is known of it.
pub(super) fn map_entry<F>(
    signer: &VersionSigner,
    id: &EntityId,
    entity: &Entity,
    map: &Map<'_>,
    fields: F,
) -> MapEntry<F> {
    let conflicts = map.conflicts();
    MapEntry {
        key: id.key().to_owned(),
        fields,
        conflicts: conflicts.count() as u64,
        errors: Vec::new(),
        updated_at: rfc3339(map.edited()),
        expires_at: map.expires_ms.map(to_api::time),
        version: signer.version(id, entity, conflicts.hidden_values()),
    }
}
