//! Merges two contacts into one.
//!
//! The same commit deletes the other contact. The remaining contact remembers which contacts were
//! merged into it, so that a repeated request succeeds even after the deletion. It also
//! remembers what each merge added, so that any node can undo the merge.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Entity, FieldCell, LwwMapView};
use grapevine_model::short_hash;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::{
    conflicts::lost_values,
    draft::{ContactDraft, check_scalar},
    edits::{WriteStamp, diff, draft_attributes, keep},
    moved_conflicts,
};
use crate::{
    contact::read_draft,
    fields::{
        attributes::{
            ADDED_PREFIX, Attributes, CARD_UID, GROUP_PREFIX, MERGED_PREFIX, REQUEST, SOURCE,
            encode_value, visible_text, with_edit_time,
        },
        element::{Element, ElementDraft, Kind},
        entries::{Entry, complete_write, editable, visible},
        membership::Membership,
        raw_property::{RAW_PREFIX, RawProperty, is_within_limits},
        rules::InvalidField,
    },
    identity::uid::id_of_uid,
    phone::digits::phone_key,
    search::fold::fold,
};

/// The maximum number of merged contacts that one contact remembers.
pub(crate) const MAX_MERGED: usize = 100;

/// The vCard properties that a contact can have only once.
pub(crate) const SINGLE: [&str; 10] = [
    "VERSION", "N", "FN", "UID", "REV", "PRODID", "BDAY", "GENDER", "KIND", "PHOTO",
];

pub(crate) const NOTE: &str = "note";
/// An empty line separates the notes of merged contacts.
const NOTE_SEPARATOR: &str = "\n\n";
/// In [`MergeRecord::added`], the prefix of the text that was appended to the note. Its length in
/// bytes follows.
const APPENDED_PREFIX: &str = "note+";

/// The values that a merge added to the remaining contact.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MergeRecord {
    /// The name of the other contact.
    pub(crate) name: String,
    /// The added attributes, each with a hash of its value.
    added: BTreeMap<String, u128>,
    /// The names of the added groups. Their attributes are chosen later in the write.
    groups: Vec<String>,
}

impl MergeRecord {
    const FORMAT: u8 = 1;

    fn new([current, other]: [ContactDraft; 2], entity: &Entity, target: &Attributes) -> Self {
        let added = target
            .iter()
            .filter(|(name, _)| !name.starts_with(GROUP_PREFIX));
        let added = added.filter(|(name, _)| LwwMapView::new(entity).get(name).is_none());
        let added = added.map(|(name, bytes)| (name.clone(), short_hash(bytes)));
        let appended = appended_note(&current, &other).map(|text| {
            (
                format!("{APPENDED_PREFIX}{}", text.len()),
                short_hash(text.as_bytes()),
            )
        });
        Self {
            name: other.name,
            added: added.chain(appended).collect(),
            groups: other.groups.difference(&current.groups).cloned().collect(),
        }
    }

    /// Returns `note` without the text that the merge appended; `None` if that was edited since.
    fn without_appended(&self, note: &str) -> Option<String> {
        let (length, hash) = self.added.iter().find_map(|(name, hash)| {
            Some((name.strip_prefix(APPENDED_PREFIX)?.parse().ok()?, *hash))
        })?;
        note.rmatch_indices('\n').find_map(|(start, _)| {
            let (text, rest) = note[start..].split_at_checked(length)?;
            let is_appended =
                (rest.is_empty() || rest.starts_with('\n')) && short_hash(text.as_bytes()) == hash;
            is_appended.then(|| [&note[..start], rest].concat())
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_versioned(Self::FORMAT, bytes).ok()
    }
}

/// Returns the cells that merge the contact `other` into the contact `entity`. They add what
/// `entity` lacks: single values, the note, phones, e-mail, web and postal addresses,
/// groups, and the vCard properties that are kept for export. The result has the conflicts of both.
/// `other_id` is the id of `other`, and `stamp` has the dot and the time of the write.
pub fn merge_into(
    entity: &Entity,
    other_id: &str,
    other: &Entity,
    stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, InvalidField> {
    let (Some(current), Some(second)) = (read_draft(entity), read_draft(other)) else {
        return Ok(Vec::new());
    };
    let mut target = draft_attributes(entity, &merge_drafts(&current, &second)?, stamp.region);
    let stored: BTreeSet<String> = RawProperty::read_all(entity)
        .into_iter()
        .map(|(_, raw)| raw.property)
        .collect();
    for (name, raw) in RawProperty::read_all(other) {
        let is_duplicate =
            SINGLE.contains(&raw.property.as_str()) && stored.contains(&raw.property);
        if !is_duplicate && let Some(bytes) = LwwMapView::new(other).get(&name) {
            target.insert(name, bytes.to_vec());
        }
    }
    keep(entity, &mut target, &[RAW_PREFIX, SOURCE, REQUEST]);
    let raw = target
        .iter()
        .filter(|(name, _)| name.starts_with(RAW_PREFIX));
    if !is_within_limits(raw.map(|(_, value)| value.len())) {
        let detail = "has too many or too large properties for one contact";
        return Err(InvalidField::new("vcard", detail));
    }
    // Remembers the vCards from which the other contact, and those merged into it, were imported.
    // If one of them is imported again, it finds this contact.
    let others = LwwMapView::new(other);
    let source = others.get(SOURCE).unwrap_or_default();
    let by_other = others
        .iter()
        .filter(|(name, _)| name.starts_with(MERGED_PREFIX));
    let names = [(format!("{MERGED_PREFIX}{other_id}"), source)].into_iter();
    let names = names.chain(by_other.map(|(name, source)| (name.to_owned(), source)));
    let free = MAX_MERGED.saturating_sub(merged_into(entity).count());
    for (name, source) in names.take(free) {
        target.insert(name, source.to_vec());
    }
    if free > 0 {
        let record = MergeRecord::new([current, second], entity, &target);
        let record = encode_value(MergeRecord::FORMAT, &record);
        target.insert(format!("{ADDED_PREFIX}{other_id}"), record);
    }
    let mut conflicts = lost_values(entity);
    for value in lost_values(other) {
        let attribute = merged_attribute(other, &value.attribute, &target);
        conflicts.push(value.merged_from(other_id, attribute));
    }
    let mut cells = diff(entity, target, stamp).0;
    moved_conflicts::keep(entity, &mut cells, conflicts);
    Ok(cells)
}

/// Returns the name in `target` of an attribute of the contact `other`. A merge gives the elements
/// new ids.
fn merged_attribute(other: &Entity, attribute: &str, target: &Attributes) -> String {
    let element = Kind::from_attribute(attribute).and_then(|(kind, id)| {
        let content = Element::decode(id, visible(other).get(attribute)?)?.content;
        let elements = target.iter().map(|(name, bytes)| (&**name, &**bytes));
        let mut elements = Element::from_attributes(elements, kind).into_iter();
        let same = elements.find(|element| element.content == content)?;
        Some(kind.attribute(&same.id))
    });
    element.unwrap_or_else(|| attribute.to_owned())
}

/// Returns the cells that undo the merge of the contact `other_id` into `entity`. They delete the
/// values that the merge added, unless somebody has changed them since.
#[must_use]
pub fn unmerge(entity: &Entity, other_id: &str, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    let entries = Entry::read_all(entity);
    let view = editable(entity, &entries);
    let map = LwwMapView::new(&view);
    let own = [ADDED_PREFIX, MERGED_PREFIX].map(|prefix| format!("{prefix}{other_id}"));
    let record = map.get(&own[0]).and_then(MergeRecord::decode);
    let record = record.unwrap_or_default();
    let note = visible_text(entity, NOTE).and_then(|note| record.without_appended(&note));
    let note = note
        .iter()
        .flat_map(|note| map.set(NOTE, note.as_bytes(), stamp.dot, stamp.time));
    let MergeRecord { added, groups, .. } = record;
    let groups = groups
        .iter()
        .flat_map(|name| Membership::to_leave(entity, name));
    let always: Vec<String> = groups.chain(own).collect();
    let removed = map.iter().filter(|(name, bytes)| {
        always.iter().any(|other| other == name) || added.get(*name) == Some(&short_hash(bytes))
    });
    let cells = removed.flat_map(|(name, _)| map.unset(name, stamp.dot, stamp.time));
    let mut cells = with_edit_time(entity, cells.chain(note).collect());
    complete_write(entity, &entries, &mut cells, None);
    // The conflicts that came with the other contact leave with it. All others stay.
    let moved = moved_conflicts::read_all(entity).map(|(value, _)| value);
    let leaving: Vec<_> = moved
        .filter(|value| value.is_merged_from(other_id))
        .collect();
    moved_conflicts::cancel_moved(entity, &mut cells, &leaving, stamp.dot);
    let mut staying = lost_values(entity);
    staying.retain(|value| !value.is_merged_from(other_id));
    moved_conflicts::keep(entity, &mut cells, staying);
    cells
}

/// Returns the cells after which the cards of the contact `other_id` no longer belong to `entity`.
/// The values of the merge stay, and it can still be undone.
#[must_use]
pub fn release_merged(entity: &Entity, other_id: &str, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    if is_alias(entity, other_id) {
        return Vec::new();
    }
    LwwMapView::new(entity).unset(&format!("{MERGED_PREFIX}{other_id}"), stamp.dot, stamp.time)
}

/// Returns true if `id` follows from the `UID` of the contact. It is stored like that of a merged
/// one.
#[must_use]
pub fn is_alias(entity: &Entity, id: &str) -> bool {
    visible_text(entity, CARD_UID).is_some_and(|uid| id_of_uid(&uid) == id)
}

/// Whether `other` was merged into the contact that `entity` shows.
#[must_use]
pub fn has_merged(entity: &Entity, other: &str) -> bool {
    let record = LwwMapView::new(entity).get(&format!("{ADDED_PREFIX}{other}"));
    record.is_some() || merged_into(entity).any(|id| id == other)
}

pub(crate) fn merged_into(entity: &Entity) -> impl Iterator<Item = &str> {
    LwwMapView::new(entity)
        .iter()
        .filter_map(|(name, _)| name.strip_prefix(MERGED_PREFIX))
}

fn merge_drafts(own: &ContactDraft, other: &ContactDraft) -> Result<ContactDraft, InvalidField> {
    let mut draft = own.clone();
    if draft.name.trim().is_empty() {
        draft.name.clone_from(&other.name);
    }
    draft.complete_from(other);
    if let (Some(note), Some(text)) = (&mut draft.note, appended_note(own, other)) {
        note.push_str(&text);
        check_scalar(NOTE, note).map_err(|detail| {
            InvalidField::new(
                NOTE,
                format!("{detail} after the merge: shorten one of the notes"),
            )
        })?;
    }
    for kind in Kind::ALL {
        add_new(kind, draft.elements_mut(kind), other.elements(kind));
    }
    draft.check_lengths(" after the merge: remove some from either contact, and merge again")?;
    Ok(draft)
}

/// Returns the text to append to the note of `own`; `None` if it has no note, or has the text.
pub(crate) fn appended_note(own: &ContactDraft, other: &ContactDraft) -> Option<String> {
    let (own, other) = own.note.as_ref().zip(other.note.as_ref())?;
    let is_new = !format!("\n{own}\n").contains(&format!("\n{other}\n"));
    is_new.then(|| format!("{NOTE_SEPARATOR}{other}"))
}

/// Adds the elements of `others` whose content `stored` does not have yet.
fn add_new(kind: Kind, stored: &mut Vec<ElementDraft>, others: &[ElementDraft]) {
    let mut known: BTreeSet<String> = stored
        .iter()
        .map(|element| comparison_key(kind, element))
        .collect();
    let new = |other: &&ElementDraft| known.insert(comparison_key(kind, other));
    stored.extend(others.iter().filter(new).map(|other| ElementDraft {
        id: None,
        ..other.clone()
    }));
}

/// A key for comparing elements: two elements with the same content have the same key.
fn comparison_key(kind: Kind, element: &ElementDraft) -> String {
    let content = &element.content;
    match kind {
        Kind::Phone => phone_key(element.e164.as_ref().unwrap_or(content)),
        Kind::Email | Kind::Address => fold(content),
        // The path of a URL is case-sensitive.
        Kind::Url => content.to_owned(),
    }
}
