//! Writes a contact as a CSV row.

use csv::{Terminator, WriterBuilder};
use grapevine_crdt::raw::Entity;

use super::formula::guarded;
use crate::{address_parts::AddressParts, contact::read_draft, element::ElementDraft};

/// How many phones, e-mail addresses and web addresses have their own columns. The last columns
/// hold all further ones.
const ELEMENTS: usize = 5;
/// How many postal addresses have their own columns.
const ADDRESSES: usize = 3;
/// The columns of one address, in the order of vCard's `ADR`.
pub(super) const ADDRESS_COLUMNS: [&str; AddressParts::COUNT] = [
    "PO Box",
    "Extended Address",
    "Street",
    "City",
    "Region",
    "Postal Code",
    "Country",
];

/// Separates several values in one cell, as Google does.
const SEPARATOR: &str = " ::: ";

/// The first columns of every export. The names are Google's, except for `Address`, which holds an
/// address without parts.
const SCALARS: [&str; 15] = [
    "Id",
    "Name",
    "Last Name",
    "First Name",
    "Middle Name",
    "Name Prefix",
    "Name Suffix",
    "Nickname",
    "Organization Name",
    "Organization Title",
    "Organization Department",
    "Birthday",
    "Address",
    "Notes",
    "Labels",
];

/// Returns the header line of an export.
#[must_use]
pub fn csv_header() -> Vec<u8> {
    let mut names: Vec<String> = SCALARS.map(str::to_owned).into();
    for list in ["Phone", "E-mail", "Website"] {
        for number in 1..=ELEMENTS {
            names.push(format!("{list} {number} - Label"));
            names.push(format!("{list} {number} - Value"));
        }
    }
    for number in 1..=ADDRESSES {
        for column in ["Label"].into_iter().chain(ADDRESS_COLUMNS) {
            names.push(format!("Address {number} - {column}"));
        }
    }
    line(&names)
}

/// Returns the contact `id` as a line of an export; `None` if `entity` is hidden.
#[must_use]
pub fn export_row(id: &str, entity: &Entity) -> Option<Vec<u8>> {
    let contact = read_draft(entity)?;
    let or_empty = |text: Option<String>| text.unwrap_or_default();
    let mut groups = Vec::from_iter(contact.groups);
    if groups.len() == 1 {
        // A single group gets a separator too, so that a `;` in its name does not split it.
        groups.push(String::new());
    }
    let parts = contact.name_parts.unwrap_or_default();
    let mut cells = vec![
        id.to_owned(),
        contact.name,
        or_empty(parts.family),
        or_empty(parts.given),
        or_empty(parts.additional),
        or_empty(parts.prefix),
        or_empty(parts.suffix),
        or_empty(contact.nickname),
        or_empty(contact.organization),
        or_empty(contact.title),
        or_empty(contact.department),
        or_empty(contact.birthday),
        or_empty(contact.address),
        or_empty(contact.note),
        groups.join(SEPARATOR),
    ];
    for elements in [contact.phones, contact.emails, contact.urls] {
        push_elements(&mut cells, elements, ELEMENTS, |content| vec![content]);
    }
    push_elements(&mut cells, contact.addresses, ADDRESSES, |content| {
        let parts = AddressParts::from_content(&content).into_parts();
        parts.map(Option::unwrap_or_default).into()
    });
    Some(line(&cells))
}

/// Adds the label and the texts of up to `max` elements. The cells of the last one also hold all
/// further elements.
fn push_elements(
    cells: &mut Vec<String>,
    elements: Vec<ElementDraft>,
    max: usize,
    texts: impl Fn(String) -> Vec<String>,
) {
    let columns = 1 + texts(String::new()).len();
    let rows = elements.into_iter().map(|element| {
        let mut row = vec![element.label.unwrap_or_default()];
        row.extend(texts(element.content));
        row
    });
    let mut rows: Vec<Vec<String>> = rows.collect();
    if rows.len() > max {
        let rest = rows.split_off(max - 1);
        let column = |index: usize| {
            let texts = rest.iter().map(|row| row[index].as_str());
            texts.collect::<Vec<_>>().join(SEPARATOR)
        };
        rows.push((0..columns).map(column).collect());
    }
    rows.resize(max, vec![String::new(); columns]);
    cells.extend(rows.into_iter().flatten());
}

fn line(cells: &[String]) -> Vec<u8> {
    let mut writer = WriterBuilder::new()
        .terminator(Terminator::CRLF)
        .from_writer(Vec::new());
    writer
        .write_record(cells.iter().map(|cell| guarded(cell).into_owned()))
        .expect("writing to memory cannot fail, and there is only one row");
    writer.into_inner().expect("writing to memory cannot fail")
}
