//! Undoes the change that an import made to one contact.
//!
//! An [`ImportChange`] has a hash of each value before and after the import. A value that still has
//! the second hash is reverted, and the first hash finds its old value in the history. Any other
//! value is somebody's edit, and stays.
//!
//! Law: a second undo writes nothing, and so does the undo of a change that was never written.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Entity, FieldCell, LwwMapView};
use serde::{Deserialize, Serialize};

use super::{
    attributes::{
        ADDED_PREFIX, Attributes, GROUP_PREFIX, MERGED_PREFIX, NAME, SOURCE, is_bookkeeping,
        stored_field,
    },
    conflicts::split_named,
    edits::{WriteStamp, delete, diff},
    entries::{last_values, plain_value},
    history::ContactVersion,
    name_parts::{NameParts, NamePartsExt as _},
    trash::Deletion,
    vcard::edit::last_state,
};

const HASH_BYTES: usize = 8;
/// The full name and its parts must fit each other, so they are only reverted together.
const NAME_ATTRIBUTES: [&str; 2] = [NAME, NameParts::FIELD];

/// The change that an import made to one contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportChange {
    is_new: bool,
    /// The [`fingerprint`] of each attribute. A contact in the trash has attributes too.
    before: Attributes,
    after: Attributes,
}

/// The write that an undo made to one contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UndoEffect {
    /// The contact went to the trash.
    Deleted,
    /// The contact got old values back.
    Reverted,
    /// Nothing was left to revert.
    Unchanged,
    /// The history lacks an old value, so nothing was written.
    Failed,
}

/// The result of the undo for one contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoOutcome {
    /// The write.
    pub effect: UndoEffect,
    /// The full name of the contact after the undo.
    pub name: String,
    /// The fields with later edits. After a failure, those that the import changed.
    pub fields: BTreeSet<String>,
}

impl ImportChange {
    /// Returns the change from `before` to `after`.
    #[must_use]
    pub fn between(before: &Entity, after: &Entity) -> Self {
        Self {
            is_new: !before.is_visible(),
            before: fingerprints(&last_values(&last_state(before))),
            after: fingerprints(&last_values(after)),
        }
    }

    /// Returns true if the import created the contact, or took it from the trash.
    #[must_use]
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Adds the change that a later card of the same file made.
    pub fn extend(&mut self, later: &Self) {
        for name in differing(&later.before, &later.after) {
            // Somebody has edited the value between the two cards.
            if later.before.get(name) != self.after.get(name) {
                set(&mut self.before, name, later.before.get(name).cloned());
            }
            set(&mut self.after, name, later.after.get(name).cloned());
        }
    }

    /// If the import took the contact from the trash, returns the cells that give it the values
    /// it had there. Write them before [`Self::undo`] deletes it again.
    #[must_use]
    pub fn restore_trash_values(
        &self,
        entity: &Entity,
        history: &[ContactVersion],
        stamp: WriteStamp<'_>,
    ) -> Vec<FieldCell> {
        if !self.is_new || !self.before.contains_key(NAME) || !entity.is_visible() {
            return Vec::new();
        }
        let values = last_values(entity);
        if !self.edited(entity, &fingerprints(&values)).is_empty() {
            return Vec::new();
        }
        let target = self.old_values(values, &differing(&self.before, &self.after), history);
        target.map_or_else(Vec::new, |target| diff(entity, target, stamp).0)
    }

    /// Returns the cells of the write `stamp` that undoes the change.
    #[must_use]
    pub fn undo(
        &self,
        entity: &Entity,
        history: &[ContactVersion],
        stamp: WriteStamp<'_>,
    ) -> (Vec<FieldCell>, UndoOutcome) {
        let values = last_values(entity);
        let current = fingerprints(&values);
        let edited = self.edited(entity, &current);
        let mut reverted = self.revertible(&current, &edited);
        let mut outcome = UndoOutcome {
            effect: UndoEffect::Unchanged,
            name: full_name(&values),
            fields: field_names(&edited),
        };
        let mut cells = Vec::new();
        if !entity.is_visible() {
            let deletion = Deletion::from_entity(entity);
            outcome.fields = match deletion.map(|deletion| deletion.merged_into) {
                Some(Some(_)) => ["merged".to_owned()].into(),
                Some(None) if !self.is_new => ["deleted".to_owned()].into(),
                Some(None) | None => BTreeSet::new(),
            };
        } else if self.is_new {
            // The contact keeps its marks too, so another import of the file keeps the edits.
            if !edited.is_empty() && current != self.before {
                return (cells, outcome);
            }
            cells = delete(entity, stamp);
            outcome.effect = UndoEffect::Deleted;
            outcome.fields.clear();
        } else if !reverted.is_empty() {
            let Some(target) = self.old_values(values, &reverted, history) else {
                outcome.effect = UndoEffect::Failed;
                outcome.fields = field_names(&reverted);
                return (cells, outcome);
            };
            if !field_names(&reverted).is_empty() {
                outcome.effect = UndoEffect::Reverted;
            }
            outcome.name = full_name(&target);
            cells = diff(entity, target, stamp).0;
            keep_times(entity, &mut cells);
        }
        // Without its marks, the card no longer counts as imported.
        reverted.retain(|name| is_mark(name) && !self.before.contains_key(*name));
        for name in reverted {
            cells.retain(|cell| cell.field.attribute() != Some(name));
            cells.extend(LwwMapView::new(entity).unset(name, stamp.dot, stamp.time));
        }
        (cells, outcome)
    }

    /// Returns the attributes to set back.
    fn revertible(&self, current: &Attributes, edited: &BTreeSet<&str>) -> BTreeSet<&str> {
        let imported = differing(&self.before, &self.after);
        let mut names = imported.clone();
        names.retain(|name| current.get(*name) == self.after.get(*name) && !edited.contains(name));
        if NAME_ATTRIBUTES.iter().any(|name| edited.contains(name)) {
            names.retain(|name| !NAME_ATTRIBUTES.contains(name));
        }
        if !names.is_empty() {
            // A later import may have changed a mark, and it still names this card.
            let is_stale =
                |name: &&str| is_mark(name) && current.get(*name) != self.before.get(*name);
            names.extend(imported.into_iter().filter(is_stale));
        }
        names
    }

    /// Returns the attributes that somebody has edited. `current` has the fingerprints of `entity`.
    fn edited<'a>(&'a self, entity: &Entity, current: &'a Attributes) -> BTreeSet<&'a str> {
        let mut edited = differing(current, &self.after);
        edited.retain(|name| self.is_new || current.get(*name) != self.before.get(*name));
        // An edit of another node may have lost against the import. A write would drop it.
        let has_conflict = |name: &&str| {
            let cells = stored_field(entity, name).map(|field| field.conflicts().iter());
            let mut values = cells.into_iter().flatten().filter_map(|cell| cell.bytes());
            values.any(|bytes| {
                let lost = fingerprint(name, plain_value(name, bytes));
                ![self.before.get(*name), self.after.get(*name)].contains(&Some(&lost))
            })
        };
        let imported = differing(&self.before, &self.after);
        edited.extend(imported.into_iter().filter(has_conflict));
        edited.retain(|name| !is_mark(name));
        edited
    }

    /// Sets the attributes `names` of `values` back; `None` if `history` lacks one of them.
    fn old_values(
        &self,
        mut values: Attributes,
        names: &BTreeSet<&str>,
        history: &[ContactVersion],
    ) -> Option<Attributes> {
        for name in names {
            let old = match self.before.get(*name) {
                Some(hash) if !is_mark(name) => {
                    let mut replaced = history.iter().filter_map(|version| version.replaced(name));
                    let old = replaced.find(|bytes| fingerprint(name, bytes) == *hash)?;
                    Some(old.to_vec())
                }
                mark => mark.cloned(),
            };
            set(&mut values, name, old);
        }
        Some(values)
    }
}

/// Gives the reverted values the time of the import. Then a later edit wins, also if it comes from
/// another node after the undo.
fn keep_times(entity: &Entity, cells: &mut [FieldCell]) {
    for FieldCell { field, cell } in cells {
        if field.attribute().is_some_and(|name| !is_bookkeeping(name))
            && let Some(stored) = entity
                .field(field)
                .filter(|field| !field.winner().is_marker())
        {
            cell.rank = stored.winner().rank;
        }
    }
}

/// Returns true for the attributes in which a contact remembers its imported cards.
fn is_mark(name: &str) -> bool {
    name == SOURCE || name.starts_with(MERGED_PREFIX)
}

/// Returns a hash of a value. A mark consists of hashes, and stays as it is.
fn fingerprint(name: &str, value: &[u8]) -> Vec<u8> {
    if is_mark(name) {
        value.to_vec()
    } else if name.starts_with(GROUP_PREFIX) {
        // The value is the name of the group, and a rename is no edit of its members.
        Vec::new()
    } else {
        blake3::hash(value).as_bytes()[..HASH_BYTES].to_vec()
    }
}

fn fingerprints(values: &Attributes) -> Attributes {
    values
        .iter()
        .filter(|(name, _)| {
            !is_bookkeeping(name) || is_mark(name) || name.starts_with(ADDED_PREFIX)
        })
        .map(|(name, value)| (name.clone(), fingerprint(name, value)))
        .collect()
}

fn differing<'a>(left: &'a Attributes, right: &'a Attributes) -> BTreeSet<&'a str> {
    let names = left.keys().chain(right.keys()).map(String::as_str);
    names
        .filter(|name| left.get(*name) != right.get(*name))
        .collect()
}

fn set(attributes: &mut Attributes, name: &str, value: Option<Vec<u8>>) {
    match value {
        Some(value) => attributes.insert(name.to_owned(), value),
        None => attributes.remove(name),
    };
}

fn full_name(values: &Attributes) -> String {
    let name = values.get(NAME).map(|name| String::from_utf8_lossy(name));
    name.unwrap_or_default().into_owned()
}

/// Returns the fields of `attributes`, named as in the history.
fn field_names(attributes: &BTreeSet<&str>) -> BTreeSet<String> {
    let fields = attributes.iter().filter(|name| !is_mark(name)).map(|name| {
        if name.starts_with(ADDED_PREFIX) {
            "merged"
        } else {
            split_named(name, std::iter::empty()).0
        }
    });
    fields.map(str::to_owned).collect()
}
