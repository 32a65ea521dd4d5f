//! Maps: JSON objects whose fields merge one by one.
//!
//! A map is an [`OrMap`], which has the merge rules. A map without fields does not exist.
//!
//! Clients that know no JSON store bytes. Bytes in UTF-8 are a JSON string, and others are shown as
//! `{"$base64": "..."}`, which a client can send back.

mod offline;

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_crdt::raw::{Cell, Dot, Entity, FieldCell, LazyOrMap, OrMap, OrMapWrite, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map as Object, Value, json};

use super::{
    conflict::{Conflict, ConflictPosition, Settlement, Version},
    exact_json::RESERVED_NAME,
    merged,
    number::{AddError, added, read_number},
};

pub(crate) use offline::read_operation;

/// The maximum length of the name of a field, in bytes.
pub(crate) const MAX_FIELD_BYTES: usize = 1_024;
/// The maximum number of arrays and objects inside each other in a value. Lists and dumps add
/// levels, and many parsers stop at 128.
const MAX_DEPTH: usize = 64;

/// The member of the JSON object that stands for bytes.
const BASE64: &str = "$base64";

const BYTES_FORMAT: u8 = 1;
const JSON_FORMAT: u8 = 2;

/// The reason why a map or a field is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidMap {
    /// The name of a field is too long.
    #[error("the name of a field must have at most {MAX_FIELD_BYTES} bytes")]
    LongName,
    /// The value of a field is null.
    #[error("a field cannot be null; leave it out, or delete it")]
    Null,
    /// The text after `$base64` cannot be decoded.
    #[error("{BASE64} must be padded base64 (RFC 4648, section 4)")]
    Base64,
    /// The value is nested too deeply.
    #[error("a value must have at most {MAX_DEPTH} levels of arrays and objects")]
    Deep,
    /// A field, or a member of an object in it, has a name that could not be read back.
    #[error("{RESERVED_NAME} is a reserved name; choose another")]
    ReservedName,
}

/// Checks a value that is inside of `depth` arrays and objects.
pub fn check_value(json: &Value, depth: usize) -> Result<(), InvalidMap> {
    let check_inner = |inner| check_value(inner, depth + 1);
    match json {
        Value::Array(_) | Value::Object(_) if depth == MAX_DEPTH => Err(InvalidMap::Deep),
        Value::Array(items) => items.iter().try_for_each(check_inner),
        Value::Object(object) if object.contains_key(RESERVED_NAME) => {
            Err(InvalidMap::ReservedName)
        }
        Value::Object(fields) => fields.values().try_for_each(check_inner),
        _ => Ok(()),
    }
}

/// The value of a field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FieldValue {
    /// Text, or other bytes.
    Bytes(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A JSON value that is neither a string nor null.
    Json(Value),
}

impl FieldValue {
    /// Reads a value from JSON.
    pub fn from_json(json: Value) -> Result<Self, InvalidMap> {
        match json {
            Value::Null => Err(InvalidMap::Null),
            Value::String(text) => Ok(Self::Bytes(text.into_bytes())),
            Value::Object(object) if object.len() == 1 && object.contains_key(BASE64) => {
                let text = object[BASE64].as_str().ok_or(InvalidMap::Base64)?;
                let bytes = STANDARD.decode(text).map_err(|_| InvalidMap::Base64)?;
                Ok(Self::Bytes(bytes))
            }
            json => check_value(&json, 0).map(|()| Self::Json(json)),
        }
    }

    /// Returns the value as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        match self {
            Self::Json(json) => json.clone(),
            Self::Bytes(bytes) => match core::str::from_utf8(bytes) {
                Ok(text) => text.into(),
                Err(_) => json!({ BASE64: STANDARD.encode(bytes) }),
            },
        }
    }

    /// Returns the value for clients that know no JSON.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Json(json) => json.to_string().into_bytes(),
        }
    }

    fn from_number(number: i128) -> Self {
        match i64::try_from(number) {
            Ok(number) => Self::Json(number.into()),
            Err(_) => Self::Bytes(number.to_string().into_bytes()),
        }
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => [&[BYTES_FORMAT], &bytes[..]].concat(),
            Self::Json(json) => [&[JSON_FORMAT], json.to_string().as_bytes()].concat(),
        }
    }

    fn decode(encoded: &[u8]) -> Option<Self> {
        match encoded.split_first()? {
            (&BYTES_FORMAT, bytes) => Some(Self::Bytes(bytes.to_vec())),
            (&JSON_FORMAT, json) => serde_json::from_slice(json).ok().map(Self::Json),
            _ => None,
        }
    }
}

/// Checks the name of a field.
pub fn check_field(name: &str) -> Result<(), InvalidMap> {
    if name == RESERVED_NAME {
        return Err(InvalidMap::ReservedName);
    }
    let fits = name.len() <= MAX_FIELD_BYTES;
    fits.then_some(()).ok_or(InvalidMap::LongName)
}

/// A map that exists.
#[derive(Clone, Debug)]
pub struct Map<'a> {
    state: Box<LazyOrMap<'a>>,
    now_ms: u64,
    /// The time at which the map expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
}

/// A value of a field that lost a merge, and that the writer of the winning value had not seen.
#[derive(Clone, Debug, PartialEq)]
pub struct LostValue<'a> {
    /// The name of the field.
    pub field: &'a str,
    /// The value.
    pub value: FieldValue,
    /// The write that set it.
    pub cell: &'a Cell,
}

impl<'a> Map<'a> {
    /// Reads what `entity` shows at `now_ms`. Returns `None` if the map has no field or has
    /// expired.
    #[must_use]
    pub fn read(entity: &'a Entity, now_ms: u64) -> Option<Self> {
        let state = (!entity.is_empty()).then(|| LazyOrMap::new(entity, now_ms))?;
        let expires_ms = state.deadline()?.unix_ms();
        Some(Self {
            state: Box::new(state),
            now_ms,
            expires_ms,
        })
    }

    /// Returns the value of a field.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<FieldValue> {
        field_value(&self.state.partial([name]), name, self.now_ms)
    }

    /// Returns the fields, sorted by name.
    pub fn fields(&self) -> impl Iterator<Item = (&'a str, FieldValue)> {
        let names = self.state.whole().names(self.now_ms).into_iter();
        names.filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Returns the number of fields.
    #[must_use]
    #[allow(
        clippy::len_without_is_empty,
        reason = "a map without fields does not exist"
    )]
    pub fn len(&self) -> usize {
        self.state.whole().names(self.now_ms).len()
    }

    /// Returns the fields as a JSON object.
    #[must_use]
    pub fn to_json(&self) -> Object<String, Value> {
        self.fields()
            .map(|(name, value)| (name.to_owned(), value.to_json()))
            .collect()
    }

    /// Returns the time of the newest value or increment.
    #[must_use]
    pub fn updated(&self) -> Timestamp {
        self.state.whole().updated(self.now_ms)
    }

    /// Returns the values that lost a merge, sorted by field and then by time, the latest first.
    #[must_use]
    pub fn conflicts(&self) -> Vec<LostValue<'a>> {
        let names = self.state.whole().names(self.now_ms).into_iter();
        let lost = names.flat_map(|name| {
            let mut values = self.state.whole().values(name, self.now_ms);
            let visible = values.next().map(|entry| entry.bytes);
            values.filter(move |entry| Some(entry.bytes) != visible)
        });
        lost.filter_map(|entry| {
            Some(LostValue {
                field: entry.name,
                value: FieldValue::decode(entry.bytes)?,
                cell: entry.cell,
            })
        })
        .collect()
    }

    /// Returns the [conflicts](Self::conflicts) with their ids and the values that are shown.
    #[must_use]
    pub fn describe_conflicts(&self) -> Vec<Conflict> {
        let version = |value: &FieldValue, cell: &Cell| Version {
            value: value.to_json(),
            deleted: false,
            replica: cell.dot.replica,
            author: None,
            at: cell.rank.time(),
        };
        let conflicts = self.conflicts().into_iter().filter_map(|lost| {
            let winner = self.state.whole().get(lost.field, self.now_ms)?;
            let position = ConflictPosition::new(lost.field, lost.cell);
            Some(Conflict {
                id: position.id(),
                position,
                field: lost.field.to_owned(),
                element: None,
                lost: version(&lost.value, lost.cell),
                winner: version(&self.get(lost.field)?, winner.cell),
            })
        });
        conflicts.collect()
    }
}

/// Returns the value of a field. That of a number includes its increments.
fn field_value(map: &OrMap<'_>, name: &str, now_ms: u64) -> Option<FieldValue> {
    let field = map.get(name, now_ms)?;
    let value = field
        .bytes
        .map_or(Some(FieldValue::from_number(0)), FieldValue::decode)?;
    let number = (field.sum != 0)
        .then(|| read_number(&value.clone().into_bytes()))
        .flatten();
    Some(number.map_or(value, |number| {
        FieldValue::from_number(number.saturating_add(field.sum))
    }))
}

/// New values of fields. `None` deletes the field.
pub type FieldChanges = BTreeMap<String, Option<FieldValue>>;

fn apply(changes: &FieldChanges, write: &mut OrMapWrite<'_>) {
    for (name, value) in changes {
        match value {
            Some(value) => write.set(name, value.encode()),
            None => write.remove(name),
        };
    }
}

/// A write to a map. Its methods return the cells.
#[derive(Debug)]
pub struct MapEdit<'a> {
    entity: &'a Entity,
    state: LazyOrMap<'a>,
    dot: Dot,
    time: Timestamp,
    now_ms: u64,
}

impl<'a> MapEdit<'a> {
    /// Begins the write `dot` at `time`. Fields that have expired at `now_ms` count as absent.
    #[must_use]
    pub fn new(entity: &'a Entity, dot: Dot, time: Timestamp, now_ms: u64) -> Self {
        Self {
            entity,
            state: LazyOrMap::new(entity, now_ms),
            dot,
            time,
            now_ms,
        }
    }

    /// Returns true if the map exists before the write.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.state.deadline().is_some()
    }

    /// Returns the value of a field before the write.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<FieldValue> {
        field_value(&self.state.partial([name]), name, self.now_ms)
    }

    /// Returns the changes that a JSON merge patch (RFC 7396) makes.
    pub fn changes(&self, patch: Object<String, Value>) -> Result<FieldChanges, InvalidMap> {
        let changes = patch.into_iter().map(|(name, change)| {
            check_field(&name)?;
            let value = patched(self.get(&name).map(|value| value.to_json()), change);
            let value = (!value.is_null()).then(|| FieldValue::from_json(value));
            Ok((name, value.transpose()?))
        });
        changes.collect()
    }

    /// Deletes the map, and writes these fields.
    #[must_use]
    pub fn put(&self, fields: &FieldChanges, expires_ms: Option<u64>) -> Vec<FieldCell> {
        let mut write = self.write();
        apply(fields, write.reset(expires_ms.into()));
        write.finish()
    }

    /// Sets or deletes fields. The other fields stay.
    #[must_use]
    pub fn change(&self, changes: &FieldChanges) -> Vec<FieldCell> {
        let map = self.state.partial(changes.keys().map(String::as_str));
        let mut write = map.write(self.dot, self.time, self.now_ms);
        apply(changes, &mut write);
        write.finish()
    }

    /// Adds `by` to the number in a field, and returns the number after it. A missing field stands
    /// at 0.
    pub fn add(&self, name: &str, by: i64) -> Result<(Vec<FieldCell>, i64), AddError> {
        let before = self
            .get(name)
            .map_or(Some(0), |value| read_number(&value.into_bytes()));
        let after = added(before.ok_or(AddError::NotANumber)?, by)?;
        let map = self.state.partial([name]);
        let mut write = map.write(self.dot, self.time, self.now_ms);
        Ok((write.add(name, by).finish(), after))
    }

    /// Settles the conflict `id` and all others of its field; `None` if there is no such conflict.
    #[must_use]
    pub fn settle(&self, id: &str, settlement: Settlement) -> Option<Vec<FieldCell>> {
        let lost = Map::read(self.entity, self.now_ms)?
            .conflicts()
            .into_iter()
            .find(|lost| ConflictPosition::new(lost.field, lost.cell).id() == id)?;
        Some(match settlement {
            Settlement::Choose => self.write().set(lost.field, lost.value.encode()).finish(),
            Settlement::Dismiss => self.write().dismiss_conflicts(lost.field).finish(),
        })
    }

    /// Deletes the map. That includes expired fields, which another node may have renewed.
    #[must_use]
    pub fn delete(&self) -> Vec<FieldCell> {
        self.write().clear().finish()
    }

    /// Sets when the map expires, if it exists.
    #[must_use]
    pub fn expire(&self, expires_ms: Option<u64>) -> Vec<FieldCell> {
        self.write().expire(expires_ms.into()).finish()
    }

    /// Returns the cells that write the whole map as it is after `cells`, into an empty entity.
    /// There is always at least one, so that a deletion has its fence too.
    #[must_use]
    pub fn whole(&self, cells: &[FieldCell]) -> Vec<FieldCell> {
        let after = merged(self.entity, cells);
        let empty = Entity::default();
        let edit = MapEdit::new(&empty, self.dot, self.time, self.now_ms);
        let Some(map) = Map::read(&after, self.now_ms) else {
            return edit.write().touch().finish();
        };
        let fields = map
            .fields()
            .map(|(name, value)| (name.to_owned(), Some(value)));
        edit.put(&fields.collect(), map.expires_ms)
    }

    fn write(&self) -> OrMapWrite<'_> {
        self.state.whole().write(self.dot, self.time, self.now_ms)
    }
}

/// Returns the value of a field after a JSON merge patch (RFC 7396).
fn patched(stored: Option<Value>, patch: Value) -> Value {
    let Value::Object(patch) = patch else {
        return patch;
    };
    let mut object = match stored {
        Some(Value::Object(object)) => object,
        _ => Object::new(),
    };
    for (name, change) in patch {
        if change.is_null() {
            object.remove(&name);
        } else {
            let value = patched(object.remove(&name), change);
            object.insert(name, value);
        }
    }
    Value::Object(object)
}

#[cfg(test)]
mod tests;
