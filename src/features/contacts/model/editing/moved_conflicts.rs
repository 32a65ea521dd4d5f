//! Keeps the conflicts that a write must not settle (rule 13 of `docs/reference/merging.md`).
//!
//! For example, one node stores Bob's note, and then Ann's, which wins. A causal context cannot
//! leave out an earlier write of a replica. So the next edit replaces both cells, although the
//! person saw only Ann's. That edit therefore *moves* Bob's note to an attribute of its own. There
//! it stays a conflict, with its time and its author, until a marker cancels it.
//!
//! A write that stores the other values again moves conflicts in the same way, for example one that
//! restores a contact. A merge moves them to the remaining contact.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, HiddenValues, MAX_CONFLICTS,
    Rank, SINGLE_VALUE_PREFIX, Seq, Value,
};
use grapevine_model::merged;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::conflicts::{ConflictPosition, json_value, lost_values};
use crate::{
    fields::{
        attributes::{MERGED_PREFIX, encode_value, stored_field},
        entries::visible,
    },
    undo::trash::before_deletion,
};

const FORMAT: u8 = 1;

/// The value of a conflict, as it is stored when it moves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LostValue {
    /// The attribute that gets the value if somebody chooses it.
    pub(crate) attribute: String,
    /// The attribute that had its cell. It differs for a twin, and for a merged contact.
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

    /// Returns the value as a conflict of `attribute`, in the contact that the contact `id` is
    /// merged into.
    pub(super) fn merged_from(self, id: &str, attribute: String) -> Self {
        Self {
            source: format!("{MERGED_PREFIX}{id}/{}", self.attribute),
            attribute,
            // The dot is from another partition. No reader of this contact has observed it.
            dot: Dot::new(self.dot.replica, Seq::new(u64::MAX)),
            ..self
        }
    }

    /// Returns true for a result of [`Self::merged_from`] with this `id`.
    pub(super) fn is_merged_from(&self, id: &str) -> bool {
        self.source.starts_with(&format!("{MERGED_PREFIX}{id}/"))
    }

    fn key(&self) -> FieldKey {
        FieldKey::Attribute(format!("{SINGLE_VALUE_PREFIX}{}", self.position().id()).into())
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

pub(crate) fn written<'a>(cells: &'a [FieldCell], attribute: &str) -> Option<&'a Cell> {
    let found = cells
        .iter()
        .find(|cell| cell.field.attribute() == Some(attribute));
    Some(&found?.cell)
}

/// Like [`written`], for many searches.
fn by_attribute(cells: &[FieldCell]) -> BTreeMap<&str, &Cell> {
    cells
        .iter()
        .filter_map(|cell| Some((cell.field.attribute()?, &cell.cell)))
        .collect()
}

/// Replaces the cells of these fields; `None` removes one. A write has one cell for each field.
fn replace(cells: &mut Vec<FieldCell>, changes: BTreeMap<FieldKey, Option<FieldCell>>) {
    cells.retain(|cell| !changes.contains_key(&cell.field));
    cells.extend(changes.into_values().flatten());
}

/// Cancels the moved conflicts of the attributes in `cells`. A writer that has not read the whole
/// entity cancels only those that it had `seen`.
pub(crate) fn settle(entity: &Entity, cells: &mut Vec<FieldCell>, seen: Option<&CausalContext>) {
    let written = by_attribute(cells);
    let mut markers = BTreeMap::new();
    for (value, field) in read_all(entity) {
        if let Some(cell) = written.get(&*value.attribute)
            && seen.is_none_or(|seen| seen.covers(value.dot) || seen.covers(field.winner().dot))
        {
            markers.insert(value.key(), Some(value.marker(field, cell.dot)));
        }
    }
    replace(cells, markers);
}

/// Lets the `cells` of the write `dot` cancel those of `values` that have moved.
pub(super) fn cancel_moved(
    entity: &Entity,
    cells: &mut Vec<FieldCell>,
    values: &[LostValue],
    dot: Dot,
) {
    let mut markers = BTreeMap::new();
    for value in values {
        if let Some(field) = entity.field(&value.key())
            && field.winner().bytes().is_some()
        {
            markers.insert(value.key(), Some(value.marker(field, dot)));
        }
    }
    replace(cells, markers);
}

/// Changes the `cells` of a write so that these `values` are conflicts after it.
pub(crate) fn keep(entity: &Entity, cells: &mut Vec<FieldCell>, values: Vec<LostValue>) {
    let Some(dot) = cells.first().map(|first| first.cell.dot) else {
        return;
    };
    if values.is_empty() {
        return;
    }
    let after = merged(entity, cells);
    let removed = entity.removed();
    let mut changes = BTreeMap::new();
    for value in values {
        let key = value.key();
        let field = entity.field(&key);
        // A cell that a removal covers may be garbage-collected on other nodes.
        let has_moved = field
            .map(Field::winner)
            .is_some_and(|cell| cell.bytes().is_some() && !removed.covers(cell.dot));
        let cell = (!has_moved && !value.has_cell(&after)).then(|| {
            let bytes = Value::Bytes(encode_value(FORMAT, &value));
            let seen = field.map_or_default(Field::seen);
            FieldCell::new(key.clone(), value.rank, dot, seen, bytes)
        });
        changes.insert(key, cell);
    }
    replace(cells, changes);
}

/// Keeps the [`unchanged_conflicts`] of `before`.
pub(crate) fn keep_unchanged(entity: &Entity, cells: &mut Vec<FieldCell>, before: &Entity) {
    let values = unchanged_conflicts(entity, cells, before);
    keep(entity, cells, values);
}

/// Returns the conflicts of `before` whose visible value is the same after the `cells` of a write
/// to `entity` (rule 14). `before` is the contact as it is, or a state that the write restores.
pub(crate) fn unchanged_conflicts(
    entity: &Entity,
    cells: &[FieldCell],
    before: &Entity,
) -> Vec<LostValue> {
    if cells.is_empty() || !before.has_conflicts() {
        return Vec::new();
    }
    let states = [visible(before), visible(&merged(entity, cells))];
    let mut values = lost_values(before);
    values.retain(|LostValue { attribute, .. }| {
        let [old, new] = states
            .each_ref()
            .map(|state| Some(json_value(attribute, state.get(attribute)?)));
        old == new
    });
    values
}

/// Lets the `cells` of a write cancel the oldest conflicts of their attributes, if these have too
/// many.
pub(crate) fn limit(entity: &Entity, cells: &mut Vec<FieldCell>) {
    if cells.is_empty() || !entity.has_conflicts() {
        return;
    }
    let after = merged(entity, cells);
    let mut values = lost_values(&after);
    let written = by_attribute(cells);
    values.retain(|value| written.contains_key(&*value.attribute));
    let (staying, excess) = split_at_limit(values.clone(), cells[0].cell.dot);
    cancel([entity, &after], cells, &excess, &values);
    keep(entity, cells, staying);
}

/// Returns the conflicts that stay after the write `dot`, and those that are too many. The value of
/// that write stays however old it is, because its writer is told that it is a conflict.
fn split_at_limit(mut values: Vec<LostValue>, dot: Dot) -> (Vec<LostValue>, Vec<LostValue>) {
    values.sort_by_cached_key(|value| {
        let order = value.position().order;
        (value.attribute.clone(), value.dot != dot, order)
    });
    values.dedup_by_key(|value| value.position());
    let mut counts = BTreeMap::new();
    values.into_iter().partition(|value| {
        let count = counts.entry(value.attribute.clone()).or_insert(0);
        *count += 1;
        *count <= MAX_CONFLICTS
    })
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
    if cells.is_empty() || (!entity.has_conflicts() && !after.has_conflicts()) {
        return;
    }
    let remaining = lost_values(&after);
    // An edit that brings a deleted contact back also brings back its conflicts.
    let mut values = [lost_values(&before_deletion(entity)), remaining.clone()].concat();
    let written = by_attribute(cells);
    values.retain(|value| written.contains_key(&*value.attribute));
    let (settled, staying): (Vec<_>, Vec<_>) = values.into_iter().partition(|value| {
        let is_removed = written[&*value.attribute].bytes().is_none();
        if hidden.contains(value.dot, [&*value.attribute]) {
            is_removed
        } else {
            is_observed(value.dot)
        }
    });
    let (staying, excess) = split_at_limit(staying, cells[0].cell.dot);
    cancel(
        [entity, &after],
        cells,
        &[settled, excess].concat(),
        &remaining,
    );
    keep(entity, cells, staying);
}

/// Lets `cells` cancel `values`, which are left in `after` only because of their causal contexts.
/// Other cells of their replicas may go with them, if they are among the `conflicts` and so can
/// move.
fn cancel(
    [entity, after]: [&Entity; 2],
    cells: &mut Vec<FieldCell>,
    values: &[LostValue],
    conflicts: &[LostValue],
) {
    let dot = cells[0].cell.dot;
    cancel_moved(entity, cells, values, dot);
    let movable: BTreeSet<_> = conflicts
        .iter()
        .map(|value| (&*value.source, value.dot))
        .collect();
    let mut written: BTreeMap<&str, &mut Cell> = cells
        .iter_mut()
        .filter_map(|FieldCell { field, cell }| Some((field.attribute()?, cell)))
        .collect();
    for value in values {
        let source = &*value.source;
        let (Some(field), Some(new)) = (stored_field(after, source), written.get_mut(source))
        else {
            continue;
        };
        let replaced: Vec<_> = field
            .cells()
            .filter(|cell| cell.dot.replica == value.dot.replica && cell.dot <= value.dot)
            .collect();
        if replaced
            .iter()
            .all(|cell| cell.is_marker() || movable.contains(&(source, cell.dot)))
        {
            for cell in replaced {
                new.seen.merge(&cell.seen);
                new.seen.insert(cell.dot);
            }
        }
    }
}
