//! Files. A file is a row of key-values that never change, called its parts.
//!
//! The key of a file is `<record key>/~files/<id>`, where the id is a UUID in lower case. The key
//! of a part adds a slash and its number, from `000000`.
//!
//! A write after which a map no longer names a file leaves a *release mark* in that map: a
//! tombstone with the time of the write. A late edit can name the file again, so the file must not
//! be deleted at once.

use std::{cell::LazyCell, collections::BTreeSet};

use grapevine_crdt::raw::{
    Cell, Dot, Entity, FieldCell, FieldKey, LazyOrMap, LwwMapView, OrMapView, Timestamp,
};
use serde_json::Value;

use super::{kv::KeyValue, map::stored_values};
use crate::{Collection, EntityId, Mutation, merged, short_hash};

/// The size of every part except the last.
pub const PART_BYTES: usize = 256 * 1_024;
/// The segment of a key after which the files of a record follow.
pub(crate) const FILES_SEGMENT: &str = "~files";
const SEPARATOR: &str = "/~files/";
const ID_CHARS: usize = 36;
const NUMBER_DIGITS: usize = 6;
/// The start of the name of a release mark. The [`file_hash`] follows.
const RELEASE_PREFIX: &str = "released/";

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

/// Returns a short name for the key of a file.
#[must_use]
pub fn file_hash(file_key: &str) -> String {
    format!("{:032x}", short_hash(file_key.as_bytes()))
}

/// Returns the [`file_hash`] of each file that a map names, or has named after `since_ms`.
/// Conflicts and expired values count too.
#[must_use]
pub fn used_files(map: &Entity, since_ms: u64) -> Vec<String> {
    let released = map
        .attributes(RELEASE_PREFIX)
        .filter(|(_, field)| field.winner().rank.time().unix_ms() > since_ms)
        .map(|(name, _)| name[RELEASE_PREFIX.len()..].to_owned());
    let named = named_files(&OrMapView::new(map));
    let named = named.iter().map(|file| file_hash(file));
    named.chain(released).collect()
}

/// Returns the release marks for the `cells` of the write `dot` at `time` to a map.
#[must_use]
pub fn release_marks(map: &Entity, cells: &Mutation, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    let may_name_file = |cell: &Cell| {
        let mut windows = cell.bytes().unwrap_or_default().windows(SEPARATOR.len());
        windows.any(|bytes| bytes == SEPARATOR.as_bytes())
    };
    // Few writes replace the key of a file, and only these need to decode values.
    // A mask can remove such a key from any value above it. A large map is not searched for one.
    let may_mask_file =
        LazyCell::new(|| map.is_large() || map.cells().any(|(_, cell)| may_name_file(cell)));
    let keys = cells.iter().map(|cell| &cell.field);
    let paths: Vec<_> = keys
        .filter(|key| (key.is_mask() && *may_mask_file) || map.cells_of(key).any(may_name_file))
        .filter_map(FieldKey::map_path)
        .collect();
    if paths.is_empty() {
        return Vec::new();
    }
    let [before, after] = [map, cells.after(map)]
        .map(|entity| named_files(&LazyOrMap::new(entity, 0).partial(paths.iter().cloned())));
    let marks = before.difference(&after).flat_map(|file| {
        let name = format!("{RELEASE_PREFIX}{}", file_hash(file));
        LwwMapView::new(map).unset(&name, dot, time)
    });
    marks.collect()
}

fn named_files(map: &OrMapView<'_>) -> BTreeSet<String> {
    let mut files = BTreeSet::new();
    let mut values = stored_values(map);
    while let Some(value) = values.pop() {
        match value {
            Value::String(text) if record_key(&text).is_some() => {
                files.insert(text);
            }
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
