//! Writes a contact or a group of a backup again.

use std::collections::BTreeSet;

use grapevine_crdt::{Entity, FieldCell, LwwMap};

use super::{
    attributes::{GROUP_PREFIX, is_bookkeeping, visible},
    edits::{WriteStamp, diff},
    membership::Membership,
};

/// Returns true if both entities show the same to users.
#[must_use]
pub fn shows_same(one: &Entity, other: &Entity) -> bool {
    let content = |entity| {
        let attributes = LwwMap::new(entity).iter();
        attributes.filter(|(name, _)| !is_bookkeeping(name) && !name.starts_with(GROUP_PREFIX))
    };
    // The name of a group belongs to the group, and its members follow it.
    let groups = |entity| {
        let memberships = Membership::read_all(entity).filter(|it| it.name.text.is_some());
        memberships.map(|it| it.group()).collect::<BTreeSet<_>>()
    };
    content(one).eq(content(other)) && groups(one) == groups(other)
}

/// Returns the cells of the write `stamp` after which `entity` shows what `backup` shows.
#[must_use]
pub fn recover(entity: &Entity, backup: &Entity, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    diff(entity, visible(backup), stamp).0
}
