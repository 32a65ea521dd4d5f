//! Finds the values of a vCard that its contact has had before. They are no news, so an old file
//! does not undo newer work.
//!
//! - If the node has every write that the [`ExportMark`] of the card names, the mark lists them.
//! - Any other card is compared with the last imported card, and with the history of the contact.
//! - Without a history, the cells still show what was removed, and which fields were edited.
//!
//! If the history cannot tell whether a value is news, the import keeps both values as a conflict.
//! With a layout, a node that lacks the partition knows only the version of the contact itself.
//! There, an old export brings back a contact that has left the trash.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Cell, Entity, Field, LwwMapView, VersionVector};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::facts::{Facts, FieldId, name_parts, values};
use crate::{
    Card, ChangeKind, ContactVersion,
    cards::is_derived,
    contact::{creation_time, draft_of, read_draft},
    editing::draft::ContactDraft,
    fields::{
        attributes::{
            CREATED, EXPORTED, GROUP_PREFIX, NAME, SCALARS, SOURCE, encode_value, is_bookkeeping,
            stored_field,
        },
        element::{Kind, short_id},
        raw_property::{PHOTO, RawProperty},
    },
    undo::{import_id::is_default_group, import_mark::is_created_by_import, trash::last_state},
    vcard::export_mark::{ExportMark, version_of},
};

const FORMAT: u8 = 1;

/// The earlier values of a contact, from an export mark or from its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContactPast {
    /// The mark of the card, if the node has all writes that it names.
    known_export: Option<ExportMark>,
    /// True if the card is a later export of the cluster that the contact was last imported from.
    is_later_export: bool,
    /// The values that changes have replaced.
    former: Facts,
    /// The attributes whose edits are in the history.
    traced: BTreeSet<String>,
}

impl ContactPast {
    /// Compares `card` with the contact `id`, which may be deleted or garbage-collected. `vector`
    /// is that of its partition on this node.
    #[must_use]
    pub fn new(card: &Card, (id, entity): (&str, &Entity), vector: &VersionVector) -> Self {
        let row = card.identity.exported.as_ref().and_then(|row| {
            let version = row.version.clone().filter(|_| card.identity.id == id)?;
            let facts = row.all.clone();
            Some(ExportMark { version, facts })
        });
        let Some(mark) = card.identity.mark_of(id).or(row.as_ref()) else {
            return Self::default();
        };
        let imported = imported_version(entity);
        // With a layout, this node may not have the partition.
        let vectors = [vector, &imported, &version_of(entity)];
        let mut writes = mark.version.iter();
        let is_known =
            writes.all(|(replica, seq)| vectors.iter().any(|known| known.get(replica) >= seq));
        Self {
            known_export: is_known.then(|| mark.clone()),
            is_later_export: !imported.is_empty() && mark.version.includes(&imported),
            ..Self::default()
        }
    }

    /// Returns true if the card itself says which values it had, so that no history is needed.
    #[must_use]
    pub const fn knows_export(&self) -> bool {
        self.known_export.is_some()
    }

    /// Returns true if `card` certainly has no edits. Then it needs no merge.
    pub(crate) fn is_unedited_export(&self, card: &Card) -> bool {
        self.known_export.as_ref().is_some_and(|mark| {
            let exported = mark.facts.filter(|field, _| field != FieldId::ID);
            let facts = Facts::from_card(&card.draft, &card.raw);
            exported.includes(&facts) && facts.includes(&exported)
        })
    }

    /// Adds the history of the contact `entity`, the newest change first. If it `is_full`, it may
    /// have lost earlier values.
    pub fn add_history(&mut self, entity: &Entity, versions: &[ContactVersion], is_full: bool) {
        let state = last_state(entity);
        if !entity.is_visible() {
            // Unlike the history, the trash has the values of a merged contact on every node.
            self.former.extend(&facts_of(&state));
        }
        let created = LwwMapView::new(&state).get(CREATED);
        // The values of an import that was undone are news again.
        let is_undone = |version: &ContactVersion| {
            let mut before = version.replaced();
            version.kind() == ChangeKind::Removed
                && before.any(|(name, bytes)| name == CREATED && bytes != created)
                && is_created_by_import(&state)
        };
        for version in versions.iter().take_while(|version| !is_undone(version)) {
            let values = || {
                let before = version.replaced();
                before.filter_map(|(name, bytes)| Some((name, bytes?)))
            };
            let lines =
                values().filter_map(|(name, bytes)| RawProperty::from_attribute(name, bytes));
            let lines: Vec<_> = lines.collect();
            self.former
                .extend(&Facts::from_card(&draft_of(values()), &lines));
            if version.kind() == ChangeKind::Edited && !is_full {
                let names = version.replaced().map(|(name, _)| name.to_owned());
                self.traced.extend(names);
            }
        }
    }

    /// Returns the values that the contact is known to have had.
    pub(crate) fn former(&self) -> &Facts {
        let mark = self.known_export.as_ref();
        mark.map_or(&self.former, |mark| &mark.facts)
    }

    /// Returns the base of `card` for a three-way merge with the contact `state`. `last` has the
    /// values of the last imported card.
    pub(crate) fn base(&self, state: &Entity, last: Option<&Facts>, card: &Card) -> Facts {
        let current = read_draft(state).unwrap_or_default();
        let mut had = facts_of(state);
        let mut base;
        if let Some(mark) = &self.known_export {
            base = mark.facts.clone();
            // A file that is edited and imported twice repeats its first edits.
            if let Some(last) = last.filter(|last| last.contains(FieldId::EXPORT, &mark.to_text()))
            {
                base.extend(last);
            }
        } else {
            let unedited = facts_of(&unedited_part(state));
            base = last.cloned().unwrap_or_default();
            base.extend(&unedited.filter(|field, _| last.is_none() || field.is_line()));
            // The other cluster may return to a former value, unless it was edited here.
            let may_return = |field| {
                SCALARS.into_iter().any(|name| {
                    let is_imported = |text| base.contains(field, text);
                    field == FieldId::scalar(name) && current.scalar(name).is_some_and(is_imported)
                })
            };
            let is_barred = |field, _| !(self.is_later_export && may_return(field));
            had.extend(&self.former.filter(is_barred));
            had.extend(&self.removed_values(state, card));
        }
        had.extend(&base);
        base.extend(&had.shared_with(&card.draft, &card.raw));
        if card.draft.name != current.name && base.contains(FieldId::scalar(NAME), &card.draft.name)
        {
            // A phone splits a name that had no parts. Those of an old name are old too.
            for (index, part) in name_parts(&card.draft).into_iter().enumerate() {
                if let Some(part) = part.filter(|part| card.draft.name.contains(part)) {
                    base.insert(FieldId::name_part(index), 0, part);
                }
            }
        }
        base
    }

    /// Returns true if somebody has edited the attribute `name`, and the node cannot tell which
    /// values it had before. Any other value in a card may then be an old one.
    pub(crate) fn is_untraced(&self, state: &Entity, name: &str) -> bool {
        !self.knows_export()
            && !self.traced.contains(name)
            && stored_field(state, name).is_some_and(|field| is_edit(state, field.winner()))
    }

    /// Returns the values of `card` that the contact has had, as far as its cells show.
    pub(crate) fn removed_values(&self, state: &Entity, card: &Card) -> Facts {
        // A contact that is created again removes the values of the deleted one. That is no edit.
        let winner = |name: &str| {
            let cell = stored_field(state, name).map(Field::winner);
            cell.filter(|cell| cell.bytes().is_some() || is_after_creation(state, cell))
        };
        let is_cleared = |name: &str| {
            !self.traced.contains(name) && winner(name).is_some_and(|cell| cell.bytes().is_none())
        };
        let mut former = card.draft.clone();
        former.name_parts = None;
        for name in SCALARS.into_iter().filter(|name| !is_cleared(name)) {
            former.set_scalar(name, None);
        }
        let has_had = |name: String| winner(&name).is_some();
        former
            .groups
            .retain(|name| has_had(format!("{GROUP_PREFIX}{name}")));
        for kind in Kind::ALL {
            let id = |content: &str| short_id(&[kind.prefix(), content], 0);
            let elements = former.elements_mut(kind);
            elements.retain(|new| has_had(kind.attribute(&id(&new.content))));
        }
        let lines = card.raw.iter().filter(|raw| match raw.encode_after(&[]).0 {
            name if name == PHOTO => is_cleared(PHOTO),
            name => has_had(name),
        });
        Facts::from_card(&former, lines)
    }

    /// Returns the attribute by which the contact `state` recognizes older exports of the cluster
    /// that `card` comes from; `None` if it does so already.
    pub(crate) fn export_record(
        &self,
        (id, state): (&str, &Entity),
        card: &Card,
    ) -> Option<Vec<u8>> {
        let mark = card.identity.mark_of(id).filter(|_| !self.knows_export())?;
        let mut version = imported_version(state);
        version.join(&mark.version);
        Some(encode_value(FORMAT, &version))
    }
}

/// Returns true if `card` has no value that is not in `base`. Labels do not count, because other
/// programs rewrite them.
pub(crate) fn has_only_old_values(card: &ContactDraft, base: &Facts) -> bool {
    values(card).iter().all(|(field, _, text)| {
        field.is_label()
            || base.contains(*field, text)
            || (*field == FieldId::GROUP && is_default_group(text))
    })
}

/// Returns true if `card` has nothing new, and the contact `state` has changed since.
pub(crate) fn is_outdated(card: &Card, state: &Entity, base: &Facts) -> bool {
    let typed = || card.raw.iter().filter(|raw| !is_derived(raw));
    if !has_only_old_values(&card.draft, base) || !typed().all(|raw| base.has_line(raw)) {
        return false;
    }
    let current = facts_of(state);
    let has_lost =
        !has_only_old_values(&card.draft, &current) || !typed().all(|raw| current.has_line(raw));
    // The group of an import is not on the card.
    has_lost || !base.includes(&current.filter(|field, _| field != FieldId::GROUP))
}

/// Returns the values and the kept lines that `state` shows.
pub(crate) fn facts_of(state: &Entity) -> Facts {
    let lines = RawProperty::read_all(state);
    let draft = read_draft(state).unwrap_or_default();
    Facts::from_card(&draft, lines.iter().map(|(_, raw)| raw))
}

/// Returns the writes of other clusters that the contact got by imports.
fn imported_version(entity: &Entity) -> VersionVector {
    let cells = stored_field(entity, EXPORTED).into_iter();
    let mut version = VersionVector::default();
    for bytes in cells.flat_map(Field::cells).filter_map(Cell::bytes) {
        version.join(&codec::decode_versioned(FORMAT, bytes).unwrap_or_default());
    }
    version
}

/// Returns true unless `cell` was written with the contact or by its last import. The times count,
/// because a restore from the trash writes all cells under one dot.
fn is_edit(state: &Entity, cell: &Cell) -> bool {
    let import = stored_field(state, SOURCE).map(|field| field.winner().rank);
    Some(cell.rank) != import && is_after_creation(state, cell)
}

fn is_after_creation(state: &Entity, cell: &Cell) -> bool {
    creation_time(state).is_none_or(|time| cell.rank.time() > time)
}

fn unedited_part(state: &Entity) -> Entity {
    let mut part = state.clone();
    part.retain(|key, _| {
        let name = key.attribute().filter(|name| !is_bookkeeping(name));
        let field = name.and_then(|name| stored_field(state, name));
        field.is_some_and(|field| !is_edit(state, field.winner()))
    });
    part
}
