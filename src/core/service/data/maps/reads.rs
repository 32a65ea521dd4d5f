//! Reads of maps.

use grapevine_api::{Change, MapEntry};
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, EntityVersion,
    map::{Map, MapConflicts},
    rfc3339,
};
use serde_json::json;

use crate::{Page, PageRequest, Reader, ServiceError, data::to_api};

impl Reader {
    /// Reads a map. `use_map` gets it.
    pub fn map<T>(
        &self,
        id: &EntityId,
        use_map: impl FnOnce(Map<'_>) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let entity = self.entity(id)?;
        use_map(Map::read(&entity, self.now_ms).ok_or_else(no_map)?)
    }

    /// Lists maps.
    pub async fn maps(self, request: PageRequest) -> Result<Page, ServiceError> {
        self.list(Collection::Maps, request, move |reader, id, entity| {
            let entry = map_entry(id.key(), entity, reader.now_ms);
            entry.as_ref().map(to_api::json).transpose()
        })
        .await
    }
}

/// Returns the map that `entity` shows, with everything that is known of it.
fn map_entry(key: &str, entity: &Entity, now_ms: u64) -> Option<MapEntry> {
    let map = Map::read(entity, now_ms)?;
    Some(MapEntry {
        key: key.to_owned(),
        fields: map.to_json(),
        conflicts: map.conflict_count() as u64,
        updated_at: rfc3339(map.updated()),
        expires_at: map.expires_ms.map(to_api::time),
        version: EntityVersion::from_entity(entity).to_text(),
    })
}

/// Returns the change of a map, with its current value.
pub(crate) fn map_change(key: &str, entity: &Entity, now_ms: u64) -> Change {
    let entry = map_entry(key, entity, now_ms);
    let conflicts = match &entry {
        Some(entry) => entry.conflicts,
        None => MapConflicts::new(entity, now_ms).count() as u64,
    };
    Change {
        conflicts: (conflicts > 0).then_some(conflicts),
        ..Change::new(
            Collection::Maps.name(),
            key,
            entry.map(|entry| json!(entry)),
        )
    }
}

pub(crate) fn no_map() -> ServiceError {
    ServiceError::NotFound("there is no map with this key".to_owned())
}

/// The error for a field that a map does not have.
#[must_use]
pub fn no_field() -> ServiceError {
    ServiceError::NotFound("the map has no such field".to_owned())
}
