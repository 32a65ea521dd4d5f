//! Limits the memory of parsed JSON. It can be a hundred times as large as its text.

use grapevine_crdt::raw::{Cell, Entity, FieldCell, OrMapView};

use super::value::JSON_FORMAT;
use crate::merged;

/// The maximum number of JSON values in a body or a map. Parsed, each takes about 64 bytes, however
/// short its text is.
pub const MAX_VALUES: usize = 1_000_000;
/// An object takes as much memory as this many values.
pub const VALUES_PER_OBJECT: usize = 10;

/// A cell with at least this many bytes for each value is bounded by the size limit of its map.
const SPARSE_BYTES_PER_VALUE: usize = 6;
/// The approximate size of a cell without its value.
const CELL_BYTES: usize = 64;

/// Counts the values of a JSON text, without parsing it.
#[must_use]
pub fn count_values(json: &[u8]) -> usize {
    let mut values = 0;
    let mut is_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, is_text) {
            (b'"', _) => is_text = !is_text,
            (b'\\', true) => _ = bytes.next(),
            (_, false) => values += weight(*byte),
            (_, true) => {}
        }
    }
    values
}

/// Returns true if `cells` add values to a map that then has more than [`MAX_VALUES`].
#[must_use]
pub fn adds_too_many_values(map: &Entity, cells: &[FieldCell]) -> bool {
    let added = || cells.iter().map(|change| &change.cell);
    // Most writes pass without a read of the map, and nearly all others without a view of it.
    if added().all(is_sparse) {
        return false;
    }
    let stored = map.cells().map(|(_, cell)| max_values(cell));
    if stored.chain(added().map(max_values)).sum::<usize>() <= MAX_VALUES {
        return false;
    }
    let after = stored_values(&merged(map, cells));
    after > MAX_VALUES && after > stored_values(map)
}

const fn weight(byte: u8) -> usize {
    match byte {
        b',' | b'[' => 1,
        b'{' => VALUES_PER_OBJECT,
        _ => 0,
    }
}

/// Returns an upper bound, because it also counts the characters of texts.
fn max_values(cell: &Cell) -> usize {
    cell.bytes()
        .unwrap_or_default()
        .iter()
        .copied()
        .map(weight)
        .sum()
}

fn is_sparse(cell: &Cell) -> bool {
    max_values(cell) * SPARSE_BYTES_PER_VALUE <= CELL_BYTES + cell.bytes().unwrap_or_default().len()
}

/// Hidden and expired values count too, because reads decode them.
fn stored_values(entity: &Entity) -> usize {
    let map = OrMapView::new(entity);
    let mut values = 0;
    for name in map.names(0) {
        for entry in map.writes(name, 0) {
            if let [JSON_FORMAT, json @ ..] = entry.bytes {
                values += count_values(json);
            }
        }
    }
    values
}
