//! Protects the files that read-only fields name, such as the signature of the office.

use grapevine_api::FileInfo;
use grapevine_model::{Collection, EntityId, file, kv::KeyValue, map::Map};
use grapevine_store::{Edit, read_entity};

use super::cache::RecordSchemas;
use crate::ServiceError;

/// Refuses a user's change of `part` if a read-only field of its record names the file.
pub(crate) fn check_part(
    schemas: &RecordSchemas,
    part: &EntityId,
    edit: &Edit<'_>,
    now_ms: u64,
) -> Result<(), ServiceError> {
    let file_key = file::file_key(part.key()).unwrap_or_default();
    let Some(record_key) = file::record_key(file_key) else {
        return Ok(());
    };
    let matching = schemas.matching(record_key)?;
    let read_only: Vec<&String> = matching
        .iter()
        .flat_map(|schema| &schema.definition.read_only)
        .collect();
    if read_only.is_empty() {
        return Ok(());
    }
    let record = read_entity(edit.rows, &EntityId::new(Collection::Maps, record_key)?);
    let record = record.ok().flatten().unwrap_or_default();
    let is_protected = match Map::read(&record, now_ms) {
        Some(map) => read_only
            .into_iter()
            .filter_map(|name| map.get(name))
            .any(|value| FileInfo::find(&value.to_json(), file_key).is_some()),
        // The record may be on another shard, or still on its way. So a user can only add parts.
        None => KeyValue::read(edit.entity, now_ms).is_some(),
    };
    if is_protected {
        let detail = "a user cannot change a file that a read-only field may name";
        return Err(ServiceError::conflict(None, detail));
    }
    Ok(())
}
