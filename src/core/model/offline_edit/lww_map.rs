//! Offline edits of contacts. The version becomes a causal context, and a removal takes the whole
//! entity.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, FieldCell, FieldKey, OfflineWrite, Value as CellValue,
};

use super::{
    EditOutcome, MergeContext, OfflineEdit, WinningEdit, duplicates, late_edits, writes_of,
};
use crate::{DELETION_PREFIX, EntityVersion, Mutation};

pub(super) fn apply(edit: &OfflineEdit, context: MergeContext<'_>) -> (Mutation, EditOutcome) {
    let MergeContext { entity, own, .. } = context;
    if own.is_empty()
        && !edit.version.observation.is_of(entity)
        && writes_of(edit.id, entity).is_empty()
    {
        // The entity that the client had read was removed and forgotten. Another one now has its
        // key.
        return (Mutation::default(), EditOutcome::Gone);
    }
    late_edits::replacing_forgotten(edit, context, |context| {
        edit.decide(&seen(edit, context.entity, own), context)
    })
}

/// The client gets the current version only if it has seen all that is left.
pub(super) fn version_after(
    edit: &OfflineEdit,
    after: &Entity,
    own: &BTreeSet<Dot>,
) -> EntityVersion {
    if unseen(after, &seen(edit, after, own)).next().is_some() {
        return edit.version.clone();
    }
    EntityVersion::from_entity(after).with_hidden(edit.version.hidden.clone())
}

/// Returns what the client had seen of `entity` when it made the edit. `own` has the writes of
/// its earlier edits.
fn seen(edit: &OfflineEdit, entity: &Entity, own: &BTreeSet<Dot>) -> CausalContext {
    let mut seen = edit.version.seen(entity);
    if own.is_empty() {
        return seen;
    }
    // A context that covers a write also covers the earlier writes of its replica, and those
    // may be somebody else's. Such a write may live on in a later cell.
    let is_foreign = |dot: &Dot| !seen.covers(*dot) && !own.contains(dot);
    let carried = entity
        .cells()
        .filter(|(_, cell)| is_foreign(&cell.dot))
        .flat_map(|(key, cell)| edit.operation.carried_writes(key, cell));
    let mut first_unseen = BTreeMap::new();
    for dot in unseen(entity, &seen).chain(carried).filter(is_foreign) {
        let first = first_unseen.entry(dot.replica).or_insert(dot);
        *first = dot.min(*first);
    }
    for dot in own {
        if first_unseen
            .get(&dot.replica)
            .is_none_or(|first| dot < first)
        {
            seen.insert(*dot);
        }
    }
    seen
}

/// Returns the dots of the cells that users have written and that `seen` does not cover.
fn unseen(entity: &Entity, seen: &CausalContext) -> impl Iterator<Item = Dot> {
    let cancellations = duplicates::cancellations(entity);
    entity
        .cells()
        .filter(|(_, cell)| !cell.is_marker() && !seen.covers(cell.dot))
        .map(|(_, cell)| cell.dot)
        .filter(move |dot| !cancellations.contains(dot))
}

/// Writes all fields of a hidden entity again, in addition to the `cells` of an edit that brings it
/// back. This replica knows of the deletion, so others may have garbage-collected the hidden
/// fields. The entity must look the same on every node, whether the node still has them or not.
pub fn restore_hidden(entity: &Entity, cells: &mut Vec<FieldCell>, dot: Dot) {
    let keys = cells.iter().map(|cell| cell.field.clone());
    let indexes: BTreeMap<FieldKey, usize> = keys.zip(0..).collect();
    for (key, field) in entity.fields() {
        if key.attribute().is_none() || field.cells().all(|cell| cell.value == CellValue::Tombstone)
        {
            continue;
        }
        // The deletion had seen these cells.
        let seen = field.seen();
        if let Some(&index) = indexes.get(key) {
            cells[index].cell.seen.merge(&seen);
            continue;
        }
        let winner = field.winner();
        let value = winner.value.clone();
        cells.push(FieldCell::new(key.clone(), winner.rank, dot, seen, value));
    }
}

/// Deletes a visible entity as the write `dot`, and returns the cells and the result. If there are
/// edits that the client had not seen, the entity stays visible.
pub fn remove(
    offline: &OfflineWrite<'_>,
    dot: Dot,
    later: &dyn Fn(&str, &Cell) -> WinningEdit,
) -> (Vec<FieldCell>, EditOutcome) {
    let Some(removal) = offline.remove(dot) else {
        return (Vec::new(), EditOutcome::without_version());
    };
    let mut after = offline.entity.clone();
    after.merge_cell(removal.clone());
    if !after.is_visible() {
        return (vec![removal], EditOutcome::Applied(Vec::new()));
    }
    let removed = after.removed();
    let unseen = after.cells().filter_map(|(key, cell)| {
        let name = key.attribute()?;
        (!removed.covers(cell.dot) && !name.starts_with(DELETION_PREFIX)).then_some((name, cell))
    });
    let newest = unseen.max_by_key(|(_, cell)| (cell.rank, cell.dot));
    let later = newest.map(|(name, cell)| later(name, cell));
    (
        vec![removal],
        EditOutcome::Applied(later.into_iter().collect()),
    )
}
