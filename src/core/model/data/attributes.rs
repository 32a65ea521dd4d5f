//! Attributes: the named fields of contacts and maps, and what a write has to change so that an
//! entity shows others.
//!
//! Only changed attributes are written, so that two people who edit different fields offline both
//! keep their edits. After a deletion of the entity, there are two exceptions:
//!
//! - If the deletion covers the write of a wanted attribute, the attribute is written again,
//!   because the deletion would hide it. If the entity had come back, the attribute keeps its old
//!   time.
//! - Every hidden attribute that is not wanted is deleted, because it would come back with the
//!   rest.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, Entity, Field, FieldCell, FieldKey, LwwMapView, Timestamp, Value};

/// The prefix of the tombstones that record when a contact was deleted. They are not edits.
pub const DELETION_PREFIX: &str = "deleted/";

/// Names and values of attributes.
pub type Attributes = BTreeMap<String, Vec<u8>>;

/// The cells of one write that changes attributes.
#[derive(Debug)]
pub struct Difference {
    /// They set attributes.
    pub set: Vec<FieldCell>,
    /// They delete attributes.
    pub deleted: Vec<FieldCell>,
}

/// Returns `entity` after `cells` are merged.
#[must_use]
pub fn merged(entity: &Entity, cells: &[FieldCell]) -> Entity {
    let mut entity = entity.clone();
    for cell in cells {
        entity.merge_cell(cell.clone());
    }
    entity
}

/// Returns the cells of the write `dot` at `time` after which `entity` shows only `target`.
#[must_use]
pub fn difference(entity: &Entity, target: &Attributes, dot: Dot, time: Timestamp) -> Difference {
    let map = LwwMapView::new(entity);
    let is_visible = entity.is_visible();
    let removed = entity.removed();
    let mut set = Vec::new();
    for (name, value) in target {
        let field = entity.field(&FieldKey::Attribute(name.into()));
        let same = field
            .map(Field::winner)
            .filter(|winner| winner.bytes() == Some(value));
        let time = match same {
            Some(winner) if !removed.covers(winner.dot) => continue,
            // The value is written again only because a deletion covers it. This is no edit of the
            // value, so a concurrent edit must still win over it.
            Some(winner) if is_visible => winner.rank.time(),
            Some(_) | None => time,
        };
        set.extend(map.set(name, value, dot, time));
    }
    let obsolete = obsolete(entity, target, is_visible);
    let deleted = obsolete.flat_map(|name| map.unset(name, dot, time));
    Difference {
        deleted: deleted.collect(),
        set,
    }
}

/// Returns the attributes to delete: those that are shown and not wanted, and, in a hidden entity,
/// every attribute with a value.
fn obsolete<'a>(
    entity: &'a Entity,
    target: &'a Attributes,
    is_visible: bool,
) -> impl Iterator<Item = &'a str> {
    entity.fields().filter_map(move |(key, field)| {
        let name = key.attribute().filter(|name| !target.contains_key(*name))?;
        let is_set = field.winner().value != Value::Tombstone;
        let is_hidden = !is_visible && field.cells().any(|cell| cell.value != Value::Tombstone);
        (is_set || is_hidden).then_some(name)
    })
}
