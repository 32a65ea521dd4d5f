//! Applies an imported card to a contact that already exists.
//!
//! This is a three-way merge, as in version control. The two sides are the current contact and the
//! card. The *base* is the card as it was at its last import, or at its export.
//!
//! | title in the base | in the contact | in the card | result |
//! |---|---|---|---|
//! | Cook | Chef | Cook | Chef, because the file has not changed the title |
//! | Cook | Cook | Mate | Mate |
//! | Cook | Chef | Mate | Mate, unless [`Update::current_wins`] |
//! | Cook | Cook | none | Cook, unless it is [`Update::removable`] |
//!
//! Only hashes of the base are stored ([`Facts`]). So the merge can ask whether the base had a
//! value, but cannot read the base. `vcard::edit` chooses the rules for each card.

use std::collections::BTreeSet;

use super::{
    damage::is_saved_as,
    facts::{Facts, FieldId, labeled, name_parts},
};
use crate::{
    editing::{
        draft::ContactDraft,
        merge::{NOTE, appended_note},
    },
    fields::{
        attributes::{NAME, SCALARS},
        element::{ElementDraft, Kind},
        name_parts::{NameParts, NamePartsExt as _},
    },
    undo::import_id::is_default_group,
};

/// The rules for one card. By default, the card replaces single values, such as the title, adds to
/// lists, such as the phones, and removes nothing.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the rules are independent")]
pub(crate) struct Update {
    /// The values that the card had before. They change nothing in the contact.
    pub(crate) base: Facts,
    /// The values that the contact loses if the card does not have them. For a row of our own
    /// export these are the exported values, so clearing a cell removes its value.
    pub(crate) removable: Facts,
    /// The values of the last import of the same export. If a person corrects a number twice, and
    /// imports the file each time, the second correction replaces the first.
    pub(crate) corrections: Facts,
    /// If true, a kept line of the contact stays unless the base has it.
    pub(crate) keeps_newer_lines: bool,
    /// If true, the card replaces a single value only if that value is removable.
    pub(crate) current_wins: bool,
    /// If true, changes that spreadsheets make on their own do not count, such as `0123` to `123`.
    pub(crate) is_from_spreadsheet: bool,
    /// If true, a new note is appended to that of the contact, and does not replace it.
    pub(crate) appends_note: bool,
}

impl Update {
    /// Returns `current` with the changes of `card`.
    pub(crate) fn apply(&self, current: &ContactDraft, card: &ContactDraft) -> ContactDraft {
        let mut draft = current.clone();
        for name in SCALARS {
            let field = FieldId::scalar(name);
            let value = self.merge_value(field, current.scalar(name), card.scalar(name));
            draft.set_scalar(name, value);
        }
        if let Some(note) = self.joined_notes(current, card) {
            draft.note = Some(note);
        }
        draft.name_parts = self.merge_name_parts(current, card);
        draft.groups = self.merge_groups(&current.groups, &card.groups);
        for kind in Kind::ALL {
            self.merge_list(kind, draft.elements_mut(kind), card.elements(kind));
        }
        draft
    }

    /// Compares a value of the contact with a value of the card.
    fn is_same(&self, current: &str, card: &str) -> bool {
        current == card || (self.is_from_spreadsheet && is_saved_as(current, card))
    }

    /// Merges a field that has at most one value.
    fn merge_value(
        &self,
        field: FieldId,
        current: Option<&str>,
        card: Option<&str>,
    ) -> Option<String> {
        let is_removable = |value| self.removable.contains(field, value);
        let card_wins = match (current, card) {
            (_, Some(new)) if self.base.contains(field, new) => false,
            (Some(old), Some(new)) if self.is_same(old, new) => false,
            (Some(old), Some(_)) => !self.current_wins || is_removable(old),
            (Some(old), None) => is_removable(old),
            (None, _) => true,
        };
        let winner = if card_wins { card } else { current };
        winner.map(str::to_owned)
    }

    /// Returns both notes as one text; `None` if the note merges like any other single value.
    fn joined_notes(&self, current: &ContactDraft, card: &ContactDraft) -> Option<String> {
        let old = current.note.as_ref()?;
        let new = card.note.as_ref()?;
        let joins = self.appends_note
            && !self.base.contains(FieldId::scalar(NOTE), new)
            && !self.is_same(old, new);
        joins.then(|| old.clone() + &appended_note(current, card).unwrap_or_default())
    }

    /// Merges each part of the name on its own. But a card with a new full name replaces all
    /// parts, because the new name must not keep the middle name of the old one.
    fn merge_name_parts(&self, current: &ContactDraft, card: &ContactDraft) -> Option<NameParts> {
        let is_new_name =
            card.name != current.name && !self.base.contains(FieldId::scalar(NAME), &card.name);
        let may_replace_all = !self.current_wins && !self.is_from_spreadsheet;
        if is_new_name && may_replace_all && card.name_parts.is_some() {
            return card.name_parts.clone();
        }
        let old = name_parts(current);
        let new = name_parts(card);
        NameParts::from_parts(core::array::from_fn(|index| {
            self.merge_value(FieldId::name_part(index), old[index], new[index])
        }))
    }

    /// Never adds the default group of an import: it only tells where the card has been.
    fn merge_groups(
        &self,
        current: &BTreeSet<String>,
        card: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        let retained = current.iter().filter(|old| {
            let is_in_card = card.iter().any(|new| self.is_same(old, new));
            is_in_card || !self.removable.contains(FieldId::GROUP, old)
        });
        let added = card.iter().filter(|new| {
            let is_in_contact = current.iter().any(|old| self.is_same(old, new));
            !is_in_contact && !self.base.contains(FieldId::GROUP, new) && !is_default_group(new)
        });
        retained.chain(added).cloned().collect()
    }

    /// Merges a list of the card, such as its phones, into the same `list` of the contact.
    ///
    /// If the card has lost one number and gained another, that counts as a correction. The
    /// element then keeps its id, so that it merges with a concurrent edit of its label.
    fn merge_list(&self, kind: Kind, list: &mut Vec<ElementDraft>, card: &[ElementDraft]) {
        let field = FieldId::content(kind);
        let comparison = self.compare_lists(list, card);
        for (index, new) in comparison.in_both {
            self.merge_label(kind, &mut list[index], new);
        }

        // A new element can replace one that the file has removed, or an earlier correction.
        let mut removed = Vec::new();
        let mut corrected = Vec::new();
        for index in comparison.only_in_contact {
            let content = &list[index].content;
            if self.removable.contains(field, content) {
                removed.push(index);
            } else if self.corrections.contains(field, content) && !self.has_grown(kind, card) {
                corrected.push(index);
            }
        }

        for new in comparison.only_in_card {
            if self.base.contains(field, &new.content) {
                // The card had it before, so somebody has removed or edited it in the contact.
                continue;
            }
            let replaced = self
                .take_replaced(kind, list, &mut removed, new)
                .or_else(|| self.take_replaced(kind, list, &mut corrected, new));
            if let Some(index) = replaced {
                let old = &mut list[index];
                self.merge_label(kind, old, new);
                old.content.clone_from(&new.content);
                old.e164.clone_from(&new.e164);
            } else {
                list.push(new.clone());
            }
        }

        for index in removed.into_iter().rev() {
            list.remove(index);
        }
    }

    /// Pairs the elements that have the same content. A number can occur twice, for example as
    /// "work" and as "fax". So the first pass pairs only those that also have the same label.
    fn compare_lists<'a>(
        &self,
        list: &[ElementDraft],
        card: &'a [ElementDraft],
    ) -> ListComparison<'a> {
        let mut comparison = ListComparison {
            in_both: Vec::new(),
            only_in_contact: (0..list.len()).collect(),
            only_in_card: card.iter().collect(),
        };
        for needs_same_label in [true, false] {
            for new in core::mem::take(&mut comparison.only_in_card) {
                let is_pair = |index: &usize| {
                    let old = &list[*index];
                    (!needs_same_label || old.label == new.label)
                        && self.is_same(&old.content, &new.content)
                };
                if let Some(position) = comparison.only_in_contact.iter().position(is_pair) {
                    let index = comparison.only_in_contact.remove(position);
                    comparison.in_both.push((index, new));
                } else {
                    comparison.only_in_card.push(new);
                }
            }
        }
        comparison
    }

    /// Returns true if the list of the card is longer than it was in the export. Its new elements
    /// are then additions. They must not replace what somebody added in another copy of the file.
    fn has_grown(&self, kind: Kind, card: &[ElementDraft]) -> bool {
        card.len() > self.removable.list_len(FieldId::content(kind))
    }

    /// Takes from `candidates` the index of the element of `list` that `new` replaces: the one that
    /// had the same label in the base, else the first.
    fn take_replaced(
        &self,
        kind: Kind,
        list: &[ElementDraft],
        candidates: &mut Vec<usize>,
        new: &ElementDraft,
    ) -> Option<usize> {
        if candidates.is_empty() {
            return None;
        }
        let had_same_label = |index: &usize| self.base_has_label(kind, new, &list[*index].content);
        let position = candidates.iter().position(had_same_label).unwrap_or(0);
        Some(candidates.remove(position))
    }

    /// Gives `old` the label of `new`, if the file has changed the label and nobody else has.
    fn merge_label(&self, kind: Kind, old: &mut ElementDraft, new: &ElementDraft) {
        let field = FieldId::label(kind);
        let current = labeled(old, &old.content);
        let is_replaceable =
            self.removable.contains(field, &current) || self.corrections.contains(field, &current);
        let is_changed_in_file = !self.base_has_label(kind, new, &old.content)
            && !self.base_has_label(kind, new, &new.content);
        if is_replaceable && is_changed_in_file {
            old.label.clone_from(&new.label);
        }
    }

    /// Returns true if the base has `content` under the label of `element`.
    fn base_has_label(&self, kind: Kind, element: &ElementDraft, content: &str) -> bool {
        self.base
            .contains(FieldId::label(kind), &labeled(element, content))
    }
}

/// A list of the contact, compared with that of the card. The indexes refer to the contact's list.
struct ListComparison<'a> {
    in_both: Vec<(usize, &'a ElementDraft)>,
    only_in_contact: Vec<usize>,
    only_in_card: Vec<&'a ElementDraft>,
}
