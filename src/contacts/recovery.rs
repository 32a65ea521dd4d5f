//! Writes a contact or a group of a backup again.

use grapevine_crdt::{Entity, FieldCell, LwwMap};

use super::{
    attributes::{is_bookkeeping, visible},
    edits::{WriteStamp, diff},
};

/// Returns true if both entities show the same to users.
#[must_use]
pub fn shows_same(one: &Entity, other: &Entity) -> bool {
    let content = |entity| {
        let attributes = LwwMap::new(entity).iter();
        attributes.filter(|(name, _)| !is_bookkeeping(name))
    };
    content(one).eq(content(other))
}

/// Returns the cells of the write `stamp` after which `entity` shows what `backup` shows.
#[must_use]
pub fn recover(entity: &Entity, backup: &Entity, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    diff(entity, visible(backup), stamp).0
}
