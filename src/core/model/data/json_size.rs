//! The size of data as JSON, which is what a read must send.
//!
//! JSON needs six bytes for a control character. So the stored size of a map does not bound its
//! response closely enough.

use std::io;

use grapevine_crdt::raw::{Cell, Entity, FieldCell, FieldKey};
use serde::Serialize;

use crate::{map::JSON_FORMAT, merged};

/// JSON needs at most this many bytes for one stored byte.
pub const MAX_EXPANSION: usize = 6;
/// A map with more JSON accepts no further text that consists mainly of escapes.
pub const MAX_ESCAPED_BYTES: usize = 12 * 1_024 * 1_024;
/// The maximum size of an item that a user can read. It fits a map with the most escapes, and
/// base64 in the rest of its space. Only a merge or an admin can exceed it.
pub const MAX_ITEM_BYTES: usize = 26 * 1_024 * 1_024;

/// A cell stores more than this many bytes that a read does not send.
const CELL_BYTES: usize = 32;

/// Returns the length of the JSON text of `value`.
pub fn json_bytes(value: &(impl Serialize + ?Sized)) -> usize {
    let mut counter = ByteCounter(0);
    serde_json::to_writer(&mut counter, value).map_or(usize::MAX, |()| counter.0)
}

/// Returns true if `cells` add escapes to a map whose JSON then exceeds [`MAX_ESCAPED_BYTES`].
/// Hidden values count too, because a later write can show them.
#[must_use]
pub fn adds_too_many_escapes(map: &Entity, cells: &[FieldCell]) -> bool {
    let added_bytes: usize = cells.iter().map(stored_bytes).sum();
    let expands_more_than_base64 = |change: &FieldCell| {
        sent_bytes((&change.field, &change.cell)) > stored_bytes(change) * 4 / 3 + CELL_BYTES
    };
    // Ordinary writes pass without a read of the map.
    if map.encoded_bytes() + added_bytes <= MAX_ESCAPED_BYTES / MAX_EXPANSION
        || !cells.iter().any(expands_more_than_base64)
    {
        return false;
    }
    let size = |entity: &Entity| entity.cells().map(sent_bytes).sum::<usize>();
    size(&merged(map, cells)) > size(map).max(MAX_ESCAPED_BYTES)
}

fn stored_bytes(FieldCell { field, cell }: &FieldCell) -> usize {
    field.attribute().map_or(0, str::len) + cell.bytes().map_or(0, <[u8]>::len)
}

/// Returns the approximate size of the name and the value of a cell as JSON.
fn sent_bytes((field, cell): (&FieldKey, &Cell)) -> usize {
    if cell.is_marker() {
        return 0;
    }
    let value = match cell.bytes().unwrap_or_default() {
        [JSON_FORMAT, json @ ..] | json @ [] => json.len(),
        [_format, bytes @ ..] => str::from_utf8(bytes).map_or(bytes.len() * 4 / 3, json_bytes),
    };
    json_bytes(&field.attribute()) + value
}

struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
