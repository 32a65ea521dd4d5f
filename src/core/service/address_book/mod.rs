//! The operations on contacts: reads, lists, imports, exports, and the cards of address book
//! programs.

pub(super) mod card_reading;
pub(super) mod cards;
pub(super) mod contacts;
pub(super) mod export;
pub(super) mod group_cards;
pub(super) mod import;
pub(super) mod lists;
mod node_names;
pub(super) mod served_card;
pub(super) mod trash;
