//! A contact as it is shown. It is read only from the cells of its entity, so every node that holds
//! the same cells shows the same bytes.
//!
//! All fields are [`FieldKey::Attribute`]s. The scalars and the parts of the name have their own
//! names. Each phone (`phones/<id>`), e-mail address (`emails/<id>`), web address (`urls/<id>`),
//! postal address (`addresses/<id>`) and [group](super::membership) is one attribute. So is each
//! property of an imported card that has no field here (`vcard/<id>`), such as its photo
//! (`vcard/photo` if a client set it). Attributes for bookkeeping are `created`, `touched` (the
//! time of an edit that only deleted), `source` (the card that was imported last), `request` (the
//! request that created the contact) and `merged/<id>` (a contact that was merged into this one).
//!
//! This module must not know how contacts are stored, sent or requested.

use std::collections::BTreeSet;

use grapevine_api::{Email, NameParts, Phone, PostalAddress, Url};
use grapevine_crdt::raw::{Entity, FieldKey, LwwMap, Timestamp, Value};
use grapevine_model::{EntityVersion, rfc3339};

use super::{
    address_parts::AddressParts,
    attributes::{CREATED, REQUEST, SCALARS, is_contact},
    conflicts::conflicts,
    element::{Element, ElementDraft, Kind},
    membership::Membership,
    photo::view as photo,
    raw_property::RawProperty,
};
use crate::name_parts::NamePartsExt as _;

pub use grapevine_api::{Contact, Entry};

/// Reads the contact `id` from `entity`; `None` if it is hidden.
#[must_use]
pub fn read_contact(id: &str, entity: &Entity) -> Option<Contact> {
    if !is_contact(entity) {
        return None;
    }
    let attributes: Vec<_> = LwwMap::new(entity).iter().collect();
    let get = |name: &str| Some(attributes.iter().find(|(it, _)| *it == name)?.1);
    let text = |name: &str| get(name).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let updated = updated(entity);
    let created = get(CREATED).and_then(decode_time).unwrap_or(updated);
    let [
        name,
        nickname,
        organization,
        department,
        title,
        birthday,
        address,
        note,
    ] = SCALARS.map(text);
    let raw = RawProperty::read_all(entity);
    Some(Contact {
        id: id.to_owned(),
        name: name.unwrap_or_default(),
        name_parts: get(NameParts::FIELD).and_then(NameParts::decode),
        nickname,
        phones: elements(entity, Kind::Phone),
        emails: elements(entity, Kind::Email),
        urls: elements(entity, Kind::Url),
        addresses: elements(entity, Kind::Address),
        organization,
        department,
        title,
        birthday,
        address,
        note,
        groups: groups(entity).into_iter().collect(),
        photo: photo::visible_photo(id, &raw),
        created_at: rfc3339(created),
        updated_at: rfc3339(updated),
        revived: entity.is_revived(),
        conflicts: conflicts(entity).len(),
        vcard: raw.into_iter().map(|(_, raw)| raw.property).collect(),
        version: EntityVersion::from_entity(entity).to_text(),
    })
}

/// Returns the entries of one kind, in order.
#[must_use]
pub(crate) fn entries(contact: &Contact, kind: Kind) -> Vec<Entry> {
    match kind {
        Kind::Phone => contact.phones.iter().cloned().map(Entry::Phone).collect(),
        Kind::Email => contact.emails.iter().cloned().map(Entry::Email).collect(),
        Kind::Url => contact.urls.iter().cloned().map(Entry::Url).collect(),
        Kind::Address => contact
            .addresses
            .iter()
            .cloned()
            .map(Entry::Address)
            .collect(),
    }
}

/// Returns the drafts that would write the list as it is.
#[must_use]
pub(super) fn element_drafts(contact: &Contact, kind: Kind) -> Vec<ElementDraft> {
    entries(contact, kind)
        .into_iter()
        .map(ElementDraft::from)
        .collect()
}

fn elements<T: From<Element>>(entity: &Entity, kind: Kind) -> Vec<T> {
    let elements = Element::read_all(entity, kind).into_iter();
    elements.map(T::from).collect()
}

impl From<Element> for Phone {
    fn from(element: Element) -> Self {
        Self {
            id: element.id,
            label: element.label,
            number: element.content,
            e164: element.e164,
        }
    }
}

impl From<Element> for Email {
    fn from(element: Element) -> Self {
        Self {
            id: element.id,
            label: element.label,
            address: element.content,
        }
    }
}

impl From<Element> for Url {
    fn from(element: Element) -> Self {
        Self {
            id: element.id,
            label: element.label,
            url: element.content,
        }
    }
}

impl From<Element> for PostalAddress {
    fn from(element: Element) -> Self {
        let parts = AddressParts::from_content(&element.content);
        let [
            po_box,
            extended,
            street,
            locality,
            region,
            postal_code,
            country,
        ] = parts.into_parts();
        Self {
            id: element.id,
            label: element.label,
            street,
            locality,
            region,
            postal_code,
            country,
            po_box,
            extended,
        }
    }
}

/// The draft that writes the entry as it is.
impl From<Entry> for ElementDraft {
    fn from(entry: Entry) -> Self {
        let (id, label, content, e164) = match entry {
            Entry::Phone(it) => (it.id, it.label, it.number, it.e164),
            Entry::Email(it) => (it.id, it.label, it.address, None),
            Entry::Url(it) => (it.id, it.label, it.url, None),
            Entry::Address(it) => {
                let parts = [
                    it.po_box,
                    it.extended,
                    it.street,
                    it.locality,
                    it.region,
                    it.postal_code,
                    it.country,
                ];
                let parts = AddressParts::from_parts(parts).unwrap_or_default();
                (it.id, it.label, parts.content(), None)
            }
        };
        Self {
            id: Some(id),
            label,
            content,
            e164,
        }
    }
}

/// The names of the shown groups, sorted.
pub(super) fn groups(entity: &Entity) -> BTreeSet<String> {
    let memberships = Membership::read_all(entity);
    memberships.filter_map(|it| it.name.text).collect()
}

/// The hash of the request that created the contact. [`Creation`](super::Creation) depends on it.
#[must_use]
pub(super) fn request(entity: &Entity) -> Option<&[u8]> {
    LwwMap::new(entity).get(REQUEST)
}

pub(super) fn encode_time(time: Timestamp) -> Vec<u8> {
    time.as_u64().to_be_bytes().to_vec()
}

fn decode_time(bytes: &[u8]) -> Option<Timestamp> {
    let bytes: [u8; 8] = bytes.try_into().ok()?;
    Some(Timestamp::from_u64(u64::from_be_bytes(bytes)))
}

/// The time of the latest cell. Tombstones do not count, because each node garbage-collects them at
/// another time. An edit that only deletes writes `touched` instead.
fn updated(entity: &Entity) -> Timestamp {
    entity
        .cells()
        .filter(|(key, cell)| {
            matches!(key, FieldKey::Attribute(_)) && cell.value != Value::Tombstone
        })
        .map(|(_, cell)| cell.rank.time())
        .max()
        .unwrap_or_default()
}
