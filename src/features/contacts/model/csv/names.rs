//! Combines the words in the name of one column into its meaning. For example, `Fax (bureau)` is
//! `phone:work fax`. `words.txt` explains the meanings that are not fields.

use super::vocabulary::{Language, Phrase, letters};
use crate::{
    fields::address_parts::AddressParts,
    search::fold::{fold, words},
};

/// Words for a name column that are also names of people.
const PERSONAL_NAMES: [&str; 7] = ["ad", "adi", "ho", "ten", "성", "명", "名"];

/// Returns the meaning of a column in a file of this language. A header may mix languages.
pub(super) fn meaning(name: &str, language: Language) -> Option<String> {
    if ["id", "uid"].iter().any(|id| name.eq_ignore_ascii_case(id)) {
        return Some("id".to_owned());
    }
    if name == "Exported From" {
        return Some("exported_from".to_owned());
    }
    let phrase = Phrase::new(name)?;
    let read = |language| combine(&phrase.meanings(&[language, Language::ENGLISH])?);
    read(language).or_else(|| {
        // `Hồ Phú` and `A.D.` are people, but `Họ tên` is a header.
        let text = format!("{} {}", fold(name), letters(name));
        let is_personal =
            words(&text).any(|word| PERSONAL_NAMES.iter().any(|name| fold(name) == word));
        let meaning = Language::all().find_map(read)?;
        (!is_personal || !["name?", "given", "family"].contains(&meaning.as_str()))
            .then_some(meaning)
    })
}

/// Returns the field of a column without its label, if the name alone shows that it has one.
pub(super) fn field_named(name: &str, language: Language) -> Option<String> {
    let meaning = meaning(name, language)?;
    let field = split_label(&meaning).0.trim_end_matches('?');
    let vague = [
        "", "person", "number", "type", "year", "month", "day", "ignore",
    ];
    (!vague.contains(&field)).then(|| field.to_owned())
}

/// Returns true for `Surname` or `Nom`, which nobody is called, but not for `Person` or `Name 7`.
pub(super) fn is_name_column(cell: &str) -> bool {
    let field = field_named(cell, Language::ENGLISH);
    let english = || Phrase::new(cell)?.meanings(&[Language::ENGLISH]);
    matches!(field.as_deref(), Some("name" | "given" | "family"))
        && (letters(cell).contains("name") || english().is_none())
        && !cell.contains(|c: char| c.is_ascii_digit())
}

/// Splits `phone:work`. The label may be empty.
pub(super) fn split_label(field: &str) -> (&str, &str) {
    field.split_once(':').unwrap_or((field, ""))
}

/// Returns true for an address or a part of it, with any label.
pub(super) fn is_address(field: &str) -> bool {
    let (field, _) = split_label(field);
    ["address", "house", "region?"].contains(&field) || AddressParts::PARTS.contains(&field)
}

fn takes_label(field: &str) -> bool {
    is_address(field) || ["phone", "email", "url"].contains(&split_label(field).0)
}

/// Returns `None` if the words make no sense together. A label alone gives `:home`.
fn combine(words: &[&'static str]) -> Option<String> {
    let mut label = words.iter().find_map(|word| word.strip_prefix('@'));
    let mut nouns = words.to_vec();
    nouns.retain(|word| *word != "filler" && !word.starts_with('@'));
    if nouns.iter().any(|noun| takes_label(noun)) {
        // In `Company Phone`, the company is only a label.
        label = label.or_else(|| nouns.contains(&"organization").then_some("work"));
        nouns.retain(|noun| !["organization", "person", "number"].contains(noun));
    }
    let Some((first, others)) = nouns.split_first() else {
        return label.map(|label| format!(":{label}"));
    };
    let pair = |one, other: &&'static str| compound(one, other).or_else(|| compound(other, one));
    Some(match (others.iter().try_fold(*first, pair)?, label) {
        ("phone:fax", Some(label @ ("home" | "work"))) => format!("phone:{label} fax"),
        ("address", Some(label)) => format!("street:{label}"),
        ("number", Some(label)) => format!(":{label}"),
        ("title?", Some("work")) => "title".to_owned(),
        (field, Some(label)) if takes_label(field) && !field.contains(':') => {
            format!("{field}:{label}")
        }
        (field, None) | (field @ ("organization" | "department" | "title" | "note"), Some(_)) => {
            field.to_owned()
        }
        (field, Some(_)) => takes_label(field).then(|| field.to_owned())?,
    })
}

/// Returns the meaning of two words together. The caller tries both orders.
fn compound(one: &'static str, other: &'static str) -> Option<&'static str> {
    Some(match (one, other) {
        _ if one == other => one,
        ("ignore" | "number", "person" | "name?") | ("ignore", "number") | ("email", "name") => {
            "ignore"
        }
        ("name?" | "given", "family" | "family?")
        | ("name?", "given")
        | ("name", "name?" | "middle" | "family") => "name",
        ("birthday", "year") => "birthday:year",
        ("birthday", "month") => "birthday:month",
        ("birthday", "day") => "birthday:day",
        ("phone", "type") => "phone_label",
        ("email", "type") => "email_label",
        ("url", "type") => "url_label",
        ("address", "type") => "address_label",
        ("organization" | "title", "title?") => "title",
        ("person", _) if other != "number" => other,
        (
            "name?",
            "prefix" | "suffix" | "nickname" | "organization" | "department" | "title" | "groups",
        )
        | ("organization", "department" | "title")
        | ("address", "email" | "url")
        | ("house", "street")
        | ("postal_code" | "region", "locality")
        | ("region" | "region?", "country")
        | ("region?", "region") => other,
        ("phone", _) if other.starts_with("phone:") => other,
        ("address" | "name?", _) if AddressParts::PARTS.contains(&other) => other,
        _ => return None,
    })
}
