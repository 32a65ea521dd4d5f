//! A contact as a client wants it, checked against the limits. Every error names its field.

use std::collections::BTreeSet;

use grapevine_api::{AddressBody, ContactBody, EmailBody, PhoneBody, UrlBody};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use super::{
    address_parts::AddressParts,
    attributes::{NAME, SCALARS},
    contact::Contact,
    element::{ElementDraft, Kind},
    name_parts::NameParts,
    photo::view as photo,
    rules::{
        InvalidField, MAX_ELEMENT_ID_CHARS, MAX_ELEMENTS, MAX_EMAIL_CHARS, MAX_GROUP_CHARS,
        MAX_LABEL_CHARS, MAX_NUMBER_CHARS, MAX_URL_CHARS, TextRule, check_birthday, checked,
        contact_key, scalar_rule,
    },
};
use crate::{
    contact::{element_drafts, entries},
    name_parts::NamePartsExt as _,
};

const OTHER_ID: &str = "must be the id in the path, or missing: an id never changes";

/// All fields of a contact that a client can write. A draft from [`ContactDraft::new`] is within
/// the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContactDraft {
    /// The full name; not blank.
    pub name: String,
    /// The parts of the name.
    pub(crate) name_parts: Option<NameParts>,
    /// The nickname.
    pub(crate) nickname: Option<String>,
    /// The organization that the person works for.
    pub(crate) organization: Option<String>,
    /// The department in the organization.
    pub(crate) department: Option<String>,
    /// Job title.
    pub title: Option<String>,
    /// `YYYY-MM-DD` or `--MM-DD`.
    pub(crate) birthday: Option<String>,
    /// A postal address as one text.
    pub address: Option<String>,
    /// Free text.
    pub(crate) note: Option<String>,
    /// Phone numbers, in order.
    pub(crate) phones: Vec<ElementDraft>,
    /// E-mail addresses, in order.
    pub(crate) emails: Vec<ElementDraft>,
    /// Web addresses, in order.
    pub(crate) urls: Vec<ElementDraft>,
    /// Postal addresses, in order.
    pub(crate) addresses: Vec<ElementDraft>,
    /// The names of the groups.
    pub groups: BTreeSet<String>,
    /// Whether to delete the photo. If false, the photo stays.
    pub(crate) removes_photo: bool,
}

impl ContactDraft {
    /// Checks a contact that a client sent. `id` is the id in the path, if there is one. An empty
    /// text means that a field is missing. If there is no name, it is composed of its parts.
    pub fn new(id: Option<&str>, body: ContactBody) -> Result<Self, InvalidField> {
        if let Some(given) = &body.id
            && (id.is_none() || contact_key(given).ok().as_deref() != id)
        {
            return Err(InvalidField::new("id", OTHER_ID));
        }
        let scalar = |field, text| checked(text, field, |text| check_scalar(field, text));
        let mut draft = Self {
            name_parts: body.name_parts.map_or(Ok(None), NameParts::checked)?,
            phones: elements(Kind::Phone, body.phones)?,
            emails: elements(Kind::Email, body.emails)?,
            urls: elements(Kind::Url, body.urls)?,
            addresses: elements(Kind::Address, body.addresses)?,
            groups: groups(body.groups)?,
            name: scalar("name", body.name)?.unwrap_or_default(),
            nickname: scalar("nickname", body.nickname)?,
            organization: scalar("organization", body.organization)?,
            department: scalar("department", body.department)?,
            title: scalar("title", body.title)?,
            birthday: scalar("birthday", body.birthday)?,
            address: scalar("address", body.address)?,
            note: scalar("note", body.note)?,
            removes_photo: false,
        };
        if let (true, Some(parts)) = (draft.name.is_empty(), &draft.name_parts) {
            draft.name = parts.composed();
        }
        if draft.name.trim().is_empty() {
            let detail = if draft.name.is_empty() {
                "is missing"
            } else {
                "must not be blank"
            };
            return Err(InvalidField::new(NAME, detail));
        }
        Ok(draft)
    }

    /// Reads the contact `id` from JSON, and checks it as [`Self::new`] does.
    pub fn from_json(id: Option<&str>, json: &Value) -> Result<Self, InvalidField> {
        Self::new(id, read_json(json, "")?)
    }

    /// Applies the JSON merge patch `patch` (RFC 7396) to `current`. Read-only fields are ignored,
    /// but `"photo": null` deletes the photo. An object in place of a list patches its entries by
    /// id.
    pub fn patched(current: &Contact, patch: &Value) -> Result<Self, InvalidField> {
        let mut patch = patch.clone();
        for kind in Kind::ALL {
            if let Some(Value::Object(changes)) = patch.get(kind.list()) {
                patch[kind.list()] = patch_entries(current, kind, changes)?.into();
            }
        }
        let mut draft = Self::new(Some(&current.id), patched(current, &patch)?)?;
        draft.removes_photo = patch.get(photo::FIELD).is_some_and(Value::is_null);
        Ok(draft)
    }

    /// Adds the values that are missing here, and the groups, but no elements.
    pub(super) fn complete_from(&mut self, other: &Self) {
        for field in SCALARS {
            if self.scalar(field).is_none() {
                self.set_scalar(field, other.scalar(field).map(str::to_owned));
            }
        }
        self.name_parts = self.name_parts.take().or_else(|| other.name_parts.clone());
        self.groups.extend(other.groups.iter().cloned());
    }

    /// Checks the number of items in each list. An error ends with `advice`.
    pub(super) fn check_lengths(&self, advice: &str) -> Result<(), InvalidField> {
        for kind in Kind::ALL {
            check_length(kind.list(), self.elements(kind).len(), advice)?;
        }
        check_length("groups", self.groups.len(), advice)
    }

    pub(super) fn scalar(&self, field: &str) -> Option<&str> {
        match field {
            "name" => Some(self.name.as_str()),
            "nickname" => self.nickname.as_deref(),
            "organization" => self.organization.as_deref(),
            "department" => self.department.as_deref(),
            "title" => self.title.as_deref(),
            "birthday" => self.birthday.as_deref(),
            "address" => self.address.as_deref(),
            "note" => self.note.as_deref(),
            _ => None,
        }
    }

    /// Adds `text` to the scalar `field`, because a card may have a property several times. Returns
    /// whether the field had a value before; `None` if a contact cannot hold both values.
    pub(super) fn join_scalar(&mut self, field: &str, text: String) -> Option<bool> {
        let Some(stored) = self.scalar(field).filter(|stored| !stored.is_empty()) else {
            self.set_scalar(field, Some(text));
            return Some(false);
        };
        let separator = match field {
            "note" => "\n",
            "nickname" | "organization" | "department" | "title" => "; ",
            _ => return (stored == text).then_some(true),
        };
        if stored.split(separator).all(|stored| stored != text) {
            let joined = format!("{stored}{separator}{text}");
            check_scalar(field, &joined).ok()?;
            self.set_scalar(field, Some(joined));
        }
        Some(true)
    }

    /// The elements of one kind, in order.
    #[must_use]
    pub(super) const fn elements(&self, kind: Kind) -> &Vec<ElementDraft> {
        match kind {
            Kind::Phone => &self.phones,
            Kind::Email => &self.emails,
            Kind::Url => &self.urls,
            Kind::Address => &self.addresses,
        }
    }

    pub(super) const fn elements_mut(&mut self, kind: Kind) -> &mut Vec<ElementDraft> {
        match kind {
            Kind::Phone => &mut self.phones,
            Kind::Email => &mut self.emails,
            Kind::Url => &mut self.urls,
            Kind::Address => &mut self.addresses,
        }
    }

    pub(super) fn set_scalar(&mut self, field: &str, text: Option<String>) {
        match field {
            "name" => self.name = text.unwrap_or_default(),
            "nickname" => self.nickname = text,
            "organization" => self.organization = text,
            "department" => self.department = text,
            "title" => self.title = text,
            "birthday" => self.birthday = text,
            "address" => self.address = text,
            "note" => self.note = text,
            _ => {}
        }
    }
}

/// Checks `text` as the scalar `field`. The error says what is wrong with it.
pub(super) fn check_scalar(field: &str, text: &str) -> Result<(), String> {
    if field == "birthday" {
        return check_birthday(text);
    }
    scalar_rule(field).check(text)
}

/// Checks `text` as the content of an element. The error says what is wrong with it.
pub(super) fn check_content(kind: Kind, text: &str) -> Result<(), String> {
    let max_chars = match kind {
        Kind::Phone => MAX_NUMBER_CHARS,
        Kind::Email => MAX_EMAIL_CHARS,
        Kind::Url => MAX_URL_CHARS,
        Kind::Address => return check_address(text),
    };
    TextRule::line(max_chars).check_not_blank(text)
}

/// Returns `text` as the content of an element, but not of an address with parts; `None` if it is
/// not valid. A phone number that is too long is cut. An e-mail or web address is not, because it
/// would no longer work.
pub(super) fn fit_content(kind: Kind, text: &str) -> Option<String> {
    let max_chars = match kind {
        Kind::Phone => MAX_NUMBER_CHARS,
        Kind::Email | Kind::Url | Kind::Address => usize::MAX,
    };
    let text = TextRule::line(max_chars).fit(text)?;
    check_content(kind, &text).is_ok().then_some(text)
}

/// Returns `text` as a label, without the marks that Apple and Google put around their own labels.
pub(super) fn fit_label(text: &str) -> Option<String> {
    let text = without_star(text);
    let bare = text
        .strip_prefix("_$!<")
        .and_then(|rest| rest.strip_suffix(">!$_"));
    TextRule::line(MAX_LABEL_CHARS).fit(bare.unwrap_or(text))
}

/// Returns `text` without the asterisk with which Google marks its own groups and the first entry
/// of a list.
pub(super) fn without_star(text: &str) -> &str {
    let text = text.trim();
    let rest = text.strip_prefix('*');
    let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with(' '));
    rest.map_or(text, str::trim)
}

/// Returns `text` as the name of a group.
pub(super) fn fit_group(text: &str) -> Option<String> {
    TextRule::line(MAX_GROUP_CHARS).fit(text)
}

fn check_address(content: &str) -> Result<(), String> {
    let address = AddressParts::from_content(content);
    let mut parts = address.parts().into_iter().flatten().peekable();
    if parts.peek().is_none() {
        return Err("must have at least one part".to_owned());
    }
    parts.try_for_each(AddressParts::check)
}

pub(super) fn check_group(text: &str) -> Result<(), String> {
    TextRule::line(MAX_GROUP_CHARS).check_not_blank(text)
}

/// A JSON merge patch (RFC 7396, section 2). Unlike there, the target must exist.
fn merge_patch(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    for (name, change) in patch {
        if change.is_null() {
            if let Some(object) = target.as_object_mut() {
                object.remove(name);
            }
        } else {
            merge_patch(&mut target[name.as_str()], change);
        }
    }
}

/// Applies the JSON merge patch `patch` (RFC 7396) to the JSON of `current`, and reads the result.
fn patched<T: DeserializeOwned>(
    current: &impl Serialize,
    patch: &Value,
) -> Result<T, InvalidField> {
    if !patch.is_object() {
        return Err(InvalidField::new("body", "must be an object"));
    }
    let target = serde_json::to_value(current);
    let mut target = target.map_err(|error| InvalidField::new("body", error.to_string()))?;
    merge_patch(&mut target, patch);
    read_json(&target, "")
}

/// Returns a list of `contact` after `changes`, which has a merge patch for each entry id. `null`
/// removes an entry, and a new id adds one at the end.
fn patch_entries(
    contact: &Contact,
    kind: Kind,
    changes: &Map<String, Value>,
) -> Result<Vec<Value>, InvalidField> {
    check_length(kind.list(), changes.len(), "")?;
    let entries = entries(contact, kind).into_iter();
    let mut entries: Vec<Value> = entries.map(|entry| json!(entry)).collect();
    for (id, change) in changes {
        let at = inside(kind.list(), id);
        check_element_id(id).map_err(|detail| InvalidField::new(at.as_str(), detail))?;
        if change.is_null() {
            entries.retain(|entry| entry["id"] != *id);
            continue;
        }
        if !change.is_object() {
            return Err(InvalidField::new(at, "must be an object, or null"));
        }
        let index = entries.iter().position(|entry| entry["id"] == *id);
        let index = index.unwrap_or_else(|| {
            entries.push(json!({ "id": id }));
            entries.len() - 1
        });
        merge_patch(&mut entries[index], change);
        if element(&entries[index], kind, &at)?.id.as_ref() != Some(id) {
            let detail = "must be the key of the entry, or missing: an id never changes";
            return Err(InvalidField::new(inside(&at, "id"), detail));
        }
    }
    Ok(entries)
}

/// Reads a value from JSON. `at` is its path for error messages; it is empty for a whole body.
pub(super) fn read_json<T: DeserializeOwned>(json: &Value, at: &str) -> Result<T, InvalidField> {
    serde_path_to_error::deserialize(json).map_err(|error| {
        let mut invalid = InvalidField::from(error);
        invalid.field = match (at, invalid.field.as_str()) {
            ("", _) => invalid.field,
            (at, "body") => at.to_owned(),
            (at, field) => inside(at, field),
        };
        invalid
    })
}

fn check_length(field: &str, items: usize, advice: &str) -> Result<(), InvalidField> {
    if items > MAX_ELEMENTS {
        let detail = format!("has more than {MAX_ELEMENTS} items{advice}");
        return Err(InvalidField::new(field, detail));
    }
    Ok(())
}

fn elements<T: ElementBody>(kind: Kind, items: Vec<T>) -> Result<Vec<ElementDraft>, InvalidField> {
    check_length(kind.list(), items.len(), "")?;
    let mut ids = BTreeSet::new();
    let mut drafts = Vec::new();
    for (index, item) in items.into_iter().enumerate() {
        let at = format!("{}[{index}]", kind.list());
        let draft = item.checked(&at)?;
        if draft.id.as_ref().is_some_and(|id| !ids.insert(id.clone())) {
            return Err(InvalidField::new(format!("{at}.id"), "is used twice"));
        }
        drafts.push(draft);
    }
    Ok(drafts)
}

/// An element as a client sends it.
trait ElementBody: DeserializeOwned {
    /// Checks the element. `at` is its path for error messages; it is empty if the element was sent
    /// alone.
    fn checked(self, at: &str) -> Result<ElementDraft, InvalidField>;
}

impl ElementBody for PhoneBody {
    fn checked(self, at: &str) -> Result<ElementDraft, InvalidField> {
        let number = line(Kind::Phone, self.number, at)?;
        draft(self.id, self.label, number, at)
    }
}

impl ElementBody for EmailBody {
    fn checked(self, at: &str) -> Result<ElementDraft, InvalidField> {
        let address = line(Kind::Email, self.address, at)?;
        draft(self.id, self.label, address, at)
    }
}

impl ElementBody for UrlBody {
    fn checked(self, at: &str) -> Result<ElementDraft, InvalidField> {
        let url = line(Kind::Url, self.url, at)?;
        draft(self.id, self.label, url, at)
    }
}

impl ElementBody for AddressBody {
    fn checked(self, at: &str) -> Result<ElementDraft, InvalidField> {
        let parts = [
            self.po_box,
            self.extended,
            self.street,
            self.locality,
            self.region,
            self.postal_code,
            self.country,
        ];
        let parts = AddressParts::checked(parts, |part| inside(at, part))?;
        draft(self.id, self.label, parts.content(), at)
    }
}

/// Checks the number, the e-mail address or the web address of an element.
fn line(kind: Kind, text: String, at: &str) -> Result<String, InvalidField> {
    let field = inside(at, kind.fields()[0]);
    let text = checked(Some(text), field.as_str(), |text| check_content(kind, text))?;
    text.ok_or_else(|| InvalidField::new(field, "is missing"))
}

fn draft(
    id: Option<String>,
    label: Option<String>,
    content: String,
    at: &str,
) -> Result<ElementDraft, InvalidField> {
    let check_label = |text: &str| TextRule::line(MAX_LABEL_CHARS).check(text);
    Ok(ElementDraft {
        id: checked(id, inside(at, "id"), check_element_id)?,
        label: checked(label, inside(at, "label"), check_label)?,
        content,
        e164: None,
    })
}

/// Reads an element from JSON, and checks it. `at` is its path for error messages; it is empty if
/// the element was sent alone.
pub(super) fn element(json: &Value, kind: Kind, at: &str) -> Result<ElementDraft, InvalidField> {
    match kind {
        Kind::Phone => read_json::<PhoneBody>(json, at)?.checked(at),
        Kind::Email => read_json::<EmailBody>(json, at)?.checked(at),
        Kind::Url => read_json::<UrlBody>(json, at)?.checked(at),
        Kind::Address => read_json::<AddressBody>(json, at)?.checked(at),
    }
}

/// Returns the path of `field` in `at`; `at` is empty if the element was sent alone.
fn inside(at: &str, field: &str) -> String {
    if at.is_empty() {
        field.to_owned()
    } else {
        format!("{at}.{field}")
    }
}

/// Checks `text` as the id of an element. The error says what is wrong with it.
pub(crate) fn check_element_id(text: &str) -> Result<(), String> {
    let plain = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if plain && (1..=MAX_ELEMENT_ID_CHARS).contains(&text.len()) {
        Ok(())
    } else {
        Err(format!(
            "must have 1 to {MAX_ELEMENT_ID_CHARS} characters, only a-z, A-Z, 0-9, -, _ and ."
        ))
    }
}

fn groups(names: Vec<String>) -> Result<BTreeSet<String>, InvalidField> {
    check_length("groups", names.len(), "")?;
    for (index, name) in names.iter().enumerate() {
        check_group(name)
            .map_err(|detail| InvalidField::new(format!("groups[{index}]"), detail))?;
    }
    Ok(names.into_iter().collect())
}

/// The draft that writes the contact as it is.
impl From<&Contact> for ContactDraft {
    fn from(contact: &Contact) -> Self {
        Self {
            name: contact.name.clone(),
            name_parts: contact.name_parts.clone(),
            nickname: contact.nickname.clone(),
            organization: contact.organization.clone(),
            department: contact.department.clone(),
            title: contact.title.clone(),
            birthday: contact.birthday.clone(),
            address: contact.address.clone(),
            note: contact.note.clone(),
            phones: element_drafts(contact, Kind::Phone),
            emails: element_drafts(contact, Kind::Email),
            urls: element_drafts(contact, Kind::Url),
            addresses: element_drafts(contact, Kind::Address),
            groups: contact.groups.iter().cloned().collect(),
            removes_photo: false,
        }
    }
}
