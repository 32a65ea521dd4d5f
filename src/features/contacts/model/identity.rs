//! Decides which contact an imported card belongs to, and which cards a contact was imported from.
//! Only this rule decides whether an import updates a contact or makes a new one.
//!
//! - A card with a `UID` (a CSV row with an `Id`) belongs to the contact whose id is derived from
//!   it. If that contact is another person, for example because the card was copied to make a new
//!   one, the card belongs to the contact whose id is derived from `UID` and name.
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

use super::{
    attributes::SCALARS,
    draft::ContactDraft,
    element::Kind,
    fold::{composed, fold, words},
    name_parts::{NameParts, NamePartsExt as _},
    phone_digits::phone_key,
    rules::contact_key,
    uid::{SUM_BYTES, derived, first, sum_of},
    vcard::{
        lines::head,
        text::{is_one_of, split_unquoted},
    },
};

pub use super::uid::id_of_uid;

/// Properties that describe the file and not the person.
const FILE_PROPERTIES: [&str; 4] = ["VERSION", "PRODID", "REV", "SOURCE"];
/// How many cards of one import a contact remembers.
const MAX_SOURCES: usize = 64;
const SOURCE_BYTES: usize = 2 * SUM_BYTES;

/// The contact that a card belongs to, as far as the card alone can tell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardIdentity {
    /// The id of the contact.
    pub id: String,
    /// The id of the contact if [`Self::id`] belongs to another person. Only cards with a `UID` or
    /// an `Id` have one.
    pub namesake: Option<String>,
    /// An id that is derived from the text of the card. It finds the contact if the card was read
    /// in another charset before.
    pub text_id: Option<String>,
    /// Whether the card was decoded from another charset, so that its text differs from the bytes
    /// in the file.
    is_decoded: bool,
    /// A hash of the bytes in the file.
    text: [u8; SUM_BYTES],
    /// A hash of what was read from them.
    reading: [u8; SUM_BYTES],
}

/// A sum over the lines or cells of a card. Their order does not matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CardText {
    /// The sum over the bytes in the file.
    written: u128,
    /// The sum over the decoded text.
    read: u128,
    has_non_ascii: bool,
}

impl CardText {
    /// Adds a line of a vCard. `bytes` are its bytes in the file if it was decoded.
    pub(super) fn add_line(&mut self, line: &str, bytes: Option<&[u8]>) {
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
    pub(super) fn add<const PARTS: usize>(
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
    pub(super) fn card_identity(
        self,
        id: Option<String>,
        uid: Option<&str>,
        draft: &ContactDraft,
    ) -> CardIdentity {
        let given_id = id.or_else(|| uid.map(id_of_uid));
        let text_id = given_id.is_none() && self.has_non_ascii;
        CardIdentity {
            text_id: text_id.then(|| derived(self.written)),
            ..self.identity(given_id, || derived(person(draft)), draft)
        }
    }

    /// The identity of a CSV row with this `id`; `draft` was read from it.
    pub(super) fn row_identity(self, id: Option<&str>, draft: &ContactDraft) -> CardIdentity {
        let given_id = id.map(|id| contact_key(id).unwrap_or_else(|_| id_of_uid(id)));
        self.identity(given_id, || derived(self.written), draft)
    }

    fn identity(
        self,
        given_id: Option<String>,
        own: impl FnOnce() -> String,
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
        CardIdentity {
            id: given_id.unwrap_or_else(own),
            namesake,
            text_id: None,
            is_decoded: self.read != self.written,
            text: self.written.to_be_bytes(),
            reading: first(&hasher.finalize()),
        }
    }
}

impl CardIdentity {
    /// The id under which the contact must remember the text of the card, because the card was
    /// decoded and the charset may have been the wrong one.
    pub(super) fn remembered_text(&self) -> Option<&str> {
        self.text_id.as_deref().filter(|_| self.is_decoded)
    }

    /// Whether the card has the text `text`.
    pub(super) fn is_of(&self, text: CardText) -> bool {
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

/// Normalizes a text, so that the composition of characters and the line breaks do not matter.
fn normal(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    composed(words.join(" "))
}

/// Whether a card with the id of `current` may belong to the same person. One file (`in_one_file`)
/// has one card for each person, so two names that do not match are two people. Otherwise a person
/// may have a new name or a new number, but not both.
#[must_use]
pub fn is_same_person(current: &ContactDraft, card: &ContactDraft, in_one_file: bool) -> bool {
    let names = |draft: &ContactDraft| {
        let parts = draft.name_parts.iter().flat_map(NameParts::parts).flatten();
        let texts = [draft.name.as_str()].into_iter().chain(parts).map(fold);
        let words = texts.flat_map(|text| words(&text).map(str::to_owned).collect::<Vec<_>>());
        words.collect::<BTreeSet<String>>()
    };
    let current_names = names(current);
    let card_names = names(card);
    if current_names.is_subset(&card_names) || card_names.is_subset(&current_names) {
        return true;
    }
    if in_one_file {
        return false;
    }
    let addresses = |draft: &ContactDraft| {
        let phones = draft.phones.iter().map(|phone| phone_key(&phone.content));
        let emails = draft.emails.iter().map(|email| fold(&email.content));
        phones.chain(emails).collect::<BTreeSet<String>>()
    };
    let current_addresses = addresses(current);
    let card_addresses = addresses(card);
    current_addresses.is_empty()
        || card_addresses.is_empty()
        || !current_addresses.is_disjoint(&card_addresses)
        || !current_names.is_disjoint(&card_names)
}

/// The cards of an import that a contact was made from. For each card: a hash over all cards up to
/// it, and the hash of its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedCards(Vec<[u8; SOURCE_BYTES]>);

impl ImportedCards {
    /// Adds a card. A card that was added before changes nothing.
    pub fn add(&mut self, card: &CardIdentity) {
        if self.0.iter().any(|source| source.ends_with(&card.text)) {
            return;
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.0.last().map_or(&[], |last| &last[..]));
        hasher.update(&card.text).update(&card.reading);
        let mut now = [0; SOURCE_BYTES];
        now[..SUM_BYTES].copy_from_slice(&first(&hasher.finalize()));
        now[SUM_BYTES..].copy_from_slice(&card.text);
        if self.0.len() == MAX_SOURCES {
            self.0.remove(0);
        }
        self.0.push(now);
    }

    /// Whether there is any card other than `card`.
    #[must_use]
    pub fn has_others(&self, card: &CardIdentity) -> bool {
        self.0.iter().any(|source| !source.ends_with(&card.text))
    }

    /// Returns the new value of the `source` attribute, of which `stored` is the old one; `None` if
    /// the contact has the last card already.
    pub(super) fn joined(&self, stored: &[u8]) -> Option<Vec<u8>> {
        let (sources, _) = stored.as_chunks::<SOURCE_BYTES>();
        let is_stored = self.0.last().is_none_or(|last| sources.contains(last));
        (!is_stored).then(|| self.0.as_flattened().to_vec())
    }
}

/// Whether the text of `card` was the last that was imported into a contact with the `source`
/// attribute `stored`, in any charset.
pub(super) fn was_last(stored: &[u8], card: &CardIdentity) -> bool {
    stored.ends_with(&card.text)
}

/// Whether the text of `card` is among those in the `source` attribute `stored`.
pub(super) fn is_among(stored: &[u8], card: &CardIdentity) -> bool {
    let (sources, _) = stored.as_chunks::<SOURCE_BYTES>();
    sources.iter().any(|source| source.ends_with(&card.text))
}
