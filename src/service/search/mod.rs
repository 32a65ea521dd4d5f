//! Reads the address book through the store's contact index: sorted lists, search, duplicates, and the
//! contact that a card belongs to.
//!
//! Each page is read from one snapshot and ends with the place after which the next page begins. A place is a
//! row of the index, so contacts that are written between two pages do not move others, and no contact comes
//! twice. Every page limits the rows that it reads and the contacts that it looks up. Each contact is read
//! before it is shown: a damaged index may hide a contact, but it never shows one that does not exist.
//!
//! This module must not know HTTP, nor how rows are stored.

mod duplicates;
mod groups;
mod holder;
mod listing;
mod walk;
mod words;

pub use duplicates::{DuplicatePlace, MAX_DUPLICATES_PER_GROUP, list_duplicates};
pub use groups::{group_cards, group_members};
pub use holder::{contact_with_uid, holder_of};
pub use listing::list_contacts;
pub use walk::{MAX_WORK_PER_PAGE, Taken};
pub use words::{SearchPlace, search};

#[cfg(test)]
mod tests;
