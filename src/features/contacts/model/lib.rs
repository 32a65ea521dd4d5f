//! The address book: what a contact is, how edits and imports change it, and how contacts are
//! found.
//!
//! A contact is a typed view of a [`grapevine_crdt::raw::Entity`]. `vcard` and `csv` read and write
//! address book files. Everything here is pure, and gets the time as an argument.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod address_parts;
mod attributes;
mod authors;
pub mod card_data;
pub mod cards;
mod collection;
#[cfg(test)]
mod conflict_laws;
pub mod conflicts;
mod contact;
pub mod csv;
mod decode;
mod draft;
mod duplicates;
pub mod edits;
mod element;
mod entries;
pub mod fold;
pub mod history;
pub mod identity;
mod import_id;
pub mod import_mark;
pub mod index;
#[cfg(test)]
mod laws;
pub mod membership;
mod merge;
mod name_parts;
mod offline;
pub mod order;
mod partial_edit;
mod patch;
mod phone_digits;
mod phone_parser;
pub mod photo;
mod query;
mod raw_property;
pub mod recovery;
mod region;
mod rules;
pub mod trash;
mod uid;
pub mod vcard;

pub use authors::add_author;
pub use collection::SCHEMA;
pub use conflicts::{Conflict, Settlement, Version};
pub use contact::{Contact, read_contact, read_draft};
pub use draft::ContactDraft;
pub use duplicates::duplicate_groups;
pub use edits::{Change, Creation, WriteStamp};
pub use entries::{trim_conflicts, with_visible_ids};
pub use fold::is_same_text;
pub use history::{ChangeKind, ContactVersion, FieldChange};
pub use identity::{CardIdentity, ImportedCards};
pub use import_id::ImportId;
pub use index::{ContactTerms, IndexList, IndexRow};
pub use merge::{has_merged, is_alias, merge_into, release_merged, unmerge};
pub use name_parts::NameParts;
pub use offline::{offline_creation, offline_patch, offline_upsert};
pub use order::{ContactOrder, OrderRow, SortBy, SortLocale};
pub use photo::image_type::sniffed as sniffed_image;
pub use photo::{InvalidPhoto, MAX_PHOTO_BYTES, NewPhoto, Photo, PhotoContent};
pub use query::{ContactQuery, InvalidQuery};
pub use raw_property::{MAX_RAW_PROPERTY_BYTES, RawProperty};
pub use region::Region;
pub use rules::contact_key;
pub use vcard::export::export_card;
pub use vcard::lines::{UnreadableFile, read_charset};
pub use vcard::version::CardVersion;
pub use vcard::{Card, CardFile, CardForm, CardReader, RejectedCard, RejectedProperty};
