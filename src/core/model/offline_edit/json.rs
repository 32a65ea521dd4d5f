//! Reads an offline edit from JSON.

use serde_json::{Map, Value};
use uuid::Uuid;

use super::{OfflineEdit, text};
use crate::{Collection, EntityId, EntityVersion, Schema, read_instant};

impl OfflineEdit {
    /// Reads an edit from JSON, and trusts its version. The error says what is wrong with it.
    pub fn from_json(json: &Value, schema: &Schema) -> Result<Self, String> {
        let object = json.as_object().ok_or("an edit must be a JSON object")?;
        let id = text(object, "id")?;
        let id = Uuid::try_parse(id).map_err(|_| "id must be a UUID")?;
        let at_ms = object.get("at").and_then(read_instant);
        let at_ms = at_ms.ok_or("at must be a time: RFC 3339, or milliseconds since 1970")?;
        let name = text(object, "collection")?;
        let op = text(object, "op")?;
        let read = match Collection::from_user_name(name) {
            Some(collection) => {
                let read = (schema.hooks(collection).offline)(op, object, id)?;
                read.map(|read| (collection, read))
            }
            None => None,
        };
        let (collection, read) = read.ok_or_else(|| format!("{name} has no operation {op}"))?;
        let known = [
            "id",
            "at",
            "version",
            "collection",
            "key",
            "op",
            "follows",
            "group",
            "not_after",
        ];
        let unknown = |name: &&String| {
            !known.contains(&name.as_str()) && !read.members.contains(&name.as_str())
        };
        if let Some(name) = object.keys().find(unknown) {
            return Err(format!("{name} is not a field of this edit"));
        }
        let not_after_ms = object
            .get("not_after")
            .map(|time| read_instant(time).ok_or("not_after must be a time, like at"));
        let follows = object.get("follows").map(|id| {
            let id = Uuid::try_parse(id.as_str().unwrap_or_default());
            id.map_err(|_| "follows must be the id of an edit")
        });
        Ok(Self {
            id,
            target: EntityId::new(collection, read.key).map_err(|error| error.to_string())?,
            at_ms,
            not_after_ms: not_after_ms.transpose()?,
            follows: follows.transpose()?,
            version: version(object)?,
            is_version_trusted: true,
            operation: read.operation,
        })
    }
}

fn version(object: &Map<String, Value>) -> Result<EntityVersion, String> {
    match object.get("version") {
        None | Some(Value::Null) => Ok(EntityVersion::default()),
        Some(text) => EntityVersion::from_text(text.as_str().unwrap_or_default()).map_err(|_| {
            "version must be a version that a node returned for this entity".to_owned()
        }),
    }
}
