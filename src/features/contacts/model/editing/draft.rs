//! A contact as a client wants it, checked against the limits. Every error names its field.

use std::collections::BTreeSet;

use grapevine_api::{AddressBody, Contact, ContactBody, EmailBody, PhoneBody, UrlBody};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use crate::fields::{
    address_parts::AddressParts,
    attributes::{NAME, SCALARS},
    element::{ElementDraft, Kind},
    name_parts::{NameParts, NamePartsExt as _},
    photo::view as photo,
    rules::{
        InvalidField, MAX_ELEMENT_ID_CHARS, MAX_ELEMENTS, MAX_EMAIL_CHARS, MAX_GROUP_CHARS,
        MAX_LABEL_CHARS, MAX_NUMBER_CHARS, MAX_URL_CHARS, TextRule, check_birthday, checked,
        contact_key, scalar_rule,
    },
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
            phones: elements(Kind::Phone, body.phones, phone)?,
            emails: elements(Kind::Email, body.emails, email)?,
            urls: elements(Kind::Url, body.urls, url)?,
            addresses: elements(Kind::Address, body.addresses, address)?,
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
        if draft.name.is_empty() {
            return Err(InvalidField::new(NAME, "is missing"));
        }
        if draft.name.trim().is_empty() {
            return Err(InvalidField::new(NAME, "must not be blank"));
        }
        Ok(draft)
    }

    /// Reads the contact `id` from JSON, and checks it as [`Self::new`] does.
    pub fn from_json(id: Option<&str>, json: &Value) -> Result<Self, InvalidField> {
        Self::new(id, read_json(json, "")?)
    }

    /// Applies the JSON merge patch `patch` (RFC 7396) to `current`. Read-only fields are ignored,
    /// but `"photo": null` deletes the photo. An object in place of a list patches its entries by
    /// id, or its groups by name.
    pub fn patched(current: &Contact, patch: &Value) -> Result<Self, InvalidField> {
        if !patch.is_object() {
            return Err(InvalidField::new("body", "must be an object"));
        }
        let mut target = json!(current);
        let mut patch = patch.clone();
        for kind in Kind::ALL {
            if let Some(Value::Object(changes)) = patch.get(kind.list()) {
                patch[kind.list()] = patch_entries(&target, kind, changes)?.into();
            }
        }
        if let Some(Value::Object(changes)) = patch.get("groups") {
            let mut groups: BTreeSet<_> = current.groups.iter().collect();
            for (group, change) in changes {
                if read_membership(group, change)? {
                    groups.insert(group);
                } else {
                    groups.remove(group);
                }
            }
            patch["groups"] = json!(groups);
        }
        merge_patch(&mut target, &patch);
        let mut draft = Self::from_json(Some(&current.id), &target)?;
        draft.removes_photo = patch.get(photo::FIELD).is_some_and(Value::is_null);
        Ok(draft)
    }

    /// Adds the values that are missing here, and the groups, but no elements.
    pub(crate) fn complete_from(&mut self, other: &Self) {
        for field in SCALARS {
            if self.scalar(field).is_none() {
                self.set_scalar(field, other.scalar(field).map(str::to_owned));
            }
        }
        self.name_parts = self.name_parts.take().or_else(|| other.name_parts.clone());
        self.groups.extend(other.groups.iter().cloned());
    }

    /// Checks the number of items in each list. An error ends with `advice`.
    pub(crate) fn check_lengths(&self, advice: &str) -> Result<(), InvalidField> {
        for kind in Kind::ALL {
            check_length(kind.list(), self.elements(kind).len(), advice)?;
        }
        check_length("groups", self.groups.len(), advice)
    }

    pub(crate) fn scalar(&self, field: &str) -> Option<&str> {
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
    pub(crate) fn join_scalar(&mut self, field: &str, text: String) -> Option<bool> {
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
    pub(crate) const fn elements(&self, kind: Kind) -> &Vec<ElementDraft> {
        match kind {
            Kind::Phone => &self.phones,
            Kind::Email => &self.emails,
            Kind::Url => &self.urls,
            Kind::Address => &self.addresses,
        }
    }

    pub(crate) const fn elements_mut(&mut self, kind: Kind) -> &mut Vec<ElementDraft> {
        match kind {
            Kind::Phone => &mut self.phones,
            Kind::Email => &mut self.emails,
            Kind::Url => &mut self.urls,
            Kind::Address => &mut self.addresses,
        }
    }

    pub(crate) fn set_scalar(&mut self, field: &str, text: Option<String>) {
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
pub(crate) fn check_scalar(field: &str, text: &str) -> Result<(), String> {
    if field == "birthday" {
        return check_birthday(text);
    }
    scalar_rule(field).check(text)
}

/// Checks `text` as the content of an element. The error says what is wrong with it.
pub(crate) fn check_content(kind: Kind, text: &str) -> Result<(), String> {
    let max_chars = match kind {
        Kind::Phone => MAX_NUMBER_CHARS,
        Kind::Email => MAX_EMAIL_CHARS,
        Kind::Url => MAX_URL_CHARS,
        // Its parts were checked one by one.
        Kind::Address => return Ok(()),
    };
    TextRule::line(max_chars).check_not_blank(text)
}

/// Returns `text` as the content of an element; `None` if it is not valid. A phone number that is
/// too long is cut. An e-mail or web address is not, because it would no longer work.
pub(crate) fn fit_content(kind: Kind, text: &str) -> Option<String> {
    let max_chars = match kind {
        Kind::Phone => MAX_NUMBER_CHARS,
        Kind::Email | Kind::Url => usize::MAX,
        Kind::Address => return Some(text.to_owned()),
    };
    let text = TextRule::line(max_chars).fit(text)?;
    check_content(kind, &text).is_ok().then_some(text)
}

/// Returns `text` as a label, without the marks that Apple and Google put around their own labels.
pub(crate) fn fit_label(text: &str) -> Option<String> {
    let text = without_star(text);
    let bare = text
        .strip_prefix("_$!<")
        .and_then(|rest| rest.strip_suffix(">!$_"));
    TextRule::line(MAX_LABEL_CHARS).fit(bare.unwrap_or(text))
}

/// Returns `text` without the asterisk with which Google marks its own groups and the first entry
/// of a list.
pub(crate) fn without_star(text: &str) -> &str {
    let text = text.trim();
    let rest = text.strip_prefix('*');
    let rest = rest.filter(|rest| rest.is_empty() || rest.starts_with(' '));
    rest.map_or(text, str::trim)
}

/// Returns `text` as the name of a group.
pub(crate) fn fit_group(text: &str) -> Option<String> {
    TextRule::line(MAX_GROUP_CHARS).fit(text)
}

pub(crate) fn check_group(text: &str) -> Result<(), String> {
    TextRule::line(MAX_GROUP_CHARS).check_not_blank(text)
}

/// Reads the value of `group` in a patch. Returns true if the contact enters the group.
pub(crate) fn read_membership(group: &str, value: &Value) -> Result<bool, InvalidField> {
    let invalid = |detail: &str| InvalidField::new(format!("groups.{group}"), detail);
    check_group(group).map_err(|detail| invalid(&detail))?;
    let is_member = value.as_bool().or(value.is_null().then_some(false));
    is_member.ok_or_else(|| invalid("must be true, false or null"))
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

/// Returns a list of `contact` after `changes`, which has a merge patch for each entry id. `null`
/// removes an entry, and a new id adds one at the end.
fn patch_entries(
    contact: &Value,
    kind: Kind,
    changes: &Map<String, Value>,
) -> Result<Vec<Value>, InvalidField> {
    check_length(kind.list(), changes.len(), "")?;
    let mut entries = contact[kind.list()].as_array().cloned().unwrap_or_default();
    for (id, change) in changes {
        let at = format!("{}.{id}", kind.list());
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
            return Err(InvalidField::new(format!("{at}.id"), detail));
        }
    }
    Ok(entries)
}

/// Reads a value from JSON. `at` is its path for error messages; it is empty for a whole body.
pub(crate) fn read_json<T: DeserializeOwned>(json: &Value, at: &str) -> Result<T, InvalidField> {
    serde_path_to_error::deserialize(json).map_err(|error| inside(at, error.into()))
}

fn check_length(field: &str, items: usize, advice: &str) -> Result<(), InvalidField> {
    if items > MAX_ELEMENTS {
        let detail = format!("has more than {MAX_ELEMENTS} items{advice}");
        return Err(InvalidField::new(field, detail));
    }
    Ok(())
}

fn elements<T>(
    kind: Kind,
    items: Vec<T>,
    check: fn(T) -> Result<ElementDraft, InvalidField>,
) -> Result<Vec<ElementDraft>, InvalidField> {
    check_length(kind.list(), items.len(), "")?;
    let mut drafts: Vec<ElementDraft> = Vec::new();
    for (index, item) in items.into_iter().enumerate() {
        let in_item = |error| inside(&format!("{}[{index}]", kind.list()), error);
        let draft = check(item).map_err(in_item)?;
        if draft.id.is_some() && drafts.iter().any(|other| other.id == draft.id) {
            return Err(in_item(InvalidField::new("id", "is used twice")));
        }
        drafts.push(draft);
    }
    Ok(drafts)
}

fn phone(body: PhoneBody) -> Result<ElementDraft, InvalidField> {
    draft(body.id, body.label, line(Kind::Phone, body.number)?)
}

fn email(body: EmailBody) -> Result<ElementDraft, InvalidField> {
    draft(body.id, body.label, line(Kind::Email, body.address)?)
}

fn url(body: UrlBody) -> Result<ElementDraft, InvalidField> {
    draft(body.id, body.label, line(Kind::Url, body.url)?)
}

fn address(body: AddressBody) -> Result<ElementDraft, InvalidField> {
    let parts = [
        body.po_box,
        body.extended,
        body.street,
        body.locality,
        body.region,
        body.postal_code,
        body.country,
    ];
    draft(body.id, body.label, AddressParts::checked(parts)?.content())
}

/// Checks the number, the e-mail address or the web address of an element.
fn line(kind: Kind, text: String) -> Result<String, InvalidField> {
    let field = kind.fields()[0];
    let text = checked(Some(text), field, |text| check_content(kind, text))?;
    text.ok_or_else(|| InvalidField::new(field, "is missing"))
}

fn draft(
    id: Option<String>,
    label: Option<String>,
    content: String,
) -> Result<ElementDraft, InvalidField> {
    let check_label = |text: &str| TextRule::line(MAX_LABEL_CHARS).check(text);
    Ok(ElementDraft {
        id: checked(id, "id", check_element_id)?,
        label: checked(label, "label", check_label)?,
        content,
        e164: None,
    })
}

/// Reads an element from JSON, and checks it. `at` is its path for error messages.
pub(crate) fn element(json: &Value, kind: Kind, at: &str) -> Result<ElementDraft, InvalidField> {
    let draft = match kind {
        Kind::Phone => phone(read_json(json, at)?),
        Kind::Email => email(read_json(json, at)?),
        Kind::Url => url(read_json(json, at)?),
        Kind::Address => address(read_json(json, at)?),
    };
    draft.map_err(|error| inside(at, error))
}

/// Puts the path `at` before the field of `error`.
fn inside(at: &str, mut error: InvalidField) -> InvalidField {
    error.field = match (at, error.field.as_str()) {
        ("", _) => error.field,
        (at, "body") => at.to_owned(),
        (at, field) => format!("{at}.{field}"),
    };
    error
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
