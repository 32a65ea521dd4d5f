//! The fields of a map in the reply to a write.

use std::fmt::Debug;

use grapevine_crdt::raw::Entity;
use grapevine_model::{
    json_size::json_bytes,
    map::{Map, visible_guard},
};
use grapevine_store::blocking;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map as Object, Value};

/// The fields of a map. They are serialized as a JSON object.
#[derive(Clone, Debug)]
pub enum MapFields {
    /// The fields of a small map, or those that another node has sent.
    Json(Object<String, Value>),
    /// A large map, and the time of the request. Its JSON is made only when it is serialized,
    /// because that would keep the writer thread far longer than a small write.
    Large(Entity, u64),
    /// The same for the guard of a shared folder.
    Guard(Entity, u64),
}

impl MapFields {
    /// Returns the approximate size of the JSON.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Json(fields) => json_bytes(fields),
            Self::Large(entity, _) | Self::Guard(entity, _) => entity.data_bytes(),
        }
    }
}

impl Serialize for MapFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let to_json =
            |entity: &Entity, now_ms| Map::read(entity, now_ms).map_or_default(|map| map.to_json());
        match self {
            Self::Json(fields) => fields.serialize(serializer),
            Self::Large(entity, now_ms) => {
                blocking(|| to_json(entity, *now_ms).serialize(serializer))
            }
            Self::Guard(entity, now_ms) => {
                blocking(|| to_json(&visible_guard(entity, *now_ms), *now_ms).serialize(serializer))
            }
        }
    }
}

impl<'de> Deserialize<'de> for MapFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Object::deserialize(deserializer).map(Self::Json)
    }
}
