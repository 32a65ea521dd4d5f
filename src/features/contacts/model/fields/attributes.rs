//! The names of the attributes in which a contact is stored. Elements and raw properties have names
//! of their own.

use grapevine_crdt::raw::{
    Entity, Field, FieldCell, FieldKey, LwwMapView, SINGLE_VALUE_PREFIX, Value,
};
use grapevine_util::codec;
use serde::Serialize;

pub(crate) use grapevine_model::Attributes;

/// The scalar fields, in the order in which they are shown.
pub(crate) const SCALARS: [&str; 8] = [
    NAME,
    NICKNAME,
    ORGANIZATION,
    DEPARTMENT,
    "title",
    "birthday",
    "address",
    "note",
];
pub(crate) const NAME: &str = "name";
pub(crate) const NICKNAME: &str = "nickname";
pub(crate) const ORGANIZATION: &str = "organization";
pub(crate) const DEPARTMENT: &str = "department";
pub(crate) const CREATED: &str = "created";
pub(crate) const TOUCHED: &str = "touched";
pub(crate) const SOURCE: &str = "source";
/// The version of the exports of other clusters that the contact got.
pub(crate) const EXPORTED: &str = "exported";
pub(crate) const REQUEST: &str = "request";
/// The import that created the contact: see [`import_mark`](crate::undo::import_mark).
pub(crate) const IMPORT: &str = "import";
/// The kind of entity, if it is no contact: the card of a group, or the settings of the address
/// book.
pub(crate) const KIND: &str = "kind";
/// The name that an address book program chose for the card of the contact.
pub(crate) const CARD_NAME: &str = "card_name";
/// The `UID` of that card, if the id of the contact does not follow from it.
pub(crate) const CARD_UID: &str = "card_uid";
/// The prefix of attributes that name the contacts that were merged into this one.
pub(crate) const MERGED_PREFIX: &str = "merged/";
/// The prefix of attributes that list what the merge with another contact added, for its undo.
pub(crate) const ADDED_PREFIX: &str = "added/";
/// The access tokens that wrote the cells: see [`authors`](crate::editing::authors).
pub(crate) const AUTHORS: &str = "access_tokens";
pub(crate) const GROUP_PREFIX: &str = "groups/";
/// The prefix of the attributes with the card that each address book program sent last.
pub(crate) const RECEIPT_PREFIX: &str = "receipt/";
/// The prefix of the attributes of a group with the `UID`s of members that no contact has yet.
pub(crate) const AWAITED_PREFIX: &str = "member/";
/// The prefix of the attributes of a group with its former names.
pub(crate) const FORMER_PREFIX: &str = "former/";

/// Attributes for bookkeeping. A user does not write them, so they have no conflicts to show.
const BOOKKEEPING: [&str; 9] = [
    AUTHORS, CREATED, TOUCHED, SOURCE, EXPORTED, REQUEST, IMPORT, CARD_NAME, CARD_UID,
];

/// Whether an attribute is for bookkeeping, and not written by the user.
pub(crate) fn is_bookkeeping(attribute: &str) -> bool {
    BOOKKEEPING.contains(&attribute)
        || attribute.starts_with(MERGED_PREFIX)
        || attribute.starts_with(ADDED_PREFIX)
        || attribute.starts_with(RECEIPT_PREFIX)
        || attribute.starts_with(SINGLE_VALUE_PREFIX)
}

/// Returns true if `entity` shows a contact.
pub(crate) fn is_contact(entity: &Entity) -> bool {
    entity.is_visible() && stored_field(entity, KIND).is_none()
}

/// Returns the field of the attribute `name`, also if it or the entity is deleted.
pub(crate) fn stored_field<'a>(entity: &'a Entity, name: &str) -> Option<&'a Field> {
    entity.field(&FieldKey::Attribute(name.into()))
}

/// Returns the text of the attribute `name`, if `entity` shows it.
pub(crate) fn visible_text(entity: &Entity, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(LwwMapView::new(entity).get(name)?).into_owned())
}

/// Encodes the value of an attribute. It begins with the byte `format`.
pub(crate) fn encode_value(format: u8, value: &impl Serialize) -> Vec<u8> {
    codec::encode_versioned(format, value).expect("a contact is within the limit of the codec")
}

/// Returns the cells of one write. If they only delete, `touched` is added to record the time of
/// the edit, because tombstones are garbage-collected.
pub(crate) fn with_edit_time(entity: &Entity, mut cells: Vec<FieldCell>) -> Vec<FieldCell> {
    if let Some(FieldCell { cell, .. }) = cells.first()
        && cells
            .iter()
            .all(|change| change.cell.value == Value::Tombstone)
    {
        let touched = LwwMapView::new(entity).set(TOUCHED, &[], cell.dot, cell.rank.time());
        cells.extend(touched);
    }
    cells
}
