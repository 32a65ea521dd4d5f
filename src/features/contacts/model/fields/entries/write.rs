//! Completes the writes to entries.
//!
//! The [parent module](super) has an example, and explains *twins*. The *provenance* of a value
//! says which write last changed each of its parts.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, LwwMapView, Value,
};
use grapevine_model::merged;

use super::{
    Entry, is_entry,
    parts::Parts,
    revision::{Uniqueness, encode_new},
};
use crate::{
    editing::moved_conflicts,
    fields::attributes::{CREATED, stored_field},
};

/// The state that an offline client or an address book program had read. The node may have more.
#[derive(Clone, Copy)]
pub(crate) struct StaleRead<'a> {
    pub(crate) seen: &'a CausalContext,
    /// Returns true if the writer knew this value of an attribute, whatever `seen` says.
    pub(crate) has_value: &'a dyn Fn(&str, &[u8]) -> bool,
}

impl StaleRead<'_> {
    /// Returns the writes of the parts that the writer had read, and changes to `parts`. It must
    /// not claim all that it had seen, because it copies the other parts from the node's value.
    fn replaced_writes(&self, old: &Entry<'_>, parts: &Parts) -> Vec<Dot> {
        // A dot also stands for the earlier writes of its replica, which may be conflicts.
        let is_safe = |dot| old.lost.is_empty() || old.revision.has_seen(dot);
        let writes = old.revision.differing_writes(parts);
        writes
            .filter(|dot| self.seen.covers(*dot) && is_safe(*dot))
            .collect()
    }

    fn knows_content(&self, entry: &Entry<'_>) -> bool {
        let has_value = |value: Vec<u8>| (self.has_value)(entry.attribute, &value);
        entry.revision.is_content_seen(self.seen) || entry.value().is_some_and(has_value)
    }
}

/// Completes the `cells` of a write that was computed from the [view](super::editable) of `entity`
/// with `entries`. Without `read`, the writer has seen the whole entity.
pub(crate) fn complete_write(
    entity: &Entity,
    entries: &[Entry<'_>],
    cells: &mut Vec<FieldCell>,
    read: Option<StaleRead<'_>>,
) {
    moved_conflicts::settle(entity, cells, read.map(|read| read.seen));
    let mut attributes = cells.iter().filter_map(|cell| cell.field.attribute());
    if !attributes.any(is_entry) {
        return;
    }
    delete_twins(entries, cells);
    if add_provenance(entity, entries, cells, read) {
        cells.extend(mark_addition(entity, cells));
    }
}

fn find_cell<'a>(cells: &'a [FieldCell], attribute: &str) -> Option<&'a Cell> {
    let mut cells = cells.iter();
    Some(
        &cells
            .find(|cell| cell.field.attribute() == Some(attribute))?
            .cell,
    )
}

/// Deletes the twins of each entry that is written. Otherwise they would appear in its place.
fn delete_twins(entries: &[Entry<'_>], cells: &mut Vec<FieldCell>) {
    for entry in entries {
        let Some(&Cell { rank, dot, .. }) = find_cell(cells, entry.attribute) else {
            continue;
        };
        for twin in &entry.twins {
            let field = FieldKey::Attribute(twin.attribute.into());
            if let Some(written) = cells.iter_mut().find(|cell| cell.field == field) {
                // The view does not have the cells that this one replaces.
                written.cell.seen.merge(&twin.field.seen());
            } else {
                let cell = Cell {
                    rank,
                    dot,
                    seen: twin.field.seen(),
                    value: Value::Tombstone,
                };
                cells.push(FieldCell { field, cell });
            }
        }
    }
}

/// Returns the entries that the writer knew, and that its `cells` leave as they are.
fn unchanged_entries<'a, 'e>(
    entries: &'a [Entry<'e>],
    cells: &'a [FieldCell],
    read: Option<StaleRead<'a>>,
) -> impl Iterator<Item = &'a Entry<'e>> {
    entries
        .iter()
        .filter(|entry| find_cell(cells, entry.attribute).is_none())
        .filter(move |entry| read.is_none_or(|read| read.knows_content(entry)))
}

/// Stores with the value of each entry in `cells` its provenance, and whether the writer wants it
/// as a duplicate. Returns true if an entry gets a new content, which may have a twin.
fn add_provenance(
    entity: &Entity,
    entries: &[Entry<'_>],
    cells: &mut [FieldCell],
    read: Option<StaleRead<'_>>,
) -> bool {
    let decode = |new: &FieldCell| {
        let parts = Parts::decode(new.field.attribute()?, new.cell.bytes()?)?;
        Some((parts.keys(), parts))
    };
    let decoded: Vec<_> = cells.iter().map(decode).collect();
    let written_keys = decoded
        .iter()
        .flatten()
        .flat_map(|(keys, _)| keys.iter().cloned());
    // A number or an address that the writer knowingly has twice must not be hidden as a twin.
    let mut counts = BTreeMap::new();
    let unchanged = unchanged_entries(entries, cells, read);
    for key in written_keys.chain(unchanged.flat_map(|entry| entry.revision.parts.keys())) {
        *counts.entry(key).or_insert(0) += 1;
    }
    let mut has_new_content = false;
    for (FieldCell { field, cell }, decoded) in cells.iter_mut().zip(&decoded) {
        let (Some(attribute), Some(value), Some((keys, parts))) =
            (field.attribute(), cell.bytes(), decoded)
        else {
            continue;
        };
        let old = Entry::read(entity, attribute);
        let uniqueness = match &old {
            Some(old) if old.revision.parts.keys() == *keys => old.revision.uniqueness(),
            _ if keys.iter().any(|key| counts[key] > 1) => Uniqueness::Duplicate,
            _ => {
                has_new_content |= !keys.is_empty();
                Uniqueness::Unique
            }
        };
        let bytes = if let Some(old) = old {
            let replaced = read
                .iter()
                .flat_map(|read| read.replaced_writes(&old, parts));
            let seen = cell.seen.iter().chain(replaced).collect();
            old.revision.encode_edit(parts, uniqueness, cell.dot, seen)
        } else {
            encode_new(value, uniqueness)
        };
        if let Some(bytes) = bytes {
            cell.value = Value::Bytes(bytes);
        }
    }
    has_new_content
}

/// Returns a cell that writes `created` again, unchanged.
///
/// Twins with different labels are a conflict. But they are in different fields, and the store
/// looks for conflicts only in entities with concurrent cells in one field. So concurrent additions
/// leave concurrent cells in `created`, and these stay as long as there are twins.
fn mark_addition(entity: &Entity, cells: &[FieldCell]) -> Option<FieldCell> {
    let created = stored_field(entity, CREATED).filter(|_| find_cell(cells, CREATED).is_none())?;
    let seen = if !has_twins(&Entry::read_combined(&merged(entity, cells))) {
        // No twins are left, so the new cell replaces all cells of `created`.
        created.seen()
    } else if created.cells().filter_map(Cell::bytes).count() == 1 {
        // The new cell has seen nothing, so it becomes a second, concurrent cell.
        CausalContext::default()
    } else {
        // The field has concurrent cells already.
        return None;
    };
    let field = FieldKey::Attribute(CREATED.into());
    let cell = Cell {
        dot: cells.first()?.cell.dot,
        seen,
        ..created.winner().clone()
    };
    Some(FieldCell { field, cell })
}

fn has_twins(entries: &[Entry<'_>]) -> bool {
    entries.iter().any(|entry| !entry.twins.is_empty())
}

/// An edit of a revived contact writes all values again that the removal covers. This adds the
/// entries of which it covers only a twin to the `cells` of the write `dot`.
pub(crate) fn rewrite_removed_twins(
    entity: &Entity,
    entries: &[Entry<'_>],
    cells: &mut Vec<FieldCell>,
    dot: Dot,
) {
    let is_removed = |twin: &Entry<'_>| entity.removed().covers(twin.field.winner().dot);
    for entry in entries {
        if entry.twins.iter().any(is_removed)
            && find_cell(cells, entry.attribute).is_none()
            && let Some(value) = entry.value()
        {
            let time = entry.field.winner().rank.time();
            cells.extend(LwwMapView::new(entity).set(entry.attribute, &value, dot, time));
        }
    }
}
