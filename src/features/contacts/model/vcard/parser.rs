//! Turns the lines of a card into fields of a contact and lines that are kept.
//!
//! An export reads raw lines again, to find out whether the fields still have the same values.

use std::collections::BTreeSet;

use super::{
    RejectedProperty,
    address_label::{self, LABEL},
    content_line::Line,
    export_mark::{ExportMark, MARK_PROPERTY},
    fields::{
        UNIT_SEPARATOR, WHOLE_ADDRESS, WHOLE_NAME, basic_day, day_of, fit_parts, label, labels,
        name_parts, organization_parts,
    },
    property::Property,
    text::{begins, structured},
};
use crate::{
    editing::draft::{ContactDraft, fit_content, fit_group},
    fields::{
        address_parts::AddressParts,
        attributes::{DEPARTMENT, ORGANIZATION},
        element::{ElementDraft, Kind},
        name_parts::{NameParts, NamePartsExt as _},
        raw_property::{MAX_RAW_BYTES, MAX_RAW_PROPERTIES, MAX_RAW_PROPERTY_BYTES, RawProperty},
        rules::{MAX_ADDRESS_PART_CHARS, MAX_ELEMENTS, TextRule, contact_key, scalar_rule},
    },
    identity::uid::{id_of_uid, parse_uuid},
};

/// The property with the id of a contact, for ids that cannot be derived from a `UID`.
pub(crate) const OWN_ID: &str = "X-GRAPEVINE-ID";
/// How many characters of an invalid line an error shows.
const EXCERPT_CHARS: usize = 32;

/// The field that a property became.
struct FieldMapping {
    field: &'static str,
    /// Whether the field holds all information of the line.
    complete: bool,
}

impl FieldMapping {
    const fn new(field: &'static str, complete: bool) -> Self {
        Self { field, complete }
    }
}

/// The state while a card is read.
#[derive(Default)]
pub(crate) struct CardParser {
    version: String,
    /// The labels of groups (`item1.X-ABLabel`), an Apple extension.
    labels: Vec<(String, String)>,
    pub(crate) uid: Option<String>,
    /// The id in a card that a node exported.
    pub(crate) own_id: Option<String>,
    /// The mark of that card. It describes the file, so the contact does not keep it.
    pub(crate) mark: Option<ExportMark>,
    pub(crate) draft: ContactDraft,
    /// The index and name of each line that was read, and the field that it became.
    read: Vec<(usize, String, Option<FieldMapping>)>,
    /// Fields whose value is joined from several lines.
    joined: BTreeSet<&'static str>,
    pub(crate) raw: Vec<RawProperty>,
    raw_bytes: usize,
    pub(crate) taken_names: Vec<String>,
    pub(crate) rejected: Vec<RejectedProperty>,
}

impl CardParser {
    pub(crate) fn new(version: String, labels: Vec<(String, String)>) -> Self {
        Self {
            version,
            labels,
            ..Self::default()
        }
    }

    /// Reads the line at `index`, or reports why it is rejected.
    pub(crate) fn take(&mut self, index: usize, line: &Line, property: Option<&Property<'_>>) {
        let Some(property) = property else {
            let problem = line.problem.clone();
            self.rejected.push(RejectedProperty {
                property: line.text.chars().take(EXCERPT_CHARS).collect(),
                problem: problem
                    .unwrap_or_else(|| "the line is not a property: it has no colon".to_owned()),
            });
            return;
        };
        let name = property.name.clone();
        if property.name == "VERSION" {
            return; // every raw line has the version
        }
        if property.name == MARK_PROPERTY {
            self.mark = property.first().as_deref().and_then(ExportMark::from_text);
            return;
        }
        let mapped = self.map(property);
        if mapped.is_some() {
            self.taken_names.push(name.clone());
        }
        self.read.push((index, name, mapped));
    }

    /// Reads the addresses that the card has only as text. All other lines must have been read.
    pub(crate) fn take_address_labels(&mut self, properties: &[Option<Property<'_>>]) {
        if self.draft.address.is_some() {
            return;
        }
        let mut read = core::mem::take(&mut self.read);
        for (index, name, mapped) in read.iter_mut().filter(|(_, _, mapped)| mapped.is_none()) {
            let property = properties[*index].as_ref();
            *mapped = property.and_then(|property| self.address_label(property));
            self.taken_names
                .extend(mapped.as_ref().map(|_| name.clone()));
        }
        self.read = read;
    }

    /// Reads an address that the line has only as text. Several are joined.
    fn address_label(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let text = match property.name.as_str() {
            "ADR" if property.is_empty() => address_label::parameter_text(property.line)?,
            LABEL => property.components().join(";"),
            _ => return None,
        };
        let (label, _) = label(property, &[]);
        if address_label::repeats(label.as_deref(), &self.draft.addresses) {
            return None;
        }
        let rule = scalar_rule(address_label::FIELD);
        let mut text = rule.fit(&text)?;
        if let Some(before) = &self.draft.address {
            text = format!("{before}\n\n{text}");
            rule.check(&text).ok()?;
            self.joined.insert(address_label::FIELD);
        }
        self.draft.address = Some(text);
        Some(FieldMapping::new(address_label::FIELD, false))
    }

    /// Reads a raw line that became a field before.
    fn map_again(&mut self, raw: &RawProperty) -> Option<FieldMapping> {
        self.version.clone_from(&raw.version);
        let property = &Property::read(&raw.line)?;
        let mapped = self.map(property);
        mapped.or_else(|| self.address_label(property))
    }

    /// Keeps the lines that have no field, or whose field does not hold all of their information.
    pub(crate) fn keep_all(&mut self, lines: &[Line]) {
        for (index, name, mapped) in core::mem::take(&mut self.read) {
            let field = mapped.as_ref().map(|mapped| mapped.field);
            if mapped.is_none_or(|mapped| !mapped.complete || self.joined.contains(mapped.field)) {
                self.keep(index, name, &lines[index], field);
            }
        }
    }

    /// Writes the property to its field. Returns `None` if it has no field, or if the field has a
    /// value already.
    fn map(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        match property.name.as_str() {
            "FN" if self.draft.name.is_empty() => self.name(property),
            // vCard 3.0 requires an `N`, even for a name without parts.
            "N" if begins(property.line, WHOLE_NAME) || (property.plain && property.is_empty()) => {
                Some(FieldMapping::new("name", true))
            }
            "N" if self.draft.name_parts.is_none() => self.name_parts(property),
            "TITLE" => self.scalar("title", property),
            "NOTE" => self.scalar("note", property),
            "NICKNAME" => self.scalar("nickname", property),
            "ORG" => self.organization(property),
            "BDAY" => self.birthday(property),
            "ADR" if begins(property.line, WHOLE_ADDRESS) => self.whole_address(property),
            "ADR" => self.address(property),
            "TEL" => self.element(Kind::Phone, "tel:", property),
            "EMAIL" => self.element(Kind::Email, "mailto:", property),
            // Binary data is not a URL.
            "URL" if property.is_binary() => None,
            "URL" => self.element(Kind::Url, "", property),
            "CATEGORIES" => self.groups(property),
            "UID" if self.uid.is_none() => {
                let uid = property.first()?;
                let canonical = parse_uuid(&uid).is_some_and(|id| id == uid);
                self.uid = Some(uid.clone());
                parse_uuid(&uid).map(|_| FieldMapping::new("id", canonical && property.plain))
            }
            OWN_ID => {
                let id = property.first()?;
                let complete = property.plain && contact_key(&id).is_ok_and(|key| key == id);
                self.own_id = complete.then_some(id);
                complete.then_some(FieldMapping::new("id", complete))
            }
            _ => None,
        }
    }

    fn name(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let text = property.first()?;
        self.draft.name = scalar_rule("name").fit(&text)?;
        let complete = self.draft.name == text && property.plain;
        Some(FieldMapping::new("name", complete))
    }

    fn name_parts(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let parts = name_parts(property)?;
        let complete = property.plain && Self::is_written_as(property, &parts.parts());
        self.draft.name_parts = Some(parts);
        Some(FieldMapping::new(NameParts::FIELD, complete))
    }

    /// Whether an export would write these parts exactly as the value of the property.
    fn is_written_as(property: &Property<'_>, parts: &[Option<&str>]) -> bool {
        let written = structured(parts);
        let original = property.value.trim_end_matches(';');
        original == written.trim_end_matches(';')
    }

    /// Reads a scalar. If a card has it in several lines, the contact has one text that joins them.
    fn scalar(&mut self, field: &'static str, property: &Property<'_>) -> Option<FieldMapping> {
        let texts = property.components();
        let text = texts.iter().find(|text| !text.is_empty())?;
        let fitted = scalar_rule(field).fit(text)?;
        let complete = fitted == *text && texts.len() == 1 && property.plain;
        if self.draft.join_scalar(field, fitted)? {
            self.joined.insert(field);
        }
        Some(FieldMapping::new(field, complete))
    }

    /// Reads the organization, and the units after it as the department.
    fn organization(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let texts = property.components();
        let (name, units) = texts.split_first()?;
        let units = units.iter().filter(|unit| !unit.is_empty());
        let units: Vec<&str> = units.map(String::as_str).collect();
        let name = scalar_rule(ORGANIZATION).fit(name);
        let department = scalar_rule(DEPARTMENT).fit(&units.join(UNIT_SEPARATOR));
        let written = organization_parts(name.as_deref(), department.as_deref());
        let complete = written == texts && property.plain;
        let is_further = self.draft.organization.is_some() || self.draft.department.is_some();
        let mut is_taken = false;
        for (field, text) in [(ORGANIZATION, name), (DEPARTMENT, department)] {
            is_taken |= text.is_some_and(|text| self.draft.join_scalar(field, text).is_some());
        }
        if is_taken && is_further {
            self.joined.insert(ORGANIZATION);
        }
        is_taken.then_some(FieldMapping::new(ORGANIZATION, complete))
    }

    fn birthday(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        if self.draft.birthday.is_some() {
            return None;
        }
        let day = day_of(property.line)?;
        let is_written = |day: &str| property.line.ends_with(&format!(":{day}"));
        let complete = property.plain && (is_written(&day) || is_written(&basic_day(&day)));
        self.draft.birthday = Some(day);
        Some(FieldMapping::new("birthday", complete))
    }

    /// Reads an address without parts, as an export wrote it.
    fn whole_address(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let parts = fit_parts::<{ AddressParts::COUNT }>(property, |index, text| {
            let is_street = index == AddressParts::STREET;
            is_street.then(|| scalar_rule("address").fit(text))?
        })?;
        let [_, _, street, ..] = parts;
        if self.draft.address.is_some() || street.is_none() {
            return None;
        }
        let complete = Self::is_written_as(property, &[None, None, street.as_deref()]);
        self.draft.address = street;
        Some(FieldMapping::new("address", complete))
    }

    fn address(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let rule = TextRule::lines(MAX_ADDRESS_PART_CHARS);
        let parts = fit_parts(property, |_, text| rule.fit(text))?;
        let parts = AddressParts::from_parts(parts)?;
        let is_complete_label = self.push(Kind::Address, parts.content(), property)?;
        let complete = is_complete_label && Self::is_written_as(property, &parts.parts());
        Some(FieldMapping::new(Kind::Address.list(), complete))
    }

    fn element(
        &mut self,
        kind: Kind,
        scheme: &str,
        property: &Property<'_>,
    ) -> Option<FieldMapping> {
        let text = property.first()?;
        let bare = text.get(scheme.len()..).filter(|_| begins(&text, scheme));
        let content = fit_content(kind, bare.unwrap_or(&text))?;
        let is_complete = content == text;
        let complete = self.push(kind, content, property)? && is_complete;
        Some(FieldMapping::new(kind.list(), complete))
    }

    /// Adds an element with the label of `property`, and returns whether the label holds all
    /// information of the parameters. `None` if there are too many elements.
    fn push(&mut self, kind: Kind, content: String, property: &Property<'_>) -> Option<bool> {
        let elements = self.draft.elements_mut(kind);
        if elements.len() == MAX_ELEMENTS {
            return None;
        }
        let (label, is_complete) = label(property, &self.labels);
        elements.push(ElementDraft {
            label,
            content,
            ..ElementDraft::default()
        });
        Some(is_complete)
    }

    fn groups(&mut self, property: &Property<'_>) -> Option<FieldMapping> {
        let components = property.components();
        let names: Vec<String> = components
            .iter()
            .filter_map(|name| fit_group(name))
            .collect();
        let groups = &self.draft.groups;
        let new = names.iter().filter(|name| !groups.contains(*name)).count();
        if names.is_empty() || groups.len() + new > MAX_ELEMENTS {
            return None;
        }
        let complete = names == components && property.plain;
        self.draft.groups.extend(names);
        Some(FieldMapping::new("groups", complete))
    }

    fn keep(&mut self, index: usize, property: String, line: &Line, field: Option<&str>) {
        let bytes = line.text.len();
        let problem = if bytes > MAX_RAW_PROPERTY_BYTES {
            format!("the property has {bytes} bytes, but at most {MAX_RAW_PROPERTY_BYTES} are kept")
        } else if self.raw_bytes + bytes > MAX_RAW_BYTES {
            format!("the card is too large: at most {MAX_RAW_BYTES} bytes are kept")
        } else if self.raw.len() == MAX_RAW_PROPERTIES {
            format!("the card has too many properties: at most {MAX_RAW_PROPERTIES} are kept")
        } else {
            self.raw_bytes += bytes;
            self.raw.push(RawProperty {
                order: u32::try_from(index).unwrap_or(u32::MAX),
                property,
                version: self.version.clone(),
                line: line.text.clone(),
                field: field.map(str::to_owned),
            });
            return;
        };
        self.rejected.push(RejectedProperty { property, problem });
    }
}

/// Reads the raw line again, and returns the field that it becomes. `labels` are those of its card.
pub(crate) fn reread(raw: &RawProperty, labels: &[(String, String)]) -> Option<ContactDraft> {
    let mut parser = CardParser::new(String::new(), labels.to_vec());
    parser.map_again(raw)?;
    Some(parser.draft)
}

/// Reads several raw lines of one card again, and returns the fields that they become together.
pub(crate) fn reread_all<'a>(raw: impl Iterator<Item = &'a RawProperty>) -> ContactDraft {
    let mut parser = CardParser::new(String::new(), Vec::new());
    for raw in raw {
        parser.map_again(raw);
    }
    parser.draft
}

/// Returns the labels of groups in the raw lines of a card.
pub(crate) fn raw_labels(raw: &[RawProperty]) -> Vec<(String, String)> {
    let properties = raw.iter().map(|raw| Property::read(&raw.line));
    labels(&properties.collect::<Vec<_>>())
}

/// Returns the `UID` in the line `raw`, and the id that is derived from it.
pub(crate) fn uid_and_id(raw: &RawProperty) -> Option<(String, String)> {
    let uid = Property::read(&raw.line)?.first()?;
    let id = id_of_uid(&uid);
    Some((uid, id))
}
