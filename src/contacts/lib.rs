//! The address book: what a contact is, how edits and imports change it, and how contacts are found.
//!
//! A contact is a typed view of a [`grapevine_crdt::Entity`]. `vcard` and `csv` read and write address book files.
//! Everything here is pure, and gets the time as an argument.

mod address_parts;
mod attributes;
pub mod cards;
mod collection;
#[cfg(test)]
mod conflict_laws;
pub mod conflicts;
mod contact;
pub mod csv;
mod draft;
pub mod edits;
mod element;
pub mod fold;
pub mod history;
pub mod identity;
pub mod index;
#[cfg(test)]
mod laws;
mod merge;
mod name_parts;
mod offline;
pub mod order;
mod patch;
mod phone_digits;
mod phone_parser;
pub mod photo;
mod query;
mod raw_property;
mod rules;
mod trim;
pub mod vcard;

pub use collection::SCHEMA;
pub use conflicts::{Conflict, Settlement, Version};
pub use contact::{Contact, Entry, entries, read_contact};
pub use draft::{ContactDraft, check_element_id};
pub use edits::{Change, Creation, WriteStamp};
pub use element::{ElementDraft, Kind as ElementKind};
pub use fold::is_same_text;
pub use grapevine_model::Region;
pub use history::{ChangeKind, ContactVersion, FieldChange};
pub use identity::{CardIdentity, Source};
pub use index::{ContactTerms, IndexList, IndexRow};
pub use merge::{MAX_MERGED, has_merged, merge_into};
pub use name_parts::NameParts;
pub use order::{ContactOrder, OrderRow, SortBy, SortLocale};
pub use photo::image_type::sniffed as sniffed_image;
pub use photo::{InvalidPhoto, MAX_PHOTO_BYTES, NewPhoto, Photo, PhotoContent};
pub use query::{ContactQuery, InvalidQuery, MAX_QUERY_BYTES, MAX_QUERY_WORDS};
pub use raw_property::{MAX_RAW_BYTES, MAX_RAW_PROPERTIES, MAX_RAW_PROPERTY_BYTES, RawProperty};
pub use rules::{
    MAX_ADDRESS_CHARS, MAX_ADDRESS_PART_CHARS, MAX_CONTACT_ID_CHARS, MAX_ELEMENT_ID_CHARS,
    MAX_ELEMENTS, MAX_EMAIL_CHARS, MAX_GROUP_CHARS, MAX_LABEL_CHARS, MAX_LINE_CHARS,
    MAX_NAME_CHARS, MAX_NOTE_CHARS, MAX_NUMBER_CHARS, MAX_URL_CHARS, contact_key,
};
pub use trim::{MAX_CONFLICT_AGE_MS, MAX_CONFLICTS_PER_FIELD, trim};
pub use vcard::export::export_card;
pub use vcard::groups::{Groups, MAX_MEMBERSHIPS};
pub use vcard::lines::{MAX_CARD_BYTES, UnreadableFile};
pub use vcard::version::CardVersion;
pub use vcard::{Card, CardFile, CardForm, CardReader, RejectedCard, RejectedProperty};
