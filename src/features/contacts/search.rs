//! Reads the address book through the store's contact index: sorted lists, search, duplicates, and
//! the contact that a card belongs to.
//!
//! Each page is read from one snapshot and ends with the cursor after which the next page begins. A
//! cursor is a row of the index, so contacts that are written between two pages do not move others,
//! and no contact comes twice. Every page limits the rows that it reads and the contacts that it
//! looks up. Each contact is read before it is shown: a damaged index may hide a contact, but it
//! never shows one that does not exist.
//!
//! This module must not know HTTP, nor how rows are stored.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod card_owner;
mod duplicates;
mod groups;
mod imports;
mod listing;
mod summary;
mod trash;
mod walk;
mod words;

pub(crate) use card_owner::{ContactRows, find_card_owner, merged_into};
pub use card_owner::{contact_with_id, contact_with_uid};
pub use duplicates::{DuplicateCursor, list_duplicates};
pub use groups::{
    RenamedContactGroup, derived_group, load_group, next_group, outdated_members, renamed_groups,
};
pub(crate) use groups::{awaiting_groups, find_group, group_cards, groups_in_use};
pub(crate) use imports::{has_import, imported_contacts, list_imports};
pub use listing::list_contacts;
pub(crate) use summary::summarize;
pub(crate) use trash::list_trash;
#[cfg(test)]
pub(crate) use walk::MAX_WORK_PER_PAGE;
pub(crate) use walk::{has_rows, stored_contact};
pub use words::{SearchCursor, search};

#[cfg(test)]
mod tests;
