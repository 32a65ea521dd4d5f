//! Writes a contact as a CSV row.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use csv::{Terminator, WriterBuilder};
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_util::codec;

use super::formula::guarded;
use crate::{
    contact::read_draft,
    editing::draft::ContactDraft,
    fields::{
        address_parts::AddressParts,
        attributes::encode_value,
        element::{ElementDraft, Kind},
    },
    identity::{
        damage::damaged_forms,
        facts::{Facts, FieldId, values},
    },
    vcard::export_mark::version_of,
};

/// How many phones, e-mail addresses and web addresses have their own columns. The last columns
/// hold all further ones.
const ELEMENTS: usize = 5;
/// The encoding of the version in the last cell.
const VERSION_FORMAT: u8 = 1;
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

/// The lists with a label and a value for each element, and their names in the header.
const LISTS: [(Kind, &str); 3] = [
    (Kind::Phone, "Phone"),
    (Kind::Email, "E-mail"),
    (Kind::Url, "Website"),
];
/// The start of a cell with the hashes of the exported values. A spreadsheet reads it as text.
const FACTS_PREFIX: &str = "gv1:";
/// A longer cell is ignored. This is the limit of a cell in Excel.
const MAX_FACTS_CHARS: usize = 32_767;

/// Returns the header line of an export. Excel needs its byte order mark to read UTF-8.
#[must_use]
pub fn csv_header() -> Vec<u8> {
    let mut names: Vec<String> = SCALARS.map(str::to_owned).into();
    for (_, list) in LISTS {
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
    names.push("Exported From".to_owned());
    ["\u{feff}".as_bytes(), &line(&names)].concat()
}

/// Returns the columns of the element at `index` of a list; none if `field` is no list.
pub(super) fn columns_of(field: FieldId, index: usize) -> Vec<String> {
    for (kind, list) in LISTS.into_iter().chain([(Kind::Address, "Address")]) {
        let (max, contents) = match kind {
            Kind::Address => (ADDRESSES, &ADDRESS_COLUMNS[..]),
            Kind::Phone | Kind::Email | Kind::Url => (ELEMENTS, &["Value"][..]),
        };
        let name = |column: &str| format!("{list} {} - {column}", max.min(index + 1));
        if field == FieldId::content(kind) {
            return contents.iter().copied().map(name).collect();
        }
        if field == FieldId::label(kind) {
            return vec![name("Label")];
        }
    }
    Vec::new()
}

/// Returns the cell from which an import can tell what was edited in the row, and whether the rest
/// is news.
fn exported_facts(id: &str, contact: &ContactDraft, version: &VersionVector) -> String {
    let mut facts = Facts::default();
    for (field, index, text) in values(contact) {
        for form in damaged_forms(&text).iter().chain([&text]) {
            facts.insert(field, index, form);
        }
    }
    // The id comes last, so that a list that was cut does not count.
    facts.insert(FieldId::ID, 0, id);
    let facts = URL_SAFE_NO_PAD.encode(facts.as_bytes());
    let version = URL_SAFE_NO_PAD.encode(encode_value(VERSION_FORMAT, version));
    format!("{FACTS_PREFIX}{facts}.{version}")
}

/// Reads the cell that [`exported_facts`] made; `None` for any other text.
pub(super) fn read_exported_facts(cell: &str) -> Option<Facts> {
    let text = cell
        .strip_prefix(FACTS_PREFIX)?
        .split('.')
        .next()
        .filter(|text| text.len() <= MAX_FACTS_CHARS)?;
    Some(Facts::from_bytes(&URL_SAFE_NO_PAD.decode(text).ok()?))
}

/// Returns the writes that the contact had. Exports of 0.7.0 do not name them.
pub(super) fn read_exported_version(cell: &str) -> Option<VersionVector> {
    let (_, text) = cell.strip_prefix(FACTS_PREFIX)?.split_once('.')?;
    codec::decode_versioned(VERSION_FORMAT, &URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

/// Returns the contact `id` as a line of an export; `None` if `entity` is hidden.
#[must_use]
pub fn export_row(id: &str, entity: &Entity) -> Option<Vec<u8>> {
    let contact = read_draft(entity)?;
    let facts = exported_facts(id, &contact, &version_of(entity));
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
    cells.push(facts);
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
