//! Edit markers: they say which writes have applied an offline edit.
//!
//! Such a marker is in an attribute that is named after the id of the edit. With it, a node
//! recognizes an edit that comes again, even if its values were replaced since. It also finds the
//! earlier writes of a client that never got a version for them. Markers are tombstones, and are
//! remembered as long as deletions are. That time begins with their write, whatever the time of the
//! edit is. A repeat that was first sent longer ago is refused.

use grapevine_crdt::raw::{Dot, EDIT_MARKER_PREFIX, Entity, Field, FieldKey};
use uuid::Uuid;

pub(super) fn marker_name(id: Uuid) -> String {
    format!("{EDIT_MARKER_PREFIX}{}", id.simple())
}

pub(super) fn dots(field: &Field) -> impl Iterator<Item = Dot> {
    field.cells().map(|cell| cell.dot)
}

/// Returns the writes that have applied the edit `id`: one for each node that did not know it.
#[must_use]
pub fn writes_of(id: Uuid, entity: &Entity) -> Vec<Dot> {
    let marker = find(entity, &marker_name(id));
    marker.into_iter().flat_map(dots).collect()
}

/// Returns true if the write `dot` has applied an offline edit.
#[must_use]
pub fn has_edit_marker(entity: &Entity, dot: Dot) -> bool {
    !entity.edit_markers_of(dot).is_empty()
}

pub(super) fn find<'a>(entity: &'a Entity, name: &str) -> Option<&'a Field> {
    entity.field(&FieldKey::Attribute(name.into()))
}
