//! Files. A file is a row of key-values that never change, called its parts.
//!
//! The key of a file is `<record key>/~files/<id>`, where the id is a UUID in lower case. The key
//! of a part adds a slash and its number, from `000000`.

use grapevine_crdt::raw::{Entity, FieldCell, OrMapView};
use serde_json::Value;

use super::{kv::KeyValue, map::stored_values};
use crate::{Collection, EntityId, merged};

/// The size of every part except the last.
pub const PART_BYTES: usize = 256 * 1_024;
const SEPARATOR: &str = "/~files/";
const ID_CHARS: usize = 36;
const NUMBER_DIGITS: usize = 6;

/// Returns true if an entity of any collection is a part of a file.
#[must_use]
pub fn is_part(id: &EntityId) -> bool {
    id.collection() == Collection::Kv && file_key(id.key()).is_some()
}

/// Returns the key of the file that a part belongs to; `None` for any other key.
#[must_use]
pub fn file_key(part_key: &str) -> Option<&str> {
    let (rest, number) = split_end(part_key, NUMBER_DIGITS)?;
    let file_key = rest.strip_suffix('/')?;
    record_key(file_key)?;
    let is_number = number.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some(file_key)
}

/// Returns the key of the record that a file belongs to; `None` for any other key.
#[must_use]
pub fn record_key(file_key: &str) -> Option<&str> {
    let (rest, id) = split_end(file_key, ID_CHARS)?;
    let record_key = rest.strip_suffix(SEPARATOR)?;
    let is_uuid = id.bytes().enumerate().all(|(index, byte)| match index {
        8 | 13 | 18 | 23 => byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
    });
    (is_uuid && !record_key.is_empty()).then_some(record_key)
}

/// Returns the key of the part with this number.
#[must_use]
pub fn part_key(file_key: &str, number: u64) -> String {
    format!("{file_key}/{number:0NUMBER_DIGITS$}")
}

/// Returns true if `cells` replace the bytes of a stored part with others.
#[must_use]
pub fn changes_part(part: &Entity, cells: &[FieldCell], now_ms: u64) -> bool {
    KeyValue::read(part, now_ms).is_some_and(|old| {
        KeyValue::read(&merged(part, cells), now_ms).is_some_and(|new| new.bytes != old.bytes)
    })
}

/// Returns the keys of files in all values of a map, also in conflicts and in expired values.
#[must_use]
pub fn named_files(map: &Entity) -> Vec<String> {
    let mut files = Vec::new();
    let mut values = stored_values(&OrMapView::new(map));
    while let Some(value) = values.pop() {
        match value {
            Value::String(text) if record_key(&text).is_some() => files.push(text),
            Value::Array(items) => values.extend(items),
            Value::Object(members) => values.extend(members.into_values()),
            _ => {}
        }
    }
    files
}

fn split_end(text: &str, bytes: usize) -> Option<(&str, &str)> {
    text.split_at_checked(text.len().checked_sub(bytes)?)
}
