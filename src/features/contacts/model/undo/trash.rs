//! The trash: deleted contacts and groups, read from the cells that their removal hides.
//!
//! A removal has no time. So the write that deletes a contact also leaves a tombstone in the
//! attribute `deleted/`, or in `deleted/<id>` if the contact was merged into another. It is
//! replicated and garbage-collected with the removal, so every node shows the same trash.

use std::borrow::Cow;

use grapevine_crdt::raw::{
    Dot, Entity, Field, FieldCell, FieldKey, LwwMapView, ReplicaId, Timestamp,
};
use grapevine_model::DELETION_PREFIX;

use crate::{
    editing::authors::author_of,
    fields::attributes::{KIND, NAME, SOURCE, stored_field},
};

/// The facts about the deletion of a contact or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The full name of the contact, or the name of the group.
    pub name: String,
    /// The time of the latest deletion.
    pub at: Timestamp,
    /// The replica id of its writer.
    pub by: ReplicaId,
    /// The name of its access token.
    pub author: Option<String>,
    /// The id of the contact that this one was merged into.
    pub merged_into: Option<String>,
}

impl Deletion {
    /// Returns the deletion of `entity`; `None` if it is visible or garbage-collected.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Option<Self> {
        if entity.is_visible() {
            return None;
        }
        let name = stored_field(entity, NAME);
        let name = name.map(Field::winner)?;
        let tombstones = entity.attributes(DELETION_PREFIX);
        let tombstones =
            tombstones.map(|(key, field)| (&key[DELETION_PREFIX.len()..], field.winner()));
        // A repair of the clock can write a removal without such a tombstone.
        let (merged_into, tombstone) = tombstones
            .max_by_key(|(_, cell)| (cell.rank, cell.dot))
            .unwrap_or(("", name));
        Some(Self {
            name: String::from_utf8_lossy(name.bytes()?).into_owned(),
            at: tombstone.rank.time(),
            by: tombstone.dot.replica,
            author: author_of(entity, tombstone.dot),
            merged_into: (!merged_into.is_empty()).then(|| merged_into.to_owned()),
        })
    }
}

/// Returns a deleted entity as it was before the deletion. It is only for reading.
#[must_use]
pub fn before_deletion(entity: &Entity) -> Entity {
    let mut entity = entity.clone();
    entity.retain(|key, _| !matches!(key, FieldKey::Removal(_)));
    entity
}

/// Returns the contact as it is, or as it was before its deletion. The result is not visible if the
/// contact is unknown, or if the import that created it was undone.
#[must_use]
pub fn last_state(entity: &Entity) -> Cow<'_, Entity> {
    if entity.is_visible() {
        return Cow::Borrowed(entity);
    }
    let is_undone =
        stored_field(entity, SOURCE).is_some_and(|field| field.winner().bytes().is_none());
    Cow::Owned(if is_undone {
        Entity::default()
    } else {
        before_deletion(entity)
    })
}

/// Returns the tombstone which records that the write `dot` deletes `entity` at `time`.
pub(crate) fn deletion_tombstone(
    entity: &Entity,
    merged_into: Option<&str>,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let name = format!("{DELETION_PREFIX}{}", merged_into.unwrap_or_default());
    LwwMapView::new(entity).unset(&name, dot, time)
}

/// Returns the part of an index row that sorts deletions by time, the latest first.
#[must_use]
pub fn sort_key(at: Timestamp) -> String {
    format!("{:016x}", !at.as_u64())
}

/// Returns true if `entity` is a deleted group.
#[must_use]
pub fn is_deleted_group(entity: &Entity) -> bool {
    !entity.is_visible() && stored_field(entity, KIND).is_some()
}
