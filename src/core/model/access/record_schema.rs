//! The JSON Schema that an admin stores for the maps under a prefix, with our own keywords.
//!
//! A schema is one register with its text, in the collection of the access tokens. So every node
//! has it, also with a layout, and only hubs can write it. The latest write wins. The service
//! checks the standard keywords.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};
use serde_json::Value;

use crate::{Collection, EntityId, KeyPattern, data::register::Register};

const TEXT: Register = Register::new("schema");

/// Maximum number of indexed fields. Each adds work to every write.
const MAX_INDEXES: usize = 8;
const MAX_INDEX_NAME_BYTES: usize = 128;

/// The reason why a schema or its prefix is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// The user whose name the node writes into a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stamp {
    /// The user who created the record.
    Creator,
    /// The user who wrote last.
    Editor,
}

/// A JSON Schema for the maps under a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSchema {
    /// The keys to which it applies.
    pub prefix: KeyPattern,
    /// The JSON as the admin wrote it, which keeps the order of the properties.
    pub text: String,
    /// The fields in `x-indexes`, such as `site.floor`.
    pub indexes: Vec<String>,
    /// The top-level fields with `readOnly` and without a stamp.
    pub read_only: Vec<String>,
    /// The top-level fields with `x-stamp`.
    pub stamps: Vec<(String, Stamp)>,
    /// The `default` of each read-only field that has one. It stands for an absent field.
    pub defaults: Vec<(String, Value)>,
    /// False if `x-deletable` is false, if a field is read-only, or if the record is immutable.
    pub is_deletable: bool,
    /// True if users can only create records: `x-immutable`.
    pub is_immutable: bool,
}

impl RecordSchema {
    /// The text before the prefix in the key of a schema. It sorts after every grant id.
    pub const KEY_PREFIX: &'static str = "~schema/";
    /// Maximum length of the JSON text.
    pub const MAX_BYTES: usize = 64 * 1024;

    /// Reads our own keywords from the JSON `text`.
    pub fn parse(prefix: &str, text: &str) -> Result<Self, InvalidSchema> {
        let prefix = KeyPattern::new(prefix).ok_or_else(|| {
            invalid("the prefix must look like orders/, teams/*/orders/ or teams/*/orders/*")
        })?;
        if text.len() > Self::MAX_BYTES {
            let max_bytes = Self::MAX_BYTES;
            return Err(invalid(format!("a schema has at most {max_bytes} bytes")));
        }
        let json: Value = serde_json::from_str(text)
            .map_err(|error| invalid(format!("the schema is not valid JSON: {error}")))?;
        if !json.is_object() {
            return Err(invalid("a schema must be a JSON object"));
        }
        let flag = |name, default| {
            let value = json.get(name).map_or(Some(default), Value::as_bool);
            value.ok_or_else(|| invalid(format!("{name} must be true or false")))
        };
        let is_immutable = flag("x-immutable", false)?;
        let mut schema = Self {
            prefix,
            text: text.to_owned(),
            indexes: json.get("x-indexes").map_or(Ok(Vec::new()), indexes)?,
            read_only: Vec::new(),
            stamps: Vec::new(),
            defaults: Vec::new(),
            is_deletable: flag("x-deletable", true)? && !is_immutable,
            is_immutable,
        };
        for (name, property) in json["properties"].as_object().into_iter().flatten() {
            if let Some(value) = property.get("x-stamp") {
                schema.stamps.push((name.clone(), stamp(value)?));
            } else if property["readOnly"] == true {
                schema.read_only.push(name.clone());
                let default = property.get("default").cloned();
                schema
                    .defaults
                    .extend(default.map(|value| (name.clone(), value)));
                schema.is_deletable = false;
            }
        }
        // A query for a prefix also finds the deeper maps, which such an index would lack.
        if schema.prefix.is_one_level() && !schema.indexes.is_empty() {
            return Err(invalid(
                "a prefix that ends in * cannot have x-indexes; put them into a schema for the \
                 same prefix without that *",
            ));
        }
        if json["x-deletable"] == true && !schema.is_deletable {
            return Err(invalid(
                "x-deletable cannot be true beside x-immutable or a read-only field",
            ));
        }
        Ok(schema)
    }

    /// Returns the entity that stores the schema of `prefix`.
    pub fn entity_id(prefix: &str) -> Result<EntityId, InvalidSchema> {
        EntityId::new(Collection::Tokens, [Self::KEY_PREFIX, prefix].concat())
            .map_err(|_| invalid("the prefix is too long, or is no valid key"))
    }

    /// Returns the prefix, if the entity `id` stores a schema.
    #[must_use]
    pub fn prefix_in(id: &EntityId) -> Option<&str> {
        (id.collection() == Collection::Tokens).then(|| id.key().strip_prefix(Self::KEY_PREFIX))?
    }

    /// Returns the stored text, which is empty if it cannot be decoded; `None` if it was deleted.
    #[must_use]
    pub fn read_text(entity: &Entity) -> Option<String> {
        TEXT.bytes(entity)
            .map(|_| TEXT.read(entity).unwrap_or_default())
    }

    /// Returns the schema in an entity; `None` if it has no valid one.
    #[must_use]
    pub fn read(id: &EntityId, entity: &Entity) -> Option<Self> {
        Self::parse(Self::prefix_in(id)?, &Self::read_text(entity)?).ok()
    }

    /// Returns the cells of the write `dot` at `time` that stores or deletes a schema.
    #[must_use]
    pub fn write(entity: &Entity, text: Option<&str>, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        match text {
            Some(text) => vec![TEXT.put(&text, dot, time)],
            None => TEXT.remove(entity, dot, time),
        }
    }
}

fn invalid(reason: impl Into<String>) -> InvalidSchema {
    InvalidSchema(reason.into())
}

fn stamp(value: &Value) -> Result<Stamp, InvalidSchema> {
    match value.as_str() {
        Some("creator") => Ok(Stamp::Creator),
        Some("editor") => Ok(Stamp::Editor),
        _ => Err(invalid(r#"x-stamp must be "creator" or "editor""#)),
    }
}

fn indexes(value: &Value) -> Result<Vec<String>, InvalidSchema> {
    let fields: Vec<String> = serde_json::from_value(value.clone())
        .map_err(|_| invalid(r#"x-indexes must be a list such as ["status", "site.floor"]"#))?;
    if fields.len() > MAX_INDEXES {
        return Err(invalid(format!(
            "x-indexes has at most {MAX_INDEXES} fields"
        )));
    }
    for (index, field) in fields.iter().enumerate() {
        if field.len() > MAX_INDEX_NAME_BYTES
            || field.contains('\0')
            || field.split('.').any(str::is_empty)
        {
            return Err(invalid(format!(
                "x-indexes[{index}] must be a field name of at most {MAX_INDEX_NAME_BYTES} bytes"
            )));
        }
        if fields[..index].contains(field) {
            return Err(invalid(format!("x-indexes names {field} twice")));
        }
    }
    Ok(fields)
}
