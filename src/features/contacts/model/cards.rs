//! The cards that address book programs synchronize.
//!
//! Each contact is one card. A program chooses the name of a card, and always replaces the whole
//! card, also when it changed only one field. So this module finds out which fields the program
//! changed, and merges just those.
//!
//! This module must not know by which protocol cards are exchanged.

mod book;
mod changes;
mod filter;
mod group;
mod name;
mod program;
mod put;
mod sent;
mod tag;

use grapevine_crdt::raw::Entity;

use super::vcard::{export::export_card, version::CardVersion};

pub use book::{BOOK_KEY, book_name, name_book};
pub(crate) use changes::is_derived;
pub use filter::{CardFilter, MatchKind, ParameterFilter, PropertyFilter, TextMatch};
pub use group::{
    ContactGroup, GroupCardWrite, SentGroupCard, awaited_members, former_names, group_of_card,
    has_own_card, is_group_card, rename_group, stop_awaiting, uid_of_card,
};
pub use name::{MAX_CARD_NAME_BYTES, card_name, contact_of_card};
pub use program::{CardCondition, CardSender, Program};
pub use put::CardWrite;
pub use sent::{SentCard, has_uid};
pub use tag::{CardRead, CardTag};

/// Returns the contact `id` as a card of `version` that names its own `tag`; `None` if `entity` is
/// hidden.
#[must_use]
pub fn served_card(
    id: &str,
    entity: &Entity,
    tag: &CardTag,
    version: CardVersion,
) -> Option<String> {
    let mut text = export_card(id, entity, version)?;
    text.truncate(text.len() - "END:VCARD\r\n".len());
    Some(tag.end_card(text))
}

#[cfg(test)]
mod laws;
#[cfg(test)]
mod tests;
