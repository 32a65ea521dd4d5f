//! Writes a contact or a group of a backup again.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Entity, FieldCell, LwwMap};

use super::{
    attributes::{GROUP_PREFIX, is_bookkeeping, visible},
    edits::{WriteStamp, diff},
    membership::Membership,
    merge::{has_merged, merged_into, release_merged},
};

/// Returns true if both entities show the same to users.
#[must_use]
pub fn shows_same(one: &Entity, other: &Entity) -> bool {
    let content = |entity| {
        let attributes = LwwMap::new(entity).iter();
        attributes.filter(|(name, _)| !is_bookkeeping(name) && !name.starts_with(GROUP_PREFIX))
    };
    let [(ids, names), (other_ids, other_names)] = [one, other].map(groups);
    // A renamed group is the same group, and so is one that was created again under its name.
    content(one).eq(content(other)) && (ids == other_ids || names == other_names)
}

/// Returns the ids and the names of the groups that a contact shows.
fn groups(entity: &Entity) -> (BTreeSet<String>, BTreeSet<String>) {
    let memberships = Membership::read_all(entity);
    memberships
        .filter_map(|it| Some((it.group(), it.name.text?)))
        .unzip()
}

/// Returns the cells of the write `stamp` after which `entity` shows what `backup` shows.
#[must_use]
pub fn recover(entity: &Entity, backup: &Entity, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    let mut cells = diff(entity, visible(backup), stamp).0;
    // The values of later merges are gone now, so those contacts count as missing.
    for other in merged_into(entity).filter(|other| !has_merged(backup, other)) {
        let released = release_merged(entity, other, stamp);
        cells.retain(|cell| released.iter().all(|it| it.field != cell.field));
        cells.extend(released);
    }
    cells
}
