//! Chooses the fields of columns whose names are ambiguous or unknown, from the other columns and
//! from the values in the first rows.
//!
//! A column starts with the *meaning* of its header, from `words.txt`. Most meanings are fields. A
//! meaning with `?` is ambiguous: `title?` is a name prefix or a job title, and `name?` is the full
//! name or a part of it. Others, such as `person` and `number`, are too vague to be a field. The
//! top of `words.txt` explains them. A label can follow a colon, as in `street:work`.

use super::{
    days::is_date,
    names::{is_address, split_label},
    record::Record,
    values::{Values, digits, is_email, is_house_number, is_phone, is_prefixed_phone, is_url},
    vocabulary::{Language, is_honorific, letters},
};
use crate::fields::name_parts::is_family_first;

/// The field of a column that is known, but not imported.
pub(super) const IGNORE: &str = "ignore";

pub(super) struct Guesser<'a> {
    pub(super) names: &'a [String],
    pub(super) sample: &'a [Record],
    pub(super) language: Language,
    /// The meaning of each column so far; empty if it is unknown.
    pub(super) fields: Vec<String>,
}

impl Guesser<'_> {
    fn has(&self, fields: &[&str]) -> bool {
        let is_match = |own: &str| fields.contains(&own) || fields.contains(&split_label(own).0);
        self.fields.iter().any(|own| is_match(own))
    }

    fn has_name(&self) -> bool {
        self.has(&["name", "name?", "given", "family", "family?"])
    }

    fn values(&self, index: usize) -> Values<'_> {
        Values::new(self.sample, index)
    }

    /// Replaces the meaning of the name of a column by its field.
    pub(super) fn resolve(&mut self, index: usize) {
        let name = &self.names[index];
        let values = self.values(index);
        let has_month = || {
            self.has(&["birthday:month"]) || (self.has(&["month"]) && self.has(&["birthday:year"]))
        };
        let is_street = |index: usize| {
            let field = self.fields.get(index);
            field.is_some_and(|field| ["street", "address"].contains(&split_label(field).0))
        };
        let is_beside_street = index > 0 && (is_street(index - 1) || is_street(index + 1));
        let has_job_title = || self.names.iter().any(|name| letters(name) == "jobtitle");
        let (field, label) = match split_label(&self.fields[index]) {
            ("name?", _) => (self.bare_name(index), ""),
            ("family?", _) if self.has(&["family", "name"]) => ("nickname", ""),
            ("family?", _) => ("family", ""),
            // Outlook calls the name prefix `Title`, and its `E-mail Type` is always `SMTP`.
            ("title?", _) if values.are_mostly(is_honorific) || has_job_title() => ("prefix", ""),
            ("title?", _) => ("title", ""),
            ("email_label", _) if !letters(name).ends_with("label") && !name.contains(" - ") => {
                (IGNORE, "")
            }
            ("title", _)
                if letters(name) == "poste"
                    && values.are_mostly(|text| digits(text) == text.len()) =>
            {
                ("phone", "extension")
            }
            ("birthday", "year" | "day") if values.are_mostly(is_date) => ("birthday", ""),
            ("birthday" | "day", "") if has_month() => ("birthday", "day"),
            ("month", _) if has_month() => ("birthday", "month"),
            ("birthday", "year") if !has_month() => (IGNORE, ""),
            ("person" | "address", _) if values.are_mostly(is_email) => ("email", ""),
            ("address", _) if values.are_mostly(is_full_address) && !self.has(&["locality"]) => {
                return;
            }
            ("address", _) if digits(name) > 0 && !name.contains(" - ") => ("street", ""),
            ("", "") => return,
            // The first column has serial numbers.
            ("number", _) if index == 0 && self.has(&["phone"]) => (IGNORE, ""),
            ("number" | "person" | "", label) if values.are_mostly(is_phone) => ("phone", label),
            ("number" | "house", label) if is_beside_street => ("street", label),
            ("house", label) => ("extended", label),
            ("", label @ ("home" | "work")) if values.are_mostly(is_full_address) => {
                ("street", label)
            }
            ("person", _) if !self.has_name() => ("name", ""),
            ("region?", label) if self.has(&["address", "street", "locality"]) => ("region", label),
            // `Site` is a web site in French, but often a place.
            ("url", _)
                if letters(name) == "site" && !values.are_mostly(|text| text.contains('.')) =>
            {
                (IGNORE, "")
            }
            ("" | "person" | "number" | "type" | "year" | "month" | "day" | "region?", _) => {
                (IGNORE, "")
            }
            _ => return,
        };
        self.fields[index] = with_label(field, label);
    }

    /// `Nom` is the family name beside `Prénom`, and `Nombre` is the given name beside `Apellidos`.
    fn bare_name(&self, index: usize) -> &'static str {
        let find = |part| self.fields.iter().position(|field| field.starts_with(part));
        let (other, part) = match (find("given"), find("family")) {
            // Each row of an English file is decided alone.
            _ if self.language == Language::ENGLISH && letters(&self.names[index]) == "name" => {
                return "name";
            }
            (Some(given), None) => (given, "family"),
            (None, Some(family)) => (family, "given"),
            (None, None) if self.language.is_family_first() && self.has(&["name"]) => {
                return "given";
            }
            _ => return "name",
        };
        // If the column usually contains the text of the other column, it has the full name.
        let is_full = |row: &&Record| {
            let cells = row.cells.get(index).zip(row.cells.get(other));
            cells
                .is_some_and(|(name, part)| !part.is_empty() && name != part && name.contains(part))
        };
        let full_names = self.sample.iter().filter(is_full).count();
        if full_names * 2 > self.sample.len() {
            "name"
        } else {
            part
        }
    }

    /// Gives fields to unknown columns by their values, and returns the indexes of these columns.
    pub(super) fn guess_unknown(&mut self) -> Vec<usize> {
        // A guess in our own export would change contacts that exist.
        if self.has(&["exported_from"]) {
            return Vec::new();
        }
        let mut unknown: Vec<usize> = (0..self.fields.len()).collect();
        unknown.retain(|index| self.fields[*index].is_empty());
        self.assign_by_values("email", is_email);
        self.assign_by_values("phone", is_prefixed_phone);
        let has_header = self.names.iter().any(|name| !name.is_empty());
        // Plain digits can also be an amount or an id, so we try them only if no phone is known.
        if !self.has(&["phone"]) {
            let min_digits = if has_header { 8 } else { 7 };
            self.assign_by_values("phone", |text| {
                let is_amount = text.contains('.') || text.ends_with("000");
                is_phone(text) && (min_digits..=12).contains(&digits(text)) && !is_amount
            });
        }
        // Without any of these columns, the names may be those of products.
        if !self.has_name() && self.has(&["phone", "email", "organization"]) {
            self.guess_name();
            self.assign_by_values("url", is_url);
            self.assign_by_values("address", is_full_address);
        }
        unknown.retain(|index| !self.fields[*index].is_empty());
        unknown
    }

    /// Gives `field` to each unknown column in which more than half of the values pass `test`.
    ///
    /// Beside a known column of the field or of names, the header becomes the label: the number
    /// under `Emergency` is not the person's own.
    fn assign_by_values(&mut self, field: &str, test: impl Fn(&str) -> bool) {
        let has_known_name = self.has_name() && matches!(field, "phone" | "email");
        let needs_label = self.has(&[field]) || has_known_name;
        for (index, name) in self.names.iter().enumerate() {
            let values = self.values(index);
            // Outlook repeats an e-mail address as its display name.
            let is_copy = || {
                self.sample.iter().all(|row| {
                    row.cells
                        .get(index)
                        .is_none_or(|cell| !test(cell) || row.cells[..index].contains(cell))
                })
            };
            // `are_mostly` accepts exactly half. That is too little for a guess, so we count the
            // values that fail.
            let has_too_many_failures = || values.are_mostly(|text| !test(text));
            if self.fields[index].is_empty() && !has_too_many_failures() && !is_copy() {
                let label = name.replace([';', '=', ':', '\r', '\n'], " ");
                self.fields[index] = with_label(field, if needs_label { label.trim() } else { "" });
            }
        }
    }

    /// Takes the first column of names, with the next one if each has a part of the name.
    fn guess_name(&mut self) {
        let is_candidate = |index: &usize| {
            self.fields.get(*index).is_some_and(String::is_empty) && self.values(*index).are_names()
        };
        let Some(first) = (0..self.fields.len()).find(is_candidate) else {
            return;
        };
        let is_full = |index| self.values(index).are_mostly(is_full_name);
        let fields: &[&str] = if is_full(first) {
            &["name"]
        } else if is_candidate(&(first + 1)) && !is_full(first + 1) {
            if self.values(first).are_mostly(is_family_first) {
                &["family", "given"]
            } else {
                &["given", "family"]
            }
        } else if self.fields[..first]
            .iter()
            .any(|field| field == "organization")
        {
            // One word after a company is more likely its trade or its town.
            &[]
        } else {
            &["name"]
        };
        for (own, field) in self.fields[first..].iter_mut().zip(fields) {
            (*field).clone_into(own);
        }
    }

    /// In `Home Address,City,Work Address,City`, each city gets the label of the address before it.
    pub(super) fn label_addresses(&mut self) {
        // In some languages, Thunderbird labels only the work address.
        let is_home = self.has(&["birthday:month"])
            && self.has(&["street:work"])
            && !self.has(&["street:home"]);
        let default = if is_home { "home" } else { "" };
        let mut current = default.to_owned();
        let mut order: Vec<usize> = (0..self.fields.len()).collect();
        // In `Zip,Home Address,Zip,Work Address`, the parts come before their address.
        let mut parts = self.fields.iter().filter(|field| is_address(field));
        if parts.next().is_some_and(|first| first == "postal_code")
            && parts
                .next_back()
                .is_some_and(|last| last.starts_with("street:"))
        {
            order.reverse();
        }
        for index in order {
            let (field, label) = split_label(&self.fields[index]);
            let is_number = || self.values(index).are_mostly(is_house_number);
            let begins_address = field == "address" || (field == "street" && !is_number());
            if is_address(field) && !label.is_empty() {
                label.clone_into(&mut current);
            } else if begins_address || !is_address(field) {
                default.clone_into(&mut current);
            }
            if is_address(field) {
                self.fields[index] = with_label(field, &current);
            }
        }
    }
}

pub(super) fn with_label(field: &str, label: &str) -> String {
    if label.is_empty() {
        field.to_owned()
    } else {
        format!("{field}:{label}")
    }
}

/// A full name in Chinese, Japanese or Korean has no space. Most family names have one character.
fn is_full_name(text: &str) -> bool {
    text.contains(char::is_whitespace) || text.matches(|c| c >= '\u{3400}').count() > 1
}

fn is_full_address(text: &str) -> bool {
    digits(text) > 0 && text.contains(',') && text.split_whitespace().count() > 2
}
