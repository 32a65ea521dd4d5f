//! Duplicates: the writes of two nodes that have applied the same offline edit.
//!
//! For example, node 1 stores the note "first", and its response is lost. The client sends that
//! edit to node 2, together with its next edit "second". Node 2 has not heard from node 1, so
//! "second" replaces only its own "first". When the nodes merge, the "first" of node 1 is still
//! there.
//!
//! The marker of the edit then has both dots. The rule: a write that has replaced or removed one
//! duplicate has observed the edit, so the others are *stale*. An ordinary write cancels them. It
//! has no values, so any number of nodes can make it. Duplicates that nobody has replaced all stay:
//! equal values are no conflict.

use std::{borrow::Cow, collections::BTreeMap};

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, FieldKey, HiddenValues, LwwMapView,
    ReplicaId, Seq,
};

use super::edit_marker::dots;
use crate::{Collection, collections::collection::Merging, data::register::marker, merged};

/// The attribute of a contact with a marker for each write that has cancelled stale duplicates.
const CANCELLATIONS: &str = "duplicates";

/// For each write that has duplicates, the marker of its edit.
pub(crate) struct Duplicates<'a>(BTreeMap<Dot, &'a Field>);

impl<'a> Duplicates<'a> {
    pub(crate) fn new(entity: &'a Entity) -> Self {
        let mut by_dot = BTreeMap::new();
        // Most entities have no tombstone, and so no edit marker.
        if entity.is_garbage() {
            for marker in entity.duplicated_edit_markers() {
                by_dot.extend(dots(marker).map(|dot| (dot, marker)));
            }
        }
        Self(by_dot)
    }

    /// Returns true if both writes have applied the same edit.
    pub(crate) fn is_same_edit(&self, one: Dot, other: Dot) -> bool {
        self.0
            .get(&one)
            .is_some_and(|marker| dots(marker).any(|dot| dot == other))
    }

    /// Adds the duplicates of the values that a write keeps. A write that cancelled one of them
    /// would make the kept value stale.
    pub(crate) fn add_to(&self, kept: &mut HiddenValues) {
        for (&original, marker) in &self.0 {
            dots(marker).for_each(|duplicate| kept.add_duplicate(original, duplicate));
        }
    }

    /// Returns true if `context` covers the write `dot`, or a duplicate of it.
    fn is_covered(&self, dot: Dot, context: &CausalContext) -> bool {
        let has_covered = |marker: &&Field| dots(marker).any(|dot| context.covers(dot));
        context.covers(dot) || self.0.get(&dot).is_some_and(has_covered)
    }

    /// Returns the stale ones among the concurrent `cells` of one value. `can_replace` gets a later
    /// cell and a duplicate.
    fn stale(&self, cells: &[&Cell], can_replace: impl Fn(&Cell, &Cell) -> bool) -> Vec<Dot> {
        let values = || cells.iter().filter(|cell| !cell.is_marker());
        let has_replaced = |later: &Cell, cell: &Cell| {
            let is_replaced =
                |dot| later.seen.covers(dot) && values().all(|value| value.dot != dot);
            self.0
                .get(&cell.dot)
                .is_some_and(|marker| dots(marker).any(is_replaced))
        };
        // Two nodes can apply two edits in opposite orders. They must not cancel each other.
        let mut latest = cells.to_vec();
        latest.retain(|cell| {
            cell.is_marker() || !cells.iter().any(|later| has_replaced(later, cell))
        });
        let mut stale = Vec::new();
        while let Some(later) = latest.pop() {
            for cell in values() {
                if has_replaced(later, cell)
                    && can_replace(later, cell)
                    && !stale.contains(&cell.dot)
                {
                    stale.push(cell.dot);
                    latest.push(cell);
                }
            }
        }
        stale
    }

    /// Returns true if only stale duplicates keep a removed entity visible.
    fn revive(&self, entity: &Entity) -> bool {
        let removed = entity.removed();
        let mut values = entity.cells().filter(|(_, cell)| cell.bytes().is_some());
        !removed.is_empty()
            && entity.is_visible()
            && values.all(|(_, cell)| self.is_covered(cell.dot, &removed))
    }
}

/// Returns the fields of `entity` in buckets: each has the concurrent cells of one value. Counts,
/// deadlines and masks are left out, because their cells have the work of other writers too.
fn fields_by_value<'a>(
    collection: Collection,
    entity: &'a Entity,
    duplicates: &Duplicates<'_>,
) -> Vec<Vec<(&'a FieldKey, &'a Field)>> {
    if collection == Collection::Maps {
        return entity.fields_by_path(|cell| duplicates.0.contains_key(&cell.dot));
    }
    let has_value = |field: &Field| field.cells().any(|cell| cell.bytes().is_some());
    entity
        .concurrent_fields()
        .into_iter()
        .filter(|(_, field)| has_value(field))
        .map(|field| vec![field])
        .collect()
}

/// Returns the causal context that replaces the `stale` cells of `field`, and no other value.
fn replacing(field: &Field, stale: &[Dot]) -> Option<CausalContext> {
    let values = field.cells().filter(|cell| !cell.is_marker());
    let (stale, staying): (Vec<Dot>, Vec<Dot>) = values
        .map(|cell| cell.dot)
        .partition(|dot| stale.contains(dot));
    let seen = field.seen_except(staying);
    stale.iter().any(|dot| seen.covers(*dot)).then_some(seen)
}

/// Returns the writes that have only cancelled stale duplicates of a contact.
pub(super) fn cancellations(entity: &Entity) -> Vec<Dot> {
    let field = entity.field(&FieldKey::Attribute(CANCELLATIONS.into()));
    field.into_iter().flat_map(dots).collect()
}

/// Returns the cells of the write `dot` that cancels the stale duplicates, or else the edits that a
/// client has superseded; none if there are none.
#[must_use]
pub fn cancel_duplicates(collection: Collection, entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    let cells = cancel_stale(collection, entity, dot);
    if cells.is_empty() && collection == Collection::Maps {
        return entity.cancel_superseded(dot);
    }
    cells
}

fn cancel_stale(collection: Collection, entity: &Entity, dot: Dot) -> Vec<FieldCell> {
    let duplicates = Duplicates::new(entity);
    if duplicates.0.is_empty() {
        return Vec::new();
    }
    let is_contact = collection.rules().merging == Merging::LwwMap;
    let cancellations = cancellations(entity);
    // An edit of a street takes over the town that a colleague has changed on its node. That cell
    // stays as a conflict, unless the later writer had seen the colleague's change too.
    let can_replace = |later: &Cell, cell: &Cell| {
        let is_known =
            |dot| duplicates.is_covered(dot, &later.seen) || cancellations.contains(&dot);
        !is_contact || cell.seen.iter().all(is_known)
    };
    let mut cells = Vec::new();
    for bucket in fields_by_value(collection, entity, &duplicates) {
        let concurrent: Vec<_> = bucket.iter().flat_map(|(_, field)| field.cells()).collect();
        let mut stale = duplicates.stale(&concurrent, can_replace);
        // In a map, a clearing stands for the tombstones that have removed a duplicate.
        for cleared in entity
            .clearings()
            .filter(|_| collection == Collection::Maps)
        {
            let dots = concurrent.iter().map(|cell| cell.dot);
            stale.extend(dots.filter(|dot| duplicates.is_covered(*dot, cleared)));
        }
        for (key, field) in bucket {
            cells.extend(replacing(field, &stale).map(|seen| marker(key.clone(), dot, seen)));
        }
    }
    if is_contact {
        if duplicates.revive(&merged(entity, &cells)) {
            cells.extend(LwwMapView::new(entity).remove(dot));
        }
        if !cells.is_empty() {
            let key = FieldKey::Attribute(CANCELLATIONS.into());
            cells.push(marker(key, dot, CausalContext::default()));
        }
    }
    cells
}

/// Returns true if [`cancel_duplicates`] has something to cancel.
#[must_use]
pub fn has_stale_duplicates(collection: Collection, entity: &Entity) -> bool {
    matches!(without_duplicates(collection, entity), Cow::Owned(_))
}

/// Returns `entity` as it will be after [`cancel_duplicates`], for reading only.
#[must_use]
pub fn without_duplicates(collection: Collection, entity: &Entity) -> Cow<'_, Entity> {
    let unused = Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(1));
    match &cancel_duplicates(collection, entity, unused)[..] {
        [] => Cow::Borrowed(entity),
        cells => Cow::Owned(merged(entity, cells)),
    }
}
