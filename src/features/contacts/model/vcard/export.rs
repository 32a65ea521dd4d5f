//! Writes a contact as a vCard (3.0 or 4.0).
//!
//! Law: an export loses nothing that an import read or kept. Importing it into an empty contact
//! makes the same contact. A raw line that became a field is written as long as the field still has
//! the same value. Otherwise the field is written, with the parameters of that line. Elements are
//! written in the order in which the contact shows them.

use std::collections::BTreeSet;

use grapevine_crdt::raw::Entity;

use super::{
    address_label,
    convert::{data, line_in},
    fields::{WHOLE_ADDRESS, WHOLE_NAME, day_line, label_of_types, organization_parts},
    origin::Origin,
    parser::{OWN_ID, raw_labels, reread, reread_all, uid_and_id},
    text::{escaped, push_line, structured},
    valid::{ValidLines, free_group, line_group, with_unique_labels},
    version::CardVersion,
};
use crate::{
    contact::read_draft,
    editing::draft::ContactDraft,
    fields::{
        address_parts::AddressParts,
        attributes::{CARD_UID, DEPARTMENT, ORGANIZATION, SCALARS, visible_text},
        element::{ElementDraft, Kind, began_as},
        name_parts::{NameParts, NamePartsExt as _},
        raw_property::{RawProperty, line_of_element},
    },
};

/// Returns the contact `id` as a card of `version`; `None` if `entity` is hidden.
#[must_use]
pub fn export_card(id: &str, entity: &Entity, version: CardVersion) -> Option<String> {
    Some(export_draft(id, entity, &read_draft(entity)?, version))
}

/// Like [`export_card`], with the fields of `contact`.
pub(super) fn export_draft(
    id: &str,
    entity: &Entity,
    contact: &ContactDraft,
    version: CardVersion,
) -> String {
    let (names, raw): (Vec<_>, Vec<_>) = with_unique_labels(entity, contact).into_iter().unzip();
    let uid = visible_text(entity, CARD_UID);
    let mut export = Export::new((id, uid.as_deref()), contact, (&names, &raw), version);
    export.begin();
    for (index, raw) in raw.iter().enumerate() {
        export.raw_line(index, raw);
    }
    export.line("END:VCARD");
    export.text
}

/// The relation of a raw line to the current contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineRole {
    /// No field holds the information of the line, so it is written.
    Extra,
    /// A scalar, the parts of the name or the groups still have the value of the line.
    Field,
    /// This element still has the value of the line.
    Element(Kind, usize),
    /// The field has changed since, so the line is not written.
    Outdated,
}

impl LineRole {
    const fn for_field(is_current: bool) -> Self {
        if is_current {
            Self::Field
        } else {
            Self::Outdated
        }
    }
}

struct List {
    kind: Kind,
    items: Vec<ElementDraft>,
    /// The index of the raw line of each item, if it has one.
    lines: Vec<Option<usize>>,
    /// The origin of each edited item, and whether it still has the label of the item.
    origins: Vec<Option<(Origin, bool)>>,
    /// The number of items that are written.
    written: usize,
}

struct Export<'a> {
    id: &'a str,
    /// The `UID`, if the id does not follow from it.
    uid: Option<&'a str>,
    contact: &'a ContactDraft,
    raw: &'a [RawProperty],
    version: CardVersion,
    roles: Vec<LineRole>,
    /// The lists, in the order of [`Kind::ALL`].
    lists: [List; 4],
    /// The labels of line groups, with the names of the groups.
    labels: Vec<(String, String)>,
    /// Scalars, and the parts of the name, that a raw line covers.
    covered: BTreeSet<&'static str>,
    /// Scalars whose value is joined from several raw lines.
    joined: BTreeSet<&'static str>,
    valid: ValidLines,
    /// Groups that a raw line covers.
    covered_groups: BTreeSet<String>,
    /// The names of line groups that are in use, such as `item1`.
    line_groups: BTreeSet<String>,
    text: String,
}

impl<'a> Export<'a> {
    fn new(
        (id, uid): (&'a str, Option<&'a str>),
        contact: &'a ContactDraft,
        (names, raw): (&[String], &'a [RawProperty]),
        version: CardVersion,
    ) -> Self {
        let mut export = Self {
            id,
            uid,
            contact,
            raw,
            version,
            roles: Vec::with_capacity(raw.len()),
            lists: Kind::ALL.map(|kind| List::new(contact, kind)),
            labels: raw_labels(raw),
            covered: BTreeSet::new(),
            joined: joined(contact, raw),
            valid: ValidLines::new(version),
            covered_groups: BTreeSet::new(),
            line_groups: raw.iter().filter_map(line_group).collect(),
            text: String::new(),
        };
        for (index, line) in raw.iter().enumerate() {
            let role = export.role_of(index, line);
            if role == LineRole::Field {
                export.valid.insert(&line.property);
            }
            export.roles.push(role);
        }
        for (index, name) in names.iter().enumerate() {
            if export.roles[index] == LineRole::Outdated {
                export.find_edited_element(index, name);
            }
        }
        export
    }

    /// Makes the outdated line `index` the origin of the element that was read from it.
    fn find_edited_element(&mut self, index: usize, name: &str) -> Option<()> {
        let raw = &self.raw[index];
        let field = raw.field.as_deref()?;
        let list = self
            .lists
            .iter_mut()
            .find(|list| list.kind.list() == field)?;
        let draft = reread(raw, &self.labels)?;
        let old = draft.elements(list.kind).first()?;
        let position = (0..list.items.len()).find(|position| {
            let id = list.items[*position].id.as_deref().unwrap_or_default();
            let is_free = list.lines[*position].is_none() && list.origins[*position].is_none();
            is_free
                && (began_as(id, list.kind, &old.content) || name == line_of_element(list.kind, id))
        })?;
        let item = &list.items[position];
        let mut origin = Origin::new(raw, self.version, item.content != old.content);
        let has_label = item.label == old.label;
        if !has_label {
            origin.remove_label();
            let group = line_group(raw);
            let is_in_group = |other: &RawProperty| group.is_some() && line_group(other) == group;
            let fields = self
                .raw
                .iter()
                .filter(|raw| !["X-ABLABEL", "X-ABADR"].contains(&raw.property.as_str()));
            if fields.filter(|raw| is_in_group(raw)).count() > 1 {
                // The label of the group is also that of another line.
                origin.group = None;
            } else {
                for (other, role) in self.raw.iter().zip(&mut self.roles) {
                    if other.property == "X-ABLABEL" && is_in_group(other) {
                        *role = LineRole::Outdated;
                    }
                }
            }
        }
        list.origins[position] = Some((origin, has_label));
        Some(())
    }

    /// Writes a field that a card has once, with the parameters that it had in the card.
    fn field_line(&mut self, field: &str, name: &str, value: &str) {
        let is_origin =
            |raw: &&RawProperty| raw.field.as_deref() == Some(field) && raw.property == name;
        let origin = self.raw.iter().find(is_origin);
        let origin = origin.map(|raw| Origin::new(raw, self.version, true));
        self.line(&origin.unwrap_or_default().line(name, value));
    }

    fn role_of(&mut self, index: usize, raw: &RawProperty) -> LineRole {
        let field = match raw.field.as_deref() {
            None if raw.property != "UID" => return LineRole::Extra,
            None | Some("id") => return self.role_of_id(raw),
            Some(field) => field,
        };
        let is_shadowed = |raw| address_label::is_shadowed(raw, &self.contact.addresses);
        if address_label::is_source(raw) && self.raw.iter().any(is_shadowed) {
            return LineRole::Outdated;
        }
        // The contact may have been edited since the import. So we parse the line again, and write
        // it only if it still gives the current value.
        let Some(draft) = reread(raw, &self.labels) else {
            return LineRole::Outdated;
        };
        if let Some(scalar) = SCALARS.into_iter().find(|scalar| *scalar == field) {
            if self.joined.contains(scalar) {
                self.covered.insert(scalar);
                return LineRole::Field;
            }
            if scalar == ORGANIZATION {
                let is_current = has_same(&draft, self.contact, scalar);
                return LineRole::for_field(is_current && self.covered.insert(scalar));
            }
            let current = self.contact.scalar(scalar);
            let is_current = draft.scalar(scalar) == current;
            // `insert` returns false for a second line of this field, so only one line is written.
            let is_covered = current.is_some() && is_current && self.covered.insert(scalar);
            return LineRole::for_field(is_covered);
        }
        if field == NameParts::FIELD {
            let is_covered = draft.name_parts == self.contact.name_parts
                && self.covered.insert(NameParts::FIELD);
            return LineRole::for_field(is_covered);
        }
        if field == "groups" {
            return self.role_of_groups(draft);
        }
        for list in &mut self.lists {
            if list.kind.list() == field
                && let Some(position) = list.find(&draft)
            {
                list.lines[position] = Some(index);
                return LineRole::Element(list.kind, position);
            }
        }
        LineRole::Outdated
    }

    /// Leaves out the `UID` of a card that two people shared, so that each of them is exported with
    /// an id of their own.
    fn role_of_id(&self, raw: &RawProperty) -> LineRole {
        let id = self.id;
        let is_own = uid_and_id(raw).is_none_or(|(uid, found)| uid == id || found == id);
        if is_own && self.uid.is_none() {
            LineRole::Extra
        } else {
            LineRole::Outdated
        }
    }

    fn role_of_groups(&mut self, draft: ContactDraft) -> LineRole {
        let is_current = draft.groups.is_subset(&self.contact.groups);
        if is_current {
            self.covered_groups.extend(draft.groups);
        }
        LineRole::for_field(is_current)
    }

    /// Writes the beginning of the card: the fields that no raw line covers.
    fn begin(&mut self) {
        self.line("BEGIN:VCARD");
        self.line(&format!("VERSION:{}", self.version.name()));
        self.identity();
        let contact = self.contact;
        for field in SCALARS {
            if self.covered.contains(field) || field == DEPARTMENT {
                continue;
            }
            if field == ORGANIZATION {
                self.organization();
            } else if let Some(text) = contact.scalar(field) {
                self.scalar(field, text);
            }
        }
        self.name_parts();
        let groups: Vec<String> = contact
            .groups
            .difference(&self.covered_groups)
            .map(|group| escaped(group))
            .collect();
        if !groups.is_empty() {
            self.line(&format!("CATEGORIES:{}", groups.join(",")));
        }
        for list in 0..self.lists.len() {
            if self.lists[list].lines.iter().all(Option::is_none) {
                self.elements(list, usize::MAX);
            }
        }
    }

    /// Writes the organization and the department, which share a line.
    fn organization(&mut self) {
        let contact = self.contact;
        let parts = organization_parts(contact.scalar(ORGANIZATION), contact.scalar(DEPARTMENT));
        if parts != [""] {
            let parts: Vec<_> = parts.into_iter().map(Some).collect();
            self.field_line(ORGANIZATION, "ORG", &structured(&parts));
        }
    }

    fn name_parts(&mut self) {
        if self.covered.contains(NameParts::FIELD) {
            return;
        }
        if let Some(parts) = &self.contact.name_parts {
            return self.field_line(NameParts::FIELD, "N", &structured(&parts.parts()));
        }
        let mut lines = self.raw.iter().zip(&self.roles);
        let has_raw = lines.any(|(raw, role)| raw.property == "N" && *role != LineRole::Outdated);
        if !has_raw {
            // RFC 2426 requires an `N`, and some phones show nothing else.
            self.line(&format!("{WHOLE_NAME};{};;;", escaped(&self.contact.name)));
        }
    }

    /// Writes the properties by which an import finds the contact again.
    fn identity(&mut self) {
        let id = self.id;
        if let Some(uid) = self.uid {
            self.line(&format!("UID:{}", escaped(uid)));
            return self.line(&format!("{OWN_ID}:{}", escaped(id)));
        }
        let first = self.raw.iter().find(|raw| raw.property == "UID");
        let (uid, found) = first.and_then(uid_and_id).unwrap_or_default();
        if found == id {
            return;
        }
        if uid != id {
            self.line(&format!("UID:{}", escaped(id)));
        }
        if uuid::Uuid::try_parse(id).is_err() {
            self.line(&format!("{OWN_ID}:{}", escaped(id)));
        }
    }

    fn scalar(&mut self, field: &str, text: &str) {
        let value = escaped(text);
        match field {
            "name" => self.field_line(field, "FN", &value),
            "birthday" => self.line(&day_line("BDAY", text, self.version)),
            "address" => {
                let whole = || format!("{WHOLE_ADDRESS};;{value};;;;");
                self.line(&self.label_line(text).unwrap_or_else(whole));
            }
            _ => self.field_line(field, &field.to_ascii_uppercase(), &value),
        }
    }

    /// Returns the `LABEL` that the address was read from, with the edited `text`. `None` if there
    /// is none, or if an import would not read the text back.
    fn label_line(&self, text: &str) -> Option<String> {
        let source = self.raw.iter().find(|raw| address_label::is_source(raw))?;
        let edited = super::convert::with_label_text(source, text)?;
        let is_read = !address_label::is_shadowed(&edited, &self.contact.addresses)
            && reread(&edited, &[])?.address.as_deref() == Some(text);
        is_read.then(|| line_in(&edited, self.version))
    }

    fn raw_line(&mut self, index: usize, raw: &RawProperty) {
        match self.roles[index] {
            LineRole::Field => self.line(&line_in(raw, self.version)),
            LineRole::Extra => {
                if let Some(line) = self.valid.line(raw) {
                    self.line(&line);
                }
            }
            LineRole::Outdated => {}
            LineRole::Element(kind, position) => {
                let list = kind as usize;
                self.elements(list, position + 1);
                if !self.lists[list].has_lines_left() {
                    // Write the rest before the raw lines that were beyond the limit of elements.
                    self.elements(list, usize::MAX);
                }
            }
        }
    }

    /// Writes the elements of a list up to the index `end`.
    fn elements(&mut self, list: usize, end: usize) {
        let end = end.min(self.lists[list].items.len());
        while self.lists[list].written < end {
            let position = self.lists[list].written;
            self.lists[list].written += 1;
            match self.lists[list].lines[position] {
                Some(index) => self.line(&line_in(&self.raw[index], self.version)),
                None => self.element(list, position),
            }
        }
    }

    fn element(&mut self, list: usize, position: usize) {
        let list = &self.lists[list];
        let item = &list.items[position];
        let name = match list.kind {
            Kind::Phone => "TEL",
            Kind::Email => "EMAIL",
            Kind::Url => "URL",
            Kind::Address => "ADR",
        };
        let value = match list.kind {
            Kind::Phone | Kind::Email => escaped(&item.content),
            Kind::Address => structured(&AddressParts::from_content(&item.content).parts()),
            // A URL is a single value, so nothing separates it from others, and few programs expect
            // escaped characters in it.
            Kind::Url => item.content.replace('\\', "\\\\"),
        };
        // Without this mark, a URL that begins with `data:` would be read as data.
        let is_data = list.kind == Kind::Url && data(&item.content).is_some();
        let name = if is_data { "URL;VALUE=text" } else { name };
        let (mut origin, has_label) = list.origins[position].clone().unwrap_or_default();
        let Some(label) = item.label.clone().filter(|_| !has_label) else {
            return self.line(&origin.line(name, &value));
        };
        let words: Vec<&str> = label.split(' ').collect();
        if words.iter().all(|word| is_type(word)) && label_of_types(&words) == label {
            return self.line(&origin.line(&format!("{name};TYPE={}", words.join(",")), &value));
        }
        let group = origin
            .group
            .take()
            .unwrap_or_else(|| free_group(&mut self.line_groups));
        self.line(&format!("{group}.{}", origin.line(name, &value)));
        self.line(&format!("{group}.X-ABLabel:{}", escaped(&label)));
    }

    fn line(&mut self, line: &str) {
        let name = line.split([':', ';']).next().unwrap_or_default();
        self.valid
            .insert(name.rsplit('.').next().unwrap_or_default());
        push_line(&mut self.text, line);
    }
}

impl List {
    fn new(contact: &ContactDraft, kind: Kind) -> Self {
        let items = contact.elements(kind).clone();
        Self {
            kind,
            lines: vec![None; items.len()],
            origins: vec![None; items.len()],
            items,
            written: 0,
        }
    }

    /// Returns the index of the first element that equals the one in `draft` and has no line yet.
    fn find(&self, draft: &ContactDraft) -> Option<usize> {
        let target = draft.elements(self.kind).first()?;
        let is_it = |position: &usize| {
            let item = &self.items[*position];
            self.lines[*position].is_none()
                && item.content == target.content
                && item.label == target.label
        };
        (0..self.items.len()).find(is_it)
    }

    fn has_lines_left(&self) -> bool {
        self.lines[self.written..].iter().any(Option::is_some)
    }
}

/// Returns the scalars whose current value is joined from several raw lines.
fn joined(contact: &ContactDraft, raw: &[RawProperty]) -> BTreeSet<&'static str> {
    let is_joined = |scalar: &&'static str| {
        let is_of_field = |raw: &&RawProperty| raw.field.as_deref() == Some(*scalar);
        raw.iter().filter(is_of_field).nth(1).is_some()
            && has_same(&reread_all(raw.iter().filter(is_of_field)), contact, scalar)
    };
    SCALARS.into_iter().filter(is_joined).collect()
}

/// Returns true if two contacts have the same values in the line of `scalar`.
fn has_same(one: &ContactDraft, other: &ContactDraft, scalar: &str) -> bool {
    one.scalar(scalar) == other.scalar(scalar)
        && (scalar != ORGANIZATION || one.department == other.department)
}

/// Whether a word of a label can be written as a type, and is read back unchanged.
fn is_type(word: &str) -> bool {
    !word.is_empty()
        && word
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}
