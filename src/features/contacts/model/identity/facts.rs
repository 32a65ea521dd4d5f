//! Short hashes of the values of a card. They tell later which values a file has changed.

use grapevine_crdt::raw::VersionVector;
use serde::{Deserialize, Serialize};

use crate::{
    editing::draft::ContactDraft,
    fields::{
        attributes::SCALARS,
        element::{ElementDraft, Kind, short_id},
        name_parts::NamePartsExt as _,
        photo::{parser::PhotoSource, view::is_photo},
        raw_property::RawProperty,
    },
    search::fold::composed,
    vcard::{convert::neutral_line, head::split_line},
};

const FACT_BYTES: usize = 6;

/// A field of a contact. Its number is stored in contacts and in exported files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FieldId(u8);

#[allow(clippy::cast_possible_truncation, reason = "the indexes are below 16")]
impl FieldId {
    pub(crate) const GROUP: Self = Self(0x40);
    pub(crate) const PHOTO: Self = Self(0x41);
    /// The id of the contact that a row or a card was exported from.
    pub(crate) const ID: Self = Self(0x42);
    /// The export that a row or a card comes from.
    pub(crate) const EXPORT: Self = Self(0x43);
    /// A kept line of a card, other than a photo.
    const LINE: Self = Self(0x44);
    /// A phone number without its spaces and punctuation, which phones rewrite.
    const DIGITS: Self = Self(0x45);

    pub(crate) fn scalar(name: &str) -> Self {
        Self(SCALARS.iter().take_while(|field| **field != name).count() as u8)
    }

    /// A part of the name, by its index in vCard's `N`.
    pub(crate) const fn name_part(index: usize) -> Self {
        Self(0x10 + index as u8)
    }

    /// The content of an element.
    pub(crate) const fn content(kind: Kind) -> Self {
        Self(0x20 + kind as u8)
    }

    /// The label of an element, together with its content: see [`labeled`].
    pub(crate) const fn label(kind: Kind) -> Self {
        Self(0x30 + kind as u8)
    }

    pub(crate) fn is_label(self) -> bool {
        Kind::ALL.map(Self::label).contains(&self)
    }

    pub(crate) fn is_line(self) -> bool {
        [Self::LINE, Self::PHOTO].contains(&self)
    }
}

/// A set of values. Each is a field, an index in the list of this field, and a hash of four bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts(Vec<[u8; FACT_BYTES]>);

impl Facts {
    pub(crate) fn from_draft(draft: &ContactDraft) -> Self {
        let mut facts = Self::default();
        for (field, index, text) in values(draft) {
            facts.insert(field, index, &text);
        }
        facts
    }

    /// Like [`Self::from_draft`], for a vCard with these kept `lines`.
    pub(crate) fn from_card<'a>(
        draft: &ContactDraft,
        lines: impl IntoIterator<Item = &'a RawProperty>,
    ) -> Self {
        let mut facts = Self::from_draft(draft);
        for phone in &draft.phones {
            if let Some(digits) = digits(&phone.content) {
                facts.insert(FieldId::DIGITS, 0, &digits);
            }
        }
        for (field, text) in lines.into_iter().map(line_value) {
            facts.insert(field, 0, &text);
        }
        facts
    }

    /// Returns the values of a vCard that are in this set, as the card writes them.
    pub(crate) fn shared_with(&self, draft: &ContactDraft, lines: &[RawProperty]) -> Self {
        let mut shared = Self::from_card(draft, lines);
        shared.0.retain(|fact| self.has_fact(*fact));
        for phone in &draft.phones {
            if digits(&phone.content).is_some_and(|text| self.contains(FieldId::DIGITS, &text)) {
                shared.insert(FieldId::content(Kind::Phone), 0, &phone.content);
            }
        }
        shared
    }

    pub(crate) fn has_line(&self, raw: &RawProperty) -> bool {
        let (field, text) = line_value(raw);
        // The records of 0.7.0 and before have a hash of the whole line of a photo.
        self.contains(field, &text)
            || (is_photo(raw) && self.contains(field, &short_id(&[&raw.line], 0)))
    }

    pub(crate) fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|fact| self.has_fact(*fact))
    }

    /// The index of a value does not matter.
    fn has_fact(&self, [field, _, hash @ ..]: [u8; FACT_BYTES]) -> bool {
        let mut facts = self.0.iter();
        facts.any(|fact| fact[0] == field && fact.ends_with(&hash))
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.as_chunks().0.to_vec())
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }

    pub(crate) fn insert(&mut self, field: FieldId, index: usize, text: &str) {
        let mut fact = [field.0, u8::try_from(index).unwrap_or(u8::MAX), 0, 0, 0, 0];
        fact[2..].copy_from_slice(&hash(text));
        self.0.push(fact);
    }

    pub(crate) fn extend(&mut self, other: &Self) {
        self.0.extend(&other.0);
    }

    pub(crate) fn contains(&self, field: FieldId, text: &str) -> bool {
        let [a, b, c, d] = hash(text);
        self.has_fact([field.0, 0, a, b, c, d])
    }

    /// Returns the length of the list `field`, up to its last value in this set.
    pub(crate) fn list_len(&self, field: FieldId) -> usize {
        let list = self.0.iter().filter(|fact| fact[0] == field.0);
        list.map(|fact| usize::from(fact[1]) + 1).max().unwrap_or(0)
    }

    /// Returns the values for whose field and index `keep` is true.
    pub(crate) fn filter(&self, keep: impl Fn(FieldId, usize) -> bool) -> Self {
        let facts = self.0.iter().copied();
        Self(
            facts
                .filter(|fact| keep(FieldId(fact[0]), fact[1].into()))
                .collect(),
        )
    }
}

/// The values that a row of our CSV had when it was exported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExportedFacts {
    /// The cell that holds them. Copies of one export have the same text.
    pub(crate) text: String,
    /// The writes that the contact had.
    pub(crate) version: Option<VersionVector>,
    pub(crate) all: Facts,
    /// Those whose columns are still in the file. Deleting a column removes no values.
    pub(crate) removable: Facts,
}

/// Returns the values of `draft`, each with its field and its index in the list of that field.
pub(crate) fn values(draft: &ContactDraft) -> Vec<(FieldId, usize, String)> {
    let scalars = SCALARS.map(|name| (FieldId::scalar(name), draft.scalar(name)));
    let parts = name_parts(draft).into_iter().enumerate();
    let parts = parts.map(|(index, text)| (FieldId::name_part(index), text));
    let groups = draft
        .groups
        .iter()
        .map(|name| (FieldId::GROUP, Some(name.as_str())));
    let mut values: Vec<_> = scalars
        .into_iter()
        .chain(parts)
        .chain(groups)
        .filter_map(|(field, text)| Some((field, 0, text?.to_owned())))
        .collect();
    for kind in Kind::ALL {
        for (index, element) in draft.elements(kind).iter().enumerate() {
            values.push((FieldId::content(kind), index, element.content.clone()));
            values.push((
                FieldId::label(kind),
                index,
                labeled(element, &element.content),
            ));
        }
    }
    values
}

/// Returns a short text for a kept line. The version of its card does not matter.
fn line_value(raw: &RawProperty) -> (FieldId, String) {
    let short = |text: &str| short_id(&[text], 0);
    if !is_photo(raw) {
        return (FieldId::LINE, short(&neutral_line(raw)));
    }
    let text = match PhotoSource::parse(raw) {
        PhotoSource::Inline { base64, .. } => short(base64.trim_end_matches('=')),
        PhotoSource::Elsewhere(uri) => short(&uri),
        PhotoSource::Unreadable(_) => {
            let (_, value) = split_line(&raw.line).unwrap_or_default();
            short(value.rsplit(',').next().unwrap_or_default().trim())
        }
    };
    (FieldId::PHOTO, text)
}

fn digits(number: &str) -> Option<String> {
    let digits = number.replace([' ', '-', '.', '/', '(', ')'], "");
    (!digits.is_empty()).then_some(digits)
}

pub(crate) fn name_parts(draft: &ContactDraft) -> [Option<&str>; 5] {
    match &draft.name_parts {
        Some(parts) => parts.parts(),
        None => [None; 5],
    }
}

/// Returns the label of `element` and `content` as one text, joined like the parts of an address.
pub(crate) fn labeled(element: &ElementDraft, content: &str) -> String {
    format!(
        "{}\u{1f}{content}",
        element.label.as_deref().unwrap_or_default()
    )
}

/// Normalizes a text, so that the composition of characters and the line breaks do not matter.
pub(crate) fn normal(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    composed(words.join(" "))
}

/// Like [`normal`], for each part of an address. An import drops the spaces around a cell.
pub(crate) fn normal_parts(text: &str) -> String {
    let parts: Vec<String> = text.split('\u{1f}').map(normal).collect();
    parts.join("\u{1f}")
}

fn hash(text: &str) -> [u8; 4] {
    let hash = blake3::hash(normal_parts(text).as_bytes());
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}
