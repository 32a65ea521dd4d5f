//! The address book: what a contact is, how edits and imports change it, and how contacts are
//! found.
//!
//! A contact is a typed view of a [`grapevine_crdt::raw::Entity`]. It consists of `fields`, and
//! `editing` changes them. [`vcard`] and [`csv`] read and write files, [`identity`] finds the
//! contact of an imported card, and [`cards`] merges what phones send. Everything here is pure, and
//! gets the time as an argument.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod cards;
mod collection;
mod contact;
pub mod csv;
mod editing;
mod excerpt;
mod fields;
pub mod identity;
mod new_contact;
mod phone;
mod search;
mod undo;
pub mod vcard;

pub use collection::STORE_HOOKS;
pub use contact::{Contact, read_contact, read_draft};
pub use editing::authors::add_author;
pub use editing::conflicts;
pub use editing::conflicts::{Conflict, Settlement, Version};
pub use editing::draft::ContactDraft;
pub use editing::edits;
pub use editing::edits::{Change, Creation, WriteStamp};
pub use editing::merge::{has_merged, is_alias, merge_into, release_merged, unmerge};
pub use editing::offline;
pub use fields::card_data;
pub use fields::entries::with_visible_ids;
pub use fields::membership;
pub use fields::name_parts::NameParts;
pub use fields::photo;
pub use fields::photo::image_type::sniffed as sniffed_image;
pub use fields::photo::{InvalidPhoto, MAX_PHOTO_BYTES, NewPhoto, Photo, PhotoContent};
pub use fields::raw_property::{MAX_RAW_PROPERTY_BYTES, RawProperty};
pub use fields::rules::contact_key;
pub use identity::{CardIdentity, ImportedCards};
pub use new_contact::NewContact;
pub use phone::region::Region;
pub use search::duplicates::duplicate_sets;
pub use search::fold;
pub use search::fold::is_same_text;
pub use search::index;
pub use search::index::{ContactTerms, IndexList, IndexRow};
pub use search::order;
pub use search::order::{ContactOrder, OrderRow, SortBy, SortLocale};
pub use search::query::{ContactQuery, InvalidQuery};
pub use undo::history;
pub use undo::history::{ChangeKind, ContactVersion, FieldChange};
pub use undo::import_id::ImportId;
pub use undo::import_mark;
pub use undo::recovery;
pub use undo::trash;
pub use vcard::export::export_card;
pub use vcard::export_mark::marked_card;
pub use vcard::lines::UnreadableFile;
pub use vcard::version::CardVersion;
pub use vcard::{Card, CardFile, CardForm, CardReader, RejectedCard, RejectedProperty};
