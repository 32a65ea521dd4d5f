//! A contact as it is shown. It is read only from the cells of its entity, so every node that holds
//! the same cells shows the same bytes.
//!
//! All fields are [`FieldKey::Attribute`]s. The scalars and the parts of the name have their own
//! names. Each phone (`phones/<id>`), e-mail address (`emails/<id>`), web address (`urls/<id>`),
//! postal address (`addresses/<id>`) and [group](crate::fields::membership) is one attribute. So is
//! each property of an imported card that has no field here (`vcard/<id>`), such as its photo
//! (`vcard/photo`). Attributes for bookkeeping are `created`, `touched` (the time of an edit that
//! only deleted), `source` (the card that was imported last), `exported` (the version of imported
//! exports), `request` (the request that created the contact) and `merged/<id>` (a contact that was
//! merged into this one).
//!
//! This module must not know how contacts are stored, sent or requested.

use grapevine_api::{Email, NameParts, Phone, PostalAddress, Url};
use grapevine_crdt::raw::{Entity, FieldKey, LwwMapView, Timestamp, Value};
use grapevine_model::{EntityVersion, rfc3339};

use crate::{
    editing::{
        conflicts::{distinct, hidden_values, lost_values},
        draft::ContactDraft,
    },
    fields::{
        address_parts::AddressParts,
        attributes::{CREATED, SCALARS, is_contact, stored_field},
        element::{Element, ElementDraft, Kind},
        entries::combined,
        membership::Membership,
        name_parts::NamePartsExt as _,
        photo::view as photo,
        raw_property::RawProperty,
    },
};

pub use grapevine_api::Contact;

/// Reads the contact `id` from `entity`; `None` if it is hidden.
#[must_use]
pub fn read_contact(id: &str, entity: &Entity) -> Option<Contact> {
    let draft = read_draft(entity)?;
    let updated = updated(entity);
    let updated_at = rfc3339(updated);
    let created = creation_time(entity);
    let created_at = created.filter(|time| *time != updated).map(rfc3339);
    let raw = RawProperty::read_all(entity);
    let conflicts = lost_values(entity);
    Some(Contact {
        id: id.to_owned(),
        name: draft.name,
        name_parts: draft.name_parts,
        nickname: draft.nickname,
        phones: draft.phones.into_iter().map(phone).collect(),
        emails: draft.emails.into_iter().map(email).collect(),
        urls: draft.urls.into_iter().map(url).collect(),
        addresses: draft.addresses.into_iter().map(address).collect(),
        organization: draft.organization,
        department: draft.department,
        title: draft.title,
        birthday: draft.birthday,
        address: draft.address,
        note: draft.note,
        groups: draft.groups.into_iter().collect(),
        photo: photo::visible_photo(id, &raw),
        created_at: created_at.unwrap_or_else(|| updated_at.clone()),
        updated_at,
        revived: entity.is_revived(),
        conflicts: distinct(&conflicts).count(),
        vcard: raw.into_iter().map(|(_, raw)| raw.property).collect(),
        version: EntityVersion::from_entity(entity)
            .with_hidden(hidden_values(&conflicts))
            .to_text(),
    })
}

/// Returns the draft that writes the contact in `entity` as it is; `None` if it is hidden.
#[must_use]
pub fn read_draft(entity: &Entity) -> Option<ContactDraft> {
    is_contact(entity).then(|| draft_of(LwwMapView::new(&combined(entity)).iter()))
}

/// Returns the draft with the values of `attributes`, which must be sorted by their names.
pub(crate) fn draft_of<'a>(attributes: impl Iterator<Item = (&'a str, &'a [u8])>) -> ContactDraft {
    let mut draft = ContactDraft::default();
    let mut elements = Vec::new();
    for (name, bytes) in attributes {
        if SCALARS.contains(&name) {
            draft.set_scalar(name, Some(String::from_utf8_lossy(bytes).into_owned()));
        } else if let Some((kind, id)) = Kind::from_attribute(name) {
            elements.extend(Element::decode(id, bytes).map(|element| (kind, element)));
        } else if name == NameParts::FIELD {
            draft.name_parts = NameParts::decode(bytes);
        } else if let Some(membership) = Membership::decode(name, bytes) {
            draft.groups.extend(membership.name.text);
        }
    }
    // The sort is stable, so elements at the same position stay in the order of their ids.
    elements.sort_by_key(|(_, element)| element.order);
    for (kind, element) in elements {
        draft.elements_mut(kind).push(element.into());
    }
    draft
}

pub(crate) fn creation_time(entity: &Entity) -> Option<Timestamp> {
    decode_time(stored_field(entity, CREATED)?.winner().bytes()?)
}

fn phone(element: ElementDraft) -> Phone {
    Phone {
        id: element.id.unwrap_or_default(),
        label: element.label,
        number: element.content,
        e164: element.e164,
    }
}

fn email(element: ElementDraft) -> Email {
    Email {
        id: element.id.unwrap_or_default(),
        label: element.label,
        address: element.content,
    }
}

fn url(element: ElementDraft) -> Url {
    Url {
        id: element.id.unwrap_or_default(),
        label: element.label,
        url: element.content,
    }
}

fn address(element: ElementDraft) -> PostalAddress {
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
    PostalAddress {
        id: element.id.unwrap_or_default(),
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
