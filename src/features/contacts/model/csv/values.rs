//! Recognizes phone numbers, e-mail addresses and names by their form.

use std::collections::BTreeSet;

use super::{days, formula::literal, record::Record, vocabulary::is_honorific};
use crate::search::fold::fold;

/// Fewer digits are more likely a row number or a postal code than a phone number.
pub(super) const MIN_PHONE_DIGITS: usize = 6;
/// A phone number with more digits includes its area code.
const MAX_LOCAL_PHONE_DIGITS: usize = 8;
/// A text with more words is more likely a note than a name.
const MAX_NAME_WORDS: usize = 6;

/// The values of one column in the first rows, without the empty ones.
pub(super) struct Values<'a>(Vec<&'a str>);

impl<'a> Values<'a> {
    pub(super) fn new(sample: &'a [Record], index: usize) -> Self {
        let cells = sample.iter().filter_map(|row| row.cells.get(index));
        let texts = cells.map(|cell| literal(cell).unwrap_or(cell));
        Self(
            texts
                .filter(|text| text.contains(char::is_alphanumeric))
                .collect(),
        )
    }

    /// Returns true if there are values, and at least half of them pass the test.
    pub(super) fn are_mostly(&self, test: impl Fn(&str) -> bool) -> bool {
        self.0.iter().filter(|text| test(text)).count() * 2 >= self.0.len().max(1)
    }

    /// Departments and towns look like names too, but they repeat.
    pub(super) fn are_names(&self) -> bool {
        let names: BTreeSet<_> = self.0.iter().filter(|text| is_name(text)).collect();
        names.len() * 2 > self.0.len()
    }
}

pub(super) fn digits(text: &str) -> usize {
    text.bytes().filter(u8::is_ascii_digit).count()
}

pub(super) fn is_phone(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_digit() || " \u{a0}\u{202f}+-–./()'".contains(c))
        && digits(text) >= MIN_PHONE_DIGITS
        && !days::is_date(text)
}

/// Returns true for a phone number that is unlikely to be a price or a customer number.
pub(super) fn is_prefixed_phone(text: &str) -> bool {
    is_phone(text) && (8..=15).contains(&digits(text)) && has_prefix(text)
}

/// Returns true if `text` begins like a country code or an area code.
fn has_prefix(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(['+', '0', '(']) && !text.starts_with("000")
}

pub(super) fn is_email(text: &str) -> bool {
    let parts = text.split_once('@').filter(|_| !text.contains(' '));
    parts.is_some_and(|(_, domain)| domain.contains('.'))
}

/// Puts each number of `0912 345 678 / 0987 654 321` on its own line. `030/1234567` stays.
pub(super) fn split_phones(text: &str) -> String {
    // After a number with a prefix, digits without one are an extension or a PIN.
    let is_complete = |part: &str| {
        is_prefixed_phone(part)
            || (!has_prefix(text) && is_phone(part) && digits(part) > MAX_LOCAL_PHONE_DIGITS)
    };
    // A comma without a space is a pause in one number.
    split_list(text, &[";", ", ", " / ", " - ", "/"], is_complete)
}

/// Puts each address of `a@example.org; b@example.org` on its own line.
pub(super) fn split_emails(text: &str) -> String {
    split_list(text, &[";", ",", " / "], is_email)
}

/// Splits `text` into lines at the first of `separators` that leaves only complete values.
fn split_list(text: &str, separators: &[&str], is_value: impl Fn(&str) -> bool) -> String {
    let mut found = separators
        .iter()
        .filter(|separator| text.contains(**separator));
    found
        .find(|separator| text.split(**separator).map(str::trim).all(&is_value))
        .map_or_else(
            || text.to_owned(),
            |separator| text.replace(separator, "\n"),
        )
}

pub(super) fn is_url(text: &str) -> bool {
    ["http://", "https://", "www."]
        .iter()
        .any(|start| text.starts_with(start))
}

/// Returns true for a value that shows that its row is a person, and not a header or a note.
pub(super) fn is_phone_or_email(text: &str) -> bool {
    let text = text.trim_matches(['"', '=']);
    is_email(text) || is_phone(text)
}

pub(super) fn is_name(text: &str) -> bool {
    let is_sign = |c: char| c.is_ascii() && !c.is_alphabetic() && !" .,'-&()".contains(c);
    text.len() > 1
        && text.split_whitespace().count() <= MAX_NAME_WORDS
        && text.contains(|c: char| c == ' ' || (c.is_alphabetic() && !c.is_lowercase()))
        && !fold(text).contains(is_sign)
        && !is_honorific(text)
}

/// Returns true for `12`, `12a` or `12/3`.
pub(super) fn is_house_number(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit()) && text.matches(char::is_alphabetic).count() < 2
}
