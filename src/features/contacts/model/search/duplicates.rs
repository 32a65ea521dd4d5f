//! Decides which of the contacts that share a phone number or an e-mail address may be one person.
//!
//! Colleagues share a switchboard and `info@`, and a family shares a landline. So a shared value
//! counts only if the names fit each other, or if the value is personal.

use grapevine_api::{Contact, DuplicateReason};

use super::fold::{fold, words};
use crate::phone::digits::PhoneDigits;

/// Words of labels that mark a number as that of one person.
pub(crate) const MOBILE_LABELS: [&str; 3] = ["cell", "mobile", "iphone"];
/// Words of a name that tell nothing about the person.
pub(crate) const HONORIFICS: [&str; 5] = ["dr", "mr", "mrs", "ms", "prof"];

/// Splits `contacts`, which share `value`, into sets of at least two that may be one person.
/// Each contact fits all others of its set, so "Anna" does not join "Anna Berg" to "Anna Lind".
#[must_use]
pub fn duplicate_sets<'a>(
    contacts: &'a [Contact],
    reason: DuplicateReason,
    value: &str,
) -> Vec<Vec<&'a Contact>> {
    let candidates = contacts
        .iter()
        .map(|contact| Candidate::new(contact, reason, value));
    let candidates: Vec<Candidate<'_>> = candidates.collect();
    let is_personal = match reason {
        DuplicateReason::Name => true,
        DuplicateReason::Phone => candidates.iter().all(|candidate| candidate.owns_value),
        DuplicateReason::Email => candidates.iter().any(|candidate| candidate.owns_value),
    };
    let mut sets: Vec<Vec<&Candidate<'_>>> = Vec::new();
    for candidate in &candidates {
        let fits =
            |member: &&Candidate<'_>| is_personal || names_fit(&member.words, &candidate.words);
        match sets.iter_mut().find(|set| set.iter().all(fits)) {
            Some(set) => set.push(candidate),
            None => sets.push(vec![candidate]),
        }
    }
    let sets = sets.into_iter().filter(|set| set.len() > 1);
    sets.map(|set| set.into_iter().map(|candidate| candidate.contact).collect())
        .collect()
}

struct Candidate<'a> {
    contact: &'a Contact,
    /// The folded words of the name, the longest first. None if it is only a number or an address.
    words: Vec<String>,
    /// True if the value is the contact's mobile number, or an address with a word of its name.
    owns_value: bool,
}

impl<'a> Candidate<'a> {
    fn new(contact: &'a Contact, reason: DuplicateReason, value: &str) -> Self {
        let name = fold(&contact.name);
        let is_name = name.contains(char::is_alphabetic) && name != value;
        let parts = words(&name).filter(|word| is_name && !HONORIFICS.contains(word));
        let mut parts: Vec<String> = parts.map(str::to_owned).collect();
        parts.sort_by_key(|word| core::cmp::Reverse(word.len()));
        let owns_value = match reason {
            DuplicateReason::Name => true,
            DuplicateReason::Phone => is_mobile(contact, value),
            DuplicateReason::Email => {
                let (mailbox, _) = value.split_once('@').unwrap_or_default();
                let organization = fold(contact.organization.as_deref().unwrap_or_default());
                words(mailbox)
                    .filter(|word| words(&organization).all(|other| other != *word))
                    .any(|word| word.len() > 1 && parts.iter().any(|part| part == word))
            }
        };
        Self {
            contact,
            words: parts,
            owns_value,
        }
    }
}

/// Returns true if each word of the shorter name is a word of the other one, or its initial.
pub(crate) fn names_fit(one: &[String], other: &[String]) -> bool {
    let mut names = [one, other];
    names.sort_by_key(|words| words.len());
    let mut unmatched: Vec<&String> = names[1].iter().collect();
    names[0].iter().all(|word| {
        let is_short_form = |other: &&String| is_initial(word, other) || is_initial(other, word);
        let same = unmatched.iter().position(|other| *other == word);
        let index = same.or_else(|| unmatched.iter().position(is_short_form));
        index.map(|index| unmatched.remove(index)).is_some()
    })
}

fn is_initial(letter: &str, word: &str) -> bool {
    let is_letter = |c: char| c.is_lowercase();
    letter.chars().count() == 1 && letter.starts_with(is_letter) && word.starts_with(letter)
}

/// Returns true if the contact has the number `value` with the label of a mobile phone.
fn is_mobile(contact: &Contact, value: &str) -> bool {
    contact.phones.iter().any(|phone| {
        let label = fold(phone.label.as_deref().unwrap_or_default());
        let number = PhoneDigits::new(phone.e164.as_ref().unwrap_or(&phone.number));
        words(&label).any(|word| MOBILE_LABELS.contains(&word))
            && number.match_key().as_deref() == Some(value)
    })
}
