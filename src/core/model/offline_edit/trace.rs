//! Traces: they say which writes have applied an offline edit.
//!
//! A trace is a marker in an attribute that is named after the id of the edit. With it, a node
//! recognizes an edit that comes again, even if its values were replaced since. It also finds the
//! earlier writes of a client that never got a version for them. Traces are tombstones, and are
//! remembered as long as deletions are. An older edit is refused.

use grapevine_crdt::raw::{Dot, Entity, Field, FieldKey, TRACE_PREFIX};
use uuid::Uuid;

pub(super) fn trace_name(id: Uuid) -> String {
    format!("{TRACE_PREFIX}{}", id.simple())
}

/// Returns the traces of `entity` with their names.
fn traces(entity: &Entity) -> impl Iterator<Item = (&str, &Field)> {
    entity.attributes(TRACE_PREFIX)
}

/// Returns the traces of the edits that several nodes have applied.
pub(super) fn duplicated_traces(entity: &Entity) -> impl Iterator<Item = &Field> {
    let fields = entity.concurrent_fields().into_iter();
    fields.filter_map(|(key, field)| key.attribute()?.starts_with(TRACE_PREFIX).then_some(field))
}

pub(super) fn dots(field: &Field) -> impl Iterator<Item = Dot> {
    field.cells().map(|cell| cell.dot)
}

/// Returns the writes that have applied the edit `id`: one for each node that did not know it.
#[must_use]
pub fn writes_of(id: Uuid, entity: &Entity) -> Vec<Dot> {
    let trace = find(entity, &trace_name(id));
    trace.into_iter().flat_map(dots).collect()
}

/// Returns true if the write `dot` has applied an offline edit.
#[must_use]
pub fn has_trace(entity: &Entity, dot: Dot) -> bool {
    traces(entity).any(|(_, trace)| dots(trace).any(|other| other == dot))
}

pub(super) fn find<'a>(entity: &'a Entity, name: &str) -> Option<&'a Field> {
    entity.field(&FieldKey::Attribute(name.to_owned()))
}
