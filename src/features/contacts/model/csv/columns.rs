//! Maps the columns of a CSV file to the fields of a contact.

use std::collections::BTreeMap;

use super::{days::DayOrder, export::ADDRESS_COLUMNS};
use crate::{address_parts::AddressParts, attributes::SCALARS, element::Kind};

/// The index of the name prefix in vCard's `N`.
const PREFIX: usize = 3;

/// The meaning of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Id,
    /// A scalar field of a contact, such as the name.
    Scalar(&'static str),
    /// The birthday, and the order of day and month if it is known.
    Birthday(Option<DayOrder>),
    /// The year (0), month (1) or day (2) of the birthday.
    BirthdayPart(usize),
    /// A part of the name, by its index in vCard's `N`.
    NamePart(usize),
    /// A part of the address with this name, by its index in vCard's `ADR`; `None` for the whole
    /// address as one text.
    Address(String, Option<usize>),
    Groups,
    /// The content of the element with this name, and its label if the column implies one.
    Element(Kind, String, Option<String>),
    /// The label of the element or address with this name.
    Label(Kind, String),
}

/// The meanings of columns that the client gives. They override those that the header implies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnMap(BTreeMap<String, Option<Column>>);

/// The reason why a column map is invalid. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not valid in a column map: write Column=field;Column=field, with the fields id, name, prefix, given, middle, family, \
     suffix, nickname, organization, department, title, birthday, birthday:dmy, birthday:mdy, address, note, groups, phone, \
     phone:label, email, email:label, url, url:label, or - to ignore the column"
)]
pub struct InvalidMap(String);

impl ColumnMap {
    /// Reads `Column=field;Column=field`.
    pub fn read(text: &str) -> Result<Self, InvalidMap> {
        let mut map = BTreeMap::new();
        for pair in text.split(';').filter(|pair| !pair.trim().is_empty()) {
            let wrong = || InvalidMap(pair.to_owned());
            let (name, field) = pair.rsplit_once('=').ok_or_else(wrong)?;
            let (field, label) = match field.trim().split_once(':') {
                Some((field, label)) => (field, Some(label.to_owned())),
                None => (field.trim(), None),
            };
            let slot = format!("map {}", map.len());
            let column = match (field, label.as_deref()) {
                ("-", None) => None,
                ("phone", _) => Some(Column::Element(Kind::Phone, slot, label)),
                ("email", _) => Some(Column::Element(Kind::Email, slot, label)),
                ("url", _) => Some(Column::Element(Kind::Url, slot, label)),
                ("birthday", Some("mdy")) => Some(Column::Birthday(Some(DayOrder::MonthFirst))),
                ("birthday", Some("dmy")) => Some(Column::Birthday(Some(DayOrder::DayFirst))),
                (field, None) => Some(own(field).ok_or_else(wrong)?),
                (_, Some(_)) => return Err(wrong()),
            };
            map.insert(key(name), column);
        }
        Ok(Self(map))
    }

    /// Returns the first column of the map that `header` does not have.
    pub(crate) fn missing(&self, header: &[String]) -> Option<&str> {
        let known: Vec<String> = header.iter().map(|name| key(name)).collect();
        let mut named = self.0.keys();
        named.find(|name| !known.contains(name)).map(String::as_str)
    }

    /// Returns the meaning of each column of `header`; `None` for an unknown or ignored column.
    pub(crate) fn columns(&self, header: &[String]) -> Vec<Option<Column>> {
        let keys: Vec<String> = header.iter().map(|name| key(name)).collect();
        // Outlook calls the name prefix `Title`.
        let is_outlook = keys.iter().any(|key| key == "job title");
        keys.iter()
            .map(|key| match self.0.get(key) {
                Some(given) => given.clone(),
                None if is_outlook && key == "title" => Some(Column::NamePart(PREFIX)),
                None => recognised(key),
            })
            .collect()
    }
}

/// Normalizes the name of a column, so that case and spaces around it do not matter.
fn key(name: &str) -> String {
    name.trim().to_lowercase()
}

fn own(field: &str) -> Option<Column> {
    Some(match field {
        "id" => Column::Id,
        "birthday" => Column::Birthday(None),
        "address" => Column::Address("address".to_owned(), None),
        "groups" => Column::Groups,
        "family" => Column::NamePart(0),
        "given" => Column::NamePart(1),
        "middle" => Column::NamePart(2),
        "prefix" => Column::NamePart(PREFIX),
        "suffix" => Column::NamePart(4),
        _ => Column::Scalar(SCALARS.into_iter().find(|name| *name == field)?),
    })
}

fn recognised(key: &str) -> Option<Column> {
    let element = |kind, label: &str| {
        let label = Some(label).filter(|label| !label.is_empty());
        Column::Element(kind, key.to_owned(), label.map(str::to_owned))
    };
    Some(match key {
        "uid" => Column::Id,
        "full name" | "display name" | "formatted name" => Column::Scalar("name"),
        "name prefix" => Column::NamePart(PREFIX),
        "first name" | "given name" => Column::NamePart(1),
        "middle name" | "additional name" => Column::NamePart(2),
        "last name" | "family name" | "surname" => Column::NamePart(0),
        "name suffix" => Column::NamePart(4),
        "company" | "company name" | "organization name" | "organization 1 - name" => {
            Column::Scalar("organization")
        }
        "job title" | "organization title" | "organization 1 - title" => Column::Scalar("title"),
        "organization department" | "organization 1 - department" => Column::Scalar("department"),
        "notes" => Column::Scalar("note"),
        "birth year" => Column::BirthdayPart(0),
        "birth month" => Column::BirthdayPart(1),
        "birth day" => Column::BirthdayPart(2),
        "labels" | "categories" | "group membership" => Column::Groups,
        "phone" | "primary phone" | "telephone" => element(Kind::Phone, ""),
        "other phone" => element(Kind::Phone, "other"),
        "business phone" | "business phone 2" | "company main phone" | "work phone" => {
            element(Kind::Phone, "work")
        }
        "home phone" | "home phone 2" => element(Kind::Phone, "home"),
        "mobile phone" | "mobile" | "mobile number" | "home mobile" | "cell phone" => {
            element(Kind::Phone, "cell")
        }
        "business fax" | "work fax" => element(Kind::Phone, "work fax"),
        "home fax" => element(Kind::Phone, "home fax"),
        "fax" | "fax number" => element(Kind::Phone, "fax"),
        "pager" | "pager number" => element(Kind::Phone, "pager"),
        "car phone" => element(Kind::Phone, "car"),
        "email" | "e-mail" | "e-mail address" | "email address" | "e-mail 2 address"
        | "e-mail 3 address" | "primary email" | "secondary email" | "alternate email 1"
        | "alternate email 2" => element(Kind::Email, ""),
        "web page" | "web page 1" | "web page 2" | "website" | "business web page" | "url"
        | "website home page" | "website blog" | "website profile" | "website other" => {
            element(Kind::Url, "")
        }
        "email home" | "home email" => element(Kind::Email, "home"),
        "email work" | "work email" => element(Kind::Email, "work"),
        "email other" => element(Kind::Email, "other"),
        "website work" => element(Kind::Url, "work"),
        "personal web page" => element(Kind::Url, "home"),
        _ => return own(key).or_else(|| numbered(key)).or_else(|| address(key)),
    })
}

/// Recognizes names such as `Phone 1 - Value`, as Google writes them.
fn numbered(key: &str) -> Option<Column> {
    let (slot, what) = key.split_once(" - ")?;
    let (list, _) = slot.rsplit_once(' ')?;
    if list == "address" {
        let is_column = |name: &&str| name.eq_ignore_ascii_case(what);
        let part = match what {
            "formatted" => None,
            "label" | "type" => return Some(Column::Label(Kind::Address, slot.to_owned())),
            _ => Some(ADDRESS_COLUMNS.iter().position(is_column)?),
        };
        return Some(Column::Address(slot.to_owned(), part));
    }
    let kind = match list {
        "phone" => Kind::Phone,
        "e-mail" | "email" => Kind::Email,
        "website" => Kind::Url,
        _ => return None,
    };
    match what {
        "value" => Some(Column::Element(kind, slot.to_owned(), None)),
        "label" | "type" => Some(Column::Label(kind, slot.to_owned())),
        _ => None,
    }
}

/// Recognizes names such as `Home Street` and `Home Address`, as Outlook and Thunderbird write
/// them. A street may have several columns.
fn address(key: &str) -> Option<Column> {
    let (label, part) = key.split_once(' ')?;
    if !["home", "business", "work", "other"].contains(&label) {
        return None;
    }
    let part = match part {
        "address po box" | "po box" => 0,
        "street" | "street 2" | "street 3" | "address" | "address 2" => AddressParts::STREET,
        "city" => 3,
        "state" => 4,
        "postal code" | "zipcode" | "zip" => 5,
        "country" | "country/region" => 6,
        _ => return None,
    };
    // Some files call the same address both `business` and `work`.
    let label = if label == "business" { "work" } else { label };
    Some(Column::Address(label.to_owned(), Some(part)))
}
