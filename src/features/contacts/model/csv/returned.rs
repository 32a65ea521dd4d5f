//! Reads what a row says beyond its values: which fields the file has columns for, and, in our own
//! export, which values the row had when it was exported.

use std::collections::BTreeSet;

use super::{
    columns::Column,
    export::{columns_of, read_exported_facts, read_exported_version},
};
use crate::{
    editing::draft::{ContactDraft, check_scalar},
    fields::{attributes::NAME, element::Kind},
    identity::{
        damage::is_calculated,
        facts::{ExportedFacts, Facts, FieldId, name_parts},
    },
    vcard::{Card, RejectedProperty},
};

/// Limits the search for a part within a name.
const MAX_WORD_BOUNDARIES: usize = 24;

/// Completes the `card` of a row. `exported` is its cell in the column [`Column::Exported`].
pub(super) fn complete(
    card: &mut Card,
    header: &[String],
    columns: &[Option<Column>],
    exported: Option<&str>,
) {
    let mut names = BTreeSet::new();
    let mut fields = BTreeSet::new();
    for (name, column) in header.iter().zip(columns) {
        // A cell that cannot be read is not an empty cell.
        let is_rejected = card.rejected.iter().any(|cell| cell.property == *name);
        if let Some(column) = column.as_ref().filter(|_| !is_rejected) {
            names.insert(name.trim());
            fields.extend(fields_of(column));
        }
    }
    if let Some(text) = exported
        && let Some(all) = read_exported_facts(text)
        && all.contains(FieldId::ID, card.identity.given_id())
    {
        if let Some(name) = name_with_changed_parts(&card.draft, &all) {
            card.draft.name = name;
        }
        let phones = FieldId::content(Kind::Phone);
        let lost = card.draft.phones.extract_if(.., |phone| {
            is_calculated(&phone.content) && !all.contains(phones, &phone.content)
        });
        for phone in lost {
            fields.remove(&phones);
            card.rejected.push(RejectedProperty {
                property: "Phone".to_owned(),
                problem: calculated_problem(&phone.content),
            });
        }
        let removable = all.filter(|field, index| {
            fields.contains(&field)
                && columns_of(field, index)
                    .iter()
                    .all(|name| names.contains(name.as_str()))
        });
        card.identity.set_exported(ExportedFacts {
            text: text.to_owned(),
            version: read_exported_version(text),
            all,
            removable,
        });
    }
    card.identity.fields = Some(fields);
}

/// Describes a phone number that a spreadsheet has turned into `cell`.
pub(super) fn calculated_problem(cell: &str) -> String {
    format!("became {cell} in a spreadsheet: format the column as text")
}

/// If the full name was not edited, returns it with each edited part in place of the exported one.
fn name_with_changed_parts(draft: &ContactDraft, exported: &Facts) -> Option<String> {
    if !exported.contains(FieldId::scalar(NAME), &draft.name) {
        return None;
    }
    let mut name = draft.name.clone();
    let has_case = |c: char| c.is_lowercase() || c.is_uppercase();
    for (index, part) in name_parts(draft).into_iter().enumerate() {
        let is_old = |text: &str| exported.contains(FieldId::name_part(index), text);
        let Some(part) = part.filter(|part| !is_old(part)) else {
            continue;
        };
        let is_boundary = |at: &usize| {
            name.split_at_checked(*at).is_some_and(|(left, right)| {
                !(left.ends_with(has_case) && right.starts_with(has_case))
            })
        };
        let bounds: Vec<usize> = (0..=name.len())
            .filter(is_boundary)
            .take(MAX_WORD_BOUNDARIES)
            .collect();
        let old = bounds
            .iter()
            .flat_map(|start| bounds.iter().map(move |end| *start..*end))
            .find(|range| {
                name.get(range.clone())
                    .is_some_and(|text| text == text.trim() && is_old(text))
            });
        // Somebody may only have moved a word from one part to another.
        if let Some(old) = old
            && !format!(" {} ", draft.name).contains(&format!(" {part} "))
        {
            name.replace_range(old, part);
        }
    }
    check_scalar(NAME, &name).is_ok().then_some(name)
}

fn fields_of(column: &Column) -> Vec<FieldId> {
    match column {
        Column::Id | Column::Exported => Vec::new(),
        Column::Scalar(name) => vec![FieldId::scalar(name)],
        Column::Birthday(_) | Column::BirthdayPart(_) => vec![FieldId::scalar("birthday")],
        Column::NamePart(index) => vec![FieldId::name_part(*index)],
        Column::Address(_, None) => vec![FieldId::scalar("address")],
        Column::Address(_, Some(_)) => vec![FieldId::content(Kind::Address)],
        Column::Groups => vec![FieldId::GROUP],
        Column::Element(kind, ..) => vec![FieldId::content(*kind), FieldId::label(*kind)],
        Column::Label(kind, _) => vec![FieldId::label(*kind)],
    }
}
