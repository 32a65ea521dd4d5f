//! The mark that an import leaves in each contact that it creates, so that any node can undo it.
//!
//! The mark is an attribute with the id of the import and a hash of the contact. If the contact no
//! longer has this hash, somebody has changed it. The group of an import is only for people: they
//! can rename it and add other contacts, so an undo does not rely on it.

use grapevine_crdt::raw::{Dot, Entity, Field, FieldCell, LwwMapView};
use grapevine_model::merged;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::{
    import_id::{ImportId, is_default_group},
    trash::last_state,
};
use crate::{
    editing::{
        conflicts::conflicts,
        draft::{ContactDraft, fit_group},
        edits::{WriteStamp, delete},
    },
    fields::{
        attributes::{ADDED_PREFIX, IMPORT, SOURCE, encode_value, is_bookkeeping, stored_field},
        entries::visible,
        membership::Membership,
        rules::{MAX_ELEMENTS, TextRule},
    },
    identity::uid::sum_of,
};

const FORMAT: u8 = 1;
/// A longer file name is cut, because each new contact stores it.
const MAX_FILE_NAME_CHARS: usize = 128;

/// One import of a file. It gives each new contact a group and a mark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileImport {
    /// The id for the undo.
    pub id: ImportId,
    /// The name of the group for the new contacts.
    pub group: Option<String>,
    file_name: Option<String>,
}

impl FileImport {
    /// Without `group`, the import has a group of its own. With a blank one, it has no group.
    #[must_use]
    pub fn new(id: ImportId, file_name: Option<&str>, group: Option<&str>) -> Self {
        Self {
            id,
            group: group.map_or_else(|| Some(id.default_group()), fit_group),
            file_name: file_name.and_then(|name| TextRule::line(MAX_FILE_NAME_CHARS).fit(name)),
        }
    }

    /// Adds the group to the `cells` that create a contact, unless the contact already has the
    /// maximum number of groups. It replaces the default groups of other imports in the card.
    pub fn add_group(&self, entity: &Entity, cells: &mut Vec<FieldCell>, stamp: WriteStamp<'_>) {
        let Some(name) = &self.group else {
            return;
        };
        cells.retain(|cell| {
            let name = membership(cell).and_then(|added| added.name.text);
            entity.field(&cell.field).is_some() || !name.as_deref().is_some_and(is_default_group)
        });
        if cells.iter().filter_map(membership).count() < MAX_ELEMENTS {
            let (attribute, bytes) = Membership::named(entity, name).encode();
            set(entity, cells, &attribute, &bytes, stamp);
        }
    }

    /// Adds the mark to the `cells` of a card, if they create the contact. A further write of this
    /// import renews the mark, unless somebody has changed the contact in between.
    ///
    /// Call it last, because the hash covers the other cells.
    pub fn add_mark(&self, entity: &Entity, cells: &mut Vec<FieldCell>, stamp: WriteStamp<'_>) {
        let mark = if entity.is_visible() {
            ImportMark::read_if_unchanged(entity, self.id)
        } else {
            let mut memberships = cells.iter().filter_map(membership);
            let membership = memberships.find(|added| added.name.text == self.group);
            Some(ImportMark {
                import: self.id,
                file_name: self.file_name.clone(),
                group_id: membership.map(|membership| membership.group()),
                was_in_trash: last_state(entity).is_visible(),
                hash: 0,
            })
        };
        if let Some(mut mark) = mark {
            mark.hash = hash(&merged(entity, cells), stamp.dot);
            set(entity, cells, IMPORT, &encode_value(FORMAT, &mark), stamp);
        }
    }
}

/// The mark of an import in one contact.
#[derive(Debug, Serialize, Deserialize)]
pub struct ImportMark {
    /// The import that created the contact.
    pub import: ImportId,
    /// The name of its file, if the request gave one.
    pub file_name: Option<String>,
    /// The group that the import put the contact into.
    group_id: Option<String>,
    /// True if the import brought back a contact that somebody had deleted.
    was_in_trash: bool,
    /// The [`hash`] of the contact after the import.
    hash: u128,
}

impl ImportMark {
    /// Returns the marks of a contact, also of a deleted one. There are several if nodes have
    /// imported the same card independently.
    pub fn read_all(entity: &Entity) -> impl Iterator<Item = Self> {
        stored_field(entity, IMPORT)
            .into_iter()
            .flat_map(Field::cells)
            .filter_map(|cell| codec::decode_versioned(FORMAT, cell.bytes()?).ok())
    }

    /// Returns the mark if only `import` created the contact, and nobody has changed it since.
    fn read_if_unchanged(entity: &Entity, import: ImportId) -> Option<Self> {
        let field = stored_field(entity, IMPORT).filter(|field| field.conflicts().is_empty())?;
        Self::read_all(entity)
            .find(|mark| mark.import == import && mark.hash == hash(entity, field.winner().dot))
    }
}

/// Returns the cells that move the contact to the trash; `None` if `import` did not create it, or
/// if somebody has changed or deleted it since.
#[must_use]
pub fn undo(entity: &Entity, import: ImportId, stamp: WriteStamp<'_>) -> Option<Vec<FieldCell>> {
    let mark = ImportMark::read_if_unchanged(entity, import)?;
    let mut cells = delete(entity, stamp);
    if !mark.was_in_trash {
        // The contact forgets its cards. Otherwise the next import of the file would skip them.
        cells.extend(LwwMapView::new(entity).unset(SOURCE, stamp.dot, stamp.time));
    }
    Some(cells)
}

/// Returns true if an import created the contact, and did not just bring it back from the trash.
pub(crate) fn is_created_by_import(state: &Entity) -> bool {
    LwwMapView::new(state).get(IMPORT).is_some()
        && ImportMark::read_all(state).any(|mark| !mark.was_in_trash)
}

/// Returns `draft` without the groups that imports gave to `entity`. The imported file does not
/// name them, and yet they are no later edits.
pub(crate) fn without_import_groups(entity: &Entity, mut draft: ContactDraft) -> ContactDraft {
    for id in ImportMark::read_all(entity).filter_map(|mark| mark.group_id) {
        let membership = Membership::read_all(entity).find(|stored| stored.group() == id);
        if let Some(name) = membership.and_then(|membership| membership.name.text) {
            draft.groups.remove(&name);
        }
    }
    // A contact that was loaded from a dump has the group, but no mark.
    draft.groups.retain(|name| !is_default_group(name));
    draft
}

/// Returns a hash of the values, groups and merges of a contact, and of its number of conflicts.
///
/// A restore from the trash changes no value, but it writes the mark again with another dot. The
/// hash includes `mark_dot`, so that a second undo does not delete the restored contact.
fn hash(entity: &Entity, mark_dot: Dot) -> u128 {
    let mut sum = sum_of(&[&encode_value(FORMAT, &(mark_dot, conflicts(entity).len()))]);
    for (name, value) in visible(entity) {
        if let Some(membership) = Membership::decode(&name, &value) {
            // Only the id counts, because the rename of a group does not change its members.
            sum = sum.wrapping_add(sum_of(&[membership.group().as_bytes()]));
        } else if !is_bookkeeping(&name) || name.starts_with(ADDED_PREFIX) {
            sum = sum.wrapping_add(sum_of(&[name.as_bytes(), &value]));
        }
    }
    sum
}

fn membership(FieldCell { field, cell }: &FieldCell) -> Option<Membership> {
    Membership::decode(field.attribute()?, cell.bytes()?)
}

/// Makes the write `cells` set an attribute. A write has at most one cell for each attribute.
fn set(
    entity: &Entity,
    cells: &mut Vec<FieldCell>,
    name: &str,
    value: &[u8],
    stamp: WriteStamp<'_>,
) {
    cells.retain(|cell| cell.field.attribute() != Some(name));
    cells.extend(LwwMapView::new(entity).set(name, value, stamp.dot, stamp.time));
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq, Timestamp};
    use serde_json::json;
    use uuid::Uuid;

    use super::*;
    use crate::{editing::edits::put, read_draft};

    fn stamp(node: u8, time: u64) -> WriteStamp<'static> {
        WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([node; 16]), Seq::new(time)),
            time: Timestamp::from_unix_ms(time),
            collected: None,
            region: None,
        }
    }

    fn id(number: u128) -> ImportId {
        Uuid::from_u128(number).into()
    }

    /// Sets the title of Ada, by hand or by the import with this number.
    fn write(entity: &Entity, title: &str, import: Option<u128>, stamp: WriteStamp<'_>) -> Entity {
        let draft = ContactDraft::from_json(None, &json!({"name": "Ada", "title": title}));
        let mut cells = put(entity, &draft.expect("the contact is valid"), stamp).0;
        if let Some(number) = import {
            FileImport::new(id(number), None, None).add_mark(entity, &mut cells, stamp);
        }
        merged(entity, &cells)
    }

    fn imported() -> Entity {
        write(&Entity::default(), "Cook", Some(1), stamp(1, 2))
    }

    #[test]
    fn a_contact_that_another_node_has_also_created_stays() {
        for (title, import) in [("Mate", None), ("Cook", Some(2))] {
            let mut entity = write(&Entity::default(), title, import, stamp(2, 1));
            entity.merge(&imported());
            assert_eq!(undo(&entity, id(1), stamp(1, 3)), None);
        }
    }

    #[test]
    fn an_edit_between_two_cards_of_one_file_keeps_the_contact() {
        let edited = write(&imported(), "Mate", None, stamp(2, 3));
        for (entity, stays) in [(imported(), false), (edited, true)] {
            let entity = write(&entity, "Pilot", Some(1), stamp(1, 4));
            assert_eq!(undo(&entity, id(1), stamp(1, 5)).is_none(), stays);
        }
    }

    #[test]
    fn an_edit_that_arrives_after_the_undo_brings_the_contact_back() {
        let edited = write(&imported(), "Mate", None, stamp(2, 3));
        let cells = undo(&imported(), id(1), stamp(1, 4)).expect("the contact is unchanged");
        let mut entity = merged(&imported(), &cells);
        assert!(!entity.is_visible());
        entity.merge(&edited);
        assert_eq!(read_draft(&entity), read_draft(&edited));
        assert_eq!(undo(&entity, id(1), stamp(1, 5)), None);
    }
}
