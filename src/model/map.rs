//! Maps: JSON objects whose fields merge one by one.
//!
//! Each field is an attribute, so of two values that were set at the same time the later one is shown and the other is a
//! conflict. A field may be a number that others count up and down at the same time (`Counts`). A map without fields
//! does not exist.
//!
//! Clients that know no JSON store bytes. Bytes in UTF-8 are a JSON string, and others are shown as
//! `{"$base64": "..."}`, which a client can send back.
//!
//! A map is deleted like a contact: by a removal of what the writer has seen. An edit that it had not seen brings the map
//! back.

mod offline;

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use grapevine_crdt::{
    Cell, Dot, Entity, Field, FieldCell, FieldKey, LwwMap, Timestamp, Value as CellValue,
};
use serde_json::{Map as Object, Value, json};

use super::{
    Attributes, CollectionRules, Frontier, IndexRules,
    attributes::{difference, merged, shown_attributes},
    counts::{AddError, Counts, SeenCounts, added, read_number},
    expiry_index::ExpiryRow,
};

/// The rules of the collection. The index has the maps that expire.
pub(super) const RULES: CollectionRules = CollectionRules {
    has_fields: true,
    keeps_conflicts: true,
    index: Some(IndexRules {
        version: || vec![1],
        rows: expiry_rows,
        key: |row| ExpiryRow::read(EXPIRY_TAG, row).map(|row| row.key),
    }),
    offline: offline::read_operation,
    ..CollectionRules::of_users("maps")
};

/// The first byte of the index rows.
pub const EXPIRY_TAG: u8 = 10;
/// The greatest length of the name of a field, in bytes.
pub const MAX_FIELD_BYTES: usize = 1_024;
/// The maximum number of arrays and objects inside each other in a value. Lists and dumps add levels, and many parsers
/// stop at 128.
const MAX_DEPTH: usize = 64;

/// The first character of the attributes that are fields.
const FIELD: &str = "=";
/// The attribute with the time at which the map expires: milliseconds since 1970, 8 bytes, big-endian.
const EXPIRES: &str = "expires";
/// The member of the JSON object that stands for bytes.
const BASE64: &str = "$base64";

const BYTES_FORMAT: u8 = 1;
const JSON_FORMAT: u8 = 2;
/// The format of a field that began by counting. It has no value of its own.
const BEGUN_FORMAT: u8 = 3;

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
}

fn depth(json: &Value) -> usize {
    match json {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// The value of a field.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldValue {
    /// Text, or other bytes.
    Bytes(Vec<u8>),
    /// A JSON value that is neither a string nor null.
    Json(Value),
}

impl FieldValue {
    /// Reads a value from JSON.
    pub fn of_json(json: Value) -> Result<Self, InvalidMap> {
        match json {
            Value::Null => Err(InvalidMap::Null),
            Value::String(text) => Ok(Self::Bytes(text.into_bytes())),
            Value::Object(object) if object.len() == 1 && object.contains_key(BASE64) => {
                let text = object[BASE64].as_str().ok_or(InvalidMap::Base64)?;
                let bytes = STANDARD.decode(text).map_err(|_| InvalidMap::Base64)?;
                Ok(Self::Bytes(bytes))
            }
            json if depth(&json) > MAX_DEPTH => Err(InvalidMap::Deep),
            json => Ok(Self::Json(json)),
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

    fn of_number(number: i128) -> Self {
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
    let fits = name.len() <= MAX_FIELD_BYTES;
    fits.then_some(()).ok_or(InvalidMap::LongName)
}

/// A map that exists.
#[derive(Clone, Copy, Debug)]
pub struct Map<'a> {
    entity: &'a Entity,
    /// The time at which the map expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
}

/// A value of a field that lost a merge, and that the writer of the shown value had not seen.
#[derive(Clone, Debug, PartialEq)]
pub struct LostValue<'a> {
    /// The name of the field.
    pub field: &'a str,
    /// The value.
    pub value: FieldValue,
    /// The write that set it.
    pub dot: Dot,
    /// The time of that write.
    pub at: Timestamp,
}

impl<'a> Map<'a> {
    /// Reads what `entity` shows at `now_ms`. Returns `None` if the map has no field or has expired.
    #[must_use]
    pub fn read(entity: &'a Entity, now_ms: u64) -> Option<Self> {
        let expires_ms = expires_ms(entity);
        let map = Self { entity, expires_ms };
        let is_there = entity.is_visible()
            && expires_ms.is_none_or(|expires| expires > now_ms)
            && entity
                .attributes(FIELD)
                .any(|(_, field)| base(field).is_some());
        is_there.then_some(map)
    }

    /// Returns the value of a field.
    #[must_use]
    pub fn get(self, name: &str) -> Option<FieldValue> {
        let field = self.entity.field(&FieldKey::Attribute(attribute(name)))?;
        shown(self.entity, name, field)
    }

    /// Returns the fields, sorted by name.
    pub fn fields(self) -> impl Iterator<Item = (&'a str, FieldValue)> {
        let held = self.entity.attributes(FIELD);
        held.filter_map(move |(name, field)| {
            let name = &name[FIELD.len()..];
            Some((name, shown(self.entity, name, field)?))
        })
    }

    /// Returns the number of fields.
    #[must_use]
    #[allow(
        clippy::len_without_is_empty,
        reason = "a map without fields does not exist"
    )]
    pub fn len(self) -> usize {
        let held = self.entity.attributes(FIELD);
        held.filter(|(_, field)| base(field).is_some()).count()
    }

    /// Returns the fields as a JSON object.
    #[must_use]
    pub fn to_json(self) -> Object<String, Value> {
        let fields = self.fields();
        fields
            .map(|(name, value)| (name.to_owned(), value.to_json()))
            .collect()
    }

    /// Returns the time of the newest value.
    #[must_use]
    pub fn updated(self) -> Timestamp {
        let shown = self.entity.attributes("").map(|(_, field)| field.shown());
        let values = shown.filter(|cell| cell.value != CellValue::Tombstone);
        let times = values.map(|cell| cell.rank.time());
        times.max().unwrap_or_default()
    }

    /// Returns true if somebody had deleted the map, and an edit that the deletion had not seen brought it back.
    #[must_use]
    pub fn is_revived(self) -> bool {
        self.entity.is_revived()
    }

    /// Returns the values that lost a merge, sorted by field and then by time, the latest first.
    #[must_use]
    pub fn conflicts(self) -> Vec<LostValue<'a>> {
        let mut lost = Vec::new();
        for (name, field) in self.entity.attributes(FIELD) {
            let shown = base(field);
            for cell in field
                .cells()
                .filter(|cell| shown.is_none_or(|shown| shown.dot != cell.dot))
            {
                let value = set_value(cell);
                if value.is_none() || value == shown.and_then(set_value) {
                    continue;
                }
                lost.extend(value.map(|value| LostValue {
                    field: &name[FIELD.len()..],
                    value,
                    dot: cell.dot,
                    at: cell.rank.time(),
                }));
            }
        }
        lost
    }
}

fn attribute(field: &str) -> String {
    format!("{FIELD}{field}")
}

/// Returns the value that was set in a cell, without what was counted since.
fn set_value(cell: &Cell) -> Option<FieldValue> {
    let (_, value) = SeenCounts::split(cell.bytes()?)?;
    FieldValue::decode(value)
}

/// Returns the cell that gives a field its value: the latest one, but a value that was set goes before a beginning by
/// counting, which only says that the field exists.
fn base(field: &Field) -> Option<&Cell> {
    let shown = Some(field.shown()).filter(|cell| cell.value != CellValue::Tombstone)?;
    let mut cells = field.cells();
    let set = cells.find(|cell| set_value(cell).is_some());
    Some(set.unwrap_or(shown))
}

fn shown(entity: &Entity, name: &str, field: &Field) -> Option<FieldValue> {
    let base = base(field)?;
    let (seen, _) = SeenCounts::split(base.bytes()?)?;
    let beyond = Counts::new(entity, name).beyond(&SeenCounts::decode(seen));
    let Some(value) = set_value(base) else {
        return Some(FieldValue::of_number(beyond));
    };
    if beyond == 0 {
        return Some(value);
    }
    let number = read_number(&value.clone().into_bytes());
    let counted = number.map(|number| FieldValue::of_number(number.saturating_add(beyond)));
    Some(counted.unwrap_or(value))
}

fn expires_ms(entity: &Entity) -> Option<u64> {
    let held = entity.field(&FieldKey::Attribute(EXPIRES.to_owned()))?;
    let bytes = held.shown().bytes()?.try_into().ok()?;
    Some(u64::from_be_bytes(bytes))
}

/// Returns the index row of a map that expires, even if it has expired already.
fn expiry_rows(key: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let expires_ms = expires_ms(entity).filter(|_| entity.is_visible());
    let row = expires_ms.map(|expires_ms| ExpiryRow { expires_ms, key });
    row.map(|row| row.encode(EXPIRY_TAG)).into_iter().collect()
}

/// Returns the cells of the write `dot` that removes a map that had expired by `before_ms`, or none if there is no such
/// map.
#[must_use]
pub fn remove_expired(entity: &Entity, before_ms: u64, dot: Dot) -> Vec<FieldCell> {
    let is_due = expires_ms(entity).is_some_and(|expires| expires <= before_ms);
    if is_due {
        delete(entity, dot)
    } else {
        Vec::new()
    }
}

/// Returns the cells of the write `dot` that deletes the map, or none if there is none.
#[must_use]
pub fn delete(entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    if entity.is_visible() {
        LwwMap::new(entity).remove(dot)
    } else {
        Vec::new()
    }
}

/// A write to a map. Its methods return the cells.
#[derive(Clone, Copy, Debug)]
pub struct MapEdit<'a> {
    /// The entity of the map.
    pub entity: &'a Entity,
    /// The GC frontier of the partition.
    pub frontier: &'a Frontier,
    /// The dot of the write.
    pub dot: Dot,
    /// The time of the write.
    pub time: Timestamp,
    /// The time at which an expired map counts as missing.
    pub now_ms: u64,
}

impl<'a> MapEdit<'a> {
    /// Returns the map before the write.
    #[must_use]
    pub fn map(&self) -> Option<Map<'a>> {
        Map::read(self.entity, self.now_ms)
    }

    /// Gives the map exactly these fields. Fields that have their value already are not written, so that an edit at the
    /// same time wins.
    #[must_use]
    pub fn put(
        &self,
        fields: &BTreeMap<String, FieldValue>,
        expires_ms: Option<u64>,
    ) -> Vec<FieldCell> {
        let (map, held) = (self.map(), self.held());
        let mut wanted = Attributes::new();
        for (name, value) in fields {
            let is_same = map.and_then(|map| map.get(name)).as_ref() == Some(value);
            if is_same && let Some(base) = held.get(&attribute(name)) {
                wanted.insert(attribute(name), base.clone());
                wanted.extend(Counts::new(self.entity, name).attributes(&held));
            } else {
                wanted.insert(attribute(name), self.encoded(name, &value.encode()));
            }
        }
        let expires = expires_ms.map(|ms| (EXPIRES.to_owned(), ms.to_be_bytes().to_vec()));
        wanted.extend(expires);
        self.write(wanted, &Attributes::new())
    }

    /// Sets fields, or deletes those without a value. The other fields stay.
    #[must_use]
    pub fn change(&self, changes: &BTreeMap<String, Option<FieldValue>>) -> Vec<FieldCell> {
        let (mut wanted, mut set) = (self.held(), Attributes::new());
        for (name, value) in changes {
            if let Some(value) = value {
                set.insert(attribute(name), self.encoded(name, &value.encode()));
            } else {
                for (name, _) in Counts::new(self.entity, name).attributes(&wanted) {
                    wanted.remove(&name);
                }
                wanted.remove(&attribute(name));
            }
        }
        self.write(wanted, &set)
    }

    /// Adds `by` to the number in a field, and returns the number after it. A missing field stands at 0.
    pub fn add(&self, name: &str, by: i64) -> Result<(Vec<FieldCell>, i64), AddError> {
        let counted = Counts::new(self.entity, name).add(by, self.dot, self.time);
        if let Some(value) = self.map().and_then(|map| map.get(name)) {
            let number = read_number(&value.into_bytes()).ok_or(AddError::NotANumber)?;
            return Ok((counted, added(number, by)?));
        }
        let begun = [(attribute(name), self.encoded(name, &[BEGUN_FORMAT]))];
        let mut cells = self.write(self.held(), &begun.into());
        cells.retain(|cell| counted.iter().all(|count| count.field != cell.field));
        cells.extend(counted);
        Ok((cells, by))
    }

    /// Sets when the map expires. Returns `None` if there is no map.
    #[must_use]
    pub fn expire(&self, expires_ms: Option<u64>) -> Option<Vec<FieldCell>> {
        self.map()?;
        let map = LwwMap::new(self.entity);
        Some(match expires_ms {
            Some(ms) => map.set(EXPIRES, &ms.to_be_bytes(), self.dot, self.time),
            None if self::expires_ms(self.entity).is_none() => Vec::new(),
            None => map.unset(EXPIRES, self.dot, self.time),
        })
    }

    /// Returns the cells that write the whole map as it is after `cells`, for an entity that holds nothing before them.
    #[must_use]
    pub fn whole(&self, cells: Vec<FieldCell>) -> Vec<FieldCell> {
        let after = merged(self.entity, &cells);
        let Some(map) = Map::read(&after, self.now_ms) else {
            return cells;
        };
        let fields = map.fields();
        let fields = fields
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let entity = &Entity::default();
        MapEdit { entity, ..*self }.put(&fields, map.expires_ms)
    }

    /// Returns the attributes of the map before the write.
    fn held(&self) -> Attributes {
        let held = self.map().map(|_| shown_attributes(self.entity));
        held.unwrap_or_default()
    }

    /// Returns the value of a field as it is stored, with the counts that this write has seen.
    fn encoded(&self, name: &str, value: &[u8]) -> Vec<u8> {
        Counts::new(self.entity, name).seen().with(value.to_vec())
    }

    /// Returns the cells after which the entity shows `wanted` and `set`. Those of `set` are written in any case.
    fn write(&self, mut wanted: Attributes, set: &Attributes) -> Vec<FieldCell> {
        let map = LwwMap::new(self.entity);
        let sets = set.iter();
        let mut cells: Vec<FieldCell> = sets
            .flat_map(|(name, value)| map.set(name, value, self.dot, self.time))
            .collect();
        wanted.extend(set.clone());
        if !wanted.keys().any(|name| name.starts_with(FIELD)) {
            // Without fields, nothing else must stay.
            wanted.clear();
        }
        let others = difference(self.entity, &wanted, self.dot, self.time);
        let others = others.set.into_iter().chain(others.deleted);
        cells.extend(others.filter(|cell| {
            let name = cell.field.attribute().unwrap_or_default();
            !set.contains_key(name)
        }));
        if !cells.is_empty() {
            cells.extend(map.clear(&self.frontier.vector, self.dot));
        }
        cells
    }
}

/// Returns the value of a field after a JSON merge patch (RFC 7396).
#[must_use]
pub fn patched(held: Option<Value>, patch: Value) -> Value {
    let Value::Object(patch) = patch else {
        return patch;
    };
    let mut object = match held {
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
