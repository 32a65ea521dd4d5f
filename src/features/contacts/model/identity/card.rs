//! Derives the ids of the contacts that an imported card can belong to.
//!
//! - A card with a `UID` (a CSV row with an `Id`) belongs to the contact whose id is derived from
//!   it. If that contact is another person, for example because the card was copied to make a new
//!   one, the card belongs to the contact whose id is derived from `UID` and name.
//! - A serial number, such as `1` or `C-1042`, is no identity, because other files use it too. The
//!   id is derived from the content. Number and name together find the contact of a changed card.
//!   In a CSV file of another program, every id that does not look random is treated in this way.
//! - A card without `UID` belongs to the contact whose id is derived from what the card says about
//!   the person. The program that wrote the card, the time, the order of the lines, the version and
//!   the charset do not matter. A CSV row without `Id` belongs to the contact whose id is derived
//!   from its cells.
//! - A contact is also found by the ids of the contacts that were merged into it, and by the text
//!   of a card that was read in another charset.
//!
//! Law: the same card leads to the same id on every node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::facts::{ExportedFacts, FieldId, name_parts, normal};
use crate::{
    editing::draft::ContactDraft,
    fields::{
        attributes::{NAME, SCALARS},
        element::Kind,
        name_parts::{NameParts, NamePartsExt as _},
        rules::contact_key,
    },
    identity::uid::{SUM_BYTES, derived, first, id_of_uid, parse_uuid, sum_of},
    vcard::{
        export_mark::ExportMark,
        head::head,
        text::{is_one_of, split_unquoted},
    },
};

/// Properties that describe the file and not the person.
const FILE_PROPERTIES: [&str; 4] = ["VERSION", "PRODID", "REV", "SOURCE"];
/// An id with a shorter random part may be the result of counting.
const MIN_RANDOM_CHARS: usize = 12;
/// Texts that programs write for a missing id.
const PLACEHOLDERS: [&str; 7] = ["NULL", "(NULL)", "NONE", "N/A", "UNDEFINED", "UNKNOWN", "-"];

/// The contact that a card belongs to, as far as the card alone can tell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardIdentity {
    /// The id of the contact.
    pub id: String,
    /// The id of the contact if [`Self::id`] belongs to another person. Only cards with a `UID` or
    /// an `Id` have one.
    pub namesake: Option<String>,
    /// The id that is derived from the content. It never belongs to another person.
    pub content_id: String,
    /// The id that follows from the serial number of the card. A client or a loaded dump
    /// may have given it to the contact.
    pub(crate) serial: Option<String>,
    /// Only rows of our own export have this.
    pub(crate) exported: Option<ExportedFacts>,
    /// Only cards of our own export have this.
    pub(crate) mark: Option<ExportMark>,
    /// The fields that a CSV file has columns for; `None` for a vCard.
    pub(crate) fields: Option<BTreeSet<FieldId>>,
    /// An id that is derived from the text of the card. It finds the contact if the card was read
    /// in another charset before.
    pub text_id: Option<String>,
    /// Whether the card was decoded from another charset, so that its text differs from the bytes
    /// in the file.
    is_decoded: bool,
    /// A hash of the bytes in the file.
    pub(crate) text: [u8; SUM_BYTES],
    /// A hash of what was read from them.
    pub(crate) reading: [u8; SUM_BYTES],
}

/// A sum over the lines or cells of a card. Their order does not matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CardText {
    /// The sum over the bytes in the file.
    written: u128,
    /// The sum over the decoded text.
    read: u128,
    /// The part of `written` that is the id of a row.
    id_cell: u128,
    has_non_ascii: bool,
}

impl CardText {
    /// Adds a line of a vCard. `bytes` are its bytes in the file if it was decoded.
    pub(crate) fn add_line(&mut self, line: &str, bytes: Option<&[u8]>) {
        let end = line.find([':', ';']).unwrap_or(line.len());
        let name = line[..end].rsplit('.').next().unwrap_or_default().trim();
        if is_one_of(name, &FILE_PROPERTIES) {
            return;
        }
        if bytes.is_none() && line[end..].starts_with(';') {
            // The order of the parameters does not matter either.
            let head = head(line.as_bytes()).map_or(end, <[u8]>::len);
            let mut parameters: Vec<&str> =
                split_unquoted(&line[end + 1..head.max(end + 1)], ';').collect();
            parameters.sort_unstable();
            let parameters = parameters.join(";");
            let parts = [&line[..end], &parameters, &line[head..]].map(str::as_bytes);
            return self.add(&parts, None);
        }
        self.add(&[line.as_bytes()], bytes.map(|bytes| [bytes]).as_ref());
    }

    /// Adds `parts`. `written` are their bytes in the file if they were decoded.
    pub(crate) fn add<const PARTS: usize>(
        &mut self,
        parts: &[&[u8]; PARTS],
        written: Option<&[&[u8]; PARTS]>,
    ) {
        let read = sum_of(parts);
        self.read = self.read.wrapping_add(read);
        let written = written.map_or(read, |written| sum_of(written));
        self.written = self.written.wrapping_add(written);
        self.has_non_ascii |= !parts.iter().all(|part| part.is_ascii());
    }

    /// The identity of a vCard with this `id` or `uid`; `draft` was read from it.
    pub(crate) fn card_identity(
        self,
        id: Option<String>,
        uid: Option<&str>,
        draft: &ContactDraft,
    ) -> CardIdentity {
        let serial = uid.filter(|uid| id.is_none() && is_serial(uid));
        let given_id = id.or_else(|| uid.map(id_of_uid));
        let text_id = (given_id.is_none() || serial.is_some()) && self.has_non_ascii;
        let number = serial.map_or(0, |uid| sum_of(&[uid.as_bytes()]));
        let content = person(draft).wrapping_add(number);
        CardIdentity {
            text_id: text_id.then(|| derived(self.written)),
            ..self.identity(given_id, serial.is_some(), content, draft)
        }
    }

    /// Notes that the cell that was added since `before` is the id of the row.
    pub(crate) const fn mark_id(&mut self, before: Self) {
        self.id_cell = self.written.wrapping_sub(before.written);
    }

    /// The identity of a CSV row with this `id`; `draft` was read from it.
    pub(crate) fn row_identity(self, id: Option<&str>, draft: &ContactDraft) -> CardIdentity {
        let given_id = id.map(|id| contact_key(id).unwrap_or_else(|_| id_of_uid(id)));
        // Rows get other numbers when a list is sorted.
        let is_serial = id.is_some_and(|id| !is_random(id));
        self.identity(
            given_id,
            is_serial,
            self.written.wrapping_sub(self.id_cell),
            draft,
        )
    }

    fn identity(
        self,
        mut given_id: Option<String>,
        is_serial: bool,
        content: u128,
        draft: &ContactDraft,
    ) -> CardIdentity {
        let namesake = given_id.as_ref().map(|id| {
            let name = normal(&draft.name);
            derived(sum_of(&[id.as_bytes(), name.as_bytes()]))
        });
        let facts = facts(draft);
        let facts = facts.iter().flat_map(|(field, text)| [*field, *text]);
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.read.to_be_bytes());
        for text in facts {
            hasher.update(text.as_bytes()).update(&[0xff]);
        }
        let serial = given_id.take_if(|_| is_serial);
        let content_id = derived(content);
        CardIdentity {
            id: given_id.unwrap_or_else(|| content_id.clone()),
            content_id,
            serial,
            exported: None,
            mark: None,
            fields: None,
            namesake,
            text_id: None,
            is_decoded: self.read != self.written,
            text: self.written.to_be_bytes(),
            reading: first(&hasher.finalize()),
        }
    }
}

impl CardIdentity {
    /// Returns the ids under which the contact may exist.
    pub fn candidates(&self) -> impl Iterator<Item = &String> {
        [&self.id]
            .into_iter()
            .chain(&self.namesake)
            .chain(&self.serial)
    }

    /// The id that the card names, even if it is a serial number.
    pub(crate) fn given_id(&self) -> &str {
        self.serial.as_ref().unwrap_or(&self.id)
    }

    /// Returns the mark of the card, unless it was copied from the card of another contact.
    pub(crate) fn mark_of(&self, id: &str) -> Option<&ExportMark> {
        let mark = self.mark.as_ref();
        mark.filter(|mark| mark.facts.contains(FieldId::ID, id))
    }

    /// Marks a row of our own export. Its id is that of a contact, however short it is.
    pub(crate) fn set_exported(&mut self, exported: ExportedFacts) {
        if let Some(id) = self.serial.take() {
            self.id = id;
        }
        self.exported = Some(exported);
    }

    /// Returns true for a CSV row whose id is no identity.
    #[must_use]
    pub const fn is_numbered_row(&self) -> bool {
        self.serial.is_some() && self.fields.is_some()
    }

    /// Gives a row its own id, because `count` rows with other numbers have the content `first_id`.
    pub fn set_repetition(&mut self, first_id: &str, count: u64) {
        self.content_id = derived(sum_of(&[first_id.as_bytes(), &count.to_be_bytes()]));
        self.id.clone_from(&self.content_id);
    }

    /// For a row of our own export, returns true if `draft` still has the exported name.
    #[must_use]
    pub fn has_exported_name(&self, draft: &ContactDraft) -> Option<bool> {
        let all = &self.exported.as_ref()?.all;
        let mut parts = name_parts(draft).into_iter().enumerate();
        let has_parts = parts.all(|(index, part)| {
            part.is_none_or(|part| all.contains(FieldId::name_part(index), part))
        });
        Some(has_parts && all.contains(FieldId::scalar(NAME), &draft.name))
    }

    /// Leaves the id to the row that this one was copied from.
    pub fn set_copied(&mut self) {
        if let Some(id) = self.namesake.take() {
            self.id = id;
        }
    }

    /// Returns true if the file can have a value for `field`.
    pub(crate) fn covers(&self, field: FieldId) -> bool {
        self.fields
            .as_ref()
            .is_none_or(|fields| fields.contains(&field))
    }

    /// Returns the other ids under which the contact `owner` must be found, each with the value to
    /// store: the text if its charset may have been wrong, and the serial number with the name.
    pub(crate) fn aliases(&self, owner: &str) -> impl Iterator<Item = (&String, &str)> {
        let text = self.text_id.as_ref().filter(|_| self.is_decoded);
        let serial = self
            .namesake
            .as_ref()
            .filter(|_| self.serial.is_some() && self.id == owner);
        let serial = serial.map(|alias| (alias, self.id.as_str()));
        text.map(|alias| (alias, "")).into_iter().chain(serial)
    }

    /// Whether the card has the text `text`.
    pub(crate) fn is_of(&self, text: CardText) -> bool {
        self.text == text.written.to_be_bytes()
    }
}

/// The personal details of a card, in the order in which a contact shows it.
fn facts(draft: &ContactDraft) -> Vec<(&'static str, &str)> {
    let scalars = SCALARS.into_iter();
    let mut facts: Vec<_> = scalars
        .filter_map(|field| Some((field, draft.scalar(field)?)))
        .collect();
    if let Some(parts) = &draft.name_parts {
        let parts = NameParts::PARTS.into_iter().zip(parts.parts());
        facts.extend(parts.filter_map(|(part, text)| Some((part, text?))));
    }
    for kind in Kind::ALL {
        for element in draft.elements(kind) {
            facts.push((kind.list(), &element.content));
            facts.extend(element.label.as_deref().map(|label| (LABEL, label)));
        }
    }
    facts.extend(draft.groups.iter().map(|group| (GROUP, group.as_str())));
    facts
}

/// Facts that somebody else chose for the person. They do not identify a person.
const LABEL: &str = "label";
const GROUP: &str = "group";

/// A sum over what a card says about the person, without labels and groups.
fn person(draft: &ContactDraft) -> u128 {
    let facts = facts(draft).into_iter();
    let facts = facts.filter(|(field, _)| ![LABEL, GROUP].contains(field));
    let sums = facts.map(|(field, text)| {
        let text = if field == Kind::Phone.list() {
            text.chars().filter(|c| c.is_alphanumeric()).collect()
        } else {
            normal(text)
        };
        sum_of(&[field.as_bytes(), text.as_bytes()])
    });
    sums.fold(0, u128::wrapping_add)
}

/// Returns true for a `UID` that is a row number, a customer number or a placeholder.
fn is_serial(id: &str) -> bool {
    let has_counter = |word: &str| word.trim_matches(char::is_numeric) != word;
    let mut words = id.split(|c: char| !c.is_alphanumeric());
    is_one_of(id, &PLACEHOLDERS) || (words.any(has_counter) && !is_random(id))
}

/// Returns true if another list is unlikely to have the same id for another person.
fn is_random(id: &str) -> bool {
    let is_random_word = |word: &str| {
        let numbers = word.split(|c: char| !c.is_ascii_digit());
        word.len() >= MIN_RANDOM_CHARS && numbers.filter(|number| !number.is_empty()).count() > 1
    };
    let is_nil = id.ends_with("00000000-0000-0000-0000-000000000000");
    (parse_uuid(id).is_some() && !is_nil)
        || id.matches(|c| matches!(c, '1'..='9')).count() >= MIN_RANDOM_CHARS
        || id.split(|c: char| !c.is_alphanumeric()).any(is_random_word)
}
