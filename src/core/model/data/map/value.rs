//! The values of fields, and their limits.
//!
//! Clients that know no JSON store bytes. Bytes in UTF-8 are a JSON string, and others are shown as
//! `{"$base64": "..."}`, which a client can send back.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::{Map as Object, Value, json};

use crate::data::exact_json::RESERVED_NAME;

/// The maximum length of the name of a field, in bytes.
pub(crate) const MAX_FIELD_BYTES: usize = 1_024;
/// The maximum number of arrays and objects inside each other in a value. Lists and dumps add
/// levels, and many parsers stop at 128.
pub(super) const MAX_DEPTH: usize = 64;
/// The maximum size of all paths of one patch together, in bytes. Each is stored in full.
pub(super) const MAX_PATHS_BYTES: usize = 8 * 1_024 * 1_024;
/// The maximum number of paths of one patch. Each costs the writer some microseconds, also if the
/// map then turns out to be too large.
pub(super) const MAX_PATHS: usize = 100_000;

/// The member of the JSON object that stands for bytes.
pub(super) const BASE64: &str = "$base64";
/// The member of the JSON object that stands for a value which is stored as a whole.
pub(super) const REPLACE: &str = "$replace";

pub(super) const BYTES_FORMAT: u8 = 1;
pub(crate) const JSON_FORMAT: u8 = 2;
/// The name of a user that a node has written. It reads like other bytes, but is never a conflict.
const STAMP_FORMAT: u8 = 3;

/// Returns true for the stored form of a stamp.
pub(super) fn is_stamp(encoded: &[u8]) -> bool {
    encoded.first() == Some(&STAMP_FORMAT)
}

/// The reason why a map or a field is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidMap {
    /// The name of a field is too long.
    #[error("the name of a field must have at most {MAX_FIELD_BYTES} bytes")]
    LongName,
    /// The text after `$base64` cannot be decoded.
    #[error("{BASE64} must be padded base64 (RFC 4648, section 4)")]
    Base64,
    /// The value is nested too deeply.
    #[error("a value must have at most {MAX_DEPTH} levels of arrays and objects")]
    Deep,
    /// A field, or a member of an object in it, has a name that could not be read back.
    #[error("{RESERVED_NAME} is a reserved name; choose another")]
    ReservedName,
    /// The paths of a patch are too long together.
    #[error(
        "the paths of a patch must have at most {MAX_PATHS_BYTES} bytes together; store large objects with {REPLACE}"
    )]
    LongPaths,
    /// A patch has too many paths.
    #[error("one write can name at most {MAX_PATHS} fields and members; send it in parts")]
    ManyPaths,
}

/// Checks a value that is inside of `depth` arrays and objects.
fn check_value(json: &Value, depth: usize) -> Result<(), InvalidMap> {
    let check_inner = |inner| check_value(inner, depth + 1);
    match json {
        Value::Array(_) | Value::Object(_) if depth >= MAX_DEPTH => Err(InvalidMap::Deep),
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
    /// A JSON value that is not a string.
    Json(Value),
}

impl FieldValue {
    /// Reads the value of a field from a request.
    pub fn from_json(mut json: Value) -> Result<Self, InvalidMap> {
        if let Some(literal) = only_member(&mut json, REPLACE) {
            return Self::literal(literal.take(), 0);
        }
        if let Some(text) = only_member(&mut json, BASE64) {
            let bytes = text.as_str().and_then(|text| STANDARD.decode(text).ok());
            return bytes.map(Self::Bytes).ok_or(InvalidMap::Base64);
        }
        Self::literal(json, 0)
    }

    /// Returns what a request must have to store a field that a read has shown as `json`.
    #[must_use]
    pub fn escape(json: Value) -> Value {
        // Only an object or an array can have a special meaning, or be refused.
        if !json.is_object() && !json.is_array() {
            return json;
        }
        match Self::from_json(json.clone()) {
            Ok(value) if value.to_json() == json => json,
            Ok(_) | Err(_) => json!({ REPLACE: json }),
        }
    }

    /// Like [`Self::escape`], for a merge patch. That would merge an object, and remove a null.
    #[must_use]
    pub fn escape_in_patch(json: Value) -> Value {
        match Self::from_json(json.clone()) {
            Ok(Self::Json(Value::Null | Value::Object(_))) => json!({ REPLACE: json }),
            Ok(_) | Err(_) => Self::escape(json),
        }
    }

    /// Takes `json` as it is, for a path inside of `depth` objects.
    pub(super) fn literal(json: Value, depth: usize) -> Result<Self, InvalidMap> {
        match json {
            Value::String(text) => Ok(Self::Bytes(text.into_bytes())),
            json => check_value(&json, depth).map(|()| Self::Json(json)),
        }
    }

    pub(super) const fn is_object(&self) -> bool {
        matches!(self, Self::Json(Value::Object(_)))
    }

    pub(super) fn into_json(self) -> Value {
        match self {
            Self::Json(json) => json,
            Self::Bytes(bytes) => match String::from_utf8(bytes) {
                Ok(text) => text.into(),
                Err(error) => json!({ BASE64: STANDARD.encode(error.as_bytes()) }),
            },
        }
    }

    /// Returns the value as JSON.
    #[must_use]
    pub fn to_json(&self) -> Value {
        self.clone().into_json()
    }

    /// Returns the value for clients that know no JSON.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Json(json) => json.to_string().into_bytes(),
        }
    }

    pub(super) fn from_number(number: i128) -> Self {
        match i64::try_from(number) {
            Ok(number) => Self::Json(number.into()),
            Err(_) => Self::Bytes(number.to_string().into_bytes()),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => [&[BYTES_FORMAT], &bytes[..]].concat(),
            Self::Json(json) => {
                let mut encoded = vec![JSON_FORMAT];
                serde_json::to_writer(&mut encoded, json).expect("each JSON value has a text");
                encoded
            }
        }
    }

    /// Encodes the value of a stamp. Of concurrent stamps, the latest wins without a conflict.
    #[must_use]
    pub fn encode_stamp(&self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => [&[STAMP_FORMAT], &bytes[..]].concat(),
            Self::Json(_) => self.encode(),
        }
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        match encoded.split_first()? {
            (&(BYTES_FORMAT | STAMP_FORMAT), bytes) => Some(Self::Bytes(bytes.to_vec())),
            (&JSON_FORMAT, json) => serde_json::from_slice(json).ok().map(Self::Json),
            _ => None,
        }
    }
}

/// Returns what a put must have to store `fields` as they are.
#[must_use]
pub fn escape_fields(mut fields: Object<String, Value>) -> Object<String, Value> {
    for json in fields.values_mut() {
        *json = FieldValue::escape(json.take());
    }
    fields
}

/// Returns the member `name`, if `json` is an object that has no other.
pub(super) fn only_member<'a>(json: &'a mut Value, name: &str) -> Option<&'a mut Value> {
    json.as_object_mut()
        .filter(|object| object.len() == 1)?
        .get_mut(name)
}

/// Checks the name of a field.
pub fn check_field(name: &str) -> Result<(), InvalidMap> {
    if name == RESERVED_NAME {
        return Err(InvalidMap::ReservedName);
    }
    let fits = name.len() <= MAX_FIELD_BYTES;
    fits.then_some(()).ok_or(InvalidMap::LongName)
}
