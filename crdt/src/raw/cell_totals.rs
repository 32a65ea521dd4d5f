//! Totals over all cells of an entity. It updates them with each merged cell, so a change of one
//! field visits no other.

use crate::raw::{
    Field, FieldKey, Value,
    or_map::{Content, content, is_map_creation, is_nested, is_single_value},
};

/// The approximate encoded size of a tombstone, without its name and its causal context.
const TOMBSTONE_BYTES: usize = 28;
/// The approximate encoded size of another cell, without its name and its value.
const CELL_BYTES: usize = 48;
/// The approximate encoded size of a dot.
const DOT_BYTES: usize = 21;

/// The totals that every write needs, also for a small entity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CellTotals {
    pub(crate) fields: usize,
    /// The number of fields that are neither registers nor attributes.
    pub(crate) untimed: usize,
    pub(crate) value_bytes: usize,
    /// The size of the values and increments of users, with their names.
    pub(crate) data_bytes: usize,
    pub(crate) tombstone_bytes: usize,
    /// The part of `tombstone_bytes` that the markers of offline edits take.
    pub(crate) edit_marker_bytes: usize,
    /// The number of tombstones, removals and clearings.
    pub(crate) deletions: usize,
    /// The number of values that lost in an attribute, or that a map stores beside a concurrent
    /// one.
    pub(crate) conflicts: usize,
    /// The number of cells that a user wrote, without tombstones.
    pub(crate) contents: usize,
    /// The number of cells that a clean-up of a map may remove.
    pub(crate) temporary: usize,
    /// The number of creations of a map.
    pub(crate) creations: usize,
    /// The number of values and slots that do not create their map.
    pub(crate) edits: usize,
    /// The number of nested values, creations of objects, and masks.
    pub(crate) nested: usize,
}

/// The direction of a change of the totals.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    Plus,
    Minus,
}

impl Sign {
    const fn apply(self, total: &mut usize, amount: usize) {
        match self {
            Self::Plus => *total += amount,
            Self::Minus => *total -= amount,
        }
    }
}

impl CellTotals {
    pub(crate) fn new(fields: &[(FieldKey, Field)]) -> Self {
        let mut totals = Self::default();
        for (key, field) in fields {
            totals.count(key, field, Sign::Plus);
        }
        totals
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        CELL_BYTES * self.contents + self.data_bytes.max(self.value_bytes) + self.tombstone_bytes
    }

    pub(crate) fn count(&mut self, key: &FieldKey, field: &Field, sign: Sign) {
        sign.apply(&mut self.fields, 1);
        sign.apply(&mut self.untimed, (!key.is_timed()).into());
        let is_removal = matches!(key, FieldKey::Removal(_) | FieldKey::Clearing(_));
        let name_bytes = key.attribute().map_or(0, str::len);
        for (index, cell) in field.cells().enumerate() {
            let is_tombstone = matches!(cell.value, Value::Tombstone);
            let is_conflict = (index > 0 && !is_tombstone && key.attribute().is_some())
                || is_single_value(key, cell);
            sign.apply(&mut self.value_bytes, cell.value.size());
            if is_tombstone {
                let bytes = TOMBSTONE_BYTES + name_bytes + DOT_BYTES * cell.seen.len();
                sign.apply(&mut self.tombstone_bytes, bytes);
                if key.is_edit_marker() {
                    sign.apply(&mut self.edit_marker_bytes, bytes);
                }
            } else if content(cell).map_or(cell.value.size() > 0, Content::is_data) {
                sign.apply(&mut self.data_bytes, name_bytes + cell.value.size());
            }
            sign.apply(&mut self.deletions, (is_removal || is_tombstone).into());
            sign.apply(&mut self.conflicts, is_conflict.into());
            sign.apply(
                &mut self.contents,
                (key.is_content() && !is_tombstone).into(),
            );
            if let Some(content) = content(cell) {
                sign.apply(&mut self.temporary, content.is_temporary().into());
                sign.apply(&mut self.creations, is_map_creation(key).into());
                sign.apply(&mut self.edits, content.is_edit().into());
                sign.apply(&mut self.nested, is_nested(key).into());
            }
        }
    }
}
