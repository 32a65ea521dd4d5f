//! Keeps the conflicts that a write must not settle (rule 13 of `docs/reference/merging.md`).
//!
//! For example, one node stores Bob's note, and then Ann's, which wins. A causal context cannot
//! leave out an earlier write of a replica. So the next edit replaces both cells, although the
//! person saw only Ann's. That edit therefore *moves* Bob's note to an attribute of its own. There
//! it stays a conflict, with its time and its author, until a marker cancels it.

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, HiddenValues, Rank,
    SINGLE_VALUE_PREFIX, Timestamp, Value,
};
use grapevine_model::{MAX_CONFLICT_AGE_MS, MAX_CONFLICTS_PER_FIELD, merged};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::conflicts::{ConflictPosition, lost_values};
use crate::fields::attributes::{encode_value, stored_field};

const FORMAT: u8 = 1;

/// The value of a conflict, as it is stored when it moves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LostValue {
    /// The attribute that gets the value if somebody chooses it.
    pub(super) attribute: String,
    /// The attribute that had its cell. It differs for a twin.
    pub(super) source: String,
    pub(super) rank: Rank,
    pub(super) dot: Dot,
    pub(super) author: Option<String>,
    pub(super) bytes: Vec<u8>,
}

impl LostValue {
    pub(super) fn position(&self) -> ConflictPosition {
        ConflictPosition {
            attribute: self.source.clone(),
            order: core::cmp::Reverse((self.rank, self.dot)),
        }
    }

    fn key(&self) -> FieldKey {
        FieldKey::Attribute(format!("{SINGLE_VALUE_PREFIX}{}", self.position().id()))
    }

    pub(super) fn has_cell(&self, entity: &Entity) -> bool {
        stored_field(entity, &self.source)
            .is_some_and(|field| field.cells().any(|cell| cell.dot == self.dot))
    }

    /// Returns the cell of the write `dot` that cancels the value after it has moved.
    fn marker(&self, field: &Field, dot: Dot) -> FieldCell {
        FieldCell::new(
            self.key(),
            Rank::default(),
            dot,
            field.seen(),
            Value::Tombstone,
        )
    }
}

/// Returns the values that have moved, each with its field.
pub(super) fn read_all(entity: &Entity) -> impl Iterator<Item = (LostValue, &Field)> {
    entity
        .attributes(SINGLE_VALUE_PREFIX)
        .filter_map(|(_, field)| {
            let value = codec::decode_versioned(FORMAT, field.winner().bytes()?).ok()?;
            Some((value, field))
        })
}

fn written<'a>(cells: &'a [FieldCell], attribute: &str) -> Option<&'a Cell> {
    let found = cells
        .iter()
        .find(|cell| cell.field.attribute() == Some(attribute));
    Some(&found?.cell)
}

/// A write has one cell for each field.
fn put(cells: &mut Vec<FieldCell>, cell: FieldCell) {
    cells.retain(|other| other.field != cell.field);
    cells.push(cell);
}

/// Cancels the moved conflicts of the attributes in `cells`. A writer that has not read the whole
/// entity cancels only those that it had `seen`.
pub(crate) fn settle(entity: &Entity, cells: &mut Vec<FieldCell>, seen: Option<&CausalContext>) {
    for (value, field) in read_all(entity) {
        if let Some(cell) = written(cells, &value.attribute)
            && seen.is_none_or(|seen| seen.covers(value.dot) || seen.covers(field.winner().dot))
        {
            let marker = value.marker(field, cell.dot);
            put(cells, marker);
        }
    }
}

/// Lets the `cells` of the write `dot` cancel `value`, if it has moved.
pub(super) fn cancel_moved(
    entity: &Entity,
    cells: &mut Vec<FieldCell>,
    value: &LostValue,
    dot: Dot,
) {
    if let Some(field) = entity.field(&value.key())
        && field.winner().bytes().is_some()
    {
        put(cells, value.marker(field, dot));
    }
}

/// Changes the `cells` of a write so that these `values` stay conflicts.
pub(super) fn keep(entity: &Entity, cells: &mut Vec<FieldCell>, values: Vec<LostValue>) {
    let Some(dot) = cells.first().map(|first| first.cell.dot) else {
        return;
    };
    let after = merged(entity, cells);
    for value in values {
        let key = value.key();
        cells.retain(|cell| cell.field != key);
        if value.has_cell(entity) && !value.has_cell(&after) {
            let bytes = Value::Bytes(encode_value(FORMAT, &value));
            let seen = entity.field(&key).map(Field::seen).unwrap_or_default();
            cells.push(FieldCell::new(key, value.rank, dot, seen, bytes));
        }
    }
}

/// Completes the `cells` of an offline edit. It settles the conflicts that the person saw as values
/// or wrote, and in a field that it removes also the `hidden` ones. All others stay.
pub(super) fn complete_edit(
    entity: &Entity,
    cells: &mut Vec<FieldCell>,
    hidden: &HiddenValues,
    is_observed: &dyn Fn(Dot) -> bool,
) {
    let after = merged(entity, cells);
    if !entity.has_conflicts() && !after.has_conflicts() {
        return;
    }
    let remaining = lost_values(&after);
    let mut values = [lost_values(entity), remaining.clone()].concat();
    values.retain(|value| written(cells, &value.attribute).is_some());
    let (settled, staying): (Vec<_>, Vec<_>) = values.into_iter().partition(|value| {
        let is_removed = written(cells, &value.attribute)
            .and_then(Cell::bytes)
            .is_none();
        if hidden.contains(value.dot, [&*value.attribute]) {
            is_removed
        } else {
            is_observed(value.dot)
        }
    });
    for value in settled {
        cancel(&after, cells, &value, &remaining);
    }
    keep(entity, cells, staying);
}

/// Lets `cells` cancel a value that is left in `after` only because of its causal context. Other
/// cells of its replica may go with it, if they are among the `conflicts` and so can move.
fn cancel(after: &Entity, cells: &mut Vec<FieldCell>, value: &LostValue, conflicts: &[LostValue]) {
    let dot = cells[0].cell.dot;
    cancel_moved(after, cells, value, dot);
    let Some(field) = stored_field(after, &value.source) else {
        return;
    };
    let can_move = |cell: &Cell| {
        conflicts
            .iter()
            .any(|other| other.dot == cell.dot && other.source == value.source)
    };
    let replaced: Vec<_> = field
        .cells()
        .filter(|cell| cell.dot.replica == value.dot.replica && cell.dot <= value.dot)
        .collect();
    if replaced
        .iter()
        .all(|cell| cell.is_marker() || can_move(cell))
        && let Some(new) = cells
            .iter_mut()
            .find(|cell| cell.field.attribute() == Some(&value.source))
    {
        for cell in replaced {
            new.cell.seen.merge(&cell.seen);
            new.cell.seen.insert(cell.dot);
        }
    }
}

/// Returns the cells of the write `dot` that cancels the moved conflicts beyond the limits.
pub(crate) fn trim(entity: &Entity, dot: Dot, now: Timestamp) -> Vec<FieldCell> {
    let mut values: Vec<_> = read_all(entity).collect();
    values.sort_by_key(|(value, _)| (value.attribute.clone(), value.position().order));
    values
        .chunk_by(|(one, _), (other, _)| one.attribute == other.attribute)
        .flat_map(|values| values.iter().enumerate())
        .filter(|(index, (value, _))| {
            let age_ms = now.unix_ms().saturating_sub(value.rank.time().unix_ms());
            *index >= MAX_CONFLICTS_PER_FIELD || age_ms > MAX_CONFLICT_AGE_MS
        })
        .map(|(_, (value, field))| value.marker(field, dot))
        .collect()
}
