//! Totals over all cells of an entity. It updates them with each merged cell, so a change of one
//! field visits no other.

use crate::raw::{
    Field, FieldKey, Value,
    or_map::{Content, content, is_single_value},
};

/// The totals that every write needs, also for a small entity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CellTotals {
    pub(crate) fields: usize,
    /// The number of fields that are neither registers nor attributes.
    pub(crate) untimed: usize,
    pub(crate) value_bytes: usize,
    /// The number of tombstones, removals and clearings.
    pub(crate) deletions: usize,
    /// The number of values that lost in an attribute, or that a map stores beside a concurrent one.
    pub(crate) conflicts: usize,
    /// The number of cells that a user wrote, without tombstones.
    pub(crate) contents: usize,
    /// The number of cells that a clean-up of a map may remove.
    pub(crate) temporary: usize,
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

    pub(crate) fn count(&mut self, key: &FieldKey, field: &Field, sign: Sign) {
        sign.apply(&mut self.fields, 1);
        sign.apply(&mut self.untimed, (!key.is_timed()).into());
        let is_removal = matches!(key, FieldKey::Removal(_) | FieldKey::Clearing(_));
        for (index, cell) in field.cells().enumerate() {
            let is_tombstone = matches!(cell.value, Value::Tombstone);
            let is_conflict = (index > 0 && !is_tombstone && key.attribute().is_some())
                || is_single_value(key, cell);
            let is_temporary = content(cell).is_some_and(Content::is_temporary);
            sign.apply(&mut self.value_bytes, cell.value.size());
            sign.apply(&mut self.deletions, (is_removal || is_tombstone).into());
            sign.apply(&mut self.conflicts, is_conflict.into());
            sign.apply(
                &mut self.contents,
                (key.is_content() && !is_tombstone).into(),
            );
            sign.apply(&mut self.temporary, is_temporary.into());
        }
    }
}
