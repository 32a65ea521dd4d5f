//! A three-way merge of a card into its contact. The base is the card as it was at the last import
//! or at its export.
//!
//! Law: a value that the file has not changed since then changes nothing in the contact.

use super::{
    damage::is_saved_as,
    facts::{Facts, FieldId, labeled, name_parts},
};
use crate::{
    attributes::{NAME, SCALARS},
    draft::ContactDraft,
    element::{ElementDraft, Kind},
    merge::{NOTE, appended_note},
    name_parts::{NameParts, NamePartsExt as _},
};

/// The rules for one card. By default, it replaces single values and adds to lists.
#[derive(Debug, Default)]
pub(crate) struct Update {
    /// The values of the card that are not new.
    pub(crate) base: Facts,
    /// The values that the contact loses if the card does not have them.
    pub(crate) removable: Facts,
    /// The values of an earlier import of the same export. A second correction replaces them.
    pub(crate) corrections: Facts,
    /// If true, only removable values are replaced.
    pub(crate) current_wins: bool,
    /// If true, a spreadsheet may have damaged the values of the card.
    pub(crate) is_from_spreadsheet: bool,
    /// If true, a new note is appended to that of the contact.
    pub(crate) appends_note: bool,
}

impl Update {
    /// Returns `current` with the changes of `card`.
    pub(crate) fn apply(&self, current: &ContactDraft, card: &ContactDraft) -> ContactDraft {
        let mut draft = current.clone();
        for name in SCALARS {
            let text = self.single(
                FieldId::scalar(name),
                current.scalar(name),
                card.scalar(name),
            );
            draft.set_scalar(name, text);
        }
        if self.appends_note
            && let Some(old) = &current.note
            && let Some(new) = &card.note
            && !self.base.contains(FieldId::scalar(NOTE), new)
            && !self.is_same(old, new)
        {
            draft.note = Some(old.clone() + &appended_note(current, card).unwrap_or_default());
        }
        draft.name_parts = self.name_parts(current, card);
        draft.groups.retain(|old| {
            !self.removable.contains(FieldId::GROUP, old)
                || card.groups.iter().any(|new| self.is_same(old, new))
        });
        let added = card.groups.iter().filter(|new| {
            !self.base.contains(FieldId::GROUP, new)
                && !current.groups.iter().any(|old| self.is_same(old, new))
        });
        draft.groups.extend(added.cloned());
        for kind in Kind::ALL {
            self.update_list(kind, draft.elements_mut(kind), card.elements(kind));
        }
        draft
    }

    fn is_same(&self, old: &str, new: &str) -> bool {
        old == new || (self.is_from_spreadsheet && is_saved_as(old, new))
    }

    fn single(&self, field: FieldId, old: Option<&str>, new: Option<&str>) -> Option<String> {
        let stays = match (old, new) {
            (_, Some(new)) if self.base.contains(field, new) => true,
            (Some(old), Some(new)) if self.is_same(old, new) => true,
            (Some(old), _) => {
                (new.is_none() || self.current_wins) && !self.removable.contains(field, old)
            }
            (None, _) => false,
        };
        if stays { old } else { new }.map(str::to_owned)
    }

    fn name_parts(&self, current: &ContactDraft, card: &ContactDraft) -> Option<NameParts> {
        let [old, new] = [current, card].map(name_parts);
        // A new name must not keep the middle name of the old one.
        let is_new_name =
            card.name != current.name && !self.base.contains(FieldId::scalar(NAME), &card.name);
        if is_new_name
            && card.name_parts.is_some()
            && !self.current_wins
            && !self.is_from_spreadsheet
        {
            return card.name_parts.clone();
        }
        NameParts::from_parts(core::array::from_fn(|index| {
            self.single(FieldId::name_part(index), old[index], new[index])
        }))
    }

    fn update_list(&self, kind: Kind, list: &mut Vec<ElementDraft>, card: &[ElementDraft]) {
        let [content, label] = [FieldId::content(kind), FieldId::label(kind)];
        let had_label =
            |new: &ElementDraft, text: &str| self.base.contains(label, &labeled(new, text));
        let update_label = |old: &mut ElementDraft, new: &ElementDraft| {
            let text = labeled(old, &old.content);
            let is_unedited =
                self.removable.contains(label, &text) || self.corrections.contains(label, &text);
            if is_unedited && !had_label(new, &old.content) && !had_label(new, &new.content) {
                old.label.clone_from(&new.label);
            }
        };
        let mut unmatched: Vec<usize> = (0..list.len()).collect();
        let mut added: Vec<&ElementDraft> = card.iter().collect();
        for needs_same_label in [true, false] {
            added.retain(|new| {
                let is_match = |index: &mut usize| {
                    let old = &list[*index];
                    (!needs_same_label || old.label == new.label)
                        && self.is_same(&old.content, &new.content)
                };
                let index = unmatched.extract_if(.., is_match).next();
                index
                    .inspect(|index| update_label(&mut list[*index], new))
                    .is_none()
            });
        }
        // Somebody has removed or corrected these in the contact.
        added.retain(|new| !self.base.contains(content, &new.content));
        let (mut removed, mut corrected): (Vec<usize>, Vec<usize>) = unmatched
            .into_iter()
            .partition(|index| self.removable.contains(content, &list[*index].content));
        // An element beyond the exported ones is an addition, perhaps in another copy of the file.
        let tail = self.removable.filter(|_, index| index + 1 >= card.len());
        corrected.retain(|index| {
            tail.has_field(content) && self.corrections.contains(content, &list[*index].content)
        });
        // A correction keeps the id of its element, so that it merges with a concurrent edit.
        for new in added {
            let candidates = if removed.is_empty() {
                &mut corrected
            } else {
                &mut removed
            };
            if candidates.is_empty() {
                list.push(new.clone());
                continue;
            }
            let same_label = candidates
                .iter()
                .position(|index| had_label(new, &list[*index].content));
            let old = &mut list[candidates.remove(same_label.unwrap_or_default())];
            update_label(old, new);
            old.content.clone_from(&new.content);
            old.e164.clone_from(&new.e164);
        }
        for index in removed.into_iter().rev() {
            list.remove(index);
        }
    }
}
