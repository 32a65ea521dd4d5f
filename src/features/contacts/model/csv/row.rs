//! Builds an import card from one CSV row.

use std::collections::BTreeMap;

use grapevine_table::LINE_BREAKS;

use super::{
    columns::Column,
    days,
    values::{MIN_PHONE_DIGITS, is_house_number},
    vocabulary::letters,
};
use crate::{
    editing::draft::{ContactDraft, check_scalar, fit_content, fit_label, without_star},
    fields::{
        address_parts::AddressParts,
        element::{ElementDraft, Kind},
        name_parts::{NameParts, NamePartsExt as _},
        rules::{
            MAX_ADDRESS_PART_CHARS, MAX_ELEMENTS, MAX_GROUP_CHARS, MAX_LINE_CHARS,
            MAX_NUMBER_CHARS, TextRule, scalar_rule,
        },
    },
    identity::CardText,
    search::fold::{fold, words},
    vcard::{Card, CardForm, RejectedCard, RejectedProperty},
};

/// Google puts this between several values of one cell, with a space on both sides.
const SEPARATOR: &str = ":::";

/// An element that is built from its columns.
struct Element {
    kind: Kind,
    column: String,
    label: Option<String>,
    content: String,
}

/// An address that is built from its columns.
struct Address {
    slot: String,
    /// The name of its first column.
    column: String,
    parts: [Option<String>; AddressParts::COUNT],
    whole: Option<String>,
}

/// The values of one cell.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    text.split(SEPARATOR).map(str::trim)
}

/// Returns a value for each line. A remark such as `(home)` or `ext. 123` stays with its value.
fn values_on_lines(kind: Kind, text: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut current = String::new();
    let mut has_value = false;
    for line in text
        .split(LINE_BREAKS)
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let is_value = if kind == Kind::Phone {
            line.contains(char::is_numeric) && !["ext", "x"].contains(&&*letters(line))
                || line.matches(char::is_numeric).count() >= MIN_PHONE_DIGITS
        } else {
            line.contains(['@', '.'])
        };
        if is_value && has_value {
            values.push(std::mem::take(&mut current));
        } else if !current.is_empty() {
            current.push(' ');
        }
        has_value |= is_value;
        current.push_str(line);
    }
    values.push(current);
    values
}

/// A row that is being read.
#[derive(Default)]
pub(crate) struct Row {
    draft: ContactDraft,
    id: Option<String>,
    name_parts: [Option<String>; NameParts::PARTS.len()],
    /// Year, month and day, from separate columns.
    birthday: [Option<String>; 3],
    /// The addresses, in the order of their columns.
    addresses: Vec<Address>,
    elements: Vec<(String, Element)>,
    labels: BTreeMap<(Kind, String), String>,
    used: Vec<String>,
    rejected: Vec<RejectedProperty>,
}

impl Row {
    pub(crate) fn take(&mut self, name: &str, column: &Column, text: &str) {
        self.used.push(name.to_owned());
        match column {
            Column::Exported => {}
            Column::Id => self.id = Some(text.to_owned()),
            Column::Scalar(field) => self.scalar(name, field, text),
            Column::Birthday(order) => match days::read(text, *order) {
                Ok(Some(day)) => self.scalar(name, "birthday", &day),
                Ok(None) => {}
                Err(problem) => self.reject(name, problem),
            },
            Column::BirthdayPart(index) => self.birthday[*index] = Some(text.to_owned()),
            Column::NamePart(index) => {
                let before = self.name_parts[*index].take().filter(|part| part != text);
                let text = before.map_or_else(|| text.to_owned(), |part| format!("{part} {text}"));
                self.name_parts[*index] = self.fit(name, TextRule::line(MAX_LINE_CHARS), &text);
            }
            Column::Address(slot, part) => self.address(name, slot, *part, text),
            Column::Groups => self.groups(name, text),
            Column::Element(kind, slot, label) => {
                let element = Element {
                    kind: *kind,
                    column: name.to_owned(),
                    label: label.clone(),
                    content: text.to_owned(),
                };
                self.elements.push((slot.clone(), element));
            }
            Column::Label(kind, slot) => {
                self.labels.insert((*kind, slot.clone()), text.to_owned());
            }
        }
    }

    pub(super) fn reject(&mut self, column: &str, problem: impl Into<String>) {
        self.used.retain(|used| used != column);
        self.warn(column, problem);
    }

    /// Makes the name the family name (0) or the given name (1), unless it contains the other one.
    pub(super) fn use_name_as_part(&mut self, part: usize) {
        let name = fold(&self.draft.name);
        let is_in_name =
            |other: &String| words(&fold(other)).any(|word| words(&name).any(|own| own == word));
        if !name.is_empty() && !self.name_parts[1 - part].as_ref().is_none_or(is_in_name) {
            self.name_parts[part] = Some(std::mem::take(&mut self.draft.name));
        }
    }

    /// Composes a missing name with the family name first. Without accents, the letters of a
    /// Vietnamese name do not show this order.
    pub(super) fn put_family_first(&mut self) {
        let parts = [3, 0, 2, 1, 4].map(|index| self.name_parts[index].as_deref());
        let name = parts.into_iter().flatten().collect::<Vec<_>>().join(" ");
        if self.draft.name.is_empty() && check_scalar("name", &name).is_ok() {
            self.draft.name = name;
        }
    }

    /// Reports a problem with a value that is imported all the same.
    pub(super) fn warn(&mut self, column: &str, problem: impl Into<String>) {
        self.rejected.push(RejectedProperty {
            property: column.to_owned(),
            problem: problem.into(),
        });
    }

    /// Returns `text` as `rule` allows it. If it has to be cut, the card reports it.
    fn fit(&mut self, column: &str, rule: TextRule, text: &str) -> Option<String> {
        if text.chars().nth(rule.max_chars).is_some() {
            self.warn(
                column,
                format!("was cut after {} characters", rule.max_chars),
            );
        }
        rule.fit(text)
    }

    fn scalar(&mut self, column: &str, field: &str, text: &str) {
        let Some(text) = self.fit(column, scalar_rule(field), text) else {
            return;
        };
        if self.draft.join_scalar(field, text).is_none() {
            self.reject(column, format!("another column already has the {field}"));
        }
    }

    fn address(&mut self, column: &str, slot: &str, part: Option<usize>, text: &str) {
        let known = self
            .addresses
            .iter()
            .position(|address| address.slot == slot);
        let index = known.unwrap_or_else(|| {
            self.addresses.push(Address {
                slot: slot.to_owned(),
                column: column.to_owned(),
                parts: [const { None }; AddressParts::COUNT],
                whole: None,
            });
            self.addresses.len() - 1
        });
        let address = &mut self.addresses[index];
        let stored = part.map_or(&mut address.whole, |part| &mut address.parts[part]);
        *stored = Some(match stored.take() {
            Some(stored) if is_house_number(&stored) || is_house_number(text) => {
                format!("{stored} {text}")
            }
            Some(stored) => format!("{stored}\n{text}"),
            None => text.to_owned(),
        });
    }

    fn groups(&mut self, column: &str, text: &str) {
        let separator = if text.contains(SEPARATOR) {
            SEPARATOR
        } else {
            ";"
        };
        for group in text.split(separator) {
            let group = without_star(group);
            let rule = TextRule::line(MAX_GROUP_CHARS);
            let Some(group) = self.fit(column, rule, group) else {
                continue;
            };
            if self.draft.groups.len() < MAX_ELEMENTS {
                self.draft.groups.insert(group);
            } else {
                self.reject(column, format!("has more than {MAX_ELEMENTS} items"));
            }
        }
    }

    pub(crate) fn finish(mut self, number: u64, cells: CardText) -> Result<Card, RejectedCard> {
        self.put_elements();
        self.put_addresses();
        if let [year, Some(month), Some(day)] = &self.birthday
            && self.draft.birthday.is_none()
        {
            let year = year.as_deref().unwrap_or("-");
            let day = format!("{year}-{month:0>2}-{day:0>2}");
            match days::read(&day, None) {
                Ok(day) => self.draft.birthday = day,
                Err(problem) => self.reject("Birth Day", problem),
            }
        } else if self.draft.birthday.is_none() && self.birthday.iter().any(Option::is_some) {
            self.reject("Birth Day", "needs both a month and a day");
        }
        self.draft.name_parts = NameParts::from_parts(std::mem::take(&mut self.name_parts));
        if self.draft.name.is_empty() {
            let Some(name) = self.fallback_name() else {
                let problem = format!(
                    "row {number} needs a name, an organization, an e-mail address or a phone number"
                );
                return Err(RejectedCard::new(problem, self.rejected));
            };
            self.draft.name = name;
        }
        Ok(Card {
            identity: cells.row_identity(self.id.as_deref(), &self.draft),
            uid: None,
            form: CardForm::Row,
            draft: self.draft,
            raw: Vec::new(),
            taken_names: self.used,
            rejected: self.rejected,
        })
    }

    fn put_elements(&mut self) {
        for (slot, element) in std::mem::take(&mut self.elements) {
            let label = self.labels.get(&(element.kind, slot)).cloned();
            let label = label.or_else(|| element.label.clone()).unwrap_or_default();
            let contents: Vec<&str> = element.content.split(SEPARATOR).collect();
            let labels: Vec<&str> = label.split(SEPARATOR).collect();
            for (index, content) in contents.iter().enumerate() {
                let own = if labels.len() == contents.len() {
                    labels[index]
                } else {
                    label.as_str()
                };
                for value in values_on_lines(element.kind, content.trim()) {
                    self.put_element(element.kind, &element.column, own, &value);
                }
            }
        }
    }

    fn put_element(&mut self, kind: Kind, column: &str, label: &str, content: &str) {
        if kind == Kind::Phone && content.chars().count() > MAX_NUMBER_CHARS {
            self.warn(
                column,
                format!("was cut after {MAX_NUMBER_CHARS} characters"),
            );
        }
        let list = self.draft.elements_mut(kind);
        if list.len() == MAX_ELEMENTS {
            return self.reject(column, format!("has more than {MAX_ELEMENTS} items"));
        }
        match fit_content(kind, content) {
            Some(content) => list.push(ElementDraft {
                label: fit_label(label),
                content,
                ..ElementDraft::default()
            }),
            None => self.reject(column, "is blank or too long"),
        }
    }

    fn put_addresses(&mut self) {
        for address in std::mem::take(&mut self.addresses) {
            let count_of =
                |part: &Option<String>| part.as_ref().map_or(0, |text| pieces(text).count());
            let count = address.parts.iter().map(count_of).max().unwrap_or_default();
            if count == 0 {
                self.whole_address(&address);
            }
            let label = self.label_of(&address);
            for index in 0..count {
                let rule = TextRule::lines(MAX_ADDRESS_PART_CHARS);
                let part = |part: &Option<String>| {
                    self.fit(&address.column, rule, pieces(part.as_deref()?).nth(index)?)
                };
                let own = pieces(&label).count() == count;
                let own = own.then(|| pieces(&label).nth(index)).flatten();
                let parts = AddressParts::from_parts(address.parts.each_ref().map(part));
                if let Some(parts) = parts {
                    let label = own.unwrap_or(&label);
                    self.put_element(Kind::Address, &address.column, label, &parts.content());
                }
            }
        }
    }

    /// Returns the label of an address: from its label column, or, as in Outlook's files, from the
    /// names of its columns.
    fn label_of(&self, address: &Address) -> String {
        let label = self.labels.get(&(Kind::Address, address.slot.clone()));
        let implied = address.slot.rsplit_once('#').map(|(label, _)| label);
        label
            .map(String::as_str)
            .or(implied)
            .unwrap_or_default()
            .to_owned()
    }

    /// Adds an address without parts: as the contact's `address`, or as a street if it has a label
    /// or is not the first.
    fn whole_address(&mut self, address: &Address) {
        let Some(whole) = address.whole.as_deref() else {
            return;
        };
        let label = self.label_of(address);
        if self.draft.address.is_none() && label.is_empty() {
            return self.scalar(&address.column, "address", whole);
        }
        let mut parts = [const { None }; AddressParts::COUNT];
        parts[AddressParts::STREET] = Some(whole.to_owned());
        if let Some(parts) = AddressParts::from_parts(parts) {
            self.put_element(Kind::Address, &address.column, &label, &parts.content());
        }
    }

    fn fallback_name(&self) -> Option<String> {
        let composed = self.draft.name_parts.as_ref().map(NameParts::composed);
        let first = |kind| self.draft.elements(kind).first();
        let candidates = [
            composed.as_deref(),
            self.draft.organization.as_deref(),
            first(Kind::Email).map(|email| email.content.as_str()),
            first(Kind::Phone).map(|phone| phone.content.as_str()),
        ];
        let mut named = candidates.into_iter().flatten();
        let fits = |name: &&str| !name.is_empty() && check_scalar("name", name).is_ok();
        named.find(fits).map(str::to_owned)
    }
}
