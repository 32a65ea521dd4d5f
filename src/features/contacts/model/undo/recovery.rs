//! Writes a contact or a group of a backup or a dump again.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Entity, FieldCell, SINGLE_VALUE_PREFIX};

use crate::{
    editing::{
        edits::{WriteStamp, diff},
        merge::{has_merged, merged_into, release_merged},
        moved_conflicts::{keep, unchanged_conflicts, written},
    },
    fields::{
        attributes::{
            ADDED_PREFIX, AUTHORS, Attributes, GROUP_PREFIX, IMPORT, KIND, TOUCHED, is_bookkeeping,
            is_contact,
        },
        entries::visible,
        membership::Membership,
    },
};

/// Returns true if both entities show the same to users.
#[must_use]
pub fn shows_same(one: &Entity, other: &Entity) -> bool {
    let content = |entity| {
        let attributes = visible(entity).into_iter();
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
        .filter_map(|membership| Some((membership.group(), membership.name.text?)))
        .unzip()
}

/// Returns the cells of the write `stamp` after which `entity` shows what `backup` shows.
#[must_use]
pub fn recover(entity: &Entity, backup: &Entity, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    let mut target = visible(backup);
    target.retain(|name, _| !name.starts_with(SINGLE_VALUE_PREFIX));
    let mut cells = diff(entity, target, stamp).0;
    // A conflict that was settled since the backup stays settled, unless its value is recovered.
    let mut recovered = unchanged_conflicts(entity, &cells, backup);
    recovered.retain(|value| !entity.is_visible() || written(&cells, &value.attribute).is_some());
    keep(entity, &mut cells, recovered);
    // The values of later merges are gone now, so those contacts count as missing.
    for other in merged_into(entity).filter(|other| !has_merged(backup, other)) {
        let released = release_merged(entity, other, stamp);
        cells.retain(|cell| released.iter().all(|other| other.field != cell.field));
        cells.extend(released);
    }
    cells
}

/// Returns the bookkeeping of a contact, or all attributes of a group or of the address book.
#[must_use]
pub fn metadata(entity: &Entity) -> Attributes {
    let mut attributes = visible(entity);
    attributes.retain(|name, _| {
        // A dump has no history.
        let is_history =
            [AUTHORS, IMPORT, TOUCHED].contains(&&**name) || name.starts_with(ADDED_PREFIX);
        !is_history && (is_bookkeeping(name) || !is_contact(entity))
    });
    attributes
}

/// Returns the cells of the write `stamp` that add the result of [`metadata`] to `entity`.
#[must_use]
pub fn load_metadata(
    entity: &Entity,
    metadata: Attributes,
    stamp: WriteStamp<'_>,
) -> Vec<FieldCell> {
    // The contact was created while the dump ran, or somebody has removed its line.
    if !entity.is_visible() && !metadata.contains_key(KIND) {
        return Vec::new();
    }
    let mut target = visible(entity);
    target.extend(metadata);
    diff(entity, target, stamp).0
}
